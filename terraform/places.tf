# Backups of others that the ensemble may read, and whose buckets it trusts.

locals {
  read_places = [for url in var.read_backups : regex("^s3://(?P<bucket>[^/]+)/(?P<backups>.+)$", url)]

  # By bucket: the backups, and the places of their stream. In a folder, the stream of zk/backups/orders/ can be zk/streams/orders/.
  read_prefixes = {
    for place in local.read_places : place.bucket => [
      place.backups, "streams/${trimprefix(place.backups, "backups/")}", replace(place.backups, "/^(.*)/backups//", "$1/streams/"),
    ]...
  }
  read_statements = flatten([
    for bucket, prefixes in local.read_prefixes : jsondecode(templatefile("${path.module}/policies/read.json.tftpl", {
      partition = local.partition
      bucket    = bucket
      prefixes  = jsonencode(formatlist("%s*", distinct(flatten(prefixes))))
      objects   = jsonencode(formatlist("arn:${local.partition}:s3:::${bucket}/%s*", distinct(flatten(prefixes))))
    })).Statement
  ])

  all_buckets = distinct(concat([local.bucket_name], local.more_backup_buckets, local.read_places[*].bucket))

  # Anybody can take the name of a deleted bucket, and would then get the record and all data.
  bucket_owners = merge({ for name in slice([local.bucket_name], 0, local.own_bucket) : name => local.account }, var.bucket_owners)
  owner_statements = flatten([
    for bucket, owner in local.bucket_owners : jsondecode(templatefile(
      "${path.module}/policies/owner.json.tftpl", { partition = local.partition, bucket = bucket, owner = owner }
    )).Statement
  ])
}

check "owners_are_known" {
  assert {
    condition     = !var.advice || length(setsubtract(local.all_buckets, keys(local.bucket_owners))) == 0
    error_message = "If one of these buckets is deleted, a stranger can take its name, and the instances would use it: ${join(", ", setsubtract(local.all_buckets, keys(local.bucket_owners)))}. Set bucket_owners = { BUCKET = \"ACCOUNT\" }."
  }
}
