"""Safety invariants of one cluster, checked after every step and independently of the core.

The checker records which nodes have synced which accepted values, and derives the chosen values from that. It
applies them to a reference model (:mod:`consensus.simulation.model`) to get the bank's state and every
outcome. The checker then compares the model with each replica's messages, chosen slots, applied state, and
replies.

A log's *watermark* is the slot up to which it is complete and known to be chosen. Its *floor* is the slot up
to which its entries have been discarded. A *learner* is a node that may have lost data, and must not vote
until it has caught up. After that, the node counts as *rebuilt*.
"""

from __future__ import annotations

from typing import Final

from consensus.core.bank.audit import AuditReport
from consensus.core.replica.replica import Replica
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.paxos import (
    Accept,
    Accepted,
    Chosen,
    Commit,
    Heartbeat,
    HeartbeatAck,
    PreVoteReply,
    Promise,
    SlotValue,
)
from consensus.protocol.messages.records import AcceptedValue, LearnerMark, Promised, Record
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import (
    BALLOT_NONE,
    SESSIONS_MAX,
    AccountId,
    Ballot,
    NodeId,
    Slot,
    majority,
)
from consensus.simulation.model import Bank
from consensus.simulation.model_state import ModelError
from consensus.simulation.reply_checker import DRIFT_ALLOWED as DRIFT_ALLOWED
from consensus.simulation.reply_checker import ReplyChecker, Violation, shown_at
from consensus.simulation.state_checker import check_at_rest, check_locks
from consensus.simulation.whole_bank import WholeBank, WholeBankError

VOTES: Final = (Promise, Accepted, HeartbeatAck)


class Watched:
    """The last observed state of a node's process, and the promises that the node has synced and sent."""

    __slots__ = (
        "applied",
        "damaged",
        "floor",
        "leads",
        "marked",
        "promised",
        "sent_promise",
        "synced_promise",
        "watermark",
    )

    def __init__(self) -> None:
        self.promised: Ballot = BALLOT_NONE
        self.watermark: Slot = 0
        self.floor: Slot = 0
        self.applied: Slot = 0
        self.leads: Ballot = BALLOT_NONE
        """The last ballot in which this process was the leader."""
        self.synced_promise: Ballot = BALLOT_NONE
        self.sent_promise: Ballot = BALLOT_NONE
        self.damaged = False
        """Whether the node may have lost synced records and is not rebuilt yet. If so, it must not vote."""
        self.marked = False
        """Whether the journal still marks the node as a learner."""


class Checker(ReplyChecker):
    """Invariants of one cluster. Raises :class:`Violation`."""

    def __init__(
        self,
        topology: Topology,
        cluster: Cluster,
        whole: WholeBank,
        hash_every: int = 1,
        sessions_max: int = SESSIONS_MAX,
    ) -> None:
        bank = Bank(
            cluster.first_account,
            cluster.last_account,
            topology.initial_balance,
            topology.accounts,
            cluster.id,
            whole,
            sessions_max,
        )
        super().__init__(bank, whole)
        self.cluster = cluster
        self.majority = majority(len(cluster.members))
        self.chosen: dict[Slot, bytes] = {}
        self._chosen_in_ballot: dict[Slot, Ballot] = {}
        self.chosen_to: Slot = 0
        """Every slot up to this one is chosen."""
        self.chosen_top: Slot = 0
        self._changed_accounts: dict[Slot, set[AccountId]] = {}
        self._values_by_ballot: dict[Slot, dict[Ballot, bytes]] = {}
        self._acceptors: dict[Slot, dict[Ballot, set[NodeId]]] = {}
        self._synced_accepts: dict[NodeId, dict[Slot, AcceptedValue]] = {node: {} for node in cluster.members}
        """For each node and slot, the last accepted value that the node has synced."""
        self._ever_damaged: set[NodeId] = set()
        self.state_transfers = 0
        self.rebuilt = 0
        self._leaders: dict[Ballot, int] = {}
        self._state_hashes: dict[Slot, bytes] = {}
        self._hash_every = hash_every
        self._watched = {node: Watched() for node in cluster.members}

    @property
    def elections(self) -> int:
        """Number of ballots that had a leader, not counting the first."""
        return max(0, len(self._leaders) - 1)

    # --- disks -----------------------------------------------------------------------

    def formatted(self, node: NodeId, promised: Ballot) -> None:
        self._watched[node].synced_promise = promised

    def appended(self, record: Record) -> None:
        """Check an appended record: each (ballot, slot) has one value."""
        if type(record) is AcceptedValue:
            values = self._values_by_ballot.setdefault(record.slot, {})
            first_value = values.setdefault(record.ballot, record.value)
            if first_value is not record.value and first_value != record.value:
                raise Violation(
                    "one value per ballot and slot", f"slot {record.slot}, ballot {record.ballot}"
                )

    def synced(self, node: NodeId, records: list[Record]) -> None:
        """Note that ``node`` has synced these records."""
        watched = self._watched[node]
        for record in records:
            kind = type(record)
            if kind is AcceptedValue:
                assert isinstance(record, AcceptedValue)
                watched.synced_promise = max(watched.synced_promise, record.ballot)
                self._synced_accepts[node][record.slot] = record
                acceptors = self._acceptors.setdefault(record.slot, {}).setdefault(record.ballot, set())
                acceptors.add(node)
                if len(acceptors) >= self.majority:
                    self._choose(record.slot, record.ballot, record.value)
            elif kind is Promised:
                assert isinstance(record, Promised)
                watched.synced_promise = max(watched.synced_promise, record.ballot)
            elif kind is LearnerMark:
                assert isinstance(record, LearnerMark)
                watched.marked = record.learner

    def _choose(self, slot: Slot, ballot: Ballot, value: bytes) -> None:
        earlier = self.chosen.get(slot)
        if earlier is not None:
            if earlier != value:
                raise Violation("agreement", f"slot {slot}: two values chosen")
            return
        self.chosen[slot] = value
        self._chosen_in_ballot[slot] = ballot
        self.chosen_top = max(self.chosen_top, slot)
        while (next_value := self.chosen.get(self.chosen_to + 1)) is not None:
            self.chosen_to += 1
            try:
                self._changed_accounts[self.chosen_to] = self.bank.apply(
                    self.chosen_to, decode_batch(next_value)
                )
            except ModelError as error:
                raise Violation("money and sessions", str(error)) from error

    def lost(self, node: NodeId) -> None:
        """Record that the disk of ``node`` was damaged."""
        self._watched[node].damaged = True
        self._ever_damaged.add(node)

    def damaged(self) -> list[NodeId]:
        """Nodes that are not rebuilt after disk damage, or whose journal still marks them as learners."""
        return [node for node, watched in self._watched.items() if watched.damaged or watched.marked]

    # --- replicas ----------------------------------------------------------------------

    def booted(self, node: NodeId, replica: Replica) -> None:
        """Check a process that has just started. Unless it is a learner, it must have every synced record."""
        watched = self._watched[node]
        acceptor, log = replica.acceptor, replica.acceptor.log
        if acceptor.learner:
            if not watched.damaged and not watched.marked:
                raise Violation("disk", f"n{node} became a learner without any damage: {replica.damage}")
            watched.damaged = watched.marked = True
            watched.synced_promise = BALLOT_NONE
            self._synced_accepts[node] = {}
        else:
            watched.damaged = False
            if acceptor.promised < watched.synced_promise:
                raise Violation(
                    "promise never goes back", f"n{node}: {watched.synced_promise} to {acceptor.promised}"
                )
            for slot, record in self._synced_accepts[node].items():
                if slot > log.floor:
                    entry = log.get(slot)
                    if entry is None or (entry.ballot <= record.ballot and entry.value != record.value):
                        raise Violation("disk", f"n{node} forgot that it accepted slot {slot}")
        watched.promised, watched.watermark, watched.floor = acceptor.promised, log.watermark, log.floor
        watched.applied = replica.machine.state.slot
        watched.leads = BALLOT_NONE
        self._check_chosen(node, replica, 0)
        self._check_state(node, replica, 0)

    def stepped(self, node: NodeId, life: int, replica: Replica) -> None:
        """Check the invariants after a step of ``node``."""
        watched = self._watched[node]
        acceptor = replica.acceptor
        log = acceptor.log
        if acceptor.promised != watched.promised:
            if acceptor.promised < watched.promised:
                raise Violation(
                    "promise never goes back", f"n{node}: {watched.promised} to {acceptor.promised}"
                )
            watched.promised = acceptor.promised
        if log.watermark != watched.watermark:
            if log.watermark < watched.watermark:
                raise Violation(
                    "watermark never goes back", f"n{node}: {watched.watermark} to {log.watermark}"
                )
            before, watched.watermark = watched.watermark, log.watermark
            # If the floor has passed the old watermark, the node skipped those slots by a state transfer.
            self.state_transfers += log.floor > before
            self._check_chosen(node, replica, before)
        if log.floor != watched.floor:
            if log.floor < watched.floor:
                raise Violation("floor never goes back", f"n{node}: {watched.floor} to {log.floor}")
            watched.floor = log.floor
        applied = replica.machine.state.slot
        if applied != watched.applied:
            if applied < watched.applied:
                raise Violation("applied slot never goes back", f"n{node}: {watched.applied} to {applied}")
            before, watched.applied = watched.applied, applied
            self._check_state(node, replica, before)
        leader = replica.leader
        if leader is not None and leader.ballot != watched.leads:
            watched.leads = leader.ballot
            self._check_leader(node, life, replica)
        if watched.damaged and not acceptor.learner:
            self._check_rebuilt(node, replica)

    def _check_chosen(self, node: NodeId, replica: Replica, checked_to: Slot) -> None:
        log = replica.acceptor.log
        if log.watermark > self.chosen_to:
            raise Violation(
                "chosen by a majority", f"n{node} says {log.watermark}, chosen is {self.chosen_to}"
            )
        for slot in range(max(checked_to, log.floor) + 1, log.watermark + 1):
            entry = log.get(slot)
            if entry is None or not entry.chosen:
                raise Violation("log", f"n{node}: slot {slot} is missing below the watermark {log.watermark}")
            if entry.value is not self.chosen[slot] and entry.value != self.chosen[slot]:
                raise Violation(
                    "agreement", f"n{node}: the value in slot {slot} differs from the chosen value"
                )

    def _check_state(self, node: NodeId, replica: Replica, checked_to: Slot) -> None:
        """The applied state must equal the model's at that slot."""
        state = replica.machine.state
        slot = state.slot
        if slot > replica.acceptor.log.watermark:
            raise Violation("applied before chosen", f"n{node}: {slot}")
        history = self.bank.history
        touched: set[AccountId] = set()
        for applied_slot in range(checked_to + 1, slot + 1):
            touched |= self._changed_accounts[applied_slot]
        for account_id in touched:
            account = state.accounts.get(account_id)
            if (account is not None) != self.bank.owned_at(account_id, slot):
                raise Violation("owners follow from the log", f"n{node} at {slot}: account {account_id}")
            if account is None:
                continue
            # The replica's balance includes the delta of a prepared transaction; the model's does not.
            committed_balance = account.balance - state.cross.undo.get(account_id, 0)
            if not shown_at(history[account_id], account.version, committed_balance, slot):
                raise Violation(
                    "state follows from the log",
                    f"n{node} at {slot}: account {account_id} is at {committed_balance}, v{account.version}",
                )
        check_locks(self.bank, node, state)
        if slot == self.bank.slot and state.moves.migrating != self.bank.migrating:
            raise Violation("taken follows from the log", f"n{node} at {slot}: {state.moves.migrating}")
        if state.audit and (cut := replica.machine.audits.get(state.audit)) is not None:
            self._check_cut(cut)
        if slot % self._hash_every == 0 or slot - checked_to > 1:
            digest = state.digest()
            if self._state_hashes.setdefault(slot, digest) != digest:
                raise Violation("replicas equal at equal slots", f"n{node} at slot {slot}")

    def _check_cut(self, cut: AuditReport) -> None:
        """Check this cluster's report for an audit cut, a consistent snapshot of the money in the bank."""
        try:
            self.whole.cut(cut)
        except WholeBankError as error:
            raise Violation("money of the whole bank", str(error)) from error

    def _check_leader(self, node: NodeId, life: int, replica: Replica) -> None:
        """Each ballot has one leader at most, and its log has every value chosen in lower ballots."""
        leader = replica.leader
        assert leader is not None
        ballot = leader.ballot
        # The leader is identified by node and process start (``life``), packed into one integer.
        process = node << 32 | life
        if self._leaders.setdefault(ballot, process) != process:
            raise Violation("one leader per ballot", f"{ballot} twice")
        log = replica.acceptor.log
        for slot in range(log.watermark + 1, self.chosen_top + 1):
            value = self.chosen.get(slot)
            if value is None:
                continue
            if self._chosen_in_ballot[slot] > ballot:
                continue
            entry = log.get(slot)
            if entry is None or entry.value != value:
                raise Violation("leader completeness", f"n{node} leads {ballot} without chosen slot {slot}")

    def _check_rebuilt(self, node: NodeId, replica: Replica) -> None:
        """A rebuilt node must keep its earlier promises, except to a candidate that also lost its disk."""
        watched = self._watched[node]
        watched.damaged = False
        self.rebuilt += 1
        sent_promise = watched.sent_promise
        if sent_promise > replica.acceptor.promised and sent_promise.node not in self._ever_damaged:
            raise Violation(
                "a rebuilt node keeps its promises",
                f"n{node} gave {sent_promise}, now {replica.acceptor.promised}",
            )

    # --- messages ------------------------------------------------------------------------

    def leaving(self, node: NodeId, replica: Replica, message: Message) -> None:
        """Check a message that ``node`` is about to send."""
        kind = type(message)
        watched = self._watched[node]
        if kind is Accepted:
            assert isinstance(message, Accepted)
            self._check_vote(node, replica, message.ballot)
            last_synced = self._synced_accepts[node].get(message.slot)
            is_synced = last_synced is not None and last_synced.ballot >= message.ballot
            if not is_synced and message.slot not in self.chosen:
                raise Violation("synced before sent", f"n{node}: Accepted of slot {message.slot}")
        elif kind is Accept or kind is Commit or kind is Heartbeat:
            assert isinstance(message, (Accept, Commit, Heartbeat))
            if message.watermark > self.chosen_to:
                raise Violation("chosen by a majority", f"n{node} sends watermark {message.watermark}")
        elif kind is Promise:
            assert isinstance(message, Promise)
            self._check_vote(node, replica, message.ballot)
            if watched.synced_promise < message.ballot:
                raise Violation("synced before sent", f"n{node}: Promise of {message.ballot}")
            watched.sent_promise = max(watched.sent_promise, message.ballot)
            self._check_chosen_values(node, message.entries)
        elif kind is Chosen:
            assert isinstance(message, Chosen)
            self._check_chosen_values(node, message.entries)
            if not all(value.chosen for value in message.entries):
                raise Violation("gap repair carries chosen values", f"n{node}")
        elif kind is HeartbeatAck:
            assert isinstance(message, HeartbeatAck)
            self._check_vote(node, replica, message.ballot)
        elif kind is PreVoteReply:
            assert isinstance(message, PreVoteReply)
            if message.granted:
                self._check_vote(node, replica, message.ballot)

    def _check_vote(self, node: NodeId, replica: Replica, ballot: Ballot) -> None:
        if self._watched[node].damaged:
            raise Violation("a learner has no voice", f"n{node} answers {ballot}")

    def _check_chosen_values(self, node: NodeId, values: list[SlotValue]) -> None:
        for value in values:
            if value.chosen and self.chosen.get(value.slot) != value.value:
                raise Violation("agreement", f"n{node} reports a wrong value as chosen in slot {value.slot}")

    # --- at rest ----------------------------------------------------------------------------

    def at_rest(self, replicas: dict[NodeId, Replica]) -> None:
        """Check that every replica equals the model completely. Call this once all activity has ceased."""
        check_at_rest(self.bank, replicas)
