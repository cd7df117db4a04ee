"""A small ``transfer_many`` does no work that only a large one needs."""

import asyncio
import itertools
import pickle
import tracemalloc
from unittest.mock import patch

import pytest

from consensus.client.bulks import call_record, restored
from consensus.client.bulks.shared import Flight
from consensus.protocol.types import TxId
from tests.virtual.bank import Setup, on_virtual_bank

ACCOUNTS = 200_000


@on_virtual_bank(Setup(clusters=1, nodes=1, accounts=ACCOUNTS, balance=10))
async def test_a_call_in_one_cluster_needs_no_task_and_no_table_of_all_accounts(bank):
    columns = [ACCOUNTS, 7, ACCOUNTS], [7, 150_000, 3], [6, 16, 6]
    async with bank.client() as client:
        await client.transfer_many([1], [2], [1])
        seen = []

        def save(_):
            seen.append((asyncio.current_task(), tracemalloc.get_traced_memory()[1]))

        tracemalloc.start()
        try:
            result = await client.transfer_many(*columns, save=save)
        finally:
            tracemalloc.stop()
        task, peak_bytes = seen[0]  # the bulk is made, and about to be sent
        assert task is asyncio.current_task()
        assert peak_bytes < ACCOUNTS // 2
        assert result.statuses == ["committed", "committed", "insufficient_funds"]
        assert await client.balances([3, 7, 150_000, ACCOUNTS]) == {3: 10, 7: 0, 150_000: 26, ACCOUNTS: 4}


@on_virtual_bank(Setup(clusters=1, nodes=1, accounts=10, balance=10))
async def test_progress_and_runs_are_made_once_they_are_read_and_tell_of_the_call_as_it_was(bank):
    senders, receivers, amounts = columns = [1, 2], [2, 3], [4, 15]
    with (
        patch.object(call_record, "encode_progress", wraps=call_record.encode_progress) as encode,
        patch.object(call_record, "Run", wraps=call_record.Run) as make_run,
    ):
        async with bank.client() as client:
            result = await client.transfer_many(*columns)
        assert result.statuses == ["committed", "insufficient_funds"]
        copy = pickle.loads(pickle.dumps(result))
        assert (encode.call_count, make_run.call_count) == (0, 0)
        senders[0] = 9
        assert result.progress is result.progress and result.runs is result.runs
        assert (encode.call_count, make_run.call_count) == (1, 1)
    assert copy == result and result.versions == {1: 1, 2: 1}
    async with bank.client() as client:
        again = await client.transfer_many([1, 2], receivers, amounts, resume=result.progress)
        assert again.codes == result.codes and not again.runs
        assert await client.balances([1, 2, 3]) == {1: 6, 2: 14, 3: 10}


@pytest.mark.parametrize("step", [1, 3])
def test_a_decision_keeps_its_rows_with_and_without_gaps(step):
    for first, count in itertools.product((0, 5), range(1, 20)):
        rows = list(range(first, first + step * count, step))
        decision = restored.decision_of(Flight(TxId(b"s", 1), 1, 0, rows), slot=1)
        assert restored.rows_of(decision).tolist() == rows


THREE = Setup(clusters=3, nodes=1, accounts=900, balance=1_000)


async def calls_at_once(bank, columns):
    """The results, and the most bulks that were unanswered at one time."""
    async with bank.client() as client:
        await client.transfer_many([1, 301, 601], [301, 601, 1], [1] * 3)
        calls = asyncio.gather(*(client.transfer_many(*each, [1] * len(each[0])) for each in columns))
        most = 0
        while not calls.done():
            most = max(most, client.dispatcher.sessions.outstanding)
            await asyncio.sleep(0.001)
    assert all(result.committed == len(result.codes) for result in calls.result())
    return calls.result(), most


@on_virtual_bank(THREE)
async def test_small_calls_that_share_few_accounts_do_not_wait_for_each_other_and_do_not_fail(bank):
    senders = [range(start, start + 10) for start in (1, 301, 11, 311, 21, 321)]
    columns = [
        (each, [900, *(601 + 10 * call + row for row in range(9))]) for call, each in enumerate(senders)
    ]
    results, most = await calls_at_once(bank, columns)
    assert (most, max(len(result.runs) for result in results)) == (6, 1)


@pytest.mark.parametrize(
    "columns",
    [
        [([start + 1, start + 2], [900, 900]) for start in (0, 300, 10, 310)],
        [
            (range(1, 71), range(601, 671)),
            ([301, 302], [601, 900]),
            (range(311, 381), [900, *range(700, 769)]),
        ],
    ],
    ids=["a busy account", "wide bulks"],
)
@on_virtual_bank(THREE)
async def test_small_calls_still_take_turns_at(bank, columns):
    results, most = await calls_at_once(bank, columns)
    assert (most, {len(result.runs) for result in results}) == (1, {1})
