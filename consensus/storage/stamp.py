"""Detects that a copy of a node's folder was put over the folder, by means of a *stamp* file.

Such a copy replaces the files that it has, and leaves the others. An earlier copy over a later folder leaves
a later checkpoint beside an earlier journal. That looks healthy, so one cluster could go back in time while
another does not. A later copy over an earlier one, as in a backup folder that is refreshed, is harmless.

The stamp is an empty file, which is renamed at each start, and before each checkpoint and incarnation. A copy
therefore adds a second stamp with another name. The journal's ``*.last`` file shows a copy in the same way.

The label lists the stamps that the node has found at its starts, and every copy overwrites the label. So if
the label lists all stamps in the folder but one, the copy that was made last is also the newest, and is safe.
"""

import hashlib
import logging
import re
import secrets
import shlex
from pathlib import Path
from typing import Final

from consensus.storage import segments
from consensus.storage.errors import WrongFolder
from consensus.storage.files import Files
from consensus.storage.label import Label

FORMER_MAX: Final = 1_000
_NAME: Final = re.compile(r"started-[0-9a-f]{16}")
_LEVEL: Final = 7
"""The feature level from which on every release writes stamps.

If a folder has a stamp but a label of a lower level, an older copy was put over the folder.
"""

_log = logging.getLogger(__name__)


def paths(files: Files, folder: Path) -> list[Path]:
    return [folder / name for name in sorted(files.names(folder)) if _NAME.fullmatch(name)]


def former_after_start(files: Files, folder: Path, label: Label, journal: Path) -> dict[str, str]:
    """Add the stamps that are now in ``folder`` to those that the label lists, and return the new list.

    The result is the new ``Label.former``. Call this at the node's start, before the journal is opened.
    """
    newest = "".join(segments.fingerprints(files, journal)[-1:])
    former = label.former | {path.name: newest for path in paths(files, folder)}
    return dict(list(former.items())[-FORMER_MAX:])


def sort_out_copies(files: Files, folder: Path, label: Label, journal: Path) -> None:
    """If a newer copy of a node's folder was put over older ones, remove the older ones' marker files.

    ``journal`` is the journal folder of the active incarnation.

    Raises:
        WrongFolder: the folder may be a mixture of older and newer data. It was not changed.
    """
    stamps, lasts = paths(files, folder), sorted(journal.glob("*.last"))
    is_label_older = 0 < label.level < _LEVEL and bool(stamps)
    if len(stamps) <= 1 and len(lasts) <= 1 and not is_label_older:
        return
    own = [path for path in stamps if path.name not in label.former]
    # The name changes with the files, so that the user's word does not cover a further copy.
    names = " ".join(path.name for path in stamps)
    vouched = folder / f"latest-copy-{hashlib.sha256(names.encode()).hexdigest()[:8]}"
    if not vouched.exists():
        # Each start rewrites the newest segment. If one is still as a start found it, a copy was cut short.
        is_whole = set(label.former.values()).isdisjoint(segments.fingerprints(files, journal))
        if len(own) != 1 or len(stamps) == 1 or not is_whole or _has_sqlite_leftovers(journal.parent):
            raise _mixture(folder, vouched)
    _log.warning("%s was copied several times; the node opens the latest copy", folder)
    kept = [] if is_label_older else (own or stamps)[:1]
    for leftovers in (lasts[:-1], [path for path in stamps if path not in kept], [vouched]):
        for path in leftovers:
            files.remove(path)
            files.sync_folder(path.parent)


def _has_sqlite_leftovers(incarnation: Path) -> bool:
    """Whether the folder has a checkpoint's WAL or standby file that is not empty.

    These files are temporary, so a later copy of the folder may not overwrite them. If an earlier copy has
    left them, they would be read in preference to the later copy's checkpoint.
    """
    found = [*incarnation.glob("checkpoint.sqlite3-wal"), *incarnation.glob("checkpoint.standby.sqlite3")]
    return any(path.stat().st_size for path in found)


def _mixture(folder: Path, vouched: Path) -> WrongFolder:
    return WrongFolder(
        f"{folder} has the files of two times, because one copy was put over another. If the latest state "
        "was copied last and completely, with the bank stopped, as in a backup folder that is refreshed, and "
        "the bank was never taken back to an earlier copy in between, run "
        f"`touch {shlex.quote(str(vouched))}` and start again. If an earlier copy was put over the bank, "
        "either take the whole bank back: stop it, empty the data folder of every node, and put that copy "
        "back again; or keep the bank as it is on the other nodes: empty only this folder. In any other "
        "case, copy the bank into an empty folder, or restore a backup"
    )


def renew(files: Files, folder: Path) -> None:
    new = folder / f"started-{secrets.token_hex(8)}"
    if former := paths(files, folder):
        files.rename(former[0], new)
    else:
        files.close(files.open(new))
    files.sync_folder(folder)
