"""Checks the safety invariants of one simulated cluster after every step, independently of the replica code.

The checker records which nodes have synced which accepted values, and derives the chosen values from that. It
applies the chosen values to a reference model (:mod:`consensus.simulation.model`), which yields the bank's
state and the outcome of every transaction. The checker then compares the model with each replica's messages,
chosen slots, applied state, and replies.

A node is *rebuilt* once it has caught up and is no longer a learner.
"""

from bisect import bisect_right
from operator import attrgetter
from typing import Final

import msgspec

from consensus.core.bank.audit import AuditReport
from consensus.core.bank.state import BankState
from consensus.core.paxos.log import Log
from consensus.core.replica.replica import Replica
from consensus.core.scheduler.requests import TurnRequest
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Level, Outcome, ReadItem, ReadResult, Status
from consensus.protocol.messages.packed import Flat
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
from consensus.protocol.quorums import quorums_of
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import (
    BALLOT_NONE,
    SESSIONS_MAX,
    AccountId,
    Ballot,
    NodeId,
    SessionId,
    Slot,
    TxId,
)
from consensus.simulation.chosen import Choice
from consensus.simulation.model import Bank
from consensus.simulation.model_state import ModelError
from consensus.simulation.whole_bank import WholeBank, WholeBankError

DRIFT_ALLOWED: Final = 1.01
"""The factor by which a bounded read may exceed its staleness bound.

It allows for the nodes' clocks, each of which drifts by up to 0.5 %.
"""


class Violation(AssertionError):
    def __init__(self, invariant: str, detail: str) -> None:
        super().__init__(f"{invariant}: {detail}")
        self.invariant = invariant
        self.detail = detail


class ReplyChecker:
    def __init__(self, bank: Bank, whole: WholeBank) -> None:
        self.bank = bank
        self.whole = whole
        self.acknowledged: dict[TxId, Outcome] = {}

    def check_outcome(self, session: SessionId, number: int, outcome: Outcome) -> None:
        tx, outcome = TxId(session, number), outcome.unpacked()
        verdict = self.bank.verdict_by_tx.get(tx)  # the outcome according to the model
        if verdict is None:
            raise Violation("no outcome without a chosen entry", f"{tx}: {outcome}")
        if (outcome.status, outcome.slot, outcome.states) != verdict:
            raise Violation("one outcome per transaction", f"{tx}: {outcome} instead of {verdict}")
        if outcome.statuses != (statuses := self.bank.statuses_by_bulk.get(tx, b"")):
            raise Violation("one outcome per transaction", f"{tx}: {outcome} instead of {list(statuses)}")
        first_outcome = self.acknowledged.setdefault(tx, outcome)
        if first_outcome != outcome:
            raise Violation("one outcome per transaction", f"{tx}: {outcome} after {first_outcome}")
        if outcome.status != Status.INVALID:
            # All clusters must report the same outcome, because outcomes migrate with the paying account.
            # Invalid transactions are exempt, because they have no paying account.
            try:
                self.whole.outcome_received(tx, verdict)
            except WholeBankError as error:
                raise Violation("one outcome per transaction", str(error)) from error

    def record_seen_versions(self, accounts: tuple[AccountId, ...], values: Flat, now_us: int) -> None:
        """Record versions that a client has received; later linearizable reads must not return older ones.

        ``values`` is a flat tuple of (version, balance) pairs.
        """
        sightings_by_account = self.whole.seen_versions
        for account, version in zip(accounts, values[::2], strict=False):
            sightings = sightings_by_account.setdefault(account, [(0, 0)])  # (time, version) pairs
            _, newest_version = sightings[-1]
            if version > newest_version:
                sightings.append((now_us, version))

    def least_versions(
        self, accounts: tuple[AccountId, ...], level: Level, bound_ms: int, now_us: int
    ) -> tuple[int, ...]:
        """The oldest version of each account that a read may return if it starts now."""
        if level == Level.EVENTUAL:
            return (0,) * len(accounts)
        staleness_us = int(bound_ms * 1_000 * DRIFT_ALLOWED) if level == Level.BOUNDED else 0
        return tuple(self._newest_version_at(account, now_us - staleness_us) for account in accounts)

    def _newest_version_at(self, account: AccountId, at_us: int) -> int:
        sightings = self.whole.seen_versions.get(account, [])
        index = bisect_right(sightings, at_us, key=lambda time_and_version: time_and_version[0])
        return sightings[index - 1][1] if index else 0

    def check_read(self, item: ReadItem, result: ReadResult, least: tuple[int, ...]) -> None:
        """Check the result of a read. ``least`` has the oldest acceptable version of each account."""
        for i, account in enumerate(item.accounts):
            version, balance = result.values[2 * i], result.values[2 * i + 1]
            if not had_state_at(self.bank.history[account], version, balance, result.slot):
                raise Violation(
                    "reads show the state of one slot",
                    f"account {account} at slot {result.slot}: v{version} = {balance}",
                )
            if version < least[i]:
                level_name = Level(item.level).name.lower()
                raise Violation(
                    f"{level_name} reads", f"account {account}: v{version}, but v{least[i]} was known"
                )


def had_state_at(history: list[tuple[Slot, int]], version: int, balance: int, slot: Slot) -> bool:
    """Whether an account with this history had this version and balance at ``slot``.

    ``history`` is indexed by version. Each item is (the slot that created the version, the balance).
    """
    if version >= len(history):
        return False
    created_in_slot, expected_balance = history[version]
    if expected_balance != balance or created_in_slot > slot:
        return False
    if version + 1 == len(history):
        return True
    replaced_in_slot, _ = history[version + 1]
    return replaced_in_slot > slot


class Watched(msgspec.Struct):
    """What the checker remembers about one node: its last observed state, and its highest promises."""

    promised: Ballot = BALLOT_NONE
    watermark: Slot = 0
    truncated: Slot = 0
    applied: Slot = 0
    leads: Ballot = BALLOT_NONE
    """The last ballot in which this process was the leader."""
    synced_promise: Ballot = BALLOT_NONE
    sent_promise: Ballot = BALLOT_NONE
    damaged: bool = False
    """Whether the node may have lost synced records and is not rebuilt yet. Such a node must not vote."""
    marked: bool = False
    """Whether the journal still marks the node as a learner."""


class Checker(ReplyChecker):
    """Checks the invariants of one cluster, and raises :class:`Violation` if one is broken.

    The simulator reports each event by calling the method that is named after it, such as :meth:`synced` or
    :meth:`booted`. ``whole`` checks the invariants that span all clusters. The state hashes of the replicas
    are compared every ``hash_every`` slots.
    """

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
        self.majority = quorums_of(len(cluster.members)).acceptances
        self.chosen: dict[Slot, bytes] = {}
        self._chosen_in_ballot: dict[Slot, Ballot] = {}
        self.chosen_to: Slot = 0
        self.max_chosen_slot: Slot = 0
        """The highest chosen slot. There may be gaps below it."""
        self._changed_accounts: dict[Slot, set[AccountId]] = {}
        self._values_by_ballot: dict[Slot, dict[Ballot, bytes]] = {}
        self._acceptors: dict[Slot, dict[Ballot, set[NodeId]]] = {}
        self._synced_accepts: dict[NodeId, dict[Slot, AcceptedValue]] = {node: {} for node in cluster.members}
        self._ever_damaged: set[NodeId] = set()
        self.state_transfers = 0
        self.rebuilt = 0
        self._leader_by_ballot: dict[Ballot, int] = {}
        self._state_hashes: dict[Slot, bytes] = {}
        self._hash_every = hash_every
        self._watched = {node: Watched() for node in cluster.members}

    @property
    def elections(self) -> int:
        """Number of ballots that had a leader, not counting the first."""
        return max(0, len(self._leader_by_ballot) - 1)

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
        observed = self._watched[node]
        for record in records:
            if type(record) is AcceptedValue:
                observed.synced_promise = max(observed.synced_promise, record.ballot)
                self._synced_accepts[node][record.slot] = record
                acceptors = self._acceptors.setdefault(record.slot, {}).setdefault(record.ballot, set())
                acceptors.add(node)
                if len(acceptors) >= self.majority:
                    self._choose(record.slot, record.ballot, record.value)
            elif type(record) is Promised:
                observed.synced_promise = max(observed.synced_promise, record.ballot)
            elif type(record) is LearnerMark:
                observed.marked = record.learner

    def _choose(self, slot: Slot, ballot: Ballot, value: bytes) -> None:
        earlier_value = self.chosen.get(slot)
        if earlier_value is not None:
            if earlier_value != value:
                raise Violation("agreement", f"slot {slot}: two values chosen")
            return
        self.chosen[slot] = value
        self._chosen_in_ballot[slot] = ballot
        self.max_chosen_slot = max(self.max_chosen_slot, slot)
        while (next_value := self.chosen.get(self.chosen_to + 1)) is not None:
            self.chosen_to += 1
            try:
                self._changed_accounts[self.chosen_to] = self.bank.apply(
                    self.chosen_to, decode_batch(next_value)
                )
            except ModelError as error:
                raise Violation("money and sessions", str(error)) from error

    def choice_in(self, slot: Slot) -> Choice | None:
        if slot not in self.chosen:
            return None
        ballot = self._chosen_in_ballot[slot]
        return Choice(ballot, self.chosen[slot], self._acceptors[slot][ballot])

    def lost(self, node: NodeId) -> None:
        self._watched[node].damaged = True
        self._ever_damaged.add(node)

    def is_marked(self, node: NodeId) -> bool:
        return self._watched[node].marked

    def check_lost_votes(self, node: NodeId, log: Log) -> None:
        """Check that a node that votes again after a data loss has every slot that it helped to choose."""
        for slot, ballot in self._chosen_in_ballot.items():
            if slot > log.truncated and log.get(slot) is None and node in self._acceptors[slot][ballot]:
                raise Violation("disk", f"n{node} votes again, but a power cut would leave it no slot {slot}")

    def damaged(self) -> list[NodeId]:
        return [node for node, observed in self._watched.items() if observed.damaged or observed.marked]

    # --- replicas ----------------------------------------------------------------------

    def booted(self, node: NodeId, replica: Replica) -> None:
        """Check a process that has just started. Unless it is a learner, it must have every synced record."""
        observed = self._watched[node]
        acceptor, log = replica.acceptor, replica.acceptor.log
        if acceptor.learner:
            if not observed.damaged and not observed.marked:
                raise Violation("disk", f"n{node} became a learner without any damage: {replica.damage}")
            observed.damaged = observed.marked = True
            observed.synced_promise = acceptor.promised  # what is left of it
            self._synced_accepts[node] = {}
        else:
            observed.damaged = False
            if acceptor.promised < observed.synced_promise:
                raise Violation(
                    "promise never goes back", f"n{node}: {observed.synced_promise} to {acceptor.promised}"
                )
            for slot, record in self._synced_accepts[node].items():
                if slot > log.truncated:
                    entry = log.get(slot)
                    # Only a higher ballot may replace an accepted value.
                    if entry is None or (entry.ballot <= record.ballot and entry.value != record.value):
                        raise Violation("disk", f"n{node} forgot that it accepted slot {slot}")
        observed.promised = acceptor.promised
        observed.watermark, observed.truncated = log.watermark, log.truncated
        observed.applied = replica.machine.state.slot
        observed.leads = BALLOT_NONE
        self.check_log(node, log, checked_to=0)
        self._check_state(node, replica, checked_to=0)

    def stepped(self, node: NodeId, life: int, replica: Replica) -> None:
        """Check the invariants after a step of ``node``. ``life`` counts how often the node has started."""
        observed = self._watched[node]
        acceptor = replica.acceptor
        log = acceptor.log
        if acceptor.promised != observed.promised:
            if acceptor.promised < observed.promised:
                raise Violation(
                    "promise never goes back", f"n{node}: {observed.promised} to {acceptor.promised}"
                )
            observed.promised = acceptor.promised
        if log.watermark != observed.watermark:
            if log.watermark < observed.watermark:
                raise Violation(
                    "watermark never goes back", f"n{node}: {observed.watermark} to {log.watermark}"
                )
            old_watermark, observed.watermark = observed.watermark, log.watermark
            # If the old watermark is truncated, the node skipped those slots by a state transfer.
            self.state_transfers += log.truncated > old_watermark
            self.check_log(node, log, old_watermark)
        if log.truncated != observed.truncated:
            if log.truncated < observed.truncated:
                raise Violation("floor never goes back", f"n{node}: {observed.truncated} to {log.truncated}")
            observed.truncated = log.truncated
        applied_slot = replica.machine.state.slot
        if applied_slot != observed.applied:
            if applied_slot < observed.applied:
                raise Violation(
                    "applied slot never goes back", f"n{node}: {observed.applied} to {applied_slot}"
                )
            old_applied_slot, observed.applied = observed.applied, applied_slot
            self._check_state(node, replica, old_applied_slot)
        leader = replica.leader
        if leader is not None and leader.ballot != observed.leads:
            observed.leads = leader.ballot
            self._check_leader(node, life, replica)
        if observed.damaged and not acceptor.learner:
            self._check_rebuilt(node, replica)
        if replica.scheduler.waiters and not replica.frozen and replica.wake_at_us > replica.ctx.now_us:
            _check_waiters(node, replica)

    def check_log(self, node: NodeId, log: Log, checked_to: Slot) -> None:
        """The log must hold the chosen value in every slot after ``checked_to``, up to its watermark."""
        if log.watermark > self.chosen_to:
            raise Violation(
                "chosen by a majority", f"n{node} says {log.watermark}, chosen is {self.chosen_to}"
            )
        for slot in range(max(checked_to, log.truncated) + 1, log.watermark + 1):
            entry = log.get(slot)
            if entry is None or not entry.chosen:
                raise Violation("log", f"n{node}: slot {slot} is missing below the watermark {log.watermark}")
            if entry.value is not self.chosen[slot] and entry.value != self.chosen[slot]:
                raise Violation(
                    "agreement", f"n{node}: the value in slot {slot} differs from the chosen value"
                )

    def _check_state(self, node: NodeId, replica: Replica, checked_to: Slot) -> None:
        """The replica's state must equal the model's state at the same slot.

        The slots up to ``checked_to`` were checked earlier, so only accounts that changed since are compared.
        """
        state = replica.machine.state
        slot = state.slot
        if slot > replica.acceptor.log.watermark:
            raise Violation("applied before chosen", f"n{node}: {slot}")
        history = self.bank.history
        changed_accounts: set[AccountId] = set()
        for applied_slot in range(checked_to + 1, slot + 1):
            changed_accounts |= self._changed_accounts[applied_slot]
        for account_id in changed_accounts:
            account = state.accounts.get(account_id)
            is_owned_by_replica = account is not None
            if is_owned_by_replica != self.bank.owned_at(account_id, slot):
                raise Violation("owners follow from the log", f"n{node} at {slot}: account {account_id}")
            if account is None:
                continue
            # The replica's balance includes the delta of a prepared transaction; the model's does not.
            committed_balance = account.balance - state.cross.undo.get(account_id, 0)
            if not had_state_at(history[account_id], account.version, committed_balance, slot):
                raise Violation(
                    "state follows from the log",
                    f"n{node} at {slot}: account {account_id} is at {committed_balance}, v{account.version}",
                )
        check_locks(self.bank, node, state)
        if slot == self.bank.slot and state.moves.migrating != self.bank.migrating:
            raise Violation("taken follows from the log", f"n{node} at {slot}: {state.moves.migrating}")
        # ``state.audit`` is the number of an audit, or 0 if there is none.
        if state.audit and (report := replica.machine.audits.get(state.audit)) is not None:
            self._check_audit_report(report)
        has_applied_several_slots = slot - checked_to > 1
        if slot % self._hash_every == 0 or has_applied_several_slots:
            digest = state.digest()
            if self._state_hashes.setdefault(slot, digest) != digest:
                raise Violation("replicas equal at equal slots", f"n{node} at slot {slot}")

    def _check_audit_report(self, report: AuditReport) -> None:
        try:
            self.whole.check_cut(report)
        except WholeBankError as error:
            raise Violation("money of the whole bank", str(error)) from error

    def _check_leader(self, node: NodeId, life: int, replica: Replica) -> None:
        """A ballot has at most one leader, whose log must hold every value chosen in lower ballots."""
        leader = replica.leader
        assert leader is not None
        ballot = leader.ballot
        # A restarted node counts as a different leader, so the id combines ``node`` and ``life``.
        process_id = node << 32 | life
        if self._leader_by_ballot.setdefault(ballot, process_id) != process_id:
            raise Violation("one leader per ballot", f"{ballot} twice")
        log = replica.acceptor.log
        for slot in range(log.watermark + 1, self.max_chosen_slot + 1):
            value = self.chosen.get(slot)
            if value is None or self._chosen_in_ballot[slot] > ballot:
                continue
            entry = log.get(slot)
            if entry is None or entry.value != value:
                raise Violation("leader completeness", f"n{node} leads {ballot} without chosen slot {slot}")

    def _check_rebuilt(self, node: NodeId, replica: Replica) -> None:
        """Check that a node which has lost its disk and caught up has not lowered its earlier promise.

        The node relearns that promise from the other members. So the promise is exempt if the candidate to
        which it was given has also lost data, and may have forgotten its own ballot.
        """
        observed = self._watched[node]
        observed.damaged = False
        self.rebuilt += 1
        sent_promise = observed.sent_promise
        if sent_promise > replica.acceptor.promised and sent_promise.node not in self._ever_damaged:
            raise Violation(
                "a rebuilt node keeps its promises",
                f"n{node} gave {sent_promise}, now {replica.acceptor.promised}",
            )

    # --- messages ------------------------------------------------------------------------

    def leaving(self, node: NodeId, replica: Replica, message: Message) -> None:
        observed = self._watched[node]
        if type(message) is Accepted:
            self._check_may_vote(node, message.ballot)
            last_synced = self._synced_accepts[node].get(message.slot)
            is_synced = last_synced is not None and last_synced.ballot >= message.ballot
            if not is_synced and message.slot not in self.chosen:
                raise Violation("synced before sent", f"n{node}: Accepted of slot {message.slot}")
        elif type(message) is Accept or type(message) is Commit or type(message) is Heartbeat:
            if message.watermark > self.chosen_to:
                raise Violation("chosen by a majority", f"n{node} sends watermark {message.watermark}")
        elif type(message) is Promise:
            self._check_may_vote(node, message.ballot)
            if observed.synced_promise < message.ballot:
                raise Violation("synced before sent", f"n{node}: Promise of {message.ballot}")
            observed.sent_promise = max(observed.sent_promise, message.ballot)
            self._check_chosen_values(node, message.entries)
        elif type(message) is Chosen:
            self._check_chosen_values(node, message.entries)
            if not all(value.chosen for value in message.entries):
                raise Violation("gap repair carries chosen values", f"n{node}")
        elif type(message) is HeartbeatAck or (type(message) is PreVoteReply and message.granted):
            self._check_may_vote(node, message.ballot)

    def _check_may_vote(self, node: NodeId, ballot: Ballot) -> None:
        if self._watched[node].damaged:
            raise Violation("a learner has no voice", f"n{node} answers {ballot}")

    def _check_chosen_values(self, node: NodeId, values: list[SlotValue]) -> None:
        for slot_value in values:
            if slot_value.chosen and self.chosen.get(slot_value.slot) != slot_value.value:
                raise Violation(
                    "agreement", f"n{node} reports a wrong value as chosen in slot {slot_value.slot}"
                )

    # --- at rest ----------------------------------------------------------------------------

    def at_rest(self, replicas: dict[NodeId, Replica]) -> None:
        for node, replica in replicas.items():
            _check_replica(self.bank, node, replica.machine.state)
        if len({replica.machine.state.digest() for replica in replicas.values()}) > 1:
            raise Violation("replicas identical at rest", "hashes differ")


def _check_waiters(node: NodeId, replica: Replica) -> None:
    """Check that an idle leader has no transaction waiting for accounts that it could have.

    Each waiting transaction must need an account that is locked, claimed by a proposal, or wanted by an older
    waiting transaction, possibly one in another cluster. A request for a turn (a place at the head of a lock
    queue) may also wait for a bulk that is proposed but not yet applied.
    """
    has_bulk_in_flight = replica.scheduler.bulk_slot > replica.applied
    locks, taken = replica.machine.state.cross.locks, set(replica.scheduler.claims)
    taken.update(replica.scheduler.reserved_from_afar)
    for waiter in sorted(replica.scheduler.waiters.values(), key=attrgetter("age")):
        if has_bulk_in_flight and isinstance(waiter.request, TurnRequest):
            taken.update(waiter.accounts)
        if taken.isdisjoint(waiter.accounts) and not any(account in locks for account in waiter.accounts):
            raise Violation(
                "nobody waits in vain", f"n{node}: {waiter.request.tx} could have {waiter.accounts}"
            )
        taken.update(waiter.accounts)


def check_locks(bank: Bank, node: NodeId, state: BankState) -> None:
    expected = bank.held_at(state.slot)  # what the model held after the replica's last applied slot
    two_phase = state.cross
    actual_prepared = {
        tx: (prepared.coordinator, prepared.attempt_slot, tuple(prepared.legs))
        for tx, prepared in two_phase.prepared.items()
    }
    if actual_prepared != expected.prepared:
        detail = f"n{node} at {state.slot}: {actual_prepared}, not {expected.prepared}"
        raise Violation("prepared follows from the log", detail)
    if two_phase.locks != expected.locks:
        raise Violation("no lock without a prepared transaction", f"n{node}: {two_phase.locks}")
    if two_phase.undo != expected.undo:
        raise Violation("undo records are the prepared deltas", f"n{node}: {two_phase.undo}")


def _check_replica(bank: Bank, node: NodeId, state: BankState) -> None:
    if state.slot != bank.slot:
        raise Violation("replicas identical at rest", f"n{node} is at {state.slot} of {bank.slot}")
    if state.accounts.keys() != bank.balances.keys():
        raise Violation("replicas identical at rest", f"n{node}: owned accounts")
    has_retired = bank.moves.is_closed and state.moves.last_batch is not None
    if (
        state.moves.migrating
        or not len(state.moves.batches) == len(bank.moves.outgoing_batches) == has_retired
    ):
        raise Violation("batches of accounts come to an end", f"n{node}: {state.moves.batches}")
    for account, balance in bank.balances.items():
        replica_account = state.accounts[account]
        if (replica_account.balance, replica_account.version) != (balance, bank.versions[account]):
            raise Violation("replicas identical at rest", f"n{node}: account {account}")
    if set(state.sessions) != set(bank.sessions):
        raise Violation("replicas identical at rest", f"n{node}: sessions")
    for session_id, session in state.sessions.items():
        model_session = bank.sessions[session_id]
        outcomes = {
            number: (outcome.status, outcome.slot, tuple(outcome.states))
            for number, outcome in session.outcomes.items()
        }
        if (session.settled_below, outcomes) != (model_session.settled_below, model_session.verdicts):
            raise Violation("replicas identical at rest", f"n{node}: session {session_id.hex()}")
    if state.views_total != bank.views:  # the number of views (leader terms) that the log records
        raise Violation("replicas identical at rest", f"n{node}: views")
    two_phase = state.cross
    if two_phase.prepared or two_phase.locks or two_phase.undo or two_phase.unfinished or bank.unfinished:
        raise Violation("locks and undo records drain", f"n{node}")
