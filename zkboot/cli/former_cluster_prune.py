"""The dialogue of `zkboot prune --of`.

A member reads the bucket and deletes, because only the instances' role may write to the copy bucket. The machine on which the
command was typed looks for the former cluster's stack, because a member may have no route to another region.
"""

from argparse import Namespace
from contextlib import suppress
from typing import Any

from zkboot.aws.s3_store import S3Store
from zkboot.cli.backup_selection import open_own_repository
from zkboot.cli.command_support import (
    confirm_with_cluster_name,
    enable_progress_bar,
    load_command_settings,
    make_logger,
    open_backup_buckets,
)
from zkboot.cli.member_calls import call_member
from zkboot.errors import EXIT_DONE, AccessDenied, StaleState, UnknownFact, UsageError, ZkbootError
from zkboot.record import store as records
from zkboot.remote import leftovers
from zkboot.settings.keys import Settings
from zkboot.settings.string_formats import CLUSTER_NAME
from zkboot.text import escape_unprintable, format_size
from zkboot.upkeep import former_cluster
from zkboot.upkeep.former_cluster import REFUSAL


def prune_former_cluster(options: Namespace) -> int:
    if not CLUSTER_NAME.matches(options.of):
        raise UsageError(f"--of {options.of!r}: this is no cluster id", "`zkboot backups` shows the ids")
    settings = load_command_settings(options)
    log = make_logger(options)
    run = _run_here if options.cluster is None else _run_on_member

    def read_plan() -> list[dict[str, Any]]:
        lines = run(options, settings, dry_run=True)
        if not hasattr(options, "operator"):
            for region in lines[-1]["other_regions"]:
                _require_no_stack(settings, region, options.of)
        return lines

    plan = read_plan()
    for line in plan:
        log(**line)
    if options.dry_run:
        return EXIT_DONE
    confirm_with_cluster_name(options, settings, f"deletes {plan[-1]['message']}")
    if read_plan() != plan:
        raise StaleState(f"{REFUSAL} the list has changed meanwhile", "run the command again")
    run(options, settings, dry_run=False)
    log(f"deleted the backups and the stream of cluster {options.of}")
    return EXIT_DONE


def _run_on_member(options: Namespace, settings: Settings, dry_run: bool) -> list[dict[str, Any]]:
    argv = ["prune", f"--of={options.of}", *(["--copies"] if options.copies else []), *(["--dry-run"] if dry_run else [])]
    lines = call_member(options, argv, options.definition.on_member.for_arguments(argv))
    return [{key: value for key, value in line.items() if key != "time"} for line in lines]


def _run_here(options: Namespace, settings: Settings, dry_run: bool) -> list[dict[str, Any]]:
    """Delete the backups unless `dry_run` is set. Return a log message for each backup, and a summary as the last message."""
    repository = open_own_repository(options, settings)
    record, _ = records.read_record(S3Store(settings), settings.cluster) or (None, "")
    former = former_cluster.find_deletable_backups(open_backup_buckets(settings), repository, record, options.of)
    assert record is not None
    if not dry_run:
        enable_progress_bar(options)
        former_cluster.delete_backups(repository, former)
    regions = sorted({escape_unprintable(manifest.region) for manifest in former.manifests} - {""})
    summary = (
        f"{len(former.manifests)} backups and {len(former.stream_keys)} objects of the stream in {repository.location}, of the"
        f" former cluster {options.of} in {', '.join(regions) or 'an unknown region'}. Those of the active"
        f" {leftovers.describe_cluster(settings.cluster, record.cluster_id, *record.scope.account_and_region)} stay"
    )
    return [
        *({"message": f"backup {one.name}, {format_size(one.size)}", "backup": one.name} for one in former.manifests),
        {"message": summary, "other_regions": [region for region in regions if region != record.scope.region]},
    ]


def _require_no_stack(settings: Settings, region: str, former_id: str) -> None:
    """Refuse if the former cluster's region has a stack of this name, unless that stack is known to hold another cluster."""
    aws = settings.aws._replace(region=region)
    try:
        remains = leftovers.describe_stack_remains(aws, settings.cluster)
    except UnknownFact as error:
        raise UnknownFact(
            f"{REFUSAL} it is unknown whether cluster {former_id} still has a stack in {region}: {error.problem}",
            "run the command again when that region answers your calls",
        ) from error
    if not remains:
        return
    with suppress(AccessDenied):
        if leftovers.read_cluster_id(aws, settings.cluster) not in (None, former_id):
            return
    raise ZkbootError(
        f"{REFUSAL} cluster {former_id} may run: {region} still has {remains}",
        "destroy that stack first. If it holds another cluster by now, use credentials that may read the parameter"
        f" /zkboot/{settings.cluster}/cluster-id there",
    )
