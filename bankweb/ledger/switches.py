"""Stores on/off settings ("switches") in the database, so that they survive a restart of the site."""

from __future__ import annotations

from typing import Any

from bankweb import store
from bankweb.identity import action_log
from bankweb.ledger.models import Switch


async def read(name: str) -> bool | None:
    row = await store.read(lambda: Switch.objects.filter(pk=name).first())
    return None if row is None else bool(row.on)


async def write(name: str, *, on: bool, actor: str) -> None:
    """Store the state of a switch, and record in the action log that the user ``actor`` has set it.

    Both writes are in one database transaction, so the log always agrees with the stored state.
    """
    log_entry = action_log.entry(actor, name, {"on": on}, "ok")
    switch_write = (_save_rows, Switch(name=name, on=on))  # a handler and the item that it writes
    await store.writer().write_together(switch_write, log_entry)


def _save_rows(rows: list[Any]) -> list[None]:
    for row in rows:
        row.save()
    return [None] * len(rows)
