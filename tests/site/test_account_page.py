"""The page of an account: the balance on each node, why nodes differ, and its changes."""

from __future__ import annotations

import json
import re
import time
from pathlib import Path
from typing import Any

import pytest
from asgiref.sync import sync_to_async

from consensus.protocol.messages.control import Telemetry
from consensus.protocol.types import KEPT_PREFIX
from tests.site.fakes import FakeBank, FakeWorker, Site, until

Workers = dict[int, FakeWorker]
FRAGMENT = {"hx-request": "true"}


@pytest.fixture
async def holding(site: Site, workers: Workers, bank: FakeBank) -> Workers:
    """Workers that hold what the bank has, unless ``stale`` names what one has applied."""
    from bankweb.orchestration.node_connections import connections

    def serve(node: int) -> Any:
        def accounts(ids: list[int]) -> dict[str, Any]:
            held = [n for n in ids if bank.cluster_of(n) == (1 if node < 4 else 2)]
            rows = [[n, bank.balances[n], bank.versions[n], int(n in bank.moved)] for n in held]
            return {"applied": 7, "accounts": rows, "next": None}

        return accounts

    for node, worker in workers.items():
        worker.answers["accounts"] = serve(node)
        worker.answers["batches"] = {"leaving": [], "arriving": [], "epoch": 0}
    await until(lambda: all(view.reports for view in connections().nodes.values()))
    return workers


def replicas(page: str) -> dict[int, str]:
    """What is said of each node, without tags."""
    rows = re.findall(r'<tr data-replica="(\d+)">(.*?)</tr>', page, re.DOTALL)
    return {int(node): " ".join(re.sub(r"<[^>]*>", " ", row).split()) for node, row in rows}


async def send(site: Site, sender: int, receiver: int, amount: int) -> str:
    answer = await site.post("/api/transactions/", {"sender": sender, "receiver": receiver, "amount": amount})
    return str(answer.json["id"])


@pytest.mark.long
async def test_it_shows_each_nodes_balance_and_what_changed_it(site: Site, holding: Workers) -> None:
    first = await send(site, 1, 2, 3)
    second = await send(site, 5, 1, 4)
    refused = await send(site, 1, 2, 999)
    page = (await site.get("/accounts/1/")).text
    assert [text.split()[2:4] for text in replicas(page).values()] == [["11", "2"]] * 3
    for tx in (first, second, refused):
        assert f"/transactions/{tx}/" in page
    assert "the sender has too little money" in page
    assert 'href="/accounts/5/"' in page and 'href="/accounts/2/"' in page
    assert "between 7 and 11" in page, "10 at first, then 7, then 11"
    assert "Every change since the bank began" in page
    assert 'href="/accounts/1/"' in (await site.get("/transactions/")).text
    assert 'href="/accounts/1/"' in (await site.get(f"/transactions/{first}/")).text


async def test_a_node_that_differs_says_why_and_what_it_lacks(site: Site, holding: Workers) -> None:
    await send(site, 1, 2, 3)
    missed = await send(site, 1, 2, 2)
    await site.post("/api/nodes/2/fail/")
    holding[2].answers["accounts"] = {"applied": 4, "accounts": [[1, 7, 1, 0]], "next": None}
    await holding[3].close()
    page = (await site.get("/accounts/1/")).text
    told = replicas(page)
    assert "cut it off from the others; it has missed one change" in told[2] and "-2 at" in told[2]
    assert f'href="/transactions/{missed}/"' in page.split('data-replica="2"')[1].split("</tr>")[0]
    assert "It does not answer" in told[3]
    assert "Cluster 1 has no majority: 1 of its 3 nodes is up, 2 are needed" in page
    rest = (await site.get("/api/accounts/1/replicas/")).json
    assert [row["balance"] for row in rest["replicas"]] == [5, 7, None]
    assert "missed one change" in rest["replicas"][1]["why"] and "no majority" in rest["trouble"]


async def test_changes_that_the_site_did_not_keep_are_counted(
    site: Site, holding: Workers, bank: FakeBank
) -> None:
    await send(site, 1, 2, 3)
    bank.balances[1], bank.versions[1] = 4, 6
    page = (await site.get("/accounts/1/")).text
    assert "5 of its 6 changes are not known individually" in page
    assert "balance-gap" in page
    assert "/?account=1#recorded-title" in page


async def test_those_who_paid_in_a_scenario_are_listed_from_the_recording(
    site: Site, holding: Workers, settings: Any, tmp_path: Path
) -> None:
    from bankweb.observatory.live import live_feed

    settings.BANK_DATA = tmp_path
    await live_feed().record()
    tx = f"{KEPT_PREFIX.hex()}{'0' * 24}-7"
    event = {"ts": time.time_ns() // 1_000, "n": 1, "cl": 1, "tx": tx}
    await holding[1].report(
        {**event, "k": "tx.submit", "from": 12, "to": 1, "amt": 3},
        {**event, "k": "tx.reply", "outcome": "committed", "ms": 2.0},
    )
    await until(lambda: any(row["id"] == tx for row in live_feed().state["tx"]))
    await live_feed().close()
    part = (await site.get("/accounts/1/?part=recorded")).text
    assert "+3" in part and 'href="/accounts/12/"' in part
    assert f"?tx={tx}#steps" in part
    assert "no other transactions of this account" in (await site.get("/accounts/9/?part=recorded")).text


async def test_a_long_history_does_not_claim_to_be_whole(
    site: Site, holding: Workers, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.ledger import account_history

    monkeypatch.setattr(account_history, "ROWS_MAX", 2)
    for _ in range(3):
        await send(site, 1, 2, 1)
    page = (await site.get("/accounts/1/")).text
    assert "The chart has 2 of its 3 changes" in page and "Every change" not in page


async def test_a_balance_after_an_unknown_outcome_is_not_known(site: Site, holding: Workers) -> None:
    from bankweb.ledger import records

    for tx, outcome, after in (("5", "refused", "unchanged"), ("6", "unknown", "not known")):
        told = {"id": tx, "outcome": outcome, "reason": None, "clusters": [], "positions": [], "accounts": {}}
        ended = records.Ended(tx, outcome, json.dumps(told).encode(), (1, -1, 2, 1), "rest", "local")
        await sync_to_async(records.store_transactions)([ended])
        row = (await site.get("/accounts/1/")).text.split("<tbody>")[2].split("</tr>")[0]
        assert f'<span class="muted">{after}</span>' in row


async def test_a_balance_of_an_earlier_life_is_not_in_the_picture(
    site: Site, holding: Workers, bank: FakeBank
) -> None:
    from bankweb.ledger.account_history import history_of
    from bankweb.orchestration.node_connections import connections

    before = await send(site, 1, 2, 9)
    for worker in holding.values():
        await worker.send(Telemetry(99, {**worker.status, "incarnation": 2}, [], 0))
    await until(lambda: all(view.status["incarnation"] == 2 for view in connections().nodes.values()))
    bank.balances[1], bank.versions[1] = 10, 0
    page = (await site.get("/accounts/1/")).text
    assert "It has its initial balance" in page and "<svg viewBox" not in page
    assert before in page, "the list still has it"
    after = await send(site, 1, 2, 1)
    rows = (await history_of(1)).rows
    assert [(row["id"], row["reset_follows"]) for row in rows] == [(after, False), (before, True)]


async def test_a_moved_account_is_found_where_it_is(site: Site, holding: Workers, bank: FakeBank) -> None:
    bank.moved[1] = 2
    told = (await site.get("/api/accounts/1/replicas/")).json
    assert (told["home"], told["cluster"], told["balance"]) == (1, 2, 10)
    page = (await site.get("/accounts/1/")).text
    assert set(replicas(page)) == {4, 5, 6}
    assert "It began in cluster 1, has moved 1 time and is in cluster 2 now" in page


async def test_it_says_why_the_account_moved_or_stayed(
    site: Site, holding: Workers, bank: FakeBank, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.ledger import account_pages

    looked: list[int] = []

    async def moves_of(account: int) -> list[dict[str, Any]]:
        looked.append(account)
        text = f"{account} traded with accounts of cluster 2."
        return [
            {
                "source": 1,
                "target": 2,
                "at": None,
                "text": text,
                "phase": "done",
                "url": "/redistributions/x/",
            }
        ]

    monkeypatch.setattr(account_pages, "moves_of", moves_of)
    assert "traded with" not in (await site.get("/accounts/1/")).text
    home = await site.get("/accounts/1/?part=home", headers=FRAGMENT)
    assert "Account 1 has not moved. It lives in cluster 1" in home.text and "<" not in home.text
    bank.moved[1] = 2
    page = (await site.get("/accounts/1/")).text
    assert "1 traded with accounts of cluster 2." in page and 'href="/redistributions/x/"' in page
    await site.get("/accounts/1/?part=history", headers=FRAGMENT)
    assert looked == [1], "plans are large: they are not read again with each change"


async def test_an_account_on_its_way_says_where_to(site: Site, holding: Workers) -> None:
    leaving = {"accounts": [1, 9], "phase": "taken", "to": 2}
    holding[1].answers["batches"] = {"leaving": [leaving], "arriving": [], "epoch": 0}
    assert "on its way to cluster 2" in (await site.get("/accounts/1/")).text
    assert "on its way" not in (await site.get("/accounts/2/")).text


async def test_the_part_on_nodes_comes_again_only_with_news(site: Site, holding: Workers) -> None:
    page = (await site.get("/accounts/1/")).text
    [address] = re.findall(r'hx-get="(/accounts/1/\?seen=[^"]*)"', page)
    assert (await site.get(address, headers=FRAGMENT)).status == 204
    await send(site, 1, 2, 3)
    news = await site.get(address, headers=FRAGMENT)
    assert (news.status, news.headers["hx-trigger"]) == (200, "account-changed")
    assert "<html" not in news.text and "7" in replicas(news.text)[1]
    past = await site.get("/accounts/1/?part=history", headers=FRAGMENT)
    assert "<html" not in past.text and "Its transactions" in past.text


async def test_there_is_no_such_account(site: Site, holding: Workers) -> None:
    answer = await site.get("/accounts/61/")
    assert (answer.status, "this bank has accounts 1 to 60" in answer.text) == (404, True)
    assert (await site.get("/accounts/?account=7")).headers["location"] == "/accounts/7/"
    for odd in ("", "?account=", "?account=x", "?account=%00", "?account=²", "?account=" + 30 * "9"):
        assert (await site.get(f"/accounts/{odd}")).headers["location"] == "/transactions/"


async def test_without_any_node_the_page_still_stands(site: Site) -> None:
    page = await site.get("/accounts/1/")
    assert page.status == 200 and "No node reports its balance now" in page.text
