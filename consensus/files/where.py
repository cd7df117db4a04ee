"""Chooses the rows of a table by the value of a column, for a replay or a payment: ``COLUMN=VALUE``."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from consensus.files.headers import normalise
from consensus.files.rows import quote_cell
from consensus.wording import printable

NAMES_LISTED_MAX: Final = 40


class Where(NamedTuple):
    """The condition that a row has ``value`` in ``column``. Case and outer spaces do not count."""

    column: int
    value: str

    @classmethod
    def of(cls, text: str, names: Sequence[str], file: str) -> Where:
        """Parse ``text`` as ``COLUMN=VALUE``. Raises ValueError unless the column is one of ``names``."""
        name, has_value, value = map(str.strip, text.partition("="))
        index = find_column(names, name) if name and has_value else None
        if index is None:
            has = printable(", ".join(names[:NAMES_LISTED_MAX]))
            cause = f"{file} has no such column" if name and has_value else "must be COLUMN=VALUE"
            raise ValueError(f"where: {quote_cell(text)}: {cause}; the columns are {has}")
        return cls(index, value)

    def text(self, names: Sequence[str]) -> str:
        """The condition as ``COLUMN=VALUE``, which :meth:`of` can read.

        The column is given by its number if its name does not identify it.
        """
        name = names[self.column].strip()
        is_clear = name and "=" not in name and find_column(names, name) == self.column
        return f"{name if is_clear else self.column + 1}={self.value}"

    def matches(self, cell: str) -> bool:
        return cell.strip().casefold() == self.value.casefold()

    def no_row(self, names: Sequence[str], file: str) -> str:
        column, value = quote_cell(names[self.column]), quote_cell(self.value)
        return f"where: no row of {file} has {value} in the column {column}"


def find_column(names: Sequence[str], name: str) -> int | None:
    """The index of the column that a user means by this name or number."""
    if name in names:
        return names.index(name)
    normalised_names = [normalise(each) for each in names]
    if normalise(name) in normalised_names:
        return normalised_names.index(normalise(name))
    return int(name) - 1 if name.isdecimal() and 1 <= int(name) <= len(names) else None
