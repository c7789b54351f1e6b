# Each validation of a variable refuses what it is there for. A run costs seconds and a variable says no for itself, so a run
# gives many variables a bad value each.

mock_provider "aws" {
  source = "./tests/mocks"
}

variables {
  advice     = false
  cluster    = "orders"
  subnet_ids = ["subnet-a", "subnet-b", "subnet-c"]
}

run "first" {
  command = plan

  variables {
    cluster            = "a-name-of-forty-one-characters-is-too-long"
    subnet_ids         = []
    min_zones          = 0
    egress_cidrs       = ["10.0.0.0"]
    dns_cidrs          = ["10.0.0.53"]
    desired_capacity   = 2.5
    settings           = { zookeeper = { tickTime = 2000 } } # as in zoo.cfg: zkboot calls it tick_time
    kms_key_arn        = "arn:aws:kms:eu-west-1:123456789012:alias/orders"
    log_retention_days = 8
    tags               = { "cost*center" = "7" }
  }

  expect_failures = [var.cluster, var.subnet_ids, var.min_zones, var.egress_cidrs, var.dns_cidrs, var.desired_capacity, var.settings, var.kms_key_arn, var.log_retention_days, var.tags]
}

run "second" {
  command = plan

  variables {
    cluster          = "Orders"
    subnet_ids       = ["subnet-a", "subnet-a", "subnet-b"]
    desired_capacity = 10
    settings         = { zoo = { tick_time = 2000 } }
    tags             = { "aws:team" = "7" }
  }

  expect_failures = [var.cluster, var.subnet_ids, var.desired_capacity, var.settings, var.tags]
}

run "third" {
  command = plan

  variables {
    cluster          = ""
    desired_capacity = 0 # and min_size is 1
    settings         = { aws = { bucket = "mine" } }
    tags             = { Name = "7" }
  }

  expect_failures = [var.cluster, var.desired_capacity, var.settings, var.tags]
}

run "fourth" {
  command = plan

  variables {
    min_size = 4
    max_size = 2
    settings = { zookeeper = { tick_time = "fast" } }
  }

  expect_failures = [var.min_size, var.max_size, var.settings]
}

run "fifth" {
  command = plan

  variables {
    initial_size = 0
    settings     = { zookeeper = { jvm_flags = "-Xss1m" } }
  }

  expect_failures = [var.initial_size, var.settings]
}

run "sixth" {
  command = plan

  variables {
    min_size = -1
    max_size = 9.5
    settings = { tick_time = 2000 }
  }

  expect_failures = [var.min_size, var.max_size, var.settings]
}

run "seventh" {
  command = plan

  variables {
    settings = { backup = { prefix = "backups/*/" } }
  }

  expect_failures = [var.settings]
}

run "eighth" {
  command = plan

  variables {
    adopting            = true
    desired_capacity    = 3
    launch_timeout      = 7201
    termination_timeout = 7201
  }

  expect_failures = [var.adopting, var.launch_timeout, var.termination_timeout]
}

run "empty_strings" {
  command = plan

  variables {
    instance_type      = ""
    security_group_ids = [""]
    kms_key_arn        = ""
  }

  expect_failures = [var.instance_type, var.security_group_ids, var.kms_key_arn]
}

run "a_name_of_another_zone" {
  command = plan

  variables {
    dns = { zone_id = "Z0000000000000000001", name = "zk.payments.internal" }
  }

  expect_failures = [data.aws_route53_zone.names]
}

# What looks at another variable stays silent while that one is refused: hence these by themselves.

run "launch_timeout_within_a_boot" {
  command = plan

  variables {
    launch_timeout = 1800
  }

  expect_failures = [var.launch_timeout]
}

run "launch_timeout_within_a_boot_by_the_settings" {
  command = plan

  variables {
    settings = { timing = { bootstrap_timeout = 4000 } }
  }

  expect_failures = [var.launch_timeout]
}

run "termination_timeout_before_a_node_notices" {
  command = plan

  variables {
    termination_timeout = 300
    settings            = { timing = { recover_interval = 121 } }
  }

  expect_failures = [var.termination_timeout]
}
