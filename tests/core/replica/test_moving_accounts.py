"""What the leaders of a migration say and report. The tests play node 4, the leader of the other cluster."""

import pytest

from consensus.core import proposal_queue
from consensus.core.context import HELD_BACK_MAX
from consensus.core.migration import source
from consensus.core.replica import inspect
from consensus.core.step_io import Move
from consensus.protocol.messages import migration as m
from consensus.protocol.messages.entries import Item
from consensus.protocol.messages.migration import Step
from consensus.protocol.topology import Limits
from tests.core.replica.leading import LeaderHarness, pay

PLAN = b"p" * 16
LEADER, EVERYONE = (4,), (4, 5, 6)
RESERVE, FLIP, ROLLBACK = m.MoveReserve(2, 1, 1, 1), m.MoveFlip(2, 1, 1), m.MoveRollback(2, 1, 1)
INSTALL = m.MoveInstall(2, 1, 1, [m.MovedAccount(11, 70, 3, 1)], [], chunk=9)


def said(node, *messages, wait_ms=0):
    """Deliver the messages and wait. Returns what has gone to cluster 2 since the last call."""
    node.receive_from(4, *messages)
    node.wait_ms(wait_ms)
    sends, node.sent = node.sent, []
    return [(send.to, send.message) for send in sends if 4 in send.to]


def to_source(step, number=1, chunk=-1):
    return m.MoveReply(2, 1, number, step, chunk=chunk)


def from_destination(step, chunk=-1):
    return LEADER, m.MoveReply(1, 2, 1, step, chunk=chunk)


def progress(node, part=0):
    report = inspect.part(node.replica, PLAN, part)
    return report["phase"], report["over"], report["out_ms"]


@pytest.mark.parametrize("flips", [True, False])
def test_source_repeats_each_step_until_its_own_destination_confirms_that_step(flips):
    node = LeaderHarness()
    assert progress(node) == ("unknown", False, None)
    node.feed(Move(PLAN, 0, 2, (1,)))
    (_, reserve), (_, install) = said(node)
    assert not said(node, m.MoveReply(3, 1, 1, Step.INSTALLED), m.MoveActivate(2, 1, 1), wait_ms=49)
    assert said(node, wait_ms=1) == [(EVERYONE, reserve), (EVERYONE, install)]
    confirmations = to_source(Step.RESERVED), to_source(Step.RESERVED, chunk=install.chunk)
    assert said(node, *confirmations, wait_ms=50) == [(EVERYONE, install)]
    assert progress(node) == ("taken", False, None)

    answers = [to_source(Step.INSTALLED), to_source(Step.DROPPED)]
    decision = (m.MoveFlip if flips else m.MoveRollback)(1, 1, 1)
    news = [((4, 5, 6, 7, 8, 9), m.MapNews(1, (1, 2, 1)))] * flips
    assert said(node, *(answers if flips else answers[::-1])) == [*news, (LEADER, decision)]
    assert len(inspect.log(node.replica)["entries"][-1]["entries"]) == 1
    applied = node.replica.applied
    assert said(node, answers[0], m.MoveActivate(3, 1, 1), wait_ms=400) == [(EVERYONE, decision)] * 8
    assert said(node, m.MoveResolve(2, 1, [1])) == [(LEADER, decision)] and node.replica.applied == applied

    assert not said(node, m.MoveActivate(2, 1, 1) if flips else answers[1], m.MoveResolve(2, 1, [1]))
    assert progress(node) == (("flipped", True, 500) if flips else ("rolled_back", True, 100))
    assert said(node, m.MoveResolve(2, 1, [1, 2]), wait_ms=100) == [(LEADER, m.MoveRollback(1, 1, 2))]
    events = [(e.kind, e.fields.get("epochs")) for e in node.events if e.kind.startswith("mig.")]
    ending = [("mig.flip", [1]), ("mig.done", None)] if flips else [("mig.abort", None)]
    assert events == [("mig.start", None), *ending]


def test_the_log_tells_when_a_batch_was_frozen_and_freed():
    node = LeaderHarness()
    began_us = node.replica.ctx.wall_us
    node.feed(Move(PLAN, 0, 2, (1,)))
    assert inspect.move_times(node.replica, 1, 1) == {"frozen_us": began_us, "freed_us": None}
    node.wait_ms(299)
    node.followers_reply = False
    node.wait_ms(21)  # the rollback is proposed, and chosen only with the next resend
    node.followers_reply = True
    node.wait_ms(50)
    assert inspect.move_times(node.replica, 1, 1)["freed_us"] == began_us + 350_000

    said(node, RESERVE, INSTALL, wait_ms=10)
    assert inspect.move_times(node.replica, 2, 1) == {"frozen_us": None, "freed_us": None}
    said(node, FLIP)
    assert inspect.move_times(node.replica, 2, 1)["freed_us"] == began_us + 380_000


def test_a_batch_for_a_silent_destination_does_not_keep_another_from_forgetting():
    node = LeaderHarness()
    node.feed(Move(PLAN, 0, 3, (1,)))
    for number in range(2, 3 * HELD_BACK_MAX):
        node.feed(Move(PLAN, number, 2, (2,)))
        (_, reserve), _ = said(node)
        assert number - HELD_BACK_MAX < reserve.below <= number
        for _ in ("rolls it back", "finishes it"):
            said(node, to_source(Step.DROPPED, number), wait_ms=20)
    node.wait_ms(50)
    assert {send.message.below for send in node.sent if 7 in send.to} == {1}


def test_slow_copy_goes_chunk_by_chunk_and_the_next_one_leaves_out_the_idle_sessions():
    sessions = tuple(bytes([n]) * 16 for n in range(1, 70))
    node = LeaderHarness(Limits(batch_bytes=4096), sessions)
    for session in sessions:
        node.submit(Item(1, pay(5, 6, 1)), session=session, settled_below=1)
    node.feed(Move(PLAN, 0, 2, (1,)))
    assert said(node) == [(LEADER, m.MoveReserve(1, 1, 1, 1))]
    chunks, confirmation = [], to_source(Step.RESERVED)
    while sends := said(node, confirmation, confirmation):
        [(_, chunk)] = sends
        assert said(node, wait_ms=200) == [(EVERYONE, chunk)] * 4
        chunks.append(chunk)
        confirmation = to_source(Step.RESERVED, chunk=chunk.chunk)
    assert len(chunks) > 2 and [chunk for chunk in chunks if chunk.accounts] == chunks[-1:]
    assert sorted(session.id for chunk in chunks for session in chunk.sessions) == list(sessions)
    said(node, to_source(Step.INSTALLED))
    node.feed(Move(PLAN, 1, 2, (2,)))
    assert said(node)[1][1].sessions == []


def test_source_starts_only_possible_batches_and_times_only_the_latest(monkeypatch):
    for limit in ("ACCOUNTS_MAX", "OPEN_BATCHES_MAX", "FREEZES_MAX"):
        monkeypatch.setattr(source, limit, 2)
    node = LeaderHarness()
    for destination, accounts in [(1, (1,)), (4, (1,)), (2, ()), (2, (1, 2, 3))]:
        node.feed(Move(PLAN, 0, destination, accounts))
    with monkeypatch.context() as patch:
        patch.setattr(proposal_queue, "CONTROL_MAX", 0)
        node.feed(Move(PLAN, 0, 2, (1,)))
    assert node.replica.applied == 1
    for part, accounts in [(0, (1, 2)), (0, (5,)), (1, (3,)), (2, (4,))]:
        node.feed(Move(PLAN, part, 2, accounts))
    assert [batch["accounts"] for batch in inspect.batches(node.replica)["leaving"]] == [[1, 2], [3]]
    assert node.replica.applied == 3 and node.replica.source.refusal(PLAN, 1, 2, 1) is None
    node.wait_ms(300)
    said(node, to_source(Step.DROPPED))
    node.feed(Move(PLAN, 2, 2, (4,)))
    node.wait_ms(300)
    assert [progress(node, part)[2] for part in range(3)] == [None, 300, 300]


@pytest.mark.parametrize("flips", [True, False])
def test_destination_logs_each_step_once_and_asks_until_it_has_the_decision(flips, monkeypatch):
    node = LeaderHarness()
    with monkeypatch.context() as patch:
        patch.setattr(proposal_queue, "CONTROL_MAX", 0)
        assert said(node, RESERVE, FLIP, INSTALL) == [from_destination(Step.UNKNOWN)]
    replies = [from_destination(Step.RESERVED), from_destination(Step.INSTALLED, chunk=9)]
    assert said(node, RESERVE, INSTALL, INSTALL, ROLLBACK) == replies
    assert said(node, RESERVE, INSTALL, wait_ms=499) == [from_destination(Step.INSTALLED)] * 2
    assert said(node, wait_ms=51) == [(EVERYONE, m.MoveResolve(1, 2, [1]))] * 2
    answer = (LEADER, m.MoveActivate(1, 2, 1)) if flips else from_destination(Step.DROPPED)
    assert said(node, FLIP if flips else ROLLBACK) == [answer]
    assert said(node, FLIP, ROLLBACK, wait_ms=600) == [answer]
    assert [row[:3] for row in inspect.accounts(node.replica, [11])["accounts"]] == [[11, 70, 3]] * flips
    assert node.replica.shards.owner(11) == (1 if flips else 2)
    assert [e.fields["accounts"] for e in node.events if e.kind == "map.epoch"] == [[11]] * flips
    said(node, m.MoveReserve(2, 2, 2, 1))  # the source has finished batch 1
    assert said(node, RESERVE, ROLLBACK) == [from_destination(Step.UNKNOWN), from_destination(Step.DROPPED)]
    assert node.replica.applied == 4
