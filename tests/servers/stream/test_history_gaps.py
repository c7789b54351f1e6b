"""`zkboot history` shows what the bucket has, and names what it lacks."""

from collections.abc import Sequence
from typing import NamedTuple

import pytest

from tests.lab.servers import IDENTITY, open_machines
from tests.lab.stream import STREAMS_PREFIX, MemoryBucket, back_up_data_dir, make_repository, read_log_entries, upload_segments
from tests.servers.backup.ensemble import client
from zkboot.__main__ import main
from zkboot.backup.manifest import Manifest
from zkboot.cli import history_output
from zkboot.errors import EXIT_DONE, EXIT_FAILED, EXIT_WAITING
from zkboot.history import reader, restore_point_parser
from zkboot.history.znode_history import ZnodeHistory
from zkboot.stream import point_in_time
from zkboot.zookeeper.file_formats import data_files


class Past(NamedTuple):
    """Two backups of a real server, its log, and the zxid at which each step of the story was done."""

    bucket: MemoryBucket
    first: Manifest
    second: Manifest
    log: list[data_files.LogEntry]
    zxids: dict[str, int]

    def read(
        self, path: str, streamed: Sequence[tuple[int, int]], since: point_in_time.RestorePoint = point_in_time.LATEST
    ) -> ZnodeHistory:
        """The history of a path, if the stream has only the transactions after and up to these zxids."""
        self.bucket.delete_all([key for key in self.bucket.objects if key.startswith(STREAMS_PREFIX)])
        for after, last in streamed:
            upload_segments(self.bucket, [record for record in self.log if after < record.zxid <= last], after)
        return reader.read_znode_history(make_repository(self.bucket), IDENTITY.cluster_id, path, False, since)


@pytest.fixture(scope="module")
def story(tmp_path_factory: pytest.TempPathFactory) -> Past:
    bucket, zxids = MemoryBucket(), {}
    with open_machines(tmp_path_factory.mktemp("gaps"), 1) as (machine,):
        machine.create()
        with client(machine) as zk:

            def come_and_go(name: str) -> None:
                zk.create(f"/{name}")
                zk.delete(f"/{name}")
                zxids[name] = zk.set("/kept", name.encode()).mzxid

            zk.create("/kept")
            zk.create("/doomed")
            first = back_up_data_dir(bucket, machine.data)
            come_and_go("early")
            zk.delete("/doomed")
            come_and_go("middle")
            come_and_go("late")
            second = back_up_data_dir(bucket, machine.data)
            come_and_go("after")
            come_and_go("last")
        return Past(bucket, first, second, read_log_entries(machine.data), zxids)


def kinds(told: ZnodeHistory) -> list[str]:
    return [event.action for event in told.events]


def test_a_backup_that_is_ahead_of_the_stream_hides_no_older_change(story: Past) -> None:
    streamed = [(story.first.last, story.zxids["early"])]
    assert kinds(story.read("/early", streamed)) == ["created", "deleted"]

    kept = story.read("/kept", streamed)
    changes = [(event.zxid, event.session is not None) for event in kept.events if event.action == "changed"]
    assert changes == [(story.zxids["early"], True), (story.zxids["late"], False)], "the last one is known from the newer backup"
    assert [gap[:2] for gap in kept.gaps] == [(story.zxids["early"], story.second.last)]


def test_what_may_have_existed_in_a_gap_is_not_denied(story: Past) -> None:
    told = story.read("/middle", [(story.first.last, story.zxids["early"])])
    text = history_output.format_history(told, below=False)
    assert not told.events and not told.is_complete and "did not exist" not in text
    assert f"lacks the transactions after 0x{story.zxids['early']:x}, up to 0x{story.second.last:x}" in text


def test_a_deletion_in_a_gap_is_named(story: Past) -> None:
    told = story.read("/doomed", [(story.first.last, story.zxids["early"])])
    assert (kinds(told), told.deleted_in_gaps) == (["created"], ("/doomed",))


def test_the_stream_behind_each_gap_is_read(story: Past) -> None:
    zxids = story.zxids
    streamed = [(zxids["middle"], zxids["late"]), (zxids["after"], zxids["last"])]
    for path in ("/late", "/last"):
        told = story.read(path, streamed)
        assert kinds(told) == ["created", "deleted"]
    assert [gap[:2] for gap in told.gaps] == [(story.first.last, zxids["middle"]), (zxids["late"], zxids["after"])]
    assert story.read("/last", streamed, restore_point_parser.parse_restore_point(hex(zxids["after"] + 1))).is_complete, (
        "the gaps are before --since"
    )


def test_without_a_gap_a_znode_that_never_was_did_not_exist(story: Past) -> None:
    told = story.read("/never", [(story.first.last, story.zxids["last"])])
    assert told.is_complete and f"/never did not exist from backup {story.first.name} on" in history_output.format_history(
        told, below=False
    )


def test_backups_that_have_outlived_their_stream_are_named_and_read_on_request(story: Past) -> None:
    streamed = [(story.second.last, story.zxids["last"])]
    assert "Older backups (1) were not read" in history_output.format_history(story.read("/doomed", streamed), below=False)
    asked = story.read("/doomed", streamed, restore_point_parser.parse_restore_point(hex(story.first.last + 1)))
    assert asked.deleted_in_gaps == ("/doomed",) and not asked.is_complete
    long_ago = story.read("/doomed", streamed, restore_point_parser.parse_restore_point("90d"))
    assert long_ago.deleted_in_gaps == ("/doomed",)
    assert f"restore --path /doomed --before {story.first.last + 1:#x}" in history_output.format_history(long_ago, below=False)


def test_the_exit_code_tells_unknown_from_absent(
    story: Past, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(
        "zkboot.cli.history_commands.open_cluster_backups",
        lambda options: (None, make_repository(story.bucket), IDENTITY.cluster_id),
    )
    show = ["show", "/middle", "--before", hex(story.zxids["middle"] - 1)]
    story.read("/", [(story.first.last, story.zxids["last"])])
    assert (main(["history", "/never"]), main(show)) == (EXIT_FAILED, EXIT_DONE)

    story.read("/", [(story.first.last, story.zxids["early"])])
    assert main(show) == EXIT_WAITING
    capsys.readouterr()
    assert main(["history", "/never", "--json"]) == EXIT_WAITING
    printed = capsys.readouterr()
    assert printed.out == "" and printed.err.startswith("GAP: the stream lacks")
