"""The options that several commands for backups share."""

from zkboot.cli.command import one_of, option

BESIDE_A_SERVER = 10  # a tenth of a busy processor, because an operator waits for the command; the timer's unit gets less
COPIES = option("--copies", "use the copies in the second bucket (backup.copy_bucket)")
FROM = option("--from s3://BUCKET/PREFIX", "read the backups there, and change nothing there", dest="place")
AS_OF = option("--as-of TIME", "read the bucket as it was right before that time, with what was deleted or overwritten since")
OF = option("--of CLUSTER_ID", "the cluster that you mean, if several have backups under the prefix")
PLACE = (one_of(COPIES, FROM), AS_OF)
SCHEDULED = option("--scheduled", "only if it is due and it is this node's turn (used by the timer)")
NAME = option("name NAME", "a backup, as `zkboot backups` lists it", nargs="?")
LATEST = option("--latest", "the newest; this is the default")
ZNODE = option("path PATH", "the znode, such as /configs/app")
SINCE = option("--since TIME|ZXID", "only from that time or transaction on, such as '2h ago'")
BEFORE = option("--before TIME|ZXID", "right before that time or transaction, such as 2026-11-22T10:47:00Z or 0x100000a31")
