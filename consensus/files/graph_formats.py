"""Recognises graph formats that the bank cannot read, so that a refusal can name the format."""

import re
from typing import Final

START_CHARS: Final = 8_192
MATRIX_MARKET: Final = "Matrix Market"
_SIGNS: Final = {
    MATRIX_MARKET: r"\A\s*%+ ?MatrixMarket\b",
    "GraphML": r"<graphml\b",
    "GEXF": r"<gexf\b",
    "DIMACS": r"^p +[a-z]+ +\d+ +\d+",
    "Pajek": r"^\*vertices +\d",
    "DOT": r'^ *(?:strict +)?(?:di)?graph(?: +\w+| +"[^"\n]*")?\s*\{',
    "GML": r"^ *graph\s*\[",  # after DOT, whose files may have such a line too
    "Bookshelf": r"\AUCLA +nets\b",
}


def format_of(start: str) -> str | None:
    """The graph format, such as GraphML, of a file that begins with ``start``; None if unknown."""
    flags = re.IGNORECASE | re.MULTILINE
    return next((name for name, sign in _SIGNS.items() if re.search(sign, start[:START_CHARS], flags)), None)
