"""The textbooks' variants of two-phase commit are safe, and are told and drawn as they are."""

from __future__ import annotations

import pytest

from consensus.simulation.sandbox.play import Request, Run, play
from tests.simulation.sandbox_moves import random_recovery
from tests.simulation.test_sandbox import assert_shows, beats_of, cards_of, nodes_of
from tests.simulation.truth import witnessed

PAY = "pay 1 1-6.11 2"
TOLD_BY = {
    "abort-on-restart": {"aborts_on_restart", "proposes_abort"},
    "ask-peers": {"asks_peers", "passes_on", "does_not_know"},
}


def disks_of(beat):
    return [" ".join(each["word"] for each in node["records"]) for node in nodes_of(beat).values()]


def told_in(request):
    """The kinds of the run's facts, all of which are true, and its last beat."""
    run, kinds = Run(request), set()
    for beat in witnessed(run):
        assert beat.end != "broken", (request, beat.caption)
        assert_shows(beat, run.bank)
        kinds |= {fact.kind for fact in run.facts}
    return kinds, beat


@pytest.mark.parametrize("variant", [*TOLD_BY, ",".join(TOLD_BY)])
@pytest.mark.parametrize(
    "runs", [pytest.param(40, marks=pytest.mark.long), pytest.param(500, marks=pytest.mark.deep)]
)
def test_random_runs_keep_the_invariants_and_true_sentences(variant, runs):
    kinds = {kind for seed in range(runs) for kind in told_in(random_recovery(seed, variant))[0]}
    for name, own in TOLD_BY.items():
        assert kinds & own == (own if name in variant else set())


def test_a_restarted_coordinator_keeps_a_commit_that_it_has_logged():
    moves = f"{PAY},3,drop 1-2 TxDecision,drop 1-3 TxDecision,restart 1"
    last = beats_of("3x1", moves, variant="abort-on-restart")[-1]
    assert disks_of(last) == ["prepare commit end", "prepare commit", "prepare commit"]


def test_a_new_leader_sends_its_abort_only_once_that_is_chosen():
    beats = beats_of("2x3", "pay 1 1-6 2,until 2 vote,kill 1", variant="abort-on-restart")
    sending = next(
        beat for beat in beats if any(each["type"] == "tx.decision" for each in beat.scene["messages"])
    )
    assert "1 abort chosen" in sending.steps


def test_a_peer_without_a_record_does_not_presume_an_abort():
    moves = (PAY, "drop 1-2 TxPrepare", "kill 1", "pay 2 6-7 1", "pay 2 6-7 1", "9", "restart 1")
    kinds, last = told_in(Request("3x1", moves, variant="ask-peers"))
    assert ("does_not_know" in kinds, "passes_on" in kinds, last.end) == (True, False, "3 commit")


def test_a_late_copy_of_a_committed_transfer_is_not_settled_among_peers():
    """The old leader's attempt at G comes late. Cluster 2 commits under its number; 3 has forgotten G."""
    deposed = [
        "cut 1-4",
        "cut 1-5",
        *["pay 1 2-3 1"] * 6,
        PAY,
        "hold 1-2 TxPrepare",
        "hold 1-3 TxPrepare",
        "kill 1",
    ]
    again = "stand 4,until 1 NEW-VIEW chosen,retry 4,until 3 vote,deliver 1-2 TxPrepare,until 1 commit chosen"
    forgotten = "wait 2,until 1 transfer proposed,pay 4 1-11 1,until 3 commit chosen"
    late = "isolate 4,isolate 5,deliver 1-3 TxPrepare,wait 3,6,heal"
    moves = (*deposed, *f"{again},{forgotten},{late}".split(","))
    _, last = told_in(Request("1:1.4.5:1-10.2-10.3-10_2:2:6-10_3:3:11-10", moves, variant="ask-peers"))
    assert cards_of(last)[11]["balance"] == 13


def test_a_record_is_drawn_only_once_it_is_on_disk():
    stalled = f"stall 2,{PAY},deliver 1-2 TxPrepare"
    for then, disk in (
        ("0", ""),
        ("restart 2", ""),
        ("unstall 2,kill 2", "prepare"),
        ("unstall 2,wipe 2", ""),
    ):
        assert disks_of(beats_of("3x1", f"{stalled},{then}", ahead=0)[-1])[1] == disk


def test_a_variant_that_does_not_fit_is_refused():
    assert "abort-on-restart, ask-peers" in play(Request(variant="three-phase")).refused
    assert "no variants" in play(Request(one="3", variant="ask-peers")).refused
