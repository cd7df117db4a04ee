"""Quotes the words of a command that a page prints."""

from __future__ import annotations

import os
import re
import shlex
from pathlib import Path


def shell_word(word: str | Path) -> str:
    """A page cannot hold a path that is not UTF-8, so the shell has to make the bytes of such a word."""
    data = os.fsencode(word)
    try:
        return shlex.quote(data.decode())
    except UnicodeDecodeError:
        escaped = re.sub(rb"[^\w/.]", lambda byte: b"\\%03o" % byte[0][0], data)
        return f"\"$(printf '{escaped.decode()}')\""
