"""Reads and writes the tables of redistributions, through :mod:`bankweb.store`."""

import datetime
import zlib
from typing import Any, Final

import msgspec
from django.db.models import Max, Q

from bankweb import store
from bankweb.decisions import write_and_confirm
from bankweb.redistribution.models import Clip, LastTraffic, Part, Redistribution, Reset, Trigger
from bankweb.redistribution.schemas import (
    BatchClip,
    ClipRole,
    Costs,
    EffectOnLastTraffic,
    Figures,
    OurFigures,
    Prediction,
)
from bankweb.runs.records import FINISHED, Quota, Records
from consensus.protocol.types import AccountId
from consensus.redistribution import mover

# The statuses of a redistribution.
PLANNING: Final = "planning"
PLANNED: Final = "planned"
REFUSED: Final = "refused"
RUNNING: Final = "running"
PAUSED: Final = "paused"
DONE: Final = "done"
ABORTED: Final = "aborted"
FAILED: Final = "failed"

# Its purposes.
PLAN: Final = "plan"
MOVE: Final = "move"
DRAIN: Final = "drain"
FILL: Final = "fill"

LARGE_FIELDS: Final = ("plan", "events", "series", "picture", "timeline")
CLIPS_MAX: Final = 500

AUTOMATIC: Final = Q(origin="automatic")
_HAS_MOVED: Final = FINISHED & Q(moved__gt=0)
_IS_UNAPPLIED: Final = Q(status=PLANNED)
_CAME_TO_NOTHING: Final = FINISHED & Q(moved=0)
QUOTAS: Final = (
    Quota(~AUTOMATIC & _HAS_MOVED, 200),
    Quota(~AUTOMATIC & _IS_UNAPPLIED, 100),
    Quota(~AUTOMATIC & _CAME_TO_NOTHING, 50),
    Quota(AUTOMATIC & _HAS_MOVED, 200),
    Quota(AUTOMATIC & (_IS_UNAPPLIED | _CAME_TO_NOTHING), 50),
)
KEPT_MAX: Final = sum(quota.kept_max for quota in QUOTAS)

_rows: Final = Records(Redistribution, "redistribution", QUOTAS, deferred=LARGE_FIELDS, key="key")
add, find, newest = _rows.add, _rows.find, _rows.newest
_encode = msgspec.json.Encoder().encode


def now() -> datetime.datetime:
    return datetime.datetime.now(datetime.UTC)


def packed(document: Any) -> bytes:
    """``document`` as compressed JSON."""
    return zlib.compress(_encode(document), level=3)


def unpacked(data: bytes | memoryview | None) -> Any:
    return None if data is None else msgspec.json.decode(inflated(data))


def inflated(data: bytes | memoryview) -> bytes:
    """The JSON of a :func:`packed` document."""
    return zlib.decompress(bytes(data))


class StoredFigures(msgspec.Struct, frozen=True):
    before: Figures | None
    predicted: Prediction | None
    observed: Figures | None
    ours: OurFigures | None
    last_traffic: EffectOnLastTraffic | None
    costs: Costs | None


def figures(row: Redistribution) -> StoredFigures:
    return msgspec.convert(row, StoredFigures, from_attributes=True)


type ActionLogEntry = tuple[store.Handler, Any]
"""An entry of the action log, from :func:`bankweb.identity.action_log.entry`.

It is stored in the same transaction as the change that it describes.
"""


async def change(row: Redistribution, **values: Any) -> None:
    """Set fields of a row, in memory and in the database."""
    for name, value in values.items():
        setattr(row, name, value)
    await _rows.write(row, **values)


async def begin(row: Redistribution, *log_entries: ActionLogEntry) -> None:
    """Mark ``row`` as running.

    Raises:
        StoreError: the status could not be stored; the row does not change.
    """
    started_at = now()
    values = {"status": RUNNING, "started": started_at, "incarnation": row.incarnation}
    await _store_status(row, values, log_entries)
    row.status, row.started = RUNNING, started_at


async def save_status_change(row: Redistribution, status: str, *log_entries: ActionLogEntry) -> None:
    """Store that a user paused, resumed or aborted ``row``, unless it has already ended.

    Raises:
        StoreError: the status could not be stored.
    """
    await _store_status(row, {"status": status}, log_entries)
    if row.ended is None:
        row.status = status


async def _store_status(
    row: Redistribution, values: dict[str, Any], log_entries: tuple[ActionLogEntry, ...]
) -> None:
    write = store.writer().write_together((_update_unless_ended, (row.pk, values)), *log_entries)
    await write_and_confirm(write, Redistribution.objects.filter(key=row.key, status=values["status"]).exists)


def _update_unless_ended(changes: list[tuple[int, dict[str, Any]]]) -> list[None]:
    for pk, values in changes:
        Redistribution.objects.filter(pk=pk, ended=None).update(**values)
    return [None] * len(changes)


async def newest_automatic() -> Redistribution | None:
    query = Redistribution.objects.filter(AUTOMATIC).order_by("-id")
    return await store.read(lambda: query.defer(*LARGE_FIELDS).first())


async def newest_with_moves(*, made: bool = False) -> list[Redistribution]:
    """The last twenty redistributions that have moves, newest first.

    With ``made``, only moves that were carried out count.
    """
    query = Redistribution.objects.filter(Q(moved__gt=0) if made else Q(total__gt=0))
    query = query.order_by("-started" if made else "-id").defer(*LARGE_FIELDS)
    return await store.read(lambda: list(query[:20]))


async def newest_planner_pictures(incarnation: int | None, count: int) -> list[bytes | None]:
    """The stored maps of the last ``count`` plans that moved accounts in ``incarnation``, newest first.

    Only a partitioner's plans count: not rollbacks, drains, fills or moves by hand.
    """
    query = Redistribution.objects.filter(purpose=PLAN, undoes="", moved__gt=0, incarnation=incarnation)
    return await store.read(lambda: list(query.order_by("-id").values_list("picture", flat=True)[:count]))


async def unfinished() -> list[Redistribution]:
    """The redistributions that an earlier run of the site left planning, running, paused or aborting."""
    statuses = (PLANNING, RUNNING, PAUSED, ABORTED)
    rows = Redistribution.objects.filter(status__in=statuses, ended=None).order_by("id")
    return await store.read(lambda: list(rows))


async def recently_moved(since: datetime.datetime) -> set[int]:
    """The accounts that were moved by batches that began at or after ``since``."""
    period = (since.timestamp(), now().timestamp())  # later ones are from before the clock was set back
    parts = Part.objects.filter(began_s__range=period, phase="flipped")  # "flipped" means moved
    accounts_per_batch = await store.read(lambda: list(parts.values_list("taken", flat=True)))
    return {account for accounts in accounts_per_batch for account in accounts}


async def parts_of(row: Redistribution, first: int = 0, limit: int | None = None) -> list[mover.MoveBatch]:
    """The batches of ``row`` in order, from the number ``first`` on."""
    query = Part.objects.filter(redistribution=row, number__gte=first).order_by("number")
    rows = await store.read(lambda: list(query[:limit]))
    return [
        mover.MoveBatch(
            part.number, part.source, part.target, tuple(part.accounts), part.phase, tuple(part.taken),
            part.began_s, part.took_ms, part.frozen_s, tuple(part.phases_ms or ()),
        )
        for part in rows
    ]  # fmt: skip


async def find_batch_of_account(row: Redistribution, account: AccountId) -> mover.MoveBatch | None:
    """The batch that moved ``account``, else the last batch that tried to; None if none has tried."""
    attempts = [part for part in await parts_of(row) if account in part.accounts]
    return next((part for part in attempts if account in part.moved), attempts[-1] if attempts else None)


async def save_part(row: Redistribution, part: mover.MoveBatch) -> None:
    """Insert or update a batch of moves of ``row``."""
    values = {
        "source": part.source,
        "target": part.target,
        "accounts": list(part.accounts),
        "phase": part.phase,
        "taken": list(part.taken),
        "began_s": part.began_s,
        "took_ms": part.took_ms,
        "frozen_s": part.frozen_s,
        "phases_ms": list(part.phases_ms),
    }
    await store.write(lambda: Part.objects.update_or_create(values, redistribution=row, number=part.number))


async def save_clip(row: Redistribution, number: int, role: ClipRole, data: bytes) -> None:
    """Replace the clip that ``row`` has for ``role``."""

    def replace() -> None:
        Clip.objects.filter(redistribution_id=row.pk, role=role).delete()
        Clip.objects.create(redistribution_id=row.pk, number=number, role=role, data=data)
        store.keep_newest(Clip.objects.all(), CLIPS_MAX)

    await store.write(replace)


async def clips_of(row: Redistribution) -> list[BatchClip]:
    """The clips that are stored for ``row``: each one's batch number, and why that batch was chosen.

    The clip of the slowest batch is left out if a batch without a clip has since been slower.
    """

    def read() -> list[BatchClip]:
        parts = Part.objects.filter(redistribution=row, phase__in=("flipped", "rolled_back"))
        slowest = parts.filter(took_ms=parts.aggregate(ms=Max("took_ms"))["ms"] or 0).values("number")
        clips = Clip.objects.filter(~Q(role="slowest") | Q(number__in=slowest), redistribution=row)
        return [BatchClip(*clip) for clip in clips.order_by("number", "role").values_list("number", "role")]

    return await store.read(read)


async def clip(row: Redistribution, number: int) -> bytes | None:
    clips = Clip.objects.filter(redistribution=row, number=number).values_list("data", flat=True)
    data = await store.read(clips.first)
    return None if data is None else bytes(data)


async def last_reset() -> Reset | None:
    return await store.read(Reset.objects.order_by("-incarnation").first)


async def last_traffic() -> LastTraffic | None:
    return await store.read(LastTraffic.objects.first)


def save_only_row(row: Reset | LastTraffic) -> None:
    """Replace the one row of its table, in the background. The writer logs a failure."""
    write_future = store.writer().put(_save_only_rows, row)
    # Retrieve the exception, so that asyncio does not log it a second time.
    write_future.add_done_callback(lambda future: future.cancelled() or future.exception())


def _save_only_rows(rows: list[Reset | LastTraffic]) -> list[None]:
    for row in rows:
        type(row).objects.all().delete()
        row.save(force_insert=True)
    return [None] * len(rows)


async def trigger() -> Trigger:
    return await store.read(lambda: Trigger.objects.filter(pk=1).first()) or Trigger(pk=1)


async def save_trigger(settings: Trigger, *log_entries: ActionLogEntry) -> None:
    await store.writer().write_together((_save_trigger, settings), *log_entries)


def _save_trigger(rows: list[Trigger]) -> list[None]:
    for row in rows:
        row.save()
    return [None] * len(rows)
