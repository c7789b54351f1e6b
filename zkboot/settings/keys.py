"""Every setting of zkboot. To add one, add a field to a class below.

A field has the type, the default, the limits and a line of help. The checks, `zkboot config` and docs/settings.md are made from
these fields. Durations are in seconds unless the help names another unit.

The quick check of each minute reads the settings, so this module imports nothing slow.
"""

from collections.abc import Iterator, Mapping
from typing import Annotated, Any, NamedTuple

from zkboot.model import MAX_SERVER_ID, Limits, Ports
from zkboot.settings.string_formats import (
    ABSOLUTE_PATH,
    BACKUP_MODE,
    BUCKET_NAME,
    CLUSTER_NAME,
    HOST_NAME_OR_IP,
    JVM_FLAG,
    METADATA_ENDPOINT,
    ON_OR_OFF,
    OPTIONAL_BUCKET,
    OPTIONAL_DOMAIN,
    OPTIONAL_HEAP_SIZE,
    OPTIONAL_PATH,
    OPTIONAL_PREFIX,
    OPTIONAL_PROXY,
    OPTIONAL_URL,
    OPTIONAL_WORD,
    SERVICE_MANAGER,
    SINGLE_LINE,
    SINGLE_WORD,
    SSE_ALGORITHM,
    TLS_MODE,
    StringFormat,
)

PropertyValue = str | int | bool


class Rule(NamedTuple):
    """The help text and the constraints of one setting.

    The bounds `low` and `high` are inclusive. If `least` is set, a number must be either 0 or at least `least`.
    """

    help: str
    low: float = 0
    high: float = float("inf")
    form: StringFormat | None = None
    least: float = 0


class Aws(NamedTuple):
    bucket: Annotated[str, Rule("the S3 bucket of records, reports and backups", form=BUCKET_NAME)]
    region: Annotated[str, Rule('the region; "" asks the instance metadata', form=OPTIONAL_WORD)] = ""
    group: Annotated[str, Rule('the Auto Scaling group; "" asks the instance\'s tags, then the group API', form=SINGLE_LINE)] = ""
    endpoint_url: Annotated[str, Rule('another address for every AWS service; "" is AWS\'s own', form=OPTIONAL_URL)] = ""
    metadata_endpoint: Annotated[str, Rule("the instance metadata service", form=METADATA_ENDPOINT)] = "http://169.254.169.254"
    log_group: Annotated[str, Rule('the CloudWatch log group; "" is none', form=OPTIONAL_WORD)] = ""
    launch_hook: Annotated[str, Rule("the launch hook, completed when the node serves", form=SINGLE_WORD)] = "zkboot-launch"
    termination_hook: Annotated[str, Rule("the termination hook, completed when the node has left", form=SINGLE_WORD)] = (
        "zkboot-terminate"
    )
    secret: Annotated[str, Rule('SSM parameter of the super password; "" is /zkboot/<cluster>/super', form=OPTIONAL_WORD)] = ""
    witness: Annotated[str, Rule('SSM parameter of the cluster id; "" is /zkboot/<cluster>/cluster-id', form=OPTIONAL_WORD)] = ""
    proxy: Annotated[str, Rule('an HTTP proxy for every call to AWS; "" is none', form=OPTIONAL_PROXY)] = ""


class Node(NamedTuple):
    conf_dir: Annotated[str, Rule("the folder of zoo.cfg, which ZooKeeper rewrites", form=ABSOLUTE_PATH)] = "/etc/zookeeper"
    data_dir: Annotated[str, Rule("ZooKeeper's dataDir", form=ABSOLUTE_PATH)] = "/var/lib/zookeeper/data"
    data_log_dir: Annotated[str, Rule('ZooKeeper\'s dataLogDir; "" is data_dir', form=OPTIONAL_PATH)] = ""
    state_dir: Annotated[str, Rule("zkboot's own small files, on the root disk", form=ABSOLUTE_PATH)] = "/var/lib/zkboot"
    volume: Annotated[
        str, Rule('the mount point above data_dir, marked by a file .zkboot-volume; "" is none', form=OPTIONAL_PATH)
    ] = ""
    log_volume: Annotated[
        str,
        Rule('the mount point above data_log_dir of a second volume, marked by the same file; "" is none', form=OPTIONAL_PATH),
    ] = ""
    service: Annotated[str, Rule("systemd, or process: zkboot runs the server itself", form=SERVICE_MANAGER)] = "systemd"
    zookeeper_home: Annotated[str, Rule("ZooKeeper's distribution", form=ABSOLUTE_PATH)] = "/opt/zookeeper"
    java: Annotated[str, Rule("the java command", form=SINGLE_WORD)] = "java"
    run_dir: Annotated[str, Rule("files that do not survive a reboot", form=ABSOLUTE_PATH)] = "/run/zkboot"

    @property
    def log_dir(self) -> str:
        """The folder of the transaction logs: data_log_dir, or data_dir if that is empty."""
        return self.data_log_dir or self.data_dir


class Ensemble(NamedTuple):
    max_voters: Annotated[int, Rule("the largest number of voters; further members are observers", low=1, high=MAX_SERVER_ID)] = 5
    id_offset: Annotated[int, Rule("server ids start above this number", high=MAX_SERVER_ID - 1)] = 0
    auto_restore: Annotated[
        float,
        Rule(
            "zkboot restores a backup up to this age by itself if no member has newer data; 0 turns that off."
            " If you do not set it, data that is proved to lack no write may have any age"
        ),
    ] = 3600
    skip_sequence_numbers: Annotated[
        bool, Rule("if writes may have been lost, sequential znodes skip numbers, so that no number is given out twice")
    ] = True
    replace_after: Annotated[
        float, Rule("a member that restarts have not cured for this long asks Auto Scaling to replace it; 0 turns that off")
    ] = 1800


class Zookeeper(NamedTuple):
    tick_time: Annotated[int, Rule("tickTime, in milliseconds", low=50, high=60_000)] = 2000
    init_limit: Annotated[int, Rule("initLimit, in ticks; 0 is computed from the snapshot's size", high=100_000)] = 0
    sync_limit: Annotated[int, Rule("syncLimit, in ticks", low=1, high=1000)] = 5
    client_port: Annotated[int, Rule("the port for clients; do not change it while the ensemble exists", low=1, high=65_535)] = (
        2181
    )
    quorum_port: Annotated[
        int, Rule("the port on which followers connect to the leader; do not change it either", low=1, high=65_535)
    ] = 2888
    election_port: Annotated[int, Rule("the port for elections; do not change it either", low=1, high=65_535)] = 3888
    metrics_port: Annotated[
        int, Rule("the port at which Prometheus finds the metrics of ZooKeeper and zkboot; 0 is none", high=65_534)
    ] = 0
    snap_count: Annotated[
        int, Rule("snapCount, in transactions; 0 is a third of the znodes at the server's start, 100000 to 1000000", least=2)
    ] = 0
    autopurge_retain: Annotated[int, Rule("autopurge.snapRetainCount, in snapshots", low=3)] = 3
    autopurge_interval: Annotated[int, Rule("autopurge.purgeInterval, in hours; 0 purges nothing")] = 1
    max_client_cnxns: Annotated[int, Rule("maxClientCnxns: connections from one address; 0 is without limit")] = 60
    jute_maxbuffer: Annotated[int, Rule("jute.maxbuffer, in bytes", low=1024, high=2**31 - 1)] = 1_048_575
    min_session_timeout: Annotated[int, Rule("minSessionTimeout, in milliseconds; 0 is two ticks")] = 0
    max_session_timeout: Annotated[int, Rule("maxSessionTimeout, in milliseconds; 0 is twenty ticks")] = 0
    heap: Annotated[str, Rule("the server's heap; \"\" is computed from the machine's memory", form=OPTIONAL_HEAP_SIZE)] = ""
    jvm_flags: Annotated[tuple[str, ...], Rule("more options of the JVM", form=JVM_FLAG)] = ()
    shared_archive: Annotated[str, Rule('a class-data archive (.jsa) for a faster start; "" is none', form=OPTIONAL_PATH)] = (
        "/opt/zookeeper/zookeeper.jsa"
    )
    tls: Annotated[
        str,
        Rule(
            "off: plain text; on: TLS between members, and optional for clients; required: each client needs a certificate"
            ' (mTLS), or a login if sasl is on; "": an existing ensemble keeps its mode, and a new one gets on',
            form=TLS_MODE,
        ),
    ] = ""
    tls_names: Annotated[
        tuple[str, ...], Rule("more DNS names that clients call this node by, for its certificate", form=HOST_NAME_OR_IP)
    ] = ()
    extra: Annotated[Mapping[str, PropertyValue], Rule("other keys of zoo.cfg, written there unchanged")] = {}
    sasl: Annotated[
        str,
        Rule(
            "on: clients can log in by SASL, with the passwords in the SSM parameter /zkboot/<cluster>/sasl;"
            ' with tls = "required", they then need a certificate or such a login',
            form=ON_OR_OFF,
        ),
    ] = "off"


class Backup(NamedTuple):
    # The timer runs every 15 minutes, so shorter intervals than these make no sense.
    interval: Annotated[float, Rule("the time between two backups; 0 turns them off", least=3600)] = 86_400
    prefix: Annotated[str, Rule('what the keys of backups begin with; "" is backups/<cluster>/', form=OPTIONAL_PREFIX)] = ""
    bucket: Annotated[str, Rule('the bucket of backups; "" is aws.bucket', form=OPTIONAL_BUCKET)] = ""
    endpoint: Annotated[str, Rule('another address of S3 for backups alone; "" is aws.endpoint_url', form=OPTIONAL_URL)] = ""
    profile: Annotated[
        str, Rule('a profile of /etc/zkboot/credentials, for backups; "" is the instance role', form=OPTIONAL_WORD)
    ] = ""
    mode: Annotated[
        str, Rule("hot: the server keeps running; cold: the server of one node is stopped during the backup", form=BACKUP_MODE)
    ] = "hot"
    keep_count: Annotated[
        int, Rule("how many of the newest backups are kept; if all keep_ settings are 0, zkboot deletes none")
    ] = 7
    keep_days: Annotated[float, Rule("backups up to this age, in days, are kept too")] = 30
    keep_daily: Annotated[int, Rule("the last backup of a day (UTC) is kept for this many days")] = 0
    keep_weekly: Annotated[int, Rule("the last backup of a week is kept for this many weeks")] = 0
    keep_monthly: Annotated[int, Rule("the last backup of a month is kept for this many months")] = 0
    stream: Annotated[
        str,
        Rule("on: each voter sends its transactions to the bucket every few seconds, for point-in-time recovery", form=ON_OR_OFF),
    ] = "on"
    stream_days: Annotated[
        float, Rule("these transactions are kept for this many days, and always those since the newest verified backup")
    ] = 7
    drill_interval: Annotated[
        float, Rule("the time between two test restores (drills) of the newest backup; 0 turns them off", least=3600)
    ] = 604_800
    copy_bucket: Annotated[str, Rule('a second bucket that each backup is copied to; "" is none', form=OPTIONAL_BUCKET)] = ""
    copy_region: Annotated[str, Rule('its region; "" is aws.region', form=OPTIONAL_WORD)] = ""
    copy_endpoint: Annotated[str, Rule('its address; "" is aws.endpoint_url', form=OPTIONAL_URL)] = ""
    copy_profile: Annotated[
        str, Rule('a profile of /etc/zkboot/credentials for it; "" is the instance role', form=OPTIONAL_WORD)
    ] = ""
    copy_kms_key: Annotated[str, Rule("the KMS key for the copies, in their region", form=OPTIONAL_WORD)] = ""
    sse: Annotated[str, Rule('server-side encryption: AES256 or aws:kms; "" is the bucket\'s own', form=SSE_ALGORITHM)] = ""
    kms_key: Annotated[str, Rule('the key of aws:kms, which the role may use; "" is the account\'s own', form=OPTIONAL_WORD)] = ""


class Timing(NamedTuple):
    recover_interval: Annotated[float, Rule("the time between two runs of `zkboot recover`", low=1)] = 60
    bootstrap_timeout: Annotated[float, Rule("how long `zkboot wait` and `zkboot bootstrap` try", low=1)] = 1800
    report_interval: Annotated[float, Rule("how often a node writes its report while there is no quorum", low=0.1)] = 20
    consistency: Annotated[float, Rule("how long EC2 may take to list a new instance", low=0.1)] = 300
    start_limit: Annotated[float, Rule("how long a server's start may take before it counts as failed", low=1)] = 60
    canary: Annotated[
        float,
        Rule(
            "how long the first instance with a new image or setting is compared with the others before any of them is replaced;"
            " 0 turns that off",
            high=900,
        ),
    ] = 60
    turn_pause: Annotated[float, Rule("the longest pause between two turns while the node is not healthy", low=0.05)] = 3
    audit_interval: Annotated[
        float, Rule("the time between two full checks by the leader; other members make one six times less often", low=1)
    ] = 600
    silence_limit: Annotated[
        float,
        Rule(
            "how long a member's host may be silent before its leader or followers give it up; 0 leaves that to syncLimit,"
            " and is the default if you change zookeeper.tick_time or sync_limit",
            least=1,
            high=600,
        ),
    ] = 1.5
    client_timeout: Annotated[float, Rule("the time limit of one ZooKeeper client operation", low=0.1)] = 10
    ask_timeout: Annotated[float, Rule("the time limit of one four-letter command", low=0.05)] = 1


class Dns(NamedTuple):
    zone_id: Annotated[
        str, Rule('the hosted zone of Route 53 for the DNS records of the members; "" is none', form=OPTIONAL_WORD)
    ] = ""
    name: Annotated[
        str,
        Rule(
            "the DNS name of all members that serve, such as zk.a.internal; server 1 is zk-1.a.internal too", form=OPTIONAL_DOMAIN
        ),
    ] = ""


class Settings(NamedTuple):
    """All settings.

    An empty `data_log_dir`, `secret`, `witness`, `backup.prefix` or `backup.bucket` is already replaced by its default.
    """

    cluster: Annotated[str, Rule("the ensemble's name", form=CLUSTER_NAME)]
    aws: Aws
    node: Node = Node()
    ensemble: Ensemble = Ensemble()
    zookeeper: Zookeeper = Zookeeper()
    timing: Timing = Timing()
    backup: Backup = Backup()
    dns: Dns = Dns()
    any_age: bool = False  # not a setting: `loading` makes it True if the operator has not set ensemble.auto_restore

    @property
    def max_stale_role_seconds(self) -> float:
        """The time for which a server can report an outdated role (measured: up to syncLimit + 2 ticks)."""
        return (self.zookeeper.sync_limit + 2) * self.zookeeper.tick_time / 1000

    def build_policy_limits(self) -> Limits:
        """Return the limits that the decision table uses."""
        return Limits(
            max_voters=self.ensemble.max_voters,
            id_offset=self.ensemble.id_offset,
            staleness=self.max_stale_role_seconds,
            start=self.timing.start_limit,
            consistency=self.timing.consistency,
            auto_restore=self.ensemble.auto_restore,
            lossless_restore_at_any_age=self.any_age,
            replace_after=self.ensemble.replace_after,
            report=self.timing.report_interval,
            backups=self.backup.interval > 0,
            ports=Ports(self.zookeeper.client_port, self.zookeeper.quorum_port, self.zookeeper.election_port),
            canary=self.timing.canary,
            dns_drain_seconds=min(90.0, self.timing.consistency)
            if self.dns.name
            else 0.0,  # a minute for Route 53, then the records' TTL
        )


class Key(NamedTuple):
    """The definition of one setting, which is also one row of the settings' reference.

    `type` is str, bool, int, float, tuple (a list of strings) or Mapping (a table). `default` is None for a required key.
    """

    name: str
    type: Any
    default: Any
    rule: Rule


SECTIONS: Mapping[str, type] = {
    "aws": Aws,
    "node": Node,
    "ensemble": Ensemble,
    "zookeeper": Zookeeper,
    "timing": Timing,
    "backup": Backup,
    "dns": Dns,
}
EXTRA_PROPERTIES_KEY = "zookeeper.extra"
JVM_FLAGS_KEY = "zookeeper.jvm_flags"


def _collect_key_definitions() -> Iterator[Key]:
    cluster: Any = Settings.__annotations__["cluster"]
    yield Key("cluster", str, None, cluster.__metadata__[0])
    for section, section_class in SECTIONS.items():
        defaults: Mapping[str, Any] = section_class._field_defaults  # type: ignore[attr-defined]
        for field, annotated in section_class.__annotations__.items():
            declared_type = annotated.__origin__
            yield Key(
                f"{section}.{field}",
                getattr(declared_type, "__origin__", declared_type),
                defaults.get(field),
                annotated.__metadata__[0],
            )


KEYS: Mapping[str, Key] = {key.name: key for key in _collect_key_definitions()}
