"""Converts log entries to the form that the REST API and the shell show.

Programs rely on the printed names, so these are listed here and stay the same when classes and attributes are
renamed.
"""

from __future__ import annotations

from typing import Any, Final

from msgspec import Struct

from consensus.protocol.messages import entries, migration, txn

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
    # rows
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
    """An entry as JSON-like data: kind and fields."""
    kind, _ = KINDS[type(entry)]
    return {"kind": kind, **_fields(entry)}


def _fields(struct: Struct) -> dict[str, Any]:
    _, printed_names = KINDS[type(struct)]
    return {
        name: _to_json_value(getattr(struct, field))
        for name, field in zip(printed_names, struct.__struct_fields__, strict=True)
    }


def _to_json_value(value: Any) -> Any:
    """Bytes as hex, rows as documents."""
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, Struct):
        return _fields(value)
    if isinstance(value, (list, tuple)):
        return [_to_json_value(element) for element in value]
    return value
