"""The generated pages match the code, and every link has a target."""

import re
from pathlib import Path

import pytest

from docs.generate import PAGES
from tests.lab.manual import FENCED_BLOCK_PATTERN, read_headings

CHECKOUT = Path(__file__).parents[3]
TEXTS = sorted((*CHECKOUT.glob("*.md"), *(CHECKOUT / "docs").rglob("*.md"), *CHECKOUT.glob("[!.]*/README.md")))
# What the messages and alarms of released versions name. Those versions still run somewhere.
RELEASED = (
    "acls.md",
    "adoption.md",
    "after-lost-writes.md",
    "after-lost-writes.md#after-an-undo",
    "after-lost-writes.md#kafka",
    "alarms.md#auth-problem",
    "alarms.md#boot-failed",
    "alarms.md#cannot-leave",
    "alarms.md#certificates-expiring",
    "alarms.md#disk-filling",
    "alarms.md#dns-failed",
    "alarms.md#drill-failed",
    "alarms.md#halted",
    "alarms.md#heap-filling",
    "alarms.md#image-overdue",
    "alarms.md#impaired",
    "alarms.md#lost-acls",
    "alarms.md#moved",
    "alarms.md#new-generation",
    "alarms.md#no-figures",
    "alarms.md#no-fresh-backup",
    "alarms.md#no-quorum",
    "alarms.md#no-tolerance",
    "alarms.md#slow-failover",
    "alarms.md#stream-interrupted",
    "alarms.md#stream-stalled",
    "alarms.md#two-pasts",
    "alarms.md#volume-impaired",
    "alarms.md#zone-majority",
    "audit.md#who-changed-a-znode",
    "backup-and-recovery.md",
    "backup-and-recovery.md#a-drill-failed-or-a-tree-differs",
    "backup-and-recovery.md#choose-the-row",
    "backup-and-recovery.md#if-the-history-is-not-clear",
    "backup-and-recovery.md#move-a-subtree-back-in-time",
    "backup-and-recovery.md#what-comes-back",
    "clients.md",
    "clients.md#addresses-change",
    "clients.md#choose-the-connect-string",
    "clients.md#java-without-dns",
    "coming-from.md",
    "company-ca.md",
    "company.md",
    "company.md#grant-the-key-to-auto-scaling",
    "company.md#one-image-for-several-accounts",
    "company.md#uploads-must-name-their-encryption",
    "compatibility.md",
    "damaged-acls.md",
    "damaged-acls.md#a-new-member-cannot-join",
    "dead-hosts.md",
    "dead-hosts.md#an-instance-hangs",
    "decision-table.md",
    "disaster-recovery.md",
    "disaster-recovery.md#the-copy-has-more-than-the-first-bucket",
    "disaster-recovery.md#the-old-region-returns",
    "diverged-data.md",
    "diverged-data.md#find-the-wrong-member",
    "full-heap.md",
    "halted.md",
    "halted.md#an-instance-does-not-report",
    "halted.md#the-backups-were-moved",
    "kerberos.md",
    "lost-terraform-state.md",
    "measurements.md",
    "memory-limit.md",
    "operations.md#a-smaller-heap",
    "operations.md#alarms",
    "operations.md#upgrade",
    "region-lost.md",
    "rehearsals-and-moves.md",
    "rehearsals-and-moves.md#if-the-move-is-not-proved",
    "rehearsals-and-moves.md#move-back",
    "rehearsals-and-moves.md#rehearse",
    "rehearsals-and-moves.md#two-clusters-have-one-dns-name",
    "rehearsals-and-moves.md#which-cluster-is-active",
    "remote.md",
    "remote.md#getting-onto-an-instance",
    "remote.md#who-may-do-what",
    "revoking-access.md#a-key-was-stolen",
    "security.md",
    "security.md#a-key-was-stolen",
    "security.md#who-changed-a-znode",
    "settings.md",
    "sharing-an-image.md",
    "sharing-an-image.md#grant-the-key-to-auto-scaling",
    "sizing-and-cost.md",
    "sizing-and-cost.md#memory-for-the-restore-test",
    "sizing-and-cost.md#quotas",
    "troubleshooting.md#a-kms-key-is-disabled",
    "troubleshooting.md#a-member-is-in-no-group",
    "troubleshooting.md#alarms",
    "troubleshooting.md#auto-scaling-is-suspended",
    "troubleshooting.md#log-messages-that-last",
    "troubleshooting.md#members-cannot-connect",
    "troubleshooting.md#no-quorum",
    "troubleshooting.md#the-image-is-deleted",
    "troubleshooting.md#the-voters-do-not-report",
    "troubleshooting.md#too-many-open-files",
    "troubleshooting.md#writes-are-slow",
    "troubleshooting.md#zkboot-was-copied",
    "uninstall.md",
    "volume-snapshots.md",
)


@pytest.mark.parametrize("name", PAGES)
def test_a_page_is_what_the_code_says(name: str) -> None:
    assert (CHECKOUT / "docs" / name).read_text(encoding="utf-8") == PAGES[name](), "run `make docs`, and look at the difference"


@pytest.mark.parametrize("page", TEXTS, ids=lambda path: str(path.relative_to(CHECKOUT)))
def test_each_link_leads_to_a_file_and_a_heading(page: Path) -> None:
    for link in re.findall(r"\]\(([^)\s]+)\)", page.read_text(encoding="utf-8")):
        name, _, heading = link.partition("#")
        if name.startswith(("http:", "https:")):
            continue
        target = page.parent / name if name else page
        assert target.exists(), link
        assert not heading or heading in read_headings(target), link


@pytest.mark.parametrize("page", TEXTS, ids=lambda path: str(path.relative_to(CHECKOUT)))
def test_each_code_block_is_fenced_and_names_its_language(page: Path) -> None:
    """The tests that run the manual's commands would not see any other block."""
    text = page.read_text(encoding="utf-8")
    assert [code for _, language, code in FENCED_BLOCK_PATTERN.findall(text) if not language] == []
    assert re.findall(r"\n\n {4,}\S.*", FENCED_BLOCK_PATTERN.sub("a block", text)) == []


def test_the_front_page_of_the_manual_names_every_page() -> None:
    named = re.findall(r"\]\(([a-z-]+\.md)\)", (CHECKOUT / "docs/README.md").read_text(encoding="utf-8"))
    assert {path.name for path in (CHECKOUT / "docs").glob("*.md")} <= {*named, "README.md", "sharing-an-image.md"}  # a pointer


def test_each_page_that_the_product_names_exists() -> None:
    sources = (*CHECKOUT.glob("zkboot/**/*.py"), *CHECKOUT.glob("terraform/*.tf"), *CHECKOUT.glob("terraform/*/*.tf"))
    named = {link for path in sources for link in re.findall(r"docs/([a-z-]+\.md(?:#[a-z0-9-]+)?)", path.read_text("utf-8"))}
    assert named
    for link in (*named, *RELEASED):
        name, _, heading = link.partition("#")
        found = read_headings(CHECKOUT / "docs" / name)
        assert not heading or heading in found, link


def test_no_page_is_left_of_a_command_that_has_none() -> None:
    assert {f"commands/{path.name}" for path in (CHECKOUT / "docs/commands").iterdir()} <= PAGES.keys()


def test_the_map_of_the_lab_names_each_module() -> None:
    named = set(re.findall(r"`(\w+\.py)`", (CHECKOUT / "tests/lab/README.md").read_text(encoding="utf-8")))
    assert named == {path.name for path in (CHECKOUT / "tests/lab").glob("[!_]*.py")}
