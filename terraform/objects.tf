# Written by reference.py from objects/variables.tf: change it there.

variable "clients" {
  description = "Who may connect to ZooKeeper's client port, in addition to the members: security groups, each under a name of your choice, and IPv4 or IPv6 ranges."
  type        = any
  default     = {}
  nullable    = false

  validation {
    condition     = length(setsubtract(try(keys(var.clients), []), ["security_groups", "cidrs"])) == 0
    error_message = "clients has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.clients), []), ["security_groups", "cidrs"]))))}. Its keys are security_groups, cidrs."
  }
}

variable "dns" {
  description = "A DNS name for clients that stays when members are replaced, such as zk.orders.internal. It leads to all members that serve; zk-1.orders.internal and so on lead to one each. The leader writes these records, so the instances must reach Route 53. Give your hosted zone's `zone_id`, or set `create_zone`: the module then creates the private zone orders.internal, which hides all other names of that domain in the VPC. The VPC needs DNS support and DNS hostnames. null makes no name."
  type        = any
  default     = null

  validation {
    condition     = length(setsubtract(try(keys(var.dns), []), ["name", "zone_id", "create_zone"])) == 0
    error_message = "dns has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.dns), []), ["name", "zone_id", "create_zone"]))))}. Its keys are name, zone_id, create_zone."
  }

  validation {
    condition     = var.dns == null ? true : try(lookup(var.dns, "name", null) != null, true)
    error_message = "dns.name is required."
  }
}

variable "http_proxy" {
  description = "An HTTP proxy as the instances' only way to AWS: its `url` (http://host:port, without a password) and the ranges with its addresses. The instances then reach AWS through this proxy alone, and `egress_cidrs` has no effect. README.md lists what the proxy must allow."
  type        = any
  default     = null

  validation {
    condition     = length(setsubtract(try(keys(var.http_proxy), []), ["url", "cidrs"])) == 0
    error_message = "http_proxy has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.http_proxy), []), ["url", "cidrs"]))))}. Its keys are url, cidrs."
  }

  validation {
    condition     = var.http_proxy == null ? true : try(lookup(var.http_proxy, "url", null) != null, true)
    error_message = "http_proxy.url is required."
  }

  validation {
    condition     = var.http_proxy == null ? true : try(lookup(var.http_proxy, "cidrs", null) != null, true)
    error_message = "http_proxy.cidrs is required."
  }
}

variable "vpc_endpoints" {
  description = "VPC endpoints for subnets without internet access: a gateway endpoint for S3 in these route tables, and interface endpoints for EC2, Auto Scaling, SSM and CloudWatch Logs. Everyone in the VPC then reaches these services through the interface endpoints, which admit only the members and `cidrs`: if others use the services too, add the VPC's range. `route53` adds the endpoint that `dns` needs (not in China and GovCloud, and perhaps not in Seoul's zones apne2-az2 and apne2-az4); it is on if `dns` has `create_zone`. Leave all of this out if the VPC already has these endpoints."
  type        = any
  default     = null

  validation {
    condition     = length(setsubtract(try(keys(var.vpc_endpoints), []), ["route_table_ids", "route53", "cidrs"])) == 0
    error_message = "vpc_endpoints has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.vpc_endpoints), []), ["route_table_ids", "route53", "cidrs"]))))}. Its keys are route_table_ids, route53, cidrs."
  }

  validation {
    condition     = var.vpc_endpoints == null ? true : try(lookup(var.vpc_endpoints, "route_table_ids", null) != null, true)
    error_message = "vpc_endpoints.route_table_ids is required."
  }
}

variable "observers" {
  description = "More members that serve clients and never vote, in an Auto Scaling group of their own: for clients far from the voters, or for very many that read. `size` is how many; each apply sets it again. `subnet_ids` are in the same VPC, in any zones; null takes those of the voters, and null as `instance_type` takes theirs. With `spot`, all of them run on spot instances. null makes none."
  type        = any
  default     = null

  validation {
    condition     = length(setsubtract(try(keys(var.observers), []), ["size", "subnet_ids", "instance_type", "spot"])) == 0
    error_message = "observers has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.observers), []), ["size", "subnet_ids", "instance_type", "spot"]))))}. Its keys are size, subnet_ids, instance_type, spot."
  }

  validation {
    condition     = var.observers == null ? true : try(lookup(var.observers, "size", null) != null, true)
    error_message = "observers.size is required."
  }
}

variable "ami" {
  description = "The image. Give its `id`, the `manifest` that `make ami` writes (build/ami.json), or the name or ARN of an SSM `parameter` that has the id. Otherwise the newest image with this `name` is used (`*` and `?` match). The image must belong to one of these `owners`: for an image of another account, name that account."
  type        = any
  default     = {}
  nullable    = false

  validation {
    condition     = length(setsubtract(try(keys(var.ami), []), ["id", "manifest", "parameter", "name", "owners"])) == 0
    error_message = "ami has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.ami), []), ["id", "manifest", "parameter", "name", "owners"]))))}. Its keys are id, manifest, parameter, name, owners."
  }
}

variable "root_volume" {
  description = "The root volume (gp3): its size in GiB. Without `data_volume` it also holds ZooKeeper's data."
  type        = any
  default     = {}
  nullable    = false

  validation {
    condition     = length(setsubtract(try(keys(var.root_volume), []), ["size"])) == 0
    error_message = "root_volume has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.root_volume), []), ["size"]))))}. Its keys are size."
  }
}

variable "data_volume" {
  description = "A separate volume (gp3) for ZooKeeper's data: size in GiB, IOPS, throughput in MiB/s. null creates none. The volume is deleted with its instance: the replacement copies the data from the other members."
  type        = any
  default     = null

  validation {
    condition     = length(setsubtract(try(keys(var.data_volume), []), ["size", "iops", "throughput"])) == 0
    error_message = "data_volume has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.data_volume), []), ["size", "iops", "throughput"]))))}. Its keys are size, iops, throughput."
  }

  validation {
    condition     = var.data_volume == null ? true : try(lookup(var.data_volume, "size", null) != null, true)
    error_message = "data_volume.size is required."
  }
}

variable "log_volume" {
  description = "A second separate volume, for ZooKeeper's transaction log alone, so that writes do not wait for snapshots: type (gp3 or io2), size in GiB, IOPS, and for gp3 throughput in MiB/s. null creates none: the log is then beside the data. The volume is deleted with its instance, as `data_volume` is."
  type        = any
  default     = null

  validation {
    condition     = length(setsubtract(try(keys(var.log_volume), []), ["size", "type", "iops", "throughput"])) == 0
    error_message = "log_volume has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.log_volume), []), ["size", "type", "iops", "throughput"]))))}. Its keys are size, type, iops, throughput."
  }

  validation {
    condition     = var.log_volume == null ? true : try(lookup(var.log_volume, "size", null) != null, true)
    error_message = "log_volume.size is required."
  }
}

variable "instance_refresh" {
  description = "How running instances are replaced after a change of the image, the type or a setting: one after the other, each only when its successor serves. The refresh pauses for `checkpoint_delay` seconds at each of `checkpoint_percentages`. If the last percentage is below 100, the remaining instances are not replaced. null replaces no instances: the change then applies to new instances only."
  type        = any
  default     = {}

  validation {
    condition     = length(setsubtract(try(keys(var.instance_refresh), []), ["checkpoint_percentages", "checkpoint_delay"])) == 0
    error_message = "instance_refresh has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.instance_refresh), []), ["checkpoint_percentages", "checkpoint_delay"]))))}. Its keys are checkpoint_percentages, checkpoint_delay."
  }
}

variable "bucket" {
  description = "The bucket for the cluster record, the reports and the backups. This module creates it. To use your own bucket, which must be versioned, give its `name` and `create = false`. `terraform destroy` deletes a bucket that is not empty only with `force_destroy`. `undo_days`: for how many days a deleted or overwritten backup can be brought back."
  type        = any
  default     = {}
  nullable    = false

  validation {
    condition     = length(setsubtract(try(keys(var.bucket), []), ["name", "create", "force_destroy", "undo_days"])) == 0
    error_message = "bucket has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.bucket), []), ["name", "create", "force_destroy", "undo_days"]))))}. Its keys are name, create, force_destroy, undo_days."
  }
}

variable "role" {
  description = "The instances' role. This module creates it, with this `permissions_boundary`, and at this `path`, which cannot be changed later. The instance profile is at that path too. To use your own role, give its `name` and attach the policies of the output `node_policies` to it. The name must be known when Terraform plans, so it cannot come from a `name_prefix`."
  type        = any
  default     = {}
  nullable    = false

  validation {
    condition     = length(setsubtract(try(keys(var.role), []), ["name", "permissions_boundary", "path"])) == 0
    error_message = "role has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.role), []), ["name", "permissions_boundary", "path"]))))}. Its keys are name, permissions_boundary, path."
  }
}

variable "alarms" {
  description = "The alarms, and whom they notify: SNS topics, and `emails`. Each address must confirm AWS's first mail. `backup_age`: seconds after which the last verified backup is too old. `disk_percent`: how full a disk may be. `image_days`: after how many days a member's image is overdue. null creates no alarms."
  type        = any
  default     = {}

  validation {
    condition     = length(setsubtract(try(keys(var.alarms), []), ["emails", "topic_arns", "backup_age", "disk_percent", "image_days"])) == 0
    error_message = "alarms has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.alarms), []), ["emails", "topic_arns", "backup_age", "disk_percent", "image_days"]))))}. Its keys are emails, topic_arns, backup_age, disk_percent, image_days."
  }
}

variable "prometheus" {
  description = "Lets Prometheus read the metrics of ZooKeeper and zkboot, at this `port` of each member, path /metrics. `security_groups`, each under a name of your choice, and `cidrs` say from where. With `security_group_ids`, open the port in your own groups. null closes the port."
  type        = any
  default     = null

  validation {
    condition     = length(setsubtract(try(keys(var.prometheus), []), ["port", "security_groups", "cidrs"])) == 0
    error_message = "prometheus has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.prometheus), []), ["port", "security_groups", "cidrs"]))))}. Its keys are port, security_groups, cidrs."
  }
}
