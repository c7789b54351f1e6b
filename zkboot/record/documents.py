"""This module converts the cluster record and the reports to and from JSON.

The schema is 1, or 2 for a record with members that use TLS. Ids, counts and times are numbers. Transaction ids (zxid) and the
versions of configurations are hexadecimal text. A server is its line in ZooKeeper's format. An absent value is null. A missing
field means that the document is damaged.

Unknown fields are ignored, so that members with two versions of zkboot can run together. An older version drops them when it
writes the record. So a new version may add a field without a new schema only if its absence means the former behaviour, and if
nothing goes wrong when it disappears again. Any other change needs a new schema; older versions then wait for their upgrade.
"""

import json
from collections.abc import Callable
from typing import Any

from zkboot.errors import NewerSchema, UnknownFact, Unsupported
from zkboot.model import (
    MAX_SERVER_ID,
    Claim,
    ClusterIdentity,
    ClusterRecord,
    ClusterScope,
    Configuration,
    DataLoss,
    DiskData,
    GenerationOrigin,
    GenerationState,
    Intent,
    QuarantineEntry,
    ReplacementRequest,
    Report,
    ReportedState,
    RollingRestart,
    TlsStage,
)
from zkboot.record.fields import HIGHEST_COUNT, Field, T, Wrong
from zkboot.zookeeper.config.dynamic_config import format_server_line, parse_configuration

SCHEMA = 1
WITH_TLS = 2  # an older zkboot would drop the members' TLS stages, and could not join them anyway

OPTIONAL = ("origin", "replacement", "restart", "losses")  # fields of the record that are left out if they have no value
COMMANDS = ("reseed", "restore", "create")  # the operator's commands that an intent can hold

Json = dict[str, Any]


def record_to_json(record: ClusterRecord) -> bytes:
    document = {name: value for name, value in record._asdict().items() if name not in OPTIONAL}
    if record.origin:
        document["origin"] = _with_zxid(record.origin)
    if record.losses:
        document["losses"] = [_with_zxid(loss) for loss in record.losses]
    if record.replacement:
        document["replacement"] = record.replacement._asdict()
    if any(record.restart):
        document["restart"] = record.restart._asdict()
    document |= {
        "scope": record.scope._asdict(),
        "created": list(record.created),
        "members": {str(server_id): _claim_to_json(claim) for server_id, claim in record.members.items()},
        "intent": record.intent._asdict() if record.intent else None,
    }
    uses_tls = any(claim.tls for claim in record.members.values())
    return _dump(document, max(SCHEMA, WITH_TLS) if uses_tls else SCHEMA)


def record_of_json(body: bytes, key: str) -> ClusterRecord:
    """Parse a cluster record.

    Raises UnknownFact, which names `key` and the invalid field, and NewerSchema if a newer zkboot wrote the record.
    """
    return _load(body, key, _record, max(SCHEMA, WITH_TLS))


def report_to_json(report: Report) -> bytes:
    """Serialize a report. The same report always gives the same bytes, so its ETag stays the same."""
    return _dump(
        {
            "instance_id": report.instance_id,
            "address": report.address,
            "holds": report.holds,
            "identity": _identity_to_json(report.identity),
            "server_id": report.server_id,
            "revision": report.revision,
            "data": _data_to_json(report.data) if report.data else None,
            "archives": [_archive_to_json(archive) for archive in report.archives],
            "read": report.read,
            "ids": _ranges(report.ids),
            **({"tls": report.tls} if report.tls else {}),
            **({"observers": True} if report.observers else {}),
            **({"last": True} if report.is_shutdown_report else {}),
            **({} if report.desired_tls_stage is None else {"tls_wish": report.desired_tls_stage}),
        },
        SCHEMA,
    )


def report_of_json(body: bytes, key: str) -> Report:
    """Parse a report, with the errors of `record_from_json`. The caller adds the ETag and the time of modification."""
    return _load(body, key, _report, SCHEMA)


# --- writing


def _dump(document: Json, schema: int) -> bytes:
    return (json.dumps({"schema": schema, **document}, indent=1, sort_keys=True) + "\n").encode()


def _with_zxid(told: GenerationOrigin | DataLoss) -> Json:
    return {name: value for name, value in told._asdict().items() if value is not None} | {"zxid": hex(told.zxid)}


def _claim_to_json(claim: Claim) -> Json:
    return {name: value for name, value in claim._asdict().items() if name != "tls" or value}


def _identity_to_json(identity: ClusterIdentity | None) -> Json | None:
    return identity._asdict() if identity else None


def _data_to_json(data: DiskData) -> Json:
    return data._asdict() | {
        "zxid": hex(data.zxid),
        "committed": _configuration_to_json(data.committed),
        "pending": _configuration_to_json(data.pending),
    }


def _configuration_to_json(configuration: Configuration | None) -> Json | None:
    if configuration is None:
        return None
    return {
        "version": hex(configuration.version),
        "servers": [format_server_line(server) for server in sorted(configuration.servers)],
    }


def _ranges(ids: tuple[int, ...]) -> str:
    """Format server ids as ranges, such as `1-3,7`."""
    runs: list[list[int]] = []
    for server_id in sorted(set(ids)):
        if runs and server_id == runs[-1][-1] + 1:
            runs[-1][1:] = [server_id]
        else:
            runs.append([server_id])
    return ",".join("-".join(map(str, run)) for run in runs)


def _archive_to_json(archive: QuarantineEntry) -> Json:
    return archive._asdict() | {"identity": _identity_to_json(archive.identity), "zxid": hex(archive.zxid)}


# --- reading


def _load(body: bytes, key: str, read: Callable[[Field], T], newest: int) -> T:
    try:
        top = Field("", _parse_json(body))
        schema = top.entries().get("schema", Field("schema", None)).number(1, HIGHEST_COUNT)
        if schema > newest:
            raise NewerSchema(
                f"{key} has schema {schema}, but this zkboot understands {newest} at most:", "upgrade zkboot on this node"
            )
        return read(top)
    except Wrong as wrong:
        raise UnknownFact(
            f"{key} is damaged: {wrong}", "restore an older version (or delete the report of a terminated instance)"
        ) from wrong


def _parse_json(body: bytes) -> Any:
    try:
        return json.loads(body)
    except (ValueError, RecursionError) as error:
        raise Wrong(f"the document must be JSON: {error} ({len(body)} bytes)") from error


def _record(document: Field) -> ClusterRecord:
    f = document.fields("schema", *(name for name in ClusterRecord._fields if name not in OPTIONAL))
    return ClusterRecord(
        revision=f["revision"].number(1, HIGHEST_COUNT),
        nonce=f["nonce"].text(),
        cluster_id=f["cluster_id"].text(),
        scope=_scope(f["scope"]),
        generation=f["generation"].generation(),
        state=f["state"].one_of(GenerationState),
        seed=f["seed"].text_or_empty(),
        started=f["started"].truth(),
        created=tuple(entry.generation() for entry in f["created"].items()),
        zk_epoch=f["zk_epoch"].whole(),
        members={_id_of(name, claim): _claim(claim) for name, claim in f["members"].entries().items()},
        source=f["source"].text_or_empty(),
        intent=f["intent"].optional(_intent),
        origin=f["origin"].optional(_origin) if "origin" in f else None,
        replacement=f["replacement"].optional(_replacement) if "replacement" in f else None,
        restart=_restart(f["restart"]) if "restart" in f else RollingRestart(),
        losses=tuple(_loss(entry) for entry in f["losses"].items()) if "losses" in f else (),
    )


def _restart(restart: Field) -> RollingRestart:
    f = restart.fields(*RollingRestart._fields)
    return RollingRestart(tuple(entry.text() for entry in f["waiting"].items()), f["current"].text_or_empty())


def _replacement(replacement: Field) -> ReplacementRequest:
    f = replacement.fields(*ReplacementRequest._fields)
    return ReplacementRequest(f["instance_id"].text(), f["at"].instant())


def _origin(origin: Field) -> GenerationOrigin:
    f = origin.fields("at", "zxid", "whole")
    return GenerationOrigin(
        f["at"].instant(), f["zxid"].zxid(), f["whole"].truth(), f["parent"].whole() if "parent" in f else None
    )


def _loss(loss: Field) -> DataLoss:
    f = loss.fields(*DataLoss._fields)
    return DataLoss(f["generation"].generation(), f["at"].instant(), f["zxid"].zxid())


def _scope(scope: Field) -> ClusterScope:
    f = scope.fields(*ClusterScope._fields)
    return ClusterScope(f["account"].text(), f["region"].text(), f["vpc"].text(), f["group"].text())


def _id_of(name: str, claim: Field) -> int:
    """Parse a member's server id, which is the name of the member's field."""
    server_id = int(name) if name.isdecimal() and name.isascii() else 0
    if str(server_id) != name:
        raise claim.wrong(f"must be named by a server id from 1 to {MAX_SERVER_ID}")
    return Field(claim.name, server_id).server_id()


def _claim(claim: Field) -> Claim:
    f = claim.fields("instance_id", "address", "zone", "claimed")
    return Claim(f["instance_id"].text(), f["address"].text(), f["zone"].text_or_empty(), f["claimed"].instant(), _tls(f))


def _tls(f: dict[str, Field]) -> int:
    """Parse the server's TLS stage. The stage for plain text is not written, so that an older zkboot finds only known fields."""
    return f["tls"].number(1, max(TlsStage)) if "tls" in f else 0


def _intent(intent: Field) -> Intent:
    f = intent.fields(*Intent._fields)
    command = f["command"].text()
    if command not in COMMANDS:
        raise f["command"].wrong(f"must be one of {', '.join(COMMANDS)}")
    return Intent(command, f["instance_id"].text(), f["source"].text_or_empty(), f["requested"].instant())


def _report(document: Field) -> Report:
    f = document.fields(
        *("schema", "instance_id", "address", "holds", "identity", "server_id", "revision", "data", "archives", "read", "ids")
    )
    return Report(
        instance_id=f["instance_id"].text(),
        address=f["address"].text(),
        holds=f["holds"].one_of(ReportedState),
        identity=f["identity"].optional(_identity),
        server_id=f["server_id"].optional(Field.server_id),
        revision=f["revision"].whole(),
        data=f["data"].optional(_data),
        archives=tuple(_archive(entry) for entry in f["archives"].items()),
        read=f["read"].instant(),
        ids=_ids(f["ids"]),
        tls=_tls(f),
        observers="observers" in f and f["observers"].truth(),
        is_shutdown_report="last" in f and f["last"].truth(),
        desired_tls_stage=f["tls_wish"].number(0, max(TlsStage)) if "tls_wish" in f else None,
    )


def _ids(ids: Field) -> tuple[int, ...]:
    """Parse server ids as `_format_id_ranges` writes them."""
    found: list[int] = []
    for run in filter(None, ids.text_or_empty().split(",")):
        first, _, last = run.partition("-")
        bounds = [Field(ids.name, int(end) if end.isdecimal() and end.isascii() else end) for end in (first, last or first)]
        found += range(bounds[0].server_id(), bounds[1].server_id() + 1)
    if _ranges(tuple(found)) != ids.value:
        raise ids.wrong('must be ids such as "1-3,7", each once')
    return tuple(found)


def _identity(identity: Field) -> ClusterIdentity:
    f = identity.fields(*ClusterIdentity._fields)
    return ClusterIdentity(f["cluster_id"].text(), f["generation"].generation())


def _data(data: Field) -> DiskData:
    f = data.fields(*DiskData._fields)
    return DiskData(
        current_epoch=f["current_epoch"].whole(),
        accepted_epoch=f["accepted_epoch"].whole(),
        zxid=f["zxid"].zxid(),
        committed=f["committed"].optional(_configuration),
        pending=f["pending"].optional(_configuration),
    )


def _archive(archive: Field) -> QuarantineEntry:
    f = archive.fields(*QuarantineEntry._fields)
    identity = f["identity"].optional(_identity)
    return QuarantineEntry(f["name"].text(), identity, f["current_epoch"].whole(), f["zxid"].zxid(), f["damaged"].truth())


def _configuration(configuration: Field) -> Configuration:
    f = configuration.fields(*Configuration._fields)
    version = f["version"].zxid()
    lines = [line.text() for line in f["servers"].items()]
    try:
        read = parse_configuration("\n".join(lines), version)
    except (ValueError, Unsupported) as error:
        raise f["servers"].wrong(f"must be lines of servers ({error})") from error
    # Accept only what zkboot itself writes: one complete line per server, each id once.
    if [format_server_line(server) for server in read.servers] != lines:
        raise f["servers"].wrong(f"must be lines such as {format_server_line(read.servers[0])}, by id, each id once")
    return read
