"""The memory of each command on the largest tree that the sizing page allows on a `t3.small`, against the command's limit.

A larger instance has more room for each znode. The tree is made to be expensive: its znodes have no data, so that they are as
many as possible. Each has an ACL, every second one is a parent, and all those parents are children of one znode.
"""

import shutil
import struct
import sys
import tempfile
from pathlib import Path

import boto3

from tests.lab.servers import IDENTITY
from tests.lab.stream import BACKUPS_PREFIX, STREAMS_PREFIX, MemoryBucket, back_up_data_dir
from tests.lab.zk_data import pack_log_entry, pack_string, pack_tree, pack_znode, write_snapshot
from tests.tools.bench import busy
from tests.tools.bench.figures import Figure, Figures, Step
from zkboot.backup.repository import BackupRepository
from zkboot.cli import history_output, memory_limit
from zkboot.history import past_znodes, reader, tree_usage
from zkboot.restore import drill
from zkboot.settings import sizing
from zkboot.settings.keys import Backup
from zkboot.stream import search, segments
from zkboot.stream.point_in_time import LATEST
from zkboot.zookeeper.file_formats.transactions import SET_DATA
from zkboot.zookeeper.file_formats.znode_tree import STAT_STRUCT, SubtreeDepth

INSTANCE_BYTES = 1930 * sizing.MIB
PATH_BYTES = 20
ZNODES = int(0.6 * sizing.parse_jvm_size(sizing.compute_heap_size(INSTANCE_BYTES))) // (sizing.HEAP_BYTES_PER_ZNODE + PATH_BYTES)
WIDEST = "/wide"
JOBS = ("backup", "restore", "drill", "top", "show", "history")


def generate(root: Path) -> None:
    stat_of_parent = STAT_STRUCT.pack(1, 1, 0, 0, 0, 1, 0, 0, 1)
    parents = (f"{WIDEST}/{number:013}" for number in range(ZNODES // 2))
    pairs = (pack_znode(path, acls=1)[: -STAT_STRUCT.size] + stat_of_parent + pack_znode(f"{path}/a", acls=1) for path in parents)
    tops = map(pack_znode, ("", "/zookeeper", "/zookeeper/config", "/zookeeper/quota", WIDEST))
    write_snapshot(root / "data/version-2", busy.FIRST, version="3.4", content=pack_tree(*tops, *pairs))
    bucket, made = busy.Folder(root / "bucket"), MemoryBucket()
    back_up_data_dir(made, root / "data")
    for key, body in made.objects.items():
        bucket.put(key, body)
    write = pack_log_entry(busy.FIRST + 1, pack_string(WIDEST) + pack_string("data") + struct.pack(">i", 1), SET_DATA)
    bucket.put(
        segments.build_segment_key(STREAMS_PREFIX, IDENTITY, busy.FIRST, busy.FIRST + 1, 1), segments.encode_segment([write])
    )


def work(job: str, root: Path) -> None:
    boto3.client("s3", "eu-west-1", aws_access_key_id="unused", aws_secret_access_key="unused")  # only for its memory
    settings = busy.seed(root).settings._replace(backup=Backup(prefix=BACKUPS_PREFIX, bucket="bucket"))
    repository, cluster_id = BackupRepository.from_settings(busy.Folder(root / "bucket"), settings), IDENTITY.cluster_id
    chain = search.find_restore_chain(repository, LATEST, cluster_id)
    if job == "drill":
        Path(settings.node.state_dir).mkdir(parents=True, exist_ok=True)
        drill.run_drill(repository, settings, chain.manifest, "i-1", print)
    elif job == "top":
        assert tree_usage.build_usage_report(repository, settings, cluster_id).total.quantity >= ZNODES
    elif job == "show":
        tree = past_znodes.read_znodes_at(repository, chain, WIDEST, SubtreeDepth.CHILD_NAMES)
        assert history_output.format_znode_json(history_output.extract_past_znode(WIDEST, chain, tree))
    elif job == "history":
        assert reader.read_znode_history(repository, cluster_id, WIDEST, include_descendants=False).events
    else:
        busy.work(job, root)


def memory(samples: int, step: Step) -> Figures:
    limit_mib = memory_limit.compute_limit_bytes(INSTANCE_BYTES) / sizing.MIB
    with tempfile.TemporaryDirectory() as folder:
        generate(Path(folder))
        for job in JOBS:
            peaks = []
            for _ in range(samples):
                step(job)
                peaks.append(busy.used(sys.executable, "-m", "tests.tools.bench.memory", job, folder).mib)
                shutil.rmtree(Path(folder, "1"), ignore_errors=True)
            yield Figure(f"{job}, {ZNODES:,} znodes", "MiB", tuple(peaks), (limit_mib,), "the limit on a t3.small")


if __name__ == "__main__":
    work(sys.argv[1], Path(sys.argv[2]))
