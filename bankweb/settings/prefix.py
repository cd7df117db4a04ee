"""Reads the setting ``PAXOS_BANK_PREFIX``."""

import re
from urllib.parse import quote, unquote

from django.utils.http import RFC3986_SUBDELIMS


def parse_prefix(text: str) -> str:
    """Normalise the site's path prefix: percent-encoded, without a slash at its end. "" for none.

    Characters that are already encoded stay encoded, because a proxy and a browser's cookies treat ``+`` and
    ``%2B`` as different paths.

    Raises:
        ValueError: ``text`` is not a plain path.
    """
    path = unquote(text).removesuffix("/")
    is_plain = re.fullmatch(r"(/(?!\.\.?(/|$))[^/?#%;]+)*", path) and path.isprintable()
    if not is_plain or "%2F" in text.upper():
        raise ValueError(f"must be a path such as /bank or /user/ada/bank, not {text!r:.80}")
    return quote(text.removesuffix("/"), safe=RFC3986_SUBDELIMS + "/~:@%")
