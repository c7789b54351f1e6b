"""Builds the command line of the server's JVM.

The arguments are in an argument file (java(1)), which zkboot rewrites before each start. The file holds no secret.
"""

import os
import shutil

from zkboot import files
from zkboot.errors import SettingsError
from zkboot.settings import sizing
from zkboot.settings.keys import Settings
from zkboot.settings.sasl_properties import JAAS_CONFIG_PROPERTY, get_managed_jaas_path
from zkboot.zookeeper.config import dynamic_config, tls_files
from zkboot.zookeeper.data import startup_digest_check
from zkboot.zookeeper.process import raised_heap

MAIN_CLASS = "org.apache.zookeeper.server.quorum.QuorumPeerMain"

LOG_FOLDER = "/var/log/zookeeper"  # the unit's LogsDirectory
# By default the data is on the same disk, and a server needs room there for a snapshot at its start. So these files are bounded:
# the JVM's default names contain the process id, and each crash would leave a further file.
LOG_FOLDER_FLAGS = (
    f"-Xlog:gc*,safepoint:file={LOG_FOLDER}/gc.log:time,uptime,level,tags:filecount=4,filesize=10m",
    f"-XX:ErrorFile={LOG_FOLDER}/hs_err.log",  # the report of the last crash
    f"-XX:HeapDumpPath={LOG_FOLDER}/heap.hprof",  # only if `zookeeper.jvm_flags` asks for a dump; the JVM never overwrites it
)
LOGBACK_FILE = "logback.xml"  # in `node.run_dir`
# This configuration is used if ZooKeeper's distribution has no logback.xml.
FALLBACK_LOGBACK_CONFIG = '<configuration><root level="INFO"><appender-ref ref="zkboot-tree"/></root></configuration>'

# With these flags a server with TLS starts faster, because the JVM skips work that ZooKeeper does not need.
TLS_STARTUP_FLAGS = (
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


def build_arguments(settings: Settings, memory_bytes: int, logback_path: str = "") -> list[str]:
    """Return the JVM's arguments for a machine with this much memory. `logback_path` replaces ZooKeeper's own logback.xml."""
    node = settings.node
    zookeeper = settings.zookeeper
    heap = raised_heap.read_effective_heap(settings, memory_bytes)
    tls_state = tls_files.read_state(node.conf_dir)
    jaas = get_managed_jaas_path(settings)
    jute_extrasize = sizing.compute_jute_extrasize(zookeeper.jute_maxbuffer, sizing.parse_jvm_size(heap))
    return [
        f"-Xmx{heap}",
        "-XX:+ExitOnOutOfMemoryError",
        "-XX:-UsePerfData",  # its shared file would block the server if the disk blocks, and would survive a power cut
        *([f"-XX:SharedArchiveFile={zookeeper.shared_archive}", "-Xshare:auto"] if zookeeper.shared_archive else []),
        "-XX:-CreateCoredumpOnCrash",  # a core file is as large as the heap
        "-XX:-DumpReplayDataOnError",  # each crash of the compiler would leave a further file
        *(LOG_FOLDER_FLAGS if node.service == "systemd" else ["-XX:+ErrorFileToStdout"]),
        *(TLS_STARTUP_FLAGS if tls_state and tls_state.level else ()),
        "-Dfile.encoding=UTF-8",  # ZooKeeper's digest hashes paths in this charset, which on Java 17 is the locale's
        # No server starts if this file is missing, and a scratch server has none.
        *([f"-D{JAAS_CONFIG_PROPERTY}={jaas}"] if jaas and files.exists(jaas) else []),
        *zookeeper.jvm_flags,
        f"-Dlogback.configurationFile={logback_path or distribution_logback_path(settings)}",
        f"-Dzkboot.elections={LOG_FOLDER if node.service == 'systemd' else node.run_dir}/elections",  # zkboot-watch.path reads it
        f"-Djute.maxbuffer={zookeeper.jute_maxbuffer}",
        f"-Dzookeeper.jute.maxbuffer.extrasize={jute_extrasize}",
        "-cp",
        ":".join(find_jars(settings)),
        MAIN_CLASS,
        dynamic_config.zoo_cfg_path(node.conf_dir),
    ]


def distribution_logback_path(settings: Settings) -> str:
    return f"{settings.node.zookeeper_home}/conf/logback.xml"


def find_jars(settings: Settings) -> list[str]:
    """Return the paths of ZooKeeper's jars and of all jars that it needs. Raises SettingsError if there are no jars."""
    lib = f"{settings.node.zookeeper_home}/lib"
    jar_paths = [f"{lib}/{name}" for name in files.list_folder(lib) if name.endswith(".jar")]
    if not jar_paths:
        raise SettingsError(f"node.zookeeper_home: there are no jars in {lib}:", "name the folder of ZooKeeper's distribution")
    return jar_paths


def find_java_executable(settings: Settings) -> str:
    """Return the path of the java command. Raises SettingsError if there is no such command."""
    executable = shutil.which(settings.node.java)
    if executable is None:
        raise SettingsError(
            f"node.java: there is no command {settings.node.java} on this machine:", "install Java 17 or newer, or name it"
        )
    return executable


def check_heap_flags(settings: Settings) -> None:
    """Raise SettingsError for a flag that stops every JVM on this machine from starting: an initial heap above the maximum.

    If `zookeeper.heap` is set, the flags were already checked when the settings were read.
    """
    heap = raised_heap.get_configured_heap(settings, sizing.read_total_memory_bytes())
    for flag in settings.zookeeper.jvm_flags:
        if sizing.is_initial_heap_above_max(flag, heap):
            raise SettingsError(
                f"zookeeper.jvm_flags: {flag}: no JVM starts with more than its heap, and zkboot gives it {heap} on this machine:"
                " lower the flag, or set zookeeper.heap"
            )


def write_argument_file(settings: Settings) -> str:
    """Write the argument file, with one quoted argument on each line, and logback's file beside it.

    Returns the path of the argument file.
    """
    path = f"{settings.node.run_dir}/{raised_heap.ARGUMENT_FILE}"
    logback_path = f"{settings.node.run_dir}/{LOGBACK_FILE}"
    with files.os_errors_as_unknown_fact():
        files.make_folder(settings.node.run_dir)
        data_dir = settings.node.data_dir
        base_config = files.read_text(os.path.realpath(distribution_logback_path(settings))) or FALLBACK_LOGBACK_CONFIG
        files.write_atomically(
            logback_path,
            startup_digest_check.add_trace_to_logback_config(base_config, data_dir, dynamic_config.read_myid(data_dir) or 0),
        )
        escaped = (
            argument.replace("\\", "\\\\").replace('"', '\\"')
            for argument in build_arguments(settings, sizing.read_total_memory_bytes(), logback_path)
        )
        files.write_atomically(path, "".join(f'"{argument}"\n' for argument in escaped))
    return path
