variable "name" {
  description = "The bucket's name. The stacks name it in `settings.backup.copy_bucket`."
  type        = string
  nullable    = false

  validation {
    condition     = can(regex("^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$", var.name))
    error_message = "name must be 3 to 63 of a-z, 0-9, - and ., beginning and ending with a letter or digit."
  }
}

variable "writers" {
  description = "For each cluster name, the ARNs of the roles that may write to `backups/CLUSTER/`. If a cluster sets `backup.prefix` to `backups/NAME/`, its key here and in `readers` is NAME. The roles need not exist yet."
  type        = map(set(string))
  nullable    = false

  validation {
    condition     = alltrue([for cluster, arns in var.writers : can(regex("^[a-z0-9-]{1,40}$", cluster)) && alltrue([for arn in arns : can(regex("^arn:[a-z-]+:iam::[0-9]{12}:(role|user)/[\\w+=,.@/-]+$", arn))])])
    error_message = "writers must be like { orders = [\"arn:aws:iam::111111111111:role/zkboot-orders-eu-west-1\"] }, without wildcards."
  }
}

variable "readers" {
  description = "For each cluster name, the ARNs of the roles and users that may only read that cluster's backups, such as the instance role of a staging cluster."
  type        = map(set(string))
  default     = {}
  nullable    = false

  validation {
    condition     = alltrue([for cluster, arns in var.readers : can(regex("^[a-z0-9-]{1,40}$", cluster)) && alltrue([for arn in arns : can(regex("^arn:[a-z-]+:iam::[0-9]{12}:(role|user)/[\\w+=,.@/-]+$", arn))])])
    error_message = "readers must be like { orders = [\"arn:aws:iam::333333333333:role/zkboot-staging-eu-west-1\"] }, without wildcards."
  }
}

variable "days" {
  description = "For how many days a deleted or overwritten object can be brought back. A new object is locked for the same number of days."
  type        = number
  default     = 30
  nullable    = false

  validation {
    condition     = var.days >= 7 && var.days <= 3650 && floor(var.days) == var.days
    error_message = "days must be a whole number from 7 to 3650: a break-in is rarely noticed at once."
  }
}

variable "mode" {
  description = "Object Lock's mode. GOVERNANCE: an administrator of this account can lift a lock. COMPLIANCE: nobody can, so the bucket cannot be deleted before the last lock has ended."
  type        = string
  default     = "GOVERNANCE"
  nullable    = false

  validation {
    condition     = contains(["GOVERNANCE", "COMPLIANCE"], var.mode)
    error_message = "mode must be \"GOVERNANCE\" or \"COMPLIANCE\"."
  }
}

variable "tags" {
  description = "Tags for the bucket."
  type        = map(string)
  default     = {}
  nullable    = false
}
