"""The REST endpoints for the audit, and for a node's locks and undo records.

The audit adds up the bank's money from a cut, which is a consistent snapshot across all clusters.

``FakeWorker.hold(total, rows, ...)`` sets what a fake node reports for a cut. An account row is
``[account, balance, version, delta, tx]``, where the last two describe a prepared transaction that has locked
the account. An item of ``prepared`` is ``[tx, coordinator, delta]``. Balances include prepared deltas.
"""

from typing import Any

from tests.site.fakes import FakeWorker, Site, until

type Workers = dict[int, FakeWorker]
TX = "ab" * 24


async def _wait_for_node_reports() -> None:
    from bankweb.orchestration.node_connections import connections

    await until(lambda: all(view.reports for view in connections().nodes.values()))


async def test_money_in_flight_counts_once(site: Site, workers: Workers) -> None:
    """Account 3 pays 5 to account 33. Cluster 1 has committed the transfer; cluster 2 is still prepared."""
    await _wait_for_node_reports()
    cluster_1_rows = [
        [account, 5 if account == 3 else 10, int(account == 3), 0, ""] for account in range(1, 31)
    ]
    for node in (1, 2, 3):
        workers[node].set_audit_replies(295, cluster_1_rows, committed=[TX], participants=[[2]])
    cluster_2_rows = [[account, 15 if account == 33 else 10, 0, 0, ""] for account in range(31, 61)]
    cluster_2_rows[2][3:] = [5, TX]  # the delta and tx of account 33
    for node in (4, 5, 6):
        workers[node].set_audit_replies(305, cluster_2_rows, prepared=[[TX, 1, 5]])
    body = (await site.get("/api/audit/")).json
    assert (body["total"], body["expected"], body["in_flight"], body["number"]) == (600, 600, 5, 1)
    assert [(part["cluster"], part["slot"], part["prepared"]) for part in body["cut"]] == [
        (1, 7, 0),
        (2, 7, 1),
    ]
    assert sum(row["balance"] for row in body["accounts"]) == 600
    assert body["accounts"][32] == {"id": 33, "cluster": 2, "balance": 15, "version": 1}


async def test_undecided_prepared_transfer_is_left_out_of_the_audit(site: Site, workers: Workers) -> None:
    await _wait_for_node_reports()
    for node in (1, 2, 3):
        workers[node].set_audit_replies(295, [[3, 295, 0, -5, TX]], prepared=[[TX, 1, -5]])
    for node in (4, 5, 6):
        workers[node].set_audit_replies(305, [[33, 305, 0, 5, TX]], prepared=[[TX, 1, 5]])
    body = (await site.get("/api/audit/")).json
    assert (body["total"], body["in_flight"]) == (600, 0)
    assert [(row["balance"], row["version"]) for row in body["accounts"]] == [(300, 0), (300, 0)]


async def test_totals_option_omits_the_accounts(site: Site, workers: Workers) -> None:
    await _wait_for_node_reports()
    for worker in workers.values():
        worker.set_audit_replies(300)
    first_audit = (await site.get("/api/audit/?totals=1")).json
    second_audit = (await site.get("/api/audit/?totals=1")).json
    assert "accounts" not in first_audit
    assert (first_audit["number"], second_audit["number"]) == (1, 2)
    assert (await site.get("/api/audit/?totals=2")).status == 400


async def test_superseded_cut_is_taken_again(site: Site, workers: Workers) -> None:
    await _wait_for_node_reports()
    for worker in workers.values():
        worker.set_audit_replies(300)
    original_cut = workers[4].answers["cut"]
    requested_numbers: list[int] = []

    def supersede_first_cut(number: int) -> Any:
        requested_numbers.append(number)
        is_first_request = len(requested_numbers) == 1
        # A higher number looks as if another audit had started in the meantime.
        return original_cut(number + 1 if is_first_request else number)

    workers[4].answers["cut"] = supersede_first_cut
    for node in (5, 6):
        del workers[node].answers["audit"]  # only node 4 reports the cut
    body = (await site.get("/api/audit/?totals=1")).json
    assert (body["total"], body["number"]) == (600, 3)
    assert requested_numbers == [1, 3]


async def test_audit_fails_if_a_cluster_is_unreachable(
    site: Site, workers: Workers, monkeypatch: Any
) -> None:
    from consensus.supervisor import consistent_cut

    await _wait_for_node_reports()
    monkeypatch.setitem(consistent_cut.take_cut.__kwdefaults__, "timeout_s", 0.2)
    for worker in workers.values():
        worker.set_audit_replies(300)
    for node in (4, 5, 6):
        await workers[node].close()
    response = await site.get("/api/audit/")
    assert (response.status, response.json["code"]) == (503, "unavailable")
    assert "cluster 2" in response.json["detail"]


async def test_node_endpoints_show_locks_and_undo_records(site: Site, workers: Workers) -> None:
    await _wait_for_node_reports()
    lock = {"account": 33, "tx": "ab-1", "coordinator": 1}
    undo_record = {"account": 33, "delta": 5, "tx": "ab-1", "prepared_in": 4}
    workers[4].answers["locks"] = {"locks": [lock], "waiting": []}
    workers[4].answers["wal"] = {"records": [undo_record], "unfinished": []}
    assert (await site.get("/api/nodes/4/locks/")).json == {"node": 4, "locks": [lock], "waiting": []}
    assert (await site.get("/api/nodes/4/wal/")).json == {
        "node": 4,
        "records": [undo_record],
        "unfinished": [],
    }
    for endpoint in ("locks", "wal"):
        assert (await site.get(f"/api/nodes/77/{endpoint}/")).status == 404
        assert (await site.get(f"/api/nodes/4/{endpoint}/?x=1")).status == 400
