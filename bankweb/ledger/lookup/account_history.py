"""A page of an account's statement as people read it: a row for each payment or gap, and their curve."""

from collections.abc import Sequence
from datetime import datetime
from itertools import groupby
from typing import Final, NamedTuple

from bankweb.ledger.files.change_sources import Source, known_changes
from bankweb.ledger.gateway import incarnation
from bankweb.ledger.lookup.statements import newest_first
from bankweb.ledger.models import Kept
from bankweb.ledger.storage.unstored import unstored
from bankweb.observatory.live import live_feed
from bankweb.store import read
from consensus.client.statements.statement import Gap, Line, Statement
from consensus.protocol.types import AMBIENT_PREFIX, KEPT_PREFIX


class Row(NamedTuple):
    """A row of the statement's table, with the account's ``balance`` after it.

    A row shows a single transfer, the account's transfers in one bulk or bulk request (``lines``), or a
    ``gap`` in the history.
    """

    first_version: int
    last_version: int
    amount: int
    balance: int
    lines: Sequence[Line] = ()
    gap: Gap | None = None
    request: Source | None = None
    can_play: bool = False

    @property
    def is_ambient(self) -> bool:
        return self.lines[0].id.startswith(AMBIENT_PREFIX.hex())

    @property
    def has_versions(self) -> bool:
        """Whether the row stands for at least one version of the account.

        That is false only for the gap that a statement shows for a period from before a reset.
        """
        return self.first_version <= self.last_version

    @property
    def id(self) -> str | None:
        """The id of the row's transaction; None for a gap, and for a row of several bulks."""
        return self.lines[0].id if self.lines and self.lines[0].id == self.lines[-1].id else None

    @property
    def times(self) -> tuple[datetime | None, datetime | None]:
        return (self.gap.after, self.gap.before) if self.gap else (self.lines[-1].time, self.lines[0].time)


async def rows_of(page: Statement) -> list[Row]:
    """Group the lines and gaps of a statement's page into the rows of its table, newest first."""
    requests = {
        version: source
        for (ran_in, version), (source, _) in (await known_changes(page.account)).items()
        if ran_in == incarnation()
    }
    ids = {line.id for line in page.results}
    with_steps = Kept.objects.filter(tx__in=ids, steps__isnull=False)
    stored: set[str] = await read(set, with_steps.values_list("tx", flat=True))

    def payment_of(entry: Line | Gap) -> object:
        return requests.get(entry.version, entry.version) if isinstance(entry, Line) else entry

    rows, balance = [], page.closing_balance
    for payment, entries in groupby(newest_first(page), payment_of):
        if isinstance(payment, Gap):
            row = Row(payment.first_version, payment.last_version, payment.amount, balance, gap=payment)
        else:
            lines = [entry for entry in entries if isinstance(entry, Line)]
            newest, amount = lines[0], sum(line.amount for line in lines)
            can_play = _can_play(newest, stored)
            request = requests.get(newest.version)
            row = Row(lines[-1].version, newest.version, amount, balance, lines, None, request, can_play)
        rows.append(row)
        balance -= row.amount
    return rows


def _can_play(line: Line, stored: set[str]) -> bool:
    """Whether the stage can replay the transfer of a statement's ``line``, for which it needs its events.

    ``stored`` has the ids of the transactions whose events are in the database. The events of a transfer that
    is newer than the start of the site's present recording are in that recording.
    """
    if not line.id.startswith(KEPT_PREFIX.hex()):  # the nodes have not reported its steps
        return False
    is_stored = line.id in stored or unstored().find(line.id) is not None
    return is_stored or line.time.timestamp() * 1e6 >= live_feed().header["t0"]


# --- the chart, which a template draws without JavaScript -----------------------------------------

GAP_SHARE: Final = 1 / 5
"""In the chart of a balance, the gaps in the history together get at least this share of the width.

The share is of the width of all rows of the statement. Without it, a gap among many rows would be too narrow
to see.
"""


class Step(NamedTuple):
    """Where a row of the statement is drawn in the chart of the balance, in percent of the chart's size.

    For a payment, the line jumps from ``y1`` to ``y2`` at ``x1``. For a gap, it slopes from ``x1`` to ``x2``.
    """

    row: Row
    x1: float
    x2: float
    y1: float
    y2: float

    @property
    def width(self) -> float:
        return round(self.x2 - self.x1, 2)


class Chart(NamedTuple):
    """A chart of an account's balance. ``floor`` is the balance at its foot; ``steps`` are oldest first.

    ``axis`` has the labels of the two ends of the time axis, either of which may be empty.
    """

    steps: list[Step]
    highest: int
    lowest: int
    floor: int
    axis: tuple[str, str]


def chart_of(rows: Sequence[Row]) -> Chart | None:
    """Lay out the chart of the balance over ``rows``; None if they show no change.

    The rows are evenly spaced, because transfers come in bursts, which a true time axis would squeeze.
    """
    if not (rows := [row for row in rows if row.has_versions]):
        return None
    balances = [rows[-1].balance - rows[-1].amount, *(row.balance for row in rows)]
    highest, lowest = max(balances), min(balances)
    span = max(1, highest - lowest)
    # Changes that would fill less than a fifth of the height get half of it.
    floor = lowest - span if lowest > 4 * span else 0

    def y_of(balance: int) -> float:
        return round(100 * (1 - (balance - floor) / max(1, highest - floor)), 1)

    gap_width = max(1, GAP_SHARE * len(rows) / max(1, sum(row.gap is not None for row in rows)))
    widths = [gap_width if row.gap else 1 for row in rows]
    x = 5.0  # the margin shows the balance before the first row
    scale, steps = (100 - x) / sum(widths), []
    for row, width in zip(reversed(rows), reversed(widths), strict=True):
        left, x = x, x + width * scale
        steps.append(
            Step(row, round(left, 2), round(x, 2), y_of(row.balance - row.amount), y_of(row.balance))
        )
    return Chart(steps, highest, lowest, floor, _axis_labels(rows[-1].times[0], rows[0].times[1]))


def _axis_labels(*ends: datetime | None) -> tuple[str, str]:
    """The labels for the two ends of the chart's time axis.

    They include milliseconds if both times are in the same second. Equal times get only the left label.
    """
    for precision in ("seconds", "milliseconds"):
        left, right = (end.replace(tzinfo=None).isoformat(" ", precision) if end else "" for end in ends)
        if left != right:
            return left, right
    return left.partition(".")[0], ""
