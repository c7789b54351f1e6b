mock_provider "aws" {
  source = "../../../tests/mocks"
}

override_data {
  target = module.orders.module.zookeeper.data.aws_subnets.given
  values = { ids = ["subnet-0dd", "subnet-0ee", "subnet-0ff"] }
}

override_data {
  target = module.orders.module.zookeeper.data.aws_route53_zone.names[0]
  values = { name = "orders.internal" }
}

override_data {
  target = module.orders.module.zookeeper.data.aws_subnet.given[0]
  values = { vpc_id = "vpc-1", availability_zone = "eu-west-1a" }
}

override_data {
  target = module.orders.module.zookeeper.data.aws_subnet.given[1]
  values = { vpc_id = "vpc-1", availability_zone = "eu-west-1b" }
}

override_data {
  target = module.orders.module.zookeeper.data.aws_subnet.given[2]
  values = { vpc_id = "vpc-1", availability_zone = "eu-west-1c" }
}

run "plans" {
  command = plan

  assert {
    condition     = strcontains(output.dns_connect_string, "zk-1.orders.internal")
    error_message = "the clients keep production's connect string"
  }
}
