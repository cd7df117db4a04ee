"""Links of One value: scenarios of lectures and exams, each rule's counterexample, stories, and bad links."""

import pytest

from consensus.sandbox.one_value.play import steps
from consensus.sandbox.one_value.rules import RULES
from consensus.sandbox.play import Request, play
from consensus.sandbox.stories import one_value_stories

# The nodes, the moves, what is chosen after them, and kinds of facts that are told on the way, in order.
SCENARIOS = {
    "MIT 6.824 2011: agreed before anybody knows": (
        3, "prepare 1 X 2,accept 1 2 late", "X", "chosen,unknown"),
    "MIT 6.824 2015: the proposer of a chosen value dies": (
        3, "prepare 1 X 3,accept 1 3 lost,kill 1,prepare 2 Y 3,accept 2 3", "X", "chosen,bound,chosen again"),
    "Ongaro and Ousterhout 1: chosen already": (
        5, "prepare 1 X 2.3,accept 1 2.3,prepare 5 Y 4.3,accept 5 3.4", "X", "chosen,bound,chosen again"),
    "Ongaro and Ousterhout 2: not chosen, but seen": (
        5, "prepare 1 X 2.3,accept 1 3,prepare 5 Y 4.3,accept 1 2,accept 5 3.4", "X", "open,bound,chosen"),
    "Ongaro and Ousterhout 3: not chosen, and not seen": (
        5, "prepare 1 X 2.3,prepare 5 Y 4.3,accept 1 2.3,accept 5 3.4", "Y", "free,free,refuses,chosen"),
    "Wikipedia: a majority in different ballots": (
        5, "prepare 1 X 4.5,prepare 2 Y 4.5,prepare 3 Z 1.4,accept 3 4,prepare 5 Z 1.2,accept 5 1.2", "Y",
        "spread,open,highest,chosen"),
    "MIT 6.824 2013: duelling proposers": (
        3, "prepare 1 X 2,prepare 3 Y 2,accept 1 2,prepare 1 X 2,accept 3 2,prepare 3 Y 2,accept 1 2", "",
        "refuses,refuses,refuses"),
    "a late Accept still chooses": (
        3, "prepare 1 X 2,kill 1,accept 1 3", "X", "crashes,chosen,unknown"),
    "a late promise lets an old proposer propose in vain": (
        3, "prepare 1 X 2 late,prepare 3 Y 2,accept 3 2,deliver 2-1 Promise,accept 1 2", "Y",
        "chosen,free,refuses"),
    "an Accept needs no earlier Prepare": (
        5, "prepare 1 X 2.3,accept 1 4.5", "X", "accepts,chosen"),
    "a minority chooses nothing": (
        5, "kill 3,kill 4,kill 5,prepare 1 X 2.3.4.5,accept 1 2", "", "needs,absent"),
}  # fmt: skip
# Without its rule, each ends with two values. With it, the same moves choose only the one that is given.
COUNTEREXAMPLES = {
    "prepare": (3, "prepare 1 X 2,accept 1 2,prepare 3 Y 2,accept 3 2", "X"),
    "promise": (3, "prepare 1 X 2,prepare 3 Y 2,accept 1 2,accept 3 2", "Y"),
    "earlier-values": (3, "prepare 1 X 2,accept 1 2,prepare 3 Y 2,accept 3 2", "X"),
    "highest-ballot": (3, "prepare 1 X 2,prepare 2 Y 3,accept 2 3 lost,prepare 3 Z 1,accept 3 1", "Y"),
    "promise-on-disk": (3, "prepare 1 X 2,prepare 3 Y 2,restart 2,accept 1 2,accept 3 2", "Y"),
    "accepted-on-disk": (3, "prepare 1 X 2,accept 1 2,restart 2,prepare 3 Y 2,accept 3 2", "X"),
    "accepted-ballot": (
        3,
        "prepare 1 X 2,prepare 2 Y 3,accept 2 3 lost,prepare 3 Z 1 lost,restart 1,prepare 3 Z 1,accept 3 1",
        "Y"),
    "majority": (4, "prepare 1 X 2,accept 1 2,prepare 4 Y 3,accept 4 3", ""),
    "fresh-ballot": (
        "3p1",
        "prepare 4 X 1.2,restart 4,prepare 4 Y 1.2,accept 4 1.2,accept 4 2,deliver 4-3 Accept 1.1",
        "Y"),
    "accept-promises": (
        "3p2", "prepare 4 X 1.2,prepare 5 Y 2.3,accept 5 1.2,accept 4 1,prepare 4 Z 1.3,accept 4 1.3", "Y"),
    "decide-chosen": ("3p2", "prepare 4 X 1.2,accept 4 1,prepare 5 Y 2.3,accept 5 2.3", "Y"),
}  # fmt: skip


def beats_of(size, moves, rule="", **more):
    answer = play(Request(one=str(size), moves=tuple(moves.split(",")), rule=rule, **{"ahead": 0, **more}))
    assert not answer.refused
    return answer.beats


@pytest.mark.parametrize("name", SCENARIOS)
def test_a_scenario_shows_its_right_answer(name):
    size, moves, chosen, told = SCENARIOS[name]
    assert beats_of(size, moves)[-1].scene["chosen"] == list(chosen)
    kinds = iter([fact.kind for step in steps(str(size), moves.split(",")) for fact in step.facts])
    assert all(kind in kinds for kind in told.split(","))


@pytest.mark.parametrize("rule", RULES)
def test_each_rule_is_needed(rule):
    size, moves, chosen = COUNTEREXAMPLES[rule]
    last = beats_of(size, moves, rule)[-1]
    values = {*last.scene["chosen"], *(node["decided"] for node in last.scene["nodes"])} - {""}
    assert (values, last.end, last.scene["possible"]) == ({"X", "Y"}, "broken", None)
    assert beats_of(size, moves)[-1].scene["chosen"] == list(chosen)


def test_a_rule_is_on_again_when_only_some_beats_were_asked_for():
    size, moves, chosen = COUNTEREXAMPLES["promise"]
    assert len(beats_of(size, moves, "promise,majority", first=1, last=1)) == 1
    assert beats_of(size, moves)[-1].scene["chosen"] == [chosen]


def test_nothing_travels_until_a_move_or_play_says_so():
    assert [beat.scene["chosen"] for beat in beats_of(5, "prepare 1 X 2.3,accept 1 3")] == [[], [], []]
    *_, last = played = beats_of(5, "prepare 1 X", ahead=300)
    assert [beat.end for beat in played[1:]] == ["", "", "", "X chosen"]
    assert {node["knows"] for node in last.scene["nodes"]} == {"X"}
    assert beats_of(5, "prepare 1 X,2") == played[:4]


def test_a_separate_proposer_is_in_no_quorum_and_reports_nothing():
    *_, short, _, _, again = beats_of("3p2", "prepare 4 X 1,deliver 4-2 Prepare,accept 4 1,prepare 4 Y 2.3")
    assert [(each["kind"], each["to"]) for each in short.scene["flights"]] == [("Prepare", 2), ("Prepare", 3)]
    assert (again.scene["chosen"], again.scene["events"][-1].value) == ([], "Y")
    assert beats_of("3p2", "prepare 4 X 1.2,accept 4 1.2")[-1].scene["possible"] == ["X"]
    assert [node["knows"] for node in beats_of("5p3", "prepare 8 Z", ahead=9)[-1].scene["nodes"]] == ["Z"] * 8


def test_play_goes_on_with_the_latest_attempt():
    *_, last = beats_of(3, "prepare 1 X 2,prepare 3 Y,deliver 3-1 Prepare late")
    assert [flight["kind"] for flight in last.scene["flights"] if flight["isNext"]] == ["Promise"]


@pytest.mark.parametrize("story", one_value_stories(), ids=lambda story: story.name)
def test_a_story_has_its_beats_and_ends_as_it_says(story):
    played = [step.facts for step in steps(story.one, story.moves, story.rule)]
    assert max(story.card, *story.captions, *story.questions) < len(played)
    assert "absent" not in {fact.kind for facts in played for fact in facts}
    assert len(beats_of(story.one, ",".join(story.moves), story.rule)[-1].scene["chosen"]) == 1 + bool(
        story.rule
    )


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"one": "6"}, "3, 4 or 5 nodes"),
        ({"one": "three"}, "3, 4 or 5 nodes"),
        ({"one": "3p4"}, "1 to 3 separate proposers"),
        ({"one": "3p1", "moves": ["prepare 1 X"]}, "only an acceptor"),
        ({"rule": "once"}, "no rule “once”"),
        ({"moves": ["pay 1 1-2 5"]}, "One value has prepare, accept"),
        ({"moves": [" "]}, "is no move"),
        ({"moves": ["prepare 4 X"]}, "nodes are 1 to 3"),
        ({"moves": ["prepare 1 W"]}, "X, Y or Z"),
        ({"moves": ["prepare 1 X 2 3"]}, "should look like “prepare 1 X 2.3”"),
        ({"moves": ["prepare 1 X 2.2"]}, "twice"),
        ({"moves": ["accept 1"]}, "should look like"),
        ({"moves": ["accept 1 ²"]}, "no node"),
        ({"moves": ["deliver 1-2 Commit"]}, "no message “Commit”"),
        ({"moves": ["deliver 1-2 Accept soon"]}, "neither the round"),
        ({"moves": ["kill 1", "kill 1"]}, "down already"),
        ({"moves": ["kill 1", "prepare 1 X"]}, "is down"),
        ({"moves": ["restart 1"] * 101}, "100 moves"),
    ],
)
def test_a_bad_link_is_refused_with_its_reason(fields, reason):
    assert reason in play(Request(**{"one": "3", **fields})).refused
