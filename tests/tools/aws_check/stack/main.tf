# The stack of `make aws-check`: an ensemble, and one instance for its client, in a network of their own. No port is open to the internet.
# Everything has the tag zkboot:check, by which `make aws-clean` finds it.

terraform {
  required_version = ">= 1.9"

  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = "~> 6.40"
    }
  }
}

# Region, credentials and endpoints come from the environment.
provider "aws" {
  skip_credentials_validation = var.emulated
  skip_metadata_api_check     = var.emulated
  skip_requesting_account_id  = var.emulated
  s3_use_path_style           = var.emulated
}

variable "name" {
  description = "The cluster's name, and the value of the tag."
  type        = string
}

variable "ami" {
  description = "The image of the members and of the client. It is null while only the network is applied, for the image's builder."
  type        = string
  default     = null
}

variable "tags" {
  description = "More tags for everything."
  type        = map(string)
  default     = {}
}

variable "permissions_boundary" {
  description = "The permissions boundary of all roles."
  type        = string
  default     = null
}

variable "instance_type" {
  description = "The type of all instances."
  type        = string
}

variable "auto_restore" {
  description = "The setting ensemble.auto_restore."
  type        = number
  default     = null
}

variable "tls" {
  description = "The setting zookeeper.tls."
  type        = string
  default     = null
}

variable "extra" {
  description = "More of ZooKeeper's own properties."
  type        = map(number)
  default     = {}
}

variable "settings" {
  description = "More settings of the ensemble."
  type        = any
  default     = {}
}

variable "data_volume" {
  description = "The members' data volume."
  type        = object({ size = number })
  default     = { size = 8 }
}

variable "dns" {
  description = "Whether the members get DNS records, in a private zone."
  type        = bool
  default     = false
}

variable "load_balancer" {
  description = "Whether the ensemble has a load balancer."
  type        = bool
  default     = false
}

variable "cidr" {
  description = "The network's range."
  type        = string
  default     = "10.87.0.0/16"
}

variable "emulated" {
  description = "Whether the region is an emulated one, which has no accounts and no names for buckets."
  type        = bool
  default     = false
}

data "aws_ec2_instance_type_offerings" "zones" {
  location_type = "availability-zone"

  filter {
    name   = "instance-type"
    values = [var.instance_type]
  }
  filter {
    name   = "location"
    values = data.aws_availability_zones.available.names
  }

  lifecycle {
    postcondition {
      condition     = length(self.locations) >= 3
      error_message = "This account has ${var.instance_type} in ${length(self.locations)} zones of the region, and the check needs three: choose another TYPE or region."
    }
  }
}

data "aws_availability_zones" "available" {
  state = "available"

  filter {
    name   = "zone-type"
    values = ["availability-zone"]
  }
}

data "aws_region" "current" {}

data "aws_caller_identity" "current" {}

data "aws_service_principal" "ec2" {
  service_name = "ec2"
}

locals {
  account   = data.aws_caller_identity.current.account_id
  partition = split(":", data.aws_caller_identity.current.arn)[1]

  zones = slice(sort(data.aws_ec2_instance_type_offerings.zones.locations), 0, 3)
  tags  = merge(var.tags, { "zkboot:check" = var.name })
  named = merge(local.tags, { Name = "zkboot-${var.name}" })

  # Systems Manager runs the check's commands on the client. Its agent uses the first or the second way, by its version.
  commands = {
    Sid    = "RunCommands"
    Effect = "Allow"
    Action = [
      "ssm:UpdateInstanceInformation",
      "ssmmessages:CreateControlChannel",
      "ssmmessages:CreateDataChannel",
      "ssmmessages:OpenControlChannel",
      "ssmmessages:OpenDataChannel",
      "ec2messages:AcknowledgeMessage",
      "ec2messages:DeleteMessage",
      "ec2messages:FailMessage",
      "ec2messages:GetEndpoint",
      "ec2messages:GetMessages",
      "ec2messages:SendReply",
    ]
    Resource = "*"
  }
}

# The network. Its instances reach AWS's APIs through an internet gateway, which costs less than endpoints.

resource "aws_vpc" "this" {
  cidr_block           = var.cidr
  enable_dns_support   = true
  enable_dns_hostnames = true
  tags                 = local.named
}

resource "aws_internet_gateway" "this" {
  vpc_id = aws_vpc.this.id
  tags   = local.named
}

resource "aws_route_table" "this" {
  vpc_id = aws_vpc.this.id
  tags   = local.named

  route {
    cidr_block = "0.0.0.0/0"
    gateway_id = aws_internet_gateway.this.id
  }
}

resource "aws_subnet" "this" {
  count = 3

  vpc_id                  = aws_vpc.this.id
  availability_zone       = local.zones[count.index]
  cidr_block              = cidrsubnet(var.cidr, 4, count.index)
  map_public_ip_on_launch = true
  tags                    = local.named
}

resource "aws_route_table_association" "this" {
  count = 3

  subnet_id      = aws_subnet.this[count.index].id
  route_table_id = aws_route_table.this.id
}

module "zookeeper" {
  source = "../../../../terraform"

  cluster          = var.name
  subnet_ids       = aws_route_table_association.this[*].subnet_id # the instances need the way out from their first second on
  ami              = { id = var.ami }
  instance_type    = var.instance_type
  clients          = { security_groups = { check = aws_security_group.client.id } }
  dns              = var.dns ? { name = "zk.${var.name}.internal", create_zone = true } : null
  load_balancer    = var.load_balancer
  bucket           = { force_destroy = true }
  data_volume      = var.data_volume
  instance_refresh = { checkpoint_percentages = [] }
  role             = { permissions_boundary = var.permissions_boundary }
  session_manager  = true
  advice           = false
  settings = merge(var.settings, {
    ensemble = { auto_restore = var.auto_restore }
    zookeeper = merge(try(var.settings.zookeeper, {}), {
      tls   = var.tls
      extra = merge(try(var.settings.zookeeper.extra, {}), var.extra)
    })
  })
  tags = local.tags
}

# The operator.

resource "aws_iam_role" "operators" {
  for_each = toset(["viewer", "operator", "rescuer"])

  name                  = "zkboot-${var.name}-${each.key}-${data.aws_region.current.region}"
  tags                  = local.named
  permissions_boundary  = var.permissions_boundary
  force_detach_policies = true
  assume_role_policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Principal = { AWS = "arn:${local.partition}:iam::${local.account}:root" }
      Action    = "sts:AssumeRole"
    }]
  })
}

resource "aws_iam_role_policy" "operators" {
  for_each = aws_iam_role.operators

  name   = each.key
  role   = each.value.id
  policy = module.zookeeper.policies[each.key]
}

# The client.

resource "aws_security_group" "client" {
  name        = "zkboot-${var.name}-client"
  description = "ZooKeeper ${var.name}: the client"
  vpc_id      = aws_vpc.this.id
  tags        = local.named
}

resource "aws_vpc_security_group_egress_rule" "client" {
  security_group_id = aws_security_group.client.id
  cidr_ipv4         = "0.0.0.0/0"
  ip_protocol       = "-1"
  tags              = local.named
}

resource "aws_iam_role" "client" {
  name                  = "zkboot-${var.name}-client-${data.aws_region.current.region}"
  tags                  = local.named
  permissions_boundary  = var.permissions_boundary
  force_detach_policies = true # an account's automation may attach its own
  assume_role_policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Principal = { Service = data.aws_service_principal.ec2.name }
      Action    = "sts:AssumeRole"
    }]
  })
}

resource "aws_iam_role_policy" "client" {
  for_each = {
    certificate = module.zookeeper.client_policy
    check = jsonencode({
      Version = "2012-10-17"
      Statement = [
        local.commands,
        { Sid = "FindMembers", Effect = "Allow", Action = "ec2:DescribeInstances", Resource = "*" },
        { Sid = "OwnCertificate", Effect = "Allow", Action = "ssm:GetParameter", Resource = "arn:${local.partition}:ssm:*:${local.account}:parameter/zkboot/${var.name}/clients/*" },
      ]
    })
  }

  name   = each.key
  role   = aws_iam_role.client.id
  policy = each.value
}

resource "aws_iam_instance_profile" "client" {
  name = aws_iam_role.client.name
  role = aws_iam_role.client.name
  tags = local.named
}

resource "aws_instance" "client" {
  ami                    = var.ami
  instance_type          = var.instance_type
  subnet_id              = aws_route_table_association.this[0].subnet_id
  vpc_security_group_ids = [aws_security_group.client.id]
  iam_instance_profile   = aws_iam_instance_profile.client.name
  tags                   = merge(local.named, { Name = "zkboot-${var.name}-client" })
  volume_tags            = local.named

  metadata_options {
    http_tokens = "required"
  }
}

output "subnet" {
  value = aws_route_table_association.this[0].subnet_id
}

output "group" {
  value = module.zookeeper.group_name
}

output "bucket" {
  value = module.zookeeper.bucket
}

output "connect_string" {
  value = module.zookeeper.connect_string
}

output "roles" {
  value = { for name, role in aws_iam_role.operators : name => role.arn }
}

output "client" {
  value = aws_instance.client.id
}
