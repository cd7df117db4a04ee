"""``manage.py bench --replay FILE --epochs N``: sets up the bank for the replay, and reports on it."""

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import msgspec

from consensus.benchmark import csvfile
from consensus.benchmark.epochs import partitioners, rows, run
from consensus.benchmark.epochs.options import BY_NUMBER, UNUSED, USERS, EpochOptions
from consensus.benchmark.options import DEFAULT_BANK_SIZES, BenchOptions
from consensus.benchmark.replay.trace import ParseOptions, Trace
from consensus.cli.bench import replay as bench_replay
from consensus.cli.bench.output import JsonProgressPrinter
from consensus.cli.common.command import UsageError
from consensus.protocol.topology import Topology
from consensus.protocol.types import BALANCE_MAX
from consensus.redistribution.partitioner import K_MAX
from consensus.supervisor.temporary_bank import private_bank, sizes_of, to_stderr, topology_of
from consensus.wording import counted


async def measure(
    options: dict[str, Any], bench: BenchOptions, existing_bank: tuple[Topology, str] | None
) -> dict[str, Any]:
    terms = EpochOptions.of(options)
    clusters = len(existing_bank[0].clusters) if existing_bank else options["clusters"]
    if not 1 <= clusters <= K_MAX:
        raise UsageError(f"--clusters: must be 1 to {K_MAX} with --epochs, not {clusters}")
    if terms.placement.startswith(USERS):
        partitioners.load(terms.placement)  # fails before the file is read
    trace, trace_rows = await asyncio.to_thread(
        rows.read, options["replay"], ParseOptions.of(options), terms.epochs, bench_replay.print_rows_read
    )
    said = options.get("said", set())  # the runs of a series share it
    if (description := "\n".join(_describe(trace, trace_rows))) not in said:
        said.add(description)
        to_stderr(description)
    on_epoch = _Reporter(options, trace.transfers)
    accounts = options["accounts"] or trace_rows.bank_accounts(clusters)
    if terms.newcomers == BY_NUMBER:
        _require_numbers(trace_rows.names, accounts)
    sizes = {name: options[name] for name in DEFAULT_BANK_SIZES} | {
        "accounts": accounts,
        "balance": min(max(options["balance"], trace.balance), BALANCE_MAX // max(accounts, 1)),
    }
    with_baselines = options.get("with_baselines", True)
    if options["dry_run"]:
        result = await run.dry_run(
            trace_rows, terms, clusters, accounts, on_epoch, with_baselines=with_baselines
        )
    else:
        async with AsyncExitStack() as stack:
            if existing_bank:
                topology, secret = existing_bank
                await bench_replay.refuse_own_history(trace, topology, secret)
                bench_replay.warn_of_balances(trace, topology)
                sizes = sizes_of(topology)
            else:
                bench_replay.warn_of_raised_balance(options, sizes["balance"])
                topology = topology_of(**sizes)
                secret = (await stack.enter_async_context(private_bank(topology))).secret
            folder = Path(options["bank"]) if existing_bank else None
            result = await run.run_on_bank(
                trace_rows, terms, topology, secret, folder, bench, on_epoch, with_baselines=with_baselines
            )
    result["notes"] += trace.remarks
    if unused := [name for name in UNUSED if options[name] is not None]:
        result["notes"].append(
            f"Epochs run at full speed from one process. Without effect: {', '.join(unused)}."
        )
    result["parameters"] = {
        **sizes,
        **msgspec.to_builtins(bench),
        "connections": clusters,
        **msgspec.to_builtins(terms),
        "dry_run": options["dry_run"],
    }
    first = [(*on_epoch.accounts_of(row), int(trace_rows.amounts[row])) for row in range(len(trace.first))]
    result["replay"] = bench_replay.outcome(trace, result, 1.0) | {
        "accounts": len(trace_rows.names),
        "first": first,
    }
    return result


def _require_numbers(names: list[str], accounts: int) -> None:
    for name in names:
        if not (name.isdecimal() and len(name) < 20 and 1 <= int(name) <= accounts):
            raise UsageError(f"--newcomers {BY_NUMBER}: {name:.40} is no account from 1 to {accounts:,}")


def _describe(trace: Trace, trace_rows: rows.Rows) -> list[str]:
    names, epochs = trace_rows.names, len(trace_rows.starts) - 1
    first = ", ".join(
        f"{names[payer]:.20} to {names[payee]:.20}: {amount}"
        for (payer, payee), (_, _, amount) in zip(trace_rows.pairs, trace.first, strict=False)
    )
    division = f"{counted(epochs, 'epoch')} of {counted(trace.transfers // epochs, 'transfer')}"
    return [
        *bench_replay.describe_reading(trace),
        f"  first: {first}",
        f"  {len(names):,} names, in {division}",
    ]


class _Reporter:
    """A callback for the end of each epoch. It prints the progress, and writes the requested output files."""

    def __init__(self, options: dict[str, Any], transfers: int) -> None:
        self._options, self._transfers = options, transfers
        self._printer = JsonProgressPrinter()

    def __call__(self, progress: run.Progress) -> None:
        options, epoch = self._options, progress.figures["epochs"][-1]
        self._record = progress.record
        if options["owners"]:
            progress.record.write(Path(options["owners"]))
        if options["names"] and epoch["epoch"] == options["epochs"]:
            csvfile.write_table(options["names"], list(progress.record.table()))
        if options["progress"]:
            self._printer.step = {**progress.figures, "ended": int(progress.record.starts[epoch["epoch"]])}
            self._printer(progress.sent_s, progress.tally, self._transfers)
        else:
            to_stderr(
                f"  epoch {epoch['epoch']} of {options['epochs']}: "
                f"{epoch['cross_shard_pct']:.1f} % across, after {epoch['moves']:,} moves"
            )

    def accounts_of(self, row: int) -> tuple[int, int]:
        accounts = self._record.accounts
        return int(accounts[self._record.payers[row]]), int(accounts[self._record.payees[row]])
