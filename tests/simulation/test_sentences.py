"""The sandbox's sentences are true, and the test of that can fail. The random runs are in test_sandbox."""

from __future__ import annotations

from collections import deque

import pytest

from consensus.protocol.types import Ballot
from consensus.simulation.sandbox import picture
from consensus.simulation.sandbox.facts import SENTENCES, fact, held
from consensus.simulation.sandbox.news import elections, rounds
from consensus.simulation.sandbox.play import Request, Run
from consensus.simulation.sandbox.stories import stories
from tests.simulation.sandbox_moves import random_request
from tests.simulation.truth import Claims, witnessed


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
