"""``load`` for a list of transfers: pays those rows of it that the bank has not paid yet."""

from __future__ import annotations

from collections.abc import Callable

from consensus.cli.shell import payments
from consensus.cli.shell.backend import Backend, BackendError, FileRecord
from consensus.cli.shell.payments import Payments, lines_text
from consensus.client.loaded_files import NOT_RUN, Part, digest
from consensus.client.results import COMMITTED, UNKNOWN, BulkResult

Tell = Callable[[str], None]


async def load(backend: Backend, listed: Payments, name: str, tell: Tell, *, is_again: bool) -> None:
    """Raises BackendError unless each row has committed or aborted."""
    async with backend.file_record(name) as record:
        before = await record.open(listed.file, listed.file_size)
        before = [NOT_RUN if is_again else before[row] for row in listed.rows]
        rest = listed.only([index for index, status in enumerate(before) if status == NOT_RUN])
        paid, unknown = (
            [line for line, status in zip(listed.lines, before, strict=True) if status == wanted]
            for wanted in (COMMITTED, UNKNOWN)
        )
        doubt = f"an earlier request may have paid {lines_text(unknown)}, or may still; the statements tell"
        if not rest.lines:
            cause = doubt if unknown else "this bank has already paid the transfers of this file"
            raise BackendError(f"{cause}. Nothing was paid now; --again pays it anew")
        if not is_again:
            await _refuse_if_paid_apart(record, listed, rest)
        if paid:
            tell(f"left out, because this bank has paid them before: {lines_text(paid)}")
        await _pay(backend, record, rest, tell, is_again=is_again)
        if unknown:
            raise BackendError(f"{doubt}. That was left out")


async def _refuse_if_paid_apart(record: FileRecord, listed: Payments, rest: Payments) -> None:
    """The chosen rows, or the rest of a file, may have been saved as a file of their own, or uploaded."""
    for own_digest, some in {digest(each[:3]): each for each in (listed, rest)}.items():
        if own_digest != listed.file and set(await record.look_up(own_digest, len(some.lines))) != {NOT_RUN}:
            raise BackendError(
                f"the transfers of {lines_text(some.lines)} were sent before, as a file of their own. "
                "Nothing was paid now; load that file for its rest, or pay this whole one anew with --again"
            )


async def _pay(backend: Backend, record: FileRecord, rest: Payments, tell: Tell, *, is_again: bool) -> None:
    statuses, renews = [NOT_RUN] * len(rest.lines), rest.rows if is_again else []

    async def pay_part(part: Payments) -> BulkResult:
        nonlocal renews
        own_renews, renews = renews, []
        return await record.pay(
            (part.senders, part.receivers, part.amounts), Part(part.rows, own_renews, is_again)
        )

    tell(f"paying {len(statuses):,} transfer{'s' * (len(statuses) != 1)} …")
    try:
        await payments.pay(rest, pay_part, statuses, backend.balance)
    except BackendError as error:
        how = "without --again" if is_again else "again"
        raise BackendError(f"{error}; load the same file {how} to pay only what has not run") from error
    finally:
        tell("\n".join(payments.outcomes(rest, statuses)))
