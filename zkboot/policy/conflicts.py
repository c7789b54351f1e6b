"""The decisions if the data or the records of two clusters meet, or if an operator's command is in progress."""

from zkboot.model import Action, Decision
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.shared import say


def commanded(w: ClusterView) -> bool:
    """Whether an operator's command stands in the cluster record."""
    return w.record is not None and w.record.intent is not None


def halt_or_obey(w: ClusterView) -> Decision:
    """Halt for a conflict of identities. Without a conflict, keep the server stopped until the operator's command has ended."""
    found = conflict(w)
    if found:
        return say(Action.HALT, f"halted: {found}")
    assert w.record is not None and w.record.intent is not None
    intent = w.record.intent
    ended = ", which is terminated" if w.terminated(intent.instance_id) else ""
    text = f"operator command `{intent.command}` (from {intent.instance_id}{ended}) is in progress; "
    text += "this server is stopped until it ends"
    return say(Action.OBEY, f"{text}; `zkboot {intent.command} --abort` on any node cancels it")


def conflict(w: ClusterView) -> str:
    """Return a message about two things that belong to different clusters, scopes or generations, or "" if all agree."""
    disk = w.seen.disk.identity
    record = w.record
    foreign = w.seen.foreign
    if record is not None and record.scope != w.seen.me.scope:
        near = record.scope.region_of_account == w.seen.me.scope.region_of_account
        return (
            f"the record of cluster {w.seen.cluster} belongs to {'/'.join(record.scope)}, this node to "
            f"{'/'.join(w.seen.me.scope)}; give this group another cluster name"
            + (", or take the cluster over with `zkboot adopt`" if near else ", or a bucket of its own")
        )
    if record is not None and disk is not None and disk.cluster_id != record.cluster_id:
        return (
            f"this disk holds cluster {disk.cluster_id}, the record is of cluster {record.cluster_id}; "
            f"attach the right disk, or move its data away"
        )
    if record is not None and disk is not None and disk.generation > record.generation:
        return (
            f"this disk is of generation {disk.generation}, but the record only of generation {record.generation}: an "
            f"old version of the record was put back. Put back the version that it replaced: {versions(w)}"
        )
    if foreign is not None:
        mine = record or disk
        return (
            f"the leader at {foreign.address} serves cluster {foreign.cluster_id} and has this node's address in its "
            f"configuration, but this node belongs to {f'cluster {mine.cluster_id}' if mine else 'no cluster'}. Remove this "
            f"address from the configuration there, or terminate this instance: its replacement has another address"
        )
    return ""


def versions(w: ClusterView) -> str:
    place = f"--bucket {w.seen.bucket} --prefix control/{w.seen.cluster}/record.json"
    return f"`aws s3api list-object-versions {place}` lists all versions"
