"""The wall clock is corrected by an hour backwards, and the site goes on working."""

import datetime
import os
import time
from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from bankweb.file_ages import newest_first
from consensus.node.access_stats import AccessRecords
from consensus.protocol.messages.entries import Item
from tests.site.fakes import FakeWorker, Site, until

HOUR = datetime.timedelta(hours=1)


@pytest.fixture
def set_back(monkeypatch: pytest.MonkeyPatch) -> Callable[[], None]:
    def by_an_hour() -> None:
        time_ns = time.time_ns
        monkeypatch.setattr(time, "time_ns", lambda: time_ns() - 3_600 * 10**9)
        monkeypatch.setattr(time, "time", lambda: time.time_ns() / 1e9)

    return by_an_hour


async def test_planner_sees_the_traffic_since_a_reset_from_both_sides_of_the_step(
    site: Site, workers: dict[int, FakeWorker], set_back: Callable[[], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.redistribution import traffic

    records = AccessRecords()

    async def ask(node: int, name: str, **cursors: int) -> Any:
        arguments = {"pairs": 0, "sets": 0, "reads": 0, "limit": 100} | cursors
        return records.document(**arguments) if (node, name) == (1, "access") else None

    monkeypatch.setattr(traffic, "ask", ask)
    monkeypatch.setattr(traffic, "loads", cache(traffic.Loads))
    for incarnation in (1, 2):
        traffic.loads().on_report(1, {"incarnation": incarnation}, [], 0)
    reset_ms = traffic.now_ms()
    await until(lambda: traffic.now_ms() > reset_ms + 2)  # nodes date their traffic to the millisecond
    records.submitted([Item(1, (1, -1, 2, 1))], now_us=0)
    set_back()
    records.submitted([Item(2, (3, -1, 4, 1))], now_us=10**6)
    gatherer = traffic.Gatherer()
    await gatherer.gather()
    assert (await gatherer.whole_window()).count == 2
    assert gatherer.traffic.since(traffic.now_ms(), 600).count == 2


async def test_recording_finds_new_events_at_their_time(
    site: Site, workers: dict[int, FakeWorker], set_back: Callable[[], None]
) -> None:
    from bankweb.observatory.live import live_feed, now_us

    feed = live_feed()
    await feed.record()
    before_us = now_us()
    feed.on_event({"k": "mark", "n": 0, "text": "before"})
    set_back()
    feed.on_report(1, workers[1].status, [{"k": "mark", "n": 1, "ts": before_us, "text": "on its way"}], 0)
    feed.on_event({"k": "mark", "n": 0, "text": "after"})
    await feed.close()
    events = await site.get(f"/api/recordings/{feed.run}/events?from={now_us() - 10**8}&to={now_us()}")
    assert [event["text"] for event in events.json["events"] if event["k"] == "mark"] == [
        "on its way",
        "after",
    ]


async def test_run_from_before_the_step_fails_when_the_site_starts(site: Site) -> None:
    from bankweb.benchmarks.models import Benchmark, records
    from bankweb.runs.records import FAILED, RUNNING, now

    row = Benchmark(created=now() + HOUR, actor="a", name="x", bank="private", status=RUNNING, parameters={})
    await records.add(row)
    await records.fail_unfinished()
    assert (await records.find(row.pk)).status == FAILED


async def test_moves_since_a_reset_are_listed_and_earlier_ones_lock_no_account(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.redistribution import records
    from bankweb.redistribution.models import Part, Redistribution
    from bankweb.redistribution.moving import account_moves
    from bankweb.redistribution.traffic import loads

    now = records.now()
    monkeypatch.setattr(loads(), "reset_at", now + HOUR)
    monkeypatch.setattr(account_moves, "incarnation", lambda: 2)
    for account, incarnation, at in ((7, 1, now + HOUR / 2), (8, 2, now)):
        row = await Redistribution.objects.acreate(
            key=str(account) * 32, status="done", created=at, started=at, incarnation=incarnation, moved=1
        )
        batch = {"accounts": [account], "taken": [account], "phase": "flipped", "began_s": at.timestamp()}
        await Part.objects.acreate(redistribution=row, number=0, source=1, target=2, **batch)
    assert [account for account, _ in await account_moves.recently_moved_accounts()] == [8]
    assert await records.recently_moved(now - HOUR) == {8}


def test_file_that_was_just_written_is_the_newest(tmp_path: Path) -> None:
    for name, ahead_s in (("first", 3_000), ("second", 3_500), ("third", -5), ("fourth", 0)):
        (tmp_path / name).touch()
        os.utime(tmp_path / name, (0, time.time() + ahead_s))
    paths = newest_first([*tmp_path.iterdir(), tmp_path / "deleted"])
    assert [path.name for path in paths] == ["fourth", "third", "second", "first"]
