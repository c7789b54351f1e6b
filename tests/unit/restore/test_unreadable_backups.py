"""S3 refuses the objects of a former KMS key. Each reader needs only what it uses, and what it needs stays unknown."""

import re
import time
from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from tests.lab.stream import (
    BACKUPS_PREFIX,
    STREAMS_PREFIX,
    make_node_backups,
    make_repository,
    read_chain_records,
)
from tests.unit.streams import SETTINGS, Cluster
from zkboot.backup.manifest import CURRENT_SUFFIX, MANIFEST_SUFFIX, VERIFIED_SUFFIX, backup_name_at
from zkboot.cli import backup_commands, cluster_move
from zkboot.cli.parser import run_command_line
from zkboot.errors import EXIT_WAITING, UnknownFact, UnreadableObject
from zkboot.history import stream_coverage
from zkboot.restore import node_backups, source_selection
from zkboot.restore.plans import RestoreRequest
from zkboot.settings.keys import Node, Settings
from zkboot.stream import search
from zkboot.stream.point_in_time import LATEST, RestorePoint
from zkboot.upkeep import backup_listing, inventory, prune

EPOCH = 1 << 32


class Rekeyed(Cluster):
    """A cluster of 20 transactions, with backups after 5, 10 and 15. The key has changed after the twelfth."""

    def __init__(self) -> None:
        super().__init__(0)
        self.repository = make_repository(self.bucket)
        self.names: list[str] = []
        for count in (5, 5):
            self._write_and_back_up(count)
        self.write(2)
        self.ship()
        # The markers of a backup are read if they are younger than the next backup.
        self.bucket.put(f"{BACKUPS_PREFIX}{self.names[0]}{CURRENT_SUFFIX}", b"{}")
        self.bucket.unreadable = set(self.bucket.objects)
        self._write_and_back_up(3)
        self.write(5)
        self.ship()

    def _write_and_back_up(self, count: int) -> None:
        self.write(count)
        self.ship()
        self.back_up()
        self.names.append(backup_name_at(self.now + 1))
        self.bucket.put(f"{BACKUPS_PREFIX}{self.names[-1]}{VERIFIED_SUFFIX}", b"{}")

    def before(self, number: int, by_time: bool = False) -> RestorePoint:
        zxid, instant = self.history[number - 1]
        return RestorePoint("then", timestamp=instant) if by_time else RestorePoint(hex(zxid), zxid=zxid)

    def list_segment_keys(self, is_wanted: Callable[[int], bool]) -> list[str]:
        """Return the keys of the segments whose last transaction has a wanted number."""
        keys = (key for key in self.bucket.objects if key.startswith(STREAMS_PREFIX))
        return [key for key in keys if is_wanted(int(key.split("-")[1], 16) - EPOCH)]

    def refuse_newest_manifest(self) -> None:
        self.bucket.unreadable = {f"{BACKUPS_PREFIX}{self.names[-1]}{MANIFEST_SUFFIX}"}


@pytest.fixture
def cluster() -> Rekeyed:
    return Rekeyed()


@pytest.fixture
def settings(tmp_path: Path) -> Settings:
    return SETTINGS._replace(node=Node(data_dir=str(tmp_path), state_dir=str(tmp_path)))


def test_the_automatic_restore_finds_the_newest_data(cluster: Rekeyed) -> None:
    backups = make_node_backups(cluster.bucket, SETTINGS)
    for found in (backups.find_newest_restorable("c"), backups.find_restorable_ending_at("c", EPOCH + 20)):
        assert found is not None and (found.name, found.zxid) == (cluster.names[-1], EPOCH + 20)


def test_a_backup_without_later_writes_needs_no_segment(cluster: Rekeyed) -> None:
    cluster.bucket.delete_all(cluster.list_segment_keys(lambda last: last > 15))
    cluster.bucket.unreadable |= set(cluster.list_segment_keys(lambda last: True))
    found = make_node_backups(cluster.bucket, SETTINGS).find_newest_restorable("c")
    assert found is not None and (found.name, found.zxid) == (cluster.names[-1], EPOCH + 15)


def test_a_missing_log_tail_is_not_sought_in_older_backups(cluster: Rekeyed) -> None:
    assert make_node_backups(cluster.bucket, SETTINGS).find_restorable_ending_at("c", EPOCH + 21) is None


@pytest.mark.parametrize("refused", ["manifest", "stream"])
def test_older_data_never_stands_in_for_what_is_refused(cluster: Rekeyed, refused: str) -> None:
    if refused == "manifest":
        cluster.refuse_newest_manifest()
    else:
        cluster.bucket.unreadable = set(cluster.list_segment_keys(lambda last: last > 15))
    backups = make_node_backups(cluster.bucket, SETTINGS)
    with pytest.raises(UnreadableObject):
        backups.find_newest_restorable("c")
    with pytest.raises(UnreadableObject):
        backups.find_restorable_ending_at("c", EPOCH + 20)


@pytest.mark.parametrize("by_time", [False, True], ids=["zxid", "time"])
def test_a_restore_point_needs_only_the_backup_before_it(cluster: Rekeyed, by_time: bool) -> None:
    for number in range(16, 21):
        chain = search.find_restore_chain(cluster.repository, cluster.before(number, by_time), "c")
        assert [record.zxid - EPOCH for record in read_chain_records(chain)] == list(range(16, number))
    with pytest.raises(UnreadableObject):
        search.find_restore_chain(cluster.repository, cluster.before(14, by_time), "c")


def test_the_generations_that_can_be_read_count_beside_the_margin(cluster: Rekeyed) -> None:
    generation, _ = make_node_backups(cluster.bucket, SETTINGS).find_highest_generation_and_epoch("c")
    assert generation == 1 + node_backups.UNREADABLE_BUCKET_GENERATIONS


@pytest.mark.parametrize("failing_prefix", [None, STREAMS_PREFIX, BACKUPS_PREFIX])
@pytest.mark.parametrize(("in_backup", "in_stream"), [(300, 200), (200, 300)])
def test_a_failed_listing_hides_only_its_own_generations(
    monkeypatch: pytest.MonkeyPatch, failing_prefix: str | None, in_backup: int, in_stream: int
) -> None:
    cluster = Cluster(0)
    cluster.put_backup(cluster.now, in_backup, EPOCH)
    cluster.generation = in_stream
    cluster.write(1)
    cluster.ship()
    list_objects = cluster.bucket.list

    def list_or_time_out(prefix: str, after: str = "") -> Any:
        if failing_prefix and prefix.startswith(failing_prefix):
            raise UnknownFact("s3:ListBucket: timed out")
        return list_objects(prefix, after)

    monkeypatch.setattr(cluster.bucket, "list", list_or_time_out)
    margin = node_backups.UNREADABLE_BUCKET_GENERATIONS
    expected = {None: 300, STREAMS_PREFIX: in_backup + margin, BACKUPS_PREFIX: in_stream + margin}[failing_prefix]
    assert make_node_backups(cluster.bucket, SETTINGS).find_highest_generation_and_epoch("c")[0] == expected


def test_it_stays_unknown_whether_another_cluster_has_backups_there(cluster: Rekeyed) -> None:
    listing, any_cluster = cluster.repository.list_backups(), RestoreRequest(None, None, allow_other_cluster=True)
    for choose in (
        lambda: cluster_move.choose_source_cluster_id(Namespace(place="s3://b/", of=None, name=None), cluster.repository),
        lambda: source_selection.select_backup(cluster.repository, listing, any_cluster, None, ""),
    ):
        with pytest.raises(UnreadableObject, match="add --of"):
            choose()
    entry, _ = source_selection.select_backup(cluster.repository, listing, any_cluster._replace(source_cluster_id="c"), None, "")
    assert entry.name == cluster.names[-1]


@pytest.mark.parametrize("read", [stream_coverage.find_stream_coverage, stream_coverage.find_longest_chain])
def test_a_past_that_needs_a_refused_backup_names_the_since_that_works(cluster: Rekeyed, read: Callable[..., Any]) -> None:
    for since in (LATEST, cluster.before(14), RestorePoint("1970", timestamp=0)):
        with pytest.raises(UnreadableObject, match="enable the key; to see only the later changes") as refusal:
            read(cluster.repository, "c", since)
        (advised,) = re.findall(r"--since (\w+)", refusal.value.next_step)
        found = read(cluster.repository, "c", RestorePoint(advised, zxid=int(advised, 16)))
        assert [record.zxid - EPOCH for record in read_chain_records(getattr(found, "chain", found))] == list(range(16, 21))


def test_a_history_does_not_need_the_backups_that_have_outlived_their_stream(cluster: Rekeyed) -> None:
    cluster.bucket.delete_all(cluster.list_segment_keys(lambda last: last <= 15))
    covered = stream_coverage.find_stream_coverage(cluster.repository, "c")
    assert (covered.chain.entry.name, covered.unread_backup_count, covered.unrelated_backup_names) == (cluster.names[-1], 2, ())


def test_the_list_shows_each_refusal_beside_its_backup_unless_that_is_the_newest(cluster: Rekeyed) -> None:
    listing = backup_listing.read_listing(cluster.repository)
    rows = backup_listing.format_listing_as_text(listing).splitlines()[1:]
    assert ["KMS.DisabledException" in row for row in rows] == [True, True, False] and listing.has_unreadable_manifest
    cluster.refuse_newest_manifest()
    with pytest.raises(UnreadableObject):
        backup_listing.read_listing(cluster.repository)


def test_the_list_ends_with_the_refusal_and_its_exit_code(
    cluster: Rekeyed, settings: Settings, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(backup_commands, "open_selected_repository", lambda _: (settings, cluster.repository))
    assert run_command_line(["backups", "--of", "c"]) == EXIT_WAITING
    assert cluster.names[-1] in capsys.readouterr().out


def test_a_prune_deletes_nothing_and_names_both_ways_out(cluster: Rekeyed, settings: Settings) -> None:
    before = set(cluster.bucket.objects)
    with pytest.raises(UnreadableObject, match="enable the key; until then no backup is deleted; if you do not need") as refusal:
        prune.prune_and_merge(Mock(), cluster.repository, settings, Mock(), print)
    assert re.findall(r"aws s3 rm \S+/(\w+)", refusal.value.next_step) == cluster.names[:2]
    assert set(cluster.bucket.objects) == before


def test_the_newest_backup_is_still_verified_and_drilled(cluster: Rekeyed, settings: Settings) -> None:
    to_verify = backup_commands._select_backup_to_verify(Namespace(name=None, of=None), settings, cluster.repository)
    to_drill = inventory.list_own_backups(cluster.repository, settings, should_stop_at=inventory.was_drilled).newest_verified
    assert to_drill is not None and to_verify.name == to_drill.name == cluster.names[-1]
    cluster.refuse_newest_manifest()
    with pytest.raises(UnreadableObject):
        inventory.list_own_backups(cluster.repository, settings)


def test_an_upload_after_the_listing_of_the_backups_gives_no_negative_age(cluster: Rekeyed) -> None:
    for key in cluster.list_segment_keys(lambda last: last == 20):
        cluster.bucket.written[key] = time.time() + 3600
    assert search.find_restore_chain(cluster.repository, LATEST, "c").age_seconds == 0
