"""The *stamp* of a node's folder, which shows that a copy was put over it.

Such a copy replaces the files that it has, and leaves the later ones. A later checkpoint beside an earlier
journal looks healthy, so one cluster could go back in time while another does not.

The stamp is an empty file, which is renamed at each start, and before each checkpoint and incarnation. The
copy brings its own under another name. A journal's ``*.last`` does the same for its segments.
"""

import re
import secrets
from pathlib import Path
from typing import Final

from consensus.storage.errors import WrongFolder
from consensus.storage.files import Files

_NAME: Final = re.compile(r"started-[0-9a-f]{16}")
_LEVEL: Final = 7
"""A label of a lower level is from a time without stamps."""


def paths(files: Files, folder: Path) -> list[Path]:
    return [folder / name for name in files.names(folder) if _NAME.fullmatch(name)]


def refuse_mixture(files: Files, folder: Path, label_level: int) -> None:
    """Raises WrongFolder if the folder has files of two times."""
    stamps = len(paths(files, folder)) + (0 < label_level < _LEVEL)
    journals = [path.parent for path in folder.glob("*/journal/*.last")]
    if stamps > 1 or len(journals) > len(set(journals)):
        raise WrongFolder(
            f"{folder} mixes the files of two times, because a copy was put over it. To take the whole bank "
            "back, stop it, empty the data folder of every node, and put the copy back again. To keep the "
            "bank as it is on the other nodes, empty only this folder"
        )


def renew(files: Files, folder: Path) -> None:
    new = folder / f"started-{secrets.token_hex(8)}"
    if former := paths(files, folder):
        files.rename(former[0], new)
    else:
        files.close(files.open(new))
    files.sync_folder(folder)
