"""Writes the action log, which records every action that changes something, with its user and result.

Individual bank transactions are not in this log. They are stored with their user in ``ledger.models.Kept``.
"""

from __future__ import annotations

import asyncio
import datetime
import logging
from functools import partial
from typing import Any, Final

from django.conf import settings
from django.http import HttpRequest

from bankweb.identity.models import Action
from bankweb.store import Handler, writer

_log = logging.getLogger(__name__)

WAIT_S: Final = 1.0
"""Maximum time that a response waits for the log; the write then continues in the background."""
_PRUNE_EVERY = 1_000
_RESULT_CHARS_MAX = Action._meta.get_field("result").max_length

_lost_count = 0


def actor_of(request: HttpRequest) -> str:
    """The name of the user who sent a request, or ""."""
    return str(getattr(request, "actor", ""))


async def record(actor: str, command: str, arguments: dict[str, Any], result: str) -> None:
    """Add a completed action to the log.

    A failed write does not affect the response. The entry then goes to the site's log file and is counted by
    :func:`lost`. To store a change and its entry in one transaction, use :func:`entry` instead.
    """
    handler, row = entry(actor, command, arguments, result)
    written = writer().put(handler, row)
    written.add_done_callback(partial(_log_if_lost, row))
    await asyncio.wait((written,), timeout=WAIT_S)


async def begin(actor: str, command: str, arguments: dict[str, Any]) -> Action:
    """Add an action before it is carried out; :func:`end` stores its result.

    If the site is killed in between, the entry remains as "begun". As with :func:`record`, a failure to store
    the entry does not prevent the action.
    """
    handler, row = entry(actor, command, arguments, "begun")
    written = writer().put(handler, row)
    # Ignore a failure, because ``end`` adds the entry if it is missing.
    written.add_done_callback(lambda ended: ended.cancelled() or ended.exception())
    await asyncio.wait((written,), timeout=WAIT_S)
    return row


async def end(row: Action, result: str) -> None:
    """Store the result of an action started with :func:`begin`; adds the entry if it is missing."""
    row.result = result[:_RESULT_CHARS_MAX]
    written = writer().put(_write_results, row)
    written.add_done_callback(partial(_log_if_lost, row))
    await asyncio.wait((written,), timeout=WAIT_S)


def entry(actor: str, command: str, arguments: dict[str, Any], result: str) -> tuple[Handler, Action]:
    """An entry to pass to :meth:`bankweb.store.Writer.write_together`."""
    now = datetime.datetime.now(datetime.UTC)
    return _write, Action(
        at=now, actor=actor, command=command, arguments=arguments, result=result[:_RESULT_CHARS_MAX]
    )


def lost() -> int:
    """The number of actions of this process that are missing from the log."""
    return _lost_count


def _log_if_lost(row: Action, written: asyncio.Future[None]) -> None:
    global _lost_count  # noqa: PLW0603  (a per-process counter)
    error = None if written.cancelled() else written.exception()
    if error is not None:
        _lost_count += 1
        _log.error(
            "not in the action log: %s %s %s: %s (%s)",
            row.actor,
            row.command,
            row.arguments,
            row.result,
            error,
        )


def _write_results(rows: list[Action]) -> list[None]:
    missing = []
    for row in rows:
        # If the entry was not committed, another one may have taken its id.
        begun = Action.objects.filter(pk=row.pk, at=row.at, actor=row.actor, command=row.command)
        if not begun.update(result=row.result):
            row.pk = None
            missing.append(row)
    if missing:
        _write(missing)
    return [None] * len(rows)


def _write(rows: list[Action]) -> list[None]:
    Action.objects.bulk_create(rows)
    last_id = Action.objects.order_by("-id").values_list("id", flat=True).first() or 0
    # Delete old entries each time the ids pass a multiple of _PRUNE_EVERY.
    if last_id // _PRUNE_EVERY != (last_id - len(rows)) // _PRUNE_EVERY:
        Action.objects.filter(id__lte=last_id - settings.AUDIT_ROWS_MAX).delete()
    return [None] * len(rows)
