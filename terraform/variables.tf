variable "cluster" {
  description = "The ensemble's name. It is part of the names of its AWS resources, of its keys in the bucket and of its settings. It cannot be changed later."
  type        = string

  validation {
    condition     = can(regex("^[a-z0-9-]{1,40}$", var.cluster))
    error_message = "cluster is \"${var.cluster}\" (${length(var.cluster)} characters): use 1 to 40 characters of a-z, 0-9 and -, because the names of the bucket, the role and the log group contain it."
  }
}

# Network

variable "subnet_ids" {
  description = "The subnets of the instances: one in each of three availability zones, all in one VPC. From there the instances must reach S3, EC2, Auto Scaling, SSM and CloudWatch Logs, through a NAT gateway, `vpc_endpoints` or an `http_proxy`."
  type        = list(string)

  validation {
    condition     = length(var.subnet_ids) > 0 && length(distinct(var.subnet_ids)) == length(var.subnet_ids)
    error_message = "subnet_ids must name at least one subnet, and none of them twice."
  }
}

variable "min_zones" {
  description = "How many availability zones the subnets must span. With fewer than three, the loss of one zone can take a majority of the voters. For a test ensemble, 1 is enough."
  type        = number
  default     = 3

  validation {
    condition     = var.min_zones >= 1 && floor(var.min_zones) == var.min_zones
    error_message = "min_zones must be a whole number from 1: 3 keeps a quorum when a zone is lost."
  }
}

variable "clients" {
  description = "Who may connect to ZooKeeper's client port, in addition to the members: security groups, each under a name of your choice, and IPv4 or IPv6 ranges."
  type = object({
    security_groups = optional(map(string), {})
    cidrs           = optional(list(string), [])
  })
  default = {}

  validation {
    condition     = alltrue([for cidr in var.clients.cidrs : can(cidrhost(cidr, 0))])
    error_message = "clients.cidrs must contain ranges such as \"10.0.0.0/16\" or \"fd00::/8\": correct ${join(", ", [for cidr in var.clients.cidrs : cidr if !can(cidrhost(cidr, 0))])}."
  }
}

variable "load_balancer" {
  description = "Whether to create an internal Network Load Balancer. It gives clients one name (the output `connect_string`) whose addresses never change, as clients need that resolve a name only once; without it, each replaced member has a new address. It is in the members' security groups, so it admits the same clients."
  type        = bool
  default     = false
}

variable "load_balancer_addresses" {
  description = "The load balancer's addresses, if you want to choose them: for each zone, a free address of its first subnet in `subnet_ids`, such as { eu-west-1a = \"10.0.0.10\", … }. The members' certificates get them too. You can add a zone later. Any other change replaces the load balancer, and its name."
  type        = map(string)
  default     = {}
  nullable    = false

  validation {
    condition     = alltrue([for address in var.load_balancer_addresses : can(cidrnetmask("${address}/32"))])
    error_message = "load_balancer_addresses must contain IPv4 addresses, such as \"10.0.0.10\"."
  }

  validation {
    condition     = var.load_balancer || length(var.load_balancer_addresses) == 0
    error_message = "load_balancer_addresses needs a load balancer: set load_balancer = true."
  }
}

variable "dns" {
  description = "A DNS name for clients that stays when members are replaced, such as zk.orders.internal. It leads to all members that serve; zk-1.orders.internal and so on lead to one each. The leader writes these records, so the instances must reach Route 53. Give your hosted zone's `zone_id`, or set `create_zone`: the module then creates the private zone orders.internal, which hides all other names of that domain in the VPC. The VPC needs DNS support and DNS hostnames. null makes no name."
  type = object({
    name        = string
    zone_id     = optional(string)
    create_zone = optional(bool, false) # not derived from zone_id, which may be unknown in the plan
  })
  default = null

  validation {
    condition     = var.dns == null ? true : can(regex(local.known_settings["dns.name"].pattern, var.dns.name)) && length(split(".", var.dns.name)) > (var.dns.create_zone ? 2 : 1) && !can(regex(local.known_settings["dns.name"].never, var.dns.name))
    error_message = "dns.name must be a domain name in small letters without a dot at its end, such as zk.orders.internal. With create_zone it needs three labels or more."
  }

  validation {
    condition     = var.dns == null ? true : var.dns.create_zone ? var.dns.zone_id == null : can(regex("^Z[A-Z0-9]+$", var.dns.zone_id))
    error_message = "dns: either give a hosted zone's zone_id, such as Z0123456789ABCDEFGHIJ, or set create_zone = true."
  }
}

variable "security_group_ids" {
  description = "Your own security groups for the instances, instead of the one that this module creates. `clients`, `egress_cidrs`, `dns_cidrs` and `http_proxy.cidrs` then have no effect. Your groups must let the members reach each other on the client, quorum and election ports, and AWS on port 443. Before you change the groups of a running ensemble, let the old and the new groups reach each other: otherwise the new members cannot reach the old ones."
  type        = list(string)
  default     = []
}

variable "egress_cidrs" {
  description = "The addresses to which instances may open HTTPS connections. They must include AWS's APIs. If all of these are VPC endpoints, the VPC's range is enough, with S3's public addresses for its gateway endpoint."
  type        = list(string)
  default     = ["0.0.0.0/0"]

  validation {
    condition     = alltrue([for cidr in var.egress_cidrs : can(cidrhost(cidr, 0))])
    error_message = "egress_cidrs must contain ranges such as \"10.0.0.0/16\" or \"fd00::/8\": correct ${join(", ", [for cidr in var.egress_cidrs : cidr if !can(cidrhost(cidr, 0))])}."
  }
}

variable "http_proxy" {
  description = "An HTTP proxy as the instances' only way to AWS: its `url` (http://host:port, without a password) and the ranges with its addresses. The instances then reach AWS through this proxy alone, and `egress_cidrs` has no effect. README.md lists what the proxy must allow."
  type = object({
    url   = string
    cidrs = list(string)
  })
  default = null

  validation {
    # Terraform prints the values that a refused condition names. With lookup() this is not the URL, which may have a password.
    condition     = var.http_proxy == null ? true : can(regex("^http://[^/@: ]+:[0-9]+/?$", lookup(var.http_proxy, "url", "")))
    error_message = "http_proxy.url must be http://host:port, without a user or password: everyone on an instance can read it."
  }

  validation {
    condition     = var.http_proxy == null ? true : length(var.http_proxy.cidrs) > 0 && alltrue([for cidr in var.http_proxy.cidrs : can(cidrhost(cidr, 0))])
    error_message = "http_proxy.cidrs must hold the ranges with the proxy's addresses, such as \"10.0.8.0/24\" or \"10.0.8.5/32\"."
  }

  validation {
    condition     = var.http_proxy == null || var.vpc_endpoints == null
    error_message = "http_proxy and vpc_endpoints are two ways to AWS, and the instances take one: leave the other out."
  }

  validation {
    condition     = var.http_proxy == null || !var.session_manager
    error_message = "http_proxy: AWS's agent of session_manager does not know the proxy, so it would not connect: leave session_manager out, and log in by SSH (key_name)."
  }
}

variable "dns_cidrs" {
  description = "The DNS servers that instances may ask, on port 53: those that the VPC's DHCP options name. AWS's own resolver needs no rule."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for cidr in var.dns_cidrs : can(cidrhost(cidr, 0))])
    error_message = "dns_cidrs must contain ranges such as \"10.0.0.2/32\" or \"fd00::2/128\": correct ${join(", ", [for cidr in var.dns_cidrs : cidr if !can(cidrhost(cidr, 0))])}."
  }
}

variable "vpc_endpoints" {
  description = "VPC endpoints for subnets without internet access: a gateway endpoint for S3 in these route tables, and interface endpoints for EC2, Auto Scaling, SSM and CloudWatch Logs. Everyone in the VPC then reaches these services through the interface endpoints, which admit only the members and `cidrs`: if others use the services too, add the VPC's range. `route53` adds the endpoint that `dns` needs (not in China and GovCloud); it is on if `dns` has `create_zone`. Leave all of this out if the VPC already has these endpoints."
  type = object({
    route_table_ids = list(string)
    route53         = optional(bool)
    cidrs           = optional(list(string), [])
  })
  default = null

  validation {
    condition     = var.vpc_endpoints == null ? true : length(var.vpc_endpoints.route_table_ids) > 0
    error_message = "vpc_endpoints.route_table_ids must name the route tables of the subnets: S3's gateway endpoint works through them."
  }

  validation {
    condition     = alltrue([for cidr in try(var.vpc_endpoints.cidrs, []) : can(cidrhost(cidr, 0))])
    error_message = "vpc_endpoints.cidrs must contain ranges such as \"10.0.0.0/16\" or \"fd00::/8\": correct ${join(", ", [for cidr in try(var.vpc_endpoints.cidrs, []) : cidr if !can(cidrhost(cidr, 0))])}."
  }
}

# Size

variable "initial_size" {
  description = "How many instances a new group starts with. Later applies do not change the size of the group, unless `desired_capacity` is set."
  type        = number
  default     = 3

  validation {
    condition     = var.initial_size >= 1 && floor(var.initial_size) == var.initial_size
    error_message = "initial_size must be a whole number from 1: use 1, 3, 5 or 7 servers; with 3 the ensemble survives the loss of one."
  }
}

variable "desired_capacity" {
  description = "How many instances the group has. Each apply sets this size again. With null, an apply does not change the size."
  type        = number
  default     = null

  validation {
    condition     = var.desired_capacity == null ? true : var.desired_capacity >= 0 && floor(var.desired_capacity) == var.desired_capacity
    error_message = "desired_capacity must be a whole number: 0 empties the group (with min_size = 0), null leaves its size alone."
  }

  validation {
    condition     = var.desired_capacity == null ? true : var.desired_capacity >= var.min_size && var.desired_capacity <= var.max_size
    error_message = "desired_capacity is ${coalesce(var.desired_capacity, -1)}, outside of min_size (${var.min_size}) to max_size (${var.max_size}): change it, or change that bound."
  }
}

variable "min_size" {
  description = "The smallest size that the group can be scaled to. With 0, the group can be emptied."
  type        = number
  default     = 1

  validation {
    condition     = var.min_size >= 0 && floor(var.min_size) == var.min_size
    error_message = "min_size must be a whole number from 0."
  }

  validation {
    condition     = var.min_size <= var.initial_size
    error_message = "min_size (${var.min_size}) is above initial_size (${var.initial_size}): lower it, or raise initial_size."
  }
}

variable "max_size" {
  description = "The largest size that the group can be scaled to. At most `settings.ensemble.max_voters` (5) members are voters. The others are observers, ready to take a voter's place."
  type        = number
  default     = 9

  validation {
    condition     = var.max_size >= var.initial_size && floor(var.max_size) == var.max_size
    error_message = "max_size (${var.max_size}) is below initial_size (${var.initial_size}): raise it, or lower initial_size."
  }
}

variable "adopting" {
  description = "Set this while you adopt a running ensemble (docs/coming-from.md). A new group then starts empty, no apply changes its size or starts an instance refresh, and Auto Scaling terminates no instance. Remove it when all members are adopted."
  type        = bool
  default     = false

  validation {
    condition     = !var.adopting || (var.desired_capacity == null && var.observers == null)
    error_message = "adopting: desired_capacity and observers would launch or terminate instances: leave them out until all members are adopted."
  }
}

variable "observers" {
  description = "More members that serve clients and never vote, in an Auto Scaling group of their own: for clients far from the voters, or for very many that read. `size` is how many; each apply sets it again. `subnet_ids` are in the same VPC, in any zones; null takes those of the voters, and null as `instance_type` takes theirs. With `spot`, all of them run on spot instances. If all of them are lost, the ensemble goes on. null makes none. Never tried in an AWS account."
  type = object({
    size          = number
    subnet_ids    = optional(list(string))
    instance_type = optional(string)
    spot          = optional(bool, false)
  })
  default = null

  validation {
    condition     = var.observers == null ? true : var.observers.size >= 0 && floor(var.observers.size) == var.observers.size && var.observers.size <= local.most_observers
    error_message = "observers.size is ${try(var.observers.size, 0)}: it must be a whole number from 0 to ${local.most_observers}, because ZooKeeper has 255 server ids, of which the voters' group may need ${var.max_size} (max_size)."
  }

  validation {
    condition     = try(length(var.observers.subnet_ids) > 0 && length(distinct(var.observers.subnet_ids)) == length(var.observers.subnet_ids), true)
    error_message = "observers.subnet_ids must name at least one subnet, and none of them twice. Leave it out to take those of the voters."
  }
}

# Instances

variable "instance_type" {
  description = "The instances' type. The image must have the same architecture."
  type        = string
  default     = "m7i.large"
}

variable "ami" {
  description = "The image. Give its `id`, or the `manifest` that `make ami` writes (build/ami.json). Without either, the newest image with this `name` is used (`*` and `?` match). The image must belong to one of these `owners`."
  type = object({
    id       = optional(string)
    manifest = optional(string)
    name     = optional(string, "zkboot-*")
    owners   = optional(list(string), ["self"])
  })
  default = {}

  validation {
    condition     = var.ami.id == null ? true : can(regex("^ami-[0-9a-f]{8,17}$", var.ami.id))
    error_message = "ami.id must be an image's id such as \"ami-0123456789abcdef0\"."
  }

  validation {
    condition     = var.ami.id == null || var.ami.manifest == null
    error_message = "ami.id and ami.manifest both name the image: leave one of them out."
  }

  validation {
    condition     = var.ami.manifest == null ? true : fileexists(var.ami.manifest)
    error_message = "ami.manifest: the file ${coalesce(var.ami.manifest, "-")} does not exist: run `make ami`, which writes build/ami.json, or correct the path."
  }
}

variable "key_name" {
  description = "An EC2 key pair for SSH as the user `admin` (on Ubuntu `ubuntu`). null installs no key. Port 22 is closed: to open it, add a rule to the groups in the output `security_group_ids`."
  type        = string
  default     = null
}

variable "session_manager" {
  description = "Whether AWS's Systems Manager reaches the instances: for commands with `zkboot COMMAND --cluster`, and for a shell. Its agent must be in the image: `session_manager = true` in image.pkrvars.hcl."
  type        = bool
  default     = false
}

variable "spot" {
  description = "Whether some members run on spot instances. These cost much less, and AWS can end them at any moment. There are only so many of them that the ensemble keeps its quorum if AWS ends them all, at any size up to `max_size`. With five instances and `max_size = 6` there is one. With seven instances, `max_size = 8` and `settings.ensemble.max_voters = 7` there are two. With three instances there can be none. Never tried in an AWS account."
  type        = bool
  default     = false
}

variable "spread" {
  description = "Whether a placement group keeps the instances of a zone on different hardware. Each zone can then run at most seven instances."
  type        = bool
  default     = false
}

variable "root_volume" {
  description = "The root volume (gp3): its size in GiB. Without `data_volume` it also holds ZooKeeper's data."
  type = object({
    size = optional(number, 20)
  })
  default = {}

  validation {
    condition     = var.root_volume.size >= 8 && var.root_volume.size <= 65536
    error_message = "root_volume.size is in GiB, 8 to 65536: the system, its logs and a heap dump need 8."
  }
}

variable "data_volume" {
  description = "A separate volume (gp3) for ZooKeeper's data: size in GiB, IOPS, throughput in MiB/s. null creates none. The volume is deleted with its instance: the replacement copies the data from the other members."
  type = object({
    size       = number
    iops       = optional(number, 3000)
    throughput = optional(number, 125)
  })
  default = null

  validation {
    condition     = var.data_volume == null ? true : var.data_volume.size >= 1 && var.data_volume.size <= 65536
    error_message = "data_volume.size is in GiB, 1 to 65536."
  }

  validation {
    condition     = var.data_volume == null ? true : var.data_volume.iops >= 3000 && var.data_volume.iops <= 80000 && var.data_volume.throughput >= 125 && var.data_volume.throughput <= 2000
    error_message = "data_volume: gp3 has 3000 to 80000 IOPS and a throughput of 125 to 2000 MiB/s."
  }

  # EC2 reports this only when an instance is launched.
  validation {
    condition     = var.data_volume == null ? true : var.data_volume.iops <= max(3000, 500 * var.data_volume.size) && var.data_volume.throughput <= var.data_volume.iops / 4
    error_message = "data_volume: a gp3 volume of ${try(var.data_volume.size, 0)} GiB has at most ${try(max(3000, 500 * var.data_volume.size), 0)} IOPS, and with ${try(var.data_volume.iops, 0)} IOPS a throughput of at most ${try(floor(var.data_volume.iops / 4), 0)} MiB/s. No instance could launch: raise size or iops, or lower the other values."
  }
}

variable "log_volume" {
  description = "A second separate volume, for ZooKeeper's transaction log alone, so that writes do not wait for snapshots: type (gp3 or io2), size in GiB, IOPS, and for gp3 throughput in MiB/s. null creates none: the log is then beside the data. The volume is deleted with its instance, as `data_volume` is."
  type = object({
    size       = number
    type       = optional(string, "gp3")
    iops       = optional(number, 3000)
    throughput = optional(number)
  })
  default = null

  validation {
    condition     = var.log_volume == null ? true : contains(["gp3", "io2"], var.log_volume.type)
    error_message = "log_volume.type is gp3 or io2."
  }

  validation {
    condition     = var.log_volume == null ? true : var.log_volume.size >= (var.log_volume.type == "io2" ? 4 : 1) && var.log_volume.size <= 65536
    error_message = "log_volume.size is in GiB, 1 to 65536 for gp3 and 4 to 65536 for io2."
  }

  # EC2 reports these only when an instance is launched.
  validation {
    condition = try(var.log_volume.type, "") != "gp3" ? true : (
      var.log_volume.iops >= 3000 && var.log_volume.iops <= min(80000, max(3000, 500 * var.log_volume.size)) &&
      coalesce(var.log_volume.throughput, 125) >= 125 && coalesce(var.log_volume.throughput, 125) <= min(2000, var.log_volume.iops / 4)
    )
    error_message = "log_volume: a gp3 volume of ${try(var.log_volume.size, 0)} GiB has 3000 to ${try(min(80000, max(3000, 500 * var.log_volume.size)), 0)} IOPS, and with ${try(var.log_volume.iops, 0)} IOPS a throughput of 125 to ${try(min(2000, floor(var.log_volume.iops / 4)), 0)} MiB/s. No instance could launch: correct size, iops or throughput."
  }

  validation {
    condition = try(var.log_volume.type, "") != "io2" ? true : (
      var.log_volume.iops >= 100 && var.log_volume.iops <= min(256000, 1000 * var.log_volume.size) && var.log_volume.throughput == null
    )
    error_message = "log_volume: an io2 volume of ${try(var.log_volume.size, 0)} GiB has 100 to ${try(min(256000, 1000 * var.log_volume.size), 0)} IOPS, and its throughput follows from them. No instance could launch: correct size or iops, and remove throughput."
  }
}

variable "settings" {
  description = "Settings of zkboot by section and key, as in /etc/zkboot/zkboot.toml, for example { zookeeper = { snap_count = 50000, extra = { globalOutstandingLimit = 2000 } } }. settings.json beside this file lists them all. This module sets some of them itself and refuses those here."
  type        = any
  default     = {}

  validation {
    condition = alltrue([
      for name in flatten([for section, values in var.settings : [for key in try(keys(values), []) : "${section}.${key}"]]) :
      contains(keys(local.known_settings), name)
    ]) && alltrue([for section, values in var.settings : can(keys(values))])
    error_message = "settings: zkboot does not know ${join(", ", concat(
      [for section, values in var.settings : section if !can(keys(values))],
      [
        for name in flatten([for section, values in var.settings : [for key in try(keys(values), []) : "${section}.${key}"]]) :
        name if !contains(keys(local.known_settings), name)
      ],
    ))}: settings.json lists all settings. Write other properties of zoo.cfg into zookeeper.extra."
  }

  validation {
    condition = !anytrue([
      for name in flatten([for section, values in var.settings : [for key in try(keys(values), []) : "${section}.${key}"]]) :
      contains(local.own_settings, name)
    ])
    error_message = "settings: this module sets ${join(", ", [
      for name in flatten([for section, values in var.settings : [for key in try(keys(values), []) : "${section}.${key}"]]) :
      name if contains(local.own_settings, name)
    ])} itself: leave it out."
  }

  validation {
    condition = alltrue(flatten([
      for section, values in var.settings : [
        for key in try(keys(values), []) :
        can(regex(local.json_forms[local.known_settings["${section}.${key}"].type], jsonencode(values[key])))
        if contains(keys(local.known_settings), "${section}.${key}") && values[key] != null
      ]
    ]))
    error_message = "settings: ${join(", ", flatten([
      for section, values in var.settings : [
        for key in try(keys(values), []) : "${section}.${key} must be of type ${local.known_settings["${section}.${key}"].type}"
        if contains(keys(local.known_settings), "${section}.${key}") && values[key] != null &&
        !can(regex(local.json_forms[local.known_settings["${section}.${key}"].type], jsonencode(values[key])))
      ]
    ]))}."
  }

  validation {
    condition     = can(regex("^backups/[A-Za-z0-9._/-]+/$", coalesce(try(var.settings.backup.prefix, null), "backups/orders/")))
    error_message = "settings.backup.prefix is \"${try(var.settings.backup.prefix, "")}\": it must begin with backups/, contain only letters, digits and . _ / -, and end with a slash, such as backups/orders/. The bucket's lifecycle rules apply only to backups/, and the node's policy would read * and ? as wildcards."
  }
}

# How the group launches, terminates and replaces instances

variable "launch_timeout" {
  description = "Seconds after which a new instance that does not serve yet is terminated and replaced."
  type        = number
  default     = 3600

  validation {
    condition     = var.launch_timeout >= 30 && var.launch_timeout <= 7200
    error_message = "launch_timeout is in seconds, 30 to 7200, because a lifecycle hook cannot wait longer."
  }

  validation {
    condition     = var.launch_timeout > local.bootstrap_timeout
    error_message = "launch_timeout (${var.launch_timeout} s) must be longer than settings.timing.bootstrap_timeout (${local.bootstrap_timeout} s): otherwise Auto Scaling terminates instances that still wait for the others."
  }
}

variable "termination_timeout" {
  description = "How many seconds an instance that Auto Scaling is terminating may be silent before AWS ends it. An instance that cannot leave the ensemble yet asks for more time. AWS grants 100 times this value at most, and never more than 48 hours: 25 hours with the default. A server that hangs keeps its place in the ensemble for this time."
  type        = number
  default     = 900

  validation {
    condition     = var.termination_timeout <= 7200
    error_message = "termination_timeout is in seconds, at most 7200, because a lifecycle hook cannot wait longer."
  }

  # A turn that began before the termination does not notice it. The next turn must have time to answer AWS.
  validation {
    condition     = var.termination_timeout >= 60 + 2 * local.recover_interval
    error_message = "termination_timeout must be at least ${60 + 2 * local.recover_interval} seconds with timing.recover_interval = ${local.recover_interval}: a node notices its termination within two recover intervals, and needs a minute to answer. Otherwise AWS ends it before it has left the ensemble."
  }
}

variable "instance_refresh" {
  description = "How running instances are replaced after a change of the image, the type or a setting: one after the other, each only when its successor serves. The refresh pauses for `checkpoint_delay` seconds at each of `checkpoint_percentages`. If the last percentage is below 100, the remaining instances are not replaced. null replaces no instances: the change then applies to new instances only."
  type = object({
    checkpoint_percentages = optional(list(number), [20, 50, 100])
    checkpoint_delay       = optional(number, 300)
  })
  default = {}

  validation {
    condition = var.instance_refresh == null ? true : alltrue([
      for index, percentage in var.instance_refresh.checkpoint_percentages :
      percentage <= 100 && percentage > (index == 0 ? 0 : var.instance_refresh.checkpoint_percentages[index - 1])
    ])
    error_message = "instance_refresh.checkpoint_percentages must rise, from above 0 to at most 100, such as [20, 50, 100]."
  }

  # AWS reports this only after the launch template was changed. The next plan would then show no changes.
  validation {
    condition     = var.instance_refresh == null ? true : var.instance_refresh.checkpoint_delay >= 0 && var.instance_refresh.checkpoint_delay <= 172800
    error_message = "instance_refresh.checkpoint_delay is in seconds, 0 to 172800 (48 hours)."
  }
}

# Storage, identity, logs

variable "bucket" {
  description = "The bucket for the cluster record, the reports and the backups. This module creates it. To use your own bucket, which must be versioned, give its `name` and `create = false`. `terraform destroy` deletes a bucket that is not empty only with `force_destroy`. `undo_days`: for how many days a deleted or overwritten backup can be brought back."
  type = object({
    name          = optional(string)
    create        = optional(bool, true)
    force_destroy = optional(bool, false)
    undo_days     = optional(number, 90)
  })
  default = {}

  validation {
    condition     = var.bucket.create || var.bucket.name != null
    error_message = "bucket.create is false: give the name of your bucket in bucket.name."
  }

  validation {
    condition     = var.bucket.name == null ? true : can(regex("^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$", var.bucket.name))
    error_message = "bucket.name must be 3 to 63 of a-z, 0-9, - and ., beginning and ending with a letter or digit."
  }

  validation {
    condition     = var.bucket.name == null ? true : !can(regex("^(xn--|sthree-|amzn-s3-demo-)|(-s3alias|--ol-s3|\\.mrap|--x-s3|--table-s3)$", var.bucket.name))
    error_message = "bucket.name: S3 reserves the beginnings xn--, sthree-, amzn-s3-demo- and the ends -s3alias, --ol-s3, .mrap, --x-s3, --table-s3: choose another name."
  }

  validation {
    condition     = var.bucket.name == null || !var.bucket.create ? true : !endswith(var.bucket.name, "-an")
    error_message = "bucket.name: names that end with -an belong to an account's own namespace, and this module cannot create a bucket there: choose another name, or create the bucket yourself and set bucket.create to false."
  }

  validation {
    condition     = var.bucket.undo_days >= 7
    error_message = "bucket.undo_days must be at least 7, because a mistake is rarely noticed at once."
  }
}

variable "kms_key_arn" {
  description = "A KMS key of your own for the volumes, the bucket and the log group. Its policy must let the account's IAM policies allow its use (the default policy does), and must allow CloudWatch Logs and the service-linked role of Auto Scaling to use it; otherwise no instance launches. null uses AWS's keys, the image's key for the root volume, and the account's default key for EBS if there is one: then that key must allow Auto Scaling too."
  type        = string
  default     = null

  validation {
    condition     = var.kms_key_arn == null ? true : can(regex("^arn:[a-z-]+:kms:[a-z0-9-]+:[0-9]{12}:key/", var.kms_key_arn))
    error_message = "kms_key_arn must be a key's ARN (arn:aws:kms:REGION:ACCOUNT:key/ID), not an alias, because the node's policy contains the ARN."
  }
}

variable "role" {
  description = "The instances' role. This module creates it, with this `permissions_boundary`. To use your own role, give its `name` and attach the policies of the output `node_policies` to it. The name must be known when Terraform plans, so it cannot come from a `name_prefix`."
  type = object({
    name                 = optional(string)
    permissions_boundary = optional(string)
  })
  default = {}

  validation {
    condition     = var.role.name == null || var.role.permissions_boundary == null
    error_message = "role.permissions_boundary applies only to a role that this module creates: set it on your own role ${coalesce(var.role.name, "-")} yourself."
  }
}

variable "log_retention_days" {
  description = "For how many days the log group keeps the instances' logs. 0 keeps them forever."
  type        = number
  default     = 365

  validation {
    condition     = contains([0, 1, 3, 5, 7, 14, 30, 60, 90, 120, 150, 180, 365, 400, 545, 731, 1096, 1827, 2192, 2557, 2922, 3288, 3653], var.log_retention_days)
    error_message = "log_retention_days must be a value that CloudWatch Logs accepts: 0 (forever), 1, 3, 5, 7, 14, 30, 60, 90, 120, 150, 180, 365, 400, 545, 731, 1096, 1827, 2192, 2557, 2922, 3288 or 3653."
  }
}

variable "alarms" {
  description = "The alarms, and whom they notify: SNS topics, and `emails`. Each address must confirm AWS's first mail. `backup_age`: seconds after which the last verified backup is too old. `disk_percent`: how full a disk may be. null creates no alarms."
  type = object({
    emails       = optional(list(string), [])
    topic_arns   = optional(list(string), [])
    backup_age   = optional(number, 180000)
    disk_percent = optional(number, 80)
  })
  default = {}

  validation {
    condition     = var.alarms == null ? true : alltrue([for address in var.alarms.emails : can(regex("^[^@ ,]+@[^@ ,]+$", address))])
    error_message = "alarms.emails must be a list of addresses, such as [\"ops@example.com\"]."
  }

  validation {
    condition     = var.alarms == null ? true : var.alarms.disk_percent > 0 && var.alarms.disk_percent < 100
    error_message = "alarms.disk_percent must be above 0 and below 100."
  }

  validation {
    condition     = var.alarms == null ? true : var.alarms.backup_age >= 60
    error_message = "alarms.backup_age is in seconds, at least 60: 180000 is two days and two hours."
  }

  validation {
    condition     = var.alarms == null ? true : var.alarms.backup_age > local.backup_interval
    error_message = "alarms.backup_age (${try(var.alarms.backup_age, 0)} s) must be longer than settings.backup.interval (${local.backup_interval} s), otherwise the alarm no-fresh-backup fires before each backup. Two intervals and two hours allow for one failed backup."
  }
}

variable "dashboard" {
  description = "Whether to create a CloudWatch dashboard of the ensemble. It has the group's name."
  type        = bool
  default     = false
}

variable "prometheus" {
  description = "Lets Prometheus read the metrics of ZooKeeper and zkboot, at this `port` of each member, path /metrics. `security_groups`, each under a name of your choice, and `cidrs` say from where. With `security_group_ids`, open the port in your own groups. null closes the port."
  type = object({
    port            = optional(number, 7000)
    security_groups = optional(map(string), {})
    cidrs           = optional(list(string), [])
  })
  default = null

  validation {
    condition     = var.prometheus == null ? true : var.prometheus.port >= 1 && var.prometheus.port <= 65534 && floor(var.prometheus.port) == var.prometheus.port
    error_message = "prometheus.port must be a whole number from 1 to 65534: the port after it is used too, within each instance."
  }

  validation {
    condition     = var.prometheus == null ? true : length(setintersection([var.prometheus.port, var.prometheus.port + 1], values(local.member_ports))) == 0
    error_message = "prometheus.port and the port after it must not be ZooKeeper's own (${join(", ", values(local.member_ports))}): choose another."
  }

  validation {
    condition     = var.prometheus == null ? true : length(setintersection(["metricsProvider.className", "metricsProvider.httpHost", "metricsProvider.httpPort"], keys(local.extra))) == 0
    error_message = "prometheus: zkboot then writes metricsProvider.className, httpHost and httpPort itself: remove them from settings.zookeeper.extra."
  }
}

variable "advice" {
  description = "Whether the plan warns if the ensemble has no lasting name, no alarm that reaches somebody, no way to answer a halt, or no pinned image. Turn it off for a test ensemble."
  type        = bool
  default     = true
}

variable "tags" {
  description = "Tags for everything that this module creates or launches, in addition to the provider's `default_tags`. If a key has a space or a slash, instances do not show their tags in the instance metadata."
  type        = map(string)
  default     = {}

  validation {
    condition     = alltrue([for key in keys(var.tags) : can(regex("^[\\pL\\pZ\\pN_.:/=+@,-]{1,128}$", key))])
    error_message = "tags: a key has 1 to 128 letters, digits, spaces and + - = . , _ : / @."
  }

  validation {
    condition     = !anytrue([for key in keys(var.tags) : startswith(lower(key), "aws:")])
    error_message = "tags: AWS reserves keys that begin with aws: rename ${join(", ", [for key in keys(var.tags) : key if startswith(lower(key), "aws:")])}."
  }

  validation {
    condition     = !anytrue([for key in keys(var.tags) : contains(["Name", "zkboot:cluster"], key)])
    error_message = "tags: this module sets Name and zkboot:cluster itself: leave them out."
  }
}
