# Written by reference.py from objects/variables.tf: change it there.

variable "clients" {
  description = "Who may connect to ZooKeeper's client port, in addition to the members. `security_groups` maps names of your choice to the ids of security groups. `cidrs` lists IPv4 or IPv6 ranges."
  type        = any
  default     = {}
  nullable    = false

  validation {
    condition     = var.clients == null || can(keys(var.clients))
    error_message = "clients must be an object: write clients = { KEY = VALUE }. Its keys are security_groups, cidrs."
  }

  validation {
    condition     = length(setsubtract(try(keys(var.clients), []), ["security_groups", "cidrs"])) == 0
    error_message = "clients has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.clients), []), ["security_groups", "cidrs"]))))}. Its keys are security_groups, cidrs."
  }
}

variable "dns" {
  description = "A stable DNS name for clients, such as zk.orders.internal. It resolves to all members that serve. The numbered names, zk-1.orders.internal and so on, resolve to one member each. The leader writes these DNS records, so the instances must reach Route 53. Give the `zone_id` of your hosted zone, or set `create_zone`. The module then creates the private zone orders.internal, which hides all other names of that domain in the VPC. The VPC needs DNS support and DNS hostnames. Never give a test cluster production's name and zone, because it can take over the records. null creates no name."
  type        = any
  default     = null

  validation {
    condition     = var.dns == null || can(keys(var.dns))
    error_message = "dns must be an object: write dns = { KEY = VALUE }. Its keys are name, zone_id, create_zone."
  }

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
  description = "An HTTP proxy through which the instances reach AWS. Give its `url` (http://host:port, without a password), and in `cidrs` the address ranges in which it runs. The instances then use only this proxy, and `egress_cidrs` has no effect. docs/company.md lists what the proxy must allow."
  type        = any
  default     = null

  validation {
    condition     = var.http_proxy == null || can(keys(var.http_proxy))
    error_message = "http_proxy must be an object: write http_proxy = { KEY = VALUE }. Its keys are url, cidrs."
  }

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
  description = "Creates VPC endpoints, for subnets without internet access. S3 gets a gateway endpoint in `route_table_ids`. EC2, Auto Scaling, SSM and CloudWatch Logs get interface endpoints. All machines in the VPC then reach these four services through the interface endpoints, which admit only the members and `cidrs`. So if other machines use these services, add the VPC's range to `cidrs`. `route53` adds the endpoint that `dns` needs. It is on by default only if `dns` has `create_zone`, so set it if you give a `zone_id`. That endpoint does not exist in China and GovCloud, and perhaps not in Seoul's zones apne2-az2 and apne2-az4. Leave this argument out if the VPC already has these endpoints."
  type        = any
  default     = null

  validation {
    condition     = var.vpc_endpoints == null || can(keys(var.vpc_endpoints))
    error_message = "vpc_endpoints must be an object: write vpc_endpoints = { KEY = VALUE }. Its keys are route_table_ids, route53, cidrs."
  }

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
  description = "Additional members that serve clients without a vote, in a second Auto Scaling group. Use them for clients that are far from the voters, or for very many readers. `size` is their number, and each apply sets it again. Their `subnet_ids` can be in any zones of the same VPC. `subnet_ids` and `instance_type` default to those of the voters. With `spot`, all observers run on spot instances. An observer votes only if the quorum is lost for good and that observer has the newest data, and then only until new voters serve. null creates no observers."
  type        = any
  default     = null

  validation {
    condition     = var.observers == null || can(keys(var.observers))
    error_message = "observers must be an object: write observers = { KEY = VALUE }. Its keys are size, subnet_ids, instance_type, spot."
  }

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
  description = "The image. Give one of: its `id`, the `manifest` that `make ami` writes (build/ami.json), or the name or ARN of an SSM `parameter` that holds the id. Otherwise the module takes the newest image that matches `name` (`*` and `?` are wildcards). The image must belong to one of the `owners`. For an image of another account, name that account there."
  type        = any
  default     = {}
  nullable    = false

  validation {
    condition     = var.ami == null || can(keys(var.ami))
    error_message = "ami must be an object: write ami = { KEY = VALUE }. Its keys are id, manifest, parameter, name, owners."
  }

  validation {
    condition     = length(setsubtract(try(keys(var.ami), []), ["id", "manifest", "parameter", "name", "owners"])) == 0
    error_message = "ami has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.ami), []), ["id", "manifest", "parameter", "name", "owners"]))))}. Its keys are id, manifest, parameter, name, owners."
  }
}

variable "root_volume" {
  description = "The root volume (gp3), with its size in GiB. Without `data_volume`, it also holds ZooKeeper's data."
  type        = any
  default     = {}
  nullable    = false

  validation {
    condition     = var.root_volume == null || can(keys(var.root_volume))
    error_message = "root_volume must be an object: write root_volume = { KEY = VALUE }. Its keys are size."
  }

  validation {
    condition     = length(setsubtract(try(keys(var.root_volume), []), ["size"])) == 0
    error_message = "root_volume has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.root_volume), []), ["size"]))))}. Its keys are size."
  }
}

variable "data_volume" {
  description = "A separate volume (gp3) for ZooKeeper's data. Its size is in GiB, and its throughput is in MiB/s. null creates no such volume. The volume is deleted with its instance, and the new instance syncs from the leader."
  type        = any
  default     = null

  validation {
    condition     = var.data_volume == null || can(keys(var.data_volume))
    error_message = "data_volume must be an object: write data_volume = { KEY = VALUE }. Its keys are size, iops, throughput."
  }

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
  description = "A second separate volume, for ZooKeeper's transaction log alone, so that writes do not wait for snapshots. Its type is gp3 or io2. Its size is in GiB, and its throughput (only for gp3) is in MiB/s. With null, the transaction log is on the same volume as the data. The volume is deleted with its instance, as `data_volume` is."
  type        = any
  default     = null

  validation {
    condition     = var.log_volume == null || can(keys(var.log_volume))
    error_message = "log_volume must be an object: write log_volume = { KEY = VALUE }. Its keys are size, type, iops, throughput."
  }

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
  description = "The rolling replacement that follows a change of the image, the instance type or a setting. Auto Scaling replaces one instance after the other, and terminates each only when its successor serves. It waits for `checkpoint_delay` seconds at each of `checkpoint_percentages`. If the last percentage is below 100, the remaining instances are not replaced. With null, no instance is replaced, and the change applies only to new instances."
  type        = any
  default     = {}

  validation {
    condition     = var.instance_refresh == null || can(keys(var.instance_refresh))
    error_message = "instance_refresh must be an object: write instance_refresh = { KEY = VALUE }. Its keys are checkpoint_percentages, checkpoint_delay."
  }

  validation {
    condition     = length(setsubtract(try(keys(var.instance_refresh), []), ["checkpoint_percentages", "checkpoint_delay"])) == 0
    error_message = "instance_refresh has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.instance_refresh), []), ["checkpoint_percentages", "checkpoint_delay"]))))}. Its keys are checkpoint_percentages, checkpoint_delay."
  }
}

variable "bucket" {
  description = "The bucket for the cluster record, the instances' reports and the backups. The module creates it. To use your own bucket, which must be versioned, give its `name` and `create = false`. `terraform destroy` deletes a bucket with objects only if you set `force_destroy`. A deleted or overwritten backup can be brought back for `undo_days` days."
  type        = any
  default     = {}
  nullable    = false

  validation {
    condition     = var.bucket == null || can(keys(var.bucket))
    error_message = "bucket must be an object: write bucket = { KEY = VALUE }. Its keys are name, create, force_destroy, undo_days."
  }

  validation {
    condition     = length(setsubtract(try(keys(var.bucket), []), ["name", "create", "force_destroy", "undo_days"])) == 0
    error_message = "bucket has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.bucket), []), ["name", "create", "force_destroy", "undo_days"]))))}. Its keys are name, create, force_destroy, undo_days."
  }
}

variable "role" {
  description = "The IAM role of the instances. The module creates it with this `permissions_boundary`. The role and its instance profile get this `path`, which cannot be changed later. To use your own role, give its `name`, and attach the policies of the output `node_policies` to it. The name must be known when Terraform plans, so it cannot come from a `name_prefix`."
  type        = any
  default     = {}
  nullable    = false

  validation {
    condition     = var.role == null || can(keys(var.role))
    error_message = "role must be an object: write role = { KEY = VALUE }. Its keys are name, permissions_boundary, path."
  }

  validation {
    condition     = length(setsubtract(try(keys(var.role), []), ["name", "permissions_boundary", "path"])) == 0
    error_message = "role has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.role), []), ["name", "permissions_boundary", "path"]))))}. Its keys are name, permissions_boundary, path."
  }
}

variable "alarms" {
  description = "The CloudWatch alarms. They notify the SNS topics in `topic_arns` and the addresses in `emails`. Each address must confirm AWS's first mail. An alarm fires if the last verified backup is older than `backup_age` seconds, if a disk is fuller than `disk_percent`, or if a member's image is older than `image_days`. null creates no alarms."
  type        = any
  default     = {}

  validation {
    condition     = var.alarms == null || can(keys(var.alarms))
    error_message = "alarms must be an object: write alarms = { KEY = VALUE }. Its keys are emails, topic_arns, backup_age, disk_percent, image_days."
  }

  validation {
    condition     = length(setsubtract(try(keys(var.alarms), []), ["emails", "topic_arns", "backup_age", "disk_percent", "image_days"])) == 0
    error_message = "alarms has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.alarms), []), ["emails", "topic_arns", "backup_age", "disk_percent", "image_days"]))))}. Its keys are emails, topic_arns, backup_age, disk_percent, image_days."
  }
}

variable "prometheus" {
  description = "Lets Prometheus read the metrics of ZooKeeper and zkboot, at this `port` of each member and the path /metrics. `security_groups` and `cidrs` say who may connect, as in `clients`. If you set `security_group_ids`, open the port in your own groups. null closes the port."
  type        = any
  default     = null

  validation {
    condition     = var.prometheus == null || can(keys(var.prometheus))
    error_message = "prometheus must be an object: write prometheus = { KEY = VALUE }. Its keys are port, security_groups, cidrs."
  }

  validation {
    condition     = length(setsubtract(try(keys(var.prometheus), []), ["port", "security_groups", "cidrs"])) == 0
    error_message = "prometheus has no key ${join(", ", nonsensitive(sensitive(setsubtract(try(keys(var.prometheus), []), ["port", "security_groups", "cidrs"]))))}. Its keys are port, security_groups, cidrs."
  }
}
