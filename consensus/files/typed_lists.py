"""What the readers of transfers all know about lists that people type: comments, letters and brackets."""

import re
from collections.abc import Iterable
from typing import Final

COMMENT: Final = re.compile(r"(#(?![A-Z0-9/]+[!?]|N/A)|//)[^\n]*")
"""Matches a comment. Spreadsheet errors such as ``#REF!`` and ``#N/A`` do not count as comments."""
LETTER_ACCOUNT: Final = re.compile(r"[A-J]|S_?\d{1,2}", re.IGNORECASE)
"""An account that is written as a letter, or as ``S3`` or ``S_3`` for account 3."""
IN_BRACKETS: Final = (
    "is a command in brackets, which only test sets and the shell's load read; "
    "write the transfers as a table with the header from,to,amount"
)

_BRACKETED_TRANSFER: Final = re.compile(
    rf"""[\s,;"'\[{{]*+(?:[a-z]++ ?)?\("""
    rf"""(?:[\s"']*+(?:\d++|{LETTER_ACCOUNT.pattern})[ "']*+[,;\t]){{2}}[\s"']*+\d""",
    re.IGNORECASE,
)


def letter_account(text: str) -> int | None:
    if not LETTER_ACCOUNT.fullmatch(text):
        return None
    return int(text.lstrip("sS_")) if text[0] in "sS" else ord(text.upper()) - ord("A") + 1


def first_in_brackets(lines: Iterable[tuple[int, str]]) -> int | None:
    """The number of the first of these numbered lines that begins with a transfer such as ``(1, 2, 5)``."""
    return next((number for number, text in lines if _BRACKETED_TRANSFER.match(text)), None)
