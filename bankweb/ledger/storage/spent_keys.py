"""Remembers a hash of each Idempotency-Key whose answer has been deleted, so that the key never pays again.

A key is stored with its answer for a day. The transaction that deletes that row adds the hash. A request that
names an account that does not exist leaves a hash too (:func:`of_refusal`).

A hash includes the owner's id. So one that a backup has brought from another database has a prefix that names
that database, and a key is also looked for under the ids that its owner had there.
"""

import hashlib
from collections.abc import Iterable, Sequence
from typing import Final

from django.conf import settings

from bankweb.identity.request_keys import USER_MARK
from bankweb.rest.problems import Problem
from bankweb.rest.retry import NO
from bankweb.store import execute, execute_for
from consensus.client.results import ANSWER_EXPIRED

type OwnedKey = tuple[str, str]
"""A key's owner, and its text."""

HASH_BYTES: Final = 16
_INSERT: Final = "INSERT INTO ledger_spentkey (hash) VALUES {} ON CONFLICT (hash) DO NOTHING"
_TRIM: Final = "DELETE FROM ledger_spentkey WHERE id <= (SELECT max(id) FROM ledger_spentkey) - %s"
_FORMER_OWNERS: Final = "SELECT database, former, owner FROM ledger_formerowner WHERE owner IN ({})"


def of_bulk(owner: str, text: str) -> OwnedKey:
    """The form in which a bulk request's key is hashed, so that it never equals another request's key.

    The added prefix contains a line break, which no Idempotency-Key can contain.
    """
    return owner, f"bulk\n{text}"


def of_refusal(owner: str, text: str, body_hash: str) -> OwnedKey:
    """The form in which a key is spent for one refused request, and stays free for any other."""
    return owner, f"refused {body_hash}\n{text}"


def _hash_of(key: OwnedKey) -> bytes:
    return hashlib.sha256("\n".join(key).encode()).digest()[:HASH_BYTES]


def prefix_of(database: str) -> bytes:
    return hashlib.sha256(database.encode()).digest()[:8]


def add(keys: Iterable[OwnedKey]) -> None:
    execute_for(_INSERT, [(_hash_of(key),) for key in keys])
    execute(_TRIM, (settings.KEPT_KEYS_MAX,))


def add_hashes(hashes: Sequence[bytes]) -> None:
    """Insert the hashes that are not stored yet.

    The stored ones are filtered out first: even a failed insert uses up a row id, and the table's size is
    bounded by counting ids.
    """
    stored = _stored(hashes)
    execute_for(_INSERT, [(each,) for each in hashes if each not in stored])


def among(keys: Iterable[OwnedKey]) -> set[OwnedKey]:
    """Those of ``keys`` that are spent.

    Look for a key's own row first, and call this afterwards. Another site may replace that row by a hash at
    any moment, so in the opposite order both lookups could miss the key.
    """
    by_hash = {_hash_of(key): key for key in keys}
    by_hash |= _by_former_hash(by_hash.values())
    return {by_hash[found] for found in _stored(by_hash)}


def _by_former_hash(keys: Iterable[OwnedKey]) -> dict[bytes, OwnedKey]:
    by_user: dict[str, list[OwnedKey]] = {}
    for key in keys:
        by_user.setdefault(key[0] if key[0].startswith(USER_MARK) else "", []).append(key)
    return {
        prefix_of(database) + _hash_of((former or owner, text)): (owner, text)
        for database, former, user in execute_for(_FORMER_OWNERS, zip(by_user))
        for owner, text in by_user[user]
    }


def _stored(hashes: Iterable[bytes]) -> set[bytes]:
    rows = execute_for("SELECT hash FROM ledger_spentkey WHERE hash IN ({})", zip(hashes))
    return {bytes(found) for (found,) in rows}


def problem() -> Problem:
    detail = (
        f"this Idempotency-Key was used over {settings.KEY_HOURS} hours ago, and its answer is gone; nothing "
        "was sent now, and the payer's statement tells whether it paid then"
    )
    return Problem("conflict", detail, "Idempotency-Key", extra={"reason": ANSWER_EXPIRED, "retry": NO})
