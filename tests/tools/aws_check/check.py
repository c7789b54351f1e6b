"""One check from the question to the removal."""

import secrets
import sys
from collections.abc import Callable, Iterable
from contextlib import suppress
from datetime import UTC, datetime
from typing import NamedTuple

import boto3
from botocore.exceptions import BotoCoreError, ClientError

from tests.lab import interrupts
from tests.lab.narrator import Narrator
from tests.tools.aws_check import assumptions, before, credentials, operating
from tests.tools.aws_check.assumptions import Finding
from tests.tools.aws_check.errors import CheckError
from tests.tools.aws_check.estimate import DESTROY_MINUTES, estimate, instances
from tests.tools.aws_check.evidence import Evidence
from tests.tools.aws_check.leftovers import TAG, Item, Region
from tests.tools.aws_check.report import LOST, Failure, NotPlayed, Played, Report
from tests.tools.aws_check.restrictions import find_restriction
from tests.tools.aws_check.scene import Scene
from tests.tools.aws_check.stack import Stack, kept
from tests.tools.aws_check.stories import Story, choose

EMPTY = "Terraform applies the stack, and three empty instances become an ensemble"
MOST_FAILED = 3  # stories: each may have waited for half an hour
EXPECTED = (CheckError, BotoCoreError, ClientError)


class Asked(NamedTuple):
    """What the operator chose. `packer` are more arguments for Packer."""

    only: str
    ami: str
    instance_type: str
    packer: list[str]
    yes: bool
    tags: dict[str, str]
    boundary: str | None


def check(asked: Asked) -> bool:
    """Run the whole check, and return whether every story that the account allows ended well. Raises CheckError."""
    stories = choose(asked.only)
    who = before.account()
    offer_removal(who, asked.yes)
    missing = before.denied(who)
    if found := list(before.problems(who, missing, before.room(), stories, before.vcpus_of(asked.instance_type))):
        raise CheckError("\n".join([*found, "Nothing was made."]))
    before.time_enough(credentials.minutes_left(), stories, build=not asked.ami)
    before.tools(build=not asked.ami)
    cost = estimate(asked.instance_type, stories, not asked.ami)
    emulated = who.place()["endpoint"]
    where = f"The emulated region at {emulated}" if emulated else f"Account {who.number}, region {who.region}"
    print(f"{where}. The check makes all this in a network of its own, with the tag {TAG}:")
    print(f"  {'' if asked.ami else 'an image, '}up to {instances(stories)} {asked.instance_type}: an ensemble and a client")
    balancer = "a load balancer, " if any(story.name == "balancer" for story in stories) else ""
    print(f"  {balancer}a bucket, a log group, and roles for the instances and the operator")
    price = "It costs nothing here." if emulated else cost.sentence()
    print(f"{price} At the end everything is removed, also after Ctrl-C.")
    if missing is None:
        print("IAM's policy simulator cannot confirm your permissions: if one is missing, the check ends there.")
    if not agreed("Begin?", asked.yes):
        raise CheckError("Nothing was made.")
    name = f"check-{datetime.now(UTC):%Y%m%d}-{secrets.token_hex(3)}"
    with Narrator(len(stories) + 4) as narrator:
        return Check(narrator, Stack.create(name, who.place()), asked).run(stories)


def agreed(question: str, yes: bool) -> bool:
    """Ask. Without a terminal there is nobody to ask, so the answer is no."""
    if yes or not sys.stdin.isatty():
        if not yes:
            print(f"{question} No, because there is no terminal to ask at. YES=1 answers yes.")
        return yes
    try:
        return input(f"{question} [y/N] ").strip().lower() in ("y", "yes")
    except EOFError:
        return False


def offer_removal(who: before.Account, yes: bool) -> None:
    """Name the checks that were not removed to the end, and remove them if the operator agrees."""
    old, _ = kept(who.place())
    if old:
        print(f"An earlier check was not removed to the end: {', '.join(stack.name for stack in old)}.")
        if not agreed("Remove what it left?", yes):
            raise CheckError("Nothing was made: remove it first (make aws-clean).")
        for stack in old:
            save_evidence(stack, print)
            remove(stack, print)


def save_evidence(stack: Stack, tell: Callable[[str], None]) -> str:
    """Save what would be lost with the stack, and return what the report may say of it. Nothing here stops the removal."""
    try:
        saved = Evidence(stack).save()
    except Exception as error:
        tell(f"The evidence could not be saved: {error!r}")
        return "The evidence could not be saved."
    tell(f"Consoles, logs, scaling activities, the record and refused calls are in {saved.folder}. {saved.summary()}".strip())
    return saved.summary()


def remove(stack: Stack, tell: Callable[[str], None]) -> list[Item]:
    """Remove everything of one check, and return what Terraform had left. Raises CheckError."""
    try:
        stack.destroy()
    except CheckError as error:
        tell(f"Terraform could not destroy the stack, so it is removed piece by piece: {str(error).splitlines()[0]}")
    region = Region(stack.region)
    left = [item for item in region.find([stack.name]) if item.name == stack.name]
    region.remove(left, tell)
    stack.forget()
    return left


def clean(yes: bool) -> bool:
    """Show what checks have left in the region, and remove it. Returns whether nothing is left. Raises CheckError."""
    who = before.account()
    stacks, running = kept(who.place())
    region = Region(who.region)
    found = [item for item in region.find(stack.name for stack in stacks) if item.name not in running]
    if running:
        print(f"Still running, and left alone: {', '.join(sorted(running))}.")
    if not found and not stacks:
        print(f"Nothing of a check is left in {who.region}, account {who.number}. Other regions: set AWS_REGION.")
        return True
    print(f"Left in {who.region}, account {who.number}:")
    print("\n".join(f"  {item.line()}" for item in found) or "  nothing in AWS, only a folder here")
    if not agreed("Remove all this? If a check runs on another machine now, it ends too.", yes):
        return False
    for stack in stacks:
        save_evidence(stack, print)
        remove(stack, print)
    removed = {stack.name for stack in stacks}
    region.remove([item for item in found if item.name not in removed], print)
    print("Everything is removed.")
    return True


def described(ami: str) -> str:
    """Return what EC2 says of the image. Packer's template writes its versions and its distribution there."""
    images = boto3.client("ec2").describe_images(ImageIds=[ami])["Images"]
    return "".join(image.get("Description") or "" for image in images)


class Check:
    def __init__(self, narrator: Narrator, stack: Stack, asked: Asked) -> None:
        self.narrator = narrator
        self.stack = stack
        self.asked = asked
        stack.moves = narrator.moves
        self.page = stack.log.with_suffix(".md")
        self.report = Report(
            f"{datetime.now(UTC):%Y-%m-%d}", stack.region, asked.instance_type, bool(stack.emulated), [], [], [], {}
        )
        self.missing: set[int] = set()  # writes that an earlier story lost
        self.chapter, self.step = 0, ""
        self.lasting: float | None = None  # minutes from the beginning until the credentials expire

    def run(self, stories: list[Story]) -> bool:
        try:
            self.play(stories)
        except EXPECTED as error:
            self.record_error(error)
        except BaseException as error:
            self.failed("It was interrupted." if isinstance(error, KeyboardInterrupt) else f"The check itself failed: {error!r}")
            raise
        finally:
            self.end()
        return self.report.whole and bool(self.report.played)

    def play(self, stories: list[Story]) -> None:
        self.begin("The image")
        self.lasting = credentials.minutes_left()
        self.stack.choose(instance_type=self.asked.instance_type, tags=self.asked.tags, permissions_boundary=self.asked.boundary)
        ami = self.asked.ami or self.stack.build_image(*self.asked.packer)
        if not self.asked.ami:
            self.report.times["Building the image"] = self.narrator.seconds
        self.report = self.report._replace(image=described(ami))
        self.narrator.reached(ami)
        self.begin(EMPTY)
        began = self.narrator.seconds
        outputs = self.stack.apply(ami=ami, dns=any(story.name == "change" for story in stories))
        scene = Scene(self.stack, outputs, self.narrator.moves)
        scene.start_client()
        scene.until_done(3)
        self.told(Played(EMPTY, self.narrator.seconds - began))
        self.found(assumptions.look(assumptions.FRESH, scene))
        try:
            self.tell(stories, scene)
        except EXPECTED as error:
            self.failed(str(error))
        self.begin("What AWS has seen meanwhile")
        self.found(assumptions.look(assumptions.AT_THE_END, scene))

    def tell(self, stories: list[Story], scene: Scene) -> None:
        """Go on after a failed or forbidden story if the ensemble serves again. Raises CheckError otherwise."""
        failed = 0
        unfinished: set[str] = set()
        for number, story in enumerate(stories, 1):
            if story.name == "shrink" and "grow" in unfinished:
                continue
            self.begin(story.title[0].upper() + story.title[1:])
            try:
                self.told(self.one(story, scene))
            except EXPECTED as error:
                self.record_error(error)
                unfinished.add(story.name)
                failed += find_restriction(error) is None
                if stories[number:]:
                    self.go_on(scene, failed, stories[number:])
                elif self.report.whole:  # a forbidden story must not hide a loss
                    self.check_writes(scene)
            else:
                self.found(assumptions.look(assumptions.AFTER.get(story.name, ()), scene))

    def go_on(self, scene: Scene, failed: int, left: list[Story]) -> None:
        """Prepare for the stories that are left. Raises CheckError if they cannot be played."""
        needed = operating.SERVES_AGAIN / 60 + sum(story.minutes for story in left) + DESTROY_MINUTES
        if self.lasting is not None and self.narrator.seconds / 60 + needed > self.lasting:
            raise CheckError("The other stories were not played: your credentials could expire before everything is removed.")
        if failed >= MOST_FAILED:
            raise CheckError(f"The other stories were not played, because {failed} have failed.")
        self.save()  # the next stories may replace these instances
        try:
            operating.undo_failed_story(scene)
        except EXPECTED as error:
            raise CheckError(f"The other stories were not played, because the ensemble does not serve. {error}") from None
        self.check_writes(scene)

    def check_writes(self, scene: Scene) -> None:
        """Record a failure if a story that did not reach its end has lost acknowledged writes."""
        lost = scene.lost()
        if newly := lost - self.missing:
            self.failed(f"{len(newly)} acknowledged writes are missing after this story.")
        self.missing = lost

    def save(self) -> None:
        self.narrator.moves("saving the evidence")
        if summary := save_evidence(self.stack, self.narrator.plain):
            self.report = self.report._replace(evidence=f"{self.report.evidence} {summary}".strip())

    def one(self, story: Story, scene: Scene) -> Played:
        story.prepare(scene)
        since, began = scene.tell().now, self.narrator.seconds
        scene.fewest = 3
        story.tell(scene)
        seconds, gap, lost = self.narrator.seconds - began, scene.tell(since).gap, scene.lost()
        newly, self.missing = lost - self.missing, lost
        return Played(story.title, seconds, gap, len(newly), story.may_lose)

    def end(self) -> None:
        """Save the evidence, and remove everything. A further Ctrl-C ends each of the two; `make aws-clean` removes the rest."""
        interrupts.catch()
        with suppress(KeyboardInterrupt):
            self.save()
        interrupts.catch()
        self.begin("Everything is removed (a few minutes)")
        began = self.narrator.seconds
        try:
            left = remove(self.stack, self.narrator.moves)
            self.report.times["Removing everything"] = self.narrator.seconds - began
            if self.report.played:
                self.found([assumptions.destroyed(left)])
            self.narrator.reached("nothing of this check is left in AWS")
        except BaseException as error:
            self.failed(f"Not everything was removed, and AWS bills what is left. Remove it with `make aws-clean`. {error}")
            if not isinstance(error, EXPECTED):
                raise
        finally:
            why = "the check ended before" if self.report.failures or not self.report.played else "its story was not played"
            self.report.times["The whole check"] = self.narrator.seconds
            self.report.findings.extend(assumptions.not_seen(self.report.findings, why))
            rows = [played.cells() for played in self.report.played]
            self.narrator.table(
                "What happened", ("event", "time to heal", "longest write gap", "writes lost"), rows, ("", "", "", "")
            )
            if any(played.lost and played.may_lose for played in self.report.played):
                self.narrator.plain(LOST)
            self.narrator.plain(self.report.outcome())
            self.narrator.plain(self.report.assumptions())
            self.report.write(self.page)
            self.narrator.plain(f"The log has all details, also your account's id and addresses: {self.stack.log}")
            self.narrator.plain(f"The report, which you can publish: {self.page}")

    def begin(self, title: str) -> None:
        self.chapter, self.step = self.chapter + 1, title
        self.narrator.chapter(self.chapter, title)

    def told(self, played: Played) -> None:
        self.report.played.append(played)
        self.report.write(self.page)
        _, seconds, gap, lost = played.cells()
        tell = self.narrator.reached if played.well else self.narrator.failed
        tell(f"after {seconds}" + (f"; longest time without a write {gap}; acknowledged writes lost: {lost}" if gap else ""))

    def found(self, findings: Iterable[Finding]) -> None:
        for finding in findings:
            self.report.findings.append(finding)
            self.stack.note(f"{finding.expected} Found: {finding.found}")
            self.report.write(self.page)
            if finding.holds:
                self.narrator.reached(finding.expected)
            elif finding.holds is None:
                self.narrator.happens("", f"Not looked at: {finding.expected} Why: {finding.found}", quoted=False)
            else:
                self.narrator.does(f"DID NOT HOLD: {finding.expected} Found: {finding.found}")

    def record_error(self, error: Exception) -> None:
        """Record that the present step was not played if the account forbids it, and that it has failed otherwise."""
        restriction = find_restriction(error)
        if restriction is None:
            self.failed(str(error))
            return
        self.report = self.report._replace(not_played=(*self.report.not_played, NotPlayed(self.step, restriction)))
        self.stack.note(str(error))
        self.report.write(self.page)
        self.narrator.happens("", f"Not played: {restriction}", quoted=False)

    def failed(self, why: str) -> None:
        self.report.failures.append(Failure(self.step, why))
        self.stack.note(why)
        self.report.write(self.page)
        self.narrator.failed(why)
