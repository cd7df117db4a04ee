"""Measure throughput and latency of a bank, optionally against a baseline without consensus."""

# In this module, ``options`` is the parsed command line, and ``bench`` is the load that it describes.

import argparse
import asyncio
import datetime
import os
import sys
from contextlib import nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import msgspec

from consensus import project
from consensus.benchmark import machine
from consensus.benchmark.csvfile import write_csv
from consensus.benchmark.distribution import ZIPF
from consensus.benchmark.engines import COMMAND, PAXOS
from consensus.benchmark.epochs.options import USERS
from consensus.benchmark.explain import explain_result, explain_unfinished_run
from consensus.benchmark.forecast import drawn_operations, forecast, replayed_operations
from consensus.benchmark.gain import describe_phase, without_phases
from consensus.benchmark.htmlfile import write_html
from consensus.benchmark.options import DEFAULT_BANK_SIZES, SWEEP_SHARES, BenchOptions, build_options
from consensus.benchmark.parameters import BANK, BY_NAME, PARAMETERS
from consensus.benchmark.population import Population
from consensus.benchmark.replay.name_book import NameBook, incarnation_of
from consensus.benchmark.runner import Ending, Engine, Progress, run_bench
from consensus.benchmark.ycsb_file import read_property_file
from consensus.cli.bench import against_floor as floor
from consensus.cli.bench import engines as bench_engines
from consensus.cli.bench import replay as bench_replay
from consensus.cli.bench import series as bench_series
from consensus.cli.bench.harness import check_rounds
from consensus.cli.bench.output import (
    JsonProgressPrinter,
    has_passed_checks,
    next_step,
    print_progress,
    show_result,
)
from consensus.cli.bench.unused import StoreAndNote, unused_options
from consensus.cli.common.command import (
    EXIT_FAILED,
    EXIT_INTERRUPTED,
    HISTORY_DISPLACED,
    UsageError,
    add_parameter,
    add_sizes,
    naming_bank,
    print_error,
    print_json,
    require_writable,
    run,
    table_console,
)
from consensus.cli.common.target_bank import running_bank
from consensus.cli.shell.backend import BackendError
from consensus.cli.shell.rest import TOKEN_VARIABLE, SiteBackend, site_backend
from consensus.client.admin_client import AdminClient
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.supervisor.audit import all_hold
from consensus.supervisor.experiment_lock import claimed
from consensus.supervisor.temporary_bank import private_bank, sizes_of, to_stderr, topology_of
from consensus.wording import counted

if TYPE_CHECKING:
    from consensus.benchmark.replay.trace import Trace

SWEEP_CLIENT_FACTOR: Final = 4
CANCEL_TIMEOUT_S: Final = 10.0


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.register("action", None, StoreAndNote)
    run_length_group = parser.add_mutually_exclusive_group()
    for parameter in PARAMETERS:
        if parameter.group != BANK:  # add_sizes() below adds the options for the bank's size
            if parameter.name == "engine":
                parameter = parameter._replace(choices=bench_engines.CHOICES)
            if parameter.name == "placement":
                choices = f"{', '.join(parameter.choices)}, command:PROGRAM or python:FILE:FUNCTION"
                parser.add_argument(
                    parameter.flag, metavar="NAME", help=f"{parameter.hint}: {choices} (ours)"
                )
                continue
            sets_run_length = parameter.name in ("transactions", "duration")
            add_parameter(run_length_group if sets_run_length else parser, parameter)
    parser.set_defaults(engine=PAXOS)
    add_sizes(parser, balance=DEFAULT_BANK_SIZES["balance"])
    parser.set_defaults(accounts=None)  # without --accounts, a trace may determine the number of accounts
    _add_file_options(parser)
    parser.add_argument(
        "--bank",
        "--data-dir",
        metavar="DIR",
        default="",
        help="measure the bank that runs in this data folder",
    )
    parser.add_argument(
        "--site", default="", help="have the site at this address run the load on its own bank"
    )
    parser.add_argument("--token", default="", help=f"token of the site (default: ${TOKEN_VARIABLE})")
    parser.add_argument(
        "--redistribute",
        action="store_true",
        help="with --site: redistribute under a load of communities, and compare the rates before and after",
    )
    # For the site, which decides when such a load has run long enough.
    parser.add_argument("--until-input-ends", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--progress", action="store_true", help="progress as lines of JSON on stderr")
    parser.add_argument(
        "--sweep",
        action="store_true",
        help="then measure again at rising rates, up to the throughput reached",
    )
    parser.add_argument(
        "--vary",
        action="append",
        metavar="NAME=a,b,c",
        help="run with each of these values of a parameter; given several times, with each combination",
    )
    _add_floor_options(parser)


def _add_file_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--replay", metavar="FILE", default="", help="replay the transfers of a file at their recorded times"
    )
    parser.add_argument(
        "--dry-run", action="store_true", help="with --epochs: the same placements, counted without a bank"
    )
    parser.add_argument("--names", metavar="FILE", default="", help="write the account of each name as CSV")
    parser.add_argument(
        "--owners", metavar="FILE", default="", help="write each name's cluster in each epoch, as .npz"
    )
    parser.add_argument(
        "--workload", metavar="FILE", default="", help="run a YCSB property file (workloada …)"
    )
    parser.add_argument("--json", action="store_true", help="print one JSON document")
    parser.add_argument("--csv", metavar="FILE", default="", help="write the figures and the timeline as CSV")
    parser.add_argument(
        "--html", metavar="FILE", default="", help="write a self-contained HTML report with charts"
    )


def _add_floor_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--against-floor",
        action="store_true",
        help="alternate between the bank and the floor (its messages and disk writes without the protocol), "
        "under the given load or under each load that has a target",
    )
    parser.add_argument(
        "--rounds", type=int, metavar="N", help="with --vary or --against-floor: rounds of each load (3)"
    )
    parser.add_argument(
        "--only",
        metavar="WORD",
        default="",
        help="with --against-floor: only the loads with this in their name",
    )
    parser.add_argument(
        "--against-commit",
        metavar="COMMIT",
        default="",
        help="with --against-floor: measure the single transfers of this commit, too",
    )
    parser.add_argument("--quick", action="store_true", help="with --against-floor: one short round")
    parser.add_argument(
        "--no-site", action="store_true", help="with --against-floor: run the bank without site and recording"
    )


def main(options: dict[str, Any]) -> int:
    """Run the benchmark. The exit status is 1 if money was not conserved or replicas differ."""
    return run("bench", _main(options))


async def _main(options: dict[str, Any]) -> int:
    if options["rounds"] is not None:
        check_rounds(options["rounds"])
    if options.get("redistribute") and (not options["site"] or options["against_floor"]):
        raise UsageError("--redistribute: goes with --site only, since the site plans and moves")
    if options["against_floor"]:
        if options["engine"] != PAXOS:
            raise UsageError(f"--against-floor: goes with --engine {PAXOS} only")
        for name in ("csv", "html", "workload", "bank", "site", "sweep", "vary"):
            if options[name]:
                to_stderr(f"bench: --{name} has no effect with --against-floor")
        return await _against_floor(options)
    for name in ("csv", "html", "names", "owners"):
        require_writable(f"--{name}", options.get(name), options["replay"], options["workload"])
    if options.get("vary"):
        _say_unused(options, None)
        return await bench_series.run_series(options, _check_run, measure)
    options = with_workload(options)
    _say_unused(options, _checked_load(options))
    if options["site"]:
        return await _measure_via_site(options)
    _check_run(options | {"workload": ""})
    return deliver_result(options, await measure(options | {"workload": ""}))


def _say_unused(options: dict[str, Any], load: BenchOptions | None) -> None:
    for line in unused_options(options, load):
        to_stderr(line)


def _checked_load(options: dict[str, Any]) -> BenchOptions:
    bench = bench_options(options)
    bench_replay.check(options)
    if options["engine"] != PAXOS:
        bench_engines.check(options, bench)
    for flag, value in (("--node-delay", bench.node_delay_ms), ("--cluster-delay", bench.cluster_delay_ms)):
        if value and (options["bank"] or options["engine"] != PAXOS):
            raise UsageError(f"{flag}: goes with a private bank only; a running one has link faults")
    if bench.bulk and options["engine"] != PAXOS:
        raise UsageError(f"--bulk: goes with --engine {PAXOS} only")
    return bench


def _check_run(options: dict[str, Any]) -> None:
    """Check a run's options before any bank is started, so that a mistake is reported at once."""
    options = with_workload(options)
    bench = _checked_load(options)
    if not options["bank"] and not options["replay"]:
        sizes = {name: options[name] for name in DEFAULT_BANK_SIZES} | bench_replay.sizes(options, None)
        adjusted: dict[str, Any] = bench_engines.adjust_sizes(options["engine"], sizes)
        Population(topology_file.generate(**adjusted), bench)


async def measure(options: dict[str, Any]) -> dict[str, Any]:
    options = with_workload(options)
    bench = _checked_load(options)
    existing_bank = running_bank(options["bank"]) if options["bank"] else None
    if existing_bank and not options["progress"]:  # the site, which reads the progress, has said it itself
        to_stderr(naming_bank(HISTORY_DISPLACED, options))
    # The lock keeps other benchmarks and scenarios away from the bank, and from its names, during the run.
    lock_info = {"what": "benchmark", "title": f"A benchmark (process {os.getpid()})"}
    async with claimed(Path(options["bank"]), lock_info, to_stderr) if existing_bank else nullcontext():
        began_at = datetime.datetime.now(datetime.UTC).isoformat(timespec="seconds")
        if options.get("epochs"):
            from consensus.cli.bench import epochs as bench_epochs  # loads NumPy

            result = await bench_epochs.measure(options, bench, existing_bank)
        else:
            accounts = existing_bank[0].accounts if existing_bank else bench_replay.accounts_of(options)
            book = await _name_book(options, *existing_bank) if existing_bank and bench.replay else None
            with bench_replay.prepare_trace(options, accounts, book) as trace:
                result = await _measure_locally(options, bench, trace, existing_bank)
    result["parameters"] |= {"engine": options["engine"], "preset": options["preset"]}
    result["explanation"] = explain_result(result)
    result["about"] = {
        "began": began_at,
        "version": project.version(),
        "commit": machine.commit(),
        "machine": machine.facts(),
    }
    return result


async def _name_book(options: dict[str, Any], topology: Topology, secret: str) -> NameBook:
    async with AdminClient(topology, secret) as admin:
        return NameBook(Path(options["bank"]), await incarnation_of(admin))


async def _measure_locally(
    options: dict[str, Any],
    bench: BenchOptions,
    trace: Trace | None,
    existing_bank: tuple[Topology, str] | None,
) -> dict[str, Any]:
    on_progress: Progress = JsonProgressPrinter() if options["progress"] else print_progress
    bench_with_trace = bench_replay.with_trace(bench, trace)
    if existing_bank is not None:
        topology, secret = existing_bank
        await bench_replay.refuse_own_history(trace, topology, secret)
        bench_replay.check_bank(trace, topology)
        if not options["progress"]:  # the site, which reads the progress, has said it itself
            await _warn_of_forecast(topology, secret, bench_with_trace)
        crowding = await bench_replay.warn_of_crowding(trace, topology, secret)
        result = await _measure_until_ended(options, topology, secret, bench_with_trace, on_progress)
        if paid := result["warmup_committed"]:
            note = f"The warm-up has also paid {counted(paid, 'transfer')}, which no figure counts."
            result["notes"] = [*result.get("notes", ()), note]
    else:
        requested_sizes = {
            **{name: options[name] for name in DEFAULT_BANK_SIZES},
            **bench_replay.sizes(options, trace),
        }
        bench_replay.warn_of_raised_balance(options, requested_sizes["balance"])
        topology = topology_of(**bench_engines.adjust_sizes(options["engine"], requested_sizes))
        crowding = await bench_replay.warn_of_crowding(trace, topology, None)
        result = await _start_and_measure(options, topology, bench_with_trace, on_progress)
    result["parameters"] = {
        **sizes_of(topology),
        **msgspec.to_builtins(bench),
        "connections": bench_engines.connections(options["engine"], topology, bench),
    }
    if trace is not None:
        result["replay"] = bench_replay.outcome(trace, result, bench.speed)
        remarks = [*trace.remarks, crowding] if crowding else [*trace.remarks]
        remarks += bench_replay.remarks(trace, result, topology)
        if existing_bank and trace.renumbering:
            remarks.append(trace.renumbering)
        if remarks:
            result["notes"] = [*result.get("notes", ()), *remarks]
    return result


async def _warn_of_forecast(topology: Topology, secret: str, load: BenchOptions) -> None:
    operations = replayed_operations(load.replay) if load.replay else drawn_operations(topology, load)
    async with AdminClient(topology, secret) as admin:
        expected = await forecast(topology, admin.ask_one, operations)
    for warning in filter(None, (expected.warning(load), expected.notice(load))):
        to_stderr(f"warning: {warning}")


async def _start_and_measure(
    options: dict[str, Any], topology: Topology, bench: BenchOptions, on_progress: Progress
) -> dict[str, Any]:
    if options["engine"] != PAXOS:
        to_stderr(f"starting {options['engine'].removeprefix(COMMAND)}")
        async with bench_engines.running(options["engine"], topology, bench) as engine:
            to_stderr(f"measuring {bench.clients} clients")
            no_secret = ""  # only the bank needs a secret
            result = await _measure_until_ended(options, topology, no_secret, bench, on_progress, engine)
            return {**result, "engine": engine.about}
    async with private_bank(topology) as bank:
        to_stderr(f"measuring {bench.clients} clients")
        return await _measure_until_ended(options, topology, bank.secret, bench, on_progress)


class _EndOfInput(asyncio.Protocol):
    def __init__(self, ending: Ending) -> None:
        self._ending = ending

    def connection_lost(self, exc: Exception | None) -> None:
        self._ending.wanted.set()


async def _measure_until_ended(
    options: dict[str, Any],
    topology: Topology,
    secret: str,
    bench: BenchOptions,
    on_progress: Progress,
    engine: Engine | None = None,
) -> dict[str, Any]:
    """Measure a load. After Ctrl-C, return the figures so far.

    In a series (``--vary``), an interrupted run has no result, since a series keeps only whole runs.
    """
    ending = Ending()
    if options.get("until_input_ends"):
        await asyncio.get_running_loop().connect_read_pipe(lambda: _EndOfInput(ending), sys.stdin)
    try:
        return await measure_load(topology, secret, bench, on_progress, options["sweep"], engine, ending)
    except asyncio.CancelledError:
        task = asyncio.current_task()
        if ending.so_far is None or options.get("vary") or task is None:
            raise
        task.uncancel()
        return ending.so_far


def deliver_result(options: dict[str, Any], result: dict[str, Any]) -> int:
    # Printed first, so that a full disk does not take the result with it.
    if options["json"]:
        print_json(result)
    else:
        show_result(table_console(), result)
    if result.get("interrupted"):  # the files of an earlier, whole run stay
        print_error("bench", "interrupted")
        return EXIT_INTERRUPTED
    if options["csv"]:
        write_csv(options["csv"], result)
    if options["html"]:
        write_html(options["html"], result, f"Benchmark: {options['preset'] or 'as asked'}")
    return 0 if has_passed_checks(result) else EXIT_FAILED


def with_workload(options: dict[str, Any]) -> dict[str, Any]:
    if not options["workload"]:
        return options
    for name in ("preset", "mix", "replay"):
        if options[name]:
            raise UsageError(f"--workload: the file decides the load; leave out --{name}")
    workload = read_property_file(options["workload"])
    if workload.ignored:
        to_stderr(f"{options['workload']}: without effect here: {', '.join(workload.ignored)}")
    return {**options, **workload.overridden_by(options)}


def bench_options(options: dict[str, Any]) -> BenchOptions:
    bench = build_options(options)
    if options["skewness"] is not None and bench.distribution != ZIPF:
        raise UsageError(f"--skewness: goes with --distribution {ZIPF} only")
    if options["replay"] and (options["preset"] or options["rate"] is not None):
        raise UsageError(
            "--replay: the file decides the transfers and their times; leave out --preset and --rate"
        )
    bench.check()
    return bench


async def _measure_via_site(options: dict[str, Any]) -> int:
    """Let the Django site run the benchmark on its live bank, so that its pages show the load."""
    if options["bank"]:
        raise UsageError("--bank: the site loads its own bank; leave out --bank or --site")
    request = {
        parameter.name: options.get(parameter.name)
        for parameter in PARAMETERS
        if parameter.group != BANK and parameter.name != "engine"
    }
    request = {name: value for name, value in request.items() if value not in (None, "")}
    for name in request:
        if not BY_NAME[name].at_site:
            raise UsageError(f"{BY_NAME[name].flag}: cannot be combined with --site; leave out one of them")
    if str(request.get("placement")).startswith(USERS):
        raise UsageError("--placement: a site does not run your program; use --bank in place of --site")
    request |= {name: True for name in ("sweep", "redistribute") if options.get(name)}
    try:
        site = site_backend(options)
        if options["replay"]:  # the size of the bank decides whether the file's accounts keep their numbers
            clusters = (await site.get_json("clusters/"))["results"]
            accounts = max(cluster["last_account"] for cluster in clusters)
            request |= bench_replay.request_fields(options | {"accounts": accounts})
        to_stderr(HISTORY_DISPLACED)
        response = await _run_at_site(site, request)
    except BackendError as error:
        raise UsageError(str(error)) from error
    if marks := without_phases(response.get("marks") or (), "redistribute" in request):
        events = "; ".join(f"{mark['text']} at {mark['seconds']:.1f} s" for mark in marks)
        to_stderr(f"During the run: {events}.")
    result = response["result"]
    if result is None:
        to_stderr(
            f"bench: benchmark {response['id']} {response['status']}: {response['error'] or 'no result'}"
        )
        if response["progress"]:
            to_stderr(explain_unfinished_run(response["status"], response["progress"]))
        return EXIT_FAILED
    return deliver_result(options, result)


async def _run_at_site(site: SiteBackend, request: dict[str, Any]) -> dict[str, Any]:
    """Have the site run the benchmark ``request``, print its progress, and return its final state.

    Ctrl-C cancels the run on the site too. Other signals end only this process, and the run goes on.
    """
    # "shown" is the REST API's name for the site's live bank.
    starting = asyncio.create_task(site.post("benchmarks/", {**request, "bank": "shown"}))
    try:
        job = await asyncio.shield(starting)  # only the answer tells which run to cancel
        to_stderr(f"benchmark {job['id']} on the {site.title}")
        for warning in filter(None, (job.get("warning"), job.get("notice"))):
            to_stderr(f"warning: {warning}")
        return await site.follow("benchmarks", job, on_update=_print_site_progress)
    except asyncio.CancelledError:
        try:
            async with asyncio.timeout(CANCEL_TIMEOUT_S):
                job = await site.delete(f"benchmarks/{(await starting)['id']}/")
            has_ended = job["status"] in ("done", "failed")
            to_stderr(f"benchmark {job['id']} {'had ended' if has_ended else 'is cancelled'}")
            if job["progress"] and not has_ended:
                to_stderr(explain_unfinished_run("cancelled", job["progress"]))
        except (BackendError, TimeoutError) as error:
            to_stderr(f"bench: the run may go on: {str(error) or 'the site did not answer'}")
        raise


def _print_site_progress(response: dict[str, Any]) -> None:
    progress = response["progress"]
    if phase := progress.get("redistribute"):
        progress_text = describe_phase(phase)
    elif progress:
        progress_text = f"{counted(progress['ended'], 'operation')} in {progress['seconds']:.1f} s"
    else:
        progress_text = "starting"
    to_stderr(f"  {response['status']}: {progress_text}")


async def measure_load(
    topology: Topology,
    secret: str,
    bench: BenchOptions,
    on_progress: Progress,
    sweep: bool,
    engine: Engine | None = None,
    ending: Ending | None = None,
) -> dict[str, Any]:
    """Run the load ``bench``, and return its result.

    With ``sweep``, more runs follow, at fixed rates that are rising shares of the first run's throughput.
    """
    if sweep and (bench.rate or bench.replay):
        raise UsageError("--sweep: derives its rates from the first run; leave out --rate and --replay")
    step_count = 1 + len(SWEEP_SHARES)
    if sweep:
        next_step(on_progress, step=1, steps=step_count, rate=0.0)
    result = await run_bench(topology, secret, bench, on_progress, engine, ending)
    if not sweep:
        return result
    sweep_rows: list[dict[str, Any]] = []
    for step_number, share in enumerate(SWEEP_SHARES, start=2):
        if ending is not None:  # a step that is interrupted gives no row, and a failed check stays failed
            checks = {name: all_hold(result[name], None) for name in ("conserved", "replicas_agree")}
            ending.so_far = {**result, **checks, "sweep": sweep_rows, "interrupted": True}
        rate = max(1.0, round(share * result["throughput_tps"]))
        next_step(on_progress, step_number, step_count, rate)
        fixed_rate_bench = msgspec.structs.replace(
            bench, rate=rate, transactions=0, clients=bench.clients * SWEEP_CLIENT_FACTOR
        )
        step_result = await run_bench(topology, secret, fixed_rate_bench, on_progress, engine)
        latency = step_result["latency_ms"]
        sweep_rows.append(
            {
                "rate": rate,
                "throughput_tps": step_result["throughput_tps"],
                "cross_shard_pct": step_result["cross_shard_pct"],
                **{name: latency[name] for name in ("p50", "p95", "p99")},
                **{name: step_result[name] for name in ("due", "unanswered", "unsent")},
            }
        )
        result["warmup_committed"] += step_result["warmup_committed"]
        for name in {"conserved", "replicas_agree", "balances_right"} & step_result.keys():
            result[name] = all_hold(result[name], step_result[name])
        if "notes" in step_result:  # append them, without duplicates
            result["notes"] = list(dict.fromkeys([*result.get("notes", ()), *step_result["notes"]]))
    return {**result, "sweep": sweep_rows}


async def _against_floor(options: dict[str, Any]) -> int:
    is_quick = options["quick"]
    duration_s = options["duration"] or (floor.QUICK_DURATION_S if is_quick else floor.DURATION_S)
    rounds = options["rounds"] or (floor.QUICK_ROUNDS if is_quick else floor.ROUNDS)
    report = await floor.against_floor(
        accounts=bench_replay.accounts_of(options),
        balance=options["balance"],
        duration_s=duration_s,
        loads=floor_loads(options),
        rounds=rounds,
        site=not options["no_site"],
        only=options.get("only") or "",
        commit=options.get("against_commit") or "",
    )
    return report.deliver(options["json"])


def floor_loads(options: dict[str, Any]) -> tuple[floor.Load, ...]:
    """The loads for ``--against-floor``: the one that the options describe, or else all standard loads."""
    for name in (
        "preset",
        "mix",
        "distribution",
        "skewness",
        "rate",
        "transactions",
        "bulk",
        "node_delay",
        "cluster_delay",
    ):
        if options.get(name) is not None:
            raise UsageError(f"--against-floor: the floor does not support {BY_NAME[name].flag}")
    if options["replay"] or options["consistency"] not in (None, "linearizable"):
        raise UsageError(
            "--against-floor: the floor supports neither --replay nor reads other than linearizable"
        )
    load_options = ("clients", "cross_shard", "read_only")
    clusters, nodes, connections = options["clusters"], options["nodes"], options["connections"] or 0
    has_default_sizes = clusters == 3 and nodes == 3 and connections == 0
    if all(options[name] is None for name in load_options) and has_default_sizes:
        return floor.LOADS
    load = floor.Load(
        "as asked",
        clients=options["clients"] or BY_NAME["clients"].default,
        cross_pct=options["cross_shard"] or 0.0,
        read_pct=options["read_only"] or 0.0,
        clusters=clusters,
        nodes=nodes,
        connections=connections,
    )
    return (floor.load_like(load),)
