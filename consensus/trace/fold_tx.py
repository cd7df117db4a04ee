"""Applies trace events about transactions to the list of recent transactions that pages show.

:mod:`consensus.trace.fold` calls these handlers. Each one changes ``draft``, a copy-on-write version of the
state. :mod:`consensus.trace.events` explains the short field names of events.

*Ambient* transactions are background transfers that the Django site sends, so that the bank is never idle.
"""

from typing import Any, Final

from consensus.protocol.types import AMBIENT_PREFIX
from consensus.trace import fold_paxos
from consensus.trace.copy_on_write import CopyOnWrite
from consensus.trace.events import TraceEvent
from consensus.trace.transactions import is_convoy

TRANSACTIONS_MAX: Final = 100
AMBIENT_MAX: Final = 20
"""Maximum number of ambient transactions in the list, so that they do not displace users' transactions."""
APPLIED_MAX: Final = 16
"""Maximum number of nodes that are listed as having applied a transaction."""
_AMBIENT_ID_PREFIX: Final = AMBIENT_PREFIX.hex()


def _transaction_entry(draft: CopyOnWrite, event: TraceEvent) -> dict[str, Any]:
    """Find or create the entry of the event's transaction. The caller may change the entry."""
    entries = draft.state["tx"]
    for index in reversed(range(len(entries))):
        if entries[index]["id"] == event["tx"]:
            return draft.item("tx", index)
    if event["tx"].startswith(_AMBIENT_ID_PREFIX):
        _make_room_for_ambient(draft)
    new_entry = {
        "id": event["tx"],
        "ts": event["ts"],
        "from": 0,  # the paying account
        "to": 0,
        "amt": 0,
        "cl": 0,  # the cluster
        "s": 0,  # the slot
        "b": [0, 0],  # the ballot
        "outcome": "",
        "why": "",
        "ms": 0,  # the latency of the reply
        "n": 0,  # the node that received the transaction or replied
        "applied": [],  # the nodes that have applied the outcome
        "q": 0,  # the order number of one of the transaction's events
    }
    draft.push("tx", new_entry, TRANSACTIONS_MAX)
    return draft.item("tx", -1)


def _make_room_for_ambient(draft: CopyOnWrite) -> None:
    """Drop the oldest ambient transaction if the list already holds ``AMBIENT_MAX`` of them."""
    ambient_indexes = [
        i for i, entry in enumerate(draft.state["tx"]) if entry["id"].startswith(_AMBIENT_ID_PREFIX)
    ]
    if len(ambient_indexes) >= AMBIENT_MAX:
        del draft.part("tx")[ambient_indexes[0]]


def _copy_details(entry: dict[str, Any], event: TraceEvent) -> None:
    """Copy the payer, the payee, the amount and the ballot, if the event has them."""
    if "from" in event:
        entry["from"], entry["to"], entry["amt"] = event["from"], event["to"], event["amt"]
    if "b" in event:
        entry["b"] = list(event["b"])


def submit(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``tx.submit``: a leader received the transaction."""
    entry = _transaction_entry(draft, event)
    _copy_details(entry, event)
    entry["ts"], entry["n"], entry["q"] = event["ts"], event.get("n", 0), event.get("q", 0)
    entry["cl"] = _cluster_of(draft, event)
    if "bulk" in event:
        entry["bulk"] = event["bulk"]


def apply(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``tx.apply``: a node applied the outcome."""
    if is_convoy(event["tx"]):  # in a recording of release 0.6; the list has its members
        return
    entry = _transaction_entry(draft, event)
    _copy_details(entry, event)
    # A participant may apply after the reply. It has another slot, and does not know an abort's reason.
    if not entry["ms"]:
        entry["s"], entry["outcome"], entry["why"] = event["s"], event["outcome"], event.get("why", "")
        entry["cl"] = _cluster_of(draft, event)
    if "bulk" in event:
        entry["paid"] = event["bulk"]
    if "opened" in event:
        entry["opened"] = event["opened"]
    if event["n"] not in entry["applied"] and len(entry["applied"]) < APPLIED_MAX:
        entry["applied"] = [*entry["applied"], event["n"]]
    if entry["q"] == 0:
        entry["q"] = event.get("q", 0)
    fold_paxos.add_transaction_to_slot(draft, event)  # also list the transaction in its slot


def reply(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``tx.reply``: a node sent the outcome to the client."""
    entry = _transaction_entry(draft, event)
    _copy_details(entry, event)
    entry["outcome"], entry["why"], entry["ms"] = event["outcome"], event.get("why", ""), event.get("ms", 0)
    entry["n"], entry["q"] = event.get("n", 0), event.get("q", 0)
    if "s" in event:
        entry["s"] = event["s"]
    entry["cl"] = _cluster_of(draft, event) or entry["cl"]


def _cluster_of(draft: CopyOnWrite, event: TraceEvent) -> int:
    """The cluster that the event names, or else the cluster of its node; 0 if neither is known."""
    if "cl" in event:
        return int(event["cl"])
    node = draft.state["nodes"].get(str(event.get("n", 0)))
    return int(node["cluster"]) if node is not None else 0
