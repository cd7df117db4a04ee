"""The spill file, which holds results that the site's database could not store."""

import sqlite3
from pathlib import Path

import pytest

from bankweb.ledger.storage.unstored import Spill


async def test_retried_write_does_not_overwrite_a_later_change(tmp_path: Path) -> None:
    spill = Spill(tmp_path / "spill.sqlite3")

    def fail_while_a_change_arrives() -> None:
        del spill._connect  # restores the real method, so only this call fails
        spill._queued_changes.put(("transfer", b"committed"))
        raise sqlite3.OperationalError("disk is full")

    spill._connect = fail_while_a_change_arrives
    with pytest.raises(sqlite3.Error):
        await spill.change("transfer", b"unknown")
    await spill.change("other", None)  # any further change retries the failed write
    spill.close()
    assert spill.load() == {"transfer": b"committed"}
