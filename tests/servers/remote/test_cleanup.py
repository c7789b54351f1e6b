"""`zkboot cleanup`: a rehearsal of the same name was destroyed in another region. AWS_REGION is production's."""

import time
from collections.abc import Iterator
from typing import Any
from uuid import uuid4

import pytest
from botocore.exceptions import ClientError

from tests.lab.iam import ACCOUNT
from tests.lab.laptop import CLUSTER, CliResult, StackRegion, open_stack_region, run_zkboot_cli
from tests.lab.region import REGION
from tests.lab.sample_cycle import RECORD
from tests.lab.schema import parse_and_validate
from zkboot.aws import instance_search
from zkboot.aws.route53 import Route53MemberNames
from zkboot.aws.s3_store import S3Store
from zkboot.aws.session import get_shared_clients
from zkboot.cli import cleanup_command
from zkboot.errors import AccessDenied, UnknownFact
from zkboot.operator import client_certificates
from zkboot.record.store import create_record, record_key
from zkboot.remote import discovery, leftovers
from zkboot.settings.keys import Aws, Dns, Settings
from zkboot.tls import authority, client_trust

REHEARSAL = "eu-central-1"
DNS_NAME = "zk.orders.internal"
OWN_BUCKET = "own-bucket"
FORBIDDEN_REGION = AccessDenied("ec2:DescribeInstances is denied with an explicit deny in a service control policy")
NEIGHBOUR = "/zkboot/orders-2/ca"
PARAMETERS = {NEIGHBOUR, "/zkboot/orders/cluster-id", *(f"/zkboot/orders/clients/app{number}" for number in range(11))}


@pytest.fixture(scope="module")
def account() -> Iterator[StackRegion]:
    with open_stack_region() as region:
        region.cluster(0)
        region.client("ssm").delete_parameter(Name="/zkboot/orders/stack")  # the tests count only what zkboot has stored
        yield region


@pytest.fixture
def region(account: StackRegion, monkeypatch: pytest.MonkeyPatch) -> Iterator[StackRegion]:
    for place in (REGION, REHEARSAL):
        ssm = account.client("ssm", place)
        for name in PARAMETERS - list_parameters(account, place):
            ssm.put_parameter(Name=name, Value=f"id-{place}", Type="SecureString")
    # The emulator needs a second for each further region.
    list_all = leftovers.list_enabled_regions
    monkeypatch.setattr(leftovers, "list_enabled_regions", lambda aws: {*list_all(aws)} & {REGION, REHEARSAL})
    yield account
    account.client("ssm", REHEARSAL).delete_parameters(Names=["/zkboot/orders/stack"])
    assert list_parameters(account, REGION) == PARAMETERS


def list_parameters(region: StackRegion, place: str = REHEARSAL) -> set[str]:
    return {*region.client("ssm", place).get_paginator("describe_parameters").paginate().search("Parameters[].Name")}


def clean_up(*more: str) -> CliResult:
    return run_zkboot_cli("cleanup", "--region", REHEARSAL, "--confirm", CLUSTER, *more)


def launch_member(region: StackRegion, place: str, tag: str = "zkboot:cluster") -> Any:
    tags = [{"ResourceType": "instance", "Tags": [{"Key": tag, "Value": CLUSTER}]}]
    ec2 = region.client("ec2", place)
    return ec2.run_instances(ImageId="ami-12345678", MinCount=1, MaxCount=1, TagSpecifications=tags)["Instances"][0]


def publish_names(region: StackRegion, address: str, name: str = DNS_NAME) -> Route53MemberNames:
    zone = region.client("route53").create_hosted_zone(Name=name.partition(".")[2], CallerReference=uuid4().hex)["HostedZone"]
    dns = Dns(name=name, zone_id=zone["Id"].rpartition("/")[2])
    names = Route53MemberNames(Settings(CLUSTER, Aws("", region=REGION), dns=dns))
    names.update_records({1: address}, frozenset({1}))
    return names


def test_it_lists_and_asks_before_it_deletes(region: StackRegion) -> None:
    unconfirmed = clean_up("--confirm", "no")
    assert unconfirmed.code == 2 and f"(id-{REHEARSAL}) in account {ACCOUNT}, region {REHEARSAL}" in unconfirmed.out
    assert {name for name in PARAMETERS if name not in unconfirmed.out} == {NEIGHBOUR}
    assert parse_and_validate(clean_up("--dry-run", "--json").out, "message") and list_parameters(region) == PARAMETERS
    assert clean_up().code == 0 and list_parameters(region) == {NEIGHBOUR}
    assert "there is nothing to delete" in clean_up().out


def test_the_wrong_region_is_refused_although_production_is_scaled_to_zero(region: StackRegion) -> None:
    refused = run_zkboot_cli("cleanup", "--confirm", CLUSTER)
    assert refused.code == 1 and f"region {REGION} may run: it still has the Auto Scaling group" in refused.err


def test_a_stopped_instance_without_a_group_may_run(region: StackRegion) -> None:
    instance = launch_member(region, REHEARSAL)["InstanceId"]
    region.client("ec2", REHEARSAL).stop_instances(InstanceIds=[instance])
    refused = clean_up()
    region.client("ec2", REHEARSAL).delete_tags(Resources=[instance], Tags=[{"Key": "zkboot:cluster"}])
    assert instance in refused.err and list_parameters(region) == PARAMETERS


def test_an_apply_during_the_question_stops_it(region: StackRegion, monkeypatch: pytest.MonkeyPatch) -> None:
    def apply(*_: object) -> None:
        region.client("ssm", REHEARSAL).put_parameter(Name="/zkboot/orders/stack", Value="{}", Type="String")

    monkeypatch.setattr(cleanup_command, "confirm_with_cluster_name", apply)
    assert "terraform destroy" in clean_up().err and list_parameters(region) > PARAMETERS


@pytest.fixture
def store(region: StackRegion) -> Iterator[S3Store]:
    """A bucket of the user's own, to which no parameter and no tag leads."""
    s3 = region.client("s3", REHEARSAL)
    s3.create_bucket(Bucket=OWN_BUCKET, CreateBucketConfiguration={"LocationConstraint": REHEARSAL})
    yield (store := S3Store(Settings(CLUSTER, Aws(OWN_BUCKET, region=REHEARSAL))))
    for entry in store.list(""):
        store.delete(entry.key)
    s3.delete_bucket(Bucket=OWN_BUCKET)


def write_record(store: S3Store, group: str, instance_id: str) -> None:
    scope = RECORD.scope._replace(region=REHEARSAL, group=group)
    members = {1: RECORD.members[1]._replace(instance_id=instance_id)}
    create_record(store, CLUSTER, RECORD._replace(cluster_id=f"id-{REHEARSAL}", scope=scope, members=members))


def test_a_member_without_the_tag_may_run(region: StackRegion, store: S3Store) -> None:
    instance = launch_member(region, REHEARSAL, tag="Name")["InstanceId"]
    write_record(store, "deleted", instance)
    assert f"it still has the instance {instance}" in clean_up().err and list_parameters(region) == PARAMETERS
    store.delete(record_key(CLUSTER))
    write_record(store, "deleted", "i-0123456789abcdef0")
    assert clean_up().code == 0


def test_an_empty_group_without_the_tag_may_run(region: StackRegion, store: S3Store) -> None:
    region.group(0, name="own", aws_region=REHEARSAL, bucket=OWN_BUCKET)
    write_record(store, "own", "i-0123456789abcdef0")
    assert "it still has the Auto Scaling group own" in clean_up().err and list_parameters(region) == PARAMETERS


def test_records_that_resolve_to_instances_without_the_tag_stop_it(region: StackRegion) -> None:
    instance = launch_member(region, REHEARSAL, tag="Name")
    names = publish_names(region, instance["PrivateIpAddress"])
    refused = clean_up("--dns-name", DNS_NAME)
    assert instance["InstanceId"] in refused.err and names.list_addresses() and list_parameters(region) == PARAMETERS
    names.update_records({1: "192.0.2.1"}, frozenset({1}))  # the zone stays for the other tests


@pytest.mark.parametrize(("code", "exit_code", "words"), [("AccessDenied", 0, "WARNING: "), ("InternalError", 3, "ListBucket")])
def test_a_bucket_that_cannot_be_listed_is_not_taken_for_empty(store: S3Store, code: str, exit_code: int, words: str) -> None:
    def refuse(params: Any, **_: object) -> None:
        if params["Bucket"] == OWN_BUCKET:
            raise ClientError({"Error": {"Code": code}}, "ListObjectsV2")

    events = get_shared_clients(discovery.build_aws_settings(REHEARSAL, CLUSTER)).get_client("s3").meta.events
    events.register("provide-client-params.s3.ListObjectsV2", refuse)
    done = clean_up("--dry-run")
    events.unregister("provide-client-params.s3.ListObjectsV2", refuse)
    assert done.code == exit_code and words in done.out + done.err and OWN_BUCKET in done.out + done.err


def test_an_unlisted_bucket_is_no_warning_if_another_has_the_record(store: S3Store, monkeypatch: pytest.MonkeyPatch) -> None:
    find_buckets = leftovers.find_cluster_buckets
    monkeypatch.setattr(leftovers, "find_cluster_buckets", lambda *arguments: (find_buckets(*arguments)[0], ["unlisted"]))
    write_record(store, "deleted", "i-0123456789abcdef0")
    done = clean_up("--dry-run")
    assert done.code == 0 and "may not list" not in done.out + done.err


def test_it_names_the_keys_that_stay_valid_and_they_can_be_revoked_later(store: S3Store) -> None:
    assert "NOT revoked" not in clean_up("--dry-run").out
    ca = authority.create_ca("CA of billing", CLUSTER, time.time()).certificate
    client_trust.write_trust_list(store, CLUSTER, client_trust.ClientTrustList({"billing": ca}))
    assert (
        f"the keys of billing are NOT revoked: they still log in after a reinstall with the bucket {OWN_BUCKET}" in clean_up().out
    )
    assert client_certificates.has_valid_key(store, CLUSTER, "billing")
    client_certificates.require_certificate_exists(store, CLUSTER, "billing")
    client_certificates.revoke_certificate(store, Settings(CLUSTER, Aws(OWN_BUCKET, region=REHEARSAL)), "billing")
    assert not client_certificates.has_valid_key(store, CLUSTER, "billing") and clean_up().code == 0


@pytest.mark.parametrize("tag", ["zkboot:cluster", "Name"])
def test_records_stay_if_they_resolve_to_a_member_in_another_region(region: StackRegion, tag: str) -> None:
    production = launch_member(region, REGION, tag)["PrivateIpAddress"]
    used, unused = publish_names(region, production), publish_names(region, "192.0.2.1")
    assert "stay, because they resolve to" in clean_up("--dns-name", DNS_NAME).out
    assert used.resolves_to(production) and not unused.resolves_to("192.0.2.1")


def refuse_search(monkeypatch: pytest.MonkeyPatch, place: str, error: UnknownFact) -> None:
    """Let the search for the holders of addresses fail in one region."""
    list_all = instance_search.list_living_instances

    def list_instances(aws: Aws, filter_name: str, values: Any) -> list[Any]:
        if aws.region == place:
            raise error
        return list_all(aws, filter_name, values)

    monkeypatch.setattr(instance_search, "list_living_instances", list_instances)


@pytest.mark.parametrize(
    ("place", "error"),
    [
        (REGION, AccessDenied("ec2:DescribeInstances is denied with an explicit deny in a permissions boundary")),
        (REGION, UnknownFact("no answer")),
        (REHEARSAL, FORBIDDEN_REGION),  # the cluster has run there, so the policy concerns only the operator
    ],
)
def test_a_region_that_cannot_be_asked_may_use_the_records(
    region: StackRegion, monkeypatch: pytest.MonkeyPatch, place: str, error: UnknownFact
) -> None:
    names = publish_names(region, "192.0.2.2", "zk.unasked.internal")
    refuse_search(monkeypatch, place, error)
    assert "leave out --dns-name" in clean_up("--dns-name", "zk.unasked.internal").err and names.resolves_to("192.0.2.2")


def test_a_region_that_the_organization_forbids_uses_no_records(region: StackRegion, monkeypatch: pytest.MonkeyPatch) -> None:
    names = publish_names(region, "192.0.2.4")
    refuse_search(monkeypatch, REGION, FORBIDDEN_REGION)
    assert clean_up("--dns-name", DNS_NAME).code == 0 and not names.resolves_to("192.0.2.4")


def test_a_silent_region_does_not_hide_the_member_in_another_region(region: StackRegion, monkeypatch: pytest.MonkeyPatch) -> None:
    production = launch_member(region, REGION)["PrivateIpAddress"]
    names = publish_names(region, production, "zk.used.internal")
    monkeypatch.setattr(leftovers, "list_enabled_regions", lambda _: [REGION, "us-west-2"])
    refuse_search(monkeypatch, "us-west-2", UnknownFact("no answer"))
    done = clean_up("--dns-name", "zk.used.internal")
    assert done.code == 0 and "stay, because they resolve to" in done.out and names.resolves_to(production)


@pytest.mark.parametrize(("labels", "ttl"), [(["db"], 30), (["db", *(f"db-{number}" for number in range(1, 7))], 300)])
def test_the_records_of_another_service_stay(region: StackRegion, labels: list[str], ttl: int) -> None:
    route53 = region.client("route53")
    zone = route53.create_hosted_zone(Name="shop.internal", CallerReference=uuid4().hex)["HostedZone"]["Id"]
    fields = {"Type": "A", "TTL": ttl, "ResourceRecords": [{"Value": "192.0.2.3"}]}
    changes = [{"Action": "CREATE", "ResourceRecordSet": {"Name": f"{label}.shop.internal", **fields}} for label in labels]
    route53.change_resource_record_sets(HostedZoneId=zone, ChangeBatch={"Changes": changes})
    assert clean_up("--dns-name", "db.shop.internal").code == 0
    assert "192.0.2.3" in str(route53.list_resource_record_sets(HostedZoneId=zone))
