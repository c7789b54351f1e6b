# A root for your own repository. A pipeline builds the image once, and applies this root for each ensemble.
#
# The build job runs in a checkout of zkboot, with policies/build.json:
#
#   make ami ARGS="-var session_manager=true"
#   build/tools/bin/python terraform/examples/pipeline/publish.py build/ami.json
#
# Each deploy job runs here, with policies/apply.json and apply-network.json. Its last command needs the policy `policies.viewer`:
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
      version = "~> 6.40"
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

output "zookeeper" {
  description = "All outputs of the module. With `settings` among them, a plan shows which setting changes."
  value       = module.zookeeper
}
