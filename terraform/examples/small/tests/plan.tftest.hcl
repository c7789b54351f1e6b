mock_provider "aws" {
  source = "../../tests/mocks"
}

variables {
  manifest  = "../../tests/mocks/ami.json"
  preflight = false # its VPC is unknown in a plan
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
