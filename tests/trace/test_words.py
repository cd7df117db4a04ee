"""Codes that people meet have words, from one table for Python and JavaScript."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from consensus.client import results
from consensus.protocol.messages.client import Refusal, Status
from consensus.trace.words import explained, in_words

CONSENSUS = Path(__file__).parent.parent.parent / "consensus"
SAID = re.compile(r"""\b(?:why|reason)(?:=|"?: )"([a-z]+(?:_[a-z]+)+)\"""")
"""Codes that source gives as a reason."""


def codes() -> set[str]:
    """All that a client can be answered, and all that an event names as its reason."""
    answers = {code.name.lower() for code in (*Status, *Refusal) if code is not Status.COMMITTED}
    found = {code for path in CONSENSUS.rglob("*.py") for code in SAID.findall(path.read_text("utf-8"))}
    return answers | found | {results.NO_MAJORITY, results.WRONG_SECRET}


def test_reasons_are_found_in_source() -> None:
    assert "heartbeat_timeout" in codes()


@pytest.mark.parametrize("code", sorted(codes()))
def test_a_code_has_words(code: str) -> None:
    assert in_words(code) != code, "add it to `words` in consensus/trace/sentences.json and its copy"


@pytest.mark.parametrize("status", [status for status in Status if status is not Status.COMMITTED])
def test_an_abort_is_explained_beyond_its_words(status: Status) -> None:
    code = status.name.lower()
    assert explained(code), "add it to `explained` in consensus/trace/sentences.json and its copy"
    assert in_words(code) not in explained(code)


def test_a_text_that_is_no_code_stays_as_it_is() -> None:
    assert in_words("insufficient_funds") == "the sender has too little money"
    assert in_words("n3 does not answer") == "n3 does not answer"
