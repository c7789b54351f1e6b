# Names and facts that several files share.

data "aws_caller_identity" "current" {}

data "aws_partition" "current" {}

data "aws_region" "current" {}

data "aws_default_tags" "provider" {}

# EC2's name in IAM policies, which is different in China.
data "aws_service_principal" "ec2" {
  service_name = "ec2"
}

locals {
  account   = data.aws_caller_identity.current.account_id
  partition = data.aws_partition.current.partition
  region    = data.aws_region.current.region

  # The record contains the group's name. After a change of this name, the cluster would have to be moved with `zkboot adopt`.
  name = "zkboot-${local.cluster}"

  # These use var.cluster, because the bucket must not depend on terraform_data.cluster (fixed.tf).
  tags = merge(var.tags, { Name = "zkboot-${var.cluster}", "zkboot:cluster" = var.cluster })
  # The provider gives its default_tags neither to an Auto Scaling group, nor to what a launch template launches.
  all_tags = merge(data.aws_default_tags.provider.tags, local.tags)

  # The group's size as far as Terraform knows. Others may have scaled the group since.
  size = coalesce(var.desired_capacity, var.initial_size)
}
