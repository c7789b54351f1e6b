mock_provider "aws" {
  mock_data "aws_partition" {
    defaults = { partition = "aws" }
  }
}

variables {
  name    = "orders-copies"
  writers = { orders = ["arn:aws:iam::111111111111:role/a", "arn:aws:iam::222222222222:role/b"] }
  readers = { orders = ["arn:aws:iam::333333333333:role/staging"] }
}

run "locked" {
  command = plan

  assert {
    condition     = aws_s3_bucket.this.object_lock_enabled && one(one(aws_s3_bucket_object_lock_configuration.this.rule).default_retention).days == 30
    error_message = "New objects are not locked."
  }

  assert {
    condition = flatten([
      for one in jsondecode(aws_s3_bucket_policy.this.policy).Statement : one.Condition.ArnEquals["aws:PrincipalArn"]
      if one.Effect == "Allow" && contains(flatten([one.Action]), "s3:PutObject")
    ]) == ["arn:aws:iam::111111111111:role/a", "arn:aws:iam::222222222222:role/b"]
    error_message = "Exactly the writers must write."
  }
}

run "ten_clusters_can_move" {
  command = plan

  variables {
    writers = { for n in range(10) : "orders-${n}" => formatlist("arn:aws:iam::111111111111:role/zkboot-orders-${n}-%s", ["eu-west-1", "eu-central-1"]) }
    readers = { for n in range(10) : "orders-${n}" => ["arn:aws:iam::111111111111:role/aws-reserved/sso.amazonaws.com/eu-west-1/AWSReservedSSO_Oncall_0123456789abcdef"] }
  }

  assert {
    condition = length(aws_s3_bucket_policy.this.policy) <= 20480 && alltrue([
      for one in jsondecode(aws_s3_bucket_policy.this.policy).Statement : !strcontains(jsonencode(one.Condition), "zkboot-orders-2")
      if strcontains(jsonencode(one), "backups/orders-1/")
    ])
    error_message = "The policy fits, and no cluster reaches another's copies."
  }
}

run "fits_today_but_not_after_a_move" {
  command = plan

  variables {
    writers = { for n in range(22) : "orders-${n}" => ["arn:aws:iam::111111111111:role/zkboot-orders-${n}-eu-west-1"] }
  }

  expect_failures = [aws_s3_bucket_policy.this]
}

run "refused" {
  command = plan

  variables {
    name    = "Copies"
    writers = { orders = ["arn:aws:iam::111111111111:role/*"] }
    readers = { "*" = [] }
    days    = 1
    mode    = "off"
  }

  expect_failures = [var.name, var.writers, var.readers, var.days, var.mode]
}
