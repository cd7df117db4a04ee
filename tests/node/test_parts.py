"""Unit tests of parts of a node: the gate, link faults, latency measurement, trace sampling and logging.

The *gate* holds back outgoing messages until the journal is synced up to the position that they depend on.
"""

import json
import subprocess
import sys

import pytest

from consensus.core.tracing import in_sample
from consensus.node import sampling
from consensus.node.engine import Gate
from consensus.node.faults import DELAYED_BYTES_MAX, Faults, LinkFault
from consensus.node.latency import Latencies
from consensus.node.sampling import CLASS_PER_S, KEPT_EVENTS_PER_S, KeptLimit
from consensus.protocol.messages.client import Outcome, Refusal, Refused, Replies, Submit
from consensus.protocol.messages.entries import Item
from consensus.protocol.types import Ballot


def test_gate_releases_synced_messages_in_order() -> None:
    gate = Gate()
    destinations = (2, 3)
    for position, message in ((1, b"a"), (2, b"b"), (2, b"c"), (4, b"d")):
        gate.hold(position, destinations, message)
    assert list(gate.release(0)) == []
    assert [data for _, _, data in gate.release(2)] == [b"a", b"b", b"c"]
    assert len(gate) == 1
    assert list(gate.release(9)) == [(4, destinations, b"d")]


def test_gate_releases_by_journal_position_before_arrival_order() -> None:
    gate = Gate()
    gate.hold(5, (2,), b"late")
    gate.hold(3, (2,), b"first")
    gate.hold(3, (2,), b"second")
    assert [data for _, _, data in gate.release(3)] == [b"first", b"second"]
    gate.clear()
    assert list(gate.release(9)) == []


def test_link_faults_drop_or_delay_messages() -> None:
    """``decide(destination, size)`` returns (why the message is dropped or "", its delay in seconds)."""
    faults = Faults()
    assert faults.decide(2, 10) == ("", 0.0)
    faults.set_link(2, LinkFault(cut=True, delay_ms=5))
    assert faults.decide(2, 10) == ("cut", 0.0)
    assert faults.decide(3, 10) == ("", 0.0)
    faults.set_link(2, LinkFault(delay_ms=5))
    assert faults.decide(2, 10) == ("", 0.005)
    faults.delayed_bytes = DELAYED_BYTES_MAX
    assert faults.decide(2, 10) == ("delay", 0.0)
    faults.set_link(2, LinkFault(loss=1.0))
    assert faults.decide(2, 10) == ("loss", 0.0)
    faults.set_link(2, LinkFault(loss=0.5))
    drop_reasons = [faults.decide(2, 10)[0] for _ in range(2_000)]
    assert 800 < drop_reasons.count("loss") < 1_200
    faults.set_link(2, LinkFault())
    assert faults.links == {}


def make_submit(*numbers: int) -> Submit:
    return Submit(b"s" * 16, 0, [Item(number, (1, -1, 2, 1)) for number in numbers])


def make_replies(*numbers: int) -> Replies:
    return Replies(b"s" * 16, list(numbers), [Outcome(0, 1, 0, Ballot(1, 1), ())] * len(numbers))


def test_latency_is_measured_for_one_transaction_per_connection() -> None:
    """The calls take a connection (7 or 8), a message, and a time in microseconds.

    ``replied`` returns the histogram bucket of the latency, or -1 if it measured nothing.
    """
    latencies = Latencies()
    latencies.submitted(7, make_submit(1, 2), 1_000)
    latencies.submitted(7, make_submit(3), 5_000)
    latencies.submitted(8, make_submit(1), 1_000)
    assert latencies.replied(7, make_replies(2, 3), 9_000) == -1
    assert latencies.replied(7, make_replies(1), 1_900) == 13  # the bucket of 900 µs
    assert latencies.replied(7, make_replies(1), 1_900) == -1
    latencies.forget(8)
    assert latencies.replied(8, make_replies(1), 2_000) == -1
    latencies.submitted(7, make_submit(4), 10_000)
    assert latencies.replied(7, make_replies(4), 10_100) == 0
    figures = latencies.figures()
    assert (figures["count"], figures["mean"]) == (2, 0.5)
    assert figures["p50"] == 0.1
    # A percentile is the upper bound of its bucket, so it may be up to 19 % too high.
    assert 0.9 <= figures["p99"] <= 0.9 * 1.2
    assert Latencies().figures() == {"count": 0, "mean": None, "p50": None, "p95": None, "p99": None}


def test_refused_transaction_is_no_longer_measured() -> None:
    """After a redistribution, another node answers most transactions that were being measured."""
    latencies = Latencies()
    latencies.submitted(7, make_submit(1), 1_000)
    latencies.refused(7, Refused(b"s" * 16, [2, 3], Refusal.WRONG_OWNER))
    latencies.submitted(7, make_submit(4), 1_500)
    assert latencies.replied(7, make_replies(4), 1_600) == -1, "transaction 1 is still being measured"
    latencies.refused(7, Refused(b"s" * 16, [3, 1], Refusal.WRONG_OWNER))
    latencies.refused(7, Refused(b"s" * 16, [1], Refusal.WRONG_OWNER))
    latencies.submitted(7, make_submit(5), 2_000)
    assert latencies.replied(7, make_replies(5), 2_100) == 0


def test_sampler_records_all_of_light_traffic_and_a_fraction_of_heavy_traffic(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    now_ns = 5_000_000_000
    monkeypatch.setattr(sampling.time, "monotonic_ns", lambda: now_ns)
    session = b"a client's name."
    applied_count, announced_intervals = 0, []
    sampler = sampling.Sampler(lambda: applied_count, announced_intervals.append)
    sampler.adapt_to_traffic()

    def apply_transactions(count: int) -> list[int]:
        """Apply ``count`` transactions one by one. Returns the numbers of those that were sampled."""
        nonlocal applied_count
        sampled = []
        for number in range(count):
            if in_sample(session, number, sampler.every):
                sampled.append(number)
            applied_count += 1
            sampler.adapt_to_traffic()
        return sampled

    assert apply_transactions(40) == list(range(40)) and sampler.includes_all()
    sampled_at_start = apply_transactions(4_000)
    assert 20 <= len(sampled_at_start) <= 250, "sampling starts within the first second of heavy traffic"
    now_ns += 1_000_000_000
    sampler.adapt_to_traffic()
    sampled = apply_transactions(4_000)
    assert 10 <= len(sampled) <= 60
    # The sampler records one transaction in ``every``, and announces each change of that interval.
    assert not sampler.includes_all() and announced_intervals[-1] == sampler.every
    now_ns += 1_000_000_000
    sampler.adapt_to_traffic()
    assert apply_transactions(4_000) == sampled, "the same rate selects the same transactions"
    session_hex = session.hex()
    assert [n for n in range(4_000) if sampler.includes(f"{session_hex}-{n}")] == sampled
    for _ in range(2):
        now_ns += 1_000_000_000
        sampler.adapt_to_traffic()
    assert apply_transactions(40) == list(range(40)), "traffic is light again"


def test_each_transaction_class_has_a_separate_trace_limit_per_second(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    now_ns = 5_000_000_000
    monkeypatch.setattr(sampling.time, "monotonic_ns", lambda: now_ns)
    limits = sampling.ClassLimits()
    for class_name in ("abort", "timeout"):
        decisions = [limits.admits(class_name) for _ in range(CLASS_PER_S + 5)]
        assert decisions == [True] * CLASS_PER_S + [False] * 5
    now_ns += 1_000_000_000
    assert limits.admits("abort")


@pytest.mark.parametrize(
    ("fields", "expected_class"),
    [
        ({"outcome": "committed"}, ""),
        ({}, ""),
        ({"outcome": "aborted", "why": "insufficient_funds"}, "abort"),
        ({"outcome": "aborted", "why": "lock_timeout"}, "timeout"),
        ({"outcome": "aborted", "why": "coordinator_timeout"}, "timeout"),
    ],
)
def test_timeouts_and_other_aborts_are_separate_classes(fields: dict[str, str], expected_class: str) -> None:
    assert sampling.class_of(fields) == expected_class


def test_over_the_limit_a_kept_transaction_is_traced_fully_or_not_at_all(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A kept transaction is one for which the client requests a trace."""
    now_ns = 5_000_000_000
    monkeypatch.setattr(sampling.time, "monotonic_ns", lambda: now_ns)
    limit, other_node_limit = KeptLimit(), KeptLimit()
    tx_ids = [f"tx-{number}" for number in range(2 * KEPT_EVENTS_PER_S)]
    for node_limit in (limit, other_node_limit):
        assert all(node_limit.admits(tx_id) for tx_id in tx_ids for _ in range(2)), (
            "no limit applies in the first second"
        )
    now_ns += 1_000_000_000
    admitted_ids = [tx_id for tx_id in tx_ids if limit.admits(tx_id)]
    # The previous second had four times the allowed events, so about a quarter is admitted.
    assert 0.15 * len(tx_ids) < len(admitted_ids) < 0.35 * len(tx_ids)
    assert all(limit.admits(tx_id) for tx_id in admitted_ids)
    assert [tx_id for tx_id in tx_ids if other_node_limit.admits(tx_id)] == admitted_ids
    now_ns += 5_000_000_000
    assert all(limit.admits(tx_id) for tx_id in tx_ids[:KEPT_EVENTS_PER_S]), "traffic is light again"


def test_logs_are_json_lines_on_stderr() -> None:
    code = """
import logging
from consensus.node import logs
logs.configure(4)
logging.getLogger("bank").warning("%d of %s", 3, b"five")
logging.getLogger("bank").debug("unseen")
try:
    1 / 0
except ZeroDivisionError:
    logging.getLogger("bank").exception("broken")
import sys
assert "rich" not in sys.modules and "twisted" not in sys.modules
"""
    process = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    warning, exception_record = map(json.loads, process.stderr.splitlines())
    assert process.stdout == ""
    assert (warning["node"], warning["level"], warning["logger"]) == (4, "warning", "bank")
    assert warning["event"] == "3 of b'five'"
    assert "ZeroDivisionError" in exception_record["exception"]
