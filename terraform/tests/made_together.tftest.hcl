# What is still unknown when Terraform plans must not decide which resources there are.

mock_provider "aws" {
  source = "./tests/mocks"

  mock_resource "aws_kms_key" {
    defaults = { arn = "arn:aws:kms:eu-west-1:123456789012:key/00000000-0000-0000-0000-000000000000" }
  }

  mock_resource "aws_s3_bucket" {
    defaults = { id = "copies" }
  }
}

override_data {
  target = module.zookeeper.data.aws_subnet.given[0]
  values = { vpc_id = "vpc-1", availability_zone = "eu-west-1a" }
}

override_data {
  target = module.zookeeper.data.aws_subnet.given[1]
  values = { vpc_id = "vpc-1", availability_zone = "eu-west-1b" }
}

override_data {
  target = module.zookeeper.data.aws_subnet.given[2]
  values = { vpc_id = "vpc-1", availability_zone = "eu-west-1c" }
}

run "a_key_and_a_bucket_of_the_same_apply" {
  module {
    source = "./tests/made_together"
  }

  assert {
    condition = alltrue([
      for name in ["KeysOfTheBuckets", "KeyOfTheLogs", "BackupsElsewhere", "SeeBackupsElsewhere"] :
      contains([for statement in jsondecode(module.zookeeper.node_policies.node).Statement : try(statement.Sid, "")], name)
    ])
    error_message = "the role may use the key and the bucket that were made beside it"
  }

  assert {
    condition     = module.zookeeper.bucket == "orders"
    error_message = "a map of strings is an object too"
  }
}
