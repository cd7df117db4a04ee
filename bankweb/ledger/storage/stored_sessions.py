"""Stores the highest transaction id of each of the site's client sessions, to detect a loss of data.

The database transaction that stores a key, a reference or a bulk's progress also stores the highest id that
it names, and only then is anything sent. So if the bank knows a higher id, the database has lost writes
(:mod:`..paying.lost_keys`).

No row is ever deleted, since the restore of an old backup can bring any session back.
"""

from collections.abc import Collection, Iterable, Mapping
from itertools import batched
from typing import Any, Final

from django.db import connection

from bankweb.ledger.models import StoredSession
from bankweb.ledger.storage.references import IDS_PER_QUERY_MAX

type Numbers = Mapping[str, int]
"""The highest transaction number of each client session, by the session's id in hex."""

# Raw SQL, because it runs in every transaction that stores keys.
_ADVANCE: Final = """
    INSERT INTO ledger_storedsession (id, last, lost_from, lost_to) SELECT %s, %s, 0, 0 WHERE {}
    ON CONFLICT (id) DO UPDATE
    SET last = CASE WHEN excluded.last > ledger_storedsession.last
        THEN excluded.last ELSE ledger_storedsession.last END
"""
_ADVANCE_ALWAYS: Final = _ADVANCE.format("TRUE")
_IS_HELD: Final = "EXISTS (SELECT 1 FROM ledger_storedsession WHERE id = %s AND last >= %s)"
_ADVANCE_IF_HELD: Final = _ADVANCE.format(_IS_HELD)
_RAISE_IF_HELD: Final = (
    f"UPDATE ledger_storedsession SET last = %s WHERE id = %s AND last < %s AND {_IS_HELD}"
)
"""SQL that raises a session's highest transaction number, if the session already has a row.

It does nothing if the database has lost an id that this process stored earlier. It is tried before
``_ADVANCE_IF_HELD``, which can also insert the row, but for which SQLite needs a slow temporary table.
"""


class WentBackError(Exception):
    """The database lacks a write that it has confirmed to this process."""


def highest(ids: Iterable[tuple[str, int]]) -> dict[str, int]:
    numbers: dict[str, int] = {}
    for session, number in ids:
        if number > numbers.get(session, 0):
            numbers[session] = number
    return numbers


def advance(numbers: Numbers) -> None:
    with connection.cursor() as cursor:
        advance_with(cursor, numbers, confirmed=None)


def advance_with(cursor: Any, numbers: Numbers, confirmed: tuple[str, int] | None) -> None:
    """Store ``numbers`` as the highest ids of their sessions, unless the database has lost a write.

    ``confirmed`` is an id that this process has stored earlier. If it is missing now, the database has lost
    data, and storing higher numbers would hide that loss.

    Raises:
        WentBackError: the database lacks the id ``confirmed``.
    """
    sql = _ADVANCE_IF_HELD if confirmed else _ADVANCE_ALWAYS
    for row in sorted(numbers.items()):  # sites that share the database lock the rows in one order
        if confirmed:
            cursor.execute(_RAISE_IF_HELD, (row[1], *row, *confirmed))
            if cursor.rowcount:
                continue
        cursor.execute(sql, (*row, *(confirmed or ())))
        if not cursor.rowcount:
            raise WentBackError


def _rows(sessions: Collection[str]) -> dict[str, StoredSession]:
    chunks = batched(sessions, IDS_PER_QUERY_MAX, strict=False)
    return {row.id: row for chunk in chunks for row in StoredSession.objects.filter(id__in=chunk)}


def lacking(numbers: Numbers) -> dict[str, int]:
    """Those of ``numbers`` that the database has neither stored nor accepted as lost."""
    last = {session: row.last for session, row in _rows(numbers).items()}
    return {session: number for session, number in numbers.items() if number > last.get(session, 0)}


def lacks_any(ids: Collection[tuple[str, int]]) -> bool:
    """Whether the database has lost any of the payments ``ids``, even if an admin has accepted the loss."""
    rows = _rows({session for session, _ in ids})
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
    for session, row in _rows(lost).items():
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
    for chunk in batched(others, IDS_PER_QUERY_MAX, strict=False):
        advance({other.id: 0 for other in chunk})  # creates and locks the rows
        own = _rows([other.id for other in chunk])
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
