"""``make bench-live``: measures how much throughput the bank loses when a client reads ``/ws/live/``.

A temporary bank runs with its Django site. The site records the bank's events, and sends them in batches
(frames) over the websocket ``/ws/live/``. The reader is a separate process that subscribes, acknowledges and
polls as a page does, but renders nothing. A real browser on the same cores would also spend time rendering.
"""

import argparse
import asyncio
import sys
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from functools import partial
from typing import Any, Final, NamedTuple

from benchmarks import live_reader
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.runner import run_bench
from consensus.cli.bench.harness import Figure, Group, Report, run_program, standard_topology
from consensus.protocol.topology import Topology
from consensus.supervisor.launcher import PROJECT
from consensus.supervisor.served_bank import served_bank

TARGET_PCT: Final = 5.0
"""The largest acceptable loss of throughput while one page is open."""
PAGES: Final = 100
PAGES_LABEL: Final = f"{PAGES} pages are open"
PAGES_TARGET_PCT: Final = 10.0
CLIENTS: Final = 100
NO_READER_LABEL: Final = "without a reader"
LEVELS: Final = {"a reader of the full sample": 1, "a reader of every message": 2}
READER_START_TIMEOUT_S: Final = 60.0
STOP_TIMEOUT_S: Final = 30.0


class Reader(NamedTuple):
    page: str | None
    target_pct: float | None
    level: int = 1
    sockets: int = 1


READERS: Final = {
    **{f"the {page} is open": Reader(page, TARGET_PCT) for page in live_reader.PAGES},
    PAGES_LABEL: Reader("stage", PAGES_TARGET_PCT, sockets=PAGES),
}
"""With ``--levels``, those of ``LEVELS`` are measured too."""


@asynccontextmanager
async def watching(
    url: str, arguments: list[str], ready_line: bytes, failure: Exception
) -> AsyncIterator[list[int]]:
    """Run a Python program that watches the site until its standard input is closed.

    Yields an empty list, which on exit is filled with the numbers that the program prints at its end.
    """
    process = await asyncio.create_subprocess_exec(
        sys.executable, *arguments, stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE, cwd=PROJECT
    )
    assert process.stdin is not None and process.stdout is not None
    process.stdin.write(f"{url}\n".encode())  # not in argv, where others could read the token
    counts: list[int] = []
    try:
        async with asyncio.timeout(READER_START_TIMEOUT_S):
            if await process.stdout.readline() != ready_line:
                raise failure
        yield counts
        process.stdin.close()
        async with asyncio.timeout(STOP_TIMEOUT_S):
            counts += map(int, (await process.stdout.readline()).split())
            await process.wait()
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()


def running_reader(
    url: str, level: int, sockets: int = 1, page: str | None = None
) -> AbstractAsyncContextManager[list[int]]:
    """Its numbers are the frames, their bytes, and the p95 of the events' age on arrival, in ms."""
    arguments = ["-m", "benchmarks.live_reader", "--level", str(level), "--sockets", str(sockets)]
    arguments += ["--page", page] if page else []
    failure = RuntimeError("the reader of /ws/live/ did not start; its messages are above")
    return watching(url, arguments, b"reading\n", failure)


async def measure(
    report: Report, topology: Topology, bench: BenchOptions, rounds: int, *, levels: bool = False
) -> None:
    bench.check()
    readers = READERS | {label: Reader(None, None, level) for label, level in LEVELS.items() if levels}
    async with served_bank(topology) as bank:

        async def measure_without_reader(round_number: int) -> dict[str, Any]:
            return await run_bench(topology, bank.secret, bench)

        async def measure_with(reader: Reader, round_number: int) -> dict[str, Any]:
            async with running_reader(bank.url, reader.level, reader.sockets, reader.page) as counts:
                result = await run_bench(topology, bank.secret, bench)
            frames, byte_count = counts[:2]
            return {**result, "frames": frames, "mb": byte_count / 1e6}

        await measure_without_reader(0)  # a warm-up
        watched = {label: partial(measure_with, reader) for label, reader in readers.items()}
        figures = partial(_figures, readers)
        await report.measure(
            Group("Live data", {NO_READER_LABEL: measure_without_reader, **watched}, figures), rounds
        )


def _figures(readers: Mapping[str, Reader], results: Mapping[str, Any]) -> Iterator[Figure]:
    tps_without_reader = results[NO_READER_LABEL]["throughput_tps"]
    yield Figure(f"{NO_READER_LABEL}, transfers per second", tps_without_reader)
    for label, reader in readers.items():
        result = results[label]
        tps = result["throughput_tps"]
        details = {"per second": tps, "frames": result["frames"], "MB": result["mb"]}
        cost_pct = 100 * (1 - tps / tps_without_reader)
        yield Figure(f"{label}, cost in %", cost_pct, reader.target_pct, details=details)


async def _benchmark(report: Report, options: argparse.Namespace) -> None:
    bench = BenchOptions(clients=options.clients, duration_s=options.duration, cross_pct=options.cross)
    await measure(report, standard_topology(), bench, options.rounds, levels=options.levels)


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.live", description=__doc__)
    parser.add_argument("--clients", type=int, default=CLIENTS, help=f"operations in flight ({CLIENTS})")
    parser.add_argument("--cross", type=float, default=0.0, help="percent of transfers across clusters (0)")
    parser.add_argument("--duration", type=float, default=4.0, help="seconds of each measurement (4)")
    parser.add_argument("--levels", action="store_true", help="also measure readers that ask for more")
    return run_program("bench-live", parser, argv, _benchmark, rounds=5)


if __name__ == "__main__":
    raise SystemExit(main())
