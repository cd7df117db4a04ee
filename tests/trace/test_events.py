"""Validation, numbering and the latency histogram of the trace schema.

Events use short keys, such as ``k`` for the kind and ``q`` for the order number.
:mod:`consensus.trace.events` explains them.
"""

from typing import Any

import pytest

from consensus.trace.events import (
    HIST_BUCKETS_MAX,
    Numbering,
    TraceError,
    header,
    hist_bound_us,
    hist_index,
)
from consensus.trace.schema import problems


@pytest.mark.parametrize(
    ("event", "error_text"),
    [
        ([], "object"),
        ({"ts": 1}, "k"),
        ({"k": "paxos.guess", "ts": 1}, "k"),
        ({"k": "mark", "text": "a"}, "ts"),
        ({"k": "mark", "ts": 1.5, "text": "a"}, "ts"),
        ({"k": "paxos.chosen", "ts": 1, "n": 1, "b": [1, 1]}, "s"),
        ({"k": "paxos.chosen", "ts": 1, "n": 1, "s": 1, "b": [1]}, "b"),
        ({"k": "paxos.chosen", "ts": 1, "n": True, "s": 1, "b": [1, 1]}, "n"),
        ({"k": "tx.reply", "ts": 1, "tx": "a", "outcome": "committed", "ms": float("nan")}, "ms"),
        ({"k": "mark", "ts": 1, "text": "a", "lc": "x"}, "lc"),
        ({"k": ["mark"], "ts": 1}, "k"),
        ({"k": "tx.lock", "ts": 1, "n": 1, "tx": "a", "accounts": ["1"]}, "accounts"),
    ],
)
def test_invalid_event_is_rejected_with_the_name_of_the_field(event: Any, error_text: str) -> None:
    [problem] = problems(event)
    assert error_text in problem


def test_unknown_fields_and_a_node_id_in_field_b_are_valid() -> None:
    assert problems({"k": "mark", "ts": 1, "text": "a", "later": {}}) == []
    # In a link event, `b` is the second node, whereas in other events it is a ballot.
    assert problems({"k": "link.cut", "ts": 1, "a": 1, "b": 2}) == []


def test_numbering_counts_up_and_leaves_the_original_event_unchanged() -> None:
    numbering, event = Numbering(), {"k": "mark", "ts": 1, "text": "a"}
    assert [numbering.number(event)["q"] for _ in range(3)] == [1, 2, 3]
    assert "q" not in event


def test_header_rejects_an_unknown_source() -> None:
    with pytest.raises(TraceError, match="src"):
        header(run="r", source="tape", t0=0, topology={"clusters": []})


@pytest.mark.parametrize("latency_us", [1, 99, 100, 101, 3_333, 20_000, 3_000_000])
def test_latency_falls_into_the_first_bucket_whose_bound_covers_it(latency_us: float) -> None:
    index = hist_index(latency_us)
    assert latency_us <= hist_bound_us(index) * (1 + 1e-9)
    assert index == 0 or latency_us > hist_bound_us(index - 1)


def test_huge_latency_falls_into_the_last_bucket() -> None:
    assert hist_index(1e18) == HIST_BUCKETS_MAX - 1
