"""What survives a power cut: a file's content as of its last sync, and a folder's names as of its last sync.

Each later change survives or not, by chance. The files are real, and are told apart by their inode numbers,
which a file system in memory does not use twice. SQLite is trusted, so its files keep their content.
"""

import fcntl
import os
import shutil
import stat
from pathlib import Path
from typing import NamedTuple

SECTOR_BYTES = 512


class Inode(NamedTuple):
    number: int
    is_folder: bool


def _names_in(folder):
    with os.scandir(folder) as entries:
        return {entry.name: Inode(entry.inode(), entry.is_dir()) for entry in entries}


def _is_named_by_sqlite(name):
    """The package itself renames and removes a standby checkpoint."""
    return ".sqlite3" in name and not name.endswith(".standby.sqlite3")


def _walk(path):
    return [path, *path.rglob("*")] if path.exists() else []


class Platter:
    """Holds what is durable of everything in ``folder``."""

    def __init__(self, folder, random):
        self._folder, self._random = folder, random
        self._contents = {}
        self._names = {}

    def sync(self, fd):
        status = os.fstat(fd)
        if stat.S_ISDIR(status.st_mode):
            self._names[status.st_ino] = _names_in(fd)
        elif fcntl.fcntl(fd, fcntl.F_GETFL) & os.O_ACCMODE != os.O_WRONLY:
            self._contents[status.st_ino] = bytearray(os.pread(fd, status.st_size, 0))
        else:
            for folder, _, _ in os.walk(self._folder):
                for name, inode in _names_in(folder).items():
                    if inode.number == status.st_ino:
                        self._contents[inode.number] = bytearray(Path(folder, name).read_bytes())

    def write(self, fd, data, offset):
        """Make these bytes durable, and no others of the file."""
        content = self._contents.setdefault(os.fstat(fd).st_ino, bytearray())
        content += bytes(max(0, offset - len(content)))
        content[offset : offset + len(data)] = data

    def sync_tree(self, root):
        """Make a folder durable as it is, with its name; or that it is missing."""
        siblings = self._names.setdefault(root.parent.stat().st_ino, {})
        siblings[root.name] = _names_in(root.parent).get(root.name)
        for path in _walk(root):
            if path.is_dir():
                self._names[path.stat().st_ino] = _names_in(path)
            else:
                self._contents[path.stat().st_ino] = bytearray(path.read_bytes())

    def cut_power(self, root):
        self.put_back(root, self.remains(root))

    def put_back(self, root, remains):
        if root.exists():
            shutil.rmtree(root)
        for path, content in remains.items():
            if content is None:
                path.mkdir()
            else:
                path.write_bytes(content)
        self.sync_tree(root)

    def remains(self, root):
        """What a power cut would now leave of a folder: the content of each path, or None for a folder."""
        paths, remains = {path.stat().st_ino: path for path in _walk(root)}, {}

        def add(path, inode):
            present = paths.get(inode.number)
            if inode.is_folder:
                remains[path] = None
                for name, child in sorted(self._surviving_names(inode.number, present).items()):
                    add(path / name, child)
            elif ".sqlite3" not in path.name:
                remains[path] = self._surviving_content(inode.number, present)
            elif present or not _is_named_by_sqlite(path.name):
                remains[path] = present.read_bytes() if present else b"an earlier checkpoint"

        if inode := self._surviving_names(root.parent.stat().st_ino, root.parent).get(root.name):
            add(root, inode)
        return remains

    def _surviving_names(self, number, present):
        old, new = self._names.get(number, {}), _names_in(present) if present else {}
        names = dict(new)
        changed = sorted(name for name in old | new if old.get(name) != new.get(name))
        while changed:
            # A rename is atomic, so the names of one inode share their fate.
            together = [changed.pop()]
            for name in together:
                inodes = {old.get(name), new.get(name)} - {None}
                together += [other for other in changed if inodes & {old.get(other), new.get(other)}]
                changed = [other for other in changed if other not in together]
            is_by_sqlite = len(together) == 1 and _is_named_by_sqlite(together[0])
            if not is_by_sqlite and self._random.random() < 0.5:
                names |= {name: old.get(name) for name in together}
        return {name: inode for name, inode in names.items() if inode}

    def _surviving_content(self, number, present):
        old = bytes(self._contents.get(number, b""))
        new = present.read_bytes() if present else old
        if new == old:
            return old
        size = self._random.choice((len(old), len(new)))
        versions = [content[:size].ljust(size, b"\0") for content in (old, new)]
        sectors = range(0, size, SECTOR_BYTES)
        return b"".join(self._random.choice(versions)[at : at + SECTOR_BYTES] for at in sectors)
