"""``make bench-laptop``: measures start-up time, CPU use and responsiveness, as a laptop user sees them.

Each row of the report runs on a temporary bank, and the machine does not need to be idle. CPU time is user
plus system time. Each row also shows how long a fixed calculation took before and after it. This indicates
the machine's current speed, on which CPU times and start-up times depend.
"""

from __future__ import annotations

import argparse
import asyncio
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, Final, NamedTuple
from urllib.request import HTTPCookieProcessor, build_opener

from consensus.benchmark.http import Site
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.pace import CONSTANT, arrivals
from consensus.benchmark.processor import Processes, calculation_ms, ended_children_s
from consensus.benchmark.runner import run_bench
from consensus.cli import rest_bench
from consensus.cli.command import UsageError
from consensus.cli.harness import Figure, Group, Report, run_program
from consensus.cli.live_bench import reader
from consensus.cli.served_bank import clean_environment, served_bank
from consensus.client.admin_client import AdminClient, leaders_in
from consensus.client.bank import BankClient
from consensus.client.results import COMMITTED, TxResult
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.redistribution.plans import compile_first
from consensus.supervisor.folder import DataFolder
from consensus.supervisor.launcher import PROJECT, StartError
from consensus.supervisor.ports import free_ports
from consensus.supervisor.temporary_bank import private_bank, to_stderr, topology_of

ACCOUNTS: Final = 9_000
BALANCE: Final = 100_000
SETTLE_S: Final = 5.0
"""Delay before measuring, so that a bank and its site can finish their start-up work."""
PAGE_TIMEOUT_S: Final = 30.0
"""The timeout for loading a page."""
TIMED_IMPORTS: Final = 3
"""The number of timed imports in the ``import`` row."""
RATE: Final = 100.0
"""Transfers per second in the ``transfer`` row."""
KILLS: Final = 9
"""The number of leaders that the ``failover`` row kills."""
FAILOVER_TIMEOUT_S: Final = 10.0
SOCKETS: Final = 100
"""The number of websocket readers in the ``watchers`` row."""
CLIENTS: Final = 100

Measurement = Callable[[float], Awaitable[list[Figure]]]


class Row(NamedTuple):
    """One measurement of the report.

    Attributes:
        label: its label in progress messages.
        seconds: its default duration, or 0 if it runs to completion.
        run: takes the measurement, given the duration.
    """

    label: str
    seconds: float
    run: Measurement


def _nine_nodes() -> Topology:
    return topology_of(3, 3, ACCOUNTS, BALANCE)


# --- start -----------------------------------------------------------------------------------------


async def _run(*command: str, env: dict[str, str]) -> None:
    """Run a Python program of this project and wait for it to exit.

    Raises:
        StartError: it failed; its messages are on stderr.
    """
    process = await asyncio.create_subprocess_exec(
        sys.executable, *command, cwd=PROJECT, env=env, stdout=asyncio.subprocess.DEVNULL
    )
    if await process.wait():
        raise StartError(f"{' '.join(command[:2])} failed")


def _read_page(url: str) -> None:
    """Fetch the first page as a browser does, with cookies. Raises OSError on failure."""
    with build_opener(HTTPCookieProcessor()).open(url, timeout=PAGE_TIMEOUT_S) as answer:
        answer.read()


async def _start(seconds: float) -> list[Figure]:
    """Measure the second start in a data folder; the first start only sets the folder up."""
    with tempfile.TemporaryDirectory(prefix="paxos-bank-") as home:
        folder, config = DataFolder(Path(home) / "data"), Path(home) / "nodes.yaml"
        config.write_text(topology_file.dump(_nine_nodes()), encoding="utf-8")
        options = ["--port", str(free_ports(1)[0]), "--config", str(config)]
        background = partial(_run, "scripts/background.py", env=clean_environment())
        try:
            await background("start", str(folder.path), *options)
            await background("stop", str(folder.path))
            children_cpu_before_s, began_s = ended_children_s(), time.monotonic()
            await background("start", str(folder.path), *options)
            ready_after_s = time.monotonic() - began_s
            await asyncio.to_thread(_read_page, folder.url_path.read_text(encoding="ascii").strip())
            page_after_s = time.monotonic() - began_s
            pid = folder.running_pid()
            assert pid is not None
            processes = Processes.below(pid)
            nodes_cpu_s, others_cpu_s = processes.nodes().seconds, processes.others().seconds
            others_cpu_s += ended_children_s() - children_cpu_before_s
        finally:
            await background("stop", str(folder.path))
    details = {
        "processor s": nodes_cpu_s + others_cpu_s,
        "of it nodes": nodes_cpu_s,
        "ready after s": ready_after_s,
    }
    return [Figure("make start, to a page that answers, s", page_after_s, target=5.0, details=details)]


async def _import(seconds: float) -> list[Figure]:
    cpu_s: list[float] = []
    wall_s: list[float] = []
    with tempfile.TemporaryDirectory(prefix="paxos-bank-") as home:
        env = {**clean_environment(), "PAXOS_BANK_DATA": home}
        for _ in range(TIMED_IMPORTS + 1):  # the first import creates the folder and the bytecode
            children_cpu_before_s, began_s = ended_children_s(), time.monotonic()
            await _run("-c", "import bankweb.asgi", env=env)
            cpu_s.append(ended_children_s() - children_cpu_before_s)
            wall_s.append(time.monotonic() - began_s)
    details = {"wall s": median(wall_s[1:])}
    return [Figure("import bankweb.asgi, processor s", median(cpu_s[1:]), target=2.0, details=details)]


# --- nodes -----------------------------------------------------------------------------------------


async def _idle(seconds: float) -> list[Figure]:
    async with served_bank(_nine_nodes()) as bank:
        await asyncio.sleep(SETTLE_S)
        processes, began_s = Processes.below(bank.pid), time.monotonic()
        nodes_before, others_before = processes.nodes(), processes.others()
        await asyncio.sleep(seconds)
        nodes, others = processes.nodes() - nodes_before, processes.others() - others_before
        took_s = time.monotonic() - began_s
    details = {"site and parent %": 100 * others.seconds / took_s, "wakes a second": nodes.wakes / took_s}
    return [Figure("nine idle nodes, % of a core", 100 * nodes.seconds / took_s, target=5.0, details=details)]


async def _send(client: BankClient, accounts: int, seconds: float) -> int:
    """Send transfers evenly, :data:`RATE` a second; returns how many committed."""
    committed = 0

    def done(result: TxResult) -> None:
        nonlocal committed
        committed += result.outcome == COMMITTED

    began_s = time.monotonic()
    for number, due in enumerate(arrivals(RATE, CONSTANT, "laptop")):
        if due.at_s >= seconds:
            break
        await asyncio.sleep(began_s + due.at_s - time.monotonic())
        payer = 1 + number % (accounts - 1)
        client.submit_nowait((payer, -1, payer + 1, 1), done)
    await asyncio.sleep(began_s + seconds - time.monotonic())
    return committed


async def _transfer(seconds: float) -> list[Figure]:
    topology = topology_of(1, 3, ACCOUNTS, BALANCE)
    async with (
        private_bank(topology, lambda _: None) as bank,
        BankClient(topology, bank.secret) as client,
    ):
        await _send(client, topology.accounts, SETTLE_S)
        processes = Processes([child.pid for child in bank.children.values() if child.pid], [])
        before = processes.nodes()
        committed = await _send(client, topology.accounts, seconds)
        loaded = processes.nodes() - before
        before = processes.nodes()
        await asyncio.sleep(seconds)
        idle = processes.nodes() - before
    if not committed:
        raise StartError("no transfer committed")
    details = {
        "without what idle nodes use": 1e3 * (loaded.seconds - idle.seconds) / committed,
        "wakes of a transfer": loaded.wakes / committed,
        "committed": committed,
    }
    name = f"a transfer at {RATE:g} a second, processor ms of three nodes"
    return [Figure(name, 1e3 * loaded.seconds / committed, target=1.5, details=details)]


async def _failover(seconds: float) -> list[Figure]:
    topology = _nine_nodes()
    failover_ms: list[float] = []
    async with (
        private_bank(topology, lambda _: None) as bank,
        AdminClient(topology, bank.secret) as admin,
    ):
        for kill_number in range(KILLS):
            await asyncio.sleep(1.0)
            cluster = topology.clusters[kill_number % len(topology.clusters)]
            leader = leaders_in(await admin.statuses(cluster.members))[cluster.id]
            others = [node for node in cluster.members if node != leader]
            began_s = time.monotonic()
            bank.kill(leader)
            await admin.wait_leaders([cluster.id], others, FAILOVER_TIMEOUT_S)
            failover_ms.append(1e3 * (time.monotonic() - began_s))
            bank.restart(leader)
            await bank.wait_ready()
    details = {"median": median(failover_ms), "kills": len(failover_ms)}
    return [
        Figure("a killed leader is replaced, ms at most", max(failover_ms), target=300.0, details=details)
    ]


# --- site ------------------------------------------------------------------------------------------


@asynccontextmanager
async def _open_page(url: str) -> AsyncIterator[list[int]]:
    """Keep the Cluster page open in a browser; on exit, the list holds the number of frames rendered."""
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "scripts/keep_page_open.py"),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        cwd=PROJECT,
    )
    assert process.stdin is not None and process.stdout is not None
    process.stdin.write(f"{url}\n".encode())
    frame_count: list[int] = []
    try:
        async with asyncio.timeout(2 * PAGE_TIMEOUT_S):
            if await process.stdout.readline() != b"live\n":
                raise UsageError("the page did not open; this row needs make setup, a checkout and Chromium")
        yield frame_count
        process.stdin.close()
        async with asyncio.timeout(PAGE_TIMEOUT_S):
            frame_count.append(int(await process.stdout.readline()))
            await process.wait()
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()


async def _elections(admin: AdminClient) -> tuple[int, int]:
    """Elections started and won since the nodes started."""
    node_counters = [
        status["counters"] for status in (await admin.statuses(timeout_s=FAILOVER_TIMEOUT_S)).values()
    ]
    started, won = (
        sum(counters[f"elections_{name}"] for counters in node_counters) for name in ("started", "won")
    )
    return int(started), int(won)


async def _browser(seconds: float) -> list[Figure]:
    topology = _nine_nodes()
    async with (
        served_bank(topology, ambient=True) as bank,
        AdminClient(topology, bank.secret) as admin,
    ):
        processes = Processes.below(bank.pid)
        async with _open_page(bank.url) as frame_count:
            started_before, won_before = await _elections(admin)
            cpu_before_s, began_s = processes.nodes().seconds, time.monotonic()
            await asyncio.sleep(seconds)
            cpu_after_s, took_s = processes.nodes().seconds, time.monotonic() - began_s
            started_after, won_after = await _elections(admin)
    details = {
        "in s": took_s,
        "campaigns": started_after - started_before,
        "nodes, % of a core": 100 * (cpu_after_s - cpu_before_s) / took_s,
        "frames drawn a second": frame_count[0] / took_s,
    }
    return [
        Figure(
            "leader changes while a browser draws the Cluster page",
            won_after - won_before,
            target=0.0,
            details=details,
        )
    ]


async def _rest(seconds: float) -> list[Figure]:
    await compile_first(to_stderr)
    topology = _nine_nodes()
    async with served_bank(topology) as bank:
        await asyncio.sleep(SETTLE_S)
        processes = Processes.below(bank.pid)
        nodes_before, others_before = processes.nodes(), processes.others()
        site, transfers = Site.at(bank.url), rest_bench.Transfers(topology, seed=1)
        load = await rest_bench.open_loop(site, transfers, rest_bench.RATE, seconds)
        nodes, others = processes.nodes() - nodes_before, processes.others() - others_before
    # The CPU times include the warm-up.
    sent = rest_bench.RATE * (seconds + min(rest_bench.WARMUP_S, seconds))
    cpu_ms = {"nodes": 1e3 * nodes.seconds / sent, "site": 1e3 * others.seconds / sent}
    title = f"REST, single transfers at {rest_bench.RATE:g} a second"
    latency = {"p50": load.latency["p50"] or 0.0, "per second": load.tps, "failed": load.failed}
    return [
        Figure(f"{title}: p95 ms", load.latency["p95"] or 0.0, target=25.0, details=latency),
        Figure("processor ms of one", sum(cpu_ms.values()), target=2.5, details=cpu_ms),
    ]


async def _watchers(seconds: float) -> list[Figure]:
    topology = _nine_nodes()
    bench = BenchOptions(clients=CLIENTS, duration_s=seconds)
    async with served_bank(topology) as bank:
        await run_bench(topology, bank.secret, bench)  # warms the bank
        tps_before = (await run_bench(topology, bank.secret, bench))["throughput_tps"]
        async with reader(bank.url, level=1, sockets=SOCKETS) as counts:
            tps_watched = (await run_bench(topology, bank.secret, bench))["throughput_tps"]
        tps_after = (await run_bench(topology, bank.secret, bench))["throughput_tps"]
    tps_unwatched = (tps_before + tps_after) / 2
    frames, byte_count, age_ms = counts
    details = {
        "alone, per second": tps_unwatched,
        "watched": tps_watched,
        "frames": frames,
        "MB": byte_count / 1e6,
    }
    return [
        Figure(
            f"{SOCKETS} watch the Cluster page, cost in %",
            100 * (1 - tps_watched / tps_unwatched),
            target=10.0,
            details=details,
        ),
        Figure("age of what they see, s", age_ms / 1e3, target=1.0),
    ]


ROWS: Final[dict[str, Row]] = {
    "start": Row("a start", 0, _start),
    "import": Row("an import", 0, _import),
    "idle": Row("idle nodes", 15, _idle),
    "transfer": Row("single transfers", 15, _transfer),
    "failover": Row("killed leaders", 0, _failover),
    "browser": Row("an open page", 600, _browser),
    "rest": Row("REST", 8, _rest),
    "watchers": Row("many open pages", 4, _watchers),
}


async def measure(report: Report, names: list[str], rounds: int, seconds: float | None = None) -> None:
    """Measure the rows in ``names``. ``seconds`` overrides each row's default duration."""

    async def run_row(row: Row, round_number: int) -> list[Figure]:
        before_ms = calculation_ms()
        figures = await row.run(row.seconds if seconds is None else seconds)
        speed = {"calculation ms": (before_ms + calculation_ms()) / 2}
        return [figure._replace(details={**figure.details, **speed}) for figure in figures]

    def figures(results: Any) -> list[Figure]:
        (row_figures,) = results.values()
        return list(row_figures)

    for name in names:
        row = ROWS[name]
        await report.measure(Group(name, {row.label: partial(run_row, row)}, figures), rounds)


async def _benchmark(report: Report, options: argparse.Namespace) -> None:
    await measure(report, options.only or list(ROWS), options.rounds, options.duration)


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m consensus.cli.laptop_bench", description=__doc__)
    parser.add_argument("--only", action="append", choices=ROWS, help="this row; may be repeated")
    parser.add_argument("--duration", type=float, help="seconds of each measurement (15; the page 600)")
    return run_program("bench-laptop", parser, argv, _benchmark)


if __name__ == "__main__":
    raise SystemExit(main())
