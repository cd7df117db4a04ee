"""Runs a benchmark: puts a load on a running bank, measures it, and audits the bank afterwards."""

import asyncio
import os
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from itertools import product
from typing import Any, Final, NamedTuple

from consensus.benchmark.generator_pool import GeneratorPool
from consensus.benchmark.load import ConnectionFactory, Load, Share, Window
from consensus.benchmark.metrics import RunMetrics
from consensus.benchmark.options import BenchOptions
from consensus.client.admin_client import AdminClient
from consensus.protocol.topology import Topology
from consensus.supervisor.audit import audit

PROGRESS_S: Final = 0.5
STATUS_TIMEOUT_S: Final = 3.0
BOTTLENECK_CPU_SHARE: Final = 0.9
"""A generator that used more than this share of a core may have limited the throughput."""

type Progress = Callable[[float, RunMetrics, int], None]
"""Gets the seconds measured so far, the metrics, and the planned operations (0 for a fixed duration)."""


class Engine(NamedTuple):
    """Another system, such as etcd, that is measured in place of the bank.

    ``about`` describes it in the result. ``ended`` fails if the system stops answering, which aborts the run.
    """

    dial: ConnectionFactory
    audit: Callable[[], Coroutine[Any, Any, dict[str, Any]]]
    about: dict[str, Any]
    ended: asyncio.Future[None] | None = None


class Ending:
    """Lets the caller of :func:`run_bench` end a run early.

    Attributes:
        wanted: an event that the caller sets to end the run as if its time were over. This works only for
            a load with one generator process.
        so_far: the figures of a run that was cancelled, unless it had measured nothing.
    """

    def __init__(self) -> None:
        self.wanted = asyncio.Event()
        self.so_far: dict[str, Any] | None = None

    def keep(self, metrics: RunMetrics, windows: Sequence[Window]) -> None:
        unchecked = {"conserved": None, "replicas_agree": None}
        self.so_far = {**_figures(metrics, windows), **unchecked, "interrupted": True}


async def run_bench(
    topology: Topology,
    secret: str,
    options: BenchOptions,
    progress: Progress | None = None,
    engine: Engine | None = None,
    ending: Ending | None = None,
) -> dict[str, Any]:
    """Measure a running bank, or else ``engine``, under a load, and audit it.

    Returns the output of ``bench --json``, without ``parameters``.
    """
    options.check()
    if engine is not None:
        measurement = _measure_in_this_process(topology, secret, options, progress, ending, engine.dial)
        metrics, windows = await _run_unless_engine_fails(measurement, engine.ended)
    else:
        measure = _measure_in_this_process if options.generators == 1 else _measure_in_child_processes
        async with delayed_links(topology, secret, options):
            metrics, windows = await measure(topology, secret, options, progress, ending)
    if progress is not None:
        # Always report once at the end. A very short run finishes before the first periodic report.
        progress(_duration_s(windows), metrics, options.transactions)
    try:
        if engine is not None:
            audit_result = await engine.audit()
        else:
            async with AdminClient(topology, secret) as admin:
                audit_result = await final_checks(admin)
    except asyncio.CancelledError:
        if ending is not None:
            ending.keep(metrics, windows)
        raise
    return {**_figures(metrics, windows), **audit_result}


def _duration_s(windows: Sequence[Window]) -> float:
    return max(0.0, max(window.ended_s for window in windows) - min(window.began_s for window in windows))


def _figures(metrics: RunMetrics, windows: Sequence[Window]) -> dict[str, Any]:
    figures = {
        **metrics.report(_duration_s(windows)),
        "longest_without_success_ms": round(max(window.stalled_s for window in windows) * 1e3, 1),
        "generators": generator_usage(windows),
        "machine_busy": machine_busy(windows),
        "warmup_committed": sum(window.warmup_committed for window in windows),
    }
    if arrears := [window.arrears for window in windows if window.arrears is not None]:
        figures |= {
            "due": sum(each.due for each in arrears),
            "unanswered": sum(each.unanswered for each in arrears),
            "unsent": sum(each.unsent for each in arrears),
            "longest_unanswered_ms": round(max(each.waited_s for each in arrears) * 1e3, 1),
        }
    return figures


async def final_checks(admin: AdminClient) -> dict[str, Any]:
    """Check after a run that money is conserved, and that the replicas which are up agree.

    A node that is down is named in the result's notes, and does not count as a disagreement.
    """
    statuses = await admin.statuses(timeout_s=STATUS_TIMEOUT_S)
    up = {node for node, status in statuses.items() if status.get("state", "up") == "up"}
    down = [node for node in admin.topology.nodes if node not in up]
    checks = await audit(admin, without=down)
    notes = []
    if down:
        checks["audit"]["down"] = down
        nodes = f"Node {down[0]} was" if len(down) == 1 else f"Nodes {', '.join(map(str, down))} were"
        notes.append(f"{nodes} down, and left out of the comparison of replicas.")
    if checks["conserved"] is None:
        notes.append(f"The money was not counted: {checks['audit']['error']}.")
    if checks["replicas_agree"] is None:
        notes.append(
            "Replicas were not compared, because they did not stop at a common slot. "
            "Another load may be running, or a node may be behind."
        )
    return {**checks, "notes": notes} if notes else checks


@asynccontextmanager
async def delayed_links(topology: Topology, secret: str, options: BenchOptions) -> AsyncIterator[None]:
    """Delay the messages between nodes as ``options`` ask, in place of any fault that those links had."""
    delays_ms = {
        (sender, receiver): delay_ms
        for home, other in product(topology.clusters, repeat=2)
        if (delay_ms := options.node_delay_ms if home is other else options.cluster_delay_ms)
        for sender, receiver in product(home.members, other.members)
        if sender != receiver
    }
    async with AdminClient(topology, secret) as admin:
        try:
            for (sender, receiver), delay_ms in delays_ms.items():
                await admin.call(sender, "link", to=receiver, delay_ms=delay_ms)
            yield
        finally:
            for sender, receiver in delays_ms:
                await admin.ask([sender], "link", to=receiver)


def generator_usage(windows: Sequence[Window]) -> dict[str, Any]:
    cpu_shares = [round(window.processor_share, 3) for window in windows]
    return {
        "processes": len(cpu_shares),
        "processor_share": cpu_shares,
        "bottleneck": max(cpu_shares) >= BOTTLENECK_CPU_SHARE,
    }


def machine_busy(windows: Sequence[Window]) -> float:
    cores = os.cpu_count() or 1
    # The CPU time that all processes used, divided by the CPU time that the cores could have provided.
    utilisations = [
        window.machine_s / max(cores * (window.ended_s - window.began_s), 1e-9) for window in windows
    ]
    return min(1.0, round(max(utilisations), 3))


async def _run_unless_engine_fails[Result](
    work: Coroutine[Any, Any, Result], engine_failure: asyncio.Future[None] | None
) -> Result:
    """Await ``work``; if ``engine_failure`` fails first, cancel ``work`` and raise that exception."""
    if engine_failure is None:
        return await work
    task = asyncio.create_task(work)
    try:
        await asyncio.wait((task, engine_failure), return_when=asyncio.FIRST_COMPLETED)
        if engine_failure.done():
            engine_failure.result()  # raises the engine's exception
        return await task
    finally:
        task.cancel()
        await asyncio.wait((task,))


async def _measure_in_this_process(
    topology: Topology,
    secret: str,
    options: BenchOptions,
    progress: Progress | None,
    ending: Ending | None,
    dial: ConnectionFactory | None = None,
) -> tuple[RunMetrics, list[Window]]:
    load = Load(topology, secret, options, Share(), dial)  # the default share is the whole load

    async def finish_when_wanted() -> None:
        if ending is not None:
            await ending.wanted.wait()
            load.finish()

    finishing = asyncio.create_task(finish_when_wanted())
    try:
        await load.connect()
        with _reporting(progress, load, load.operations):
            window = await load.measure(time.monotonic())
    except asyncio.CancelledError:
        if ending is not None and load.tally.started_s:
            ending.keep(load.tally, [load.end_window()])
        raise
    finally:
        finishing.cancel()
        await load.close()
    return load.tally, [window]


async def _measure_in_child_processes(
    topology: Topology, secret: str, options: BenchOptions, progress: Progress | None, ending: Ending | None
) -> tuple[RunMetrics, list[Window]]:
    async with GeneratorPool(topology, secret, options) as pool:
        await pool.ready()
        try:
            with _reporting(progress, pool, options.transactions):
                windows = await pool.measure()
        except asyncio.CancelledError:
            if ending is not None and pool.tally.started_s:
                ending.keep(pool.tally, await pool.end_windows())
            raise
    return pool.tally, windows


@contextmanager
def _reporting(progress: Progress | None, source: Load | GeneratorPool, planned: int) -> Iterator[None]:
    async def report() -> None:
        while progress is not None:
            await asyncio.sleep(PROGRESS_S)
            metrics, until_s = source.tally, source.until_s
            # A report right after the warm-up would cover too short a time to give a meaningful rate.
            if metrics.started_s and until_s - metrics.started_s >= PROGRESS_S / 2:
                progress(until_s - metrics.started_s, metrics, planned)

    task = asyncio.create_task(report())
    try:
        yield
    finally:
        task.cancel()
