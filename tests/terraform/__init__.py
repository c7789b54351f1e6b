"""The Terraform module, with the real Terraform."""
