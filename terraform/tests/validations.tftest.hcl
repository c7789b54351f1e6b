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
    clients            = { cidrs = ["10.0.0.0/16", "everywhere"] }
    egress_cidrs       = ["10.0.0.0"]
    dns_cidrs          = ["10.0.0.53"]
    vpc_endpoints      = { route_table_ids = [] }
    desired_capacity   = 2.5
    ami                = { id = "zookeeper" }
    root_volume        = { size = 4 }
    data_volume        = { size = 0 }
    log_volume         = { size = 0 }
    settings           = { zookeeper = { tickTime = 2000 } } # as in zoo.cfg: zkboot calls it tick_time
    instance_refresh   = { checkpoint_percentages = [50, 20, 100] }
    bucket             = { create = false }
    kms_key_arn        = "arn:aws:kms:eu-west-1:123456789012:alias/orders"
    role               = { name = "mine", permissions_boundary = "arn:aws:iam::123456789012:policy/limits" }
    log_retention_days = 8
    tags               = { "cost*center" = "7" }
  }

  expect_failures = [
    var.cluster,
    var.subnet_ids,
    var.min_zones,
    var.clients,
    var.egress_cidrs,
    var.dns_cidrs,
    var.vpc_endpoints,
    var.desired_capacity,
    var.ami,
    var.root_volume,
    var.data_volume,
    var.log_volume,
    var.settings,
    var.instance_refresh,
    var.bucket,
    var.kms_key_arn,
    var.role,
    var.log_retention_days,
    var.tags,
  ]
}

run "second" {
  command = plan

  variables {
    cluster          = "Orders"
    subnet_ids       = ["subnet-a", "subnet-a", "subnet-b"]
    http_proxy       = { url = "http://user:password@proxy:3128", cidrs = [] }
    desired_capacity = 10
    ami              = { id = "ami-00000001", manifest = "tests/mocks/ami.json" }
    data_volume      = { size = 20, iops = 100 }
    log_volume       = { size = 20, iops = 10001 }
    settings         = { zoo = { tick_time = 2000 } }
    instance_refresh = { checkpoint_percentages = [50, 101] }
    bucket           = { name = "Orders_Bucket" }
    tags             = { "aws:team" = "7" }
  }

  expect_failures = [
    var.cluster,
    var.subnet_ids,
    var.http_proxy,
    var.desired_capacity,
    var.ami,
    var.data_volume,
    var.log_volume,
    var.settings,
    var.instance_refresh,
    var.bucket,
    var.tags,
  ]
}

run "third" {
  command = plan

  variables {
    cluster          = ""
    http_proxy       = { url = "http://proxy.example.com:3128", cidrs = [] }
    desired_capacity = 0 # and min_size is 1
    ami              = { manifest = "tests/mocks/nothing.json" }
    data_volume      = { size = 20, throughput = 2000 }
    log_volume       = { size = 20, type = "io2", throughput = 500 }
    settings         = { aws = { bucket = "mine" } }
    bucket           = { name = "xn--orders" }
    tags             = { Name = "7" }
  }

  expect_failures = [
    var.cluster,
    var.http_proxy,
    var.desired_capacity,
    var.ami,
    var.data_volume,
    var.log_volume,
    var.settings,
    var.bucket,
    var.tags,
  ]
}

run "fourth" {
  command = plan

  variables {
    min_size = 4
    max_size = 2
    settings = { zookeeper = { tick_time = "fast" } }
    bucket   = { name = "orders--x-s3" }
  }

  expect_failures = [var.min_size, var.max_size, var.settings, var.bucket]
}

run "fifth" {
  command = plan

  variables {
    dns          = { name = "zk.orders.internal" }
    initial_size = 0
    settings     = { zookeeper = { jvm_flags = "-Xss1m" } }
    bucket       = { undo_days = 1 }
  }

  expect_failures = [var.dns, var.initial_size, var.settings, var.bucket]
}

run "sixth" {
  command = plan

  variables {
    min_size         = -1
    max_size         = 9.5
    settings         = { tick_time = 2000 }
    root_volume      = { size = 65537 }
    instance_refresh = { checkpoint_delay = 172801 }
    bucket           = { name = "orders-123456789012-eu-west-1-an" }
  }

  expect_failures = [var.min_size, var.max_size, var.settings, var.root_volume, var.instance_refresh, var.bucket]
}

run "seventh" {
  command = plan

  variables {
    data_volume   = { size = 20, iops = 16000, throughput = 1000 }
    settings      = { backup = { prefix = "backups/*/" } }
    vpc_endpoints = { route_table_ids = ["rtb-1"], cidrs = ["everyone"] }
  }

  expect_failures = [var.data_volume, var.settings, var.vpc_endpoints]
}

run "eighth" {
  command = plan

  variables {
    adopting            = true
    desired_capacity    = 3
    prometheus          = { port = 65535 }
    alarms              = { disk_percent = 100 }
    launch_timeout      = 7201
    termination_timeout = 7201
    dns                 = { zone_id = "Z0000000000000000001", name = "zk" }
  }

  expect_failures = [var.adopting, var.prometheus, var.alarms, var.launch_timeout, var.termination_timeout, var.dns]
}

run "a_name_of_another_zone" {
  command = plan

  variables {
    dns = { zone_id = "Z0000000000000000001", name = "zk.payments.internal" }
  }

  expect_failures = [data.aws_route53_zone.names]
}

run "the_port_after_it_is_zookeepers" {
  command = plan

  variables {
    prometheus = { port = 2180 }
  }

  expect_failures = [var.prometheus]
}

run "two_providers_of_metrics" {
  command = plan

  variables {
    prometheus = {}
    settings   = { zookeeper = { extra = { "metricsProvider.httpPort" = 7000 } } }
  }

  expect_failures = [var.prometheus]
}

run "more_throughput_than_iops_bear" {
  command = plan

  variables {
    data_volume = { size = 1000, throughput = 1000 }
    log_volume  = { size = 20, type = "st1" }
  }

  expect_failures = [var.data_volume, var.log_volume]
}

# What looks at another variable stays silent while that one is refused: hence these by themselves.

run "a_proxy_and_endpoints" {
  command = plan

  variables {
    alarms        = { emails = ["ops"] }
    http_proxy    = { url = "http://proxy.example.com:3128", cidrs = ["10.0.8.0/24"] }
    vpc_endpoints = { route_table_ids = ["rtb-1"] }
  }

  expect_failures = [var.alarms, var.http_proxy]
}

run "a_proxy_and_session_manager" {
  command = plan

  variables {
    http_proxy      = { url = "http://proxy.example.com:3128", cidrs = ["10.0.8.0/24"] }
    session_manager = true
  }

  expect_failures = [var.http_proxy]
}

run "no_time_for_a_backup" {
  command = plan

  variables {
    alarms   = { backup_age = 0 }
    settings = { backup = { interval = 0 } }
  }

  expect_failures = [var.alarms]
}

run "never_a_fresh_backup" {
  command = plan

  variables {
    settings = { backup = { interval = 604800 } }
  }

  expect_failures = [var.alarms]
}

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
