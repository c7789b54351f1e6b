"""The table of ZooKeeper's properties (3.9.7), and what zkboot does with each property.

The check of `[zookeeper.extra]` and `zookeeper.jvm_flags`, Terraform's plan and the documentation all use this table. A property
that is not in the table, such as one of your own Java class, is passed on unchecked. The quick check of each minute reads the
table, so this module imports nothing slow.
"""

import re
from collections.abc import Mapping
from typing import NamedTuple


def _names(text: str) -> tuple[str, ...]:
    return tuple(text.split())


# zkboot writes these properties into zoo.cfg or the JVM's options. The value of each is from the setting beside it.
FROM_SETTINGS: Mapping[str, str] = {
    "dataDir": "node.data_dir",
    "dataLogDir": "node.data_log_dir",
    "tickTime": "zookeeper.tick_time",
    "initLimit": "zookeeper.init_limit",
    "syncLimit": "zookeeper.sync_limit",
    "minSessionTimeout": "zookeeper.min_session_timeout",
    "maxSessionTimeout": "zookeeper.max_session_timeout",
    "maxClientCnxns": "zookeeper.max_client_cnxns",
    "snapCount": "zookeeper.snap_count",
    "autopurge.snapRetainCount": "zookeeper.autopurge_retain",
    "autopurge.purgeInterval": "zookeeper.autopurge_interval",
    "jute.maxbuffer": "zookeeper.jute_maxbuffer",
}


class Refusal(NamedTuple):
    """The restriction on a property that zkboot does not pass on freely. `why` is the reason.

    Two kinds of values are accepted nevertheless: values that match `taken`, a regular expression in lower case, and the value
    that the setting `setting` already has. The fields' names are keys in terraform/settings.json.
    """

    why: str
    taken: str = ""
    setting: str = ""

    def concerns(self, value: str, in_force: Mapping[str, str]) -> bool:
        if self.taken and re.fullmatch(self.taken, value.lower()):
            return False
        return in_force.get(self.setting) != value


YES = "yes|true"
NO = "no|false"
FOUR_LETTER_WORDS = "4lw.commands.whitelist"  # zkboot writes the words that it needs, and adds those of [zookeeper.extra]
KNOWN_WORDS = "conf|cons|crst|dirs|dump|envi|gtmk|hash|isro|mntr|ruok|srst|srvr|stat|stmk|wchc|wchp|wchs"

# zkboot always writes these properties into zoo.cfg with the same value, because it depends on this value.
FIXED: Mapping[str, Refusal] = {
    "standaloneEnabled": Refusal("other servers must be able to join a single server; remove it", NO),
    "reconfigEnabled": Refusal("members can join and leave only with it; remove it", YES),
    "db.autocreate": Refusal("a server with an empty disk must not vote; remove it", NO),
    "quorumListenOnAllIPs": Refusal("a server listens only at the address in its server line; remove it", NO),
    "admin.serverAddress": Refusal(
        "the AdminServer shows the super digest to everyone who connects to it; remove it", r"127\.0\.0\.1"
    ),
    "DigestAuthenticationProvider.superDigest": Refusal("the super password is in SSM, in the parameter aws.secret; remove it"),
    "dynamicConfigFile": Refusal("this file contains the list of members; remove it"),
    FOUR_LETTER_WORDS: Refusal(
        f"you can add the words {KNOWN_WORDS.replace('|', ', ')}, separated by commas, or * for all of them",
        rf"({KNOWN_WORDS}|\*)( *, *({KNOWN_WORDS}|\*))*",
    ),
}

# These properties are part of the server lines, which zkboot and ZooKeeper write.
IN_SERVER_LINES: Mapping[str, Refusal] = {
    "clientPort": Refusal("set zookeeper.client_port instead", setting="zookeeper.client_port"),
    "clientPortAddress": Refusal("a server listens only at the address in its server line; remove it"),
    "peerType": Refusal("zkboot decides which servers vote; remove it", "participant"),
    "server.*": Refusal("members join and leave by themselves; remove it"),
    "group.*": Refusal("each voter must have exactly one vote; remove it"),
    "weight.*": Refusal("each voter must have exactly one vote; remove it"),
}

LOGIN = (
    'zkboot would not see the quorum; remove it. To require a login, set zookeeper.tls = "required", and for SASL zookeeper.sasl'
)
DIGESTS = "zkboot logs in with its own digest to change the members, and this login would fail; remove it"
TEST = "it is only for ZooKeeper's own tests, and breaks the order of transactions; remove it"
GAP = "an observer would write no log. If it became a voter, its log would have a gap that ZooKeeper does not notice; remove it"

# These properties are accepted only with the values given here. With any other value, the ensemble could lose data or its
# protection, or zkboot could no longer observe it.
REFUSED: Mapping[str, Refusal] = {
    "forceSync": Refusal("a power cut could destroy acknowledged writes; remove it", YES),
    "skipACL": Refusal("everyone could read and change every znode; remove it", NO),
    "syncEnabled": Refusal(GAP, YES),
    "observer.syncEnabled": Refusal(GAP, YES),
    "closeSessionTxn.enabled": Refusal("after a change back to true, no server could read the transaction logs; remove it", YES),
    "snapshot.trust.empty": Refusal(
        "for zkboot, transaction logs without a snapshot are damaged; let the old servers write a snapshot, and remove it", NO
    ),
    "snapshot.compression.method": Refusal('zkboot would read the snapshots too slowly; write "gz", or remove it', "|gz"),
    "jute.maxbuffer.extrasize": Refusal(
        "zkboot writes it itself; set zookeeper.jute_maxbuffer, which changes both limits",
        setting="zookeeper.jute_maxbuffer",
    ),
    "datadir.autocreate": Refusal("a new member has no data folder yet, so its server would not start; remove it", YES),
    "electionAlg": Refusal("ZooKeeper starts only with 3; remove it", "3"),
    "oraclePath": Refusal("a minority could continue alone while zkboot replaces the lost majority; remove it"),
    "leaderServes": Refusal("the leader would not answer zkboot either, which would restart it; remove it", YES),
    "maxCnxns": Refusal(
        "a full server would not answer zkboot either, which would restart it; set zookeeper.max_client_cnxns instead", "0"
    ),
    "enforce.auth.enabled": Refusal(LOGIN, NO),
    "sessionRequireClientSASLAuth": Refusal(LOGIN, NO),
    "DigestAuthenticationProvider.enabled": Refusal(DIGESTS, YES),
    "DigestAuthenticationProvider.digestAlg": Refusal(DIGESTS, "sha-?1"),
    "test.allowDiscontinuousProposals": Refusal(TEST, NO),
    "testingonly.initialZxid": Refusal(TEST),
}

# Wrong names in ZooKeeper's administrator's guide: ZooKeeper does not read them. Beside each is the name that ZooKeeper reads.
MISNAMED: Mapping[str, str] = {
    "advancedFlowControlEnabled": "netty.advancedFlowControl.enabled",
    "connectionDecreaseRatio": "connection_throttle_decrease_ratio",
    "connectionDropDecrease": "connection_throttle_drop_decrease",
    "connectionDropIncrease": "connection_throttle_drop_increase",
    "connectionFreezeTime": "connection_throttle_freeze_time",
    "connectionMaxTokens": "connection_throttle_tokens",
    "connectionTokenFillCount": "connection_throttle_fill_count",
    "connectionTokenFillTime": "connection_throttle_fill_time",
    "enforce.auth.scheme": "enforce.auth.schemes",
    "maxConcurrentDiffSyncs": "leader.maxConcurrentDiffSyncs",
    "maxConcurrentSnapSyncs": "leader.maxConcurrentSnapSyncs",
    "maxTimeToWaitForEpoch": "leader.maxTimeToWaitForEpoch",
    "outstandingHandshake.limit": "netty.server.outstandingHandshake.limit",
    "requestStaleConnectionCheck": "request_stale_connection_check",
    "requestStaleLatencyCheck": "request_stale_latency_check",
    "requestThrottleDropStale": "request_throttle_drop_stale",
    "requestThrottleLimit": "request_throttle_max_requests",
    "requestThrottleStallTime": "request_throttle_stall_time",
    "throttledOpWaitTime": "throttled_op_wait_time",
}

# These properties are passed on. ZooKeeper reads them only from zoo.cfg: as a JVM flag they have no effect.
IN_ZOO_CFG = _names("""
    clientPortListenBacklog connectToLearnerMasterLimit jvm.pause.info-threshold.ms jvm.pause.monitor jvm.pause.sleep.time.ms
    jvm.pause.warn-threshold.ms localSessionsEnabled localSessionsUpgradingEnabled metricsProvider.* observerMasterPort
    portUnification quorum.auth.enableSasl quorum.auth.kerberos.servicePrincipal quorum.auth.learner.saslLoginContext
    quorum.auth.learnerRequireSasl quorum.auth.server.saslLoginContext quorum.auth.serverRequireSasl quorum.cnxn.threads.size
    secureClientPort secureClientPortAddress sslQuorum sslQuorumReloadCertFiles
""")

# These properties are passed on. ZooKeeper reads them only from the JVM's options, with exactly these names: in zoo.cfg they have
# no effect.
IN_JVM_FLAGS = _names("""
    follower.nodelay leader.nodelay readonlymode.enabled znode.container.checkIntervalMs znode.container.maxNeverUsedIntervalMs
    znode.container.maxPerMinute zookeeper.server.realm
""")

# These properties are passed on, from zoo.cfg, or as -Dzookeeper.NAME from the JVM's options.
IN_BOTH = _names("""
    IPAuthenticationProvider.usexforwardedfor SASLAuthenticationProvider.superPassword X509AuthenticationProvider.superUser
    admin.commandURL admin.enableServer admin.forceHttps admin.httpVersion admin.idleTimeout admin.needClientAuth
    admin.portUnification admin.rateLimiterIntervalInMS admin.restore.enabled admin.serverPort admin.snapshot.enabled
    allowSaslFailedClients audit.enable audit.impl.class authProvider.* bitHashCacheSize client.certReload client.portUnification
    clientTcpKeepAlive cnxTimeout commitLogCount commitProcessor.maxCommitBatchSize commitProcessor.maxReadBatchSize
    commitProcessor.numWorkerThreads commitProcessor.shutdownTimeout connection_throttle_decrease_ratio
    connection_throttle_drop_decrease connection_throttle_drop_increase connection_throttle_fill_count
    connection_throttle_fill_time connection_throttle_freeze_time connection_throttle_global_session_weight
    connection_throttle_local_session_weight connection_throttle_renew_session_weight connection_throttle_tokens
    connection_throttle_weight_enabled digest.enabled electionPortBindRetry emulate353TTLNodes enableEagerACLCheck
    enforce.auth.schemes enforceQuota ensembleAuthName extendedTypesEnabled fastleader.maxNotificationInterval
    fastleader.minNotificationInterval fips-mode flushDelay follower.skipLearnerRequestToNextProcessor forceSnapshotSync
    forward_learner_requests_to_commit_processor_disabled fsync.warningthresholdms globalOutstandingLimit
    intBufferStartingSizeBytes jmx.log4j.disable jmx.log4j.mbean kerberos.canonicalizeHostNames kerberos.minReLoginTimeMs
    kerberos.removeHostFromPrincipal kerberos.removeRealmFromPrincipal kerberos.shutdownTimeoutMs kinit largeRequestMaxBytes
    largeRequestThreshold leader.ackLoggingFrequency leader.closeSocketAsync leader.maxConcurrentDiffSyncs
    leader.maxConcurrentSnapSyncs leader.maxTimeToWaitForEpoch leaderConnectDelayDuringRetryMs learner.asyncSending
    learner.closeSocketAsync letAnySaslUserDoX maxBatchSize maxGetChildrenResponseCacheSize maxInProcessingDeadWatchers
    maxResponseCacheSize maxWriteQueuePollTime messageTracker.BufferSize messageTracker.Enabled multiAddress.enabled
    multiAddress.reachabilityCheckEnabled multiAddress.reachabilityCheckTimeoutMs multiRead.maxOps multiRead.maxResponseBytes
    netty.advancedFlowControl.enabled netty.server.earlyDropSecureConnectionHandshakes netty.server.outstandingHandshake.limit
    nio.directBufferBytes nio.numSelectorThreads nio.numWorkerThreads nio.sessionlessCnxnTimeout nio.shutdownTimeout
    observer.election.DelayMs observer.reconnectDelayMs observerMaster.sizeLimit pathStats.* preAllocSize quorumCnxnTimeoutMs
    request_stale_connection_check request_stale_latency_check request_throttle_drop_stale request_throttle_max_requests
    request_throttle_stall_time request_throttler.shutdownTimeout requireKerberosConfig sasl.serverconfig security.auth_to_local
    serializeLastProcessedZxid.enabled serverCnxnFactory snapSizeLimitInKb snapshotSizeFactor ssl.* superUser
    superUser.* tcpKeepAlive throttled_op_wait_time txnLogSizeLimitInKb watchManagerName watcherCleanIntervalInSeconds
    watcherCleanThreadsNum watcherCleanThreshold
""")

# These properties are passed on, too. If the settings have no value, zkboot writes the value given here.
UNLESS_GIVEN: Mapping[str, str] = {
    "admin.enableServer": "false",
    "connectToLearnerMasterLimit": "10",
    "leader.maxTimeToWaitForEpoch": "2000",
}
# A server that looks for a leader doubles its wait between two votes, up to the longest wait. With `timing.silence_limit`, one
# follower can begin 8 s before another one. Its wait would have grown so much by then that the election takes 10 s more.
SHORTEST_WAIT = "fastleader.minNotificationInterval"
LONGEST_WAIT = "fastleader.maxNotificationInterval"
QUICK_VOTES: Mapping[str, str] = {LONGEST_WAIT: "500"}


def refused() -> dict[str, Refusal]:
    """Return the restrictions on properties in `[zookeeper.extra]` or in -Dzookeeper.NAME, by the name in lower case."""
    own = {name: Refusal(f"set {setting} instead", setting=setting) for name, setting in FROM_SETTINGS.items()}
    own |= {**FIXED, **IN_SERVER_LINES}
    found = {name: refusal._replace(why=f"zkboot writes {name} itself: {refusal.why}") for name, refusal in own.items()}
    found |= REFUSED
    found |= {name: Refusal(f"ZooKeeper does not read {name}: write {right}") for name, right in MISNAMED.items()}
    for name in IN_JVM_FLAGS:
        found[name] = Refusal(f'ZooKeeper does not read {name} in zoo.cfg: write "-D{name}=..." into zookeeper.jvm_flags')
    return {name.lower(): refusal for name, refusal in found.items()}


def refused_as_flags() -> dict[str, Refusal]:
    """Return the further restrictions on the JVM's options, by the part before "=" in lower case."""
    found = {
        f"-Dzookeeper.{name}": Refusal(f"ZooKeeper reads {name} only from zoo.cfg: write it into [zookeeper.extra]")
        for name in (*IN_ZOO_CFG, FOUR_LETTER_WORDS)
    }
    found["-Dzookeeper.server.realm"] = Refusal("", taken=".*")  # accepted: this option is for Kerberos, not a server line
    buffer = FROM_SETTINGS["jute.maxbuffer"]
    found["-Djute.maxbuffer"] = Refusal(f"zkboot writes it itself: set {buffer} instead", setting=buffer)
    found["-Dlogback.configurationFile"] = Refusal("zkboot sets it itself, so that the logs reach the journal; remove it")
    found["-Dzkboot.elections"] = Refusal("zkboot sets it itself, so that it notices each election at once; remove it")
    for name in ("MaxHeapSize", "MaxRAMPercentage"):
        found[f"-XX:{name}"] = Refusal("zkboot writes -Xmx itself: set zookeeper.heap instead")
    return {name.lower(): refusal for name, refusal in found.items()}


def named(table: Mapping[str, Refusal], name: str) -> Refusal | None:
    """Return the restriction for `name`, or None. The key "server.*" stands for all names that begin with "server."."""
    name = name.lower()
    return table.get(name) or table.get(f"{name.rpartition('.')[0]}.*")


def text_of(value: object) -> str:
    """Return a value of `[zookeeper.extra]` as it is written in zoo.cfg."""
    return str(value).lower() if isinstance(value, bool) else str(value)


# Notes in the documentation about some properties that are passed on.
NOTES: Mapping[str, str] = {
    "admin.enableServer": "default: false, because /commands/system_properties shows all users of the machine the super digest",
    "connectToLearnerMasterLimit": "default: 10 ticks, because initLimit grows with the data; only from `[zookeeper.extra]`",
    "leader.maxTimeToWaitForEpoch": "default: 2000 ms, because initLimit grows with the data",
    LONGEST_WAIT: f"default: 500 ms with `timing.silence_limit`, unless you set {SHORTEST_WAIT}",
    "digest.enabled": "with false, zkboot also writes serializeLastProcessedZxid.enabled=false, so that you can change it back",
    "emulate353TTLNodes": "server ids must then stay below 128 (`ensemble.id_offset`)",
    "extendedTypesEnabled": "server ids must then stay below 255 (`ensemble.id_offset`)",
    "observerMasterPort": "only from `[zookeeper.extra]`; the Terraform module opens it between members",
}


class Row(NamedTuple):
    """A row of the documentation's table: a property, what zkboot does with it, and the reason or a note, or ""."""

    name: str
    does: str
    why: str


def rows() -> list[Row]:
    """Return all rows of the documentation's table of properties, sorted by name."""
    from zkboot.settings.tls_properties import WRITTEN as BY_TLS

    found = [Row(name, f"set `{setting}`", "") for name, setting in FROM_SETTINGS.items()]
    found += [Row(name, "zkboot writes it", refusal.why) for name, refusal in {**FIXED, **IN_SERVER_LINES}.items()]
    found += [Row(name, "restricted" if refusal.taken else "refused", refusal.why) for name, refusal in REFUSED.items()]
    found += [Row(name, "refused", f"ZooKeeper reads it as `{right}`") for name, right in MISNAMED.items()]
    found += [Row(name, "passed on", "only from `[zookeeper.extra]`") for name in IN_ZOO_CFG]
    found += [Row(name, "passed on", 'only as "-DNAME=..." in `zookeeper.jvm_flags`') for name in IN_JVM_FLAGS]
    found += [Row(name, "passed on", "") for name in IN_BOTH]
    told = {row.name: row._replace(why=NOTES.get(row.name, row.why.removesuffix("; remove it"))) for row in found}
    for name in BY_TLS - REFUSED.keys():
        told[name] = Row(name, "passed on", "while the members use no TLS; else zkboot writes it")
    return sorted(told.values(), key=lambda row: row.name.lower())
