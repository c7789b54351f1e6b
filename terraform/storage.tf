# The bucket for the cluster record, the reports and the backups.

locals {
  # The name depends only on cluster, account and region. So a new ensemble with the same name finds the bucket of the former one again.
  # Bucket names are unique in all of AWS, and have at most 63 characters.
  wanted_bucket = coalesce(
    module.objects.bucket.name,
    "zkboot-${var.cluster}-${substr(sha256("${local.partition}/${local.account}/${local.region}"), 0, 12)}",
  )
  bucket_arn = "arn:${local.partition}:s3:::${local.bucket_name}"
  own_bucket = module.objects.bucket.create ? 1 : 0

  # By this id, keep-backups.sh tells the bucket from one of the same name in another S3 service, such as an emulator.
  bucket_policy_id = "zkboot-${local.account}"
}

resource "aws_s3_bucket" "this" {
  # checkov:skip=CKV2_AWS_62:no program needs notifications about these objects
  # checkov:skip=CKV_AWS_18:access logs need another bucket, and operators can add them; CloudTrail's data events have the same facts
  # checkov:skip=CKV_AWS_144:the record must be in one place only; zkboot itself copies backups to a second bucket
  count = local.own_bucket

  bucket        = local.bucket_name
  force_destroy = module.objects.bucket.force_destroy
  tags          = local.tags
}

# S3 recommends to wait 15 minutes after this before the first write: until then it may answer 404 for existing objects. The instances do
# not wait. For zkboot an object is missing only if the bucket's listing does not have it either. And it starts a first server only if the
# cluster id in SSM, which is written only once, is that of the record.
resource "aws_s3_bucket_versioning" "this" {
  count = local.own_bucket

  bucket = aws_s3_bucket.this[0].id
  versioning_configuration {
    status = "Enabled"
  }
}

resource "aws_s3_bucket_server_side_encryption_configuration" "this" {
  count = local.own_bucket

  bucket = aws_s3_bucket.this[0].id
  rule {
    bucket_key_enabled = var.kms_key_arn != null
    apply_server_side_encryption_by_default {
      sse_algorithm     = var.kms_key_arn == null ? "AES256" : "aws:kms"
      kms_master_key_id = var.kms_key_arn
    }
  }
}

resource "aws_s3_bucket_public_access_block" "this" {
  count = local.own_bucket

  bucket                  = aws_s3_bucket.this[0].id
  block_public_acls       = true
  block_public_policy     = true
  ignore_public_acls      = true
  restrict_public_buckets = true
  skip_destroy            = true # a bucket with backups outlives `terraform destroy`
}

resource "aws_s3_bucket_ownership_controls" "this" {
  count = local.own_bucket

  bucket = aws_s3_bucket.this[0].id
  rule {
    object_ownership = "BucketOwnerEnforced"
  }
}

resource "aws_s3_bucket_policy" "this" {
  count = local.own_bucket

  bucket = aws_s3_bucket.this[0].id
  policy = jsonencode({
    Version = "2012-10-17"
    Id      = local.bucket_policy_id
    Statement = [{
      Sid       = "TlsOnly"
      Effect    = "Deny"
      Principal = "*"
      Action    = "s3:*"
      Resource  = [local.bucket_arn, "${local.bucket_arn}/*"]
      Condition = { Bool = { "aws:SecureTransport" = "false" } }
    }]
  })

  # S3 allows only one change of a bucket's access at a time.
  depends_on = [aws_s3_bucket_public_access_block.this]
}

# No rule may ever reach control/, which holds the record: without it an ensemble is lost. So every rule names the prefix of the
# backups or of the stream, and none applies to the whole bucket.
resource "aws_s3_bucket_lifecycle_configuration" "this" {
  # checkov:skip=CKV_AWS_300:it requires a rule for the whole bucket, which would include control/; only backups are uploaded in parts
  count = local.own_bucket

  bucket = aws_s3_bucket.this[0].id

  rule {
    id     = "backups-unfinished-uploads"
    status = "Enabled"
    filter {
      prefix = "backups/"
    }
    abort_incomplete_multipart_upload {
      days_after_initiation = 2
    }
  }

  rule {
    id     = "backups-undo"
    status = "Enabled"
    filter {
      prefix = "backups/"
    }
    noncurrent_version_expiration {
      noncurrent_days = module.objects.bucket.undo_days
    }
    # Remove the delete markers of objects whose versions have all expired. Otherwise each listing of the backups would become slower.
    expiration {
      expired_object_delete_marker = true
    }
  }

  # The stream's objects are replaced all the time, so keeping their older versions for 90 days would cost more than the stream itself.
  # No rule may delete the stream by its age: it is needed back to the newest good backup, however old this is.
  rule {
    id     = "stream-undo"
    status = "Enabled"
    filter {
      prefix = "streams/"
    }
    noncurrent_version_expiration {
      noncurrent_days = 7
    }
    expiration {
      expired_object_delete_marker = true
    }
  }

  # Rules for older versions need versioning.
  depends_on = [aws_s3_bucket_versioning.this]
}

# S3 refuses to delete a bucket that is not empty. But Terraform learns this last, after it has removed all that protects the bucket.
# This resource is destroyed before these, and its failure keeps them.
#
# It needs a provisioner. What is created after the bucket is destroyed before it, and of the protecting resources only the public access
# block has `skip_destroy`. The bucket's own arguments for policy, versioning and rules are deprecated, and would warn in every plan.
resource "terraform_data" "keep_backups" {
  count = local.own_bucket

  input = {
    # The bucket of a mocked provider, in `terraform test`, has no ARN.
    keep        = !module.objects.bucket.force_destroy && startswith(aws_s3_bucket.this[0].arn, "arn:")
    environment = { BUCKET = local.bucket_name, REGION = local.region, POLICY_ID = local.bucket_policy_id }
  }

  # Terraform's error quotes the command. Without `sh`, the comment in it is the only advice. The script is passed as text, because
  # `sh` cannot run a file with CRLF.
  provisioner "local-exec" {
    when        = destroy
    quiet       = true
    interpreter = self.input.keep ? ["sh", "-c"] : null
    command     = self.input.keep ? "eval \"$SCRIPT\" # the bucket's guard needs sh and the AWS CLI: see the module's README.md" : "exit 0"
    environment = merge(self.input.environment, { SCRIPT = replace(file("${path.module}/keep-backups.sh"), "\r\n", "\n") })
  }

  # Replacing the bucket removes its protection too. A new `input` alone would only update this resource, without the provisioner.
  lifecycle {
    replace_triggered_by = [aws_s3_bucket.this[count.index].id]
  }

  depends_on = [
    aws_s3_bucket_lifecycle_configuration.this,
    aws_s3_bucket_ownership_controls.this,
    aws_s3_bucket_policy.this,
    aws_s3_bucket_server_side_encryption_configuration.this,
  ]
}
