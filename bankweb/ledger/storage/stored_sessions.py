"""Stores the highest transaction id of each of the site's client sessions, to detect a loss of data.

The database transaction that stores a key, a reference or a bulk's progress also stores the highest id that
it names, and only then is anything sent. So if the bank knows a higher id, the database has lost writes
(:mod:`..paying.lost_keys`).

No row is ever deleted, since the restore of an old backup can bring any session back.
"""

from collections.abc import Collection, Iterable, Mapping
from itertools import batched
from typing import Final

from bankweb.ledger.models import StoredSession
from bankweb.store import ROWS_PER_STATEMENT, execute, execute_for

type Numbers = Mapping[str, int]
"""The highest transaction number of each client session, by the session's id in hex."""

_ADVANCE: Final = """
    INSERT INTO ledger_storedsession (id, last, lost_from, lost_to) VALUES {}
    ON CONFLICT (id) DO UPDATE SET last = excluded.last WHERE excluded.last > ledger_storedsession.last
"""
_HOLDS: Final = "SELECT 1 FROM ledger_storedsession WHERE id = %s AND last >= %s"


class WentBackError(Exception):
    """The database lacks a write that it has confirmed to this process."""


def highest(ids: Iterable[tuple[str, int]]) -> dict[str, int]:
    numbers: dict[str, int] = {}
    for session, number in ids:
        if number > numbers.get(session, 0):
            numbers[session] = number
    return numbers


def advance(numbers: Numbers, confirmed: tuple[str, int] | None = None) -> None:
    """Store ``numbers`` as the highest ids of their sessions, unless the database has lost a write.

    ``confirmed`` is an id that this process has stored earlier. If it is missing now, the database has lost
    data, and storing higher numbers would hide that loss.

    Raises:
        WentBackError: the database lacks the id ``confirmed``.
    """
    if numbers and confirmed and not execute(_HOLDS, confirmed):
        raise WentBackError
    rows = sorted(numbers.items())  # sites that share the database lock the rows in one order
    execute_for(_ADVANCE, [(session, last, 0, 0) for session, last in rows])


def lacking(numbers: Numbers) -> dict[str, int]:
    """Those of ``numbers`` that the database has neither stored nor accepted as lost."""
    last = {session: row.last for session, row in StoredSession.objects.in_bulk(numbers).items()}
    return {session: number for session, number in numbers.items() if number > last.get(session, 0)}


def lacks_any(ids: Collection[tuple[str, int]]) -> bool:
    """Whether the database has lost any of the payments ``ids``, even if an admin has accepted the loss."""
    rows = StoredSession.objects.in_bulk({session for session, _ in ids})
    return any(
        (row := rows.get(session)) is None or number > row.last or row.lost_from <= number <= row.lost_to
        for session, number in ids
    )


def accept(numbers: Numbers) -> int:
    """Record the ids in ``numbers`` that the database lacks as lost for good.

    Returns the number of sessions that had such ids.
    """
    lost = lacking(numbers)
    advance(dict.fromkeys(lost, 0))  # creates and locks the rows
    for session, row in StoredSession.objects.in_bulk(lost).items():
        if row.last < lost[session]:
            row.lost_from = row.lost_from or row.last + 1
            row.last = row.lost_to = lost[session]
            row.save()
    return len(lost)


def merge(others: Iterable[StoredSession]) -> None:
    """Merge the sessions of a backup's database into this one.

    Call this only after the backup's keys, references and bulk requests have been added. Otherwise the
    database would claim to have payments that it lacks.
    """
    for chunk in batched(others, ROWS_PER_STATEMENT, strict=False):
        advance({other.id: 0 for other in chunk})  # creates and locks the rows
        own = StoredSession.objects.in_bulk([other.id for other in chunk])
        merged = [_merged(own[other.id], other) for other in chunk]
        StoredSession.objects.bulk_update(merged, ("last", "lost_from", "lost_to"))


def _merged(one: StoredSession, other: StoredSession) -> StoredSession:
    """Combine two databases' rows for one session.

    The higher ``last`` wins. An id stays in the range of lost ids only if neither database is known to have
    it.
    """
    older, newer = sorted((one, other), key=lambda row: row.last)
    lost_from = max(newer.lost_from, older.lost_from or older.last + 1)
    if lost_from > newer.lost_to:
        return StoredSession(newer.id, newer.last)
    return StoredSession(newer.id, newer.last, lost_from, newer.lost_to)
