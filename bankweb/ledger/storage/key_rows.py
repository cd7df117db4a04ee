"""Queries that claim, find and release Idempotency-Keys."""

import zlib
from itertools import compress
from typing import Any, Final

import msgspec
from django.db import connection
from django.utils import timezone

from bankweb.ledger.models import Claim
from bankweb.ledger.storage import references, spent_keys, stored_sessions
from bankweb.ledger.storage.records import Claiming, StoredClaim, text_of_spans, tx_ids_of
from bankweb.rest.problems import Problem, invalid

_VACANT: Final = "[]"


# Raw SQL: this runs for every keyed request, and the ORM would take longer than the query itself.
_INSERT_CLAIM: Final = """
    INSERT INTO ledger_claim (actor, key, body_hash, tx_ids, created, incarnation, bank)
    VALUES (%s, %s, %s, %s, %s, %s, %s)
    ON CONFLICT (actor, key) DO UPDATE SET
        tx_ids = excluded.tx_ids, created = excluded.created, incarnation = excluded.incarnation,
        bank = excluded.bank
    WHERE ledger_claim.tx_ids = '[]' AND ledger_claim.body_hash = excluded.body_hash
"""


def claim(attempts: list[Claiming], confirmed: tuple[str, int] | None = None) -> list[StoredClaim | Problem]:
    """Claim each key that is new or vacant. Returns the claim that now holds it, or why nothing may.

    ``confirmed`` is a transaction id that the database must still have (:mod:`.stored_sessions`).
    """
    now = timezone.now()
    created = connection.ops.adapt_datetimefield_value(now)
    actors, keys = {attempt.actor for attempt in attempts}, {attempt.key for attempt in attempts}
    # The index begins with the actor. Without that condition, the database would read every key.
    which = f"actor IN ({', '.join(['%s'] * len(actors))}) AND key IN ({', '.join(['%s'] * len(keys))})"
    with connection.cursor() as cursor:
        refusals = _refusals(cursor, attempts)
        rows = [
            (*_content(each), created, each.incarnation or None, each.bank)
            for each, refusal in zip(attempts, refusals, strict=True)
            if refusal is None
        ]
        cursor.executemany(_INSERT_CLAIM, rows)
        cursor.execute(
            f"SELECT id, actor, key, body_hash, tx_ids FROM ledger_claim WHERE {which}", [*actors, *keys]
        )
        id_by_content = {held[1:]: held[0] for held in cursor.fetchall()}
        claims: list[StoredClaim | Problem] = []
        new = []
        for each, refusal in zip(attempts, refusals, strict=True):
            content = _content(each)
            if refusal is not None:
                claims.append(refusal)
            elif row_id := id_by_content.get(content):
                new.append(each)
                claims.append(
                    StoredClaim(
                        row_id, True, *content[:3], each.tx_ids, None, now, each.incarnation, each.bank
                    )
                )
            else:
                claims.append(_earlier_claim(Claim.objects.get(actor=each.actor, key=each.key)))
        stored_sessions.advance_with(cursor, _highest_ids(new), confirmed)
    _insert_references(new)
    return claims


def _content(attempt: Claiming) -> tuple[str, str, str, str]:
    return attempt.actor, attempt.key, attempt.body_hash, text_of_spans(attempt.tx_ids)


def _refusals(cursor: Any, attempts: list[Claiming]) -> list[Problem | None]:
    """For each attempt, the error if its key is spent, for all requests or for this one."""
    keys = [(each.actor, each.key) for each in attempts]
    requests = [spent_keys.of_refusal(each.actor, each.key, each.body_hash) for each in attempts]
    spent = spent_keys.among_with(cursor, keys + requests)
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


def _highest_ids(attempts: list[Claiming]) -> stored_sessions.Numbers:
    return stored_sessions.highest((session, last) for each in attempts for session, _, last in each.tx_ids)


def announce(attempts: list[Claiming]) -> list[None]:
    """Store the references of requests that have no Idempotency-Key, before their transactions are sent."""
    stored_sessions.advance(_highest_ids(attempts))
    _insert_references(attempts)
    return [None] * len(attempts)


def _insert_references(attempts: list[Claiming]) -> None:
    references.insert(
        [(each, attempt.incarnation, attempt.bank) for attempt in attempts for each in attempt.announced]
    )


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
