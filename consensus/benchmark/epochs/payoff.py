"""Says whether moving accounts saves more time than it costs, from replays under several placement methods.

It loads no NumPy, so that the site's pages can use it.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import accumulate
from pathlib import Path
from statistics import median
from typing import Any, Final

import msgspec

from consensus.benchmark.epochs.options import FIXED
from consensus.benchmark.parameters import format_value, label

type Result = Mapping[str, Any]
"""The output of ``bench --json``."""

OURS: Final = "ours"
HASH: Final = "hash"
HASH_BESIDE: Final = "hash, beside"
MAY_DIFFER: Final = ("placement", "newcomers", "seed")
"""The parameters in which replays may differ, and still be compared as runs of the same load."""
NOISE_FACTOR: Final = 1.05
"""Times within this factor count as equal."""
IN_BULKS: Final = (
    "Placement hardly matters in bulks, because thousands of transfers share a few two-phase commits "
    "under any placement. Compare single transfers instead."
)


class Curve(msgspec.Struct, frozen=True):
    """The elapsed time of a replay under one placement method, against the number of transfers sent.

    Each time is the median over the ``runs``. ``aborted`` counts the aborted transfers of all runs together.
    Each epoch has two points: one after the moves that precede it, and one after its transfers.
    """

    name: str
    runs: Sequence[Result]
    transfers: list[int]
    seconds: list[float]
    move_s: float
    plan_s: float
    aborted: int

    @classmethod
    def of(cls, name: str, runs: Sequence[Result]) -> Curve:
        times = [
            accumulate(epoch[step] for epoch in run["epochs"] for step in ("move_s", "duration_s"))
            for run in runs
        ]
        return cls(
            name,
            runs,
            list(accumulate(count for epoch in runs[0]["epochs"] for count in (0, epoch["transfers"]))),
            [median(point) for point in zip(*times, strict=True)],
            median(run["summary"]["move_s"] for run in runs),
            median(run["summary"]["plan_s"] for run in runs),
            sum(sum(run["aborted"].values()) for run in runs),
        )

    @property
    def total_s(self) -> float:
        return self.seconds[-1]

    @property
    def is_fixed(self) -> bool:
        return self.runs[0]["parameters"]["placement"] in FIXED


class Comparison(msgspec.Struct, frozen=True):
    """The results of the same load under several placement methods, each with one of the ``curves``.

    ``verdict`` is a sentence that compares the first method with the last.
    """

    conditions: str
    curves: list[Curve]
    verdict: str
    notes: list[str]


def name_of(placement: str, newcomers: str) -> str:
    is_plain = newcomers == ("beside" if placement == OURS else "anywhere")
    return placement if is_plain else f"{placement}, {newcomers}"


def comparisons(results: Iterable[Result]) -> list[Comparison]:
    """Group the replays in ``results`` by load, and compare the placement methods within each group.

    A load that ran under only one method is left out. Each run must have started on a new bank.
    """
    loads: dict[frozenset[tuple[str, Any]], dict[str, list[Result]]] = {}
    for result in results:
        parameters = result["parameters"]
        if "epochs" in result and not parameters["dry_run"]:
            # The options for reading a file are not among the parameters, but may change its transfers.
            sent = {"transactions": sum(epoch["transfers"] for epoch in result["epochs"])}
            load = frozenset(item for item in (parameters | sent).items() if item[0] not in MAY_DIFFER)
            name = name_of(parameters["placement"], parameters["newcomers"])
            loads.setdefault(load, {}).setdefault(name, []).append(result)
    compared = {load: by_name for load, by_name in loads.items() if len(by_name) > 1}
    found = []
    for load, by_name in compared.items():
        curves = [Curve.of(name, runs) for name, runs in by_name.items()]
        curves.sort(key=lambda curve: (curve.name != OURS, curve.is_fixed, curve.name == HASH))
        conditions = _conditions(dict(load), dict(sorted(load - load.intersection(*compared))))
        found.append(Comparison(conditions, curves, _verdict(curves), list(_notes(curves))))
    return found


def _conditions(load: Mapping[str, Any], distinctive: dict[str, Any]) -> str:
    """Describe a load in words, with the parameters in which it differs from others (``distinctive``)."""
    words = {
        "bulk": f"bulk calls of {load['bulk']:,}" if load["bulk"] else "single transfers",
        "clients": f"{load['clients']:,} client{'s' * (load['clients'] != 1)}",
        "cluster_delay_ms": f"{load['cluster_delay_ms']:g} ms between clusters",
    }
    if "replay" in distinctive:
        words = {"replay": Path(load["replay"]).name, **words}
    for name, value in distinctive.items():
        words.setdefault(name, f"{label(name).lower()}: {format_value(name, value)}")
    return ", ".join(words.values())


def _verdict(curves: Sequence[Curve]) -> str:
    judged, rival = curves[0], curves[-1]
    if judged.total_s > NOISE_FACTOR * rival.total_s:
        outcome = "did not pay off"
    elif NOISE_FACTOR * judged.total_s >= rival.total_s:
        outcome = "made no clear difference"
    elif crossing := _last_crossing(judged, rival):
        outcome = f"paid off after about {float(f'{crossing:.2g}'):,.0f} transfers"
    else:
        outcome = "paid off from the start"
    fastest = min(curves, key=lambda curve: curve.total_s)
    is_third_fastest = fastest is not rival and NOISE_FACTOR * fastest.total_s < judged.total_s
    ending = f', but "{fastest.name}" took only {fastest.total_s:,.2f} s' if is_third_fastest else ""
    subject = "Our placement" if judged.name == OURS else f'The placement "{judged.name}"'
    return (
        f"{subject} {outcome}: {judged.transfers[-1]:,} transfers took {judged.total_s:,.2f} s, "
        f'moves included, against {rival.total_s:,.2f} s under "{rival.name}"{ending}.'
    )


def _last_crossing(winner: Curve, rival: Curve) -> float:
    """The break-even point: the number of transfers after which ``winner`` stays ahead of ``rival``."""
    lags = [own - other for own, other in zip(winner.seconds, rival.seconds, strict=True)]
    at = max(at for at, lag in enumerate(lags) if lag >= 0)  # both begin at 0
    start, end = winner.transfers[at : at + 2]
    return start + (end - start) * lags[at] / (lags[at] - lags[at + 1])


def _notes(curves: Sequence[Curve]) -> Iterator[str]:
    judged, rival = curves[0], curves[-1]
    saved_s = rival.total_s - judged.total_s
    if not judged.is_fixed:
        undoes_gain = 0 < saved_s < judged.plan_s - rival.plan_s
        ending = f", which is more than the {saved_s:,.2f} s saved" if undoes_gain else ""
        yield f"Planning took another {judged.plan_s:,.2f} s{ending}."
    beside = next((curve for curve in curves if curve.name == HASH_BESIDE), None)
    if judged.runs[0]["parameters"]["bulk"]:
        yield IN_BULKS
    elif beside and (judged.name, rival.name) == (OURS, HASH):
        has_moved = any(run["summary"]["moves"] for run in judged.runs)
        moving = f"moving accounts then {_change(beside, judged)}" if has_moved else "no account moved"
        yield (
            f'Opening new accounts beside their partners ("{HASH_BESIDE}") {_change(rival, beside)}, '
            f"and {moving}."
        )
    for curve in curves:
        if curve.aborted:
            sent = curve.transfers[-1] * len(curve.runs)
            yield f'Under "{curve.name}", {curve.aborted:,} of {sent:,} transfers failed, but count as done.'


def _change(before: Curve, after: Curve) -> str:
    saved_s = before.total_s - after.total_s
    return f"{'saved' if saved_s >= 0 else 'lost'} {abs(saved_s):,.2f} s"
