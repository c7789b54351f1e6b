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
    condition = [
      for one in jsondecode(aws_s3_bucket_policy.this.policy).Statement : one.Condition.ArnEquals["aws:PrincipalArn"]
      if one.Effect == "Allow" && contains(flatten([one.Action]), "s3:PutObject")
    ] == ["arn:aws:iam::111111111111:role/a", "arn:aws:iam::222222222222:role/b"]
    error_message = "Exactly the writers must write."
  }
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
