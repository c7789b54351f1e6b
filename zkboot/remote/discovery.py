"""The discovery of a cluster by its name: its Auto Scaling groups by their tag, and its settings."""

import os
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from zkboot.aws.instance_search import CLUSTER_TAG
from zkboot.aws.session import find_default_region, get_shared_clients, parse_response_date, translate_aws_errors
from zkboot.aws.stack_parameter import read_stack_parameter
from zkboot.errors import AccessDenied, SettingsError, UnknownFact, UsageError
from zkboot.settings import string_formats
from zkboot.settings.keys import Aws, Settings
from zkboot.settings.loading import load_settings
from zkboot.text import escape_unprintable

# These settings hold on this machine too. The others are ignored, as they name the nodes' programs, folders, proxy and profiles.
SETTINGS_TAKEN_FROM_STACK = (
    *("aws.bucket", "aws.log_group", "zookeeper.tls", "zookeeper.jute_maxbuffer"),
    *("timing.recover_interval", "timing.start_limit"),
    *(f"backup.{key}" for key in ("bucket", "prefix", "endpoint", "stream", "copy_bucket", "copy_region", "copy_endpoint")),
    *("backup.sse", "backup.kms_key", "backup.copy_kms_key"),
)


def build_aws_settings(region: str | None, cluster: str | None = None) -> Aws:
    """Validate the region and the cluster name that the operator typed, and return AWS settings for them. Raises UsageError."""
    if cluster is not None and not string_formats.CLUSTER_NAME.matches(cluster):
        raise UsageError(
            f"--cluster {escape_unprintable(cluster)}: a cluster's name is {string_formats.CLUSTER_NAME.description}"
        )
    region = region or find_default_region()
    if not re.fullmatch(r"[a-z]+(-[a-z]+)+-\d+", region):
        problem = f"{escape_unprintable(region)} is not a region such as eu-west-1" if region else "no region is known"
        raise UsageError(problem, "name the region of the cluster: --region, or AWS_REGION in the environment")
    return Aws(bucket="", region=region)


def find_auto_scaling_groups(aws: Aws, cluster: str = "") -> tuple[dict[str, list[Any]], float]:
    """Return the Auto Scaling groups of this cluster or of all clusters, by cluster, and the time of AWS's clock.

    The groups are as AWS describes them, and the observers' group comes last. Raises UsageError.
    """
    tag_filter = {"Name": f"tag:{CLUSTER_TAG}", "Values": [cluster]} if cluster else {"Name": "tag-key", "Values": [CLUSTER_TAG]}
    groups_by_cluster: dict[str, list[Any]] = {}
    with translate_aws_errors("autoscaling:DescribeAutoScalingGroups", aws.region):
        paginator = get_shared_clients(aws).get_client("autoscaling").get_paginator("describe_auto_scaling_groups")
        pages = list(paginator.paginate(Filters=[tag_filter], PaginationConfig={"PageSize": 100}))
        for group in sorted(
            (described for page in pages for described in page["AutoScalingGroups"]),
            key=lambda described: described["AutoScalingGroupName"],
        ):
            groups_by_cluster.setdefault(parse_tags(group)[CLUSTER_TAG], []).append(group)
    if cluster and cluster not in groups_by_cluster:
        advice = (
            "check --cluster, --region and AWS_PROFILE; `zkboot clusters` lists the clusters."
            " If the stack is gone, --set aws.bucket=BUCKET finds its backups"
        )
        raise UsageError(f"no Auto Scaling group in {aws.region} has the tag {CLUSTER_TAG}={cluster}", advice)
    return groups_by_cluster, parse_response_date(pages[0])


def parse_tags(resource: Mapping[str, Any]) -> dict[str, str]:
    return {tag["Key"]: tag["Value"] for tag in resource.get("Tags", ())}


def load_cluster_settings(cluster: str, region: str | None, overrides: Mapping[str, str]) -> Settings:
    """Return the cluster's settings for this machine. If `overrides` names the bucket, the stack need not exist any more."""
    aws = build_aws_settings(region, cluster)
    from_stack = {}
    try:
        tables = {} if "aws.bucket" in overrides else _read_stack_settings(aws, cluster)
        for section, _, key in (name.partition(".") for name in SETTINGS_TAKEN_FROM_STACK):
            value = (tables.get(section) or {}).get(key)
            if value is not None:
                from_stack[f"{section}.{key}"] = str(value)
    except (ValueError, AttributeError) as error:
        advice = "run terraform apply, or name the bucket: --set aws.bucket=NAME"
        raise SettingsError(f"the settings of cluster {cluster} cannot be read from its stack: {error}", advice) from error
    defaults = {"cluster": cluster, "aws.region": aws.region, "aws.log_group": f"/zkboot/{cluster}"}
    return load_settings(os.devnull, {**defaults, **from_stack, **overrides})


def _read_stack_settings(aws: Aws, cluster: str) -> Any:
    """Read the settings from the stack's SSM parameter. Raises ValueError."""
    try:
        tables = read_stack_parameter(Settings(cluster, aws))
    except AccessDenied:
        with suppress(UnknownFact):  # each policy covers one cluster, so AWS also refuses a mistyped name
            find_auto_scaling_groups(aws, cluster)
        raise
    if tables is None:
        find_auto_scaling_groups(aws, cluster)  # a mistyped name gets its own error
        raise ValueError(f"the SSM parameter /zkboot/{cluster}/stack is missing")
    return tables
