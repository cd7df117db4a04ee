"""``manage.py bench --vary``: runs the load with every combination of some parameters' values, in rounds."""

from collections.abc import Awaitable, Callable
from itertools import product
from pathlib import Path
from statistics import median
from typing import Any, Final

from rich.table import Table

from consensus.benchmark import csvfile, series
from consensus.benchmark.epochs import payoff
from consensus.benchmark.epochs.options import USERS
from consensus.benchmark.parameters import BANK, BY_NAME
from consensus.cli.bench.harness import format_check_result, format_number
from consensus.cli.bench.output import has_passed_checks
from consensus.cli.common.command import EXIT_FAILED, UsageError, print_json, table_console
from consensus.supervisor.audit import all_hold
from consensus.supervisor.temporary_bank import to_stderr

ROUNDS: Final = 3
RUNS_MAX: Final = 10_000
type Options = dict[str, Any]


def varied_values(options: Options) -> dict[str, list[Any]]:
    varied: dict[str, list[Any]] = {}
    for text in options["vary"]:
        word, _, words = text.partition("=")
        parameter = BY_NAME.get(word.lstrip("-").replace("-", "_"))
        if parameter is None or not words:
            names = ", ".join(name.replace("_", "-") for name in BY_NAME)
            raise UsageError(f"--vary: expected NAME=a,b,c, not {text!r}; the names are {names}")
        if parameter.name in varied:
            raise UsageError(f"--vary: {word} is named twice")
        if parameter.group == BANK and options["bank"]:
            raise UsageError(f"--vary: a running bank keeps its {word}; leave out --bank")
        try:
            values = [parameter.kind(value.strip()) for value in words.split(",")]
        except ValueError:
            kind = "whole numbers" if parameter.kind is int else "numbers"
            raise UsageError(f"--vary: {word} takes {kind}, not {words!r}") from None
        for value in values:
            is_program = parameter.name == "placement" and str(value).startswith(USERS)
            if parameter.choices and not parameter.allows(value) and not is_program:
                raise UsageError(f"--vary: {word} {parameter.requirement}, not {value!r}")
        varied[parameter.name] = list(dict.fromkeys(values))
    return varied


async def run_series(
    options: Options,
    check: Callable[[Options], None],
    measure: Callable[[Options], Awaitable[dict[str, Any]]],
) -> int:
    """Run every combination of the ``--vary`` values once per round, and return the exit status.

    The combinations take turns so that a slow period of the machine affects all of them.

    Round r adds r - 1 to the seed, unless the seed is varied. The CSV file is written anew after each run, so
    an interrupted series keeps what it has measured.
    """
    if options["site"]:
        raise UsageError("--vary: goes with a private bank or --bank, not with --site")
    varied = varied_values(options)
    combinations = [dict(zip(varied, values, strict=True)) for values in product(*varied.values())]
    rounds = options["rounds"] or ROUNDS
    if len(combinations) * rounds > RUNS_MAX:
        raise UsageError(f"--vary: {len(combinations) * rounds:,} runs; the limit is {RUNS_MAX:,}")
    for combination in combinations:
        check(options | combination)
    first_seed = BY_NAME["seed"].default if options["seed"] is None else options["seed"]
    rows: list[series.Row] = []
    replays: list[payoff.Result] = []
    said: set[str] = set()
    has_passed = True
    for round_number, combination in product(range(1, rounds + 1), combinations):
        named = ", ".join(f"{name} {value}" for name, value in combination.items())
        to_stderr(f"round {round_number} of {rounds}: {named}")
        seed = first_seed + round_number - 1
        result = await measure(options | {"seed": seed, "with_baselines": False, "said": said} | combination)
        if "epochs" in result:
            replays.append(result)
        has_passed &= has_passed_checks(result)
        rows += series.rows_of(result, round_number, combination)
        if options["csv"]:
            csvfile.write_table(options["csv"], rows)
    # On a running bank, a run inherits the placement of the last.
    comparisons = [] if options["bank"] else payoff.comparisons(replays)
    if options["json"]:
        print_json({"varied": list(varied), "runs": rows})
    else:
        _show(rows, list(varied), has_passed)
        show_comparisons(comparisons)
    if options["html"]:
        Path(options["html"]).write_text(series.chart(rows, list(varied), replays, comparisons), "utf-8")
    return 0 if has_passed else EXIT_FAILED


def _show(rows: list[series.Row], varied: list[str], has_passed: bool) -> None:
    table = Table(box=None, header_style="bold", caption="median (lowest to highest round)")
    for heading in (*varied, *series.figures_of(rows).values()):
        table.add_column(heading, justify="right")
    for values, figures in series.points(rows, varied).items():
        table.add_row(
            *(f"{value:g}" if isinstance(value, float) else str(value) for value in values),
            *map(format_spread, figures.values()),
        )
    console = table_console()
    console.print(table)
    for sentence in series.left_out(rows, varied):
        console.print(sentence, highlight=False, markup=False, soft_wrap=True)
    if not rows[0].get("dry_run"):
        holds = all_hold(has_passed, *(row[name] for row in rows for name in ("conserved", "replicas_agree")))
        console.print(f"money conserved and replicas agree in every run: {format_check_result(holds)}")


def show_comparisons(comparisons: list[payoff.Comparison]) -> None:
    for comparison in comparisons:
        lines = (f"\nDoes it pay? ({comparison.conditions})", comparison.verdict, *comparison.notes)
        table_console().print("\n".join(lines), markup=False, soft_wrap=True)


def format_spread(values: list[float]) -> str:
    return (
        "{} ({} to {})".format(*map(format_number, (median(values), min(values), max(values))))
        if values
        else "–"
    )
