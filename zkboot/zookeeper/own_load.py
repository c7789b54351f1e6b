"""Whether the tree that a server has loaded from its own files is the tree that the ensemble had.

A leader writes the digest of its tree behind each transaction. A server compares it while it loads its logs, and serves whatever
the result. Only the last comparison counts here: the first transactions also differ after a snapshot that a member has copied
during writes. No four-letter word tells of that comparison, so the server's logging writes a trail beside the data:

    mmmm:4294967310mmmm:4294967322loaded

An `m` is a match. A number is the zxid with which a run of mismatches begins. Without digests there is only `loaded`.

A finding is kept until the data is archived or an operator accepts it. The next load would not show it: the server's next
snapshot has the digest of the wrong tree.
"""

import os
import re

from zkboot import files

TRAIL, KEPT = "zkboot-load", "zkboot-mismatch"
LOADED, ACCEPTED = "loaded", " accepted"
END = "</configuration>"
# The server loads its files in the thread `main`, and only that thread has `myid` in its logging context. So the filter turns the
# debugging messages off for all other threads, and a server that serves pays nothing for them.
LOGBACK = r"""
  <turboFilter class="ch.qos.logback.classic.turbo.DynamicThresholdFilter">
    <key>myid</key>
    <defaultThreshold>${log.level:-INFO}</defaultThreshold>
    <MDCValueLevelPair><value>@MYID@</value><level>DEBUG</level></MDCValueLevelPair>
  </turboFilter>
  <appender name="zkboot-load" class="ch.qos.logback.core.FileAppender">
    <file>@TRAIL@</file>
    <append>false</append>
    <encoder>
      <pattern>%replace(%t %.-90m){'(?s)^main (?:Digests are (m)a|Message:Digests are not.*(:\d+)|Snapshot (loaded)).*|.+', '$1$2$3'}%nopex</pattern>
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
    """That configuration of logback, with what writes the trail."""
    before, end, after = logback.rpartition(END)
    path = f"{data_dir}/{TRAIL}".replace("&", "&amp;").replace("<", "&lt;")
    return before + LOGBACK.replace("@MYID@", str(server_id)).replace("@TRAIL@", path) + end + after if end else logback


def is_over(data_dir: str) -> bool:
    """Whether the server has loaded its files since `begin`. All functions here may raise OSError."""
    return _trail(data_dir).endswith(LOADED)


def mismatch(data_dir: str) -> int:
    """The transaction from which the loaded tree is wrong; 0 if none is known, or an operator has accepted it."""
    kept = re.fullmatch(rf"(\d+)({ACCEPTED})?\n", files.read_text(f"{data_dir}/{KEPT}") or "")
    if kept and not kept[2]:
        return int(kept[1])
    found = _found(data_dir)
    return 0 if kept and found == int(kept[1]) else found


def begin(data_dir: str) -> None:
    """Keep the finding of the last load, before the next one."""
    if zxid := mismatch(data_dir):
        files.write(f"{data_dir}/{KEPT}", f"{zxid}\n")
    files.remove(f"{data_dir}/{TRAIL}")


def accept(data_dir: str) -> None:
    """From now on this tree counts as right, also if the next load has the same finding."""
    if zxid := _found(data_dir) or mismatch(data_dir):
        files.write(f"{data_dir}/{KEPT}", f"{zxid}{ACCEPTED}\n")


def forget(data_dir: str) -> None:
    for name in (TRAIL, KEPT):
        files.remove(f"{data_dir}/{name}")


def _found(data_dir: str) -> int:
    found = re.search(rf"(\d+){LOADED}", _trail(data_dir))
    return int(found[1]) if found else 0


def _trail(data_dir: str) -> str:
    """The end of the trail; "" if there is none."""
    try:
        with open(os.open(f"{data_dir}/{TRAIL}", os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC), "rb") as file:
            file.seek(max(file.seek(0, os.SEEK_END) - 64, 0))
            return file.read().decode(errors="replace")
    except FileNotFoundError:
        return ""
