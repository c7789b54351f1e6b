# The golden image: a Linux distribution, Java, ZooKeeper and zkboot, ready to be launched by an Auto Scaling group.
# `make ami` prepares build/ami/ (zkboot's wheel and its dependencies) and runs this template. See README.md.

locals {
  root           = abspath("${path.root}/..")
  payload        = "${local.root}/build/ami"
  manifest       = var.manifest != "" ? abspath(var.manifest) : "${local.root}/build/ami.json"
  remote         = "/tmp/zkboot-image" # 90-clean.sh removes it
  debian         = { x86_64 = "amd64", arm64 = "arm64" }[var.architecture]
  source         = local.distributions[var.distribution]
  source_owner   = var.source_owner != "" ? var.source_owner : local.source.owner
  root_device    = var.root_device != "" ? var.root_device : local.source.root
  java_version   = var.java_version != 0 ? var.java_version : local.source.java
  instance_type  = var.instance_type != "" ? var.instance_type : { x86_64 = "t3.small", arm64 = "t4g.small" }[var.architecture]
  zkboot_version = regex("__version__ = \"([^\"]+)\"", file("${local.root}/zkboot/__init__.py"))[0]
  built          = formatdate("YYYYMMDD'T'hhmmss'Z'", timestamp())

  # Sorted by name, the images are sorted by age: the parts that vary are behind the time.
  name = "${var.name_prefix}-${var.architecture}-${local.built}-zookeeper-${var.zookeeper_version}"

  # Apache's mirror has only the current releases. Its archive has all, but is slow, and blocks busy addresses.
  release = "zookeeper/zookeeper-${var.zookeeper_version}/apache-zookeeper-${var.zookeeper_version}-bin.tar.gz"
  mirror  = "https://dlcdn.apache.org/${local.release}"
  apache  = "https://archive.apache.org/dist/${local.release}"

  # AWS has the agent of Session Manager in a bucket in each region. If Packer connects through the agent, the builder's user data
  # installs it. Everyone on the builder can read the user data, so it gets no proxy with a password.
  s3        = "s3.${var.region}.amazonaws.com${startswith(var.region, "cn-") ? ".cn" : ""}"
  agent_url = "https://${local.s3}/amazon-ssm-${var.region}/latest/debian_${local.debian}/amazon-ssm-agent.deb"
  no_proxy  = "169.254.169.254,127.0.0.1,localhost"
  user_data = <<-END
    #!/bin/bash
    set -eu
    if command -v amazon-ssm-agent >/dev/null; then exit; fi
    proxy='${can(regex("[@']", var.http_proxy)) ? "" : var.http_proxy}'
    export AGENT_URL=${local.agent_url} http_proxy=$proxy https_proxy=$proxy no_proxy=${local.no_proxy}
    ${file("${local.root}/packer/provision/families/${local.source.family}.sh")}
    touch /run/zkboot-agent
    install_agent
  END


  run_tags = merge(var.tags, { for key in ["zkboot:check"] : key => var.check if var.check != "" }, { Name = "zkboot image builder" })
  tags = merge(local.run_tags, {
    Name                = local.name
    "zkboot:version"    = local.zkboot_version
    "zkboot:revision"   = var.revision
    "zkboot:zookeeper"  = var.zookeeper_version
    "zkboot:java"       = "${local.java_version}"
    "zkboot:built"      = local.built
    "zkboot:source-ami" = "{{ .SourceAMI }}"
  })
}

source "amazon-ebs" "zookeeper" {
  region                 = var.region
  custom_endpoint_ec2    = var.endpoint
  skip_region_validation = var.skip_region_validation

  # EC2 gets an hour for each step. Without this block, Packer would take its limit from the AWS CLI's AWS_MAX_ATTEMPTS.
  aws_polling {
    delay_seconds = 5
    max_attempts  = 720
  }

  # Packer also applies the filter to source_ami.
  source_ami = var.source_ami
  source_ami_filter {
    owners      = var.source_ami == "" ? [local.source_owner] : var.source_owner == "" ? [] : distinct(["self", "amazon", "aws-marketplace", var.source_owner])
    most_recent = true
    filters = {
      name                = var.source_ami != "" ? "*" : var.source_name != "" ? var.source_name : local.source.name
      architecture        = var.architecture
      root-device-name    = local.root_device
      root-device-type    = "ebs"
      virtualization-type = "hvm"
    }
  }

  # The builder. A shutdown terminates it, also after a failed build.
  instance_type               = local.instance_type
  enable_unlimited_credits    = can(regex("^t(2|3a?|4g)\\.", local.instance_type)) # else a new t3.small has 0.4 vCPUs
  shutdown_behavior           = "terminate"
  subnet_id                   = var.subnet_id
  security_group_ids          = var.security_group_ids
  associate_public_ip_address = var.connection == "public_ip" ? true : null
  iam_instance_profile        = var.instance_profile
  user_data                   = var.connection == "session_manager" ? local.user_data : null
  run_tags                    = local.run_tags
  run_volume_tags             = local.run_tags
  metadata_options {
    http_endpoint               = "enabled"
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }
  launch_block_device_mappings {
    device_name           = local.root_device
    volume_type           = "gp3"
    volume_size           = var.root_gib
    encrypted             = true
    kms_key_id            = var.kms_key_id
    delete_on_termination = true
  }

  communicator                              = "ssh"
  ssh_username                              = var.ssh_username != "" ? var.ssh_username : local.source.user
  ssh_interface                             = var.connection
  ssh_timeout                               = "10m"
  ssh_handshake_attempts                    = 10 # refused logins, as with a wrong ssh_username
  temporary_key_pair_type                   = var.ssh_key_type
  temporary_security_group_source_public_ip = var.connection == "public_ip" && length(var.security_group_ids) == 0

  # The image.
  ami_name           = local.name
  ami_description    = "ZooKeeper ${var.zookeeper_version} with zkboot ${local.zkboot_version} on ${local.source.title} (${var.architecture})"
  encrypt_boot       = true
  kms_key_id         = var.kms_key_id
  imds_support       = "v2.0"
  ena_support        = true
  ami_users          = var.users
  ami_org_arns       = [for arn in var.organizations : arn if !can(regex(":ou/", arn))]
  ami_ou_arns        = [for arn in var.organizations : arn if can(regex(":ou/", arn))]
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
      "MIRROR=${var.zookeeper_tarball != "" ? "" : local.mirror}",
      "SHA512=${var.zookeeper_sha512}",
      "SIGNATURE=${var.zookeeper_signature}",
      "KEYS=${var.zookeeper_keys}",
    ]
  }

  # bash reads each script, because a hardened base mounts /tmp with noexec.
  provisioner "shell" {
    execute_command = "bash -e {{ .Path }}"
    inline = [
      "sudo --non-interactive true || { echo \"image: FAILED: $(whoami) may not use sudo without a password: set ssh_username\" >&2; exit 1; }",
      "mkdir --mode=0700 ${local.remote} ${local.remote}/before ${local.remote}/own",
    ]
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
    sources     = var.scripts_before == "" ? [] : ["${abspath(var.scripts_before)}/"]
    destination = "${local.remote}/before"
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
    execute_command  = "sudo bash -c '. {{ .EnvVarFile }}; exec bash {{ .Path }}'"
    environment_vars = [
      "IMAGE=${local.remote}",
      "ZOOKEEPER_VERSION=${var.zookeeper_version}",
      "ZOOKEEPER_SHA512=${var.zookeeper_sha512}",
      "ZOOKEEPER_KEY=${var.zookeeper_key}",
      "JAVA_VERSION=${local.java_version}",
      "ZKBOOT_VERSION=${local.zkboot_version}",
      "REVISION=${var.revision}",
      "SESSION_MANAGER=${var.session_manager}",
      "AGENT_URL=${local.agent_url}",
      "KEEP_TIME_SERVICE=${var.keep_time_service}",
      "CHECK_FIREWALL=${var.check_firewall}",
      "no_proxy=${local.no_proxy}",
      "http_proxy=${var.http_proxy}",
      "https_proxy=${var.http_proxy}",
    ]
  }

  provisioner "file" {
    direction   = "download"
    source      = "/usr/share/zkboot/image.cdx.json"
    destination = "${dirname(local.manifest)}/${local.name}.cdx.json"
  }

  post-processor "manifest" {
    output     = local.manifest
    strip_path = true
    custom_data = {
      name              = local.name
      architecture      = var.architecture
      zookeeper         = var.zookeeper_version
      zkboot            = local.zkboot_version
      revision          = var.revision
      bill_of_materials = "${local.name}.cdx.json"
    }
  }
}
