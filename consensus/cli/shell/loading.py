"""``load`` for a list of transfers: pays those rows of it that the bank has not paid yet."""

from collections.abc import Awaitable, Callable
from pathlib import Path

from consensus.cli.shell import payments
from consensus.cli.shell.backend import RESTORED, Backend, BackendError, FileRecord, OvertakenError
from consensus.cli.shell.payments import PART_ROWS_MAX, Payments, lines_text
from consensus.client.loaded_files import NOT_RUN, Overlap
from consensus.client.results import COMMITTED, RESET, UNKNOWN, BulkResult
from consensus.course.testset.parser import TestSet
from consensus.files.payable import Choice, Decision
from consensus.files.rows import joined, quote_cell

type Tell = Callable[[str], None]
type Ask = Callable[[str, str], Awaitable[str]]


async def read(path: Path, choice: Choice, ask: Ask | None) -> Payments | list[TestSet]:
    """Like :func:`payments.read`, but with ``ask``, the user settles the doubts, one column after another."""
    while True:
        try:
            return payments.read(path, choice)
        except payments.DoubtError as error:
            if ask is None:
                raise
            choice = await _answer(error.decision, choice, ask)


async def _answer(decision: Decision, choice: Choice, ask: Ask) -> Choice:
    column = decision.doubts[0]
    offers = {str(number): offer for number, offer in enumerate(column.offers, 1)}
    lines = [f"Line {column.line}: {column.cause}."]
    lines += [
        f"{key:>3}  {each.label}: {each.size:,} row{'s' * (each.size > 1)}" for key, each in offers.items()
    ]
    answer = await ask("\n".join(lines), "Pay which? Type their numbers, all, or nothing: ")
    keys = set(offers if answer.strip().lower() == "all" else answer.replace(",", " ").split())
    if not keys or not keys <= offers.keys():
        raise ValueError("no rows were chosen, so nothing was paid")
    return choice._replace(filters=(*choice.filters, column.filter([int(key) - 1 for key in keys])))


async def load(
    backend: Backend, listed: Payments, name: str, tell: Tell, *, is_again: bool, allows_repeats: bool
) -> None:
    """Pay the transfers of ``listed`` that the bank has not paid yet, or with ``is_again`` all of them.

    Raises BackendError unless each row has committed or aborted.
    """
    async with backend.file_record(name) as record:
        before = await record.open(listed.file, listed.file_size)
        before = [NOT_RUN if is_again else before[row] for row in listed.rows]
        rest, paid, unknown = (
            listed.only([index for index, status in enumerate(before) if status == wanted])
            for wanted in (NOT_RUN, COMMITTED, UNKNOWN)
        )
        doubt = _on_waiting(await _overlaps(record, unknown)) or (
            f"an earlier request may have paid {lines_text(unknown.lines)}, or may still do so; "
            "check the accounts' statements"
        )
        if not rest.lines:
            cause = doubt if unknown.lines else "this bank has already paid the transfers of this file"
            raise BackendError(f"{cause}. Nothing was paid now; --again pays all of them anew")
        if not is_again and not allows_repeats:
            _refuse_repeats(await _overlaps(record, rest))
        if paid.lines:
            tell(f"left out, because this bank has paid them before: {lines_text(paid.lines)}")
        if is_again:
            await _renew(record, rest)
        await _pay(backend, record, rest, tell, is_again=is_again)
        if unknown.lines:
            raise BackendError(f"{doubt}. That was left out")


async def _overlaps(record: FileRecord, listed: Payments) -> list[Overlap]:
    """Find earlier requests that contain transfers equal to ``listed`` ones, and so may have paid them.

    The result names those transfers by their line numbers in the file.
    """
    found = []
    for start in range(0, len(listed.lines), PART_ROWS_MAX):
        some = listed.only(range(len(listed.lines))[start : start + PART_ROWS_MAX])
        for each in await record.overlaps((some.senders, some.receivers, some.amounts), some.rows):
            paid, waiting = ([some.lines[index] for index in part] for part in (each.paid, each.waiting))
            found.append(each._replace(paid=paid, waiting=waiting))
    return found


def _on_waiting(overlaps: list[Overlap]) -> str:
    if not (lines := [line for each in overlaps for line in each.waiting]):
        return ""
    pages = joined(list(dict.fromkeys(each.url for each in overlaps if each.waiting)))
    return (
        f"an unfinished request has transfers like those of {lines_text(lines)}; "
        f'finish it with "Send the rest" on the site\'s page {pages}'
    )


def _refuse_repeats(overlaps: list[Overlap]) -> None:
    """Raise BackendError if another request has paid, or may still pay, transfers equal to some rows.

    The bank cannot tell whether such a row is a duplicate, or is meant as a second payment.
    """
    causes = []
    if lines := [line for each in overlaps for line in each.paid]:
        names = (quote_cell(each.name) if each.name else "a REST request" for each in overlaps if each.paid)
        causes.append(
            f"transfers with the sender, receiver and amount of {lines_text(lines)} were paid before, or may "
            f"have been, by {joined(list(dict.fromkeys(names)))}"
        )
    if causes := [*causes, *filter(None, [_on_waiting(overlaps)])]:
        raise BackendError(
            f"{'; and '.join(causes)}. Nothing was paid now. Leave those lines out, or, if they are further "
            "payments, add --allow-repeats"
        )


async def _renew(record: FileRecord, listed: Payments) -> None:
    """Record that the ``listed`` rows are to be paid once more, as ``--again`` asks.

    This is a separate request, made before any payment. So whichever answer gets lost, the shell knows
    whether the user should repeat the command with ``--again`` or without it.
    """
    try:
        await record.renew(listed.rows)
    except OvertakenError as error:
        raise BackendError(f"{error}. Nothing was paid now; {_advice('without --again')}") from error
    except BackendError as error:
        raise BackendError(f"{error}. Nothing was paid now; {_advice('with --again')}") from error


def _advice(how: str) -> str:
    return f"load the same file {how} to pay only what has not run"


async def _pay(backend: Backend, record: FileRecord, rest: Payments, tell: Tell, *, is_again: bool) -> None:
    statuses, was_restored = [NOT_RUN] * len(rest.lines), False

    async def pay_part(part: Payments) -> BulkResult:
        nonlocal was_restored
        result = await record.pay((part.senders, part.receivers, part.amounts), part.rows)
        was_restored = result.reason in (RESTORED, RESET)
        return result

    tell(f"paying {len(statuses):,} transfer{'s' * (len(statuses) != 1)} …")
    try:
        await payments.pay(rest, pay_part, statuses, backend.balance)
    except BackendError as error:
        how = "without --again" if is_again else "again"
        if is_again and was_restored and await _is_renewal_undone(record, rest, statuses):
            how = "with --again"
        raise BackendError(f"{error}; {_advice(how)}") from error
    finally:
        tell("\n".join(payments.outcomes(rest, statuses)))


async def _is_renewal_undone(record: FileRecord, listed: Payments, statuses: list[str]) -> bool:
    """Whether a restore during ``load --again`` has erased the note that the rows are to be paid once more.

    It has if rows that this load has not sent yet are recorded as paid.
    """
    try:
        now = await record.open(listed.file, listed.file_size)
    except BackendError:
        return False  # the advice that cannot pay a row twice
    unpaid = (row for row, status in zip(listed.rows, statuses, strict=True) if status == NOT_RUN)
    return any(now[row] == COMMITTED for row in unpaid)
