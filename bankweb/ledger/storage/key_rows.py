"""Queries that claim, find and release Idempotency-Keys."""

import zlib
from itertools import compress
from typing import Final

import msgspec
from django.utils import timezone

from bankweb.ledger.models import Claim
from bankweb.ledger.storage import references, spent_keys, stored_sessions
from bankweb.ledger.storage.records import Claiming, StoredClaim, text_of_spans, tx_ids_of
from bankweb.rest.problems import Problem, invalid
from bankweb.store import execute_for, sql_time

_VACANT: Final = "[]"
_INSERT_CLAIMS: Final = """
    INSERT INTO ledger_claim (actor, key, tx_ids, body_hash, created, incarnation, bank) VALUES {}
    ON CONFLICT (actor, key) DO UPDATE SET
        tx_ids = excluded.tx_ids, created = excluded.created, incarnation = excluded.incarnation,
        bank = excluded.bank
    WHERE ledger_claim.tx_ids = '[]' AND ledger_claim.body_hash = excluded.body_hash
    RETURNING id, actor, key, tx_ids
"""


def claim(attempts: list[Claiming], confirmed: tuple[str, int] | None = None) -> list[StoredClaim | Problem]:
    """Claim each key that is new or vacant. Returns the claim that now holds it, or why nothing may.

    ``confirmed`` is a transaction id that the database must still have (:mod:`.stored_sessions`).
    """
    now, refusals = timezone.now(), _refusals(attempts)
    created = sql_time(now)
    rows = (
        (*_identity(each), each.body_hash, created, each.incarnation or None, each.bank)
        for each, refusal in zip(attempts, refusals, strict=True)
        if refusal is None
    )
    new_ids = {row[1:]: row[0] for row in execute_for(_INSERT_CLAIMS, rows)}
    claims: list[StoredClaim | Problem] = []
    new = []
    for each, refusal in zip(attempts, refusals, strict=True):
        if row_id := new_ids.get(_identity(each)):
            new.append(each)
            request = each.actor, each.key, each.body_hash, each.tx_ids
            claims.append(StoredClaim(row_id, True, *request, None, now, each.incarnation, each.bank))
        else:
            claims.append(refusal or _earlier_claim(Claim.objects.get(actor=each.actor, key=each.key)))
    announce(new, confirmed)
    return claims


def _identity(attempt: Claiming) -> tuple[str, str, str]:
    return attempt.actor, attempt.key, text_of_spans(attempt.tx_ids)


def _refusals(attempts: list[Claiming]) -> list[Problem | None]:
    """For each attempt, the error if its key is spent, for all requests or for this one."""
    keys = [(each.actor, each.key) for each in attempts]
    requests = [spent_keys.of_refusal(each.actor, each.key, each.body_hash) for each in attempts]
    spent = spent_keys.among(keys + requests)
    return [
        spent_keys.problem() if key in spent else _refused_problem() if request in spent else None
        for key, request in zip(keys, requests, strict=True)
    ]


def _refused_problem() -> Problem:
    detail = "this request was refused before, when one of its accounts did not exist, and stays refused"
    return invalid("Idempotency-Key", f"{detail}; check the accounts, and send it under a new key")


def refuse(requests: list[tuple[str, str, str]]) -> list[bool]:
    """Keep each ``(owner, key, hash of the body)`` from ever being claimed. False if the key is in use."""
    are_refused = [find_claim(owner, key) is None for owner, key, _ in requests]
    refused = {spent_keys.of_refusal(*each) for each in compress(requests, are_refused)}
    spent_keys.add(refused - spent_keys.among(refused))
    return are_refused


def announce(attempts: list[Claiming], confirmed: tuple[str, int] | None = None) -> list[None]:
    """Store the ids and the references of requests, before their transactions are sent."""
    last_ids = ((session, last) for each in attempts for session, _, last in each.tx_ids)
    stored_sessions.advance(stored_sessions.highest(last_ids), confirmed)
    references.insert(
        [(each, attempt.incarnation, attempt.bank) for attempt in attempts for each in attempt.announced]
    )
    return [None] * len(attempts)


def find_claim(actor: str, key: str) -> StoredClaim | None:
    row = Claim.objects.select_related("batch").filter(actor=actor, key=key).exclude(tx_ids=_VACANT).first()
    return None if row is None else _earlier_claim(row)


def _earlier_claim(row: Claim) -> StoredClaim:
    answer = bytes(row.answer) if row.answer is not None else None
    if row.batch is not None:
        answer = zlib.decompress(row.batch.body)
    return StoredClaim(
        id=row.pk,
        is_new=False,
        actor=row.actor,
        key=row.key,
        body_hash=row.body_hash,
        tx_ids=msgspec.json.decode(row.tx_ids),
        answer=answer,
        created=row.created,
        incarnation=row.incarnation or 0,
        bank=row.bank or "",
    )


def release(attempts: list[Claiming]) -> list[None]:
    """Free the Idempotency-Keys of requests that had no effect, so that a retry can run.

    A key is not freed if an answer has been stored for it in the meantime.
    """
    for attempt in attempts:
        own = Claim.objects.filter(actor=attempt.actor, key=attempt.key, tx_ids=text_of_spans(attempt.tx_ids))
        own.filter(answer__isnull=True, batch__isnull=True).update(tx_ids=_VACANT)
        references.withdraw([str(tx_id) for tx_id in tx_ids_of(attempt.tx_ids)])
    return [None] * len(attempts)
