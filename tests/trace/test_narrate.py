"""``narrate`` describes every kind of trace event in a sentence, and never relies on a missing field.

There are three levels of detail: ``plain`` says what happened, ``course`` adds an explanation for students,
and ``paper`` adds a citation. Each level can have several *variants*, templates that are chosen by the
event's fields. :mod:`consensus.trace.events` explains the short names of the fields.
"""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from consensus.trace.events import KINDS
from consensus.trace.narrate import LEVELS, SENTENCES, narrate
from tests.trace.make_fixtures import valid

ROOT = Path(__file__).parent.parent.parent
SAMPLE_BY_TYPE: dict[str, Any] = {
    "int": 3,
    "number": 1.5,
    "text": "x",
    "flag": True,
    "map": {},
    "list": [1],
    "ballot": [2, 3],
}
SAMPLE_BY_FIELD: dict[str, Any] = {"path": "/x", "moves": [[1, 2, 3]]}
WRITTEN = json.loads((ROOT / "consensus/trace/sentences.json").read_text(encoding="utf-8"))
"""Without the sentences that are made from the declaration of a fault."""
PROTOCOL_PREFIXES = ("paxos.", "tx.", "mig.", "hg.", "node.", "link.", "msg.", "map.")
"""Kinds with these prefixes must have sentences at the levels ``course`` and ``paper``."""


def minimal_event(kind: str) -> dict[str, Any]:
    """An event of this kind that has only the required fields."""
    return {"k": kind, "ts": 1} | {
        name: SAMPLE_BY_FIELD.get(name, SAMPLE_BY_TYPE[type_name])
        for name, type_name in KINDS[kind].required.items()
    }


@pytest.mark.parametrize("level", LEVELS)
@pytest.mark.parametrize("kind", sorted(KINDS))
def test_every_kind_has_a_sentence_from_its_required_fields(kind: str, level: str) -> None:
    sentence = narrate(valid(minimal_event(kind)), level)
    assert sentence
    assert "{" not in sentence
    plain_sentence = narrate(minimal_event(kind))
    assert plain_sentence is not None and sentence.startswith(plain_sentence), (
        "a level adds to the plain sentence"
    )


def test_every_kind_has_templates_and_is_either_a_step_or_notable() -> None:
    assert sorted(SENTENCES["kinds"]) == sorted(KINDS)
    assert sorted(SENTENCES["steps"] + [kind for kind, spec in KINDS.items() if spec.notable]) == sorted(
        KINDS
    )


@pytest.mark.parametrize(
    "kind", sorted(kind for kind in WRITTEN["kinds"] if kind.startswith(PROTOCOL_PREFIXES))
)
def test_protocol_events_have_a_course_explanation_and_a_citation(kind: str) -> None:
    assert "course" in SENTENCES["kinds"][kind]
    paper_templates = [variant["text"] for variant in SENTENCES["kinds"][kind]["paper"]]
    # A template either has a citation such as [author, title], or only repeats the plain sentence.
    assert all(re.search(r"\[[^\]]+, [^\]]+\]", text) or text == "{plain}" for text in paper_templates), (
        paper_templates
    )
    assert any(text != "{plain}" for text in paper_templates)


@pytest.mark.parametrize("kind", sorted(KINDS))
def test_variant_uses_only_fields_that_are_sure_to_be_present(kind: str) -> None:
    for level, variants in SENTENCES["kinds"][kind].items():
        assert level in LEVELS
        for variant in variants:
            used_fields = set(re.findall(r"\{(\w+)\}", variant["text"]))
            # `has` lists the fields that an event must have for this variant to be chosen.
            available_fields = set(KINDS[kind].required) | set(variant.get("has", ())) | {"plain"}
            # An event that has a transfer's sender also has its receiver and amount.
            if "from" in variant.get("has", ()):
                available_fields |= {"to", "amt"}
            assert used_fields <= available_fields


def test_variant_is_chosen_by_the_fields_of_the_event() -> None:
    ballot = {"k": "paxos.ballot", "ts": 1, "n": 2, "b": [2, 2]}
    assert narrate(ballot) == "n2 stood for election"
    assert narrate({**ballot, "since_ms": 143.26}) == ("n2 stood for election: no heartbeat for 143.3 ms")
    assert narrate({**ballot, "n": 3}) == "n3 promised ballot (2,2)"


def test_batches_and_plans_have_different_sentences_and_long_lists_are_shortened() -> None:
    batch = {"k": "mig.start", "ts": 1, "n": 1, "cl": 1, "plan": "ab12cd34ef", "batch": 7, "to": 2}
    sentence = narrate({**batch, "accounts": list(range(1, 13))})
    assert sentence == (
        "Batch 7 of plan ab12cd34 begins to move from cluster 1 to cluster 2:"
        " 1, 2, 3, 4, 5, 6, 7, 8 and 4 more"
    )
    assert narrate({**batch, "k": "mig.done"}) == "Batch 7 of plan ab12cd34 is in service in cluster 2"
    assert narrate({"k": "mig.done", "ts": 1, "plan": "ab12cd34ef", "moved": 90}) == (
        "Plan ab12cd34 is done: 90 accounts moved"
    )


def test_reason_codes_are_spelled_out() -> None:
    reply = {"k": "tx.reply", "ts": 1, "tx": "a", "outcome": "aborted", "ms": 1, "why": "insufficient_funds"}
    assert narrate(reply) == "A transaction aborted: the sender has too little money"
    reply_with_transfer = {**reply, "from": 1, "to": 2, "amt": 9}
    assert narrate(reply_with_transfer) == "9 from 1 to 2 aborted: the sender has too little money"


def test_transaction_steps_are_narrated() -> None:
    step = {"ts": 1, "n": 4, "tx": "a", "s": 7}
    assert narrate({**step, "k": "tx.lock", "accounts": [33, 34]}) == (
        "n4 applied the prepare in slot 7; locked: 33, 34"
    )
    assert narrate({**step, "k": "tx.vote", "yes": False, "why": "lock_timeout"}) == (
        "n4 votes no: an account stayed locked too long"
    )
    send_event = {"k": "msg.send", "ts": 1, "n": 1, "to": 4, "m": "tx.decision", "mid": "x", "bytes": 9}
    assert narrate(send_event) == "n1 sent the decision to n4"


def test_levels_add_to_the_plain_sentence() -> None:
    candidacy = {"k": "paxos.ballot", "ts": 1, "n": 2, "b": [2, 2], "since_ms": 143.26, "silent": 1}
    plain_sentence = "n2 stood for election: no heartbeat from n1 for 143.3 ms"
    assert narrate(candidacy) == plain_sentence
    assert str(narrate(candidacy, "course")).startswith(
        f"{plain_sentence}. Its ballot (2,2) is (round, node)"
    )
    assert narrate(candidacy, "paper") == (
        f"{plain_sentence}. Phase 1a: prepare with (2,2), a number above all others"
        " [Lamport, Paxos Made Simple, §2.2]"
    )
    assert narrate({"k": "mark", "ts": 1, "text": "here"}, "paper") == "here"


def test_sentence_file_lists_exactly_the_step_kinds() -> None:
    assert sorted(SENTENCES["steps"]) == sorted(kind for kind, spec in KINDS.items() if spec.step)


def test_election_is_narrated_with_its_cause_quorum_and_reproposed_slots() -> None:
    candidacy = {"k": "paxos.ballot", "ts": 1, "n": 2, "b": [2, 2], "since_ms": 143.26, "silent": 1}
    assert narrate(candidacy) == "n2 stood for election: no heartbeat from n1 for 143.3 ms"
    election_won = {"k": "paxos.leader", "ts": 1, "n": 2, "cl": 1, "b": [2, 2], "leader": 2, "w": 40}
    plain_sentence = "n2 leads cluster 1: n2, n3 promised to follow it"
    assert narrate({**election_won, "quorum": [2, 3], "again": [41, 42]}) == plain_sentence
    assert narrate({**election_won, "quorum": [2, 3], "again": [41, 42]}, "course") == (
        f"{plain_sentence}. All slots up to 40 were already chosen. In its own ballot (2,2) it"
        " proposes slot 41, 42 again, each with the value that the promises reported in the highest ballot,"
        " and fills gaps with no-ops: what may have been chosen stays chosen"
    )
    send_event = {"k": "msg.send", "ts": 1, "n": 1, "to": 2, "m": "accept", "mid": "x", "bytes": 9}
    assert narrate({**send_event, "s": 41, "b": [2, 2]}) == "n1 sent Accept of slot 41, ballot (2,2), to n2"


def test_an_experiment_does_not_claim_that_the_bank_stops_serving() -> None:
    event = {**minimal_event("experiment"), "phase": "begin", "title": "Draining cluster 3"}
    assert narrate(event) == "Draining cluster 3 begins"


def test_browser_has_the_same_sentence_file() -> None:
    browser_sentences = json.loads((ROOT / "static/js/base/sentences.json").read_text(encoding="utf-8"))
    assert browser_sentences == WRITTEN, "run scripts/declared.py"
