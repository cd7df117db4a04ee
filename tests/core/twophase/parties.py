"""Test harnesses for the two sides of two-phase commit: a coordinator's leader and a participant's leader.

There is no replicated log. Entries are applied directly to the leader's state machine.
"""

from unittest.mock import Mock

from consensus.core.bank.machine import Machine, Result
from consensus.core.bank.twophase import Decided, PartDecided, PartPrepared
from consensus.core.context import Context, Groups
from consensus.core.proposal_queue import ProposalQueue
from consensus.core.scheduler.scheduler import Scheduler
from consensus.core.step_io import Outputs, Send
from consensus.core.twophase.coordinator import Coordinator
from consensus.core.twophase.participant import Participant
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.entries import Batch, CrossPrepare, DecideRow, Entry
from consensus.protocol.messages.txn import TxPrepare, TxRow
from consensus.protocol.shard_map import ShardMap
from consensus.protocol.types import ClusterId, NodeId
from consensus.simulation.config import topology_of
from tests.core.bank.batches import BALLOT, apply, cross_prepare_entry, make_machine

TOPOLOGY = topology_of(nodes=3, accounts=10, balance=100, clusters=3)


class Party:
    """The base of both harnesses: a state machine, a clock, and the messages that were sent."""

    def __init__(self, node: NodeId, cluster: ClusterId, machine: Machine | None = None) -> None:
        self.ctx = Context(node, TOPOLOGY, seed=1)
        self.ctx.now_us = 1_000_000
        self.ctx.trace.level = 1
        self.groups = Groups(self.ctx)
        self.machine = machine or make_machine(cluster)

    def advance_clock_ms(self, ms: float) -> None:
        self.ctx.now_us += int(ms * 1000)

    def take_sends(self) -> list[Send]:
        sends, self.ctx.out = self.ctx.out.sends, Outputs()
        return sends

    def take_messages[MessageT: Message](
        self, kind: type[MessageT]
    ) -> list[tuple[tuple[NodeId, ...], MessageT]]:
        """Remove and return all sent messages as (recipients, message). All must be of type ``kind``."""
        sends = self.take_sends()
        assert all(type(send.message) is kind and send.after == 0 for send in sends), sends
        return [(send.to, send.message) for send in sends if isinstance(send.message, kind)]


class CoordinatorHarness(Party):
    """The coordinator: node 1, the leader of cluster 1."""

    def __init__(self, machine: Machine | None = None) -> None:
        super().__init__(node=1, cluster=1, machine=machine)
        self.decide_rows: list[DecideRow] = []
        """The decisions that the coordinator wants to log."""
        self.finish_rows: list[TxRow] = []
        """The attempts that it wants to log as finished, since all participants acknowledged the decision."""
        self.gave_way: list[object] = []
        self.coordinator = Coordinator(
            self.ctx,
            self.groups,
            lambda: self.machine.state,
            self.decide_rows.append,
            self.finish_rows.append,
            ShardMap(self.ctx.topology),
            advance=lambda: self.apply(),
            give_way=self.gave_way.append,
        )

    def begin(self, number: int, legs: tuple[int, ...]) -> CrossPrepare:
        """Start a transaction as if its prepare entry were proposed for the next slot. Returns the entry."""
        entry = cross_prepare_entry(number, legs)
        for item in entry.items:
            self.coordinator.begin(entry.session, item, self.machine.state.slot + 1)
        return entry

    def apply(self, *entries: Entry) -> list[Result]:
        """Apply a slot and hand the results to the coordinator, as the replica does."""
        results = apply(self.machine, *entries)
        for result in results:
            if isinstance(result, Decided):
                self.coordinator.on_decided(result.decided)
            for tx in getattr(result, "prepared", []):
                self.coordinator.on_prepared(tx)
        return results

    def prepare(self, number: int, legs: tuple[int, ...]) -> None:
        """Start a transaction and apply its prepare entry."""
        self.apply(self.begin(number, legs))

    def wait(self, ms: float) -> None:
        """Advance the clock, run the timers, and send the messages that are due."""
        self.advance_clock_ms(ms)
        self.coordinator.on_timer()
        self.coordinator.flush()


class ParticipantHarness(Party):
    """The participant: node 4, the leader of cluster 2."""

    def __init__(self, machine: Machine | None = None, policy: type[Scheduler] = Scheduler) -> None:
        super().__init__(node=4, cluster=2, machine=machine)
        self.queue = ProposalQueue(TOPOLOGY.limits)
        self.scheduler = policy(self.ctx, self.groups, lambda: self.machine.state, coordinator=Mock())
        self.participant = Participant(
            self.ctx, self.groups, lambda: self.machine.state, self.scheduler, self.queue
        )

    def receive_prepare(self, message: TxPrepare) -> None:
        """Deliver a coordinator's prepare message, and send any immediate reply."""
        self.participant.on_prepare(message)
        self.scheduler.dispatch()
        self.participant.flush()

    def apply_next_batch(self) -> list[Entry]:
        """Apply the next batch of queued entries, resume unblocked transactions, and return the entries."""
        return self.apply_batch(self.propose())

    def propose(self) -> list[Entry]:
        return self.queue.next_batch(self.ctx.now_us)[0]

    def apply_batch(self, entries: list[Entry]) -> list[Entry]:
        results = apply(self.machine, *entries)
        self.scheduler.on_applied(Batch(BALLOT, 0, entries), results)
        for result in results:
            if isinstance(result, PartPrepared):
                self.participant.on_prepared(result)
            elif isinstance(result, PartDecided):
                self.participant.on_decided(result)
        self.scheduler.dispatch()
        self.participant.flush()
        return entries

    def wait(self, ms: float) -> None:
        self.advance_clock_ms(ms)
        self.participant.on_timer()
        self.scheduler.on_timer()
        self.participant.flush()
