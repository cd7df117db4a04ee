"""The table of a recording's transactions is built from trace events alone, with one row per transaction.

In an event, ``k`` is the kind, ``ts`` the time, ``q`` the sequence number, and ``n`` the node.
"""

from typing import Any

import pytest

from consensus.trace import transactions
from consensus.trace.transactions import Row, Rows

CLUSTER_BY_NODE = {1: 1, 2: 1, 3: 1, 4: 2, 5: 2, 6: 2, 7: 3}
KEPT_TX_ID = "6b656570" + "0" * 24 + "-1"
"""A transaction id that starts with "keep" in hex. Every node traces such a transaction in full."""


def _event(kind: str, node: int, tx: str = KEPT_TX_ID, **fields: Any) -> dict[str, Any]:
    return {"k": f"tx.{kind}", "ts": 1_000 + node, "q": node, "n": node, "tx": tx, **fields}


def build_rows(events: list[dict[str, Any]], cluster_by_node: dict[int, int]) -> tuple[list[Row], int]:
    """Add the events in two batches. Returns the rows, and the number of rows that were dropped."""
    table = Rows(cluster_by_node)
    half = len(events) // 2
    table.add_events(events[:half])
    table.add_events(events[half:])
    return table.since(0), table.left_out


def test_row_shows_accounts_outcome_and_clusters_with_the_coordinator_first() -> None:
    events = [
        _event("submit", 7, **{"from": 11, "to": 22}, amt=5),
        _event("submit", 4, **{"from": 11, "to": 22}, amt=5, legs=[11, -5, 22, 3, 33, 2]),
        _event("lock", 4, s=3, accounts=[11]),
        _event("vote", 1, yes=True),
        _event("decide", 4, outcome="committed"),
        _event("apply", 1, s=9, outcome="committed"),
        _event("reply", 4, outcome="committed", ms=2.5),
    ]
    (row,), left_out = build_rows(events, CLUSTER_BY_NODE)
    assert left_out == 0
    assert row.accounts == {11, 22, 33}
    assert row.to_json() == {
        "id": KEPT_TX_ID, "ts": 1_001, "q": 1, "from": 11, "to": 22, "amt": 5, "outcome": "committed",
        "why": "", "ms": 2.5, "parties": 3, "bulk": 0, "clusters": [2, 1], "kept": True, "ambient": False,
    }  # fmt: skip


def test_without_a_decision_the_last_cluster_to_receive_and_process_is_listed_first() -> None:
    submits = [_event("submit", node, **{"from": 1, "to": 2}, amt=1) for node in (1, 4, 7)]
    rows, _ = build_rows(submits, CLUSTER_BY_NODE)
    assert rows[0].clusters == [3], "all clusters refused, so only the last one is listed"
    submits_and_locks = [*submits, _event("lock", 2), _event("lock", 5)]
    (row,), _ = build_rows(submits_and_locks, CLUSTER_BY_NODE)
    assert row.clusters == [2, 1]
    assert row.json_fields["outcome"] == "unknown"
    assert (row.json_fields["ts"], row.json_fields["q"]) == (1_001, 1), (
        "both come from the earliest event, regardless of the order of reporting"
    )
    (apply_only_row,), _ = build_rows(
        [_event("apply", 5, s=1, outcome="aborted", why="insufficient_funds")], CLUSTER_BY_NODE
    )
    assert (apply_only_row.clusters, apply_only_row.json_fields["why"]) == ([2], "insufficient_funds")


def test_invalid_accounts_and_unknown_nodes_are_ignored() -> None:
    (row,), _ = build_rows([_event("lock", 1, accounts=[1, [2], "3", None])], CLUSTER_BY_NODE)
    assert row.accounts == {1}
    rows, _ = build_rows([_event("lock", 99)], CLUSTER_BY_NODE)
    assert rows[0].clusters == []


def test_oldest_rows_are_dropped_and_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transactions, "ROWS_MAX", 3)
    rows, left_out = build_rows([_event("lock", 1, f"aa-{number}") for number in range(5)], CLUSTER_BY_NODE)
    assert [row.json_fields["id"] for row in rows] == ["aa-2", "aa-3", "aa-4"]
    assert left_out == 2
