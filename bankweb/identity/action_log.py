"""Writes the action log, which records every action that changes something, with its user and result.

Individual bank transactions are not in this log. The model ``ledger.models.Kept`` stores them, together with
the user who submitted them.
"""

import asyncio
import datetime
import logging
from functools import partial
from typing import Any, Final

from django.conf import settings
from django.db.models import Q
from django.http import HttpRequest

from bankweb.identity.models import Action
from bankweb.store import Handler, keep_newest, writer

_log = logging.getLogger(__name__)

WAIT_S: Final = 1.0
"""How long an HTTP response waits for a write to the log. A slower write continues in the background."""
_PRUNE_EVERY_ROWS = 1_000
_ROUTINE: Final = Q(command__in=("batch", "bulk", "saw-node-lost", "saw-node-back")) | Q(actor="automatic")
"""Selects the frequent actions: batches, bulks, nodes that come and go, and automatic redistributions.

They have their own limit on rows, so that they do not push other actions out of the log.
"""
_RESULT_CHARS_MAX = Action._meta.get_field("result").max_length

_lost_count = 0


def actor_of(request: HttpRequest) -> str:
    return str(getattr(request, "actor", ""))


async def record(actor: str, command: str, arguments: dict[str, Any], result: str) -> None:
    """Add a completed action to the log.

    If the database write fails, the HTTP response is not affected. The entry is then written to the site's
    log file instead, and counted by :func:`lost_entry_count`.

    To store a change and its log entry in one transaction, use :func:`insert`.
    """
    await _write(*entry(actor, command, arguments, result))


async def begin(actor: str, command: str, arguments: dict[str, Any]) -> Action:
    """Add an action before it is carried out; :func:`end` stores its result.

    If the site is killed in between, the entry keeps the result "begun". As with :func:`record`, a failure to
    store the entry does not prevent the action.
    """
    handler, row = entry(actor, command, arguments, "begun")
    write_future = writer().put(handler, row)
    # A failure is harmless, because ``end`` adds the entry if it is missing. The callback retrieves the
    # exception only so that asyncio does not warn about it.
    write_future.add_done_callback(lambda future: future.cancelled() or future.exception())
    await asyncio.wait((write_future,), timeout=WAIT_S)
    return row


async def end(row: Action, result: str) -> None:
    """Store the result of an action that was logged with :func:`begin`.

    If ``begin`` failed to store the entry, it is added now. The entry's arguments are stored again, because
    the action may have added to them, for example the id of a new cluster.
    """
    row.result = result[:_RESULT_CHARS_MAX]
    await _write(_write_results, row)


async def _write(handler: Handler, row: Action) -> None:
    write_future = writer().put(handler, row)
    write_future.add_done_callback(partial(_log_if_lost, row))
    await asyncio.wait((write_future,), timeout=WAIT_S)


def entry(actor: str, command: str, arguments: dict[str, Any], result: str) -> tuple[Handler, Action]:
    """Build a log entry without storing it.

    Returns the function that inserts rows, and the row. Pass this pair to
    :meth:`bankweb.store.Writer.write_together`.
    """
    now = datetime.datetime.now(datetime.UTC)
    return _insert_rows, Action(
        at=now, actor=actor, command=command, arguments=arguments, result=result[:_RESULT_CHARS_MAX]
    )


def insert(actor: str, command: str, arguments: dict[str, Any], result: str = "ok") -> None:
    """Add an action within the database transaction that carries it out."""
    _insert_rows([entry(actor, command, arguments, result)[1]])


def lost_entry_count() -> int:
    return _lost_count


def _log_if_lost(row: Action, write_future: asyncio.Future[None]) -> None:
    global _lost_count  # noqa: PLW0603  (a per-process counter)
    error = None if write_future.cancelled() else write_future.exception()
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
    """Store the results of entries made by :func:`begin`. Add any that ``begin`` failed to store."""
    missing_rows = []
    for row in rows:
        # Match more than the id: if this entry was never committed, another entry may have the same id.
        stored_entry = Action.objects.filter(pk=row.pk, at=row.at, actor=row.actor, command=row.command)
        if not stored_entry.update(result=row.result, arguments=row.arguments):
            row.pk = None
            missing_rows.append(row)
    if missing_rows:
        _insert_rows(missing_rows)
    return [None] * len(rows)


def _insert_rows(rows: list[Action]) -> list[None]:
    last_id = Action.objects.bulk_create(rows)[-1].pk
    # Delete old entries each time the ids pass a multiple of _PRUNE_EVERY_ROWS.
    if last_id // _PRUNE_EVERY_ROWS != (last_id - len(rows)) // _PRUNE_EVERY_ROWS:
        keep_newest(Action.objects.filter(_ROUTINE), settings.AUDIT_ROWS_MAX)
        keep_newest(Action.objects.exclude(_ROUTINE), settings.AUDIT_ROWS_MAX)
    return [None] * len(rows)
