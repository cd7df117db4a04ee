"""``make bench``: compares the bank's throughput and latency with the best that this machine allows."""

from collections.abc import Iterator, Mapping
from contextlib import nullcontext
from functools import partial
from operator import attrgetter
from typing import Any, Final, NamedTuple

from consensus.benchmark.floor import FloorOptions, FloorResult, run_floor
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.runner import run_bench
from consensus.cli.bench import bulk_rows, hub_rows, other_version
from consensus.cli.bench.harness import Figure, Group, Report
from consensus.cli.common.command import UsageError
from consensus.redistribution.plans import compile_first
from consensus.supervisor.served_bank import served_bank
from consensus.supervisor.temporary_bank import private_bank, to_stderr, topology_of

ROUNDS: Final = 3
DURATION_S: Final = 4.0
QUICK_ROUNDS: Final = 1
QUICK_DURATION_S: Final = 1.5
WARMUP_S: Final = 0.5


class Load(NamedTuple):
    """A load and the bank's performance targets under it. A target that is None is not checked.

    Attributes:
        name: its label in the report. "intra" means that every transfer stays within one shard.
        connections: the number of connections that the clients share; 0 means one per leader.
        share: minimum throughput, as a share of the floor's.
        p50_times, p99_times: maximum latency, as a multiple of the floor's.
    """

    name: str
    clients: int
    cross_pct: float = 0.0
    read_pct: float = 0.0
    clusters: int = 3
    nodes: int = 3
    connections: int = 0
    share: float | None = None
    p50_times: float | None = None
    p99_times: float | None = None


LOADS: Final = (
    Load("one at a time", clients=1, p50_times=2.0),
    Load("intra", clients=50, share=0.6, p99_times=2.0),
    Load("intra", clients=100, share=0.9, p99_times=2.0),
    Load("intra", clients=300, share=0.75),
    Load("intra", clients=1_000, share=0.5),
    Load("20 % cross", clients=100, cross_pct=20.0, share=0.9),
    Load("20 % cross", clients=300, cross_pct=20.0, share=0.45),
    Load("80 % cross", clients=100, cross_pct=80.0, share=0.6),
    Load("80 % cross", clients=300, cross_pct=80.0, share=0.65),
    Load("reads", clients=100, read_pct=100.0, share=0.7),
    Load("5x5 nodes", clients=100, clusters=5, nodes=5, share=0.5),
)


def load_like(load: Load) -> Load:
    """Find the standard load in ``LOADS`` with the same parameters as ``load``, and so its targets.

    Returns ``load`` itself if there is none.
    """
    get_parameters = attrgetter("clients", "cross_pct", "read_pct", "clusters", "nodes", "connections")
    matches = (entry for entry in LOADS if get_parameters(entry) == get_parameters(load))
    return next(matches, load)


async def against_floor(
    *,
    accounts: int,
    balance: int,
    duration_s: float,
    loads: tuple[Load, ...] = LOADS,
    rounds: int = ROUNDS,
    site: bool = True,
    only: str = "",
    commit: str = "",
) -> Report:
    """Under each load, measure in turns a new bank and the *floor*, an imitation without protocol logic.

    If all standard loads run, measurements of hubs and of bulks follow. ``only`` selects the measurements
    whose group has that text in its name. If a git ``commit`` is given, its bank is measured in each round
    too.
    """

    async def on_new_bank(
        measurement: bulk_rows.Measurement, clusters: int = 3, nodes: int = 3
    ) -> dict[str, Any]:
        topology = topology_of(clusters, nodes, accounts, balance)
        async with served_bank(topology) if site else private_bank(topology, report=lambda _: None) as bank:
            return await measurement(topology, bank.secret)

    async def measure_bank(load: Load, folder: str, round_number: int) -> Any:
        options = {name: getattr(load, name) for name in ("clients", "connections", "cross_pct", "read_pct")}
        options |= {"duration_s": duration_s, "warmup_s": WARMUP_S, "seed": round_number}
        if folder:
            return await other_version.measure(
                folder, (load.clusters, load.nodes, accounts, balance), options, site
            )
        return await on_new_bank(
            partial(run_bench, options=BenchOptions(**options)), load.clusters, load.nodes
        )

    if site:
        await compile_first(to_stderr)  # or the site would do it beside the load
    report = Report()
    async with other_version.checked_out(commit) if commit else nullcontext("") as folder:
        groups = []
        for load in loads:
            measurements = {
                "floor": partial(_measure_floor, load, duration_s),
                "bank": partial(measure_bank, load, ""),
            }
            if commit:
                measurements[commit] = partial(measure_bank, load, folder)
            groups.append(
                Group(f"{load.name}, {load.clients:,} clients", measurements, partial(_compare, load, commit))
            )
        if loads is LOADS:
            base = BenchOptions(duration_s=duration_s, warmup_s=WARMUP_S)
            groups += [hub_rows.group(each, on_new_bank, base) for each in hub_rows.COMPARISONS]
            groups += bulk_rows.groups(on_new_bank, base)
            if site:
                groups.append(bulk_rows.rest_group(partial(topology_of, 3, 3, accounts, balance), duration_s))
        if not any(only in group.name for group in groups):
            raise UsageError(f"--only: the loads are {'; '.join(group.name for group in groups)}")
        for group in groups:
            if only in group.name:
                await report.measure(group, rounds)
    return report


async def _measure_floor(load: Load, duration_s: float, round_number: int) -> FloorResult:
    return await run_floor(
        FloorOptions(
            clients=load.clients,
            connections=load.connections,
            duration_s=duration_s,
            warmup_s=WARMUP_S,
            cross_pct=load.cross_pct,
            read_pct=load.read_pct,
            clusters=load.clusters,
            nodes=load.nodes,
        )
    )


def _compare(load: Load, commit: str, results: Mapping[str, Any]) -> Iterator[Figure]:
    floor, bank = results["floor"], results["bank"]
    bank_tps = bank["throughput_tps"]
    share = bank_tps / floor.tps if floor.tps else 0.0
    rates = {"bank per second": bank_tps, "floor": floor.tps}
    yield Figure("throughput over the floor's", share, target=load.share, is_minimum=True, details=rates)
    if commit:
        other_tps = results[commit]["throughput_tps"]
        yield Figure(
            f"throughput over {commit}'s",
            bank_tps / other_tps if other_tps else 0.0,
            details={commit: other_tps},
        )
    for percentile, floor_ms, target in (
        ("p50", floor.p50_ms, load.p50_times),
        ("p99", floor.p99_ms, load.p99_times),
    ):
        bank_ms = bank["latency_ms"][percentile] or 0.0
        ratio = bank_ms / floor_ms if floor_ms else 0.0
        details = {"bank ms": bank_ms, "floor": floor_ms}
        yield Figure(f"{percentile} over the floor's", ratio, target, details=details, is_answered=ratio > 0)
