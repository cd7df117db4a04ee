"""Sends transactions to the bank: reserve ids, claim the key, submit, store the outcomes, answer.

A single transaction is treated as a batch of one. The bank keeps each outcome until the site's database has
stored it (:class:`.Reservation`). The site writes outcomes only through :mod:`..storage.unstored`, which
holds them while the database fails, and reports them only through :mod:`.outcomes`.
"""

import time
from collections.abc import Callable
from typing import Final

from bankweb.identity import action_log
from bankweb.ledger.gateway import gateway, identity, mapped
from bankweb.ledger.paying import keys, outcomes
from bankweb.ledger.paying.keys import Key
from bankweb.ledger.paying.outcomes import Told
from bankweb.ledger.paying.resolver import outcome_resolver
from bankweb.ledger.storage.records import Record, StoredClaim
from bankweb.ledger.storage.unstored import unstored
from bankweb.rest.problems import Extra, Problem, unsent
from consensus.client.results import COMMITTED, NO_MAJORITY, REFUSED, TxResult
from consensus.trace.words import in_words

RESOLVE_ROUNDS_MAX: Final = 5
RATE_PER_S: Final = 1.0
"""The average number of REST calls per second that can be traced."""
BURST: Final = 30.0
"""The number of REST calls that can be traced in a burst after an idle period."""


class Allowance:
    """A token bucket that limits how many REST calls are traced, since tracing is slow.

    Forms are always traced.
    """

    def __init__(self) -> None:
        self._tokens = BURST
        self._refilled_at_s = 0.0

    def should_trace(self, source: str, now_s: float | None = None) -> bool:
        """Whether to trace a transaction from ``source``. A traced REST call uses up one token.

        ``now_s`` overrides the monotonic clock.
        """
        if source != "rest":
            return True
        now_s = time.monotonic() if now_s is None else now_s
        self._tokens = min(BURST, self._tokens + RATE_PER_S * (now_s - self._refilled_at_s))
        self._refilled_at_s = now_s
        if self._tokens < 1:
            return False
        self._tokens -= 1
        return True


_allowance = Allowance()


async def send(items: list[Record], key: str, owner: str, *, must_trace: bool = False) -> list[Told]:
    """Run independent transactions, and tell their outcomes. ``key`` is one of ``owner``'s, or empty."""
    full_key = Key.of(owner, key, items) if key else None
    return await keys.run_once(full_key, _send(items, full_key, must_trace))


async def _send(items: list[Record], key: Key | None, must_trace: bool) -> list[Told]:
    is_batch = items[0].is_item
    is_payment = not is_batch and not items[0].is_opening
    keep = is_payment and (must_trace or _allowance.should_trace(items[0].source))
    if key is None:
        claim, reservation = None, await keys.announce(items, keep=keep)
    else:
        claim, reservation = await keys.claim(key, items, keep=keep)
    if claim is not None and not claim.is_new:
        told = await outcomes.under_key(claim, items)
        outcome_resolver().add(each.record for each in told if each.record.is_open)
        if not is_batch and told[0].now.outcome == REFUSED:  # its site died before it freed the key
            await keys.release(claim, reservation)
            raise Problem("refused", "the first request with this Idempotency-Key was refused; send it again")
        return told
    ran_in, bank = gateway().incarnation, identity()
    try:
        unstored().require_room()
        if is_batch:
            batch = [(item.legs, item.conditions) for item in items]
            results = await gateway().submit_all(batch, reservation.tx_ids)
        else:
            [item], [tx_id] = items, reservation.tx_ids
            results = [await gateway().submit(item.legs, tx_id, item.conditions, keep=keep)]
    except Problem:
        await keys.release(claim, reservation, items)
        raise
    if is_batch:
        summary = f"{sum(result.outcome == COMMITTED for result in results)} committed"
        await action_log.record(items[0].actor, "batch", {"transactions": len(items)}, summary)
    with keys.after_submitting(key, results[0].id):
        items = await mapped(lambda item: item.sent_in(ran_in, bank, claim), items)
        records = await _conclude(items, results, claim, reservation.release)
        told = await outcomes.tell(records, may_resolve=False)
    if not is_batch and results[0].outcome == REFUSED:
        await keys.release(claim, reservation)
        raise _refusal_problem(results[0])
    return told


async def _conclude(
    items: list[Record], results: list[TxResult], claim: StoredClaim | None, on_stored: Callable[[], None]
) -> list[Record]:
    records = await mapped(Record.resolved, items, results)
    unknown = [record for record in records if record.is_open]
    is_durable = await outcomes.store(records, [result.id for result in results], claim, unknown, on_stored)
    for _ in range(RESOLVE_ROUNDS_MAX):
        if is_durable or not unknown:
            break
        # The records are only in memory. After a crash, no process would know that it has to ask the bank for
        # these outcomes, so ask now.
        records = await outcomes.resolve(records, claim)
        unknown = [record for record in records if record.is_open]
    outcome_resolver().add(unknown)
    return records


def _refusal_problem(result: TxResult) -> Problem:
    reason = result.reason or "unavailable"
    extra: Extra = {"reason": reason, "id": str(result.id)}
    if reason == "overloaded":
        return unsent("overloaded", "the bank has too much to do", "send it again", extra, did="done")
    coordinator = result.clusters[0]  # no other cluster was asked
    cause = result.detail or f"cluster {coordinator} refused until the deadline: {in_words(reason)}"
    condition = " once a majority is up and connected" if reason == NO_MAJORITY else ""
    return unsent("refused", cause, f"send it again{condition}", extra, did="done")
