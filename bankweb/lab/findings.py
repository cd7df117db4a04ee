"""What a simulation or a verification has checked, and what came of it, in words for its page."""

from collections import Counter
from typing import Any, NamedTuple

from bankweb.lab import timeline
from bankweb.lab.models import SIMULATION, VERIFY
from bankweb.lab.schemas import VerdictDetail
from consensus.protocol.faults import BY_NAME


class Finding(NamedTuple):
    """A property that a run checks (``claim``), with the evidence. ``holds`` is None until it is checked."""

    claim: str
    evidence: str
    holds: bool | None = True


UNCHECKED = (
    Finding("One order explains all answers", "strictly serializable", None),
    Finding("Money is conserved", "in an audit of all accounts", None),
    Finding("Nobody pays twice", "however often they retry", None),
    Finding("The bank keeps answering", "while each cluster has a majority", None),
)
"""The properties that a verification checks, as its page lists them before there is a result."""
FAULT_SKETCHES: tuple[tuple[str, str, tuple[int, ...], dict[int, str]], ...] = (
    ("down", "Nodes are killed or paused", (1,), {1: "killed"}),
    ("link", "Messages are lost or late", (), {}),
    ("other", "Disks, clocks or the website fail", (), {3: "bad disk"}),
)
"""Small pictures of the families of faults that a verification injects.

Each has the family's key, a caption, the nodes that are drawn as down, and a note for some nodes.
"""


def findings(run: VerdictDetail) -> list[Finding]:
    if run.kind == VERIFY:
        return _of_verification(run.result) if run.result else list(UNCHECKED)
    return _of_simulation(run.result) if run.kind == SIMULATION and run.result else []


def _of_verification(result: dict[str, Any]) -> list[Finding]:
    rest = result.get("rest") or {}
    twice, unfinished = rest.get("paid_twice", 0), len(rest.get("unfinished", ()))
    payments = f"{rest.get('payments', 0):,} payments over REST"
    payments += f", {twice:,} paid twice" * bool(twice) + f", {unfinished:,} unanswered" * bool(unfinished)
    outcomes = (
        (
            f"{result['operations']:,} operations, {result['acknowledged_lost'] or 'none'} lost",
            len(result["anomalies"]) == twice,
        ),
        (UNCHECKED[1].evidence, result["conserved"]),
        (payments, not twice and not unfinished),
        (f"longest silence {result['unavailable_ms_max']:,.0f} ms", result["available"]),
    )
    return [Finding(check.claim, *outcome) for check, outcome in zip(UNCHECKED, outcomes, strict=True)]


def _of_simulation(result: dict[str, Any]) -> list[Finding]:
    """The findings of a simulation: its violated invariants if there are any, otherwise those that held.

    A seed stops at its first violation, so nothing is known then about the other invariants.
    """
    if broken := Counter(failure["invariant"] for failure in result["failures"]):
        return [
            Finding(name.capitalize(), f"in {count:,} of {result['seeds']:,} runs", False)
            for name, count in broken.items()
        ]

    def total(part: str, name: str, one: str = "", many: str = "") -> str:
        count = sum(run[part][name] for run in result["runs"])
        return f"{count:,} {one if count == 1 else many}".rstrip()

    return [
        Finding(
            "One value in each slot",
            f"in all {total('seen', 'slots')} slots, "
            f"through {total('coverage', 'elections', 'election', 'elections')}",
        ),
        Finding(
            "One outcome for each transfer",
            f"{total('coverage', 'committed')} committed, {total('seen', 'aborted')} aborted, none both",
        ),
        Finding(
            "Money is conserved",
            "the same total before and after",
        ),
        Finding(
            "Replicas end up identical",
            "once the faults have ended",
        ),
    ]


def fault_count(run: VerdictDetail) -> int:
    if run.kind == VERIFY:
        if run.result:
            counts = run.result["faults_injected"]
        else:
            counts = Counter(one["kind"] for one in run.progress.get("faults", ()) if one["phase"] == "begin")
        return sum(count for kind, count in counts.items() if kind not in timeline.NO_FAULTS)
    return simulated_faults(run).total()


def simulated_faults(run: VerdictDetail) -> Counter[str]:
    """Counts the faults of all seeds by family. The keys are the families' names in the style sheet."""
    counts: Counter[str] = Counter()
    for seed in (run.result or {}).get("runs", ()):
        for kind, count in seed["coverage"]["faults"].items():
            counts[timeline.look_of_target(BY_NAME[kind].target_kind)] += count
    return counts


def fault_layout(run: VerdictDetail) -> dict[str, Any] | None:
    """Lay out the time line of a run's faults. For a simulation, it shows only the first seed."""
    if run.kind == VERIFY:
        progress, result = run.progress, run.result or {}
        commits = result.get("commits", []), result.get("commits_until_s", 0.0)
        return timeline.layout_of_verify_run(progress.get("faults", ()), progress.get("seconds", 0), commits)
    if injected := (run.result or {}).get("injected"):
        return timeline.layout_of_schedule(
            injected["faults"],
            injected["clusters"],
            injected["ended_us"] / 1e6,
            (injected.get("commits", []), injected.get("commits_until_us", 0) / 1e6),
        )
    schedule = run.parameters.get("schedule")
    return timeline.layout_of_schedule(schedule) if schedule else None
