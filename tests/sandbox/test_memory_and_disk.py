"""The picture of memory beside disk shows what the nodes hold, and what the stories on it claim is true."""

import pytest

from consensus.core.bank.machine import Machine
from consensus.protocol.messages.records import AcceptedValue
from consensus.sandbox.bank import SENT_EARLY
from consensus.sandbox.boards.rules import SOLUTIONS, switched_off
from consensus.sandbox.exercises.files import built_in, opening_of
from consensus.sandbox.play import Request, Run, attempt, play
from consensus.sandbox.records import records_in
from consensus.sandbox.stories import stories
from tests.sandbox.sandbox_moves import random_disk_moves
from tests.sandbox.test_sandbox import beats_of
from tests.sandbox.truth import witnessed


def story(name):
    told = next(each for each in stories() if each.name == name)
    return beats_of(told.bank, ",".join(told.moves))


def storage(beat, cluster=1):
    return beat.scene["clusters"][cluster - 1]["storage"]


def named(records, marked=None):
    return [f"{each['word']} {each['tx']}" for each in records if marked is None or each[marked]]


def described(accounts):
    """By account: its balance, who has locked it, and the changes in its undo records."""
    return {
        each["id"]: (each["balance"], each["holder"], *(undo["change"] for undo in each["undo"]))
        for each in accounts
    }


def memory(beat, cluster=1):
    return described(storage(beat, cluster)["memory"]["accounts"])


def answers(beat):
    return {card["tx"]: card.get("outcome") for card in beat.scene["requests"]}


def test_a_crash_before_the_write_takes_the_request_and_one_after_it_only_the_answer():
    beats = story("write-ahead")
    for waiting in (beats[2], beats[6]):
        assert named(storage(waiting)["memory"]["unwritten"]) == ["transfer A"]
        assert (storage(waiting)["log"], memory(waiting)) == ([], {1: (10, None), 2: (10, None)})
    before, after = storage(beats[3]), storage(beats[7])
    assert (before["memory"], named(before["lost"]), before["log"]) == (None, ["transfer A"], [])
    assert (after["memory"], after["lost"], named(after["log"])) == (None, [], ["transfer A"])
    assert (storage(beats[4])["log"], memory(beats[4])[1]) == ([], (10, None))
    assert named(storage(beats[8])["log"], "isRedone") == ["transfer A"]
    assert memory(beats[8]) == memory(beats[-1]) == {1: (5, None), 2: (15, None)}
    assert [answers(beat)["A"] for beat in beats[2:10]] == [None] * 7 + ["committed"]


def test_a_restart_applies_the_records_behind_the_checkpoint_and_no_others(monkeypatch):
    applied, apply = [], Machine.apply
    monkeypatch.setattr(Machine, "apply", lambda self, *slot: applied.append(slot[0]) or apply(self, *slot))
    told = next(each for each in stories() if each.name == "redo")
    beats, redone = [], {}
    for index, beat in enumerate(Run(Request(told.bank, tuple(told.moves))).beats()):
        beats.append(beat)
        if beat.move == "restart 1":
            log = storage(beat)["log"]
            assert [each["isRedone"] for each in log] == [each["slot"] in applied for each in log]
            redone[index] = named(log, "isRedone")
        applied.clear()
    assert redone == {4: ["transfer A", "transfer B"], 8: ["transfer C"]}
    assert [storage(beat)["checkpoint"] for beat in beats[:5]] == [None] * 5
    assert all(described(storage(beat)["checkpoint"]) == {1: (2, None), 2: (18, None)} for beat in beats[5:])
    assert (memory(beats[4]), memory(beats[8])) == (memory(beats[2]), memory(beats[6]))


def test_an_abort_takes_back_the_change_that_the_prepare_record_holds():
    beats = story("undo")
    assert [memory(beats[index])[1] for index in (1, 5, 6)] == [(6, "A", -4), (6, "A", -4), (10, None)]
    assert [memory(beats[index], 2)[6] for index in (2, 7, 9)] == [(14, "A", 4), (14, "A", 4), (10, None)]
    assert storage(beats[4], 2)["memory"] is None
    logs = [[(each["word"], each["changes"]) for each in storage(beats[9], n)["log"]] for n in (1, 2)]
    assert logs == [[("prepare", [(1, -4)]), ("abort", [])], [("prepare", [(6, 4)]), ("abort", [])]]


def test_a_lock_lasts_until_the_decision_and_without_it_an_abort_overdraws():
    beats = story("strict-locking")
    assert [memory(beat, 2)[6] for beat in beats[2:6]] == [(15, "A", 5)] * 3 + [(0, None)]
    assert [answers(beat)["B"] for beat in beats[3:6]] == [None, None, "committed"]
    assert (memory(beats[3])[1], memory(beats[4])[1]) == ((5, "A", -5), (5, None))
    assert [memory(beat, 2)[6] for beat in beats[8:11]] == [(5, "C", 5), (5, None, 5), (0, None, 5)]
    assert (answers(beats[12])["C"], memory(beats[12])[1]) == ("aborted", (5, None))
    assert [beat.waited_s for beat in beats[11:14]] == [{}, {"n1": 10}, {"n1": 10}]
    assert (beats[15].end, memory(beats[15], 2)[6], answers(beats[15])["D"]) == (
        "broken",
        (-5, None),
        "committed",
    )
    moves = ",".join(beat.move or "1" for beat in beats[1:15] if not beat.move.startswith("unlock"))
    kept = beats_of("2x1", moves)[-1]
    assert (memory(kept, 2)[6], answers(kept)["D"]) == ((0, None), "aborted")


def test_the_ages_are_shown_before_the_question_and_are_those_of_wait_die():
    assert story("lock-conflict")[2].scene["byAge"] == ["A", "B"]
    # Ten seconds have passed at n1, so the transfer that it gets first has the later timestamp.
    late = beats_of("2x1", "wait 1,pay 1 1-6 5,pay 2 6-1 3")
    assert (late[3].scene["byAge"], late[-1].end) == (["B", "A"], "B commits, A aborts")


@pytest.mark.parametrize("rule", [*SENT_EARLY, "vote-on-disk"])
def test_a_puzzle_about_a_write_stops_between_the_message_and_its_record(rule):
    puzzle = built_in()[rule]
    assert (*puzzle.start, *puzzle.solution)[: len(opening_of(puzzle))] == opening_of(puzzle)
    with switched_off(rule):
        run = Run(Request(puzzle.bank, (*puzzle.start, *puzzle.solution), rule))
        beats = list(witnessed(run))
    crash = next(index for index, beat in enumerate(beats) if beat.move.startswith("restart"))
    assert [f"restart {node}" for node in beats[crash - 1].scene["sentEarly"]] == [beats[crash].move]
    assert (beats[-1].end, "sentEarly" in beats[crash].scene) == ("broken", False)
    # The answers of earlier releases crash the node in the move that delivers the message.
    assert attempt(puzzle.request((*puzzle.start, *SOLUTIONS[rule]))).is_solved


def test_by_itself_an_early_decision_is_seen_before_its_record_and_does_no_harm():
    beats = beats_of("2x1", "pay 1 1-6 5,watch disks", rule="decision-on-disk")
    (index,) = [index for index, beat in enumerate(beats) if "sentEarly" in beat.scene]
    early, written = beats[index : index + 2]
    assert [each["type"] for each in early.scene["messages"]] == ["tx.decision"]
    assert named(storage(early)["memory"]["unwritten"]) == ["commit A"]
    assert [named(storage(beat)["log"]) for beat in (early, written)] == [
        ["prepare A"],
        ["prepare A", "commit A"],
    ]
    assert beats[-1].end == "A commits"
    assert not any("sentEarly" in beat.scene for beat in beats_of("2x1", "watch disks,pay 1 1-6 5"))


def test_a_vote_that_meets_the_decision_is_not_said_to_lack_its_record():
    captions = " ".join(beat.caption for beat in beats_of("2x1", "pay 1 1-6 4,1,drop 2-1 TxVote,wait 1"))
    assert "votes yes again" in captions and "no prepare record" not in captions


@pytest.mark.parametrize(
    ("bank", "moves", "reason"),
    [
        ("1x3", "checkpoint 1", "one node each"),
        ("1x1", "checkpoint 1,checkpoint 1", "Nothing has changed"),
        ("1x1", "stall 1,checkpoint 1", "disk must work"),
        ("1x1", "kill 1 written", "nothing to write"),
        ("2x1", "unlock 1 1", "no lock"),
        ("2x1", "pay 1 1-6 5,unlock 1 1,restart 1", "cannot start again"),
        ("2x1", "pay 1 1-6 5,unlock 1 1,checkpoint 1", "cannot write a checkpoint"),
        ("2x1", "pay 1 1-6 5,unlock 1 1,move 1 2", "No account moves"),
    ],
)
def test_a_move_on_a_disk_or_a_lock_says_why_it_is_impossible(bank, moves, reason):
    assert reason in play(Request(bank, tuple(moves.split(",")))).refused


@pytest.mark.parametrize(
    "seeds",
    [pytest.param(range(1), marks=pytest.mark.long), pytest.param(range(1, 40), marks=pytest.mark.deep)],
    ids=str,
)
@pytest.mark.parametrize("rule", ["", "decision-on-disk"])
def test_after_random_moves_the_drawn_log_is_what_the_disk_has_synced(rule, seeds):
    with switched_off(rule):
        for seed in seeds:
            request = random_disk_moves(seed, rule)
            run = Run(request)
            synced = {node: tap(each.disk) for node, each in run.bank.nodes.items()}
            for beat in witnessed(run):
                assert beat.end != "broken" or not run.bank.is_checked, (request, beat.caption)
                for node, values in synced.items():
                    on_disk = [
                        f"{each.word} {each.tx}"
                        for slot in sorted(values)
                        for each in records_in(values[slot])
                    ]
                    assert named(storage(beat, node)["log"]) == on_disk, request


def tap(disk):
    """The values that reach the disk from now on, by slot."""
    values, finish_write, wipe = {}, disk.finish_write, disk.wipe

    def tapped():
        position, records = finish_write()
        values.update({each.slot: each.value for each in records if type(each) is AcceptedValue})
        return position, records

    disk.finish_write, disk.wipe = tapped, lambda: (values.clear(), wipe())
    return values
