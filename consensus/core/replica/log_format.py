"""Converts log entries to the form that the REST API and the shell show.

Programs that read this output rely on the printed names of entries and fields. The names are therefore listed
in :data:`KINDS`, so that renaming a class or an attribute does not change the output.
"""

from __future__ import annotations

from typing import Any, Final

from msgspec import Struct

from consensus.protocol.messages import bulk, entries, migration, txn

KINDS: Final[dict[type[Struct], tuple[str, tuple[str, ...]]]] = {
    entries.OpenSession: ("OpenSession", ("session",)),
    entries.Transact: ("Transact", ("session", "settled_below", "items")),
    entries.Abort: ("Abort", ("session", "number", "reason", "payer")),
    entries.NewView: ("NewView", ("ballot", "watermark", "slots", "checkpoint")),
    entries.EvictSessions: ("EvictSessions", ("sessions",)),
    entries.Resolve: ("Resolve", ("session", "numbers", "payers")),
    entries.CrossPrepare: ("CrossPrepare", ("session", "settled_below", "items")),
    entries.PartPrepare: ("PartPrepare", ("coordinator", "finished_below", "rows")),
    entries.Decide: ("Decide", ("rows",)),
    entries.PartDecide: ("PartDecide", ("coordinator", "finished_below", "rows")),
    entries.Finish: ("Finish", ("rows",)),
    entries.Audit: ("Audit", ("number",)),
    entries.MovePrepare: ("MovePrepare", ("plan", "part", "destination", "accounts")),
    entries.MoveReserve: ("MoveReserve", ("source", "number", "below")),
    entries.MoveInstall: ("MoveInstall", ("source", "number", "accounts", "sessions")),
    entries.MoveInstallOpen: ("MoveInstallOpen", ("source", "number", "accounts", "sessions")),
    entries.MoveFlip: ("MoveFlip", ("number",)),
    entries.MoveActivate: ("MoveActivate", ("source", "number", "below")),
    entries.MoveRollback: ("MoveRollback", ("number",)),
    entries.MoveDrop: ("MoveDrop", ("source", "number", "below")),
    entries.MoveFinish: ("MoveFinish", ("numbers",)),
    bulk.Bulk: (
        "Bulk",
        ("session", "settled_below", "number", "to", "age_us", "senders", "receivers", "amounts"),
    ),
    # Rows: the structs that are nested inside entries.
    entries.Item: ("Item", ("number", "legs", "conditions", "age_us")),
    entries.ViewSlot: ("ViewSlot", ("slot", "accepted", "size_bytes")),
    entries.CrossItem: ("CrossItem", ("number", "age_us", "legs", "homes", "conditions")),
    entries.DecideRow: ("DecideRow", ("session", "number", "status", "legs", "parts")),
    txn.PrepareRow: ("PrepareRow", ("session", "number", "at", "age_us", "legs", "conditions")),
    txn.DecisionRow: ("DecisionRow", ("session", "number", "at", "commit")),
    txn.TxRow: ("TxRow", ("session", "number", "at")),
    migration.MovedAccount: ("MovedAccount", ("id", "balance", "version", "epoch")),
    migration.MovedSession: ("MovedSession", ("id", "settled_below", "outcomes")),
}
"""For each class of entry or row: its printed name, and its printed field names in declaration order."""


def document(entry: Struct) -> dict[str, Any]:
    kind, _ = KINDS[type(entry)]
    return {"kind": kind, **_printed_fields(entry)}


def _printed_fields(struct: Struct) -> dict[str, Any]:
    _, printed_names = KINDS[type(struct)]
    attributes = printed_names if isinstance(struct, bulk.Bulk) else struct.__struct_fields__  # unpacked
    return {
        printed_name: _to_json_value(getattr(struct, attribute))
        for printed_name, attribute in zip(printed_names, attributes, strict=True)
    }


def _to_json_value(value: Any) -> Any:
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, Struct):
        return _printed_fields(value)
    if isinstance(value, (list, tuple)):
        return [_to_json_value(element) for element in value]
    return value
