"""Makes a request with an Idempotency-Key run at most once.

The request first *claims* its key: it stores the key together with the ids that are reserved for its
transactions. Only then does it submit them. The bank holds their outcomes until the site has stored the
answer. If the process exits before that, a repeated request finds the ids under the key and gets the
outcomes from the bank. A request that does nothing leaves its key *vacant*, for the same request only.

References are stored with the claim. A request that has references but no key stores them at the same point.
"""

import asyncio
import contextlib
import datetime
import hashlib
from collections.abc import Coroutine, Iterator, Sequence
from typing import Any, Final, NamedTuple

import msgspec
from django.db import Error as DatabaseError
from msgspec import structs

from bankweb.identity.request_keys import owner_of as owner_of
from bankweb.ledger import undone
from bankweb.ledger.gateway import Reservation, gateway, identity, mapped
from bankweb.ledger.paying import lost_keys, scope
from bankweb.ledger.storage import key_rows, spent_keys
from bankweb.ledger.storage.records import BatchEnded, Claiming, Record, StoredClaim, spans_of
from bankweb.ledger.storage.stored_sessions import WentBackError
from bankweb.ledger.storage.unstored import unstored
from bankweb.orchestration.bank import topology
from bankweb.rest.problems import Problem
from bankweb.rest.retry import NO, SAME_KEY
from bankweb.store import StoreError, read, writer
from bankweb.tasks import finish, start
from consensus.client.results import KEYS_LOST, OTHER_BANK
from consensus.protocol.types import KEYED_MARK, NOTED_MARK, TxId, payer_of

STILL_RUNNING_S: Final = 2.0
"""A margin beyond the bank client's deadline.

Until the deadline and this margin have passed, an unanswered request may still be running in another process.
"""


def digest(kind: str, legs: Any) -> str:
    """The hash by which two requests under one key are compared. It is stored, so it must not change."""
    return hashlib.sha256(msgspec.msgpack.encode((kind, legs))).hexdigest()


class Key(NamedTuple):
    """An Idempotency-Key of ``owner``, with the hash of the request that uses it."""

    owner: str
    text: str
    digest: str

    @classmethod
    def of(cls, owner: str, text: str, items: Sequence[Record]) -> Key:
        if items[0].is_item:
            return cls(owner, text, digest("batch", [item.content for item in items]))
        return cls(owner, text, digest("single", items[0].content))


_NO_KEY: Final = Key("", "", "")
_running: dict[tuple[str, str], tuple[str, asyncio.Task[Any]]] = {}
"""The requests in flight in this process: (owner, Idempotency-Key) -> (hash of the request, its task)."""


async def run_once[T](key: Key | None, work: Coroutine[Any, Any, T]) -> T:
    """Complete ``work`` even if the caller disconnects, or wait for the request that already uses ``key``."""
    if key is None:
        return await finish(work)
    if key[:2] in _running:
        work.close()  # discards the coroutine without running it
        its_digest, task = _running[key[:2]]
        if its_digest != key.digest:
            raise reused_problem()
    else:
        task = start(work)
        _running[key[:2]] = (key.digest, task)
        task.add_done_callback(lambda _: _running.pop(key[:2], None))
    return await asyncio.shield(task)


def reused_problem() -> Problem:
    detail = "Idempotency-Key: it was sent with another body before; use a new key for a new request"
    return Problem("key_reused", detail, "Idempotency-Key")


async def claim(key: Key, items: Sequence[Record], *, keep: bool) -> tuple[StoredClaim, Reservation]:
    """Reserve transaction ids for ``items``, and store them under the Idempotency-Key ``key``.

    If an earlier request has stored the key already, this returns its claim, and gives up the new ids.

    Raises:
        Problem: the key belongs to another request, has expired, or could not be stored; nothing was done.
    """
    refusal = None
    found: StoredClaim | Problem | None
    try:
        reservation, found = await _reserve_or_find(key, items, keep)
    except Problem as problem:  # the key is stored all the same, vacant, unless an earlier request has it
        if problem.extra.get("reason") == KEYS_LOST:  # but it may be a lost one, which a restore brings back
            await refuse_if_spent(key[:2])
            raise
        refusal, reservation, found = problem, await gateway().reserve(0), _find_claim_in_memory(key)
    if found is None:
        attempt = await _attempt(key, reservation, items)
        with _withdrawn_on_failure(attempt, reservation):
            found = await _write_claim(key, attempt)
    if isinstance(found, StoredClaim) and found.is_new:
        if refusal is not None:
            raise refusal
        lost_keys.watch().confirm(reservation.tx_ids[-1])
        return found, reservation
    reservation.drop()
    if isinstance(found, Problem):
        raise found
    if found.body_hash != key.digest:
        raise reused_problem()
    if _is_being_released(key):
        detail = "the first request with this Idempotency-Key did nothing; send it again in a second"
        raise Problem("unavailable", detail)
    return found, reservation


async def refuse_for_good(key: Key) -> bool:
    """Keep the request of ``key`` from ever running under it. Returns False if the key has been claimed."""
    try:
        if _is_being_released(key):
            await unstored().flush()
        return await writer().write(key_rows.refuse, key)
    except StoreError as error:
        raise _unstored_problem(error) from error


def _unstored_problem(error: StoreError) -> Problem:
    return Problem("unavailable", f"{error}; nothing was sent now, send it again unchanged")


async def announce(items: Sequence[Record], *, keep: bool) -> Reservation:
    """Reserve ids for a request without an Idempotency-Key, and store its references before it is sent.

    Raises:
        Problem: the references could not be stored; nothing was done.
    """
    if not any(item.reference for item in items):
        return await gateway().reserve(0 if items[0].is_item else 1, keep=keep)
    reservation = await gateway().reserve(len(items), keep=keep, mark=NOTED_MARK)
    attempt = await _attempt(_NO_KEY, reservation, items)
    with _withdrawn_on_failure(attempt, reservation):
        await writer().write(key_rows.announce, attempt)
    return reservation


async def _attempt(key: Key, reservation: Reservation, items: Sequence[Record]) -> Claiming:
    ran_in, bank = gateway().incarnation, identity()
    referenced = [pair for pair in zip(items, reservation.tx_ids, strict=False) if pair[0].reference]
    announced = await mapped(lambda pair: Record.announced_as(*pair), referenced)
    return Claiming(*key, spans_of(reservation.tx_ids), ran_in, bank, announced)


@contextlib.contextmanager
def _withdrawn_on_failure(attempt: Claiming, reservation: Reservation) -> Iterator[None]:
    try:
        yield
    except StoreError as error:
        if isinstance(error.__cause__, WentBackError):
            reservation.drop()
            lost_keys.watch().compare_soon()
            raise lost_keys.problem() from error
        if attempt.tx_ids:  # it may be stored despite the error, so its ids stay reserved until it is gone
            start(unstored().store(attempt, reservation.drop))
        raise _unstored_problem(error) from error


@contextlib.contextmanager
def after_submitting(key: Key | None, tx_id: TxId) -> Iterator[None]:
    """Wraps the code that runs after a transaction was submitted, when it may have paid already.

    A failure there would normally become a 503, which tells the caller to send the request again. Without an
    Idempotency-Key that could pay twice, so the failure is raised as the Problem ``unconfirmed`` instead.
    """
    try:
        yield
    except (Problem, StoreError, DatabaseError) as error:
        if key is not None:
            raise
        detail = "the site failed after it had sent the request; look at the accounts before you repeat it"
        raise Problem("unconfirmed", detail, extra={"id": str(tx_id)}) from error


async def find(owner: str, text: str) -> StoredClaim | None:
    """The claim of ``owner``'s key ``text``; None if the key is unknown, vacant or spent."""
    key = Key(owner, text, "")
    if _is_being_released(key):
        return None
    return _find_claim_in_memory(key) or await read(key_rows.find_claim, owner, text)


async def refuse_if_spent(key: spent_keys.OwnedKey) -> None:
    if await read(spent_keys.among, [key]):
        raise spent_keys.problem()


def is_running(owner: str, text: str) -> bool:
    """Whether this process is at work on a request with this key, which it may not have claimed yet."""
    return (owner, text) in _running


async def refuse_if_of_unrelated_bank(claim: StoredClaim) -> None:
    """Raise a Problem (409) if the key was first used in another bank, from which this one was not restored.

    A site's database can outlive its bank, and the former bank's answer says nothing about the present one.
    """
    await undone.hear_of(claim.incarnation)
    if await undone.is_unrelated(claim.bank):
        if not await undone.origins():
            raise undone.origin_problem()
        detail = (
            f"the first request with this Idempotency-Key went to another bank, {claim.bank}; nothing was "
            "sent to this one, and to pay here you need a new key"
        )
        raise Problem("conflict", detail, "Idempotency-Key", extra={"reason": OTHER_BANK, "retry": NO})


async def release(claim: StoredClaim | None, reservation: Reservation, items: Sequence[Record] = ()) -> None:
    """Free the key, the ids and the references of a request that had no effect."""
    if claim is not None:
        attempt = Claiming(claim.actor, claim.key, claim.body_hash, claim.tx_ids)
        await unstored().store(attempt, reservation.drop)
    elif any(item.reference for item in items):
        await unstored().store(Claiming(*_NO_KEY, spans_of(reservation.tx_ids)), reservation.drop)
    else:
        reservation.drop()


def working_time_s() -> float:
    """For how many seconds a request without a stored answer may still be running, in any process."""
    return topology().timings.client_deadline_ms / 1e3 + STILL_RUNNING_S


def is_recent(created: datetime.datetime) -> bool:
    age_s = abs(datetime.datetime.now(datetime.UTC) - created).total_seconds()  # clocks can be set back
    return age_s < working_time_s()


def still_at_work_problem() -> Problem:
    """The 409 for a key whose first request is still running. It is the only 4xx that advises a retry."""
    detail = "the first request with this Idempotency-Key is still at work; ask again in a second"
    return Problem("conflict", detail, "Idempotency-Key", {"Retry-After": "1"}, {"retry": SAME_KEY})


async def _reserve_or_find(
    key: Key, items: Sequence[Record], keep: bool
) -> tuple[Reservation, StoredClaim | None]:
    """Reserve transaction ids for ``items``. Also returns an earlier claim of ``key``, if one is found.

    Without such a claim, this waits until the payers' clusters have opened the session of the ids, so that
    another process can ask for their outcomes if this one is killed. By then the client also knows the
    incarnation, which is stored with the key so that its answer can be corrected after a restore.
    """
    if refusal := await scope.refusal_of_new_keys():
        raise refusal
    reservation = await gateway().reserve(len(items), keep=keep, mark=KEYED_MARK)
    session, payers = reservation.tx_ids[0].session, {payer_of(item.legs) for item in items}
    watch = lost_keys.watch()
    is_open = await gateway().wait_safe_to_store(reservation, payers, wait_s=0.0)
    if not is_open or not watch.is_clear(session, payers):
        if found := _find_claim_in_memory(key) or await _read_claim(key):
            return reservation, found
        deadline_s = topology().timings.client_deadline_ms / 1e3
        try:
            await watch.refuse_if_lost()
            if not await gateway().wait_safe_to_store(reservation, payers, deadline_s):
                raise lost_keys.silent_problem()
            await watch.require_clear(session, payers, deadline_s)
        except Problem:
            reservation.drop()
            raise
    return reservation, _find_claim_in_memory(key)


async def _read_claim(key: Key) -> StoredClaim | None:
    if not _is_being_released(key):
        with contextlib.suppress(DatabaseError):  # writing the claim reports the error
            return await read(key_rows.find_claim, key.owner, key.text)
    return None


async def _write_claim(key: Key, attempt: Claiming) -> StoredClaim | Problem:
    """Store a claim. Returns the claim that holds the key, or the error if the key is spent."""
    was_being_released = _is_being_released(key)
    if was_being_released:
        unstored().retry()  # queues the release of the old claim now
    claim = await writer().write(_claim_all, attempt)
    if (
        was_being_released
        and isinstance(claim, StoredClaim)
        and not (claim.is_new or _is_being_released(key))
    ):
        # The writer may reorder writes within one commit, because it groups them by handler. The old claim
        # that was just found may therefore have been released right afterwards. That release is committed by
        # now, so a second attempt sees the true state of the key.
        claim = await writer().write(_claim_all, attempt)
    return claim


def _claim_all(attempts: list[Claiming]) -> list[StoredClaim | Problem]:
    return key_rows.claim(attempts, lost_keys.watch().confirmed)


def _is_being_released(key: Key) -> bool:
    return isinstance(unstored().under_key(key.owner, key.text), Claiming)


def _find_claim_in_memory(key: Key) -> StoredClaim | None:
    match unstored().under_key(key.owner, key.text):
        case Record(claim=StoredClaim() as claim) as record:
            answer = record.body if record.is_final else None
            return structs.replace(claim, is_new=False, answer=answer)
        case BatchEnded(claim=StoredClaim() as claim) as batch:
            return structs.replace(claim, is_new=False, answer=batch.body)
    return None
