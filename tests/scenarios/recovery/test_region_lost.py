"""The three commands of docs/region-lost.md, read from the pages and typed: as a rehearsal, for real, and for the move back.

Both stacks have the same DNS name. The lab launches a group in place of `terraform apply`.
"""

import io
import re
import shlex
from collections.abc import Callable, Iterator

import pytest

from tests.lab import laptop, vault
from tests.lab.group import BUCKET, Group
from tests.lab.machines import CHECKOUT
from tests.lab.manual import code_blocks, read_section
from tests.lab.region import REGION
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, read_cluster_record
from tests.lab.stage import Stage
from tests.lab.vault import VAULT_BUCKET, VAULT_REGION
from tests.scenarios.regions import IN_VAULT, NEW_BUCKET, TO_VAULT, applied, production, seen, write
from tests.tools.apps.lab import NAME, hosted, records

LAB_WORDS = {"orders-copies": VAULT_BUCKET, "orders": "zk", "eu-central-1": VAULT_REGION, "eu-west-1": REGION}


@pytest.fixture
def region(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> Iterator[laptop.StackRegion]:
    stage.close()
    with laptop.open_stack_region() as region:
        laptop.SsmAgents(region, monkeypatch)
        monkeypatch.setattr(laptop, "CLUSTER", "zk")
        monkeypatch.setattr(laptop, "LOG_GROUP", "/zkboot/zk")
        yield region


def type_at_terminal(line: str, answers: str = "zk\n", code: int = 0) -> str:
    terminal = io.StringIO(answers)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(terminal, "isatty", lambda: True)
        patch.setattr("sys.stdin", terminal)
        done = laptop.run_zkboot_cli(*shlex.split(line)[1:], cluster="")
    print(f"$ {line}\n{done.err}{done.out}")
    assert done.code == code, done
    return done.err + done.out


def read_commands(page: str, heading: str) -> list[str]:
    block = code_blocks(read_section(CHECKOUT / "docs" / page, heading), "sh")[0]
    return re.sub("|".join(LAB_WORDS), lambda match: LAB_WORDS[match[0]], block).splitlines()


def type_three_commands(region: laptop.StackRegion, page: str, heading: str, apply: Callable[[], object]) -> str:
    terraform, restore, wait = read_commands(page, heading)
    assert terraform == "terraform -chdir=recovery apply"
    apply()
    with region.signed_in("rescuer", VAULT_REGION, NEW_BUCKET):
        restored = type_at_terminal(restore)
        assert "\nhealthy: " in type_at_terminal(wait)
    return restored


def scale_to_zero(zk: Group) -> None:
    zk.scale(0)
    zk.wait_until(lambda: not zk.asg.instance_states, "all instances are terminated", LONG_TIMEOUT_SECONDS)


@pytest.mark.slow
def test_a_rehearsal_the_real_day_and_the_move_back(region: laptop.StackRegion) -> None:
    dns = hosted(region)

    def name_leads_to(zk: Group) -> bool:
        return records(region.client("route53"), dns["zone_id"])[NAME] == {zk.living[0].address}

    def marked() -> list[str]:
        return re.findall(r"(\w+)\.moved\.json", " ".join(region.objects(bucket=VAULT_BUCKET)))

    old = production(region, 1, settings={"dns": dns})
    old_id = read_cluster_record(old)["cluster_id"]
    vault.put_vault_policy(region, [vault.node_role_arn(REGION), vault.node_role_arn(VAULT_REGION)])
    with laptop.ship_metrics_to_log_group(region, VAULT_REGION) as journal:
        settings = {"dns": dns, "aws": {"log_group": laptop.LOG_GROUP}, "timing": {"recover_interval": 3}}
        options = {"settings": settings, "environment": lambda index: {"ZKBOOT_LAB_JOURNAL": journal}}
        new = applied(region, 0, VAULT_REGION, options=options, **TO_VAULT)

        # Production is silent during the rehearsal, and so cannot take its name back either.
        old.living[0].power_cut()
        told = type_three_commands(region, "rehearsals-and-moves.md", "rehearse", lambda: new.scale(1))
        new_id = read_cluster_record(new)["cluster_id"]
        assert "--clients-stay-here" not in told and marked() == [new_id] and name_leads_to(old)
        (printed,) = re.findall("`(zkboot .*?)`", new.living[0].said("halted: "))
        assert printed == f"zkboot restore --from {IN_VAULT} --of {old_id}"
        asked = type_at_terminal(f"{printed} --replace-live --cluster zk --region {VAULT_REGION}", "rehearsal\nno\n", code=2)
        assert "What is this restore for?" in asked and "This is a rehearsal" in asked and "--confirm zk --rehearsal" in asked
        write(new, "new", 3, VAULT_BUCKET)
        old.living[0].power_on()
        scale_to_zero(new)
        old.wait_serving(1, LONG_TIMEOUT_SECONDS)
        write(old, "old", 2, VAULT_BUCKET)

        # The rehearsal has left its record, its parameters and its backups behind.
        old.living[0].power_cut()
        told = type_three_commands(region, "region-lost.md", "recover", lambda: new.scale(1))
        assert seen(new) == {"both": 5, "new": 0, "old": 2} and "WARNING" not in told
        assert marked() == [old_id] and name_leads_to(new)

        old.living[0].power_on()
        old.wait_serving(1, LONG_TIMEOUT_SECONDS)
        old.wait_until(  # the timer's own cycles print nothing once the node is healthy
            lambda: "the DNS records stay as they are" in old.living[0].zkboot("recover").stdout,
            "the old leader leaves the name alone",
            LONG_TIMEOUT_SECONDS,
        )
        assert name_leads_to(new)
        write(new, "new", 4, NEW_BUCKET)
        scale_to_zero(new)

    with region.signed_in("rescuer", REGION, BUCKET):
        told = type_at_terminal(read_commands("rehearsals-and-moves.md", "move-back")[0])
    assert "it has every write of that cluster" in told and seen(old) == {"both": 5, "new": 4, "old": 2}
    assert marked() == [new_id] and name_leads_to(old)
