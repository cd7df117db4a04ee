"""The site with a real bank of one cluster behind it: live stream, batches, faults and reset."""

import asyncio
import json
from collections.abc import Iterator
from datetime import date
from typing import Any

import pytest
import websockets

from consensus.cli.shell.rest import SiteBackend
from consensus.client import HistoryError, connect, site_client
from consensus.client.statements.statement import Request
from consensus.protocol import topology_file
from consensus.trace import fold
from tests.process.served import RunningBank, runbank
from tests.process.small_bank import small_topology

pytestmark = [pytest.mark.process, pytest.mark.timeout(240)]
WAIT_S = 60


@pytest.fixture(scope="module")
def shared_bank(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningBank]:
    """One bank for all tests of this module. At teardown, the site's log must show no unexpected error."""
    data_folder = tmp_path_factory.mktemp("end-to-end") / "bank"
    config = data_folder.with_suffix(".yaml")
    # One cluster of three nodes, and 90 accounts with a balance of 10 each.
    config.write_text(topology_file.dump(small_topology(1, 3, 90, 10)), encoding="utf-8")
    with runbank(data_folder, "--config", str(config)) as bank:
        bank.folder = data_folder
        yield bank
    log = (data_folder / "logs" / "site.log").read_text(encoding="utf-8")
    assert "Traceback" not in log, log
    assert "unforeseen" not in log, log


@pytest.fixture
async def bank(shared_bank: RunningBank) -> RunningBank:
    """The shared bank, with every node up and all accounts reset to their initial balances."""

    async def fetch_nodes() -> list[dict[str, Any]]:
        nodes: list[dict[str, Any]] = (await call_api(shared_bank, "GET", "nodes/"))[1]["results"]
        return nodes

    await poll_until(fetch_nodes, lambda rows: all(row["state"] == "up" for row in rows))
    assert (await call_api(shared_bank, "POST", "reset/"))[0] == 200
    await poll_until(lambda: call_api(shared_bank, "GET", "health/ready/"), is_ok)
    return shared_bank


async def call_api(
    bank: RunningBank, method: str, path: str, body: Any = None, **headers: str
) -> tuple[int, Any]:
    """Send a request to the REST API, and return the status and the JSON body."""
    return await asyncio.to_thread(bank.rest, method, path, body, **headers)


def is_ok(response: tuple[int, Any]) -> bool:
    status, _ = response
    return status == 200


async def poll_until(fetch: Any, condition: Any) -> Any:
    """Await ``fetch()`` repeatedly until its result meets ``condition``, and return that result."""
    async with asyncio.timeout(WAIT_S):
        while not condition(result := await fetch()):  # noqa: ASYNC110  (polls another process)
            await asyncio.sleep(0.05)
    return result


def connect_live_stream(bank: RunningBank) -> Any:
    url = f"{bank.base.replace('http', 'ws')}/ws/live/"
    return websockets.connect(url, additional_headers={"Authorization": f"Token {bank.token}"})


async def _follow_until(socket: Any, state: dict[str, Any], condition: Any) -> dict[str, Any]:
    """Apply the live stream's messages to ``state`` until it meets ``condition``, and return the new state.

    A ``key`` message holds a complete state. A ``frame`` holds events, and must be acknowledged by number.
    """
    async with asyncio.timeout(WAIT_S):
        while not condition(state):
            message = json.loads(await socket.recv())
            assert message["type"] in ("frame", "key"), message
            if message["type"] == "key":
                state = message["state"]
                continue
            await socket.send(json.dumps({"type": "ack", "f": message["f"]}))
            state = fold.fold_all(state, message["events"])
    return state


async def test_the_live_stream_shows_transfers_failures_and_elections(bank: RunningBank) -> None:
    async with connect_live_stream(bank) as socket:
        state = await _follow_until(socket, fold.empty(), lambda s: s["clusters"])
        state = await _follow_until(socket, state, lambda s: s["clusters"]["1"]["leader"] == 1)
        status, transfer = await call_api(
            bank, "POST", "transactions/", {"sender": 1, "receiver": 2, "amount": 3}
        )
        assert (status, transfer["outcome"]) == (200, "committed")
        slot = transfer["positions"][0]["slot"]
        state = await _follow_until(
            socket, state, lambda s: all(node["applied"] >= slot for node in s["nodes"].values())
        )
        state = await _follow_until(
            socket, state, lambda s: any(tx["id"] == transfer["id"] and tx["outcome"] for tx in s["tx"])
        )
        state = await _follow_until(
            socket, state, lambda s: all(check["ok"] for check in s["checks"].values())
        )
        assert (await call_api(bank, "POST", "nodes/1/fail/"))[0] == 200
        state = await _follow_until(socket, state, lambda s: s["nodes"]["1"]["up"] == "failed")
        state = await _follow_until(socket, state, lambda s: s["clusters"]["1"]["leader"] in (2, 3))
        assert state["clusters"]["1"]["elections"] >= 1
        _, transfer = await call_api(bank, "POST", "transactions/", {"sender": 1, "receiver": 2, "amount": 3})
        assert transfer["outcome"] == "committed"
        # The second element of a ballot is the node that leads it.
        assert transfer["positions"][0]["ballot"][1] == state["clusters"]["1"]["leader"]
        _, account = await call_api(bank, "GET", "accounts/1/replicas/")
        assert [(row["node"], row["balance"]) for row in account["replicas"] if row["node"] == 1] == [(1, 7)]
        assert (await call_api(bank, "POST", "nodes/1/recover/"))[0] == 200
        await _follow_until(
            socket, state, lambda s: s["nodes"]["1"]["up"] == "up" and s["nodes"]["1"]["lag"] == 0
        )
    view_history = (await call_api(bank, "GET", "views/"))[1]["results"][0]
    assert view_history["views"][-1]["leader"] in (2, 3)


async def test_a_statement_is_the_same_by_folder_by_url_and_in_the_shell(
    bank: RunningBank, monkeypatch
) -> None:
    monkeypatch.setattr(site_client, "STATEMENT_LINES_MAX", 2)
    async with connect(bank.folder) as by_folder, connect(bank.url) as by_url:
        await by_url.transfer(1, 2, 3)
        await by_folder.transfer_many([1] * 5, range(11, 16), [1] * 5)
        await by_folder.submit([(1, 2), (3, -1), (4, -1)])
        whole, page = await by_folder.statement(1), await by_folder.statement(1, limit=3)
        assert [line.amount for line in whole.results] == [2, -1, -1, -1, -1, -1, -3]
        for options in (
            {},
            {"limit": 3},
            {"cursor": page.next},
            {"since": date.min},
            {"since": whole.results[1].time, "limit": 5},
            {"until": whole.results[0].time},
        ):
            assert await by_url.statement(1, **options) == await by_folder.statement(1, **options), options
        for client in (by_url, by_folder):  # each gives the time at which it has read the account
            unended = await client.statement(1, since=date.min, until=date.max)
            assert (unended.results, unended.closing_known) == (whole.results, False)
        shell = SiteBackend(bank.url, "")
        assert await shell.statement(1, 3) == page
        two_rows = await by_folder.statement_for(Request(1, None, None, 2, None, whole_bulks=True))
        assert two_rows == await by_folder.statement(1, limit=6)
        table = (await shell.download("accounts/1/statement.csv")).decode().splitlines()
        assert [row.split(",")[3] for row in table[1:-1]] == [str(line.amount) for line in whole.results]
        await shell.flush()
        await by_url.transfer(1, 2, 1)
        with pytest.raises(HistoryError, match="reset"):
            await by_url.statement(1, cursor=page.next)


async def test_batches_keep_the_total_and_the_replicas_equal(bank: RunningBank) -> None:
    items = [{"sender": 1 + n % 45, "receiver": 46 + n % 45, "amount": 1 + n % 2} for n in range(500)]
    status, batch = await call_api(bank, "POST", "transactions/batch/", items, **{"Idempotency-Key": "batch"})
    assert status == 200
    outcomes = [result["outcome"] for result in batch["results"]]
    assert set(outcomes) == {"committed", "aborted"}
    retried_batch = (
        await call_api(bank, "POST", "transactions/batch/", items, **{"Idempotency-Key": "batch"})
    )[1]
    assert retried_batch == batch
    item = (await call_api(bank, "GET", f"transactions/{batch['results'][77]['id']}/"))[1]
    assert (item["outcome"], item["positions"]) == (outcomes[77], batch["results"][77]["positions"])
    assert (await call_api(bank, "GET", "accounts/summary/"))[1]["total"] == 900
    listed = [row["balance"] for row in (await call_api(bank, "GET", "accounts/"))[1]["results"]]
    ids = ",".join(map(str, range(len(listed), 0, -1)))
    assert (await call_api(bank, "GET", f"accounts/balances/?ids={ids}"))[1]["balances"] == listed[::-1]
    for bad, status in (
        ("1,99999", 404),
        (2**63 - 1, 404),
        ("1,", 400),
        ("0", 400),
        ("1," * 1_000 + "1", 400),
    ):
        assert (await call_api(bank, "GET", f"accounts/balances/?ids={bad}"))[0] == status

    async def fetch_nodes() -> list[dict[str, Any]]:
        return [(await call_api(bank, "GET", f"nodes/{node}/"))[1] for node in (1, 2, 3)]

    await poll_until(fetch_nodes, lambda rows: len({row["applied"] for row in rows}) == 1)
    exports = [(await call_api(bank, "GET", f"nodes/{node}/export/"))[1]["accounts"] for node in (1, 2, 3)]
    assert exports[0] == exports[1] == exports[2]
    assert sum(row["balance"] for row in exports[0]) == 900


async def test_cluster_without_a_majority_commits_nothing_until_it_is_healed(bank: RunningBank) -> None:
    transfer = {"sender": 1, "receiver": 2, "amount": 1}
    for node in (2, 3):
        status, body = await call_api(bank, "POST", f"nodes/{node}/fail/")
        assert status == 200, body
    status, body = await call_api(bank, "POST", "transactions/", transfer, **{"Idempotency-Key": "cut"})
    assert status in (202, 503), body
    assert (await call_api(bank, "GET", "health/ready/"))[0] == 503
    assert (await call_api(bank, "POST", "faults/heal/"))[0] == 200
    await poll_until(lambda: call_api(bank, "GET", "health/ready/"), is_ok)
    status, body = await poll_until(
        lambda: call_api(bank, "POST", "transactions/", transfer, **{"Idempotency-Key": "cut"}),
        is_ok,
    )
    assert body["outcome"] in ("committed", "aborted")
    retry_body = (await call_api(bank, "POST", "transactions/", transfer, **{"Idempotency-Key": "cut"}))[1]
    assert retry_body == body
    balance = (await call_api(bank, "GET", "accounts/1/"))[1]["balance"]
    assert balance == (9 if body["outcome"] == "committed" else 10)


async def test_reset_restores_the_accounts_and_keeps_the_transaction_history(bank: RunningBank) -> None:
    transfer = {"sender": 1, "receiver": 2, "amount": 4}
    transfer_before = (await call_api(bank, "POST", "transactions/", transfer))[1]
    # Every reset starts a new incarnation of the bank.
    incarnation = (await call_api(bank, "GET", "nodes/1/"))[1]["incarnation"]
    status, body = await call_api(bank, "POST", "reset/")
    assert (status, body["incarnation"]) == (200, incarnation + 1), body
    _, account = await poll_until(lambda: call_api(bank, "GET", "accounts/1/"), is_ok)
    assert (account["balance"], account["version"]) == (10, 0)
    assert (await call_api(bank, "GET", "nodes/2/db/"))[1]["results"] == []
    transfer_after = (await call_api(bank, "POST", "transactions/", transfer))[1]
    assert (transfer_after["outcome"], transfer_after["accounts"]["1"]) == (
        "committed",
        {"version": 1, "balance": 6},
    )
    assert transfer_after["id"] != transfer_before["id"]
    rows = (await call_api(bank, "GET", "transactions/"))[1]["results"]
    assert [row["id"] for row in rows[:2]] == [transfer_after["id"], transfer_before["id"]]
