"""``make bench-sizes``: measures how throughput scales with clusters, clients, accounts and batch size.

The benchmark has sections, each of which varies one parameter. Every setting (a "size") is measured on a
separate temporary bank. The sizes of one section take turns, so that other load on the machine affects them
alike. Sections run one after another, so figures from different sections are not comparable.
"""

import argparse
import time
from collections.abc import Iterator, Mapping
from functools import partial
from typing import Any, Final, NamedTuple

import msgspec

from consensus.benchmark.options import BenchOptions
from consensus.benchmark.runner import run_bench
from consensus.cli.bench.harness import Figure, Group, Report, run_program, standard_topology
from consensus.supervisor.temporary_bank import private_bank

NODES: Final = 3  # in each cluster
MILLION: Final = 1_000_000
THROUGHPUT_RATIO_MIN: Final = 0.9
"""Minimum throughput with a million accounts, relative to the bank with the fewest accounts."""
STARTUP_MAX_S: Final = 20.0
FIXED_RATE_P99_MAX_MS: Final = 25.0


class Size(NamedTuple):
    """The parameters of one measurement.

    ``batch`` is the maximum number of transactions per log slot. ``cross_pct`` is the percentage of
    transfers across clusters. ``rate`` is in operations per second, and 0 means as fast as possible.
    """

    title: str
    clusters: int = 3
    accounts: int = 9_000
    batch: int = 512
    clients: int = 100
    cross_pct: float = 0.0
    rate: float = 0.0


SECTIONS: Final[dict[str, tuple[Size, ...]]] = {
    "clusters": tuple(Size(f"{n} clusters", clusters=n) for n in range(1, 6)),
    "across": tuple(Size(f"{n} clusters, 20 % across", clusters=n, cross_pct=20.0) for n in range(2, 6)),
    "clients": tuple(Size(f"{n:,} clients", clients=n) for n in (1, 10, 50, 100, 300, 1_000)),
    "accounts": tuple(Size(f"{n:,} accounts", accounts=n) for n in (9_000, 100_000, MILLION)),
    "batch": tuple(Size(f"at most {n} in a slot", batch=n, clients=300) for n in (1, 8, 32, 128, 512)),
    "rate": (Size("5,000 a second", clients=300, rate=5_000.0),),
}


async def _measure_size(size: Size, duration_s: float, round_number: int) -> dict[str, Any]:
    topology = standard_topology(size.clusters, NODES, size.accounts)
    limits = msgspec.structs.replace(topology.limits, batch_transactions=size.batch)
    topology = msgspec.structs.replace(topology, limits=limits)
    bench = BenchOptions(
        clients=size.clients, duration_s=duration_s, cross_pct=size.cross_pct, rate=size.rate
    )
    bench.check()
    started_at = time.monotonic()
    async with private_bank(topology, report=lambda _: None) as bank:
        startup_s = time.monotonic() - started_at
        return {**await run_bench(topology, bank.secret, bench), "started_s": startup_s}


async def measure(report: Report, sections: list[str], rounds: int, duration_s: float) -> None:
    for name in sections:
        sizes = SECTIONS[name]
        measurements = {size.title: partial(_measure_size, size, duration_s) for size in sizes}
        await report.measure(Group(name, measurements, partial(figures, sizes)), rounds)


def figures(sizes: tuple[Size, ...], results: Mapping[str, Any]) -> Iterator[Figure]:
    first_size_tps = results[sizes[0].title]["throughput_tps"]
    for size in sizes:
        result = results[size.title]
        tps, latency, startup_s = result["throughput_tps"], result["latency_ms"], result["started_s"]
        ratio_to_first = tps / first_size_tps
        details = {
            "of the first": ratio_to_first,
            "p50 ms": latency["p50"] or 0.0,
            "p99": latency["p99"] or 0.0,
            "start s": startup_s,
        }
        yield Figure(f"{size.title}, per second", tps, details=details)
        if size.rate:
            p99_ms = latency["p99"] or 0.0
            yield Figure(f"{size.title}, p99 ms", p99_ms, FIXED_RATE_P99_MAX_MS, is_answered=p99_ms > 0)
        if size.accounts == MILLION:
            yield Figure(
                f"{size.title}, throughput over the first",
                ratio_to_first,
                THROUGHPUT_RATIO_MIN,
                is_minimum=True,
            )
            yield Figure(f"{size.title}, start in s", startup_s, STARTUP_MAX_S)


async def _benchmark(report: Report, options: argparse.Namespace) -> None:
    await measure(report, options.only or list(SECTIONS), options.rounds, options.duration)


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.sizes", description=__doc__)
    parser.add_argument(
        "--only", action="append", choices=SECTIONS, help="only this section; may be repeated"
    )
    parser.add_argument("--duration", type=float, default=3.0, help="seconds of each measurement (3)")
    return run_program("bench-sizes", parser, argv, _benchmark)


if __name__ == "__main__":
    raise SystemExit(main())
