"""The search of seals finds no violation in the real rules, and finds one if a step or a rule is left out."""

import pytest

from consensus.protocol import seals
from consensus.simulation.seal_search import SCOPES, SealSearch

QUICK = ("reset-of-five", "reset-of-two-clusters")


@pytest.mark.parametrize(
    "scope",
    [pytest.param(name, marks=pytest.mark.long if name in QUICK else pytest.mark.deep) for name in SCOPES],
)
def test_the_rules_hold(scope):
    found = SealSearch(scope).run()
    assert (found.violation, found.way) == ("", [])
    assert found.states > 10_000


@pytest.mark.parametrize(
    ("step", "violation"),
    [
        pytest.param("ask", "again, without its votes", marks=pytest.mark.long),
        ("seal", "which will be erased"),
        ("confirm", "which will be erased"),
        ("begin", "again, without its votes"),
    ],
)
def test_each_step_is_needed(step, violation):
    assert (
        violation
        in SealSearch("reset-of-five" if step == "begin" else "two-resets", without=step).run().violation
    )


@pytest.mark.long
@pytest.mark.parametrize("step", ["revoke", "redial"])
def test_a_withdrawal_must_end_what_is_on_its_way(step):
    assert "which will be erased" in SealSearch("reset-withdrawn", without=step).run().violation


def test_a_node_that_has_missed_the_seal_must_keep_its_vote(monkeypatch):
    role_in = seals.role_in
    monkeypatch.setattr(
        seals, "role_in", lambda *given: (role_in(*given) or "").replace("latecomer", "learner")
    )
    assert "stays stopped" in SealSearch("two-resets").run().violation


def test_a_learner_must_count_for_a_withdrawal(monkeypatch):
    monkeypatch.setattr(seals, "is_revocable", lambda *given: False)
    assert "stays stopped" in SealSearch("two-resets").run().violation


@pytest.mark.deep
def test_a_learner_must_not_count_towards_a_majority(monkeypatch):
    monkeypatch.setattr(seals, "is_quorum", lambda members, standings: len(standings) > len(members) // 2)
    assert SealSearch("two-resets").run().violation


@pytest.mark.long
def test_a_seal_must_not_be_withdrawn_on_the_word_of_one_node(monkeypatch):
    monkeypatch.setattr(
        seals, "is_void", lambda seal, _, answers: any(not each.seals for each in answers.values())
    )
    assert "which will be erased" in SealSearch("reset-withdrawn").run().violation
