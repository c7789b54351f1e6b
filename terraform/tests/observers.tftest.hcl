# The observers' group, and what it refuses.

mock_provider "aws" {
  source = "./tests/mocks"
}

variables {
  advice     = false
  cluster    = "orders"
  subnet_ids = ["subnet-a", "subnet-b", "subnet-c"]
  observers  = { size = 4, subnet_ids = ["subnet-d"], instance_type = "r7i.large", spot = true }
  dashboard  = true
}

override_data {
  target = data.aws_subnets.given
  values = { ids = ["subnet-a", "subnet-b", "subnet-c", "subnet-d"] }
}

override_data {
  target = data.aws_subnet.observers[0]
  values = { id = "subnet-d", vpc_id = "vpc-1", availability_zone = "eu-west-1d" }
}

run "a_group_of_their_own" {
  command = plan

  assert {
    condition = (
      aws_autoscaling_group.observers[0].name == "${aws_autoscaling_group.this.name}.observers" &&
      aws_autoscaling_group.observers[0].vpc_zone_identifier == toset(["subnet-d"]) &&
      aws_autoscaling_group.observers[0].desired_capacity == 4 && aws_autoscaling_group.observers[0].max_size == 5 &&
      aws_autoscaling_group.this.vpc_zone_identifier == toset(var.subnet_ids)
    )
    error_message = "zkboot knows it by its name, and it has its own subnets and size"
  }

  assert {
    condition = (
      aws_autoscaling_group.observers[0].mixed_instances_policy[0].instances_distribution[0].on_demand_percentage_above_base_capacity == 0 &&
      aws_autoscaling_group.observers[0].mixed_instances_policy[0].launch_template[0].override[0].instance_type == "r7i.large" &&
      length(aws_autoscaling_group.this.mixed_instances_policy) == 0
    )
    error_message = "all observers on spot, and no voter"
  }

  assert {
    condition     = length(aws_autoscaling_lifecycle_hook.observers) == 2 && length(aws_cloudwatch_metric_alarm.boot_failed) == 2
    error_message = "the same hooks, and an alarm for their boots too"
  }

  assert {
    condition     = length(regexall("zkboot-orders[.]observers", aws_cloudwatch_dashboard.this[0].dashboard_body)) == 4
    error_message = "the dashboard shows their CPU and their number, too"
  }
}

run "nothing_but_a_size" {
  command = plan

  variables {
    observers = { size = 2 }
  }

  assert {
    condition = (
      aws_autoscaling_group.observers[0].vpc_zone_identifier == toset(var.subnet_ids) &&
      aws_autoscaling_group.observers[0].mixed_instances_policy[0].launch_template[0].override[0].instance_type == var.instance_type &&
      aws_autoscaling_group.observers[0].mixed_instances_policy[0].instances_distribution[0].on_demand_percentage_above_base_capacity == 100
    )
    error_message = "subnets and type of the voters, and no spot instance"
  }
}

run "they_go_to_zero_with_the_voters" {
  command = plan

  variables {
    min_size         = 0
    desired_capacity = 0
  }

  assert {
    condition     = aws_autoscaling_group.observers[0].desired_capacity == 0
    error_message = "observers without voters serve nobody"
  }
}

run "in_another_vpc" {
  command = plan

  override_data {
    target = data.aws_subnet.observers[0]
    values = { id = "subnet-d", vpc_id = "vpc-2", availability_zone = "eu-west-1d" }
  }

  expect_failures = [aws_autoscaling_group.observers]
}

run "of_another_architecture" {
  command = plan

  override_data {
    target = data.aws_ec2_instance_type.observers[0]
    values = { supported_architectures = ["arm64"] }
  }

  expect_failures = [aws_autoscaling_group.observers]
}
