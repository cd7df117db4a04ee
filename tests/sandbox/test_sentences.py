"""The sandbox's sentences are true, and the test of that can fail. The random runs are in test_sandbox."""

from collections import deque

import pytest

from consensus.protocol.types import Ballot
from consensus.sandbox import picture
from consensus.sandbox.boards.rules import RULES, switched_off
from consensus.sandbox.facts import SENTENCES, fact, held
from consensus.sandbox.news import elections, rounds
from consensus.sandbox.play import Request, Run
from consensus.sandbox.stories import stories
from tests.sandbox.sandbox_moves import random_puzzle, random_request
from tests.sandbox.truth import Claims, witnessed


def test_every_kind_of_fact_has_a_check():
    verbs = {f"move_{kind.split()[0]}" if " " in kind else kind for kind in SENTENCES}
    assert verbs == {name for name in vars(Claims) if not name.startswith("_")} - {"hold"}


def test_a_sentence_agrees_with_its_numbers_and_names_only_its_slots():
    assert [fact("lag", *nodes).sentence for nodes in ([2], [3, 1])] == [
        "n2 lags behind.",
        "n1 and n3 lag behind.",
    ]
    assert [fact("gap", slots=slots).sentence.split(" not")[0] for slots in ((2,), (2, 3, 4), (2, 3, 5))] == [
        "Slot 2 is",
        "Slots 2–4 are",
        "Slots 2, 3 and 5 are",
    ]
    assert "(2, n3)" in fact("stands", 3, ballot=Ballot(2, 3)).sentence


@pytest.mark.parametrize("story", stories(), ids=lambda story: story.name)
def test_the_beats_of_a_story_are_told_truly(story):
    assert list(witnessed(Run(Request(story.bank, tuple(story.moves), variant=story.variant))))


@pytest.mark.parametrize(
    "seeds",
    [pytest.param(range(4), marks=pytest.mark.long), pytest.param(range(4, 150), marks=pytest.mark.deep)],
    ids=str,
)
@pytest.mark.parametrize("rule", RULES)
def test_random_moves_with_a_rule_off_are_told_truly(rule, seeds):
    with switched_off(rule):
        for seed in seeds:
            assert all(beat.caption for beat in witnessed(Run(random_puzzle(rule, seed))))


def kinds_told(bank, moves, rule=""):
    with switched_off(rule):
        run = Run(Request(bank, tuple(moves.split(",")), rule))
        return [each.kind for _ in witnessed(run) for each in run.facts]


@pytest.mark.parametrize(
    ("bank", "rule", "moves", "kind"),
    [
        ("2x1", "", "move 1 2,1,drop 2-1 MoveReply 2", "resends"),
        ("2x1", "frozen", "move 1 2,pay 1 1-6 5", "resends_put_off"),
        (
            "2x3",
            "",
            "move 1 2,until 1 flip proposed,hold 1-2 Accept 2,hold 1-3 Accept 2",
            "resends_undecided",
        ),
    ],
)
def test_a_source_is_said_to_have_no_answer_only_if_none_has_come(bank, rule, moves, kind):
    assert {each for each in kinds_told(bank, moves, rule) if each.startswith("resends")} == {kind}


@pytest.mark.parametrize(
    ("moves", "obstacle", "proposal"),
    [
        ("move 6 3,2,pay 1 1-6 5,kill 4,stand 5,30", "stale_map", "round_though_gone"),
        ("move 6 3,1,kill 7,pay 1 1-6 5,14", "frozen", "round_though_frozen"),
    ],
)
def test_a_frozen_account_is_told_from_a_stale_map(moves, obstacle, proposal):
    run = Run(Request("3x3", tuple(moves.split(","))))
    told = [(beat, [each.kind for each in run.facts]) for beat in witnessed(run)]
    end = next(index for index, (_, kinds) in enumerate(told) if obstacle in kinds)
    kinds = {kind for _, its in told[:end] for kind in its}
    assert {proposal, f"votes_no_{obstacle}"} <= kinds and "round_before_vote" not in kinds
    assert told[end][0].scene["requests"][0]["state"] == f"refused: {obstacle.replace('_', ' ')}"


COPY_IS_LATE = "move 1 2,double 1-2 MoveInstall,hold 1-2 MoveInstall 2"
DELIVER_COPY = "deliver 1-2 MoveInstall 2"


@pytest.mark.parametrize(
    ("moves", "kind"),
    [
        ("pay 1 1-6 5,2,double 1-2 TxDecision", "repeated_decision"),
        ("pay 1 1-6 5,double 1-2 TxPrepare,hold 1-2 TxPrepare 2,9,deliver 1-2 TxPrepare 2", "late_request"),
        ("move 1 2,double 1-2 MoveInstall", "repeated_copy"),
        (f"{COPY_IS_LATE},9,{DELIVER_COPY}", "copy_after_activation"),
        (f"{COPY_IS_LATE},1,wait 1,9,{DELIVER_COPY}", "copy_after_rollback"),
        (f"{COPY_IS_LATE},9,move 2 2,9,{DELIVER_COPY}", "after_the_move"),
        ("move 1 2,2,double 1-2 MoveFlip", "repeated_flip"),
        ("move 1 2,1,wait 1,double 1-2 MoveRollback", "repeated_rollback"),
    ],
)
def test_a_message_that_comes_again_or_too_late_gets_one_sentence(moves, kind):
    assert kinds_told("2x1", moves).count(kind) == 1


def test_without_the_freeze_a_copy_that_differs_is_not_called_safe_to_ignore():
    moves = "move 1 2,1,drop 2-1 MoveReply 2,pay 1 1-2 5,restart 1,deliver 1-2 MoveInstall 2"
    told = kinds_told("2x1", moves, "frozen")
    assert "other_copy" in told and "repeated_copy" not in told


def test_a_second_run_that_aborts_is_not_said_to_create_money():
    told = kinds_told("2x1", "pay 1 1-6 10,9,retry 1", "once")
    assert "two_outcomes" in told and "money_created" not in told


def merged_report(patch):
    """Whoever reports anything is said to report all that was reported."""

    def merged(reports):
        nodes = {node for each in reports.values() for node in each}
        last = {slot: [*each.values()][-1] for slot, each in reports.items()}
        values = {slot: entry.value for slot, entry in last.items()}
        return [fact("reports", *nodes, ballot=entry.ballot, **held(values)) for entry in last.values()][:1]

    patch.setattr(elections, "_who_reports_what", merged)


def all_who_promise_report(patch):
    """A node that has nothing to report is said to report what another does."""
    original = elections.reports_in

    def shared(by_node):
        reports = original(by_node)
        return {
            slot: dict.fromkeys(by_node, next(iter(each.values()))) | each for slot, each in reports.items()
        }

    patch.setattr(elections, "reports_in", shared)


def chosen_is_told_once_it_is_known(patch):
    patch.setattr(rounds, "choices", lambda bank: [])


def chosen_is_drawn_once_it_is_known(patch):
    original = picture._cluster

    def drawn(moment, cluster, *others):
        mark = original(moment, cluster, *others)
        applied = moment.bank.ahead[cluster.id].slot
        return mark | {"chosen": {slot: each for slot, each in mark["chosen"].items() if slot <= applied}}

    patch.setattr(picture, "_cluster", drawn)


def the_leaders_count_is_told_as_the_truth(patch):
    """What the leader has not heard of is said not to be chosen."""

    def unheard(moment, node, ballot, values):
        about = {"clusters": (moment.cluster(node),), "total": moment.size(node), "ballot": ballot}
        return [fact("too_few", number=1, **about, **held(values))]

    patch.setattr(rounds, "_standing", unheard)


def repeated_messages_have_no_arrow(patch):
    patch.setattr(picture, "_passed_trips", lambda moment, first_trip: [])


def repeated_requests_have_no_arrow(patch):
    patch.setattr(picture, "_passed_requests", lambda moment: [])


@pytest.mark.long
@pytest.mark.parametrize(
    ("mutation", "complaint"),
    [
        (merged_report, "This is false: .* report"),
        (all_who_promise_report, "This is false: .* report"),
        (chosen_is_told_once_it_is_known, "chosen without a word"),
        (chosen_is_drawn_once_it_is_known, "another meaning of chosen"),
        (the_leaders_count_is_told_as_the_truth, "This is false: .* not chosen"),
        (repeated_messages_have_no_arrow, "has no arrow"),
        (repeated_requests_have_no_arrow, "No arrow brings"),
    ],
)
def test_the_random_runs_find_a_false_narrator(monkeypatch, mutation, complaint):
    mutation(monkeypatch)
    beats = (beat for seed in range(500) for beat in witnessed(Run(random_request(seed))))
    with pytest.raises(AssertionError, match=complaint):
        deque(beats, maxlen=0)
