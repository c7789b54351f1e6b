mock_provider "aws" {
  source = "../../tests/mocks"
}

variables {
  vpc_id      = "vpc-1"
  subnet_tags = { Tier = "private" }
  image_id    = "ami-0123456789abcdef0"
  mail        = "ops@example.com"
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

run "plans" {
  command = plan

  assert {
    condition     = aws_sns_topic_subscription.mail.endpoint == "ops@example.com"
    error_message = "alarms go to the mail address that was given"
  }
}

run "says_that_no_subnet_has_the_tags" {
  command = plan

  override_data {
    target = data.aws_subnets.chosen
    values = { ids = [] }
  }

  expect_failures = [data.aws_subnets.chosen]
}
