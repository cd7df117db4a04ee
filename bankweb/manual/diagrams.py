"""Finds the pictures of Mermaid diagrams. ``make diagrams`` draws them, so the manual needs no Mermaid."""

import re
from hashlib import sha256
from typing import Final

FENCE: Final = re.compile(r"^```mermaid\n(.*?)^```$", re.MULTILINE | re.DOTALL)
FOLDER: Final = "images/diagrams"


def picture_of(source: str) -> str:
    """The path in ``docs/`` of the picture of the Mermaid diagram ``source``.

    The file's name is a digest of ``source``, so a changed diagram never gets an old picture.
    """
    return f"{FOLDER}/{sha256(source.encode()).hexdigest()[:12]}.svg"
