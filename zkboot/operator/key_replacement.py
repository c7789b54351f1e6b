"""Replaces stolen keys in SSM and in the list of accepted certificates, with the operator's own credentials.

Each function ends the former key with its first write, and only then stores a new key. No function relies on what an earlier run
has left: if it was interrupted, the next run replaces whichever key it finds. The servers learn of the change later.
"""

import time
from collections.abc import Collection

from zkboot.errors import UsageError
from zkboot.operator import client_certificates
from zkboot.operator.ca_rotation import overwrite_ssm_secret
from zkboot.settings.keys import Settings
from zkboot.tls import authority, ca_parameters, client_ledger, client_trust, external_ca
from zkboot.tls.ca_parameters import CLIENT_CA_PURPOSE, MEMBER_CA_PURPOSE, ClusterCas
from zkboot.tls.client_trust import SHARED_CERTIFICATE_NAME
from zkboot.world import StateStore


def require_tls(store: StateStore, cluster: str) -> None:
    if not any(store.get_secret(name) for name in reversed(ca_parameters.build_parameter_names(cluster))):
        raise UsageError(
            f"nothing was done, because cluster {cluster} has no CAs",
            "without TLS, run `zkboot restart --new-password --wait`; if the CAs are lost, run `zkboot authority renew`",
        )


def require_replaceable_key(store: StateStore, cluster: str, name: str) -> None:
    """Raise UsageError unless zkboot has made a key of this name."""
    require_tls(store, cluster)
    client_certificates.require_certificate_exists(store, cluster, name)
    if _is_company_ca(store, cluster, name):
        raise UsageError(
            f"nothing was done, because {name} is your company's CA, whose keys zkboot cannot replace",
            f"to lock out all its certificates, run `zkboot client revoke {name}`, and then `zkboot restart --wait`",
        )


def replace_client_key(store: StateStore, settings: Settings, name: str) -> str:
    """Replace the shared key or an application's key, and return the parameter that has the new file. The identity stays."""
    if name != SHARED_CERTIFICATE_NAME:
        _record_revocations(store, settings.cluster, [name])
        return client_certificates.issue_certificate(store, settings, name).parameter
    ca_parameter, client_parameter = ca_parameters.build_parameter_names(settings.cluster)
    former = ca_parameters.parse_cas(store.get_secret(ca_parameter) or "", settings.cluster, ca_parameter)
    # Each new CA has the age of the CA that it replaces, so that a renewal in progress keeps its dates.
    client_cas = tuple(
        authority.create_ca(CLIENT_CA_PURPOSE, settings.cluster, ca.valid_from + authority.CLOCK_SKEW_ALLOWANCE.total_seconds())
        for ca in former.filter_by_purpose(CLIENT_CA_PURPOSE)
    )
    _store_cas_and_shared_file(settings, ClusterCas(former.filter_by_purpose(MEMBER_CA_PURPOSE) + client_cas))
    return client_parameter


def replace_all_keys(store: StateStore, settings: Settings) -> None:
    """Replace the CAs, the shared key and each application's key. The file of a company's CA gets the servers' new CAs."""
    cluster = settings.cluster
    _store_cas_and_shared_file(settings, ca_parameters.create_cluster_cas(cluster, time.time()))
    listed = client_trust.read_trust_list(store, cluster).cas.keys()
    # After an interrupted run, a member may have taken a name from the list. The ledger still has that name.
    issued = {entry for entry in client_ledger.read_ledger(store, cluster).entries if client_certificates.is_client_name(entry)}
    with_file = {name for name in issued | listed if _read_bundle(store, cluster, name)}
    _record_revocations(store, cluster, [name for name in with_file | listed if not _is_company_ca(store, cluster, name)])
    for name in sorted(with_file):
        client_certificates.issue_certificate(store, settings, name)
    client_certificates.remove_revoked_from_trust_list(store, cluster)


def _store_cas_and_shared_file(settings: Settings, cas: ClusterCas) -> None:
    ca_parameter, client_parameter = ca_parameters.build_parameter_names(settings.cluster)
    shared_file = ca_parameters.issue_client_bundle(cas, time.time(), cas.filter_by_purpose(CLIENT_CA_PURPOSE)[-1])
    overwrite_ssm_secret(settings.aws, ca_parameter, ca_parameters.serialize_cas(cas))
    overwrite_ssm_secret(settings.aws, client_parameter, shared_file)


def _record_revocations(store: StateStore, cluster: str, names: Collection[str]) -> None:
    """Revoke these applications' keys in the ledger. Their files stay, so that a second run still finds their names.

    The list and the file have different keys if a command was interrupted between its two writes. Both keys are revoked.
    """
    listed = client_trust.read_trust_list(store, cluster).cas
    cas = [listed[name] for name in names if name in listed]
    cas += [bundle.ca for name in names if (bundle := _read_bundle(store, cluster, name))]
    revocations = map(client_trust.build_revocation_entry, cas)
    client_ledger.append_entries(store, cluster, client_ledger.read_ledger(store, cluster), revocations)


def _read_bundle(store: StateStore, cluster: str, name: str) -> client_trust.ClientCertificateBundle | None:
    """Return an application's file. Root on a member can put any name into the list, also one that no parameter can have."""
    return client_trust.read_client_bundle(store, cluster, name) if client_certificates.is_client_name(name) else None


def _is_company_ca(store: StateStore, cluster: str, name: str) -> bool:
    bundle = _read_bundle(store, cluster, name)
    return bundle is not None and external_ca.is_bridge_to_external_ca(bundle.ca)
