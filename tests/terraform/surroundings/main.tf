# The module in a user's configuration, with every option that makes resources. test_changes.py edits this text as a user would.

terraform {
  required_providers {
    aws = { source = "hashicorp/aws" }
  }
}

provider "aws" {
  skip_credentials_validation = true
  skip_metadata_api_check     = true
  skip_requesting_account_id  = true
  s3_use_path_style           = true
  max_retries                 = 2

  # more of the provider
}

resource "aws_vpc" "this" {
  cidr_block = "10.0.0.0/16"
  tags       = { Name = "shop" }
}

resource "aws_subnet" "this" {
  count = 3

  vpc_id            = aws_vpc.this.id
  availability_zone = "us-west-2${["a", "b", "c", "d"][count.index]}"
  cidr_block        = cidrsubnet(aws_vpc.this.cidr_block, 4, count.index)
}

resource "aws_route53_zone" "first" {
  name = "orders.internal"
}

# If `revision` changes, all of these values are unknown until the apply.
resource "terraform_data" "given" {
  input = { revision = 1, cluster = "orders", subnets = aws_subnet.this[*].id, group = aws_vpc.this.default_security_group_id, port = 2181 }
}

locals {
  given = terraform_data.given.input
}

module "zookeeper" {
  source = "./terraform"

  cluster         = local.given.cluster
  subnet_ids      = [for index, _ in aws_subnet.this : local.given.subnets[index]]
  ami             = { manifest = "ami.json" }
  clients         = { security_groups = { shop = local.given.group }, cidrs = ["10.0.0.0/16"] }
  dns             = { zone_id = aws_route53_zone.first.zone_id, name = "zk.orders.internal" }
  vpc_endpoints   = { route_table_ids = [aws_vpc.this.main_route_table_id] }
  settings        = { zookeeper = { client_port = local.given.port } }
  instance_type   = "m5.large"
  data_volume     = { size = 20 }
  observers       = { size = 1 }
  load_balancer   = true
  session_manager = true
  dashboard       = true

  instance_refresh = null # moto has none

  # more of the module
}

# more resources
