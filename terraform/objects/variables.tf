# The module's arguments that are objects: their types, defaults and validations.
#
# Terraform drops a key that an object's type lacks, without a word. So the module takes these arguments as `any`, refuses unknown keys
# (../objects.tf), and passes them here, where Terraform converts them. It reads them as `module.objects.NAME`, never as `var.NAME`.
# After a change, `make docs` writes ../objects.tf and outputs.tf. A new object also needs its line in ../main.tf.

variable "clients" {
  description = "Who may connect to ZooKeeper's client port, in addition to the members. `security_groups` maps names of your choice to the ids of security groups. `cidrs` lists IPv4 or IPv6 ranges."
  type = object({
    security_groups = optional(map(string), {})
    cidrs           = optional(list(string), [])
  })
  default  = {}
  nullable = false

  validation {
    condition     = alltrue([for cidr in var.clients.cidrs : can(cidrhost(cidr, 0))])
    error_message = "clients.cidrs must contain ranges such as \"10.0.0.0/16\" or \"fd00::/8\": correct ${join(", ", [for cidr in var.clients.cidrs : cidr if !can(cidrhost(cidr, 0))])}."
  }

  validation {
    condition     = alltrue([for id in var.clients.security_groups : id != ""])
    error_message = "clients.security_groups contains an empty string: give the id of a security group, or remove that entry."
  }
}

variable "dns" {
  description = "A stable DNS name for clients, such as zk.orders.internal. It resolves to all members that serve. The numbered names, zk-1.orders.internal and so on, resolve to one member each. The leader writes these DNS records, so the instances must reach Route 53. Give the `zone_id` of your hosted zone, or set `create_zone`. The module then creates the private zone orders.internal, which hides all other names of that domain in the VPC. The VPC needs DNS support and DNS hostnames. Never give a test cluster production's name and zone, because it can take over the records. null creates no name."
  type = object({
    name        = string
    zone_id     = optional(string)
    create_zone = optional(bool, false) # not derived from zone_id, which may be unknown in the plan
  })
  default = null

  validation {
    condition     = var.dns == null ? true : can(regex(local.dns_name.pattern, var.dns.name)) && length(split(".", var.dns.name)) > (var.dns.create_zone ? 2 : 1) && !can(regex(local.dns_name.never, var.dns.name))
    error_message = "dns.name must be a domain name in small letters without a dot at its end, such as zk.orders.internal. With create_zone it needs three labels or more."
  }

  validation {
    condition     = var.dns == null ? true : var.dns.create_zone ? var.dns.zone_id == null : can(regex("^Z[A-Z0-9]+$", var.dns.zone_id))
    error_message = "dns: either give a hosted zone's zone_id, such as Z0123456789ABCDEFGHIJ, or set create_zone = true."
  }
}

variable "http_proxy" {
  description = "An HTTP proxy through which the instances reach AWS. Give its `url` (http://host:port, without a password), and in `cidrs` the address ranges in which it runs. The instances then use only this proxy, and `egress_cidrs` has no effect. docs/company.md lists what the proxy must allow."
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

variable "vpc_endpoints" {
  description = "Creates VPC endpoints, for subnets without internet access. S3 gets a gateway endpoint in `route_table_ids`. EC2, Auto Scaling, SSM and CloudWatch Logs get interface endpoints. All machines in the VPC then reach these four services through the interface endpoints, which admit only the members and `cidrs`. So if other machines use these services, add the VPC's range to `cidrs`. `route53` adds the endpoint that `dns` needs. It is on by default only if `dns` has `create_zone`, so set it if you give a `zone_id`. That endpoint does not exist in China and GovCloud, and perhaps not in Seoul's zones apne2-az2 and apne2-az4. Leave this argument out if the VPC already has these endpoints."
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

variable "observers" {
  description = "Additional members that serve clients without a vote, in a second Auto Scaling group. Use them for clients that are far from the voters, or for very many readers. `size` is their number, and each apply sets it again. Their `subnet_ids` can be in any zones of the same VPC. `subnet_ids` and `instance_type` default to those of the voters. With `spot`, all observers run on spot instances. An observer votes only if the quorum is lost for good and that observer has the newest data, and then only until new voters serve. null creates no observers."
  type = object({
    size          = number
    subnet_ids    = optional(list(string))
    instance_type = optional(string)
    spot          = optional(bool, false)
  })
  default = null

  validation {
    condition     = var.observers == null ? true : var.observers.size >= 0 && floor(var.observers.size) == var.observers.size && var.observers.size <= var.most_observers
    error_message = "observers.size is ${try(var.observers.size, 0)}: it must be a whole number from 0 to ${var.most_observers}, because ZooKeeper has 255 server ids, of which the voters' group may need ${var.max_size} (max_size)."
  }

  validation {
    condition     = try(length(var.observers.subnet_ids) > 0 && length(distinct(var.observers.subnet_ids)) == length(var.observers.subnet_ids), true)
    error_message = "observers.subnet_ids must name at least one subnet, and none of them twice. Leave it out to take those of the voters."
  }
}

variable "ami" {
  description = "The image. Give one of: its `id`, the `manifest` that `make ami` writes (build/ami.json), or the name or ARN of an SSM `parameter` that holds the id. Otherwise the module takes the newest image that matches `name` (`*` and `?` are wildcards). The image must belong to one of the `owners`. For an image of another account, name that account there."
  type = object({
    id        = optional(string)
    manifest  = optional(string)
    parameter = optional(string)
    name      = optional(string, "zkboot-*")
    owners    = optional(list(string), ["self"])
  })
  default  = {}
  nullable = false

  validation {
    condition     = var.ami.id == null ? true : can(regex("^ami-[0-9a-f]{8,17}$", var.ami.id))
    error_message = "ami.id must be an image's id such as \"ami-0123456789abcdef0\"."
  }

  validation {
    condition     = length([for way in [var.ami.id, var.ami.manifest, var.ami.parameter] : way if way != null]) <= 1
    error_message = "ami.id, ami.manifest and ami.parameter each name the image: give only one of them."
  }

  validation {
    condition     = var.ami.parameter == null ? true : can(regex("^(arn:[a-z-]+:ssm:[a-z0-9-]+:[0-9]{12}:parameter/)?[\\w./-]+(:[\\w.-]+)?$", var.ami.parameter))
    error_message = "ami.parameter must be an SSM parameter's name, such as \"/zkboot-image/x86_64\", or its ARN. A version or a label may follow after a colon."
  }

  validation {
    condition     = var.ami.manifest == null ? true : fileexists(var.ami.manifest)
    error_message = "ami.manifest: the file ${coalesce(var.ami.manifest, "-")} does not exist: run `make ami`, which writes build/ami.json, or correct the path."
  }
}

variable "root_volume" {
  description = "The root volume (gp3), with its size in GiB. Without `data_volume`, it also holds ZooKeeper's data."
  type = object({
    size = optional(number, 20)
  })
  default  = {}
  nullable = false

  validation {
    condition     = var.root_volume.size >= 8 && var.root_volume.size <= 65536
    error_message = "root_volume.size is in GiB, 8 to 65536: the system and its logs need 8."
  }
}

variable "data_volume" {
  description = "A separate volume (gp3) for ZooKeeper's data. Its size is in GiB, and its throughput is in MiB/s. null creates no such volume. The volume is deleted with its instance, and the new instance syncs from the leader."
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
  description = "A second separate volume, for ZooKeeper's transaction log alone, so that writes do not wait for snapshots. Its type is gp3 or io2. Its size is in GiB, and its throughput (only for gp3) is in MiB/s. With null, the transaction log is on the same volume as the data. The volume is deleted with its instance, as `data_volume` is."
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

variable "instance_refresh" {
  description = "The rolling replacement that follows a change of the image, the instance type or a setting. Auto Scaling replaces one instance after the other, and terminates each only when its successor serves. It waits for `checkpoint_delay` seconds at each of `checkpoint_percentages`. If the last percentage is below 100, the remaining instances are not replaced. With null, no instance is replaced, and the change applies only to new instances."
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

variable "bucket" {
  description = "The bucket for the cluster record, the instances' reports and the backups. The module creates it. To use your own bucket, which must be versioned, give its `name` and `create = false`. `terraform destroy` deletes a bucket with objects only if you set `force_destroy`. A deleted or overwritten backup can be brought back for `undo_days` days."
  type = object({
    name          = optional(string)
    create        = optional(bool, true)
    force_destroy = optional(bool, false)
    undo_days     = optional(number, 90)
  })
  default  = {}
  nullable = false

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

variable "role" {
  description = "The IAM role of the instances. The module creates it with this `permissions_boundary`. The role and its instance profile get this `path`, which cannot be changed later. To use your own role, give its `name`, and attach the policies of the output `node_policies` to it. The name must be known when Terraform plans, so it cannot come from a `name_prefix`."
  type = object({
    name                 = optional(string)
    permissions_boundary = optional(string)
    path                 = optional(string, "/")
  })
  default  = {}
  nullable = false

  validation {
    condition     = var.role.name != ""
    error_message = "role.name is empty: give the name of your own role, or leave role.name out, so that this module creates the role."
  }

  validation {
    condition     = var.role.name == null || var.role.permissions_boundary == null
    error_message = "role.permissions_boundary applies only to a role that this module creates: set it on your own role ${coalesce(var.role.name, "-")} yourself."
  }

  validation {
    condition     = can(regex("^/([!-~]{1,510}/)?$", var.role.path))
    error_message = "role.path must begin and end with a slash, and have no spaces, such as \"/teams/storage/\"."
  }
}

variable "alarms" {
  description = "The CloudWatch alarms. They notify the SNS topics in `topic_arns` and the addresses in `emails`. Each address must confirm AWS's first mail. An alarm fires if the last verified backup is older than `backup_age` seconds, if a disk is fuller than `disk_percent`, or if a member's image is older than `image_days`. null creates no alarms."
  type = object({
    emails       = optional(list(string), [])
    topic_arns   = optional(list(string), [])
    backup_age   = optional(number, 180000)
    disk_percent = optional(number, 80)
    image_days   = optional(number, 90)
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
    condition     = var.alarms == null ? true : var.alarms.image_days >= 1
    error_message = "alarms.image_days is in days, at least 1."
  }

  validation {
    condition     = var.alarms == null ? true : var.alarms.backup_age >= 60
    error_message = "alarms.backup_age is in seconds, at least 60: 180000 is two days and two hours."
  }

  validation {
    condition     = var.alarms == null ? true : var.alarms.backup_age > var.backup_interval
    error_message = "alarms.backup_age (${try(var.alarms.backup_age, 0)} s) must be longer than settings.backup.interval (${var.backup_interval} s), otherwise the alarm no-fresh-backup fires before each backup. Two intervals and two hours allow for one failed backup."
  }

  validation {
    condition     = var.alarms == null ? true : alltrue([for arn in var.alarms.topic_arns : arn != ""])
    error_message = "alarms.topic_arns contains an empty string: give the ARN of a topic, or remove that entry."
  }
}

variable "prometheus" {
  description = "Lets Prometheus read the metrics of ZooKeeper and zkboot, at this `port` of each member and the path /metrics. `security_groups` and `cidrs` say who may connect, as in `clients`. If you set `security_group_ids`, open the port in your own groups. null closes the port."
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
    condition     = var.prometheus == null ? true : length(setintersection([var.prometheus.port, var.prometheus.port + 1], values(var.member_ports))) == 0
    error_message = "prometheus.port and the port after it must not be ZooKeeper's own (${join(", ", values(var.member_ports))}): choose another."
  }

  validation {
    condition     = var.prometheus == null ? true : length(setintersection(["metricsProvider.className", "metricsProvider.httpHost", "metricsProvider.httpPort"], var.properties)) == 0
    error_message = "prometheus: zkboot then writes metricsProvider.className, httpHost and httpPort itself: remove them from settings.zookeeper.extra."
  }

  validation {
    condition     = var.prometheus == null ? true : alltrue([for id in var.prometheus.security_groups : id != ""])
    error_message = "prometheus.security_groups contains an empty string: give the id of a security group, or remove that entry."
  }
}
