"""The command line of `zkboot rescue`, and its last check before a member restores."""

from argparse import Namespace

import pytest

from tests.lab.laptop import run_zkboot_cli
from tests.lab.sample_cycle import RECORD
from zkboot.cli import request_sender, rescue_command
from zkboot.errors import EXIT_USAGE, ZkbootError
from zkboot.remote.request import ConfirmationQuestion
from zkboot.rescue.steps import Consent, Operation, Step
from zkboot.settings.keys import Aws, Settings


def test_an_instance_does_not_rescue_another() -> None:
    result = run_zkboot_cli("rescue", cluster="")
    assert result.code == EXIT_USAGE and "add --cluster NAME" in result.err


@pytest.mark.parametrize(
    ("last_zxid", "later_generations", "refusal"),
    [(0x20, 0, ""), (0x1F, 0, "would not reach transaction 0x20.*`zkboot restore`"), (0x20, 1, "another recovery has begun")],
)
def test_the_members_restore_is_confirmed_only_if_it_keeps_what_the_question_named(
    last_zxid: int, later_generations: int, refusal: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    restored = []

    def run_on_member(options, argv, execution, check_question) -> int:
        check_question(ConfirmationQuestion("restores", "digest", hex(last_zxid + 1)))
        restored.append(request_sender.strip_routing_options(argv))
        return 0

    def recover() -> None:
        options, settings = Namespace(json=False, region=None, set={}), Settings("orders", Aws("bucket", region="eu-west-1"))
        rescue_command._recover_on_member(options, settings, Step(Operation.RESTORE), Consent({}, frozenset(), 2, 0x20))

    monkeypatch.setattr(request_sender, "run_command_on_member", run_on_member)
    monkeypatch.setattr("zkboot.record.store.read_record", lambda *_: (RECORD._replace(generation=2 + later_generations), ""))
    if refusal:
        with pytest.raises(ZkbootError, match=refusal):
            recover()
    else:
        recover()
    assert restored == ([] if refusal else [["restore"]])
