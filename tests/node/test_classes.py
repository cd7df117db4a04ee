"""Under heavy traffic, a node traces only a sample of the transactions, plus some of special interest.

The special ones fall into classes, such as aborts and slow replies. The node traces up to ``CLASS_PER_S`` of
each class per second, and counts the rest as dropped.
"""

from typing import Any
from unittest.mock import Mock

import pytest

from consensus.core.step_io import Event
from consensus.net.wire import LamportClock
from consensus.node.access_stats import AccessRecords, Heat
from consensus.node.reply_trace import SAMPLES_MIN
from consensus.node.sampling import CLASS_PER_S
from consensus.node.telemetry import Telemetry
from consensus.protocol.messages.client import Item, Outcome, Refusal, Refused, Replies, Status, Submit
from consensus.protocol.types import Ballot, TxId
from consensus.trace.events import hist_index

SESSION = b"a client's name."


class WatchedNode:
    """A node's telemetry with one watcher (a subscriber to its trace events).

    This object also stands in for the watcher's connection.
    """

    def __init__(self) -> None:
        self.applied_count = 0
        self.telemetry = Telemetry(
            node=1,
            cluster=1,
            others=(2, 3),
            clock=LamportClock(),
            status=dict,
            counts=dict,
            on_level=lambda level: None,
            applied=lambda: self.applied_count,
            slot=lambda: 0,
            on_sample=lambda every, slots, aborts: None,
            heat=Heat(AccessRecords, 9),
        )
        self.telemetry.watch(self, 1.0, 1)  # type: ignore[arg-type]
        (self._watcher,) = self.telemetry._watchers.values()

    def send(self, data: bytes) -> None:
        """Discard the data. The tests inspect the watcher's queue of unsent events instead."""

    @property
    def dropped(self) -> int:
        return self._watcher.dropped

    def events(self, kind: str) -> list[dict[str, Any]]:
        return [event for event in self._watcher.events if event["k"] == kind]

    def close(self) -> None:
        self.telemetry.forget(self)  # type: ignore[arg-type]


@pytest.fixture
async def node(monkeypatch: pytest.MonkeyPatch) -> WatchedNode:
    """A node under heavy traffic: it has applied a million transactions while its clock stands still."""
    from consensus.node import sampling

    monkeypatch.setattr(sampling.time, "monotonic_ns", lambda: 5_000_000_000)
    watched_node = WatchedNode()
    watched_node.telemetry.record([])
    watched_node.applied_count = 1_000_000
    watched_node.telemetry.record([])
    watched_node.telemetry._watchers[watched_node].events.clear()  # type: ignore[index]
    return watched_node


async def test_smaller_sample_applies_at_once_only_under_load_and_unless_another_watcher_wants_more(
    node: WatchedNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    from consensus.node import sampling

    telemetry, full = node.telemetry, node.telemetry.sample
    assert full == (2**15, True, True)
    telemetry.watch(node, 1.0, 1, 2)
    assert telemetry.sample == (2**18, False, False) and not telemetry.replies.looks_for_slow
    telemetry.watch(node, 1.0, 1, 0)
    assert telemetry.sample == (0, False, False)
    other = Mock()
    telemetry.watch(other, 1.0, 1)
    assert telemetry.sample == full and telemetry.replies.looks_for_slow
    telemetry.forget(other)
    assert telemetry.sample == (0, False, False)
    for second in (6, 7):
        monkeypatch.setattr(sampling.time, "monotonic_ns", lambda second=second: second * 10**9)
        telemetry.record([])
    assert telemetry.sample == (1, True, True), "in light traffic everything is traced"
    node.close()


@pytest.mark.parametrize(
    ("sample", "event", "due_s"),
    [
        (20, Event("agg", {}), 0.2),
        (2, Event("agg", {}), 0.5),
        (2, Event("tx.apply", {"tx": str(TxId(SESSION, 1)), "s": 1}), 0.5),
        (2, Event("tx.apply", {"tx": str(TxId(b"keep" * 4, 1)), "s": 1}), 0.2),
        (0, Event("mig.flip", {}), 0.2),
    ],
)
async def test_report_is_put_off_only_while_it_holds_counts_and_a_thin_sample(
    node: WatchedNode, monkeypatch: pytest.MonkeyPatch, sample: int, event: Event, due_s: float
) -> None:
    loop = Mock(call_later=lambda delay_s, *_: Mock(delay_s=delay_s))
    monkeypatch.setattr("consensus.node.telemetry.asyncio", Mock(get_running_loop=lambda: loop))
    monkeypatch.setattr("time.time", lambda: 0.0)
    node.telemetry.watch(node, 10.0, 1, sample)
    watcher = node.telemetry._watchers[node]
    first_timer = watcher.timer
    node.telemetry.record([event])
    assert (len(watcher.events), watcher.timer.delay_s) == (1, due_s)
    assert first_timer.cancel.called == (watcher.timer is not first_timer)
    node.close()


async def test_aborts_and_timeouts_have_separate_limits(node: WatchedNode) -> None:
    for number in range(3 * CLASS_PER_S):
        fields = {"tx": str(TxId(SESSION, number)), "s": number, "outcome": "aborted"}
        node.telemetry.record([Event("tx.apply", {**fields, "why": "insufficient_funds"})])
    assert len(node.events("tx.apply")) == CLASS_PER_S
    assert node.dropped == 2 * CLASS_PER_S
    fields = {"tx": str(TxId(SESSION, 9_999)), "s": 1, "outcome": "aborted", "why": "lock_timeout"}
    node.telemetry.record([Event("tx.apply", fields)])
    assert node.events("tx.apply")[-1]["why"] == "lock_timeout"
    node.close()


async def test_replies_slower_than_the_99th_percentile_are_traced(node: WatchedNode) -> None:
    for _ in range(SAMPLES_MIN):
        node.telemetry.count_latency(hist_index(1_000))
    # The usual latency is now 1,000 µs. Below, the first reply takes 900 µs and the others take 50 ms.
    numbers = list(range(1, 2 * CLASS_PER_S + 1))
    node.telemetry.replies.submitted(Submit(SESSION, 0, [Item(n, (1, -5, 2, 5)) for n in numbers]), 10_000)
    outcome = Outcome(Status.COMMITTED, 7, 0, Ballot(1, 1), ())
    node.telemetry.replies.replied(Replies(SESSION, numbers[:1], [outcome], 0), 10_900)
    assert not node.events("tx.reply")
    node.telemetry.replies.replied(Replies(SESSION, numbers[1:], [outcome] * (len(numbers) - 1), 0), 60_000)
    reply_events = node.events("tx.reply")
    assert len(reply_events) == CLASS_PER_S
    assert (reply_events[0]["tx"], reply_events[0]["ms"], reply_events[0]["outcome"]) == (
        str(TxId(SESSION, 2)),
        50.0,
        "committed",
    )
    assert node.dropped == CLASS_PER_S - 1
    node.close()


async def test_refusals_because_of_a_migration_are_traced(node: WatchedNode) -> None:
    node.telemetry.replies.refused(Refused(SESSION, [1, 2], Refusal.OVERLOADED))
    assert not node.events("tx.reply")
    node.telemetry.replies.refused(Refused(SESSION, [3, 4], Refusal.MIGRATING))
    assert [(event["tx"], event["outcome"], event["why"]) for event in node.events("tx.reply")] == [
        (str(TxId(SESSION, number)), "refused", "migrating") for number in (3, 4)
    ]
    node.close()
