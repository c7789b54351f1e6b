"""`zkboot authority renew`: the rotation of the CAs of a running ensemble.

The operator needs the right to overwrite the SSM parameters, and runs the command twice. The first run makes the new CAs, and
the second run makes a client file from them. In between, the members learn to trust the new CAs at their next full check, after
an hour at the latest. The age of the CAs decides when the new CAs sign certificates for members, and how long the old CAs are
trusted.
"""

import argparse
import time
from typing import NamedTuple

from zkboot.aws.s3_store import S3Store
from zkboot.aws.session import find_default_region, get_shared_clients, translate_aws_errors
from zkboot.errors import UnknownFact, UsageError
from zkboot.settings.keys import Aws, Settings
from zkboot.settings.loading import load_settings
from zkboot.settings.string_formats import CLUSTER_NAME
from zkboot.tls import ca_parameters
from zkboot.tls.ca_parameters import CA_SIGNING_DELAY_SECONDS, CLIENT_CA_PURPOSE, MEMBER_CA_PURPOSE, ClusterCas
from zkboot.tls.client_trust import read_trust_list_from_ssm
from zkboot.world import StateStore

KNOWN = 2 * 3600.0  # after this time, every running member trusts a new CA
STOLEN = "docs/security.md#a-key-was-stolen"


class Step(NamedTuple):
    """One step of a rotation: the new texts of both SSM parameters (None if unchanged), and the message for the operator."""

    authorities: str | None
    client: str | None
    said: str


def renew(options: argparse.Namespace) -> str:
    """Take the next step of the rotation. Return a message that says what was done, and what the operator must do next."""
    cluster, aws = _where(options)
    at, client_at = ca_parameters.build_parameter_names(cluster)
    store = S3Store(Settings(cluster, aws))
    text = store.get_secret(at)
    client = store.get_secret(client_at)
    if text is None and client is None and store.get_secret(aws.witness) is None:
        raise UsageError(
            f"nothing was done: no cluster {cluster} has started in this region, as there is no parameter {aws.witness}. Correct"
            " --cluster or --region"
        )
    now = time.time()
    step = next_step(cluster, None if text is None else ca_parameters.parse_cas(text, cluster, at), client, now)
    for name, value in ((at, step.authorities), (client_at, step.client)):
        if value is not None:
            overwrite(aws, name, value)
    own = "; for each application with a certificate of its own, first run `zkboot client issue NAME` again"
    said = step.said + (own if step.client else "")
    if step.authorities and step.client:
        return said + _warn_of_application_keys(store, cluster)
    if step.authorities:
        return f"{said}. The former keys stay valid for 60 days; for a stolen key, see {STOLEN}"
    return said


def _warn_of_application_keys(store: StateStore, cluster: str) -> str:
    """Return a warning that names the applications whose keys stay valid, or "" if there are none.

    Each application has a CA of its own, which outlives the cluster's CAs. An operator who ends the cluster's CAs must know that.
    """
    try:
        names = ", ".join(read_trust_list_from_ssm(store, cluster).cas)
    except UnknownFact:  # the command needs no right to read these parameters
        names = "all applications in `zkboot client list`"
    if not names:
        return ""
    return (
        f". WARNING: the keys of {names} stay valid, also if you issue them again. For each one that may be stolen, first run"
        f" `zkboot client revoke NAME`; see {STOLEN}"
    )


def overwrite(aws: Aws, name: str, value: str) -> None:
    """Overwrite a SecureString parameter in SSM. The nodes' role may not do this."""
    with translate_aws_errors("ssm:PutParameter", f"the parameter {name}"):
        tier = "Intelligent-Tiering"  # the free tier, unless a company's large CA makes the value longer than 4 KB
        get_shared_clients(aws).get_client("ssm").put_parameter(
            Name=name, Value=value, Type="SecureString", Overwrite=True, Tier=tier
        )


def next_step(cluster: str, known: ClusterCas | None, client: str | None, now: float) -> Step:
    if known is None or known.filter_by_purpose(MEMBER_CA_PURPOSE)[-1].expires_at <= now:
        new = ca_parameters.create_cluster_cas(cluster, now)
        said = "the cluster's CAs are new. Members use them within an hour, and then every client must fetch its file again"
        return Step(ca_parameters.serialize_cas(new), ca_parameters.issue_client_bundle(new, now), said)
    newest = known.filter_by_purpose(CLIENT_CA_PURPOSE)[-1]
    learned = newest.valid_from + KNOWN
    signs = newest.valid_from + CA_SIGNING_DELAY_SECONDS
    if client is None or newest.certificate_pem not in client:
        if now < learned:
            return Step(None, None, f"not all members know the new CAs yet: run this again after {_instant(learned)}")
        said = f"there is a new file for clients: each must fetch it before {_instant(signs)}, when members use new certificates"
        return Step(None, ca_parameters.issue_client_bundle(known, now, newest), said)
    over = signs + ca_parameters.MEMBER_CERTIFICATE_VALIDITY_SECONDS
    if len(known.filter_by_purpose(CLIENT_CA_PURPOSE)) > 1 and now < over:
        return Step(None, None, f"nothing is left to do: the old CAs stay valid until {_instant(over)}")
    trusted = ClusterCas(
        tuple(one for whose in (MEMBER_CA_PURPOSE, CLIENT_CA_PURPOSE) for one in known.list_trusted_cas(whose, now))
    )
    both = ClusterCas(trusted.cas + ca_parameters.create_cluster_cas(cluster, now).cas)
    said = f"there are new CAs, and members use them within an hour: run this again after {_instant(now + KNOWN)}"
    return Step(ca_parameters.serialize_cas(both), None, said)


def _where(options: argparse.Namespace) -> tuple[str, Aws]:
    """Return the cluster's name and the AWS settings.

    On a node they come from the settings, elsewhere from the command line and the environment.
    """

    if not options.cluster:
        settings = load_settings(options.config, options.set)
        return settings.cluster, settings.aws
    if not CLUSTER_NAME.matches(options.cluster):
        raise UsageError(f"--cluster {options.cluster}: a cluster's name is {CLUSTER_NAME.description}")
    region = options.region or find_default_region()
    if not region:
        raise UsageError("name the region of the cluster: --region, or AWS_REGION in the environment")
    return options.cluster, Aws(bucket="", region=region, witness=f"/zkboot/{options.cluster}/cluster-id")


def _instant(at: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%MZ", time.gmtime(at))
