"""The options that several commands for backups share."""

from zkboot.cli.command import mutually_exclusive, option

BACKUP_NICENESS = 10  # a tenth of a busy processor, because an operator waits for the command; the timer's unit gets less
COPIES_OPTION = option("--copies", "use the copies in the second bucket (backup.copy_bucket)")
FROM_OPTION = option("--from s3://BUCKET/PREFIX", "read the backups there, and change nothing there", dest="place")
AS_OF_OPTION = option(
    "--as-of TIME", "read the bucket as it was right before that time, with what was deleted or overwritten since"
)
OF_OPTION = option("--of CLUSTER_ID", "the cluster that you mean, if several have backups under the prefix")
BACKUP_LOCATION_OPTIONS = (mutually_exclusive(COPIES_OPTION, FROM_OPTION), AS_OF_OPTION)
SCHEDULED_OPTION = option("--scheduled", "only if it is due and it is this node's turn (used by the timer)")
BACKUP_NAME_ARGUMENT = option("name NAME", "a backup, as `zkboot backups` lists it", nargs="?")
LATEST_OPTION = option("--latest", "the newest; this is the default")
ZNODE_PATH_ARGUMENT = option("path PATH", "the znode, such as /configs/app")
SINCE_OPTION = option("--since TIME|ZXID", "only from that time or transaction on, such as '2h ago'")
BEFORE_OPTION = option("--before TIME|ZXID", "right before that time or transaction, such as 2026-11-22T10:47:00Z or 0x100000a31")
