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

# The arguments that are objects, with their types and defaults. objects/variables.tf says why.
module "objects" {
  source = "./objects"

  clients          = var.clients
  dns              = var.dns
  http_proxy       = var.http_proxy
  vpc_endpoints    = var.vpc_endpoints
  observers        = var.observers
  ami              = var.ami
  root_volume      = var.root_volume
  data_volume      = var.data_volume
  log_volume       = var.log_volume
  instance_refresh = var.instance_refresh
  bucket           = var.bucket
  role             = var.role
  alarms           = var.alarms
  prometheus       = var.prometheus

  # What their validations compare them with.
  session_manager = var.session_manager
  max_size        = var.max_size
  most_observers  = local.most_observers
  backup_interval = local.backup_interval
  member_ports    = local.member_ports
  properties      = keys(local.extra)
}
