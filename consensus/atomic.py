"""Replaces a file in one step, so that a reader never sees half of it, even if the writer is killed.

The content is first written to a temporary file, the *draft*. The caller chooses its name, so that it can
recognise drafts that a killed process has left behind.

Nothing here syncs. A file that must survive a power cut needs ``supervisor.folder.write_durably``, or in a
node ``storage.files.Files.replace_file``, for which tests can simulate a power cut.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def replacing(path: Path, draft: Path) -> Iterator[Path]:
    """Yield the path ``draft`` for the block to write to, and then rename that file to ``path``.

    If the block raises an exception, the draft is deleted instead.
    """
    try:
        yield draft
        draft.replace(path)
    except BaseException:
        draft.unlink(missing_ok=True)
        raise
