# An optional load balancer: clients get one name that never changes. Members reach each other directly.

locals {
  # Clients that connect to an address look for it in the server's certificate.
  load_balancer_settings = length(var.load_balancer_addresses) == 0 || local.chosen["zookeeper.tls"] == "off" ? {} : {
    tls_names = flatten([local.chosen["zookeeper.tls_names"], values(var.load_balancer_addresses)])
  }

  # The subnet of each chosen address, by zone; "" if the zone has none.
  address_subnets = {
    for zone in keys(var.load_balancer_addresses) :
    zone => try(terraform_data.load_balancer_subnets[0].input[zone], local.zone_subnets[zone], "")
  }
  misplaced_addresses = flatten([
    for zone, address in var.load_balancer_addresses : [
      for subnet in data.aws_subnet.given : "${address} is not in ${subnet.cidr_block} (${zone})"
      if subnet.id == local.address_subnets[zone] && try(cidrsubnet(replace(subnet.cidr_block, "/^[0-9.]+/", address), 0, 0) != subnet.cidr_block, false)
    ]
  ])
}

resource "aws_lb" "clients" {
  # checkov:skip=CKV_AWS_91:AWS logs only TLS listeners, and this one is for TCP
  # checkov:skip=CKV_AWS_150:it has no data, and the protection would stop `terraform destroy`
  count = var.load_balancer ? 1 : 0

  # A name has at most 32 characters, and no hyphen at its end.
  name               = "${trim(substr(local.name, 0, 23), "-")}-${substr(sha256(local.cluster), 0, 8)}"
  internal           = true
  load_balancer_type = "network"
  # Its first subnets, and one in each new zone. As `endpoint_subnets`, the list has a known length.
  subnets = length(var.load_balancer_addresses) > 0 ? null : concat(values(terraform_data.load_balancer_subnets[0].input), [
    for subnet in data.aws_subnet.given : merge(local.zone_subnets, terraform_data.load_balancer_subnets[0].input)[subnet.availability_zone]
  ])
  # The members' own security groups: they allow the clients, and the load balancer itself, to connect to the client port.
  security_groups                  = local.security_group_ids
  enable_cross_zone_load_balancing = true # a zone may have no member
  tags                             = local.tags

  dynamic "subnet_mapping" {
    for_each = var.load_balancer_addresses
    content {
      subnet_id            = local.address_subnets[subnet_mapping.key]
      private_ipv4_address = subnet_mapping.value
    }
  }

  lifecycle {
    precondition {
      condition = length(var.load_balancer_addresses) == 0 ? true : (
        length(setsubtract(keys(local.zone_subnets), keys(local.address_subnets))) == 0 && !contains(values(local.address_subnets), "")
      )
      error_message = "load_balancer_addresses must have one address for each of these zones: ${join(", ", keys(local.zone_subnets))}."
    }

    precondition {
      condition     = length(local.misplaced_addresses) == 0
      error_message = "load_balancer_addresses: ${join("; ", local.misplaced_addresses)}. Choose a free address of that range."
    }
  }
}

resource "aws_lb_target_group" "clients" {
  count = var.load_balancer ? 1 : 0

  name     = aws_lb.clients[0].name
  vpc_id   = local.vpc_id
  protocol = "TCP"
  port     = local.fixed_ports.client
  # The server limits connections for each client address, so it must see the clients' own addresses.
  preserve_client_ip = true
  # The instance lives at least so long after its deregistration, which takes effect late. Until then it refuses new clients at once.
  # An ended instance would be silent, and kazoo would wait until its session is over.
  deregistration_delay = 120
  tags                 = local.tags

  health_check {
    protocol            = "TCP"
    interval            = 10
    healthy_threshold   = 2
    unhealthy_threshold = 2
  }

  # In a state from before terraform_data.ports, the port may be unknown once.
  lifecycle {
    ignore_changes       = [port]
    replace_triggered_by = [terraform_data.ports]
  }
}

resource "aws_lb_listener" "clients" {
  count = var.load_balancer ? 1 : 0

  load_balancer_arn = aws_lb.clients[0].arn
  protocol          = "TCP"
  port              = local.fixed_ports.client
  tags              = local.tags

  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.clients[0].arn
  }
}

# A resource of its own, so that the group's first instances do not wait for the load balancer, which takes minutes to create.
resource "aws_autoscaling_attachment" "clients" {
  # checkov:skip=CKV2_AWS_15:a member without a quorum is no reason to terminate its instance, which has the data
  count = var.load_balancer ? 1 : 0

  autoscaling_group_name = aws_autoscaling_group.this.name
  lb_target_group_arn    = aws_lb_target_group.clients[0].arn
}
