# Warnings about what an ensemble in production needs. They stop no apply.

check "clients_may_connect" {
  assert {
    condition     = !var.advice || length(var.security_group_ids) + length(module.objects.clients.security_groups) + length(module.objects.clients.cidrs) > 0
    error_message = "No client may connect. Set clients = { cidrs = [\"10.0.0.0/16\"] }, or clients.security_groups."
  }
}

check "lasting_name" {
  assert {
    condition     = !var.advice || var.load_balancer || module.objects.dns != null
    error_message = "Clients have no lasting name for the ensemble, and each new image changes all its addresses. Set dns = { name = \"zk.${var.cluster}.internal\", create_zone = true }, or load_balancer = true."
  }
}

check "alarms_reach_somebody" {
  assert {
    condition     = !var.advice || module.objects.prometheus != null || (module.objects.alarms == null ? false : length(module.objects.alarms.topic_arns) + length(module.objects.alarms.emails) > 0)
    error_message = "No alarm reaches anybody. Set alarms = { emails = [\"you@example.com\"] }, or alarms.topic_arns."
  }
}

check "way_to_answer_a_halt" {
  assert {
    condition     = !var.advice || var.session_manager || local.key_name != null
    error_message = "If zkboot halts, nobody can give it a command. Set session_manager = true, with AWS's agent in the image, or key_name."
  }
}

check "pinned_image" {
  assert {
    condition = !var.advice || local.ami_filter.name == "image-id" || length(regexall("[*?]", module.objects.ami.name)) == 0
    error_message = join(" ", [
      "The image is not pinned: after anybody has built a newer one, the next apply replaces all members.",
      # A backup tool names its images after the instances, so they match zkboot-* too.
      can(regex("-[0-9]{8}T[0-9]{6}Z-zookeeper-", data.aws_ami.this.name)) ? "Set ami = { id = \"${data.aws_ami.this.id}\" }." :
      "The newest match, ${data.aws_ami.this.name}, is not named like an image of `make ami`. Before you apply, set ami.id to the id that `make ami` has printed.",
    ])
  }
}

locals {
  # A known name that ends with "*" stands for all names with that beginning.
  unknown_properties = [
    for name in keys(local.extra) : split("=", name)[0] if !anytrue([
      for known in local.extra_forms.known : endswith(known, "*") ? startswith(name, trimsuffix(known, "*")) : name == known
    ])
  ]
}

check "known_properties" {
  assert {
    condition     = !var.advice || length(local.unknown_properties) == 0
    error_message = "ZooKeeper does not know these keys of zookeeper.extra: ${join(", ", local.unknown_properties)}. Unless your own plugin reads them, compare their spelling with docs/settings.md."
  }
}
