"""Stores switches that users turn on or off, so that they survive a restart of the site."""

from __future__ import annotations

from typing import Any

from bankweb import store
from bankweb.identity import action_log
from bankweb.ledger.models import Switch


async def read(name: str) -> bool | None:
    """The stored state of a switch; None if it was never set."""
    row = await store.read(lambda: Switch.objects.filter(pk=name).first())
    return None if row is None else bool(row.on)


async def write(name: str, *, on: bool, actor: str) -> None:
    """Store a switch and its entry in the action log in one transaction, so that they never differ.

    Raises:
        bankweb.store.StoreError: the write failed (see :meth:`bankweb.store.Writer.write`).
    """
    log_entry = action_log.entry(actor, name, {"on": on}, "ok")
    await store.writer().write_together((_save_rows, Switch(name=name, on=on)), log_entry)


def _save_rows(rows: list[Any]) -> list[None]:
    """A handler for the store's writer, which expects one result per row."""
    for row in rows:
        row.save()
    return [None] * len(rows)
