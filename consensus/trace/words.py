"""Descriptions of the codes in outcomes, refusals and events.

The texts are under the keys ``words`` and ``explained`` in ``sentences.json``. ``static/js/words.js`` uses
the same texts in the browser.
"""

from __future__ import annotations

from consensus.trace.narrate import SENTENCES


def in_words(code: str) -> str:
    """Describe ``code`` for use after a colon ("aborted: …"). An unknown code is returned unchanged."""
    return str(SENTENCES["words"].get(code, code))


def explained(code: str) -> str:
    """Explain the outcome ``code`` in a sentence without a full stop; "" for an unknown code."""
    return str(SENTENCES["explained"].get(code, ""))
