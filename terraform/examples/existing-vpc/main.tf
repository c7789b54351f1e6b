# An ensemble in existing subnets, for the clients of one security group, with some settings and with alarms by mail.
#
#   make ami ARGS="-var session_manager=true"    # in the checkout's folder
#   terraform apply -var image_id=ami-0123456789abcdef0 -var vpc_id=vpc-0123456789abcdef0 -var 'subnet_tags={Tier="private"}' -var mail=ops@example.com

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

variable "vpc_id" {
  description = "The VPC."
  type        = string
}

variable "subnet_tags" {
  description = "Tags of the VPC's subnets to use: one subnet in each of three zones, from which AWS's APIs can be reached."
  type        = map(string)
}

variable "mail" {
  description = "The mail address that gets the alarms."
  type        = string
}

data "aws_subnets" "chosen" {
  tags = var.subnet_tags

  filter {
    name   = "vpc-id"
    values = [var.vpc_id]
  }

  lifecycle {
    postcondition {
      condition     = length(self.ids) > 0
      error_message = "${var.vpc_id} has no subnet with the tags ${jsonencode(var.subnet_tags)}: correct vpc_id or subnet_tags."
    }
  }
}

resource "aws_security_group" "clients" {
  # checkov:skip=CKV2_AWS_5:it is for the clients, which this example does not create
  name        = "zookeeper-${var.cluster}-clients"
  description = "Clients of ZooKeeper ${var.cluster}: give it to what connects"
  vpc_id      = var.vpc_id
}

resource "aws_vpc_security_group_egress_rule" "clients" {
  security_group_id            = aws_security_group.clients.id
  description                  = "To ZooKeeper"
  ip_protocol                  = "tcp"
  from_port                    = module.zookeeper.client_port
  to_port                      = module.zookeeper.client_port
  referenced_security_group_id = one(module.zookeeper.security_group_ids)
}

resource "aws_sns_topic" "alarms" {
  # checkov:skip=CKV_AWS_26:CloudWatch cannot publish to a topic that is encrypted with AWS's own key, and alarms contain no secret
  name = "zookeeper-${var.cluster}-alarms"
}

resource "aws_sns_topic_subscription" "mail" {
  topic_arn = aws_sns_topic.alarms.arn
  protocol  = "email"
  endpoint  = var.mail
}

module "zookeeper" {
  source = "../.."

  cluster         = var.cluster
  ami             = { id = var.image_id }
  dns             = { name = "zk.${var.cluster}.internal", create_zone = true }
  subnet_ids      = data.aws_subnets.chosen.ids
  clients         = { security_groups = { applications = aws_security_group.clients.id } }
  alarms          = { topic_arns = [aws_sns_topic.alarms.arn] }
  data_volume     = { size = 50, iops = 4000, throughput = 250 }
  session_manager = true

  settings = {
    ensemble  = { max_voters = 3 }
    zookeeper = { snap_count = 50000, extra = { "globalOutstandingLimit" = 2000 } }
  }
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
