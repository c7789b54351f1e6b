# The image, the settings in the user data, and the launch template.

data "aws_ec2_instance_type" "this" {
  instance_type = var.instance_type
}

data "aws_ssm_parameter" "image" {
  count = module.objects.ami.parameter == null ? 0 : 1

  name            = module.objects.ami.parameter
  with_decryption = false # a wrong name must not bring a secret into the state

  lifecycle {
    postcondition {
      condition     = can(regex("^ami-[0-9a-f]{8,17}$", self.insecure_value))
      error_message = "ami.parameter: ${self.name} must be a parameter of the type String with an image's id, such as ami-0123456789abcdef0."
    }
  }
}

locals {
  # A build for several regions or architectures names several images: "eu-west-1:ami-1,us-east-1:ami-2".
  manifest = module.objects.ami.manifest == null ? null : jsondecode(file(module.objects.ami.manifest))
  manifest_images = local.manifest == null ? [] : [
    for image in flatten([
      for build in local.manifest.builds : split(",", build.artifact_id) if build.packer_run_uuid == local.manifest.last_run_uuid
    ]) : trimprefix(image, "${local.region}:") if startswith(image, "${local.region}:")
  ]

  ami_filter = (
    module.objects.ami.id != null ? { name = "image-id", values = [module.objects.ami.id], remedy = "correct ami.id" } :
    module.objects.ami.manifest != null ? { name = "image-id", values = local.manifest_images, remedy = "build it for this region, or correct ami.manifest" } :
    module.objects.ami.parameter != null ? { name = "image-id", values = data.aws_ssm_parameter.image[*].insecure_value, remedy = "correct the id in ami.parameter" } :
    { name = "name", values = [module.objects.ami.name], remedy = "run `make ami` for this region, or correct ami.name" }
  )
}

data "aws_ami_ids" "candidates" {
  owners = module.objects.ami.owners
  # AWS hides a deprecated image from everyone but its owner. Plans must still find it.
  include_deprecated = true

  filter {
    name = local.ami_filter.name
    # A manifest without an image for this region: a filter must not be empty, and this one matches nothing.
    values = length(local.ami_filter.values) > 0 ? local.ami_filter.values : ["none"]
  }
  filter {
    name   = "architecture"
    values = data.aws_ec2_instance_type.this.supported_architectures
  }
  filter {
    name   = "state"
    values = ["available"]
  }

  lifecycle {
    postcondition {
      condition = length(self.ids) > 0
      error_message = join("", [
        "There is no image with the ${local.ami_filter.name} ${join(", ", local.ami_filter.values)} for ${var.instance_type} ",
        "(${join(", ", data.aws_ec2_instance_type.this.supported_architectures)}) in ${local.region} that belongs to ",
        "${join(", ", module.objects.ami.owners)}: ${local.ami_filter.remedy}, ami.owners or instance_type.",
      ])
    }
  }
}

data "aws_ami" "this" {
  owners             = module.objects.ami.owners
  include_deprecated = true

  filter {
    name   = "image-id"
    values = [data.aws_ami_ids.candidates.ids[0]] # the newest
  }
}

locals {
  key_name = var.key_name == "" ? null : var.key_name

  # GiB; 0 if AWS does not say it.
  image_size = max(0, [
    for device in data.aws_ami.this.block_device_mappings : try(tonumber(device.ebs["volume_size"]), 0)
    if device.device_name == data.aws_ami.this.root_device_name
  ]...)

  # The image finds the log volume by this device name. The data volume is the other one.
  volumes = merge(
    { (data.aws_ami.this.root_device_name) = { type = "gp3", size = module.objects.root_volume.size, iops = null, throughput = null } },
    module.objects.data_volume == null ? {} : { "/dev/sdf" = merge(module.objects.data_volume, { type = "gp3" }) },
    module.objects.log_volume == null ? {} : { "/dev/sdg" = module.objects.log_volume },
  )

  settings = merge(var.settings, {
    cluster = local.cluster
    aws = merge(try(var.settings.aws, {}), {
      bucket    = local.bucket_name
      group     = local.name
      log_group = aws_cloudwatch_log_group.this.name
      proxy     = try(module.objects.http_proxy.url, null)
    })
    zookeeper = merge(try(var.settings.zookeeper, {}), module.objects.prometheus == null ? {} : { metrics_port = local.metrics_port }, local.load_balancer_settings)
    dns       = module.objects.dns == null ? null : { name = module.objects.dns.name, zone_id = local.zone_id }
    node = merge(try(var.settings.node, {}), {
      volume       = module.objects.data_volume == null ? null : local.volume_mount
      log_volume   = module.objects.log_volume == null ? null : local.log_mount
      data_log_dir = local.data_log_dir
    })
  })

  # With tags in the instance metadata, EC2 launches no instance that has other keys than these. zkboot does not need the tags there.
  tags_fit_metadata = alltrue([
    for key in keys(local.all_tags) : length(regexall("[^A-Za-z0-9+=.,_:@-]", key)) == 0 && !contains([".", "..", "_index"], key)
  ])

  # A checkout with CRLF must give the same text: any change of the user data replaces all members.
  user_data = replace(templatefile("${path.module}/../cloudinit/user-data.yaml.tftpl", { settings = local.settings }), "\r\n", "\n")
}

resource "aws_launch_template" "this" {
  name                   = local.name
  description            = "ZooKeeper ${local.cluster}"
  image_id               = data.aws_ami.this.id
  instance_type          = var.instance_type
  key_name               = local.key_name
  user_data              = base64encode(local.user_data)
  vpc_security_group_ids = local.security_group_ids
  ebs_optimized          = data.aws_ec2_instance_type.this.ebs_optimized_support != "unsupported"
  update_default_version = true
  tags                   = local.tags

  iam_instance_profile {
    arn = aws_iam_instance_profile.node.arn
  }

  metadata_options {
    http_endpoint               = "enabled"
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
    instance_metadata_tags      = local.tags_fit_metadata ? "enabled" : "disabled"
  }

  monitoring {
    enabled = true
  }

  # The placement group is set here and not in the Auto Scaling group, so that a change replaces the instances.
  dynamic "placement" {
    for_each = aws_placement_group.this
    content {
      group_name = placement.value.name
    }
  }

  dynamic "block_device_mappings" {
    for_each = local.volumes
    content {
      device_name = block_device_mappings.key
      ebs {
        volume_type           = block_device_mappings.value.type
        volume_size           = block_device_mappings.value.size
        iops                  = block_device_mappings.value.iops
        throughput            = block_device_mappings.value.throughput
        encrypted             = true
        kms_key_id            = var.kms_key_arn
        delete_on_termination = true
      }
    }
  }

  dynamic "tag_specifications" {
    for_each = ["instance", "volume", "network-interface"]
    content {
      resource_type = tag_specifications.value
      tags          = local.all_tags
    }
  }

  lifecycle {
    precondition {
      condition     = length(local.user_data) < 16384
      error_message = "The user data has ${length(local.user_data)} bytes, and EC2 accepts less than 16384: shorten settings (zookeeper.extra, zookeeper.jvm_flags)."
    }

    precondition {
      condition     = length(local.unfit_settings) == 0
      error_message = "settings: ${join("; ", local.unfit_settings)}: no instance could boot with these settings."
    }

    # The image finds the data volume by its NVMe name, which contains the volume's id.
    precondition {
      condition     = module.objects.data_volume == null || data.aws_ec2_instance_type.this.ebs_nvme_support != "unsupported"
      error_message = "data_volume: the image finds the data volume only as an NVMe device, which ${var.instance_type} does not have: choose an instance_type of the Nitro system, or leave data_volume out."
    }

    precondition {
      condition     = module.objects.log_volume == null || data.aws_ec2_instance_type.this.ebs_nvme_support != "unsupported"
      error_message = "log_volume: the image finds the log volume only as an NVMe device, which ${var.instance_type} does not have: choose an instance_type of the Nitro system, or leave log_volume out."
    }

    # EC2 reports this only when an instance is launched.
    precondition {
      condition     = local.image_size <= module.objects.root_volume.size
      error_message = "The image ${data.aws_ami.this.id} has a root volume of ${local.image_size} GiB and root_volume.size is ${module.objects.root_volume.size}: no instance could launch. Raise root_volume.size to ${local.image_size} or more, or choose a smaller image."
    }
  }
}

# Without zookeeper.heap, an instance computes a heap that fits. A mocked provider gives a type no memory.
check "heap_fits_into_memory" {
  assert {
    condition = alltrue([
      for type in concat([data.aws_ec2_instance_type.this], data.aws_ec2_instance_type.observers) :
      try(local.heap_sizes[local.heap] < type.memory_size * 1024 * 1024, true) if type.memory_size != 0
    ])
    error_message = "settings: zookeeper.heap is not below the memory of instance_type, or of observers.instance_type, so the kernel would end the server: give the heap at most half of the memory, or leave it out."
  }
}
