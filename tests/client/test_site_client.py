"""The client that ``connect(URL)`` returns, which reaches a bank through the REST API of its site."""

import asyncio
import socket
import time
import zlib
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from consensus import project
from consensus.client import (
    AbortedError,
    BankClient,
    ClientError,
    HistoryError,
    IncompleteError,
    OutcomeUnknownError,
    ReadError,
    RefusedError,
    SecretError,
    UnknownAccountError,
    UnreachableError,
    connect,
    site_client,
)
from consensus.client.rest import scope_in
from consensus.client.results import TxResult, from_json
from consensus.protocol.messages.client import Outcome
from consensus.protocol.types import Ballot, TxId
from tests.client.fake_site import FakeSite
from tests.mutations import callers

TX_ID = f"{'ab' * 16}-7"
COMMITTED_RESPONSE = {
    "id": TX_ID, "outcome": "committed", "reason": None, "kind": "intra", "clusters": [1], "epoch": 0,
    "positions": [{"cluster": 1, "ballot": [1, 1], "slot": 4, "index": 0}],
    "accounts": {"1": {"version": 2, "balance": 8}, "2": {"version": 3, "balance": 12}}, "latency_ms": 1.5,
    "retry": "no",
}  # fmt: skip
CLUSTER = {
    "id": 1, "first_account": 1, "last_account": 60, "nodes": [{"id": 1, "host": "127.0.0.1", "port": 7101}],
    "bank": "a",
}  # fmt: skip
FORMER_KEY = "/api/transactions/by-key/?kind=bulk&key=k-0"
REFUSAL = {"code": "refused", "reason": "no_majority", "retry": "same_key"}


def serve_clusters(site, scope="0a0a0a0a", bank="a"):
    site.answers["/api/clusters/"] = (200, {"results": [{**CLUSTER, "bank": bank}], "scope": scope})


def keys_sent(site):
    return [headers["Idempotency-Key"] for method, *_, headers in site.received_requests if method == "POST"]


def bulk_answer(state, *statuses, reason=None, incarnation=1):
    body = {"id": "b", "state": state, "reason": reason, "detail": None, "incarnation": incarnation}
    body |= {"statuses": statuses, "counts": dict.fromkeys(statuses, 1)}
    return (200, body | {"retry": "no"}) if state == "complete" else (202, body | {"retry": "same_key"})


@pytest.fixture(autouse=True)
def serve_cluster_list(site: FakeSite, monkeypatch) -> None:
    monkeypatch.setattr(site_client, "DEADLINE_MS", 700)
    serve_clusters(site)
    site.answers["/api/accounts/count/?at_least=61"] = (200, {"count": 60})


async def test_transfer_and_balances_use_the_rest_api(site: FakeSite) -> None:
    site.answers["/api/transactions/"] = (200, COMMITTED_RESPONSE)
    account = {
        "version": 2,
        "balance": 8,
        "cluster": 1,
        "position": {"slot": 4},
        "epoch": 0,
        "latency_ms": 1.0,
    }
    site.answers["/api/accounts/1/?consistency=linearizable"] = (200, account)
    async with connect(f"{site.url}/?token=tok") as bank:
        result = await bank.transfer(1, 2, amount=2)
        assert (str(result.id), result.final, result.accounts[1]["balance"]) == (TX_ID, True, 8)
        assert await bank.balance(1) == 8
    method, _, body, headers = site.received_requests[1]  # the first request fetched the list of clusters
    assert (method, body, headers["Authorization"]) == (
        "POST",
        {"legs": [[1, -2], [2, 2]], "reference": None},
        "Token tok",
    )


async def test_conditions_are_sent_by_name(site: FakeSite) -> None:
    site.answers["/api/transactions/"] = (200, COMMITTED_RESPONSE)
    async with connect(f"{site.url}/?token=tok") as bank:
        await bank.submit([(1, -2), (2, 2)], conditions=[(1, 1, 5), (2, 2, 0)])
    conditions = site.received_requests[1][2]["conditions"]
    assert conditions == [{"account": 1, "min_balance": 5}, {"account": 2, "version": 0}]


async def test_balances_of_all_clusters_take_one_request(site: FakeSite) -> None:
    async with connect(f"{site.url}/?token=tok") as bank:
        last = bank.topology.accounts
        path = f"/api/accounts/balances/?consistency=eventual&ids={last},1,2"
        site.answers[path] = (200, {"balances": [7, 8, 9]})
        assert await bank.balances([last, 1, 2, 1], "eventual") == {last: 7, 1: 8, 2: 9}
        assert len(site.received_requests) == 2
        site.answers[path] = (503, {"detail": "no leader", "reason": "no_majority"})
        with pytest.raises(ReadError, match="no leader"):
            await bank.balances([last, 1, 2], "eventual", deadline_s=0.05)


@pytest.mark.parametrize(
    ("status", "problem", "kind", "text"),
    [
        (400, {"detail": "cursor: bad", "field": "cursor"}, ValueError, "cursor: bad"),
        (401, {}, SecretError, "token"),
        (409, {"detail": "anew", "reason": "reset"}, HistoryError, "anew"),
        (503, {"detail": "too many", "reason": "busy"}, HistoryError, "too many"),
        (503, {"detail": "no leader", "reason": "no_majority"}, ReadError, "no leader"),
    ],
)
async def test_statement_raises_what_it_would_by_folder(site: FakeSite, status, problem, kind, text) -> None:
    site.answers["/api/accounts/1/statement/?limit=5"] = (status, problem)
    async with connect(f"{site.url}/?token=tok") as bank:
        with pytest.raises(kind, match=text) as raised:
            await bank.statement(1, limit=5)
        with pytest.raises(UnknownAccountError):
            await bank.statement(61)
    assert raised.type is kind and len(site.received_requests) == 3  # clusters, count, one statement


async def test_a_statement_of_two_pages_has_the_times_of_both_its_balances(site: FakeSite) -> None:
    path, days = "/api/accounts/1/statement/?limit=5", ["2027-01-01T00:00:00Z", "2027-01-02T00:00:00Z"]
    page = {
        "account": 1,
        "results": [],
        "gaps": [],
        "opening_balance": 7,
        "closing_balance": 7,
        "complete": True,
    }
    site.answers[path] = (200, page | {"next": "?cursor=c", "closing_known": False, "closing_time": days[1]})
    site.answers[f"{path}&cursor=c"] = (
        200,
        page | {"next": None, "opening_known": False, "opening_time": days[0], "references_missing": True},
    )
    async with connect(f"{site.url}/?token=tok") as bank:
        whole = await bank.statement(1, limit=5)
    assert (whole.opening_known, whole.closing_known, whole.next) == (False, False, None)
    assert (whole.opening_time.day, whole.closing_time.day, whole.references_missing) == (1, 2, True)


async def test_lost_response_is_retried_with_the_same_idempotency_key(site: FakeSite) -> None:
    site.answers["/api/transactions/"] = (200, b"cut off")
    async with connect(site.url) as bank:
        with pytest.raises(OutcomeUnknownError, match="may have committed") as raised:
            await bank.transfer(1, 2, amount=2, deadline_s=0.4)
        site.answers["/api/transactions/"] = (200, COMMITTED_RESPONSE)
        assert (await bank.resolve(raised.value.result.id)).outcome == "committed"
    idempotency_keys = {
        headers["Idempotency-Key"] for method, _, _, headers in site.received_requests if method == "POST"
    }
    assert len(idempotency_keys) == 1


async def test_refused_resolve_leaves_the_outcome_unknown(site: FakeSite) -> None:
    site.answers["/api/transactions/"] = (500, {"code": "internal"})
    async with connect(site.url) as bank:
        with pytest.raises(OutcomeUnknownError) as raised:
            await bank.transfer(1, 2, amount=2)
        site.answers["/api/transactions/"] = (503, REFUSAL)
        with pytest.raises(OutcomeUnknownError):
            await bank.resolve(raised.value.result.id)


async def test_resolve_does_not_run_a_transfer_that_was_refused(site: FakeSite) -> None:
    site.answers["/api/transactions/"] = (503, REFUSAL)
    async with connect(site.url) as bank:
        with pytest.raises(RefusedError) as raised:
            await bank.transfer(1, 2, amount=2)
        site.answers["/api/transactions/"] = (200, COMMITTED_RESPONSE)
        sent = keys_sent(site)
        with pytest.raises(ClientError, match="nothing there"):
            await bank.resolve(raised.value.result.id)
    assert keys_sent(site) == sent


@pytest.mark.parametrize("status", [200, 403, 429, 502, 503, 520])
@pytest.mark.parametrize("is_bulk", [False, True])
async def test_an_answer_without_retry_is_no_answer(site, status, is_bulk):
    site.answers["/api/transactions/"] = (status, {"title": "a proxy's", "reason": "overloaded"})
    site.answers["/api/transactions/bulk/"] = site.answers["/api/transactions/"]
    async with connect(site.url) as bank:
        with pytest.raises(ClientError, match="may have") as raised:
            await (
                bank.transfer_many([1], [2], [2], deadline_s=2)
                if is_bulk
                else bank.transfer(1, 2, 2, deadline_s=2)
            )
    assert (raised.value.result.statuses if is_bulk else [raised.value.result.outcome]) == ["unknown"]
    assert len(keys_sent(site)) > 1 == len(set(keys_sent(site)))


async def test_taking_any_error_for_a_refusal_is_detected(site, monkeypatch):
    callers.any_error_counts_as_a_refusal(monkeypatch)
    with pytest.raises(AssertionError, match="nothing was done"):
        await test_an_answer_without_retry_is_no_answer(site, 520, False)


async def test_an_open_outcome_is_repeated_under_its_key(site):
    unknown = {**COMMITTED_RESPONSE, "outcome": "unknown", "positions": [], "retry": "same_key"}
    site.answers["/api/transactions/"] = (202, unknown)
    async with connect(site.url) as bank:
        call = asyncio.create_task(bank.transfer(1, 2, 2, deadline_s=30))
        while not keys_sent(site):  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        site.answers["/api/transactions/"] = (200, COMMITTED_RESPONSE)
        assert (await call).outcome == "committed"
    assert len(set(keys_sent(site))) == 1


async def test_an_id_of_another_payment_is_an_error_and_not_its_outcome(site):
    async with connect(site.url) as bank:
        site.answers["/api/transactions/"] = (422, {"code": "key_reused", "retry": "no"})
        with pytest.raises(ValueError, match="used for another transaction"):
            await bank.transfer(1, 3, 9, tx_id=TX_ID)
        site.answers["/api/transactions/"] = (200, b"cut off")
        with pytest.raises(OutcomeUnknownError):
            await bank.transfer(1, 3, 9, tx_id=TX_ID)
        site.answers["/api/transactions/"] = (422, {"code": "key_reused", "retry": "no"})
        with pytest.raises(ValueError, match="used for another transaction"):
            await bank.resolve(TX_ID)


async def test_new_ids_name_the_scope_that_the_site_last_told(site):
    problem = {"code": "conflict", "reason": "other_scope", "retry": "no", "scope": "0b0b0b0b"}
    site.answers["/api/transactions/"] = (409, problem)
    async with connect(site.url) as bank:
        for _ in range(2):
            with pytest.raises(RefusedError):
                await bank.transfer(1, 2, 2)
    assert [scope_in(key) for key in keys_sent(site)] == ["0a0a0a0a", "0b0b0b0b"]


async def test_a_site_of_an_earlier_release_is_refused(site):
    site.answers["/api/clusters/"] = (200, {"results": [CLUSTER]})
    with pytest.raises(UnreachableError, match=rf"0\.10 or earlier.*{project.version().rpartition('.')[0]}"):
        await connect(site.url)


@pytest.mark.parametrize(
    ("answer", "error"),
    [
        ({"code": "unavailable", "retry": "same_key"}, OutcomeUnknownError),
        ({"code": "overloaded", "retry": "same_key"}, OutcomeUnknownError),
        ({"code": "overloaded", "retry": "same_key", "reason": "overloaded"}, RefusedError),
    ],
)
async def test_only_a_503_with_the_reason_of_the_bank_is_a_refusal(site: FakeSite, answer, error) -> None:
    site.answers["/api/transactions/"] = (503, answer)
    async with connect(site.url) as bank:
        with pytest.raises(error):
            await bank.transfer(1, 2, amount=2, deadline_s=1)


async def test_resolve_gives_no_outcome_that_a_restore_may_have_changed(site: FakeSite) -> None:
    found = {**COMMITTED_RESPONSE, "legs": [[1, -2], [2, 2]], "undone": None}
    site.answers[f"/api/transactions/{TX_ID}/"] = (200, found)
    async with connect(site.url) as bank:
        with pytest.raises(OutcomeUnknownError, match="restored"):
            await bank.resolve(TX_ID)


async def test_resolve_looks_up_an_earlier_transaction_by_id(site: FakeSite) -> None:
    site.answers[f"/api/transactions/{TX_ID}/"] = (
        200,
        {**COMMITTED_RESPONSE, "legs": [[1, -2], [2, 2]], "undone": False},
    )
    async with connect(site.url) as bank:
        result = await bank.resolve(TxId(b"\xab" * 16, 7))
        assert (result.outcome, result.legs) == ("committed", (1, -2, 2, 2))
        with pytest.raises(ClientError, match="nothing there"):
            await bank.resolve(TxId(b"\xab" * 16, 8))


@pytest.mark.parametrize(
    ("status", "answer", "error", "error_pattern"),
    [
        (503, {"detail": "cluster 1 has no majority (n1 of n1–n3); nothing was done, send it again",
               "cause": "cluster 1 has no majority (n1 of n1–n3)",
               "reason": "no_majority", "code": "refused", "retry": "same_key"}, RefusedError,
         r"^cluster 1 has no majority \(n1 of n1–n3\); nothing was done, call again once a majority"),
        (400, {"detail": "legs: too odd", "retry": "no"}, AbortedError, "^aborted: legs: too odd$"),
        (403, {"detail": "needs an operator", "retry": "no"}, RefusedError, "needs an operator"),
        (401, {"detail": "no", "retry": "no"}, SecretError, "refuses the token"),
        (500, {"code": "internal", "retry": "same_key"}, OutcomeUnknownError, "may have committed"),
        (409, {"reason": "answer_expired", "retry": "no"}, OutcomeUnknownError, "look at the accounts"),
    ],
)  # fmt: skip
async def test_http_error_raises_the_matching_exception(
    site: FakeSite, status: int, answer: dict[str, Any], error: type[Exception], error_pattern: str
) -> None:
    site.answers["/api/transactions/"] = (status, answer)
    async with connect(site.url) as bank:
        with pytest.raises(error, match=error_pattern):
            await bank.transfer(1, 2, amount=2, deadline_s=2)
    assert (len(keys_sent(site)) > 1) == (answer["retry"] == "same_key")


async def test_connect_reports_wrong_addresses_and_tokens(site: FakeSite) -> None:
    site.answers["/api/clusters/"] = (401, {"detail": "no"})
    with pytest.raises(SecretError, match="refuses the token"):
        await connect(site.url)
    site.answers["/api/clusters/"] = (200, b"<html>")
    with pytest.raises(UnreachableError, match="is not the site of a bank"):
        await connect(site.url)
    with pytest.raises(UnreachableError, match="expects http://host:port"):
        await connect("http://")
    with socket.create_server(("127.0.0.1", 0)) as silent_server:
        port = silent_server.getsockname()[1]
        with pytest.raises(UnreachableError, match="timed out"):
            await connect(f"http://127.0.0.1:{port}", timeout_s=0.2)
    with pytest.raises(UnreachableError, match=r"refused; start the bank with `make run`"):
        await connect(f"http://127.0.0.1:{port}")


async def test_close_makes_pending_transfers_unknown(site: FakeSite) -> None:
    site.answers["/api/transactions/"] = (503, {"detail": "busy", "reason": "overloaded"})
    async with connect(site.url) as bank:
        task = asyncio.create_task(bank.transfer(1, 2, 1))
        await asyncio.sleep(0.1)
    with pytest.raises(OutcomeUnknownError, match="the client was closed"):
        await task
    with pytest.raises(ClientError, match="connect again"):
        await bank.balance(1)


@pytest.mark.parametrize(
    "stored_outcome",
    [
        Outcome(0, 4, 1, Ballot(2, 1), (3, 8, 4, 12), (2, 5, 0, 1, 4)),  # committed across clusters
        Outcome(1, 4, 0, Ballot(1, 1), (3, 8, 4, 12)),  # aborted
        None,  # unknown
    ],
)
def test_result_round_trips_through_json(stored_outcome: Outcome | None) -> None:
    if stored_outcome is None:
        outcome = "unknown"
    else:
        outcome = "aborted" if stored_outcome.status else "committed"
    reason = {"unknown": "no_answer", "aborted": "insufficient_funds", "committed": None}[outcome]
    clusters = (1, 2) if stored_outcome is not None and stored_outcome.parts else (1,)
    result = TxResult(TxId(b"x" * 16, 3), outcome, reason, clusters, (1, -2, 70, 2), stored_outcome, 5, 1.25)
    assert from_json(result.to_json(), result.legs) == result


async def test_transfer_many_stops_at_an_incomplete_request_and_resumes_under_the_same_keys(
    site, monkeypatch
):
    def answer(state, *statuses):
        reason = "no_majority" if state == "incomplete" else None
        site.answers["/api/transactions/bulk/"] = bulk_answer(state, *statuses, reason=reason)

    monkeypatch.setattr(site_client, "BULK_REQUEST_MAX", 2)
    columns = ([1, 2, 3, 4], [5, 6, 7, 8], [1, 1, 1, 1])
    async with connect(f"{site.url}/?token=tok") as bank:
        answer("incomplete", "committed", "unknown")
        with pytest.raises(IncompleteError) as raised:
            await bank.transfer_many(*columns)
        result = raised.value.result
        assert result.statuses == ["committed", "unknown", "not_run", "not_run"]
        answer("running", "committed", "not_run")  # and it makes no progress
        with pytest.raises(IncompleteError) as raised:
            await bank.transfer_many(*columns, resume=result.progress)
        assert raised.value.result.statuses == ["unknown", "unknown", "not_run", "not_run"]
        answer("complete", "committed", "insufficient_funds")
        assert (await bank.transfer_many(*columns, resume=result.progress)).committed == 2
        with pytest.raises(ValueError, match="other transfers"):
            await bank.transfer_many([1], [2], [3], resume=result.progress)
    *first_keys, second_key = keys_sent(site)
    assert len(set(first_keys)) == 1 and second_key not in first_keys


@pytest.mark.parametrize(
    ("problem", "statuses"), [({"id": "b"}, ["committed", "not_run"]), ({}, ["unknown"] * 2)]
)
async def test_a_final_conflict_is_not_taken_for_never_sent(site, problem, statuses):
    site.answers["/api/transactions/bulk/"] = (409, {"code": "conflict", "retry": "no", **problem})
    site.answers["/api/transactions/bulk/b/"] = bulk_answer(
        "incomplete", "committed", "undone", reason="restored"
    )
    async with connect(f"{site.url}/?token=tok") as bank:
        with pytest.raises(IncompleteError) as raised:
            await bank.transfer_many([1, 2], [3, 4], [1, 1])
    assert raised.value.result.statuses == statuses


async def test_requests_that_were_answered_before_a_restore_are_asked_again(site, monkeypatch):
    def answer(incarnation, status):
        return bulk_answer("complete", status, incarnation=incarnation)

    incarnations = iter((1, 2))

    async def save(_):
        site.answers["/api/transactions/bulk/"] = answer(next(incarnations), "committed")

    monkeypatch.setattr(site_client, "BULK_REQUEST_MAX", 1)
    site.answers["/api/transactions/bulk/b/"] = answer(2, "undone")
    async with connect(f"{site.url}/?token=tok") as bank:
        with pytest.raises(IncompleteError, match="in a new call") as raised:
            await bank.transfer_many([1, 2], [3, 4], [1, 1], save=save)
    assert raised.value.result.statuses == ["not_run", "committed"]


async def test_a_cancelled_call_is_resumed_under_the_same_keys(site, monkeypatch):
    site.answers["/api/transactions/bulk/"] = bulk_answer("complete", "committed")
    monkeypatch.setattr(site_client, "BULK_REQUEST_MAX", 1)
    columns, saved = ([1, 2, 3], [4, 5, 6], [1, 1, 1]), []

    async def save(progress):
        saved.append(progress)
        if len(saved) == 2:
            call.cancel()
            await asyncio.sleep(0)  # the request itself may be answered without a wait

    async with connect(f"{site.url}/?token=tok") as bank:
        call = asyncio.create_task(bank.transfer_many(*columns, save=save))
        await asyncio.wait([call])
        assert bank.interrupted.statuses == ["committed", "unknown", "not_run"]
        assert (await bank.transfer_many(*columns, resume=bank.interrupted.progress)).committed == 3
    assert len(set(keys_sent(site))) == 3


@pytest.mark.parametrize(
    ("now", "known_as", "reason", "statuses"),
    [
        ({"bank": "b"}, None, "other_bank", ["unknown", "unknown"]),
        ({"bank": "b"}, "restored", "restored", ["committed", "not_run"]),
        ({"bank": None}, "restored", "no_answer", ["unknown", "unknown"]),
        ({"scope": "0b0b0b0b"}, None, "other_scope", ["unknown", "unknown"]),
        ({"scope": "0b0b0b0b"}, "no_majority", "other_scope", ["committed", "not_run"]),
        ({"bank": "a"}, "restored", None, ["committed", "committed"]),
        ({"bank": ""}, "restored", None, ["committed", "committed"]),
    ],
)
async def test_a_progress_is_sent_only_to_its_own_bank_and_scope(site, now, known_as, reason, statuses):
    async def call(**options):
        async with connect(f"{site.url}/?token=tok") as bank:
            try:
                return await bank.transfer_many([1, 2], [3, 4], [1, 1], **options)
            except IncompleteError as error:
                return error.result

    path = "/api/transactions/bulk/"
    site.answers[path] = bulk_answer("incomplete", "committed", "not_run", reason="no_majority")
    progress = (await call()).progress
    site.received_requests.clear()
    serve_clusters(site, **now)
    site.answers[path] = bulk_answer("complete", "committed", "committed")
    if known_as:
        site.answers[f"{path}b/"] = bulk_answer("incomplete", "committed", "not_run", reason=known_as)
    result = await call(resume=progress, deadline_s=0.2 if reason == "no_answer" else None)
    assert (result.reason, result.statuses, len(keys_sent(site))) == (reason, statuses, 0 if reason else 1)


async def test_only_a_progress_of_an_earlier_release_has_a_limit_of_age(site, monkeypatch):
    columns = ([1], [2], [3])
    former = msgspec.msgpack.encode(("k", time.time(), zlib.crc32(msgspec.msgpack.encode(columns)), 1))
    site.answers["/api/transactions/bulk/"] = site.answers[FORMER_KEY] = bulk_answer("complete", "committed")
    async with connect(f"{site.url}/?token=tok") as bank:
        assert (await bank.transfer_many(*columns, resume=former)).committed == 1
        assert keys_sent(site) == ["k-0"]
        present = (await bank.transfer_many(*columns)).progress
        monkeypatch.setattr(site_client, "time", SimpleNamespace(time=lambda: time.time() + 24 * 3_600))
        assert (await bank.transfer_many(*columns, resume=present)).committed == 1
        with pytest.raises(ValueError, match="too old"):
            await bank.transfer_many(*columns, resume=former)


@pytest.mark.parametrize(
    ("status", "code", "reason"), [(404, "not_found", "other_scope"), (503, "unavailable", "unavailable")]
)
async def test_a_progress_without_a_scope_runs_only_where_its_first_key_is_known(site, status, code, reason):
    columns = ([1], [2], [3])
    former = msgspec.msgpack.encode(("k", time.time(), zlib.crc32(msgspec.msgpack.encode(columns)), 1))
    site.answers["/api/transactions/bulk/"] = bulk_answer("complete", "committed")
    site.answers[FORMER_KEY] = (status, {"code": code})
    async with connect(f"{site.url}/?token=tok") as bank:
        with pytest.raises(IncompleteError) as raised:
            await bank.transfer_many(*columns, resume=former, deadline_s=0.3)
    result = raised.value.result
    assert (result.reason, result.statuses, keys_sent(site)) == (reason, ["unknown"], [])


async def test_an_abort_that_the_site_says_to_ask_about_again_is_not_final(site: FakeSite) -> None:
    """The site has heard from no node, so a restore may have made it a commit."""
    abort = {"outcome": "aborted", "reason": "lock_timeout", "retry": "same_key"}
    site.answers["/api/transactions/"] = (200, COMMITTED_RESPONSE | abort)
    async with connect(site.url) as bank:
        with pytest.raises(OutcomeUnknownError) as raised:
            await bank.transfer(1, 2, amount=2)
        site.answers["/api/transactions/"] = (200, COMMITTED_RESPONSE)
        assert (await bank.resolve(raised.value.result.id)).outcome == "committed"


async def test_a_reference_is_sent_with_every_try(site: FakeSite) -> None:
    site.answers["/api/transactions/"] = (500, {"code": "internal"})
    async with connect(site.url) as bank:
        with pytest.raises(OutcomeUnknownError) as raised:
            await bank.transfer(1, 2, amount=2, reference="order 17")
        site.answers["/api/transactions/"] = (200, COMMITTED_RESPONSE)
        await bank.resolve(raised.value.result.id)
        await bank.transfer(1, 2, amount=2)
        for bad in ("x" * 141, "a\nb", "\ud800", 17):
            with pytest.raises(ValueError, match=r"^reference: "):
                await bank.transfer(1, 2, amount=2, reference=bad)
    *tries, last = [body["reference"] for method, _, body, _ in site.received_requests if method == "POST"]
    assert (set(tries), last) == ({"order 17"}, None)


async def test_a_reference_is_refused_where_nothing_stores_it(site: FakeSite) -> None:
    async with connect(site.url) as bank:
        with pytest.raises(ValueError, match="connect by the site's URL"):
            await BankClient(bank.topology, "secret").transfer(1, 2, amount=2, reference="r")


async def test_a_conflict_that_says_no_is_not_repeated(site: FakeSite) -> None:
    site.answers["/api/transactions/"] = (409, {"code": "conflict", "reason": "other_bank", "retry": "no"})
    async with connect(site.url) as bank:
        with pytest.raises(OutcomeUnknownError, match="look at the accounts"):
            await bank.transfer(1, 2, amount=2)
    assert [method for method, *_ in site.received_requests].count("POST") == 1


@pytest.mark.parametrize(("reason", "may_commit"), [("coordinator_timeout", True), ("invalid", False)])
async def test_an_abort_says_whether_a_new_transaction_may_commit(site: FakeSite, reason, may_commit) -> None:
    site.answers["/api/transactions/"] = (200, {**COMMITTED_RESPONSE, "outcome": "aborted", "reason": reason})
    async with connect(site.url) as bank:
        with pytest.raises(AbortedError) as raised:
            await bank.transfer(1, 2, amount=2)
    assert ("under a new id" in str(raised.value)) == may_commit


async def test_the_error_for_a_malformed_id_shows_a_valid_one(site: FakeSite) -> None:
    site.answers["/api/transactions/"] = (200, COMMITTED_RESPONSE)
    async with connect(site.url) as bank:
        with pytest.raises(ValueError, match="not a transaction id") as raised:
            await bank.transfer(1, 2, amount=2, tx_id="order-17")
        await bank.transfer(1, 2, amount=2, tx_id=str(raised.value).split()[-1])


@pytest.mark.parametrize("call", ["transfer", "balance", "statement"])
async def test_the_accounts_are_counted_again_once_the_site_denies_one(site: FakeSite, call: str) -> None:
    count = "/api/accounts/count/?at_least=61"
    site.answers[count] = (200, {"count": 61})
    site.answers["/api/transactions/"] = (400, {"detail": "no account 61", "retry": "no"})
    arguments = (61, 1, 5) if call == "transfer" else (61,)
    async with connect(site.url) as bank:
        assert await bank.count_accounts(61) == 61
        site.answers[count] = (200, {"count": 60})  # the bank was reset
        with pytest.raises(ClientError):
            await getattr(bank, call)(*arguments, deadline_s=2)
        with pytest.raises(UnknownAccountError):
            await getattr(bank, call)(*arguments, deadline_s=2)


async def test_a_count_notices_a_reset(site: FakeSite) -> None:
    async with connect(site.url) as bank:
        for count in (61, 60):
            site.answers["/api/accounts/count/?at_least=61"] = (200, {"count": count})
            assert await bank.count_accounts(61) == count


async def test_a_repeat_that_cannot_count_the_accounts_may_have_paid(site: FakeSite) -> None:
    for path in ("/api/accounts/count/?at_least=61", "/api/transactions/"):
        site.answers[path] = (503, REFUSAL)
    async with connect(site.url) as bank:
        with pytest.raises(OutcomeUnknownError):
            await bank.transfer(1, 61, 5, tx_id=TX_ID, deadline_s=0.4)
