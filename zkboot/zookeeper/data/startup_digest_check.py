"""Checks whether the tree that a server has loaded from its own files matches the digests in these files.

A leader writes the digest of its tree behind each transaction. A server compares that digest with its own while it loads its
logs, and serves whatever the result is. No four-letter word reports that comparison. So zkboot configures the server's logging to
write a trace file beside the data:

    mmmm:4294967310 8120 8127mmmm:4294967322 9034 9011 9512 9489loaded

An `m` is a match. A run of mismatches begins with its zxid. Each mismatch then has the digest in the log and the digest of the
tree. Without digests the trace has only `loaded`. These mismatches are harmless:

- The mismatches before the last match. The first transactions differ after a snapshot that a member has synced during writes.
- A difference that the next comparison does not repeat. A leader computes the digest before it applies a write, and computes it
  wrongly for some writes, such as a container that go-zookeeper creates.
- A difference that `digest_charsets` explains.

Any other mismatch suggests that this tree has diverged from the tree of the leader that wrote the log. It is no proof, because a
leader repeats a wrong digest for as long as writes overlap. So the server serves, and zkboot only warns.
"""

import mmap
import os
import re
from contextlib import suppress
from itertools import pairwise
from typing import BinaryIO

from zkboot import files

TRACE_FILE = "zkboot-load"
LOADED_TOKEN = "loaded"
VERDICT_FILE = (
    "zkboot-mismatch"  # caches the analysis of the trace, because the files that the analysis needs may be purged later
)
ANALYZED_TRACE_BYTES = 1 << 16  # this much at the end of a trace holds the last 2,000 mismatches or so
LOGBACK_END_TAG = "</configuration>"
# The server loads its files in the thread `main`, and only that thread has `myid` in its logging context. So the filter turns the
# debugging messages off for all other threads, and a server that serves pays nothing for them.
LOGBACK_TRACE_TEMPLATE = r"""
  <turboFilter class="ch.qos.logback.classic.turbo.DynamicThresholdFilter">
    <key>myid</key>
    <defaultThreshold>@OTHERS@</defaultThreshold>
    <MDCValueLevelPair><value>@MYID@</value><level>DEBUG</level></MDCValueLevelPair>
  </turboFilter>
  <appender name="zkboot-load" class="ch.qos.logback.core.FileAppender">
    <file>@TRAIL@</file>
    <append>false</append>
    <encoder>
      <pattern>%replace(%t %.-90m){'(?s)^main (?:Digests are (m)a|Message:Digests are not.*(:\d+)|Digest in log:( -?\d+), actual tree:( -?\d+)|Snapshot (loaded)).*|.+', '$1$2$3$4$5'}%nopex</pattern>
    </encoder>
  </appender>
  <appender name="zkboot-tree" class="ch.qos.logback.core.ConsoleAppender">
    <filter class="ch.qos.logback.classic.filter.ThresholdFilter"><level>INFO</level></filter>
    <encoder><pattern>%d{ISO8601} [myid:%X{myid}] %-5p [%t:%C{1}@%L] %m%n</pattern></encoder>
  </appender>
  <logger name="org.apache.zookeeper.server.DataTree" level="DEBUG" additivity="false">
    <appender-ref ref="zkboot-load"/>
    <appender-ref ref="zkboot-tree"/>
  </logger>
  <logger name="org.apache.zookeeper.server.ZKDatabase" level="INFO"><appender-ref ref="zkboot-load"/></logger>
"""  # noqa: E501


def add_trace_to_logback_config(logback_config: str, data_dir: str, server_id: int) -> str:
    """Return the logback configuration with the appender that writes the trace file.

    A scratch server has the id 0, and no `myid` in the logging context of any thread.
    """
    before, end_tag, after = logback_config.rpartition(LOGBACK_END_TAG)
    path = f"{data_dir}/{TRACE_FILE}".replace("&", "&amp;").replace("<", "&lt;")
    trace_config = LOGBACK_TRACE_TEMPLATE.replace("@MYID@", str(server_id)).replace(
        "@OTHERS@", "${log.level:-INFO}" if server_id else "DEBUG"
    )
    return before + trace_config.replace("@TRAIL@", path) + end_tag + after if end_tag else logback_config


def find_mismatch_zxid(data_dir: str, log_dir: str) -> int:
    """Return the zxid from which the tree did not match its digests at the last start; 0 if all mismatches are harmless.

    Raises OSError.
    """
    trace_end = _read_trace_end(data_dir)
    if not _ends_with_mismatch(trace_end):
        return 0
    zxid, _, analyzed_trace_end = (files.read_text(f"{data_dir}/{VERDICT_FILE}") or "").partition(" ")
    if analyzed_trace_end != trace_end:
        zxid = str(_analyze_mismatches(data_dir, log_dir))
        with suppress(OSError):
            files.write_atomically(f"{data_dir}/{VERDICT_FILE}", f"{zxid} {trace_end}")
    return int(zxid)


def has_only_harmless_mismatches(data_dir: str) -> bool:
    """Whether the load has ended with mismatches, all of which are harmless. The logs must be in `data_dir` too."""
    return _ends_with_mismatch(_read_trace_end(data_dir)) and not find_mismatch_zxid(data_dir, data_dir)


def remove_trace_and_verdict(data_dir: str) -> None:
    for name in (TRACE_FILE, VERDICT_FILE):
        files.remove_if_exists(f"{data_dir}/{name}")


def _ends_with_mismatch(trace: str) -> bool:
    return bool(re.search(rf"\d{LOADED_TOKEN}$", trace))


def _analyze_mismatches(data_dir: str, log_dir: str) -> int:
    """Return the zxid at which the last run of mismatches begins; 0 if that run is harmless."""
    from zkboot.zookeeper.data import digest_charsets  # the quick check seldom needs this module

    last_run = _read_trace_end(data_dir, ANALYZED_TRACE_BYTES).rpartition("m")[2]
    comparisons = [
        (int(logged_digest), int(logged_digest) - int(tree_digest))
        for logged_digest, tree_digest in re.findall(r" (-?\d+) (-?\d+)", last_run)
    ]
    repeated = [later for earlier, later in pairwise(comparisons) if earlier[1] == later[1]]
    if not repeated:
        return 0
    zxid = _first_zxid_of_last_mismatch_run(data_dir)
    digest, difference = repeated[-1]
    return (
        0
        if digest_charsets.can_explain_digest_difference(
            difference, digest_charsets.load_non_ascii_znodes(data_dir, log_dir, zxid, digest)
        )
        else zxid
    )


def _first_zxid_of_last_mismatch_run(data_dir: str) -> int:
    """Return the zxid at which the last run of mismatches begins, perhaps millions of transactions before the trace's end."""
    with _open_trace(data_dir) as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as trace:
        colon = trace.rfind(b":")
        zxid_match = re.match(rb":(\d+)", trace[colon : colon + 32])
    return int(zxid_match[1]) if zxid_match else 1  # without a zxid, every transaction is in doubt


def _open_trace(data_dir: str) -> BinaryIO:
    return open(os.open(f"{data_dir}/{TRACE_FILE}", os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC), "rb")


def _read_trace_end(data_dir: str, max_bytes: int = 64) -> str:
    """Return the last bytes of the trace file; "" if there is no such file."""
    try:
        with _open_trace(data_dir) as file:
            file.seek(max(file.seek(0, os.SEEK_END) - max_bytes, 0))
            return file.read().decode(errors="replace")
    except FileNotFoundError:
        return ""
