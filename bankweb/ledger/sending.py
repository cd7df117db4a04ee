"""Sends transactions, single or in batches, with or without an Idempotency-Key; each runs at most once.

A request first *claims* its key: it stores the key together with the ids reserved for its transactions. Only
then does it submit them, and the bank keeps their outcomes until the answer is stored. If the process exits
in between, a repeated request finds the ids and gets their outcomes from the bank.

After a transaction is submitted, the client gets its outcome even if the site's database fails (see
:mod:`bankweb.ledger.unstored`). A request runs to completion even if its client disconnects.
"""

from __future__ import annotations

import asyncio
import contextlib
import datetime
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Final, NamedTuple

from django.db import Error as DatabaseError
from msgspec import json, structs

from bankweb.identity import action_log
from bankweb.ledger import history, records, requests
from bankweb.ledger.allowance import Allowance
from bankweb.ledger.gateway import OUTCOME_DELETED_REASONS, YIELD_EVERY, Legs, Reservation, gateway
from bankweb.ledger.records import BatchEnded, Claimed, Claiming, Ended
from bankweb.ledger.resolver import unknown_outcomes
from bankweb.ledger.results import encode, to_body, to_stored
from bankweb.ledger.spans import indexed_spans_of, spans_of, tx_ids_of
from bankweb.ledger.unstored import unstored
from bankweb.orchestration.bank import topology
from bankweb.rest.problems import Problem
from bankweb.store import StoreError, read, writer
from bankweb.tasks import finish, start
from consensus.client.results import COMMITTED, NO_MAJORITY, REFUSED, UNKNOWN, TxResult
from consensus.protocol.types import TxId
from consensus.trace.words import in_words

STILL_RUNNING_S: Final = 2.0
"""A margin that is added to the bank client's deadline.

An unanswered request that is younger than their sum may still be running in another process.
"""
_UNKNOWN_OUTCOME_JSON: Final = b'"outcome":"unknown"'


class Answer(NamedTuple):
    """A REST response: ``status`` 200 or 202, encoded body, headers."""

    status: int
    body: bytes
    headers: dict[str, str]


class FormAnswer(NamedTuple):
    """``transaction`` as :func:`bankweb.ledger.history.describe` returns it, or the error."""

    transaction: dict[str, Any]
    error: str = ""


_running: dict[tuple[str, str], tuple[str, asyncio.Task[Answer]]] = {}
"""Keyed requests in flight in this process; a retry waits for the original request."""
_tracing_allowance = Allowance()
"""A rate limit on the transactions whose steps the nodes trace in full."""


async def _once(actor: str, key: str, digest: str, work: Coroutine[Any, Any, Answer]) -> Answer:
    """Run ``work``, or wait for the same request if it is already running."""
    original = _running.get((actor, key))
    if original is not None:
        work.close()
        original_digest, original_task = original
        if original_digest != digest:
            raise _key_reused()
        return await asyncio.shield(original_task)
    task = asyncio.ensure_future(work)
    _running[actor, key] = (digest, task)
    task.add_done_callback(lambda _: _running.pop((actor, key), None))
    return await asyncio.shield(task)


def _key_reused() -> Problem:
    detail = "Idempotency-Key: it was sent with another body before; use a new key for a new request"
    return Problem("key_reused", detail, "Idempotency-Key")


# --- single transactions -------------------------------------------------------------------------


async def single(actor: str, legs: Legs, key: str, source: str = "rest") -> Answer:
    """Run one transaction.

    Raises:
        Problem: refused, overloaded, or the key belongs to another request.
    """
    if not key:
        return await finish(_without_key(actor, legs, source))
    digest = requests.digest("single", legs)
    return await _once(actor, key, digest, _with_key(actor, legs, key, digest, source))


async def _without_key(actor: str, legs: Legs, source: str) -> Answer:
    is_traced = _tracing_allowance.takes(source)
    reservation = await gateway().reserve(1, keep=is_traced)
    try:
        return await _send(reservation, legs, actor, source, is_traced)
    except Problem:
        reservation.drop()
        raise


async def _with_key(actor: str, legs: Legs, key: str, digest: str, source: str) -> Answer:
    is_traced = _tracing_allowance.takes(source)
    reservation = await _reserve((legs,), actor, key, keep=is_traced)
    claimed = await _claim(reservation, actor, key, digest)
    if not claimed.is_new:
        return await _answer_repeat(claimed, legs, actor, source)
    try:
        return await _send(reservation, legs, actor, source, is_traced, claimed)
    except Problem:
        # The request had no effect, so release its key for a retry.
        await unstored().keep(_release_of(claimed), reservation.drop)
        raise


async def _send(
    reservation: Reservation,
    legs: Legs,
    actor: str,
    source: str,
    is_traced: bool,
    claimed: Claimed | None = None,
) -> Answer:
    """Submit the transaction under the reserved id. Raises Problem only if the transaction had no effect."""
    unstored().require_room()
    result = await gateway().submit(legs, reservation.tx_ids[0], keep=is_traced)
    return await _conclude(result, legs, actor, source, claimed, reservation.release)


async def _conclude(
    result: TxResult,
    legs: Legs,
    actor: str,
    source: str,
    claimed: Claimed | None = None,
    on_stored: Callable[[], None] | None = None,
) -> Answer:
    """Store the outcome of a transaction, then answer.

    Raises:
        Problem: it was refused.
    """
    ended = to_stored(result, legs, source, actor, claimed)
    is_durable = await unstored().keep(ended, on_stored)
    if result.outcome == UNKNOWN and not is_durable:
        # The record is only in memory, so after a crash no process could resolve this id. Try to resolve it
        # now.
        result = await gateway().resolve(result.id, legs)
        ended = to_stored(result, legs, source, actor, claimed)
        await unstored().keep(ended)
    if result.outcome == REFUSED:
        raise _refusal(result)
    if result.final:
        return Answer(200, ended.body, _position_header(ended.position))
    unknown_outcomes().add((ended,))
    return Answer(202, ended.body, {"Location": f"/api/transactions/{result.id}/", "Retry-After": "1"})


def _refusal(result: TxResult) -> Problem:
    reason = result.reason or "unavailable"
    extra = {"reason": reason, "id": str(result.id)}
    if reason == "overloaded":
        return Problem(
            "overloaded", "the bank has too much to do; nothing was done, send it again", extra=extra
        )
    cluster_ids = ", ".join(map(str, result.clusters))
    why = result.detail or f"cluster {cluster_ids} refused until the deadline: {in_words(reason)}"
    condition = " once a majority is up and connected" if reason == NO_MAJORITY else ""
    return Problem("refused", f"{why}; nothing was done, send it again{condition}", extra=extra)


def _position_header(position: str) -> dict[str, str]:
    return {"Session-Position": position} if position else {}


# --- keys ----------------------------------------------------------------------------------------


async def _reserve(items: Sequence[Legs], actor: str, key: str, *, keep: bool = False) -> Reservation:
    """Reserve ids, and wait until another process could resolve them if this one is killed.

    Raises:
        Problem: the cluster of a paying account does not answer (503); nothing was done.
    """
    reservation = await gateway().reserve(len(items), keep=keep)
    # Check without waiting first, because a repeated request does not need the new ids.
    if await gateway().wait_safe_to_store(reservation, items, 0.0) or await _is_claimed(actor, key):
        return reservation
    wait_s = topology().timings.client_deadline_ms / 1e3
    if await gateway().wait_safe_to_store(reservation, items, wait_s):
        return reservation
    reservation.drop()
    detail = "the cluster of a paying account does not answer; nothing was done, send it again"
    raise Problem("unavailable", detail)


async def _is_claimed(actor: str, key: str) -> bool:
    """Whether the key was used before. If so, the first request's ids are used instead of the new ones."""
    if unstored().under_key(actor, key) is not None:
        return True
    with contextlib.suppress(DatabaseError):
        return await read(records.is_claimed, actor, key)
    return False  # _claim runs next and reports the database error


async def _claim(reservation: Reservation, actor: str, key: str, digest: str) -> Claimed:
    """Claim ``key`` for the reserved ids. If an earlier request has claimed it, the ids are dropped.

    Raises:
        Problem: the key belongs to another request, or the claim could not be stored.
    """
    claimed = _claimed_in_memory(actor, key)
    if claimed is None:
        attempt = Claiming(actor, key, digest, spans_of(reservation.tx_ids))
        try:
            claimed = await _write_claim(attempt)
        except StoreError as error:
            # The claim may have been stored despite the error. Queue its deletion, and keep the ids reserved
            # until that is done.
            start(unstored().keep(attempt, reservation.drop))
            detail = f"{error}; nothing was sent, and under its Idempotency-Key it is safe to send again"
            raise Problem("unavailable", detail) from error
    if not claimed.is_new:
        reservation.drop()
        if claimed.body_hash != digest:
            raise _key_reused()
        if _is_being_released(actor, key):
            detail = "the first request with this Idempotency-Key did nothing; send it again in a second"
            raise Problem("unavailable", detail)
    return claimed


async def _write_claim(attempt: Claiming) -> Claimed:
    """Store a claim, and return the claim that holds the key.

    Raises:
        StoreError: the write was not confirmed.
    """
    was_being_released = _is_being_released(attempt.actor, attempt.key)
    if was_being_released:
        unstored().retry()  # queues the release now
    claimed = await writer().write(records.claim, attempt)
    if was_being_released and not claimed.is_new and not _is_being_released(attempt.actor, attempt.key):
        # A commit groups its writes by handler, so the release may have run after the claim and deleted the
        # row that was found. The release is stored by now, so a second attempt finds what really remains.
        claimed = await writer().write(records.claim, attempt)
    return claimed


def _is_being_released(actor: str, key: str) -> bool:
    """Whether the deletion of the key's claim still waits to be stored."""
    return isinstance(unstored().under_key(actor, key), Claiming)


def _claimed_in_memory(actor: str, key: str) -> Claimed | None:
    """The claim of a key whose answer still waits to be stored."""
    match unstored().under_key(actor, key):
        case Ended(claim=Claimed() as claimed) as ended:
            answer = ended.body if ended.is_final else None
            return structs.replace(claimed, is_new=False, answer=answer, position=ended.position)
        case BatchEnded(claim=Claimed() as claimed) as batch:
            return structs.replace(claimed, is_new=False, answer=batch.body)
    return None


def _release_of(claimed: Claimed) -> Claiming:
    """The item to pass to ``unstored().keep`` in order to delete a claim, which frees its key."""
    return Claiming(claimed.actor, claimed.key, claimed.body_hash, claimed.tx_ids)


async def _answer_repeat(claimed: Claimed, legs: Legs, actor: str, source: str) -> Answer:
    """Answer a repeated request with the same key."""
    if claimed.answer is not None:
        return Answer(200, claimed.answer, _position_header(claimed.position))
    [tx_id] = tx_ids_of(claimed.tx_ids)
    stored = await history.ended(str(tx_id))
    if stored is None:
        _require_old_claim(claimed)
    elif stored.outcome == REFUSED:
        await unstored().keep(_release_of(claimed))
        raise Problem("refused", "the first request with this Idempotency-Key was refused; send it again")
    if stored is None or not stored.is_final:
        result = await gateway().resolve(tx_id, legs)
        stored = await history.ended(str(tx_id)) if result.reason in OUTCOME_DELETED_REASONS else None
        if stored is None or not stored.is_final:
            return await _conclude(result, legs, actor, source, claimed)
    # Another request has resolved the transaction, and the bank may have deleted the outcome since. Answer
    # from the stored record.
    stored = structs.replace(stored, claim=claimed)
    await unstored().keep(stored)
    return Answer(200, stored.body, _position_header(stored.position))


def _require_old_claim(claimed: Claimed) -> None:
    """Raise a 409 for a recent claim, because another site process may still be running its request."""
    age_s = (datetime.datetime.now(datetime.UTC) - claimed.created).total_seconds()
    if age_s < topology().timings.client_deadline_ms / 1e3 + STILL_RUNNING_S:
        detail = "the first request with this Idempotency-Key is still at work; ask again in a second"
        raise Problem("conflict", detail, "Idempotency-Key", headers={"Retry-After": "1"})


# --- batches -------------------------------------------------------------------------------------


async def batch(actor: str, items: list[Legs], key: str) -> Answer:
    """Run independent transactions; the answer is ``{"results": […]}``, in order.

    Raises:
        Problem: overloaded, or the key belongs to another request.
    """
    if not key:
        return await finish(_run_batch(actor, items))
    digest = requests.digest("batch", items)
    return await _once(actor, key, digest, _keyed_batch(actor, items, key, digest))


async def _keyed_batch(actor: str, items: list[Legs], key: str, digest: str) -> Answer:
    reservation = await _reserve(items, actor, key)
    claimed = await _claim(reservation, actor, key, digest)
    if not claimed.is_new:
        return await _answer_repeated_batch(claimed, items)
    return await _run_batch(actor, items, reservation, claimed)


async def _run_batch(
    actor: str, items: list[Legs], reservation: Reservation | None = None, claimed: Claimed | None = None
) -> Answer:
    try:
        unstored().require_room()
    except Problem:
        if reservation is not None and claimed is not None:
            await unstored().keep(_release_of(claimed), reservation.drop)
        raise
    results = await gateway().submit_all(items, None if reservation is None else reservation.tx_ids)
    committed = sum(result.outcome == COMMITTED for result in results)
    await action_log.record(actor, "batch", {"transactions": len(items)}, f"{committed} committed")
    on_stored = None if reservation is None else reservation.release
    return await _conclude_batch(actor, results, items, claimed, on_stored)


async def _conclude_batch(
    actor: str,
    results: Sequence[TxResult],
    items: list[Legs],
    claimed: Claimed | None = None,
    on_stored: Callable[[], None] | None = None,
) -> Answer:
    encoded_results: list[bytes] = []
    for offset in range(0, len(results), YIELD_EVERY):
        # Encoded in pieces, so that other tasks can run in between.
        encoded_results += [encode(to_body(result)) for result in results[offset : offset + YIELD_EVERY]]
        await asyncio.sleep(0)
    unknown = [
        to_stored(result, legs, "batch", actor)
        for result, legs in zip(results, items, strict=True)
        if result.outcome == UNKNOWN
    ]
    return await _store_batch(encoded_results, [result.id for result in results], unknown, claimed, on_stored)


async def _store_batch(
    encoded_results: Sequence[bytes],
    tx_ids: Sequence[TxId],
    individual_records: list[Ended],
    claimed: Claimed | None,
    on_stored: Callable[[], None] | None = None,
) -> Answer:
    body = b'{"results":[' + b",".join(encoded_results) + b"]}"
    await unstored().keep(BatchEnded(body, indexed_spans_of(tx_ids), claimed, individual_records), on_stored)
    unknown_outcomes().add(ended for ended in individual_records if not ended.is_final)
    return Answer(200, body, {})


async def _answer_repeated_batch(claimed: Claimed, items: list[Legs]) -> Answer:
    """The answer to a repeated batch, with outcomes that were unknown at first and are now final."""
    if claimed.answer is None:
        _require_old_claim(claimed)
        encoded_results = [b""] * len(items)  # no result is known yet
    elif _UNKNOWN_OUTCOME_JSON not in claimed.answer:
        return Answer(200, claimed.answer, {})
    else:
        encoded_results = [bytes(encoded) for encoded in records.results_of(claimed.answer)]
    tx_ids = tx_ids_of(claimed.tx_ids)
    unknown_indexes = [
        index
        for index, encoded in enumerate(encoded_results)
        if not encoded or _UNKNOWN_OUTCOME_JSON in encoded
    ]
    bodies = await history.final([str(tx_ids[index]) for index in unknown_indexes])
    to_resolve = [index for index in unknown_indexes if str(tx_ids[index]) not in bodies]
    results = await asyncio.gather(*(gateway().resolve(tx_ids[index], items[index]) for index in to_resolve))
    resolved = [
        to_stored(result, items[index], "batch", claimed.actor)
        for index, result in zip(to_resolve, results, strict=True)
    ]
    bodies |= {ended.tx: ended.body for ended in resolved}
    # Other requests may have resolved some of them, and the bank may have deleted those outcomes.
    bodies |= await history.final([ended.tx for ended in resolved if not ended.is_final])
    for index in unknown_indexes:
        encoded_results[index] = bodies[str(tx_ids[index])]
    return await _store_batch(encoded_results, tx_ids, resolved, structs.replace(claimed, answer=None))


# --- forms ---------------------------------------------------------------------------------------


async def from_form(actor: str, legs: Legs, key: str) -> FormAnswer:
    """Send the transfer of a form; its hidden key prevents a double click from sending it twice."""
    try:
        answer = await single(actor, legs, key, "form")
    except Problem as problem:
        return FormAnswer({}, problem.detail)
    body = json.decode(answer.body)
    transaction = None
    with contextlib.suppress(DatabaseError):
        transaction = await history.find(body["id"])
    if transaction is None:
        # The answer is valid even if the stored transaction cannot be read.
        ended = Ended(body["id"], body["outcome"], answer.body, legs, "form", actor)
        transaction = history.describe_ended(ended, datetime.datetime.now(datetime.UTC))
    return FormAnswer(transaction)
