mock_provider "aws" {
  source = "../../tests/mocks"
}

variables {
  manifest  = "../../tests/mocks/ami.json"
  preflight = false # test_preflight.py plans with it, and with the real provider
}

run "plans_in_three_zones" {
  command = plan

  assert {
    condition     = aws_subnet.this[*].availability_zone == ["eu-west-1a", "eu-west-1b", "eu-west-1c"]
    error_message = "three members can be in three zones"
  }

  assert {
    condition     = strcontains(output.what_next, "zkboot status --cluster tutorial --region eu-west-1 --wait")
    error_message = "the apply ends with the next command"
  }
}

run "refuses_a_range_whose_subnets_would_be_too_small" {
  command = plan

  variables {
    cidr = "10.0.0.0/25"
  }

  expect_failures = [var.cidr]
}
