"""Tests the Python fold, which applies trace events, in order, to the state that the pages show.

The sample traces and their expected states come from ``make_fixtures.py``. The JavaScript fold is tested
against the same files. A *keyframe* is a snapshot of the state from which folding can continue.

Events use short keys, such as ``k`` for the kind and ``q`` for the order number.
:mod:`consensus.trace.events` explains them.
"""

import json
import pickle
from pathlib import Path
from typing import Any

import pytest

from consensus.protocol.types import AMBIENT_PREFIX
from consensus.trace import fold_moves
from consensus.trace.events import header
from consensus.trace.fold import (
    FEED_MAX,
    SERIES_MAX,
    begin,
    empty,
    fold,
    fold_all,
)
from consensus.trace.fold_tx import AMBIENT_MAX, TRANSACTIONS_MAX

TRACES = Path(__file__).parent.parent / "data" / "traces"
MUTATION_CHECK_INTERVAL = 7
"""Copying a state is slow, so only every seventh event is checked. That still covers each kind of event."""
TRACE_NAMES = sorted(path.stem for path in TRACES.glob("*.ndjson"))


def load_trace(name: str) -> tuple[dict[str, Any], list[dict[str, Any]], list[tuple[int, dict[str, Any]]]]:
    """The header and events of a sample trace, and its expected states as (order number, state) pairs."""
    lines = [json.loads(line) for line in (TRACES / f"{name}.ndjson").read_text().splitlines()]
    states = json.loads((TRACES / f"{name}.states.json").read_text())
    return lines[0], lines[1:], states


def test_all_sample_traces_are_found() -> None:
    assert TRACE_NAMES == [
        "consensus",
        "experiments",
        "failover",
        "faults",
        "heat",
        "moves",
        "named",
        "traffic",
    ]


@pytest.mark.parametrize("name", TRACE_NAMES)
def test_fold_produces_the_expected_states(name: str) -> None:
    trace_header, events, states = load_trace(name)
    for q, expected in states:
        assert fold_all(begin(trace_header), [event for event in events if event["q"] <= q]) == expected


@pytest.mark.parametrize("name", TRACE_NAMES)
def test_fold_from_any_keyframe_reaches_the_same_final_state(name: str) -> None:
    _, events, states = load_trace(name)
    _, final_state = states[-1]
    for q, state in states:
        assert fold_all(state, [event for event in events if event["q"] > q]) == final_state


@pytest.mark.long
@pytest.mark.parametrize("name", TRACE_NAMES)
def test_folding_one_event_at_a_time_mutates_nothing_and_reaches_the_final_state(name: str) -> None:
    trace_header, events, states = load_trace(name)
    state = begin(trace_header)
    for number, event in enumerate(events):
        if number % MUTATION_CHECK_INTERVAL:
            state = fold(state, event)
            continue
        state_copy, event_copy = pickle.loads(pickle.dumps((state, event)))  # a fast deep copy
        next_state = fold(state, event)
        assert state == state_copy
        assert event == event_copy
        state = next_state
    assert state == states[-1][1]
    assert json.loads(json.dumps(state)) == state


def test_lists_in_the_state_are_bounded() -> None:
    _, _, states = load_trace("traffic")
    final_state = states[-1][1]
    assert len(final_state["series"]) == SERIES_MAX
    assert len(final_state["tx"]) == TRANSACTIONS_MAX
    _, _, states = load_trace("experiments")
    background_transfers = [
        entry for entry in states[-1][1]["tx"] if entry["id"].startswith(AMBIENT_PREFIX.hex())
    ]
    assert len(background_transfers) == AMBIENT_MAX
    # The background transfers did not push the user's one transfer out of the list.
    assert len(states[-1][1]["tx"]) == AMBIENT_MAX + 1
    marks = [{"k": "mark", "ts": 1, "q": q, "text": "m"} for q in range(3 * FEED_MAX)]
    assert [event["q"] for event in fold_all(empty(), marks)["feed"]] == list(
        range(2 * FEED_MAX, 3 * FEED_MAX)
    )


def test_account_owners_follow_the_highest_epoch_and_are_bounded(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """``state["owners"]`` maps an account to [cluster, epoch]. The claim with the higher epoch wins."""

    def moved_event(*rows: int) -> dict[str, Any]:
        """``rows`` is a flat list of triples: account, cluster, epoch."""
        return {"k": "map.moved", "ts": 1, "rows": list(rows)}

    batch = {"plan": "p", "batch": 1, "accounts": [7, 8]}
    flip = {"k": "mig.flip", "ts": 1, "n": 1, "cl": 1, "to": 2, "epochs": [3, 3], **batch}
    state = fold_all(empty(), [moved_event(7, 3, 4, 8, 3, 2), flip])
    assert state["owners"] == {"7": [3, 4], "8": [2, 3]}
    stale_claim = {"k": "map.epoch", "ts": 1, "n": 7, "cl": 3, "epoch": 9, "accounts": [8], "epochs": [2]}
    assert fold(state, stale_claim)["owners"] == state["owners"]
    # These steps of a migration do not change any owner.
    for kind in ("mig.start", "mig.abort", "mig.done"):
        assert fold(state, {**flip, "k": kind, "epochs": [9, 9]})["owners"] == state["owners"]
    # Events of earlier versions have no epochs. Their claims apply in the order of the events.
    flip_without_epochs = {name: value for name, value in flip.items() if name != "epochs"}
    assert fold(state, flip_without_epochs)["owners"] == {"7": [2, 5], "8": [2, 3]}
    monkeypatch.setattr(fold_moves, "OWNERS_MAX", 3)
    assert fold(state, moved_event(1, 2, 1, 2, 2, 1, 8, 1, 9))["owners"] == {
        "7": [3, 4],
        "8": [1, 9],
        "1": [2, 1],
    }


def _one_cluster_header() -> dict[str, Any]:
    cluster = {"id": 1, "nodes": [1, 2, 3], "first": 1, "last": 9}
    return header(run="r", source="live", t0=0, topology={"clusters": [cluster]})


def _event(kind: str, node: int, **fields: Any) -> dict[str, Any]:
    return {"k": kind, "ts": 1, "n": node, "inc": 1, **fields}


def test_election_is_shown_from_the_new_ballot_until_a_leader_wins() -> None:
    state = fold_all(begin(_one_cluster_header()), [_event("paxos.leader", 1, b=[1, 1], leader=1, w=0)])
    state = fold(state, _event("paxos.ballot", 2, b=[2, 2]))
    assert state["clusters"]["1"]["election"] == {"n": 2, "b": [2, 2], "ts": 1}
    assert state["clusters"]["1"]["leader"] == 1
    state = fold(state, _event("paxos.leader", 2, b=[2, 2], leader=2, w=4))
    assert state["clusters"]["1"]["election"] is None
    assert (state["clusters"]["1"]["leader"], state["clusters"]["1"]["elections"]) == (2, 1)


def test_late_event_does_not_reinstate_an_old_leader() -> None:
    state = fold_all(
        begin(_one_cluster_header()),
        [
            _event("paxos.leader", 2, b=[2, 2], leader=2, w=4),
            _event("paxos.leader", 1, b=[1, 1], leader=1, w=0),
        ],
    )
    assert state["clusters"]["1"]["leader"] == 2


def test_failed_node_that_claims_to_lead_is_not_the_leader() -> None:
    status = {"role": "leader", "state": "failed", "ballot": [3, 1]}
    state = fold(begin(_one_cluster_header()), {"k": "agg", "ts": 5, "window": 100, "nodes": {"1": status}})
    assert state["nodes"]["1"]["up"] == "failed"
    assert state["clusters"]["1"]["leader"] == 0


def test_reset_clears_the_state_and_late_events_from_before_it_are_ignored() -> None:
    state = fold(begin(_one_cluster_header()), _event("paxos.leader", 2, b=[7, 2], leader=2, w=4))
    state = fold(
        state, {**_event("paxos.leader", 1, b=[1, 1], leader=1, w=0), "inc": 2}
    )  # a reset raises `inc`
    assert state["clusters"]["1"]["ballot"] == [1, 1]
    state = fold(state, _event("paxos.leader", 3, b=[8, 3], leader=3, w=4))
    assert state["clusters"]["1"]["leader"] == 1


def test_event_without_a_handler_changes_only_order_number_and_time() -> None:
    before = begin(_one_cluster_header())
    after = fold(before, {"k": "bench.phase", "ts": 9, "q": 4, "phase": "warmup"})
    assert after == {**before, "q": 4, "ts": 9}
