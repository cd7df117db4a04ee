"""One run of a file of test sets: its progress, and the result of each set."""

import datetime
from typing import Final, NamedTuple

from django.urls import reverse
from django.utils.safestring import SafeString
from msgspec.structs import asdict, replace

from bankweb.orchestration.bank import topology as live_topology
from bankweb.orchestration.experiments import TESTSET, Experiment
from bankweb.testsets.banks import BankHandle
from bankweb.testsets.files import Sizes
from bankweb.testsets.predictions import Guess
from bankweb.testsets.schemas import State, TestsetRun, TestsetRunDetail
from bankweb.testsets.stored_runs import StoredResult, StoredRun
from consensus.course.testset.agreement import Verdict
from consensus.course.testset.parser import TestSet
from consensus.course.testset.report import SetReport
from consensus.protocol.topology import Node, Topology

MARKS_MAX: Final = 35


class FinishedSet(NamedTuple):
    """A set that was run or skipped. ``topology`` is the bank it ran on. A skipped set has no report."""

    test_set: TestSet
    report: SetReport | None
    topology: Topology
    guess: Guess | None = None
    """The visitor's prediction."""
    deviations: list[str] | None = None
    """Where the set broke the course's rules; None if it was not judged."""

    def to_stored(self) -> StoredResult:
        added = {cluster.id: cluster.members for cluster in self.topology.clusters if cluster.begins_empty}
        return StoredResult(Sizes.of(self.topology), self.report, self.guess, self.deviations, added)


class Run:
    """A run of one file.

    Attributes:
        state: one of the following.

            * ``ready``: nothing is in progress.
            * ``starting``: the bank is starting.
            * ``running``: a set is running.
            * ``resharding``: the function PrintReshard is moving accounts between clusters.
            * ``stopping``: the user has asked to stop the work in progress.
            * ``failed``: the last attempt failed, and may be repeated.

        resharded: the output of PrintReshard after the last set; empty if it did not run.
        sizes: the sizes that the user chose for the bank.
        topology: the actual topology of the bank. It differs from ``sizes`` if a set does not fit them.
        command_count: the number of commands in the file.
        commands_finished: the number of finished commands in the running set.
        is_whole: whether the sets were last started all together, and not one by one.
        on_show: whether the run uses the live bank instead of a temporary one.
        finished_sets: the sets that were run or skipped, in order.
        guess: the visitor's prediction for the next set.
        html_by_index: cached HTML of finished sets, by index in ``finished_sets``.
        bank: the bank that the run is using, or None if it has none at the moment.
    """

    def __init__(
        self,
        number: int,
        name: str,
        sizes: Sizes,
        topology: Topology,
        sets: list[TestSet],
        *,
        on_show: bool = False,
    ) -> None:
        self.id = number
        self.on_show = on_show
        self.name = name
        self.sizes = sizes
        self.topology = topology
        self.sets = sets
        self.command_count = sum(len(test_set.commands) for test_set in sets)
        self.created = datetime.datetime.now(datetime.UTC)
        self.state: State = "ready"
        self.error = ""
        self.commands_finished = 0
        self.is_whole = False
        self.resharded = ""
        self.finished_sets: list[FinishedSet] = []
        self.guess: Guess | None = None
        self.html_by_index: dict[int, SafeString] = {}
        self.bank: BankHandle | None = None

    @property
    def next_index(self) -> int:
        return len(self.finished_sets)

    @property
    def busy(self) -> bool:
        return self.state in ("starting", "running", "resharding", "stopping")

    @property
    def experiment(self) -> Experiment:
        """The experiment under which this run reserves the live bank."""
        return Experiment(TESTSET, f"Test set {self.name}", reverse("testset", args=[self.id]))

    @property
    def upcoming(self) -> TestSet | None:
        if self.next_index >= len(self.sets):
            return None
        test_set = self.sets[self.next_index]
        # The live bank may have gained a cluster since the file was read.
        return test_set.on(live_topology().nodes) if self.on_show else test_set

    @property
    def verdict(self) -> Verdict | None:
        """The verdict on all sets of the run; None until the last set is over."""
        if self.upcoming is not None:
            return None
        return Verdict.of((each.test_set.number, each.deviations) for each in self.finished_sets)

    @property
    def marks(self) -> list[tuple[int, str]]:
        """The number and the state of each set; an empty list if the sets are too many to show."""
        if len(self.sets) > MARKS_MAX:
            return []
        states = [
            "not judged" if each.deviations is None else "wrong" if each.deviations else "right"
            for each in self.finished_sets
        ]
        states += ["running"] if self.state in ("starting", "running") else []
        states += ["to come"] * (len(self.sets) - len(states))
        return [(test_set.number, state) for test_set, state in zip(self.sets, states, strict=False)]

    @property
    def last_report(self) -> SetReport | None:
        return next(
            (result.report for result in reversed(self.finished_sets) if result.report is not None), None
        )

    def topology_for(self, test_set: TestSet) -> tuple[Topology, str]:
        """The topology on which to run a set, and a note for the set's report.

        If the set does not fit the sizes that the user chose, the topology has different ones and the note
        says so. Otherwise the note is empty.
        """
        return (live_topology(), "") if self.on_show else self.sizes.topology_for(test_set)

    def summary(self) -> TestsetRun:
        upcoming, verdict = self.upcoming, self.verdict
        return TestsetRun(
            id=self.id,
            name=self.name,
            created=self.created.isoformat(),
            clusters=self.sizes.clusters,
            nodes=self.sizes.nodes,
            accounts=self.sizes.accounts,
            balance=self.sizes.balance,
            state=self.state,
            error=self.error or None,
            sets_total=len(self.sets),
            sets_over=self.next_index,
            next=upcoming.number if upcoming else None,
            commands_over=self.commands_finished,
            commands_total=len(upcoming.commands) if upcoming else 0,
            bank=self.bank is not None,
            on_show=self.on_show,
            resharded=self.resharded or None,
            verdict=None if verdict is None else verdict.outcome,
        )

    def document(self) -> TestsetRunDetail:
        results = list(
            self.finished_sets
        )  # copied, since this function runs in a thread and the list may grow
        reports = [
            {**result.report.to_json(), "deviations": result.deviations}
            for result in results
            if result.report is not None
        ]
        skipped_numbers = [result.test_set.number for result in results if result.report is None]
        return TestsetRunDetail(**asdict(self.summary()), sets=reports, skipped=skipped_numbers)

    def to_stored(self) -> StoredRun:
        return StoredRun(self.id, self.name, self.created, self.sizes, self.on_show)

    @classmethod
    def from_stored(
        cls, kept: StoredRun, sets: list[TestSet], ended: list[StoredResult], topology: Topology
    ) -> Run:
        run = cls(kept.number, kept.name, kept.sizes, topology, sets, on_show=kept.on_show)
        run.created = kept.created

        def bank_of(result: StoredResult) -> Topology:
            # Sizes do not say that an added cluster begins without accounts.
            if result.sizes == Sizes.of(topology):
                return topology
            bank = replace(result.sizes, clusters=result.sizes.clusters - len(result.added)).topology()
            for cluster, members in result.added.items():
                bank = bank.with_cluster(cluster, tuple(Node(node, host="", port=0) for node in members))
            return bank

        run.finished_sets = [
            FinishedSet(test_set, result.report, bank_of(result), result.guess, result.deviations)
            for test_set, result in zip(sets, ended, strict=False)
        ]
        return run
