"""The main loop of a replay in epochs: place the new accounts, send the transfers, plan, and move accounts.

A dry run is the same loop without a bank.
"""

import asyncio
import time
from collections.abc import Callable, Sequence
from itertools import pairwise
from pathlib import Path
from statistics import fmean
from typing import Any, Final, NamedTuple

import numpy as np
from msgspec.structs import replace

from consensus.benchmark.epochs import report
from consensus.benchmark.epochs.on_bank import OnBank
from consensus.benchmark.epochs.options import BY_NUMBER, EpochOptions, missing_partitioner
from consensus.benchmark.epochs.record import Record
from consensus.benchmark.epochs.rows import Rows
from consensus.benchmark.epochs.sorting import Sorting
from consensus.benchmark.generator import LoadError
from consensus.benchmark.metrics import RunMetrics
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.replay.name_book import NameBook, incarnation_of
from consensus.benchmark.runner import delayed_links, final_checks
from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.client.errors import OperatorError
from consensus.protocol.topology import Topology
from consensus.redistribution.next_epoch.newcomers import UNPLACED
from consensus.redistribution.partitioner.traffic import Ids, Ints

BASELINES: Final = (
    ("placed by hash", "hash", "anywhere"),
    ("hash, and METIS each epoch", "metis", "anywhere"),
    ("placed by partner, no moves", "hash", "beside"),
)
LEFT_IN_RANGES: Final = ("placed by number, no moves", "ranges", BY_NUMBER)
METIS_ROWS_MAX: Final = 500_000
"""The most transfers in a file for which a replay is also compared with a placement by METIS.

For a longer file, computing that comparison would take longer than the replay itself.
"""
COMPARED: Final = ("cross_shard_pct", "load_imbalance_pct")
MEASURED: Final = ("committed", "duration_s", "throughput_tps", "p50_ms", "p99_ms")


class Progress(NamedTuple):
    """The state of a replay after an epoch. ``figures`` has the result's ``epochs`` and ``baselines``."""

    figures: dict[str, Any]
    record: Record
    tally: RunMetrics
    sent_s: float


type OnEpoch = Callable[[Progress], None]


class _NoBank:
    """Replaces :class:`OnBank` in a dry run. It sends nothing, but assigns the ids that a new bank would."""

    def __init__(self, rows: Rows, clusters: int, accounts: int) -> None:
        NameBook().require_room(rows.names, accounts)
        self.tally, self.sent_s = RunMetrics(), 0.0
        self.clusters = list(range(1, clusters + 1))
        self.accounts: Ints = np.zeros(len(rows.names), dtype=np.int64)
        self._spare = np.array_split(np.arange(1, accounts + 1), clusters)

    async def owners(self) -> Ids:
        return np.full(len(self.accounts), UNPLACED, dtype=np.int32)

    def spare(self) -> list[Ints]:
        return self._spare

    def open(self, owners: Ids) -> None:
        for block, spare in enumerate(self._spare):
            opened = np.flatnonzero((self.accounts == 0) & (owners == block))
            self.accounts[opened], self._spare[block] = np.split(spare, [len(opened)])

    async def send(self, start: int, end: int) -> dict[str, Any]:
        return dict.fromkeys(MEASURED)

    async def move(self, owners: Ids, target: Ids) -> Ids:
        return target


async def dry_run(
    rows: Rows,
    options: EpochOptions,
    clusters: int,
    accounts: int,
    on_epoch: OnEpoch,
    *,
    with_baselines: bool = True,
) -> dict[str, Any]:
    """Compute the result of a replay in epochs without a bank, assuming a new one of the given size.

    Figures that only a real bank can measure, such as the throughput, are None.
    """
    result = await _run(rows, options, _NoBank(rows, clusters, accounts), on_epoch, with_baselines)
    return {**result, "throughput_tps": None, "conserved": None, "replicas_agree": None}


async def run_on_bank(
    rows: Rows,
    options: EpochOptions,
    topology: Topology,
    secret: str,
    folder: Path | None,
    load: BenchOptions,
    on_epoch: OnEpoch,
    *,
    with_baselines: bool = True,
) -> dict[str, Any]:
    """Replay the epochs on a running bank, audit the bank, and return the result.

    ``folder`` is the data folder in which the bank remembers each name's account; None for a private bank.
    """
    async with AdminClient(topology, secret) as admin, BankClient(topology, secret, name="epochs") as client:
        if not await client.ready():
            raise OperatorError("not every cluster has a leader")
        bank = OnBank(admin, client, NameBook(folder, await incarnation_of(admin)), rows, load)
        async with delayed_links(topology, secret, load):
            result = await _run(rows, options, bank, on_epoch, with_baselines)
        checks = await final_checks(admin)
    return {**result, **checks, "notes": [*result["notes"], *checks.get("notes", ())]}


async def _run(
    rows: Rows, options: EpochOptions, bank: OnBank | _NoBank, on_epoch: OnEpoch, with_baselines: bool
) -> dict[str, Any]:
    owners = await bank.owners()
    spare = [len(accounts) for accounts in bank.spare()]
    sorting = Sorting(rows, options, spare, owners)
    epochs: list[dict[str, Any]] = []
    baselines, notes = (
        await asyncio.to_thread(_baselines, rows, options, spare) if with_baselines else ([], [])
    )
    figures = {"epochs": epochs, "baselines": baselines}
    cluster_ids = np.array([*bank.clusters, 0], dtype=np.int16)  # the last is for UNPLACED
    history = np.zeros((options.epochs, len(rows.names)), dtype=np.int16)
    before = {"moves": 0, "move_s": 0.0, "plan_s": 0.0}
    for number, (start, end) in enumerate(pairwise(rows.starts), 1):
        counted = sorting.open()
        bank.open(sorting.owners)
        epochs.append(counted | before | await bank.send(start, end))
        history[number - 1] = cluster_ids[sorting.owners]
        record = Record(
            rows.names,
            bank.accounts,
            rows.pairs[:, 0],
            rows.pairs[:, 1],
            np.array(rows.starts),
            history[:number],
        )
        on_epoch(Progress(figures, record, bank.tally, bank.sent_s))
        if number < options.epochs:
            before = await _redistribute(sorting, bank)
    if isinstance(bank, _NoBank):
        for epoch in epochs:
            epoch["move_s"] = None
    crossed = sum(epoch["cross_shard_pct"] * epoch["transfers"] for epoch in epochs)
    if sorting.overloads:
        notes.append(
            f"{sorting.overloads} of {options.epochs - 1} plans broke the limit of {options.load_slack:g} % "
            "above the mean load, so this share across does not compare with those of other placements."
        )
    summary = _summary(epochs)
    if options.placement == "ours" and options.epochs > 1:
        notes += report.beyond_slack(summary, options.load_slack)
    if sorting.diverted:
        notes.append(f"{sorting.diverted:,} newcomers found their cluster full, and opened in the next.")
    return {
        **bank.tally.report(bank.sent_s),
        "cross_shard_pct": round(crossed / len(rows.pairs), 2),
        **figures,
        "summary": summary,
        "notes": notes,
    }


async def _redistribute(sorting: Sorting, bank: OnBank | _NoBank) -> dict[str, Any]:
    began_s = time.monotonic()
    target = await asyncio.to_thread(sorting.plan)
    planned_s, present = time.monotonic(), sorting.owners
    sorting.owners = await bank.move(present, target)
    return {
        "moves": int(np.count_nonzero(sorting.owners != present)),
        "move_s": round(time.monotonic() - planned_s, 4),
        "plan_s": round(planned_s - began_s, 4),
    }


def _baselines(rows: Rows, options: EpochOptions, spare: list[int]) -> tuple[list[dict[str, Any]], list[str]]:
    """Compute, for comparison, each epoch's figures under other placement methods, such as hashing.

    No bank runs them. Also returns a note for each method that failed, and is therefore left out.
    """
    baselines, notes = [], []
    own = [LEFT_IN_RANGES] if options.newcomers == BY_NUMBER else []
    for name, placement, newcomers in (*own, *BASELINES):
        if placement == "metis" and (missing_partitioner(placement) or len(rows.pairs) > METIS_ROWS_MAX):
            continue
        other = replace(options, placement=placement, newcomers=newcomers)
        room = spare if newcomers == BY_NUMBER else [len(rows.names)] * len(spare)
        sorting, epochs = Sorting(rows, other, room), []
        try:
            for number in range(options.epochs):
                if number:
                    sorting.owners = sorting.plan(predicts=False)
                epochs.append(sorting.open())
        except LoadError as error:  # of another program, which this run did not ask for
            cause = str(error).removeprefix("placement: ").splitlines()[-1].rstrip(": ")
            notes.append(f'The baseline "{name}" is left out, because it failed ({cause}).')
        else:
            baselines.append({"name": name, **{key: [epoch[key] for epoch in epochs] for key in COMPARED}})
    return baselines, notes


def _summary(epochs: Sequence[dict[str, Any]]) -> dict[str, Any]:
    """Sum up the figures of the epochs.

    The first epoch is left out, since no plan precedes it, unless it is the only one.
    """
    later = epochs[1:] or epochs
    predicted = [epoch for epoch in later if epoch["predicted_pct"] is not None]
    summary: dict[str, Any] = {
        **{
            name: round(fmean(epoch[name] for epoch in later), 2)
            for name in (*COMPARED, "least_imbalance_pct", "unseen_pct")
        },
        "moves": sum(epoch["moves"] for epoch in later),
        "plan_s": round(sum(epoch["plan_s"] for epoch in later), 3),
        "predictions": len(predicted),
        "predictions_held": sum(
            epoch["predicted_low_pct"] <= epoch["cross_shard_pct"] <= epoch["predicted_high_pct"]
            for epoch in predicted
        ),
    }
    if later[0]["duration_s"] is None:
        return summary | dict.fromkeys(("move_s", "throughput_tps", "throughput_with_moves_tps"))
    committed, sent_s, move_s = (
        sum(epoch[name] for epoch in later) for name in ("committed", "duration_s", "move_s")
    )
    return summary | {
        "move_s": round(move_s, 3),
        "throughput_tps": round(committed / sent_s, 1),
        "throughput_with_moves_tps": round(committed / (sent_s + move_s), 1),
    }
