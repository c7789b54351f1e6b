"""The expected log lines of boots that end with a timeout."""

from tests.image.cloudinit.boot_log import ExpectedLine, any_of, required_line
from tests.image.cloudinit.members import RECOVERY_INTERVAL, REPORTS_BEING_WRITTEN

BOOTSTRAP_TIMEOUT_SECONDS = 33  # bootstrap_timeout, long enough for the line after half a minute
LONG_BOOTSTRAP_TIMEOUT_SECONDS = 50  # for a machine whose boot ends only when its server serves; it boots before the others
GAVE_UP = f"gave up after ({BOOTSTRAP_TIMEOUT_SECONDS}|{LONG_BOOTSTRAP_TIMEOUT_SECONDS}|1800) s"
LOG_HINT = r"(/\S+/zookeeper\.log|journalctl -u zkboot-recover and journalctl -u zookeeper)"
NOT_SERVING = rf"not serving; {RECOVERY_INTERVAL} continues: see {LOG_HINT}, and run zkboot plan --why"
LAUNCH_HINT = r"(; next step: `aws autoscaling describe-scaling-activities [^`]+` shows the launches)?"
NO_CAPACITY = (
    r"We currently do not have sufficient m7g\.large capacity in the Availability Zone you requested \(eu-west-1c\)\. "
    r"Launching EC2 instance failed\."
)


def third_instance_missing_lines(both: str, reason: str) -> tuple[ExpectedLine, ...]:
    two = rf"2 of 3 instances registered: {both}; missing: 1 not launched yet"
    return (
        any_of(r"waiting: 1 of 3 instances registered: .*", REPORTS_BEING_WRITTEN),
        required_line(f"waiting: {two}{LAUNCH_HINT}"),
        any_of(f"waiting: {two}{LAUNCH_HINT}", f"waiting: {two}{reason}{LAUNCH_HINT}"),
        required_line(f"{GAVE_UP} and created nothing: {two}{reason}{LAUNCH_HINT}"),
        required_line(NOT_SERVING),
    )
