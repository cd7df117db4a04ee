"""One experiment at a time on the live bank: turns, guests, and what pages are told."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from bankweb.orchestration.experiments import (
    BENCHMARK,
    REDISTRIBUTION,
    SCENARIO,
    TESTSET,
    Experiment,
    Experiments,
    experiments,
)
from bankweb.rest.problems import Problem
from consensus.supervisor.experiment_lock import ExperimentLock, claim
from tests.site.fakes import FakeWorker, Site, until

LOAD = Experiment(BENCHMARK, "communities", "/benchmarks/4/")
OTHER_LOAD = Experiment(BENCHMARK, "stress", "/benchmarks/5/")
MOVE = Experiment(REDISTRIBUTION, "Redistribution ab12", "/redistributions/ab12/")
STORY = Experiment(SCENARIO, "Kill the leader", "/lab/7/")
SET = Experiment(TESTSET, "course.csv", "/testsets/1/")


async def test_who_takes_a_bank_that_is_taken_is_told_by_whom(site: Site) -> None:
    here = Experiments()
    here.reserve_or_refuse(STORY)
    with pytest.raises(Problem, match=r"Kill the leader uses the live bank \(/lab/7/\)"):
        here.reserve_or_refuse(SET)
    here.release_bank(STORY)
    here.reserve_or_refuse(SET)
    assert here.holders == [SET]


async def test_a_redistribution_shares_the_bank_with_its_load_and_with_nothing_else(site: Site) -> None:
    here = Experiments()
    here.reserve_or_refuse(LOAD)
    here.reserve_or_refuse(MOVE)
    assert here.holders == [LOAD, MOVE]
    for another in (OTHER_LOAD, MOVE._replace(path="/redistributions/cd/"), STORY):
        with pytest.raises(Problem):
            here.reserve_or_refuse(another)


async def test_turns_come_in_order_and_a_cancelled_one_leaves_the_queue(site: Site) -> None:
    here, ran = Experiments(), []

    async def run(wanted: Experiment, over: asyncio.Event) -> None:
        async with here.turn(wanted):
            ran.append(wanted)
            await over.wait()

    over = [asyncio.Event() for _ in range(3)]
    first, second, third = (
        asyncio.create_task(run(*one)) for one in zip((STORY, SET, OTHER_LOAD), over, strict=True)
    )
    await asyncio.sleep(0)
    assert (ran, here.waiting) == ([STORY], [SET, OTHER_LOAD])
    second.cancel()
    await asyncio.gather(second, return_exceptions=True)
    over[0].set()
    await first
    await asyncio.sleep(0)
    assert ran == [STORY, OTHER_LOAD]
    over[2].set()
    await third
    assert here.row() == {"running": [], "waiting": []}


async def test_one_whose_turn_comes_as_it_is_cancelled_gives_the_bank_on(site: Site) -> None:
    here = Experiments()
    here.reserve_or_refuse(STORY)

    async def run() -> None:
        async with here.turn(SET):
            raise AssertionError("it was cancelled")

    task = asyncio.create_task(run())
    await asyncio.sleep(0)
    here.release_bank(STORY)
    assert here.holders == [SET]
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    assert here.holders == []


async def test_a_command_on_this_machine_has_the_bank(site: Site, settings: Any) -> None:
    claimed = claim(
        Path(settings.BANK_DATA), {"what": SCENARIO, "title": "A scenario in a shell", "path": ""}
    )
    assert isinstance(claimed, ExperimentLock)
    here = Experiments()
    with pytest.raises(Problem, match="A scenario in a shell uses the live bank; one experiment at a time"):
        here.reserve_or_refuse(LOAD)
    waiting = asyncio.create_task(here.wait_and_reserve(LOAD))
    await until(lambda: here.waiting)
    claimed.release()
    await asyncio.wait_for(waiting, 10)
    assert here.holders == [LOAD]
    assert isinstance(claim(Path(settings.BANK_DATA), {"what": SCENARIO}), dict), "and now the command waits"
    here.release_bank(LOAD)
    assert isinstance(claim(Path(settings.BANK_DATA), {"what": SCENARIO}), ExperimentLock)


async def test_a_reset_waits_for_the_experiment(site: Site) -> None:
    here = Experiments()
    here.require_reset_allowed()
    here.reserve_or_refuse(STORY)
    here.require_reset_allowed()  # the one that the scenario begins with
    here.mark_started(STORY)
    with pytest.raises(Problem, match=r"Kill the leader uses the live bank; cancel it \(/lab/7/\)"):
        here.require_reset_allowed()
    here.release_bank(STORY)
    here.reserve_or_refuse(SET)
    with pytest.raises(Problem, match=r"course\.csv"):
        here.require_reset_allowed()


async def test_pages_have_a_banner_and_rest_says_who(site: Site) -> None:
    await site.sign_in()
    assert 'id="experiments"' in (await site.get("/help/", token=None)).text
    experiments().reserve_or_refuse(STORY)
    page = (await site.get("/help/", token=None)).text
    assert '<a href="/#story">Kill the leader</a>' in page
    answer = await site.get("/api/experiments/")
    assert answer.json == {"running": [STORY._asdict()], "waiting": []}


async def test_a_reset_waits_for_an_experiment_to_end(site: Site, workers: dict[int, FakeWorker]) -> None:
    await experiments().wait_and_reserve(LOAD)
    refused = await site.post("/api/reset/")
    assert (refused.status, "uses the live bank" in refused.json["detail"]) == (409, True)
    assert not workers[1].received("reset")
    experiments().release_bank(LOAD)
    assert (await site.post("/api/reset/")).status == 200
