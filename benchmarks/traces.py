"""Replays each trace of a folder in epochs, under our placement and others, and prints one table.

Without a folder, it generates a trace with hubs, newcomers and drift. Other options go to ``bench``.
"""

import argparse
import tempfile
from collections.abc import AsyncIterator
from itertools import product
from pathlib import Path
from statistics import median
from typing import Any, Final

from rich import box
from rich.table import Table

from benchmarks import generated
from consensus.benchmark import csvfile, series
from consensus.benchmark.epochs import payoff, report
from consensus.benchmark.epochs.options import EpochOptions, missing_partitioner
from consensus.benchmark.generator import LoadError
from consensus.cli.bench import main as bench_command
from consensus.cli.bench.harness import check_rounds
from consensus.cli.bench.output import has_passed_checks
from consensus.cli.bench.series import format_spread, show_comparisons, varied_values
from consensus.cli.common.command import (
    EXIT_FAILED,
    UsageError,
    print_json,
    require_writable,
    run,
    table_console,
)
from consensus.supervisor.temporary_bank import to_stderr

EPOCHS: Final = 10
ROUNDS: Final = 3
GENERATED_EPOCH: Final = 50_000
GENERATED_REGULARS: Final = 9_000
CONTESTANTS: Final = (
    ("ours", "beside"),
    ("hash", "anywhere"),
    ("hash", "beside"),
    ("metis", "anywhere"),
    ("metis", "beside"),
)
"""Each is a placement, and where newcomers open. METIS takes part if it is installed."""
BY_NAME: Final = {payoff.name_of(*each).replace(" ", ""): each for each in CONTESTANTS}
KEYS: Final = ("trace", "placement", "newcomers")


async def _benchmark(folder: Path | None, options: dict[str, Any]) -> int:
    if options["rounds"] is not None:
        check_rounds(options["rounds"])
    for name in ("replay", "bank", "site", "html", "names", "owners", "newcomers"):
        if options[name]:
            raise UsageError(f"--{name}: is an option of bench only")
    require_writable("--csv", options["csv"])
    contestants = _contestants(options)
    varied = varied_values(options) if options["vary"] else {}
    if varied.keys() & {*payoff.MAY_DIFFER, "epochs", "load_slack"}:
        raise UsageError("--vary: only bench varies placement, newcomers, seed, epochs and load-slack")
    options["epochs"] = options["epochs"] or EPOCHS
    with tempfile.TemporaryDirectory(prefix="paxos-bank-traces-") as scratch:
        if folder is None:
            folder = Path(scratch)
            pairs = generated.generate(options["epochs"] * GENERATED_EPOCH, GENERATED_REGULARS)
            generated.write(folder / "generated.csv", pairs)
        if not folder.is_dir():
            raise UsageError(f"there is no folder {folder}")
        rows, results, skipped = [], [], []
        for path in sorted(folder.iterdir()):
            if path.is_file() and path.suffix != ".md" and not path.name.startswith("."):
                try:
                    async for row, result in _runs_of(path, options, contestants, varied):
                        rows.append(row)
                        results.append(result)
                        if options["csv"]:  # after each run, so that an interruption loses little
                            csvfile.write_table(options["csv"], rows)
                except LoadError as error:
                    skipped.append(str(error))
    if options["json"]:
        print_json({"runs": rows, "skipped": skipped})
    elif rows:
        _show(rows, list(varied), EpochOptions.of(options))
        show_comparisons(payoff.comparisons(results))
    for reason in skipped:
        to_stderr(f"skipped: {reason}")
    if not rows:
        raise UsageError(f"{folder} has no trace to replay")
    return 0 if all(map(has_passed_checks, rows)) and not skipped else EXIT_FAILED


def _contestants(options: dict[str, Any]) -> list[tuple[str, str]]:
    if options["compare"] and options["placement"]:
        raise UsageError("--compare: names all placements; leave out --placement")
    if options["compare"]:
        chosen = [BY_NAME[name] for name in options["compare"]]
    elif options["placement"]:
        chosen = [*CONTESTANTS[:2], *product([options["placement"]], ("anywhere", "beside"))]
    else:
        chosen = [each for each in CONTESTANTS if not missing_partitioner(each[0])]
    for placement, _ in chosen:
        if hint := missing_partitioner(placement):
            raise UsageError(hint)
    return list(dict.fromkeys(chosen))


async def _runs_of(
    path: Path, options: dict[str, Any], contestants: list[tuple[str, str]], varied: dict[str, list[Any]]
) -> AsyncIterator[tuple[series.Row, payoff.Result]]:
    """The contestants take turns, so that a slow minute of the machine hits all of them."""
    rounds = range(1, (options["rounds"] or ROUNDS) + 1)
    for round_number, values, contestant in product(rounds, product(*varied.values()), contestants):
        seed = round_number + (0 if options["seed"] is None else options["seed"] - 1)
        terms = dict(zip((*varied, "placement", "newcomers"), (*values, *contestant), strict=True))
        to_stderr(f"round {round_number}: " + ", ".join(f"{name} {value}" for name, value in terms.items()))
        result = await bench_command.measure(
            options | terms | {"replay": str(path), "seed": seed, "with_baselines": False}
        )
        [row] = series.rows_of(result, round_number, {"trace": path.name, **terms})
        yield row, result


def _show(rows: list[series.Row], varied: list[str], terms: EpochOptions) -> None:
    columns = (KEYS[0], *varied, *KEYS[1:])
    caption = "from epoch 2 on: median (lowest to highest round); failed: in all epochs and rounds"
    table = Table(*columns, box=box.MARKDOWN, caption=caption)
    for heading in (*series.figures_of(rows).values(), "planning, s", "failed"):
        table.add_column(heading, justify="right")
    for keys, figures in series.points(rows, columns).items():
        runs = [row for row in rows if tuple(row[name] for name in columns) == keys]
        table.add_row(
            *(f"{key:g}" if isinstance(key, float) else str(key) for key in keys),
            *map(format_spread, figures.values()),
            f"{median(row['plan_s'] for row in runs):.1f}",
            "–" if runs[0]["dry_run"] else f"{sum(row['aborted'] for row in runs):,}",
        )
    table_console().print(table)
    all_ours = [row for row in rows if (row["placement"], row["newcomers"]) == CONTESTANTS[0]]
    for trace in dict.fromkeys(row["trace"] for row in all_ours if terms.epochs > 1):
        ours = [row for row in all_ours if row["trace"] == trace]
        summary = {
            key: median(row[key] for row in ours) for key in ("load_imbalance_pct", "least_imbalance_pct")
        }
        for note in report.beyond_slack(summary, terms.load_slack):
            table_console().print(f"{trace}: {note}", markup=False)


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.traces", description=__doc__)
    parser.add_argument("folder", nargs="?", type=Path, help="a folder of traces")
    parser.add_argument(
        "--compare", nargs="+", choices=BY_NAME, metavar="NAME", help=f"run only some of: {' '.join(BY_NAME)}"
    )
    bench_command.add_arguments(parser)
    options = vars(parser.parse_args(argv))
    return run("bench-traces", _benchmark(options.pop("folder"), options))


if __name__ == "__main__":
    raise SystemExit(main())
