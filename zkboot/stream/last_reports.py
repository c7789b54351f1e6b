"""The last reports of a group that was scaled to zero, beside its stream: they prove that a planned move loses nothing.

A report's key is `<prefix><cluster id>/<generation>/last-<server id>.json`. Only a member that is terminated writes one, because
a stopped one could take its promise back. `zkboot.policy.losses` has the argument.
"""

import re

from zkboot.backup.repository import Repository
from zkboot.errors import Damaged
from zkboot.model import Identity, Report
from zkboot.policy.ranking import proved
from zkboot.record import documents
from zkboot.stream import beginnings, segments

NAME = re.compile(r"last-[0-9]+\.json")


def _folder(prefix: str, identity: Identity) -> str:
    return f"{prefix}{identity.cluster_id}/{identity.generation:08}/"


def write(repository: Repository, report: Report) -> None:
    """Raises UnknownFact."""
    assert report.identity is not None
    folder = _folder(repository.streams, report.identity)
    repository.store.put(f"{folder}last-{report.server_id}.json", documents.report_to_json(report))


def ends(repository: Repository, identity: Identity) -> list[int]:
    """The transactions up to which a generation is proved to have every write that the cluster acknowledged, newest first.

    There are none if the bucket shows a later generation. But a copy may lack it, so they count only on an operator's word.
    Raises UnknownFact.
    """
    store, prefix, cluster_id = repository.store, repository.streams, identity.cluster_id
    folder = _folder(prefix, identity)
    objects = store.list(f"{prefix}{cluster_id}/", f"{folder}last").objects
    later = [one.generation for one in segments.listed(objects.items(), prefix, cluster_id, rests=True)]
    if max([0, *later, *beginnings.listed(objects, prefix, cluster_id)]) > identity.generation:
        return []
    try:
        bodies = {key: store.get(key) for key in objects if key.startswith(folder) and NAME.fullmatch(key, len(folder))}
    except Damaged:
        return []
    return proved([documents.report_of_json(body, key) for key, body in bodies.items() if body is not None])
