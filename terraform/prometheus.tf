# Who may read the metrics at the port for Prometheus, where there is one.

locals {
  metrics_port = try(module.objects.prometheus.port, 0)
}

resource "aws_vpc_security_group_ingress_rule" "prometheus_groups" {
  for_each = try(module.objects.prometheus.security_groups, {})

  security_group_id            = aws_security_group.members.id
  referenced_security_group_id = each.value
  description                  = "metrics, from ${each.key}"
  ip_protocol                  = "tcp"
  from_port                    = local.metrics_port
  to_port                      = local.metrics_port
  tags                         = local.tags
}

resource "aws_vpc_security_group_ingress_rule" "prometheus_ranges" {
  for_each = toset(try(module.objects.prometheus.cidrs, []))

  security_group_id = aws_security_group.members.id
  cidr_ipv4         = strcontains(each.value, ":") ? null : each.value
  cidr_ipv6         = strcontains(each.value, ":") ? each.value : null
  description       = "metrics"
  ip_protocol       = "tcp"
  from_port         = local.metrics_port
  to_port           = local.metrics_port
  tags              = local.tags
}
