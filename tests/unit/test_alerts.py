"""Prometheus's own tool evaluates docs/alerts.yml."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest

ALERTS = Path(__file__).parents[2] / "docs/alerts.yml"


@pytest.mark.skipif(not shutil.which("promtool"), reason="NO PROMTOOL: install Prometheus to have the alerts tested")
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
