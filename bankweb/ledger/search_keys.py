"""What the indexes of the Transactions page hold. Stored rows depend on it."""

import struct
from typing import Any

from django.db.models import CharField, Func


def folded(text: str) -> bytes:
    return text.casefold().encode()


def spelling_key(reference: str) -> bytes:
    """The index key of a reference. It sorts without regard to case, yet differs for each spelling.

    It consists of bytes, so that it needs no collation.
    """
    return folded(reference) + b"\x01" + reference.encode()


def place_key(incarnation: int, version: int, is_change: bool) -> bytes:
    """Sorts an account's transactions as they ran: the one that made a version, then those that saw it."""
    return struct.pack(">QQ?", incarnation, version, not is_change)


class Tail(Func):
    """The last characters of a column. ``Right`` has a parameter, with which SQLite would use no index."""

    template = "right(%(expressions)s, %(length)d)"
    output_field = CharField()

    def __init__(self, column: str, length: int) -> None:
        super().__init__(column, length=length)

    def as_sqlite(self, compiler: Any, connection: Any) -> Any:
        return self.as_sql(compiler, connection, template="substr(%(expressions)s, -%(length)d)")
