"""Replays each trace of a folder in epochs, under our placement and others, and prints one table.

Without a folder, it generates a trace with hubs, newcomers and drift. Other options go to ``bench``.
"""

from __future__ import annotations

import argparse
import tempfile
from pathlib import Path
from statistics import median
from typing import Any, Final

from rich import box
from rich.table import Table

from consensus.benchmark import series
from consensus.benchmark.epochs import generated, report
from consensus.benchmark.epochs.options import EpochOptions, missing_partitioner
from consensus.benchmark.generator import LoadError
from consensus.cli import bench_command
from consensus.cli.bench_output import has_passed_checks
from consensus.cli.bench_series import format_spread
from consensus.cli.command import EXIT_FAILED, UsageError, print_json, run, table_console
from consensus.cli.harness import check_rounds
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
KEYS: Final = ("trace", "placement", "newcomers")


async def _benchmark(folder: Path | None, options: dict[str, Any]) -> int:
    if options["rounds"] is not None:
        check_rounds(options["rounds"])
    for name in ("replay", "vary", "bank", "site", "csv", "html", "names", "owners", "newcomers"):
        if options[name]:
            raise UsageError(f"--{name}: is an option of bench only")
    options["epochs"] = options["epochs"] or EPOCHS
    with tempfile.TemporaryDirectory(prefix="paxos-bank-traces-") as scratch:
        if folder is None:
            folder = Path(scratch)
            pairs = generated.generate(options["epochs"] * GENERATED_EPOCH, GENERATED_REGULARS)
            generated.write(folder / "generated.csv", pairs)
        if not folder.is_dir():
            raise UsageError(f"there is no folder {folder}")
        rows, skipped = [], []
        for path in sorted(folder.iterdir()):
            if path.is_file() and path.suffix != ".md" and not path.name.startswith("."):
                try:
                    rows += await _rows_of(path, options)
                except LoadError as error:
                    skipped.append(str(error))
    if options["json"]:
        print_json({"runs": rows, "skipped": skipped})
    elif rows:
        _show(rows, EpochOptions.of(options))
    for reason in skipped:
        to_stderr(f"skipped: {reason}")
    if not rows:
        raise UsageError(f"{folder} has no trace to replay")
    return 0 if all(map(has_passed_checks, rows)) and not skipped else EXIT_FAILED


async def _rows_of(path: Path, options: dict[str, Any]) -> list[series.Row]:
    """The contestants take turns, so that a slow minute of the machine hits all of them."""
    contestants = [each for each in CONTESTANTS if not missing_partitioner(each[0])]
    if options["placement"]:
        others = [(options["placement"], newcomers) for newcomers in ("anywhere", "beside")]
        contestants = list(dict.fromkeys([*CONTESTANTS[:2], *others]))
    rows = []
    for round_number in range(1, (options["rounds"] or ROUNDS) + 1):
        seed = round_number + (0 if options["seed"] is None else options["seed"] - 1)
        for placement, newcomers in contestants:
            terms = {"placement": placement, "newcomers": newcomers}
            to_stderr(f"round {round_number}: {placement}, newcomers {newcomers}")
            result = await bench_command.measure(options | terms | {"replay": str(path), "seed": seed})
            rows += series.rows_of(result, round_number, {"trace": path.name, **terms})
    return rows


def _show(rows: list[series.Row], terms: EpochOptions) -> None:
    table = Table(*KEYS, box=box.MARKDOWN, caption="from epoch 2 on: median (lowest to highest round)")
    for heading in series.figures_of(rows).values():
        table.add_column(heading, justify="right")
    for keys, figures in series.points(rows, KEYS).items():
        table.add_row(*keys, *map(format_spread, figures.values()))
    table_console().print(table)
    for trace in dict.fromkeys(row["trace"] for row in rows if terms.epochs > 1):
        ours = [row for row in rows if tuple(row[key] for key in KEYS) == (trace, *CONTESTANTS[0])]
        summary = {
            key: median(row[key] for row in ours) for key in ("load_imbalance_pct", "least_imbalance_pct")
        }
        for note in report.beyond_slack(summary, terms.load_slack):
            table_console().print(f"{trace}: {note}", markup=False)


def main(argv: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m consensus.cli.traces_bench", description=__doc__)
    parser.add_argument("folder", nargs="?", type=Path, help="a folder of traces")
    bench_command.add_arguments(parser)
    options = vars(parser.parse_args(argv))
    return run("bench-traces", _benchmark(options.pop("folder"), options))


if __name__ == "__main__":
    raise SystemExit(main())
