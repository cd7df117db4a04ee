"""Backpressure: when an overloaded site throttles the trace reports of its workers (nodes), and how long.

The site detects overload with a probe: it sends the command ``clock`` to a worker and times the answer.
"""

import asyncio

import pytest

from tests.site.fakes import FakeWorker, Site, until


async def test_throttling_starts_after_two_late_probes_and_doubles_if_overload_returns(site: Site) -> None:
    from bankweb.observatory.backpressure import Backpressure

    changes: list[bool] = []
    clock_s = [1_000.0]
    backpressure = Backpressure(lambda: changes.append(backpressure.on), lambda: clock_s[0])

    def record_probes(*late_flags: bool) -> list[bool]:
        """Record one probe per second. Return, for each probe, whether throttling was on afterwards."""
        throttled_flags = []
        for is_late in late_flags:
            clock_s[0] += 1.0
            backpressure.record_probe(late=is_late)
            throttled_flags.append(backpressure.on)
        return throttled_flags

    # The first throttling period lasts 5 seconds.
    assert record_probes(True, False, True, True) == [False, False, False, True]
    assert record_probes(*[False] * 6) == [True] * 4 + [False] * 2
    # The overload returns soon, so the second period lasts 10 seconds.
    assert record_probes(True, True) == [False, True]
    assert record_probes(*[False] * 11) == [True] * 9 + [False] * 2
    assert changes == [True, False, True, False]
    # After a long time without overload, the period is 5 seconds again.
    clock_s[0] += 100.0
    assert record_probes(True, True, *[False] * 5) == [False, *[True] * 5, False]


async def test_probe_is_late_only_if_reports_arrive_but_its_answer_does_not(
    site: Site, workers: dict[int, FakeWorker], monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory import backpressure
    from bankweb.orchestration.node_connections import connections

    monkeypatch.setattr(backpressure, "LATE_S", 60.0)

    def all_reports_arrived() -> bool:
        return all(connections().nodes[node].reports == worker.seq for node, worker in workers.items())

    async def is_probe_late(*, sends_reports: bool, sends_answer: bool) -> bool:
        """Start a probe, let the workers report and answer as specified, and return the probe's result."""
        for worker in workers.values():
            worker.silent.add("clock")
            worker.commands.clear()
            worker.answers.pop("clock", None)
            if sends_answer:
                worker.answers["clock"] = {"wall_us": 1}
        probe_task = asyncio.create_task(backpressure.is_late())
        await until(lambda: any(worker.received("clock") for worker in workers.values()))
        for worker in workers.values():
            if sends_reports:
                await worker.report()
        await until(all_reports_arrived)
        for worker in workers.values():
            for command in worker.commands:
                if command.name == "clock":
                    await worker._answer(command)
        return await probe_task

    await until(all_reports_arrived)
    assert await is_probe_late(sends_reports=True, sends_answer=False)
    assert not await is_probe_late(sends_reports=True, sends_answer=True)
    assert not await is_probe_late(sends_reports=False, sends_answer=False), (
        "a silent node is not an overload"
    )


async def test_throttling_lowers_the_report_rate_and_level_until_the_page_closes(
    site: Site, workers: dict[int, FakeWorker]
) -> None:
    from bankweb.observatory.live import live_feed

    await site.sign_in()
    socket = site.live()
    assert (await socket.connect())[0]
    await until(lambda: workers[1].received("watch")[-1] == {"hz": 10.0, "level": 1})
    for _ in range(2):
        live_feed()._backpressure.record_probe(late=True)
    await until(lambda: workers[1].received("watch")[-1] == {"hz": 2.0, "level": 0})
    await socket.disconnect()
    await until(lambda: not live_feed()._backpressure.on, "throttling ends for the next visitor")
