"""Banks of real workers on real disks, one at a time. Tests one after the other share one."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from pathlib import Path

import pytest

from consensus.client.admin_client import AdminClient
from consensus.supervisor.launcher import LocalBank
from tests.process.small_bank import small_topology

NewBank = Callable[[int, int, int, int], Awaitable[LocalBank]]
"""(clusters, nodes, accounts, balance) → a running bank on which nothing has happened."""
_NEXT_NEEDS_BANK = pytest.StashKey[bool]()


def _needs_bank(item: pytest.Item | None) -> bool:
    return "new_bank" in getattr(item, "fixturenames", ())


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    here = Path(__file__).parent
    for item in items:
        if item.path.is_relative_to(here):
            item.add_marker(pytest.mark.process)
    # Between those that share a bank, it would only take time from others.
    items.sort(key=lambda item: not _needs_bank(item))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    item.stash[_NEXT_NEEDS_BANK] = _needs_bank(nextitem)


class BankPool:
    """Keeps the last bank running: a reset takes a fifth of the processor time of new processes."""

    def __init__(self, folder: Callable[[], Path]) -> None:
        self._folder = folder
        self._sizes: tuple[int, int, int, int] | None = None
        self._bank: LocalBank | None = None

    async def new(self, clusters: int, nodes: int, accounts: int, balance: int) -> LocalBank:
        sizes = clusters, nodes, accounts, balance
        if self._bank is not None and self._sizes == sizes:
            async with AdminClient(self._bank.topology, self._bank.secret) as admin:
                await admin.reset()
            return self._bank
        await self.stop()
        bank = LocalBank(small_topology(*sizes), self._folder())
        await bank.start()
        self._bank, self._sizes = bank, sizes
        return bank

    async def take_back(self, *, passed: bool) -> None:
        """Stop the bank unless the test passed and left every node running."""
        if self._bank is not None:
            whole = all(child.running and not child.paused for child in self._bank.children.values())
            if not passed or not whole:
                await self.stop()

    async def stop(self) -> None:
        bank, self._bank = self._bank, None
        if bank is not None:
            await bank.stop()


@pytest.fixture(scope="package")
def bank_pool(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BankPool]:
    pool = BankPool(lambda: tmp_path_factory.mktemp("bank"))
    yield pool
    asyncio.run(pool.stop())


@pytest.fixture
async def new_bank(request: pytest.FixtureRequest, bank_pool: BankPool) -> AsyncIterator[NewBank]:
    failed = request.session.testsfailed
    yield bank_pool.new
    if request.node.stash[_NEXT_NEEDS_BANK]:
        await bank_pool.take_back(passed=request.session.testsfailed == failed)
    else:
        await bank_pool.stop()  # an idle bank would use processor time during all the other tests


@pytest.fixture
async def bank(new_bank: NewBank) -> LocalBank:
    """Three clusters of three, few accounts so that each is touched often."""
    return await new_bank(3, 3, 60, 1_000)
