"""Runs benchmark programs: interleaves measurements, compares medians with targets, prints a table or JSON.

Each round runs every measurement of a group once, so that other load on the machine affects them alike.
"""

import argparse
import math
import os
from collections.abc import Awaitable, Callable, Iterable, Mapping
from operator import itemgetter
from statistics import median, stdev
from typing import Any, Final, NamedTuple

from rich.table import Table

from consensus.cli.common.command import EXIT_FAILED, UsageError, print_json, run, table_console
from consensus.protocol.topology import Topology
from consensus.supervisor.audit import all_hold
from consensus.supervisor.temporary_bank import to_stderr, topology_of

ROUNDS_MAX: Final = 100
ROUNDS_FACTOR_MAX: Final = 5
"""A group whose verdict is uncertain gets extra rounds, up to this multiple of the planned number."""
MEDIAN_ERROR_FACTOR: Final = math.sqrt(math.pi / 2)
"""Ratio of the median's standard error to the mean's, for normally distributed values."""
STANDARD_ERRORS_95: Final = 2.0
"""The margin of error of a median at 95 % confidence, in standard errors."""


class Figure(NamedTuple):
    """One metric from one round.

    Attributes:
        target: an upper bound, or a lower bound if ``is_minimum`` is set; None if there is no target.
        details: further values, by name, that help to interpret the metric.
        is_answered: false for the latency of a load that got no answer, which meets no target.
    """

    name: str
    value: float
    target: float | None = None
    is_minimum: bool = False
    details: Mapping[str, float] = {}
    is_answered: bool = True


class Group(NamedTuple):
    """Measurements that are compared with each other, and therefore take turns in each round.

    Each measurement is a function of the round number. ``figures`` turns the results of one round, keyed by
    the measurements' names, into the metrics to report.
    """

    name: str
    measurements: Mapping[str, Callable[[int], Awaitable[Any]]]
    figures: Callable[[Mapping[str, Any]], Iterable[Figure]]

    @classmethod
    def single(cls, name: str, label: str, measurement: Callable[[int], Awaitable[list[Figure]]]) -> Group:
        """Build a group of just one ``measurement``, which returns the metrics to report directly."""
        return cls(name, {label: measurement}, itemgetter(label))


def standard_topology(clusters: int = 3, nodes: int = 3, accounts: int = 9_000) -> Topology:
    """The bank that the benchmark programs measure, unless they vary it."""
    return topology_of(clusters, nodes, accounts, balance=100_000)


class Row:
    """One metric over all rounds. ``value`` is the median, and ``error`` its standard error."""

    def __init__(self, group: str, rounds: list[Figure]) -> None:
        self.group = group
        first_figure = rounds[0]
        self.name = first_figure.name
        self.target = first_figure.target
        self.is_minimum = first_figure.is_minimum
        self.values = [figure.value for figure in rounds]
        self.is_answered = all(figure.is_answered for figure in rounds)
        self.value = median(self.values)
        self.details = {
            name: median(figure.details[name] for figure in rounds) for name in first_figure.details
        }
        standard_deviation = stdev(self.values) if len(rounds) > 1 else 0.0
        self.error = MEDIAN_ERROR_FACTOR * standard_deviation / math.sqrt(len(rounds))

    @property
    def met(self) -> bool | None:
        if self.target is None:
            return None
        is_better = self.value > self.target if self.is_minimum else self.value < self.target
        return self.is_answered and (is_better or math.isclose(self.value, self.target))

    @property
    def is_too_close_to_call(self) -> bool:
        """Whether the target is within the median's margin of error, so the verdict is uncertain."""
        return self.target is not None and abs(self.value - self.target) < STANDARD_ERRORS_95 * self.error

    def document(self) -> dict[str, Any]:
        ratio = round(self.value / self.target, 4) if self.target else None
        return {
            "group": self.group, "name": self.name, "value": self.value, "error": self.error,
            "target": self.target, "least": self.is_minimum, "ratio": ratio, "met": self.met,
            "open": self.is_too_close_to_call, "values": self.values, "details": self.details,
        }  # fmt: skip


class Report:
    """The rows of a benchmark, and whether money was conserved and replicas agreed after every run."""

    def __init__(self) -> None:
        self.rows: list[Row] = []
        self.conserved: bool | None = True
        self.replicas_agree: bool | None = True
        self._has_audit = False

    async def measure(self, group: Group, rounds: int) -> None:
        """Add the rows of ``group``.

        The group is measured ``rounds`` times. While a target is within the margin of error of its median,
        more rounds are added, up to ``ROUNDS_FACTOR_MAX * rounds`` in all. A single round gives no error
        estimate, so it is never extended.
        """
        max_rounds = rounds if rounds == 1 else max(rounds, min(ROUNDS_FACTOR_MAX * rounds, ROUNDS_MAX))
        figures_by_round: list[list[Figure]] = []
        rows: list[Row] = []

        for round_number in range(1, max_rounds + 1):
            if round_number > rounds and not any(row.is_too_close_to_call for row in rows):
                break
            total_text = (
                f"{rounds}" if round_number <= rounds else f"at most {max_rounds}, as the targets are close"
            )
            results = {}
            for name, measurement in group.measurements.items():
                to_stderr(f"{group.name}: {name}, round {round_number} of {total_text}")
                results[name] = await measurement(round_number)
                self._record_audit(results[name])
            figures_by_round.append(list(group.figures(results)))
            figures_by_metric = zip(*figures_by_round, strict=True)
            rows = [Row(group.name, list(figures)) for figures in figures_by_metric]
        self.rows += rows

    def _record_audit(self, result: Any) -> None:
        if isinstance(result, Mapping):
            self._has_audit |= "conserved" in result or "replicas_agree" in result
            self.conserved = all_hold(self.conserved, result.get("conserved", True))
            self.replicas_agree = all_hold(self.replicas_agree, result.get("replicas_agree", True))

    @property
    def missed(self) -> int:
        return sum(row.met is False for row in self.rows)

    def document(self) -> dict[str, Any]:
        return {
            "rows": [row.document() for row in self.rows],
            "missed": self.missed,
            "conserved": self.conserved,
            "replicas_agree": self.replicas_agree,
            "load_average": os.getloadavg()[0],
            "cores": os.process_cpu_count(),
        }

    def show(self) -> None:
        table = Table(box=None, header_style="bold")
        for heading in ("figure", "value", "±", "target", "ratio", "met", "rounds", "details"):
            table.add_column(heading, justify="left" if heading in ("figure", "met", "details") else "right")
        current_group = None
        for row in self.rows:
            if row.group != current_group:
                current_group = row.group
                table.add_row(f"[bold]{current_group}[/]")
            comparison = "≥" if row.is_minimum else "≤"
            target_text = "" if row.target is None else f"{comparison} {format_number(row.target)}"
            table.add_row(
                f"  {row.name}",
                format_number(row.value),
                format_number(row.error) if len(row.values) > 1 else "",
                target_text,
                f"{row.value / row.target:.2f}" if row.target else "",
                _format_verdict(row),
                f"{len(row.values)}",
                "; ".join(f"{name} {format_number(value)}" for name, value in row.details.items()),
            )
        console = table_console()
        console.print(table)
        if any(row.is_too_close_to_call for row in self.rows):
            console.print(
                "close: the target is within twice the error (±), so another run may give another verdict"
            )
        console.print(f"targets missed: {self.missed}")
        if self._has_audit:
            console.print(
                f"conserved: {format_check_result(self.conserved)}, "
                f"replicas agree: {format_check_result(self.replicas_agree)}"
            )

    def deliver(self, as_json: bool, strict: bool = False) -> int:
        """Print the report, and return the exit status.

        That is 1 if an audit has failed or, with ``strict``, if a target was missed.
        """
        if as_json:
            print_json(self.document())
        else:
            self.show()
        has_passed = self.conserved and self.replicas_agree and not (strict and self.missed)
        return 0 if has_passed else EXIT_FAILED


def run_program(
    name: str,
    parser: argparse.ArgumentParser,
    argv: list[str] | None,
    benchmark: Callable[[Report, argparse.Namespace], Awaitable[None]],
    *,
    rounds: int = 1,
    strict: bool = False,
) -> int:
    """Run a benchmark program: parse its options, call ``benchmark``, and print the report.

    The options ``--rounds`` and ``--json`` are added to ``parser``. Returns the exit status.
    """
    parser.add_argument(
        "--rounds", type=int, default=rounds, metavar="N", help=f"number of rounds ({rounds})"
    )
    parser.add_argument("--json", action="store_true", help="print one JSON document")
    options = parser.parse_args(argv)

    async def run_and_report() -> int:
        check_rounds(options.rounds)
        report = Report()
        await benchmark(report, options)
        return report.deliver(options.json, strict)

    return run(name, run_and_report())


def check_rounds(rounds: int) -> None:
    if not 1 <= rounds <= ROUNDS_MAX:
        raise UsageError(f"--rounds: must be 1 to {ROUNDS_MAX}, not {rounds}")


def format_number(value: float) -> str:
    magnitude = abs(value)
    if magnitude >= 100 or value == int(value):
        return f"{value:,.0f}"
    return f"{value:.1f}" if magnitude >= 10 else f"{value:.2f}"


def _format_verdict(row: Row) -> str:
    if row.met is None:
        return ""
    return ("[green]yes" if row.met else "[red]missed") + (
        ", close[/]" if row.is_too_close_to_call else "[/]"
    )


def format_check_result(value: bool | None) -> str:
    if value is None:
        return "not checked"
    return "[green]yes[/green]" if value else "[red]no[/red]"
