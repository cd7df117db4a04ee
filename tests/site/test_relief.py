"""When workers are asked for less, and for how long."""

from __future__ import annotations

import asyncio

import pytest

from tests.site.fakes import FakeWorker, Site, until


async def test_less_is_asked_for_while_answers_are_late_and_longer_each_time(site: Site) -> None:
    from bankweb.observatory.backpressure import Backpressure

    changes: list[bool] = []
    now = [1_000.0]
    relief = Backpressure(lambda: changes.append(relief.on), lambda: now[0])

    def looks(*late: bool) -> list[bool]:
        """One a second."""
        found = []
        for one in late:
            now[0] += 1.0
            relief.record_probe(late=one)
            found.append(relief.on)
        return found

    assert looks(True, False, True, True) == [False, False, False, True]
    assert looks(*[False] * 6) == [True] * 4 + [False] * 2
    assert looks(True, True) == [False, True]
    assert looks(*[False] * 11) == [True] * 9 + [False] * 2
    assert changes == [True, False, True, False]
    now[0] += 100.0
    assert looks(True, True, *[False] * 5) == [False, *[True] * 5, False]


async def test_the_site_is_behind_when_reports_come_and_an_answer_does_not(
    site: Site, workers: dict[int, FakeWorker], monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.observatory import backpressure
    from bankweb.orchestration.node_connections import connections

    monkeypatch.setattr(backpressure, "LATE_S", 60.0)

    def all_heard() -> bool:
        return all(connections().nodes[node].reports == worker.seq for node, worker in workers.items())

    async def late(*, reports: bool, answers: bool) -> bool:
        """What is found when all report after one was asked, and that then answers, or has no answer."""
        for worker in workers.values():
            worker.silent.add("clock")
            worker.commands.clear()
            worker.answers.pop("clock", None)
            if answers:
                worker.answers["clock"] = {"wall_us": 1}
        looking = asyncio.create_task(backpressure.is_late())
        await until(lambda: any(worker.received("clock") for worker in workers.values()))
        for worker in workers.values():
            if reports:
                await worker.report()
        await until(all_heard)
        for worker in workers.values():
            for command in worker.commands:
                if command.name == "clock":
                    await worker._answer(command)
        return await looking

    await until(all_heard)
    assert await late(reports=True, answers=False)
    assert not await late(reports=True, answers=True)
    assert not await late(reports=False, answers=False), "it is away, not the site behind"


async def test_a_page_gets_counts_only_meanwhile(site: Site, workers: dict[int, FakeWorker]) -> None:
    from bankweb.observatory.live import live_feed

    await site.sign_in()
    socket = site.live()
    assert (await socket.connect())[0]
    await until(lambda: workers[1].received("watch")[-1] == {"hz": 10.0, "level": 1})
    for _ in range(2):
        live_feed()._backpressure.record_probe(late=True)
    await until(lambda: workers[1].received("watch")[-1] == {"hz": 2.0, "level": 0})
    await socket.disconnect()
    await until(lambda: not live_feed()._backpressure.on, "the next visitor begins with everything")
