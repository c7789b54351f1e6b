"""A node stops while it writes its certificate files, and an operator's renewal stops between its two parameters."""

from itertools import count
from pathlib import Path

import pytest

from tests.servers.tls.node import DAY_SECONDS, NOW, FakeSsm, TlsNode
from zkboot import files
from zkboot.model import TlsStage
from zkboot.operator.ca_rotation import SECONDS_UNTIL_CA_IS_TRUSTED, plan_next_rotation_step
from zkboot.tls import ca_parameters
from zkboot.tls.ca_parameters import ClusterCas

FILES = 4  # everybody.pem, members.pem, node.pem, held.json


class Stopped(Exception):
    pass


def stopped(node: TlsNode, level: TlsStage | None, after: int) -> bool:
    """Let the node prepare its files, and stop it once it has written so many. Returns False if it did not write more."""
    left, write = iter(range(after)), files.write_atomically

    def write_or_stop(path: str, text: str) -> None:
        if next(left, None) is None:
            raise Stopped
        write(path, text)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(files, "write_atomically", write_or_stop)
        try:
            node.tls.prepare_for_stage(level)
        except Stopped:
            return True
    return False


def trusts_itself(node: TlsNode) -> bool:
    """Return whether the node trusts the CA of its own certificate. Otherwise its server could not connect to itself."""
    *_, signer = ca_parameters.PEM_BLOCK_PATTERN.finditer(node.file("node.pem"))
    return signer.group() in node.file("members.pem")


def test_a_first_start_goes_on_wherever_it_was_stopped(tmp_path: Path) -> None:
    ssm = FakeSsm()
    for written in count():
        node = TlsNode(tmp_path, ssm, f"10.0.0.{written}")
        if not stopped(node, TlsStage.TLS_ONLY, written):
            break
        assert (
            node.tls.prepare_for_stage(TlsStage.TLS_ONLY) == ""
            and trusts_itself(node)
            and node.tls.current_stage() is TlsStage.TLS_ONLY
        )
    assert written == FILES


def test_a_new_authority_is_never_used_before_it_is_trusted(tmp_path: Path) -> None:
    """The node was off while the CA was new, so it learns to trust it and gets a certificate of it at once."""
    first, second = (ca_parameters.create_cluster_cas("orders", at) for at in (NOW, NOW + DAY_SECONDS))
    for written in count():
        ssm = FakeSsm()
        ssm.held["/zkboot/orders/ca"] = ca_parameters.serialize_cas(first)
        node = TlsNode(tmp_path, ssm, f"10.0.0.{written}")
        node.tls.prepare_for_stage(TlsStage.TLS_ONLY)
        ssm.held["/zkboot/orders/ca"] = ca_parameters.serialize_cas(ClusterCas(first.cas + second.cas))
        node.time += 40 * DAY_SECONDS
        ended = not stopped(node, None, written)
        assert trusts_itself(node)
        assert node.tls.prepare_for_stage(None) == "" and trusts_itself(node) and node.days == 30
        assert second.cas[0].certificate_pem in node.file("node.pem")
        if ended:
            break
    assert written == FILES


def test_a_renewal_that_has_written_only_the_authorities_goes_on() -> None:
    """All CAs are lost, and the command is stopped before it writes the file for clients. Typed again, it writes it."""
    old = ca_parameters.issue_client_bundle(ca_parameters.create_cluster_cas("orders", NOW), NOW)
    text = plan_next_rotation_step("orders", None, old, NOW).authorities
    assert text is not None
    known = ca_parameters.parse_cas(text, "orders", "ca")
    step = plan_next_rotation_step("orders", known, old, NOW + SECONDS_UNTIL_CA_IS_TRUSTED)
    assert step.authorities is None and step.client is not None and known.cas[1].certificate_pem in step.client
