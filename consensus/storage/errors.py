"""Fatal errors of the disk, with advice for the operator."""

import errno
from pathlib import Path
from typing import Final

_UNSUPPORTED_ADVICE: Final = "its file system does not support that; choose a data folder on a local disk"
_ADVICE_BY_ERRNO: Final = {
    errno.ENOSPC: "the disk is full; free some space and start the node again",
    errno.EDQUOT: "the disk quota is used up; free some space and start the node again",
    errno.EROFS: "the file system is read-only; mount it writable or choose another data folder",
    errno.EACCES: "this user may not read or write there; change the owner or choose another data folder",
    errno.EPERM: "this user may not read or write there; change the owner or choose another data folder",
    errno.ENOTDIR: "a part of the path is a file; choose another data folder",
    errno.EIO: "the device reports an input/output error; check the disk before the node starts again",
    errno.EFBIG: "files may not grow that large; raise the limit (ulimit -f) and start the node again",
    errno.ENOLCK: _UNSUPPORTED_ADVICE,
    errno.ENOSYS: _UNSUPPORTED_ADVICE,
    errno.EOPNOTSUPP: _UNSUPPORTED_ADVICE,
    errno.ENFILE: "the whole machine has too many open files; raise fs.file-max and start the node again",
    errno.EMFILE: "too many open files; raise the limit (ulimit -n) and start the node again",
}


class StorageError(Exception):
    """The disk or the data folder cannot be used. The operation is never retried."""


class FolderOutdated(StorageError):
    """The folder is left over from before the node was replaced; the replacement must not use it."""


class FolderInUse(StorageError):
    """Another process uses the folder."""


class WrongFolder(StorageError):
    """The folder belongs to another node, or to a bank with another topology."""


class NewerData(WrongFolder):
    """A later release has written the data. They are left as they are."""

    def __init__(self, path: Path, what: str, found: int, supported: int) -> None:
        super().__init__(
            f"{path} was written by a newer release: its {what} is {found}, and this release reads up to "
            f"{supported}; start the newer release again"
        )


def storage_error(action: str, path: Path | str, error: OSError) -> StorageError:
    advice = _ADVICE_BY_ERRNO.get(error.errno or 0, error.strerror or str(error))
    return StorageError(f"{action} {path} failed: {advice}")
