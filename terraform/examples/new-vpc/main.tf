# An ensemble in its own network, without internet access. The instances reach AWS's APIs through VPC endpoints.
# Six of these endpoints have an interface in each of three zones. AWS bills these 18 interfaces by the hour.
#
#   make ami ARGS="-var session_manager=true"    # in the checkout's folder
#   terraform init && terraform apply -var image_id=ami-0123456789abcdef0 -var mail=ops@example.com

terraform {
  required_version = ">= 1.9"

  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = "~> 6.40"
    }
  }
}

# Region and credentials come from the environment (AWS_REGION, AWS_PROFILE).
provider "aws" {}

variable "cluster" {
  description = "The ensemble's name."
  type        = string
  default     = "example"
}

variable "image_id" {
  description = "The image that `make ami` built. With null, each apply takes the newest image, and the plan warns."
  type        = string
  default     = null
}

variable "mail" {
  description = "The mail address that gets the alarms. With null, the plan warns."
  type        = string
  default     = null
}

variable "cidr" {
  description = "The VPC's range. Each of three zones gets a sixteenth of it."
  type        = string
  default     = "10.0.0.0/16"

  validation {
    condition     = can(cidrnetmask(var.cidr)) && can(regex("/(1[6-9]|2[0-4])$", var.cidr))
    error_message = "cidr must be an IPv4 range from /16 to /24, such as 10.0.0.0/16: AWS allows no larger VPC, and no subnet smaller than /28."
  }
}

variable "instance_type" {
  description = "The instances' type. Some zones do not have every type."
  type        = string
  default     = "m7i.large"
}

variable "desired_capacity" {
  description = "How many instances the group has. With null, an apply does not change the size."
  type        = number
  default     = null
}

data "aws_availability_zones" "available" {
  # checkov:skip=CKV_AWS_394:existing subnets stay in their zone (ignore_changes below)
  state = "available"

  filter {
    name   = "zone-type"
    values = ["availability-zone"]
  }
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
      error_message = "${data.aws_availability_zones.available.id} has ${var.instance_type} in ${length(self.locations)} zones for this account (${join(", ", self.locations)}), but an ensemble survives the loss of a zone only if it has three: choose another instance_type, or another region (AWS_REGION)."
    }
  }
}

locals {
  zones = slice(sort(data.aws_ec2_instance_type_offerings.zones.locations), 0, 3)
  tags  = { Name = "zookeeper-${var.cluster}" }
}

resource "aws_vpc" "this" {
  # checkov:skip=CKV2_AWS_11:flow logs depend on the account's own rules
  cidr_block           = var.cidr
  enable_dns_support   = true
  enable_dns_hostnames = true # the endpoints' private names need it
  tags                 = local.tags
}

resource "aws_subnet" "this" {
  count = length(local.zones)

  vpc_id            = aws_vpc.this.id
  availability_zone = local.zones[count.index]
  cidr_block        = cidrsubnet(var.cidr, 4, count.index)
  tags              = local.tags

  lifecycle {
    ignore_changes = [availability_zone] # the subnets must stay where they are if AWS opens a new zone
  }
}

# The VPC's default security group is not used, so it has no rules.
resource "aws_default_security_group" "this" {
  vpc_id = aws_vpc.this.id
  tags   = local.tags
}

resource "aws_route_table" "this" {
  vpc_id = aws_vpc.this.id
  tags   = local.tags
}

resource "aws_route_table_association" "this" {
  count = length(local.zones)

  subnet_id      = aws_subnet.this[count.index].id
  route_table_id = aws_route_table.this.id
}

module "zookeeper" {
  source = "../.."

  cluster          = var.cluster
  ami              = { id = var.image_id }
  dns              = { name = "zk.${var.cluster}.internal", create_zone = true }
  subnet_ids       = aws_route_table_association.this[*].subnet_id # so a destroy keeps the route to S3 until the members have ended
  instance_type    = var.instance_type
  vpc_endpoints    = { route_table_ids = [aws_route_table.this.id] }
  clients          = { cidrs = [var.cidr] }
  desired_capacity = var.desired_capacity
  data_volume      = { size = 20 }
  alarms           = { emails = var.mail[*] }
  session_manager  = true
}

output "dns_connect_string" {
  description = "The connect string for Java and C applications (docs/clients.md)."
  value       = module.zookeeper.dns_connect_string
}

output "load_balancer_connect_string" {
  description = "The connect string for other libraries. It needs `load_balancer = true`."
  value       = module.zookeeper.load_balancer_connect_string
}

output "connect_string" {
  description = "One name and port, for a tool that takes only one."
  value       = module.zookeeper.connect_string
}

output "bucket" {
  description = "The bucket for the cluster record, the reports and the backups."
  value       = module.zookeeper.bucket
}

output "policies" {
  description = "IAM policies for those who type `zkboot COMMAND --cluster`: `terraform output -json policies | jq -r .operator` prints one of them."
  value       = module.zookeeper.policies
  sensitive   = true # no secret, but long
}

output "settings" {
  description = "The settings, so that a plan shows which of them changes."
  value       = module.zookeeper.settings
}

output "commands" {
  description = "Commands to copy."
  value       = module.zookeeper.commands
}

output "what_next" {
  description = "What to type after the apply."
  value       = module.zookeeper.what_next
}
