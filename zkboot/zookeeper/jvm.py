"""Builds the command line of the server's JVM.

The arguments are in an argument file (java(1)), which zkboot rewrites before each start. The file holds no secret.
"""

import os
import shutil

from zkboot import files
from zkboot.errors import SettingsError
from zkboot.settings import sizing
from zkboot.settings.keys import Settings
from zkboot.settings.sasl_properties import JAAS, jaas_file
from zkboot.zookeeper import configuration, own_load, tls_folder

MAIN = "org.apache.zookeeper.server.quorum.QuorumPeerMain"

LOG_FOLDER = "/var/log/zookeeper"  # the unit's LogsDirectory
LOGBACK = "logback.xml"  # in `node.run_dir`
# This configuration is used if ZooKeeper's distribution has no logback.xml.
CONSOLE = '<configuration><root level="INFO"><appender-ref ref="zkboot-tree"/></root></configuration>'

# With these flags a server with TLS starts faster, because the JVM skips work that ZooKeeper does not need.
TLS_FLAGS = (
    "-Djavax.net.ssl.trustStore=NONE",  # the JVM need not read the public CAs, because zoo.cfg names the trusted CAs
    "-Djdk.tls.namedGroups=secp256r1",  # every client knows this curve of the certificates, so the JVM loads no other curve
    # Netty encrypts a public sample key to test the JVM. These two flags make that encryption cheap.
    "-Dkeystore.pkcs12.keyPbeIterationCount=1",
    "-Dkeystore.pkcs12.certPbeIterationCount=1",
    # At its start, a server runs much code for TLS a few times. To optimize all of it takes a quarter of the CPU time. So the JVM
    # optimizes a method after five times as many calls or loops as by default. On a busy server this is a matter of seconds.
    "-XX:Tier4InvocationThreshold=25000",
    "-XX:Tier4CompileThreshold=75000",
    "-XX:Tier4BackEdgeThreshold=200000",
)


def arguments(settings: Settings, memory: int, logback: str = "") -> list[str]:
    """Return the JVM's arguments for a machine with this much memory. `logback_path` replaces ZooKeeper's own logback.xml."""
    node = settings.node
    zookeeper = settings.zookeeper
    heap = zookeeper.heap or sizing.heap(memory)
    tls_state = tls_folder.read(node.conf_dir)
    jaas = jaas_file(settings)
    return [
        f"-Xmx{heap}",
        "-XX:+ExitOnOutOfMemoryError",
        "-XX:-UsePerfData",  # its shared file would block the server if the disk blocks, and would survive a power cut
        *([f"-XX:SharedArchiveFile={zookeeper.shared_archive}", "-Xshare:auto"] if zookeeper.shared_archive else []),
        *(_diagnostics(sizing.bytes_of(heap)) if node.service == "systemd" else []),
        *(TLS_FLAGS if tls_state and tls_state.level else ()),
        "-Dfile.encoding=UTF-8",  # ZooKeeper's digest hashes paths in this charset, which on Java 17 is the locale's
        # No server starts if this file is missing, and a scratch server has none.
        *([f"-D{JAAS}={jaas}"] if jaas and files.exists(jaas) else []),
        *zookeeper.jvm_flags,
        f"-Dlogback.configurationFile={logback or own_logback(settings)}",
        f"-Dzkboot.elections={LOG_FOLDER if node.service == 'systemd' else node.run_dir}/elections",  # zkboot-watch.path reads it
        f"-Djute.maxbuffer={zookeeper.jute_maxbuffer}",
        f"-Dzookeeper.jute.maxbuffer.extrasize={sizing.extra_size(zookeeper.jute_maxbuffer, sizing.bytes_of(heap))}",
        "-cp",
        ":".join(jars(settings)),
        MAIN,
        configuration.zoo_cfg(node.conf_dir),
    ]


def own_logback(settings: Settings) -> str:
    return f"{settings.node.zookeeper_home}/conf/logback.xml"


def _diagnostics(heap: int) -> list[str]:
    """Return the JVM's flags for the files that an operator needs after a crash: the garbage collector's log, and a heap dump.

    The log takes up to 50 MB. Only one heap dump is kept: the next dump is written after an operator has deleted the first. A
    dump can be twice as large as the heap. If a dump could fill the root disk, none is made, because zkboot needs that disk.
    """
    collector = f"-Xlog:gc*,safepoint:file={LOG_FOLDER}/gc.log:time,uptime,level,tags:filecount=4,filesize=10m"
    if files.room(os.path.dirname(LOG_FOLDER)) < 2 * heap:
        return [collector]
    dump = f"{LOG_FOLDER}/heap.hprof"  # the JVM never overwrites an existing dump
    return [collector, "-XX:+HeapDumpOnOutOfMemoryError", f"-XX:HeapDumpPath={dump}"]


def jars(settings: Settings) -> list[str]:
    """Return the paths of ZooKeeper's jars and of all jars that it needs. Raises SettingsError if there are no jars."""
    lib = f"{settings.node.zookeeper_home}/lib"
    found = [f"{lib}/{name}" for name in files.listing(lib) if name.endswith(".jar")]
    if not found:
        raise SettingsError(f"node.zookeeper_home: there are no jars in {lib}:", "name the folder of ZooKeeper's distribution")
    return found


def java(settings: Settings) -> str:
    """Return the path of the java command. Raises SettingsError if there is no such command."""
    found = shutil.which(settings.node.java)
    if found is None:
        raise SettingsError(
            f"node.java: there is no command {settings.node.java} on this machine:", "install Java 17 or newer, or name it"
        )
    return found


def expect_heap(settings: Settings) -> None:
    """Raise SettingsError for a flag that stops every JVM on this machine from starting: an initial heap above the maximum.

    If `zookeeper.heap` is set, the flags were already checked when the settings were read.
    """
    heap = settings.zookeeper.heap or sizing.heap(sizing.memory_of_machine())
    for flag in settings.zookeeper.jvm_flags:
        if sizing.is_above(flag, heap):
            raise SettingsError(
                f"zookeeper.jvm_flags: {flag}: no JVM starts with more than its heap, and zkboot gives it {heap} on this machine:"
                " lower the flag, or set zookeeper.heap"
            )


def write_arguments(settings: Settings) -> str:
    """Write the argument file, with one quoted argument on each line, and logback's file beside it.

    Returns the path of the argument file.
    """
    path = f"{settings.node.run_dir}/java.arguments"
    logback = f"{settings.node.run_dir}/{LOGBACK}"
    with files.unknown_on_error():
        files.make_folder(settings.node.run_dir)
        data_dir = settings.node.data_dir
        given = files.read_text(os.path.realpath(own_logback(settings))) or CONSOLE
        files.write(logback, own_load.with_trail(given, data_dir, configuration.own_id(data_dir) or 0))
        escaped = (a.replace("\\", "\\\\").replace('"', '\\"') for a in arguments(settings, sizing.memory_of_machine(), logback))
        files.write(path, "".join(f'"{a}"\n' for a in escaped))
    return path
