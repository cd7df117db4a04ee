"""Builds a statement: reads the account, and looks up its changes in the history, newest first. Internal."""

import math
import time
from collections.abc import Awaitable, Callable
from typing import Final

from msgspec.structs import replace

from consensus.client import checks
from consensus.client.errors import HistoryError
from consensus.client.history import Client, replicas_of
from consensus.client.results import ReadValues
from consensus.client.statements.account_changes import AccountChanges
from consensus.client.statements.statement import Cursor, Gap, Line, Request, Statement, time_of
from consensus.client.statements.statement_period import Period, Start
from consensus.history.blocks import Change
from consensus.protocol.types import AccountId

type Read = Callable[[], Awaitable[ReadValues]]

WHOLE_BULKS_LINES: Final = 10_000
"""The number of lines after which a page of a statement ends, if the caller wants no bulk to be split."""


async def read_statement(client: Client, request: Request, read: Read) -> Statement:
    """Build the page of a statement that ``request`` asks for. ``read`` reads the account linearizably."""
    account, cursor, read_ms = request.account, request.cursor, time.time_ns() // 1_000_000
    if cursor is None or not client.incarnation:
        values = checks.require_answered(await read())
        version, balance = values.values[account]
        cursor = cursor or Cursor(account, client.incarnation, version, 0, 0, balance)
    _require_incarnation(client, cursor)
    async with replicas_of(client) as clusters:
        changes = AccountChanges(account, clusters)
        period, topology = Period.of(request), client.topology
        initial = topology.initial_balance if account <= topology.accounts else 0
        if request.cursor is None:
            start = await period.first_page(changes, cursor, initial)
        else:
            start = await _checked(changes, cursor, request, read)
        page = await _read_page(changes, start, request, initial)
        began_ms, begins_ms = await changes.beginnings_ms()
    _require_incarnation(client, cursor)
    if page.next is None:
        page = period.with_opening(page, start.cursor.floor)
        if not changes.began_with_bank and not start.cursor.floor and page.opening_known:
            page = period.before_reset(page, began_ms)
    if request.cursor is None:
        page = period.unended(page, read_ms)
    return replace(page, history_begins=None if begins_ms is None else time_of(begins_ms))


def _require_incarnation(client: Client, cursor: Cursor) -> None:
    if cursor.incarnation != client.incarnation:
        raise HistoryError("the bank was reset or restored since the first page", "reset")


async def _checked(changes: AccountChanges, cursor: Cursor, request: Request, read: Read) -> Start:
    """Check the balance in ``cursor``, which a caller may have edited, and return where its page starts.

    The previous page ended with a transfer, and not with a gap. So the history normally has a change next to
    the cursor, with which the balance is compared.
    """
    first = await changes.newest(cursor.version, max(0, cursor.floor - 1), _room_of(request))
    if first is not None and first.version == cursor.version:
        return Start(cursor)  # the page compares it with this change
    later = await changes.newest(cursor.version + 1, above=cursor.version)
    if later is None:  # both lines have been dropped since, or their clusters do not answer
        version, balance = checks.require_answered(await read()).values[cursor.account]
        fits = cursor.version < version or (
            cursor.version == version and (cursor.skip or cursor.balance == balance)
        )
    else:
        fits = cursor.skip or cursor.balance == later.balance_before
    if not fits:
        raise _unbalanced(cursor.account, cursor.version)
    return Start(cursor, later, is_known=later is not None and not cursor.skip)


def _unbalanced(account: AccountId, version: int) -> HistoryError:
    return HistoryError(f"version {version} of account {account} does not add up", "unbalanced")


def _room_of(request: Request) -> int:
    return request.limit or 2**62


def _gap_of(
    changes: AccountChanges, earlier: Change | None, later: Change | None, version: int, amount: int
) -> Gap:
    """The gap for the missing versions after the change ``earlier``, up to and including ``version``."""
    cause, detail = changes.explain()
    firsts_ms, lasts_ms = zip(*changes.windows(earlier, later), strict=True)
    after, before = (
        time_of(int(ms)) if math.isfinite(ms) else None for ms in (min(firsts_ms), max(lasts_ms))
    )
    return Gap(
        cause, amount, earlier.version + 1 if earlier else 1, version, earlier is None, detail, after, before
    )


async def _read_page(changes: AccountChanges, top: Start, request: Request, initial: int) -> Statement:
    """Read one page of lines and gaps, from ``top`` down. ``initial`` is the balance at version 0."""
    lines: list[Line] = []
    gaps: list[Gap] = []
    start, later, room = top.cursor, top.later, _room_of(request)
    version, skip, balance = start.version, start.skip, start.balance
    while version > start.floor and room > 0:
        change = await changes.newest(version, above=max(0, start.floor - 1), lines_ahead=room)
        if change is None or change.version < version:
            gap = _gap_of(changes, change, later, version, balance - (change.balance if change else initial))
            if top.time is not None and not lines:  # it may have changes from after the period
                gap = replace(gap, brought_forward=False)
            gaps.append(gap)
            version, skip, balance = (
                gap.first_version - 1,
                0,
                balance - (0 if gap.brought_forward else gap.amount),
            )
            continue
        skipped_sum = sum(amount for _, amount in change.lines[:skip]) if skip else 0
        if skip >= len(change.lines) or change.balance != balance + skipped_sum:
            raise _unbalanced(start.account, version)
        later = change
        id = f"{change.session.hex()}-{change.number}"  # the text of a TxId, at a third of the cost
        when = time_of(change.time_ms)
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
    page = Statement(start.account, lines, gaps, balance, start.balance, not gaps, next_page)
    return replace(page, closing_known=top.is_known, closing_time=top.time, incarnation=start.incarnation)
