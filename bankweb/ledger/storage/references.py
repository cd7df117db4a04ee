"""Queries for what only the site knows of a transaction: its reference, or the bulk request that sent it.

The nodes never see a reference. If the site stored it with the outcome, a kill in between would leave a
payment that no search finds, and a statement's line without its reference. So a transaction is *announced*:
its row is written, with an unknown outcome, before it is submitted. The row is then concluded together with
the answer, or withdrawn if nothing was submitted. After a kill, :mod:`..paying.resolver` concludes it.
"""

import heapq
from collections.abc import Sequence
from typing import Final, NamedTuple

import msgspec
from django.conf import settings
from django.db import connection
from django.utils import timezone

from bankweb.ledger.models import UNCOMMITTED, BulkPart, Referenced, ReferencedLeg
from bankweb.ledger.search_keys import folded, spelling_key
from bankweb.store import execute, execute_for, sql_time
from consensus.client.results import ABORTED, COMMITTED, UNKNOWN

_MAY_BE_COMMITTED: Final = (COMMITTED, UNKNOWN, ABORTED)

_INSERT: Final = """
    INSERT INTO ledger_referenced
        (tx, reference, body, legs, source, actor, is_keyed, incarnation, bank, created, spelling, outcome)
    VALUES {} ON CONFLICT (tx) DO NOTHING RETURNING id, reference, legs
"""
_INSERT_LEGS: Final = """
    INSERT INTO ledger_referencedleg (reference, account, referenced_id) VALUES {} ON CONFLICT DO NOTHING
"""
_CONCLUDE: Final = """
    UPDATE ledger_referenced
    SET outcome = column1, body = column2, incarnation = CAST(column3 AS bigint), bank = column4
    FROM (VALUES {}) given WHERE tx = column5 AND outcome = 'unknown'
"""
_COLUMN_BY_TX: Final = {
    "sqlite": "SELECT json_group_object(tx, {column}) FROM json_each(%s) CROSS JOIN {table} ON tx = value",
    "postgresql": """
        SELECT json_object_agg(tx, {column})::text
        FROM json_array_elements_text(%s::json) JOIN {table} ON tx = value
    """,
}
"""For each kind of database, the SQL that looks up one column for many transaction ids.

The ids are passed as one JSON list, and the values come back as one JSON object. For the lines of a long
statement, fetching a row for each id takes twice as long.
"""


class Announcement(NamedTuple):
    """The columns of :class:`Referenced` that are written before a transaction with a reference is sent."""

    tx: str
    reference: str
    body: bytes
    legs: str
    source: str
    actor: str
    is_keyed: bool


def insert(announced: Sequence[tuple[Announcement, int, str]]) -> None:
    """Insert announced transactions, each given with its incarnation and its bank.

    The oldest rows beyond ``KEPT_REFERENCES_MAX`` are deleted.
    """
    if not announced:
        return
    now = sql_time(timezone.now())
    rows = (
        (*each, ran_in or None, bank, now, spelling_key(each.reference), UNKNOWN)
        for each, ran_in, bank in announced
    )
    new = execute_for(_INSERT, rows)
    links = ((reference, leg[0], id) for id, reference, legs in new for leg in msgspec.json.decode(legs))
    execute_for(_INSERT_LEGS, links)
    if new and (last_surplus := max(new)[0] - settings.KEPT_REFERENCES_MAX) > 0:
        execute("DELETE FROM ledger_referenced WHERE id <= %s", (last_surplus,))
        execute("DELETE FROM ledger_referencedleg WHERE referenced_id <= %s", (last_surplus,))


def conclude(answers: Sequence[tuple[str, bytes, int | None, str, str]]) -> None:
    """Fill in the answers to transactions whose references were stored before they were sent.

    Each answer is (outcome, body, incarnation, bank, transaction id). Only the outcome ``unknown`` is ever
    replaced.
    """
    execute_for(_CONCLUDE, answers)


def withdraw(txs: Sequence[str]) -> None:
    """Delete the rows that were written in advance for transactions that were then never submitted.

    The rows of their legs stay until old rows are pruned. They do no harm, since no id is used again.
    """
    execute_for("DELETE FROM ledger_referenced WHERE tx IN ({}) AND outcome = 'unknown'", zip(txs))


def find(tx: str) -> Referenced | None:
    return Referenced.objects.filter(tx=tx).first()


def page(reference: str, outcome: str, account: int, before_pk: int, limit: int) -> list[Referenced]:
    """A page of the transactions with ``reference``, newest first.

    A filter by ``outcome`` also lets through rows that may have that outcome by now, after a pending write or
    a restore.
    """
    rows = Referenced.objects.filter(reference=reference, pk__lt=before_pk).order_by("-pk")
    if outcome and outcome != COMMITTED:  # these are few, and have an index of their own
        rows = rows.filter(UNCOMMITTED, outcome__in=(outcome, UNKNOWN))
        return list((rows.filter(legs__contains=f"[{account},") if account else rows)[:limit])
    if account:
        legs = ReferencedLeg.objects.filter(reference=reference, account=account, referenced__lt=before_pk)
        if outcome:
            legs = legs.filter(referenced__outcome__in=_MAY_BE_COMMITTED)
        return [leg.referenced for leg in legs.select_related("referenced").order_by("-referenced")[:limit]]
    return list((rows.filter(outcome__in=_MAY_BE_COMMITTED) if outcome else rows)[:limit])


def page_of_any(
    spellings: Sequence[str], outcome: str, account: int, before_pk: int, limit: int
) -> list[Referenced]:
    rows = (row for each in spellings for row in page(each, outcome, account, before_pk, limit))
    return heapq.nlargest(limit, rows, key=lambda row: row.pk)


def beginning_with(text: str, limit: int) -> list[str]:
    """The alphabetically first references that begin with ``text``, in any letter case."""
    rows = Referenced.objects.filter(spelling__lt=folded(text) + b"\xff").order_by("spelling")
    found: dict[str, None] = {}
    after = folded(text)
    while len(found) < limit:  # each round leaps over the remaining rows of the last reference
        chunk = list(
            rows.filter(spelling__gt=after).values_list("reference", flat=True)[: limit - len(found)]
        )
        if not chunk:
            break
        found |= dict.fromkeys(chunk)
        after = spelling_key(chunk[-1])
    return list(found)


def unresolved(limit: int) -> list[Referenced]:
    return list(Referenced.objects.filter(outcome=UNKNOWN).order_by("-pk")[:limit])


def bulk_of(tx: str) -> str | None:
    return BulkPart.objects.filter(tx=tx).values_list("bulk", flat=True).first()


def of_lines(txs: Sequence[str]) -> tuple[dict[str, str], dict[str, str]]:
    """Look up the transactions ``txs`` of a statement, and return two dictionaries by transaction id.

    The first has their references. The second has the ids of the bulk requests that sent them.
    """
    by_tx = _column_by_tx("ledger_referenced", "reference", txs)
    others = [tx for tx in txs if tx not in by_tx] if by_tx else txs
    return by_tx, _column_by_tx("ledger_bulkpart", "bulk_id", others) if others else {}


def _column_by_tx(table: str, column: str, txs: Sequence[str]) -> dict[str, str]:
    sql = _COLUMN_BY_TX[connection.vendor].format(table=table, column=column)
    [(found,)] = execute(sql, (msgspec.json.encode(txs).decode(),))
    return msgspec.json.decode(found or "{}", type=dict[str, str])
