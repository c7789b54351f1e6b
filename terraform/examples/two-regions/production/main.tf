# The cluster in its usual region.

terraform {
  required_version = ">= 1.9"

  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = "~> 6.40"
    }
  }

  backend "s3" {
    bucket = "example-terraform-111111111111-eu-west-1"
    key    = "zookeeper/orders/production.tfstate"
    region = "eu-west-1"
  }
}

provider "aws" {
  region              = "eu-west-1"
  allowed_account_ids = ["111111111111"]
}

module "orders" {
  source = "../ensemble"

  image_id         = "ami-0123456789abcdef0"
  subnet_ids       = ["subnet-0aa", "subnet-0bb", "subnet-0cc"]
  client_cidrs     = ["10.0.0.0/16"]
  desired_capacity = null # 0 stops the ensemble, as for a planned move; 3 starts it again
}

output "dns_connect_string" {
  description = "The connect string for Java and C applications (docs/clients.md). It is the same in both regions."
  value       = module.orders.dns_connect_string
}

output "load_balancer_connect_string" {
  description = "The connect string for other libraries. It needs `load_balancer = true`."
  value       = module.orders.load_balancer_connect_string
}

output "commands" {
  description = "Commands to copy."
  value       = module.orders.commands
}
