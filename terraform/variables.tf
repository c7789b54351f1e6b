# The arguments that are objects are in objects/variables.tf. With `nullable = false`, a null means the default.

variable "cluster" {
  description = "The ensemble's name, which is part of its resources' names. It cannot be changed later."
  type        = string
  nullable    = false

  validation {
    condition     = can(regex("^[a-z0-9-]{1,40}$", var.cluster))
    error_message = "cluster is \"${var.cluster}\" (${length(var.cluster)} characters): use 1 to 40 characters of a-z, 0-9 and -, because the names of the bucket, the role and the log group contain it."
  }
}

# Network

variable "subnet_ids" {
  description = "The subnets of the instances: one in each of three availability zones, all in one VPC. The instances must reach S3, EC2, Auto Scaling, SSM and CloudWatch Logs from there, through a NAT gateway, `vpc_endpoints` or an `http_proxy`."
  type        = list(string)
  nullable    = false

  validation {
    condition     = length(var.subnet_ids) > 0 && length(distinct(var.subnet_ids)) == length(var.subnet_ids)
    error_message = "subnet_ids must name at least one subnet, and none of them twice."
  }
}

variable "min_zones" {
  description = "How many availability zones the subnets must span. With fewer than three, the loss of one zone can take a majority of the voters."
  type        = number
  default     = 3
  nullable    = false

  validation {
    condition     = var.min_zones >= 1 && floor(var.min_zones) == var.min_zones
    error_message = "min_zones must be a whole number from 1: 3 keeps a quorum when a zone is lost."
  }
}

variable "load_balancer" {
  description = "Whether to create an internal Network Load Balancer. It gives clients one stable name with fixed IP addresses. It admits the same clients as the members do."
  type        = bool
  default     = false
  nullable    = false
}

variable "load_balancer_addresses" {
  description = "The IP addresses of the load balancer, if you want to choose them. For each zone, give a free address of that zone's first subnet in `subnet_ids`, such as { eu-west-1a = \"10.0.0.10\", … }. The members' certificates include these addresses. You can add a zone later. Any other change replaces the load balancer, which then has a new name."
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

variable "security_group_ids" {
  description = "Your own security groups for the instances, instead of the one that this module creates. `clients`, `egress_cidrs`, `dns_cidrs` and `http_proxy.cidrs` then have no effect. Your groups must let the members reach each other on the client, quorum and election ports, and AWS on port 443. Before you change the groups of a running ensemble, let the old and the new groups reach each other: otherwise the new members cannot reach the old ones."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition     = alltrue([for id in var.security_group_ids : id != ""])
    error_message = "security_group_ids contains an empty string: give the ids of your groups, or leave the argument out."
  }
}

variable "egress_cidrs" {
  description = "The address ranges to which the instances may open HTTPS connections. They must include AWS's APIs. If you reach all APIs through VPC endpoints, give the VPC's range, and S3's public ranges for the gateway endpoint."
  type        = list(string)
  default     = ["0.0.0.0/0"]
  nullable    = false

  validation {
    condition     = alltrue([for cidr in var.egress_cidrs : can(cidrhost(cidr, 0))])
    error_message = "egress_cidrs must contain ranges such as \"10.0.0.0/16\" or \"fd00::/8\": correct ${join(", ", [for cidr in var.egress_cidrs : cidr if !can(cidrhost(cidr, 0))])}."
  }
}

variable "dns_cidrs" {
  description = "The address ranges of your own DNS servers, if the VPC's DHCP options name any. The instances may then reach them on port 53. AWS's own resolver needs no rule."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition     = alltrue([for cidr in var.dns_cidrs : can(cidrhost(cidr, 0))])
    error_message = "dns_cidrs must contain ranges such as \"10.0.0.2/32\" or \"fd00::2/128\": correct ${join(", ", [for cidr in var.dns_cidrs : cidr if !can(cidrhost(cidr, 0))])}."
  }
}

# Size

variable "initial_size" {
  description = "How many instances a new group starts with. Later applies do not change the size of the group, unless `desired_capacity` is set."
  type        = number
  default     = 3
  nullable    = false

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
  nullable    = false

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
  description = "The largest size that the group can be scaled to."
  type        = number
  default     = 9
  nullable    = false

  validation {
    condition     = var.max_size >= var.initial_size && floor(var.max_size) == var.max_size
    error_message = "max_size (${var.max_size}) is below initial_size (${var.initial_size}): raise it, or lower initial_size."
  }
}

variable "adopting" {
  description = "Set this while you adopt a running ensemble (docs/adoption.md). A new group then starts empty, no apply changes its size or starts an instance refresh, and the group's process Terminate is suspended. The suspension should keep AWS from terminating your machines, but that is untested in AWS. Remove this argument when all members are adopted."
  type        = bool
  default     = false
  nullable    = false

  validation {
    condition     = !var.adopting || (var.desired_capacity == null && module.objects.observers == null)
    error_message = "adopting: desired_capacity and observers would launch or terminate instances: leave them out until all members are adopted."
  }
}

variable "recovering_state" {
  description = "Set this while you import a running cluster into a new Terraform state (docs/lost-terraform-state.md). Without it, the module refuses a state that does not know the cluster's existing Auto Scaling group."
  type        = bool
  default     = false
  nullable    = false
}

# Instances

variable "instance_type" {
  description = "The EC2 instance type. The image must have the same CPU architecture."
  type        = string
  default     = "m7i.large"
  nullable    = false

  validation {
    condition     = var.instance_type != ""
    error_message = "instance_type is empty: give a type such as \"m7i.large\", or leave the argument out."
  }
}

variable "key_name" {
  description = "An EC2 key pair for SSH as the image's login user (`admin` on Debian). null or an empty string installs no key. Port 22 is closed: to open it, add a rule to the groups in the output `security_group_ids`."
  type        = string
  default     = null
}

variable "session_manager" {
  description = "Whether AWS Systems Manager may reach the instances. You need it for `zkboot COMMAND --cluster` commands that run on a member, and for a shell. The image must have the SSM agent: set `session_manager = true` in image.pkrvars.hcl too."
  type        = bool
  default     = false
  nullable    = false
}

variable "spot" {
  description = "Whether some members run on spot instances, which cost much less, but which AWS can end at any moment. The module limits their number, so that a quorum remains without them at any size up to `max_size`. Five instances with `max_size = 6` have one spot instance. Seven instances with `max_size = 8` and the setting `ensemble.max_voters = 7` have two. The plan fails if no instance could be a spot instance, as in a group of three, or of five with the default `max_size`."
  type        = bool
  default     = false
  nullable    = false
}

variable "spread" {
  description = "Whether a placement group keeps the instances of a zone on different hardware. Each zone can then run at most seven instances."
  type        = bool
  default     = false
  nullable    = false
}

variable "settings" {
  description = "The settings of zkboot, by section and key, for example { zookeeper = { snap_count = 50000, extra = { globalOutstandingLimit = 2000 } } }. docs/settings.md lists them. The module refuses the settings that it sets itself. Put no password here, because every user of an instance can read the settings."
  type        = any
  default     = {}
  nullable    = false

  validation {
    condition = alltrue([
      for name in flatten([for section, values in var.settings : [for key in try(keys(values), []) : "${section}.${key}"]]) :
      contains(keys(local.known_settings), name)
    ]) && alltrue([for section, values in var.settings : can(keys(values)) || (contains(local.sections, section) && values == null)])
    error_message = "settings: zkboot does not know ${join(", ", concat(
      [for section, values in var.settings : section if !can(keys(values)) && !(contains(local.sections, section) && values == null)],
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
      ] if can(keys(values))
    ]))
    error_message = "settings: ${join(", ", flatten([
      for section, values in var.settings : [
        for key in try(keys(values), []) : "${section}.${key} must be of type ${local.known_settings["${section}.${key}"].type}"
        if contains(keys(local.known_settings), "${section}.${key}") && values[key] != null &&
        !can(regex(local.json_forms[local.known_settings["${section}.${key}"].type], jsonencode(values[key])))
      ] if can(keys(values))
    ]))}."
  }

  validation {
    condition     = can(regex("^backups/[A-Za-z0-9._/-]+/$", coalesce(try(var.settings.backup.prefix, null), "backups/orders/")))
    error_message = "settings.backup.prefix is \"${try(var.settings.backup.prefix, "")}\": it must begin with backups/, contain only letters, digits and . _ / -, and end with a slash, such as backups/orders/. The bucket's lifecycle rules apply only to backups/, and the node's policy would read * and ? as wildcards."
  }
}

# How the group launches, terminates and replaces instances

variable "launch_timeout" {
  description = "How many seconds a new instance may take to begin serving. After this time, Auto Scaling terminates and replaces it."
  type        = number
  default     = 3600
  nullable    = false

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
  description = "How many seconds Auto Scaling waits for a terminating instance that does not respond. A hung server stays in the ensemble for this time. An instance that responds, but cannot leave the ensemble yet, extends the wait. AWS limits the whole wait to 100 times this value or to 48 hours, whichever is shorter."
  type        = number
  default     = 900
  nullable    = false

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

# Storage, identity, logs

variable "bucket_owners" {
  description = "The account that must own each bucket, such as { orders-copies = \"222222222222\" }. The instances cannot use a bucket of that name if another account owns it. List each bucket that this module does not create."
  type        = map(string)
  default     = {}
  nullable    = false

  validation {
    condition     = alltrue([for bucket, owner in var.bucket_owners : can(regex("^[a-z0-9.-]{3,63} [0-9]{12}$", "${bucket} ${owner}"))])
    error_message = "bucket_owners must be like { orders-copies = \"222222222222\" }: a bucket's name, and an account of 12 digits in quotes."
  }
}

variable "read_backups" {
  description = "Other backup locations that a restore may read with `--from`, such as `[\"s3://BUCKET/backups/orders/\"]`. The instances may read the backups, their transaction logs and their older versions, but may write nothing there."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition     = alltrue([for url in var.read_backups : can(regex("^s3://[a-z0-9.-]{3,63}/[\\w.=-][\\w./=-]*[/._-]$", url))])
    error_message = "read_backups must be like [\"s3://BUCKET/backups/orders/\"], with the slash at the end, and without wildcards."
  }
}

variable "kms_key_arn" {
  description = "Your own KMS key for the volumes, the bucket and the log group. The key's policy must let the account's IAM policies grant its use, as the default key policy does. It must also allow CloudWatch Logs. Auto Scaling's service-linked role needs a grant or a statement in the policy, or no instance launches. With null, the root volume uses the image's key, and the rest uses AWS's keys or the account's default key for EBS. Such a default key must allow Auto Scaling too."
  type        = string
  default     = null

  validation {
    condition     = var.kms_key_arn == null ? true : can(regex("^arn:[a-z-]+:kms:[a-z0-9-]+:[0-9]{12}:key/", var.kms_key_arn))
    error_message = "kms_key_arn must be a key's ARN (arn:aws:kms:REGION:ACCOUNT:key/ID), not an alias, because the node's policy contains the ARN."
  }
}

variable "log_retention_days" {
  description = "For how many days the log group keeps the instances' logs. 0 keeps them forever."
  type        = number
  default     = 365
  nullable    = false

  validation {
    condition     = contains([0, 1, 3, 5, 7, 14, 30, 60, 90, 120, 150, 180, 365, 400, 545, 731, 1096, 1827, 2192, 2557, 2922, 3288, 3653], var.log_retention_days)
    error_message = "log_retention_days must be a value that CloudWatch Logs accepts: 0 (forever), 1, 3, 5, 7, 14, 30, 60, 90, 120, 150, 180, 365, 400, 545, 731, 1096, 1827, 2192, 2557, 2922, 3288 or 3653."
  }
}

variable "dashboard" {
  description = "Whether to create a CloudWatch dashboard of the ensemble. Its name is the group's name with the region, such as `zkboot-orders-eu-west-1`. An existing dashboard keeps its name."
  type        = bool
  default     = false
  nullable    = false
}

variable "advice" {
  description = "Whether the plan warns if something is missing that production needs, such as a stable name for clients, a receiver of alarms or a pinned image. Turn it off for a test ensemble."
  type        = bool
  default     = true
  nullable    = false
}

variable "preflight" {
  description = "Whether the plan checks the account. It warns of too few vCPUs, of a VPC whose DNS attributes are off, and of a customer managed default key for EBS. If AWS refuses a look-up, that is only a warning too. Turn it off after the first apply, because Terraform lists these look-ups as pending in every plan."
  type        = bool
  default     = false
  nullable    = false
}

variable "tags" {
  description = "Tags for everything that this module creates or launches, in addition to the provider's `default_tags`. If a key has a space or a slash, instances do not show their tags in the instance metadata."
  type        = map(string)
  default     = {}
  nullable    = false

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
