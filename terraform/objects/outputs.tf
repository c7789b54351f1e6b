# Written by reference.py from objects/variables.tf: change it there.

output "clients" {
  value = var.clients
}

output "dns" {
  value = var.dns
}

output "http_proxy" {
  value = var.http_proxy
}

output "vpc_endpoints" {
  value = var.vpc_endpoints
}

output "observers" {
  value = var.observers
}

output "ami" {
  value = var.ami
}

output "root_volume" {
  value = var.root_volume
}

output "data_volume" {
  value = var.data_volume
}

output "log_volume" {
  value = var.log_volume
}

output "instance_refresh" {
  value = var.instance_refresh
}

output "bucket" {
  value = var.bucket
}

output "role" {
  value = var.role
}

output "alarms" {
  value = var.alarms
}

output "prometheus" {
  value = var.prometheus
}
