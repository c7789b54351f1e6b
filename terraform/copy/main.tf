# A bucket for the copies of backups that the clusters' own account cannot destroy. Apply it in another account and region.
# docs/disaster-recovery.md has the steps.

data "aws_caller_identity" "current" {}

data "aws_partition" "current" {}

data "aws_region" "current" {}

locals {
  words = { partition = data.aws_partition.current.partition, bucket = var.name }

  # The tests' emulated region enforces the same templates. A statement names the role's account, and the role in a condition:
  # S3 refuses a principal that does not exist, and would forget a role that is deleted and created again.
  grants = flatten([
    for kind, clusters in { writer = var.writers, reader = var.readers } : [
      for cluster, arns in clusters : [
        for arn in arns : jsondecode(templatefile(
          "${path.module}/${kind}.json.tftpl",
          merge(local.words, { cluster = cluster, principal = arn, account = split(":", arn)[4] }),
        )).Statement
      ]
    ]
  ])
  refusals = jsondecode(templatefile("${path.module}/everybody.json.tftpl", local.words)).Statement

  # S3 limits a policy's size. So grants that differ only in their role become one statement.
  same_grants = { for grant in local.grants : jsonencode([grant.Action, grant.Resource, try(grant.Condition.StringLikeIfExists, null)]) => grant... }
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = concat(local.refusals, [
      for same in local.same_grants : merge(same[0], {
        Principal = { AWS = distinct(same[*].Principal.AWS) }
        Condition = merge(same[0].Condition, { ArnEquals = { "aws:PrincipalArn" = distinct(same[*].Condition.ArnEquals["aws:PrincipalArn"]) } })
      })
    ])
  })

  # On the day of a move, each cluster needs a second writer. Its role is in three statements, and its region may have a longer name.
  room_for_a_move = sum(concat([0], [for arns in var.writers : 3 * (length(one(arns)) + 10) if length(arns) == 1]))
}

resource "aws_s3_bucket" "this" {
  # checkov:skip=CKV2_AWS_62:no program needs notifications about these objects
  # checkov:skip=CKV_AWS_18:access logs need another bucket, and operators can add them; CloudTrail's data events have the same facts
  # checkov:skip=CKV_AWS_144:this is the copy in another region
  # checkov:skip=CKV_AWS_145:whoever deletes a KMS key destroys the locked objects with it
  bucket              = var.name
  object_lock_enabled = true
  tags                = var.tags
}

resource "aws_s3_bucket_versioning" "this" {
  bucket = aws_s3_bucket.this.id
  versioning_configuration {
    status = "Enabled"
  }
}

resource "aws_s3_bucket_object_lock_configuration" "this" {
  bucket = aws_s3_bucket_versioning.this.id
  rule {
    default_retention {
      mode = var.mode
      days = var.days
    }
  }
}

resource "aws_s3_bucket_server_side_encryption_configuration" "this" {
  bucket = aws_s3_bucket.this.id
  rule {
    apply_server_side_encryption_by_default {
      sse_algorithm = "AES256"
    }
  }
}

resource "aws_s3_bucket_public_access_block" "this" {
  bucket                  = aws_s3_bucket.this.id
  block_public_acls       = true
  block_public_policy     = true
  ignore_public_acls      = true
  restrict_public_buckets = true
}

# Without this, the writer's account would own the objects that it writes.
resource "aws_s3_bucket_ownership_controls" "this" {
  bucket = aws_s3_bucket.this.id
  rule {
    object_ownership = "BucketOwnerEnforced"
  }
}

resource "aws_s3_bucket_policy" "this" {
  bucket = aws_s3_bucket.this.id
  policy = local.policy

  lifecycle {
    precondition {
      condition = length(local.policy) + local.room_for_a_move <= 20480
      error_message = join("", [
        "The bucket's policy needs ${length(local.policy) + local.room_for_a_move} bytes, with room for a second writer of each cluster, and S3 ",
        "takes 20480. Remove the roles that no longer exist, or give some clusters another bucket.",
      ])
    }
  }

  # S3 allows only one change of a bucket's access at a time. And nobody may write before new objects are locked.
  depends_on = [aws_s3_bucket_public_access_block.this, aws_s3_bucket_object_lock_configuration.this]
}

# No rule expires a current object: the newest backup is needed however old it is.
resource "aws_s3_bucket_lifecycle_configuration" "this" {
  bucket = aws_s3_bucket.this.id

  rule {
    id     = "undo"
    status = "Enabled"
    filter {}
    noncurrent_version_expiration {
      noncurrent_days = var.days
    }
    expiration {
      expired_object_delete_marker = true
    }
    abort_incomplete_multipart_upload {
      days_after_initiation = 2
    }
  }

  # Rules for older versions need versioning.
  depends_on = [aws_s3_bucket_versioning.this]
}
