"""New CAs for a serving ensemble. Each run of `zkboot authority renew` does the step for the time that has passed."""

from unittest.mock import MagicMock

import pytest

from zkboot.cli import parser
from zkboot.errors import EXIT_USAGE
from zkboot.operator.ca_rotation import plan_next_rotation_step
from zkboot.tls import ca_parameters
from zkboot.tls.ca_parameters import CLIENT_CA_PURPOSE, MEMBER_CA_PURPOSE, ClusterCas

HOUR, DAY = 3600.0, 86_400.0
NOW = 1_800_000_000.0


def test_members_come_first_then_the_clients_then_nothing_until_the_old_ones_are_over() -> None:
    known = ca_parameters.create_cluster_cas("orders", NOW)
    client = ca_parameters.issue_client_bundle(known, NOW)
    said = []
    for at in (NOW + DAY, NOW + DAY + HOUR / 2, NOW + DAY + 2 * HOUR, NOW + 3 * DAY, NOW + 70 * DAY):
        step = plan_next_rotation_step("orders", known, client, at)
        said.append((step.authorities is not None, step.client is not None, step.message.partition(":")[0]))
        known = ca_parameters.parse_cas(step.authorities, "orders", "ca") if step.authorities else known
        client = step.client or client
    assert said == [
        (True, False, "there are new CAs, and members use them within an hour"),
        (False, False, "not all members know the new CAs yet"),
        (False, True, "there is a new file for clients"),
        (False, False, "nothing is left to do"),
        (True, False, "there are new CAs, and members use them within an hour"),
    ]
    assert len(known.filter_by_purpose(MEMBER_CA_PURPOSE)) == len(known.filter_by_purpose(CLIENT_CA_PURPOSE)) == 2, (
        "the first ones are forgotten"
    )


def test_what_a_client_shows_is_trusted_at_each_moment() -> None:
    """A client may fetch its new file at once or on the last day."""
    first = ca_parameters.create_cluster_cas("orders", NOW)
    both = ClusterCas(first.cas + ca_parameters.create_cluster_cas("orders", NOW + DAY).cas)
    for whose in (MEMBER_CA_PURPOSE, CLIENT_CA_PURPOSE):
        for hours in range(24, 24 * 70):
            at = NOW + hours * HOUR
            assert both.choose_signing_ca(whose, at) in both.list_trusted_cas(whose, at)
        assert first.filter_by_purpose(whose)[0] in both.list_trusted_cas(whose, NOW + 60 * DAY)
        assert first.filter_by_purpose(whose)[0] not in both.list_trusted_cas(whose, NOW + 62 * DAY)


def test_lost_authorities_are_made_anew() -> None:
    step = plan_next_rotation_step("orders", None, None, NOW)
    assert step.authorities and step.client and step.message.startswith("the cluster's CAs are new. Members use them")


def test_a_mistyped_cluster_gets_no_authorities(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    ssm = MagicMock()
    ssm.exceptions.ParameterNotFound = LookupError
    ssm.get_parameter.side_effect = LookupError
    monkeypatch.setattr("zkboot.aws.session.ClientCache.get_client", lambda self, service: ssm)
    assert parser.run_command_line(["authority", "renew", "--cluster", "ordres", "--region", "eu-west-1"]) == EXIT_USAGE
    assert "no cluster ordres has started in this region" in capsys.readouterr().err
    ssm.put_parameter.assert_not_called()
