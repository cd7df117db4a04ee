"""The trace of a simulated run follows schema v1, is reproducible, and does not affect the run.

Trace events have short keys: ``k`` kind, ``q`` sequence number, ``ts`` timestamp, ``n`` node, ``m`` message
type, ``mid`` message id. ``cause`` is the sequence number of the event that led to this one.
"""

from pathlib import Path
from typing import Any

import pytest

from consensus.simulation.multi_cluster import draw_run
from consensus.simulation.run import COMMITS, play, record
from consensus.simulation.world import World
from consensus.trace.checking import validate_recording
from consensus.trace.fold import begin, fold, fold_all
from consensus.trace.transactions import KINDS, Rows, clusters_of

pytestmark = pytest.mark.long

SEED = 30
STEPS = 2_000
EVENTS_TO_FOLD = 5_000
type HeadAndEvents = tuple[dict[str, Any], list[dict[str, Any]]]


def read_trace(path: Path) -> list[dict[str, Any]]:
    with path.open("rb") as file:
        return list(validate_recording(file))


@pytest.fixture(scope="module")
def trace_path(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The trace file of one simulated run."""
    path = tmp_path_factory.mktemp("trace") / "run.gz"
    assert record(SEED, path, STEPS) is None
    return path


@pytest.fixture(scope="module")
def head_and_events(trace_path: Path) -> HeadAndEvents:
    """The header line of the trace, and its events. Keyframes (snapshots of the state) are left out."""
    head, *lines = read_trace(trace_path)
    return head, [line for line in lines if "state" not in line]


@pytest.fixture(scope="module")
def untraced_world() -> World:
    """The simulated world after the same run, played without a tracer."""
    return play(draw_run(SEED), STEPS, commits=COMMITS)[0]


def test_trace_is_valid_reproducible_and_does_not_affect_the_run(
    trace_path: Path, head_and_events: HeadAndEvents, untraced_world: World, tmp_path: Path
) -> None:
    second_path = tmp_path / "again.gz"
    assert record(SEED, second_path, STEPS) is None
    assert trace_path.read_bytes() == second_path.read_bytes()
    head, events = head_and_events
    assert (head["src"], head["run"], head["seed"]) == ("sim", f"sim-{SEED}", SEED)
    kinds = {event["k"] for event in events}
    assert kinds >= {"node.up", "paxos.leader", "paxos.applied", "agg"}
    start_count = sum(event["k"] == "node.up" for event in events)
    crash_count = sum(event["k"] == "node.down" for event in events)
    assert (
        crash_count == untraced_world.injector.crashes
        and start_count == len(untraced_world.nodes) + crash_count
    )


def test_received_messages_are_linked_to_their_sends(head_and_events: HeadAndEvents) -> None:
    _, events = head_and_events
    event_by_number = {event["q"]: event for event in events}
    send_by_message_id = {event["mid"]: event for event in events if event["k"] == "msg.send"}
    message_types: set[str] = set()
    linked_count = 0
    for event in events:
        if event["k"] not in ("msg.recv", "msg.drop"):
            continue
        message_types.add(event["m"])
        send_event = send_by_message_id.get(event["mid"])
        if event["k"] == "msg.drop" or send_event is None:
            continue
        assert (send_event["n"], send_event["to"], send_event["m"]) == (event["n"], event["to"], event["m"])
        assert send_event["ts"] <= event["ts"]
        if send_event["q"] > event["q"]:
            # A receipt that is reported before its send has no cause.
            assert "cause" not in event
            continue
        assert event_by_number[event["cause"]]["mid"] == event["mid"]
        linked_count += 1
    assert message_types >= {
        "accept",
        "accepted",
        "commit",
        "prevote",
        "prepare",
        "promise",
        "tx.prepare",
        "tx.vote",
    }
    assert linked_count > 500
    accepted_sends = [event for event in events if event["k"] == "msg.send" and event["m"] == "accepted"]
    assert any(
        event_by_number[event["cause"]]["k"] == "paxos.accepted"
        for event in accepted_sends
        if "cause" in event
    )
    assert any(event["k"] == "msg.drop" for event in events), "the run should have dropped a message"


def test_folded_trace_gives_the_viewer_slots_messages_and_elections(head_and_events: HeadAndEvents) -> None:
    head, events = head_and_events
    state = begin(head)
    for event in events[:EVENTS_TO_FOLD]:
        state = fold(state, event)
    cluster_view = state["paxos"]["1"]
    assert (
        cluster_view["slots"]
        and cluster_view["messages"]
        and cluster_view["views"]
        and cluster_view["elections"]
    )
    assert any(message["sent"] and message["got"] for message in cluster_view["messages"])


def test_trace_of_a_failing_run_ends_with_the_violated_invariant(tmp_path: Path, monkeypatch: object) -> None:
    from tests.mutations import cluster as mutations

    mutations.retries_run_again(monkeypatch)  # type: ignore[arg-type]
    for seed in range(3, 60):  # seed 3 fails within a hundred steps
        path = tmp_path / f"{seed}.gz"
        violation = record(seed, path, STEPS)
        if violation is not None:
            last_event = read_trace(path)[-1]
            assert (last_event["k"], last_event["name"], last_event["ok"]) == (
                "check",
                violation.invariant,
                False,
            )
            return
    raise AssertionError("no seed failed")


def test_transactions_are_traced_from_submission_to_reply(head_and_events: HeadAndEvents) -> None:
    head, events = head_and_events
    rows = Rows(clusters_of(head))
    rows.add_events(event for event in events if event["k"] in KINDS)
    all_rows = rows.since(0)
    answered_rows = [row for row in all_rows if row.json_fields["ms"] is not None]
    assert len(answered_rows) > len(all_rows) // 4
    assert all(
        row.json_fields["outcome"] in ("committed", "aborted") and row.json_fields["ms"] >= 0
        for row in answered_rows
    )
    assert any(len(row.clusters) > 1 for row in answered_rows)
    # A node replies only to transactions that were submitted to it.
    submissions = {(event["n"], event["tx"]) for event in events if event["k"] == "tx.submit"}
    replies = [(event["n"], event["tx"]) for event in events if event["k"] == "tx.reply"]
    assert set(replies) <= submissions and len(replies) >= len(answered_rows)
    assert not [event for event in events if event["k"] == "tx.reply" and event["outcome"] == "aborted"
                and "why" not in event]  # fmt: skip


def test_traced_account_owners_match_the_state_machines(
    head_and_events: HeadAndEvents, untraced_world: World
) -> None:
    head, events = head_and_events
    state = fold_all(begin(head), events)
    newest_states: dict[int, Any] = {}
    for node in untraced_world.nodes.values():
        if node.replica is None:
            continue
        machine_state, cluster = node.replica.machine.state, node.replica.ctx.cluster.id
        if cluster not in newest_states or machine_state.slot > newest_states[cluster].slot:
            newest_states[cluster] = machine_state
    actual_owners = {
        account: cluster
        for cluster, machine_state in newest_states.items()
        for account in machine_state.accounts
    }
    initial_owners = {
        account: cluster["id"]
        for cluster in head["topology"]["clusters"]
        for account in range(cluster["first"], cluster["last"] + 1)
    }
    assert set(actual_owners) <= set(initial_owners)
    traced_owners = {
        account: state["owners"].get(str(account), [initial_owners[account]])[0] for account in actual_owners
    }
    assert traced_owners == actual_owners
    moved_accounts = [
        account for account in actual_owners if actual_owners[account] != initial_owners[account]
    ]
    assert moved_accounts, "the test needs a run that moves at least one account"
