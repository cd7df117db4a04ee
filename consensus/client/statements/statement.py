"""The types of an account's statement and of a request for one (docs/protocol/history.md)."""

from datetime import UTC, date, datetime, time, timedelta
from typing import Final, NamedTuple

import msgspec

from consensus.client.arguments import check_integer
from consensus.history.holdings import Cause
from consensus.protocol.types import AccountId

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND: Final = timedelta(milliseconds=1)
_DAY_MS: Final = 86_400_000


class Line(msgspec.Struct, frozen=True):
    """A committed transfer of the account.

    Attributes:
        id: of the transaction. The lines of a bulk have the bulk's id, and share version and balance.
        time: when the transaction was decided, in UTC, by the clock of the leader that decided it.
        amount: negative for a debit.
        partner: the account on the other side; None if a transaction has several there.
        version, balance: of the account after the transaction.
        legs: how many the transaction has, which is 2 for a transfer; None from nodes of release 0.7.
        reference, bulk: the payer's own text, and the id of the site's bulk request. Only a site knows them.
    """

    id: str
    time: datetime
    amount: int
    partner: AccountId | None
    version: int
    balance: int
    legs: int | None = None
    reference: str | None = None
    bulk: str | None = None


class Gap(msgspec.Struct, frozen=True):
    """A gap in a statement: versions of the account whose transfers are not known.

    Together these transfers changed the balance by ``amount``. They lie between the times ``after`` and
    ``before``; None means that no such time is known.

    If the gap is older than all lines of the account, it is ``brought_forward``: its amount is included in
    the opening balance. The exception is a gap that may reach beyond the end of the statement's period.

    A statement for a period before a reset has one gap without versions: from version 1 to version 0.
    """

    cause: Cause
    amount: int
    first_version: int
    last_version: int
    brought_forward: bool
    detail: str
    after: datetime | None = None
    before: datetime | None = None


class Statement(msgspec.Struct, frozen=True):
    """One page of an account's statement.

    The closing balance is the sum of the opening balance, the lines, and the gaps that are not
    ``brought_forward``.

    Attributes:
        results: the lines, newest first.
        complete: whether this page has no gaps.
        next: the cursor of the page with older lines; None on the last page.
        history_begins: since when the bank has a history; None if no node says so.
        opening_known, closing_known: False if the balance at that end of the period is not known. The
            statement then shows the balance at another time.
        opening_time, closing_time: that other time; None if it is not needed or not known.
        references_missing: the site's database did not answer, or lacks some of these payments.
        incarnation: of the bank. It rises with each reset or restore, after which versions are used again.
    """

    account: AccountId
    results: list[Line]
    gaps: list[Gap]
    opening_balance: int
    closing_balance: int
    complete: bool
    next: str | None
    history_begins: datetime | None = None
    opening_known: bool = True
    opening_time: datetime | None = None
    closing_known: bool = True
    closing_time: datetime | None = None
    references_missing: bool = False
    incarnation: int = 0


class Cursor(NamedTuple):
    """Where a page of a statement begins: at the account's ``version``, after ``skip`` of its lines.

    A version has several lines if it comes from a bulk. ``balance`` is the account's balance where the page
    begins. The statement ends with the oldest version above ``floor``.
    """

    account: AccountId
    incarnation: int
    version: int
    skip: int
    floor: int
    balance: int

    @classmethod
    def parse(cls, text: object, account: AccountId) -> Cursor:
        try:
            cursor = cls(*map(int, str(text).split("_")))
        except TypeError, ValueError:
            cursor = None
        if cursor is None or cursor.account != account or not cursor._is_possible():
            raise ValueError(f"cursor: must be the `next` of a statement of account {account}")
        return cursor

    def _is_possible(self) -> bool:
        return all(0 <= each < 2**63 for each in self[:-1]) and self.version > self.floor

    def __str__(self) -> str:
        return "_".join(map(str, self))


class Request(NamedTuple):
    """The checked arguments of a call of ``statement``.

    With ``whole_bulks``, ``limit`` counts a bulk as one line, and the page does not end inside one.
    """

    account: AccountId
    since_ms: int | None
    until_ms: int | None
    limit: int | None
    cursor: Cursor | None
    whole_bulks: bool = False

    @classmethod
    def checked(cls, account: object, since: object, until: object, limit: object, cursor: object) -> Request:
        """Build a request from a caller's arguments. Raises ValueError if one is malformed."""
        account = check_integer(account, "account")
        lines = None if limit is None else check_integer(limit, "limit")
        if lines is not None and lines < 1:
            raise ValueError(f"limit: must be at least 1, not {lines}")
        since_ms, until_ms = _bound_ms(since, "since", is_end=False), _bound_ms(until, "until", is_end=True)
        if since_ms is not None and until_ms is not None and until_ms < since_ms:
            raise ValueError("until: must not be before since")
        return cls(
            account, since_ms, until_ms, lines, None if cursor is None else Cursor.parse(cursor, account)
        )


def time_of(time_ms: int) -> datetime:
    return _EPOCH + time_ms * _MILLISECOND


def _bound_ms(value: object, name: str, is_end: bool) -> int | None:
    """Convert the start or the end of a period to Unix milliseconds. The end is exclusive.

    An end that is given as a date includes that whole day.
    """
    if value is None:
        return None
    if isinstance(value, datetime):
        return -((_EPOCH - value.replace(tzinfo=value.tzinfo or UTC)) // _MILLISECOND)
    if isinstance(value, date):
        return (datetime.combine(value, time(), UTC) - _EPOCH) // _MILLISECOND + is_end * _DAY_MS
    raise ValueError(f"{name}: must be a date or a datetime, not {value!r:.40}")
