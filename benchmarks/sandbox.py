"""``make bench-sandbox``: measures how long a class waits for the sandbox, and what that costs the live bank.

Visitors ask a temporary site what the page would ask: a move, and soon after it all that follows. Each has
amounts of their own, so no two moves are alike.
"""

import argparse
import asyncio
import random
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from http.client import HTTPConnection
from itertools import count
from statistics import median
from typing import Any, Final
from urllib.parse import parse_qs, urlencode, urlsplit

from consensus.benchmark.options import BenchOptions
from consensus.benchmark.runner import run_bench
from consensus.cli.bench.harness import Figure, Group, Report, run_program, standard_topology
from consensus.percentiles import percentile
from consensus.supervisor.served_bank import served_bank

TARGET_MS: Final = 100.0
THINKING_S: Final = (1.0, 5.0)
LOOK_AHEAD_S: Final = 0.12
"""As in static/js/sandbox/sandbox.js."""
_BLOCKING: Final = ("6", "kill 1", "kill 2", "3", "restart 2")
_amounts = count(1)


def _wait_ms(url: str, moves: list[str], **fields: int) -> float:
    """Ask for beats, and return how long the answer took."""
    site = urlsplit(url)
    query = urlencode({"bank": "1:1.2.3:1-999999_2:4.5.6:6-10", "moves": ",".join(moves), **fields})
    headers = {"Authorization": f"Token {parse_qs(site.query)['token'][0]}"}
    started = time.perf_counter()
    connection = HTTPConnection(site.netloc, timeout=60)
    try:
        connection.request("GET", f"/lab/step/beats/?{query}", headers=headers)
        response = connection.getresponse()
        answer = response.read()
    finally:
        connection.close()
    if response.status != HTTPStatus.OK or b'"refused":' in answer:
        raise RuntimeError(f"the sandbox answered {response.status}: {answer[-200:]!r}")
    return (time.perf_counter() - started) * 1_000


def _opening() -> list[str]:
    return [f"pay 1 1-6 {next(_amounts)}"]


def _clicks() -> Iterator[tuple[list[str], int]]:
    """Two-phase commit is made to block and to go on, again and again: the moves so far, and their beats."""
    while True:
        moves = _opening()
        yield moves, 1
        for move in _BLOCKING:
            moves = [*moves, move]
            if not move.isdigit():
                yield moves, sum(int(each) if each.isdigit() else 1 for each in moves)


def _visit(url: str, seed: int, duration_s: float) -> list[float]:
    rng, waits_ms = random.Random(seed), list[float]()
    end_s, clicks = time.monotonic() + duration_s, _clicks()
    for _ in range(seed % 4):  # the class is not in step
        next(clicks)
    pause_s = rng.uniform(0, sum(THINKING_S) / 2)
    while time.monotonic() + pause_s < end_s:
        time.sleep(pause_s)
        moves, beat = next(clicks)
        waits_ms.append(_wait_ms(url, moves, first=beat, ahead=0))
        time.sleep(LOOK_AHEAD_S)
        _wait_ms(url, moves, first=beat + 1)
        pause_s = rng.uniform(*THINKING_S)
    return waits_ms


async def _together(visitors: int, visit: Callable[[int], list[float]]) -> list[float]:
    with ThreadPoolExecutor(visitors) as threads:
        visits = [asyncio.wrap_future(threads.submit(visit, seed)) for seed in range(visitors)]
        return [wait_ms for waits_ms in await asyncio.gather(*visits) for wait_ms in waits_ms]


async def _benchmark(report: Report, options: argparse.Namespace) -> None:
    topology, bench = standard_topology(), BenchOptions(clients=100, duration_s=options.duration)
    async with served_bank(topology) as bank:

        async def load(_: int) -> float:
            return float((await run_bench(topology, bank.secret, bench))["throughput_tps"])

        async def clicking(_: int) -> list[float]:
            return await _together(options.visitors, lambda seed: _visit(bank.url, seed, options.duration))

        async def both(number: int) -> tuple[float, list[float]]:
            return await asyncio.gather(load(number), clicking(number))

        async def lone(_: int) -> float:
            result = await run_bench(
                topology, bank.secret, BenchOptions(clients=1, duration_s=options.duration)
            )
            return float(result["latency_ms"]["p99"])

        async def lone_beside(number: int) -> tuple[float, list[float]]:
            return await asyncio.gather(lone(number), clicking(number))

        async def same_story(_: int) -> list[float]:
            moves = [*_opening(), *_BLOCKING]
            return await _together(options.visitors, lambda _: [_wait_ms(bank.url, moves)])

        async def own_moves(_: int) -> list[float]:
            return await _together(options.visitors, lambda _: [_wait_ms(bank.url, _opening(), ahead=0)])

        await same_story(0)  # a warm-up
        await own_moves(0)
        measurements: dict[str, Any] = {
            each.__name__: each for each in (clicking, same_story, own_moves, lone, lone_beside, load, both)
        }
        await report.measure(Group("The sandbox", measurements, _figures), options.rounds)


def _figures(results: Mapping[str, Any]) -> Iterator[Figure]:
    def waiting(name: str, waits_ms: list[float], target: float | None) -> Figure:
        p95 = percentile(sorted(waits_ms), 95)
        return Figure(f"{name}, p95 in ms", p95, target, details={"median": median(waits_ms)})

    tps, waits_ms = results["both"]
    yield waiting("a move", results["clicking"], TARGET_MS)
    yield waiting("a move beside a full load", waits_ms, None)
    yield Figure("all open one story at once, the last in ms", max(results["same_story"]))
    yield Figure("all make a move at once, the last in ms", max(results["own_moves"]))
    yield Figure(
        "p99 of one client's transfers in ms",
        results["lone_beside"][0],
        details={"without visitors": results["lone"]},
    )
    yield Figure("cost to a full load in %", 100 * (1 - tps / results["load"]), details={"per second": tps})


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.sandbox", description=__doc__)
    parser.add_argument("--visitors", type=int, default=30, help="each moves every 1 to 5 seconds (30)")
    parser.add_argument("--duration", type=float, default=8.0, help="seconds of each measurement (8)")
    return run_program("bench-sandbox", parser, argv, _benchmark, rounds=3)


if __name__ == "__main__":
    raise SystemExit(main())
