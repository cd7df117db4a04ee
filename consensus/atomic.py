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
    """``draft`` takes the place of ``path`` if the block ends without an exception, and is deleted if not."""
    try:
        yield draft
        draft.replace(path)
    except BaseException:
        draft.unlink(missing_ok=True)
        raise
