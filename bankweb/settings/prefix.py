"""Reads the setting ``PAXOS_BANK_PREFIX``."""

import re
from urllib.parse import quote, unquote

from django.utils.http import RFC3986_SUBDELIMS


def parse_prefix(text: str) -> str:
    """The prefix as it stands in a URL: percent-encoded, without a slash at its end. "" for none.

    What is encoded stays so. To a proxy and to a browser's cookies, ``+`` is not the same as ``%2B``.

    Raises:
        ValueError: ``text`` is not a plain path.
    """
    path = unquote(text).removesuffix("/")
    is_plain = re.fullmatch(r"(/(?!\.\.?(/|$))[^/?#%;]+)*", path) and path.isprintable()
    if not is_plain or "%2F" in text.upper():
        raise ValueError(f"must be a path such as /bank or /user/ada/bank, not {text!r:.80}")
    return quote(text.removesuffix("/"), safe=RFC3986_SUBDELIMS + "/~:@%")
