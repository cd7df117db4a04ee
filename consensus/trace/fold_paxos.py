"""Folds Paxos events into the displayed state; :mod:`consensus.trace.fold` calls these handlers.

``state["paxos"][cluster]`` has five bounded, ordered lists:

* ``slots``, by number: ``{"s", "b", "ts", "has", "count", "tx", "at"}``. ``at[node]`` is the slot's state at
  that node: ``{"b", "accepted", "chosen", "applied"}``, with times or 0. If a slot is chosen at a node, all
  lower ones are, so one event may change several slots.
* ``views``, by ballot: the candidate, its reason, the nodes that promised, and the result. ``n`` is the
  candidate, and ``led`` is the time at which it became leader, or 0.
* ``messages`` (about slots) and ``elections`` (messages of elections), in the order of their first event.
  ``sent`` and ``got`` are the times of sending and receipt, or 0 if not reported.
* ``pace``: the last chosen and applied slot of each node, for each quarter of a second.
"""

from __future__ import annotations

from typing import Any, Final

from consensus.trace.copy_on_write import CopyOnWrite
from consensus.trace.events import TraceEvent

SLOTS_MAX: Final = 48
SLOT_TX_MAX: Final = 8
VIEWS_MAX: Final = 20
MESSAGES_MAX: Final = 160
"""Maximum length of each message list: ``messages`` and ``elections``."""
MESSAGES_BACK: Final = 80
"""How many recent messages are searched to match a send with its receive."""
PACE_MAX: Final = 48
PACE_US: Final = 250_000

_ELECTION_MESSAGES: Final = frozenset(("prevote", "prepare", "promise", "newview", "nack"))
_SLOT_MESSAGES: Final = frozenset(("accept", "accepted", "commit", "heartbeat"))
_OPTIONAL_FIELDS: Final = ("w", "again", "first", "last", "granted", "body")


def fresh() -> dict[str, Any]:
    """The state of a cluster before anything is known."""
    return {"slots": [], "views": [], "messages": [], "elections": [], "pace": []}


def _cluster_state(draft: CopyOnWrite, node: int) -> dict[str, Any] | None:
    """The writable Paxos state of the cluster of ``node``; None for an unknown node."""
    known = draft.state["nodes"].get(str(node))
    if known is None:
        return None
    key = str(known["cluster"])
    if key not in draft.state["paxos"]:
        draft.part("paxos")[key] = fresh()
    return draft.entry("paxos", key)


# --- slots -----------------------------------------------------------------------------------------


def _slot(draft: CopyOnWrite, paxos: dict[str, Any], event: TraceEvent) -> dict[str, Any] | None:
    """The entry of the event's slot, writable, created if necessary; None if the slot is too old."""
    number = event["s"]
    slots = draft.own(paxos, "slots")
    index = len(slots)
    while index > 0 and slots[index - 1]["s"] > number:
        index -= 1
    if index > 0 and slots[index - 1]["s"] == number:
        return draft.own(slots, index - 1)  # type: ignore[no-any-return]
    if index == 0 and len(slots) >= SLOTS_MAX:
        return None
    entry = {"s": number, "b": [0, 0], "ts": event["ts"], "has": [], "count": 0, "tx": [], "at": {}}
    slots.insert(index, entry)
    if len(slots) > SLOTS_MAX:
        del slots[0]
        index -= 1
    return draft.own(slots, index)  # type: ignore[no-any-return]


def _slot_at_node(draft: CopyOnWrite, entry: dict[str, Any], node: int) -> dict[str, Any]:
    """The state of a slot at ``node``, writable."""
    at = draft.own(entry, "at")
    key = str(node)
    if key not in at:
        at[key] = {"b": [0, 0], "accepted": 0, "chosen": 0, "applied": 0}
    return draft.own(at, key)  # type: ignore[no-any-return]


def accepted(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``paxos.accepted``: record that a node accepted a slot, and in which ballot."""
    paxos = _cluster_state(draft, event["n"])
    entry = _slot(draft, paxos, event) if paxos is not None else None
    if entry is None:
        return
    cell = _slot_at_node(draft, entry, event["n"])
    ballot = list(event["b"])
    if cell["accepted"] == 0 or ballot > cell["b"]:
        cell["b"], cell["accepted"] = ballot, event["ts"]
    entry["b"] = max(entry["b"], ballot)


def reached(draft: CopyOnWrite, node: int, slot: int, field: str, ts: int) -> None:
    """Mark every slot up to ``slot`` as chosen or applied (``field``) at ``node``."""
    paxos = _cluster_state(draft, node)
    if paxos is None:
        return
    key = str(node)
    slots = paxos["slots"]
    for index in range(len(slots) - 1, -1, -1):
        entry = slots[index]
        if entry["s"] > slot:
            continue
        known = entry["at"].get(key)
        if known is not None and known[field]:
            return  # all lower slots are marked already
        slots = draft.own(paxos, "slots")
        cell = _slot_at_node(draft, draft.own(slots, index), node)
        cell[field] = ts
        cell["chosen"] = cell["chosen"] or ts  # an applied slot is also chosen


def applied(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``paxos.applied``: record the slot's contents, and mark slots up to it as applied."""
    paxos = _cluster_state(draft, event["n"])
    entry = _slot(draft, paxos, event) if paxos is not None else None
    if entry is not None and "has" in event:
        entry["has"], entry["count"] = list(event["has"]), event.get("count", 0)
    reached(draft, event["n"], event["s"], "applied", event["ts"])


def holds(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``tx.apply`` and ``tx.lock``: add the transaction to its slot."""
    paxos = _cluster_state(draft, event.get("n", 0)) if "s" in event else None
    entry = _slot(draft, paxos, event) if paxos is not None else None
    if entry is not None and event["tx"] not in entry["tx"] and len(entry["tx"]) < SLOT_TX_MAX:
        entry["tx"] = [*entry["tx"], event["tx"]]


# --- ballots ---------------------------------------------------------------------------------------


def _view(draft: CopyOnWrite, event: TraceEvent) -> dict[str, Any] | None:
    """The entry of the event's ballot, writable, created if necessary; None if the ballot is too old."""
    paxos = _cluster_state(draft, event["n"])
    if paxos is None:
        return None
    ballot = list(event["b"])
    views = draft.own(paxos, "views")
    index = len(views)
    while index > 0 and views[index - 1]["b"] > ballot:
        index -= 1
    if index > 0 and views[index - 1]["b"] == ballot:
        return draft.own(views, index - 1)  # type: ignore[no-any-return]
    if index == 0 and len(views) >= VIEWS_MAX:
        return None
    entry = {
        "b": ballot, "n": ballot[1], "ts": event["ts"], "q": event.get("q", 0), "why": "", "since_ms": 0,
        "silent": 0, "promised": [], "led": 0, "w": 0, "quorum": [], "again": [],
    }  # fmt: skip
    views.insert(index, entry)
    if len(views) > VIEWS_MAX:
        del views[0]
        index -= 1
    return draft.own(views, index)  # type: ignore[no-any-return]


def ballot(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``paxos.ballot``: a node has become a candidate, or has promised a candidate's ballot."""
    view = _view(draft, event)
    if view is None:
        return
    if event["n"] == view["n"]:
        view["ts"], view["why"] = event["ts"], event.get("why", "")
        view["since_ms"], view["silent"] = event.get("since_ms", 0), event.get("silent", 0)
        view["q"] = event.get("q", 0)
    if event["n"] not in view["promised"]:
        view["promised"] = [*view["promised"], event["n"]]


def leader(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``paxos.leader``: the candidate of a ballot has become leader."""
    candidate = event["b"][1]  # a ballot is (round, node)
    if event["leader"] != candidate:
        return
    view = _view(draft, event)
    if view is None:
        return
    if event["n"] == view["n"]:
        view["led"], view["w"] = event["ts"], event["w"]
        view["quorum"], view["again"] = list(event.get("quorum", ())), list(event.get("again", ()))
    view["led"] = view["led"] or event["ts"]


# --- messages --------------------------------------------------------------------------------------


def message(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``msg.send``, ``msg.recv`` and ``msg.drop`` between the nodes of a cluster.

    All messages of a third-party program are stored. For this bank, only messages about slots and elections
    are stored.
    """
    if event["m"] in _ELECTION_MESSAGES:
        list_name = "elections"
    elif (event["m"] in _SLOT_MESSAGES and "s" in event) or _is_third_party(draft, event["n"]):
        list_name = "messages"
    else:
        return
    paxos = _cluster_state(draft, event["n"])
    if paxos is None:
        return
    messages = draft.own(paxos, list_name)
    index = _find(messages, event["mid"])
    if index < 0:
        new_entry = {
            "mid": event["mid"], "m": event["m"], "n": event["n"], "to": event["to"], "s": event.get("s", 0),
            "b": list(event.get("b", (0, 0))), "sent": 0, "got": 0, "lost": "",
        }  # fmt: skip
        new_entry |= {field: event[field] for field in _OPTIONAL_FIELDS if field in event}
        messages.append(new_entry)
        if len(messages) > MESSAGES_MAX:
            del messages[0]
        index = len(messages) - 1
    entry = draft.own(messages, index)
    if event["k"] == "msg.recv":
        entry["got"] = event["ts"]
    else:
        entry["sent"] = event["ts"]
    if event["k"] == "msg.drop":
        entry["lost"] = event.get("why", "lost")


def _is_third_party(draft: CopyOnWrite, node: int) -> bool:
    """Whether a node belongs to a third-party program. Only such nodes have names in the topology."""
    known = draft.state["nodes"].get(str(node))
    return known is not None and "names" in draft.state["clusters"][str(known["cluster"])]


def _find(messages: list[dict[str, Any]], mid: str) -> int:
    """The index of the entry for message ``mid``; -1 if neither sender nor receiver has reported it yet."""
    if not mid:
        return -1
    oldest_searched = max(0, len(messages) - MESSAGES_BACK)
    for index in range(len(messages) - 1, oldest_searched - 1, -1):
        if messages[index]["mid"] == mid:
            return index
    return -1


# --- pace ------------------------------------------------------------------------------------------


def status(draft: CopyOnWrite, node: dict[str, Any], ts: int) -> None:
    """Record the progress that a node has reported in its status."""
    paxos = _cluster_state(draft, node["id"])
    if paxos is None:
        return
    reached(draft, node["id"], node["applied"], "applied", ts)
    reached(draft, node["id"], node["watermark"], "chosen", ts)
    period_start = ts - ts % PACE_US
    pace = draft.own(paxos, "pace")
    if not pace or pace[-1]["ts"] < period_start:
        pace.append({"ts": period_start, "at": {}})
        if len(pace) > PACE_MAX:
            del pace[0]
    if pace[-1]["ts"] == period_start:
        by_node = draft.own(draft.own(pace, len(pace) - 1), "at")
        by_node[str(node["id"])] = [node["watermark"], node["applied"]]
