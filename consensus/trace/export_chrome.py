"""Exports to Chrome trace JSON (the Trace Event Format), for Perfetto and chrome://tracing.

The viewer draws processes, threads and *slices* (time spans). Each cluster becomes a process, and so does the
site. Each node becomes a thread, with a slice for each of its terms as leader. A node has extra threads,
called *lanes* here, for activities that can overlap: slots (from accepted to applied), locks, transactions
(from arrival to reply) and downtimes. Messages are short slices connected by arrows. Aggregated counts become
counters. Times are in microseconds since the start of the recording.
"""

from __future__ import annotations

import json
import zlib
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

from consensus.trace.copy_on_write import State
from consensus.trace.events import TraceEvent, node_names
from consensus.trace.narrate import narrate

LANES: Final = 40
"""Maximum number of threads per node for overlapping activities; the last one takes the overflow."""
MESSAGE_US: Final = 1
"""The duration of the slice that stands for sending or receiving a message."""
_DOWN_LABELS: Final = {"node.down": "down", "node.fail": "failed", "node.pause": "paused"}
_INSTANT_KINDS: Final = frozenset(
    (
        *("paxos.ballot", "paxos.leader", "node.up", "node.recover", *_DOWN_LABELS, "link.cut", "link.heal"),
        *("map.epoch", "bench.phase", "experiment", "check", "ctl", "mark", "gap"),
    )
)
"""The kinds of events that are drawn as a marker at one point in time."""
Row = dict[str, Any]
"""One entry of ``traceEvents`` in the exported file."""


def export(header: dict[str, Any], state: State, events: Iterable[TraceEvent]) -> Iterator[str]:
    """The JSON document, with one event per line."""
    writer = _Writer(header, state)
    yield '{"displayTimeUnit":"ms","otherData":' + _json(writer.metadata) + ',"traceEvents":[\n'
    separator = ""
    for row in writer.rows(events):
        yield separator + _json(row)
        separator = ",\n"
    yield "\n]}\n"


_json: Final = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False).encode


class _Lanes:
    """Assigns overlapping activities of one node to the first free thread."""

    def __init__(self) -> None:
        self._ends: list[int] = []

    def assign(self, start: int, end: int) -> int:
        for lane, busy_until in enumerate(self._ends):
            if busy_until <= start:
                self._ends[lane] = end
                return lane
        if len(self._ends) < LANES:
            self._ends.append(end)
        return len(self._ends) - 1


class _Writer:
    """Converts events to rows, and keeps the activities that have not ended."""

    def __init__(self, header: dict[str, Any], state: State) -> None:
        self.metadata = {name: header[name] for name in ("run", "src", "sha", "seed")}
        self._start_us = int(header["t0"])
        self._topology = header["topology"]
        self._cluster_of = {node: c["id"] for c in self._topology["clusters"] for node in c["nodes"]}
        self._node_names = node_names(header)
        self._now = max(self._start_us, int(state["ts"]))
        self._lanes: dict[int, _Lanes] = {}
        self._named_threads: set[tuple[int, int]] = set()
        self._leader_terms: dict[int, tuple[int, list[int], int]] = {
            int(key): (cluster["leader"], cluster["ballot"], self._now)
            for key, cluster in state["clusters"].items()
            if cluster["leader"]
        }
        """The current term of each cluster: its leader, its ballot and its start time."""
        self._downtimes: dict[int, tuple[str, int]] = {
            int(key): (node["up"], self._now)  # "up" holds a state, such as "killed"
            for key, node in state["nodes"].items()
            if node["up"] not in ("up", "unknown")
        }
        """For each node that is not up, a label and the start time."""
        self._accepted_slots: dict[tuple[int, int], TraceEvent] = {}
        self._submitted: dict[str, TraceEvent] = {}
        self._locked: dict[tuple[int, str], TraceEvent] = {}
        self._handlers: dict[str, Callable[[TraceEvent], Iterator[Row]]] = {
            "agg": self._on_counts,
            "msg.send": self._on_message,
            "msg.recv": self._on_message,
            "paxos.leader": self._on_leader,
            "paxos.accepted": self._on_accepted,
            "paxos.applied": self._on_applied,
            "tx.submit": self._on_submit_or_lock,
            "tx.lock": self._on_submit_or_lock,
            "tx.apply": self._on_tx_apply,
            "tx.reply": self._on_reply,
            **dict.fromkeys(("node.up", "node.recover", *_DOWN_LABELS), self._on_node_state),
        }

    def rows(self, events: Iterable[TraceEvent]) -> Iterator[Row]:
        for cluster in [{"id": 0, "nodes": [0]}, *self._topology["clusters"]]:
            name = f"Cluster {cluster['id']}" if cluster["id"] else "Site"
            yield self._meta(cluster["id"], 0, "process_name", name=name)
            yield self._meta(cluster["id"], 0, "process_sort_index", sort_index=cluster["id"])
            for node in cluster["nodes"]:
                yield from self._declare_thread(node, 0, self._node_name(node))
        for event in events:
            self._now = max(self._now, event["ts"])
            handler = self._handlers.get(event["k"])
            if handler is not None:
                yield from handler(event)
            if event["k"] in _INSTANT_KINDS:
                sentence = narrate(event) or event["k"]
                yield self._row("i", event.get("n", 0), 0, event["ts"], sentence, s="t", cat=event["k"])
        for cluster_id in list(self._leader_terms):
            yield from self._end_leader_term(cluster_id, self._now)
        for node in list(self._downtimes):
            yield from self._end_downtime(node, self._now)

    # --- rows ----------------------------------------------------------------------

    def _node_name(self, node: int) -> str:
        return self._node_names.get(node) or (f"n{node}" if node else "site")

    def _row(self, phase: str, node: int, lane: int, ts: int, name: str, **more: Any) -> Row:
        """``phase`` is the row's type: X slice, i instant, C counter, s and f an arrow's start and end."""
        place = {"pid": self._cluster_of.get(node, 0), "tid": _thread_id(node, lane)}
        return {"ph": phase, "ts": ts - self._start_us, **place, "name": name, **more}

    @staticmethod
    def _meta(pid: int, tid: int, what: str, **args: Any) -> Row:
        return {"ph": "M", "pid": pid, "tid": tid, "name": what, "args": args}

    def _declare_thread(self, node: int, lane: int, name: str) -> Iterator[Row]:
        pid, tid = self._cluster_of.get(node, 0), _thread_id(node, lane)
        if (pid, tid) not in self._named_threads:
            self._named_threads.add((pid, tid))
            yield self._meta(pid, tid, "thread_name", name=name)
            yield self._meta(pid, tid, "thread_sort_index", sort_index=tid)

    def _slice(self, node: int, start: int, end: int, name: str, **more: Any) -> Iterator[Row]:
        """A slice for an activity that may overlap with others of the same node."""
        lane = 1 + self._lanes.setdefault(node, _Lanes()).assign(start, end)
        yield from self._declare_thread(node, lane, f"{self._node_name(node)} work")
        yield self._row("X", node, lane, start, name, dur=max(1, end - start), **more)

    # --- handlers ------------------------------------------------------------------

    def _on_leader(self, event: TraceEvent) -> Iterator[Row]:
        if event["leader"] != event["n"]:
            return
        cluster = self._cluster_of.get(event["n"], 0)
        yield from self._end_leader_term(cluster, event["ts"])
        self._leader_terms[cluster] = (event["leader"], list(event["b"]), event["ts"])

    def _end_leader_term(self, cluster: int, until: int) -> Iterator[Row]:
        """A slice for the term of the previous leader."""
        if cluster not in self._leader_terms:
            return
        node, ballot, since = self._leader_terms.pop(cluster)
        name = f"leads, ballot ({ballot[0]},{ballot[1]})"
        yield self._row("X", node, 0, since, name, dur=max(1, until - since), cat="leader")

    def _on_node_state(self, event: TraceEvent) -> Iterator[Row]:
        node = event["n"]
        yield from self._end_downtime(node, event["ts"])
        if event["k"] in _DOWN_LABELS:
            self._downtimes[node] = (_DOWN_LABELS[event["k"]], event["ts"])

    def _end_downtime(self, node: int, until: int) -> Iterator[Row]:
        if node not in self._downtimes:
            return
        label, since = self._downtimes.pop(node)
        yield from self._slice(node, since, until, label, cat="fault")

    def _on_accepted(self, event: TraceEvent) -> Iterator[Row]:
        self._accepted_slots[event["n"], event["s"]] = event
        yield from ()  # no rows, but every handler is a generator

    def _on_applied(self, event: TraceEvent) -> Iterator[Row]:
        begun = self._accepted_slots.pop((event["n"], event["s"]), None)
        if begun is None:
            return
        args = {"ballot": begun["b"], "holds": event.get("has", []), "transactions": event.get("count")}
        name = f"slot {event['s']}"
        yield from self._slice(event["n"], begun["ts"], event["ts"], name, cat="slot", args=args)

    def _on_submit_or_lock(self, event: TraceEvent) -> Iterator[Row]:
        if event["k"] == "tx.submit":
            self._submitted.setdefault(event["tx"], event)
        else:
            self._locked.setdefault((event["n"], event["tx"]), event)
        yield from ()  # no rows, but every handler is a generator

    def _on_tx_apply(self, event: TraceEvent) -> Iterator[Row]:
        begun = self._locked.pop((event["n"], event["tx"]), None)
        if begun is None:
            return
        name = f"locks {', '.join(map(str, begun.get('accounts', ())))}".strip()
        args = {"tx": event["tx"], "outcome": event["outcome"]}
        yield from self._slice(event["n"], begun["ts"], event["ts"], name, cat="lock", args=args)

    def _on_reply(self, event: TraceEvent) -> Iterator[Row]:
        begun = self._submitted.pop(event["tx"], None)
        if begun is None:
            return
        name = f"{begun['amt']} from {begun['from']} to {begun['to']}: {event['outcome']}"
        args = {key: event[key] for key in ("tx", "outcome", "why", "s", "b", "ms") if key in event}
        yield from self._slice(begun.get("n", 0), begun["ts"], event["ts"], name, cat="tx", args=args)

    def _on_message(self, event: TraceEvent) -> Iterator[Row]:
        is_send = event["k"] == "msg.send"
        # In both kinds of event, "n" is the sender and "to" is the receiver.
        node, other = (event["n"], event["to"]) if is_send else (event["to"], event["n"])
        name = f"{event['m']} {'to' if is_send else 'from'} {self._node_name(other)}"
        args = {key: event[key] for key in ("s", "b", "tx", "bytes") if key in event}
        lane = LANES + 1
        yield from self._declare_thread(node, lane, f"{self._node_name(node)} messages")
        yield self._row("X", node, lane, event["ts"], name, dur=MESSAGE_US, cat="msg", args=args)
        arrow = {"id": zlib.crc32(f"{event['mid']} {event.get('tx', '')}".encode()), "cat": "msg"}
        arrow_binding = {} if is_send else {"bp": "e"}  # the arrow ends at the enclosing slice
        yield self._row(
            "s" if is_send else "f", node, lane, event["ts"], event["m"], **arrow, **arrow_binding
        )

    def _on_counts(self, event: TraceEvent) -> Iterator[Row]:
        node = event.get("n", 0)
        if event.get("tx"):
            args = {name: event["tx"].get(name, 0) for name in ("committed", "aborted", "reads")}
            yield self._row("C", node, 0, event["ts"], f"n{node} answered in {event['window']} ms", args=args)
        for key, status in event.get("nodes", {}).items():
            args = {name: status[name] for name in ("queue", "lag") if name in status}
            if args:
                yield self._row("C", int(key), 0, event["ts"], f"n{key} waiting", args=args)


def _thread_id(node: int, lane: int) -> int:
    """A unique id. Lane 0 has leader terms, lanes 1 to ``LANES`` activities, and the next one messages."""
    return node * (LANES + 10) + lane
