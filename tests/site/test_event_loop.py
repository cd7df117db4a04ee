"""Large inputs and large results do not block the site's event loop.

``loop_watch.watching()`` fails the test if a callback on the loop does too much at once.
"""

import asyncio
import gzip
import json
import sys
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest

from tests.site.fake_bench import FakeBench
from tests.site.fakes import Site
from tests.site.loop_watch import IS_TIMED, LIMIT, LoopWatch

TRACES = Path(__file__).parent.parent / "data" / "traces"
LARGE_CSV = b"Set Number,Transactions,Live Nodes\n" + b"".join(
    b'%d,"(1, 2, 3)",[n1]\n' % number + b',"(11, 12, 1)",\n' * 30 for number in range(1, 401)
)
"""400 test sets with about 12,000 commands in total."""


@pytest.fixture
async def loop_watch(site: Site) -> LoopWatch:
    """Warm the site up first, because its first requests import modules and compile templates."""
    await site.get("/api/testsets/")
    await site.get("/testsets/")
    return LoopWatch()


async def get_all(site: Site, paths: list[str], loop_watch: LoopWatch | None = None) -> None:
    """GET each path and expect status 200. If ``loop_watch`` is given, it watches each request.

    Tests first call this with small results and no watch, to exclude one-time costs such as imports.
    """
    for path in paths:
        token = "the-token" if path.startswith("/api/") else None
        with loop_watch.watching(path) if loop_watch else nullcontext():
            assert (await site.get(path, token=token)).status == 200, path


@pytest.mark.skipif(IS_TIMED, reason="tests the count of lines")
async def test_loop_watch_detects_only_other_tasks_that_block_the_loop(loop_watch: LoopWatch) -> None:
    async def work(lines: int) -> None:
        for _ in range(lines // 2):
            pass

    with loop_watch.watching():
        await asyncio.create_task(work(LIMIT - 100))
        await asyncio.to_thread(lambda: [None for _ in range(2 * LIMIT)])
        await work(2 * LIMIT)  # work in the test's own task does not count
    with pytest.raises(AssertionError, match="work"), loop_watch.watching():
        await asyncio.create_task(work(LIMIT))


async def test_posting_a_large_test_set_does_not_block(site: Site, loop_watch: LoopWatch) -> None:
    body = json.dumps({"content": LARGE_CSV.decode(), "accounts": 60}).encode()
    with loop_watch.watching():
        answer = await site.post("/api/testsets/", body)
    assert answer.status == 200, answer.text
    assert answer.json["sets_total"] == 400


async def test_uploading_a_large_test_set_in_a_form_does_not_block(site: Site, loop_watch: LoopWatch) -> None:
    await site.sign_in()
    page = await site.get("/reset/", token=None)
    csrf_token = page.text.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
    fields = {"clusters": 1, "nodes": 1, "accounts": 60, "balance": 10, "csrfmiddlewaretoken": csrf_token}
    parts = [
        f'--limit\r\ncontent-disposition: form-data; name="{name}"\r\n\r\n{value}\r\n'
        for name, value in fields.items()
    ]
    file_header = '--limit\r\ncontent-disposition: form-data; name="file"; filename="a.csv"\r\n\r\n'
    body = ("".join(parts) + file_header).encode() + LARGE_CSV + b"\r\n--limit--\r\n"
    headers = {"content-type": "multipart/form-data; boundary=limit"}
    with loop_watch.watching():
        answer = await site.request("POST", "/testsets/", body, headers, token=None)
    assert answer.status == 302, answer.text


@pytest.mark.long
async def test_page_and_rest_report_of_a_run_with_many_sets_do_not_block(
    site: Site, loop_watch: LoopWatch
) -> None:
    """The page matters because browsers poll it while the run is in progress."""
    from bankweb.testsets.pages import SETS_MAX
    from bankweb.testsets.run import FinishedSet
    from bankweb.testsets.runs import runs

    request_body = {"content": LARGE_CSV.decode(), "accounts": 60}
    run = runs().get((await site.post("/api/testsets/", request_body)).json["id"])
    bench = await FakeBench.open(run.topology)
    for test_set in run.sets[:100]:
        run.finished_sets.append(
            FinishedSet(test_set, await bench.run(test_set, lambda progress: None), run.topology)
        )
    await site.sign_in()
    with loop_watch.watching():
        page = await site.get(f"/testsets/{run.id}/", token=None)
        document = await site.get(f"/api/testsets/{run.id}/")
    assert page.text.count('aria-label="Outcomes of set') == SETS_MAX
    assert "50 earlier sets" in page.text
    assert len(document.json["sets"]) == 100


@pytest.mark.long
async def test_showing_large_benchmark_results_does_not_block(site: Site, loop_watch: LoopWatch) -> None:
    from bankweb.benchmarks.models import Benchmark, records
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

    async def store_benchmarks(run_count: int, bin_count: int, point_count: int) -> list[str]:
        """Store finished benchmarks of the given size, and return the paths that show them."""
        timeline = {"bin_ms": 100, "succeeded": [1234] * bin_count}
        # Each measurement is [elapsed seconds, operations per second, p50 ms, p99 ms].
        measurements = [[i / 2, 1000.5, 1.25, 3.75] for i in range(point_count)]
        row_ids = []
        for _ in range(run_count):
            row = Benchmark(
                created=now(), actor="a", name="x", bank="private", status=DONE, parameters={},
                result={**result, "timeline": timeline}, course=measurements,
            )  # fmt: skip
            await records.add(row)
            row_ids.append(row.pk)
        compare_query = "&".join(f"run={row_id}" for row_id in row_ids)
        api_paths = [f"/api/benchmarks/{row_ids[0]}/{name}" for name in ("", "results.csv", "results.json")]
        return [
            *api_paths,
            f"/benchmarks/{row_ids[0]}/",
            "/benchmarks/",
            f"/benchmarks/?{compare_query}",
        ]

    await site.sign_in()
    await get_all(site, await store_benchmarks(run_count=2, bin_count=10, point_count=10))
    await get_all(site, await store_benchmarks(run_count=8, bin_count=100_000, point_count=2_000), loop_watch)


async def test_posting_a_large_replay_file_does_not_block(
    site: Site, loop_watch: LoopWatch, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.benchmarks.service import Benchmarks

    monkeypatch.setattr(Benchmarks, "command", lambda self, row: [sys.executable, "-c", "print('{}')"])
    replay_csv = "time,from,to,amount\n" + "".join(f"{i / 1000},{i % 9 + 1},50,3\n" for i in range(100_000))
    body = json.dumps({"replay": replay_csv}).encode()
    with loop_watch.watching():
        answer = await site.post("/api/benchmarks/", body)
    assert answer.status == 200, answer.text


@pytest.mark.long
async def test_showing_a_simulation_with_many_failed_seeds_does_not_block(
    site: Site, loop_watch: LoopWatch
) -> None:
    from bankweb.lab.models import Verdict, records
    from bankweb.runs.records import DONE, now

    schedule = [{"at_us": 1000 * i, "kind": "crash", "node": i % 9 + 1, "for_us": 500} for i in range(100)]
    failures = [
        {"seed": seed, "steps": 5000, "step": 9, "scenario": "", "invariant": "agreement", "detail": "x",
         "schedule": schedule}
        for seed in range(500)
    ]  # fmt: skip
    coverage = dict.fromkeys(("committed", "aborted", "cross", "migrated", "elections", "crashes"), 3)
    runs = [{"coverage": {**coverage, "faults": {"crash": 3}}, "seen": {"messages_lost": 1}}] * 2_000

    async def store_verdicts(verdict_count: int, result: dict[str, Any]) -> list[str]:
        """Store finished simulations with this ``result``, and return the paths that show them."""
        row_ids = []
        for _ in range(verdict_count):
            row = Verdict(
                created=now(), actor="a", kind="simulation", name="x", status=DONE, progress={},
                parameters={"seed": 0, "last": 1999, "steps": 5000, "scenario": ""}, result=result,
            )  # fmt: skip
            await records.add(row)
            row_ids.append(row.pk)
        return [f"/lab/{row_ids[0]}/", "/lab/scenarios/", "/api/verdicts/", f"/api/verdicts/{row_ids[0]}/"]

    await site.sign_in()
    await get_all(site, await store_verdicts(1, {"seeds": 2, "failures": failures[:1], "runs": runs[:2]}))
    await get_all(
        site, await store_verdicts(4, {"seeds": 2_000, "failures": failures, "runs": runs}), loop_watch
    )


@pytest.mark.long
async def test_uploading_and_reading_a_large_recording_does_not_block(
    site: Site, loop_watch: LoopWatch
) -> None:
    """The recording is uploaded, read through each endpoint, downloaded, exported and listed."""
    header_line, *event_lines = (TRACES / "failover.ndjson").read_bytes().splitlines()
    events = [json.loads(line) for line in event_lines]
    lines = [header_line]
    for repetition in range(400):
        for event in events:
            # "q" is the event's sequence number, and "ts" is its time in microseconds.
            shifted_fields = {
                "q": event["q"] + repetition * len(events),
                "ts": event["ts"] + repetition * 5_000_000,
            }
            lines.append(json.dumps({**event, **shifted_fields}).encode())
    body = gzip.compress(b"\n".join(lines) + b"\n", 1)
    headers = {"content-type": "application/gzip"}
    with loop_watch.watching():
        answer = await site.post("/api/recordings/", body, headers=headers)
        assert answer.status == 200, answer.text
        recording_url = f"/api/recordings/{answer.json['id']}"
        subpaths = ("/", "/events?limit=20000", "/state", "/transactions?limit=1000", "/download/", "/export")
        answers = [await site.get(recording_url + path) for path in subpaths]
        answers.append(await site.get("/api/recordings/"))
    assert [answer.status for answer in answers] == [200] * 7
    assert len(answers[1].json["events"]) == 20_000


@pytest.mark.long
async def test_posting_a_large_batch_does_not_block(site: Site, loop_watch: LoopWatch) -> None:
    """The batch is sent twice with the same idempotency key, so the second answer is the stored one."""
    transfers = [{"sender": n % 29 + 1, "receiver": n % 29 + 31, "amount": 1} for n in range(5_000)]
    body = json.dumps(transfers).encode()
    with loop_watch.watching():
        answers = [
            await site.post("/api/transactions/batch/", body, headers={"idempotency-key": "once"})
            for _ in range(2)
        ]
    assert answers[0].json == answers[1].json
    assert len(answers[0].json["results"]) == 5_000
