"""What the indexes of the Transactions page's search hold. Stored rows depend on it."""

from __future__ import annotations

from typing import Any

from django.db.models import CharField, Func


def folded(text: str) -> bytes:
    return text.casefold().encode()


def spelling_key(reference: str) -> bytes:
    """Sorts without regard to letter case, yet differs for each spelling. Bytes need no collation."""
    return folded(reference) + b"\x01" + reference.encode()


class Tail(Func):
    """The last characters of a column. ``Right`` has a parameter, with which SQLite would use no index."""

    template = "right(%(expressions)s, %(length)d)"
    output_field = CharField()

    def __init__(self, column: str, length: int) -> None:
        super().__init__(column, length=length)

    def as_sqlite(self, compiler: Any, connection: Any) -> Any:
        return self.as_sql(compiler, connection, template="substr(%(expressions)s, -%(length)d)")
