"""Reads the uploaded file of a bulk request."""

import msgspec

from bankweb.ledger import schemas
from bankweb.ledger.files.bulks import File, Transfers
from bankweb.rest.problems import Problem, invalid
from consensus.client.loaded_files import checked_rows, digest
from consensus.files import paid_sheet, payable, transfer_table
from consensus.files.transfer_table import TableError


def read(data: bytes, choice: payable.Choice, *, has_preview: bool) -> tuple[Transfers, File]:
    """Parse a file, and return its chosen transfers, and what is stored of it: a :class:`paid_sheet.Sheet`.

    Raises Problem (400) if the file is refused. Some files need a decision by the user, such as which rows to
    pay. They are refused too, unless the caller can ask the user on a preview page (``has_preview``).
    """
    try:
        table = transfer_table.read(data, schemas.BULK_MAX, is_whole=False)
        decision = payable.decide(table, choice)
        if not has_preview and decision.paid_before and not (choice.where or choice.all_rows):
            # The caller would take the statuses of the other rows for those of the whole file.
            cause = f"the file marks {len(decision.paid_before):,} of its rows as committed or unknown"
            line = table.lines[decision.paid_before[0]]
            raise TableError(
                f"{cause}; send only the others, or leave those out with all_rows=true or `where`", line
            )
        if not has_preview and decision.doubts:
            raise decision.refusal("where={}", "allow_copies=true", "all_rows=true")
        sheet, whole = paid_sheet.of_table(table, decision), (table.senders, table.receivers, table.amounts)
        if has_preview and decision.columns:
            sheet.columns, sheet.choice, sheet.source = decision.columns, choice, data
        file = File(digest(whole), msgspec.msgpack.encode(sheet))
        if decision.doubts:  # this draft is never paid, and its faulty rows may yet be left out
            return Transfers(*([0] * len(decision.rows) for _ in table.places)), file
        return Transfers(*checked_rows(whole, decision.rows, table.lines)), file
    except TableError as error:
        if error.line is None:
            raise invalid("file", str(error)) from error
        raise Problem("invalid", str(error), "file", extra={"line": error.line}) from error
