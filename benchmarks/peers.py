"""``make bench-peers``: compares the bank with its peers, etcd and PostgreSQL.

The systems take turns under the same load. Every system syncs each commit to disk on a majority of replicas
before acknowledging it. Systems that are not installed are left out.
"""

import argparse
from collections.abc import Iterator, Mapping
from functools import partial
from typing import Any, Final

from benchmarks import rest_peer
from consensus.benchmark.engines import ENGINES, ETCD, PAXOS, POSTGRES, TITLES
from consensus.benchmark.engines.missing import missing_engines
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.runner import run_bench
from consensus.cli.bench import engines as bench_engines
from consensus.cli.bench.harness import Figure, Group, Report, run_program, standard_topology
from consensus.cli.common.command import UsageError
from consensus.supervisor.temporary_bank import private_bank, to_stderr

TARGETS: Final = {POSTGRES: 4.0}
"""The bank's minimum throughput, as a multiple of the peer's. Both have the same number of servers."""
CROSS_PCTS: Final = (0.0, 20.0, 80.0)


async def _benchmark(report: Report, options: argparse.Namespace) -> None:
    peers = _installed_peers()
    engines = [PAXOS, *peers]
    for cross_pct in () if options.only_rest else CROSS_PCTS:
        bench = BenchOptions(clients=options.clients, duration_s=options.duration, cross_pct=cross_pct)
        bench.check()
        measurements = {TITLES[engine]: partial(_measure, engine, bench) for engine in engines}
        name = f"{cross_pct:g} % across clusters, {options.clients} clients"
        await report.measure(Group(name, measurements, partial(_figures, peers)), options.rounds)
    if ETCD in peers:
        await report.measure(rest_peer.group(options.clients, options.duration), options.rounds)


def _installed_peers() -> list[str]:
    install_hints = missing_engines()
    for hint in install_hints.values():
        to_stderr(hint)
    peers = [name for name in ENGINES if name != PAXOS and name not in install_hints]
    if not peers:
        raise UsageError("no other system is installed; the lines above say how to install one")
    return peers


async def _measure(engine: str, bench: BenchOptions, round_number: int) -> dict[str, Any]:
    topology = standard_topology()
    if engine == PAXOS:
        async with private_bank(topology, report=lambda _: None) as bank:
            return await run_bench(topology, bank.secret, bench)
    async with bench_engines.running(engine, topology, bench) as peer_engine:
        no_secret = ""
        return await run_bench(topology, no_secret, bench, engine=peer_engine)


def _figures(peers: list[str], results: Mapping[str, Any]) -> Iterator[Figure]:
    bank_result = results[TITLES[PAXOS]]
    for peer in peers:
        peer_result = results[TITLES[peer]]
        details = {
            "bank per second": bank_result["throughput_tps"],
            "p99 ms": bank_result["latency_ms"]["p99"],
            f"{TITLES[peer]} per second": peer_result["throughput_tps"],
            f"{TITLES[peer]} p99 ms": peer_result["latency_ms"]["p99"],
        }
        ratio = bank_result["throughput_tps"] / peer_result["throughput_tps"]
        yield Figure(
            f"throughput over {TITLES[peer]}", ratio, TARGETS.get(peer), is_minimum=True, details=details
        )


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.peers", description=__doc__)
    parser.add_argument("--clients", type=int, default=50, help="operations in flight (50)")
    parser.add_argument("--duration", type=float, default=5.0, help="seconds of each measurement (5)")
    parser.add_argument("--only-rest", action="store_true", help="compare only REST with etcd's JSON gateway")
    return run_program("bench-peers", parser, argv, _benchmark)


if __name__ == "__main__":
    raise SystemExit(main())
