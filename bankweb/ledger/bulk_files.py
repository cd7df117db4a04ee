"""The file behind a bulk request: its transfers, and its stored sheet."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from bankweb.ledger import schemas
from bankweb.ledger.bulks import Transfers
from bankweb.rest.problems import Problem
from consensus.client.arguments import check_columns
from consensus.files import paid_sheet, payable, transfer_table
from consensus.files.paid_sheet import Sheet
from consensus.files.transfer_table import TableError, TransferTable
from consensus.protocol.types import TransferError


class _Remarks(msgspec.Struct):
    remarks: list[str] = []


class Upload(NamedTuple):
    transfers: Transfers
    sheet: bytes


def read(data: bytes, choice: payable.Choice, *, has_preview: bool) -> Upload:
    """Raises Problem (400) if the file is refused. Without a preview, a question refuses it too."""
    try:
        table = transfer_table.read(data, schemas.BULK_MAX)
        decision = payable.decide(table, choice, has_preview=has_preview)
        if not has_preview and decision.paid_before and not choice.where:
            # The caller would take the statuses of the other rows for those of the whole file.
            cause = f"the file marks {len(decision.paid_before):,} of its rows as committed or unknown"
            line = table.lines[decision.paid_before[0]]
            raise TableError(f"{cause}; send only the others, or choose them with `where`", line)
        if not has_preview and decision.question:
            raise decision.question.refusal("the parameter `where` set to {}", "`allow_copies=true`")
        sheet = msgspec.msgpack.encode(paid_sheet.of_table(table, decision, data))
        return Upload(_transfers_of(table, decision.rows), sheet)
    except TableError as error:
        if error.line is None:
            raise Problem("invalid", f"file: {error}", "file") from error
        raise Problem("invalid", str(error), "file", extra={"line": error.line}) from error


def _transfers_of(table: TransferTable, indexes: list[int]) -> Transfers:
    columns = (
        [column[index] for index in indexes] for column in (table.senders, table.receivers, table.amounts)
    )
    try:
        return Transfers(*check_columns(*columns))
    except TransferError as error:
        name, _, index = error.field.removesuffix("]").partition("s[")
        raise TableError(f"{name}: {error.detail}", table.lines[indexes[int(index)]]) from error


def sheet_of(stored: bytes | None, transfers: Transfers) -> Sheet:
    """The stored sheet. Transfers that came as JSON get one with three columns."""
    return paid_sheet.of_columns(transfers) if stored is None else msgspec.msgpack.decode(stored, type=Sheet)


def remarks_of(stored: bytes | None) -> list[str]:
    return [] if stored is None else msgspec.msgpack.decode(stored, type=_Remarks).remarks
