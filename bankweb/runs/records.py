"""Stores runs (background jobs, such as benchmarks) in the database, through :mod:`bankweb.store`."""

import datetime
from collections.abc import Mapping, Sequence
from typing import Any, Final, Literal, NamedTuple, TypedDict

from django.db import models
from django.http import Http404

from bankweb import store
from bankweb.decisions import write_and_confirm
from bankweb.rest.problems import Problem

type Status = Literal["queued", "running", "done", "failed", "cancelled"]
QUEUED: Final = "queued"
RUNNING: Final = "running"
DONE: Final = "done"
FAILED: Final = "failed"
CANCELLED: Final = "cancelled"
FINAL_STATUSES: Final = (DONE, FAILED, CANCELLED)
NEVER_STARTED: Final = "it never started: the site stopped while it waited for its turn; run it again"
INTERRUPTED: Final = "the site stopped while it ran"
ID_MAX: Final = 2**63 - 1


def now() -> datetime.datetime:
    return datetime.datetime.now(datetime.UTC)


PROCESS_STARTED: Final = now()


class RunMembers(TypedDict):
    """The members that the REST bodies of all kinds of run share, as arguments for their structs."""

    id: int
    name: str
    status: Status
    error: str | None
    actor: str
    created: str
    started: str | None
    ended: str | None
    parameters: dict[str, Any]
    progress: dict[str, Any]


class Run(models.Model):
    """The fields that every kind of run has."""

    created = models.DateTimeField()
    started = models.DateTimeField(null=True)
    ended = models.DateTimeField(null=True)
    actor = models.CharField(max_length=150)
    name = models.CharField(max_length=100)
    status = models.CharField(max_length=10)
    error = models.TextField(default="")
    parameters = models.JSONField()
    progress = models.JSONField(default=dict)
    result = models.JSONField(null=True)

    class Meta:
        abstract = True

    def __str__(self) -> str:
        return f"{self.pk} {self.name} {self.status}"

    def to_json(self) -> RunMembers:
        return {
            "id": self.pk,
            "name": self.name,
            "status": self.status,
            "error": self.error or None,
            "actor": self.actor,
            "created": self.created.isoformat(),
            "started": self.started.isoformat() if self.started else None,
            "ended": self.ended.isoformat() if self.ended else None,
            "parameters": self.parameters,
            "progress": self.progress,
        }


class Quota(NamedTuple):
    """A limit for one sort of run: of the rows that match the filter ``rows``, the newest ``kept_max`` stay.

    Runs of other sorts do not count towards it.
    """

    rows: models.Q
    kept_max: int


FINISHED: Final = models.Q(ended__isnull=False)


class Records[Row: models.Model]:
    """Stores the runs of one model, which has the fields ``created``, ``ended``, ``actor`` and ``status``.

    Args:
        noun: what error messages call a run of this model.
        kept_max: how many finished runs stay, or a quota for each sort of run. The oldest are deleted.
        deferred: large fields that :meth:`newest` does not load.
        figures: single values that :meth:`newest` loads from inside the deferred fields. It maps an
            attribute name to an ORM lookup, such as ``{"tps": "result__throughput_tps"}``.
        key: the field by which :meth:`find` looks for a run.
    """

    def __init__(
        self,
        model: type[Row],
        noun: str,
        kept_max: int | Sequence[Quota],
        *,
        deferred: Sequence[str] = (),
        figures: Mapping[str, str] | None = None,
        key: str = "pk",
    ) -> None:
        self._key = key
        self._deferred = deferred
        self._figures = {name: models.F(path) for name, path in (figures or {}).items()}
        self._manager: Any = model._default_manager
        self._noun = noun
        self._quotas = [Quota(FINISHED, kept_max)] if isinstance(kept_max, int) else kept_max

    async def add(self, row: Row, *logged: tuple[store.Handler, Any]) -> None:
        """Insert a row and set its id.

        ``logged`` holds pairs of a write handler and an action log entry. Each entry gets the row's id, and
        is stored in the same transaction as the row.

        Raises:
            StoreError: neither the row nor the entries are stored.
        """

        def insert() -> None:
            row.save(force_insert=True)
            for write_log, entry in logged:
                entry.arguments = {"id": row.pk, **entry.arguments}
                write_log([entry])
            for rows, kept_max in self._quotas:
                store.keep_newest(self._manager.filter(rows), kept_max)

        is_stored = self._manager.filter(created=row.created, actor=row.actor).exists
        await write_and_confirm(store.write(insert), is_stored)

    async def change(self, row: Row, **values: Any) -> None:
        """Set fields of a row, first in the database and then on the ``row`` object, which pages read."""
        await self.write(row, **values)
        for name, value in values.items():
            setattr(row, name, value)

    async def write(self, row: Row, **values: Any) -> None:
        """Set fields of a row in the database only."""
        await store.write(lambda: self._manager.filter(pk=row.pk).update(**values))

    async def find(self, key: int | str) -> Row:
        """The run whose id is ``key``. Raises a Problem (404) if there is no such run."""
        row: Row | None = await store.read(lambda: self._manager.filter(**{self._key: key}).first())
        if row is None:
            raise Problem("not_found", f"there is no {self._noun} {key!s:.40}")
        return row

    async def find_or_404(self, key: int | str) -> Row:
        """Like :meth:`find`, but raises Django's ``Http404``, for views that return a page."""
        try:
            return await self.find(key)
        except Problem as problem:
            raise Http404(problem.detail) from problem

    async def newest(self, limit: int, before: int | None = None) -> list[Row]:
        """The newest runs. Their large fields are not loaded, except for the values that ``figures`` selects.

        If ``before`` is given, only runs with a smaller id are returned.
        """
        query = self._manager.order_by("-id").defer(*self._deferred).annotate(**self._figures)
        if before is not None:
            query = query.filter(id__lt=before)
        return await store.read(lambda: list(query[:limit]))

    async def find_many(self, keys: list[int]) -> list[Row]:
        run_ids = [run_id for run_id in keys if run_id <= ID_MAX]
        row_by_id = await store.read(self._manager.in_bulk, run_ids)
        return [row_by_id[run_id] for run_id in run_ids if run_id in row_by_id]

    async def fail_unfinished(self) -> None:
        """Mark as failed the runs that were still unfinished when the site last stopped."""
        await store.write(self._fail_unfinished)

    def _fail_unfinished(self) -> None:
        # A run from the future was made before the clock was set back.
        unfinished = self._manager.exclude(status__in=FINAL_STATUSES).exclude(
            created__range=(PROCESS_STARTED, now() + datetime.timedelta(minutes=1))
        )
        unfinished.filter(status=QUEUED).update(status=FAILED, error=NEVER_STARTED, ended=now())
        unfinished.update(status=FAILED, error=INTERRUPTED, ended=now())
