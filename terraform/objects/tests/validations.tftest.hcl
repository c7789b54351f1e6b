# Each validation of an object refuses what it is there for. A run gives many objects a bad value each.

variables {
  session_manager = false
  max_size        = 9
  most_observers  = 222
  backup_interval = 86400
  member_ports    = { client = 2181, quorum = 2888, election = 3888 }
  properties      = []
}

run "first" {
  command = plan

  variables {
    clients          = { cidrs = ["10.0.0.0/16", "everywhere"] }
    vpc_endpoints    = { route_table_ids = [] }
    ami              = { id = "zookeeper" }
    root_volume      = { size = 4 }
    data_volume      = { size = 0 }
    log_volume       = { size = 0 }
    instance_refresh = { checkpoint_percentages = [50, 20, 100] }
    bucket           = { create = false }
    role             = { name = "mine", permissions_boundary = "arn:aws:iam::123456789012:policy/limits" }
  }

  expect_failures = [var.clients, var.vpc_endpoints, var.ami, var.root_volume, var.data_volume, var.log_volume, var.instance_refresh, var.bucket, var.role]
}

run "second" {
  command = plan

  variables {
    http_proxy       = { url = "http://user:password@proxy:3128", cidrs = [] }
    ami              = { id = "ami-00000001", manifest = "../tests/mocks/ami.json" }
    data_volume      = { size = 20, iops = 100 }
    log_volume       = { size = 20, iops = 10001 }
    instance_refresh = { checkpoint_percentages = [50, 101] }
    bucket           = { name = "Orders_Bucket" }
  }

  expect_failures = [var.http_proxy, var.ami, var.data_volume, var.log_volume, var.instance_refresh, var.bucket]
}

run "third" {
  command = plan

  variables {
    http_proxy  = { url = "http://proxy.example.com:3128", cidrs = [] }
    ami         = { manifest = "tests/mocks/nothing.json" }
    data_volume = { size = 20, throughput = 2000 }
    log_volume  = { size = 20, type = "io2", throughput = 500 }
    bucket      = { name = "xn--orders" }
  }

  expect_failures = [var.http_proxy, var.ami, var.data_volume, var.log_volume, var.bucket]
}

run "fourth" {
  command = plan

  variables {
    ami    = { parameter = "resolve:ssm:/zkboot-image/x86_64" }
    bucket = { name = "orders--x-s3" }
    role   = { path = "/teams" }
  }

  expect_failures = [var.ami, var.bucket, var.role]
}

run "fifth" {
  command = plan

  variables {
    dns    = { name = "zk.orders.internal" }
    bucket = { undo_days = 1 }
    alarms = { image_days = 0 }
  }

  expect_failures = [var.alarms, var.dns, var.bucket]
}

run "sixth" {
  command = plan

  variables {
    root_volume      = { size = 65537 }
    instance_refresh = { checkpoint_delay = 172801 }
    bucket           = { name = "orders-123456789012-eu-west-1-an" }
  }

  expect_failures = [var.root_volume, var.instance_refresh, var.bucket]
}

run "seventh" {
  command = plan

  variables {
    data_volume   = { size = 20, iops = 16000, throughput = 1000 }
    vpc_endpoints = { route_table_ids = ["rtb-1"], cidrs = ["everyone"] }
  }

  expect_failures = [var.data_volume, var.vpc_endpoints]
}

run "eighth" {
  command = plan

  variables {
    prometheus = { port = 65535 }
    alarms     = { disk_percent = 100 }
    dns        = { zone_id = "Z0000000000000000001", name = "zk" }
  }

  expect_failures = [var.prometheus, var.alarms, var.dns]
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
    properties = ["metricsProvider.httpPort"]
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
    alarms          = { backup_age = 0 }
    backup_interval = 0
  }

  expect_failures = [var.alarms]
}

run "never_a_fresh_backup" {
  command = plan

  variables {
    backup_interval = 604800
  }

  expect_failures = [var.alarms]
}

run "more_than_there_are_server_ids" {
  command = plan

  variables {
    observers = { size = 223 }
  }

  expect_failures = [var.observers]
}

run "a_subnet_twice" {
  command = plan

  variables {
    observers = { size = 2, subnet_ids = ["subnet-d", "subnet-d"] }
  }

  expect_failures = [var.observers]
}

run "empty_strings" {
  command = plan

  variables {
    clients    = { security_groups = { kafka = "" } }
    prometheus = { security_groups = { scraper = "" } }
    alarms     = { topic_arns = [""] }
    role       = { name = "" }
    ami        = { id = "" }
    bucket     = { name = "" }
    dns        = { name = "zk.orders.internal", zone_id = "" }
  }

  expect_failures = [var.clients, var.prometheus, var.alarms, var.role, var.ami, var.bucket, var.dns]
}
