"""Checks that every abort for a lock has a cause. docs/protocol/two-phase-commit.md has the rule.

The check knows nothing of the leaders' queues. It watches what the replicas are asked, what they send and
what they apply, and judges when the load is over. All times are those of the true clock.
"""

import math
import time
from collections import Counter, defaultdict
from contextlib import contextmanager
from dataclasses import dataclass, field

import pytest

from consensus.core.bank.machine import Machine
from consensus.core.bank.twophase import Applied
from consensus.core.proposal_queue import ProposalQueue
from consensus.core.replica.replica import Replica
from consensus.core.step_io import InputGroup, Requests
from consensus.protocol.messages import entries
from consensus.protocol.messages.client import Status, Submit
from consensus.protocol.messages.entries import Convoy, CrossPrepare, Decide
from consensus.protocol.messages.txn import TxPrepare, TxVote
from consensus.protocol.types import CONVOY_SUFFIX, TxId
from tests.virtual.bank import EPOCH_S

FOR_A_LOCK = (Status.LOCK_TIMEOUT, Status.LOCK_CONFLICT)
LINES_MAX = 40


@dataclass(eq=False)
class Transaction:
    """A transfer, a convoy or a bulk, from when a leader first hears of it until it is decided."""

    id: TxId
    began_s: float
    began_us: int
    ended_s: float = math.inf
    stamped_s: float = -math.inf
    """When a leader gave it its age. That of a retry or a bulk comes from the client, at an unknown time."""
    legs: tuple = ()
    """Only for a transfer."""
    accounts: set = field(default_factory=set)
    attempts: list = field(default_factory=list)

    @property
    def age(self):
        return self.began_us, self.id

    def __str__(self):
        name = "convoy" if self.id.session.endswith(CONVOY_SUFFIX) else "transaction"
        return f"{name} {self.id.session.hex()[:4]}-{self.id.number}"


@dataclass
class Attempt:
    """A prepare entry of a coordinator, which the members of a convoy share."""

    carrier: Transaction
    proposed_s: float
    slot: int


@dataclass
class Lock:
    """It counts from the proposal of the entry that takes it. A migration is a holder without a name."""

    holder: Transaction | None
    accounts: object
    from_s: float
    to_s: float = math.inf


@dataclass
class Abort:
    transfer: Transaction
    status: Status
    proposed_s: float
    attempt: Attempt | None
    """None if it aborted while it waited at its coordinator."""


class Aborts:
    def __init__(self, bank):
        self._bank = bank
        self._lock_wait_s = bank.topology.timings.lock_wait_ms / 1e3
        self._transactions = {}
        self._convoys = {}
        """The undecided ones, with their coordinators."""
        self._locks = []
        self._held = defaultdict(dict)
        self._moved = defaultdict(set)
        self._no_votes_s = {}
        self._abort_queued_s = {}
        self._aborts = {}
        self._slots = Counter()

    # --- watching ---

    @contextmanager
    def watching(self):
        step, apply, add_control = Replica.step, Machine.apply, ProposalQueue.add_control

        def step_and_note(replica, now_us, input):
            outputs = step(replica, now_us, input)
            if replica.leader is not None:
                self._on_step(replica.ctx, input, outputs)
            return outputs

        def apply_and_note(machine, slot, batch):
            results = apply(machine, slot, batch)
            if slot > self._slots[machine.own]:
                self._slots[machine.own] = slot
                self._on_slot(machine.own, machine.state, batch, results)
            return results

        def add_and_note(queue, entry):
            if type(entry) is entries.Abort:  # it may wait long for a slot
                self._abort_queued_s[entry.session, entry.number] = time.monotonic()
            return add_control(queue, entry)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(ProposalQueue, "add_control", add_and_note)
            patch.setattr(Replica, "step", step_and_note)
            patch.setattr(Machine, "apply", apply_and_note)
            yield self

    def _note(self, session, number, began_us, legs):
        tx = TxId(session, number)
        known = self._transactions.get(tx) or Transaction(tx, time.monotonic(), began_us)
        self._transactions[tx] = known
        known.accounts.update(legs[::2])
        return known

    def _on_step(self, ctx, input, outputs):
        for each in input.inputs if type(input) is InputGroup else (input,):
            for message in each.messages if type(each) is Requests else ():
                for item in message.items if type(message) is Submit else ():
                    transfer = self._note(
                        message.session, item.number, item.began_us or ctx.wall_us, item.legs
                    )
                    transfer.legs = item.legs
                    transfer.stamped_s = -math.inf if item.began_us else transfer.began_s
        for send in outputs.sends:
            if type(send.message) is TxPrepare:
                for row in send.message.rows:
                    self._note(row.session, row.number, row.began_us, row.legs)
            elif type(send.message) is TxVote:
                for row in send.message.rows:
                    if row.status in FOR_A_LOCK:
                        attempt = (row.session, row.number, row.attempt_slot)
                        self._no_votes_s.setdefault(attempt, time.monotonic())

    def _on_slot(self, cluster, state, batch, results):
        proposed_s = batch.stamp_us / 1e6 - EPOCH_S - self._bank.setup.skews_s.get(batch.ballot.node, 0)
        self._note_locks(cluster, state, proposed_s)
        decided = set()
        for entry in batch.entries:
            if isinstance(entry, CrossPrepare):
                self._note_attempts(cluster, entry, state.slot, proposed_s)
            elif type(entry) is Decide:
                decided.update(self._transactions.get((row.session, row.number)) for row in entry.rows)
        for convoy in [each for each in self._convoys if each.id not in state.cross.prepared]:
            if self._convoys[convoy] == cluster:
                convoy.ended_s = time.monotonic()
                del self._convoys[convoy]
        for result in results:
            if type(result) is Applied:
                self._note_outcomes(result, decided, proposed_s)

    def _note_locks(self, cluster, state, proposed_s):
        held, prepared, moves = self._held[cluster], state.cross.prepared, state.moves.batches
        for key in [key for key in held if key not in prepared and key not in moves]:
            held.pop(key).to_s = time.monotonic()
        new = {}
        for number, batch in moves.items():
            if number not in held:
                new[number] = Lock(None, batch.accounts, proposed_s)
                for account in batch.accounts:
                    self._moved[account].add(batch.destination)
        for tx, each in prepared.items():
            if tx not in held:
                new[tx] = Lock(self._note(*tx, each.began_us, each.legs), each.legs[::2], proposed_s)
        held |= new
        self._locks += new.values()

    def _note_attempts(self, cluster, entry, slot, proposed_s):
        for item in entry.items:
            carrier = self._note(entry.session, item.number, item.began_us, item.legs)
            carrier.began_us = item.began_us
            members = []
            if isinstance(entry, Convoy):
                members = [self._transactions[member.session, member.number] for member in entry.members]
                self._convoys[carrier] = cluster
                carrier.stamped_s = min(member.stamped_s for member in members)
            for each in (carrier, *members):
                each.attempts.append(Attempt(carrier, proposed_s, slot))

    def _note_outcomes(self, result, decided, proposed_s):
        for number, outcome in zip(result.numbers, result.outcomes, strict=True):
            transfer = self._transactions.get((result.session, number))
            if transfer is not None:
                transfer.ended_s = min(transfer.ended_s, time.monotonic())
                if transfer.legs and outcome.status in FOR_A_LOCK:
                    attempt = next((each for each in transfer.attempts[-1:] if each.carrier in decided), None)
                    abort = Abort(transfer, Status(outcome.status), proposed_s, attempt)
                    self._aborts.setdefault(transfer, abort)

    # --- judging ---

    def check(self, struck_s):
        """Returns the causes, counted. ``struck_s`` says when a fault first struck each cluster."""
        causes, uncaused = Counter(), []
        for transfer, abort in self._aborts.items():
            clusters = self._clusters_of(transfer)
            until_s = min(struck_s.get(each, math.inf) for each in clusters)
            if transfer.ended_s < until_s:
                cause = self._cause(abort)
                causes[f"abort by {cause}"] += 1
                if cause is None:
                    uncaused.append(abort)
        assert not uncaused, f"{len(uncaused)} aborts have no cause. The first:\n{self._explain(uncaused[0])}"
        return causes

    def _clusters_of(self, transfer):
        """Every cluster that has ever had one of its accounts."""
        topology = self._bank.topology
        return set().union(*({topology.initial_owner(id).id, *self._moved[id]} for id in transfer.accounts))

    def _gave_up_s(self, abort):
        """When the participant voted no, or else when the coordinator queued the abort."""
        if abort.attempt is None:
            return self._abort_queued_s.get(abort.transfer.id, abort.proposed_s)
        return self._no_votes_s.get((*abort.attempt.carrier.id, abort.attempt.slot), abort.proposed_s)

    def _cause(self, abort):
        transfer, gave_up_s = abort.transfer, self._gave_up_s(abort)
        if abort.status == Status.LOCK_CONFLICT:  # whoever gives way runs again
            return None
        if self._locked_s(transfer, gave_up_s, self._lock_wait_s) > self._lock_wait_s / 2:
            return "locks"
        waited_s = gave_up_s - transfer.began_s
        is_locked = (
            self._locked_s(transfer, gave_up_s, self._lock_wait_s, by_anybody=True) > self._lock_wait_s / 2
        )
        if is_locked and self._locked_s(transfer, gave_up_s, waited_s) > waited_s / 2:
            return "locks"
        return None

    def _locks_on(self, transfer, from_s, to_s):
        """The locks of others on its accounts, which leaves out those of its own convoys."""
        own = {transfer, *(attempt.carrier for attempt in transfer.attempts)}
        return [
            lock
            for lock in self._locks
            if lock.from_s < to_s and lock.to_s > from_s
            if lock.holder not in own and not transfer.accounts.isdisjoint(lock.accounts)
        ]

    def _locked_s(self, transfer, to_s, span_s, by_anybody=False):
        """For how much of the last ``span_s`` of its wait some account of it was locked."""
        locked_s, from_s = 0, max(transfer.began_s, to_s - span_s)
        for lock in sorted(self._locks_on(transfer, from_s, to_s), key=lambda lock: lock.from_s):
            is_long = lock.from_s <= to_s - self._lock_wait_s and lock.to_s >= to_s  # whoever came first
            if by_anybody or is_long or not self._only_seems_older(lock.holder, transfer):
                begin_s, end_s = max(from_s, lock.from_s), min(to_s, lock.to_s)
                locked_s += max(0, end_s - begin_s)
                from_s = max(from_s, end_s)
        return locked_s

    def _only_seems_older(self, other, transfer):
        """Whether a wrong clock puts ``other`` first, although it queued more than a lock wait later."""
        queued_s = transfer.attempts[-1].proposed_s if transfer.attempts else transfer.began_s
        is_late = other is not None and other.stamped_s > queued_s + self._lock_wait_s
        return is_late and other.began_us < transfer.began_us

    def _rivals(self, transfer, from_s, to_s):
        """The transactions that are undecided in this time, besides its last convoy and its fellows."""
        own = {attempt.carrier for attempt in transfer.attempts[-1:]}
        return [
            other
            for other in self._transactions.values()
            if other.began_s <= to_s and other.ended_s >= from_s and other is not transfer
            if own.isdisjoint(attempt.carrier for attempt in other.attempts)
        ]

    def _is_older(self, other, transfer):
        return other.age < transfer.age and not self._only_seems_older(other, transfer)

    def _explain(self, abort):
        transfer, gave_up_s = abort.transfer, self._gave_up_s(abort)
        locked_share = self._locked_s(transfer, gave_up_s, self._lock_wait_s) / self._lock_wait_s

        def ms(time_s):
            return f"{1e3 * (time_s - transfer.began_s):.0f} ms"

        events = []
        for lock in self._locks_on(transfer, transfer.began_s, gave_up_s):
            accounts = sorted(transfer.accounts.intersection(lock.accounts))
            text = f"{lock.holder or 'a move'} locks {accounts} until {ms(lock.to_s)}"
            if self._only_seems_older(lock.holder, transfer):
                text += ", but is first only by a wrong clock"
            events.append((lock.from_s, text))
        older = {
            tuple(sorted(other.accounts)[:20])
            for other in self._rivals(transfer, gave_up_s, gave_up_s)
            if other.accounts & transfer.accounts and self._is_older(other, transfer)
        }
        events.append((gave_up_s, f"older, undecided transactions need the accounts {sorted(older)[:10]}"))
        for attempt in transfer.attempts:
            carrier = attempt.carrier
            events.append((attempt.proposed_s, f"it is proposed as {carrier}, on {sorted(carrier.accounts)}"))
            if voted_s := self._no_votes_s.get((*carrier.id, attempt.slot)):
                events.append((voted_s, f"a participant refuses {carrier} for a lock"))
        events.append((abort.proposed_s, f"its abort is proposed: {abort.status.name.lower()}"))
        head = (
            f"{transfer} has the legs {transfer.legs}, in clusters {sorted(self._clusters_of(transfer))}. "
            f"It arrived at {transfer.began_s:.4f} s and waited {ms(gave_up_s)}. "
            f"Locks cover {locked_share:.0%} of the last wait."
        )
        lines = [f"{ms(time_s):>10}  {text}" for time_s, text in sorted(events)[-LINES_MAX:]]
        return "\n".join([head, *lines])
