"""Finds the pictures of Mermaid diagrams. ``make diagrams`` draws them, so the manual needs no Mermaid."""

import re
from hashlib import sha256
from typing import Final

FENCE: Final = re.compile(r"^```mermaid\n(.*?)^```$", re.MULTILINE | re.DOTALL)
FOLDER: Final = "images/diagrams"


def picture_of(source: str) -> str:
    """Its path in ``docs/``. The name is a digest, so a changed diagram never gets an old picture."""
    return f"{FOLDER}/{sha256(source.encode()).hexdigest()[:12]}.svg"
