# The members' DNS records in Route 53. The leader keeps them: Terraform makes the permission for it alone.

data "aws_route53_zone" "names" {
  count   = var.dns == null ? 0 : 1
  zone_id = var.dns.zone_id

  lifecycle {
    postcondition {
      condition     = endswith(var.dns.name, ".${trimsuffix(self.name, ".")}")
      error_message = "dns.name is ${var.dns.name}, and the hosted zone ${var.dns.zone_id} has names that end with .${trimsuffix(self.name, ".")}: correct one of them."
    }
  }
}

locals {
  names_policy = var.dns == null ? {} : {
    names = templatefile("${path.module}/policies/names.json.tftpl", {
      partition = local.partition
      zone      = data.aws_route53_zone.names[0].zone_id
      name      = var.dns.name
      each      = replace(var.dns.name, "/^([^.]*)/", "$1-*")
    })
  }
}

check "way_to_route_53" {
  assert {
    condition     = var.dns == null || var.vpc_endpoints == null || var.http_proxy != null
    error_message = "dns: vpc_endpoints do not reach Route 53. Without a NAT gateway or http_proxy the leader cannot write the members' DNS records."
  }
}
