"""The action log never decides an answer: what it lacks is counted."""

from __future__ import annotations

import asyncio

import pytest

from tests.site.database_faults import KINDS, DatabaseFaults
from tests.site.fakes import FakeWorker, Site


@pytest.mark.parametrize("kind", KINDS)
async def test_what_was_done_is_not_denied_because_the_log_failed(
    site: Site, workers: dict[int, FakeWorker], database: DatabaseFaults, kind: str
) -> None:
    from bankweb.identity import action_log
    from bankweb.identity.models import Action

    before = action_log.lost_entry_count()
    database.fail(kind)
    answer = await site.post("/api/nodes/2/fail/")
    assert (answer.status, workers[2].received("fail")) == (200, [{}])
    database.heal()
    # A database that was restarted takes the whole entry when the action is over.
    missing = 0 if kind == "restarted" else 1
    assert action_log.lost_entry_count() == before + missing
    assert await Action.objects.acount() == 1 - missing
    assert (await site.post("/api/nodes/2/recover/")).status == 200
    assert [row.command async for row in Action.objects.order_by("id")][1 - missing :] == ["recover"]


@pytest.mark.parametrize(
    ("error", "result"),
    [(RuntimeError, "failed; the site's log says why"), (asyncio.CancelledError, "interrupted")],
)
async def test_an_action_that_crashes_is_not_logged_as_ok(
    site: Site, error: type[BaseException], result: str
) -> None:
    from bankweb.identity.models import Action
    from bankweb.orchestration.actions import _log_and_run

    async def crash() -> None:
        raise error

    with pytest.raises(error):
        await _log_and_run("ada", "heal", {}, crash)
    assert [row.result async for row in Action.objects.all()] == [result]
