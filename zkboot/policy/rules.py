"""The rules that adjust the decision of any row. `table.COMMON_RULES` gives their order, and says what each does."""

from zkboot.model import Action, Code, Decision, DiskState, State, Symptom
from zkboot.policy import rolling, wrong_tree
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.health import differs
from zkboot.policy.member import launching
from zkboot.policy.shared import halt, lasting
from zkboot.policy.terms import LEFT, UNWELL, WAITS

STARTS = 5  # after this many failed starts in a row, the server is started less often
MANY_NAMES = 10_000  # with so many, an answer to `mntr` has 2 MB
# All other actions only report, finish what was begun, or stop what must not run.
HELD = (
    *(Action.ADOPT, Action.START, Action.REJOIN, Action.RESTART, Action.RECONFIGURE, Action.JOIN, Action.ROLL),
    *(Action.CREATE, Action.SEED, Action.RESEED, Action.RESTORE, Action.MEND, Action.ARCHIVE, Action.REPLACE, Action.STOP_STUCK),
)
# These actions go on if it is unknown whether the cluster is paused: a member keeps its own server running without AWS.
WITHOUT_AWS = (Action.START, Action.RESTART, Action.STOP_STUCK, Action.MEND)


def stay_behind(w: ClusterView, d: Decision) -> Decision:
    """Halt instead of a reseed or restore if the cluster's data continues elsewhere, so that no second ensemble begins."""
    if not w.seen.moved or d.name not in ("reseed", "restore", "operator_chooses"):
        return d
    ways = (
        "destroy this stack, once you have saved what you need from it",
        "`zkboot reseed` or `zkboot restore` goes on here all the same: two ensembles then have different data",
    )
    found = halt(f"too few voters of cluster {w.seen.cluster} remain, and {w.seen.moved}. An operator must choose:", *ways)
    return d._replace(action=Action.HALT, reason=found.reason, choices=found.choices, whole=False)


def pause(w: ClusterView, d: Decision) -> Decision:
    joins_again = d.action is Action.LEAVE and w.seen.terminating is not True
    if d.action not in HELD and not joins_again:
        return d
    if w.seen.pause:
        d = waiting(d, f"{w.seen.pause}; then: {d.reason}")
    return d._replace(pausable=True)


def crash_loop(w: ClusterView, d: Decision) -> Decision:
    seen = w.seen
    every = w.seen.limits.start / 2
    if not starts_server(w, d) or seen.starts < STARTS or seen.since_start >= every:
        return d
    ended = f"the server has ended soon after each of its last {seen.starts} starts"
    reason = f"waiting: {ended}, and it is started again every {every:.0f} s; {seen.places.logs}"
    return waiting(d, reason)._replace(code=Code.CRASH_LOOP)


def symptoms(w: ClusterView, d: Decision) -> Decision:
    """Turn a healthy decision into a wait if the health probe fails, and append a warning for each milder symptom."""
    vitals = w.seen.vitals
    said = f"server {w.own_id} {vitals.symptom}"
    if d.action in (Action.HEALTHY, Action.LET_IN) and vitals.symptom not in (Symptom.NONE, Symptom.OVERLOADED, Symptom.DIFFERS):
        return waiting(d, f"waiting: {said}; zkboot tries again")
    if d.action in (Action.HEALTHY, Action.WAIT) and vitals.symptom not in (Symptom.NONE, Symptom.DIFFERS):
        d = with_warning(d, said)
    mismatch = wrong_tree.warning(w) if d.action in (Action.HEALTHY, Action.WAIT) else ""
    if mismatch:
        d = with_warning(d, mismatch)._replace(code=d.code or (Code.OTHER_TREE if differs(w) else Code.NONE))
    if d.action is not Action.HALT and vitals.out_of_memory:
        d = with_warning(d, 'the server ran out of memory: see "The heap is full" in the manual')
    if d.action in (Action.HEALTHY, Action.WAIT) and vitals.names > MANY_NAMES:
        rounded_count = vitals.names // 1000 * 1000
        slow = f"`mntr` is slow, because the server keeps metrics for more than {rounded_count:,} top-level znodes"
        d = with_warning(d, f"{slow}. Let clients write below one parent, then type `zkboot restart`")
    return d


def restart_waits(w: ClusterView, d: Decision) -> Decision:
    waits = d.action is Action.HEALTHY and rolling.is_coming(w)
    return d._replace(reason=f"{d.reason}; its rolling restart waits: {rolling.obstacle(w)}") if waits else d


def replace_later(w: ClusterView, d: Decision) -> Decision:
    """Start the time until this member asks for its replacement from zero, during a pause and after each request."""
    again = w.seen.pause or d.action is Action.REPLACE
    return d._replace(conditions=tuple(name for name in d.conditions if name != UNWELL)) if again else d


def outlive_names(w: ClusterView, d: Decision) -> Decision:
    """Delay the termination of a member that has left, until the DNS caches of clients have expired.

    A running instance refuses a connection at once. A terminated instance does not answer, and some clients wait for it until
    their session has expired.
    """
    named = w.seen.limits.named
    if d.action is not Action.LET_GO or LEFT not in d.conditions or lasting(w, LEFT, named):
        return d
    return waiting(d, f"waiting: this member has left, and its instance stays for {named:.0f} s, until DNS no longer names it")


def keep_hook(w: ClusterView, d: Decision) -> Decision:
    seen = w.seen
    if seen.terminating is True:
        return d if d.action is Action.LET_GO else d._replace(hook=seen.places.termination_hook)
    if w.group is None or not launching(w) or d.action in (Action.LET_IN, Action.ABANDON):
        return d
    restoring = w.record is not None and w.record.state is State.RESTORING
    return d._replace(hook=seen.places.launch_hook) if restoring or seen.pause or seen.disk.state is DiskState.DATA else d


def time_the_wait(w: ClusterView, d: Decision) -> Decision:
    others = tuple(name for name in d.conditions if name != WAITS)
    return d._replace(conditions=(*others, WAITS) if d.action is Action.WAIT and not w.seen.pause else others)


def mark_replaced(w: ClusterView, d: Decision) -> Decision:
    return d._replace(marks=True) if w.generation_replaced and not w.seen.disk.over else d


def starts_server(w: ClusterView, d: Decision) -> bool:
    return d.action in (Action.START, Action.JOIN) and not w.seen.server.running


def with_warning(d: Decision, warning: str) -> Decision:
    return d._replace(reason=f"{d.reason}; WARNING: {warning}", warns=True)


def waiting(d: Decision, reason: str) -> Decision:
    return d._replace(action=Action.WAIT, reason=reason, change=None, aside=False)
