"""Checks whether `zkboot adopt --through` can take over this node's server. It only reads.

Members are adopted one after the other. Meanwhile, servers with their own zoo.cfg run beside servers that zkboot has started.
Each of them must be able to receive a configuration from the others, and to lead them.
"""

import os
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from zkboot import files
from zkboot.migrate import former_settings
from zkboot.model import HIGHEST_ID, Configuration
from zkboot.operator.commands import Refused
from zkboot.settings.keys import Settings
from zkboot.settings.loading import DEFAULT_PATH
from zkboot.zookeeper import configuration, fourletter, membership

# Debian writes the machine's own name with 127.0.1.1 into /etc/hosts. 0.0.0.0 is in server lines of containers.
OWN_MACHINE = ("127.0.0.1", "127.0.1.1", "0.0.0.0", "::1", "::")


def check(
    settings: Settings,
    through: str,
    given: Callable[[str], bool] = lambda setting: False,
    file: str = DEFAULT_PATH,
    tls: Mapping[str, Any] = membership.PLAIN_TEXT,
) -> list[str]:
    """What will change for this server, in sentences. `given` tells whether the operator has written a setting into `file`.

    `tls` is the result of Tls.to_connect: members that were under zkboot's control before may ask for a certificate.

    Raises Refused with every obstacle and what to do about it, and UnknownFact if a member cannot be asked.
    """
    members = membership.view(through, settings.zookeeper.client_port, settings.timing.client_timeout, tls).configuration
    with files.unknown_on_error():
        found = [*of_the_configuration(settings, members), *of_the_others(settings, members, tls), *of_the_own_file(settings)]
        theirs = files.read_text(configuration.zoo_cfg(settings.node.conf_dir))
    compared = former_settings.Compared({}, [], [])
    if theirs is not None:
        compared = former_settings.compare(configuration.properties(theirs), limits_of(settings, through), settings, given)
    found += compared.impossible
    if compared.missing:
        found.append(to_write(compared.missing, file))
    if found:
        raise Refused(f"nothing was done, because zkboot cannot adopt this server yet: {'; '.join(found)}")
    return compared.changed


def limits_of(settings: Settings, through: str) -> dict[str, str]:
    """The member's answer to `conf`; empty if it does not answer that command."""
    endpoint = through, settings.zookeeper.client_port
    said = fourletter.send_word(b"conf", [endpoint], settings.timing.ask_timeout)[endpoint]
    return configuration.properties(said) if said is not None and fourletter.REFUSED not in said else {}


def to_write(missing: Mapping[str, str], file: str) -> str:
    """Tell the operator which lines to add, so that limits stay as clients know them."""
    return (
        f"the server ran with values that are not in zkboot's settings, and clients may rely on them. Add these lines to {file}, "
        f"with these values or with those that you want:\n{former_settings.as_toml(missing)}\n"
        f"If Terraform writes that file, give them to the module instead:\n{former_settings.as_terraform(missing)}"
    )


def of_the_configuration(settings: Settings, members: Configuration) -> Iterator[str]:
    port = settings.zookeeper.client_port
    if here := [f"server {s.id} is {s.address}" for s in members.servers if s.address in OWN_MACHINE]:
        yield (
            f"{', '.join(here)}, which is this machine for every program on it: if its server line has a host name, remove that"
            " name's line from /etc/hosts; if not, write the private IP address into the line"
        )
    if high := [str(s.id) for s in members.servers if s.id > HIGHEST_ID]:
        yield f"server ids {', '.join(high)} are above {HIGHEST_ID}, the highest possible: give these servers lower ids"
    if elsewhere := [f"server {s.id} at {s.client_port}" for s in members.servers if s.client_port != port]:
        yield (
            f"zookeeper.client_port is {port}, but clients are served by {', '.join(elsewhere)}: give all servers the same port "
            "(by reconfig, or in their zoo.cfg) and set it here"
        )


def of_the_others(settings: Settings, members: Configuration, tls: Mapping[str, Any] = membership.PLAIN_TEXT) -> Iterator[str]:
    """Servers that could not run beside one that zkboot has started.

    A server without reconfigEnabled always shows configuration version 0. It cannot follow a leader that was elected by a later
    configuration.
    """
    port, timing = settings.zookeeper.client_port, settings.timing
    answers = fourletter.send_word(b"mntr", [(s.address, port) for s in members.servers], timing.ask_timeout)
    unfit = []
    for server in members.servers:
        said = answers[server.address, port]
        if said is None or fourletter.NOT_SERVING in said:
            continue  # this node's own server is stopped for the adoption
        if (
            fourletter.REFUSED in said
            or not membership.view(server.address, port, timing.client_timeout, tls).configuration.version
        ):
            unfit.append(str(server.id))
    if unfit:
        yield (
            f"server {', '.join(unfit)} could not run beside one that zkboot has started: write reconfigEnabled=true and "
            f"{fourletter.WHITELIST} into the zoo.cfg of every server, and restart one after the other, the leader last"
        )


def of_the_own_file(settings: Settings) -> Iterator[str]:
    """Obstacles in this server's own zoo.cfg: zkboot rewrites the file, and uses the data folders of its settings."""
    node, path = settings.node, configuration.zoo_cfg(settings.node.conf_dir)
    text = files.read_text(path)
    if text is None:
        yield f"{path} does not exist: copy this server's own zoo.cfg there, so that zkboot can read its settings"
        return
    theirs = configuration.properties(text)
    data = theirs.get("dataDir", "")
    for name, place, ours in (
        ("data_dir", data, node.data_dir),
        ("data_log_dir", theirs.get("dataLogDir", data), node.log_dir),
    ):
        if os.path.realpath(place) != os.path.realpath(ours):
            yield f"{path} has the server's files in {place or 'no folder'}, not in {ours}: set node.{name}"
