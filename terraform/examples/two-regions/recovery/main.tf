# The same cluster in the recovery region. Apply this folder only for a rehearsal, a move, or a lost region: docs/region-lost.md.
# Nothing here may depend on production's region, including the bucket of the state.

terraform {
  required_version = ">= 1.9"

  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = "~> 6.40"
    }
  }

  backend "s3" {
    bucket = "example-terraform-111111111111-eu-central-1"
    key    = "zookeeper/orders/recovery.tfstate"
    region = "eu-central-1"
  }
}

provider "aws" {
  region              = "eu-central-1"
  allowed_account_ids = ["111111111111"]
}

module "orders" {
  source = "../ensemble"

  image_id         = "ami-0fedcba9876543210"
  subnet_ids       = ["subnet-0dd", "subnet-0ee", "subnet-0ff"]
  client_cidrs     = ["10.1.0.0/16"]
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
