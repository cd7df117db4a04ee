"""Fixtures for the client tests: a fake bank, clients that connect to it, and a fake site."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator

import pytest

from consensus.client.bank import BankClient
from tests.client.fake_node import SECRET, FakeBank, start_fake_bank
from tests.client.fake_site import FakeSite


@pytest.fixture
async def bank() -> AsyncIterator[FakeBank]:
    """One cluster of three scripted nodes."""
    bank = await start_fake_bank()
    yield bank
    await bank.stop()


@pytest.fixture
async def connect() -> AsyncIterator[Callable[[FakeBank], Awaitable[BankClient]]]:
    """A function that starts a client of a fake bank. The clients are closed after the test."""
    clients: list[BankClient] = []

    async def start_client(bank: FakeBank, *, ready: bool = True) -> BankClient:
        client = BankClient(bank.topology, SECRET, name="test")
        clients.append(client)
        await client.start()
        if ready:
            assert await client.ready(5.0)
        return client

    yield start_client
    for client in clients:
        await client.close()


@pytest.fixture
def site() -> Iterator[FakeSite]:
    site = FakeSite()
    yield site
    site.server.shutdown()
    site.server.server_close()
