# What changes in place, and what does not change. These runs follow each other in one state, as applies do.

mock_provider "aws" {
  source = "./tests/mocks"
}

variables {
  advice     = false
  cluster    = "orders"
  subnet_ids = ["subnet-a", "subnet-b", "subnet-c"]
  dns        = { name = "zk.orders.internal", create_zone = true }
}

run "created_with_its_hooks" {
  assert {
    condition = {
      for hook in aws_autoscaling_group.this.initial_lifecycle_hook :
      hook.name => [hook.lifecycle_transition, hook.heartbeat_timeout, hook.default_result]
      } == {
      for hook in aws_autoscaling_lifecycle_hook.this :
      hook.name => [hook.lifecycle_transition, hook.heartbeat_timeout, hook.default_result]
    }
    error_message = "the group is made with the very hooks that are resources of their own afterwards"
  }

  assert {
    condition     = aws_autoscaling_lifecycle_hook.this["launch"].default_result == "ABANDON" && aws_autoscaling_lifecycle_hook.this["termination"].default_result == "CONTINUE"
    error_message = "an instance that never serves is given up, one that is to go is let go"
  }
}

run "a_timeout_changes_in_place" {
  variables {
    launch_timeout      = 4000
    termination_timeout = 600
  }

  override_data {
    target = data.aws_autoscaling_groups.existing
    values = { arns = ["arn:aws:autoscaling:eu-west-1:123456789012:autoScalingGroup:1:autoScalingGroupName/zkboot-orders"] }
  }

  assert {
    condition     = aws_autoscaling_lifecycle_hook.this["launch"].heartbeat_timeout == 4000 && aws_autoscaling_lifecycle_hook.this["termination"].heartbeat_timeout == 600
    error_message = "the hooks have the new timeouts"
  }

  assert {
    condition     = toset([for hook in aws_autoscaling_group.this.initial_lifecycle_hook : hook.heartbeat_timeout]) == toset([3600, 900])
    error_message = "for the group, the hooks that it was made with stay as they were: nothing changes there"
  }

  assert {
    condition     = output.group_arn == run.created_with_its_hooks.group_arn
    error_message = "the group is the same one"
  }
}

run "a_slip_in_its_name_destroys_nothing" {
  command = plan

  variables {
    cluster = "order"
  }

  expect_failures = [aws_security_group.members]
}

run "other_ports_would_cut_the_members_off" {
  command = plan

  variables {
    settings = { zookeeper = { quorum_port = 12888 } }
  }

  expect_failures = [aws_security_group.members]
}

run "another_zone_would_strand_the_clients" {
  command = plan

  variables {
    dns = { name = "zk.order.internal", create_zone = true }
  }

  expect_failures = [aws_route53_zone.own]
}

run "another_bucket_would_be_an_empty_one" {
  command = plan

  variables {
    bucket = { name = "another" }
  }

  expect_failures = [aws_autoscaling_group.this]
}

run "nor_is_the_own_one_given_away" {
  command = plan

  variables {
    bucket = { name = run.created_with_its_hooks.bucket, create = false }
  }

  expect_failures = [aws_autoscaling_group.this]
}

run "other_security_groups_cut_nobody_off" {
  command = plan

  variables {
    security_group_ids = ["sg-1"]
  }

  assert {
    condition     = aws_launch_template.this.vpc_security_group_ids == toset(["sg-1"])
    error_message = "successors are in the group that was given"
  }

  assert {
    condition = {
      for port, rule in aws_vpc_security_group_ingress_rule.members : port => rule.security_group_id
    } == { for port in ["client", "election", "quorum"] : port => one(run.created_with_its_hooks.security_group_ids) }
    error_message = "the instances that run are in the group that was made here, whose rules stay"
  }
}

run "another_vpc_would_part_the_members" {
  command = plan

  override_data {
    target = data.aws_subnet.given[0]
    values = { vpc_id = "vpc-2", availability_zone = "eu-west-1a" }
  }

  override_data {
    target = data.aws_subnet.given[1]
    values = { vpc_id = "vpc-2", availability_zone = "eu-west-1b" }
  }

  override_data {
    target = data.aws_subnet.given[2]
    values = { vpc_id = "vpc-2", availability_zone = "eu-west-1c" }
  }

  expect_failures = [aws_security_group.members]
}

run "another_path_is_refused" {
  command = plan

  variables {
    role = { path = "/teams/storage/" }
  }

  expect_failures = [aws_iam_instance_profile.node]
}
