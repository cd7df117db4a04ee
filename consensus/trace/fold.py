"""Computes the state that a page shows by folding (reducing) trace events, as a pure function.

``static/js/feed/reducer.js`` is the same function for the browser, which folds live events. This version
computes keyframes (snapshots of the state inside a recording), the state after a seek, and the state that the
REST API returns.

The two versions must return the same JSON value, even when they start from a keyframe. For that reason, they
use no clock and no rounding, iterate in a defined order, and limit the length of every list. The fixtures in
tests/data/traces check that they agree.

A state is never modified. Handlers change a ``draft`` (:class:`~consensus.trace.copy_on_write.CopyOnWrite`),
which copies each part before its first change. :mod:`consensus.trace.events` explains the fields of events.
"""

from collections.abc import Callable, Iterable
from typing import Any, Final

from consensus.protocol.faults import REPORTED_STATES
from consensus.trace import fold_heat, fold_moves, fold_paxos, fold_tx
from consensus.trace.copy_on_write import CopyOnWrite, State
from consensus.trace.events import (
    COPIED_STATUS,
    FAULT_STATES,
    KINDS,
    RETURN_KINDS,
    SCHEMA_VERSION,
    TraceEvent,
)

FEED_MAX: Final = 100
"""Maximum length of the *feed*, the list of recent notable events that pages show."""
EXPERIMENTS_MAX: Final = 4
SERIES_MAX: Final = 180
SERIES_US: Final = 1_000_000
"""Width of a bucket in ``series``, the time series of transaction counts and latencies."""
SERIES_BACK: Final = 5
"""How many of the newest buckets of the throughput time series still take counts that arrive late."""

_NO_BALLOT: Final = [0, 0]
_COUNTER_NAMES: Final = ("committed", "aborted", "reads", "refused")


def empty() -> State:
    """The state that pages show, as it is before any header or event has been read."""
    return {
        "v": SCHEMA_VERSION,
        "run": "",
        "src": "",
        "q": 0,  # the highest order number of any event so far
        "ts": 0,
        "inc": 0,  # the incarnation, which increases when the bank is reset
        "clusters": {},
        "nodes": {},
        "links": {},  # the message counts of each link
        "cuts": {},  # the faulty links
        "series": [],
        "tx": [],
        "feed": [],
        "checks": {},
        "experiments": [],
        "ambient": None,  # the status of the site's background transfers
        "lost": 0,  # the number of lost events
        "paxos": {},
        "epoch": 0,
        "plans": [],  # the migration plans
        "moves": [],  # the batches of migrating accounts
        "owners": {},  # the cluster and epoch (number of moves) of each moved account
        "heat": [],  # the heat map of accesses to accounts
        "hg": {},  # the hypergraph partitioner's progress
    }


def begin(header: dict[str, Any]) -> State:
    """The state at the start of a recording: its clusters and nodes, without their status."""
    state = empty()
    state["run"], state["src"], state["ts"] = header["run"], header["src"], header["t0"]
    for cluster in header["topology"]["clusters"]:
        _add_cluster(state, cluster)
    return state


def _add_cluster(state: State, cluster: dict[str, Any]) -> None:
    id = cluster["id"]
    state["clusters"] = {**state["clusters"], str(id): _new_cluster(cluster)}
    state["paxos"] = {**state["paxos"], str(id): fold_paxos.empty_cluster_state()}
    state["nodes"] = state["nodes"] | {str(node): _new_node(node, id) for node in cluster["nodes"]}


def fold(state: State, event: TraceEvent) -> State:
    """The state after ``event``. It does not modify ``state``."""
    return fold_all(state, (event,))


def fold_all(state: State, events: Iterable[TraceEvent]) -> State:
    # A state without "heat" comes from a keyframe of an earlier release, so add the fields that it lacks.
    draft = CopyOnWrite(state if "heat" in state else {**empty(), **state})
    for event in events:
        _apply_event(draft, event)
    return draft.state


def _new_cluster(description: dict[str, Any]) -> dict[str, Any]:
    cluster = {
        "id": description["id"],
        "nodes": list(description["nodes"]),
        "first": description["first"],  # the cluster's initial range of accounts
        "last": description["last"],
        "leader": 0,
        "ballot": list(_NO_BALLOT),
        "watermark": 0,  # the slot up to which the log is chosen
        "elections": 0,
        "election": None,  # the election in progress
    }
    return cluster | {key: description[key] for key in ("names", "inherited") if key in description}


def _new_node(node: int, cluster: int) -> dict[str, Any]:
    return {
        "id": node,
        "cluster": cluster,
        "up": "unknown",  # the node's state, such as "up", "failed", "paused" or "down"
        "role": "",
        "ballot": list(_NO_BALLOT),
        "leader": 0,
        "watermark": 0,
        "applied": 0,
        "proposed": 0,
        "checkpoint": 0,
        "lag": 0,
        "queue": 0,
        "in_flight": 0,
        "ts": 0,
        "timers": {},
    }


def _apply_event(draft: CopyOnWrite, event: TraceEvent) -> None:
    state = draft.state
    state["q"] = max(state["q"], event.get("q", 0))
    state["ts"] = max(state["ts"], event["ts"])
    incarnation = event.get("inc", 0)
    if incarnation > 0:
        if incarnation < state["inc"]:
            return  # the event is from before the latest reset
        if incarnation > state["inc"]:
            _start_incarnation(draft, incarnation)
    handler = _HANDLERS.get(event["k"])
    if handler is not None:
        handler(draft, event)


def _start_incarnation(draft: CopyOnWrite, incarnation: int) -> None:
    """Start a new incarnation: the bank was reset, so discard the state from before the reset."""
    state = draft.state
    if state["inc"] > 0:
        state["clusters"] = {key: _new_cluster(value) for key, value in state["clusters"].items()}
        state["nodes"] = {
            key: {**_new_node(value["id"], value["cluster"]), "up": value["up"]}
            for key, value in state["nodes"].items()
        }
        state["tx"], state["moves"], state["owners"], state["epoch"] = [], [], {}, 0
        state["heat"] = []
        state.pop("births", None)
        state["paxos"] = {key: fold_paxos.empty_cluster_state() for key in state["clusters"]}
    state["inc"] = incarnation


def _add_to_feed(draft: CopyOnWrite, event: TraceEvent) -> None:
    draft.push("feed", event, FEED_MAX)


# --- handlers, one per kind; other kinds change only q and ts -----------------------------------


def _on_cluster_add(draft: CopyOnWrite, event: TraceEvent) -> None:
    _add_cluster(draft.state, event)
    _add_to_feed(draft, event)


def _on_cluster_remove(draft: CopyOnWrite, event: TraceEvent) -> None:
    cluster = draft.part("clusters").pop(str(event["id"]), None)
    draft.part("paxos").pop(str(event["id"]), None)
    for node in cluster["nodes"] if cluster else ():
        draft.part("nodes").pop(str(node), None)
    if cluster and (heir := draft.entry("clusters", str(event.get("heir")))):
        own = {key: cluster[key] for key in ("id", "first", "last")}
        heir["inherited"] = [*heir.get("inherited", ()), *cluster.get("inherited", ()), own]
    _add_to_feed(draft, event)


def _on_ballot(draft: CopyOnWrite, event: TraceEvent) -> None:
    fold_paxos.on_paxos_ballot(draft, event)
    node = draft.entry("nodes", str(event["n"]))
    if node is None:
        return
    ballot = list(event["b"])
    node["ballot"] = max(ballot, node["ballot"])
    cluster = draft.entry("clusters", str(node["cluster"]))
    is_own_ballot = ballot[1] == event["n"]  # a ballot is [round, node]
    if cluster is None or not is_own_ballot or ballot < cluster["ballot"]:
        return
    if ballot > cluster["ballot"]:
        cluster["election"] = {"n": event["n"], "b": ballot, "ts": event["ts"]}
    # If the ballots are equal, a follower has already reported that this candidate won. The election is over
    # then, but the feed still shows the candidacy.
    _add_to_feed(draft, event)


def _on_leader(draft: CopyOnWrite, event: TraceEvent) -> None:
    fold_paxos.on_paxos_leader(draft, event)
    node = draft.entry("nodes", str(event["n"]))
    if node is None:
        return
    ballot = list(event["b"])
    node["leader"] = event["leader"]
    if ballot >= node["ballot"]:
        node["ballot"] = ballot
        node["role"] = "leader" if event["leader"] == event["n"] else "follower"
    if _set_leader(draft, node["cluster"], event["leader"], ballot):
        _add_to_feed(draft, event)
    elif event["n"] == event["leader"]:
        _prefer_report_from_leader(draft, event)


def _prefer_report_from_leader(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Put a new leader's own report of its election into the page's list of recent events.

    If a follower's report of the same election is there, it is replaced, because the leader's has more
    detail.
    """
    feed = draft.part("feed")
    for index in range(len(feed) - 1, -1, -1):
        entry = feed[index]
        if entry["k"] == "paxos.leader" and entry["b"] == event["b"] and entry.get("inc") == event.get("inc"):
            feed[index] = {**event, "q": entry.get("q", 0)}
            return
    node = draft.state["nodes"][str(event["n"])]
    cluster = draft.state["clusters"].get(str(node["cluster"]))
    if cluster is not None and cluster["ballot"] == list(event["b"]):
        _add_to_feed(draft, event)


def _set_leader(draft: CopyOnWrite, cluster_id: int, leader: int, ballot: list[int]) -> bool:
    """Set the leader of a cluster, unless a higher ballot is known. Returns whether the leader is new."""
    cluster = draft.entry("clusters", str(cluster_id))
    if cluster is None or leader == 0 or ballot <= cluster["ballot"]:
        return False
    if cluster["ballot"] != _NO_BALLOT:
        cluster["elections"] += 1
    cluster["leader"] = leader
    cluster["ballot"] = ballot
    if cluster["election"] is not None and cluster["election"]["b"] <= ballot:
        cluster["election"] = None
    return True


def _on_applied(draft: CopyOnWrite, event: TraceEvent) -> None:
    node = draft.entry("nodes", str(event["n"]))
    if node is not None and event["s"] > node["applied"]:
        node["applied"] = event["s"]
    fold_paxos.on_slot_applied(draft, event)


def _on_chosen(draft: CopyOnWrite, event: TraceEvent) -> None:
    node = draft.entry("nodes", str(event["n"]))
    if node is not None and event["s"] > node["watermark"]:
        node["watermark"] = event["s"]
        _raise_watermark(draft, node["cluster"], event["s"])
    fold_paxos.mark_slots_up_to(draft, event["n"], event["s"], "chosen", event["ts"])


def _raise_watermark(draft: CopyOnWrite, cluster_id: int, slot: int) -> None:
    cluster = draft.state["clusters"].get(str(cluster_id))
    if cluster is not None and slot > cluster["watermark"]:
        draft.writable_child(draft.part("clusters"), str(cluster_id))["watermark"] = slot


_NODE_STATE_AFTER: Final = FAULT_STATES | dict.fromkeys(RETURN_KINDS, "up")
_EXITED_STATES: Final = ("down", "killed")


def _on_node_state(draft: CopyOnWrite, event: TraceEvent) -> None:
    node = draft.entry("nodes", str(event["n"]))
    if node is None:
        return
    new_state = _NODE_STATE_AFTER[event["k"]]
    has_changed = node["up"] != new_state
    node["up"] = new_state
    if new_state in _EXITED_STATES:
        node["role"], node["queue"], node["in_flight"] = "", 0, 0
    if has_changed:
        _add_to_feed(draft, event)


def _on_agg(draft: CopyOnWrite, event: TraceEvent) -> None:
    """Handle ``agg``: record the counts of messages, transactions and accesses, and the nodes' statuses.

    One such event sums up a short period of time.
    """
    for link, counts in event.get("links", {}).items():
        draft.part("links")[link] = {"m": counts, "window": event["window"], "ts": event["ts"]}
    for key, status in event.get("nodes", {}).items():
        _update_status(draft, key, status, event["ts"])
    if event.get("tx") or event.get("hist"):
        _add_to_series(draft, event)
    if event.get("heat"):
        fold_heat.add_accesses(draft, event)


def _update_status(draft: CopyOnWrite, node_key: str, status: dict[str, Any], ts: int) -> None:
    node = draft.entry("nodes", node_key)
    if node is None:
        return
    for name in COPIED_STATUS:
        if status.get(name) is not None:
            node[name] = list(status[name]) if name == "ballot" else status[name]
    # A late status must not mark a stopped process as up; only node.up does that.
    if "state" in status and node["up"] in ("unknown", *REPORTED_STATES):
        node["up"] = status["state"]
    if "role" in status:
        node["role"] = status["role"] if node["up"] not in _EXITED_STATES else ""
    node["ts"] = ts
    fold_paxos.record_node_progress(draft, node, ts)
    _raise_watermark(draft, node["cluster"], node["watermark"])
    if node["role"] == "leader" and node["up"] == "up":
        _set_leader(draft, node["cluster"], node["id"], node["ballot"])


def _add_to_series(draft: CopyOnWrite, event: TraceEvent) -> None:
    bucket_start = event["ts"] - event["ts"] % SERIES_US
    empty_bucket = {"ts": bucket_start, "committed": 0, "aborted": 0, "reads": 0, "refused": 0, "hist": {}}
    bucket = draft.row("series", empty_bucket, SERIES_MAX, SERIES_BACK)
    if bucket is None:
        return
    counts = event.get("tx", {})
    for name in _COUNTER_NAMES:
        bucket[name] += counts.get(name, 0)
    histogram = dict(bucket["hist"])
    for key, count in event.get("hist", {}).items():
        histogram[key] = histogram.get(key, 0) + count
    bucket["hist"] = histogram


def _on_link_cut(draft: CopyOnWrite, event: TraceEvent) -> None:
    key = f"{event['a']}>{event['b']}"
    cut = {"a": event["a"], "b": event["b"], "delay": event.get("delay", 0), "loss": event.get("loss", 0)}
    if "what" in event:
        cut["what"] = event["what"]
    if draft.state["cuts"].get(key) == cut:
        return
    draft.part("cuts")[key] = cut
    _add_to_feed(draft, event)


def _on_link_heal(draft: CopyOnWrite, event: TraceEvent) -> None:
    key = f"{event['a']}>{event['b']}"
    if key in draft.state["cuts"]:
        del draft.part("cuts")[key]
        _add_to_feed(draft, event)


def _on_check(draft: CopyOnWrite, event: TraceEvent) -> None:
    previous_result = draft.state["checks"].get(event["name"])
    draft.part("checks")[event["name"]] = {
        "ok": event["ok"],
        "detail": event.get("detail", ""),
        "ts": event["ts"],
    }
    if previous_result is None or previous_result["ok"] != event["ok"]:
        _add_to_feed(draft, event)


def _on_migration(draft: CopyOnWrite, event: TraceEvent) -> None:
    fold_moves.on_migration(draft, event)
    if KINDS[event["k"]].notable and fold_moves.is_about_whole_plan(event):
        _add_to_feed(draft, event)


def _on_gap(draft: CopyOnWrite, event: TraceEvent) -> None:
    draft.state["lost"] += max(0, event["to"] - event["from"] + 1)
    _add_to_feed(draft, event)


def _on_experiment(draft: CopyOnWrite, event: TraceEvent) -> None:
    # A state from an earlier release lacks the field.
    previous_experiments = draft.state.get("experiments", [])
    running_experiments = [
        experiment for experiment in previous_experiments if experiment["path"] != event["path"]
    ]
    if event["phase"] == "begin":
        new_experiment = {name: event[name] for name in ("what", "title", "path", "ts")}
        running_experiments = [*running_experiments, new_experiment][-EXPERIMENTS_MAX:]
    draft.state["experiments"] = running_experiments
    _add_to_feed(draft, event)


def _on_ambient(draft: CopyOnWrite, event: TraceEvent) -> None:
    draft.state["ambient"] = {"mode": event["mode"], "rate": event["rate"], "why": event.get("why", "")}


_HANDLERS: Final[dict[str, Callable[[CopyOnWrite, TraceEvent], None]]] = {
    "paxos.ballot": _on_ballot,
    "paxos.leader": _on_leader,
    "paxos.accepted": fold_paxos.on_slot_accepted,
    "paxos.chosen": _on_chosen,
    "paxos.applied": _on_applied,
    **dict.fromkeys(_NODE_STATE_AFTER, _on_node_state),
    "link.cut": _on_link_cut,
    "link.heal": _on_link_heal,
    "msg.send": fold_paxos.on_message_event,
    "msg.recv": fold_paxos.on_message_event,
    "msg.drop": fold_paxos.on_message_event,
    "timer.set": fold_moves.on_timer_event,
    "timer.fire": fold_moves.on_timer_event,
    "timer.cancel": fold_moves.on_timer_event,
    "map.epoch": fold_moves.on_map_epoch,
    "map.moved": fold_moves.on_map_moved,
    "map.opened": fold_moves.on_map_opened,
    **dict.fromkeys(fold_moves.PLAN_STATE_AFTER, _on_migration),
    **dict.fromkeys(("hg.snapshot", "hg.level", "hg.moves", "hg.quality"), fold_moves.on_partitioner),
    "tx.submit": fold_tx.submit,
    "tx.lock": fold_paxos.add_transaction_to_slot,
    "convoy.lock": fold_paxos.add_transaction_to_slot,
    "tx.apply": fold_tx.apply,
    "tx.reply": fold_tx.reply,
    "agg": _on_agg,
    "check": _on_check,
    "experiment": _on_experiment,
    "ambient": _on_ambient,
    "ctl": _add_to_feed,
    "cluster.add": _on_cluster_add,
    "cluster.remove": _on_cluster_remove,
    "mark": _add_to_feed,
    "gap": _on_gap,
}
