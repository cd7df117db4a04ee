"""Scripts as browsers get them: gzipped, and our own without comments and needless spaces or punctuation.

Every line keeps its number, so that an error in the browser's console leads to the source.
"""

from __future__ import annotations

import gzip
import re
from functools import lru_cache
from typing import Final

_LINE_START: Final = re.compile(rb"^[ \t]*(?:/\*.*?\*/|//[^\n]*)?", re.MULTILINE | re.DOTALL)
"""This would also match within a template literal of several lines. A test checks that it changes none."""
_TOKEN: Final = re.compile(
    rb"""
    (?P<kept> "(?:[^"\\\n]|\\.)*" | '(?:[^'\\\n]|\\.)*'  # a string
      | `[^\n]*`                  # up to a line's last backtick, since template literals nest
      | (?<=[\w)\]])[ ]/[ ]       # a division
      | [`/][^\n]*                # what may be a regular expression
      | [+-][ ](?=[+-]) )
    | [ ]//[ ][^\n]*              # a comment at the end of a line
    | (?<=[-+*%=<>!&|?:;,(){}\[\]])[ ] | [ ](?=[-+*%=<>!&|?:;,(){}\[\]"`])
    """,
    re.VERBOSE,
)
"""What must stay as it is, or else a space beside punctuation. The same test checks this."""
_OPTIONAL_LINE_END: Final = re.compile(rb",(?=\n+[)}\]])|;(?=\n+(?:[}#a-zA-Z]|\Z))")
"""A trailing comma, or a semicolon that JavaScript inserts by itself before a brace, a word or the end.

It inserts none in the head of a ``for``, so that must stay on one line. The same test checks this.
"""


@lru_cache(maxsize=512)
def packed(source: bytes, *, is_ours: bool) -> bytes:
    if is_ours:
        source = _LINE_START.sub(lambda match: b"\n" * match[0].count(b"\n"), source)
        source = _TOKEN.sub(lambda match: match["kept"] or b"", source)
        source = _OPTIONAL_LINE_END.sub(b"", source)
    return gzip.compress(source, 9, mtime=0)
