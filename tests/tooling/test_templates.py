"""Searches the template sources for mistakes that a browser would accept silently."""

import re
from pathlib import Path

TEMPLATES = Path(__file__).parents[2] / "templates"
ESCAPED_ATTRIBUTE_QUOTE = re.compile(r"<[^>]*=\\[\"']")


def test_no_attribute_has_an_escaped_quote() -> None:
    """HTML has no backslash escapes.

    The quote would become part of the value, and a stylesheet with such a URL would not load.
    """
    offending_lines = [
        f"{path.name}:{line_number}"
        for path in sorted(TEMPLATES.rglob("*.html"))
        for line_number, line in enumerate(path.read_text(encoding="utf-8").splitlines(), 1)
        if ESCAPED_ATTRIBUTE_QUOTE.search(line)
    ]
    assert offending_lines == []
