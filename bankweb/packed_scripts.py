"""Scripts as browsers get them: gzipped, and our own without comments and indentation.

Every line keeps its number, so that an error in the browser's console leads to the source.
"""

from __future__ import annotations

import gzip
import re
from functools import lru_cache
from typing import Final

_LINE_START: Final = re.compile(rb"^[ \t]*(?:/\*.*?\*/|//[^\n]*)?", re.MULTILINE | re.DOTALL)
"""This would also match within a template literal of several lines. A test checks that it changes none."""


@lru_cache(maxsize=512)
def packed(source: bytes, *, is_ours: bool) -> bytes:
    if is_ours:
        source = _LINE_START.sub(lambda match: b"\n" * match[0].count(b"\n"), source)
    return gzip.compress(source, 6, mtime=0)
