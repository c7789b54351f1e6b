# The cluster's group exists, and the state is empty. These runs follow each other in one state.

mock_provider "aws" {
  source = "./tests/mocks"
}

override_data {
  target = data.aws_autoscaling_groups.same_name
  values = { arns = ["arn:aws:autoscaling:eu-west-1:123456789012:autoScalingGroup:1:autoScalingGroupName/zkboot-orders"] }
}

variables {
  advice     = false
  cluster    = "orders"
  subnet_ids = ["subnet-a", "subnet-b", "subnet-c"]
}

run "an_empty_state_is_refused" {
  command         = plan
  expect_failures = [terraform_data.cluster]
}

run "unless_the_operator_recovers_it" {
  variables {
    recovering_state = true
  }
}

run "the_recovered_state_needs_no_argument" {
  command = plan
}
