"""Folds transaction events into the displayed list of recent transactions.

:mod:`consensus.trace.fold` calls these handlers. *Ambient* transactions are the site's own background
transfers, which keep an idle bank busy. :mod:`consensus.trace.events` explains the short field names.
"""

from __future__ import annotations

from typing import Any, Final

from consensus.protocol.types import AMBIENT_PREFIX
from consensus.trace import fold_paxos
from consensus.trace.copy_on_write import CopyOnWrite
from consensus.trace.events import TraceEvent

TRANSACTIONS_MAX: Final = 100
AMBIENT_MAX: Final = 20
"""Maximum number of ambient transactions in the list, so that they do not displace users' transactions."""
APPLIED_MAX: Final = 16
"""Maximum number of nodes in a transaction's ``applied``."""
_AMBIENT_HEX: Final = AMBIENT_PREFIX.hex()


def _find(draft: CopyOnWrite, tx: str) -> int:
    items = draft.state["tx"]
    for index in range(len(items) - 1, -1, -1):
        if items[index]["id"] == tx:
            return index
    return -1


def _transaction(draft: CopyOnWrite, event: TraceEvent) -> dict[str, Any]:
    """The entry of the event's transaction, writable, created if necessary."""
    index = _find(draft, event["tx"])
    if index >= 0:
        return draft.item("tx", index)
    if event["tx"].startswith(_AMBIENT_HEX):
        _make_room(draft)
    new_entry = {
        "id": event["tx"],
        "ts": event["ts"],
        "from": 0,
        "to": 0,
        "amt": 0,
        "cl": 0,
        "s": 0,
        "b": [0, 0],
        "outcome": "",
        "why": "",
        "ms": 0,
        "n": 0,
        "applied": [],
        "q": 0,
    }
    draft.push("tx", new_entry, TRANSACTIONS_MAX)
    return draft.item("tx", len(draft.state["tx"]) - 1)


def _make_room(draft: CopyOnWrite) -> None:
    """Drop the oldest ambient transaction if the list already holds the maximum."""
    ambient_indexes = [i for i, entry in enumerate(draft.state["tx"]) if entry["id"].startswith(_AMBIENT_HEX)]
    if len(ambient_indexes) >= AMBIENT_MAX:
        del draft.part("tx")[ambient_indexes[0]]


def _copy_details(entry: dict[str, Any], event: TraceEvent) -> None:
    """Copy the payer, the payee, the amount and the ballot, if the event has them."""
    if "from" in event:
        entry["from"], entry["to"], entry["amt"] = event["from"], event["to"], event["amt"]
    if "b" in event:
        entry["b"] = list(event["b"])


def submit(draft: CopyOnWrite, event: TraceEvent) -> None:
    """``tx.submit``: a leader received the transaction."""
    entry = _transaction(draft, event)
    _copy_details(entry, event)
    entry["ts"], entry["n"], entry["q"] = event["ts"], event.get("n", 0), event.get("q", 0)
    entry["cl"] = _cluster_of(draft, event)


def apply(draft: CopyOnWrite, event: TraceEvent) -> None:
    """``tx.apply``: a node applied the outcome."""
    entry = _transaction(draft, event)
    _copy_details(entry, event)
    entry["s"], entry["outcome"], entry["why"] = event["s"], event["outcome"], event.get("why", "")
    entry["cl"] = _cluster_of(draft, event)
    if event["n"] not in entry["applied"] and len(entry["applied"]) < APPLIED_MAX:
        entry["applied"] = [*entry["applied"], event["n"]]
    if entry["q"] == 0:
        entry["q"] = event.get("q", 0)
    fold_paxos.holds(draft, event)  # also list the transaction in its slot


def reply(draft: CopyOnWrite, event: TraceEvent) -> None:
    """``tx.reply``: a node sent the outcome to the client."""
    entry = _transaction(draft, event)
    _copy_details(entry, event)
    entry["outcome"], entry["why"], entry["ms"] = event["outcome"], event.get("why", ""), event.get("ms", 0)
    entry["n"], entry["q"] = event.get("n", 0), event.get("q", 0)
    if "s" in event:
        entry["s"] = event["s"]
    entry["cl"] = _cluster_of(draft, event) or entry["cl"]


def _cluster_of(draft: CopyOnWrite, event: TraceEvent) -> int:
    if "cl" in event:
        return int(event["cl"])
    node = draft.state["nodes"].get(str(event.get("n", 0)))
    return int(node["cluster"]) if node is not None else 0
