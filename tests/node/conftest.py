"""Fixtures for tests that run real nodes inside the test process."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.node.cluster import Bank, topology


@pytest.fixture
def short_startup_grace(monkeypatch: pytest.MonkeyPatch) -> None:
    """Shorten the three seconds for which the followers of a new bank wait before they start an election."""
    monkeypatch.setattr("consensus.core.replica.replica.STARTUP_GRACE_US", 300_000)


@pytest.fixture
async def bank(tmp_path: Path) -> AsyncIterator[Bank]:
    """A running cluster of three nodes that has an identity and a leader."""
    bank = Bank(topology(), tmp_path)
    bank.start()
    await bank.identity()
    await bank.leader()
    yield bank
    await bank.close()
