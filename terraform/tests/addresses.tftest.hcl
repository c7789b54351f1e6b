# Chosen addresses of the load balancer.

mock_provider "aws" {
  source = "./tests/mocks"
}

override_data {
  target = data.aws_subnet.given[2]
  values = { vpc_id = "vpc-1", availability_zone = "eu-west-1c", cidr_block = "10.0.32.0/20" }
}

variables {
  advice                  = false
  cluster                 = "orders"
  subnet_ids              = ["subnet-a", "subnet-b", "subnet-c"]
  load_balancer           = true
  load_balancer_addresses = { eu-west-1a = "10.0.0.10", eu-west-1b = "10.0.16.10", eu-west-1c = "10.0.32.10" }
}

run "in_their_subnets_and_in_the_certificates" {
  command = plan

  variables {
    settings = { zookeeper = { tls_names = ["zk.example.com"] } }
  }

  assert {
    condition = { for one in aws_lb.clients[0].subnet_mapping : one.subnet_id => one.private_ipv4_address } == {
      subnet-a = "10.0.0.10", subnet-b = "10.0.16.10", subnet-c = "10.0.32.10"
    }
    error_message = "each address is in the subnet of its zone"
  }

  assert {
    condition     = join(" ", local.settings.zookeeper.tls_names) == "zk.example.com 10.0.0.10 10.0.16.10 10.0.32.10"
    error_message = "the certificates have them, beside the operator's names"
  }
}

run "without_certificates" {
  command = plan

  variables {
    settings = { zookeeper = { tls = "off" } }
  }

  assert {
    condition     = !can(local.settings.zookeeper.tls_names)
    error_message = "a node would refuse tls_names"
  }
}

run "a_zone_without_one" {
  command = plan

  variables {
    load_balancer_addresses = { eu-west-1a = "10.0.0.10" }
  }

  expect_failures = [aws_lb.clients]
}

run "outside_of_its_subnet" {
  command = plan

  variables {
    load_balancer_addresses = { eu-west-1a = "10.0.0.10", eu-west-1b = "10.0.16.10", eu-west-1c = "10.0.48.10" }
  }

  expect_failures = [aws_lb.clients]
}

run "a_range" {
  command = plan

  variables {
    load_balancer_addresses = { eu-west-1a = "10.0.0.0/20" }
  }

  expect_failures = [var.load_balancer_addresses]
}

run "without_a_load_balancer" {
  command = plan

  variables {
    load_balancer = false
  }

  expect_failures = [var.load_balancer_addresses]
}

run "without_dns_java_is_sent_to_the_manual" {
  assert {
    condition = (
      output.dns_connect_string == null && strcontains(output.what_next, "docs/clients.md#java-without-dns") &&
      flatten(regexall("Give .*\n  (.*)", output.what_next)) == [output.load_balancer_connect_string]
    )
    error_message = "with three repeats, one attempt at a dead host ends a Java client's session"
  }
}
