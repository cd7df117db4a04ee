"""Emits the trace events for applied slots and their transactions.

A transaction is traced if sampling selects it, or if its session id marks it as always traced. In an event,
the field ``s`` is the slot.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

from consensus.core.bank.machine import Applied, Result
from consensus.core.bank.migration_rules import BatchEnded, BatchProgress, BatchStarted
from consensus.core.bank.migration_state import Phase
from consensus.core.bank.twophase_results import CrossPrepared, PartDecided, PartPrepared
from consensus.core.paxos.context import Context
from consensus.core.replica.parts import Parts
from consensus.core.step_io import Event
from consensus.protocol.messages import entries
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.migration import STEP_NAMES, is_traced_batch
from consensus.protocol.types import AccountId, ClusterId, Slot, TxId

ACCOUNTS_MAX: Final = 64
"""How many accounts the event of an applied slot describes."""
_ENTRY_NAMES: Final[dict[type, str]] = {
    entries.OpenSession: "session",
    entries.Transact: "transfer",
    entries.Abort: "abort",
    entries.NewView: "new view",
    entries.EvictSessions: "session",
    entries.Resolve: "resolve",
    entries.CrossPrepare: "prepare",
    entries.PartPrepare: "prepare",
    entries.Decide: "decision",
    entries.PartDecide: "decision",
    entries.Finish: "finish",
    entries.Audit: "audit",
}
"""Names of entries in the trace; an entry that is not listed here is named ``move``."""
_PHASE_NAMES: Final = {Phase.MIGRATING: "frozen", Phase.FLIPPED: "flipped", Phase.ROLLED_BACK: "rolled back"}
_BATCH_ENTRIES: Final = (
    entries.MoveReserve,
    entries.MoveInstall,
    entries.MoveFlip,
    entries.MoveActivate,
    entries.MoveRollback,
    entries.MoveDrop,
)


def is_traced(ctx: Context, batch: entries.Batch) -> bool:
    """Whether a batch holds a traced transaction, or a step of a traced migration."""
    for entry in batch.entries:
        if isinstance(entry, (entries.Transact, entries.CrossPrepare)):
            if ctx.traces(entry.session) and ctx.traced_indexes(
                entry.session, [item.number for item in entry.items]
            ):
                return True
        elif isinstance(entry, (entries.PartPrepare, entries.Decide, entries.PartDecide)):
            if ctx.traced_rows(entry.rows):
                return True
        elif isinstance(entry, entries.Abort):
            if ctx.traces_tx(entry.session, entry.number):
                return True
        elif ctx.trace_level > 0 and _is_traced_move(entry):
            return True
    return False


def _is_traced_move(entry: entries.Entry) -> bool:
    # A batch has no number before its MovePrepare is applied, so all of those are traced.
    return isinstance(entry, entries.MovePrepare) or (
        isinstance(entry, _BATCH_ENTRIES) and is_traced_batch(entry.number)
    )


def traced_balances(replica: Parts, slot: Slot, batch: entries.Batch) -> dict[AccountId, int]:
    """The balances of the accounts that a slot's traced transactions name. Call before applying it."""
    if slot not in replica.acceptor.traced and not replica.ctx.traces_every_slot():
        return {}
    accounts = replica.machine.state.accounts
    named = (account for legs in _traced_legs(replica, batch) for account in legs[::2] if account in accounts)
    return {account: accounts[account].balance for account in islice(named, ACCOUNTS_MAX)}


def _traced_legs(replica: Parts, batch: entries.Batch) -> Iterator[tuple[int, ...]]:
    ctx = replica.ctx
    for entry in batch.entries:
        if isinstance(entry, (entries.Transact, entries.CrossPrepare)):
            indexes = ctx.traced_indexes(entry.session, [item.number for item in entry.items])
            yield from (entry.items[index].legs for index in indexes)
        elif isinstance(entry, entries.PartPrepare):
            yield from (row.legs for row in ctx.traced_rows(entry.rows))
        elif isinstance(entry, (entries.Decide, entries.PartDecide)):
            for row in ctx.traced_rows(entry.rows):
                if prepared := replica.machine.state.cross.prepared.get(TxId(row.session, row.number)):
                    yield prepared.legs


def trace_applied(
    replica: Parts, slot: Slot, batch: entries.Batch, results: list[Result], balances: dict[AccountId, int]
) -> None:
    """Emit events for the traced transactions of an applied slot. ``balances`` are those before it.

    An event for the slot itself comes first, if the slot is traced or any of its transactions is.
    """
    events = replica.ctx.out.events
    is_slot_traced = replica.acceptor.traced.applied(slot)
    first_new_index = len(events)
    for result in results:
        _trace_result(replica, slot, result)
    has_tx_events = len(events) > first_new_index
    if is_slot_traced or replica.ctx.traces_every_slot() or has_tx_events:
        fields = {"s": slot, "batch": batch, **_slot_fields(batch), **_account_fields(replica, balances)}
        fields["batches"] = dict(_batch_states(replica.ctx.cluster.id, results)) or None
        events.insert(first_new_index, Event("paxos.applied", fields))


def _batch_states(own: ClusterId, results: list[Result]) -> Iterator[tuple[str, str]]:
    """The migrations that a slot has advanced, each as "<source>.<number>" and its state here."""
    for result in results:
        if isinstance(result, BatchStarted) and result.answer.phase == Phase.MIGRATING:
            yield f"{own}.{result.answer.number}", _PHASE_NAMES[Phase.MIGRATING]
        elif isinstance(result, BatchEnded):
            yield f"{own}.{result.number}", _PHASE_NAMES[result.phase]
        elif isinstance(result, BatchProgress) and result.step in STEP_NAMES:
            yield f"{result.source}.{result.number}", STEP_NAMES[result.step]


def _account_fields(replica: Parts, before: dict[AccountId, int]) -> dict[str, Any]:
    state = replica.machine.state
    accounts = [account for account in before if account in state.accounts]  # the slot may move one away
    if not accounts:
        return {}
    return {
        "accounts": accounts,
        "before": [before[account] for account in accounts],
        "after": [state.accounts[account].balance for account in accounts],
        "locked": [account for account in accounts if account in state.cross.locks],
    }


def _slot_fields(batch: entries.Batch) -> dict[str, Any]:
    """The trace fields of a slot: the names of its entries (``has``) and its number of transactions."""
    names: dict[str, None] = {}  # an ordered set
    tx_count = 0
    for entry in batch.entries:
        names[_ENTRY_NAMES.get(type(entry), "move")] = None
        if isinstance(entry, (entries.Transact, entries.CrossPrepare)):
            tx_count += len(entry.items)
        elif isinstance(entry, (entries.PartPrepare, entries.Decide, entries.PartDecide)):
            tx_count += len(entry.rows)
    return {"has": list(names) or ["no-op"], "count": tx_count}


def _trace_result(replica: Parts, slot: Slot, result: Result) -> None:
    ctx = replica.ctx
    if isinstance(result, Applied):
        ctx.outcomes_applied += len(result.numbers)
        if result.numbers and ctx.traces(result.session):
            _trace_outcomes(replica, slot, result)
    elif isinstance(result, CrossPrepared):
        for tx in ctx.traced_rows(result.prepared):
            _trace_lock(replica, tx)
    elif isinstance(result, PartPrepared):
        for vote in ctx.traced_rows(result.votes):
            if not vote.status:  # a yes vote
                _trace_lock(replica, TxId(vote.session, vote.number))
    elif isinstance(result, PartDecided):
        ctx.outcomes_applied += len(result.acks)
        for row in ctx.traced_rows(result.acks):
            tx = TxId(row.session, row.number)
            decision = replica.machine.state.cross.finished.get(tx)
            outcome = "committed" if decision is not None and decision.commit else "aborted"
            ctx.event("tx.apply", tx=str(tx), s=slot, outcome=outcome)


def _trace_outcomes(replica: Parts, slot: Slot, applied: Applied) -> None:
    """Trace the sampled transactions and every abort. The node's telemetry later limits the abort events."""
    numbers, outcomes = applied.numbers, applied.outcomes
    sampled_indexes = replica.ctx.traced_indexes(applied.session, numbers)
    aborted_indexes = [i for i, outcome in enumerate(outcomes) if outcome.status]  # 0 means committed
    indexes = sorted({*sampled_indexes, *aborted_indexes}) if aborted_indexes else sampled_indexes
    for i in indexes:
        tx, status = str(TxId(applied.session, numbers[i])), outcomes[i].status
        outcome_name = "aborted" if status else "committed"
        reason = Status(status).name.lower() if status else None
        replica.ctx.event("tx.apply", tx=tx, s=slot, outcome=outcome_name, why=reason)


def _trace_lock(replica: Parts, tx: TxId) -> None:
    """Report the locks of a prepared transaction. Every replica holds them, since they are replicated."""
    prepared = replica.machine.state.cross.prepared.get(tx)
    if prepared is not None:
        accounts = list(prepared.legs[::2])  # legs is a flat tuple (account, delta, …)
        replica.ctx.event("tx.lock", tx=str(tx), s=prepared.slot, accounts=accounts)
