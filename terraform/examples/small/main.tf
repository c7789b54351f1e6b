# The tutorial's stack: one small member in a network of its own. It fits a new account, also on the Free plan.
# It is not for production: one member has no reserve, no alarm reaches anybody, and `terraform destroy` deletes the backups.
#
# The members reach AWS's APIs from public addresses, which cost less than a NAT gateway. No port is open: Session Manager gives a shell.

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
  default     = "tutorial"
}

variable "manifest" {
  description = "The file in which `make ami` names the image. The image needs `session_manager = true`."
  type        = string
  default     = "../../../build/ami.json"
}

variable "cidr" {
  description = "The VPC's range. Each zone gets a sixteenth of it."
  type        = string
  default     = "10.0.0.0/16"

  validation {
    condition     = can(cidrnetmask(var.cidr)) && can(regex("/(1[6-9]|2[0-4])$", var.cidr))
    error_message = "cidr must be an IPv4 range from /16 to /24, such as 10.0.0.0/16: AWS allows no larger VPC, and no subnet smaller than /28."
  }
}

variable "instance_type" {
  description = "The instances' type. For an Arm image, take t4g.small."
  type        = string
  default     = "t3.small"
}

variable "desired_capacity" {
  description = "How many instances the group has. With null, it starts with one, and an apply does not change the size."
  type        = number
  default     = null
}

variable "preflight" {
  description = "Whether the plan warns of what the account will refuse, such as too few vCPUs. While it is on, no plan is empty."
  type        = bool
  default     = true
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
      condition     = length(self.locations) > 0
      error_message = "${data.aws_availability_zones.available.id} has no ${var.instance_type}: choose another instance_type, or another region (AWS_REGION)."
    }
  }
}

locals {
  zones = chunklist(sort(data.aws_ec2_instance_type_offerings.zones.locations), 3)[0] # three, or all that there are
  tags  = { Name = "zookeeper-${var.cluster}" }
}

resource "aws_vpc" "this" {
  # checkov:skip=CKV2_AWS_11:flow logs depend on the account's own rules
  cidr_block           = var.cidr
  enable_dns_hostnames = true
  tags                 = local.tags
}

# The VPC's default security group is not used, so it has no rules.
resource "aws_default_security_group" "this" {
  vpc_id = aws_vpc.this.id
  tags   = local.tags
}

resource "aws_internet_gateway" "this" {
  vpc_id = aws_vpc.this.id
  tags   = local.tags
}

resource "aws_route_table" "this" {
  vpc_id = aws_vpc.this.id
  tags   = local.tags

  route {
    cidr_block = "0.0.0.0/0"
    gateway_id = aws_internet_gateway.this.id
  }
}

resource "aws_subnet" "this" {
  # checkov:skip=CKV_AWS_130:the public address is the way to AWS's APIs, and the members' security group admits only members
  count = length(local.zones)

  vpc_id                  = aws_vpc.this.id
  availability_zone       = local.zones[count.index]
  cidr_block              = cidrsubnet(var.cidr, 4, count.index)
  map_public_ip_on_launch = true
  tags                    = local.tags

  lifecycle {
    ignore_changes = [availability_zone] # the subnets must stay where they are if AWS opens a new zone
  }
}

resource "aws_route_table_association" "this" {
  count = length(local.zones)

  subnet_id      = aws_subnet.this[count.index].id
  route_table_id = aws_route_table.this.id
}

module "zookeeper" {
  source = "../.."

  cluster          = var.cluster
  ami              = { manifest = var.manifest }
  subnet_ids       = aws_route_table_association.this[*].subnet_id # the instances need their route from the first second on
  min_zones        = 1
  instance_type    = var.instance_type
  initial_size     = 1
  desired_capacity = var.desired_capacity
  bucket           = { force_destroy = true }
  session_manager  = true
  advice           = false
  preflight        = var.preflight
}

output "what_next" {
  description = "What to type after the apply."
  value       = module.zookeeper.what_next
}

output "dns_connect_string" {
  description = "The connect string for Java and C applications (docs/clients.md). It needs the argument `dns`."
  value       = module.zookeeper.dns_connect_string
}

output "load_balancer_connect_string" {
  description = "The connect string for other libraries. It needs `load_balancer = true`."
  value       = module.zookeeper.load_balancer_connect_string
}

output "commands" {
  description = "Commands to copy: `terraform output commands` prints them."
  value       = module.zookeeper.commands
  sensitive   = true # no secret, but long
}
