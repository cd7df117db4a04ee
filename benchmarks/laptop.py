"""``make bench-laptop``: measures start-up time, CPU use and responsiveness, as a laptop user sees them.

Each row of the report runs on a temporary bank, and the machine does not need to be idle. CPU time is user
plus system time. CPU times and start-up times depend on how fast the machine currently is. To show that
speed, a fixed calculation is timed before and after each row.
"""

import argparse
import asyncio
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable
from functools import partial
from statistics import median
from typing import Final, NamedTuple
from unittest.mock import patch

import msgspec

from benchmarks import features, rest, wide
from benchmarks.live import running_reader, watching
from benchmarks.processor import Processes, calculation_ms, ended_children_s
from consensus.benchmark.http import Connection, Site
from consensus.benchmark.metrics import Latencies
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.pace import CONSTANT, arrivals
from consensus.benchmark.runner import run_bench
from consensus.cli.bench.harness import Figure, Group, Report, run_program, standard_topology
from consensus.cli.bench.rest_load import OK, SINGLE_PATH, LoadResult, TransferGenerator, run_on_connections
from consensus.cli.common.command import UsageError
from consensus.client.admin_client import AdminClient, leaders_in
from consensus.client.bank import BankClient
from consensus.client.rest import RestApi
from consensus.client.results import COMMITTED, TxResult
from consensus.redistribution.plans import compile_first
from consensus.supervisor.launcher import PROJECT, StartError
from consensus.supervisor.served_bank import clean_environment, served_bank
from consensus.supervisor.temporary_bank import private_bank, to_stderr

SETTLE_S: Final = 5.0
"""Delay before measuring, so that a bank and its site can finish their start-up work."""
AMBIENT_PAUSES_S: Final = 60.0
"""A site without visitors pauses its ambient traffic after this time."""
PAGE_TIMEOUT_S: Final = 30.0
TIMED_IMPORTS: Final = 3
RATE: Final = 100.0
"""Transfers per second in the ``transfer`` row."""
REST_RATE: Final = 300.0
COMMITTED_SHARE_MIN: Final = 0.99
"""Of ``REST_RATE``. It is below 1 because waiting for the last replies lengthens the measured time."""
KILLS: Final = 9
FAILOVER_TIMEOUT_S: Final = 10.0
SOCKETS: Final = 100
CLIENTS: Final = 100
CLICK_POLL_S: Final = 0.5
SWEPT_TARGETS_S: Final = {features.START: 5.0}

type Measurement = Callable[[float], Awaitable[list[Figure]]]


class Row(NamedTuple):
    label: str
    seconds: float  # the default duration; 0 if it runs to completion
    run: Measurement


# --- start -----------------------------------------------------------------------------------------


async def _from_sweep(group: str, seconds: float) -> list[Figure]:
    """The wall times of a group of ``make bench-wide``, on a bank of the usual size and nine nodes."""
    costs = await asyncio.to_thread(wide.costs, [group], scale=1, nodes=3)
    return [
        Figure(
            f"{name}, s",
            cost.wall_ms / 1e3,
            SWEPT_TARGETS_S.get(name),
            details={"processor ms": cost.processor_ms},
        )
        for name, (cost, _) in costs.items()
    ]


def _measure_import() -> list[Figure]:
    cpu_s: list[float] = []
    wall_s: list[float] = []
    with tempfile.TemporaryDirectory(prefix="paxos-bank-") as temporary_folder:
        env = {**clean_environment(), "PAXOS_BANK_DATA": temporary_folder}
        for _ in range(TIMED_IMPORTS + 1):  # the first import only creates data and bytecode files
            children_cpu_before_s, began_s = ended_children_s(), time.monotonic()
            subprocess.run([sys.executable, "-c", "import bankweb.asgi"], cwd=PROJECT, env=env, check=True)
            cpu_s.append(ended_children_s() - children_cpu_before_s)
            wall_s.append(time.monotonic() - began_s)
    details = {"wall s": median(wall_s[1:])}
    return [Figure("import bankweb.asgi, processor s", median(cpu_s[1:]), target=2.0, details=details)]


# --- nodes -----------------------------------------------------------------------------------------


async def _measure_idle_nodes(seconds: float) -> list[Figure]:
    async with served_bank(standard_topology()) as bank:
        await asyncio.sleep(SETTLE_S)
        processes = Processes.from_process_tree(bank.pid)
        wakes_before = processes.nodes().wakes
        nodes_pct, others_pct = await _share_of_a_core(processes, seconds)
        wakes = processes.nodes().wakes - wakes_before
    details = {"site and parent %": others_pct, "wakes a second": wakes / seconds}
    return [Figure("nine idle nodes, % of a core", nodes_pct, target=5.0, details=details)]


async def _measure_unvisited_bank(seconds: float) -> list[Figure]:
    """All processes of a bank as ``make run`` starts it: in its first minute, and after that."""
    await compile_first(to_stderr)  # or the site would do it during the measurement
    async with served_bank(standard_topology(), ambient=None) as bank:
        pauses_at_s = time.monotonic() + AMBIENT_PAUSES_S
        await asyncio.sleep(SETTLE_S)
        processes = Processes.from_process_tree(bank.pid)
        with_traffic = await _share_of_a_core(processes, min(seconds, AMBIENT_PAUSES_S - 2 * SETTLE_S))
        await asyncio.sleep(pauses_at_s + SETTLE_S - time.monotonic())
        nodes_pct, others_pct = await _share_of_a_core(processes, seconds)
    details = {
        "nodes %": nodes_pct,
        "site and parent %": others_pct,
        "with ambient traffic %": sum(with_traffic),
    }
    return [Figure("the whole bank without visitors, % of a core", nodes_pct + others_pct, details=details)]


async def _share_of_a_core(processes: Processes, seconds: float) -> tuple[float, float]:
    """In percent: of the nodes, and of the other processes."""
    nodes_before, others_before, began_s = processes.nodes(), processes.others(), time.monotonic()
    await asyncio.sleep(seconds)
    nodes, others = processes.nodes() - nodes_before, processes.others() - others_before
    elapsed_s = time.monotonic() - began_s
    return 100 * nodes.seconds / elapsed_s, 100 * others.seconds / elapsed_s


async def _send_transfers(client: BankClient, accounts: int, seconds: float) -> int:
    committed = 0

    def count_commit(result: TxResult) -> None:
        nonlocal committed
        committed += result.outcome == COMMITTED

    began_s = time.monotonic()
    for number, due in enumerate(arrivals(RATE, CONSTANT, seed="laptop")):
        if due.at_s >= seconds:
            break
        await asyncio.sleep(began_s + due.at_s - time.monotonic())
        payer = 1 + number % (accounts - 1)
        payee = payer + 1
        client.submit_nowait((payer, -1, payee, 1), count_commit)
    await asyncio.sleep(began_s + seconds - time.monotonic())
    return committed


async def _measure_transfer_cpu(seconds: float) -> list[Figure]:
    topology = standard_topology(clusters=1)
    async with (
        private_bank(topology, report=lambda _: None) as bank,
        BankClient(topology, bank.secret) as client,
    ):
        await _send_transfers(client, topology.accounts, SETTLE_S)  # warm-up
        processes = Processes(nodes=[child.pid for child in bank.children.values() if child.pid], others=[])
        usage_before = processes.nodes()
        committed = await _send_transfers(client, topology.accounts, seconds)
        loaded_usage = processes.nodes() - usage_before
        usage_before = processes.nodes()
        await asyncio.sleep(seconds)
        idle_usage = processes.nodes() - usage_before
    if not committed:
        raise StartError("no transfer committed")
    details = {
        "without what idle nodes use": 1e3 * (loaded_usage.seconds - idle_usage.seconds) / committed,
        "wakes of a transfer": loaded_usage.wakes / committed,
        "committed": committed,
    }
    name = f"a transfer at {RATE:g} a second, processor ms of three nodes"
    return [Figure(name, 1e3 * loaded_usage.seconds / committed, target=1.5, details=details)]


async def _measure_failover(seconds: float) -> list[Figure]:
    topology = standard_topology()
    failover_ms: list[float] = []
    async with (
        private_bank(topology, report=lambda _: None) as bank,
        AdminClient(topology, bank.secret) as admin,
    ):
        for kill_number in range(KILLS):
            await asyncio.sleep(1.0)
            cluster = topology.clusters[kill_number % len(topology.clusters)]
            leader = leaders_in(await admin.statuses(cluster.members))[cluster.id]
            followers = [node for node in cluster.members if node != leader]
            began_s = time.monotonic()
            bank.kill(leader)
            await admin.wait_leaders([cluster.id], followers, FAILOVER_TIMEOUT_S)
            failover_ms.append(1e3 * (time.monotonic() - began_s))
            bank.restart(leader)
            await bank.wait_ready()
    details = {"median": median(failover_ms), "kills": len(failover_ms)}
    return [
        Figure("a killed leader is replaced, ms at most", max(failover_ms), target=300.0, details=details)
    ]


# --- site ------------------------------------------------------------------------------------------


async def _count_elections(admin: AdminClient) -> tuple[int, int]:
    statuses = await admin.statuses(timeout_s=FAILOVER_TIMEOUT_S)
    elections_started = sum(status["counters"]["elections_started"] for status in statuses.values())
    elections_won = sum(status["counters"]["elections_won"] for status in statuses.values())
    return int(elections_started), int(elections_won)


async def _measure_open_page(seconds: float) -> list[Figure]:
    topology = standard_topology()
    async with (
        served_bank(topology, ambient=True) as bank,  # ambient: the site sends background transfers
        AdminClient(topology, bank.secret) as admin,
    ):
        processes = Processes.from_process_tree(bank.pid)
        failure = UsageError("the page did not open; this row needs make setup, a checkout and Chromium")
        async with watching(bank.url, ["scripts/keep_page_open.py"], b"live\n", failure) as frame_count:
            started_before, won_before = await _count_elections(admin)
            cpu_before_s, began_s = processes.nodes().seconds, time.monotonic()
            await asyncio.sleep(seconds)
            cpu_after_s, elapsed_s = processes.nodes().seconds, time.monotonic() - began_s
            started_after, won_after = await _count_elections(admin)
    details = {
        "in s": elapsed_s,
        "campaigns": started_after - started_before,
        "nodes, % of a core": 100 * (cpu_after_s - cpu_before_s) / elapsed_s,
        "frames drawn a second": frame_count[0] / elapsed_s,
    }
    return [
        Figure(
            "leader changes while a browser draws the home page",
            won_after - won_before,
            target=0.0,
            details=details,
        )
    ]


async def open_loop(site: Site, transfers: TransferGenerator, rate: float, duration_s: float) -> LoadResult:
    """Send ``rate`` single transfers per second, at even intervals.

    A request's latency is measured from the time at which it was scheduled, even if it was sent later.
    """
    schedule = arrivals(rate, CONSTANT, "rest")
    warmup_s = min(rest.WARMUP_S, duration_s)
    latencies, failed_requests, committed_transfers = Latencies(), 0, 0
    start_s = time.monotonic() + 0.1

    async def send_requests(connection: Connection) -> None:
        nonlocal failed_requests, committed_transfers
        # All connections share the schedule, whose times are in seconds after ``start_s``.
        while (scheduled_s := next(schedule).at_s) < warmup_s + duration_s:
            await asyncio.sleep(max(0.0, start_s + scheduled_s - time.monotonic()))
            status, response_body = await connection.post(SINGLE_PATH, msgspec.json.encode(transfers.next()))
            if scheduled_s >= warmup_s:
                latencies.add((time.monotonic() - start_s - scheduled_s) * 1e3)
                failed_requests += status != OK
                committed_transfers += b'"outcome":"committed"' in response_body

    measuring_from_s = start_s + warmup_s
    await run_on_connections(site, rest.CONNECTIONS, send_requests)
    measured_s = max(duration_s, time.monotonic() - measuring_from_s)
    return LoadResult(committed_transfers / measured_s, latencies.report(), failed_requests)


async def _measure_rest_api(seconds: float) -> list[Figure]:
    # Compile the account partitioner now, so that the compilation does not disturb the measurement.
    await compile_first(to_stderr)
    topology = standard_topology()
    async with served_bank(topology) as bank:
        await asyncio.sleep(SETTLE_S)
        processes = Processes.from_process_tree(bank.pid)
        nodes_before, others_before = processes.nodes(), processes.others()
        site, transfers = Site.from_url(bank.url), TransferGenerator(topology, seed=1)
        load_result = await open_loop(site, transfers, REST_RATE, seconds)
        nodes_usage = processes.nodes() - nodes_before
        others_usage = processes.others() - others_before
    # The CPU times include the warm-up, so its transfers are counted too.
    sent_count = REST_RATE * (seconds + min(rest.WARMUP_S, seconds))
    cpu_ms = {
        "nodes": 1e3 * nodes_usage.seconds / sent_count,
        "site": 1e3 * others_usage.seconds / sent_count,
    }
    title = f"REST, single transfers at {REST_RATE:g} a second"
    latency = {
        "p50": load_result.latency["p50"] or 0.0,
        "per second": load_result.tps,
        "failed": load_result.failed,
    }
    p95_ms = load_result.latency["p95"] or 0.0
    return [
        Figure(f"{title}: p95 ms", p95_ms, target=25.0, details=latency, is_answered=p95_ms > 0),
        Figure(
            "committed, over that rate", load_result.tps / REST_RATE, COMMITTED_SHARE_MIN, is_minimum=True
        ),
        Figure("processor ms of one", sum(cpu_ms.values()), target=2.5, details=cpu_ms),
    ]


async def _measure_watchers(seconds: float) -> list[Figure]:
    topology = standard_topology()
    bench = BenchOptions(clients=CLIENTS, duration_s=seconds)
    async with served_bank(topology) as bank:
        await run_bench(topology, bank.secret, bench)  # warm-up
        async with running_reader(bank.url, level=1, sockets=SOCKETS) as reader_totals:
            await run_bench(topology, bank.secret, bench)
    frames, byte_count, age_ms = reader_totals
    details = {"frames": frames, "MB": byte_count / 1e6}
    title = f"age of what {SOCKETS} open pages see, s"
    return [Figure(title, age_ms / 1e3, target=1.0, details=details, is_answered=age_ms > 0)]


async def _measure_one_click(seconds: float) -> list[Figure]:
    """Press *Redistribute* on a new bank with nothing compiled, and poll as the map does."""
    with (
        tempfile.TemporaryDirectory(prefix="paxos-bank-") as empty,
        patch.dict(os.environ, NUMBA_CACHE_DIR=empty),
    ):
        async with served_bank(standard_topology(), ambient=True) as bank:
            ask = partial(RestApi(bank.url).ask, timeout_s=PAGE_TIMEOUT_S)
            processes, began_s = Processes.from_process_tree(bank.pid), time.monotonic()
            cpu_before_s = processes.nodes().seconds
            click = {"dry_run": False, "traffic": "auto", "background": True}
            answer = await ask("POST", "redistributions/", click)
            if answer.status != 200:
                raise StartError(f"the click was refused: {answer.body['detail']}")
            reached_s: dict[str, float] = {}
            while (now := (await ask("GET", "map/now/")).body)["redistribution"]:
                if now["source"] == "own" and now["transactions"] > RATE:
                    reached_s.setdefault("ties at s", time.monotonic() - began_s)
                if now["redistribution"]["state"] != "traffic":
                    reached_s.setdefault(f"{now['redistribution']['state']} at s", time.monotonic() - began_s)
                await asyncio.sleep(CLICK_POLL_S)
            took_s = time.monotonic() - began_s
            reached_s["processor s of the nodes"] = processes.nodes().seconds - cpu_before_s
            result = (await ask("GET", f"redistributions/{answer.body['id']}/")).body
    if result["status"] != "done" or not result["observed"]:
        raise StartError(f"the redistribution is {result['status']}: {result['reason']}")
    before, predicted, observed = result["before"], result["predicted"], result["observed"]
    details = {
        "before": before["cross_shard_pct"],
        "predicted": predicted["cross_shard_pct"],
        "moves": result["progress"]["moved"],
        "per second before": before["throughput_tps"] or 0.0,
        "after": observed["throughput_tps"],
    }
    return [
        Figure("one click to the result of a redistribution, s", took_s, target=45.0, details=reached_s),
        Figure("% across clusters afterwards", observed["cross_shard_pct"], target=9.0, details=details),
    ]


ROWS: Final[dict[str, Row]] = {
    "start": Row("a start", seconds=0, run=partial(_from_sweep, "start")),
    "import": Row("an import", seconds=0, run=lambda seconds: asyncio.to_thread(_measure_import)),
    "idle": Row("idle nodes", seconds=15, run=_measure_idle_nodes),
    "unvisited": Row("a bank without visitors", seconds=15, run=_measure_unvisited_bank),
    "transfer": Row("single transfers", seconds=15, run=_measure_transfer_cpu),
    "failover": Row("killed leaders", seconds=0, run=_measure_failover),
    "browser": Row("an open page", seconds=600, run=_measure_open_page),
    "rest": Row("REST", seconds=8, run=_measure_rest_api),
    "watchers": Row("many open pages", seconds=4, run=_measure_watchers),
    "redistribute": Row("one click", seconds=0, run=_measure_one_click),
    "fill": Row("an add, a fill and a drain", seconds=0, run=partial(_from_sweep, "move")),
}


async def measure(report: Report, names: list[str], rounds: int, seconds: float | None = None) -> None:
    async def run_row(row: Row, round_number: int) -> list[Figure]:
        calculation_before_ms = calculation_ms()
        figures = await row.run(row.seconds if seconds is None else seconds)
        speed_detail = {"calculation ms": (calculation_before_ms + calculation_ms()) / 2}
        return [figure._replace(details={**figure.details, **speed_detail}) for figure in figures]

    for name in names:
        row = ROWS[name]
        await report.measure(Group.single(name, row.label, partial(run_row, row)), rounds)


async def _benchmark(report: Report, options: argparse.Namespace) -> None:
    await measure(report, options.only or list(ROWS), options.rounds, options.duration)


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.laptop", description=__doc__)
    parser.add_argument("--only", action="append", choices=ROWS, help="this row; may be repeated")
    parser.add_argument("--duration", type=float, help="seconds of each measurement (15; the page 600)")
    return run_program("bench-laptop", parser, argv, _benchmark)


if __name__ == "__main__":
    raise SystemExit(main())
