"""The expected log lines of boots that end with a timeout."""

from tests.image.cloudinit.members import EVERY, WRITING
from tests.image.cloudinit.story import Line, any_of, says

SECONDS = 33  # bootstrap_timeout, long enough for the line after half a minute
LONGER = 50  # for a machine whose boot ends only when its server serves; it boots before the others
GAVE_UP = f"gave up after ({SECONDS}|{LONGER}|1800) s"
TIMER_PERIOD = r"(/\S+/zookeeper\.log|journalctl -u zkboot-recover and journalctl -u zookeeper)"
NOT_SERVING = rf"not serving; {EVERY} continues: see {TIMER_PERIOD}, and run zkboot plan --why"
LAUNCHES = r"(; `aws autoscaling describe-scaling-activities [^`]+` shows the launches)?"
FULL = (
    r"We currently do not have sufficient m7g\.large capacity in the Availability Zone you requested \(eu-west-1c\)\. "
    r"Launching EC2 instance failed\."
)


def third_missing(both: str, reason: str) -> tuple[Line, ...]:
    two = rf"2 of 3 instances registered: {both}; missing: 1 not launched yet{LAUNCHES}"
    return (
        any_of(r"waiting: 1 of 3 instances registered: .*", WRITING),
        says(f"waiting: {two}"),
        any_of(f"waiting: {two}", f"waiting: {two}{reason}"),
        says(f"{GAVE_UP} and created nothing: {two}{reason}"),
        says(NOT_SERVING),
    )
