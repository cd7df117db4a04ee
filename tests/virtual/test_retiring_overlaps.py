"""A reset or a restore comes between two steps of a retirement. Each happens whole, or is refused."""

import asyncio
import itertools

import pytest

from consensus.client.errors import OperatorError
from consensus.client.exclusive import BankBusyError
from consensus.redistribution import retiring
from tests.virtual.bank import on_virtual_bank
from tests.virtual.test_export import pay
from tests.virtual.test_heirs import EVERYWHERE, SINGLES, audited, books
from tests.virtual.test_history_backups import named, restore, save
from tests.virtual.test_retiring import retire
from tests.virtual.test_seals import reset

pytestmark = pytest.mark.long


async def retire_around(bank, step, other):
    """Retire cluster 1, and run ``other`` before the first request of the ``step``-th kind.

    Returns what became of ``other``, or None if retiring has fewer steps.
    """
    kinds, between = [], []

    async def run_other():
        try:
            await other(bank)
        except BankBusyError:
            return "refused"
        return "done"

    async with bank.admin() as admin:
        call = admin.call

        async def call_after_other(node, name, **arguments):
            kind = name, kinds.count(("unclaim", 0))  # it claims the bank again after draining
            if kind not in kinds:
                kinds.append(kind)
            if len(kinds) > step and not between:
                between.append(asyncio.create_task(run_other()))
            await asyncio.gather(*map(asyncio.shield, between))
            return await call(node, name, **arguments)

        admin.call = call_after_other
        try:
            await retiring.retire(admin, 1, 2, lambda text: None)
        except OperatorError:
            if not between or await between[0] != "done":
                raise
    return await between[0] if between else None


@pytest.mark.parametrize("other", [reset, pytest.param(restore, marks=pytest.mark.deep)])
def test_a_reset_or_restore_before_each_step_of_a_retirement(other):
    outcomes = []

    @on_virtual_bank(SINGLES)
    async def overlap(bank, step):
        await named(bank)
        anew = await state_of(bank)
        await pay(bank, EVERYWHERE)
        if other is restore:
            await save(bank)
            anew = await state_of(bank)
        await pay(bank, EVERYWHERE)
        kept = await state_of(bank)
        outcomes.append(await retire_around(bank, step, other))
        await retire(bank)  # completes it, if the other command has interrupted it
        bank.topology = bank.leader(2).topology
        assert await state_of(bank) == (anew if outcomes[-1] == "done" else kept), step

    for step in itertools.count():
        overlap(step=step)
        if outcomes[-1] is None:
            break
    assert {"done", "refused"} <= set(outcomes)


async def state_of(bank):
    return await audited(bank), await books(bank)
