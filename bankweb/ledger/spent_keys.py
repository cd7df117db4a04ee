"""Remembers a hash of each Idempotency-Key whose answer has been deleted, so that the key never pays again.

A key is stored with its answer for a day. The transaction that deletes that row adds the hash.
"""

import hashlib
from collections.abc import Iterable
from typing import Any, Final

from django.conf import settings
from django.db import connection

from bankweb.rest.problems import Problem
from bankweb.rest.retry import NO
from consensus.client.results import ANSWER_EXPIRED

type OwnedKey = tuple[str, str]
"""A key's owner, and its text."""

_INSERT: Final = "INSERT INTO ledger_spentkey (hash) VALUES (%s) ON CONFLICT (hash) DO NOTHING"
_TRIM: Final = "DELETE FROM ledger_spentkey WHERE id <= (SELECT max(id) FROM ledger_spentkey) - %s"


def of_bulk(owner: str, text: str) -> OwnedKey:
    """Bulk requests have keys of their own. No other key has a line break."""
    return owner, f"bulk\n{text}"


def _hash_of(key: OwnedKey) -> bytes:
    return hashlib.sha256("\n".join(key).encode()).digest()[:16]


def add(keys: Iterable[OwnedKey]) -> None:
    with connection.cursor() as cursor:
        cursor.executemany(_INSERT, [(_hash_of(key),) for key in keys])
        cursor.execute(_TRIM, (settings.KEPT_KEYS_MAX,))


def among(keys: Iterable[OwnedKey]) -> set[OwnedKey]:
    """Call it after looking for a key's row, which another site may be replacing by its hash."""
    with connection.cursor() as cursor:
        return among_with(cursor, keys)


def among_with(cursor: Any, keys: Iterable[OwnedKey]) -> set[OwnedKey]:
    by_hash = {_hash_of(key): key for key in keys}
    places = ", ".join(["%s"] * len(by_hash))
    cursor.execute(f"SELECT hash FROM ledger_spentkey WHERE hash IN ({places})", list(by_hash))
    return {by_hash[bytes(found)] for (found,) in cursor.fetchall()}


def problem() -> Problem:
    detail = (
        f"this Idempotency-Key was used over {settings.KEY_HOURS} hours ago, and its answer is gone; nothing "
        "was sent now, and the payer's statement tells whether it paid then"
    )
    return Problem("conflict", detail, "Idempotency-Key", extra={"reason": ANSWER_EXPIRED, "retry": NO})
