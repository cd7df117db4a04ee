"""Banks of nodes in this process."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.node.cluster import Bank, topology


@pytest.fixture
def short_startup_grace(monkeypatch: pytest.MonkeyPatch) -> None:
    """For tests that wait for an election in a new bank, whose followers would first wait three seconds."""
    monkeypatch.setattr("consensus.core.replica.replica.STARTUP_GRACE_US", 300_000)


@pytest.fixture
async def bank(tmp_path: Path) -> AsyncIterator[Bank]:
    """A started cluster of three."""
    bank = Bank(topology(), tmp_path)
    bank.start()
    await bank.leader()
    yield bank
    await bank.close()
