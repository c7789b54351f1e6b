# Checks zkboot's settings as far as Terraform can. Without this, a wrong setting would show only when an instance fails to boot.

locals {
  # All settings of zkboot, with types, defaults and conditions. reference.py writes this file from zkboot/settings/keys.py.
  known_settings = jsondecode(file("${path.module}/settings.json"))

  # This module sets these itself. The node's policy allows no other names for aws.secret and aws.witness.
  own_settings = [
    "cluster", "aws.bucket", "aws.region", "aws.group", "aws.log_group", "aws.launch_hook", "aws.termination_hook", "aws.secret",
    "aws.witness", "aws.proxy", "node.volume", "node.log_volume", "zookeeper.metrics_port", "dns.zone_id", "dns.name",
  ]

  # The value of each setting on the nodes: the given one, or zkboot's default.
  chosen = {
    for name, known in local.known_settings : name => try([
      for value in [try(var.settings[split(".", name)[0]][split(".", name)[1]], null), known.default] : value if value != null
    ][0], null)
  }

  # null if the log is beside the data.
  data_log_dir = (
    local.chosen["node.data_log_dir"] != "" ? local.chosen["node.data_log_dir"] : var.log_volume == null ? null : "${local.log_mount}/data"
  )

  ports = { for name in ["client", "quorum", "election"] : name => local.chosen["zookeeper.${name}_port"] }
  # The ports between members, including the one for observers (observerMasterPort), if it is set.
  member_ports      = merge(local.ports, { for name, port in local.extra : "observer" => tonumber(port) if name == "observerMasterPort" && can(tonumber(port)) })
  max_voters        = local.chosen["ensemble.max_voters"]
  bootstrap_timeout = local.chosen["timing.bootstrap_timeout"] # seconds that a boot may take
  recover_interval  = local.chosen["timing.recover_interval"]  # seconds between two checks of a node
  backup_interval   = local.chosen["backup.interval"]          # seconds from one backup to the next; 0 is never

  # Patterns for the JSON text of each type.
  json_forms = {
    str     = "^\""
    int     = "^-?[0-9]+$"
    float   = "^-?[0-9.]+$"
    tuple   = "^\\["
    Mapping = "^\\{"
  }

  settings_out_of_bounds = [
    for name, value in local.chosen : "${name} must be ${join(" and ", compact([
      try("0 or at least ${local.known_settings[name].least}", try("at least ${local.known_settings[name].low}", "")),
      try("at most ${local.known_settings[name].high}", ""),
    ]))}, not ${value}"
    if try(value < local.known_settings[name].low, false) || try(value > local.known_settings[name].high, false) ||
    try(value > 0 && value < local.known_settings[name].least, false)
  ]

  settings_out_of_form = flatten([
    for name, value in local.chosen : [
      for number, text in flatten([value]) :
      "${name} must be ${local.known_settings[name].form}, not ${!can(tostring(value)) ? "item ${number + 1} of the list" : can(regex("[@=]", text)) ? "what is given, which may have a password" : "\"${text}\""}"
      if try(length(regexall(local.known_settings[name].pattern, text)) == 0, false)
    ]
  ])

  # The properties and JVM flags that ZooKeeper gets in addition to zkboot's own. Each flag is also split into its parts.
  extra = try({ for name, value in local.chosen["zookeeper.extra"] : name => try(tostring(value), "") }, {})
  jvm_flags = {
    for flag in distinct(flatten([local.chosen["zookeeper.jvm_flags"]])) : flag => {
      name     = split("=", flag)[0]
      property = trimprefix(split("=", flag)[0], "-Dzookeeper.")
      value    = join("=", slice(split("=", flag), 1, length(split("=", flag))))
    }
  }

  # Sizes in bytes: the heap, and the flags that set the heap's size at the start.
  heap = local.chosen["zookeeper.heap"]
  heap_sizes = {
    for text in concat(keys(local.jvm_flags), [local.heap]) : text =>
    parseint(regex("[0-9]+", text), 10) * pow(1024, index(["", "k", "m", "g", "t"], lower(regex("[^0-9]?$", text))))
    if can(regex("^(-Xms|-XX:(Initial|Min)HeapSize=)?[0-9]+[kKmMgGtT]?$", text))
  }

  # `names` are the names under which zkboot/settings/properties.py may refuse a value. `wrong` is any other problem.
  given_to_zookeeper = concat(
    [for name, value in local.extra : {
      said  = "zookeeper.extra.${name}"
      names = [lower(trimprefix(name, "zookeeper."))]
      value = value
      wrong = startswith(name, "zookeeper.") ? "zoo.cfg has no keys that begin with zookeeper.: write ${trimprefix(name, "zookeeper.")}" : ""
    }],
    [for flag, parts in local.jvm_flags : {
      said  = "zookeeper.jvm_flags: ${parts.name}"
      names = [lower(parts.name), lower(parts.property)]
      value = parts.value
      wrong = (
        lookup(local.extra, parts.property, parts.value) != parts.value
        ? "zookeeper.extra has another value, and ZooKeeper uses that one: remove one of the two"
        : try(local.heap_sizes[flag] > local.heap_sizes[local.heap], false)
        ? "no JVM starts with more than its heap: lower the flag, or raise zookeeper.heap (${local.heap})" : ""
      )
    }],
  )
  refused = merge(local.known_settings["zookeeper.extra"].refused, local.known_settings["zookeeper.jvm_flags"].refused)
  refusals = [
    for given in local.given_to_zookeeper : merge(given, concat([
      for name in flatten([for name in given.names : [name, replace(name, "/[^.]*$/", "*")]]) : local.refused[name]
      if contains(keys(local.refused), name)
    ], [{}])[0])
  ]

  # A value is accepted if it matches `taken`, or if it is the same as that of the setting.
  settings_not_passed_on = [
    for given in local.refusals : "${given.said}: ${try(given.why, given.wrong)}"
    if can(given.why)
    ? !can(regex("^(${given.taken})$", lower(given.value))) && try(local.in_force[given.setting] != given.value, true)
    : given.wrong != ""
  ]
  in_force = merge({ for name, value in local.chosen : name => try(tostring(value), "") }, {
    "node.data_log_dir"             = coalesce(local.data_log_dir, local.chosen["node.data_dir"])
    "zookeeper.min_session_timeout" = tostring(local.session_timeouts.least)
    "zookeeper.max_session_timeout" = tostring(local.session_timeouts.most)
  })

  # The timeouts in ms. 0 stands for a number of ticks: 2 and 20.
  session_timeouts = {
    for end, setting in { least = ["min", 2], most = ["max", 20] } : end => (
      local.chosen["zookeeper.${setting[0]}_session_timeout"] > 0 ? local.chosen["zookeeper.${setting[0]}_session_timeout"] :
      setting[1] * local.chosen["zookeeper.tick_time"]
    )
  }

  # The same contradictions as in zkboot/settings/problems.py.
  contradictions = {
    "zookeeper.tls_names needs a certificate, but with tls = \"off\" there is none" = (
      local.chosen["zookeeper.tls"] == "off" && length(flatten([local.chosen["zookeeper.tls_names"]])) > 0
    )
    "zookeeper.extra and jvm_flags must leave TLS to zkboot with tls = \"${local.chosen["zookeeper.tls"]}\"" = (
      contains(["on", "required"], local.chosen["zookeeper.tls"]) && anytrue(flatten([
        for given in local.given_to_zookeeper : [
          for name, harmless in local.known_settings["zookeeper.tls"].written : harmless != lower(given.value) if contains(given.names, name)
        ]
      ]))
    )
    "zookeeper.client_port, quorum_port and election_port must differ" = length(distinct(values(local.ports))) < 3
    "zookeeper.min_session_timeout (${local.session_timeouts.least} ms) must not be above max_session_timeout (${local.session_timeouts.most} ms)" = (
      local.session_timeouts.least > local.session_timeouts.most
    )
    "timing.start_limit must not be above bootstrap_timeout"         = local.chosen["timing.start_limit"] > local.bootstrap_timeout
    "timing.turn_pause must not be above recover_interval"           = local.chosen["timing.turn_pause"] > local.recover_interval
    "ensemble.id_offset and max_voters must not exceed 255 together" = local.chosen["ensemble.id_offset"] + local.max_voters > 255
    "backup.kms_key and copy_kms_key need backup.sse = \"aws:kms\"" = (
      local.chosen["backup.sse"] != "aws:kms" && anytrue([for name in ["kms_key", "copy_kms_key"] : local.chosen["backup.${name}"] != ""])
    )
    "backup.copy_region, copy_endpoint, copy_profile and copy_kms_key need backup.copy_bucket" = (
      local.chosen["backup.copy_bucket"] == "" &&
      anytrue([for name in ["region", "endpoint", "profile", "kms_key"] : local.chosen["backup.copy_${name}"] != ""])
    )
    "node.data_dir must lie below ${local.volume_mount}, where the data volume is" = (
      var.data_volume != null && !startswith(local.chosen["node.data_dir"], "${local.volume_mount}/")
    )
    "node.data_log_dir must lie below ${local.log_mount}, where the log volume is" = (
      var.log_volume != null && !startswith(coalesce(local.data_log_dir, "-"), "${local.log_mount}/")
    )
  }

  unfit_settings = concat(
    local.settings_out_of_bounds,
    local.settings_out_of_form,
    local.settings_not_passed_on,
    [for sentence, contradicts in local.contradictions : sentence if contradicts],
  )
}
