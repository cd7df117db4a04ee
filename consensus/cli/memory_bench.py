"""``make bench-memory``: measures the memory of a bank and its site under ten minutes of load.

The figures are the resident memory of all processes. Memory that still grows in the second half of the run
suggests a leak, so the target limits that growth.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import time
from collections.abc import Iterator, Mapping
from typing import Any, Final

import psutil

from consensus.benchmark.options import BenchOptions
from consensus.benchmark.runner import run_bench
from consensus.cli.harness import Figure, Group, Report, run_program
from consensus.cli.served_bank import served_bank
from consensus.protocol.topology import Topology
from consensus.supervisor.temporary_bank import to_stderr, topology_of

ACCOUNTS: Final = 9_000
BALANCE: Final = 100_000
GROWTH_MAX_PCT: Final = 5.0
"""Maximum memory growth during the second half of the run."""
EVERY_S: Final = 5.0
"""The interval between two samples of the memory."""
WORKER_MODULE: Final = "consensus.node"
"""The command line of every node worker contains this."""
MB: Final = 1e6
LOAD: Final = "bank under load"
"""The name of the only measurement."""


def resident(pid: int) -> dict[str, float]:
    """Resident memory in MB of the process tree of ``pid``: node workers, and all others (``site``)."""
    memory_mb = {"nodes": 0.0, "site": 0.0}
    parent = psutil.Process(pid)
    for process in (parent, *parent.children(recursive=True)):
        try:
            name = "nodes" if WORKER_MODULE in " ".join(process.cmdline()) else "site"
            memory_mb[name] += process.memory_info().rss / MB
        except psutil.NoSuchProcess:
            to_stderr(f"process {process.pid} is gone")
    return memory_mb


async def measured(topology: Topology, bench: BenchOptions) -> dict[str, Any]:
    """Run the load, and sample the memory every ``EVERY_S``. The samples are in the result's ``seen``."""
    bench.check()
    samples: list[dict[str, float]] = []

    async def watch(pid: int) -> None:
        began = time.monotonic()
        while True:
            sample = await asyncio.to_thread(resident, pid)
            sample = {"s": round(time.monotonic() - began, 1), **sample}
            samples.append(sample)
            to_stderr("{s:6.1f} s: nodes {nodes:.0f} MB, site {site:.0f} MB".format(**sample))
            await asyncio.sleep(EVERY_S)

    async with served_bank(topology) as bank:
        watching = asyncio.create_task(watch(bank.pid))
        try:
            result = await run_bench(topology, bank.secret, bench)
        finally:
            watching.cancel()
            # An error that ended the task earlier is raised here.
            with contextlib.suppress(asyncio.CancelledError):
                await watching
    return {**result, "seen": samples}


def figures(results: Mapping[str, Any]) -> Iterator[Figure]:
    result = results[LOAD]
    samples = result["seen"]
    midpoint = min(samples, key=lambda sample: abs(sample["s"] - result["duration_s"] / 2))
    for name in ("nodes", "site"):
        peak = max(sample[name] for sample in samples)
        details = {
            "begin MB": samples[0][name],
            "half": midpoint[name],
            "end": samples[-1][name],
            "most": peak,
        }
        growth_pct = 100 * (samples[-1][name] / midpoint[name] - 1)
        yield Figure(f"{name}, growth in the second half in %", growth_pct, GROWTH_MAX_PCT, details=details)
    yield Figure("transfers per second", result["throughput_tps"], details={"committed": result["committed"]})


async def _benchmark(report: Report, options: argparse.Namespace) -> None:
    bench = BenchOptions(clients=options.clients, duration_s=options.duration, cross_pct=options.cross)

    async def run_load(round_number: int) -> dict[str, Any]:
        return await measured(topology_of(3, 3, ACCOUNTS, BALANCE), bench)

    await report.measure(Group("Memory", {LOAD: run_load}, figures), options.rounds)


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m consensus.cli.memory_bench", description=__doc__)
    parser.add_argument("--clients", type=int, default=100, help="operations in flight (100)")
    parser.add_argument("--cross", type=float, default=5.0, help="percent of transfers across clusters (5)")
    parser.add_argument("--duration", type=float, default=600.0, help="seconds (600)")
    return run_program("bench-memory", parser, argv, _benchmark)


if __name__ == "__main__":
    raise SystemExit(main())
