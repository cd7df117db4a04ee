"""Nothing that grows with its input runs on the event loop for long."""

from __future__ import annotations

import asyncio
import gzip
import json
import sys
import time
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest

from tests.site.fake_bench import FakeBench
from tests.site.fakes import Site
from tests.site.loop_watch import LONGEST_S, LoopWatch

TRACES = Path(__file__).parent.parent / "data" / "traces"
SETS = b"Set Number,Transactions,Live Nodes\n" + b"".join(
    b'%d,"(1, 2, 3)",[n1]\n' % number + b',"(11, 12, 1)",\n' * 30 for number in range(1, 401)
)
"""12,000 commands."""


@pytest.fixture
async def loop_watch(site: Site) -> LoopWatch:
    """Of a site that has answered before: the first request imports and compiles."""
    await site.get("/api/testsets/")
    await site.get("/testsets/")
    return LoopWatch()


async def answered(site: Site, paths: list[str], loop_watch: LoopWatch | None = None) -> None:
    """Ask for small results first, unwatched: what a template or a module costs once is no matter of size."""
    for path in paths:
        token = "the-token" if path.startswith("/api/") else None
        with loop_watch.watching(path) if loop_watch else nullcontext():
            assert (await site.get(path, token=token)).status == 200, path


async def test_the_watch_sees_what_holds_the_loop_up(loop_watch: LoopWatch) -> None:
    async def work(seconds: float) -> None:
        until = time.thread_time() + seconds
        while time.thread_time() < until:
            pass

    with loop_watch.watching():
        await asyncio.create_task(work(LONGEST_S / 5))
        await asyncio.to_thread(time.sleep, 2 * LONGEST_S)
        await work(2 * LONGEST_S)  # in this task: the test's own
    with pytest.raises(AssertionError, match="work"), loop_watch.watching():
        await asyncio.create_task(work(1.2 * LONGEST_S))


async def test_a_large_test_set(site: Site, loop_watch: LoopWatch) -> None:
    body = json.dumps({"content": SETS.decode(), "accounts": 60}).encode()
    with loop_watch.watching():
        answer = await site.post("/api/testsets/", body)
    assert answer.status == 200, answer.text
    assert answer.json["sets_total"] == 400


async def test_a_large_test_set_in_a_form(site: Site, loop_watch: LoopWatch) -> None:
    await site.sign_in()
    page = await site.get("/reset/", token=None)
    secret = page.text.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
    fields = {"clusters": 1, "nodes": 1, "accounts": 60, "balance": 10, "csrfmiddlewaretoken": secret}
    parts = [
        f'--limit\r\ncontent-disposition: form-data; name="{name}"\r\n\r\n{value}\r\n'
        for name, value in fields.items()
    ]
    head = '--limit\r\ncontent-disposition: form-data; name="file"; filename="a.csv"\r\n\r\n'
    body = ("".join(parts) + head).encode() + SETS + b"\r\n--limit--\r\n"
    sent = {"content-type": "multipart/form-data; boundary=limit"}
    with loop_watch.watching():
        answer = await site.request("POST", "/testsets/", body, sent, token=None)
    assert answer.status == 302, answer.text


@pytest.mark.long
async def test_a_run_of_many_sets(site: Site, loop_watch: LoopWatch) -> None:
    """Its page, asked for again and again while it runs, and its reports over REST."""
    from bankweb.testsets.pages import SETS_MAX
    from bankweb.testsets.run import FinishedSet
    from bankweb.testsets.runs import runs

    sent = {"content": SETS.decode(), "accounts": 60}
    run = runs().get((await site.post("/api/testsets/", sent)).json["id"])
    bench = await FakeBench.open(run.topology)
    for test_set in run.sets[:100]:
        run.finished_sets.append(
            FinishedSet(test_set, await bench.run(test_set, lambda over: None), run.topology)
        )
    await site.sign_in()
    with loop_watch.watching():
        page = await site.get(f"/testsets/{run.id}/", token=None)
        document = await site.get(f"/api/testsets/{run.id}/")
    assert page.text.count('aria-label="Outcomes of set') == SETS_MAX
    assert "50 earlier sets" in page.text
    assert len(document.json["sets"]) == 100


@pytest.mark.long
async def test_large_results_of_benchmarks(site: Site, loop_watch: LoopWatch) -> None:
    from bankweb.benchmarks.models import Benchmark
    from bankweb.benchmarks.records import records
    from bankweb.runs.records import DONE, now

    latency = {"mean": 1.0, "p50": 1.0, "p90": 1.0, "p99": 1.0, "p999": 1.0, "max": 1.0}
    figures = {"throughput_tps": 5.0, "latency_ms": latency}
    result = {
        **figures,
        "parameters": {"clients": 5},
        "aborted": {},
        "by_kind": {"intra": figures, "cross": figures, "read": figures},
        "conserved": True,
        "replicas_agree": True,
    }

    async def addresses(runs: int, bins: int, points: int) -> list[str]:
        timeline = {"bin_ms": 100, "succeeded": [1234] * bins}
        course = [[i / 2, 1000.5, 1.25, 3.75] for i in range(points)]
        keys = []
        for _ in range(runs):
            row = Benchmark(
                created=now(), actor="a", name="x", bank="private", status=DONE, parameters={},
                result={**result, "timeline": timeline}, course=course,
            )  # fmt: skip
            await records.add(row)
            keys.append(row.pk)
        compared = "&".join(f"run={key}" for key in keys)
        rest = [f"/api/benchmarks/{keys[0]}/{name}" for name in ("", "results.csv", "results.json")]
        return [*rest, f"/benchmarks/{keys[0]}/", "/benchmarks/", f"/benchmarks/compare/?{compared}"]

    await site.sign_in()
    await answered(site, await addresses(runs=2, bins=10, points=10))
    await answered(site, await addresses(runs=8, bins=100_000, points=2_000), loop_watch)


async def test_a_large_file_to_replay(
    site: Site, loop_watch: LoopWatch, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.benchmarks.service import Benchmarks

    monkeypatch.setattr(Benchmarks, "command", lambda self, row: [sys.executable, "-c", "print('{}')"])
    text = "time,from,to,amount\n" + "".join(f"{i / 1000},{i % 9 + 1},50,3\n" for i in range(100_000))
    body = json.dumps({"replay": text}).encode()
    with loop_watch.watching():
        answer = await site.post("/api/benchmarks/", body)
    assert answer.status == 200, answer.text


@pytest.mark.long
async def test_a_simulation_of_many_seeds_that_fail(site: Site, loop_watch: LoopWatch) -> None:
    from bankweb.lab.models import Verdict
    from bankweb.lab.records import records
    from bankweb.runs.records import DONE, now

    schedule = [{"at_us": 1000 * i, "kind": "crash", "node": i % 9 + 1, "for_us": 500} for i in range(100)]
    failures = [
        {"seed": seed, "steps": 5000, "step": 9, "scenario": "", "invariant": "agreement", "detail": "x",
         "schedule": schedule}
        for seed in range(500)
    ]  # fmt: skip
    coverage = dict.fromkeys(("committed", "aborted", "cross", "migrated", "elections", "crashes"), 3)
    runs = [{"coverage": {**coverage, "messages_lost": 1}, "seen": {"faults": {"crash": 3}}}] * 2_000

    async def addresses(verdicts: int, result: dict[str, Any]) -> list[str]:
        keys = []
        for _ in range(verdicts):
            row = Verdict(
                created=now(), actor="a", kind="simulation", name="x", status=DONE, progress={},
                parameters={"seed": 0, "last": 1999, "steps": 5000, "scenario": ""}, result=result,
            )  # fmt: skip
            await records.add(row)
            keys.append(row.pk)
        return [f"/lab/{keys[0]}/", "/lab/", "/api/verdicts/", f"/api/verdicts/{keys[0]}/"]

    await site.sign_in()
    await answered(site, await addresses(1, {"failures": failures[:1], "runs": runs[:2]}))
    await answered(site, await addresses(4, {"failures": failures, "runs": runs}), loop_watch)


@pytest.mark.long
async def test_a_large_recording(site: Site, loop_watch: LoopWatch) -> None:
    """Taken in, listed, looked at in every way, and given out again."""
    head, *events = (TRACES / "failover.ndjson").read_bytes().splitlines()
    more = [json.loads(event) for event in events]
    lines = [head]
    for times in range(400):
        for event in more:
            moved = {"q": event["q"] + times * len(more), "ts": event["ts"] + times * 5_000_000}
            lines.append(json.dumps({**event, **moved}).encode())
    body = gzip.compress(b"\n".join(lines) + b"\n", 1)
    sent = {"content-type": "application/gzip"}
    with loop_watch.watching():
        answer = await site.post("/api/recordings/", body, headers=sent)
        assert answer.status == 200, answer.text
        base = f"/api/recordings/{answer.json['id']}"
        rest = ("/", "/events?limit=20000", "/state", "/transactions?limit=1000", "/download/", "/export")
        answers = [await site.get(base + path) for path in rest]
        answers.append(await site.get("/api/recordings/"))
    assert [answer.status for answer in answers] == [200] * 7
    assert len(answers[1].json["events"]) == 20_000


@pytest.mark.long
async def test_a_large_batch(site: Site, loop_watch: LoopWatch) -> None:
    """Sent twice: the second answer is the stored one."""
    items = [{"sender": n % 29 + 1, "receiver": n % 29 + 31, "amount": 1} for n in range(5_000)]
    body = json.dumps(items).encode()
    with loop_watch.watching():
        answers = [
            await site.post("/api/transactions/batch/", body, headers={"idempotency-key": "once"})
            for _ in range(2)
        ]
    assert answers[0].json == answers[1].json
    assert len(answers[0].json["results"]) == 5_000
