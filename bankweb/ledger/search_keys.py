"""Builds the index keys by which transactions are searched and sorted.

The keys are stored in the database, so their format must not change.
"""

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
    """A key that sorts an account's transactions in the order in which they ran.

    Among those with the same ``version``, the one that changed the account (``is_change``) comes first.
    """
    return struct.pack(">QQ?", incarnation, version, not is_change)


class Tail(Func):
    """An SQL expression for the last ``length`` characters of a column.

    Django's ``Right`` passes the length as a query parameter, which keeps SQLite from using an index.
    """

    template = "right(%(expressions)s, %(length)d)"
    output_field = CharField()

    def __init__(self, column: str, length: int) -> None:
        super().__init__(column, length=length)

    def as_sqlite(self, compiler: Any, connection: Any) -> Any:
        return self.as_sql(compiler, connection, template="substr(%(expressions)s, -%(length)d)")
