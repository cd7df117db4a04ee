"""Reads the setting ``PAXOS_BANK_PREFIX``."""

import re
from urllib.parse import quote, unquote

from django.utils.http import RFC3986_SUBDELIMS


def parse_prefix(text: str) -> str:
    """The prefix as Django writes it into a URL: percent-encoded, without a slash at its end. "" for none.

    Raises:
        ValueError: ``text`` is not a plain path.
    """
    path = unquote(text).removesuffix("/")
    if not re.fullmatch(r"(/(?!\.\.?(/|$))[^/\\?#%;]+)*", path) or not path.isprintable():
        raise ValueError(f"must be a path such as /bank or /user/ada/bank, not {text!r:.80}")
    return quote(path, safe=RFC3986_SUBDELIMS + "/~:@")
