# Checks zkboot's settings as a node does. Without this, a wrong setting would show only when an instance fails to boot.
# The rules are those of zkboot/settings/: reference.py writes them into the JSON files, and this file only applies them.

locals {
  # All settings of zkboot, with types, defaults and conditions.
  known_settings = jsondecode(file("${path.module}/settings.json"))
  sections       = distinct([for name in keys(local.known_settings) : split(".", name)[0] if strcontains(name, ".")])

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

  volume_mount = "/var/lib/zookeeper"
  log_mount    = "/var/lib/zookeeper/log"

  # null if the log is beside the data.
  data_log_dir = (
    local.chosen["node.data_log_dir"] != "" ? local.chosen["node.data_log_dir"] : module.objects.log_volume == null ? null : "${local.log_mount}/data"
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
    bool    = "^(true|false)$"
    int     = "^-?[0-9]+$"
    float   = "^-?[0-9.]+$"
    tuple   = "^\\[(\"([^\"\\\\]|\\\\.)*\",?)*\\]$"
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
      if try(length(regexall(local.known_settings[name].pattern, text)) == 0, false) ||
      can(regex(local.known_settings[name].never, text)) || can(regex("[^\\pL\\pM\\pN\\pP\\pS ]", value)) # not printable
    ]
  ])

  # The properties and JVM flags that ZooKeeper gets in addition to zkboot's own. Each flag is also split into its parts.
  extra       = try({ for name, value in local.chosen["zookeeper.extra"] : name => try(tostring(value), "") if value != null }, {})
  extra_forms = local.known_settings["zookeeper.extra"]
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

  # `names` are the names under which zkboot/settings/server_properties.py may refuse a value. `wrong` is any other problem.
  given_to_zookeeper = concat(
    [for name, value in local.extra : {
      said  = "zookeeper.extra.${split("=", name)[0]}"
      names = [lower(trimprefix(name, "zookeeper."))]
      value = value
      wrong = (
        startswith(name, "zookeeper.") ? "zoo.cfg has no keys that begin with zookeeper.: write ${trimprefix(name, "zookeeper.")}"
        : !can(regex(local.extra_forms.names.pattern, name)) || can(regex(local.extra_forms.names.never, name))
        ? "a key of zoo.cfg must be ${local.extra_forms.names.form}"
        : !can(regex("^(\".*|-?[0-9]+|true|false)$", jsonencode(local.chosen["zookeeper.extra"][name])))
        ? "must be a string, a whole number or a boolean"
        : !can(regex(local.extra_forms.values.pattern, value)) || can(regex(local.extra_forms.values.never, value))
        ? "must be ${local.extra_forms.values.form}" : ""
      )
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
    "node.data_log_dir"             = local.data_log_dir == null ? local.chosen["node.data_dir"] : local.data_log_dir
    "zookeeper.snap_count"          = tostring(local.chosen["zookeeper.snap_count"] != 0 ? local.chosen["zookeeper.snap_count"] : 100000)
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

  # The values that the contradictions compare, as texts: see `_values` in zkboot/settings/contradictions.py.
  compared = merge({ for name, value in local.chosen : name => try(join(",", flatten([value])), "") }, {
    "node.volume"       = module.objects.data_volume == null ? "" : local.volume_mount
    "node.log_volume"   = module.objects.log_volume == null ? "" : local.log_mount
    "node.data_log_dir" = local.data_log_dir == null ? "" : local.data_log_dir
    "log dir"           = local.in_force["node.data_log_dir"]
    "shortest session"  = local.session_timeouts.least
    "longest session"   = local.session_timeouts.most
    "last voter"        = local.chosen["ensemble.id_offset"] + local.max_voters
    "highest id"        = local.known_settings["ensemble.max_voters"].high
  })
  contradictions = [
    for row in [for row in jsondecode(file("${path.module}/contradictions.json")) : merge(row, { a = local.compared[row.a], b = local.compared[row.b] })] :
    "${row.keys[0]}: ${replace(replace(row.problem, "{a}", row.a), "{b}", row.b)}" if {
      "equals"      = row.a == row.b
      "exceeds"     = try(row.a > row.b, false)
      "without"     = row.a != "" && row.b == ""
      "without kms" = row.a != "" && row.b != "aws:kms"
      "while off"   = row.a != "" && row.b == "off"
      "within"      = row.b != "" && startswith("${row.a}/", "${row.b}/")
      "nested with" = row.a != "" && (startswith(row.a, "${row.b}/") || startswith(row.b, "${row.a}/"))
      "not above"   = row.a != "" && !startswith(row.b, "${row.a}/")
    }[row.relation]
  ]

  tls_by_hand = flatten([
    for given in local.given_to_zookeeper : [
      for name, harmless in local.known_settings["zookeeper.tls"].written :
      "${given.said}: zkboot writes it itself with tls = \"${local.chosen["zookeeper.tls"]}\": remove it"
      if(contains(given.names, name) || contains(given.names, "-d${name}")) && harmless != lower(given.value)
    ] if contains(["on", "required"], local.chosen["zookeeper.tls"])
  ])

  # See NEEDED_FOR_PASSWORDS in zkboot/settings/sasl_properties.py.
  has_own_jaas_file = anytrue([for parts in values(local.jvm_flags) : parts.name == "-Djava.security.auth.login.config"])
  sasl_login_blockers = flatten([
    for given in local.given_to_zookeeper : [
      for name, needed in { "fips-mode" = "false", "sasl.serverconfig" = "Server" } :
      "${given.said}: with sasl = \"on\", no login with a password works unless ${name} is ${needed}: remove it"
      if contains(given.names, name) && !contains(["", lower(needed)], lower(given.value))
    ] if local.chosen["zookeeper.sasl"] == "on" && !local.has_own_jaas_file
  ])

  unfit_settings = concat(
    local.settings_out_of_bounds,
    local.settings_out_of_form,
    local.settings_not_passed_on,
    local.tls_by_hand,
    local.sasl_login_blockers,
    local.contradictions,
  )
}
