"""This module converts the cluster record and the reports to and from JSON.

The schema is 1, or 2 for a record with members that use TLS. Ids, counts and times are numbers. Transaction ids (zxid) and the
versions of configurations are hexadecimal text. A server is its line in ZooKeeper's format. An absent value is null. A missing
field means that the document is damaged.

Unknown fields are ignored, so that members with two versions of zkboot can run together. An older version drops them when it
writes the record. So a new version may add a field without a new schema only if its absence means the former behaviour, and if
nothing goes wrong when it disappears again. Any other change needs a new schema; older versions then wait for their upgrade.
"""

from collections.abc import Callable
from typing import Any

from zkboot import versioned_json
from zkboot.errors import UnknownFact, UnsupportedSetup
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
from zkboot.record.json_fields import MAX_COUNT, InvalidField, JsonField, T
from zkboot.zookeeper.config.dynamic_config import format_server_line, parse_configuration

SCHEMA = 1
SCHEMA_WITH_TLS = 2  # an older zkboot would drop the members' TLS stages, and could not join them anyway

# Fields of the record that are left out if they have no value.
OPTIONAL_RECORD_FIELDS = (
    "origin",
    "replacement",
    "restart",
    "losses",
)
INTENT_COMMANDS = ("reseed", "restore", "create")  # the operator's commands that an intent can hold

JsonObject = dict[str, Any]


def record_to_json(record: ClusterRecord) -> bytes:
    document = {name: value for name, value in record._asdict().items() if name not in OPTIONAL_RECORD_FIELDS}
    if record.origin:
        document["origin"] = _origin_or_loss_to_json(record.origin)
    if record.losses:
        document["losses"] = [_origin_or_loss_to_json(loss) for loss in record.losses]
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
    return _dump_document(document, max(SCHEMA, SCHEMA_WITH_TLS) if uses_tls else SCHEMA)


def record_from_json(body: bytes, key: str) -> ClusterRecord:
    """Parse a cluster record.

    Raises UnknownFact, which names `key` and the invalid field, and NewerSchema if a newer zkboot wrote the record.
    """
    return _load_document(body, key, _parse_record, max(SCHEMA, SCHEMA_WITH_TLS))


def report_to_json(report: Report) -> bytes:
    """Serialize a report. The same report always gives the same bytes, so its ETag stays the same."""
    return _dump_document(
        {
            "instance_id": report.instance_id,
            "address": report.address,
            "holds": report.holds,
            "identity": _identity_to_json(report.identity),
            "server_id": report.server_id,
            "revision": report.revision,
            "data": _disk_data_to_json(report.data) if report.data else None,
            "archives": [_quarantine_entry_to_json(archive) for archive in report.archives],
            "read": report.read,
            "ids": _format_id_ranges(report.ids),
            **({"tls": report.tls} if report.tls else {}),
            **({"observers": True} if report.observers else {}),
            **({"last": True} if report.is_shutdown_report else {}),
            **({} if report.desired_tls_stage is None else {"tls_wish": report.desired_tls_stage}),
            **({} if report.closed_ports is None else {"closed_ports": report.closed_ports}),
        },
        SCHEMA,
    )


def report_from_json(body: bytes, key: str) -> Report:
    """Parse a report, with the errors of `record_from_json`. The caller adds the ETag and the time of modification."""
    return _load_document(body, key, _parse_report, SCHEMA)


# --- writing


def _dump_document(document: JsonObject, schema: int) -> bytes:
    return versioned_json.dump(document, schema, multiline=True).encode()


def _origin_or_loss_to_json(entry: GenerationOrigin | DataLoss) -> JsonObject:
    return {
        name: hex(value) if name in ("zxid", "kept") else value for name, value in entry._asdict().items() if value is not None
    }


def _claim_to_json(claim: Claim) -> JsonObject:
    return {name: value for name, value in claim._asdict().items() if name != "tls" or value}


def _identity_to_json(identity: ClusterIdentity | None) -> JsonObject | None:
    return identity._asdict() if identity else None


def _disk_data_to_json(data: DiskData) -> JsonObject:
    return data._asdict() | {
        "zxid": hex(data.zxid),
        "committed": _configuration_to_json(data.committed),
        "pending": _configuration_to_json(data.pending),
    }


def _configuration_to_json(configuration: Configuration | None) -> JsonObject | None:
    if configuration is None:
        return None
    return {
        "version": hex(configuration.version),
        "servers": [format_server_line(server) for server in sorted(configuration.servers)],
    }


def _format_id_ranges(server_ids: tuple[int, ...]) -> str:
    """Format server ids as ranges, such as `1-3,7`."""
    runs: list[list[int]] = []
    for server_id in sorted(set(server_ids)):
        if runs and server_id == runs[-1][-1] + 1:
            runs[-1][1:] = [server_id]
        else:
            runs.append([server_id])
    return ",".join("-".join(map(str, run)) for run in runs)


def _quarantine_entry_to_json(entry: QuarantineEntry) -> JsonObject:
    return entry._asdict() | {"identity": _identity_to_json(entry.identity), "zxid": hex(entry.zxid)}


# --- reading


def _load_document(body: bytes, key: str, parse_root: Callable[[JsonField], T], newest_schema: int) -> T:
    try:
        return parse_root(JsonField("", versioned_json.parse(body, key, newest_schema)))
    except (InvalidField, ValueError) as error:
        damage = error if body else "it is empty, or far too large"  # the store gives an oversized object no body
        raise UnknownFact(
            f"{key} is damaged: {damage}", "restore an older version (or delete the report of a terminated instance)"
        ) from error


def _parse_record(document: JsonField) -> ClusterRecord:
    fields = document.require_fields("schema", *(name for name in ClusterRecord._fields if name not in OPTIONAL_RECORD_FIELDS))
    return ClusterRecord(
        revision=fields["revision"].as_int_between(1, MAX_COUNT),
        nonce=fields["nonce"].as_text(),
        cluster_id=fields["cluster_id"].as_text(),
        scope=_parse_scope(fields["scope"]),
        generation=fields["generation"].as_generation(),
        state=fields["state"].as_enum(GenerationState),
        seed=fields["seed"].as_text_or_empty(),
        started=fields["started"].as_bool(),
        created=tuple(entry.as_generation() for entry in fields["created"].as_list()),
        zk_epoch=fields["zk_epoch"].as_non_negative_int(),
        members={_parse_member_id(name, claim): _parse_claim(claim) for name, claim in fields["members"].as_object().items()},
        source=fields["source"].as_text_or_empty(),
        intent=fields["intent"].parse_unless_null(_parse_intent),
        origin=fields["origin"].parse_unless_null(_parse_origin) if "origin" in fields else None,
        replacement=fields["replacement"].parse_unless_null(_parse_replacement) if "replacement" in fields else None,
        restart=_parse_restart(fields["restart"]) if "restart" in fields else RollingRestart(),
        losses=tuple(_parse_loss(entry) for entry in fields["losses"].as_list()) if "losses" in fields else (),
    )


def _parse_restart(restart: JsonField) -> RollingRestart:
    fields = restart.require_fields(*RollingRestart._fields)
    return RollingRestart(tuple(entry.as_text() for entry in fields["waiting"].as_list()), fields["current"].as_text_or_empty())


def _parse_replacement(replacement: JsonField) -> ReplacementRequest:
    fields = replacement.require_fields(*ReplacementRequest._fields)
    return ReplacementRequest(fields["instance_id"].as_text(), fields["at"].as_timestamp())


def _parse_origin(origin: JsonField) -> GenerationOrigin:
    fields = origin.require_fields("at", "zxid", "whole")
    return GenerationOrigin(
        fields["at"].as_timestamp(),
        fields["zxid"].as_zxid(),
        fields["whole"].as_bool(),
        fields["parent"].as_non_negative_int() if "parent" in fields else None,
        fields["kept"].as_zxid() if "kept" in fields else None,
        fields["since"].as_timestamp() if "since" in fields else None,
    )


def _parse_loss(loss: JsonField) -> DataLoss:
    fields = loss.require_fields("generation", "at", "zxid")
    since = fields["since"].as_timestamp() if "since" in fields else None
    return DataLoss(fields["generation"].as_generation(), fields["at"].as_timestamp(), fields["zxid"].as_zxid(), since)


def _parse_scope(scope: JsonField) -> ClusterScope:
    fields = scope.require_fields(*ClusterScope._fields)
    return ClusterScope(
        fields["account"].as_text(), fields["region"].as_text(), fields["vpc"].as_text(), fields["group"].as_text()
    )


def _parse_member_id(name: str, claim: JsonField) -> int:
    """Parse a member's server id, which is the name of the member's field."""
    server_id = int(name) if name.isdecimal() and name.isascii() else 0
    if str(server_id) != name:
        raise claim.make_error(f"must be named by a server id from 1 to {MAX_SERVER_ID}")
    return JsonField(claim.name, server_id).as_server_id()


def _parse_claim(claim: JsonField) -> Claim:
    fields = claim.require_fields("instance_id", "address", "zone", "claimed")
    return Claim(
        fields["instance_id"].as_text(),
        fields["address"].as_text(),
        fields["zone"].as_text_or_empty(),
        fields["claimed"].as_timestamp(),
        _parse_tls_stage(fields),
    )


def _parse_tls_stage(fields: dict[str, JsonField]) -> int:
    """Parse the server's TLS stage. The stage for plain text is not written, so that an older zkboot finds only known fields."""
    return fields["tls"].as_int_between(1, max(TlsStage)) if "tls" in fields else 0


def _parse_intent(intent: JsonField) -> Intent:
    fields = intent.require_fields(*Intent._fields)
    command = fields["command"].as_text()
    if command not in INTENT_COMMANDS:
        raise fields["command"].make_error(f"must be one of {', '.join(INTENT_COMMANDS)}")
    return Intent(
        command, fields["instance_id"].as_text(), fields["source"].as_text_or_empty(), fields["requested"].as_timestamp()
    )


def _parse_report(document: JsonField) -> Report:
    fields = document.require_fields(
        *("schema", "instance_id", "address", "holds", "identity", "server_id", "revision", "data", "archives", "read", "ids")
    )
    return Report(
        instance_id=fields["instance_id"].as_text(),
        address=fields["address"].as_text(),
        holds=fields["holds"].as_enum(ReportedState),
        identity=fields["identity"].parse_unless_null(_parse_identity),
        server_id=fields["server_id"].parse_unless_null(JsonField.as_server_id),
        revision=fields["revision"].as_non_negative_int(),
        data=fields["data"].parse_unless_null(_parse_disk_data),
        archives=tuple(_parse_quarantine_entry(entry) for entry in fields["archives"].as_list()),
        read=fields["read"].as_timestamp(),
        ids=_parse_id_ranges(fields["ids"]),
        tls=_parse_tls_stage(fields),
        observers="observers" in fields and fields["observers"].as_bool(),
        is_shutdown_report="last" in fields and fields["last"].as_bool(),
        desired_tls_stage=fields["tls_wish"].as_int_between(0, max(TlsStage)) if "tls_wish" in fields else None,
        closed_ports=_parse_closed_ports(fields["closed_ports"]) if "closed_ports" in fields else None,
    )


def _parse_closed_ports(closed_ports: JsonField) -> dict[str, tuple[int, ...]]:
    return {
        instance_id: tuple(port.as_int_between(1, 65535) for port in ports.as_list())
        for instance_id, ports in closed_ports.as_object().items()
    }


def _parse_id_ranges(ids: JsonField) -> tuple[int, ...]:
    """Parse server ids as `_format_id_ranges` writes them."""
    server_ids: list[int] = []
    for run in filter(None, ids.as_text_or_empty().split(",")):
        first, _, last = run.partition("-")
        bounds = [JsonField(ids.name, int(end) if end.isdecimal() and end.isascii() else end) for end in (first, last or first)]
        server_ids += range(bounds[0].as_server_id(), bounds[1].as_server_id() + 1)
    if _format_id_ranges(tuple(server_ids)) != ids.value:
        raise ids.make_error('must be ids such as "1-3,7", each once')
    return tuple(server_ids)


def _parse_identity(identity: JsonField) -> ClusterIdentity:
    fields = identity.require_fields(*ClusterIdentity._fields)
    return ClusterIdentity(fields["cluster_id"].as_text(), fields["generation"].as_generation())


def _parse_disk_data(data: JsonField) -> DiskData:
    fields = data.require_fields(*DiskData._fields)
    return DiskData(
        current_epoch=fields["current_epoch"].as_non_negative_int(),
        accepted_epoch=fields["accepted_epoch"].as_non_negative_int(),
        zxid=fields["zxid"].as_zxid(),
        committed=fields["committed"].parse_unless_null(_parse_configuration),
        pending=fields["pending"].parse_unless_null(_parse_configuration),
    )


def _parse_quarantine_entry(entry: JsonField) -> QuarantineEntry:
    fields = entry.require_fields(*QuarantineEntry._fields)
    identity = fields["identity"].parse_unless_null(_parse_identity)
    return QuarantineEntry(
        fields["name"].as_text(),
        identity,
        fields["current_epoch"].as_non_negative_int(),
        fields["zxid"].as_zxid(),
        fields["damaged"].as_bool(),
    )


def _parse_configuration(configuration: JsonField) -> Configuration:
    fields = configuration.require_fields(*Configuration._fields)
    version = fields["version"].as_zxid()
    lines = [line.as_text() for line in fields["servers"].as_list()]
    try:
        parsed = parse_configuration("\n".join(lines), version)
    except (ValueError, UnsupportedSetup) as error:
        raise fields["servers"].make_error(f"must be lines of servers ({error})") from error
    # Accept only what zkboot itself writes: one complete line per server, each id once.
    if [format_server_line(server) for server in parsed.servers] != lines:
        raise fields["servers"].make_error(f"must be lines such as {format_server_line(parsed.servers[0])}, by id, each id once")
    return parsed
