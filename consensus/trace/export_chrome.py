"""Exports a recording as Chrome trace JSON (the Trace Event Format), for Perfetto and chrome://tracing.

The viewer draws processes, threads and *slices* (time spans). The recording maps to them as follows:

* Each cluster becomes a process, and so does the Django site.
* Each node has several threads, which are called *lanes* here.
* A node's first lane has a slice for each of its terms as leader.
* The next lanes hold the *activities*, which can overlap: slots (from accepted to applied), locks,
  transactions (from arrival to reply) and downtimes.
* The last lane holds the messages, as short slices connected by arrows.
* Aggregated counts become counters.

Times are in microseconds since the start of the recording. :mod:`consensus.trace.events` explains the fields
of events.
"""

import json
import zlib
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

from consensus.trace.copy_on_write import State
from consensus.trace.events import FAULT_STATES, RETURN_KINDS, TraceEvent, node_names
from consensus.trace.narrate import narrate
from consensus.trace.transactions import clusters_of

LANES: Final = 40
"""Maximum number of activity lanes per node. If all are busy, further activities overlap in the last one."""
_MESSAGE_LANE: Final = LANES + 1
_THREAD_IDS_PER_NODE: Final = LANES + 10
MESSAGE_US: Final = 1
"""The duration of the slice that stands for sending or receiving a message."""
_INSTANT_KINDS: Final = frozenset(
    (
        *("paxos.ballot", "paxos.leader", *RETURN_KINDS, *FAULT_STATES, "link.cut", "link.heal"),
        *("map.epoch", "bench.phase", "experiment", "check", "ctl", "mark", "gap"),
    )
)
"""The kinds of events that are drawn as a marker at one point in time."""
type Row = dict[str, Any]
"""One entry of ``traceEvents`` in the exported file."""


def export(header: dict[str, Any], state: State, events: Iterable[TraceEvent]) -> Iterator[str]:
    writer = _Writer(header, state)
    yield '{"displayTimeUnit":"ms","otherData":' + _encode_json(writer.metadata) + ',"traceEvents":[\n'
    separator = ""
    for row in writer.rows(events):
        yield separator + _encode_json(row)
        separator = ",\n"
    yield "\n]}\n"


_encode_json: Final = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False).encode


def _assign_lane(busy_until_by_lane: list[int], start_ts: int, end_ts: int) -> int:
    for lane, busy_until in enumerate(busy_until_by_lane):
        if busy_until <= start_ts:
            busy_until_by_lane[lane] = end_ts
            return lane
    if len(busy_until_by_lane) < LANES:
        busy_until_by_lane.append(end_ts)
    return len(busy_until_by_lane) - 1


class _Writer:
    def __init__(self, header: dict[str, Any], state: State) -> None:
        self.metadata = {name: header[name] for name in ("run", "src", "sha", "seed")}
        self._recording_start_ts = int(header["t0"])
        self._topology = header["topology"]
        self._cluster_of = clusters_of(header)
        self._node_names = node_names(header)
        self._latest_ts = max(self._recording_start_ts, int(state["ts"]))
        self._lanes: dict[int, list[int]] = {}
        self._named_threads: set[tuple[int, int]] = set()
        self._leader_terms: dict[int, tuple[int, list[int], int]] = {
            int(key): (cluster["leader"], cluster["ballot"], self._latest_ts)
            for key, cluster in state["clusters"].items()
            if cluster["leader"]
        }
        """The current term of each cluster: its leader, its ballot and its start time."""
        self._downtimes: dict[int, tuple[str, int]] = {
            int(key): (node["up"], self._latest_ts)  # "up" is not a flag but a state, such as "killed"
            for key, node in state["nodes"].items()
            if node["up"] not in ("up", "unknown")
        }
        """For each node that is not up, a label and the start time."""
        # The first event of each unfinished activity.
        self._accept_events: dict[tuple[int, int], TraceEvent] = {}  # by (node, slot)
        self._submit_events: dict[str, TraceEvent] = {}  # by transaction
        self._lock_events: dict[tuple[int, str], TraceEvent] = {}  # by (node, transaction)
        self._handlers: dict[str, Callable[[TraceEvent], Iterator[Row] | None]] = {
            "agg": self._on_counts,
            "msg.send": self._on_message,
            "msg.recv": self._on_message,
            "paxos.leader": self._on_leader,
            "paxos.accepted": self._on_accepted,
            "paxos.applied": self._on_applied,
            "tx.submit": self._on_submit_or_lock,
            "tx.lock": self._on_submit_or_lock,
            "convoy.lock": self._on_submit_or_lock,
            "tx.apply": self._on_tx_apply,
            "convoy.apply": self._on_tx_apply,
            "tx.reply": self._on_reply,
            **dict.fromkeys((*RETURN_KINDS, *FAULT_STATES), self._on_node_state),
        }

    def rows(self, events: Iterable[TraceEvent]) -> Iterator[Row]:
        site_as_cluster: dict[str, Any] = {"id": 0, "nodes": [0]}
        for cluster in [site_as_cluster, *self._topology["clusters"]]:
            name = f"Cluster {cluster['id']}" if cluster["id"] else "Site"
            yield self._metadata_row(cluster["id"], 0, "process_name", name=name)
            yield self._metadata_row(cluster["id"], 0, "process_sort_index", sort_index=cluster["id"])
            for node in cluster["nodes"]:
                yield from self._declare_thread(node, 0, self._node_name(node))
        for event in events:
            self._latest_ts = max(self._latest_ts, event["ts"])
            handler = self._handlers.get(event["k"])
            if handler is not None:
                yield from handler(event) or ()
            if event["k"] in _INSTANT_KINDS:
                sentence = narrate(event) or event["k"]
                # s="t" limits the marker's scope to its thread.
                yield self._row("i", event.get("n", 0), 0, event["ts"], sentence, s="t", cat=event["k"])
        for cluster_id in list(self._leader_terms):
            yield from self._end_leader_term(cluster_id, self._latest_ts)
        for node in list(self._downtimes):
            yield from self._end_downtime(node, self._latest_ts)

    # --- rows ----------------------------------------------------------------------

    def _node_name(self, node: int) -> str:
        return self._node_names.get(node) or (f"n{node}" if node else "site")

    def _row(self, phase: str, node: int, lane: int, ts: int, name: str, **extra_fields: Any) -> Row:
        """Build a row of the type ``phase``.

        The types are "X" for a slice, "i" for an instant marker, "C" for a counter, "s" for the start of an
        arrow, and "f" for its end.
        """
        location = {"pid": self._cluster_of.get(node, 0), "tid": _thread_id(node, lane)}
        return {"ph": phase, "ts": ts - self._recording_start_ts, **location, "name": name, **extra_fields}

    @staticmethod
    def _metadata_row(pid: int, tid: int, metadata_kind: str, **args: Any) -> Row:
        return {"ph": "M", "pid": pid, "tid": tid, "name": metadata_kind, "args": args}

    def _declare_thread(self, node: int, lane: int, name: str) -> Iterator[Row]:
        pid, tid = self._cluster_of.get(node, 0), _thread_id(node, lane)
        if (pid, tid) not in self._named_threads:
            self._named_threads.add((pid, tid))
            yield self._metadata_row(pid, tid, "thread_name", name=name)
            yield self._metadata_row(pid, tid, "thread_sort_index", sort_index=tid)

    def _slice(self, node: int, start_ts: int, end_ts: int, name: str, **extra_fields: Any) -> Iterator[Row]:
        lane = 1 + _assign_lane(self._lanes.setdefault(node, []), start_ts, end_ts)
        yield from self._declare_thread(node, lane, f"{self._node_name(node)} work")
        yield self._row("X", node, lane, start_ts, name, dur=max(1, end_ts - start_ts), **extra_fields)

    # --- handlers ------------------------------------------------------------------

    def _on_leader(self, event: TraceEvent) -> Iterator[Row]:
        if event["leader"] != event["n"]:
            return
        cluster = self._cluster_of.get(event["n"], 0)
        yield from self._end_leader_term(cluster, event["ts"])
        self._leader_terms[cluster] = (event["leader"], list(event["b"]), event["ts"])

    def _end_leader_term(self, cluster: int, end_ts: int) -> Iterator[Row]:
        if cluster not in self._leader_terms:
            return
        node, ballot, start_ts = self._leader_terms.pop(cluster)
        name = f"leads, ballot ({ballot[0]},{ballot[1]})"
        yield self._row("X", node, 0, start_ts, name, dur=max(1, end_ts - start_ts), cat="leader")

    def _on_node_state(self, event: TraceEvent) -> Iterator[Row]:
        node = event["n"]
        yield from self._end_downtime(node, event["ts"])
        if event["k"] in FAULT_STATES:
            self._downtimes[node] = (FAULT_STATES[event["k"]], event["ts"])

    def _end_downtime(self, node: int, end_ts: int) -> Iterator[Row]:
        if node not in self._downtimes:
            return
        label, start_ts = self._downtimes.pop(node)
        yield from self._slice(node, start_ts, end_ts, label, cat="fault")

    def _on_accepted(self, event: TraceEvent) -> None:
        self._accept_events[event["n"], event["s"]] = event

    def _on_applied(self, event: TraceEvent) -> Iterator[Row]:
        accept_event = self._accept_events.pop((event["n"], event["s"]), None)
        if accept_event is None:
            return
        args = {
            "ballot": accept_event["b"],
            "holds": event.get("has", []),
            "transactions": event.get("count"),
        }
        name = f"slot {event['s']}"
        yield from self._slice(event["n"], accept_event["ts"], event["ts"], name, cat="slot", args=args)

    def _on_submit_or_lock(self, event: TraceEvent) -> None:
        if event["k"] == "tx.submit":
            self._submit_events.setdefault(event["tx"], event)
        elif "convoy" not in event:  # a convoy's slice stands for its members
            self._lock_events.setdefault((event["n"], event["tx"]), event)

    def _on_tx_apply(self, event: TraceEvent) -> Iterator[Row]:
        lock_event = self._lock_events.pop((event["n"], event["tx"]), None)
        if lock_event is None or lock_event.get("accounts") == []:  # a zero transfer locks nothing
            return
        name = f"locks {', '.join(map(str, lock_event.get('accounts', ())))}".strip()
        args = {"tx": event["tx"], "outcome": event["outcome"]}
        yield from self._slice(event["n"], lock_event["ts"], event["ts"], name, cat="lock", args=args)

    def _on_reply(self, event: TraceEvent) -> Iterator[Row]:
        submit_event = self._submit_events.pop(event["tx"], None)
        if submit_event is None:
            return
        name = (
            f"{submit_event['amt']} from {submit_event['from']} to {submit_event['to']}: {event['outcome']}"
        )
        args = {key: event[key] for key in ("tx", "outcome", "why", "s", "b", "ms") if key in event}
        yield from self._slice(
            submit_event.get("n", 0), submit_event["ts"], event["ts"], name, cat="tx", args=args
        )

    def _on_message(self, event: TraceEvent) -> Iterator[Row]:
        is_send = event["k"] == "msg.send"
        node, peer = (event["n"], event["to"]) if is_send else (event["to"], event["n"])
        name = f"{event['m']} {'to' if is_send else 'from'} {self._node_name(peer)}"
        args = {key: event[key] for key in ("s", "b", "tx", "bytes") if key in event}
        lane = _MESSAGE_LANE
        yield from self._declare_thread(node, lane, f"{self._node_name(node)} messages")
        yield self._row("X", node, lane, event["ts"], name, dur=MESSAGE_US, cat="msg", args=args)
        arrow = {"id": zlib.crc32(f"{event['mid']} {event.get('tx', '')}".encode()), "cat": "msg"}
        arrow_binding = {} if is_send else {"bp": "e"}  # the arrow ends at the enclosing slice
        arrow_phase = "s" if is_send else "f"
        yield self._row(arrow_phase, node, lane, event["ts"], event["m"], **arrow, **arrow_binding)

    def _on_counts(self, event: TraceEvent) -> Iterator[Row]:
        node = event.get("n", 0)
        if event.get("tx"):
            args = {name: event["tx"].get(name, 0) for name in ("committed", "aborted", "reads")}
            yield self._row("C", node, 0, event["ts"], f"n{node} answered in {event['window']} ms", args=args)
        for node_key, status in event.get("nodes", {}).items():
            args = {name: status[name] for name in ("queue", "lag") if name in status}
            if args:
                yield self._row("C", int(node_key), 0, event["ts"], f"n{node_key} waiting", args=args)


def _thread_id(node: int, lane: int) -> int:
    return node * _THREAD_IDS_PER_NODE + lane
