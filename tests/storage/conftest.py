"""Fixtures of the storage tests."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.storage.test_journal import JournalHarness


@pytest.fixture
async def shelf(tmp_path: Path) -> AsyncIterator[JournalHarness]:
    """A folder with a new journal. Teardown unblocks stalled writes and closes the opened journals."""
    shelf = JournalHarness(tmp_path / "journal")
    shelf.create()
    yield shelf
    shelf.files.gate.set()
    for journal in shelf.opened:
        journal.close()
