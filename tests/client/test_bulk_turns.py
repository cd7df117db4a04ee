"""The order in which a client sends bulks that share accounts."""

import asyncio
from types import SimpleNamespace

import pytest

from consensus.client.bulks.shared import Bulks


async def waves(wanted, contended_until_s=0.0, cancelled=None):
    """The indexes of the (accounts, cluster) in ``wanted`` that are in flight together, wave by wave."""
    bulks = Bulks(SimpleNamespace(now=lambda: 1.0), {}, None, None)
    bulks.contended_until_s = contended_until_s
    answers, seen = {}, []

    async def send(index):
        async with bulks.turn(*wanted[index]):
            await answers.setdefault(index, asyncio.Event()).wait()

    tasks = [asyncio.create_task(send(index)) for index in range(len(wanted))]
    await asyncio.sleep(0)
    if cancelled is not None:
        tasks[cancelled].cancel()
    while wave := sorted(answers):
        seen.append(wave)
        for index in wave:
            answers.pop(index).set()
        await asyncio.gather(*(tasks[index] for index in wave))
    return seen


@pytest.mark.parametrize(
    ("wanted", "expected"),
    [
        ([([1], 0), ([2], 0), ([1, 2], 0)], [[0, 1], [2]]),
        ([([1], cluster) for cluster in (1, 2, 3, 1, 2, 3)], [[0, 3], [1, 4], [2, 5]]),
        ([([1], cluster) for cluster in (1, 2, 1, 1, 1)], [[0, 2], [1], [3, 4]]),
        ([([1], 1), ([2], 2), ([1, 2], 1)], [[0, 1], [2]]),
    ],
    ids=["only shared accounts wait", "pairs", "no third joins", "a bulk in flight is not overtaken"],
)
async def test_bulks_that_share_an_account_fly_together_only_if_one_leader_orders_them(wanted, expected):
    assert await waves(wanted) == expected


async def test_no_turn_is_shared_while_others_need_the_locks(monkeypatch):
    sleep, sleeps_s = asyncio.sleep, []
    monkeypatch.setattr(asyncio, "sleep", lambda span_s: sleeps_s.append(span_s) or sleep(0))
    assert await waves([([1], 1)] * 2, contended_until_s=2.0) == [[0], [1]]
    assert len([span_s for span_s in sleeps_s if span_s]) == 1  # the gap between the two


async def test_a_cancelled_bulk_leaves_its_partner_the_turn():
    assert await waves([([1], cluster) for cluster in (1, 2, 3, 2)], cancelled=1) == [[0], [3], [2]]
