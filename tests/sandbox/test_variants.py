"""The textbooks' variants of two-phase commit are safe, and are told and drawn as they are."""

import pytest

from consensus.sandbox.play import Request, Run, play
from tests.sandbox.sandbox_moves import random_recovery
from tests.sandbox.test_sandbox import assert_shows, beats_of, cards_of, nodes_of
from tests.sandbox.truth import witnessed

PAY = "pay 1 1-6.11 2"
TOLD_BY = {
    "abort-on-restart": {"aborts_on_restart", "proposes_abort"},
    "ask-peers": {"asks_peers", "passes_on", "does_not_know"},
    "cooperative": {"asks_peers", "passes_on", "does_not_know", "may_abort", "proposes_own_abort"},
}
UNASKED = (PAY, "hold 1-3 TxPrepare", "1", "kill 1")
"""Cluster 2 is in doubt, and cluster 3 has not voted."""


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


@pytest.mark.parametrize("variant", [*TOLD_BY, "abort-on-restart,ask-peers", "abort-on-restart,cooperative"])
@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(range(10), marks=pytest.mark.long),
        *(pytest.param(range(first, first + 100), marks=pytest.mark.deep) for first in range(0, 500, 100)),
    ],
    ids=lambda seeds: f"{seeds.start}-{seeds.stop}",
)
def test_random_runs_keep_the_invariants_and_true_sentences(variant, seeds):
    kinds = {kind for seed in seeds for kind in told_in(random_recovery(seed, variant))[0]}
    own = {kind for name in variant.split(",") for kind in TOLD_BY[name]}
    told = kinds & set().union(*TOLD_BY.values())
    assert told == own if len(seeds) == 100 else own >= told != set()  # a sample may lack a rare kind


def test_a_quick_sample_of_random_runs_with_cooperative_termination():
    assert "may_abort" in {
        kind for seed in range(6) for kind in told_in(random_recovery(seed, "cooperative"))[0]
    }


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


def test_a_cooperative_peer_answers_only_once_its_abort_is_on_disk():
    kinds, last = told_in(Request("3x1", (*UNASKED, "stall 3"), variant="cooperative"))
    assert ("passes_on" in kinds, disks_of(last)) == (False, ["prepare", "prepare", ""])


def test_a_cooperative_peer_votes_no_after_its_abort_and_a_restart():
    moves = (*UNASKED, "2", "restart 3", "restart 1", "deliver 1-3 TxPrepare")
    kinds, last = told_in(Request("3x1", moves, variant="cooperative"))
    assert "votes_no" in kinds
    assert (last.end, disks_of(last)) == ("A aborts", ["prepare abort end", "prepare abort", "abort"])


def test_a_cooperative_peer_that_was_asked_twice_for_its_no_still_aborts():
    moves = ("pay 1 1.6-11 5", "1", "drop 2-1 TxVote", "3", "kill 1")
    _, last = told_in(Request("1:1:1-10_2:2:6-2_3:3:11-10", moves, variant="cooperative"))
    assert disks_of(last) == ["prepare", "prepare prepare abort", "prepare abort"]


def test_a_lost_no_does_not_bind_a_cooperative_peer_that_nobody_has_asked():
    moves = ("pay 1 1.6-11 5", "1", "drop 2-1 TxVote", "pay 2 7-6 5")
    kinds, last = told_in(Request("1:1:1-10_2:2:6-2.7-10_3:3:11-10", moves, variant="cooperative"))
    assert ("votes_no" in kinds, last.end) == (True, "A and B commit")


@pytest.mark.parametrize(("before", "aborts"), [((), True), (("pay 3 11-12 1",), False)])
def test_a_cooperative_peer_proposes_no_abort_behind_an_open_slot(before, aborts):
    moves = (*UNASKED, "cut 3-4", "cut 3-5", *before, "wait 2", "deliver 2-3 TxResolve")
    request = Request("1:1:1-10_2:2:6-10_3:3.4.5:11-10.12-10", moves, ahead=0, variant="cooperative")
    assert ("proposes_own_abort" in told_in(request)[0]) == aborts


def test_a_cooperative_peer_cannot_abort_another_attempt_of_the_same_number():
    """Both leaders put B into slot 3. The first asks clusters 2 and 3, and the second 2 and 4."""
    first = f"cut 1-4,cut 1-5,pay 1 2-3 1,{PAY},hold 1-3 TxPrepare,until 2 vote,kill 1"
    second = "move 11 4,6,stand 4,until 1 NEW-VIEW chosen,retry 4,until 4 vote,1,cut 1-2,wait 2"
    bank = "1:1.4.5:1-10.2-10.3-10_2:2:6-10_3:3:11-10_4:6:16-10"
    beats = beats_of(bank, f"{first},{second}", variant="cooperative")
    assert (beats[-1].end, cards_of(beats[-1])[6]["balance"]) == ("A commits, B aborts", 10)


@pytest.mark.parametrize("variant", ["ask-peers", "cooperative"])
def test_a_late_copy_of_a_committed_transfer_is_not_settled_among_peers(variant):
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
    _, last = told_in(Request("1:1.4.5:1-10.2-10.3-10_2:2:6-10_3:3:11-10", moves, variant=variant))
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
    assert "abort-on-restart, cooperative, ask-peers" in play(Request(variant="three-phase")).refused
    assert "no variants" in play(Request(one="3", variant="ask-peers")).refused
