mock_provider "aws" {
  source = "./tests/mocks"
}

variables {
  advice     = false
  cluster    = "staging"
  subnet_ids = ["subnet-a", "subnet-b", "subnet-c"]
}

run "production_is_only_read" {
  command = plan

  variables {
    read_backups  = concat(["s3://production/backups/orders/", "s3://production/zk/backups/billing/"], formatlist("s3://production/backups/orders-%d/", range(20)))
    bucket_owners = { production = "111111111111" }
  }

  assert {
    condition = alltrue([
      for policy in [output.node_policies.node, output.policies.rescuer] : toset(flatten([
        for one in jsondecode(policy).Statement : one.Action if one.Effect == "Allow" && strcontains(jsonencode(one.Resource), ":::production")
      ])) == toset(["s3:GetObject", "s3:GetObjectVersion", "s3:ListBucket", "s3:ListBucketVersions"])
    ])
    error_message = "Instances and rescuers must read there, and do nothing else."
  }

  assert {
    condition     = strcontains(output.node_policies.node, ":::production/streams/orders/*") && !strcontains(output.policies.operator, "production/streams")
    error_message = "The stream belongs to the backups, and holds data."
  }

  assert {
    condition     = length(aws_iam_role_policy.node["node"].policy) < 9200
    error_message = "Many places in one bucket fit into the role."
  }

  assert {
    condition     = strcontains(output.node_policies.node, ":::production/zk/streams/billing/*")
    error_message = "In a folder, the stream is beside the backups."
  }

  assert {
    condition = toset(compact([
      for one in jsondecode(output.node_policies.node).Statement : try(one.Condition.StringNotEquals["s3:ResourceAccount"], "")
    ])) == toset(["111111111111", data.aws_caller_identity.current.account_id])
    error_message = "Each bucket must have its expected owner."
  }
}

run "too_many_for_iam" {
  command = plan

  variables {
    read_backups = [for n in range(20) : "s3://acme-zookeeper-${n}/backups/orders/"]
  }

  expect_failures = [aws_iam_role_policy.node]
}

run "refused" {
  command = plan

  variables {
    read_backups  = ["s3://production/*"]
    bucket_owners = { production = "me" }
  }

  expect_failures = [var.read_backups, var.bucket_owners]
}

run "unknown_owner" {
  command = plan

  variables {
    advice          = true
    clients         = { cidrs = ["10.0.0.0/16"] }
    ami             = { id = "ami-0123456789abcdef0" }
    alarms          = { emails = ["you@example.com"] }
    load_balancer   = true
    session_manager = true
    settings        = { backup = { copy_bucket = "copies" } }
  }

  expect_failures = [check.owners_are_known]
}

run "unknown_property" {
  command = plan

  variables {
    advice          = true
    clients         = { cidrs = ["10.0.0.0/16"] }
    ami             = { id = "ami-0123456789abcdef0" }
    alarms          = { emails = ["you@example.com"] }
    load_balancer   = true
    session_manager = true
    settings        = { zookeeper = { extra = { enforcequota = true, enforceQuota = true, "ssl.ciphersuites" = "a" } } }
  }

  expect_failures = [check.known_properties]

  assert {
    condition     = local.unknown_properties == ["enforcequota"]
    error_message = "only the misspelt key is unknown"
  }
}

run "heap_as_large_as_the_memory" {
  command = plan

  variables {
    settings = { zookeeper = { heap = "8g" } }
  }

  expect_failures = [check.heap_fits_into_memory]
}
