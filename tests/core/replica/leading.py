"""A test harness around one real replica: node 1, the leader of cluster 1. The harness plays its followers.

The bank has three clusters. Cluster 1 has nodes 1–3 and accounts 1–10, cluster 2 has nodes 4–6 and accounts
11–20, and cluster 3 has nodes 7–9 and accounts 21–30. Every account starts with a balance of 100.
"""

from collections import deque
from typing import Any

from consensus.core.replica.replica import Replica
from consensus.core.scheduler.scheduler import Scheduler
from consensus.core.step_io import (
    Append,
    CheckpointDone,
    Disconnected,
    Event,
    Input,
    Persisted,
    Receive,
    Recovered,
    Requests,
    Send,
    Wake,
)
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Open, Opened, Outcome, Refused, Replies, Submit
from consensus.protocol.messages.entries import Entry, Item
from consensus.protocol.messages.paxos import Accept, Accepted, Heartbeat, HeartbeatAck, Prepare
from consensus.protocol.topology import Limits
from consensus.protocol.types import Ballot, SessionId
from consensus.simulation.config import topology_of

ALICE: SessionId = b"a" * 16
BOB: SessionId = b"b" * 16
CONNECTION = 7
LATER_BALLOT = Ballot(2, 2)


def pay(sender: int, receiver: int, amount: int) -> tuple[int, ...]:
    """The legs of a transfer, as flattened (account, delta) pairs."""
    return (sender, -amount, receiver, amount)


def statuses(outcomes: dict[int, Outcome]) -> dict[int, int]:
    return {number: outcome.status for number, outcome in outcomes.items()}


class LeaderHarness:
    """Drives the leader with a simulated clock and disk, and collects its output."""

    def __init__(
        self, limits: Limits | None = None, sessions: tuple[SessionId, ...] = (ALICE,), policy=Scheduler
    ) -> None:
        self.topology = topology_of(nodes=3, accounts=10, balance=100, limits=limits, clusters=3)
        self.replica = Replica(
            1, self.topology, Recovered(1, bootstrap=True, learner=False), seed=1, policy=policy
        )
        self.now_us = 1_000_000
        self.followers_reply = True
        """Whether the followers acknowledge accepts and heartbeats. If so, they do it immediately."""
        self.replies: list[tuple[int, Message]] = []
        """Replies to clients, each as (connection, message)."""
        self.sent: list[Send] = []
        """All messages sent to other nodes, except accepts and heartbeats."""
        self.records: list[Append] = []
        self.proposed: list[Accept] = []
        self.events: list[Event] = []
        self._inputs: deque[Input] = deque()
        self.feed(Wake())
        for session in sessions:
            self.request(Open(session))
        assert len(self.take_replies(Opened)) == len(sessions)

    # --- input ---------------------------------------------------------------------

    def feed(self, input: Input) -> None:
        """Give the replica an input, and then all resulting inputs, without advancing the clock."""
        self._inputs.append(input)
        steps = 0
        while self._inputs:
            steps += 1
            assert steps < 1_000, "the replica never becomes idle"
            self._step(self._inputs.popleft())
            if not self._inputs and self.replica.wake_at_us <= self.now_us:
                self._inputs.append(Wake())

    def _step(self, input: Input) -> None:
        outputs = self.replica.step(self.now_us, input)
        self.replies += [(reply.connection, reply.message) for reply in outputs.replies]
        self.records += outputs.persist
        self.events += outputs.events
        if outputs.persist:
            self._inputs.append(Persisted(self.replica.position))
        if outputs.checkpoint is not None:
            while outputs.checkpoint.take(100):
                pass
            self._inputs.append(CheckpointDone(outputs.checkpoint.slot))
        for send in outputs.sends:
            message = send.message
            if isinstance(message, Accept):
                self.proposed.append(message)
                ack: Message = Accepted(message.ballot, message.slot)
            elif isinstance(message, Heartbeat):
                ack = HeartbeatAck(message.ballot, message.round, message.watermark, message.watermark)
                if not message.ask:
                    continue
            else:
                self.sent.append(send)
                continue
            if self.followers_reply:
                self._inputs.extend(Receive(node, [ack]) for node in send.to)

    def request(self, *messages: Any, connection: int = CONNECTION) -> None:
        self.feed(Requests(connection, list(messages)))

    def submit(
        self, *items: Item, session: SessionId = ALICE, settled_below: int = 0, connection: int = CONNECTION
    ) -> None:
        self.request(Submit(session, settled_below, list(items)), connection=connection)

    def receive_from(self, sender: int, *messages: Message) -> None:
        self.feed(Receive(sender, list(messages)))

    def disconnect(self, connection: int) -> None:
        self.feed(Disconnected(connection))

    def wait_ms(self, ms: float) -> None:
        """Advance the clock, and wake the replica each time that one of its timers is due."""
        end_us = self.now_us + int(ms * 1000)
        while self.replica.wake_at_us <= end_us:
            self.now_us = max(self.now_us, self.replica.wake_at_us)
            self.feed(Wake())
        self.now_us = end_us

    def depose(self) -> None:
        """Make node 1 step down: node 2 sends it a Prepare with a higher ballot."""
        self.receive_from(2, Prepare(LATER_BALLOT, 0))
        assert self.replica.leader is None

    # --- output --------------------------------------------------------------------

    def take_replies(self, kind: type[Any], connection: int | None = CONNECTION) -> list[Any]:
        """Remove and return the replies of type ``kind`` on ``connection`` (None: on any connection)."""
        matching: list[Any] = []
        remaining: list[tuple[int, Message]] = []
        for reply_connection, message in self.replies:
            if isinstance(message, kind) and connection in (None, reply_connection):
                matching.append(message)
            else:
                remaining.append((reply_connection, message))
        self.replies = remaining
        return matching

    def take_outcomes(self, connection: int = CONNECTION) -> dict[int, Outcome]:
        """Remove and return the outcomes sent to the client, by transaction number."""
        replies: list[Replies] = self.take_replies(Replies, connection)
        return {
            number: outcome
            for reply in replies
            for number, outcome in zip(reply.numbers, reply.outcomes, strict=True)
        }

    def take_refusals(self, connection: int = CONNECTION) -> dict[int, int]:
        """Remove the refusals sent to the client, and return their reasons by transaction number."""
        refusals: list[Refused] = self.take_replies(Refused, connection)
        return {number: refusal.reason for refusal in refusals for number in refusal.numbers}

    def propose(self, *entries: Entry) -> None:
        """Put entries directly into the leader's proposal queue, bypassing the checks on client requests."""
        for entry in entries:
            assert self.replica.queue.add_control(entry)
        self.feed(Wake())

    def balance(self, account: int) -> int:
        return self.replica.machine.state.accounts[account].balance
