"""A cluster for the site's stepping page, on which a visitor decides which message arrives when.

A *move* is one action of the visitor, such as delivering a message or restarting a node. A few kinds of move
are enough to reach everything that can go wrong, because the cluster behaves as in the exhaustive search:

* A sent message may arrive now, later, twice or never. So it remains available after it is delivered.
* A node's clock advances only by the moves of that node, so any timer may be early or late.
* All writes are synced before the next move, unless the node crashes in between.
"""

from collections import Counter
from functools import cached_property
from typing import Any, Final, NamedTuple

from consensus.core.paxos.paxos import Phase
from consensus.core.step_io import Event, Input, Receive, Wake
from consensus.protocol.codec import encode
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Open, Submit
from consensus.protocol.messages.entries import Item
from consensus.protocol.messages.paxos import Accept, PreVoteReply
from consensus.protocol.messages.records import AcceptedValue, Record
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, NodeId, Slot
from consensus.sandbox.boards import words
from consensus.simulation.chosen import Acceptances, Choice
from consensus.simulation.config import topology_of
from consensus.simulation.exhaustive import meaning_of
from consensus.simulation.invariants import Checker
from consensus.simulation.manual_cluster import Flight, ManualCluster, Note
from consensus.simulation.node import SimNode
from consensus.simulation.small_world import OMITTED_MESSAGE_TYPES
from consensus.simulation.tracing import Tracer
from consensus.simulation.wait_die import WaitDie

CLIENT: Final = b"client".ljust(16, b".")
ACCOUNTS: Final = 10
BALANCE: Final = 100
WAKES_MAX: Final = 200
"""The most times in a row that a node's timers are fired before the node is considered stuck."""
NODES: Final = 3
_CONNECTION: Final = 1
"""The id of the simulated client's connection, under which the nodes' answers are collected.

It must equal the default of :meth:`ManualCluster.request`.
"""

MOVE_US: Final = 1_000_000
STEP_US: Final = 20_000
"""The time that passes between two replica steps in the trace that records the visitor's moves."""


class MoveError(Exception):
    """The move is not possible now. The error text has no final period; the caller adds one."""


class BrokenError(Exception):
    """The cluster has violated a guarantee of Paxos; the text says which."""


class Sent(NamedTuple):
    """A sent message.

    ``name`` identifies it in moves. The first Accept from node 1 to node 2 is named ``1-2 Accept``, and the
    second ``1-2 Accept 2``.
    """

    name: str
    source: NodeId
    target: NodeId
    message: Message


class Unchecked(Checker):
    """A checker that checks no invariants.

    With it, a cluster that has a safety rule switched off runs on until the damage is visible.
    """

    def appended(self, record: Any) -> None: ...
    def booted(self, node: NodeId, replica: Any) -> None: ...
    def stepped(self, node: NodeId, life: int, replica: Any) -> None: ...
    def leaving(self, node: NodeId, replica: Any, message: Message) -> None: ...

    @cached_property
    def _acceptances(self) -> Acceptances:
        return Acceptances(self.cluster.members)

    def synced(self, node: NodeId, records: list[Record]) -> None:
        for record in records:
            if isinstance(record, AcceptedValue):
                self._acceptances.note(node, record.slot, record.ballot, record.value)

    def choice_in(self, slot: Slot) -> Choice | None:
        return self._acceptances.chosen.get(slot)


class Film:
    """Records the visitor's moves as a trace, in which the moves are one second apart.

    :class:`Tracer` expects a simulator with a clock and nodes, so this object stands in for one.
    """

    def __init__(self, topology: Topology, nodes: dict[NodeId, SimNode]) -> None:
        self.now_us = 0
        self.nodes = nodes
        self.lines: list[bytes] = []
        self._move_count = 0
        self._message_numbers: dict[tuple[NodeId, NodeId, int], int] = {}
        """The tracer's sequence number for each sent message, by (source, target, ``id(message)``)."""
        self._tracer = Tracer(topology, seed=0, write=self.lines.append)

    def begin_move(self, caption: str) -> None:
        self._move_count += 1
        self.now_us = max(self.now_us + STEP_US, self._move_count * MOVE_US)
        self._tracer.mark(self, caption)

    def stepped(self, node: NodeId, events: list[Event], sent_messages: list[Flight]) -> None:
        self.now_us += STEP_US
        self._tracer.stepped(self, self.nodes[node], events)
        for source, target, message in sent_messages:
            number = self._tracer.sent(self, source, target, encode(message), message, lost=False)
            self._message_numbers[source, target, id(message)] = number

    def received(self, source: NodeId, target: NodeId, message: Message) -> None:
        self.now_us += STEP_US
        number = self._message_numbers[source, target, id(message)]
        self._tracer.received(self, source, target, message, number)

    def replied(self, node: NodeId, message: Message) -> None:
        self._tracer.replied(self, node, message)

    def end(self, reason: str) -> None:
        self._tracer.violated(self, "safety", reason)


class SteppedCluster(ManualCluster):
    """A cluster of three nodes, called n1, n2 and n3.

    At the start, n1 leads and has proposed a payment that no other node has received yet.

    ``checked`` enables the invariant checks of simulated runs. Callers disable them when the visitor switches
    off a safety rule, so that the cluster continues until the damage is visible. With ``filmed``, a trace of
    the moves is recorded in ``film``.
    """

    policy = WaitDie

    TOPOLOGY = topology_of(NODES, ACCOUNTS, BALANCE)

    def __init__(self, checked: bool, filmed: bool = False) -> None:
        self._checked = checked
        self.film: Film | None = None
        self._step_events: list[Event] = []
        self._step_messages: list[Flight] = []
        """The messages of the current replica step. ``_step_events`` holds its trace events."""
        self._clocks: dict[NodeId, int] = {}
        """The time of each node. Empty during the setup in ``__init__``, when all nodes share one clock."""
        self.sent: list[Sent] = []
        self.effects: list[str] = []
        self.chosen: dict[Slot, dict[bytes, NodeId]] = {}
        """By slot: each value that some node has considered chosen, and the node that did so first."""
        self.answered = False
        self.copies: dict[str, int] = {}
        """How many copies of each message, by name, are waiting on its link.

        A message whose count is 0 can still be delivered, because a network may duplicate any message.
        """
        self.overwriting: Sent | None = None
        """The Accept that was held back because it would replace a chosen value."""
        self._name_by_key: dict[tuple[NodeId, NodeId, object], str] = {}
        """The name of each message in ``sent``, so that a resent message keeps its name.

        The key is the source, the target, and :func:`meaning_of` the message, which is equal for messages
        with the same effect.
        """
        self.acting = (1, False)
        """The node at which the current move happens, and whether that move restarts it."""
        self.payments: list[Item] = []
        super().__init__(topology=self.TOPOLOGY)
        self._open_session()
        self.run(ms=25)
        self._clocks = dict.fromkeys(self.nodes, self.now_us)
        self.in_flight.clear()
        self.watch = self._record_note
        if filmed:
            self.film = Film(self.topology, self.nodes)
        for node in self.nodes:
            self.replica(node).trace_level = 1
        self._begin_payment()

    def _open_session(self) -> None:
        self.request(1, Open(CLIENT))

    def _begin_payment(self) -> None:
        self.pay(node=1, payer=1, payee=2, amount=5)

    def make_checker(self, topology: Topology, cluster: Any) -> Checker:
        checker_class = Checker if self._checked else Unchecked
        return checker_class(topology, cluster, self.whole)

    def end_move(self) -> None:
        """Do nothing. A subclass may check invariants here, after each move, and raise BrokenError."""

    # --- moves -------------------------------------------------------------------------

    def deliver(self, name: str, crash: bool = False) -> None:
        sent_message = self.named(name)
        if self.film is not None:
            self.film.received(sent_message.source, sent_message.target, sent_message.message)
        self._check_incoming_accept(sent_message)
        self.copies[name] = max(0, self.copies[name] - 1)
        self.receive(Flight(sent_message.source, sent_message.target, sent_message.message), crash)

    def named(self, name: str) -> Sent:
        for sent in self.sent:
            if sent.name == name:
                return sent
        raise MoveError(f"No such message was sent: {name}")

    def add_copies(self, name: str, count: int) -> None:
        """Duplicate (``count`` is 1) or drop (``count`` is -1) a message that waits on its link."""
        if not self.copies[self.named(name).name]:
            raise MoveError(f"This message is not on its way: {name}")
        self.copies[name] += count

    def receive(self, flight: Flight, crash: bool = False) -> None:
        self.acting = (flight.target, False)
        self.step(flight.target, Receive(flight.source, [flight.message]))
        if crash:
            self.restart(flight.target)
        else:
            self._run_due_events(flight.target)

    def stand(self, node: NodeId) -> None:
        """Make ``node`` stand for election: its election timeout expires, and a peer grants the pre-vote."""
        replica = self.replica(node)
        self.acting = (node, False)
        if replica.leader is not None:
            raise MoveError(f"n{node} is already the leader")
        election = replica.election
        self._wake_until(
            node, lambda: self.replica(node).leader is not None or election.phase is not Phase.IDLE
        )
        if election.phase is Phase.PREVOTE:
            granted_reply = PreVoteReply(election.ballot, True, replica.acceptor.promised)
            self.step(node, Receive(replica.ctx.others[0], [granted_reply]))
            self._run_due_events(node)

    def announce(self, node: NodeId) -> None:
        leader = self.replica(node).leader
        self.acting = (node, False)
        if leader is None:
            raise MoveError(f"n{node} does not lead")
        if not leader.commit_due_us:
            raise MoveError(f"n{node} has nothing new to announce")
        self._wake_until(node, lambda: leader.commit_due_us == 0)

    def restart(self, node: NodeId) -> None:
        self.crash(node)
        self.acting = (node, True)
        self.effects.append(f"n{node} crashes and starts again from its disk")
        super().restart(node)
        self.replica(node).trace_level = 1
        self._run_due_events(node)

    def pay(self, node: NodeId, payer: AccountId, payee: AccountId, amount: int) -> None:
        self._submit(node, Item(len(self.payments) + 1, (payer, -amount, payee, amount)))

    def retry(self, node: NodeId) -> None:
        self._submit(node, self.payments[-1])

    def _submit(self, node: NodeId, payment: Item) -> None:
        """Send ``payment`` to ``node``. Run until that node proposes it, answers, or steps down."""
        if (asked := self.replica(node).leader) is None:
            raise MoveError(f"n{node} does not lead: a client would ask another node")
        if payment not in self.payments:
            self.payments.append(payment)
        next_slot_before = asked.next_slot
        self.acting = (node, False)
        answer_count_before = len(self.answers.get(_CONNECTION, ()))
        self.request(node, Submit(CLIENT, 0, [payment]))
        self._run_due_events(node)

        def is_handled() -> bool:
            leader = self.replica(node).leader
            return (
                leader is None
                or leader.next_slot > next_slot_before
                or len(self.answers.get(_CONNECTION, ())) > answer_count_before
            )

        self._wake_until(node, is_handled)

    # --- steps -------------------------------------------------------------------------

    def step(self, node: NodeId, input: Input) -> None:
        if self._clocks:  # the setup is over
            self.now_us = self._clocks[node]
        super().step(node, input)
        if self.film is not None:
            self.film.stepped(node, self._step_events, self._step_messages)
        self._step_events, self._step_messages = [], []
        if self._clocks:
            self._check(node)

    def _run_due_events(self, node: NodeId) -> None:
        for _ in range(WAKES_MAX):
            replica = self.replica(node)
            if self.nodes[node].disk.dirty:
                self.sync(node)
            elif replica.wake_at_us <= self._clocks[node]:
                self.step(node, Wake())
            else:
                return
        raise AssertionError(f"n{node} keeps waking up")

    def _wake_until(self, node: NodeId, condition: Any) -> None:
        for _ in range(WAKES_MAX):
            if condition():
                return
            self._clocks[node] = max(self._clocks[node], self.replica(node).wake_at_us)
            self._run_due_events(node)
        raise AssertionError(f"n{node}: the condition did not come true")

    def _send(self, flight: Flight) -> None:
        if not self._clocks:  # still in the setup
            super()._send(flight)
            return
        source, target, message = flight
        message_key = (source, target, meaning_of(message))
        if type(message) in OMITTED_MESSAGE_TYPES:
            return
        if resent := self._name_by_key.get(message_key):
            self.copies[resent] = max(1, self.copies[resent])
            return
        kind = type(message).__name__
        earlier_count = sum(
            (sent.source, sent.target, type(sent.message)) == (source, target, type(message))
            for sent in self.sent
        )
        name = f"{source}-{target} {kind}" + (f" {earlier_count + 1}" if earlier_count else "")
        self.sent.append(Sent(name, source, target, message))
        self._name_by_key[message_key], self.copies[name] = name, 1
        self._step_messages.append(flight)

    # --- observations --------------------------------------------------------------------

    def moves(self, node: NodeId) -> list[str]:
        leader = self.replica(node).leader
        if leader is None:
            return [f"stand {node}", f"restart {node}"]
        announce = [f"announce {node}"] if leader.commit_due_us else []
        return [*announce, f"retry {node}", f"restart {node}"]

    def _check(self, node: NodeId) -> None:
        """Raise :class:`BrokenError` if ``node`` has a conflicting chosen value, or has paid too much.

        A value conflicts if any node has ever considered another one chosen in that slot. An account has paid
        too much if it has lost more than its client asked to pay.
        """
        replica = self.replica(node)
        requested: Counter[AccountId] = Counter()
        for payer, _, _, amount in (payment.legs for payment in self.payments):
            requested[payer] += amount
        for account, total in requested.items():
            if (paid := BALANCE - replica.machine.state.accounts[account].balance) > total:
                raise BrokenError(
                    f"Account {account} has paid {paid} at n{node}. Its client asked for {total}."
                )
        log = replica.acceptor.log
        for slot in range(log.truncated + 1, log.last + 1):
            entry = log.get(slot)
            if entry is None or not entry.chosen:
                continue
            first_node_by_value = self.chosen.setdefault(slot, {})
            first_node_by_value.setdefault(entry.value, node)
            if len(first_node_by_value) > 1:
                (first_value, first_node), (second_value, second_node) = list(first_node_by_value.items())[:2]
                raise BrokenError(
                    f"Slot {slot} has two values: “{words.describe_value(first_value)}” for n{first_node},"
                    f" “{words.describe_value(second_value)}” for n{second_node}.{self._harm_to_client}"
                )

    def _check_incoming_accept(self, sent: Sent) -> None:
        """Detect an Accept that would replace a chosen value, before the core's own assertions reject it."""
        replica, message = self.replica(sent.target), sent.message
        if not isinstance(message, Accept) or message.ballot < replica.acceptor.promised:
            return
        entry = replica.acceptor.log.get(message.slot)
        if entry is not None and entry.chosen and entry.value != message.value:
            self.overwriting = sent
            raise BrokenError(
                f"n{sent.target} considers “{words.describe_value(entry.value)}” "
                f"chosen in slot {message.slot},"
                f" and n{sent.source} replaces it with “{words.describe_value(message.value)}”."
                f"{self._harm_to_client}"
            )

    @property
    def _harm_to_client(self) -> str:
        return (
            " A client was told that its payment is committed, and it can be lost." if self.answered else ""
        )

    def _record_note(self, note: Note) -> None:
        text = ""
        if note.kind == "persist":
            text = words.describe_record(note.what)
        elif note.kind == "event":
            self._step_events.append(note.what)
            text = words.describe_event(note.node, note.what)
        elif note.kind == "reply":
            if self.film is not None:
                self.film.replied(note.node, note.what.message)
            text = words.describe_reply(note.what.message)
            self.answered = self.answered or bool(text)
        if text:
            self.effects.append(f"n{note.node} {text}")
