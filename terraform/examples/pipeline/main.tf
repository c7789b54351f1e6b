# A root for your own repository. A pipeline builds the image once, and applies this root for each ensemble.
#
# The build job runs in a checkout of zkboot, with policies/build.json:
#
#   make ami ARGS="-var session_manager=true"
#   .venv/bin/python terraform/examples/pipeline/publish.py build/ami.json
#
# Each deploy job runs here, with policies/apply.json and apply-network.json. Its last command needs the output `policies.viewer`:
#
#   terraform init && terraform apply -var-file=staging.tfvars
#   zkboot status --cluster staging --wait
#
# Give each ensemble a state of its own, in a backend. To hold one back, add a version to its parameter: /zkboot-image/x86_64:7.

terraform {
  required_version = ">= 1.9"

  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = "~> 6.17"
    }
  }
}

# Region and credentials come from the environment (AWS_REGION, AWS_PROFILE).
provider "aws" {}

variable "cluster" {
  description = "The ensemble's name."
  type        = string
}

variable "subnet_ids" {
  description = "One subnet in each of three zones, from which AWS's APIs can be reached."
  type        = list(string)
}

variable "client_cidrs" {
  description = "The ranges from which clients connect."
  type        = list(string)
}

variable "mail" {
  description = "The mail address that gets the alarms."
  type        = string
}

variable "image_parameter" {
  description = "The SSM parameter with the image's id. For a parameter that another account shares, give its ARN."
  type        = string
  default     = "/zkboot-image/x86_64"
}

variable "image_owner" {
  description = "The account that built the image."
  type        = string
  default     = "self"
}

module "zookeeper" {
  # checkov:skip=CKV_TF_1:COMMIT stands for the hash of a commit
  # checkov:skip=CKV_TF_2:COMMIT stands for the hash of a commit
  source = "git::https://git.example.com/zkboot.git//terraform?ref=COMMIT" # your copy, at the commit that the image is built from

  cluster         = var.cluster
  subnet_ids      = var.subnet_ids
  ami             = { parameter = var.image_parameter, owners = [var.image_owner] }
  role            = { path = "/zookeeper/" }
  clients         = { cidrs = var.client_cidrs }
  dns             = { name = "zk.${var.cluster}.internal", create_zone = true }
  alarms          = { emails = [var.mail] }
  session_manager = true
}

output "connect_string" {
  description = "What clients connect to."
  value       = module.zookeeper.connect_string
}

output "java_connect_string" {
  description = "What Java clients connect to."
  value       = module.zookeeper.java_connect_string
}

output "bucket" {
  description = "The bucket for the cluster record, the reports and the backups."
  value       = module.zookeeper.bucket
}

output "policies" {
  description = "IAM policies for those who type `zkboot COMMAND --cluster`."
  value       = module.zookeeper.policies
}

output "settings" {
  description = "The settings, so that a plan shows which of them changes."
  value       = module.zookeeper.settings
}

output "commands" {
  description = "Commands to copy."
  value       = module.zookeeper.commands
}
