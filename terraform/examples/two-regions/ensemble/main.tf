# What both regions have in common. Change the cluster here, so that the recovery stack always fits production's data.

terraform {
  required_version = ">= 1.9"

  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = "~> 6.40"
    }
  }
}

variable "image_id" {
  description = "The image's id in this region. Packer's copy_regions puts the image into both regions."
  type        = string
}

variable "subnet_ids" {
  description = "Three subnets in three zones, with a route to AWS's APIs in both regions, such as a NAT gateway."
  type        = list(string)
}

variable "client_cidrs" {
  description = "The address ranges of the clients."
  type        = list(string)
}

variable "desired_capacity" {
  description = "How many instances the group has. With null, an apply does not change the size."
  type        = number
}

module "zookeeper" {
  source = "../../.."

  cluster          = "orders"
  ami              = { id = var.image_id }
  subnet_ids       = var.subnet_ids
  clients          = { cidrs = var.client_cidrs }
  desired_capacity = var.desired_capacity
  min_size         = var.desired_capacity == 0 ? 0 : 1
  alarms           = { emails = ["ops@example.com"] }
  session_manager  = true

  # A private zone that is associated with the VPCs of both regions. The name leads to the active cluster.
  dns = { name = "zk.orders.internal", zone_id = "Z0123456789ABCDEFGHIJ" }

  settings      = { backup = { copy_bucket = "orders-copies", copy_region = "eu-central-1" } }
  bucket_owners = { orders-copies = "222222222222" }
}

# The apply itself permits the on-call engineers to restore this stack.
# A managed policy may have 6,144 characters, which a long cluster name or further buckets exceed. So two policies share the statements.
resource "aws_iam_policy" "rescuer" {
  count = 2

  name = "${module.zookeeper.role_name}-rescuer-${count.index + 1}"
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [for index, statement in jsondecode(module.zookeeper.policies.rescuer).Statement : statement if index % 2 == count.index]
  })
}

resource "aws_iam_role_policy_attachment" "oncall" {
  count = 2

  role       = "oncall"
  policy_arn = aws_iam_policy.rescuer[count.index].arn
}

output "dns_connect_string" {
  description = "The connect string for Java and C applications (docs/clients.md). It is the same in both regions."
  value       = module.zookeeper.dns_connect_string
}

output "load_balancer_connect_string" {
  description = "The connect string for other libraries. It needs `load_balancer = true`."
  value       = module.zookeeper.load_balancer_connect_string
}

output "commands" {
  description = "Commands to copy."
  value       = module.zookeeper.commands
}
