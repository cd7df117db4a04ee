"""The REST API for submitting, listing and looking up single transactions, tested through the ASGI stack."""

from typing import Any

import pytest

from tests.site.fakes import FakeBank, Site

TRANSFER = {"sender": 1, "receiver": 2, "amount": 3}
URL = "/api/transactions/"


async def test_committed_transfer_reports_its_log_position(site: Site, bank: FakeBank) -> None:
    answer = await site.post(URL, TRANSFER)
    assert answer.status == 200
    body = answer.json
    assert body["outcome"] == "committed"
    assert body["positions"] == [{"cluster": 1, "ballot": [1, 1], "slot": 1, "index": 0}]
    assert body["accounts"] == {"1": {"version": 1, "balance": 7}, "2": {"version": 1, "balance": 13}}
    assert (body["kind"], body["clusters"], body["reason"], body["epoch"]) == ("intra", [1], None, 0)
    assert body["latency_ms"] == 1.5
    assert answer.headers["session-position"] == "1=1,2=1"
    assert bank.balances[1] == 7


async def test_refusal_says_when_to_send_again(site: Site, bank: FakeBank) -> None:
    bank.verdicts = ["refused:no_majority", "refused:locked"]
    transfer = {"sender": 1, "receiver": 2, "amount": 1}
    problems = [(await site.post("/api/transactions/", transfer)).json for _ in range(2)]
    details = [problem["detail"] for problem in problems]
    assert details[1] == f"{problems[1]['cause']}; nothing was done, send it again"
    assert details[0].endswith("nothing was done, send it again once a majority is up and connected")


async def test_aborted_transfer_is_answered_with_200(site: Site, bank: FakeBank) -> None:
    answer = await site.post(URL, {**TRANSFER, "amount": 11})
    assert answer.status == 200
    assert (answer.json["outcome"], answer.json["reason"]) == ("aborted", "insufficient_funds")
    assert answer.json["accounts"]["1"] == {"version": 0, "balance": 10}


async def test_legs_move_money_between_several_accounts(site: Site, bank: FakeBank) -> None:
    """A leg is a pair of an account and the change to its balance."""
    answer = await site.post(URL, {"legs": [[1, -4], [2, 1], [3, 3]]})
    assert answer.json["outcome"] == "committed"
    assert (bank.balances[1], bank.balances[2], bank.balances[3]) == (6, 11, 13)


BAD_BODIES: list[tuple[Any, str]] = [
    ({**TRANSFER, "amount": 0}, "amount"),
    ({**TRANSFER, "amount": -1}, "amount"),
    ({**TRANSFER, "amount": 1.5}, "amount"),
    ({**TRANSFER, "amount": 2.0}, "amount"),
    ({**TRANSFER, "amount": "3"}, "amount"),
    ({**TRANSFER, "amount": True}, "amount"),
    ({**TRANSFER, "amount": None}, "amount"),
    ({**TRANSFER, "amount": 10**15 + 1}, "amount"),
    ({**TRANSFER, "amount": 10**40}, "amount"),
    ({**TRANSFER, "amount": [[[]]]}, "amount"),
    (b'{"sender":1,"receiver":2,"amount":1e400}', "amount"),
    (b'{"sender":1,"receiver":2,"amount":' + b"9" * 5000 + b"}", "amount"),
    ({**TRANSFER, "sender": 0}, "sender"),
    ({**TRANSFER, "sender": -5}, "sender"),
    ({**TRANSFER, "sender": 61}, "sender"),
    ({**TRANSFER, "sender": 10**30}, "sender"),
    ({**TRANSFER, "sender": "1"}, "sender"),
    ({**TRANSFER, "receiver": 61}, "receiver"),
    ({**TRANSFER, "receiver": 1.0}, "receiver"),
    ({**TRANSFER, "receiver": 1}, "receiver"),
    ({"sender": 1, "receiver": 2}, "amount"),
    ({"receiver": 2, "amount": 1}, "sender"),
    ({}, "sender"),
    ({**TRANSFER, "memo": "x"}, "memo"),
    ({**TRANSFER, "legs": [[1, -1], [2, 1]]}, "amount"),
    ({"legs": []}, "legs"),
    ({"legs": [[1, 0]]}, "legs"),
    ({"legs": [[n, 0] for n in range(1, 18)]}, "legs"),
    ({"legs": [[1, -1], [2, 2]]}, "legs"),
    ({"legs": [[1, -1], [1, 1]]}, "legs[1][0]"),
    ({"legs": [[1, -1], [99, 1]]}, "legs[1][0]"),
    ({"legs": [[1, -1], [2, 0.5]]}, "legs[1][1]"),
    ({"legs": [[1, -1], [2, 10**16]]}, "legs[1][1]"),
    ({"legs": [[1, -1], 7]}, "legs[1]"),
    ({"legs": {"1": 2}}, "legs"),
    ([1, 2, 3], "body"),
    (b"null", "body"),
    (b'"text"', "body"),
]
"""Invalid bodies, each with the field that the error must name. The bank has accounts 1 to 60."""


@pytest.mark.parametrize(("body", "field"), BAD_BODIES)
async def test_bad_fields_are_named_and_nothing_is_sent(
    site: Site, bank: FakeBank, body: Any, field: str
) -> None:
    answer = await site.post(URL, body)
    assert answer.status == 400, answer.text
    assert answer.headers["content-type"] == "application/problem+json"
    problem = answer.json
    assert problem["field"] == field
    assert problem["status"] == 400
    assert problem["type"]
    assert problem["title"]
    assert field in problem["detail"]
    assert not bank.submitted


@pytest.mark.parametrize(
    "body",
    [b"", b"{", b"nonsense", b'{"sender":NaN}', b'{"a":1}x', b"\xff\xfe", b"[" * 100_000, b'"\\ud800"'],
    ids=range(8),
)
async def test_malformed_json_is_refused(site: Site, bank: FakeBank, body: bytes) -> None:
    answer = await site.post(URL, body)
    assert (answer.status, answer.json["code"]) == (400, "malformed")
    assert not bank.submitted


async def test_non_ascii_field_name_is_escaped_in_the_error(site: Site) -> None:
    answer = await site.post(URL, b'{"sender":1,"receiver":2,"amount":1,"\xc3\xa4\\u0000":1}')
    assert answer.status == 400
    assert answer.json["field"] == "\\xe4\\x00"


@pytest.mark.parametrize(
    "content_type", ["text/plain", "application/x-www-form-urlencoded", "multipart/form-data", ""]
)
async def test_other_content_types_are_refused(site: Site, content_type: str) -> None:
    answer = await site.post(URL, TRANSFER, headers={"content-type": content_type})
    assert (answer.status, answer.json["field"]) == (415, "Content-Type")


async def test_charset_in_the_content_type_is_accepted(site: Site) -> None:
    answer = await site.post(URL, TRANSFER, headers={"content-type": "application/json; charset=utf-8"})
    assert answer.status == 200


async def test_large_body_is_refused_with_or_without_content_length(
    site: Site, bank: FakeBank, settings: Any
) -> None:
    settings.BODY_BYTES_MAX = 100
    body = b" " * 101
    with_length = await site.post(URL, body)
    assert (with_length.status, with_length.json["code"]) == (413, "too_large")
    without_length = await site.post(URL, body, headers={"content-length": ""})
    assert (without_length.status, without_length.json["code"]) == (413, "too_large")
    assert (await site.post(URL, TRANSFER)).status == 200


async def test_endless_body_is_cut_off_at_the_limit(site: Site, settings: Any) -> None:
    """The site stops reading at the limit, before the request reaches Django."""
    settings.BODY_BYTES_MAX = 100
    received_bytes = 0

    async def receive() -> dict[str, Any]:
        nonlocal received_bytes
        received_bytes += 40
        return {"type": "http.request", "body": b" " * 40, "more_body": True}

    sent_messages: list[dict[str, Any]] = []

    async def send(message: dict[str, Any]) -> None:
        sent_messages.append(message)

    headers = [(b"host", b"localhost"), (b"authorization", b"Token the-token")]
    scope = {"type": "http", "method": "POST", "path": URL, "query_string": b"", "headers": headers}
    await site.application(scope, receive, send)
    assert (sent_messages[0]["status"], received_bytes) == (413, 120)


async def test_unknown_query_parameters_are_refused(site: Site, bank: FakeBank) -> None:
    answer = await site.post(f"{URL}?dry_run=1", TRANSFER)
    assert (answer.status, answer.json["field"]) == (400, "dry_run")
    assert not bank.submitted


async def test_cross_cluster_transfer_reports_both_clusters(site: Site) -> None:
    answer = await site.post(URL, {**TRANSFER, "receiver": 31}, headers={"Idempotency-Key": "k"})
    assert answer.status == 200
    assert (answer.json["kind"], answer.json["clusters"]) == ("cross", [1, 2])
    assert [position["cluster"] for position in answer.json["positions"]] == [1, 2]
    assert set(answer.json["accounts"]) == {str(TRANSFER["sender"]), "31"}


async def test_list_is_paginated_by_cursor_newest_first(site: Site) -> None:
    submitted_ids = [(await site.post(URL, {**TRANSFER, "amount": 1})).json["id"] for _ in range(5)]
    listed_ids, url = [], f"{URL}?limit=2"
    while url:
        page = (await site.get(url)).json
        listed_ids += [row["id"] for row in page["results"]]
        url = page["next"]
    assert listed_ids == submitted_ids[::-1]


async def test_list_filters_by_outcome_and_account(site: Site) -> None:
    await site.post(URL, TRANSFER)
    await site.post(URL, {"sender": 5, "receiver": 6, "amount": 11})
    aborted_rows = (await site.get(f"{URL}?outcome=aborted")).json["results"]
    assert [(row["sender"], row["outcome"]) for row in aborted_rows] == [(5, "aborted")]
    rows_of_account = (await site.get(f"{URL}?account=2")).json["results"]
    assert [row["receiver"] for row in rows_of_account] == [2]
    assert (await site.get(f"{URL}?account=22")).json["results"] == []


BAD_QUERIES = (
    "limit=0 limit=1001 limit=x cursor=9999999999999999999 outcome=won a=b account=0 limit=1&limit=2"
)


@pytest.mark.parametrize("query", BAD_QUERIES.split())
async def test_bad_queries_are_refused(site: Site, query: str) -> None:
    answer = await site.get(f"{URL}?{query}")
    assert (answer.status, answer.json["field"]) == (400, query.split("=")[0])


@pytest.mark.parametrize(
    "tx_id", ["x", "00-1", "f" * 32 + "-1", "f" * 32, "f" * 32 + "-" + "9" * 30, "%00", "é"]
)
async def test_unknown_id_is_404_and_stores_no_outcome_in_the_bank(
    site: Site, bank: FakeBank, tx_id: str
) -> None:
    answer = await site.get(f"{URL}{tx_id}/")
    assert answer.status == 404
    assert not bank.stored


async def test_number_of_stored_transactions_is_limited(
    site: Site, settings: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.ledger.storage import pruning

    settings.KEPT_TRANSACTIONS_MAX = 3
    monkeypatch.setattr(pruning, "PRUNE_EVERY", 1)
    for _ in range(6):
        await site.post(URL, {**TRANSFER, "amount": 1})
    assert len((await site.get(URL)).json["results"]) == 3


async def test_client_cannot_forge_the_body_cut_header(site: Site, bank: FakeBank) -> None:
    """The HTTP server marks an oversized body with a header. Its name has a secret suffix."""
    assert (await site.post(URL, TRANSFER, headers={"x-body-cut": "5"})).status == 200


async def test_conditions_reach_the_bank_singly_and_in_a_batch(site: Site, bank: FakeBank) -> None:
    guarded = {**TRANSFER, "conditions": [{"account": 2, "version": 0, "min_balance": 4}]}
    assert (await site.post(URL, guarded)).status == 200
    assert (await site.post(f"{URL}batch/", [TRANSFER, guarded])).status == 200
    assert bank.conditions == [(2, 2, 0, 2, 1, 4), (), (2, 2, 0, 2, 1, 4)]


@pytest.mark.parametrize(
    ("conditions", "field"),
    [
        ([{"account": 3, "version": 0}], "conditions[0].account"),
        ([{"account": 1}], "conditions[0]"),
        ([{"account": 1, "version": -1}], "conditions[0].version"),
        ([{"account": 1, "version": None}], "conditions[0].version"),
        ([{"account": 1, "balance": 1}], "conditions[0].balance"),
        ([{"account": 1, "version": 0, "min_balance": 0}] * 9, "conditions"),
        ([[1, 2, 0]], "conditions[0]"),
    ],
)
async def test_malformed_condition_is_named(site: Site, bank: FakeBank, conditions: Any, field: str) -> None:
    body = {**TRANSFER, "conditions": conditions}
    assert (await site.post(URL, body)).json["field"] == field
    assert (await site.post(f"{URL}batch/", [body])).json["field"] == f"items[0].{field}"
    assert not bank.submitted


async def test_key_stands_for_the_conditions_only_if_there_are_any(site: Site, bank: FakeBank) -> None:
    async def status(key: str, *versions: int) -> int:
        body = {**TRANSFER, "conditions": [{"account": 1, "version": each} for each in versions]}
        return (await site.post(URL, body, headers={"Idempotency-Key": key})).status

    await site.post(URL, TRANSFER, headers={"Idempotency-Key": "plain"})
    assert [await status("plain"), await status("plain", 1)] == [200, 422]
    assert [await status("k", 1), await status("k", 1), await status("k", 2), await status("k")] == [
        200,
        200,
        422,
        422,
    ]
    assert len(bank.submitted) == 2
