"""One call of ``statement``: reads the account's version, and walks down from there. Internal."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

from consensus.client import checks
from consensus.client.account_changes import AccountChanges
from consensus.client.errors import HistoryError
from consensus.client.history import Client, replicas_of
from consensus.client.results import ReadValues
from consensus.client.statement import Cursor, Gap, Line, Request, Statement, time_of
from consensus.history.blocks import Change
from consensus.protocol.types import TxId

WHOLE_BULKS_LINES: Final = 10_000
"""A page of whole bulks takes no further one once it has so many lines."""


async def read_statement(
    client: Client, request: Request, read: Callable[[], Awaitable[ReadValues]]
) -> Statement:
    """``read`` reads the account linearizably."""
    account, cursor = request.account, request.cursor
    if cursor is None or not client.incarnation:
        values = checks.require_answered(await read())
        version, balance = values.values[account]
        cursor = cursor or Cursor(account, client.incarnation, version, 0, 0, balance)
    _require_incarnation(client, cursor)
    async with replicas_of(client) as clusters:
        changes = AccountChanges(account, clusters)
        if request.cursor is None:
            cursor = await _narrowed(changes, cursor, request.since_ms, request.until_ms)
        page = await _read_page(changes, cursor, request, client.topology.initial_balance)
    _require_incarnation(client, cursor)
    return page


def _require_incarnation(client: Client, cursor: Cursor) -> None:
    if cursor.incarnation != client.incarnation:
        raise HistoryError("the bank was reset or restored, and its history has begun anew", "reset")


async def _narrowed(
    changes: AccountChanges, now: Cursor, since_ms: int | None, until_ms: int | None
) -> Cursor:
    """The first page of a range. A gap at either end may have transfers of the range, and so is inside."""
    cursor = now
    if until_ms is not None and (after := (await _around(changes, now.version, until_ms))[1]):
        before = after.balance - sum(amount for _, amount in after.lines)
        cursor = cursor._replace(version=after.version - 1, balance=before)
    if since_ms is not None and (last := (await _around(changes, now.version, since_ms))[0]):
        cursor = cursor._replace(floor=last.version)
    return cursor


async def _around(changes: AccountChanges, top: int, time_ms: int) -> tuple[Change | None, Change | None]:
    """The last known change before a time, and the next known one.

    Clocks differ, so times may go back. The search halves at fixed versions, and so two ranges that meet at
    this time end at the same line, unless a later commit gets an earlier time.
    """
    before = after = None
    version = 0
    for bit in reversed(range(top.bit_length())):
        probe = version | 1 << bit
        if probe <= top:
            is_known = after is not None and probe >= after.version
            change = after if is_known else await changes.newest(probe, above=version)
            if change is not None and change.time_ms >= time_ms:
                after = change
            else:
                version, before = probe, change or before
    return before, after


async def _read_page(changes: AccountChanges, start: Cursor, request: Request, initial: int) -> Statement:
    """``initial`` is the balance at version 0."""
    lines: list[Line] = []
    gaps: list[Gap] = []
    version, skip, balance = start.version, start.skip, start.balance
    room = request.limit or 2**62
    while version > start.floor and room > 0:
        change = await changes.newest(version, above=max(0, start.floor - 1), lines_ahead=room)
        if change is None or change.version < version:
            first, earlier = (1, initial) if change is None else (change.version + 1, change.balance)
            cause, detail = changes.explain()
            gaps.append(Gap(cause, balance - earlier, first, version, change is None, detail))
            version, skip, balance = first - 1, 0, balance if change is None else earlier
            continue
        if change.balance != balance + sum(amount for _, amount in change.lines[:skip]):
            raise HistoryError(f"version {version} of account {start.account} does not add up", "unbalanced")
        id, when = str(TxId(change.session, change.number)), time_of(change.time_ms)
        taken = change.lines[skip : None if request.whole_bulks else skip + room]
        for partner, amount in taken:
            lines.append(Line(id, when, amount, partner or None, version, change.balance, change.legs))
            balance, skip = balance - amount, skip + 1
        room -= 1 if request.whole_bulks else len(taken)
        if request.whole_bulks and len(lines) >= WHOLE_BULKS_LINES:
            room = 0
        if skip >= len(change.lines):
            version, skip = version - 1, 0
    rest = start._replace(version=version, skip=skip, balance=balance)
    next_page = str(rest) if version > start.floor else None
    return Statement(start.account, lines, gaps, balance, start.balance, not gaps, next_page)
