"""Applies trace events about Paxos to the state that pages show.

:mod:`consensus.trace.fold` calls these handlers. Each one changes ``draft``, a copy-on-write version of the
state. A *writable* value is a copy that belongs to the draft, so a handler may change it.

Events and the state use the same short keys: ``k`` is the kind of event, ``n`` the node, ``s`` the slot,
``b`` the ballot as ``[round, node]``, and ``ts`` the time. :mod:`consensus.trace.events` explains the others.

``state["paxos"][cluster]`` holds five lists of limited length:

* ``slots``: the latest log slots, sorted by number.
* ``views``: the latest elections, one per ballot, sorted by ballot.
* ``messages``: the latest messages about slots, in the order in which they were first reported.
* ``elections``: the same for the messages of elections.
* ``pace``: the last chosen and the last applied slot of each node, for each quarter of a second.
"""

from bisect import bisect_left
from operator import itemgetter
from typing import Any, Final

from consensus.trace.copy_on_write import CopyOnWrite
from consensus.trace.events import TraceEvent

SLOTS_MAX: Final = 48
SLOT_TX_MAX: Final = 8
"""Maximum number of transactions that are listed per slot."""
VIEWS_MAX: Final = 20
MESSAGES_MAX: Final = 160
"""How many recent messages about slots are kept for each cluster, and as many about elections."""
MESSAGES_BACK: Final = 80
"""How many recent messages are searched to match the sending of a message with its receipt."""
PACE_MAX: Final = 48
PACE_US: Final = 250_000
"""The interval at which each node's last chosen and last applied slot are sampled for the pages."""

_ELECTION_MESSAGES: Final = frozenset(("prevote", "prepare", "promise", "newview", "nack"))
_SLOT_MESSAGES: Final = frozenset(("accept", "accepted", "commit", "heartbeat"))
_OPTIONAL_MESSAGE_FIELDS: Final = ("w", "again", "first", "last", "granted", "body")


def empty_cluster_state() -> dict[str, Any]:
    return {"slots": [], "views": [], "messages": [], "elections": [], "pace": []}


def _cluster_state(draft: CopyOnWrite, node: int) -> dict[str, Any] | None:
    """The writable Paxos state of the cluster of ``node``; None for an unknown node."""
    node_state = draft.state["nodes"].get(str(node))
    if node_state is None:
        return None
    key = str(node_state["cluster"])
    if key not in draft.state["paxos"]:
        draft.part("paxos")[key] = empty_cluster_state()
    return draft.entry("paxos", key)


def _sorted_entry(
    draft: CopyOnWrite, entries: list[dict[str, Any]], key: str, fresh: dict[str, Any], limit: int
) -> dict[str, Any] | None:
    """The writable entry that has the ``key`` of ``fresh``, which is inserted if there is none.

    ``entries`` is sorted by that key, and keeps its last ``limit`` entries. So the result may be None.
    """
    index = bisect_left(entries, fresh[key], key=itemgetter(key))
    if index == len(entries) or entries[index][key] != fresh[key]:
        if index == 0 and len(entries) >= limit:
            return None
        entries.insert(index, fresh)
        if len(entries) > limit:
            del entries[0]
            index -= 1
    return draft.writable_child(entries, index)  # type: ignore[no-any-return]


# --- slots -----------------------------------------------------------------------------------------


def _slot_entry(draft: CopyOnWrite, event: TraceEvent) -> dict[str, Any] | None:
    """Find or create the entry of the event's slot in the list of recent slots, for changing it."""
    paxos = _cluster_state(draft, event.get("n", 0))
    if paxos is None:
        return None
    fresh = {
        "s": event["s"],
        "b": [0, 0],
        "ts": event["ts"],
        "has": [],  # the kinds of log entries in the slot
        "count": 0,  # the number of transactions in the slot
        "tx": [],
        "at": {},  # the state of the slot at each node
    }
    return _sorted_entry(draft, draft.writable_child(paxos, "slots"), "s", fresh, SLOTS_MAX)


def _writable_slot_at_node(draft: CopyOnWrite, entry: dict[str, Any], node: int) -> dict[str, Any]:
    """Find or create the writable state of a slot at ``node``.

    ``accepted``, ``chosen`` and ``applied`` are the times at which the slot reached these stages, or 0.
    """
    state_by_node = draft.writable_child(entry, "at")
    key = str(node)
    if key not in state_by_node:
        state_by_node[key] = {"b": [0, 0], "accepted": 0, "chosen": 0, "applied": 0}
    return draft.writable_child(state_by_node, key)  # type: ignore[no-any-return]


def on_slot_accepted(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``paxos.accepted``: record that a node accepted a slot, and in which ballot."""
    entry = _slot_entry(draft, event)
    if entry is None:
        return
    slot_at_node = _writable_slot_at_node(draft, entry, event["n"])
    ballot = list(event["b"])
    if slot_at_node["accepted"] == 0 or ballot > slot_at_node["b"]:
        slot_at_node["b"], slot_at_node["accepted"] = ballot, event["ts"]
    if "value" in event and ballot >= entry["b"] and not entry["has"]:
        entry["value"] = event["value"]
    entry["b"] = max(entry["b"], ballot)


def mark_slots_up_to(draft: CopyOnWrite, node: int, slot: int, field: str, ts: int) -> None:
    """Record that every slot up to ``slot`` has reached a stage at ``node``.

    ``field`` names the stage: "chosen" or "applied".
    """
    paxos = _cluster_state(draft, node)
    if paxos is None:
        return
    key = str(node)
    slots = paxos["slots"]
    for index in range(len(slots) - 1, -1, -1):
        entry = slots[index]
        if entry["s"] > slot:
            continue
        existing_state = entry["at"].get(key)
        if existing_state is not None and existing_state[field]:
            return  # all lower slots are marked already
        slots = draft.writable_child(paxos, "slots")
        slot_at_node = _writable_slot_at_node(draft, draft.writable_child(slots, index), node)
        slot_at_node[field] = ts
        slot_at_node["chosen"] = slot_at_node["chosen"] or ts  # an applied slot is also chosen


def on_slot_applied(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``paxos.applied``: record the slot's contents, and mark slots up to it as applied."""
    entry = _slot_entry(draft, event)
    if entry is not None and "has" in event:
        entry["has"], entry["count"] = list(event["has"]), event.get("count", 0)
        if "value" in event:
            entry["value"] = event["value"]
    mark_slots_up_to(draft, event["n"], event["s"], "applied", event["ts"])


def add_transaction_to_slot(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``tx.apply`` and ``tx.lock``: add the transaction to its slot."""
    entry = _slot_entry(draft, event) if "s" in event else None
    if entry is not None and event["tx"] not in entry["tx"] and len(entry["tx"]) < SLOT_TX_MAX:
        entry["tx"] = [*entry["tx"], event["tx"]]


# --- ballots ---------------------------------------------------------------------------------------


def _view_entry(draft: CopyOnWrite, event: TraceEvent) -> dict[str, Any] | None:
    """Find or create the entry of the event's ballot in the list of recent elections, for changing it."""
    paxos = _cluster_state(draft, event["n"])
    if paxos is None:
        return None
    ballot = list(event["b"])
    fresh = {
        "b": ballot,
        "n": ballot[1],  # the candidate
        "ts": event["ts"],
        "q": event.get("q", 0),  # the event's order number
        "why": "",  # why the candidate started the election
        "since_ms": 0,  # for how long it had not heard from the previous leader
        "silent": 0,  # that previous leader
        "promised": [],  # the nodes that have reported their promise
        "led": 0,  # the time at which the candidate became leader, or 0
        "w": 0,  # the slot up to which the log was chosen at that time
        "quorum": [],  # the nodes whose promises made it leader
        "again": [],  # the slots that it proposed again
    }
    return _sorted_entry(draft, draft.writable_child(paxos, "views"), "b", fresh, VIEWS_MAX)


def on_paxos_ballot(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``paxos.ballot``: a node has become a candidate, or has promised a candidate's ballot."""
    view = _view_entry(draft, event)
    if view is None:
        return
    if event["n"] == view["n"]:  # the event comes from the candidate
        view["ts"], view["why"] = event["ts"], event.get("why", "")
        view["since_ms"], view["silent"] = event.get("since_ms", 0), event.get("silent", 0)
        view["q"] = event.get("q", 0)
    if event["n"] not in view["promised"] and not event.get("adopted"):
        view["promised"] = [*view["promised"], event["n"]]


def on_paxos_leader(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``paxos.leader``: the candidate of a ballot has become leader."""
    candidate = event["b"][1]  # a ballot is (round, node)
    if event["leader"] != candidate:
        return
    view = _view_entry(draft, event)
    if view is None:
        return
    if event["n"] == candidate:
        view["led"], view["w"] = event["ts"], event["w"]
        view["quorum"], view["again"] = list(event.get("quorum", ())), list(event.get("again", ()))
    view["led"] = view["led"] or event["ts"]


# --- messages --------------------------------------------------------------------------------------


def on_message_event(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``msg.send``, ``msg.recv`` and ``msg.drop`` between the nodes of a cluster.

    Of this bank's messages, only those about slots and elections are stored. A trace can also come from a
    third-party program, whose messages are all stored.

    ``m`` is the message's type and ``mid`` its id. In the stored entry, ``sent`` and ``got`` are the times of
    sending and receipt, or 0 if not reported. ``lost`` is the reason why the message was dropped.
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
    messages = draft.writable_child(paxos, list_name)
    index = _index_of_message(messages, event["mid"])
    if index < 0:
        new_entry = {
            "mid": event["mid"], "m": event["m"], "n": event["n"], "to": event["to"], "s": event.get("s", 0),
            "b": list(event.get("b", (0, 0))), "sent": 0, "got": 0, "lost": "",
        }  # fmt: skip
        new_entry |= {field: event[field] for field in _OPTIONAL_MESSAGE_FIELDS if field in event}
        messages.append(new_entry)
        if len(messages) > MESSAGES_MAX:
            del messages[0]
    entry = draft.writable_child(messages, index)
    if event["k"] == "msg.recv":
        entry["got"] = event["ts"]
    else:
        entry["sent"] = event["ts"]
    if event["k"] == "msg.drop":
        entry["lost"] = event.get("why", "lost")


def _is_third_party(draft: CopyOnWrite, node: int) -> bool:
    """Whether a node belongs to a third-party program. Only such nodes have names in the topology."""
    node_state = draft.state["nodes"].get(str(node))
    return node_state is not None and "names" in draft.state["clusters"][str(node_state["cluster"])]


def _index_of_message(messages: list[dict[str, Any]], mid: str) -> int:
    """The index of the entry for message ``mid``; -1 if it is not among the recent messages."""
    if not mid:
        return -1
    oldest_searched = max(0, len(messages) - MESSAGES_BACK)
    for index in range(len(messages) - 1, oldest_searched - 1, -1):
        if messages[index]["mid"] == mid:
            return index
    return -1


# --- pace ------------------------------------------------------------------------------------------


def record_node_progress(draft: CopyOnWrite, node: dict[str, Any], ts: int) -> None:
    """Record the progress that a node has reported. Its ``watermark`` is its last chosen slot."""
    paxos = _cluster_state(draft, node["id"])
    if paxos is None:
        return
    mark_slots_up_to(draft, node["id"], node["applied"], "applied", ts)
    mark_slots_up_to(draft, node["id"], node["watermark"], "chosen", ts)
    period_start = ts - ts % PACE_US
    pace = draft.writable_child(paxos, "pace")
    if not pace or pace[-1]["ts"] < period_start:
        pace.append({"ts": period_start, "at": {}})
        if len(pace) > PACE_MAX:
            del pace[0]
    if pace[-1]["ts"] == period_start:
        progress_by_node = draft.writable_child(draft.writable_child(pace, len(pace) - 1), "at")
        progress_by_node[str(node["id"])] = [node["watermark"], node["applied"]]
