# What is fixed for the life of an ensemble: its name, VPC, ports and bucket.
#
# Terraform replaces a resource if its name or its VPC is unknown during the plan, also if the value turns out the same. Any input and any
# data source can be unknown, for example with `depends_on` on the module. So an argument that forces a replacement either comes from this
# file, or is in `ignore_changes`. Each `input` below keeps the value of the first apply. (`output` would be unknown in the first plan.)
# Preconditions in network.tf and autoscaling.tf refuse a real change.

locals {
  cluster     = terraform_data.cluster.input
  vpc_id      = terraform_data.vpc.input
  fixed_ports = terraform_data.ports.input
  bucket_name = terraform_data.bucket.input.name
}

# This uses var.cluster, because terraform_data.cluster depends on it.
data "aws_autoscaling_groups" "same_name" {
  names = ["zkboot-${var.cluster}"]
}

# Everything but the bucket depends on this resource. So `terraform destroy -target=terraform_data.cluster` removes the ensemble, and
# leaves the backups with all their protection.
resource "terraform_data" "cluster" {
  input = var.cluster
  # Changes are ignored, so this tells whether the group existed before this state did. Such a state would overwrite the running
  # cluster's alarms and dashboard, and a destroy would then delete them.
  triggers_replace = length(data.aws_autoscaling_groups.same_name.arns) > 0 && !var.recovering_state ? "another state" : null

  lifecycle {
    ignore_changes = [input, triggers_replace]

    postcondition {
      condition = self.triggers_replace == null
      error_message = join("", [
        "The cluster ${var.cluster} exists already in this account and region, but this Terraform state does not know it. Check the backend ",
        "and the workspace, or choose another name for a new cluster. If you have renamed the module block, add a `moved` block. ",
        "For that, and if the state is lost, follow docs/lost-terraform-state.md.",
      ])
    }
  }
}

resource "terraform_data" "vpc" {
  input      = local.vpc_ids[0]
  depends_on = [terraform_data.cluster]

  lifecycle {
    ignore_changes = [input]
  }
}

resource "terraform_data" "ports" {
  input      = local.ports
  depends_on = [terraform_data.cluster]

  lifecycle {
    ignore_changes = [input]
  }
}

resource "terraform_data" "bucket" {
  input = { name = local.wanted_bucket, create = module.objects.bucket.create }

  lifecycle {
    ignore_changes = [input]
  }
}

# By zone. The provider replaces a load balancer that loses a subnet, and clients would lose its name and its addresses.
resource "terraform_data" "load_balancer_subnets" {
  count = var.load_balancer ? 1 : 0

  input      = local.zone_subnets
  depends_on = [terraform_data.cluster]

  lifecycle {
    ignore_changes = [input]
  }
}
