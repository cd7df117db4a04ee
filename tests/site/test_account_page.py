"""The account page shows the balance on each node, explains differences, and lists the account's changes."""

from __future__ import annotations

import re
import time
from pathlib import Path
from typing import Any

import pytest
from asgiref.sync import sync_to_async

from consensus.protocol.messages.control import Telemetry
from consensus.protocol.types import KEPT_PREFIX
from tests.site.fakes import FakeBank, FakeWorker, Site, record_of, restore_to, until

Workers = dict[int, FakeWorker]
HTMX_HEADERS = {"hx-request": "true"}


@pytest.fixture
async def nodes(site: Site, workers: Workers, bank: FakeBank) -> Workers:
    """Workers that report the fake bank's current balances and versions."""
    from bankweb.orchestration.node_connections import connections

    def make_accounts_handler(node: int) -> Any:
        def accounts(ids: list[int]) -> dict[str, Any]:
            owned_ids = [account for account in ids if bank.cluster_of(account) == (1 if node < 4 else 2)]
            # A row holds the account, its balance, its version and its epoch.
            rows = [
                [account, bank.balances[account], bank.versions[account], int(account in bank.moved)]
                for account in owned_ids
            ]
            return {"applied": 7, "accounts": rows, "next": None}

        return accounts

    for node, worker in workers.items():
        worker.answers["accounts"] = make_accounts_handler(node)
        worker.answers["batches"] = {"leaving": [], "arriving": [], "epoch": 0}
    await until(lambda: all(view.reports for view in connections().nodes.values()))
    return workers


def replica_texts(page: str) -> dict[int, str]:
    """What the page says of each node, without HTML tags."""
    texts: dict[int, str] = {}
    for node, html in re.findall(r'data-(?:replica|why-of)="(\d+)">(.*?)</(?:li|p)>', page, re.DOTALL):
        texts[int(node)] = " ".join(f"{texts.get(int(node), '')} {re.sub(r'<[^>]*>', ' ', html)}".split())
    return texts


async def send_transfer(site: Site, sender: int, receiver: int, amount: int) -> str:
    answer = await site.post("/api/transactions/", {"sender": sender, "receiver": receiver, "amount": amount})
    return str(answer.json["id"])


@pytest.mark.long
async def test_page_shows_balance_per_node_and_the_transactions(site: Site, nodes: Workers) -> None:
    first_tx = await send_transfer(site, 1, 2, 3)
    second_tx = await send_transfer(site, 5, 1, 4)
    overdraft_tx = await send_transfer(site, 1, 2, 999)
    page = (await site.get("/accounts/1/")).text
    # All three nodes show balance 11.
    assert [text.split()[1] for text in replica_texts(page).values()] == ["11"] * 3
    for tx in (first_tx, second_tx, overdraft_tx):
        assert f"/transactions/{tx}/" in page
    assert "the sender has too little money" in page
    assert 'href="/accounts/5/"' in page and 'href="/accounts/2/"' in page
    assert "between 7 and 11" in page, "10 at first, then 7, then 11"
    assert "Every change since the bank began" in page
    assert 'href="/accounts/1/"' in (await site.get("/transactions/")).text
    assert 'href="/accounts/1/"' in (await site.get(f"/transactions/{first_tx}/")).text


async def test_page_explains_why_a_node_differs_and_what_it_missed(site: Site, nodes: Workers) -> None:
    await send_transfer(site, 1, 2, 3)
    missed_tx = await send_transfer(site, 1, 2, 2)
    await site.post("/api/nodes/2/fail/")
    nodes[2].answers["accounts"] = {"applied": 4, "accounts": [[1, 7, 1, 0]], "next": None}
    await nodes[3].close()
    page = (await site.get("/accounts/1/")).text
    text_by_node = replica_texts(page)
    assert (
        "cut it off from the others; it has missed one change" in text_by_node[2]
        and "-2 at" in text_by_node[2]
    )
    assert f'href="/transactions/{missed_tx}/"' in page.split('data-why-of="2"')[1].split("</p>")[0]
    assert "It does not answer" in text_by_node[3]
    assert "Cluster 1 has no majority: 1 of its 3 nodes is up, 2 are needed" in page
    api_body = (await site.get("/api/accounts/1/replicas/")).json
    assert [row["balance"] for row in api_body["replicas"]] == [5, 7, None]
    assert "missed one change" in api_body["replicas"][1]["why"] and "no majority" in api_body["trouble"]


async def test_changes_that_the_site_did_not_store_are_counted(
    site: Site, nodes: Workers, bank: FakeBank
) -> None:
    await send_transfer(site, 1, 2, 3)
    bank.balances[1], bank.versions[1] = 4, 6
    page = (await site.get("/accounts/1/")).text
    assert "5 of its 6 changes are not known individually" in page
    assert "balance-gap" in page
    assert "/?account=1#recorded-title" in page


async def test_history_is_in_the_order_of_versions_and_names_its_gaps(
    site: Site, nodes: Workers, bank: FakeBank
) -> None:
    from bankweb.ledger import records
    from bankweb.ledger.gateway import incarnation

    def ended(number: int, version: int, outcome: str = "committed", delta: int = -1) -> records.Record:
        accounts = {"1": {"version": version, "balance": 50 - version}}
        return record_of(str(number), outcome, (1, delta, 2, -delta), accounts, incarnation=incarnation())

    arrivals = [
        ended(1, 9),
        ended(2, 4, "aborted"),
        ended(3, 5, delta=0),
        ended(4, 3),
        ended(5, 5),
        ended(6, 4),
    ]
    await sync_to_async(records.store_transactions)(arrivals)
    bank.versions[1] = 12
    ids, gaps, path = [], [], "/api/transactions/?account=1&limit=2"
    while path:
        body = (await site.get(path)).json
        ids += [row["id"] for row in body["results"]]
        gaps += [(gap["first_version"], gap["last_version"]) for gap in body["gaps"] if gap["why"]]
        path = body["next"]
    assert ids == ["1", "3", "5", "2", "6", "4"]
    assert gaps == [(10, 12), (6, 8), (1, 2)]
    page = (await site.get("/accounts/1/")).text
    assert re.findall(r'<td class="num">(4\d)</td>', page) == ["41", "45", "45", "46", "47"]
    assert re.findall(r"versions (\d+) to (\d+)", page) == [("10", "12"), ("6", "8"), ("1", "2")]


async def test_transfers_from_a_scenario_are_listed_from_the_recording(
    site: Site, nodes: Workers, settings: Any, tmp_path: Path
) -> None:
    from bankweb.observatory.live import live_feed

    settings.BANK_DATA = tmp_path
    await live_feed().record()
    # A transaction whose id has this prefix is traced in full.
    tx = f"{KEPT_PREFIX.hex()}{'0' * 24}-7"
    event = {"ts": time.time_ns() // 1_000, "n": 1, "cl": 1, "tx": tx}
    await nodes[1].report(
        {**event, "k": "tx.submit", "from": 12, "to": 1, "amt": 3},
        {**event, "k": "tx.reply", "outcome": "committed", "ms": 2.0},
    )
    await until(lambda: any(row["id"] == tx for row in live_feed().state["tx"]))
    await live_feed().close()
    recorded_part = (await site.get("/accounts/1/?part=recorded")).text
    assert "+3" in recorded_part and 'href="/accounts/12/"' in recorded_part
    assert f"?tx={tx}#steps" in recorded_part
    assert "no other transactions of this account" in (await site.get("/accounts/9/?part=recorded")).text


async def test_truncated_history_does_not_claim_to_be_complete(
    site: Site, nodes: Workers, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.ledger import account_history

    monkeypatch.setattr(account_history, "ROWS_MAX", 2)
    for _ in range(3):
        await send_transfer(site, 1, 2, 1)
    page = (await site.get("/accounts/1/")).text
    assert "The chart has 2 of its 3 changes" in page and "Every change" not in page


async def test_balance_after_an_unknown_outcome_is_shown_as_not_known(site: Site, nodes: Workers) -> None:
    from bankweb.ledger import records

    for tx, outcome, balance_text in (("5", "refused", "unchanged"), ("6", "unknown", "not known")):
        await sync_to_async(records.store_transactions)([record_of(tx, outcome, (1, -1, 2, 1))])
        row = (await site.get("/accounts/1/")).text.split("<tbody>")[1].split("</tr>")[0]
        assert f'<span class="muted">{balance_text}</span>' in row


async def test_small_change_of_a_large_balance_is_visible(site: Site, nodes: Workers, bank: FakeBank) -> None:
    bank.balances[1] = 1_000_000
    await send_transfer(site, 1, 2, 3)
    page = (await site.get("/accounts/1/")).text
    assert 'y2="50.0"' in page and '<span aria-hidden="true">999994</span>' in page


async def test_chart_omits_balances_from_before_a_reset(site: Site, nodes: Workers, bank: FakeBank) -> None:
    from bankweb.ledger.account_history import history_of
    from bankweb.orchestration.node_connections import connections

    tx_before_reset = await send_transfer(site, 1, 2, 9)
    # A new incarnation number tells the site that the bank was reset.
    for worker in nodes.values():
        await worker.send(Telemetry(99, {**worker.status, "incarnation": 2}, [], 0))
    await until(lambda: all(view.status["incarnation"] == 2 for view in connections().nodes.values()))
    bank.balances[1], bank.versions[1] = 10, 0
    page = (await site.get("/accounts/1/")).text
    assert "It has its initial balance" in page and "Balance of account 1 from" not in page
    assert tx_before_reset in page, "the list still shows the transaction from before the reset"
    tx_after_reset = await send_transfer(site, 1, 2, 1)
    rows = (await history_of(1)).rows
    assert [(row["id"], row["reset_follows"]) for row in rows] == [
        (tx_after_reset, False),
        (tx_before_reset, True),
    ]


async def test_statement_follows_an_account_through_a_restore(site: Site, nodes: Workers, bank: FakeBank):
    from bankweb.ledger.account_history import history_of

    bank.incarnation = 1
    kept, lost = await send_transfer(site, 1, 2, 3), await send_transfer(site, 1, 2, 1)
    restore_to(bank, nodes, (1, 1, 0))
    bank.balances[1], bank.versions[1] = 7, 1
    page = (await site.get("/accounts/1/")).text
    assert "restored from a backup" in page and "every account had" not in page
    assert "not stored:" not in page and "between 7 and 10" in page
    bank.versions[1] = 2  # by somebody else
    new = await send_transfer(site, 1, 2, 2)
    history = await history_of(1, version=3)
    assert [(row["id"], row["undone"]) for row in history.rows] == [(new, False), (lost, True), (kept, False)]
    assert [change.version for change in history.changes] == [1, 3]
    gaps = (await site.get("/api/transactions/?account=1")).json["gaps"]
    assert [(gap["first_version"], gap["last_version"]) for gap in gaps] == [(2, 2)]
    restore_to(bank, nodes)  # nothing is inherited
    bank.balances[1], bank.versions[1] = 10, 0
    assert "every account had 10 again" in (await site.get("/accounts/1/")).text


async def test_moved_account_is_shown_in_its_new_cluster(site: Site, nodes: Workers, bank: FakeBank) -> None:
    bank.moved[1] = 2
    api_body = (await site.get("/api/accounts/1/replicas/")).json
    assert (api_body["home"], api_body["cluster"], api_body["balance"]) == (1, 2, 10)
    page = (await site.get("/accounts/1/")).text
    assert set(replica_texts(page)) == {4, 5, 6}
    assert "It began in cluster 1, has moved 1 time and is in cluster 2 now" in page


async def test_page_explains_why_the_account_moved_or_stayed(
    site: Site, nodes: Workers, bank: FakeBank, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.ledger import account_pages

    looked_up_accounts: list[int] = []

    async def moves_of(account: int) -> list[dict[str, Any]]:
        looked_up_accounts.append(account)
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
    home_part = await site.get("/accounts/1/?part=home", headers=HTMX_HEADERS)
    assert "Account 1 has not moved. It lives in cluster 1" in home_part.text and "<" not in home_part.text
    bank.moved[1] = 2
    page = (await site.get("/accounts/1/")).text
    assert "1 traded with accounts of cluster 2." in page and 'href="/redistributions/x/"' in page
    await site.get("/accounts/1/?part=history", headers=HTMX_HEADERS)
    assert looked_up_accounts == [1], (
        "redistribution plans are large, so a refresh of the history must not read them"
    )


async def test_migrating_account_shows_its_destination(site: Site, nodes: Workers) -> None:
    leaving_batch = {"accounts": [1, 9], "phase": "taken", "to": 2}
    nodes[1].answers["batches"] = {"leaving": [leaving_batch], "arriving": [], "epoch": 0}
    assert "on its way to cluster 2" in (await site.get("/accounts/1/")).text
    assert "on its way" not in (await site.get("/accounts/2/")).text


async def test_replica_table_is_resent_only_after_a_change(site: Site, nodes: Workers) -> None:
    page = (await site.get("/accounts/1/")).text
    [poll_url] = re.findall(r'hx-get="(/accounts/1/\?seen=[^"]*)"', page)
    assert (await site.get(poll_url, headers=HTMX_HEADERS)).status == 204
    await send_transfer(site, 1, 2, 3)
    update = await site.get(poll_url, headers=HTMX_HEADERS)
    assert (update.status, update.headers["hx-trigger"]) == (200, "account-changed")
    assert "<html" not in update.text and "7" in replica_texts(update.text)[1]
    history_part = await site.get("/accounts/1/?part=history", headers=HTMX_HEADERS)
    assert "<html" not in history_part.text and "Its transactions" in history_part.text


async def test_unknown_account_gives_404_and_invalid_search_redirects(site: Site, nodes: Workers) -> None:
    answer = await site.get("/accounts/61/")
    assert (answer.status, "this bank has accounts 1 to 60" in answer.text) == (404, True)
    assert (await site.get("/accounts/")).headers["location"] == "/accounts/1/"
    await site.post("/api/transactions/", {"sender": 5, "receiver": 6, "amount": 1})
    assert (await site.get("/accounts/")).headers["location"] == "/accounts/5/"
    assert (await site.get("/accounts/?account=7")).headers["location"] == "/accounts/7/"
    for invalid_query in (
        "",
        "?account=",
        "?account=x",
        "?account=%00",
        "?account=²",
        "?account=" + 30 * "9",
    ):
        assert (await site.get(f"/accounts/{invalid_query}")).headers["location"] == "/accounts/5/"


async def test_page_renders_when_no_node_is_connected(site: Site) -> None:
    page = await site.get("/accounts/1/")
    assert page.status == 200 and "No node reports its balance now" in page.text
