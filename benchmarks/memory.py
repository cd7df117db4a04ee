"""``make bench-memory``: measures the memory of a bank and its site under ten minutes of load.

The program samples the resident memory of all processes. Memory that still grows in the second half of the
run suggests a leak, so the benchmark's target is a limit on that growth.
"""

import argparse
import asyncio
import contextlib
import time
from collections.abc import Iterator, Mapping
from typing import Any, Final

import psutil

from benchmarks.processor import NODE_MODULE
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.runner import run_bench
from consensus.cli.bench.harness import Figure, Group, Report, run_program, standard_topology
from consensus.protocol.topology import Topology
from consensus.supervisor.served_bank import served_bank
from consensus.supervisor.temporary_bank import to_stderr

GROWTH_MAX_PCT: Final = 5.0
SAMPLE_INTERVAL_S: Final = 5.0
MB: Final = 1e6
LOAD: Final = "bank under load"


def resident_memory_mb(pid: int) -> dict[str, float]:
    memory_mb = {"nodes": 0.0, "site": 0.0}
    parent = psutil.Process(pid)
    for process in (parent, *parent.children(recursive=True)):
        try:
            category = "nodes" if NODE_MODULE in " ".join(process.cmdline()) else "site"
            memory_mb[category] += process.memory_info().rss / MB
        except psutil.NoSuchProcess:
            to_stderr(f"process {process.pid} is gone")
    return memory_mb


async def run_and_sample_memory(topology: Topology, bench: BenchOptions) -> dict[str, Any]:
    """The benchmark's result, with samples of the memory under the key ``seen``."""
    bench.check()
    samples: list[dict[str, float]] = []

    async def sample_memory(pid: int) -> None:
        started_at = time.monotonic()
        while True:
            memory_mb = await asyncio.to_thread(resident_memory_mb, pid)
            sample = {"s": round(time.monotonic() - started_at, 1), **memory_mb}
            samples.append(sample)
            to_stderr("{s:6.1f} s: nodes {nodes:.0f} MB, site {site:.0f} MB".format(**sample))
            await asyncio.sleep(SAMPLE_INTERVAL_S)

    async with served_bank(topology) as bank:
        sampling_task = asyncio.create_task(sample_memory(bank.pid))
        try:
            result = await run_bench(topology, bank.secret, bench)
        finally:
            sampling_task.cancel()
            # If the sampling task has failed, awaiting it raises its error.
            with contextlib.suppress(asyncio.CancelledError):
                await sampling_task
    return {**result, "seen": samples}


def figures(results: Mapping[str, Any]) -> Iterator[Figure]:
    result = results[LOAD]
    samples = result["seen"]
    midpoint_sample = min(samples, key=lambda sample: abs(sample["s"] - result["duration_s"] / 2))
    for category in ("nodes", "site"):
        peak_mb = max(sample[category] for sample in samples)
        details = {
            "begin MB": samples[0][category],
            "half": midpoint_sample[category],
            "end": samples[-1][category],
            "most": peak_mb,
        }
        growth_pct = 100 * (samples[-1][category] / midpoint_sample[category] - 1)
        yield Figure(
            f"{category}, growth in the second half in %", growth_pct, GROWTH_MAX_PCT, details=details
        )
    yield Figure("transfers per second", result["throughput_tps"], details={"committed": result["committed"]})


async def _benchmark(report: Report, options: argparse.Namespace) -> None:
    bench = BenchOptions(clients=options.clients, duration_s=options.duration, cross_pct=options.cross)

    async def run_load(round_number: int) -> dict[str, Any]:
        return await run_and_sample_memory(standard_topology(), bench)

    await report.measure(Group("Memory", {LOAD: run_load}, figures), options.rounds)


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.memory", description=__doc__)
    parser.add_argument("--clients", type=int, default=100, help="operations in flight (100)")
    parser.add_argument("--cross", type=float, default=5.0, help="percent of transfers across clusters (5)")
    parser.add_argument("--duration", type=float, default=600.0, help="seconds (600)")
    return run_program("bench-memory", parser, argv, _benchmark)


if __name__ == "__main__":
    raise SystemExit(main())
