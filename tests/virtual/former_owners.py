"""Accounts leave a cluster, which then dies."""

import asyncio
import os

from consensus.redistribution.mover import AccountMove, Mover


async def move(bank, targets, source):
    """``targets`` has the new cluster of each account."""
    moves = [AccountMove(account, source, target) for account, target in targets.items()]
    async with bank.admin() as admin:
        mover = Mover(bank.topology, os.urandom(16).hex(), moves, admin.ask_one, _forget, load="ended")
        await mover.run()
    assert len(mover.moved) == len(moves), f"accounts did not move: {mover.given_up}"


async def _forget(batch):
    await asyncio.sleep(0)
