"""The quick check lets `zkboot recover` end at once if this node is healthy, without asking AWS.

The check asks the local server and the instance metadata, and reads the configuration and the node state. Any doubt and any error
leads to a full check. The quick check also writes the metrics, stores the health probe, purges a disk that fills up, and verifies
a large snapshot, so that no repair has to wait for that verification.

A healthy node runs this every minute, so no slow module may be imported here.
"""

import json
import sys
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple, cast

from zkboot import files
from zkboot.aws.imds import Imds
from zkboot.errors import ZkbootError
from zkboot.host.clock import NodeClock
from zkboot.loop.lock import Busy, node_lock
from zkboot.loop.memory import Noted, last_pulse
from zkboot.model import SERVING_MODES, Configuration, Mode, ProbeResult, Role
from zkboot.monitoring import figures
from zkboot.node_protocols import Peer
from zkboot.settings import sizing
from zkboot.settings.keys import Settings
from zkboot.settings.loading import load
from zkboot.stream.local_purge import purge_if_disk_is_filling
from zkboot.tls.problems import read_secret_failure
from zkboot.tls.status import is_late
from zkboot.zookeeper.config import dynamic_config, tls_files
from zkboot.zookeeper.data import node_state_file, startup_digest_check
from zkboot.zookeeper.data.snapshot_verifier import SnapshotVerifier
from zkboot.zookeeper.protocol import four_letter_words, health_probe, tcp_timeouts

TIMER = ["recover", "--quiet"]
OTHERS_AUDIT = 6  # the other members run a full check this many times less often than the leader
ELECTION = 0.6  # the voters usually elect a leader in less time, and then there is nothing to repair
ASK_AGAIN = 0.05


class Facts(NamedTuple):
    """The facts of a quick check. `uptime` and `full_check_interval` are in seconds."""

    terminating: bool
    state: Noted
    generation: Mapping[str, Any]
    configuration: Configuration | None  # the committed configuration beside zoo.cfg
    answer: Peer | None  # the answer of this node's server
    boot_id: str
    uptime: float
    audit_interval: float
    stored: bool = True
    certificate_days: float | None = None  # of this node's certificate or the CAs; None without TLS
    mismatch: int = 0  # see `Disk`
    secret_failure: str = ""  # why this member could not use a secret when it last tried


def ends_here(argv: list[str]) -> bool:
    """Whether this is the timer's command line, and the node is healthy. The command line is then not even parsed."""
    try:
        return argv == TIMER and bool(healthy(load(None, {})))
    except ZkbootError:
        return False  # the command meets the same error and reports it


def healthy(settings: Settings) -> str:
    """Write the metrics and return the message of a healthy node, or return "" if a full check is needed."""
    try:
        # The purge runs here because a full disk must be purged even if no cycle gets as far as its housekeeping.
        with suppress(OSError):
            if purged := purge_if_disk_is_filling(settings):
                print(purged, file=sys.stderr)
        facts = _gather(settings)
        with suppress(ZkbootError):  # the next full check reports the error
            tcp_timeouts.apply_to_quorum_connections(settings)
        if doubt(facts) or facts.answer is None or not _writes_come_back(settings, facts):
            return ""
        figures.write(settings, figures.HEALTHY)
        with suppress(OSError):
            SnapshotVerifier(sizing.longest_record(settings.zookeeper.jute_maxbuffer), settings.node.run_dir).verify_newest(
                settings.node.data_dir
            )
    except Exception:
        return ""  # the full check meets the same error and reports it
    return f"healthy: server {facts.state['server_id']} serves as {facts.answer.mode} in generation {facts.state['created']}"


def doubt(facts: Facts) -> str:
    """Return why a full check is needed, or "" if the node is healthy."""
    state = facts.state
    answer = facts.answer
    if facts.terminating:
        return "Auto Scaling is terminating this instance"
    if answer is None or answer.mode not in SERVING_MODES:
        return "the server does not serve"
    if state.get("created") is None or state["created"] != facts.generation.get("generation"):
        return "the disk's generation was not seen created"
    if state.get("let_in") is not True:
        return "the launch hook is not known to be done"
    if state.get("healthy") is not True:
        return "the last full turn found more to do"
    if state.get("restart_due"):
        return "a rolling restart is due"
    if not facts.stored and answer.has_written:
        return "the disk has no snapshot or no transaction log"
    if facts.mismatch:
        return "the tree that the server has loaded does not match its digests"
    if is_late(facts.certificate_days):
        return "a certificate was not renewed in time"
    if facts.secret_failure:
        return "a secret could not be used"
    return _not_member(facts, answer.mode) or _not_in_step(answer, facts.configuration) or _unaudited(facts, answer.mode)


def _not_member(facts: Facts, mode: Mode) -> str:
    """Return why this node may not be a member, or "".

    A server that was removed from the configuration still says `follower`, so the configuration is checked.
    """
    configuration = facts.configuration
    state = facts.state
    own = configuration.find_server(state.get("server_id", 0)) if configuration else None
    if configuration is None or own is None or own.address != state.get("address") or own.id != facts.generation.get("server_id"):
        return "the configuration does not name this node"
    if configuration.version != state.get("version"):
        # An operator's command writes the configuration again, so that the members read the record.
        return "the configuration has changed since the last full turn"
    if (own.role is Role.OBSERVER) != (mode is Mode.OBSERVER):
        return f"the configuration has this node as {own.role}, the server says {mode}"
    return ""


def _not_in_step(answer: Peer, configuration: Configuration | None) -> str:
    """Describe how many members are synced if some are not, else return "". Only the leader knows these numbers."""
    if answer.mode is Mode.LEADER and answer.synced_followers + 1 != answer.quorum_size:
        return f"{answer.synced_followers + 1} of {answer.quorum_size} voters are in step"
    if configuration and answer.synced_observers is not None and answer.synced_observers < len(configuration.observers):
        return f"{answer.synced_observers} of {len(configuration.observers)} observers are in step"
    return ""


def _unaudited(facts: Facts, mode: Mode) -> str:
    """Return a reason if the periodic full check is due, else "".

    The leader checks the ensemble. The other members check only their own disk, and less often.
    """
    due = until_audit(facts.state, facts.boot_id, facts.uptime, facts.audit_interval, mode) == 0
    return "a full check is due" if due else ""


def until_audit(state: Noted, boot_id: str, uptime: float, audit_interval: float, mode: Mode) -> float:
    """Return the seconds until the periodic full check is due, or 0 if it is due now. `mode` is that of this node's server."""
    interval = audit_interval * (1 if mode is Mode.LEADER else OTHERS_AUDIT)
    audited = state.get("audited") if state.get("boot") == boot_id else None
    if audited is None or uptime < audited:
        return 0.0
    return max(audited + interval - uptime, 0.0)


def _gather(settings: Settings) -> Facts:
    """Gather the facts, cheapest first. A fact that cannot be read may raise any exception."""
    node = settings.node
    state = cast(Noted, node_state_file.read_node_state(node))
    server = (state["address"], settings.zookeeper.client_port)
    clock = NodeClock()
    return Facts(
        state=state,
        generation=_read_json(f"{node.data_dir}/zkboot.json"),
        configuration=dynamic_config.read_committed(node.conf_dir),
        answer=_settled(lambda: four_letter_words.query_server_stats([server], settings.timing.ask_timeout)[server]),
        terminating=Imds(settings.aws.metadata_endpoint).terminating(),
        boot_id=clock.boot_id(),
        uptime=clock.monotonic(),
        audit_interval=settings.timing.audit_interval,
        stored=any(name.startswith("snapshot.") for name in files.listing(f"{node.data_dir}/version-2"))
        and any(name.startswith("log.") for name in files.listing(f"{node.log_dir}/version-2")),
        certificate_days=tls_files.days_until_expiry(node.conf_dir, clock.now()),
        mismatch=startup_digest_check.find_mismatch_zxid(node.data_dir, node.log_dir),
        secret_failure=read_secret_failure(settings),
    )


def pulses(facts: Facts, take: Callable[[str], ProbeResult | None]) -> Noted:
    """Probe this node's server, and return the fields to store in the node state. The leader also probes the other members."""
    address = facts.state["address"]
    own = take(address)
    if own is None or facts.configuration is None:
        return {}  # the server refuses this client, and a full check would learn no more
    members = facts.configuration.servers if own.mode is Mode.LEADER else ()
    others = (take(member.address) for member in members if member.address != address)
    ailing = own.diagnose(last_pulse(facts.state)) or any(other and other.diagnose(None) for other in others)
    return {"pulse": own._asdict(), "healthy": False} if ailing else {"pulse": own._asdict()}


def _writes_come_back(settings: Settings, facts: Facts) -> bool:
    """Run the health probes, save their result if the node lock is free, and return whether no server has a symptom."""
    if found := pulses(facts, lambda address: health_probe.probe_member(settings, address)):
        with suppress(Busy, OSError), node_lock(settings.node.state_dir, 0.0, print, NodeClock()):
            node_state_file.write_node_state(settings.node, node_state_file.read_node_state(settings.node) | found)
    return found.get("healthy", True)


def _settled(ask: Callable[[], Peer | None]) -> Peer | None:
    """Return the server's answer. While the server looks for a leader, it is polled until the election should be over."""
    end = time.monotonic() + ELECTION
    answer = ask()
    while answer is not None and answer.mode is Mode.NONE and time.monotonic() < end:
        time.sleep(ASK_AGAIN)
        answer = ask()
    return answer


def _read_json(path: str) -> dict[str, Any]:
    with open(path, encoding="utf-8") as file:
        content = json.load(file)
    if not isinstance(content, dict) or content.get("schema", 1) != 1:
        raise ValueError(path)
    return content
