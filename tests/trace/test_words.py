"""Every code that users can see has a plain-language text, in a table that Python and JavaScript share."""

import re
from pathlib import Path

import pytest

from consensus.client import results
from consensus.protocol.messages.client import Refusal, Status
from consensus.trace.words import explained, in_words

PACKAGE_DIR = Path(__file__).parent.parent.parent / "consensus"
REASON_PATTERN = re.compile(r"""\b(?:why|reason)(?:=|"?: )"([a-z]+(?:_[a-z]+)+)\"""")
"""Matches a snake_case code that source code passes as ``why`` or ``reason``."""


def all_codes() -> set[str]:
    """Every error code that a client can receive, and every code that an event gives as its reason."""
    reply_codes = {code.name.lower() for code in (*Status, *Refusal) if code is not Status.COMMITTED}
    # The table of former names has an entry for a function that was called ``reason``.
    paths = list(PACKAGE_DIR.rglob("*.py"))
    event_codes = {code for path in paths for code in REASON_PATTERN.findall(path.read_text("utf-8"))}
    return reply_codes | event_codes | {results.NO_MAJORITY, results.WRONG_SECRET}


def test_pattern_finds_reason_codes_in_the_source() -> None:
    assert "heartbeat_timeout" in all_codes()


@pytest.mark.parametrize("code", sorted(all_codes()))
def test_every_code_has_a_text(code: str) -> None:
    assert in_words(code) != code, "add it to `words` in consensus/trace/sentences.json"


@pytest.mark.parametrize("status", [status for status in Status if status is not Status.COMMITTED])
def test_abort_has_an_explanation_that_does_not_repeat_its_text(status: Status) -> None:
    code = status.name.lower()
    assert explained(code), "add it to `explained` in consensus/trace/sentences.json"
    assert in_words(code) not in explained(code)


def test_codes_are_translated_and_other_text_is_unchanged() -> None:
    assert in_words("insufficient_funds") == "the sender has too little money"
    assert in_words("n3 does not answer") == "n3 does not answer"
