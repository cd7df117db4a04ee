"""The parts of the shell's ``load`` that read a file, order its transfers into bulks, and report outcomes."""

import argparse
import asyncio
import time
from collections import Counter, defaultdict, deque
from collections.abc import Awaitable, Callable, Iterator, Sequence
from itertools import groupby
from pathlib import Path
from typing import Final, NamedTuple, NoReturn

from consensus.cli.shell.backend import OVERTAKEN, PROGRESS_EVERY_S, RESTORED, BackendError, Balance
from consensus.client.loaded_files import NOT_RUN, checked_rows, digest
from consensus.client.results import COMMITTED, RESET, UNKNOWN, BulkResult
from consensus.course.testset import plain_list
from consensus.course.testset.commands import Command
from consensus.course.testset.errors import FaultError
from consensus.course.testset.parser import COMMANDS_MAX, TestSet, has_sets, parse, read_data
from consensus.files.payable import Choice, Decision, decide
from consensus.files.transfer_table import TableError
from consensus.protocol.types import AccountId
from consensus.supervisor.temporary_bank import to_stderr

ORDERED_ROWS_MAX: Final = 10_000
"""The most transfers of a file that ``load`` pays in their order. More are paid in any order.

To keep the order, each row may need a bulk of its own, which would take very long for a longer list.
"""
PART_ROWS_MAX: Final = 25_000
"""The most rows of a file that the shell's ``load`` sends as one bulk.

So many rows fit into one request to a site, even if all ids and amounts have their largest values.
"""
READS_MAX: Final = 100
"""The most balances that ``load`` reads in order to put further rows into the same bulk.

A bulk may reorder its rows, which is harmless if the payers have enough money. If checking that takes more
reads than this, it is faster to send the rows in a separate bulk.
"""
RANGES_MAX: Final = 20
"""The most ranges of line numbers that ``load`` prints for one outcome, such as a reason to abort."""
ALL_ROWS: Final = Choice()

type ReadBalance = Callable[[AccountId], Awaitable[Balance]]


class Payments(NamedTuple):
    """Transfers from a file that are to be paid, with their line numbers, and ``remarks`` for the user.

    They may be only some of the file's ``file_size`` transfers, and ``rows`` gives their indexes among all of
    those. ``file`` is a digest of all the file's transfers, which identifies the file.
    """

    senders: list[AccountId]
    receivers: list[AccountId]
    amounts: list[int]
    lines: list[int]
    rows: list[int]
    remarks: list[str]
    file: str
    file_size: int

    def only(self, indexes: Sequence[int]) -> Payments:
        senders, receivers, amounts, lines, rows = (
            [column[index] for index in indexes] for column in self[:5]
        )
        return self._replace(senders=senders, receivers=receivers, amounts=amounts, lines=lines, rows=rows)


class DoubtError(ValueError):
    """A file is not paid until the user has answered the doubts of ``decision``."""

    def __init__(self, decision: Decision) -> None:
        super().__init__(decision.refusal("--where {}", "--allow-copies", "--all-rows"))
        self.decision = decision


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise ValueError(f"{message}; {' '.join(self.format_usage().split())}")


def parse_options(arguments: list[str]) -> argparse.Namespace:
    parser = _Parser("load", add_help=False, allow_abbrev=False)
    parser.add_argument("file", metavar="FILE")
    parser.add_argument("--where", action="append", default=[], metavar="COLUMN=VALUE")
    parser.add_argument("--allow-copies", action="store_true")
    parser.add_argument("--all-rows", action="store_true")
    parser.add_argument("--allow-repeats", action="store_true")
    parser.add_argument("--again", action="store_true")
    return parser.parse_args(arguments)


def read(path: Path, choice: Choice = ALL_ROWS) -> Payments | list[TestSet]:
    """Read a file for ``load``: as transfers to pay if it is a plain list of them, and else as test sets.

    Raises:
        OSError: the file cannot be read.
        ValueError: it is refused as a whole.
    """
    data = read_data(path)
    try:
        table = plain_list.table_of_transfers(data, COMMANDS_MAX, is_whole=False)
    except TableError, FaultError:
        table = None  # unless the file is in another form, parsing it meets this error again
    if table and not has_sets(data):
        decision = decide(table, choice)
        if decision.doubts:
            raise DoubtError(decision)
        return _checked(list(plain_list.commands_of(table)), decision.rows, decision.remarks)
    if choice.where:
        raise ValueError("--where chooses rows of a table of transfers, which this is not")
    sets = parse(data)
    if sets and sets[0].all_live and all(command.kind == "transfer" for command in sets[0].commands):
        return _checked(sets[0].commands, list(range(len(sets[0].commands))), list(sets[0].remarks))
    return sets


def _checked(whole: list[Command], rows: list[int], remarks: list[str]) -> Payments:
    if len(rows) > ORDERED_ROWS_MAX:
        remarks.append(
            f"More than {ORDERED_ROWS_MAX:,} transfers are paid in bulks: their order is not kept."
        )
    lines = [transfer.line for transfer in whole]
    columns = list(zip(*((*transfer.accounts, transfer.amount) for transfer in whole), strict=True))
    checked = checked_rows(columns, rows, lines)
    return Payments(*checked, [lines[row] for row in rows], rows, remarks, digest(columns), len(whole))


def rounds(senders: Sequence[AccountId], receivers: Sequence[AccountId]) -> list[list[int]]:
    """The indexes of the transfers, in bulks that are to be paid one after the other.

    A bulk keeps the order only of transfers with the same sender and receiver. So a transfer comes in a later
    round than any other above it with which it shares an account.
    """
    if len(senders) > ORDERED_ROWS_MAX:
        rows = range(len(senders))
        return [list(rows[start : start + PART_ROWS_MAX]) for start in rows[::PART_ROWS_MAX]]
    result: list[list[int]] = []
    latest: dict[AccountId, tuple[int, tuple[AccountId, AccountId]]] = {}  # its round, and its pair there
    for index, pair in enumerate(zip(senders, receivers, strict=True)):
        above = [latest[account] for account in pair if account in latest]
        number = max((its_round + (its_pair != pair) for its_round, its_pair in above), default=0)
        if number == len(result):
            result.append([])
        result[number].append(index)
        latest.update(dict.fromkeys(pair, (number, pair)))
    return result


class _Rounds:
    """Groups a file's transfers into bulks, as few as possible without changing any outcome.

    A bulk may reorder its transfers, so those that share an account are first put into separate *rounds*.
    Consecutive rounds are then joined if their order cannot matter. It matters only for a payer that has
    several partners in the bulk, and whose balance does not cover all its payments there without the money
    that it receives there.
    """

    def __init__(self, payments: Payments, read_balance: ReadBalance | None) -> None:
        self._payments, self._read_balance = payments, read_balance
        self.waiting = deque(rounds(payments.senders, payments.receivers))
        self._expected: dict[AccountId, int] = {}
        """The expected balance of each payer: the last one read, plus what this file has moved since.

        It is used only to skip reads that would probably show too little money.
        """

    async def next_bulk(self) -> list[int]:
        owed: Counter[AccountId] = Counter()
        pairs: defaultdict[AccountId, set[tuple[AccountId, AccountId]]] = defaultdict(set)
        read_now: set[AccountId] = set()
        indexes: list[int] = []
        while self.waiting and len(indexes) + len(self.waiting[0]) <= PART_ROWS_MAX:
            accounts: set[AccountId] = set()
            for sender, receiver, amount in map(self._transfer, self.waiting[0]):
                owed[sender] += amount
                accounts.update((sender, receiver))
                pairs[sender].add((sender, receiver))
                pairs[receiver].add((sender, receiver))
            needed = {each: owed[each] for each in sorted(accounts) if owed[each] and len(pairs[each]) > 1}
            if indexes and not await self._is_covered(needed, read_now):
                break
            indexes += self.waiting.popleft()
        return sorted(indexes)

    def note_committed(self, index: int) -> None:
        sender, receiver, amount = self._transfer(index)
        for account, change in ((sender, -amount), (receiver, amount)):
            if account in self._expected:
                self._expected[account] += change

    async def _is_covered(self, needed: dict[AccountId, int], read_now: set[AccountId]) -> bool:
        is_hopeless = any(self._expected.get(payer, amount) < amount for payer, amount in needed.items())
        if self._read_balance is None or is_hopeless or len(needed.keys() - read_now) > READS_MAX:
            return False
        for payer, amount in needed.items():
            if payer not in read_now:
                read_now.add(payer)
                try:
                    self._expected[payer] = (await self._read_balance(payer)).balance
                except BackendError:  # its rows keep their order, and their statuses say what is wrong
                    self._expected[payer] = 0
            if self._expected[payer] < amount:
                return False
        return True

    def _transfer(self, index: int) -> tuple[AccountId, AccountId, int]:
        return self._payments.senders[index], self._payments.receivers[index], self._payments.amounts[index]


async def pay(
    payments: Payments,
    pay_part: Callable[[Payments], Awaitable[BulkResult]],
    statuses: list[str],
    read_balance: ReadBalance | None = None,
) -> None:
    """Pay the transfers, one bulk after another, and keep each transfer's status in ``statuses``.

    The caller fills that list with ``not_run``. It is accurate even if this call fails or is cancelled.

    Raises:
        BackendError: a transfer did not run or has no known outcome, so no later bulk was sent.
    """

    def note(indexes: list[int], new_statuses: list[str]) -> None:
        for index, status in zip(indexes, new_statuses, strict=True):
            statuses[index] = status

    told_at, done_count = time.monotonic(), 0
    unpaid = _Rounds(payments, read_balance)
    while unpaid.waiting:
        indexes = await unpaid.next_bulk()
        note(indexes, [UNKNOWN] * len(indexes))
        try:
            result = await pay_part(payments.only(indexes))
        except asyncio.CancelledError as interruption:
            if so_far := getattr(interruption, "result", None):
                note(indexes, so_far.statuses)
            raise
        if result.reason in (RESTORED, RESET):
            statuses[:] = [UNKNOWN if status == COMMITTED else status for status in statuses]
        if result.reason == OVERTAKEN:
            statuses[:] = [UNKNOWN if status == NOT_RUN else status for status in statuses]
        note(indexes, result.statuses)
        if result.reason == RESTORED or not result.complete:
            raise BackendError(result.detail or result.reason)
        for index in indexes:
            if statuses[index] == COMMITTED:
                unpaid.note_committed(index)
        done_count += len(indexes)
        if time.monotonic() - told_at > PROGRESS_EVERY_S:
            told_at = time.monotonic()
            to_stderr(f"{done_count:,} of {len(statuses):,} so far")


def outcomes(payments: Payments, statuses: list[str]) -> Iterator[str]:
    """Yield a line of text for each status, with the number of rows that have it.

    Each line also names the rows, by their line numbers in the file. A long list is cut short, unless its
    rows may still have to be paid. Committed rows are only counted.
    """
    lines_by_status = defaultdict(list)
    for line, status in zip(payments.lines, statuses, strict=True):
        lines_by_status[status].append(line)
    yield f"{len(lines_by_status.pop(COMMITTED, ())):,} of {len(statuses):,} committed"
    for status, lines in lines_by_status.items():
        yield f"{len(lines):,} {status}: {lines_text(lines, is_whole=status in (UNKNOWN, NOT_RUN))}"


def lines_text(lines: Sequence[int], *, is_whole: bool = False) -> str:
    ranges = list(_ranges(lines))
    if len(ranges) > RANGES_MAX and not is_whole:
        ranges[RANGES_MAX:] = ["…"]
    return f"line{'s' * (len(set(lines)) > 1)} {', '.join(ranges)}"


def _ranges(lines: Sequence[int]) -> Iterator[str]:
    for _, run in groupby(enumerate(sorted(set(lines))), key=lambda pair: pair[1] - pair[0]):
        first, *rest = (line for _, line in run)
        yield f"{first}–{rest[-1]}" if rest else str(first)
