output "backup" {
  description = "For `settings.backup` of the stacks that copy here."
  value       = { copy_bucket = aws_s3_bucket.this.id, copy_region = data.aws_region.current.region }
}

output "bucket_owners" {
  description = "For `bucket_owners` of these stacks."
  value       = { (var.name) = data.aws_caller_identity.current.account_id }
}
