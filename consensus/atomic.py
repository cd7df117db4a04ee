"""Replaces a file in one step, so that neither a reader nor a killed writer sees half of it.

The caller names the *draft*, because its store must recognise those that a killed process leaves behind.
Nothing here syncs. What must outlast a power cut uses ``supervisor.folder.write_durably``, or in a node
``storage.files.Files.replace_file``, whose steps the tests' disks can forget.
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
