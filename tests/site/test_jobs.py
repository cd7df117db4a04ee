"""The one owner of background tasks."""

import asyncio

import pytest

from bankweb.rest.problems import Problem
from bankweb.runs.jobs import CRASHED, Jobs


@pytest.mark.parametrize(
    ("error", "reason"), [(KeyError("secret"), CRASHED), (Problem("conflict", "busy"), "busy")]
)
async def test_a_failure_is_logged_once_and_reported(error, reason, caplog):
    reasons = []

    async def work():
        raise error

    async def on_failure(text):
        reasons.append(text)

    jobs = Jobs("chore")
    with pytest.raises(type(error)):
        await jobs.start(work(), key=7, on_failure=on_failure)
    assert reasons == [reason] and 7 not in jobs
    assert ["chore 7" in record.getMessage() for record in caplog.records] == [True]


async def test_a_stopped_job_has_not_failed_and_the_others_go_on():
    jobs, never = Jobs("chore"), asyncio.Event()
    first, second = (jobs.start(never.wait(), key=key, on_failure=pytest.fail) for key in (1, 2))
    await jobs.stop(1)  # before its first step
    assert first.cancelled() and 2 in jobs and len(jobs) == 1 and not jobs.cancel(1)
    await jobs.close()
    assert second.cancelled() and not jobs
