"""A workload that opens accounts while faults are injected, and uses the new accounts at once.

It also migrates the new accounts, and the account whose cluster handles the openings.
"""

import asyncio
import itertools
from random import Random
from typing import Any, Final

from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.protocol.types import AccountId
from consensus.verification.nemesis.recorder import Recorder

OPENING_INTERVAL_S: Final = 0.2
USE_INTERVAL_S: Final = 0.02
MOVE_INTERVAL_S: Final = 1.0
NEWEST: Final = 6
"""The workload uses this many of the newest account ids, and also the next id, which may not exist yet."""


class Newcomers:
    """Opens accounts, and makes payments between them and the existing accounts ``funders``.

    The client ``opener`` opens the accounts. The payments go through the recorder's own client, so they test
    a client that has not heard of the new accounts yet.
    """

    def __init__(
        self, recorder: Recorder, opener: BankClient, funders: list[AccountId], random: Random
    ) -> None:
        self._recorder, self._opener, self._funders, self._random = recorder, opener, funders, random

    async def run(self, admin: AdminClient, stop: asyncio.Event) -> None:
        await asyncio.gather(self._open(stop), self._use(stop), self._move(admin, stop))

    def _newest(self) -> range:
        last = self._opener.last_account
        return range(max(self._opener.topology.accounts, last - NEWEST) + 1, last + 2)

    async def _open(self, stop: asyncio.Event) -> None:
        while not stop.is_set():
            await asyncio.sleep(OPENING_INTERVAL_S)
            await self._recorder.open_accounts(self._opener, self._random.randint(1, 3))

    async def _use(self, stop: asyncio.Event) -> None:
        recorder, random = self._recorder, self._random
        while not stop.is_set():
            funder, newcomer = random.choice(self._funders), random.choice(self._newest())
            amount = random.randint(1, 9)
            match random.randrange(4):
                case 0:
                    await recorder.transfer(funder, newcomer, amount)
                case 1:
                    await recorder.transfer(newcomer, funder, amount)
                case 2:
                    await recorder.transfer_many([funder, newcomer], [newcomer, funder], [amount, 1])
                case _:
                    await recorder.read([newcomer])
            await asyncio.sleep(USE_INTERVAL_S)

    async def _move(self, admin: AdminClient, stop: asyncio.Event) -> None:
        topology, plan = self._opener.topology, self._random.randbytes(16).hex()
        for part in itertools.count():
            await asyncio.sleep(MOVE_INTERVAL_S)
            if stop.is_set():
                return
            accounts = [topology.accounts, self._random.choice(self._newest())]
            destination = self._random.choice(topology.clusters)
            nodes = [node for node in topology.nodes if node not in destination.members]  # only leaders act
            order: dict[str, Any] = {"plan": plan, "part": part, "to": destination.id, "accounts": accounts}
            await asyncio.gather(*(admin.ask_one(node, "move", **order) for node in nodes))
