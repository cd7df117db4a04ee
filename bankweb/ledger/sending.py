"""Sends a single transaction to the bank: reserve an id, claim the key, submit, store the outcome, answer.

The outcome travels one way. The bank holds it until the site's database has it (:class:`.Reservation`). The
site writes it only through :mod:`.unstored`, which bridges a failure of the database, and reads it through
:mod:`.history`. A request with an Idempotency-Key also stores its answer under that key (:mod:`.keys`),
because a key must outlive the history, which is limited in number.
"""

from __future__ import annotations

import contextlib
import datetime
import time
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from django.db import Error as DatabaseError
from msgspec import json, structs

from bankweb.ledger import history, keys, records, undone
from bankweb.ledger.gateway import OUTCOME_DELETED_REASONS, Legs, gateway
from bankweb.ledger.keys import Key
from bankweb.ledger.records import (
    Ended,
    StoredClaim,
    encode,
    to_record,
    tx_ids_of,
)
from bankweb.ledger.resolver import outcome_resolver
from bankweb.ledger.unstored import unstored
from bankweb.rest.problems import Extra, Problem
from consensus.client.results import NO_MAJORITY, REFUSED, UNKNOWN, TxResult
from consensus.trace.words import in_words

RESOLVE_ROUNDS_MAX: Final = 5
RATE_PER_S: Final = 50.0
"""The average number of REST calls per second that can be traced."""
BURST: Final = 100.0
"""The number of REST calls that can be traced in a burst after an idle period."""


class Answer(NamedTuple):
    status: int
    body: bytes
    headers: dict[str, str]


class FormAnswer(NamedTuple):
    transaction: dict[str, Any]
    error: str = ""


class Allowance:
    """A token bucket that limits how many REST calls are kept, which slows the site down. All forms are."""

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


async def send_single(actor: str, legs: Legs, key: str, source: str = "rest", owner: str = "") -> Answer:
    full_key = Key.of(owner or actor, key, "single", legs)
    return await keys.run_once(full_key, _send(actor, legs, full_key, source))


async def _send(actor: str, legs: Legs, key: Key | None, source: str) -> Answer:
    keep = _allowance.should_trace(source)
    reservation = await gateway().reserve(1, keep=keep)
    claim = None if key is None else await keys.claim(key, reservation, (legs,))
    if claim is not None and not claim.is_new:
        return await _single_as_of_now(await _answer_repeated_single(claim, legs, actor, source), claim, legs)
    sent_in = gateway().incarnation
    try:
        unstored().require_room()
        result = await gateway().submit(legs, reservation.tx_ids[0], keep=keep)
    except Problem:
        await keys.release(claim, reservation)
        raise
    answer = await _conclude(result, legs, actor, source, claim, reservation.release, sent_in)
    if result.outcome == REFUSED:
        await keys.release(claim, reservation)
        raise _refusal_problem(result)
    return answer


async def _conclude(
    result: TxResult,
    legs: Legs,
    actor: str,
    source: str,
    claim: StoredClaim | None,
    on_stored: Callable[[], None] | None = None,
    sent_in: int = 0,
) -> Answer:
    record = to_record(result, legs, source, actor, claim, sent_in)
    is_durable = await unstored().store(record, on_stored)
    for _ in range(RESOLVE_ROUNDS_MAX):
        if record.outcome != UNKNOWN or is_durable:
            break
        # The record is only in memory. After a crash, no process would know that it has to ask the bank for
        # this outcome, so ask now.
        record = to_record(await gateway().resolve(result.id, legs), legs, source, actor, claim, sent_in)
        is_durable = await unstored().store(record)
    if record.outcome != UNKNOWN:
        return Answer(200, record.body, _position_header(record.position))
    outcome_resolver().add((record,))
    return Answer(202, record.body, {"Location": f"/api/transactions/{result.id}/", "Retry-After": "1"})


def _refusal_problem(result: TxResult) -> Problem:
    reason = result.reason or "unavailable"
    extra: Extra = {"reason": reason, "id": str(result.id)}
    if reason == "overloaded":
        return Problem(
            "overloaded", "the bank has too much to do; nothing was done, send it again", extra=extra
        )
    cluster_ids = ", ".join(map(str, result.clusters))
    cause = result.detail or f"cluster {cluster_ids} refused until the deadline: {in_words(reason)}"
    condition = " once a majority is up and connected" if reason == NO_MAJORITY else ""
    return Problem("refused", f"{cause}; nothing was done, send it again{condition}", extra=extra)


def _position_header(position: str) -> dict[str, str]:
    return {"Session-Position": position} if position else {}


# --- a repeated request --------------------------------------------------------------------------


async def _answer_repeated_single(claim: StoredClaim, legs: Legs, actor: str, source: str) -> Answer:
    if claim.answer is not None:
        return Answer(200, claim.answer, _position_header(claim.position))
    [tx_id] = tx_ids_of(claim.tx_ids)
    stored_record = await history.find_record(str(tx_id))
    if stored_record is None:
        keys.refuse_if_recent(claim)
    elif stored_record.outcome == REFUSED:
        await keys.release(claim)
        raise Problem("refused", "the first request with this Idempotency-Key was refused; send it again")
    if stored_record is None or not stored_record.is_final:
        result = await gateway().resolve(tx_id, legs)
        stored_record = None
        if result.reason in OUTCOME_DELETED_REASONS:  # another request may have just stored the outcome
            stored_record = await history.find_record(str(tx_id))
        if stored_record is None or not stored_record.is_final:
            return await _conclude(result, legs, actor, source, claim)
    # Another request has stored the final outcome. Answer from that record, and attach it to the claim.
    stored_record = structs.replace(stored_record, claim=claim)
    await unstored().store(stored_record)
    return Answer(200, stored_record.body, _position_header(stored_record.position))


async def _single_as_of_now(answer: Answer, claim: StoredClaim, legs: Legs) -> Answer:
    await undone.hear_of(claim.incarnation)
    if answer.status != 200 or not undone.is_past(claim.incarnation):
        return answer
    [body] = await undone.correct([json.decode(answer.body)], claim, [legs])
    if body["outcome"] == UNKNOWN:
        detail = (
            "the bank was restored after the first request with this Idempotency-Key, and cannot tell "
            "whether that payment is still there; check the accounts"
        )
        raise Problem("conflict", detail, "Idempotency-Key")
    return Answer(200, encode(body), _position_header(records.format_session_position(body)))


# --- forms ---------------------------------------------------------------------------------------


async def send_from_form(actor: str, legs: Legs, key: str, owner: str = "") -> FormAnswer:
    """Send the transfer of a form; its hidden key prevents a double click from sending it twice."""
    try:
        answer = await send_single(actor, legs, key, "form", owner)
    except Problem as problem:
        return FormAnswer(transaction={}, error=problem.detail)
    body = json.decode(answer.body)
    transaction = None
    with contextlib.suppress(DatabaseError):
        transaction = await history.find(body["id"])
    if body["reason"] == undone.UNDONE:
        transaction = None  # the stored row has the first answer
    if transaction is None:
        # The answer is valid even if the stored transaction cannot be read.
        record = Ended(body["id"], body["outcome"], answer.body, legs, "form", actor)
        transaction = history.describe_record(record, datetime.datetime.now(datetime.UTC))
    return FormAnswer(transaction)
