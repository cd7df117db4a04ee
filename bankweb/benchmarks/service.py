"""Runs benchmarks one after the other, each in a separate process.

The process is ``manage.py bench``, so the results are the same as from a shell. By default, the process
starts a temporary (private) bank. It can also use the live bank that the site shows, and then it changes that
bank's balances.
"""

import asyncio
import secrets
from collections.abc import Mapping
from functools import cache
from typing import Any, Final, Protocol

import msgspec
from django.conf import settings
from django.dispatch import Signal
from django.urls import reverse

from bankweb.benchmarks import replays
from bankweb.benchmarks.course import Course
from bankweb.benchmarks.marks import Marker
from bankweb.benchmarks.models import Benchmark, records
from bankweb.orchestration.experiments import BENCHMARK, Experiment
from bankweb.orchestration.node_connections import connections
from bankweb.rest.problems import Problem
from bankweb.runs.processes import Processes
from bankweb.tasks import start
from consensus import project
from consensus.benchmark import machine
from consensus.benchmark.explain import explain_result
from consensus.benchmark.gain import Gain
from consensus.benchmark.parameters import BANK, PARAMETERS
from consensus.project import shell_word

SHOWN: Final = "shown"
PRIVATE: Final = "private"

placing_accounts: Final = Signal()
"""Sent before a benchmark that moves accounts of the live bank, so that other apps can refuse it.

Each receiver returns its reason for refusing, or "" to allow the benchmark.
"""
redistributing: Final = Signal()
"""Sent to get the :class:`Conductor` that redistributes the accounts during a benchmark.

The argument ``row`` is the benchmark's database row. The signal must have exactly one receiver.
"""
CONDUCTED_S_MAX: Final = 600.0
"""A benchmark with ``redistribute`` stops its load after this long, whatever phase it is in."""


class Conductor(Protocol):
    """The interface of an object that redistributes the live bank while a benchmark sends its load.

    Its actions are logged under the user name ``actor``.
    """

    actor: str

    async def require_possible(self) -> None: ...

    async def conduct(self, course: Course) -> Gain:
        """Redistribute the accounts under the benchmark's load, and return how the throughput changed.

        The benchmark may stop its load once this has returned.
        """

    def on_progress(self, progress: Mapping[str, Any]) -> dict[str, Any]:
        """Receive the benchmark's progress report, and return the redistribution's progress to show."""

    def on_load_ended(self) -> None: ...


class Benchmarks(Processes[Benchmark]):
    noun = "benchmark"
    word = "benchmark"

    def __init__(self) -> None:
        super().__init__(records)
        self._course: Course | None = None
        self._marker: Marker | None = None
        self._conductor: Conductor | None = None
        self._conducting: asyncio.Task[Gain] | None = None

    async def begin(self, parameters: dict[str, Any], name: str, bank: str, actor: str) -> Benchmark:
        row = Benchmark(actor=actor, name=name, bank=bank, parameters=parameters, machine=machine.facts())
        row.aborts, row.refusals, row.across, row.marks = [], [], [], []
        if conductor := _conductor_for(row):
            await conductor.require_possible()
        row.commit = await asyncio.to_thread(machine.commit)
        return await self.queue(row)

    async def cancel(self, row: Benchmark, actor: str) -> Benchmark:
        if self._conductor is not None and self.current(row) is self.running:
            self._conductor.actor = actor
        return await super().cancel(row, actor)

    def log_entry(self, row: Benchmark) -> tuple[str, dict[str, Any]]:
        return self.word, {"bank": row.bank, **row.parameters}

    def options(self, row: Benchmark) -> list[str]:
        owners = ["--owners", str(replays.record_path(row.pk))] if row.parameters.get("epochs") else []
        parameters, ending = row.parameters, []
        if self.reads_input(row):
            new_transfers = {"transfer_seed": 2 + secrets.randbelow(10**6)}
            parameters = new_transfers | parameters | {"transactions": None, "duration": CONDUCTED_S_MAX}
            ending = ["--until-input-ends"]
        return ["bench", *bench_arguments(parameters, row.bank), *owners, *ending, "--json", "--progress"]

    def reads_input(self, row: Benchmark) -> bool:
        return bool(row.parameters.get("redistribute"))

    def experiment(self, row: Benchmark) -> Experiment | None:
        if row.bank != SHOWN:
            return None
        return Experiment(BENCHMARK, f"Benchmark {row.name}", reverse("benchmark", args=[row.pk]))

    async def require_possible(self, row: Benchmark) -> None:
        self._stop_conducting()  # of a run whose process could not be started
        self._conductor, self._conducting = _conductor_for(row), None
        if self._conductor is not None:
            await self._conductor.require_possible()
        if places_accounts(row):
            for _, refusal in await placing_accounts.asend(None):
                if refusal:
                    raise Problem("conflict", refusal)

    def on_start(self, row: Benchmark) -> None:
        self._stop_marking()  # of a run whose process could not be started
        self._course = Course(row)
        # The time of a replay in epochs stands still between them, and it moves accounts by itself.
        if row.bank == SHOWN and not places_accounts(row):
            self._marker = Marker(self._course, marks_plans=self._conductor is None)
            connections().listeners.append(self._marker)
        if self._conductor is not None:
            self._conducting = start(self._conductor.conduct(self._course))
            self._conducting.add_done_callback(self._end_load)
        replays.record_path(row.pk).unlink(missing_ok=True)  # of a run in a database that was lost
        connections().on_event({"k": "bench.phase", "n": 0, "phase": "begin", "name": row.name})

    def _stop_marking(self) -> None:
        if self._marker in connections().listeners:
            connections().listeners.remove(self._marker)

    def _stop_conducting(self) -> None:
        if self._conducting is not None:
            self._conducting.cancel()

    def _end_load(self, conducting: asyncio.Task[Gain]) -> None:
        if not conducting.cancelled():
            self.close_input()

    async def wind_up(self, row: Benchmark) -> None:
        if self._conductor is not None and self._conducting is not None:
            self._conductor.on_load_ended()
            await self._conducting

    def on_end(self, row: Benchmark) -> None:
        self._stop_conducting()
        self._stop_marking()
        connections().on_event({"k": "bench.phase", "n": 0, "phase": "end", "name": row.name})

    def extra_fields(self, row: Benchmark) -> dict[str, Any]:
        return {name: getattr(row, name) for name in ("course", "aborts", "refusals", "across", "marks")}

    async def failure_of(self, row: Benchmark, result: dict[str, Any], status: int) -> str:
        if self._conducting is not None:
            _add_gain(result, self._conducting.result())
        if status == 0:
            return ""
        if result.get("interrupted"):
            return "it was interrupted"
        faults = {"conserved": "money was not conserved", "replicas_agree": "replicas differ"}
        found = [words for check, words in faults.items() if result.get(check) is False]
        return ", and ".join(found) or f"it ended with status {status}"

    def on_progress(self, row: Benchmark, line: dict[str, Any]) -> None:
        assert self._course is not None
        row.progress = line["progress"]
        self._course.add(row.progress)
        if self._conductor is not None:
            row.progress["redistribute"] = self._conductor.on_progress(row.progress)


def _conductor_for(row: Benchmark) -> Conductor | None:
    if not row.parameters.get("redistribute"):
        return None
    conductor: Conductor
    ((_, conductor),) = redistributing.send(None, row=row)
    return conductor


def _add_gain(result: dict[str, Any], gain: Gain) -> None:
    if False in (result["conserved"], result["replicas_agree"]):
        gain.reason = "The final check failed."
    if not gain.reason:
        gain.compare(result["timeline"])
    result["redistribute"] = msgspec.to_builtins(gain)
    result["explanation"] = explain_result(result)


def places_accounts(row: Benchmark) -> bool:
    """Whether the run moves accounts of the live bank between clusters, as a replay in epochs does."""
    return row.bank == SHOWN and bool(row.parameters.get("epochs"))


def bench_arguments(parameters: dict[str, Any], bank: str) -> list[str]:
    options: list[str] = []
    for parameter in PARAMETERS:
        value = parameters.get(parameter.name)
        is_fixed_by_live_bank = bank == SHOWN and parameter.group == BANK
        if value is None or is_fixed_by_live_bank:
            continue
        value_text = repr(value).removesuffix(".0") if isinstance(value, float) else str(value)
        options += [parameter.flag, value_text]
    if parameters.get("replay"):
        options += ["--replay", str(replays.path(parameters["replay"]))]
    if parameters.get("sweep"):
        options.append("--sweep")
    if parameters.get("dry_run"):
        options.append("--dry-run")
    if bank == SHOWN:
        options += ["--bank", str(settings.BANK_DATA)]
    return options


def shell_command(parameters: dict[str, Any], bank: str, site: str = "URL") -> str:
    arguments = bench_arguments(parameters, bank)
    if parameters.get("redistribute"):
        arguments = ["--site", site, "--redistribute", *bench_arguments(parameters, PRIVATE)]
    return " ".join([project.command("bench"), *map(shell_word, arguments)])


@cache
def benchmarks() -> Benchmarks:
    return Benchmarks()
