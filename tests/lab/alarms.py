"""The stack's alarms as Terraform defines them, and how CloudWatch reads a log event and evaluates an alarm.

The rules are from the User Guide: "Embedded metric format specification", and "Using Amazon CloudWatch alarms" with its part on
missing data.
"""

import math
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from tests.lab.terraform import OBJECTS_DIR, hcl_blocks, hcl_resources, local_values

Document = Mapping[str, Any]

COMPARISONS = {"LessThanThreshold": float.__lt__, "GreaterThanThreshold": float.__gt__}
STATISTICS = {"Maximum": max, "Minimum": min}
ALARM_PATTERN = re.compile(
    r'(?P<name>[\w-]+) = \{metric = "(?P<metric>\w+)", statistic = "(?P<statistic>\w+)", comparison = "(?P<comparison>\w+)", '
    r"threshold = (?P<threshold>[\w.]+), minutes = (?P<minutes>\d+)"
    r'(?P<bearable>, missing = "notBreaching")?'
)
GROUP_METRIC_NAMES = {
    "desired": "GroupDesiredCapacity",
    "serving": "GroupInServiceInstances",
    "pending": "GroupPendingInstances",
    "terminating": "GroupTerminatingInstances",
}
EXPECTED_ALARM_RESOURCE = {
    "namespace": "${local.namespace}",
    "metric_name": "${each.value.metric}",
    "statistic": "${each.value.statistic}",
    "comparison_operator": "${each.value.comparison}",
    "threshold": "${each.value.threshold}",
    "evaluation_periods": "${local.breaches[each.key] + local.gaps[each.key]}",
    "datapoints_to_alarm": "${local.breaches[each.key]}",
    "dimensions": {"Cluster": "${local.cluster}"},
    "period": "${local.period}",
    "treat_missing_data": '${try(each.value.missing, "breaching")}',
}
EXPECTED_PERIOD_EXPRESSION = "${60 * ceil(local.recover_interval / 60)}"


class Alarm(NamedTuple):
    """An alarm for the whole cluster.

    The alarm fires if `periods` of its last `periods + gaps` periods breach the threshold. A period without a value breaches
    too, unless `ignores_missing_data` is set.
    """

    name: str
    metric: str
    statistic: str
    comparison: str
    threshold: float
    period: int
    periods: int
    ignores_missing_data: bool = False

    @property
    def minutes(self) -> int:
        return self.period * self.periods

    @property
    def gaps(self) -> int:
        worst = (self.statistic == "Maximum") == (self.comparison == "GreaterThanThreshold")
        return max(min(5, math.ceil(self.periods / 2)), math.ceil(self.periods / 4)) if worst else 0

    def fires(self, cluster: str, minutes: Sequence[Iterable[Document]]) -> bool:
        """Whether the alarm fires after these minutes. Each minute has its log events, and the last minute is now."""
        assert len(minutes) >= self.minutes
        ends = range(len(minutes), self.period - 1, -self.period)[: self.periods + self.gaps]
        return sum(self._breaches(cluster, minutes[end - self.period : end]) for end in ends) >= self.periods

    def _breaches(self, cluster: str, minutes: Sequence[Iterable[Document]]) -> bool:
        datapoints = [
            value for minute in minutes for document in minute for value in metric_values(document, cluster, self.metric)
        ]
        if not datapoints:
            return not self.ignores_missing_data
        return COMPARISONS[self.comparison](float(STATISTICS[self.statistic](datapoints)), self.threshold)


class GroupMetrics(NamedTuple):
    """The Auto Scaling group's metrics in one minute: the desired capacity, and the number of instances in each state."""

    desired: int
    serving: int
    pending: int
    terminating: int


class BootFailedAlarm(NamedTuple):
    minutes: int

    def fires(self, figures: Sequence[GroupMetrics | None]) -> bool:
        assert len(figures) >= self.minutes
        return all(figure is None or self._breaches(figure) for figure in figures[-self.minutes :])

    def _breaches(self, figure: GroupMetrics) -> bool:
        return figure.desired - figure.serving + (0 if figure.terminating > 0 else figure.pending) > 0


class CannotLeaveAlarm(NamedTuple):
    minutes: int

    def fires(self, figures: Sequence[GroupMetrics | None]) -> bool:
        assert len(figures) >= self.minutes
        return all(figure is not None and figure.terminating > 0 for figure in figures[-self.minutes :])


def measure_group(asg: Any) -> GroupMetrics:
    """Return the present figures of one of the lab's groups, as AWS/AutoScaling publishes them."""
    states = [state.lifecycle_state.partition(":")[0] for state in list(asg.instance_states)]
    return GroupMetrics(asg.desired_capacity, *(states.count(name) for name in ("InService", "Pending", "Terminating")))


def load_cannot_leave_alarm() -> CannotLeaveAlarm:
    """Return the alarm for the default `termination_timeout`."""
    resource = hcl_resources()["aws_cloudwatch_metric_alarm.cannot_leave"]
    expected = {
        "metric_name": GROUP_METRIC_NAMES["terminating"],
        "comparison_operator": "GreaterThanThreshold",
        "threshold": 0,
        "period": 60,
        "evaluation_periods": "${ceil(var.termination_timeout / 60) + 15}",
        "treat_missing_data": "notBreaching",
    }
    assert {key: resource[key] for key in expected} == expected, "the alarm has changed its form"
    return CannotLeaveAlarm(math.ceil(dict(hcl_blocks("variable"))["termination_timeout"]["default"] / 60) + 15)


def load_boot_failed_alarm(timeout: float) -> BootFailedAlarm:
    """Return the alarm for a boot that may take `timeout` seconds."""
    resource = hcl_resources()["aws_cloudwatch_metric_alarm.boot_failed"]
    (query,) = resource["metric_query"]
    (dynamic,) = (block["metric_query"] for block in resource["dynamic"])
    written = (query["expression"], resource["comparison_operator"], resource["threshold"], resource["treat_missing_data"])
    expression = "desired - serving + IF(terminating > 0, 0, pending)"
    assert written == (expression, "GreaterThanThreshold", 0, "breaching"), "the alarm has changed its form"
    assert dynamic["for_each"] == GROUP_METRIC_NAMES
    assert resource["evaluation_periods"] == "${ceil(local.bootstrap_timeout / 60)}"
    return BootFailedAlarm(math.ceil(timeout / 60))


def load_alarms(interval: float = 60) -> dict[str, Alarm]:
    """Return the alarms by name, with the default variables, for an ensemble of three with this recover interval in seconds."""
    resource = hcl_resources()["aws_cloudwatch_metric_alarm.ensemble"]
    assert {key: resource[key] for key in EXPECTED_ALARM_RESOURCE} == EXPECTED_ALARM_RESOURCE, (
        "the alarms have changed their form"
    )
    assert local_values()["period"] == EXPECTED_PERIOD_EXPRESSION
    period = math.ceil(interval / 60)
    text = local_values()["alarms"]
    ensemble_alarms = [
        Alarm(
            *(match["name"], match["metric"], match["statistic"], match["comparison"], resolve_threshold(match)),
            period=period,
            periods=max(min(2, int(match["minutes"])), math.ceil(int(match["minutes"]) / period)),
            ignores_missing_data=bool(match["bearable"]),
        )
        for match in ALARM_PATTERN.finditer(text)
    ]
    assert len(ensemble_alarms) == text.count("metric = ")
    return {alarm.name: alarm for alarm in [*ensemble_alarms, load_no_tolerance_alarm(period)]}


def load_no_tolerance_alarm(period: int) -> Alarm:
    resource = hcl_resources()["aws_cloudwatch_metric_alarm.no_tolerance"]
    expression_query, tolerance, desired = resource["metric_query"]
    assert expression_query["expression"] == "IF(desired < 3, 1, tolerance)", "the alarm has changed its form"
    assert desired["metric"][0]["metric_name"] == "GroupDesiredCapacity"
    assert resource["evaluation_periods"] == "${max(2, ceil(60 * 10 / local.period))}"
    (metric,) = tolerance["metric"]
    return Alarm(
        *("no-tolerance", metric["metric_name"], metric["stat"], resource["comparison_operator"], resource["threshold"]),
        period=period,
        periods=max(2, math.ceil(10 / period)),
    )


def resolve_threshold(match: re.Match[str]) -> float:
    expression = match["threshold"]
    if not expression.startswith("module.objects.alarms."):
        return float(expression)
    written = dict(hcl_blocks("variable", OBJECTS_DIR))["alarms"]["type"]
    (default,) = re.findall(rf"{expression.rpartition('.')[2]}\W+optional\(number, (\d+)\)", written)
    return float(default)


def metric_values(document: Document, cluster: str, metric: str) -> Iterator[float]:
    """Yield the values that CloudWatch reads from an event for the dimension Cluster alone."""
    for directive in document["_aws"]["CloudWatchMetrics"]:
        named = metric in [definition["Name"] for definition in directive["Metrics"]]
        if (
            named
            and directive["Namespace"] == "zkboot"
            and ["Cluster"] in directive["Dimensions"]
            and document["Cluster"] == cluster
        ):
            yield document[metric]
