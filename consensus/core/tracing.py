"""Decides what a replica traces. Nothing here affects the protocol.

The protocol tells its :class:`Tracer` about every slot and transaction, and the tracer emits the events of:

* every kept transaction;
* at level 1, a sample of the others, the same on all nodes;
* the convoys that have such a member;
* the slots that hold such a transaction or begin a term, which the leader flags in its Accept;
* at level 1, the slots of some migrations;
* at level 1 with ``all_slots``, every slot;
* at level 1 with ``all_aborts``, every abort.

Its :class:`Holder` is told about the slots of all migrations, and about those that begin a term.

Rare events, such as those of elections and migrations, need no decision and go straight to ``Context.event``.
The node sets the level and the size of the sample, and limits the rate of what it passes on to its watchers
(``node/sampling.py``). In an event, ``s`` is the slot and ``b`` the ballot.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, Final, Protocol
from zlib import crc32

from consensus.core.bank.convoy import decided_by, members_of
from consensus.core.bank.machine import Result
from consensus.core.bank.migration_rules import BatchEnded, BatchProgress, BatchStarted
from consensus.core.bank.migration_state import Phase
from consensus.core.bank.state import BankState
from consensus.core.bank.twophase import Applied, CrossPrepared, PartDecided, PartPrepared, local_part
from consensus.core.bank.twophase_state import Prepared, Unfinished
from consensus.protocol.messages import entries
from consensus.protocol.messages.bulk import AnyBulk
from consensus.protocol.messages.client import Status, reason_name
from consensus.protocol.messages.migration import STEP_NAMES
from consensus.protocol.messages.packed import Flat, accounts_in, deltas_in
from consensus.protocol.messages.paxos import HELD, TRACED, UNTRACED
from consensus.protocol.messages.txn import VoteRow
from consensus.protocol.types import (
    KEPT_PREFIX,
    ZERO_PREFIX,
    AccountId,
    Ballot,
    ClusterId,
    SessionId,
    Slot,
    TxId,
)
from consensus.protocol.vocabulary import ENTRIES, NO_OP

SAMPLE_RUN: Final = 4
"""The trace samples a session's transactions in runs of this many. It must be a power of two."""
_SAMPLE_RUN_BITS: Final = SAMPLE_RUN.bit_length() - 1
_SAMPLE_PERIOD_MAX: Final = 1 << 20
TRACED_MAX: Final = 256
"""The most traced slots that are remembered between their acceptance and their application.

At this limit, all are forgotten. So many pile up only if a state transfer has skipped them.
"""
TRACED_SLOTS_MAX: Final = 32
"""The most slots that a new leader's trace event lists as proposed again."""
ACCOUNTS_MAX: Final = 64
"""How many accounts the event of an applied slot describes."""
_PHASE_NAMES: Final = {Phase.MIGRATING: "frozen", Phase.FLIPPED: "flipped", Phase.ROLLED_BACK: "rolled back"}
_BATCH_ENTRIES: Final = (entries.MoveReserve, entries.MoveInstall, entries.MoveFlip, entries.MoveActivate)
_MOVE_ENTRIES: Final = frozenset(
    (*_BATCH_ENTRIES, entries.MoveInstallBirths, entries.MovePrepare, entries.MoveRollback, entries.MoveDrop)
)


class TxReference(Protocol):
    """A row of a message or log entry. It identifies a transaction by session and number."""

    @property
    def session(self) -> SessionId: ...

    @property
    def number(self) -> int: ...


class Holder(Protocol):
    """Keeps short notes on the slots of migrations, from which the site can later request trace events.

    It may also be called for other slots, which it ignores. ``node/held_trace.py`` implements it.
    """

    def accepted(self, slot: Slot, ballot: Ballot, value: bytes) -> None: ...

    def chosen(self, watermark: Slot, ballot: Ballot) -> None: ...

    def applied(self, slot: Slot, value: bytes, batches: Mapping[str, str]) -> None: ...


type _TxEvent = tuple[str, dict[str, Any]]


def in_sample(session: SessionId, number: int, every: int) -> bool:
    """Whether a transaction is in the 1-in-``every`` sample; ``every`` is a power of two.

    Runs of :data:`SAMPLE_RUN` consecutive transactions of a session are sampled together. They usually share
    a slot, so the slot's messages are traced once for all of them.

    The checksum of the session id is added as an offset, so the sampled numbers differ between sessions.
    All nodes select the same transactions, and a larger sample contains every smaller one.
    """
    # The mask skips the low bits (the position within a run), and selects the run's number modulo ``every``.
    mask = (every << _SAMPLE_RUN_BITS) - SAMPLE_RUN
    return not (crc32(session) + number) & mask


def id_traced_like(rows: Sequence[TxReference], session: SessionId, serial: int) -> TxId:
    """Make an id for a convoy, such that the convoy is traced whenever one of its transactions (``rows``) is.

    A participant sees only the convoy's id, and decides from the id alone whether to trace it.
    """
    if any(row.session.startswith(KEPT_PREFIX) for row in rows):
        session = KEPT_PREFIX + session[len(KEPT_PREFIX) :]
    # The more zeros the number of a run ends in, the more samples have it. ``run & -run`` is its lowest 1.
    runs = [(crc32(row.session) + row.number) >> _SAMPLE_RUN_BITS | _SAMPLE_PERIOD_MAX for row in rows]
    phase = max([run & -run for run in runs]) << _SAMPLE_RUN_BITS
    return TxId(session, serial * _SAMPLE_PERIOD_MAX + (phase - crc32(session)) % _SAMPLE_PERIOD_MAX)


def is_traced_batch(number: int) -> bool:
    """Whether a migration's slots and messages are reported even in heavy traffic."""
    return number % 8 == 1


class Tracer:
    """The trace of one replica. ``emit(kind, **fields)`` adds an event to the step's outputs."""

    def __init__(self, cluster: ClusterId, emit: Callable[..., None]) -> None:
        self._cluster = cluster
        self._emit = emit
        self.level = 0
        """The highest trace level that a subscriber to this node has asked for; -1 without subscribers.

        Level 0 has the kept transactions, and level 1 adds a sample of the others.
        """
        self.sample_every = 1
        """The sampling rate: one in ``sample_every`` transactions is traced, or none if this is 0."""
        self.all_slots = True
        self.all_aborts = True
        self.outcomes_applied = 0
        """How many outcomes this replica has applied since its process started.

        The node measures its load by this count, and adapts ``sample_every`` to that load.
        """
        self.holder: Holder | None = None
        self._last_held: Slot = 0
        """The highest slot that ``holder`` was told of, to note for later tracing; 0 once it is applied."""
        self._slots: set[Slot] = set()
        """The traced slots that are accepted and not yet applied."""
        self._highest_unchosen: Slot = 0
        """The highest traced slot that is not chosen yet; 0 if there is none."""
        self._convoys: list[tuple[Prepared, entries.DecideRow]] = []
        """The convoys that are decided in the slot that is being applied, each with its decision."""

    # --- the decision ------------------------------------------------------------------

    @property
    def _is_sampling(self) -> bool:
        return self.level > 0 and self.sample_every > 0

    def includes(self, session: SessionId, number: int) -> bool:
        if self._is_sampling and in_sample(session, number, self.sample_every):
            return True
        return session.startswith(KEPT_PREFIX)

    def included_indexes(self, session: SessionId, numbers: Sequence[int]) -> list[int]:
        """The indexes into ``numbers`` of the transactions of ``session`` that are traced."""
        mask = (self.sample_every << _SAMPLE_RUN_BITS) - SAMPLE_RUN  # as in in_sample()
        is_sampling_all = self.level > 0 and not mask
        if session.startswith(KEPT_PREFIX) or is_sampling_all:
            return list(range(len(numbers)))
        if not self._is_sampling:
            return []
        session_offset = crc32(session)
        # Shortcut: find the first number (plus offset) that could be sampled, and see whether it is in range.
        first_candidate = session_offset + min(numbers, default=0)
        if first_candidate & mask:
            # Round up to a multiple of the sampling period, where the next sampled run starts.
            period_mask = mask | (SAMPLE_RUN - 1)
            first_candidate += -first_candidate & period_mask
        if first_candidate > session_offset + max(numbers, default=-1):
            return []
        return [index for index, number in enumerate(numbers) if not (session_offset + number) & mask]

    def included_rows[RowT: TxReference](self, rows: Iterable[RowT]) -> list[RowT]:
        """Those of ``rows`` whose transactions are traced."""
        is_sampling = self._is_sampling
        mask = (self.sample_every << _SAMPLE_RUN_BITS) - SAMPLE_RUN  # as in in_sample()
        traced: list[RowT] = []
        previous_session = b""
        is_kept, session_offset = False, 0
        for row in rows:
            session = row.session
            if session != previous_session:
                previous_session = session
                is_kept = session.startswith(KEPT_PREFIX)
                session_offset = crc32(session) if is_sampling else 0
            if is_kept or (is_sampling and not (session_offset + row.number) & mask):
                traced.append(row)
        return traced

    def _included_items(self, session: SessionId, items: Sequence[Any]) -> list[Any]:
        if not self._may_include(session):
            return []
        return [items[index] for index in self.included_indexes(session, [item.number for item in items])]

    def _may_include(self, session: SessionId) -> bool:
        return self._is_sampling or session.startswith(KEPT_PREFIX)

    def includes_proposal(self, batch: entries.Batch | None) -> int:
        """The flags for the Accept of ``batch``, which tell all nodes how to trace its slot.

        ``TRACED`` means that they emit events for the slot, and ``HELD`` that they tell their :class:`Holder`
        about it. A ``batch`` of None stands for a slot that begins a term.
        """
        flags = TRACED if batch is None or self._is_reported(batch) else UNTRACED
        if self.holder is None or self.level < 0:
            return flags
        return flags if batch and _MOVE_ENTRIES.isdisjoint(map(type, batch.entries)) else flags | HELD

    def _is_reported(self, batch: entries.Batch) -> bool:
        for entry in batch.entries:
            if isinstance(entry, (entries.Transact, entries.CrossPrepare)):
                if self._included_items(entry.session, entry.items):
                    return True
            elif isinstance(entry, (entries.PartPrepare, entries.Decide, entries.PartDecide)):
                if self.included_rows(entry.rows):
                    return True
            elif isinstance(entry, (entries.Abort, entries.OpenAccounts, AnyBulk)):
                if self.includes(entry.session, entry.number):
                    return True
            elif self.level > 0 and _is_traced_move(entry):
                return True
        return False

    def _includes_every_slot(self) -> bool:
        return self.level > 0 and self.all_slots

    # --- transactions at the leader ------------------------------------------------------

    def submitted(self, session: SessionId, item: entries.Item) -> None:
        if self.includes(session, item.number):
            self._emit_submit(session, item)

    def submitted_all(self, session: SessionId, items: list[entries.Item]) -> None:
        for item in self._included_items(session, items):
            self._emit_submit(session, item)

    def submitted_bulk(self, bulk: AnyBulk) -> None:
        if self.includes(bulk.session, bulk.number):
            sender, receiver = bulk.parties(1)
            first = (sender, -bulk.amounts[0], receiver, bulk.amounts[0])
            self._emit_submit(bulk.session, entries.Item(bulk.number, first), len(bulk.amounts))

    def _emit_submit(self, session: SessionId, item: entries.Item, bulk: int | None = None) -> None:
        if not (transfer_fields := _transfer_fields(item.legs, session.startswith(ZERO_PREFIX))):
            return
        tx = str(TxId(session, item.number))
        keep = session.startswith(KEPT_PREFIX) or None
        self._emit("tx.submit", tx=tx, legs=list(item.legs), keep=keep, bulk=bulk, **transfer_fields)

    def voted(self, votes: list[VoteRow]) -> None:
        for vote in self.included_rows(votes):
            fields: dict[str, Any] = {"s": vote.slot} if vote.slot else {}
            if vote.status:
                fields["why"] = reason_name(vote.status)
            self._emit("tx.vote", tx=str(TxId(vote.session, vote.number)), yes=not vote.status, **fields)

    def decided(self, slot: Slot, decisions: list[tuple[TxId, Unfinished]]) -> None:
        if included := set(self.included_rows([tx for tx, _ in decisions])):
            for tx, decision in decisions:
                if tx in included:
                    self._emit("tx.decide", tx=str(tx), s=slot, outcome=_outcome(decision.commit))

    # --- slots -----------------------------------------------------------------------------

    def accepted(self, slot: Slot, ballot: Ballot, value: bytes, flagged: int) -> None:
        """Trace the acceptance of a slot. ``flagged`` has the trace flags from the leader's Accept."""
        if flagged & HELD and self.holder:
            self._last_held = max(self._last_held, slot)
            self.holder.accepted(slot, ballot, value)
        flagged &= TRACED
        if not flagged and not self._includes_every_slot():
            return
        if len(self._slots) >= TRACED_MAX:
            self._slots.clear()
        self._slots.add(slot)
        self._highest_unchosen = max(self._highest_unchosen, slot)
        keep = (flagged and KEPT_PREFIX in value) or None  # searching the bytes saves decoding them
        self._emit(
            "paxos.accepted", s=slot, b=list(ballot), traced=bool(flagged) or None, keep=keep, batch=value
        )

    def chosen(self, watermark: Slot, ballot: Ballot) -> None:
        if self._last_held and self.holder:
            self.holder.chosen(watermark, ballot)
        if self._highest_unchosen or self._includes_every_slot():
            self._emit("paxos.chosen", s=watermark, b=list(ballot))
        if watermark >= self._highest_unchosen:
            self._highest_unchosen = 0

    def installed(self, watermark: Slot, ballot: Ballot) -> None:
        """A state transfer has moved the watermark."""
        if self._includes_every_slot():
            self._emit("paxos.chosen", s=watermark, b=list(ballot))

    def awaits_slot_after(self, applied: Slot) -> bool:
        return bool(self._slots) and max(self._slots) > applied

    def ignores(self, slot: Slot, value: bytes) -> bool:
        """Whether applying the slot is sure to emit no trace event.

        If so, the caller may skip :meth:`before_apply` and :meth:`applied`, and call only
        :meth:`note_results`.
        """
        return self.level <= 0 and slot not in self._slots and KEPT_PREFIX not in value

    def note_results(self, slot: Slot, value: bytes, results: list[Result]) -> None:
        if self._last_held and self.holder:
            self.holder.applied(slot, value, dict(_batch_states(self._cluster, results)))
            if slot >= self._last_held:
                self._last_held = 0
        for result in results:
            if type(result) is Applied:
                self.outcomes_applied += len(result.numbers)
            elif type(result) is PartDecided:
                self.outcomes_applied += len(result.acks)

    def before_apply(self, state: BankState, slot: Slot, batch: entries.Batch) -> dict[AccountId, int]:
        """The balances of the accounts that the slot's traced transactions name, for :meth:`applied`."""
        if state.cross.in_convoy:
            decisions = [entry for entry in batch.entries if type(entry) is entries.Decide]
            self._convoys = [convoy for entry in decisions for convoy in decided_by(state, entry)]
        if slot not in self._slots and not self._includes_every_slot():
            return {}
        accounts = state.accounts
        named = (
            account
            for legs in self._legs(state, batch)
            for account in dict.fromkeys(accounts_in(legs))
            if account in accounts
        )
        return {account: accounts[account].balance for account in islice(named, ACCOUNTS_MAX)}

    def _legs(self, state: BankState, batch: entries.Batch) -> Iterator[Flat]:
        for entry in batch.entries:
            if isinstance(entry, (entries.Transact, entries.CrossPrepare)):
                yield from (item.legs for item in self._included_items(entry.session, entry.items))
            elif isinstance(entry, AnyBulk) and entry.amounts and self.includes(entry.session, entry.number):
                named = dict.fromkeys(entry.parties(ACCOUNTS_MAX))
                yield from ((account, 0) for account in named)
            elif isinstance(entry, entries.PartPrepare):
                yield from (row.legs for row in self.included_rows(entry.rows))
            elif isinstance(entry, (entries.Decide, entries.PartDecide)):
                for row in self.included_rows(entry.rows):
                    if prepared := state.cross.prepared.get(TxId(row.session, row.number)):
                        yield prepared.legs

    def applied(
        self,
        state: BankState,
        slot: Slot,
        batch: entries.Batch,
        results: list[Result],
        before: dict[AccountId, int],
    ) -> None:
        """Emit the events for an applied slot: first the slot's own, then those of its traced transactions.

        Nothing is emitted unless the slot or one of its transactions is traced.
        """
        tx_events: list[_TxEvent] = []
        for result in results:
            self._add_events(state, slot, result, tx_events)
        while self._convoys:
            self._add_convoy(slot, *self._convoys.pop(), tx_events)
        if tx_events or slot in self._slots or self._includes_every_slot():
            self._slots.discard(slot)
            slot_fields = {**slot_contents(batch), **_account_fields(state, before)}
            batches = dict(_batch_states(self._cluster, results)) or None
            self._emit("paxos.applied", s=slot, batch=batch, **slot_fields, batches=batches)
            for kind, fields in tx_events:
                self._emit(kind, **fields)

    def _add_events(self, state: BankState, slot: Slot, result: Result, events: list[_TxEvent]) -> None:
        if isinstance(result, Applied):
            # The leader has flagged each slot with a sampled transaction.
            may_be_sampled = self._is_sampling and (self.all_aborts or slot in self._slots)
            if result.numbers and (may_be_sampled or result.session.startswith(KEPT_PREFIX)):
                events += self._outcome_events(slot, result)
        elif isinstance(result, CrossPrepared):
            if prepared := self.included_rows(result.prepared):
                events += _lock_events(state, prepared)
                events += self._member_locks(state, prepared)
        elif isinstance(result, PartPrepared):
            if votes := self.included_rows(result.votes):
                events += _lock_events(state, [vote for vote in votes if not vote.status])
        elif isinstance(result, PartDecided):
            for row in self.included_rows(result.acks):
                tx = TxId(row.session, row.number)
                decision = state.cross.finished.get(tx)
                outcome = _outcome(decision is not None and decision.commit)
                events.append(("tx.apply", {"tx": str(tx), "s": slot, "outcome": outcome}))

    def _member_locks(self, state: BankState, txs: list[TxId]) -> Iterator[_TxEvent]:
        """A ``tx.lock`` event for each traced member of the prepared convoys among ``txs``.

        A participant's events name only the convoy. From the events made here, ``trace/convoys.py`` learns
        which transactions those belong to.
        """
        for convoy in filter(None, map(state.cross.prepared.get, txs)):
            for member, _, item in members_of(convoy):
                if self.includes(*(tx := TxId(member.session, member.number))):
                    accounts = list(local_part(item, self._cluster)[0][::2])
                    lock = {
                        "tx": str(tx),
                        "s": convoy.slot,
                        "accounts": accounts,
                        **_membership(convoy, item),
                    }
                    yield "tx.lock", lock | _transfer_fields(item.legs)

    def _add_convoy(
        self, slot: Slot, convoy: Prepared, decision: entries.DecideRow, events: list[_TxEvent]
    ) -> None:
        """If ``convoy`` is traced, add its outcome to ``events``, and name it in the events of its members.

        The steps of two-phase commit are traced under the convoy's id, so a member's events need that id to
        be linked with them.
        """
        if not self.includes(*convoy.tx):
            return
        items = {TxId(member.session, member.number): item for member, _, item in members_of(convoy)}
        members = {str(tx): items[tx] for tx in self.included_rows(list(items))}
        for _, fields in events:
            if fields["tx"] in members:
                fields.update(_membership(convoy, members[fields["tx"]]))
        events.append(
            ("tx.apply", {"tx": str(convoy.tx), "s": slot, "outcome": _outcome(not decision.status)})
        )

    def _outcome_events(self, slot: Slot, applied: Applied) -> Iterator[_TxEvent]:
        included = self.included_indexes(applied.session, applied.numbers)
        aborted = (
            [i for i, outcome in enumerate(applied.outcomes) if outcome.status] if self.all_aborts else ()
        )
        for i in sorted({*included, *aborted}) if aborted else included:
            if applied.outcomes[i].is_fence:  # no abort: the transaction may have committed elsewhere
                continue
            tx, status = str(TxId(applied.session, applied.numbers[i])), applied.outcomes[i].status
            reason = reason_name(status) if status else None
            fields = {"tx": tx, "s": slot, "outcome": _outcome(not status), "why": reason}
            if statuses := applied.outcomes[i].statuses:
                fields["bulk"] = statuses.count(Status.COMMITTED)
            elif opened := applied.outcomes[i].opened:
                fields["opened"] = len(opened)
            yield "tx.apply", fields


def _is_traced_move(entry: entries.Entry) -> bool:
    # A batch has no number before its MovePrepare is applied, so all of those are traced. Rollbacks are rare.
    return isinstance(entry, (entries.MovePrepare, entries.MoveRollback, entries.MoveDrop)) or (
        isinstance(entry, _BATCH_ENTRIES) and is_traced_batch(entry.number)
    )


def _batch_states(own: ClusterId, results: list[Result]) -> Iterator[tuple[str, str]]:
    """The migrations that a slot has advanced, each as "<source>.<number>" and its state here."""
    for result in results:
        if isinstance(result, BatchStarted) and result.answer.phase == Phase.MIGRATING:
            yield f"{own}.{result.answer.number}", _PHASE_NAMES[Phase.MIGRATING]
        elif isinstance(result, BatchEnded):
            yield f"{own}.{result.number}", _PHASE_NAMES[result.phase]
        elif isinstance(result, BatchProgress) and result.step in STEP_NAMES:
            yield f"{result.source}.{result.number}", STEP_NAMES[result.step]


def _transfer_fields(legs: tuple[int, ...], is_zero: bool = False) -> dict[str, Any]:
    """The payer, the first payee, and the sum of all debits. Empty if nobody pays anybody."""
    leg_pairs = list(zip(accounts_in(legs), deltas_in(legs), strict=False))
    payer = next((account for account, delta in leg_pairs if delta < 0), None)
    payee = next((account for account, delta in leg_pairs if delta > 0), None)
    if is_zero and len(leg_pairs) > 1:
        payer, payee = legs[0], legs[2]
    if payer is None or payee is None:
        return {}
    return {"from": payer, "to": payee, "amt": -sum(delta for _, delta in leg_pairs if delta < 0)}


def _membership(convoy: Prepared, member: entries.CrossItem) -> dict[str, Any]:
    """The trace fields that say which convoy the transaction ``member`` is in.

    ``participant`` is the first other cluster in which the transaction credits an account, or else its first
    other cluster. ``not_in`` lists the convoy's clusters in which this transaction has no leg.
    """
    legs = zip(deltas_in(member.legs), member.homes, strict=True)
    _, participant = min((leg for leg in legs if leg[1] != convoy.coordinator), key=lambda leg: leg[0] <= 0)
    fields = {"convoy": str(convoy.tx), "members": len(convoy.members), "participant": participant}
    if foreign := sorted(set(convoy.homes).difference(member.homes)):
        fields["not_in"] = foreign
    return fields


def _outcome(is_committed: bool) -> str:
    return "committed" if is_committed else "aborted"


def _lock_events(state: BankState, rows: Sequence[TxReference]) -> list[_TxEvent]:
    """A ``tx.lock`` event for each of ``rows`` that is prepared.

    Every replica reports the locks of a prepared transaction, since every replica holds them.
    """
    return [
        (
            "tx.lock",
            {
                "tx": str(prepared.tx),
                "s": prepared.slot,
                "accounts": list(dict.fromkeys(prepared.legs[: 2 * ACCOUNTS_MAX : 2])),
            },
        )
        for row in rows
        if (prepared := state.cross.prepared.get(TxId(row.session, row.number))) is not None
    ]


def _account_fields(state: BankState, before: dict[AccountId, int]) -> dict[str, Any]:
    accounts = [account for account in before if account in state.accounts]  # the slot may move one away
    if not accounts:
        return {}
    return {
        "accounts": accounts,
        "before": [before[account] for account in accounts],
        "after": [state.accounts[account].balance for account in accounts],
        "locked": [account for account in accounts if account in state.cross.locks],
    }


def slot_contents(batch: entries.Batch) -> dict[str, Any]:
    names: dict[str, None] = {}  # an ordered set
    tx_count = 0
    for entry in batch.entries:
        names[ENTRIES[type(entry)].traced] = None
        if isinstance(entry, (entries.Transact, entries.CrossPrepare)):
            tx_count += len(entry.items)
        elif isinstance(entry, (entries.PartPrepare, entries.Decide, entries.PartDecide)):
            tx_count += len(entry.rows)
        elif isinstance(entry, AnyBulk):
            tx_count += len(entry.amounts)
    return {"has": list(names) or [NO_OP.traced], "count": tx_count}
