terraform {
  # 1.9 is the first version in which a validation can use other variables.
  required_version = ">= 1.9"

  required_providers {
    aws = {
      source = "hashicorp/aws"
      # S3 blocks SSE-C in each new bucket, and some older providers try to undo that at each apply.
      version = "~> 6.40"
    }
  }
}
