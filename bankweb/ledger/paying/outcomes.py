"""Tells what became of transactions. Every answer, repeat, lookup and list comes from :func:`tell`."""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from msgspec.structs import asdict, replace

from bankweb.ledger import undone
from bankweb.ledger.gateway import gateway, incarnation, mapped
from bankweb.ledger.paying import keys
from bankweb.ledger.schemas import BatchResult, StoredResult, Transaction
from bankweb.ledger.storage import stored
from bankweb.ledger.storage.records import (
    UNKNOWN_OUTCOME_JSON,
    BatchEnded,
    Record,
    StoredClaim,
    indexed_spans_of,
    join_batch_results,
    tx_ids_of,
)
from bankweb.ledger.storage.unstored import unstored
from bankweb.rest import retry
from bankweb.rest.problems import Problem
from bankweb.rest.retry import NEW_KEY, NO, SAME_KEY, Retry
from consensus.client.results import SESSION_EXPIRED
from consensus.protocol.types import TxId, parse_tx_id


class Told(NamedTuple):
    """A transaction as it was answered, and what the bank holds of it now, after resets and restores."""

    record: Record
    now: StoredResult

    def retry(self, *, has_key: bool) -> Retry:
        outcome, reason = self.now.outcome, self.now.reason
        if reason == undone.RESTORED and not undone.is_any_cluster_silent():
            return NO  # every cluster has told what it knows
        advice = retry.after_outcome(outcome, reason, has_key=has_key, is_item=self.record.is_item)
        if advice == NEW_KEY and self.may_be_outdated():
            return SAME_KEY if has_key else NO
        return advice

    def may_be_outdated(self) -> bool:
        """Whether the site has not yet heard which incarnation the bank is in.

        Until then it cannot know of a restore, which can turn an abort into a commit.
        """
        return bool(self.record.incarnation) and not incarnation()

    def answer(self, *, has_key: bool) -> Transaction:
        fields = asdict(self.now)
        fields["reference"] = self.record.reference or None
        return Transaction(**fields, retry=self.retry(has_key=has_key))


async def batch_answer(told: Sequence[Told], *, has_key: bool) -> BatchResult:
    answers = await mapped(lambda each: each.answer(has_key=has_key), told)
    return BatchResult(answers, retry.after_batch(answer.retry for answer in answers))


async def tell(
    records: list[Record], claim: StoredClaim | None = None, *, may_resolve: bool, is_brief: bool = False
) -> list[Told]:
    """Pair each record with its result in the bank as it is now, after any resets and restores.

    Args:
        claim: the stored Idempotency-Key of the records' request, if the caller has sent that key. With it, a
            Problem is raised if a cluster does not say what a restore has kept. Without it, the outcome is
            unknown in that case.
        may_resolve: whether to ask for unknown outcomes, which aborts a transaction that has not run yet.
        is_brief: wait only briefly for outcomes that a restore may have changed.
    """
    if may_resolve:
        records = await resolve(records, claim)
    results = await (undone.results_now(records, is_brief) if claim is None else undone.correct(records))
    return list(map(Told, records, results))


async def under_key(
    claim: StoredClaim, items: Sequence[Record] = (), *, is_running: bool = False
) -> list[Told]:
    """What became of the request that first used the Idempotency-Key of ``claim``.

    If the caller is repeating that request, ``items`` are the transactions that it has sent now.

    Raises:
        Problem: the request may still be at work, or its outcome cannot be told.
    """
    await keys.refuse_if_of_unrelated_bank(claim)
    records = await stored.under_key(claim, items)
    if not records:
        if is_running or keys.is_recent(claim.created):
            raise keys.still_at_work_problem()
        records = await _unanswered(claim, items)
    told = await tell(records, claim, may_resolve=True)
    if not records[0].is_item and told[0].now.reason == undone.RESTORED:
        detail = (
            "the bank was restored after the first request with this Idempotency-Key, and cannot tell "
            "whether that payment is still there; check the accounts"
        )
        raise Problem("conflict", detail, "Idempotency-Key", extra={"reason": undone.RESTORED, "retry": NO})
    return told


async def _unanswered(claim: StoredClaim, items: Sequence[Record]) -> list[Record]:
    """Rebuild the records of a request whose site process died before it stored the answer.

    The stored key (``claim``) has only their ids. Their legs come from a retry of the request (``items``), or
    from the row that was stored for a transaction with a reference.
    """
    tx_ids = tx_ids_of(claim.tx_ids)
    if not items:
        announced = await stored.find_anywhere(tx_ids[0])
        if announced is None or announced[0].is_item:
            detail = "the request with this key has arrived, but its answer is not stored; repeat it"
            raise Problem("unavailable", f"{detail} with its key", extra={"retry": SAME_KEY})
        items = [announced[0]]
    sent = await mapped(lambda item: item.sent_in(claim.incarnation, claim.bank, claim), items)
    return await stored.with_later_outcomes(await mapped(Record.unanswered, sent, tx_ids))


async def resolve(
    records: list[Record], claim: StoredClaim | None = None, deadline_s: float | None = None
) -> list[Record]:
    """Ask the bank for the unknown outcomes of one request, and store them.

    If ``claim`` is given, they also become the stored answer to its Idempotency-Key.
    """
    asked = [index for index, record in enumerate(records) if record.is_open]
    if asked and not await undone.is_unrelated(records[0].bank):
        results = await asyncio.gather(*(undone.ask_bank(records[index], deadline_s) for index in asked))
        records = records.copy()
        for index, result in zip(asked, results, strict=True):
            records[index] = records[index].resolved(result)
        if any(result.reason == SESSION_EXPIRED for result in results):
            records = await stored.with_later_outcomes(records)  # the bank deletes what a site has stored
    learned = [records[index] for index in asked]
    if claim is None:
        final = [record for record in learned if record.is_final]
        await asyncio.gather(*(unstored().store(record, partial(_release, [record])) for record in final))
    elif claim.answer is None or UNKNOWN_OUTCOME_JSON in claim.answer:
        on_stored = partial(_release, learned)
        await store(records, tx_ids_of(claim.tx_ids), replace(claim, answer=None), learned, on_stored)
    return records


def _release(learned: list[Record]) -> None:
    gateway().release_resolved(parse_tx_id(record.tx) for record in learned if record.is_final)


async def store(
    records: list[Record],
    tx_ids: Sequence[TxId],
    claim: StoredClaim | None,
    once_unknown: list[Record],
    on_stored: Callable[[], None] | None = None,
) -> bool:
    """Store the answer to a request. Returns whether it is on disk, and would survive a crash."""
    first = records[0]
    if not first.is_item:
        return await unstored().store(first, on_stored)
    body, legs = join_batch_results([each.body for each in records]), [each.legs for each in records]
    spans = indexed_spans_of(tx_ids)
    ended = BatchEnded(body, spans, claim, once_unknown, first.incarnation, bank=first.bank, legs=legs)
    return await unstored().store(ended, on_stored)
