# An optional load balancer: clients get one name that never changes. Members reach each other directly.

resource "aws_lb" "clients" {
  # checkov:skip=CKV_AWS_91:AWS logs only TLS listeners, and this one is for TCP
  # checkov:skip=CKV_AWS_150:it has no data, and the protection would stop `terraform destroy`
  count = var.load_balancer ? 1 : 0

  # A name has at most 32 characters, and no hyphen at its end.
  name               = "${trim(substr(local.name, 0, 23), "-")}-${substr(sha256(local.cluster), 0, 8)}"
  internal           = true
  load_balancer_type = "network"
  # Its first subnets, and one in each new zone. As `endpoint_subnets`, the list has a known length.
  subnets = concat(values(terraform_data.load_balancer_subnets[0].input), [
    for subnet in data.aws_subnet.given : merge(local.zone_subnets, terraform_data.load_balancer_subnets[0].input)[subnet.availability_zone]
  ])
  # The members' own security groups: they allow the clients, and the load balancer itself, to connect to the client port.
  security_groups                  = local.security_group_ids
  enable_cross_zone_load_balancing = true # a zone may have no member
  tags                             = local.tags
}

resource "aws_lb_target_group" "clients" {
  count = var.load_balancer ? 1 : 0

  name     = aws_lb.clients[0].name
  vpc_id   = local.vpc_id
  protocol = "TCP"
  port     = local.fixed_ports.client
  # The server limits connections for each client address, so it must see the clients' own addresses.
  preserve_client_ip = true
  # Short, because a member waits for this before it leaves. A client's session survives the end of its connection.
  deregistration_delay = 30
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
