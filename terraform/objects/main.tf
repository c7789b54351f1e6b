# What the validations in variables.tf compare the objects with. The module around this one gives these values.

terraform {
  required_version = ">= 1.9"
}

locals {
  dns_name = jsondecode(file("${path.module}/../settings.json"))["dns.name"]
}

variable "session_manager" {
  description = "The module's argument of this name."
  type        = bool
}

variable "max_size" {
  description = "The module's argument of this name."
  type        = number
}

variable "most_observers" {
  description = "For how many observers there are server ids."
  type        = number
}

variable "backup_interval" {
  description = "Seconds from one backup to the next."
  type        = any # as the operator wrote it: the validation of `settings` reports a wrong type
}

variable "member_ports" {
  description = "ZooKeeper's ports, by name."
  type        = any
}

variable "properties" {
  description = "The names in settings.zookeeper.extra."
  type        = list(string)
}
