"""Reads the files that people bring. Every reader takes the same steps, and each step has one module.

1. :mod:`.kinds` tells from the first bytes what a file is, and unpacks it. A new format goes there: it
   becomes CSV, as :mod:`.workbooks` do, and then all readers of tables have it.
2. :mod:`.text` turns the bytes into text.
3. :mod:`.tables` finds the separator and the header, and splits the rows.
4. A reader's own policy says what its header looks like and what a row means: :mod:`.transfer_table` for
   paying, :mod:`consensus.benchmark.replay`, :mod:`consensus.course.testset`, :mod:`consensus.course.mark`.
"""

from pathlib import Path


class NoTextError(ValueError):
    """A file cannot be read as text.

    The message is a phrase such as "is a PDF", before which the caller puts the file's name.
    """


def read_start(path: Path, bytes_max: int) -> bytes:
    """The file's first ``bytes_max + 1`` bytes: enough to see that it is too large."""
    with path.open("rb") as file:
        return file.read(bytes_max + 1)
