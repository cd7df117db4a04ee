"""The account page shows the balance on each node, explains differences, and lists the account's changes."""

import re
from datetime import UTC, datetime
from typing import Any

import pytest
from asgiref.sync import sync_to_async
from msgspec.structs import replace

from consensus.client import Gap, HistoryError, Line, Statement
from consensus.client.statements.statement import time_of
from consensus.protocol.types import KEPT_PREFIX
from tests.site.fakes import FakeBank, FakeWorker, Site, record_of, restore_to, until

type Workers = dict[int, FakeWorker]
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


def table_rows(page: str) -> list[str]:
    rows = re.findall(r"<tr.*?</tr>", page.split("<tbody>")[1], re.DOTALL)
    return [" ".join(re.sub(r"<time.*?</time>|<code.*?</code>|<[^>]*>", " ", row).split()) for row in rows]


async def send_transfer(site: Site, sender: int, receiver: int, amount: int) -> str:
    answer = await site.post("/api/transactions/", {"sender": sender, "receiver": receiver, "amount": amount})
    return str(answer.json["id"])


@pytest.mark.long
async def test_page_shows_balance_per_node_and_the_transactions(
    site: Site, nodes: Workers, bank: FakeBank
) -> None:
    bank.session = KEPT_PREFIX + bytes(12)
    first_tx = await send_transfer(site, 1, 2, 3)
    second_tx = await send_transfer(site, 5, 1, 4)
    overdraft_tx = await send_transfer(site, 1, 2, 999)
    page = (await site.get("/accounts/1/")).text
    # All three nodes show balance 11.
    assert [text.split()[1] for text in replica_texts(page).values()] == ["11"] * 3
    assert re.findall(r'href="/transactions/([^/"]+)/"', page) == [second_tx, first_tx]
    assert 'href="/transactions/?account=1">Single transfers' in page, "those of files are not listed"
    assert overdraft_tx in (await site.get("/transactions/?account=1")).text
    assert 'href="/accounts/5/"' in page and 'href="/accounts/2/"' in page
    assert "between 7 and 11" in page, "10 at first, then 7, then 11"
    assert "Complete" in page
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
    assert "n3: It is down: " in text_by_node[3]
    assert "Cluster 1 has no majority: 1 of its 3 nodes is up, 2 are needed" in page
    assert "New transfers of this account are refused" in page
    api_body = (await site.get("/api/accounts/1/replicas/")).json
    assert [row["balance"] for row in api_body["replicas"]] == [5, 7, None]
    assert "missed one change" in api_body["replicas"][1]["why"] and "no majority" in api_body["trouble"]


async def test_a_poll_tells_of_a_reset_that_leaves_the_count_of_moves_as_it_was(
    site: Site, nodes: Workers, bank: FakeBank
) -> None:
    bank.incarnation = 1
    await send_transfer(site, 3, 2, 1)
    [poll] = re.findall(r'hx-get="([^"]*seen=[^"]*)"', (await site.get("/accounts/1/")).text)
    poll = poll.replace("&amp;", "&")
    assert (await site.get(poll, headers=HTMX_HEADERS)).status == 204
    restore_to(bank, nodes)
    assert "account-moved" in (await site.get(poll, headers=HTMX_HEADERS)).headers.get("hx-trigger", "")


async def test_every_page_says_that_a_reset_has_undone_a_transfer(
    site: Site, nodes: Workers, bank: FakeBank, monkeypatch: pytest.MonkeyPatch
) -> None:
    bank.incarnation = 1
    tx = await send_transfer(site, 1, 2, 3)
    monkeypatch.setattr("bankweb.ledger.lookup.clips.newest", lambda: [tx])
    restore_to(bank, nodes, (1, 0, 0))
    for path in (f"/?tx={tx}", "/recordings/", "/transactions/"):
        page = (await site.get(path)).text
        assert "undone</span>" in page and "committed</span>" not in page, path
    assert "undone by a reset or a restore" in page
    assert tx not in (await site.get("/transactions/?outcome=committed")).text


async def test_gaps_and_bulks_are_rows_that_add_up(site: Site, nodes: Workers, bank: FakeBank) -> None:
    now = datetime.now(UTC)
    lines = [Line("b-1", now, -2, partner, 9, 40) for partner in range(2, 32)] + [
        Line("a-1", now, 5, None, 4, 90)
    ]
    gaps = [Gap("unreachable", 10, 5, 8, False, "far away"), Gap("upgrade", 75, 1, 3, True, "too old")]
    bank.statements = [Statement(1, lines, gaps, 85, 40, False, None)]
    page = (await site.get("/accounts/1/")).text
    bulk, *others = table_rows(page)
    assert bulk.startswith("9 30 transfers -2 to 2 -2 to 3") and bulk.endswith("-60 40")
    assert others == [
        "5–8 Gap. Far away +10 100",
        "4 from several accounts +5 90",
        "1–3 Brought forward. Too old +75 85",
        "Opening balance 85",
    ]
    assert page.count("balance-gap") == 2 and "between 10 and 100" in page and "Not complete" in page
    assert "every 5s" in page, "it asks again for what cannot be reached"


async def test_bulks_of_one_request_are_one_row(site: Site, nodes: Workers, bank: FakeBank) -> None:
    bank.incarnation = 1
    payroll = {"senders": [1, 1], "receivers": [2, 40], "amounts": [1, 2]}
    answer = await site.post("/api/transactions/bulk/", payroll, headers={"Idempotency-Key": "k"})
    page = (await site.get("/accounts/1/")).text
    assert table_rows(page)[0] == "1–2 2 transfers -2 to 40 -1 to 2 in a bulk request -3 7"
    assert f'href="{answer.json["url"]}"' in page


async def test_dates_are_kept_by_older_pages_and_the_download(site: Site, nodes: Workers, bank: FakeBank):
    cursor = "1_1_4_0_0_7"
    bank.statements = [Statement(1, [Line("a-1", datetime.now(UTC), 1, 2, 5, 8)], [], 7, 8, True, cursor)]
    page = (await site.get("/accounts/1/?since=2027-01-02&part=history", headers=HTMX_HEADERS)).text
    assert f'href="?since=2027-01-02&amp;cursor={cursor}"' in page
    assert "account-changed" not in (await site.get(f"/accounts/1/?cursor={cursor}")).text
    first, second = bank.statement_requests
    assert (time_of(first.since_ms), str(second.cursor)) == (datetime(2027, 1, 2, tzinfo=UTC), cursor)
    assert 'href="/api/accounts/1/statement.csv?bom=true&amp;since=2027-01-02"' in page
    page = (await site.get("/accounts/1/?since=2027-01-02&until=2027-01-01")).text
    assert "The last day must not be before the first day." in page


async def test_page_says_why_it_has_no_statement(site: Site, nodes: Workers, bank: FakeBank) -> None:
    bank.statements = [HistoryError("the nodes are busy", "busy")]
    for query, why in (("", "nodes are busy"), ("?cursor=x", "cursor: must be"), ("?until=x", "A date must")):
        page = await site.get(f"/accounts/1/{query}")
        assert (page.status, why in page.text, "None yet" in page.text) == (200, True, False)


async def test_history_is_in_the_order_of_versions_and_names_its_gaps(
    site: Site, nodes: Workers, bank: FakeBank
) -> None:
    from bankweb.ledger.gateway import incarnation
    from bankweb.ledger.storage import outcome_rows, records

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
    await sync_to_async(outcome_rows.store_transactions)(arrivals)
    bank.versions[1] = 12
    ids, gaps, path = [], [], "/api/transactions/?account=1&limit=2"
    while path:
        body = (await site.get(path)).json
        ids += [row["id"] for row in body["results"]]
        gaps += [(gap["first_version"], gap["last_version"]) for gap in body["gaps"] if gap["why"]]
        path = body["next"]
    assert ids == ["1", "3", "5", "2", "6", "4"]
    assert gaps == [(10, 12), (6, 8), (1, 2)]


async def test_only_lines_that_can_be_played_have_play(site: Site, nodes: Workers, bank: FakeBank) -> None:
    from bankweb.observatory.live import live_feed

    live_feed()
    now, traced = datetime.now(UTC), f"{KEPT_PREFIX.hex()}{'0' * 24}"
    sent = [(f"{traced}-2", now), ("ab-1", now), (f"{traced}-1", now.replace(year=2020))]
    bank.lines[1] = [Line(id, time, 0, 2, 3 - age, 10) for age, (id, time) in enumerate(sent)]
    page = (await site.get("/accounts/1/")).text
    assert re.findall(r'href="/transactions/([^/"]+)/"', page) == [f"{traced}-2"]
    untraced = await send_transfer(site, 3, 4, 1)
    page = (await site.get("/accounts/3/")).text
    assert untraced in page and 'id="play-' not in page


async def test_small_change_of_a_large_balance_is_visible(site: Site, nodes: Workers, bank: FakeBank) -> None:
    bank.balances[1] = 1_000_000
    await send_transfer(site, 1, 2, 3)
    page = (await site.get("/accounts/1/")).text
    assert "V50.0 H100" in page and '<span aria-hidden="true">999994</span>' in page


async def test_stored_transactions_follow_an_account_through_a_restore(site: Site, nodes, bank: FakeBank):
    bank.incarnation = 1
    kept, lost = await send_transfer(site, 1, 2, 3), await send_transfer(site, 1, 2, 1)
    restore_to(bank, nodes, (1, 1, 0))
    bank.balances[1], bank.versions[1] = 7, 2  # somebody else has made the second version anew
    new = await send_transfer(site, 1, 2, 2)
    listed = (await site.get("/api/transactions/?account=1")).json
    assert [(row["id"], row["undone"]) for row in listed["results"]] == [
        (new, False),
        (lost, True),
        (kept, False),
    ]
    assert [(gap["first_version"], gap["last_version"]) for gap in listed["gaps"]] == [(2, 2)]


async def test_the_placeholder_of_a_learner_is_not_shown_as_a_balance(site: Site, nodes: Workers) -> None:
    from bankweb.orchestration.node_connections import connections

    for node, role in ((1, "learner"), (2, "learner"), (3, "")):
        connections().nodes[node].status["role"] = role
    api_body = (await site.get("/api/accounts/1/replicas/")).json
    assert {api_body["balance"], *(row["balance"] for row in api_body["replicas"])} == {None}
    page = (await site.get("/accounts/1/")).text
    assert "No node reports its balance now" in page and "restore a backup" in page
    assert "Nothing is lost" not in page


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
    from bankweb import account_pages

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
    assert "<html" not in history_part.text and "Its transfers" in history_part.text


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
    assert "once cluster 1 answers again" in page.text


async def test_a_restore_is_not_called_a_reset(site: Site, nodes: Workers, bank: FakeBank) -> None:
    from bankweb.redistribution.moving.account_moves import reset_in_words
    from bankweb.redistribution.traffic import loads

    loads.cache_clear()
    restore_to(bank, nodes, (1, 5, 5))
    loads().reset_at = datetime.now(UTC)
    said = await reset_in_words()
    loads.cache_clear()
    assert "restored from a backup" in said and "reset" not in said


@pytest.mark.parametrize(
    ("retired_in", "ancestors", "home"),
    [(1, [(1, 5, 5)], 1), (0, [(1, 5, 5)], 1), (1, [], 2)],
    ids=["restored", "restored on a new machine", "reset"],
)
async def test_an_account_began_in_a_retired_cluster_unless_a_reset_came_later(
    site: Site,
    nodes: Workers,
    bank: FakeBank,
    monkeypatch: pytest.MonkeyPatch,
    retired_in: int,
    ancestors: Any,
    home: int,
) -> None:
    from bankweb.ledger.lookup import replicas

    first, second = replicas.topology().listed
    later = replicas.topology().with_clusters([replace(first, retired_into=2, retired_in=retired_in), second])
    monkeypatch.setattr(replicas, "topology", lambda: later)
    await send_transfer(site, 3, 4, 1)  # the site's client learns the incarnation
    bank.incarnation = 1
    restore_to(bank, nodes, *ancestors)
    bank.moved[1] = 2
    api_body = (await site.get("/api/accounts/1/replicas/")).json
    assert (api_body["home"], api_body["cluster"]) == (home, 2)


async def test_an_earlier_payment_without_steps_offers_no_play(
    site: Site, nodes: Workers, bank: FakeBank, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.ledger.storage.unstored import unstored
    from bankweb.observatory.live import live_feed

    header = live_feed().header
    bank.session = KEPT_PREFIX + bytes(12)
    paid = await send_transfer(site, 3, 4, 1)
    await until(lambda: unstored().find(paid) is None)
    assert 'id="play-' in (await site.get("/accounts/3/")).text
    monkeypatch.setitem(header, "t0", header["t0"] + 3_600e6)  # as on the site of a restored bank
    assert 'id="play-' not in (await site.get("/accounts/3/")).text
    page = (await site.get(f"/transactions/{paid}/")).text
    assert "no record of its steps" in page and "Step forward" not in page


async def test_the_waiting_picture_colours_a_cluster_by_its_number(
    site: Site, nodes: Workers, monkeypatch: pytest.MonkeyPatch
) -> None:
    from django.template import Context, Template

    from bankweb.observatory.templatetags import parts

    rows = parts.cluster_rows()[1:]  # cluster 1 is retired
    monkeypatch.setattr(parts, "cluster_rows", lambda: rows)
    picture = Template("{% load parts %}{% miniature %}").render(Context())
    assert re.findall(r'data-hue="(\d+)"', picture) == ["2"]
