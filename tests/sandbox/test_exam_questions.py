"""Questions on logging and locking from GATE, India's Graduate Aptitude Test in Engineering.

Each is retold with transfers, and played. The bank must give the exam's answer. A transaction that has not
committed is here one that is prepared, and a coordinator recovers as in textbooks, by abort-on-restart.
"""

from tests.sandbox.test_memory_and_disk import answers, described, memory, named, storage
from tests.sandbox.test_sandbox import beats_of

AS_IN_TEXTBOOKS = {"variant": "abort-on-restart"}


def test_which_transfers_are_redone_and_which_undone_after_a_checkpoint():
    """2015, set 2. A commits and B begins before a checkpoint; C commits and D begins after it.

    A needs nothing, C is redone, and B and D are undone. The bank redoes D's prepare record first.
    """
    moves = "cut 1-2,pay 1 1-2 1,pay 1 3-6 2,checkpoint 1,pay 1 1-2 3,pay 1 2-7 4,restart 1"
    last = beats_of("2x1", moves, ahead=0, **AS_IN_TEXTBOOKS)[-1]
    log = storage(last)["log"]
    assert described(storage(last)["checkpoint"]) == {1: (9, None), 2: (11, None), 3: (8, "B", -2)}
    assert named(log, "isRedone") == ["transfer C", "prepare D"]
    assert named(log)[-2:] == ["abort B", "abort D"]
    assert memory(last) == {1: (6, None), 2: (14, None), 3: (10, None)}


def test_a_crash_just_before_the_second_of_two_commit_records():
    """2006. Two transfers change one account in turn, and the crash takes the second one's commit record.

    The first is redone and the second undone, so the account has what the first has left.
    """
    moves = "pay 1 1-2 2,pay 1 1-6 3,1,stall 1,deliver 2-1 TxVote,restart 1"
    *_, before, last = beats_of("2x1", moves, ahead=0, **AS_IN_TEXTBOOKS)
    assert (memory(before)[1], named(storage(last)["lost"])) == ((5, "B", -3), ["commit B"])
    assert named(storage(last)["log"]) == ["transfer A", "prepare B", "abort B"]
    assert memory(last) == {1: (8, None), 2: (12, None)}


def test_a_second_crash_during_recovery_changes_nothing():
    """Without a checkpoint, a node that crashes again while it recovers does the same work again.

    Here its recovery is not over as long as it has not undone the prepared transfer.
    """
    beats = beats_of(
        "2x1",
        "pay 2 6-7 2,pay 1 1-6 3,1,drop 2-1 TxVote,restart 1,hold 1-2 TxDecision,restart 2,"
        "restart 2,deliver 1-2 TxDecision",
        **AS_IN_TEXTBOOKS,
    )
    first, second = (beat for beat in beats if beat.move == "restart 2")
    for beat in (first, second):
        assert named(storage(beat, 2)["log"], "isRedone") == ["transfer A", "prepare B"]
        assert memory(beat, 2) == {6: (11, "B", 3), 7: (12, None)}
    assert memory(beats[-1], 2) == {6: (8, None), 7: (12, None)}


def test_a_schedule_is_not_recoverable_if_a_reader_commits_before_the_writer_fails():
    """2015, set 3. B uses what A has written, and commits. Then A fails. No recovery can keep both atomic."""
    moves = "pay 1 1-6 5,1,{}pay 2 6-7 15,wait 1"
    dirty = beats_of("2x1", moves.format("unlock 2 6,"))[-1]
    assert (dirty.end, answers(dirty), memory(dirty, 2)[6]) == (
        "broken",
        {"A": "aborted", "B": "committed"},
        (-5, None),
    )
    strict = beats_of("2x1", moves.format(""))[-1]
    assert (answers(strict), memory(strict, 2)[6]) == ({"A": "aborted", "B": "aborted"}, (10, None))


def test_timestamps_decide_a_conflict_so_that_no_deadlock_arises():
    """2017, set 1, asks whether timestamps that decide who waits and who is killed rule a deadlock out.

    They do. Its rule is wound-wait and the bank's is wait-die; under both, the younger one is the victim,
    whichever of the two requests for a lock arrives first. The exam also asks about starvation, which is
    not played: the bank restarts no victim.
    """
    for first in ("1-2", "2-1"):
        last = beats_of("2x1", f"pay 1 1-6 5,pay 2 6-1 3,deliver {first} TxPrepare")[-1]
        assert last.scene["requests"][1]["state"] == "aborted: it gave way"
        assert (answers(last)["A"], memory(last)[1], memory(last, 2)[6]) == (
            "committed",
            (5, None),
            (15, None),
        )
