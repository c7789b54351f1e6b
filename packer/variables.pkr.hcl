# The variables that an operator may set. The pinned values (versions, hashes, keys, the source's owner) are in versions.pkr.hcl.

variable "region" {
  description = "The region to build in. The default is the one that AWS's tools and Terraform use here: AWS_REGION, or that of `aws configure`."
  type        = string
  default     = env("AWS_REGION") != "" ? env("AWS_REGION") : env("AWS_DEFAULT_REGION")

  validation {
    condition     = can(regex("^[a-z]{2,4}(-[a-z]+)+-[0-9]+$", var.region))
    error_message = "The region must be a region's name, such as \"eu-central-1\": set AWS_REGION, or one in `aws configure`."
  }
}

variable "architecture" {
  description = "x86_64 or arm64."
  type        = string
  default     = "x86_64"

  validation {
    condition     = contains(["x86_64", "arm64"], var.architecture)
    error_message = "The architecture must be \"x86_64\" or \"arm64\"."
  }
}

variable "instance_type" {
  description = "The builder's instance type; \"\" is t3.small, or t4g.small for arm64."
  type        = string
  default     = ""

  validation {
    condition     = can(regex("^([a-z0-9-]+\\.[a-z0-9-]+)?$", var.instance_type))
    error_message = "The instance_type must be \"\" or a type such as \"t3.small\"."
  }
}

variable "distribution" {
  description = "debian (Debian 13), debian-12, ubuntu (Ubuntu 24.04 LTS) or amazon (Amazon Linux 2023). A source_ami must be of this distribution too."
  type        = string
  default     = "debian"

  validation {
    condition     = contains(["debian", "debian-12", "ubuntu", "amazon"], var.distribution)
    error_message = "The distribution must be \"debian\", \"debian-12\", \"ubuntu\" or \"amazon\"."
  }
}

variable "source_ami" {
  description = "The image to build from, also one that another account shares; \"\" is the newest of source_owner."
  type        = string
  default     = ""

  validation {
    condition     = can(regex("^(ami-[0-9a-f]{8,17})?$", var.source_ami))
    error_message = "The source_ami must be \"\" or an image's id, such as \"ami-0123456789abcdef0\"."
  }
}

variable "source_name" {
  description = "The name pattern of source_owner's images, of which the newest is used; \"\" is the distribution of this architecture."
  type        = string
  default     = ""
}

variable "ssh_username" {
  description = "The source image's login user, who may use sudo without a password; \"\" is the distribution's: admin, ubuntu or ec2-user."
  type        = string
  default     = ""

  validation {
    condition     = can(regex("^([A-Za-z_][A-Za-z0-9_.-]{0,31})?$", var.ssh_username))
    error_message = "The ssh_username must be \"\" or a user's name, such as \"admin\"."
  }
}

variable "ssh_key_type" {
  description = "The type of Packer's temporary SSH key: ed25519, or rsa for a source image that refuses it, as in FIPS mode."
  type        = string
  default     = "ed25519"

  validation {
    condition     = contains(["ed25519", "rsa"], var.ssh_key_type)
    error_message = "The ssh_key_type must be \"ed25519\" or \"rsa\"."
  }
}

variable "root_device" {
  description = "The source image's RootDeviceName; \"\" is the distribution's: /dev/xvda, or /dev/sda1 for Ubuntu."
  type        = string
  default     = ""

  validation {
    condition     = can(regex("^(/dev/[a-z0-9]+)?$", var.root_device))
    error_message = "The root_device must be \"\" or a name such as \"/dev/sda1\"."
  }
}

variable "keep_time_service" {
  description = "Keep the source image's time service and its servers, which the instances must then reach. Otherwise chrony uses AWS's time service."
  type        = bool
  default     = false
}

variable "check_firewall" {
  description = "End the build if rules of nftables or iptables keep members from reaching each other at ZooKeeper's default ports."
  type        = bool
  default     = true
}

variable "root_gib" {
  description = "The size of the root volume in GiB. It also holds ZooKeeper's data if the stack has no data volume."
  type        = number
  default     = 8

  validation {
    condition     = var.root_gib >= 4 && var.root_gib <= 16384 && floor(var.root_gib) == var.root_gib
    error_message = "The root_gib must be a whole number from 4 to 16384."
  }
}

variable "kms_key_id" {
  description = "The key that encrypts the image and the builder's volume (id, ARN or alias); \"\" is the account's default key for EBS. A key of your own must let the service-linked role of Auto Scaling use it, or no instance is launched from the image."
  type        = string
  default     = ""

  validation {
    condition     = can(regex("^(arn:[a-z-]+:kms:[a-z0-9-]+:[0-9]{12}:(key|alias)/.+|alias/.+|(mrk-)?[0-9a-f-]{32,36})?$", var.kms_key_id))
    error_message = "The kms_key_id must be \"\", a key's id or ARN, or \"alias/...\"."
  }
}

variable "subnet_id" {
  description = "The builder's subnet; \"\" is one of the default VPC."
  type        = string
  default     = ""

  validation {
    condition     = can(regex("^(subnet-[0-9a-f]{8,17})?$", var.subnet_id))
    error_message = "The subnet_id must be \"\" or a subnet's id, such as \"subnet-0123456789abcdef0\"."
  }
}

variable "security_group_ids" {
  description = "The builder's security groups, which must let Packer's connection in. Without any, Packer makes a group for the time of the build."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for id in var.security_group_ids : can(regex("^sg-[0-9a-f]{8,17}$", id))])
    error_message = "The security_group_ids must be ids such as \"sg-0123456789abcdef0\"."
  }
}

variable "connection" {
  description = "How Packer reaches the builder: public_ip or private_ip (SSH), or session_manager (SSH through it; needs instance_profile and Session Manager's plugin here)."
  type        = string
  default     = "public_ip"

  validation {
    condition     = contains(["public_ip", "private_ip", "session_manager"], var.connection)
    error_message = "The connection must be \"public_ip\", \"private_ip\" or \"session_manager\"."
  }
}

variable "instance_profile" {
  description = "The builder's instance profile; \"\" is none. With connection = session_manager it needs AmazonSSMManagedInstanceCore."
  type        = string
  default     = ""
}

variable "session_manager" {
  description = "Put AWS's agent of Session Manager into the image: the stack's `session_manager` needs it. A source image's own agent always stays."
  type        = bool
  default     = false
}

variable "users" {
  description = "Other accounts that may launch the image. kms_key_id must then name a key of your own that those accounts may use."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for user in var.users : can(regex("^[0-9]{12}$", user))])
    error_message = "The users must be account ids of 12 digits."
  }
}

variable "organizations" {
  description = "ARNs of organizations or organizational units whose accounts may launch the image. kms_key_id is needed as for `users`."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for arn in var.organizations : can(regex("^arn:[a-z-]+:organizations::[0-9]{12}:(organization/o-[a-z0-9]+|ou/o-[a-z0-9]+/ou-[a-z0-9-]+)$", arn))])
    error_message = "The organizations must be ARNs such as \"arn:aws:organizations::123456789012:organization/o-a1b2c3d4e5\"."
  }
}

variable "copy_regions" {
  description = "Regions that the image is copied to."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for region in var.copy_regions : can(regex("^[a-z]{2,4}(-[a-z]+)+-[0-9]+$", region))])
    error_message = "The copy_regions must be names of regions, such as \"eu-central-1\"."
  }
}

variable "copy_kms_key_ids" {
  description = "The key for each of copy_regions, by the region's name; a region without one uses its account's default key."
  type        = map(string)
  default     = {}
}

variable "deprecate_days" {
  description = "After how many days EC2 shows the image as deprecated; 0 is never. Running groups are not affected."
  type        = number
  default     = 90

  validation {
    condition     = var.deprecate_days >= 0 && var.deprecate_days <= 3650 && floor(var.deprecate_days) == var.deprecate_days
    error_message = "The deprecate_days must be a whole number from 0 to 3650."
  }
}

variable "tags" {
  description = "More tags for the image and its snapshots, and for what the build makes for itself."
  type        = map(string)
  default     = {}
}

variable "name_prefix" {
  description = "What the image's name begins with. Unless you name an image, Terraform takes the newest whose name begins with \"zkboot-\"."
  type        = string
  default     = "zkboot"

  validation {
    condition     = can(regex("^[a-z0-9][a-z0-9-]{0,39}$", var.name_prefix))
    error_message = "The name_prefix must be 1 to 40 of a-z, 0-9 and -."
  }
}

variable "revision" {
  description = "The git revision that the image is built from; `make ami` gives it."
  type        = string
  default     = "unknown"

  validation {
    condition     = can(regex("^[0-9A-Za-z._+-]{1,80}$", var.revision))
    error_message = "The revision must be 1 to 80 of letters, digits and . _ + -."
  }
}

variable "manifest" {
  description = "The file that gets the image's id; \"\" is build/ami.json. The bill of materials is written beside it. The lab and `make aws-check` name files of their own."
  type        = string
  default     = ""
}

variable "check" {
  description = "Only for `make aws-check`: the value of the tag zkboot:check. `make aws-clean` removes everything with this tag."
  type        = string
  default     = ""
}

variable "zookeeper_tarball" {
  description = "ZooKeeper's distribution: a file here, or a URL; \"\" is Apache's own. Another tarball needs its zookeeper_sha512 too."
  type        = string
  default     = ""

  validation {
    condition     = can(regex("^(https?://.+\\.tar\\.gz|[^:]+\\.tar\\.gz)?$", var.zookeeper_tarball))
    error_message = "The zookeeper_tarball must be \"\", a path or a URL that ends in .tar.gz."
  }
}

variable "zookeeper_signature" {
  description = "The tarball's signature by zookeeper_key: a file here or a URL; \"\" is the .asc beside the tarball; with \"none\", only the SHA-512 is checked."
  type        = string
  default     = ""

  validation {
    condition     = can(regex("^(|none|.+\\.asc)$", var.zookeeper_signature))
    error_message = "The zookeeper_signature must be \"\", \"none\", or a path or URL that ends in .asc."
  }
}

variable "zookeeper_keys" {
  description = "Where to find zookeeper_key: a file here or a URL with public keys. Only the pinned key counts; other keys in it are ignored."
  type        = string
  default     = "https://downloads.apache.org/zookeeper/KEYS"
}

variable "scripts" {
  description = "A folder of yours. Its *.sh files run in the builder as root, in the order of their names, after everything else is installed: for agents, certificates, hardening. They find the folder's other files beside them."
  type        = string
  default     = ""

  validation {
    condition     = var.scripts == "" || length(try(fileset(abspath(var.scripts), "*.sh"), [])) > 0
    error_message = "The scripts must be \"\" or a folder with at least one file *.sh."
  }
}

variable "scripts_before" {
  description = "A folder like `scripts`, whose *.sh files run first, before anything is downloaded: for a package mirror, a CA or a firewall rule."
  type        = string
  default     = ""

  validation {
    condition     = var.scripts_before == "" || length(try(fileset(abspath(var.scripts_before), "*.sh"), [])) > 0
    error_message = "The scripts_before must be \"\" or a folder with at least one file *.sh."
  }
}

variable "http_proxy" {
  description = "A proxy for every download of the builder, also in your scripts, http://host:port; \"\" is none. It does not stay in the image. If it has a password, set PKR_VAR_http_proxy instead of writing it into a command."
  type        = string
  default     = ""
  sensitive   = true

  validation {
    condition     = can(regex("^(http://[^/ ]+:[0-9]+/?)?$", var.http_proxy))
    error_message = "The http_proxy must be \"\" or http://host:port."
  }
}

variable "endpoint" {
  description = "Another address for EC2's API, such as a VPC endpoint's or an emulator's; \"\" is AWS's own."
  type        = string
  default     = ""

  validation {
    condition     = can(regex("^(https?://.+)?$", var.endpoint))
    error_message = "The endpoint must be \"\", http://... or https://..."
  }
}

variable "skip_region_validation" {
  description = "Do not check the region's name. Use this if EC2 cannot list its regions."
  type        = bool
  default     = false
}
