"""The page for Prometheus, with a real server: it has what the dashboard asks for, and zkboot works as without it."""

import json
import os
import re
import socket
import threading
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from tests.lab.ensemble import client
from tests.lab.machines import CHECKOUT
from tests.lab.manual import code_blocks
from tests.lab.servers import Machine, open_machines
from zkboot.cli import node_status
from zkboot.monitoring import metrics_collector, prometheus
from zkboot.monitoring.metrics import METRICS

# zkboot has these figures only after a backup.
LATER = {"zkboot_backup_age_seconds"}


def own_port_pair() -> int:
    """Return a port that no other test run takes, and neither the one after it.

    It is below the ports that the kernel gives to each connection: a server could not listen there while one has it.
    """
    return 10_000 + 2 * (os.getpid() % 10_000)


@pytest.fixture(scope="module")
def machine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machine]:
    """A server that leads alone, with a figures file as a turn leaves it, and the page."""
    with open_machines(tmp_path_factory.mktemp("machine"), 1, metrics_port=own_port_pair()) as (one,):
        one.create()
        (one.root / "state/state.json").write_text(json.dumps({"me": ["i-1", one.address]}))
        page = prometheus.create_http_server(one.settings)
        thread = threading.Thread(target=page.serve_forever)
        thread.start()
        with client(one.address) as session:
            session.create("/a", b"")
        metrics_collector.publish_metrics(one.settings, metrics_collector.HEALTHY_OUTCOME)
        yield one
        page.shutdown()
        page.server_close()
        thread.join()


def scrape(machine: Machine, path: str = "/metrics") -> dict[str, float]:
    """Return the value of each metric by its name, and also by its name with each label: readlatency{quantile="0.5"."""
    with urllib.request.urlopen(f"http://localhost:{machine.settings.zookeeper.metrics_port}{path}", timeout=30) as answer:
        assert answer.headers["Content-Type"].startswith("text/plain; version=0.0.4")
        lines = [line for line in answer.read().decode().splitlines() if line and not line.startswith("#")]
    found = {}
    for line in lines:
        name, labels, value = re.fullmatch(r"(\w+)(?:\{(.*)\})? (\S+)", line).groups()  # type: ignore[union-attr]
        for label in ("", *re.findall(r'\w+="[^"]*"', labels or "")):
            found[f"{name}{{{label}" if label else name] = float(value)
    return found


def test_one_page_has_the_servers_metrics_and_zkboots(machine: Machine) -> None:
    found = scrape(machine)
    assert found["quorum_size"] == 1 and found["znode_count"] > 5
    assert found["zkboot_quorum"] == 1 and found["zkboot_halted"] == 0 and found["zkboot_disk_used_percent"] > 0
    with pytest.raises(urllib.error.HTTPError, match="404"):
        scrape(machine, "/")


def test_a_port_that_another_program_has_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    settings = tmp_path / "zkboot.toml"
    monkeypatch.setenv("ZKBOOT_CONFIG", str(settings))
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        settings.write_text(f'cluster = "demo"\naws.bucket = "demo-bucket"\nzookeeper.metrics_port = {port}\n')
        with pytest.raises(SystemExit, match=f"metrics_port is {port}, and this port cannot be opened: Address already in use"):
            prometheus.main()


def test_old_figures_are_not_shown(machine: Machine) -> None:
    """If zkboot hangs, its last figures would say for ever that all is well."""
    path = Path(metrics_collector.get_latest_metrics_path(machine.settings))
    fresh = path.read_text()
    told = json.loads(fresh)
    told["_aws"]["Timestamp"] -= 600_000
    path.write_text(json.dumps(told))
    found = scrape(machine)
    path.write_text(fresh)
    assert {name for name in found if name.startswith("zkboot")} == {prometheus.TIMESTAMP_METRIC_NAME} and found[
        "quorum_size"
    ] == 1


def test_zkboot_reads_the_decimal_numbers_of_this_provider(machine: Machine) -> None:
    (told,) = node_status.fetch_server_stats([machine.line()], 30).values()
    assert told.version is not None and told.version.startswith("3.9.")
    assert told.behind == 0 and told.connections is not None and told.uptime is not None and told.uptime > 0
    assert not told.counters_unknown


def test_each_query_of_the_dashboard_names_a_metric_of_the_page(machine: Machine) -> None:
    dashboard = json.loads((CHECKOUT / "docs/grafana.json").read_text())
    queries = [target["expr"] for panel in dashboard["panels"] for target in panel["targets"]]
    asked = {
        f"{name}{{{label}" if label else name
        for query in queries
        for name, label in re.findall(r'(\w+)\{cluster="\$cluster"(?:,([^}]*))?\}', query)
    }
    assert len(asked) >= len(dashboard["panels"])
    assert asked - LATER - scrape(machine).keys() == set()


def test_each_alert_names_metrics_of_zkboots() -> None:
    (group,) = yaml.safe_load((CHECKOUT / "docs/alerts.yml").read_text())["groups"]
    asked = {name for rule in group["rules"] for name in re.findall(r"zkboot_\w+", rule["expr"])}
    assert len(asked) >= 8 and asked <= {prometheus.TIMESTAMP_METRIC_NAME, *map(prometheus.to_prometheus_name, METRICS)}


def test_cloudwatchs_agent_finds_each_metric_that_the_docs_name(machine: Machine) -> None:
    told = (CHECKOUT / "docs/monitoring.md").read_text()
    (block,) = code_blocks(told, "json")
    (wanted,) = json.loads(block)["logs"]["metrics_collected"]["prometheus"]["emf_processor"]["metric_declaration"]
    names = scrape(machine).keys()
    assert wanted["metric_selectors"]
    assert all(any(re.search(selector, name) for name in names) for selector in wanted["metric_selectors"])
