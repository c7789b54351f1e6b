"""Whether the tree that a server has loaded from its own files matches the digests in them.

A leader writes the digest of its tree behind each transaction. A server compares it while it loads its logs, and serves whatever
the result. No four-letter word tells of that comparison, so the server's logging writes a trail beside the data:

    mmmm:4294967310 8120 8127mmmm:4294967322 9034 9011 9512 9489loaded

An `m` is a match. A run of mismatches begins with its zxid; each then has the digest in the log and that of the tree. Without
digests there is only `loaded`. These mismatches do not count:

- Those before the last match. The first transactions differ after a snapshot that a member has copied during writes.
- A difference that the next comparison does not repeat. A leader computes the digest before it applies a write, and for some
  writes wrongly, such as a container that go-zookeeper creates.
- A difference that `charsets` explains.

What remains is a suspicion that this tree differs from that of the leader who wrote the log. It is no proof, because a leader
repeats a wrong digest for as long as writes overlap. So the server serves, and zkboot only warns.
"""

import mmap
import os
import re
from contextlib import suppress
from itertools import pairwise
from typing import BinaryIO

from zkboot import files

TRAIL, LOADED = "zkboot-load", "loaded"
VERDICT = "zkboot-mismatch"  # on the trail: the files that it needs may be purged later
JUDGED = 1 << 16  # bytes at the end of a trail, which hold the last 2,000 mismatches or so
END = "</configuration>"
# The server loads its files in the thread `main`, and only that thread has `myid` in its logging context. So the filter turns the
# debugging messages off for all other threads, and a server that serves pays nothing for them.
LOGBACK = r"""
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


def with_trail(logback: str, data_dir: str, server_id: int) -> str:
    """That configuration of logback, with what writes the trail. A scratch server has the id 0, and no `myid` in any thread."""
    before, end, after = logback.rpartition(END)
    path = f"{data_dir}/{TRAIL}".replace("&", "&amp;").replace("<", "&lt;")
    added = LOGBACK.replace("@MYID@", str(server_id)).replace("@OTHERS@", "${log.level:-INFO}" if server_id else "DEBUG")
    return before + added.replace("@TRAIL@", path) + end + after if end else logback


def mismatch(data_dir: str, log_dir: str) -> int:
    """The transaction from which the tree of the last load did not match; 0 if no mismatch counts. Raises OSError."""
    if not _ends_with_mismatch(end := _trail(data_dir)):
        return 0
    zxid, _, judged = (files.read_text(f"{data_dir}/{VERDICT}") or "").partition(" ")
    if judged != end:
        zxid = str(_judge(data_dir, log_dir))
        with suppress(OSError):
            files.write(f"{data_dir}/{VERDICT}", f"{zxid} {end}")
    return int(zxid)


def is_excused(data_dir: str) -> bool:
    """Whether the load has ended with mismatches, none of which counts. The logs must be in the same folder."""
    return _ends_with_mismatch(_trail(data_dir)) and not mismatch(data_dir, data_dir)


def forget(data_dir: str) -> None:
    """Remove the traces of the last load."""
    for name in (TRAIL, VERDICT):
        files.remove(f"{data_dir}/{name}")


def _ends_with_mismatch(trail: str) -> bool:
    return bool(re.search(rf"\d{LOADED}$", trail))


def _judge(data_dir: str, log_dir: str) -> int:
    from zkboot.zookeeper import charsets  # the quick check seldom needs it

    run = _trail(data_dir, JUDGED).rpartition("m")[2]
    compared = [(int(logged), int(logged) - int(own)) for logged, own in re.findall(r" (-?\d+) (-?\d+)", run)]
    repeated = [later for earlier, later in pairwise(compared) if earlier[1] == later[1]]
    if not repeated:
        return 0
    zxid = _first_of_last_run(data_dir)
    digest, difference = repeated[-1]
    return 0 if charsets.explain(difference, charsets.beyond_ascii(data_dir, log_dir, zxid, digest)) else zxid


def _first_of_last_run(data_dir: str) -> int:
    """Return the zxid at which the last run of mismatches begins. That can be millions of transactions before the trail's end."""
    with _open_trail(data_dir) as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as trail:
        colon = trail.rfind(b":")
        zxid = re.match(rb":(\d+)", trail[colon : colon + 32])
    return int(zxid[1]) if zxid else 1  # without a zxid, every transaction is in doubt


def _open_trail(data_dir: str) -> BinaryIO:
    return open(os.open(f"{data_dir}/{TRAIL}", os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC), "rb")


def _trail(data_dir: str, most: int = 64) -> str:
    """The last bytes of the trail; "" if there is none."""
    try:
        with _open_trail(data_dir) as file:
            file.seek(max(file.seek(0, os.SEEK_END) - most, 0))
            return file.read().decode(errors="replace")
    except FileNotFoundError:
        return ""
