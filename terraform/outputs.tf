output "group_name" {
  description = "The name of the Auto Scaling group."
  value       = aws_autoscaling_group.this.name
}

output "group_arn" {
  description = "The group's ARN. It contains a unique id, so it changes if the group is replaced."
  value       = aws_autoscaling_group.this.arn
}

output "bucket" {
  description = "The bucket for the cluster record, the reports and the backups."
  value       = local.bucket_name
}

output "log_group" {
  description = "The log group with the instances' journals."
  value       = aws_cloudwatch_log_group.this.name
}

output "security_group_ids" {
  description = "The security groups of the instances. If your clients have egress rules, allow these groups there."
  value       = local.security_group_ids
}

output "role_name" {
  description = "The instances' role."
  value       = local.role_name
}

output "node_policies" {
  description = "The policies that an instance needs, by name. Attach them to your own role, if you set `role.name`."
  value       = local.node_policies
}

output "policies" {
  description = "The IAM policies for those who operate the cluster: `viewer`, `operator` and `rescuer`. policies/README.md says what each allows."
  value       = local.role_policies
}

output "client_policy" {
  description = "The IAM policy that a client's role needs to fetch its certificate (`commands.client_certificate`). It is null if settings.zookeeper.tls is off."
  value = local.chosen["zookeeper.tls"] == "off" ? null : replace(templatefile("${path.module}/policies/client.json.tftpl", {
    partition = local.partition
    region    = local.region
    account   = local.account
    cluster   = local.cluster
  }), "\r\n", "\n") # see local.user_data
}

output "client_port" {
  description = "The port that clients connect to."
  value       = local.ports.client
}

locals {
  balancer_entry = var.load_balancer ? "${aws_lb.clients[0].dns_name}:${local.ports.client}" : null
  dns_entries = module.objects.dns == null ? null : join(",", [
    for index in range(min(6, max(3, local.size))) : "${replace(module.objects.dns.name, "/^([^.]*)/", "$1-${index + 1}")}:${local.ports.client}"
  ])
  # A library divides its session timeout by the number of entries, so a single attempt cannot use all of it.
  balancer_entries = var.load_balancer ? join(",", [for _ in range(3) : local.balancer_entry]) : null

  connect_advice = local.dns_entries != null && var.load_balancer ? [
    "Give Java and C applications, such as Kafka and Solr, dns_connect_string:\n  ${local.dns_entries}\n",
    "Give other applications load_balancer_connect_string:\n  ${local.balancer_entries}\n",
    "For kazoo, old libraries, and clients in another VPC, see docs/clients.md#choose-the-connect-string\n",
    ] : local.dns_entries != null ? [
    "Give Java and C applications, such as Kafka and Solr, dns_connect_string:\n  ${local.dns_entries}\n",
    "Other libraries need `load_balancer = true`, or some code: see docs/clients.md#addresses-change\n",
    ] : var.load_balancer ? [
    "Give applications that do not use Java load_balancer_connect_string:\n  ${local.balancer_entries}\n",
    "Java applications need the argument `dns`, or a longer string: see docs/clients.md#java-without-dns\n",
  ] : []
}

output "connect_string" {
  description = "A single address, for tools that take only one: the load balancer's name, or else the `dns` name. If you have neither, this output is null, and `commands.addresses` prints the members' addresses."
  value       = var.load_balancer ? local.balancer_entry : module.objects.dns != null ? "${module.objects.dns.name}:${local.ports.client}" : null
}

output "dns_connect_string" {
  description = "The connect string for Java and C applications: the numbered names of `dns`. Without `dns`, this output is null."
  value       = local.dns_entries
}

output "load_balancer_connect_string" {
  description = "The connect string for kazoo, go-zookeeper and other libraries: the load balancer's name three times. Without `load_balancer`, this output is null."
  value       = local.balancer_entries
}

# Terraform prints the outputs by the alphabet, so this name puts it after the long ones. They cannot be hidden as `sensitive`:
# that would spread to each configuration that uses them.
output "what_next" {
  description = "The next steps after the apply, with the connect strings."
  value = join("", concat(
    ["The instances may still be booting. Wait until they serve:\n  zkboot status --cluster ${local.cluster} --region ${local.region} --wait\n"],
    local.connect_advice,
    try(length(module.objects.alarms.emails), 0) > 0 ? ["Confirm AWS's first mail, or no alarm reaches you.\n"] : [],
  ))
}

output "zone_id" {
  description = "The hosted zone of `dns`, or null. Associate it with the VPCs of your clients."
  value       = local.zone_id
}

output "settings" {
  description = "The argument `settings`, by key. A plan shows the user data only in base64, so use this output to see which setting changes. Each changed setting starts a rolling replacement of all members. zookeeper.extra and jvm_flags appear only as a checksum, in case somebody has put a password there by mistake."
  value = merge([
    for section, values in var.settings : {
      for key, value in values : "${section}.${key}" => [value, "checksum ${substr(sha256(jsonencode(value)), 0, 8)}"][contains(["extra", "jvm_flags"], key) ? 1 : 0]
      if value != null
    } if can(keys(values))
  ]...)
}

output "commands" {
  description = "Commands to copy. `addresses`, `observers` and `load_balancer_addresses` print IP addresses. `instances` and `activities` describe the Auto Scaling group, and `scale` changes its size. `story` prints zkboot's log, `boots` prints the boot logs, and `logs` follows the log group with the AWS CLI alone. `shell` opens a shell on an instance. `client_certificate` fetches the shared client certificate."
  value = {
    addresses = "aws ec2 describe-instances --region ${local.region} --filters Name=tag:aws:autoscaling:groupName,Values=${local.name} Name=instance-state-name,Values=running --query 'join(`,`, Reservations[].Instances[].join(`:`, [PrivateIpAddress, to_string(`${local.ports.client}`)]))' --output text"
    observers = (
      module.objects.observers == null ? "none, as observers is not set" :
      "aws ec2 describe-instances --region ${local.region} --filters Name=tag:aws:autoscaling:groupName,Values=${local.name}.observers Name=instance-state-name,Values=running --query 'join(`,`, Reservations[].Instances[].join(`:`, [PrivateIpAddress, to_string(`${local.ports.client}`)]))' --output text"
    )
    load_balancer_addresses = (
      !var.load_balancer ? "none, as load_balancer is not set" :
      "aws ec2 describe-network-interfaces --region ${local.region} --filters 'Name=description,Values=ELB ${aws_lb.clients[0].arn_suffix}' --query 'NetworkInterfaces[].PrivateIpAddress' --output text"
    )
    scale      = "aws autoscaling set-desired-capacity --region ${local.region} --auto-scaling-group-name ${local.name} --desired-capacity 5"
    instances  = "aws autoscaling describe-auto-scaling-groups --region ${local.region} --auto-scaling-group-names ${local.name} --query 'AutoScalingGroups[].Instances[]' --output table"
    activities = "aws autoscaling describe-scaling-activities --region ${local.region} --auto-scaling-group-name ${local.name} --max-items 10"
    story      = "zkboot logs --cluster ${local.cluster} --region ${local.region} --since 1h"
    boots      = "zkboot logs --cluster ${local.cluster} --region ${local.region} --since 1d --unit cloud-init-main"
    client_certificate = (
      local.chosen["zookeeper.tls"] == "off" ? "none, as settings.zookeeper.tls is off" :
      "(umask 077; aws ssm get-parameter --region ${local.region} --name /zkboot/${local.cluster}/client --with-decryption --query Parameter.Value --output text > client.pem)"
    )
    logs = "aws logs tail ${aws_cloudwatch_log_group.this.name} --region ${local.region} --since 1h --follow"
    shell = (
      var.session_manager ? "aws ssm start-session --region ${local.region} --target INSTANCE-ID" :
      local.key_name != null ? "ssh admin@ADDRESS, or the image's login user if it is not Debian's (first allow port 22 in a security group)" :
      "none: set session_manager or key_name"
    )
  }
}
