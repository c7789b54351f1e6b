"""Values of settings, mostly wrong ones. The tests give each to a node, and to Terraform's plan."""

from collections.abc import Mapping
from typing import Any

from zkboot.settings.keys import EXTRA_PROPERTIES_KEY

# A wrong value for each key, and the beginning of its sentence after file, line and key.
INVALID_VALUES: Mapping[str, tuple[Any, str]] = {
    "cluster": ("Orders", 'must be 1 to 40 of a-z, 0-9 and -, not "Orders"'),
    "aws.bucket": ("s3://my-zookeeper", "must be a bucket's name (3 to 63 of a-z, 0-9, - and .), not "),
    "aws.region": ("eu west 1", 'must be "" or one word, not '),
    "aws.group": ("two\nlines", "must be one line of text, not "),
    "aws.endpoint_url": ("localhost:4566", 'must be "" or http://... or https://..., not '),
    "aws.metadata_endpoint": ("https://127.0.0.1:9/", "must be http://HOST or http://HOST:PORT, not "),
    "aws.log_group": ("my log group", 'must be "" or one word, not '),
    "aws.launch_hook": ("", 'must be one word, not ""'),
    "aws.termination_hook": (True, "must be a string, not true"),
    "aws.secret": ("/zkboot/my secret", 'must be "" or one word, not '),
    "aws.witness": (7, "must be a string, not 7"),
    "aws.proxy": (
        "http://ann:secret@proxy:3128",
        'must be "" or http://host:port, without a user or password, not "http://***@proxy:3128"',
    ),
    "node.conf_dir": ("etc/zookeeper", "must be an absolute path without .. or a slash at its end, not "),
    "node.data_dir": ("/var/lib/zookeeper/", "must be an absolute path without .. or a slash at its end, not "),
    "node.data_log_dir": ("/var/lib/../log", 'must be "" or an absolute path without .. or a slash at its end, not '),
    "node.state_dir": ("/", "must be an absolute path without .. or a slash at its end, not "),
    "node.volume": (
        "/mnt",
        "volume must be a folder above data_dir (/var/lib/zookeeper/data), because the quarantine is there too",
    ),
    "node.log_volume": (
        "/var/lib/zookeeper/log",
        "log_volume must be a folder above data_log_dir (/var/lib/zookeeper/data), because the quarantine is there too",
    ),
    "node.service": ("upstart", 'must be "systemd" or "process", not "upstart"'),
    "node.zookeeper_home": ("", "must be an absolute path without .. or a slash at its end, not "),
    "node.java": ("java -server", "must be one word, not "),
    "node.run_dir": ("run", "must be an absolute path without .. or a slash at its end, not "),
    "ensemble.max_voters": (0, "must be from 1 to 255, not 0 (the largest number"),
    "ensemble.id_offset": (300, "must be from 0 to 254, not 300 (server ids start above"),
    "ensemble.auto_restore": (-1, "must be at least 0, not -1 (the maximum age of a backup"),
    "ensemble.skip_sequence_numbers": ("off", 'must be true or false, not "off"'),
    "ensemble.replace_after": (-1, "must be at least 0, not -1 (how long zkboot tries"),
    "ensemble.require_lossless": ("on", 'must be true or false, not "on"'),
    "zookeeper.tick_time": ("2000", 'must be a whole number, not "2000"'),
    "zookeeper.init_limit": (-1, "must be from 0 to 100000, not -1 (initLimit"),
    "zookeeper.sync_limit": (0, "must be from 1 to 1000, not 0 (syncLimit"),
    "zookeeper.client_port": (70000, "must be from 1 to 65535, not 70000 (the port for clients"),
    "zookeeper.quorum_port": (2181, "client_port and quorum_port are both 2181"),
    "zookeeper.election_port": (0, "must be from 1 to 65535, not 0 (the port for leader elections"),
    "zookeeper.metrics_port": (70_000, "must be from 0 to 65534, not 70000"),
    "zookeeper.snap_count": (1, "must be 0 or from 2 to 2147483647, not 1 (snapCount"),
    "zookeeper.autopurge_retain": (1, "must be from 3 to 2147483647, not 1 (autopurge.snapRetainCount"),
    "zookeeper.autopurge_interval": (0.5, "must be a whole number, not 0.5"),
    "zookeeper.max_client_cnxns": (False, "must be a whole number, not false"),
    "zookeeper.jute_maxbuffer": (1, "must be from 1024 to 2147483647, not 1 (jute.maxbuffer"),
    "zookeeper.min_session_timeout": (90_000, "the shortest session timeout (90000 ms) is above the longest (40000 ms)"),
    "zookeeper.max_session_timeout": (100, "the shortest session timeout (4000 ms) is above the longest (100 ms)"),
    "zookeeper.heap": ("half", 'must be "" or a size for -Xmx such as "512m" or "2g", not "half"'),
    "zookeeper.jvm_flags": (["-Xmx1g"], "must be options that begin with - (the heap is zookeeper.heap), not "),
    "zookeeper.shared_archive": ("zookeeper.jsa", 'must be "" or an absolute path without .. or a slash at its end, not '),
    "zookeeper.tls": ("yes", 'must be "off", "on" or "required", not "yes"'),
    "zookeeper.tls_names": (["two words"], "must be a host name or an IP address, not "),
    "zookeeper.extra": ({"dataDir": "/data"}, "zkboot writes dataDir itself: set node.data_dir instead"),
    "zookeeper.sasl": ("required", 'must be "on" or "off", not "required"'),
    "timing.recover_interval": ("minutely", 'must be a number, not "minutely"'),
    "timing.bootstrap_timeout": (1, "start_limit (60 s) must not be above bootstrap_timeout (1 s)"),
    "timing.report_interval": (0, "must be at least 0.1, not 0 (the time between two reports"),
    "timing.consistency": (-300, "must be at least 0.1, not -300 (how long EC2"),
    "timing.start_limit": (0, "must be at least 1, not 0 (how long a server may take"),
    "timing.canary": (3600, "must be from 0 to 900, not 3600 (how long the canary"),
    "timing.turn_pause": (90, "turn_pause (90 s) must not be above recover_interval (60 s)"),
    "timing.audit_interval": (0, "must be at least 1, not 0 (the time between two full"),
    "timing.silence_limit": (0.5, "must be 0 or from 1 to 600, not 0.5 (how long a member's host"),
    "timing.client_timeout": ([], "must be a number, not []"),
    "timing.ask_timeout": (0, "must be from 0.05 to 1000000, not 0 (how long zkboot waits"),
    "backup.interval": (60, "must be 0 or at least 3600, not 60"),
    "backup.prefix": ("/backups/", 'must be "" or an S3 prefix such as backups/a/, '),
    "backup.bucket": ("s3://my-backups", 'must be "" or a bucket\'s name (3 to 63 of a-z, 0-9, - and .), not '),
    "backup.endpoint": ("localhost:9000", 'must be "" or http://... or https://..., not '),
    "backup.profile": ("my profile", 'must be "" or one word, not '),
    "backup.mode": ("warm", 'must be "hot" or "cold", not "warm"'),
    "backup.keep_count": (-1, "must be at least 0, not -1 (how many of the newest"),
    "backup.keep_days": ("a month", 'must be a number, not "a month"'),
    "backup.keep_daily": (1.5, "must be a whole number, not 1.5"),
    "backup.keep_weekly": (-1, "must be at least 0, not -1 (how many weeks keep their last backup"),
    "backup.keep_monthly": (True, "must be a whole number, not true"),
    "backup.stream": ("often", 'must be "on" or "off", not "often"'),
    "backup.stream_days": ("a week", 'must be a number, not "a week"'),
    "backup.drill_interval": (60, "must be 0 or at least 3600, not 60"),
    "backup.copy_bucket": ("s3://copies", 'must be "" or a bucket\'s name (3 to 63 of a-z, 0-9, - and .), not '),
    "backup.copy_region": ("eu-west-1", "copy_region is for the second bucket, but copy_bucket is not set"),
    "backup.copy_endpoint": ("localhost:9000", 'must be "" or http://... or https://..., not '),
    "backup.copy_profile": ("my profile", 'must be "" or one word, not '),
    "backup.copy_kms_key": ("two words", 'must be "" or one word, not '),
    "backup.sse": ("AES512", 'must be "", "AES256" or "aws:kms", not "AES512"'),
    "backup.kms_key": ("two words", 'must be "" or one word, not '),
    "dns.zone_id": ("two words", 'must be "" or one word, not '),
    "dns.name": ("orders", 'must be "" or a domain name in small letters, of two labels or more, not '),
}

# settings, sentence
UNKNOWN_KEYS = [
    ({"aws": {"buket": "x"}}, "aws.buket: is an unknown setting; did you mean aws.bucket?"),
    ({"zookeper": {"tick_time": 1000}}, "zookeper: is an unknown section; did you mean [zookeeper]?"),
    ({"tick_time": 1000}, "tick_time: is an unknown setting; did you mean zookeeper.tick_time?"),
    ({"zookeeper": {"globalOutstandingLimit": 7}}, "For other keys of zoo.cfg, use [zookeeper.extra]"),
    ({"zookeeper": {"extra": {"a": "x\ny"}}}, "zookeeper.extra.a: must be one line of ASCII, without a backslash"),
    ({"ensemble": {"id_offset": 253}}, "ensemble.id_offset: the voters' ids would reach 258"),
]

# overrides, says
INVALID_OVERRIDES = [
    ({"node__data_dir": "/etc/zookeeper/data"}, "data_dir must not be conf_dir (/etc/zookeeper) or a folder in it"),
    ({"node__conf_dir": "/var/lib/zookeeper/data"}, "or a folder in it"),
    ({"node__conf_dir": "/var/lib/zookeeper/data/conf"}, "conf_dir must not be data_dir"),
    ({"node__state_dir": "/var/lib/zookeeper/data/state"}, "must stay if the data is lost"),
    ({"node__volume": "/var/lib", "node__state_dir": "/var/lib/zkboot"}, "state_dir must not be volume"),
    ({"node__volume": "/var/lib/zookeeper/data"}, "volume must be a folder above data_dir"),
    ({"node__log_volume": "/var/lib/zookeeper/log"}, "log_volume must be a folder above data_log_dir"),
    ({"node__data_log_dir": "/var/lib/zookeeper/data/log"}, "or neither may be in the other"),
    ({"node__data_dir": "/run/zkboot/data"}, "a reboot deletes this folder"),
    ({"node__data_dir": "data"}, "must be an absolute path"),
    ({"node__data_dir": "/var/../data"}, "must be an absolute path"),
    ({"node__data_dir": "/var/./data"}, "must be an absolute path"),
    ({"node__data_dir": ""}, "must be an absolute path"),
    ({"node__java": "java\u00a0-server"}, "must be one word"),
    ({"zookeeper__jvm_flags": '["-Xss1m", 7]'}, "must be a list of strings"),
    ({"zookeeper__extra__two words": "1"}, "a key of zoo.cfg must be in ASCII, without spaces"),
    ({"zookeeper__extra__4lw.commands.whitelist": "ruok, rouk"}, "you can add the words conf, cons, "),
    ({"zookeeper__tls": "off", "zookeeper__tls_names": '["zk.example.com"]'}, "needs a certificate"),
    ({"zookeeper__tls": "on", "zookeeper__extra__fips-mode": "true"}, "zkboot writes fips-mode itself"),
    ({"node__service": "upstart"}, 'must be "systemd" or "process", not "upstart"'),
    ({"ensemble__max_voters": "0"}, "must be from 1 to 255, not 0"),
    ({"ensemble__id_offset": "251"}, "the voters' ids would reach 256"),
    ({"ensemble__id_offset": "-1"}, "must be from 0 to 254, not -1"),
    ({"ensemble__auto_restore": "inf"}, "must be a finite number, not inf"),
    ({"ensemble__auto_restore": "nan"}, "must be a finite number, not nan"),
    ({"zookeeper__client_port": "2888"}, "client_port and quorum_port are both 2888"),
    (
        {"zookeeper__min_session_timeout": "9000", "zookeeper__max_session_timeout": "8000"},
        "(9000 ms) is above the longest (8000 ms)",
    ),
    ({"zookeeper__min_session_timeout": "90000"}, "the shortest session timeout (90000 ms) is above the longest (40000 ms)"),
    ({"zookeeper__heap": "lots"}, 'must be "" or a size for -Xmx such as "512m" or "2g", not "lots"'),
    ({"zookeeper__jvm_flags": '["-Xmx1g"]'}, "the heap is zookeeper.heap"),
    ({"zookeeper__jvm_flags": "7"}, "must be a list of strings, not 7"),
    ({"zookeeper__extra": "7"}, "must be a table, not 7"),
    ({"aws__endpoint_url": "localhost:5000"}, "http://... or https://..."),
    ({"aws": "3"}, "is a section, not a setting"),
    ({"bucket": "b"}, "did you mean aws.bucket?"),
    ({"zookeeper__quantum": "1"}, "For other keys of zoo.cfg, use [zookeeper.extra]"),
    ({"timing__turn_pause": "61"}, "turn_pause (61 s) must not be above recover_interval (60 s)"),
    ({"timing__start_limit": "1801"}, "start_limit (1801 s) must not be above bootstrap_timeout (1800 s)"),
]

# overrides, says
INVALID_BACKUP_OVERRIDES = [
    ({"backup__interval": "60"}, "backup.interval: must be 0 or at least 3600, not 60"),
    ({"backup__interval": "-1"}, "backup.interval: must be 0 or at least 3600, not -1"),
    ({"backup__prefix": "control/demo/"}, "backup.prefix: must be"),
    ({"backup__prefix": "control"}, "backup.prefix: must be"),
    ({"backup__prefix": "con"}, "backup.prefix: must be"),
    ({"backup__prefix": "/a/"}, "backup.prefix: must be"),
    ({"backup__bucket": "A"}, "backup.bucket: must be"),
    ({"backup__endpoint": "minio"}, "backup.endpoint: must be"),
    ({"backup__sse": "kms"}, 'backup.sse: must be "", "AES256" or "aws:kms", not "kms"'),
    ({"backup__kms_key": "k"}, 'backup.kms_key: kms_key works only with sse = "aws:kms", not with ""'),
    ({"backup__aws_secret_key": "secret"}, "backup.aws_secret_key: everyone on this machine can see a command line"),
    (
        {"aws_secret_key": "secret"},
        "aws_secret_key: access keys must not be in the settings: remove it. zkboot uses the instance role",
    ),
    ({"s3_endpoint": "https://x"}, "s3_endpoint: is called backup.endpoint here"),
    ({"backup__s3_bucket": "x"}, "backup.s3_bucket: is called backup.bucket here"),
]

# overrides
OVERRIDES_WITH_SECRETS = [
    {f"{EXTRA_PROPERTIES_KEY}.ssl.keyStore.password": '"tulips\\n"'},
    {f"{EXTRA_PROPERTIES_KEY}.ssl.keyStore.password": '["tulips"]'},
    {f"{EXTRA_PROPERTIES_KEY}.ssl.keyStore.password=tulips": "1"},
    {f"{EXTRA_PROPERTIES_KEY}": "password: tulips"},
    {"zookeeper.jvm_flags": "-Dmine.password tulips"},
    {"zookeeper.jvm_flags": '["-Dmine.password=two", "tulips"]'},
    {"zookeeper.jvm_flags": '["-Dzookeeper.my.secret=tulips"]', f"{EXTRA_PROPERTIES_KEY}.my.secret": "roses"},
    {"zookeeper.jvm_flags": '["-Dzookeeper.DigestAuthenticationProvider.superDigest=super:tulips"]'},
    {"aws.proxy": "http://ann:tulips@proxy:3128"},
    {"aws.proxy": "ann:tulips@proxy:3128"},
    {"aws.endpoint_url": "s3://ann:tu/lips@host"},
    {"aws.endpoint_url": "s3://tulips@host"},
]

# value
INVALID_ZOO_CFG_VALUES = ['"two\\nlines"', '"back\\\\slash"', '"Schlüssel"', '"blank "', "1.5", "[1]"]

# name, value, says
HARMFUL_PROPERTIES = [
    ("tickTime", "3000", "zkboot writes tickTime itself: set zookeeper.tick_time instead"),
    ("TICKTIME", "3000", "set zookeeper.tick_time instead"),
    (
        "standaloneEnabled",
        "true",
        "zkboot writes standaloneEnabled itself: other servers must be able to join a single server",
    ),
    ("server.1", "a:2888:3888", "members join and leave by themselves"),
    ("forceSync", "no", "a power cut could destroy acknowledged writes"),
    ("skipACL", "yes", "everyone could read and change every znode"),
    ("syncEnabled", "false", "would have a gap that ZooKeeper does not notice"),
    ("observer.syncEnabled", "false", "would have a gap that ZooKeeper does not notice"),
    ("closeSessionTxn.enabled", "false", "no server could read the transaction logs"),
    ("snapshot.trust.empty", "true", "let the old servers write a snapshot"),
    ("snapshot.compression.method", "snappy", 'would read the snapshots too slowly; write "gz"'),
    ("snapshot.compression.method", "GZIP", 'write "gz"'),  # ZooKeeper uses no compression for this value
    ("jute.maxbuffer.extrasize", "4194304", "set zookeeper.jute_maxbuffer"),
    ("leaderServes", "no", "would not answer zkboot either"),
    ("maxCnxns", "1000", "set zookeeper.max_client_cnxns instead"),
    ("enforce.auth.enabled", "true", "not see the quorum; remove it"),
    ("sessionrequireclientsaslauth", "true", "not see the quorum; remove it"),
    ("connectionMaxTokens", "10", "ZooKeeper does not read connectionMaxTokens: write connection_throttle_tokens"),
]

# name, value
DEFAULT_PROPERTIES = [
    ("leaderServes", "yes"),
    ("maxCnxns", "0"),
    ("forceSync", "yes"),
    ("skipACL", "no"),
    ("syncEnabled", "true"),
    ("electionAlg", "3"),
    ("peerType", "participant"),
    ("quorumListenOnAllIPs", "false"),
    ("DigestAuthenticationProvider.digestAlg", "SHA1"),
    ("snapshot.compression.method", ""),
    ("snapshot.compression.method", "GZ"),
    # zkboot writes these values by default:
    ("tickTime", "2000"),
    ("maxClientCnxns", "60"),
    ("snapCount", "100000"),
    ("minSessionTimeout", "4000"),
    ("maxSessionTimeout", "40000"),
    ("dataLogDir", "/var/lib/zookeeper/data"),
    ("reconfigEnabled", "true"),
]

# flags, extra, says
FLAGS_BESIDE_EXTRA = [
    (("-Djute.maxbuffer=4194304",), {}, "zkboot writes it itself: set zookeeper.jute_maxbuffer instead"),
    (("-Djute.maxbuffer=1048575",), {}, ""),
    (("-Dzookeeper.sslQuorum=true",), {}, "ZooKeeper reads sslQuorum only from zoo.cfg: write it into [zookeeper.extra]"),
    (("-Dzookeeper.metricsProvider.httpPort=7000",), {}, "ZooKeeper reads metricsProvider.* only from zoo.cfg"),
    (("-Dzookeeper.4lw.commands.whitelist=ruok",), {}, "write it into [zookeeper.extra]"),
    (("-Dlogback.configurationFile=/my.xml",), {}, "zkboot sets it itself, so that the logs reach the journal"),
    (("-Dzookeeper.server.realm=EXAMPLE.COM", "-Dreadonlymode.enabled=true", "-Dmine=1"), {}, ""),
    ((), {"readonlymode.enabled": "true"}, 'write "-Dreadonlymode.enabled=..." into zookeeper.jvm_flags'),
    ((), {"zookeeper.preAllocSize": "100"}, "zoo.cfg has no keys that begin with zookeeper.: write preAllocSize"),
    (
        ("-Dzookeeper.preAllocSize=100",),
        {"preAllocSize": "200"},
        "zookeeper.extra has another value, and ZooKeeper uses that one",
    ),
    (("-Dzookeeper.preAllocSize=100",), {"preAllocSize": "100"}, ""),
]

# flag, heap, fits
FLAGS_BESIDE_HEAP = [
    ("-Xms4g", "512m", False),
    ("-XX:InitialHeapSize=536870913", "512m", False),
    ("-Xms524289k", "512m", False),
    ("-Xms512m", "512m", True),
    ("-Xms1G", "1g", True),
    ("-Xss4g", "512m", True),
    ("-Xms4g", "", True),  # depends on the machine's memory
]
