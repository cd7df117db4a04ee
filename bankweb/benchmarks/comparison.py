"""Compares finished benchmark runs.

A ratio of throughputs is given only if the runs did the same kind of work, and none was limited to a fixed
rate.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from msgspec.structs import asdict

from bankweb.benchmarks.service import SHOWN
from bankweb.benchmarks.wording import setting
from consensus.benchmark.explain import COMMUNITIES, Figures, format_latency, number, percent
from consensus.benchmark.options import build_options
from consensus.benchmark.parameters import LABELS, TRANSFERS, format_value, label

NOISE_FACTOR: Final = 1.05
"""Throughputs within this factor count as equal, because repeated runs vary that much."""
POINTS_MAX: Final = 5
"""Two runs count as alike in their shares of aborts if these differ by at most this many percentage points.

The same holds for their shares across clusters, if both runs asked for the same share.
"""
PERCENTILES: Final = (("p50", "Median wait, p50"), ("p99", "Long wait, p99"))
INCIDENTAL: Final = frozenset(("preset", "seed", "transfer_seed", "transactions", "duration_s", "warmup_s"))
"""The parameters that are ignored when the loads of two runs are compared.

They do not define the load themselves. They only name its preset, seed it, or say how long it runs.
"""
UNASKED_MAX: Final = 3
ASKED_LABELS: Final = {"cross_pct": "Across clusters, % asked for"}
WHO_PAYS: Final = ("cross_pct", "distribution", "skewness")
SET_BY_FILE: Final = (*WHO_PAYS, "duration_s", "warmup_s", "rate", "read_pct", "amount_max")


class Run:
    """One of the compared runs. ``row`` is its REST body, which must have a measured throughput."""

    def __init__(self, row: dict[str, Any]) -> None:
        self.id: int = row["id"]
        self.row = row
        self.figures = Figures(row["result"])
        self.is_live = row["bank"] == SHOWN
        self.across_pct: float = row["result"].get("cross_shard_pct") or 0.0
        # The result names a temporary copy of the file, and lacks the parameters of later releases.
        self.parameters = {"transfer_seed": 0, "bill_pct": 0.0, **self.figures.parameters}
        self.parameters["transfer_seed"] = self.parameters["transfer_seed"] or self.parameters.get("seed", 0)
        self.parameters.pop("dry_run", None)  # a run with a rate was none
        if sizes := self.parameters.pop("nodes_by_cluster", None):
            self.parameters["nodes"] = ", ".join(map(str, sizes))
        if self.figures.replayed:
            self.parameters["replay"] = row["parameters"].get("replay")

    @property
    def settings_without_effect(self) -> tuple[str, ...]:
        """The parameters that the result lists, although they had no effect on this run.

        For example, the duration has none if the run sent a fixed number of transactions.
        """
        if self.figures.replayed:
            return SET_BY_FILE
        length = ("duration_s",) if self.parameters.get("transactions") else ()
        return (*length, *WHO_PAYS) if self.parameters.get("population") == COMMUNITIES else length

    def value_of(self, name: str) -> str:
        is_ignored = name in self.settings_without_effect
        return "–" if is_ignored else format_value(name, self.parameters.get(name))

    @property
    def bank(self) -> str:
        return bank_name(self.row["bank"])

    @property
    def answered_rate(self) -> float:
        """The answered operations per second, including those that did not succeed.

        It is derived from the throughput if possible, because the duration in the result is rounded.
        """
        figures = self.figures
        succeeded = figures.committed + figures.reads
        return figures.throughput * (figures.answered / succeeded) if succeeded else figures.achieved_rate

    @property
    def load(self) -> str:
        """A phrase for the kind of load, such as "only reads". Runs of different kinds are not comparable."""
        if self.figures.replayed:
            return "a file" + " in epochs" * ("epochs" in self.row["result"])
        if self.parameters.get("mix", TRANSFERS) != TRANSFERS:
            return f"the mix {self.parameters['mix']}"
        if self.parameters.get("read_pct") == 100:
            return "only reads"
        if self.parameters.get("population") != COMMUNITIES:
            return TRANSFERS
        return "transfers among communities" + " with shared bills" * bool(self.parameters["bill_pct"])

    @property
    def disturbance(self) -> str:
        kinds = {mark.kind for mark in self.row["marks"] or ()}
        words = {"fault": "a fault", "redistribution": "a redistribution", "election": "an election"}
        return next((text for kind, text in words.items() if kind in kinds), "no disturbance")


class Finding(NamedTuple):
    headline: str = ""
    notes: tuple[str, ...] = ()


def bank_name(bank: str) -> str:
    return "the live bank" if bank == SHOWN else "a private bank"


def unasked(rows: Sequence[dict[str, Any]]) -> list[int]:
    """The ids of the runs to compare while the user has selected none.

    These are the newest run, and the next few that had the same load. ``rows`` must be newest first.
    """

    def load_of(row: dict[str, Any]) -> dict[str, Any]:
        given = row["parameters"]
        load = asdict(build_options(given)) | {
            name: given.get(name) for name in ("epochs", "where", "columns")
        }
        return {name: value for name, value in load.items() if name not in INCIDENTAL}

    return [row["id"] for row in rows if load_of(row) == load_of(rows[0])][:UNASKED_MAX]


def is_comparable(run: Run, other: Run) -> bool:
    """Whether two runs did the same kind of work. Two runs at a fixed rate can be compared by latency."""
    if run.figures.was_held_back != other.figures.was_held_back:
        return False
    own_obstacles = {*_obstacles([run]), *_obstacles([other])}
    is_sound = other.figures.audit_passed and not other.figures.nothing_succeeded
    return is_sound and set(_obstacles([run, other])) <= own_obstacles


def finding(runs: Sequence[Run]) -> Finding:
    """The conclusion of comparing ``runs``: the ratio of the fastest to the slowest, or why none is given."""
    queues = tuple(
        f"Run {run.id} fell behind its {number(run.figures.requested_rate)} a second, "
        "so its waits include the time queued."
        for run in runs
        if run.figures.fell_behind
    )
    obstacles = list(_obstacles(runs))
    if len(runs) < 2:
        return Finding(notes=(*(f"{text}." for text in obstacles), *queues))
    if obstacles:
        further = (f"{text}." for text in obstacles[1:])
        return Finding(obstacles[0], (*further, "A ratio of their rates would mislead.", *queues))
    slowest, *_, fastest = sorted(runs, key=lambda run: run.figures.throughput)
    headline, *notes = _ratio(fastest, slowest)
    return Finding(headline, (*notes, *queues))


def _obstacles(runs: Sequence[Run]) -> Iterator[str]:
    for run in runs:
        if not run.figures.audit_passed:
            yield f"Run {run.id} failed its final check"
        elif run.figures.nothing_succeeded:
            yield f"Nothing succeeded in run {run.id}"
    run_by_load = {run.load: run for run in reversed(runs)}
    if len(run_by_load) > 1:
        yield "The loads differ: " + ", ".join(f"{load} in run {run.id}" for load, run in run_by_load.items())
    elif len({run.value_of("replay") for run in runs}) > 1:
        yield "The runs replayed different files"
    for run in runs:
        if run.figures.was_held_back and run.figures.replayed:
            yield f"Run {run.id} kept to the times of its file"
        elif run.figures.was_held_back:
            yield f"Run {run.id} was limited to {number(run.figures.requested_rate)} a second"
    by_aborts = sorted(runs, key=lambda run: run.figures.abort_share)
    if runs and 100 * (by_aborts[-1].figures.abort_share - by_aborts[0].figures.abort_share) > POINTS_MAX:
        extremes = by_aborts[0], by_aborts[-1]
        shares = (f"{percent(run.figures.abort_share)} in run {run.id}" for run in extremes)
        yield f"The aborts differ: {', '.join(shares)}"


def _ratio(fastest: Run, slowest: Run) -> tuple[str, ...]:
    """A headline that compares the throughput of two runs, followed by any notes on it."""
    high, low = fastest.figures.throughput, slowest.figures.throughput
    if high <= low * NOISE_FACTOR:
        return (f"All did about {number(high)} operations a second",)
    differences = list(_differences(fastest, slowest))
    if not differences:
        earlier, later = sorted((fastest.id, slowest.id))
        banks = "the live bank" if fastest.is_live else "equal private banks"
        return (
            f"Runs {earlier} and {later} had the same load on {banks}",
            f"Their rates are {percent(1 - low / high)} apart, which is the noise of this machine.",
        )
    times = f"{high / low:.1f} times as fast as"
    of_fastest, of_slowest = (", ".join(phrases) for phrases in zip(*differences, strict=True))
    if len(differences) == 1:
        return (f"With {of_fastest}, run {fastest.id} was {times} run {slowest.id} with {of_slowest}",)
    return (
        f"Run {fastest.id} was {times} run {slowest.id}",
        f"Run {fastest.id} had {of_fastest}.",
        f"Run {slowest.id} had {of_slowest}.",
    )


def _differences(first: Run, second: Run) -> Iterator[tuple[str, str]]:
    """Yield each difference between two runs as a pair of phrases, such as ("7 clients", "50 clients")."""
    runs = first, second
    implied = set() if any("connections" in run.row["parameters"] for run in runs) else {"connections"}
    if first.is_live != second.is_live:
        implied.add("balance")
        yield first.bank, second.bank
    differing = _differing_values(runs)
    is_measured = all(run.row["result"].get("cross_shard_pct") is not None for run in runs)
    points_max = 1 if "cross_pct" in differing else POINTS_MAX
    if is_measured:  # on the live bank, the owners decide the share, whatever was asked for
        implied.add("cross_pct")
    for name, (one, other) in differing.items():
        if name not in INCIDENTAL | implied:
            yield setting(label(name), one), setting(label(name), other)
    if is_measured and abs(first.across_pct - second.across_pct) > points_max:
        yield f"{first.across_pct:.0f} % across clusters", f"{second.across_pct:.0f} % across clusters"
    if first.disturbance != second.disturbance:
        yield first.disturbance, second.disturbance
    if first.row["commit"] != second.row["commit"]:
        yield f"commit {first.row['commit'] or 'unknown'}", f"commit {second.row['commit'] or 'unknown'}"


def _differing_values(runs: Sequence[Run]) -> dict[str, list[str]]:
    names = {name for run in runs for name in run.parameters}
    # Names listed in LABELS come first, in its order; the others follow alphabetically.
    ordered_names = [*(name for name in LABELS if name in names), *sorted(names - LABELS.keys())]
    values = {
        name: [run.value_of(name) for run in runs]
        for name in ordered_names
        if len({format_value(name, run.parameters.get(name)) for run in runs}) > 1
    }
    return {name: texts for name, texts in values.items() if len(set(texts)) > 1}


def figure_rows(runs: Sequence[Run]) -> list[tuple[str, list[str]]]:
    """The figures of the table. Each row has its label, and a value for every run."""
    rows = [("Succeeded a second", [number(run.figures.throughput) for run in runs])]
    if any(run.figures.aborted for run in runs) or any(_obstacles(runs)):
        rows.append(("Answered a second", [number(run.answered_rate) for run in runs]))
        rows.append(("Transfers aborted", [percent(run.figures.abort_share) for run in runs]))
    if any(run.across_pct for run in runs):
        rows.append(("Across clusters, measured", [f"{run.across_pct:.0f} %" for run in runs]))
    for name, words in PERCENTILES:
        rows.append(
            (words, [format_latency(run.figures.for_display["latency_ms"].get(name)) for run in runs])
        )
    if any(run.figures.left_out for run in runs):
        rows.append(("Not in these waits", [f"{run.figures.left_out:,}" for run in runs]))
    if any(run.figures.left_out_of_sweep for run in runs):
        counts = [f"{run.figures.left_out_of_sweep:,}" for run in runs]
        rows.append(("Not in the waits at rising rates", counts))
    return rows


def setting_rows(runs: Sequence[Run]) -> list[tuple[str, list[str]]]:
    """Each run's bank, and the parameters in which the runs differ."""
    banks = ("Bank", ["live" if run.is_live else "private" for run in runs])
    differing = _differing_values(runs)
    if differing.get("transfer_seed") == differing.get("seed"):
        differing.pop("transfer_seed", None)
    return [banks, *((ASKED_LABELS.get(name, label(name)), values) for name, values in differing.items())]
