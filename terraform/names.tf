# The members' DNS records in Route 53. The leader keeps them: Terraform makes only the permission, and the zone if asked.

data "aws_route53_zone" "names" {
  count   = module.objects.dns == null || local.own_zone ? 0 : 1
  zone_id = module.objects.dns.zone_id

  lifecycle {
    postcondition {
      condition     = endswith(module.objects.dns.name, ".${trimsuffix(self.name, ".")}")
      error_message = "dns.name is ${module.objects.dns.name}, and the hosted zone ${module.objects.dns.zone_id} has names that end with .${trimsuffix(self.name, ".")}: correct one of them."
    }
  }
}

resource "aws_route53_zone" "own" {
  # checkov:skip=CKV2_AWS_38:a private zone has no DNSSEC
  # checkov:skip=CKV2_AWS_39:a private zone has no query log
  count = local.own_zone ? 1 : 0

  name          = regex("[.](.*)", module.objects.dns.name)[0]
  comment       = "ZooKeeper ${local.cluster}"
  force_destroy = true # Terraform does not know the leader's records
  tags          = local.tags

  vpc {
    vpc_id = local.vpc_id
  }

  lifecycle {
    ignore_changes = [name, vpc] # see fixed.tf; and operators associate their clients' VPCs

    precondition {
      condition = length(local.other_owners) == 0
      error_message = join("", [
        "dns.create_zone: the account ${join(", ", local.other_owners)} shares these subnets with you, and AWS creates a private zone only in a VPC of ",
        "your own. Give dns.zone_id, of a zone in your account that is associated with ${local.vpc_id}, or use load_balancer without dns.",
      ])
    }

    postcondition {
      condition     = endswith(module.objects.dns.name, ".${self.name}")
      error_message = "dns.name is ${module.objects.dns.name}, but clients find the members in the zone ${self.name}: set the name back. If no client uses it, replace aws_route53_zone.own[0] in the same apply (-replace)."
    }
  }
}

# Resolvers remember "no such name" for this record's TTL, by default 15 minutes. The leader writes the first names after the apply.
resource "aws_route53_record" "soa" {
  count = local.own_zone ? 1 : 0

  zone_id         = aws_route53_zone.own[0].zone_id
  name            = aws_route53_zone.own[0].name
  type            = "SOA"
  ttl             = 30
  records         = ["${trimsuffix(aws_route53_zone.own[0].primary_name_server, ".")}. awsdns-hostmaster.amazon.com. 1 7200 900 1209600 86400"]
  allow_overwrite = true # Route 53 makes it with the zone, and deletes it only with the zone
}

locals {
  other_owners = setsubtract(flatten([for subnet in data.aws_subnet.given : regexall("^[0-9]{12}$", subnet.owner_id)]), [local.account])

  own_zone         = module.objects.dns == null ? false : module.objects.dns.create_zone
  zone_id          = one(concat(aws_route53_zone.own[*].zone_id, data.aws_route53_zone.names[*].zone_id))
  route53_endpoint = module.objects.vpc_endpoints == null ? false : coalesce(module.objects.vpc_endpoints.route53, local.own_zone)

  names_policy = module.objects.dns == null ? {} : {
    names = replace(templatefile("${path.module}/policies/names.json.tftpl", {
      partition = local.partition
      zone      = local.zone_id
      name      = module.objects.dns.name
      each      = replace(module.objects.dns.name, "/^([^.]*)/", "$1-*")
    }), "\r\n", "\n") # see local.user_data
  }
}

check "way_to_route_53" {
  assert {
    condition     = module.objects.dns == null || module.objects.vpc_endpoints == null || local.route53_endpoint
    error_message = "dns: vpc_endpoints do not reach Route 53. Without a NAT gateway the leader cannot write the members' DNS records: set vpc_endpoints.route53 = true."
  }
}
