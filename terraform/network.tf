# Security groups, and optional VPC endpoints. Each rule is its own resource, so a change of one rule does not affect the others.

data "aws_subnets" "given" {
  filter {
    name   = "subnet-id"
    values = distinct(concat(var.subnet_ids, local.observer_subnets))
  }

  lifecycle {
    postcondition {
      condition     = length(setsubtract(concat(var.subnet_ids, local.observer_subnets), self.ids)) == 0
      error_message = "subnet_ids: ${join(", ", setsubtract(concat(var.subnet_ids, local.observer_subnets), self.ids))} not found in ${local.region}, account ${local.account}: correct the ids, or the region (AWS_REGION)."
    }
  }
}

# This uses `count`: if the same apply creates the subnets, their ids are still unknown, but their number is known.
data "aws_subnet" "given" {
  count = length(var.subnet_ids)
  id    = var.subnet_ids[count.index]

  depends_on = [data.aws_subnets.given]
}

# If a zone does not offer the instance type, the group launches in another zone and reports nothing.
data "aws_ec2_instance_type_offerings" "zones" {
  location_type = "availability-zone"

  filter {
    name   = "instance-type"
    values = [var.instance_type]
  }
}

locals {
  vpc_ids = distinct(data.aws_subnet.given[*].vpc_id)
  zones   = distinct(data.aws_subnet.given[*].availability_zone)

  zones_without_type = setsubtract(local.zones, data.aws_ec2_instance_type_offerings.zones.locations)

  security_group_ids = length(var.security_group_ids) == 0 ? [aws_security_group.members.id] : var.security_group_ids

  # Interface endpoints and load balancers need exactly one subnet in each zone.
  zone_subnets = { for zone, ids in { for subnet in data.aws_subnet.given : subnet.availability_zone => subnet.id... } : zone => ids[0] }
  # A list of known length, with repetitions. The provider takes a list that is unknown as a whole for unchanged, and then fails in the apply.
  endpoint_subnets = [for subnet in data.aws_subnet.given : local.zone_subnets[subnet.availability_zone]]

  ipv6_only_subnets = distinct([for subnet in concat(data.aws_subnet.given, data.aws_subnet.observers) : subnet.id if subnet.ipv6_native])

  proxy_port = module.objects.http_proxy == null ? null : tonumber(regex(":([0-9]+)/?$", module.objects.http_proxy.url)[0])

  copy_region = try(length(var.settings.backup.copy_region), 0) > 0 ? var.settings.backup.copy_region : local.region

  # AWS's own resolver, the time service and the instance metadata are not subject to security groups.
  endpoint_services = module.objects.vpc_endpoints == null ? [] : concat(
    ["autoscaling", "ec2", "logs", "ssm"],
    var.session_manager ? ["ssmmessages"] : [],
    local.route53_endpoint ? ["route53"] : [],
  )
  # The names of these begin differently in China.
  endpoint_services_cn = local.partition == "aws-cn" ? ["autoscaling", "ec2"] : []
}

check "way_to_the_copies" {
  assert {
    condition     = module.objects.vpc_endpoints == null || local.copy_region == local.region
    error_message = "settings.backup.copy_region is ${local.copy_region}, but vpc_endpoints reach S3 only in ${local.region}: without a NAT gateway no backup can be copied, and the alarm no-fresh-backup will fire."
  }
}

# This group exists even if `security_group_ids` names others, because running instances stay in it until they are replaced.
resource "aws_security_group" "members" {
  # checkov:skip=CKV2_AWS_5:the launch template attaches it, by a local value that checkov does not follow
  name        = local.name
  description = "ZooKeeper ${local.cluster}: the members"
  vpc_id      = local.vpc_id
  tags        = local.tags

  lifecycle {
    # The checks are here, because the rules and the instances depend on this group. A check that has to wait for the apply still stops them.
    precondition {
      condition = local.cluster == var.cluster
      error_message = join("", [
        "cluster is \"${var.cluster}\", but this Terraform state belongs to ${local.cluster}, and an ensemble cannot be renamed: set cluster to ",
        "\"${local.cluster}\". Another ensemble needs its own state, for example in a new workspace.",
      ])
    }

    precondition {
      condition     = length(local.vpc_ids) == 1
      error_message = "subnet_ids are in ${length(local.vpc_ids)} VPCs (${join(", ", local.vpc_ids)}): choose subnets of one VPC."
    }

    precondition {
      condition = local.vpc_id == local.vpc_ids[0]
      error_message = join("", [
        "subnet_ids are in ${local.vpc_ids[0]}, but the members of ${var.cluster} are in ${local.vpc_id}, and new members could not ",
        "reach them: choose subnets of ${local.vpc_id}. To move, restore a backup into an ensemble with another name.",
      ])
    }

    precondition {
      condition     = length(local.ipv6_only_subnets) == 0
      error_message = "The subnets ${join(", ", local.ipv6_only_subnets)} are IPv6-only, and a member needs an IPv4 address: choose IPv4 or dual-stack subnets."
    }

    precondition {
      condition = local.fixed_ports == local.ports
      error_message = join("", [
        "settings.zookeeper: the members use ${join(", ", [for name, port in local.fixed_ports : "${name}_port = ${port}"])}, and other ports would cut ",
        "them off: set the ports back. If no member uses these ports, replace terraform_data.ports in the same apply (-replace).",
      ])
    }
  }
}

resource "aws_vpc_security_group_ingress_rule" "members" {
  for_each = local.member_ports

  security_group_id            = aws_security_group.members.id
  referenced_security_group_id = aws_security_group.members.id
  description                  = "${each.key} port, from member to member"
  ip_protocol                  = "tcp"
  from_port                    = each.value
  to_port                      = each.value
  tags                         = local.tags
}

resource "aws_vpc_security_group_egress_rule" "members" {
  for_each = local.member_ports

  security_group_id            = aws_security_group.members.id
  referenced_security_group_id = aws_security_group.members.id
  description                  = "${each.key} port, from member to member"
  ip_protocol                  = "tcp"
  from_port                    = each.value
  to_port                      = each.value
  tags                         = local.tags
}

resource "aws_vpc_security_group_ingress_rule" "client_groups" {
  for_each = module.objects.clients.security_groups

  security_group_id            = aws_security_group.members.id
  referenced_security_group_id = each.value
  description                  = "client port, from ${each.key}"
  ip_protocol                  = "tcp"
  from_port                    = local.ports.client
  to_port                      = local.ports.client
  tags                         = local.tags
}

resource "aws_vpc_security_group_ingress_rule" "client_ranges" {
  for_each = toset(module.objects.clients.cidrs)

  security_group_id = aws_security_group.members.id
  cidr_ipv4         = strcontains(each.value, ":") ? null : each.value
  cidr_ipv6         = strcontains(each.value, ":") ? each.value : null
  description       = "client port"
  ip_protocol       = "tcp"
  from_port         = local.ports.client
  to_port           = local.ports.client
  tags              = local.tags
}

resource "aws_vpc_security_group_egress_rule" "aws" {
  for_each = toset(module.objects.http_proxy == null ? var.egress_cidrs : [])

  security_group_id = aws_security_group.members.id
  cidr_ipv4         = strcontains(each.value, ":") ? null : each.value
  cidr_ipv6         = strcontains(each.value, ":") ? each.value : null
  description       = "HTTPS to the APIs of AWS"
  ip_protocol       = "tcp"
  from_port         = 443
  to_port           = 443
  tags              = local.tags
}

resource "aws_vpc_security_group_egress_rule" "proxy" {
  for_each = toset(try(module.objects.http_proxy.cidrs, []))

  security_group_id = aws_security_group.members.id
  cidr_ipv4         = strcontains(each.value, ":") ? null : each.value
  cidr_ipv6         = strcontains(each.value, ":") ? each.value : null
  description       = "the HTTP proxy"
  ip_protocol       = "tcp"
  from_port         = local.proxy_port
  to_port           = local.proxy_port
  tags              = local.tags
}

resource "aws_vpc_security_group_egress_rule" "dns" {
  for_each = { for pair in setproduct(["udp", "tcp"], var.dns_cidrs) : join(" ", pair) => { protocol = pair[0], cidr = pair[1] } }

  security_group_id = aws_security_group.members.id
  cidr_ipv4         = strcontains(each.value.cidr, ":") ? null : each.value.cidr
  cidr_ipv6         = strcontains(each.value.cidr, ":") ? each.value.cidr : null
  description       = "DNS"
  ip_protocol       = each.value.protocol
  from_port         = 53
  to_port           = 53
  tags              = local.tags
}

resource "aws_security_group" "endpoints" {
  count = module.objects.vpc_endpoints == null ? 0 : 1

  name        = "${local.name}-endpoints"
  description = "ZooKeeper ${local.cluster}: the VPC endpoints"
  vpc_id      = local.vpc_id
  tags        = merge(local.tags, { Name = "${local.name}-endpoints" })
}

resource "aws_vpc_security_group_ingress_rule" "endpoints" {
  count = module.objects.vpc_endpoints == null ? 0 : 1 + length(var.security_group_ids)

  security_group_id            = aws_security_group.endpoints[0].id
  referenced_security_group_id = concat([aws_security_group.members.id], var.security_group_ids)[count.index]
  description                  = "HTTPS from the members"
  ip_protocol                  = "tcp"
  from_port                    = 443
  to_port                      = 443
  tags                         = local.tags
}

resource "aws_vpc_security_group_ingress_rule" "endpoint_ranges" {
  for_each = toset(try(module.objects.vpc_endpoints.cidrs, []))

  security_group_id = aws_security_group.endpoints[0].id
  cidr_ipv4         = strcontains(each.value, ":") ? null : each.value
  cidr_ipv6         = strcontains(each.value, ":") ? each.value : null
  description       = "HTTPS from others in the VPC"
  ip_protocol       = "tcp"
  from_port         = 443
  to_port           = 443
  tags              = local.tags
}

resource "aws_vpc_endpoint" "interface" {
  for_each = toset(local.endpoint_services)

  vpc_id = local.vpc_id
  # Route 53's API is in us-east-1 alone.
  service_region      = each.value == "route53" && local.region != "us-east-1" ? "us-east-1" : null
  service_name        = each.value == "route53" ? "com.amazonaws.route53" : "${contains(local.endpoint_services_cn, each.value) ? "cn." : ""}com.amazonaws.${local.region}.${each.value}"
  vpc_endpoint_type   = "Interface"
  subnet_ids          = local.endpoint_subnets
  security_group_ids  = aws_security_group.endpoints[*].id
  private_dns_enabled = true
  tags                = merge(local.tags, { Name = "${local.name}-${each.value}" })

  lifecycle {
    ignore_changes = [service_name, service_region] # see fixed.tf
  }
}

resource "aws_vpc_endpoint" "s3" {
  count = module.objects.vpc_endpoints == null ? 0 : 1

  vpc_id            = local.vpc_id
  service_name      = "com.amazonaws.${local.region}.s3"
  vpc_endpoint_type = "Gateway"
  route_table_ids   = module.objects.vpc_endpoints.route_table_ids
  tags              = merge(local.tags, { Name = "${local.name}-s3" })

  lifecycle {
    ignore_changes = [service_name] # see fixed.tf
  }
}
