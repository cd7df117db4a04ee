"""Turns codes such as ``insufficient_funds`` into text for people.

The codes occur in the outcomes of transactions, in refusals of requests and in trace events.
``sentences.json`` has short phrases for them under the key ``words``, and full sentences under ``explained``.
``static/js/base/words.js`` uses the same texts in the browser.
"""

from consensus.trace.narrate import SENTENCES


def in_words(code: str) -> str:
    """A phrase for ``code``, to follow text such as "aborted:". An unknown code is returned unchanged."""
    return str(SENTENCES["words"].get(code, code))


def explained(code: str) -> str:
    """Explain the outcome ``code`` in a sentence without a full stop. Returns "" for an unknown code."""
    return str(SENTENCES["explained"].get(code, ""))
