mock_provider "aws" {
  source = "../../tests/mocks"

  mock_data "aws_availability_zones" {
    defaults = { names = ["eu-west-1a", "eu-west-1b", "eu-west-1c", "eu-west-1d"] }
  }
}

variables {
  image_id = "ami-0123456789abcdef0"
  mail     = "ops@example.com"
}

run "plans_in_three_zones" {
  command = plan

  assert {
    condition     = aws_subnet.this[*].availability_zone == ["eu-west-1a", "eu-west-1b", "eu-west-1c"]
    error_message = "one subnet in each of three zones"
  }

  assert {
    condition     = aws_subnet.this[*].cidr_block == ["10.0.0.0/20", "10.0.16.0/20", "10.0.32.0/20"]
    error_message = "subnets beside each other in the VPC's range"
  }
}

run "passes_over_a_zone_without_the_type" {
  command = plan

  override_data {
    target = data.aws_ec2_instance_type_offerings.zones
    values = { locations = ["eu-west-1d", "eu-west-1c", "eu-west-1a"] }
  }

  assert {
    condition     = aws_subnet.this[*].availability_zone == ["eu-west-1a", "eu-west-1c", "eu-west-1d"]
    error_message = "servers of that type cannot be launched in the other one"
  }
}

run "says_that_too_few_zones_have_the_type" {
  command = plan

  override_data {
    target = data.aws_ec2_instance_type_offerings.zones
    values = { locations = ["us-west-1a", "us-west-1c"] }
  }

  expect_failures = [data.aws_ec2_instance_type_offerings.zones]
}

run "refuses_a_range_whose_subnets_would_be_too_small" {
  command = plan

  variables {
    cidr = "10.0.0.0/25"
  }

  expect_failures = [var.cidr]
}
