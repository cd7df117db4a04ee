"""``transfer_many`` on real nodes: statuses, order, moves, failures, and a caller that crashes."""

from __future__ import annotations

import asyncio
import random
import subprocess
import sys
from array import array
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from consensus.client import BankClient, BulkResult, IncompleteError, Level, SyncBankClient, bulk_call
from consensus.client.admin_client import AdminClient
from consensus.client.bulks import decode_progress, encode_progress
from consensus.protocol.topology import Node
from consensus.protocol.types import AMOUNT_MAX
from consensus.supervisor import backup
from consensus.supervisor.launcher import LocalBank
from tests.process.conftest import NewBank
from tests.process.load import SETTLE_S, check_replicas_agree, leader_of
from tests.process.served import ROOT
from tests.process.small_bank import small_topology
from tests.process.test_migration import move_accounts

Columns = tuple[list[int], list[int], list[int]]


@pytest.fixture
async def bank(bank: LocalBank) -> LocalBank:
    """A new bank takes bulks only once its leaders have heard from all nodes. These transfers all abort."""
    async with BankClient(bank.topology, bank.secret) as client, asyncio.timeout(SETTLE_S):
        while True:
            result = await client.transfer_many([1, 21, 41], [2, 22, 42], [AMOUNT_MAX] * 3)
            if result.complete and all(run.is_bulk for run in result.runs):
                return bank


class Books:
    """The balances that follow from the statuses."""

    def __init__(self, bank: LocalBank) -> None:
        self.bank = bank
        self.balances = dict.fromkeys(range(1, bank.topology.accounts + 1), bank.topology.initial_balance)
        self._random = random.Random(1)

    def draw(self, count: int) -> Columns:
        pairs = [self._random.sample(range(1, len(self.balances) + 1), 2) for _ in range(count)]
        return [s for s, _ in pairs], [r for _, r in pairs], [self._random.randint(1, 400) for _ in pairs]

    def enter(self, columns: Columns, result: BulkResult) -> None:
        assert result.complete, (result, result.reason)
        for sender, receiver, amount, status in zip(*columns, result.statuses, strict=True):
            assert status in ("committed", "insufficient_funds")
            if status == "committed":
                self.balances[sender] -= amount
                self.balances[receiver] += amount

    async def pay(self, client: BankClient, count: int) -> BulkResult:
        columns = self.draw(count)
        result = await client.transfer_many(*columns, deadline_s=SETTLE_S)
        self.enter(columns, result)
        return result

    async def check(self) -> None:
        async with BankClient(self.bank.topology, self.bank.secret) as client:
            assert await client.balances(self.balances, deadline_s=SETTLE_S) == self.balances


async def test_each_transfer_gets_its_status_in_the_order_given(bank: LocalBank) -> None:
    rows = [
        (1, 2, 1_000, "committed"),
        (2, 3, 2_000, "committed"),  # only with the money of the first
        (1, 3, 1, "insufficient_funds"),
        (1, 61, 1, "unknown_account"),
        (-4, 1, 1, "unknown_account"),
        (4, 21, 600, "committed"),
        (4, 22, 600, "insufficient_funds"),
        (4, 21, 400, "committed"),
        (41, 5, AMOUNT_MAX, "insufficient_funds"),
    ]
    senders, receivers, amounts, statuses = zip(*rows, strict=True)
    async with BankClient(bank.topology, bank.secret) as client:
        result = await client.transfer_many(np.array(senders), array("i", receivers), amounts, deadline_s=30)
        assert result.statuses == list(statuses)
        assert result.versions == {1: 1, 2: 1, 3: 1, 4: 1, 21: 1}
        assert sorted(run.result.clusters for run in result.runs if run.is_bulk) == [(1, 2), (3,)]
        assert sorted(list(run.destinations) for run in result.runs) == [[1], [1, 1, 1, 2, 2, 2]]
        assert type(result.runs) is list and {type(run.result.stored.legs) for run in result.runs} == {tuple}
        for account, balance in {1: 0, 2: 0, 3: 3_000, 4: 0, 21: 2_000}.items():
            read = await client.read([account], Level.RYW, versions=[result.versions[account]])
            assert read.values == {account: (1, balance)}
        assert len(await client.transfer_many([], [], [])) == 0


async def test_a_call_is_cut_into_bulks_that_a_leader_takes_whole(new_bank: NewBank) -> None:
    bank = await new_bank(2, 1, 14_000, 1_000)
    books = Books(bank)
    async with BankClient(bank.topology, bank.secret) as client, asyncio.timeout(SETTLE_S):
        while not all(run.is_bulk for run in (await books.pay(client, 20)).runs):
            pass
        result = await books.pay(client, 70_000)
    assert all(len(run.result.stored.statuses) == len(run.rows) for run in result.runs)
    assert max(len(run.rows) for run in result.runs) > 3_000
    await books.check()


async def test_blocking_client_saves_its_progress(bank: LocalBank) -> None:
    def pay() -> None:
        saved: list[bytes] = []
        with SyncBankClient(bank.topology, bank.secret) as client:
            result = client.transfer_many([1, 2], [2, 30], [5, 5_000], deadline_s=30, save=saved.append)
            assert result.counts == {"committed": 1, "insufficient_funds": 1}
            assert client.resolve_many(saved[-1]).codes == result.codes
            with pytest.raises(ValueError, match="other transfers"):
                client.transfer_many([1, 2], [2, 30], [5, 5_001], resume=saved[-1])
            with pytest.raises(ValueError, match="damaged"):
                client.resolve_many(saved[-1][:-1])

    await asyncio.to_thread(pay)


async def test_outcomes_are_deleted_when_the_client_is_done(bank: LocalBank) -> None:
    async with BankClient(bank.topology, bank.secret) as client:
        result = await client.transfer_many([1], [2], [1], deadline_s=SETTLE_S)
    async with BankClient(bank.topology, bank.secret) as other, asyncio.timeout(SETTLE_S):
        while (await other.resolve(result.runs[0].result.id, cluster=1)).reason != "session_expired":
            pass


@pytest.mark.parametrize("reason", ["closed", "reset"])
async def test_a_call_ends_with_its_client_or_its_bank(bank: LocalBank, reason: str) -> None:
    async with (
        BankClient(bank.topology, bank.secret) as client,
        AdminClient(bank.topology, bank.secret) as admin,
    ):
        saved: list[bytes] = []

        async def save(progress: bytes) -> None:
            saved.append(progress)
            if len(saved) == 2:
                incarnation = client.incarnation
                await (client.close() if reason == "closed" else admin.reset())
                while reason == "reset" and client.incarnation == incarnation:  # noqa: ASYNC110
                    await asyncio.sleep(0.01)

        result = await client.transfer_many(
            [1, 2] * 4_500, [2, 1] * 4_500, [1] * 9_000, deadline_s=SETTLE_S, save=save
        )
    paid = 8_000 if reason == "closed" else 0
    assert (result.reason, result.statuses) == (reason, ["committed"] * paid + ["not_run"] * (9_000 - paid))


@pytest.fixture
def small_bulks(monkeypatch: pytest.MonkeyPatch) -> None:
    """With these, 15,000 transfers need several bulks in each lane."""
    monkeypatch.setattr(bulk_call, "BULK_MAX", 1_300)


@pytest.mark.usefixtures("small_bulks")
async def test_a_cancelled_call_is_resumed_by_the_same_client(bank: LocalBank) -> None:
    books = Books(bank)
    columns = books.draw(15_000)
    saved: list[bytes] = []

    async def save(progress: bytes) -> None:
        saved.append(progress)
        if len(saved) == 2:
            call.cancel()

    async with BankClient(bank.topology, bank.secret) as client:
        call = asyncio.create_task(client.transfer_many(*columns, deadline_s=SETTLE_S, save=save))
        with pytest.raises(asyncio.CancelledError):
            await call
        await books.pay(client, 500)  # this must not settle the outcomes of the first call
        books.enter(columns, await client.transfer_many(*columns, deadline_s=SETTLE_S, resume=saved[-1]))
    await books.check()


@pytest.mark.parametrize("error", [OSError, asyncio.CancelledError])
async def test_nothing_is_sent_if_saving_fails(bank: LocalBank, error: type[BaseException]) -> None:
    async def save(progress: bytes) -> None:
        await asyncio.sleep(0.01)  # the other lanes now wait for this save
        raise error

    books = Books(bank)
    async with BankClient(bank.topology, bank.secret) as client:
        await books.pay(client, 100)  # opens the sessions
        with pytest.raises(error):
            await client.transfer_many(*books.draw(100), save=save)
        await books.pay(client, 100)
    await books.check()


class Crash(Exception):
    pass


@pytest.mark.usefixtures("small_bulks")
async def test_a_call_that_crashes_at_any_save_is_resumed_exactly_once(bank: LocalBank) -> None:
    books = Books(bank)
    columns = books.draw(15_000)
    stored: bytes | None = None
    for life in range(100):
        saves_left = life % 4 + 1

        async def save(progress: bytes, *, is_written: bool = life % 3 == 0) -> None:
            nonlocal stored, saves_left
            saves_left -= 1
            if saves_left or is_written:
                stored = progress
            if not saves_left:
                raise Crash

        async with BankClient(bank.topology, bank.secret) as client:
            try:
                result = await client.transfer_many(*columns, deadline_s=SETTLE_S, save=save, resume=stored)
            except Crash:
                await asyncio.sleep(0.02)  # what is in flight runs, but its outcome is not saved
                continue
            assert life > 1
            books.enter(columns, result)
            again = await client.transfer_many(*columns, resume=stored)
            assert (again.codes, again.runs) == (result.codes, [])
            return await books.check()
    pytest.fail("the call never came to its end")


async def test_bulks_beside_singles_moves_and_a_killed_leader(bank: LocalBank) -> None:
    books = Books(bank)
    is_over = False

    async def pay_bulks() -> None:
        async with BankClient(bank.topology, bank.secret) as client:
            while not is_over:
                await books.pay(client, 400)

    async def pay_singles() -> None:
        async with BankClient(bank.topology, bank.secret) as client:
            while not is_over:
                (sender,), (receiver,), (amount,) = columns = books.draw(1)
                result = await client.transfer(sender, receiver, amount, deadline_s=SETTLE_S)
                assert result.final
                if result.outcome == "committed":
                    books.enter(columns, BulkResult(b"\0"))

    async def disturb() -> None:
        nonlocal is_over
        part = await move_accounts(bank, 0, 1, 2, {1, 2, 3})
        bank.restart(await leader_of(bank, 2))
        part = await move_accounts(bank, part, 2, 3, {1, 2, 21})
        await move_accounts(bank, part, 3, 1, {1, 41})
        is_over = True

    await asyncio.gather(pay_bulks(), pay_bulks(), pay_singles(), disturb())
    async with BankClient(bank.topology, bank.secret) as newcomer:  # it knows of no move
        await books.pay(newcomer, 3_000)
    await books.check()
    for cluster in bank.topology.clusters:
        await check_replicas_agree(bank, cluster.members)


@pytest.mark.parametrize("accounts", [600, 30_000])
async def test_callers_that_share_turns_outlive_a_killed_cluster(new_bank, accounts):
    bank = await new_bank(3, 1, accounts, 1_000)
    books = Books(bank)
    async with BankClient(bank.topology, bank.secret) as client:
        while len((await books.pay(client, 60)).runs) > 3:
            pass
        calls = [asyncio.create_task(books.pay(client, 900)) for _ in range(8)]
        await asyncio.wait(calls, return_when=asyncio.FIRST_COMPLETED)
        bank.kill(1)
        bank.spawn(1)
        await asyncio.gather(*calls)
    await books.check()


@pytest.mark.deep
async def test_callers_that_share_turns_learn_what_a_restore_has_left(new_bank, tmp_path):
    bank = await new_bank(3, 1, 600, 100_000)
    books, calls = Books(bank), []
    async with (
        BankClient(bank.topology, bank.secret) as client,
        AdminClient(bank.topology, bank.secret) as admin,
    ):
        while len((await books.pay(client, 60)).runs) > 3:
            pass
        incarnation = client.incarnation

        async def pay():
            columns = books.draw(900)
            calls.append((columns, await client.transfer_many(*columns, deadline_s=SETTLE_S)))

        async def pay_until_restored():
            while client.incarnation == incarnation:
                await pay()

        async with asyncio.TaskGroup() as callers:
            for _ in range(4):
                callers.create_task(pay_until_restored())
            await pay()
            await backup.save(admin, tmp_path / "bank.zip", print)
            await pay()
            await backup.restore(admin, tmp_path / "bank.zip", print)
        seen = set()
        for columns, result in calls:
            statuses = (await client.resolve_many(result.progress, deadline_s=SETTLE_S)).statuses
            seen.update(statuses)
            paid = np.array(columns)[:, np.array(statuses) == "committed"]
            books.enter(paid.tolist(), BulkResult(bytes(paid.shape[1])))
    assert seen == {"committed", "not_run"}
    await books.check()


async def test_a_stopped_cluster_leaves_a_call_to_be_resumed(new_bank: NewBank) -> None:
    bank = await new_bank(2, 1, 20, 1_000)
    books = Books(bank)
    async with BankClient(bank.topology, bank.secret, raises=True) as client:
        await books.pay(client, 100)
        columns = [11, 1, 1], [12, 11, 2], [1, 1, 1]
        bank.pause(2)
        with pytest.raises(IncompleteError) as error:
            await client.transfer_many(*columns, deadline_s=0.3)
        bank.resume(2)
        first = error.value.result
        assert first.statuses[0] == "unknown" and first.statuses[1] in ("unknown", "not_run")
        books.enter(columns, await client.transfer_many(*columns, deadline_s=SETTLE_S, resume=first.progress))
    await books.check()


@pytest.mark.parametrize("fault", ["kill", "pause"])
async def test_transfers_among_the_other_clusters_commit_while_one_is_down(new_bank: NewBank, fault) -> None:
    bank = await new_bank(3, 1, 30, 1_000)
    async with BankClient(bank.topology, bank.secret) as client, asyncio.timeout(SETTLE_S):
        while len((await client.transfer_many([1] * 3, [2, 11, 21], [1] * 3)).runs) > 1:
            pass
        getattr(bank, fault)(3)
        call = asyncio.create_task(client.transfer_many([3, 4, 5], [22, 6, 12], [7] * 3, deadline_s=SETTLE_S))
        while await client.balances([6, 12], deadline_s=SETTLE_S) != {6: 1_007, 12: 1_007}:  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        assert not call.done()
        (bank.spawn if fault == "kill" else bank.resume)(3)
        assert (await call).committed == 3
        assert await client.balances([3, 4, 5, 22]) == {3: 993, 4: 993, 5: 993, 22: 1_007}


async def test_a_progress_pays_its_rest_once_whoever_resumes_it(bank: LocalBank) -> None:
    columns = [1, 21, 41], [2, 42, 3], [5, 5, 5]

    async def resume(progress: bytes) -> BulkResult:
        async with BankClient(bank.topology, bank.secret) as client:
            return await client.transfer_many(*columns, deadline_s=SETTLE_S, resume=progress)

    async with BankClient(bank.topology, bank.secret) as client:
        progress = (await client.transfer_many(*columns, deadline_s=0)).progress
        as_of_release_0_3 = encode_progress(decode_progress(progress)[:3])
        for each in (progress, as_of_release_0_3):
            results = await asyncio.gather(resume(each), resume(each), resume(each))
            assert sorted(result.statuses for result in results) == [
                ["committed"] * 3,
                *[["unknown"] * 3] * 2,
            ]
            loser = next(result for result in results if result.reason == "resumed")
            assert (await resume(loser.progress)).reason == "resumed"
        assert await client.balance(2) == 1_010


async def test_a_progress_names_no_id_of_a_session_that_its_cluster_lacks(new_bank: NewBank) -> None:
    bank = await new_bank(2, 1, 20, 1_000)
    saved: list[bytes] = []

    async def save(progress: bytes) -> None:
        saved.append(progress)

    bank.kill(2)
    async with BankClient(bank.topology, bank.secret) as client:
        await client.wait_open(client.new_tx_id(), [1], timeout_s=SETTLE_S)
        await client.transfer_many([11, 1], [12, 2], [1, 1], deadline_s=1, save=save)
    assert {flight.cluster for progress in saved for flight in decode_progress(progress).flights} == {1}


async def test_bulks_wait_until_every_node_has_announced_its_level(new_bank: NewBank) -> None:
    bank = await new_bank(2, 1, 20, 1_000)

    async def runs_as_bulk() -> bool:
        await bank.wait_ready(clusters=[1])
        async with BankClient(bank.topology, bank.secret) as client:
            result = await client.transfer_many([1, 2, 3], [2, 3, 1], [1_000, 2_000, 2_000], deadline_s=30)
            await client.transfer_many([1], [2], [1_000], deadline_s=30)
            await client.transfer(5, 4, 1)  # the two accounts below differ in their versions
            versions = (await client.transfer_many([6], [5], [1], deadline_s=30)).versions
            read = await client.read([5, 6])
        assert result.committed == 3
        assert versions == {account: version for account, (version, _) in read.values.items()}
        return result.runs[0].is_bulk

    bank.kill(2)
    bank.restart(1)  # it has never heard of the other node
    assert not await runs_as_bulk()
    bank.spawn(2)
    async with asyncio.timeout(SETTLE_S):
        while not await runs_as_bulk():
            pass
    bank.kill(2)
    bank.restart(1)
    assert await runs_as_bulk(), "the level is in the log"


@pytest.mark.deep
@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    ("commit", "has_bulks"), [("826920b7", False), ("66c66e5a", True)], ids=["0.2", "0.4"]
)
async def test_an_older_bank_is_upgraded_under_load_and_then_takes_packed_bulks(
    tmp_path: Path, commit: str, has_bulks: bool
) -> None:
    released = tmp_path / "released"
    released.mkdir()
    archive = subprocess.run(
        ["git", "archive", commit, "consensus"], cwd=ROOT, capture_output=True, check=False
    )
    if archive.returncode:
        pytest.skip(f"this checkout lacks the commit {commit}")
    subprocess.run(["tar", "x"], cwd=released, input=archive.stdout, check=True)
    upgraded: set[int] = set()

    def command(node: Node, config: Path, data: Path, bootstrap: bool) -> list[str]:
        python = ["env", "-C", ROOT if node.id in upgraded else released, "PYTHONPATH=.", sys.executable]
        arguments: list[Any] = ["-m", "consensus.node", "--node", node.id, "--config", config, "--data", data]
        return [*map(str, python + arguments), *["--bootstrap"] * bootstrap]

    async with (
        LocalBank(small_topology(2, 3, 60, 1_000), tmp_path / "bank", command=command) as bank,
        BankClient(bank.topology, bank.secret) as client,
    ):
        books = Books(bank)
        for node in (1, 4, 2, 3, 5, 6):
            async with asyncio.timeout(SETTLE_S):
                while has_bulks and len((await books.pay(client, 60)).runs) != 4:  # one for each pair
                    pass
            runs = (await books.pay(client, 60)).runs
            assert any(run.is_bulk for run in runs) == has_bulks
            assert all(len(set(run.destinations)) == 1 for run in runs)
            for cluster in bank.topology.clusters:  # old and new nodes hash the same
                await check_replicas_agree(bank, cluster.members)
            load = asyncio.create_task(books.pay(client, 200_000 if has_bulks else 200))
            await asyncio.sleep(0.05)
            upgraded.add(node)
            bank.restart(node)
            await load
            await bank.wait_ready()
        async with asyncio.timeout(SETTLE_S):
            while len((await books.pay(client, 60)).runs) != 2:  # one for each paying cluster
                pass
        await books.pay(client, 5_000)
        await books.check()
        for cluster in bank.topology.clusters:
            await check_replicas_agree(bank, cluster.members)
