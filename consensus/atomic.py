"""Replaces a file in one step, so that a reader never sees half of it, even if the writer is killed.

The content is first written to a temporary file, the *draft*. The caller chooses its name, so that it can
recognise drafts that a killed process has left behind.

Nothing here syncs. A file that must survive a power cut needs ``supervisor.folder.write_durably``, or in a
node ``storage.files.Files.replace_file``, for which tests can simulate a power cut.
"""

import errno
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


def target_of(path: Path) -> Path:
    """The file that is replaced in writing to ``path``, which may be a link to it.

    Raises OSError for a pipe, a device or a folder, since a rename would put a file in its place.
    """
    if path.exists() and not path.is_file():
        raise OSError(errno.EINVAL, "not a regular file", str(path))
    return path.resolve() if path.is_symlink() else path


@contextmanager
def replacing(path: Path, draft: Path) -> Iterator[Path]:
    """Yield a file with the name of ``draft`` for the block to write to, and then rename it to ``path``.

    If the block raises an exception, the draft is deleted instead.
    """
    path = target_of(path)
    draft = path.with_name(draft.name)
    try:
        yield draft
        draft.replace(path)
    except BaseException:
        draft.unlink(missing_ok=True)
        raise
