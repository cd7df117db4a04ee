"""The site's pages and forms, as a browser without JavaScript sees them and as htmx sees them."""

import re
import time
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest

from bankweb.orchestration.nodes import node_row
from consensus.client.rest import SCENARIO_HEADER
from consensus.protocol.messages.control import Telemetry
from consensus.protocol.types import KEPT_PREFIX
from consensus.trace.narrate import narrate
from tests.site.fakes import FakeBank, FakeWorker, Site, until

type Workers = dict[int, FakeWorker]
HTMX_HEADERS = {"HX-Request": "true"}
"""With these headers, a view answers with an HTML fragment instead of a whole page."""


@pytest.fixture
async def browser(site: Site) -> Site:
    """The test client, signed in. Requests with ``token=None`` use its session instead of the API token."""
    await site.sign_in()
    return site


async def _get_page(site: Site, path: str, status: int = 200) -> str:
    answer = await site.get(path, token=None)
    assert answer.status == status, answer.text[:500]
    return answer.text


async def test_a_transaction_across_clusters_tells_its_prepare_from_its_decision(browser: Site) -> None:
    sent = (await browser.post("/api/transactions/", {"sender": 1, "receiver": 60, "amount": 3})).json
    page = " ".join((await _get_page(browser, f"/transactions/{sent['id']}/")).split())
    assert "prepared in slot 7 of cluster 2, ballot (1,4), and decided in slot 1 of cluster 1," in page
    facts = re.findall(r"<dt>Cluster (\d)</dt> <dd> (\w+) in slot (\d)", page)
    assert facts == [("1", "decided", "1"), ("2", "prepared", "7")]


async def test_transfer_form_redirects_to_the_outcome(browser: Site, bank: FakeBank) -> None:
    answer = await browser.form("/transactions/", sender=1, receiver=2, amount=3, next="cluster")
    assert answer.status == 302
    location = answer.headers["location"]
    assert re.fullmatch(r"/\?tx=[0-9a-f]{32}-\d+", location)
    assert bank.balances[1] == 7
    page = await _get_page(browser, location)
    assert "committed" in page
    assert "slot 1 of cluster 1, ballot (1,1)" in page  # the flash message
    page = await _get_page(browser, location)
    assert "slot 1 of cluster 1, ballot (1,1)" not in page  # a flash message is shown only once
    assert 'data-result="committed"' in page


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"sender": 1, "receiver": 1, "amount": 3}, "an account other than the sender"),
        ({"sender": 99, "receiver": 1, "amount": 3}, "Accounts are numbered 1 to 60"),
        ({"sender": 1, "receiver": 2, "amount": 0}, "greater than or equal to 1"),
        ({"sender": 1, "receiver": 2, "amount": "1.5"}, "whole number"),
        ({"sender": 1, "receiver": 2, "amount": 10**16}, "less than or equal to"),
        ({"sender": "", "receiver": 2, "amount": 1}, "required"),
    ],
)
async def test_invalid_form_is_shown_again_with_its_error(
    browser: Site, bank: FakeBank, fields: dict[str, object], text: str
) -> None:
    answer = await browser.form("/transactions/", **fields)
    assert answer.status == 422
    assert text in answer.text.replace("&#x27;", "'")
    assert not bank.submitted
    fragment = await browser.form("/transactions/", headers=HTMX_HEADERS, **fields)
    assert fragment.status == 422
    assert "<html" not in fragment.text
    assert text in fragment.text


async def test_idempotency_key_keeps_a_double_click_from_paying_twice(browser: Site, bank: FakeBank) -> None:
    fields = {"sender": 1, "receiver": 2, "amount": 3, "key": "form-1"}
    first_answer = await browser.form("/transactions/", **fields)
    second_answer = await browser.form("/transactions/", **fields)
    assert first_answer.headers["location"] == second_answer.headers["location"]
    assert bank.balances[1] == 7


async def test_htmx_transfer_returns_the_outcome(browser: Site) -> None:
    answer = await browser.form("/transactions/", headers=HTMX_HEADERS, sender=1, receiver=2, amount=3)
    assert answer.status == 200
    assert 'data-result="committed"' in answer.text
    assert "<html" not in answer.text
    list_fragment = await browser.get("/transactions/", token=None, headers=HTMX_HEADERS)
    assert "<html" not in list_fragment.text
    assert "committed" in list_fragment.text


async def test_transaction_list_is_filtered_and_paged(browser: Site, bank: FakeBank) -> None:
    # A page has 50 rows. These 51 transfers abort because they exceed the balance of 10.
    for _ in range(51):
        await browser.post("/api/transactions/", {"sender": 5, "receiver": 6, "amount": 11})
    await browser.post("/api/transactions/", {"sender": 1, "receiver": 2, "amount": 1})
    first_page = await _get_page(browser, "/transactions/?outcome=aborted")
    [next_page_url] = re.findall(r'href="(/transactions/\?[^"]*cursor=[^"]*)"', first_page)
    second_page = await _get_page(browser, next_page_url.replace("&amp;", "&"))
    assert len(re.findall(r"/transactions/[0-9a-f]{32}-\d+/", second_page)) == 1
    assert "cursor=" not in second_page
    invalid_query_page = await _get_page(browser, "/transactions/?outcome=won&account=x&cursor=zzz")
    assert len(re.findall(r"/transactions/[0-9a-f]{32}-\d+/", invalid_query_page)) == 50


async def test_transaction_page_shows_the_equivalent_rest_call_and_command(
    browser: Site, bank: FakeBank
) -> None:
    transfer_answer = await browser.post("/api/transactions/", {"sender": 1, "receiver": 2, "amount": 3})
    page = await _get_page(browser, f"/transactions/{transfer_answer.json['id']}/")
    assert "curl -X POST http://localhost/api/transactions/" in page
    assert "send 1 2 3" in page
    assert "the-token" not in page  # the API token of the test site
    not_found_page = await _get_page(browser, "/transactions/xyz/", 404)
    assert "No transaction xyz is known here" in not_found_page
    assert 'href="/recordings/"' in not_found_page and 'href="/transactions/"' in not_found_page, (
        "the page suggests where else to look"
    )


async def test_scenario_transaction_redirects_to_its_steps_in_the_recording(
    browser: Site, workers: Workers, settings: Any, tmp_path: Path
) -> None:
    """The site does not store a scenario's transactions in its database, but pages still link to them."""
    from bankweb.observatory.live import live_feed

    settings.BANK_DATA = tmp_path
    await live_feed().record()
    tx_id = f"{KEPT_PREFIX.hex()}{'0' * 24}-1"  # the prefix marks a transaction that nodes trace in full
    now_us = time.time_ns() // 1_000
    reply_event = {
        "k": "tx.reply",
        "ts": now_us,
        "n": 4,
        "cl": 2,
        "tx": tx_id,
        "outcome": "aborted",
        "ms": 3.0,
    }
    await workers[4].report({**reply_event, "why": "coordinator_timeout"})
    await until(lambda: any(row["id"] == tx_id for row in live_feed().state["tx"]))
    await live_feed().close()
    answer = await browser.get(f"/transactions/{tx_id}/", token=None)
    assert (answer.status, answer.headers["location"]) == (
        302,
        f"/recordings/{live_feed().run}/?tx={tx_id}#steps",
    )


async def test_fault_injected_by_a_scenario_is_attributed_to_the_scenario(
    browser: Site, workers: Workers
) -> None:
    from bankweb.observatory.live import live_feed

    headers = {SCENARIO_HEADER: quote("Lose a majority")}
    assert (await browser.post("/api/nodes/5/fail/", headers=headers)).status == 200
    assert (await browser.post("/api/nodes/5/recover/")).status == 200
    # Each request is recorded as a "ctl" event. The key "k" holds the kind of an event.
    await until(lambda: sum(event["k"] == "ctl" for event in live_feed().state["feed"]) == 2)
    sentences = [narrate(event) for event in live_feed().state["feed"] if event["k"] == "ctl"]
    assert sentences == ["The scenario “Lose a majority” asked to fail n5", "Somebody asked to recover n5"]


async def test_node_lag_counts_slots_chosen_by_the_cluster_but_not_yet_applied(
    browser: Site, workers: Workers
) -> None:
    # The other nodes have applied slot 7.
    await workers[5].send(Telemetry(99, {**workers[5].status, "applied": 5, "watermark": 5}, [], 0))
    await until(lambda: node_row(5).applied == 5)
    row = (await _get_page(browser, "/")).split('data-node-row="5"')[1].split("</tr>")[0]
    assert re.search(r'data-f="lag">2<', row)


async def test_transaction_with_unknown_outcome_later_shows_its_final_outcome(
    browser: Site, bank: FakeBank
) -> None:
    bank.verdicts = ["unknown"]
    answer = await browser.form("/transactions/", sender=1, receiver=2, amount=3, next="cluster")
    assert 'data-result="unknown"' in await _get_page(browser, answer.headers["location"])
    [tx_id] = re.findall(r"tx=(.*)", answer.headers["location"])
    detail_page = await _get_page(browser, f"/transactions/{tx_id}/")  # this page asks the bank
    assert "from 1 to 2 is committed" in detail_page
    assert 'data-result="committed"' in await _get_page(browser, f"/?tx={tx_id}")


async def test_refused_transfer_shows_the_reason(browser: Site, bank: FakeBank) -> None:
    bank.verdicts = ["refused:unavailable"]
    answer = await browser.form("/transactions/", sender=1, receiver=2, amount=3)
    assert answer.status == 422
    assert "nothing was done" in answer.text


async def test_the_cluster_page_shows_every_node(browser: Site, workers: Workers) -> None:
    from bankweb.orchestration.node_connections import connections

    await until(lambda: all(view.reports for view in connections().nodes.values()))
    page = await _get_page(browser, "/")
    for node in range(1, 7):
        assert f'data-node-row="{node}"' in page
    fragment = await browser.get("/", token=None, headers=HTMX_HEADERS)
    assert "<html" not in fragment.text
    assert ">leader<" in fragment.text


async def test_node_forms_run_the_action_and_show_a_message(browser: Site, workers: Workers) -> None:
    answer = await browser.form("/nodes/1/fail/")
    assert (answer.status, answer.headers["location"]) == (302, "/")
    assert workers[1].received("fail") == [{}]
    page = await _get_page(browser, "/")
    assert "Node 1 is cut off" in page
    assert 'data-state="failed"' in page
    assert "node 1 failed" in page  # in the list of faults
    fragment = await browser.form("/nodes/1/recover/", headers=HTMX_HEADERS)
    assert fragment.headers["hx-trigger"] == "nodes-changed"
    assert "<html" not in fragment.text
    unknown_action_answer = await browser.form("/nodes/1/dance/")
    assert unknown_action_answer.status == 302
    assert "there is no action dance" in await _get_page(browser, "/")


async def test_link_heal_and_reset_forms_send_their_commands(browser: Site, workers: Workers) -> None:
    await browser.form("/links/", source=1, target=2, cut="on")
    assert workers[1].received("link") == [{"to": 2, "cut": True}]
    assert "link 1 → 2 cut" in await _get_page(browser, "/")
    await browser.form("/links/", source=1, target=1)
    assert "a node other than the source" in await _get_page(browser, "/")
    await browser.form("/heal/")
    assert workers[1].received("heal")
    assert "link 1 → 2 cut" not in (await _get_page(browser, "/help/"))
    reset_page = await _get_page(browser, "/reset/")
    assert "cannot be undone" in reset_page and "Killed and paused nodes run again" in reset_page
    assert not workers[1].received("seal")
    await browser.form("/reset/")
    assert workers[1].received("seal")


@pytest.mark.parametrize("path", ["/nodes/1/fail/", "/links/", "/heal/", "/sign-out/"])
async def test_action_urls_refuse_get(browser: Site, path: str) -> None:
    assert (await browser.get(path, token=None)).status == 405


async def test_every_route_of_the_schema_is_listed_and_has_a_page(browser: Site) -> None:
    ids = re.findall(r"operationId: (\S+)", (await browser.get("/api/schema/")).text)
    listed = re.findall(r'href="\?route=([^"]+)"', await _get_page(browser, "/api/docs/"))
    assert set(listed) == set(ids)
    assert {"post_accounts", "get_transactions_committed", "post_reset"} <= set(listed[:16])
    pages = {route: await _get_page(browser, f"/api/docs/?route={route}") for route in ids}
    for words in ("<code>legs</code>", "either", "up to 200 characters, in the header", "<code>ryw</code>"):
        assert words in pages["post_transactions"]
    assert (await browser.get("/api/docs/?route=nothing")).status == 404


async def test_the_root_of_the_api_points_to_its_documentation(browser: Site) -> None:
    root, elsewhere = await browser.get("/api/"), await browser.get("/api/nothing/")
    assert (root.status, root.headers["location"], root.json["docs"]) == (302, "/api/docs/", "/api/docs/")
    assert elsewhere.status == 404 and "/api/docs/" in elsewhere.json["detail"]


def _transfer_form_values(page: str) -> dict[str, str]:
    """The value of each input of the transfer form on ``page``, by input name."""
    form = page.split('id="transfer"')[1].split("</form>")[0]
    fields = [
        dict(re.findall(r'(name|value)="([^"]*)"', field)) for field in re.findall(r"<input[^>]*>", form)
    ]
    return {field["name"]: field.get("value", "") for field in fields}


async def test_transfer_with_a_stale_csrf_token_returns_the_form_filled_in(
    browser: Site, bank: FakeBank
) -> None:
    form_headers = {"content-type": "application/x-www-form-urlencoded"}
    body = b"sender=1&receiver=2&amount=3&key=form-1&next=cluster&csrfmiddlewaretoken=" + 64 * b"x"
    answer = await browser.request("POST", "/transactions/", body, form_headers, token=None)
    assert (answer.status, "Not sent yet" in answer.text) == (403, True)
    assert not bank.submitted, "nothing is sent until the user submits the form again"
    expected_values = {"sender": "1", "receiver": "2", "amount": "3", "key": "form-1"}
    assert expected_values.items() <= _transfer_form_values(answer.text).items()
    fragment = await browser.request(
        "POST", "/transactions/", body, {**form_headers, **HTMX_HEADERS}, token=None
    )
    to_the_stage = await browser.get(fragment.headers["hx-redirect"], token=None)
    redirected_page = await _get_page(browser, to_the_stage.headers["location"])
    assert expected_values.items() <= _transfer_form_values(redirected_page).items()
    for _ in range(2):
        await browser.form("/transactions/", sender=1, receiver=2, amount=3, key="form-1")
    assert len(bank.submitted) == 1
    # Invalid values in the query string are not copied into the form.
    invalid_query_page = await _get_page(browser, "/?sender=x&receiver=-4&amount=%00&key=%FF")
    values = _transfer_form_values(invalid_query_page)
    assert (values["sender"], values["receiver"], values["amount"], values["key"][:5]) == (
        "",
        "",
        "",
        "form-",
    )


@pytest.mark.parametrize("nodes", [{}, {"source": 98, "target": 99}], ids=["missing", "unknown"])
async def test_link_form_without_valid_nodes_does_not_report_a_self_loop(
    site: Site, nodes: dict[str, int]
) -> None:
    from bankweb.orchestration.forms import LinkForm

    errors = LinkForm(nodes).errors
    assert set(errors) == {"source", "target"}
    assert "other than the source" not in errors.as_text()
