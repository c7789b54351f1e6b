"""These checks find out whether `zkboot adopt --through` can take over this node's server. They only read.

Members are adopted one after the other. Meanwhile, servers with their own zoo.cfg run beside servers that zkboot has started.
Each server must be able to receive a configuration from the others, and to lead them.
"""

import os
import shlex
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from zkboot import files
from zkboot.errors import ZkbootError
from zkboot.migrate import former_server, former_settings, startable
from zkboot.migrate.former_server import Former
from zkboot.migrate.former_settings import Compared
from zkboot.migrate.needs import java_properties
from zkboot.model import MAX_SERVER_ID, Configuration, Mode
from zkboot.operator.preconditions import Refused
from zkboot.policy.terms import majority_of
from zkboot.settings.keys import EXTRA, Settings
from zkboot.settings.loading import DEFAULT_PATH
from zkboot.zookeeper.config import dynamic_config, zoo_cfg
from zkboot.zookeeper.process import server_service
from zkboot.zookeeper.protocol import client_session, ensemble_requests, four_letter_words

# Debian writes the machine's own name with 127.0.1.1 into /etc/hosts. 0.0.0.0 is in server lines of containers.
OWN_MACHINE = ("127.0.0.1", "127.0.1.1", "0.0.0.0", "::1", "::")
OLDEST_BESIDE = (3, 8)  # the oldest ZooKeeper that members may run before their adoption


def check(
    settings: Settings,
    through: str,
    given: Callable[[str], bool] = lambda setting: False,
    file: str = DEFAULT_PATH,
    tls: Mapping[str, Any] = client_session.NO_TLS_OPTIONS,
) -> list[str]:
    """Check that this server can be adopted, and return sentences about what will change for the server.

    `is_explicit` tells whether the operator has written a setting into the file at `settings_path`. `tls` has the TLS options for
    connecting, because members that were under zkboot's control before may ask for a certificate.

    Raises Refused with every obstacle and its remedy, and UnknownFact if a member cannot be asked.
    """
    members = ensemble_requests.read_configuration_and_identity(
        through, settings.zookeeper.client_port, settings.timing.client_timeout, tls
    ).configuration
    with files.unknown_on_error():
        found = _of_this_server(settings, limits_of(settings, through), given, None)
        obstacles = [*_of_a_second_server(settings, members), *found.impossible]
    obstacles += [*of_the_configuration(settings, members), *of_the_others(settings, members, tls)]
    if found.missing:
        obstacles.append(to_write(found.missing, file))
    if obstacles:
        raise Refused("\n- ".join(["nothing was done, because zkboot cannot adopt this server yet:", *obstacles]))
    return found.changed


def while_it_runs(settings: Settings, former: Former, through: str, given: Callable[[str], bool]) -> tuple[Compared, str]:
    """Return all that `require_adoptable` will find once the server is stopped, and what only the running process shows.

    The second result is the member that was asked: `member_address`, or another member that serves, or "" if there is none.
    Raises OSError.
    """
    port = settings.zookeeper.client_port
    timing = settings.timing
    obstacles: list[str] = []
    live: dict[str, str] = {}
    try:
        listed = former_server.members(former.properties)
        own = dynamic_config.read_myid(settings.node.data_dir)
        if listed is None or len(listed.voters) < 3:
            raise Refused(f"{former.file} does not name three voters with one address each", "move the data with `zkboot import`")
        if not any(server.client_port for server in listed.servers):
            raise Refused(f"{former.file} has no port without TLS, which zkboot needs", "add clientPort on every server")
        members = dynamic_config.resolve_host_names(listed)
        others = [(server.address, server.client_port or port) for server in members.voters if server.id != own]
        serving = [
            at
            for (at, _), peer in four_letter_words.query_server_stats(others, timing.ask_timeout).items()
            if peer and peer.mode is not Mode.NONE
        ]
        if len(serving) < majority_of(len(members.voters)):
            obstacles.append(f"the quorum would end with this server: {len(serving)} of the other {len(others)} voters serve")
        through = through or next(iter(serving), "")
        if through:
            member_conf = limits_of(settings, through)
            live_members = ensemble_requests.read_configuration_and_identity(through, port, timing.client_timeout).configuration
            live = member_conf  # the limits count only if the member has answered both requests
            obstacles += [*of_the_configuration(settings, live_members), *of_the_others(settings, live_members)]
    except ZkbootError as error:
        obstacles.append(str(error))
    found = _of_this_server(settings, live, given, former)
    return found._replace(impossible=[*found.impossible, *obstacles]), through


def _of_this_server(settings: Settings, live: Mapping[str, str], given: Callable[[str], bool], former: Former | None) -> Compared:
    theirs = former.properties if former else former_server.properties_in(settings.node.conf_dir)
    if not theirs:
        return Compared({}, list(of_the_own_file(settings)), [])
    found = former_settings.compare(theirs, live, settings, given, former.flags if former else ())
    then = former_settings.with_values(settings, found.missing)
    own = java_properties(then.zookeeper)
    if "fips-mode" not in own and any("Krb5" not in module for module in startable.login_modules(own)):
        found.missing[f"{EXTRA}.fips-mode"] = "false"  # else ZooKeeper 3.9 refuses SASL with passwords
    if needed := startable.named_files(own):
        found.changed.append(f"the instances that replace this machine need {', '.join(needed)} too")
    found.impossible.extend(
        [
            *of_the_own_file(settings),
            *startable.obstacles(then, former.user if former else None),
            *_of_host_names(former_server.members(theirs), own),
        ]
    )
    return found


def expect_stopped(settings: Settings) -> None:
    """Raise Refused if the former server runs again, or if systemd would start it again."""
    if found := "; ".join(_of_a_second_server(settings, Configuration(0, ()))):
        raise Refused(f"nothing was done: {found}")


def _of_a_second_server(settings: Settings, members: Configuration) -> Iterator[str]:
    """Yield the ways in which the former server runs or may start again. Two servers on the same data would destroy the data."""
    node = settings.node
    stop = "this node's server runs: stop it first"
    former = next((server for server in former_server.running() if server.uses(node)), None)
    if former:
        yield f"{stop} ({former.how_to_stop}), and make sure that nothing starts it again"
    elif node.service == "process":
        own = members.find_server(dynamic_config.read_myid(node.data_dir) or 0)
        answers = four_letter_words.send_word(
            b"srvr", [(own.address, own.client_port)] if own else [], settings.timing.ask_timeout
        )
        if (
            own and any(answers.values()) and server_service.from_settings(settings).uptime_seconds() is None
        ):  # in a container, for example
            yield f"{stop} (it answers at {own.address})"
        for unit in former_server.units_that_start_it():
            yield f"systemd would start a second server on the same data: sudo systemctl disable --now {unit}"


def _of_host_names(listed: Configuration | None, own: Mapping[str, str]) -> Iterator[str]:
    """Yield the settings that depend on host names, which break because zkboot writes IP addresses into the server lines."""
    if listed is None or all(dynamic_config.IP_ADDRESS_PATTERN.fullmatch(server.address) for server in listed.servers):
        return
    if own.get("sslQuorum", "").lower() == "true" and own.get("ssl.quorum.hostnameVerification", "").lower() != "false":
        yield (
            "the members verify host names in TLS certificates, but zkboot calls them by IP address: on every server, use IP"
            " addresses in the certificates and the server lines, or set ssl.quorum.hostnameVerification=false"
        )
    if "_HOST" in own.get("quorum.auth.kerberos.servicePrincipal", ""):
        yield (
            "quorum.auth.kerberos.servicePrincipal has _HOST, but zkboot calls members by IP address: give all servers the same"
            " principal"
        )


def limits_of(settings: Settings, through: str) -> dict[str, str]:
    """Return the member's answer to `conf`, or an empty dict if the member does not answer that command."""
    endpoint = through, settings.zookeeper.client_port
    said = four_letter_words.send_word(b"conf", [endpoint], settings.timing.ask_timeout)[endpoint]
    return (
        dynamic_config.parse_java_properties(said)
        if said is not None and four_letter_words.NOT_WHITELISTED_TEXT not in said
        else {}
    )


def to_write(missing: Mapping[str, str], file: str) -> str:
    """Return the text that tells the operator which lines to add, so that limits stay as clients know them."""
    text = (
        f"Add these lines to {file}. They keep the old server's values; you may write others:\n{former_settings.as_toml(missing)}"
    )
    if any(name.startswith("zookeeper.") for name in missing):
        text += f"\nIf Terraform makes the next instances, give the module these too:\n{former_settings.as_terraform(missing)}"
    return text


def of_the_configuration(settings: Settings, members: Configuration) -> Iterator[str]:
    port = settings.zookeeper.client_port
    if here := [f"server {s.id} is {s.address}" for s in members.servers if s.address in OWN_MACHINE]:
        yield (
            f"{', '.join(here)}, which is this machine for every program on it: if its server line has a host name, remove that"
            " name's line from /etc/hosts; if not, write the private IP address into the line"
        )
    if high := [str(s.id) for s in members.servers if s.id > MAX_SERVER_ID]:
        yield f"server ids {', '.join(high)} are above {MAX_SERVER_ID}, the highest possible: give these servers lower ids"
    if elsewhere := [f"server {s.id} at {s.client_port}" for s in members.servers if s.client_port != port]:
        yield (
            f"zookeeper.client_port is {port}, but clients are served by {', '.join(elsewhere)}: give all servers the same port "
            "(by reconfig, or in their zoo.cfg) and set it here"
        )


def of_the_others(
    settings: Settings, members: Configuration, tls: Mapping[str, Any] = client_session.NO_TLS_OPTIONS
) -> Iterator[str]:
    """Yield the reasons why other servers could not run beside a server that zkboot has started.

    A server without reconfigEnabled always shows configuration version 0. Such a server cannot follow a leader that was elected
    by a later configuration.
    """
    port = settings.zookeeper.client_port
    timing = settings.timing
    endpoints = [(s.address, port) for s in members.servers]
    briefly = four_letter_words.send_word(b"srvr", endpoints, timing.ask_timeout)
    for (address, _), said in briefly.items():
        version = startable.version_in(said or "")
        if version and version < OLDEST_BESIDE:
            yield f"{address} runs ZooKeeper {'.'.join(map(str, version))}: upgrade it to 3.8 or newer"
    answers = four_letter_words.send_word(b"mntr", endpoints, timing.ask_timeout)
    unfit = []
    for server in members.servers:
        said = answers[server.address, port] or briefly[server.address, port]  # a busy server's `mntr` may be late
        if said is None or four_letter_words.NOT_SERVING_TEXT in said:
            continue  # this node's own server is stopped for the adoption
        if (
            four_letter_words.NOT_WHITELISTED_TEXT in said
            or not ensemble_requests.read_configuration_and_identity(
                server.address, port, timing.client_timeout, tls
            ).configuration.version
        ):
            unfit.append(str(server.id))
    if unfit:
        yield (
            f"server {', '.join(unfit)} could not run beside one that zkboot has started: write reconfigEnabled=true and "
            f"{zoo_cfg.FOUR_LETTER_WHITELIST_LINE} into the zoo.cfg of every server, and restart one after the other, the leader last."
            " Keep your other four-letter words. With these lines a server starts only if its user may write in that folder"
        )


def of_the_own_file(settings: Settings) -> Iterator[str]:
    """Yield the obstacles in this server's zoo.cfg. zkboot rewrites that file, and uses the data folders of its settings."""
    node = settings.node
    path = former_server.file_in(node.conf_dir)
    theirs = former_server.properties_in(node.conf_dir)
    if not theirs:
        yield f"{path} does not exist: set node.conf_dir, or copy this server's own zoo.cfg there"
        return
    if os.path.islink(path):
        copy = shlex.join(["cp", "-p", "--remove-destination", os.path.realpath(path), path])
        yield f"{path} is a link, but ZooKeeper and zkboot replace this file: sudo {copy}"
    data = theirs.get("dataDir", "")
    for name, place, ours in (
        ("data_dir", data, node.data_dir),
        ("data_log_dir", theirs.get("dataLogDir", data), node.log_dir),
    ):
        if place and not os.path.isabs(place):
            yield f"{path} has the relative folder {place}: write its whole path"
        elif os.path.realpath(place) != os.path.realpath(ours):
            yield f"{path} has the server's files in {place or 'no folder'}, not in {ours}: set node.{name}"
