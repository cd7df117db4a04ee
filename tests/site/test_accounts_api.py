"""The REST API for accounts: reads at each consistency level, listings, summaries and replicas."""

import gc
from types import SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import replace

from consensus.protocol.messages.client import Level
from consensus.protocol.messages.control import Telemetry
from tests.site.fakes import FakeBank, FakeWorker, Site, until

type Workers = dict[int, FakeWorker]


@pytest.fixture
async def nodes(site: Site, workers: Workers) -> Workers:
    """Workers whose accounts all have balance 10. Account 10 has version 3, and the others version 0."""
    from bankweb.orchestration.node_connections import connections

    def make_accounts_handler(first: int, last: int) -> Any:
        def accounts(
            ids: list[int] | None = None, after: int = 0, limit: int = 0, changed: bool = False
        ) -> dict[str, Any]:
            requested_ids = ids if ids is not None else range(max(first, after + 1), last + 1)
            # A row holds the account, its balance, its version and its epoch.
            rows = [
                [account, 10, 3 if account == 10 else 0, 0]
                for account in requested_ids
                if first <= account <= last
            ]
            has_more = ids is None and len(rows) > limit
            rows = rows if ids is not None else rows[:limit]
            return {"applied": 7, "accounts": rows, "next": rows[-1][0] if has_more else None}

        return accounts

    for node, worker in workers.items():
        worker.answers["accounts"] = (
            make_accounts_handler(1, 30) if node < 4 else make_accounts_handler(31, 60)
        )
        worker.answers["summary"] = lambda **bounds: {
            "count": bounds["to"] - bounds["from"] + 1,
            "min": bounds["from"],
            "max": bounds["to"],
            "total": 10 * (bounds["to"] - bounds["from"] + 1),
        }
    await until(lambda: all(view.reports for view in connections().nodes.values()))
    return workers


async def test_read_returns_value_version_and_position(site: Site, bank: FakeBank) -> None:
    await site.post("/api/transactions/", {"sender": 1, "receiver": 2, "amount": 3})
    answer = await site.get("/api/accounts/1/")
    assert answer.status == 200
    body = answer.json
    assert (body["balance"], body["value"], body["version"]) == (7, 7, 1)
    assert body["position"] == {"cluster": 1, "slot": 1}
    assert (body["consistency"], body["cluster"]) == ("linearizable", 1)
    assert answer.headers["session-position"] == "1=1"
    # Each read is recorded as (accounts, level, staleness bound in ms, minimum versions).
    assert bank.reads == [((1,), Level.LINEARIZABLE, 0, ())]


async def test_read_your_writes_requires_the_version_in_the_session_position(
    site: Site, bank: FakeBank
) -> None:
    transfer_answer = await site.post("/api/transactions/", {"sender": 1, "receiver": 2, "amount": 3})
    headers = {"Session-Position": transfer_answer.headers["session-position"]}
    await site.get("/api/accounts/2/?consistency=ryw", headers=headers)
    await site.get("/api/accounts/3/?consistency=ryw", headers=headers)
    assert bank.reads == [((2,), Level.RYW, 0, (1,)), ((3,), Level.RYW, 0, (0,))]


async def test_balances_see_the_versions_in_the_session_position(
    site: Site, bank: FakeBank, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def lagging_follower(_: object, accounts: list[int], level: Level) -> dict[int, int]:
        return dict.fromkeys(accounts, 10)

    monkeypatch.setattr(type(bank.balances), "__call__", lagging_follower)
    paid = await site.post("/api/transactions/", {"sender": 1, "receiver": 2, "amount": 3})
    url = "/api/accounts/balances/?ids=3,2,2&consistency=ryw"
    headers = {"Session-Position": paid.headers["session-position"]}
    assert (await site.get(url, headers=headers)).json["balances"] == [10, 13, 13]
    assert bank.reads == [((2,), Level.RYW, 0, (1,))]
    repeated = url.replace("3,2", "3&ids=2")  # as generated clients send a list
    assert (await site.get(repeated, headers=headers)).json["balances"] == [10, 13, 13]
    bank.read_refusal = "version_unknown"  # after a reset
    assert (await site.get(url, headers=headers)).status == 409
    assert (await site.get(url, headers={"Session-Position": "2"})).status == 400


async def test_bounded_read_uses_the_given_or_default_max_age(site: Site, bank: FakeBank) -> None:
    await site.get("/api/accounts/1/?consistency=bounded&max_age_ms=40")
    await site.get("/api/accounts/1/?consistency=bounded")
    assert [bound_ms for _, _, bound_ms, _ in bank.reads] == [40, 1_000]


@pytest.mark.parametrize("level", list(Level))
async def test_every_consistency_level_is_passed_to_the_bank(
    site: Site, bank: FakeBank, level: Level
) -> None:
    answer = await site.get(f"/api/accounts/1/?consistency={level.name.lower()}")
    assert (answer.status, answer.json["consistency"]) == (200, level.name.lower())
    assert [read_level for _, read_level, _, _ in bank.reads] == [level]


async def test_read_refused_as_in_doubt_gives_503_with_the_reason(site: Site, bank: FakeBank) -> None:
    bank.read_refusal = "in_doubt"
    answer = await site.get("/api/accounts/1/")
    assert (answer.status, answer.json["reason"]) == (503, "in_doubt")


async def test_version_unknown_to_the_bank_gives_409(site: Site, bank: FakeBank) -> None:
    """This happens if the bank was reset or has an older state, so a retry would never help."""
    bank.read_refusal = "version_unknown"
    headers = {"Session-Position": "1=9"}
    answer = await site.get("/api/accounts/1/?consistency=ryw", headers=headers)
    assert (answer.status, answer.json["field"]) == (409, "Session-Position")


@pytest.mark.parametrize(
    ("query", "field"),
    [
        ("consistency=strong", "consistency"),
        ("consistency=", "consistency"),
        ("max_age_ms=5", "max_age_ms"),
        ("consistency=bounded&max_age_ms=0", "max_age_ms"),
        ("consistency=bounded&max_age_ms=1.5", "max_age_ms"),
        ("consistency=bounded&max_age_ms=60001", "max_age_ms"),
        ("level=eventual", "level"),
    ],
)
async def test_invalid_read_query_gives_400_and_names_the_field(
    site: Site, bank: FakeBank, query: str, field: str
) -> None:
    answer = await site.get(f"/api/accounts/1/?{query}")
    assert (answer.status, answer.json["field"]) == (400, field)
    assert not bank.reads


@pytest.mark.parametrize(
    "header", ["x", "1=", "1=2,,3=4", "1=2;3=4", "1=-2", "1=" + "9" * 30, "1=1," * 2_000]
)
async def test_invalid_session_position_gives_400(site: Site, header: str) -> None:
    answer = await site.get("/api/accounts/1/?consistency=ryw", headers={"Session-Position": header})
    assert (answer.status, answer.json["field"]) == (400, "Session-Position")


@pytest.mark.parametrize("account", ["0", "61", "999999999999999999999999", "x", "-1", "1.0"])
@pytest.mark.parametrize("url_suffix", ["", "replicas/"])
async def test_unknown_account_gives_404(site: Site, bank: FakeBank, account: str, url_suffix: str) -> None:
    answer = await site.get(f"/api/accounts/{account}/{url_suffix}")
    assert (answer.status, answer.json["code"]) == (404, "not_found")
    assert not bank.reads


async def test_listing_is_paginated_across_clusters(site: Site, nodes: Workers) -> None:
    listed_accounts: list[tuple[int, int]] = []
    url = "/api/accounts/?from=25&to=44&limit=7"
    page_count = 0
    while url:
        body = (await site.get(url)).json
        listed_accounts += [(row["id"], row["cluster"]) for row in body["results"]]
        url = body["next"]
        page_count += 1
    assert listed_accounts == [(account, 1 if account <= 30 else 2) for account in range(25, 45)]
    assert page_count == 3


async def test_last_page_has_no_next_link(site: Site, nodes: Workers) -> None:
    body = (await site.get("/api/accounts/?from=51&limit=10")).json
    assert (len(body["results"]), body["next"]) == (10, None)
    assert (await site.get("/api/accounts/?from=70")).json == {"results": [], "next": None}
    assert (await site.get("/api/accounts/?from=9&to=3")).json == {"results": [], "next": None}


async def test_summary_combines_all_clusters(site: Site, nodes: Workers) -> None:
    body = (await site.get("/api/accounts/summary/?from=21&to=40")).json
    assert body == {"count": 20, "min": 21, "max": 40, "total": 200}
    assert nodes[1].received("summary") == [{"from": 21, "to": 30}]
    assert nodes[4].received("summary") == [{"from": 31, "to": 40}]
    empty_summary = (await site.get("/api/accounts/summary/?from=9&to=3")).json
    assert empty_summary == {"count": 0, "min": None, "max": None, "total": 0}


@pytest.mark.parametrize("path", ["/api/accounts/", "/api/accounts/summary/"])
async def test_an_unreachable_owner_is_named(site: Site, nodes: Workers, path: str) -> None:
    from bankweb.orchestration.node_connections import connections

    for node in (4, 5, 6):
        await nodes.pop(node).close()
    await until(lambda: connections().connected() == [1, 2, 3])
    nodes[1].answers |= make_handlers(list(range(1, 31)))
    response = await site.get(path)
    assert response.status == 503
    assert response.json["detail"] == "no node of cluster 2 is connected to the site"
    # The other cluster is asked for its own accounts, and then whether it has gained the missing ones.
    assert len(nodes[1].received("accounts") + nodes[1].received("summary")) == 2
    gc.collect()  # a call that was created but never awaited now raises a warning, which fails the test


def make_handlers(owned_ids: list[int]) -> dict[str, Any]:
    def accounts(after: int, limit: int) -> dict[str, Any]:
        rows = [[account, 10, 0, int(account in (5, 40))] for account in owned_ids if account > after]
        return {
            "applied": 7,
            "accounts": rows[:limit],
            "next": rows[limit - 1][0] if rows[limit:] else None,
        }

    def summary(**bounds: int) -> dict[str, Any]:
        count = sum(bounds["from"] <= account <= bounds["to"] for account in owned_ids)
        return {"count": count, "min": 10, "max": 10, "total": 10 * count}

    return {"accounts": accounts, "summary": summary}


async def test_moved_accounts_are_listed_and_counted_in_their_new_cluster(site: Site, nodes: Workers) -> None:
    """Account 5 has moved to cluster 2, and account 40 to cluster 1."""
    from bankweb.orchestration.node_connections import connections

    cluster_1_accounts, cluster_2_accounts = {*range(1, 31), 40} - {5}, {*range(31, 61), 5} - {40}
    for node, worker in nodes.items():
        worker.answers |= make_handlers(sorted(cluster_1_accounts if node < 4 else cluster_2_accounts))
        await worker.send(Telemetry(9, {**worker.status, "epoch": 2}, [], 0))
    await until(lambda: all(view.status.get("epoch") for view in connections().nodes.values()))
    listed_accounts: list[tuple[int, int]] = []
    url = "/api/accounts/?limit=7"
    while url:
        body = (await site.get(url)).json
        listed_accounts += [(row["id"], row["cluster"]) for row in body["results"]]
        url = body["next"]
    assert listed_accounts == [
        (account, 1 if account in cluster_1_accounts else 2) for account in range(1, 61)
    ]
    assert (await site.get("/api/accounts/summary/?to=10")).json["count"] == 10


async def test_cluster_that_began_without_accounts_is_asked_before_the_site_hears_of_a_move(
    site: Site, nodes: Workers, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.ledger import accounts

    first, second = accounts.topology().clusters
    grown = [replace(first, last_account=60), replace(second, first_account=61, last_account=60)]
    monkeypatch.setattr(accounts, "topology", lambda: SimpleNamespace(accounts=60, clusters=grown))
    for node, worker in nodes.items():
        worker.answers |= make_handlers([n for n in range(1, 61) if (n % 3 > 0) == (node < 4)])
    rows = (await site.get("/api/accounts/?limit=100")).json["results"]
    assert [(row["id"], row["cluster"]) for row in rows] == [(n, 1 if n % 3 else 2) for n in range(1, 61)]
    summary = (await site.get("/api/accounts/summary/")).json
    assert (summary["count"], summary["total"]) == (60, 600)


@pytest.mark.parametrize("path", ["/api/accounts/", "/api/accounts/summary/"])
@pytest.mark.parametrize("owned", [[*range(1, 30)], [*range(1, 32)]], ids=["no owner", "two owners"])
async def test_account_between_two_clusters_is_neither_lost_nor_doubled(
    site: Site, nodes: Workers, monkeypatch: pytest.MonkeyPatch, path: str, owned: list[int]
) -> None:
    monkeypatch.setattr("bankweb.ledger.accounts.WHOLE_PAUSE_S", 0)
    monkeypatch.setattr("bankweb.ledger.accounts.has_any_account_moved", lambda: True)
    for node, worker in nodes.items():
        worker.answers |= make_handlers(owned if node < 4 else [*range(31, 61)])
    assert (await site.get(path)).status == 503


async def test_replicas_distinguish_failed_from_unreachable_nodes(site: Site, nodes: Workers) -> None:
    await site.post("/api/nodes/2/fail/")
    await nodes[3].close()
    body = (await site.get("/api/accounts/10/replicas/")).json
    assert (body["account"], body["cluster"]) == (10, 1)
    rows = [
        (row["node"], row["state"], row["reachable"], row["balance"], row["version"])
        for row in body["replicas"]
    ]
    assert rows == [(1, "up", True, 10, 3), (2, "failed", True, 10, 3), (3, "down", False, None, None)]


async def test_listing_comes_from_the_leader_with_the_highest_ballot(site: Site, nodes: Workers) -> None:
    from bankweb.orchestration.node_connections import connections

    leader_status = {**nodes[2].status, "role": "leader", "ballot": [2, 2]}
    await nodes[2].send(Telemetry(2, leader_status, [], 0))
    await until(lambda: connections().nodes[2].status["role"] == "leader")
    await site.get("/api/accounts/?to=3")
    assert nodes[2].received("accounts")
    assert not nodes[1].received("accounts")


@pytest.mark.parametrize("path", ["/api/accounts/?to=2", "/api/accounts/summary/?to=2"])
async def test_nodes_without_data_give_no_balances(site: Site, nodes: Workers, path: str) -> None:
    from bankweb.orchestration.node_connections import connections

    nodes[4].answers["summary"] = lambda **_: {"count": 0}
    assert (await site.get(path)).status == 200
    for node, role in ((1, "learner"), (2, "learner"), (3, "")):
        connections().nodes[node].status["role"] = role
    assert (await site.get(path)).status == 503
