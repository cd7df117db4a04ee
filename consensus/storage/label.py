"""Reads a node folder's ``label.json``, which says which bank the data belong to, and which releases fit.

It outlasts resets and restores. Releases up to 0.5 do not read it, so :func:`bar_old_releases` stops them.
"""

from pathlib import Path
from typing import Final

import msgspec

from consensus.protocol.messages.control import FEATURE_LEVEL
from consensus.storage.errors import NewerData, WrongFolder
from consensus.storage.files import Files

FILE: Final = "label.json"
BAR: Final = "needs-release-0.6.new"


class _Level(msgspec.Struct, frozen=True):
    """The one field of a label that all later releases will keep, so that any release can read it."""

    level: int = 0
    """The version of the stored data (*feature level*) that a release must support to open the folder.

    A starting node raises it to the level of its own release.
    """


class Label(_Level, frozen=True):
    bank: str = ""
    """The bank's identity. It never changes once it is set."""
    proposal: str = ""
    """The identity that is proposed for the bank; empty once all nodes have agreed, and ``bank`` is set."""
    shape: dict[str, str] = {}
    restored_from: tuple[str, ...] = ()
    """The other banks from which this one was last restored. A reset erases that from the state."""
    former: dict[str, str] = {}
    """The names of the stamps that the node found at its recent starts.

    Each maps to a fingerprint of the newest journal segment at that time. If one of these stamps reappears,
    it has come from a copy that was put over the folder (see stamp.py).
    """


def read(files: Files, folder: Path) -> Label:
    """Read the label of ``folder``. It is blank in a new folder, and in one of release 0.5 or earlier.

    Raises:
        NewerData, WrongFolder, OSError
    """
    path = folder / FILE
    try:
        data = files.read(path)
        level = msgspec.json.decode(data, type=_Level).level
        if level > FEATURE_LEVEL:
            raise NewerData(folder, "feature level", level, FEATURE_LEVEL)
        return msgspec.json.decode(data, type=Label)
    except FileNotFoundError:
        return Label()
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise WrongFolder(
            f"{path} is damaged ({error}); copy that file from another node of this bank, or delete it"
        ) from error


def write(files: Files, folder: Path, label: Label) -> None:
    files.replace_file(folder / FILE, msgspec.json.format(msgspec.json.encode(label)) + b"\n")


def bar_old_releases(files: Files, journal_folder: Path) -> None:
    """Make releases 0.1 to 0.5 exit before they change this journal or its checkpoint.

    These releases begin their recovery by unlinking every ``*.new`` in the journal. So this function creates
    a folder with such a name, on which the unlinking fails.
    """
    notice = journal_folder / BAR / "README"  # some ways of copying skip empty folders
    if not notice.exists():
        notice.parent.mkdir(parents=True, exist_ok=True)
        notice.write_text("This folder stops releases before 0.6, which would damage the data.\n", "utf-8")
    files.sync_folder(journal_folder)
