"""The shutdown reports of a group that was scaled to zero, stored beside its stream. They prove that a planned move is lossless.

A report's key is `<prefix><cluster id>/<generation>/last-<server id>.json`. Only a member that is being terminated writes such a
report, because a stopped instance could start again and take its promise back. `zkboot/policy/` has the proof.
"""

import re

from zkboot.backup.repository import BackupRepository
from zkboot.errors import DamagedData
from zkboot.model import ClusterIdentity, Report
from zkboot.policy.ranking import lossless_zxids_from_shutdown_reports
from zkboot.record import json_format
from zkboot.stream import fork_markers, lineage_markers, log_tails, segments

REPORT_NAME_PATTERN = re.compile(r"last-[0-9]+\.json")


def _build_generation_folder_key(prefix: str, identity: ClusterIdentity) -> str:
    return f"{prefix}{identity.cluster_id}/{identity.generation:08}/"


def write_shutdown_report(repository: BackupRepository, report: Report) -> None:
    """Store a shutdown report beside its generation's segments. Raises UnknownFact."""
    assert report.identity is not None
    folder = _build_generation_folder_key(repository.stream_prefix, report.identity)
    repository.store.put(f"{folder}last-{report.server_id}.json", json_format.report_to_json(report))


def find_lossless_end_zxids(repository: BackupRepository, identity: ClusterIdentity) -> list[int]:
    """Return the zxids up to which a generation provably has every write that the cluster acknowledged, newest first.

    A copy bucket may lack a later generation, so the result counts only if the cluster has not run since
    (`zkboot.restore.planned_move`). Raises UnknownFact.
    """
    reports = read_shutdown_reports(repository, identity)
    ends = [report.data.zxid for report in reports if report.data]
    if not ends:
        return []
    return lossless_zxids_from_shutdown_reports(
        reports, log_tails.list_stream_ends(repository, identity, min(ends)).committed_zxid
    )


def read_shutdown_reports(repository: BackupRepository, identity: ClusterIdentity) -> list[Report]:
    """Return a generation's shutdown reports, or none if the bucket shows a later generation or a fork. Raises UnknownFact."""
    store = repository.store
    prefix = repository.stream_prefix
    cluster_id = identity.cluster_id
    folder = _build_generation_folder_key(prefix, identity)
    objects = store.list(f"{prefix}{cluster_id}/", f"{folder}last").objects
    listed_generations = [
        segment.generation for segment in segments.parse_segment_keys(objects.items(), prefix, cluster_id, include_log_tails=True)
    ]
    if max([0, *listed_generations, *lineage_markers.parse_marker_keys(objects, prefix, cluster_id)]) > identity.generation:
        return []
    if identity.generation in fork_markers.parse_marker_keys(objects, prefix, cluster_id):
        return []
    try:
        bodies = {
            key: store.get(key) for key in objects if key.startswith(folder) and REPORT_NAME_PATTERN.fullmatch(key, len(folder))
        }
    except DamagedData:
        return []
    return [json_format.report_from_json(body, key) for key, body in bodies.items() if body is not None]
