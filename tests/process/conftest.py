"""Fixtures for banks of real node processes on real disks.

Only one such bank runs at a time, and consecutive tests reuse it.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from pathlib import Path

import pytest

from consensus.client.admin_client import AdminClient
from consensus.supervisor.launcher import LocalBank
from tests.process.small_bank import small_topology

type NewBank = Callable[[int, int, int, int], Awaitable[LocalBank]]
"""Takes (clusters, nodes per cluster, accounts, balance), and returns a running bank in its initial state."""
_NEXT_NEEDS_BANK = pytest.StashKey[bool]()


def _needs_bank(item: pytest.Item | None) -> bool:
    return "new_bank" in getattr(item, "fixturenames", ())


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    this_folder = Path(__file__).parent
    for item in items:
        if item.path.is_relative_to(this_folder):
            item.add_marker(pytest.mark.process)
    # Run the tests that share a bank first, so that it does not idle and use CPU time during other tests.
    items.sort(key=lambda item: not _needs_bank(item))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    item.stash[_NEXT_NEEDS_BANK] = _needs_bank(nextitem)


class BankPool:
    """Keeps the latest bank running for reuse. A reset needs a fifth of the CPU time of a fresh start."""

    def __init__(self, make_folder: Callable[[], Path]) -> None:
        self._make_folder = make_folder
        self._sizes: tuple[int, int, int, int] | None = None
        self._bank: LocalBank | None = None

    async def fresh_bank(self, clusters: int, nodes: int, accounts: int, balance: int) -> LocalBank:
        sizes = clusters, nodes, accounts, balance
        if self._bank is not None and self._sizes == sizes:
            async with AdminClient(self._bank.topology, self._bank.secret) as admin:
                await admin.reset()
            return self._bank
        await self.stop()
        bank = LocalBank(small_topology(*sizes), self._make_folder())
        await bank.start()
        self._bank, self._sizes = bank, sizes
        return bank

    async def stop_unless_reusable(self, *, passed: bool) -> None:
        """Stop the bank unless the test passed and left every node running."""
        if self._bank is not None:
            are_all_nodes_running = all(
                child.running and not child.paused for child in self._bank.children.values()
            )
            if not passed or not are_all_nodes_running:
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
    failures_before = request.session.testsfailed
    yield bank_pool.fresh_bank
    if request.node.stash[_NEXT_NEEDS_BANK]:
        await bank_pool.stop_unless_reusable(passed=request.session.testsfailed == failures_before)
    else:
        await bank_pool.stop()  # an idle bank would use processor time during all the other tests


@pytest.fixture
async def bank(new_bank: NewBank) -> LocalBank:
    """Three clusters of three nodes. There are few accounts, so that each account is used often."""
    return await new_bank(3, 3, 60, 1_000)  # 60 accounts with a balance of 1,000
