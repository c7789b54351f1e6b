"""This module decides what must change in the server lines of an ensemble before its adoption. It does no I/O.

Without reconfigEnabled, each server keeps its own list of members, so a line that is right only on its own machine does no harm.
With reconfigEnabled, the next leader writes its list into the files of all servers. So all lists must be right and equal first.

A check sees the list with which each server runs, but only the file and the address of its own machine. So a change of a line has
two steps. One check says what to write, which changes no running server. The check on the machine with the changed file then
advises the restart, if `_can_restart` proves it safe. Each difference that no step explains is shown, and forbids all restarts.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from zkboot.model import MAX_SERVER_ID, Configuration, Mode, Server, majority_of

WILDCARD_ADDRESSES = ("0.0.0.0", "::", "0:0:0:0:0:0:0:0")
LOOPBACK_ADDRESSES = ("127.0.0.1", "127.0.1.1", "::1", "0:0:0:0:0:0:0:1")  # Debian gives the machine's own name 127.0.1.1
LOCAL_ADDRESSES = (*LOOPBACK_ADDRESSES, *WILDCARD_ADDRESSES)  # these mean another machine on each machine
# Each obstacle whose cure restarts other machines' servers has this text, so that it can be held back.
RESTART_ALL = (
    "restart the servers one after the other: first any that does not serve, then the followers, and the leader last. After each"
    " restart, wait until that server serves again"
)
CHECK_ALL_FIRST = (
    "First run `sudo zkboot adopt --check` on every machine, and go on only when no check prints a step about the server lines"
)
USE_IMPORT = "move the data with `zkboot import`, as in docs/coming-from.md"


class ServerList(NamedTuple):
    """The server lines of one file, or of one running server. All host names are resolved on this machine."""

    members: Configuration
    client_hosts: Mapping[int, str]  # for each line that has a client port; "" if it names no host for that port
    secure_ports: Mapping[int, str]  # the third part of a line, which ZooKeeper 3.10 writes


class EnsembleSurvey(NamedTuple):
    """What one machine knows of the ensemble."""

    own_id: int
    own_address: str  # the instance's primary private address, at which zkboot runs the server
    has_host_name: bool  # this server's line in this machine's file has a name other than localhost
    properties: Mapping[str, str]  # of this machine's server; the other servers are taken to have the same
    path: str  # this machine's file with the server lines
    file_list: ServerList
    live_lists: Mapping[int, ServerList]  # the list with which each server runs that serves
    answers: Mapping[str, Mode]  # for each address of these lists at which a server has answered
    modes: Mapping[int, Mode]  # of each server that serves

    @property
    def file_members(self) -> Configuration:
        return self.file_list.members

    @property
    def is_dynamic(self) -> bool:
        """Whether all servers that serve have a committed configuration, which they get only with reconfigEnabled."""
        return all(live.members.version for live in self.live_lists.values())

    @property
    def may_spread(self) -> bool:
        """Whether the next leader may write its list into the files of all servers."""
        return self.is_enabled("reconfigEnabled") and not self.is_dynamic

    @property
    def silent_servers(self) -> list[Server]:
        """The servers of this machine's file that are not known to serve."""
        return [server for server in self.file_members.servers if server.id not in self.modes]

    @property
    def serving_voters(self) -> set[int]:
        return {server_id for server_id, mode in self.modes.items() if mode in (Mode.LEADER, Mode.FOLLOWER)}

    def is_enabled(self, name: str) -> bool:
        return self.properties.get(name, "").lower() == "true"

    def has_answered(self, server: Server) -> bool:
        return (self.own_address if server.id == self.own_id else server.address) in self.answers

    def leads_to_its_server(self, line: Server) -> bool:
        """Whether the line's server answers at that address, and also listens there for the other servers."""
        live = self.live_lists.get(line.id)
        own_line = live.members.find_server(line.id) if live else None
        listens_there = own_line is not None and own_line.address in (line.address, *WILDCARD_ADDRESSES)
        return line.address in self.answers and (listens_there or self.is_enabled("quorumListenOnAllIPs"))

    def list_addresses_of(self, server_id: int) -> list[tuple[int, str]]:
        """Return each address that this server has in a list, after the id of the server whose list that is."""
        lists = [(self.own_id, self.file_list), *self.live_lists.items()]
        return [(holder, server.address) for holder, found in lists if (server := found.members.find_server(server_id))]

    def format_lines(self, server_list: ServerList, with_addresses: bool = True) -> dict[int, str]:
        """Return the line of each server, in a form that is equal for all spellings with the same effect."""
        lines = {}
        for server in server_list.members.servers:
            client = self._format_client_part(server, server_list.client_hosts.get(server.id))
            # An adopted server has no third part, and a committed configuration no longer spreads.
            secure = "" if self.is_dynamic else server_list.secure_ports.get(server.id, "")
            peer = f"{server.address if with_addresses else ''}:{server.quorum_port}:{server.election_port}:{server.role.value}"
            lines[server.id] = f"server.{server.id}={peer};{client};{secure}".removesuffix(";")
        return lines

    def _format_client_part(self, server: Server, host: str | None) -> str:
        """The host is left out if clients reach the server there."""
        if host is None and "clientPort" not in self.properties:
            return "no client port"
        if not host or host in WILDCARD_ADDRESSES:
            return str(server.client_port)
        addresses = {address for _, address in self.list_addresses_of(server.id)} - set(LOOPBACK_ADDRESSES)
        is_reached = host == self.own_address if server.id == self.own_id else host in addresses
        return str(server.client_port) if is_reached else f"{host}:{server.client_port}"


def find_refusals(members: Configuration) -> Iterator[str]:
    """Yield the reasons why these members cannot be adopted at all: no restart of one server at a time changes them safely."""
    if wrong_ids := [server.id for server in members.servers if not 1 <= server.id <= MAX_SERVER_ID]:
        yield f"zkboot needs server ids from 1 to {MAX_SERVER_ID}, but the ensemble has {name_servers(wrong_ids)}"
    address, count = Counter(server.address for server in members.servers).most_common(1)[0]
    if count > 1:
        yield f"{count} servers have the address {address}, but zkboot runs one server on each machine"
    elif len({(server.client_port, server.quorum_port, server.election_port) for server in members.servers}) > 1:
        yield "the servers have different ports, but zkboot gives all members the same ports"


def find_next_line_step(survey: EnsembleSurvey) -> str:
    """Return the next step towards equal lists with each machine's own address.

    Returns "" only if all lists are right, and this server may stop.
    """
    if step := _describe_local_host_name(survey) or _describe_misdirected_line(survey) or _describe_pending_restart(survey):
        return step
    if not _differ_only_in_addresses(survey):
        return _describe_difference(survey)
    steps = [_describe_own_line(survey), _describe_other_lines(survey)]
    if survey.modes.get(survey.own_id) is Mode.LEADER:
        steps.reverse()  # the next leader may have reconfigEnabled already, and would spread a wrong line
    step = next(filter(None, steps), "") or _describe_difference(survey)
    if survey.silent_servers and (step or not survey.is_dynamic or not _others_go_on(survey, survey.own_id)):
        return describe_silent_servers(survey)
    if not step and not _others_go_on(survey, survey.own_id):
        return "the servers have named no single leader: stop no server, and run this check again"
    return step


def allows_restart_of_all(survey: EnsembleSurvey) -> bool:
    """Whether another obstacle may advise `RESTART_ALL`.

    A leader with leaderServes=no looks like a server that does not serve, and only these restarts can change that.
    """
    silent = survey.silent_servers
    if not silent:
        return not find_next_line_step(survey)
    if len(silent) > 1 or Mode.LEADER in survey.modes.values() or not survey.has_answered(silent[0]):
        return False
    return (
        not _describe_local_host_name(survey)
        and _differ_only_in_addresses(survey)
        and not _has_changed_file(survey)
        and not survey.may_spread
        and all(
            server.id == holder or server.address in survey.answers
            for holder, live in survey.live_lists.items()
            for server in live.members.servers
        )
    )


def name_servers(ids: Iterable[int]) -> str:
    return "server " + ", ".join(map(str, sorted(set(ids))))


# --- what the lists prove


def _differ_only_in_addresses(survey: EnsembleSurvey) -> bool:
    """Whether all lists have the same lines apart from their addresses, and no address belongs to two servers."""
    in_file = survey.format_lines(survey.file_list, with_addresses=False)
    return _has_one_server_at_each_address(survey) and all(
        survey.format_lines(live, with_addresses=False) == in_file for live in survey.live_lists.values()
    )


def _has_one_server_at_each_address(survey: EnsembleSurvey) -> bool:
    lists = [survey.file_list, *survey.live_lists.values()]
    pairs = {(s.id, s.address) for found in lists for s in found.members.servers if s.address not in LOCAL_ADDRESSES}
    pairs.add((survey.own_id, survey.own_address))
    return len(pairs) == len({address for _, address in pairs})


def _has_changed_file(survey: EnsembleSurvey) -> bool:
    """Whether a restart would give this server other lines than it runs with."""
    own_list = survey.live_lists.get(survey.own_id)
    return own_list is not None and survey.format_lines(own_list) != survey.format_lines(survey.file_list)


def _can_restart(survey: EnsembleSurvey) -> bool:
    """Whether the other servers serve without this one, and this server can join them again with the lines of its file."""
    in_file = survey.format_lines(survey.file_list, with_addresses=False)
    for holder, live in survey.live_lists.items():
        lines = survey.format_lines(live, with_addresses=False)
        if any(server.id not in in_file and survey.has_answered(server) for server in live.members.servers):
            return False  # the file drops a server that still runs
        if holder != survey.own_id and not in_file.items() <= lines.items():
            return False
    (_, next_address), *addresses = survey.list_addresses_of(survey.own_id)
    # The others may reach this server only because it listens at all its addresses.
    known_as = {address for holder, address in addresses if holder != survey.own_id}
    stays_reachable = (survey.own_id, next_address) in addresses or known_as == {next_address} == {survey.own_address}
    return (
        stays_reachable
        and not survey.silent_servers
        and all(survey.leads_to_its_server(line) for line in survey.file_members.voters if line.id != survey.own_id)
        and _has_one_server_at_each_address(survey)
        and _others_go_on(survey, survey.own_id)
    )


def _others_go_on(survey: EnsembleSurvey, stopped_id: int) -> bool:
    """Whether the other servers keep a quorum, and serve their clients, while one server is stopped.

    If the leader stays, only its list counts. In an election, each server counts the votes by its own list.
    """
    voters = survey.serving_voters - {stopped_id}
    leaders = [server_id for server_id, mode in survey.modes.items() if mode is Mode.LEADER]
    if len(leaders) != 1:
        return False
    if leaders != [stopped_id]:
        counted = {server.id for server in survey.live_lists[leaders[0]].members.voters}
        return len(voters & counted) >= majority_of(len(counted))
    for holder, live in survey.live_lists.items():
        reached = {
            s.id for s in live.members.voters if survey.leads_to_its_server(s) or (s.id == holder and not survey.may_spread)
        }
        if holder != stopped_id and not (voters <= reached and len(voters) >= majority_of(len(live.members.voters))):
            return False
    return bool(voters)


# --- the steps


def _describe_local_host_name(survey: EnsembleSurvey) -> str:
    """A loopback address comes from /etc/hosts, unless this machine's file itself has that address."""
    (_, in_file), *in_live_lists = survey.list_addresses_of(survey.own_id)
    from_names = {address for holder, address in in_live_lists if holder != survey.own_id} - {in_file}
    for address in sorted(from_names | {in_file} if survey.has_host_name else from_names):
        if address in LOOPBACK_ADDRESSES:
            return (
                f"the host name of server {survey.own_id} resolves to {address} on this machine: in /etc/hosts, give that name"
                f" the address {survey.own_address} instead"
            )
    return ""


def _describe_misdirected_line(survey: EnsembleSurvey) -> str:
    for server in survey.file_members.servers:
        if server.id != survey.own_id and server.address in LOCAL_ADDRESSES:
            return (
                f"STOP NO SERVER YET, because the quorum could end: {survey.path} gives server {server.id} the address"
                f" {server.address}, at which this server cannot reach it. {_send_to_machines([server.id])}"
            )
    return ""


def _describe_pending_restart(survey: EnsembleSurvey) -> str:
    if not _has_changed_file(survey) or not _can_restart(survey):
        return ""
    return (
        f"this server still runs with other lines than {survey.path} has, and the other servers keep their quorum without it:"
        " restart this server, and wait until it serves again"
    )


def _describe_own_line(survey: EnsembleSurvey) -> str:
    """The other servers' lists come first: they may reach this server only because it listens at all its addresses."""
    (_, in_file), *in_live_lists = survey.list_addresses_of(survey.own_id)
    elsewhere = {holder: found for holder, found in in_live_lists if holder != survey.own_id and found != survey.own_address}
    correction = f"write {survey.own_address} as the address in the line server.{survey.own_id} of {survey.path}"
    if elsewhere:
        holders = name_servers(elsewhere)
        return (
            f"this machine has the address {survey.own_address}, but is known as {min(elsewhere.values())} to {holders}. Make"
            f" sure that the machines can reach each other at their private addresses. On the machine of {holders}, {correction}."
            " Then run this check there: it says when that server may restart"
        )
    if in_file != survey.own_address:
        return (
            f"this server's own line has the address {in_file}, which reconfigEnabled would spread to all servers: on this"
            f" machine, {correction}. Then run this check again: it says when this server may restart"
        )
    return ""


def _describe_other_lines(survey: EnsembleSurvey) -> str:
    """Only the running lists count here: a wrong address in this machine's file is no business of another machine."""
    addresses = {
        server.id: sorted({address for _, address in survey.list_addresses_of(server.id)[1:]})
        for server in survey.file_members.servers
        if server.id != survey.own_id
    }
    ambiguous = {server_id: found for server_id, found in addresses.items() if len(found) > 1}
    if not ambiguous:
        return ""
    differences = "; ".join(f"server {server_id} is {' or '.join(found)}" for server_id, found in ambiguous.items())
    return f"the servers' lists have different addresses ({differences}). {_send_to_machines(ambiguous)}"


def _send_to_machines(ids: Iterable[int]) -> str:
    return f"Run this check on the machine of {name_servers(ids)}, and do what it says there"


def _describe_difference(survey: EnsembleSurvey) -> str:
    """Show each line in which a running server's list is not that of this machine's file."""
    in_file = set(survey.format_lines(survey.file_list).values())
    holders_by_difference: dict[str, list[int]] = {}
    for holder, live in sorted(survey.live_lists.items()):
        lines = set(survey.format_lines(live).values())
        parts = [
            f"{word} {', '.join(sorted(found))}"
            for word, found in (("with", lines - in_file), ("without", in_file - lines))
            if found
        ]
        if parts:
            holders_by_difference.setdefault(" and ".join(parts), []).append(holder)
    if not holders_by_difference:
        return ""
    differences = "".join(f"\n    {name_servers(ids)} runs {text}" for text, ids in holders_by_difference.items())
    return (
        "STOP NO SERVER YET, because the quorum could end: the servers run with other lines than"
        f" {survey.path} has.{differences}\n  Correct each file that is wrong, but leave its server running. Then run this check"
        f" on every machine: it says when that machine's server may stop. If no check says so, {USE_IMPORT}"
    )


def describe_silent_servers(survey: EnsembleSurvey) -> str:
    def name(servers: Iterable[Server]) -> str:
        return ", ".join(
            f"server {s.id} at {survey.own_address if s.id == survey.own_id else s.address} port {s.client_port}" for s in servers
        )

    unknown = [server for server in survey.silent_servers if not survey.has_answered(server)]
    if not unknown:
        return (
            f"no client is served by {name(survey.silent_servers)}: stop no other server until it serves there. If it cannot"
            f" serve there, {USE_IMPORT}"
        )
    has_spare_vote = len(survey.serving_voters) > majority_of(len(survey.file_members.voters))
    removal = "If it no longer exists, remove its line from the file on every machine, and run this check again. "
    return (
        f"this machine gets no answer from {name(unknown)}: stop no other server until it answers there. If it runs, let each"
        f" machine of the ensemble reach that port, in the security groups and firewalls. {removal if has_spare_vote else ''}If"
        f" it cannot answer there, {USE_IMPORT}"
    )
