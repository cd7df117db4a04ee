"""``transfer_many`` in forced orders of events: callers that crash, clusters that stop, and restores."""

import asyncio

import numpy as np
import pytest

from consensus.backups import backup, restoring
from consensus.client import BulkResult, IncompleteError
from consensus.client.bulks import bulk_call
from consensus.client.bulks.shared import decode_progress, encode_progress
from tests.process.load import SETTLE_S
from tests.process.test_bulks import Books
from tests.virtual.bank import Setup, on_virtual_bank, until

pytestmark = pytest.mark.long
SMALL = Setup(accounts=60, balance=1_000)


@pytest.mark.parametrize("reason", ["closed", "reset"])
@on_virtual_bank(SMALL)
async def test_a_call_ends_with_its_client_or_its_bank(bank, reason: str) -> None:
    async with (
        bank.client() as client,
        bank.admin() as admin,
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
@on_virtual_bank(SMALL)
async def test_a_cancelled_call_is_resumed_by_the_same_client(bank) -> None:
    books = Books(bank)
    columns = books.draw(15_000)
    saved: list[bytes] = []

    async def save(progress: bytes) -> None:
        saved.append(progress)
        if len(saved) == 2:
            call.cancel()

    async with bank.client() as client:
        call = asyncio.create_task(client.transfer_many(*columns, deadline_s=SETTLE_S, save=save))
        with pytest.raises(asyncio.CancelledError):
            await call
        await books.pay(client, 500)  # this must not settle the outcomes of the first call
        books.enter(columns, await client.transfer_many(*columns, deadline_s=SETTLE_S, resume=saved[-1]))
    await books.check()


@pytest.mark.parametrize("error", [OSError, asyncio.CancelledError])
@on_virtual_bank(SMALL)
async def test_nothing_is_sent_if_saving_fails(bank, error: type[BaseException]) -> None:
    async def save(progress: bytes) -> None:
        await asyncio.sleep(0.01)  # the other lanes now wait for this save
        raise error

    books = Books(bank)
    async with bank.client() as client:
        await books.pay(client, 100)  # opens the sessions
        with pytest.raises(error):
            await client.transfer_many(*books.draw(100), save=save)
        await books.pay(client, 100)
    await books.check()


class Crash(Exception):
    pass


@pytest.mark.usefixtures("small_bulks")
@on_virtual_bank(SMALL)
async def test_a_call_that_crashes_at_any_save_is_resumed_exactly_once(bank) -> None:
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

        async with bank.client() as client:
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


@on_virtual_bank(Setup(clusters=3, nodes=1, accounts=600, balance=100_000))
async def test_callers_that_share_turns_learn_what_a_restore_has_left(bank, tmp_path):
    books, calls = Books(bank), []
    async with (
        bank.client() as client,
        bank.admin() as admin,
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
            await restoring.restore(admin, tmp_path / "bank.zip", print)
        seen = set()
        for columns, result in calls:
            statuses = (await client.resolve_many(result.progress, deadline_s=SETTLE_S)).statuses
            seen.update(statuses)
            paid = np.array(columns)[:, np.array(statuses) == "committed"]
            books.enter(paid.tolist(), BulkResult(bytes(paid.shape[1])))
    assert seen == {"committed", "not_run"}
    await books.check()


@on_virtual_bank(Setup(clusters=2, nodes=1, accounts=20, balance=1_000))
async def test_a_stopped_cluster_leaves_a_call_to_be_resumed(bank) -> None:
    books = Books(bank)
    async with bank.client(raises=True) as client:
        await books.pay(client, 100)
        columns = [11, 1, 1], [12, 11, 2], [1, 1, 1]
        bank.processes[2].pause(0.5)
        with pytest.raises(IncompleteError) as error:
            await client.transfer_many(*columns, deadline_s=0.3)
        first = error.value.result
        assert first.statuses[0] == "unknown" and first.statuses[1] in ("unknown", "not_run")
        books.enter(columns, await client.transfer_many(*columns, deadline_s=SETTLE_S, resume=first.progress))
    await books.check()


@pytest.mark.parametrize("fault", ["kill", "pause"])
@on_virtual_bank(Setup(clusters=3, nodes=1, accounts=30, balance=1_000))
async def test_transfers_among_the_other_clusters_commit_while_one_is_down(bank, fault) -> None:
    async with bank.client() as client, asyncio.timeout(SETTLE_S):
        while len((await client.transfer_many([1] * 3, [2, 11, 21], [1] * 3)).runs) > 1:
            pass
        if fault == "kill":
            bank.kill(3)
            bank.loop.call_later(3, bank.start, 3)
        else:
            bank.processes[3].pause(3)
        call = asyncio.create_task(client.transfer_many([3, 4, 5], [22, 6, 12], [7] * 3, deadline_s=SETTLE_S))
        while await client.balances([6, 12], deadline_s=SETTLE_S) != {6: 1_007, 12: 1_007}:  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        assert not call.done()
        assert (await call).committed == 3
        assert await client.balances([3, 4, 5, 22]) == {3: 993, 4: 993, 5: 993, 22: 1_007}


@on_virtual_bank(SMALL)
async def test_a_progress_pays_its_rest_once_whoever_resumes_it(bank) -> None:
    columns = [1, 21, 41], [2, 42, 3], [5, 5, 5]

    async def resume(progress: bytes) -> BulkResult:
        async with bank.client() as client:
            return await client.transfer_many(*columns, deadline_s=SETTLE_S, resume=progress)

    async with bank.client() as client:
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


@on_virtual_bank(Setup(clusters=2, nodes=1, accounts=20, balance=1_000))
async def test_a_progress_names_no_id_of_a_session_that_its_cluster_lacks(bank) -> None:
    saved: list[bytes] = []

    async def save(progress: bytes) -> None:
        saved.append(progress)

    bank.kill(2)
    async with bank.client() as client:
        await client.wait_open(client.new_tx_id(), [1], timeout_s=SETTLE_S)
        await client.transfer_many([11, 1], [12, 2], [1, 1], deadline_s=1, save=save)
    assert {flight.cluster for progress in saved for flight in decode_progress(progress).flights} == {1}


@on_virtual_bank(Setup(clusters=2, nodes=1, accounts=20, balance=1_000))
async def test_bulks_run_although_a_node_has_never_been_heard(bank) -> None:

    async def runs_as_bulk() -> bool:
        await until(lambda: bank.leader(1))
        async with bank.client() as client:
            result = await client.transfer_many([1, 2, 3], [2, 3, 1], [1_000, 2_000, 2_000], deadline_s=30)
            await client.transfer_many([1], [2], [1_000], deadline_s=30)
            await client.transfer(5, 4, 1)  # the two accounts below differ in their versions
            versions = (await client.transfer_many([6], [5], [1], deadline_s=30)).versions
            read = await client.read([5, 6])
        assert result.committed == 3
        assert versions == {account: version for account, (version, _) in read.values.items()}
        return result.runs[0].is_bulk

    bank.kill(2)
    bank.kill(1)
    bank.start(1)  # it has never heard of the other node
    assert await runs_as_bulk()


@on_virtual_bank(Setup(clusters=2, nodes=1, accounts=20))
async def test_the_first_call_of_a_client_belongs_to_the_first_bank_that_it_meets(bank):
    async def reset_once_paid():
        async with bank.client() as client, bank.admin() as admin:
            while await client.balance(2) == 100:
                pass
            await admin.reset()

    bank.network.cut(["main"], [2], 1)
    resetting = bank.process("operator").spawn(reset_once_paid())
    async with bank.client() as client:
        result = await client.transfer_many([1, 11], [2, 12], [5, 5])
        await resetting
        assert (result.reason, result.statuses) == ("reset", ["not_run"] * 2)
        assert await client.balances([2, 12]) == {2: 100, 12: 100}


@on_virtual_bank(SMALL)
async def test_unknown_accounts_fail_alone_and_a_progress_fits_only_its_own_transfers(bank) -> None:
    async with bank.client() as client:
        paid = await client.transfer_many([1, 61, 2, 3], [30, 2, 99, 4], [5] * 4)
        assert list(paid.statuses) == ["committed", "unknown_account", "unknown_account", "committed"]
        with pytest.raises(ValueError, match="other transfers"):
            await client.transfer_many([1, 61, 2, 3], [30, 2, 99, 4], [6] * 4, resume=paid.progress)
        assert await client.balances([1, 2, 3]) == {1: 995, 2: 1_000, 3: 995}
