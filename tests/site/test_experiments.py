"""Experiments, such as benchmarks and scenarios, take turns on the live bank.

While the bank is in use, another experiment is refused or waits in a queue. The exception is that a
redistribution may run together with a benchmark.
"""

import asyncio
import signal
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
from consensus.supervisor.experiment_lock import ExperimentLock, claim, claimed
from tests.site.fakes import FakeWorker, Site, until

A_BENCHMARK = Experiment(BENCHMARK, "communities", "/benchmarks/4/")
ANOTHER_BENCHMARK = Experiment(BENCHMARK, "stress", "/benchmarks/5/")
A_REDISTRIBUTION = Experiment(REDISTRIBUTION, "Redistribution ab12", "/redistributions/ab12/")
A_SCENARIO = Experiment(SCENARIO, "Kill the leader", "/lab/7/")
A_TEST_SET = Experiment(TESTSET, "course.csv", "/testsets/1/")


async def test_refusal_names_the_experiment_that_holds_the_bank(site: Site) -> None:
    scheduler = Experiments()
    scheduler.reserve_or_refuse(A_SCENARIO)
    with pytest.raises(Problem, match=r"Kill the leader uses the live bank \(/lab/7/\)"):
        scheduler.reserve_or_refuse(A_TEST_SET)
    scheduler.release_bank(A_SCENARIO)
    scheduler.reserve_or_refuse(A_TEST_SET)
    assert scheduler.holders == [A_TEST_SET]


async def test_redistribution_shares_the_bank_with_one_benchmark_and_nothing_else(site: Site) -> None:
    scheduler = Experiments()
    scheduler.reserve_or_refuse(A_BENCHMARK)
    scheduler.reserve_or_refuse(A_REDISTRIBUTION)
    assert scheduler.holders == [A_BENCHMARK, A_REDISTRIBUTION]
    for third_experiment in (
        ANOTHER_BENCHMARK,
        A_REDISTRIBUTION._replace(path="/redistributions/cd/"),
        A_SCENARIO,
    ):
        with pytest.raises(Problem):
            scheduler.reserve_or_refuse(third_experiment)


async def test_queued_experiments_run_in_order_and_a_cancelled_one_leaves_the_queue(site: Site) -> None:
    scheduler, started_experiments = Experiments(), []

    async def run(experiment: Experiment, may_finish: asyncio.Event) -> None:
        async with scheduler.turn(experiment):
            started_experiments.append(experiment)
            await may_finish.wait()

    finish_signals = [asyncio.Event() for _ in range(3)]
    first, second, third = (
        asyncio.create_task(run(*arguments))
        for arguments in zip((A_SCENARIO, A_TEST_SET, ANOTHER_BENCHMARK), finish_signals, strict=True)
    )
    await asyncio.sleep(0)
    assert (started_experiments, scheduler.waiting) == ([A_SCENARIO], [A_TEST_SET, ANOTHER_BENCHMARK])
    second.cancel()
    await asyncio.gather(second, return_exceptions=True)
    finish_signals[0].set()
    await first
    await asyncio.sleep(0)
    assert started_experiments == [A_SCENARIO, ANOTHER_BENCHMARK]
    finish_signals[2].set()
    await third
    assert scheduler.row().running == scheduler.row().waiting == []


async def test_experiment_cancelled_just_as_its_turn_comes_releases_the_bank(site: Site) -> None:
    scheduler = Experiments()
    scheduler.reserve_or_refuse(A_SCENARIO)

    async def run() -> None:
        async with scheduler.turn(A_TEST_SET):
            raise AssertionError("a cancelled experiment must not run")

    task = asyncio.create_task(run())
    await asyncio.sleep(0)
    scheduler.release_bank(A_SCENARIO)
    assert scheduler.holders == [A_TEST_SET]
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    assert scheduler.holders == []


async def test_site_and_shell_command_exclude_each_other_from_the_bank(site: Site, settings: Any) -> None:
    shell_lock = claim(
        Path(settings.BANK_DATA), {"what": SCENARIO, "title": "A scenario in a shell", "path": ""}
    )
    assert isinstance(shell_lock, ExperimentLock)
    scheduler = Experiments()
    with pytest.raises(Problem, match="A scenario in a shell uses the live bank; one experiment at a time"):
        scheduler.reserve_or_refuse(A_BENCHMARK)
    reserve_task = asyncio.create_task(scheduler.wait_and_reserve(A_BENCHMARK))
    await until(lambda: scheduler.waiting)
    shell_lock.release()
    await asyncio.wait_for(reserve_task, 10)
    assert scheduler.holders == [A_BENCHMARK]
    # If the bank is in use, claim() returns a dict that describes the holder instead of a lock.
    assert isinstance(claim(Path(settings.BANK_DATA), {"what": SCENARIO}), dict), "the command must wait"
    scheduler.release_bank(A_BENCHMARK)
    assert isinstance(claim(Path(settings.BANK_DATA), {"what": SCENARIO}), ExperimentLock)


async def test_reset_is_refused_during_an_experiment_except_before_a_scenario_starts(site: Site) -> None:
    scheduler = Experiments()
    scheduler.require_reset_allowed()
    scheduler.reserve_or_refuse(A_SCENARIO)
    scheduler.require_reset_allowed()  # a scenario may reset the bank before its first step
    scheduler.mark_started(A_SCENARIO)
    with pytest.raises(Problem, match=r"Kill the leader uses the live bank; end it \(/lab/7/\)"):
        scheduler.require_reset_allowed()
    scheduler.release_bank(A_SCENARIO)
    scheduler.reserve_or_refuse(A_TEST_SET)
    with pytest.raises(Problem, match=r"course\.csv"):
        scheduler.require_reset_allowed()


async def test_page_banner_and_rest_name_the_running_experiment(site: Site) -> None:
    await site.sign_in()
    assert 'id="experiments"' in (await site.get("/help/", token=None)).text
    experiments().reserve_or_refuse(A_SCENARIO)
    page = (await site.get("/help/", token=None)).text
    assert '<a href="/lab/7/">Kill the leader</a>' in page
    answer = await site.get("/api/experiments/")
    assert answer.json == {"running": [A_SCENARIO._asdict()], "waiting": []}


async def test_rest_reset_is_refused_until_the_experiment_ends(
    site: Site, workers: dict[int, FakeWorker]
) -> None:
    await experiments().wait_and_reserve(A_BENCHMARK)
    refusal = await site.post("/api/reset/")
    assert (refusal.status, "uses the live bank" in refusal.json["detail"]) == (409, True)
    assert not workers[1].received("seal")
    experiments().release_bank(A_BENCHMARK)
    assert (await site.post("/api/reset/")).status == 200


async def test_stale_notice_does_not_end_the_experiment_that_followed(site: Site) -> None:
    await site.sign_in()
    experiments().reserve_or_refuse(ANOTHER_BENCHMARK)
    answer = await site.form("/experiments/end/", {"HX-Request": "true"}, page=A_BENCHMARK.path)
    assert (answer.status, "toast-info" in answer.text) == (200, True)
    assert experiments().holders == [ANOTHER_BENCHMARK]


async def test_command_in_a_shell_is_listed_and_ended_from_the_notice(
    site: Site, settings: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    signals: list[int] = []
    monkeypatch.setattr(signal, "raise_signal", signals.append)
    await site.sign_in()
    async with claimed(Path(settings.BANK_DATA), {"what": BENCHMARK, "title": "From a shell"}, print):
        (running,) = (await site.get("/api/experiments/")).json["running"]
        assert running["title"] == "From a shell"
        await site.form("/experiments/end/", page=running["path"])
        await until(lambda: signals == [signal.SIGINT])
    assert (await site.get("/api/experiments/")).json["running"] == []


async def test_killed_command_is_not_listed(site: Site, settings: Any) -> None:
    left_behind = Path(settings.BANK_DATA, "experiments", "load.lock")
    left_behind.parent.mkdir(parents=True, exist_ok=True)
    left_behind.write_text('{"what": "benchmark", "title": "Killed", "id": "1"}')
    assert (await site.get("/api/experiments/")).json["running"] == []
