"""Finds which versions of an account belong in a statement for a period of time. Internal.

It also works out whether the account's balances at the start and at the end of the period are known.
"""

import math
import time
from datetime import datetime
from typing import NamedTuple

from msgspec.structs import replace

from consensus.client.statements.account_changes import AccountChanges
from consensus.client.statements.statement import Cursor, Gap, Request, Statement, time_of
from consensus.history.blocks import Change

_BEGUN_ANEW = "The bank was reset or restored, which discarded its earlier history."


class Start(NamedTuple):
    """Where a page of a statement begins. ``later`` is the account's next known change after that point.

    ``is_known`` is false if the balance at the end of the statement's period is not known. The cursor then
    has the balance at ``time`` instead.
    """

    cursor: Cursor
    later: Change | None = None
    is_known: bool = True
    time: datetime | None = None


class Period(NamedTuple):
    """From ``since_ms`` to just before ``until_ms``. An open end is infinite."""

    since_ms: float
    until_ms: float

    @classmethod
    def of(cls, request: Request) -> Period:
        since_ms, until_ms = request.since_ms, request.until_ms
        return cls(-math.inf if since_ms is None else since_ms, math.inf if until_ms is None else until_ms)

    async def first_page(self, changes: AccountChanges, now: Cursor, initial: int) -> Start:
        """Where the statement for this period begins, with a cursor limited to the period's versions.

        A gap in the history at either end of the period is included if it may have transfers of the period.
        """
        start = await self._top(changes, now, initial) if self.until_ms < math.inf else Start(now)
        floor = await self._floor(changes, now) if self.since_ms > -math.inf else 0
        return start._replace(cursor=start.cursor._replace(floor=min(floor, start.cursor.version)))

    async def _top(self, changes: AccountChanges, now: Cursor, initial: int) -> Start:
        earlier, later = await _around(changes, now.version, self.until_ms)
        above = now._replace(version=later.version - 1, balance=later.balance_before) if later else now
        below = now._replace(version=earlier.version if earlier else 0)
        if above.version == below.version:
            return Start(above, later)
        windows = changes.windows(earlier, later)
        if all(window.first_ms >= self.until_ms for window in windows):
            return Start(below._replace(balance=earlier.balance if earlier else initial))
        last_ms = _or_now(max(window.last_ms for window in windows))
        if last_ms < self.until_ms:
            return Start(above, later)
        return Start(above, later, is_known=False, time=time_of(last_ms))

    async def _floor(self, changes: AccountChanges, now: Cursor) -> int:
        earlier, later = await _around(changes, now.version, self.since_ms)
        below, above = earlier.version if earlier else 0, later.version - 1 if later else now.version
        is_gap_inside = above > below and any(
            window.first_ms < self.until_ms and window.last_ms >= self.since_ms
            for window in changes.windows(earlier, later)
        )
        return below if is_gap_inside else above

    def with_opening(self, page: Statement, floor: int) -> Statement:
        """The statement's last ``page``, with ``opening_known`` and ``opening_time`` filled in.

        A gap can hide the balance at the start of the period. The page then opens with the balance at another
        time, which is ``opening_time``.
        """
        if not page.results and not page.gaps:
            return replace(page, opening_known=page.closing_known, opening_time=page.closing_time)
        if not page.gaps or (gap := page.gaps[-1]).first_version > floor + 1:
            return page
        if gap.brought_forward:
            return replace(page, opening_known=False, opening_time=gap.before or time_of(_or_now(math.inf)))
        if self.since_ms == -math.inf:  # only the first page of a period need name it
            is_known = not floor
        else:
            is_known = gap.after is not None and gap.after.timestamp() * 1_000 >= self.since_ms
        return page if is_known else replace(page, opening_known=False, opening_time=gap.after)

    def before_reset(self, page: Statement, began_ms: int | None) -> Statement:
        """``page``, with its opening and closing balance marked as unknown if they may predate a reset.

        The page goes back to version 0, which dates from the reset at ``began_ms``. Before that, the account
        may have had any balance, and transfers of which no record is left.
        """
        began, latest_ms = None if began_ms is None else time_of(began_ms), began_ms or _or_now(math.inf)
        if self.until_ms <= latest_ms and not page.results and not page.gaps:
            gaps = [Gap("restore", 0, 1, 0, False, _BEGUN_ANEW, None, began)]
            time = began or time_of(latest_ms)
            page = replace(page, gaps=gaps, complete=False, closing_known=False, closing_time=time)
            return replace(page, opening_known=False, opening_time=time)
        if -math.inf < self.since_ms < latest_ms:
            return replace(page, opening_known=False, opening_time=began)
        return page

    def unended(self, page: Statement, read_ms: int) -> Statement:
        """``page``, with each balance marked as unknown whose time had not come when the account was read."""
        if read_ms < self.until_ms < math.inf and page.closing_known:
            page = replace(page, closing_known=False, closing_time=time_of(read_ms))
        if read_ms < self.since_ms and page.opening_known:
            page = replace(page, opening_known=False, opening_time=time_of(read_ms))
        return page


def _or_now(time_ms: float) -> int:
    return int(time_ms) if time_ms < math.inf else time.time_ns() // 1_000_000


async def _around(changes: AccountChanges, top: int, time_ms: float) -> tuple[Change | None, Change | None]:
    """The account's last known change before ``time_ms``, and the next known one, by binary search.

    Leaders' clocks differ, so the changes' times need not be sorted, and the result can depend on which
    versions are probed. The search therefore probes the same ones however many versions the account has. So a
    statement that ends at ``time_ms`` and one that starts there agree on the boundary, unless a later commit
    gets an earlier time.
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
