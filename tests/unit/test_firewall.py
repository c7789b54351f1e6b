"""Which rules zkboot adds to a host firewall. tests/image/test_bases.py has the real ufw and firewalld."""

from zkboot.host.firewall import for_firewalld, for_ufw
from zkboot.settings.keys import Zookeeper

ACTIVE = "Status: active\nDefault: deny (incoming), {} (outgoing), disabled (routed)\n"


def added(status: str, rules: str = "", metrics_port: int = 0) -> list[str]:
    return [" ".join(command[2:4]) for command in for_ufw(Zookeeper(metrics_port=metrics_port), status, rules)]


def test_an_inactive_ufw_is_left_alone() -> None:
    assert added("Status: inactive\n") == []


def test_a_port_that_the_operator_has_limited_is_not_opened_to_all() -> None:
    limited = "ufw allow from 10.0.0.0/8 to any port 2181 proto tcp\nufw allow out 2888/tcp\nufw allow 13888/tcp\n"
    assert added(ACTIVE.format("allow"), limited) == ["in 2888/tcp", "in 3888/tcp"]
    assert added(ACTIVE.format("deny"), limited) == ["in 2888/tcp", "in 3888/tcp", "out 2181/tcp", "out 3888/tcp"]


def test_a_number_in_an_address_is_no_port() -> None:
    assert "in 100/tcp" in added(ACTIVE.format("allow"), "ufw allow from 10.100.0.100 to any port 22", metrics_port=100)


def test_firewalld_gets_the_ports_now_and_for_its_next_reload() -> None:
    ports = ("--add-port=2888/tcp", "--add-port=3888/tcp")
    assert for_firewalld(Zookeeper(), "ports: 2181/tcp") == [("firewall-cmd", "--permanent", *ports), ("firewall-cmd", *ports)]
    assert for_firewalld(Zookeeper(), "ports: 2181/tcp 2888/tcp 3888/tcp") == []
