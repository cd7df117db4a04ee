"""Records a simulated run in the trace format of real banks, so that the same viewer can play it.

Times are virtual and start in the year 2000. Slots, elections and their messages are traced by the same code
as on real nodes (:mod:`consensus.trace.slottrace`). The remaining messages are traced too, which is
affordable because a run is short. Tracing does not change a run.

The trace format has short keys: ``k`` is the kind of event, ``n`` the node, ``s`` a slot, ``b`` a ballot,
``m`` the type of a message and ``mid`` its id.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from itertools import islice
from pathlib import Path
from typing import Any, Final, Protocol

import msgspec

from consensus.core.replica import inspect
from consensus.core.step_io import Event
from consensus.protocol import codec
from consensus.protocol.messages import paxos, txn
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Refusal, Refused, Replies, reason_name
from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId, TxId
from consensus.protocol.vocabulary import TRACED_NAMES
from consensus.simulation.node import SimNode
from consensus.trace import events as trace
from consensus.trace.blocks import LineWriter
from consensus.trace.causes import Causes
from consensus.trace.convoys import MemberSteps
from consensus.trace.electiontrace import KINDS as ELECTION_EVENTS
from consensus.trace.electiontrace import ElectionTrace
from consensus.trace.message_summary import ELECTION_KINDS, SLOT_KINDS, batch_fields
from consensus.trace.slottrace import SlotTrace

T0_US: Final = 946_684_800_000_000
"""The wall-clock time at which a simulated trace starts: 2000-01-01 UTC, in microseconds since 1970."""
WINDOW_US: Final = 100_000
"""Interval between the ``agg`` (aggregate) events, which report the status of every node."""
TX_MAX: Final = 8
"""Maximum number of transactions traced per message; each gets its own event."""
CONNECTION: Final = "sim"
"""The name of every connection between nodes. It is part of each message id."""
_TRACE_LEVEL: Final = 1
_WHOLE_BANK: Final = 0
"""The node id of an event that concerns the bank as a whole."""
_SLOT_EVENTS: Final = frozenset(("paxos.accepted", "paxos.chosen", "paxos.applied"))
_TX_IN_SLOT_EVENTS: Final = frozenset(("tx.apply", "tx.lock"))
"""Events of a transaction that occur while a slot is applied."""
_UNTRACED: Final = frozenset((paxos.HeartbeatAck,))
"""The types of messages that are not traced. They are half of all messages, and the viewer omits them."""
_encode: Final = msgspec.json.Encoder().encode


class TracedWorld(Protocol):
    now_us: int
    nodes: dict[NodeId, SimNode]


class Tracer:
    def __init__(self, topology: Topology, seed: int, write: Any) -> None:
        self._write = write
        self._numbering = trace.Numbering()
        self._causes = Causes()
        self._member_steps = MemberSteps()
        self._cluster_by_node = topology.cluster_by_node
        self._sequence_by_node = dict.fromkeys(topology.nodes, 0)
        self._life_by_node: dict[NodeId, int] = {}
        """For each node that is up, how many times its process has started."""
        self._now_us = 0
        self._next_status_us = 0
        self._sent_counts: Counter[tuple[NodeId, NodeId]] = Counter()
        self._slot_traces: dict[NodeId, SlotTrace] = {}
        self._election_traces: dict[NodeId, ElectionTrace] = {}
        self._submitted_at_us: dict[tuple[NodeId, str], int] = {}
        """The arrival time of each unanswered transaction, by (node, transaction)."""
        plain_topology = trace.plain_topology(topology.clusters)
        header = trace.header(run=f"sim-{seed}", source="sim", t0=T0_US, topology=plain_topology, seed=seed)
        self._write(_encode(header))

    # --- the clock that SlotTrace and ElectionTrace read -----------------------------------

    def wall_us(self) -> int:
        return T0_US + self._now_us

    def steady_s(self) -> float:
        return self._now_us / 1e6

    # --- events of the run -----------------------------------------------------------------

    def stepped(self, world: TracedWorld, node: SimNode, events: list[Event]) -> None:
        self._now_us = world.now_us
        if node.replica is not None:
            node.replica.trace_level = _TRACE_LEVEL
        self._write_process_changes(world)
        for event in events:
            kind, fields = event.kind, event.fields
            if kind in _SLOT_EVENTS:
                self._slot_traces[node.id].on_event(kind, fields, everything=True)
            elif kind in ELECTION_EVENTS:
                self._election_traces[node.id].on_event(kind, fields)
            else:
                if kind in _TX_IN_SLOT_EVENTS:
                    self._slot_traces[node.id].note_traced_transaction(fields["s"], _TRACE_LEVEL)
                elif kind == "tx.submit":
                    self._submitted_at_us.setdefault((node.id, fields["tx"]), world.now_us)
                self._write_event(node.id, kind, fields)
        if world.now_us >= self._next_status_us:
            self._next_status_us = world.now_us + WINDOW_US
            self._write_statuses(world.nodes.values())

    def replied(self, world: TracedWorld, node: NodeId, message: Message) -> None:
        """Trace a node's reply to a client, even if the client never receives it."""
        if isinstance(message, Refused):
            for number in message.numbers:
                tx = str(TxId(message.session, number))
                if self._submitted_at_us.pop((node, tx), None) is not None:
                    refusal = {"tx": tx, "outcome": "refused", "why": Refusal(message.reason).name.lower()}
                    self._write_event(node, "tx.reply", refusal)
        if not isinstance(message, Replies):
            return
        for number, outcome in zip(message.numbers, message.outcomes, strict=True):
            tx = str(TxId(message.session, number))
            submitted_us = self._submitted_at_us.pop((node, tx), None)
            if submitted_us is not None:
                fields = {
                    "tx": tx,
                    "outcome": "aborted" if outcome.status else "committed",
                    "why": reason_name(outcome.status) if outcome.status else None,
                    "ms": round((world.now_us - submitted_us) / 1e3, 3),
                    "s": outcome.slot,
                    "b": list(outcome.ballot),
                }
                self._write_event(node, "tx.reply", fields)

    def sent(
        self, world: TracedWorld, source: NodeId, to: NodeId, data: bytes, message: Message, lost: bool
    ) -> int:
        """Trace a sent message, and return its sequence number on the link from ``source`` to ``to``.

        ``data`` is the encoded message. If ``lost`` is set, the message will not arrive.
        """
        self._now_us = world.now_us
        self._sent_counts[source, to] += 1
        number = self._sent_counts[source, to]
        message_type = type(message)
        if message_type in ELECTION_KINDS:
            self._election_traces[source].sent(to, _message_id(source, to, number), data)
        elif message_type in SLOT_KINDS:
            self._slot_traces[source].sent(to, CONNECTION, [data], number)
        else:
            self._write_message("msg.send", source, source, to, number, message, len(data))
        if lost:
            self.lost(world, source, to, data, message, number, "lost on the way")
        return number

    def received(self, world: TracedWorld, source: NodeId, to: NodeId, message: Message, number: int) -> None:
        """Trace the arrival of a message. Call this before the receiver processes it."""
        self._now_us = world.now_us
        self._write_process_changes(world)
        message_type = type(message)
        if message_type in ELECTION_KINDS:
            self._election_traces[to].received(source, _message_id(source, to, number), message)
        elif message_type in SLOT_KINDS:
            self._slot_traces[to].received(source, CONNECTION, [message], number)
        else:
            self._write_message("msg.recv", to, source, to, number, message, len(codec.encode(message)))

    def lost(
        self,
        world: TracedWorld,
        source: NodeId,
        to: NodeId,
        data: bytes,
        message: Message,
        number: int,
        why: str,
    ) -> None:
        self._now_us = world.now_us
        message_type = type(message)
        if message_type in ELECTION_KINDS:
            self._election_traces[source].lost(to, data, why)
        elif message_type in SLOT_KINDS:
            self._slot_traces[source].lost(to, data, why)
        else:
            self._write_message("msg.drop", source, source, to, number, message, len(data), why)

    def mark(self, world: TracedWorld, text: str) -> None:
        self._now_us = world.now_us
        self._write_process_changes(world)
        self._write_event(_WHOLE_BANK, "mark", {"text": text})

    def violated(self, world: TracedWorld, name: str, detail: str) -> None:
        """Trace a broken invariant. This is the last event of a failing run."""
        self._now_us = world.now_us
        self._write_event(_WHOLE_BANK, "check", {"name": name, "ok": False, "detail": detail[:500]})

    # --- writing ---------------------------------------------------------------------------

    def _write_message(
        self,
        kind: str,
        reporter: NodeId,
        source: NodeId,
        to: NodeId,
        number: int,
        message: Message,
        size_bytes: int,
        why: str | None = None,
    ) -> None:
        """Trace a message that is not about a slot or an election. Each transaction in it gets one event.

        ``reporter`` is the node that records the event: the sender or the receiver.
        """
        if type(message) in _UNTRACED:
            return
        mid, name = _message_id(source, to, number), TRACED_NAMES[type(message)]
        fields = {"mid": mid, "n": source, "to": to, "bytes": size_bytes, "why": why, "m": name}
        rows = getattr(message, "rows", ()) if isinstance(message, txn.TxnMessage) else ()
        tx_ids = [str(TxId(row.session, row.number)) for row in islice(rows, TX_MAX)]
        subjects = [{"tx": tx} for tx in tx_ids] or list(batch_fields(message).values())
        for subject in subjects or [{}]:
            self._write_event(reporter, kind, {**fields, **subject})

    def _write_process_changes(self, world: TracedWorld) -> None:
        """Write which processes have started or crashed since the last step."""
        for node in world.nodes.values():
            traced_life = self._life_by_node.get(node.id)
            current_life = node.life if node.up else None
            if traced_life == current_life:
                continue
            if traced_life is not None:
                del self._life_by_node[node.id]
                self._write_event(node.id, "node.down", {})
            if current_life is not None:
                self._life_by_node[node.id] = current_life
                self._begin_process(node.id)
                self._write_event(node.id, "node.up", {})
                self._write_statuses([node])  # what it has recovered from its disk

    def _begin_process(self, node: NodeId) -> None:
        def write(kind: str, min_level: int, fields: Mapping[str, Any], ts: int) -> int:
            return self._write_event(node, kind, fields, ts)

        others = tuple(member for member in self._cluster_by_node[node].members if member != node)
        # The rate limits are the same as on a real node, but the events that they drop are not counted.
        self._slot_traces[node] = SlotTrace(node, others, write, lambda min_level: None, self)
        self._slot_traces[node].set_watcher_level(_TRACE_LEVEL)
        self._election_traces[node] = ElectionTrace(node, write, lambda min_level: None, self)

    def _write_statuses(self, reporters: Iterable[SimNode]) -> None:
        nodes: dict[str, Any] = {}
        for node in reporters:
            if node.replica is None:
                continue
            status = inspect.status(node.replica)
            nodes[str(node.id)] = {name: status[name] for name in trace.NODE_STATUS if name in status}
        self._write_event(_WHOLE_BANK, "agg", {"window": WINDOW_US // 1_000, "nodes": nodes})

    def _write_event(self, node: NodeId, kind: str, fields: Mapping[str, Any], ts: int = 0) -> int:
        """Write an event of the time ``ts`` (0 means now), and return its sequence number on ``node``."""
        # More keys of the format: inc is the incarnation, cl the cluster, and ns the node's sequence number.
        event: dict[str, Any] = {"k": kind, "n": node, "inc": 1, "ts": ts or self.wall_us()}
        if node != _WHOLE_BANK:
            self._sequence_by_node[node] += 1
            event |= {"cl": self._cluster_by_node[node].id, "ns": self._sequence_by_node[node]}
        event |= {name: value for name, value in fields.items() if value is not None}
        for numbered in map(self._numbering.number, self._member_steps.added_to([event])):
            self._causes.link(numbered)
            self._write(_encode(numbered))
        return self._sequence_by_node.get(node, 0)


def _message_id(source: NodeId, to: NodeId, number: int) -> str:
    return f"{CONNECTION}.{source}.{to}.{number}"


@contextmanager
def tracing(path: Path, topology: Topology, seed: int) -> Iterator[Tracer]:
    with path.open("wb") as file, LineWriter(file) as writer:
        yield Tracer(topology, seed, lambda line: writer.write(line + b"\n"))
