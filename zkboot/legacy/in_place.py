"""The former constructors and members of kept classes that are more than another name for a present one."""

import inspect
from collections.abc import Callable
from typing import Any

from botocore.exceptions import NoCredentialsError

from zkboot.aws import session
from zkboot.legacy.arguments import Function, extend_constructor, renamed
from zkboot.model import Decision, Disk, Observation
from zkboot.node_protocols import DiskApi
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.table import Row
from zkboot.restore.plans import RestoreRequest
from zkboot.stream.point_in_time import RestorePoint
from zkboot.stream.replay import Stream
from zkboot.stream.segments import Segment
from zkboot.zookeeper.disk import NodeDisk
from zkboot.zookeeper.file_formats import data_files
from zkboot.zookeeper.file_formats.transactions import decode_header


def add_former_variants() -> None:
    extend_constructor(Decision, renamed(Decision, conditions="noted"))
    extend_constructor(Disk, _make_disk_constructor_of_0_10())
    extend_constructor(Observation, renamed(Observation, terminating="taken", condition_ages="held"))
    extend_constructor(Row, _row)
    for cls, name, member in (
        (Disk, "restored", False),
        (DiskApi, "accept_tree", _accept_tree),
        (NodeDisk, "accept_tree", _accept_tree),
        (RestorePoint, "excludes_record", _excludes_record),
        (Stream, "without_segment", _without_segment),
        (RestoreRequest, "place", None),
        (session.ClientCache, "authorities", _authorities),
        (session.ClientCache, "signing", _signing),
    ):
        setattr(cls, name, member)


def _row(cls: type, number: int, when: Callable[[ClusterView], bool], then: Callable[[ClusterView], Decision]) -> Row:
    return Row(number, when, does="", why="", then=then)


class RestoredDisk(Disk):
    """A disk of 0.10.0 with `restored=True`. No decision depends on that field any more."""

    restored = True


def _make_disk_constructor_of_0_10() -> Function:
    """In 0.10.0, `mismatch` was followed by the last field, `restored`."""
    present = renamed(Disk)
    kept = list(inspect.signature(present).parameters.values())[: Disk._fields.index("mismatch") + 2]
    signature = inspect.Signature([*kept, inspect.Parameter("restored", kept[-1].kind, default=False, annotation=bool)])

    def construct(*arguments: Any, **named: Any) -> Any:
        given = signature.bind(*arguments, **named).arguments
        cls = given.pop(kept[0].name)
        return present(RestoredDisk if given.pop("restored", False) else cls, **given)

    vars(construct).update(__signature__=signature)
    return construct


def _accept_tree(self: DiskApi) -> None:
    """Do nothing: a digest mismatch no longer keeps a server from starting, so there is nothing to accept."""


def _without_segment(self: Stream, segment: Segment) -> Stream:
    return self._derive(lambda listed: (other for other in listed if other != segment))


def _excludes_record(self: RestorePoint, record: data_files.LogEntry) -> bool:
    """Whether a restore to this point leaves the transaction out."""
    if self.zxid is not None:
        return record.zxid >= self.zxid
    return self.timestamp is not None and decode_header(record).time_ms / 1000 >= self.timestamp


def _open_session(clients: session.ClientCache) -> Any:
    return session._create_session(clients._aws, clients._profile, clients._credentials_file)


def _authorities(self: session.ClientCache) -> Any:
    """Return the file with the CAs that the clients trust; None for botocore's own list."""
    return _open_session(self)._session.get_config_variable("ca_bundle")


def _signing(self: session.ClientCache) -> tuple[Any, str]:
    """Return the credentials and the region with which a request is signed."""
    opened = _open_session(self)
    if (credentials := opened.get_credentials()) is None:
        raise NoCredentialsError
    return credentials.get_frozen_credentials(), opened.region_name
