# The golden image: Debian 13 (or Ubuntu 24.04), Java, ZooKeeper and zkboot, ready to be launched by an Auto Scaling group.
# `make ami` prepares build/ami/ (zkboot's wheel and its dependencies) and runs this template. See README.md.

locals {
  root           = abspath("${path.root}/..")
  payload        = "${local.root}/build/ami"
  manifest       = var.manifest != "" ? abspath(var.manifest) : "${local.root}/build/ami.json"
  remote         = "/tmp/zkboot-image" # 90-clean.sh removes it
  debian         = { x86_64 = "amd64", arm64 = "arm64" }[var.architecture]
  source         = local.distributions[var.distribution]
  source_owner   = var.source_owner != "" ? var.source_owner : local.source.owner
  instance_type  = var.instance_type != "" ? var.instance_type : { x86_64 = "t3.small", arm64 = "t4g.small" }[var.architecture]
  zkboot_version = regex("__version__ = \"([^\"]+)\"", file("${local.root}/zkboot/__init__.py"))[0]
  built          = formatdate("YYYYMMDD'T'hhmmss'Z'", timestamp())

  # Sorted by name, the images are sorted by age: the parts that vary are behind the time.
  name = "${var.name_prefix}-${var.architecture}-${local.built}-zookeeper-${var.zookeeper_version}"

  apache = "https://archive.apache.org/dist/zookeeper/zookeeper-${var.zookeeper_version}/apache-zookeeper-${var.zookeeper_version}-bin.tar.gz"

  # Debian's image does not contain the agent of Session Manager. Ubuntu's has it as a snap, which updates itself. AWS has a package in a
  # bucket in each region. At the first boot, snapd may not be ready yet, and another program may use apt: both are waited for.
  s3                    = "s3.${var.region}.amazonaws.com${startswith(var.region, "cn-") ? ".cn" : ""}"
  session_manager_agent = <<-END
    #!/bin/sh
    set -eu
    if command -v snap >/dev/null; then snap wait system seed.loaded; snap remove --purge amazon-ssm-agent; fi
    curl --fail --silent --show-error --location --retry 5 --output /tmp/amazon-ssm-agent.deb \
      https://${local.s3}/amazon-ssm-${var.region}/latest/debian_${local.debian}/amazon-ssm-agent.deb
    apt-get --yes --option DPkg::Lock::Timeout=300 install /tmp/amazon-ssm-agent.deb
    rm /tmp/amazon-ssm-agent.deb
  END

  run_tags = merge(var.tags, { for key in ["zkboot:check"] : key => var.check if var.check != "" }, { Name = "zkboot image builder" })
  tags = merge(local.run_tags, {
    Name                = local.name
    "zkboot:version"    = local.zkboot_version
    "zkboot:revision"   = var.revision
    "zkboot:zookeeper"  = var.zookeeper_version
    "zkboot:java"       = "${var.java_version}"
    "zkboot:built"      = local.built
    "zkboot:source-ami" = "{{ .SourceAMI }}"
  })
}

source "amazon-ebs" "zookeeper" {
  region                 = var.region
  custom_endpoint_ec2    = var.endpoint
  skip_region_validation = var.skip_region_validation

  # Packer also applies the filter to source_ami.
  source_ami = var.source_ami
  source_ami_filter {
    owners      = var.source_ami == "" ? [local.source_owner] : distinct(["self", "amazon", "aws-marketplace", local.source_owner])
    most_recent = true
    filters = {
      name                = var.source_ami != "" ? "*" : var.source_name != "" ? var.source_name : format(local.source.name, local.debian)
      architecture        = var.architecture
      root-device-type    = "ebs"
      virtualization-type = "hvm"
    }
  }

  # The builder. A shutdown terminates it, also after a failed build.
  instance_type               = local.instance_type
  enable_unlimited_credits    = can(regex("^t(2|3a?|4g)\\.", local.instance_type)) # else a new t3.small has 0.4 vCPUs
  shutdown_behavior           = "terminate"
  subnet_id                   = var.subnet_id
  associate_public_ip_address = var.connection == "public_ip" ? true : null
  iam_instance_profile        = var.instance_profile
  user_data                   = var.connection == "session_manager" || var.session_manager ? local.session_manager_agent : null
  run_tags                    = local.run_tags
  run_volume_tags             = local.run_tags
  metadata_options {
    http_endpoint               = "enabled"
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }
  launch_block_device_mappings {
    device_name           = local.source.root
    volume_type           = "gp3"
    volume_size           = var.root_gib
    encrypted             = true
    kms_key_id            = var.kms_key_id
    delete_on_termination = true
  }

  communicator                              = "ssh"
  ssh_username                              = local.source.user
  ssh_interface                             = var.connection
  ssh_timeout                               = "10m"
  temporary_key_pair_type                   = "ed25519"
  temporary_security_group_source_public_ip = var.connection == "public_ip"

  # The image.
  ami_name           = local.name
  ami_description    = "ZooKeeper ${var.zookeeper_version} with zkboot ${local.zkboot_version} on ${local.source.title} (${var.architecture})"
  encrypt_boot       = true
  kms_key_id         = var.kms_key_id
  imds_support       = "v2.0"
  ena_support        = true
  ami_users          = var.users
  snapshot_users     = var.users
  ami_regions        = var.copy_regions
  region_kms_key_ids = { for region in var.copy_regions : region => lookup(var.copy_kms_key_ids, region, "") }
  deprecate_at       = var.deprecate_days > 0 ? timeadd(timestamp(), "${var.deprecate_days * 24}h") : null
  tags               = local.tags
  snapshot_tags      = local.tags
}

build {
  sources = ["source.amazon-ebs.zookeeper"]

  # Downloaded here and checked in the builder, so that a builder in a private subnet needs no access to Apache's servers.
  provisioner "shell-local" {
    command = "'${path.root}/fetch-tarball' '${local.payload}'"
    environment_vars = [
      "TARBALL=${var.zookeeper_tarball != "" ? var.zookeeper_tarball : local.apache}",
      "SHA512=${var.zookeeper_sha512}",
      "SIGNATURE=${var.zookeeper_signature}",
      "KEYS=${var.zookeeper_keys}",
    ]
  }

  provisioner "shell" {
    inline = ["mkdir --mode=0700 ${local.remote} ${local.remote}/own"]
  }
  provisioner "file" {
    sources = [
      "${path.root}/files", "${path.root}/provision",
      "${path.root}/zookeeper/logback.xml", "${path.root}/zookeeper/class_archive.py",
      "${local.root}/LICENSE", "${local.root}/NOTICE",
    ]
    destination = "${local.remote}/"
  }
  # With the slash at the end, Packer uploads the folder's files without the folder, whose name could be one of those above.
  provisioner "file" {
    sources     = var.scripts == "" ? [] : ["${abspath(var.scripts)}/"]
    destination = "${local.remote}/own"
  }
  provisioner "file" {
    source      = local.payload
    destination = "${local.remote}/"
    generated   = true
  }

  provisioner "shell" {
    scripts = [for script in sort(fileset(abspath("${path.root}/provision"), "[0-9]*.sh")) : "${path.root}/provision/${script}"]
    # The variables are in a file, because everyone on the builder can read its command lines, and a proxy's URL may have a password.
    use_env_var_file = true
    execute_command  = "chmod +x {{ .Path }}; sudo sh -c '. {{ .EnvVarFile }}; exec {{ .Path }}'"
    environment_vars = [
      "IMAGE=${local.remote}",
      "ZOOKEEPER_VERSION=${var.zookeeper_version}",
      "ZOOKEEPER_SHA512=${var.zookeeper_sha512}",
      "ZOOKEEPER_KEY=${var.zookeeper_key}",
      "JAVA_VERSION=${var.java_version}",
      "ZKBOOT_VERSION=${local.zkboot_version}",
      "REVISION=${var.revision}",
      "SESSION_MANAGER=${var.session_manager}",
      "http_proxy=${var.http_proxy}",
      "https_proxy=${var.http_proxy}",
    ]
  }

  post-processor "manifest" {
    output     = local.manifest
    strip_path = true
    custom_data = {
      name         = local.name
      architecture = var.architecture
      zookeeper    = var.zookeeper_version
      zkboot       = local.zkboot_version
      revision     = var.revision
    }
  }
}
