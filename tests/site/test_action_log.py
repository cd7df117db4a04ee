"""A failure to write the action log does not change the response, and lost entries are counted."""

import asyncio

import pytest

from tests.site.database_faults import KINDS, DatabaseFaults
from tests.site.fakes import FakeWorker, Site


@pytest.mark.parametrize("kind", KINDS)
async def test_action_succeeds_even_if_it_cannot_be_logged(
    site: Site, workers: dict[int, FakeWorker], database: DatabaseFaults, kind: str
) -> None:
    from bankweb.identity import action_log
    from bankweb.identity.models import Action

    lost_before = action_log.lost_entry_count()
    database.fail(kind)
    response = await site.post("/api/nodes/2/fail/")
    assert (response.status, workers[2].received("fail")) == (200, [{}])
    database.heal()
    # "restarted" fails only the first write, so the entry is still stored when the action finishes.
    lost_count = 0 if kind == "restarted" else 1
    assert action_log.lost_entry_count() == lost_before + lost_count
    stored_count = 1 - lost_count
    assert await Action.objects.acount() == stored_count
    assert (await site.post("/api/nodes/2/recover/")).status == 200
    assert [row.command async for row in Action.objects.order_by("id")][stored_count:] == ["recover"]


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
