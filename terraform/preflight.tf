# What the account would refuse only after the apply. Each look-up stands in a `check` block, so a refused look-up is only a warning.
# Terraform lists such look-ups as pending in every plan, and `plan -detailed-exitcode` never ends with 0. So they run only on request.

module "preflight" {
  source = "./preflight"
  count  = var.preflight ? 1 : 0

  region      = local.region
  vpc_id      = local.vpc_ids[0]
  needs_dns   = module.objects.dns != null || module.objects.vpc_endpoints != null
  kms_key_arn = var.kms_key_arn

  # Spot instances have another quota.
  groups = [
    for group in concat(
      [{ type = data.aws_ec2_instance_type.this, size = local.size, on_demand = var.spot ? local.on_demand : null }],
      [
        for type in data.aws_ec2_instance_type.observers :
        { type = type, size = module.objects.observers.size, on_demand = module.objects.observers.spot ? 0 : null }
      ],
      ) : {
      type      = group.type.instance_type
      vcpus     = group.type.default_vcpus
      free_plan = group.type.free_tier_eligible
      running   = min(group.size, coalesce(group.on_demand, group.size))
      patching  = min(ceil(1.1 * group.size), coalesce(group.on_demand, ceil(1.1 * group.size))) # successors are launched first
    }
  ]
}
