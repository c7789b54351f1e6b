# The stack beside a key and a bucket that the same apply makes: their ARN and name are not known when it is planned.

terraform {
  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = "~> 6.40"
    }
  }
}

resource "aws_kms_key" "this" {}

resource "aws_s3_bucket" "copies" {}

module "zookeeper" {
  source = "../.."

  advice        = false
  cluster       = "orders"
  subnet_ids    = ["subnet-a", "subnet-b", "subnet-c"]
  kms_key_arn   = aws_kms_key.this.arn
  vpc_endpoints = { route_table_ids = ["rtb-1"] }
  settings      = { backup = { copy_bucket = aws_s3_bucket.copies.id } }

  # Objects with unknown and sensitive parts, and with values that Terraform must convert.
  clients     = { security_groups = { new = aws_s3_bucket.copies.id, number = 7 }, cidrs = toset(["10.0.0.0/16"]) }
  bucket      = tomap({ force_destroy = true, undo_days = 30, name = "orders" })
  data_volume = { size = "20", iops = null }
  role        = { permissions_boundary = sensitive("arn:aws:iam::123456789012:policy/limits") }
  root_volume = { size = length(aws_s3_bucket.copies.id) + 20 }
  observers   = { size = "2", spot = "true" }
  prometheus  = { port = "7000", cidrs = null }
}
