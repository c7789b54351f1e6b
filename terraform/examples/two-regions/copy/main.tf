# The copy bucket, in another account and region than production. Apply this folder first.

terraform {
  required_version = ">= 1.9"

  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = "~> 6.40"
    }
  }

  backend "s3" {
    bucket = "example-terraform-222222222222-eu-central-1"
    key    = "zookeeper/orders/copy.tfstate"
    region = "eu-central-1"
  }
}

provider "aws" {
  region              = "eu-central-1"
  allowed_account_ids = ["222222222222"]
}

module "copies" {
  source = "../../../copy"

  name    = "orders-copies"
  readers = { orders = ["arn:aws:iam::111111111111:role/oncall"] }

  # The recovery stack's role does not exist yet. It is admitted now, so that a recovery needs nobody from this account.
  writers = {
    orders = [
      "arn:aws:iam::111111111111:role/zkboot-orders-eu-west-1",
      "arn:aws:iam::111111111111:role/zkboot-orders-eu-central-1",
    ]
  }
}
