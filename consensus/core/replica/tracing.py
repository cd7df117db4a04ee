"""Trace events of applied slots and their transactions.

A transaction is traced if it is in the sample, or if its session id marks it as *kept* (always traced).
"""

from __future__ import annotations

from typing import Any, Final

from consensus.core.bank.machine import Applied, Result
from consensus.core.bank.twophase_results import CrossPrepared, PartDecided, PartPrepared
from consensus.core.paxos.context import Context
from consensus.core.replica.parts import Parts
from consensus.core.step_io import Event
from consensus.protocol.messages import entries
from consensus.protocol.messages.client import Status
from consensus.protocol.types import Slot, TxId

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
"""Names of entries in the trace; every other entry is a ``move``."""


def is_traced(ctx: Context, batch: entries.Batch) -> bool:
    """Whether a batch holds a transaction that is kept or in the sample."""
    for entry in batch.entries:
        if isinstance(entry, (entries.Transact, entries.CrossPrepare)):
            if ctx.traces(entry.session) and ctx.sampled(
                entry.session, [item.number for item in entry.items]
            ):
                return True
        elif isinstance(entry, (entries.PartPrepare, entries.Decide, entries.PartDecide)):
            if ctx.traced_rows(entry.rows):
                return True
        elif isinstance(entry, entries.Abort) and ctx.traces_tx(entry.session, entry.number):
            return True
    return False


def trace_applied(replica: Parts, slot: Slot, batch: entries.Batch, results: list[Result]) -> None:
    """Report the traced transactions of an applied slot, and the slot itself if it is traced or holds one."""
    events = replica.ctx.out.events
    traced = replica.acceptor.traced.applied(slot)
    first_new = len(events)
    for result in results:
        _trace_result(replica, slot, result)
    if traced or replica.ctx.traces_every_slot() or len(events) > first_new:
        events.insert(first_new, Event("paxos.applied", {"s": slot, **_contents(batch)}))


def _contents(batch: entries.Batch) -> dict[str, Any]:
    """The trace fields of a slot: the names of its entries (``has``) and its number of transactions."""
    names: dict[str, None] = {}  # an ordered set
    count = 0
    for entry in batch.entries:
        names[_ENTRY_NAMES.get(type(entry), "move")] = None
        if isinstance(entry, (entries.Transact, entries.CrossPrepare)):
            count += len(entry.items)
        elif isinstance(entry, (entries.PartPrepare, entries.Decide, entries.PartDecide)):
            count += len(entry.rows)
    return {"has": list(names) or ["no-op"], "count": count}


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
            if not vote.status:
                _trace_lock(replica, TxId(vote.session, vote.number))
    elif isinstance(result, PartDecided):
        ctx.outcomes_applied += len(result.acks)
        for row in ctx.traced_rows(result.acks):
            tx = TxId(row.session, row.number)
            finished = replica.machine.state.cross.finished.get(tx)
            outcome = "committed" if finished is not None and finished.commit else "aborted"
            ctx.event("tx.apply", tx=str(tx), s=slot, outcome=outcome)


def _trace_outcomes(replica: Parts, slot: Slot, applied: Applied) -> None:
    """Trace the sampled transactions and every abort. The node's telemetry limits the aborts it sends."""
    numbers, outcomes = applied.numbers, applied.outcomes
    sampled = replica.ctx.sampled(applied.session, numbers)
    aborted = [i for i, outcome in enumerate(outcomes) if outcome.status]
    indexes = sorted({*sampled, *aborted}) if aborted else sampled
    for i in indexes:
        tx, status = str(TxId(applied.session, numbers[i])), outcomes[i].status
        outcome_name = "aborted" if status else "committed"
        why = Status(status).name.lower() if status else None
        replica.ctx.event("tx.apply", tx=tx, s=slot, outcome=outcome_name, why=why)


def _trace_lock(replica: Parts, tx: TxId) -> None:
    """Report the locks of a prepared transaction. Every replica holds them, since they are replicated."""
    prepared = replica.machine.state.cross.prepared.get(tx)
    if prepared is not None:
        accounts = list(prepared.legs[::2])
        replica.ctx.event("tx.lock", tx=str(tx), s=prepared.slot, accounts=accounts)
