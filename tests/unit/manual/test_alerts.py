"""Prometheus's own tool evaluates docs/alerts.yml."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.lab.alarm_names import read_alarm_names
from tests.lab.manual import read_section

ALERTS = Path(__file__).parents[3] / "docs/alerts.yml"


@pytest.mark.skipif(not shutil.which("promtool"), reason="the program promtool, which comes with Prometheus, is not on the PATH")
def test_no_quorum_fires_for_a_cluster_that_vanishes_while_another_serves(tmp_path):
    minutes = {"serving": "1+0x30", "electing": "1+0x10 0+0x19", "vanished": "1+0x10 stale"}
    firing = [{"labels": f'{{cluster="{name}"}}', "value": 1} for name in ("electing", "vanished")]
    query = 'sum by (cluster) (ALERTS{alertname="no-quorum", alertstate="firing"})'
    case = {
        "interval": "1m",
        "input_series": [{"series": f'zkboot_quorum{{cluster="{name}"}}', "values": values} for name, values in minutes.items()],
        "promql_expr_test": [
            {"expr": query, "eval_time": "10m", "exp_samples": []},
            {"expr": query, "eval_time": "20m", "exp_samples": firing},
        ],
    }
    file = tmp_path / "test.json"
    file.write_text(json.dumps({"rule_files": [str(ALERTS)], "tests": [case]}))
    done = subprocess.run(["promtool", "test", "rules", file], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_each_alarm_names_its_section_of_the_manual():
    stack = (ALERTS.parents[1] / "terraform/alarms.tf").read_text(encoding="utf-8")
    names = re.findall(r'(?m)(?:^ {6}|alarm_name .*?name\}-)([a-z-]+)(?: = \{$|")', stack)
    assert names and names == re.findall(r'See docs/alarms.md#(.*)"', stack)
    alerts = ALERTS.read_text(encoding="utf-8")
    assert re.findall("- alert: (.*)", alerts) == re.findall("runbook: docs/alarms.md#(.*)", alerts)


def read_mails():
    """Return each alarm's description, and whether the alarm also fires if its metric is missing."""
    stack = (ALERTS.parents[1] / "terraform/alarms.tf").read_text(encoding="utf-8")
    (no_metrics,) = re.findall(r'or_no_metrics = "(.*)"', stack)
    blocks = re.split(r"(?m)^(?: {6}[a-z-]+ = \{|resource .*)$", stack.replace("${local.or_no_metrics}", no_metrics))
    found = [(re.search(r'= "(.*)See docs/alarms.md#(.*)"', block), "notBreaching" not in block) for block in blocks]
    return {match[2]: (match[1], fires_without_data) for match, fires_without_data in found if match}


def test_each_mail_is_true_without_metrics_too_and_has_a_first_step():
    mails = read_mails()
    assert mails.keys() == read_alarm_names()
    for name, (text, fires_without_data) in mails.items():
        assert bool(re.search(r", or [^.]*no metrics", text)) == fires_without_data, name
        assert " First " in text and len(text) < 800, name  # CloudWatch takes 1,024 characters, with the cluster's name


def test_the_manual_names_the_alarms_that_fire_without_metrics():
    section = read_section(ALERTS.parent / "alarms.md", "several-alarms-at-once")
    named = set(re.findall(r"`([a-z-]+)`", section.partition("Run `zkboot")[0]))
    assert named == {name for name, (_, fires_without_data) in read_mails().items() if fires_without_data}
