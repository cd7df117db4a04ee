"""Describes a load before its run, and explains a result in sentences derived from its measurements.

The first sentence of an explanation compares the requested load with what the bank achieved. The others
name what affected the result.
"""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, Final, NamedTuple

from consensus.benchmark import ycsb
from consensus.benchmark.distribution import HOTSPOT, ZIPF
from consensus.benchmark.epochs import report
from consensus.benchmark.gain import STAY_MOVED, Gain
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.workloads import WORKLOADS
from consensus.trace.narrate import SENTENCES
from consensus.wording import counted

SHORTFALL_MAX: Final = 0.05
"""The bank counts as overloaded if it misses the requested rate by more than this share."""
ABORT_SHARE_MIN: Final = 0.01
HUB_SHARE_MIN: Final = 0.1
SATURATED_SHARE: Final = 0.9
PAUSE_S: Final = 0.5
PAUSE_OPERATIONS: Final = 10
"""The fewest operations that a period without any success must have cost, to be reported as a pause.

The number is estimated from the run's mean rate. In a slow run, long gaps are normal.
"""
LAST_ANSWER_S: Final = 0.2
"""The time allowed for the answer to a replay's last transfer, when judging whether the replay ran late.

More time is allowed if the run delays the messages between nodes.
"""
DELAYS_PER_TRANSFER: Final = 10
DURATION_MIN_S: Final = 1.0
OPERATIONS_MIN: Final = 100
OVERDUE_MS: Final = 100.0
"""How long an operation may have waited when a run ends, without being reported as overdue.

Every run ends with some operations in flight, so a short wait is normal. If the run's p99 latency is longer
than this, that latency is the limit instead.
"""
CALLS_FOR_PERCENTILE: Final = {"p99": 100, "p999": 1_000}
"""The fewest calls for which each percentile is reported. With fewer, it would just be the slowest call."""

INTERRUPTED: Final = "Interrupted: these are the figures so far. Money and replicas were not checked."
COMMUNITIES: Final = "communities"
DISTRIBUTION_SENTENCES: Final = {
    ZIPF: "A few accounts are used often, and most are used rarely.",
    HOTSPOT: "Four fifths of the operations use one tenth of the accounts.",
}


class Figures:
    """Derives from a benchmark's ``result`` the numbers that the sentences of its explanation quote.

    The result may come from an older release, so keys may be missing.
    """

    def __init__(self, result: Mapping[str, Any]) -> None:
        self.result = result
        self.parameters: Mapping[str, Any] = result.get("parameters") or {}
        self.latency_ms: Mapping[str, float | None] = result.get("latency_ms") or {}
        self.aborts: Mapping[str, int] = result.get("aborted") or {}
        self.refusals: Mapping[str, int] = result.get("refused") or {}
        self.replay: Mapping[str, Any] = result.get("replay") or {}
        self.committed = int(result.get("committed") or 0)
        self.reads = int(result.get("reads") or 0)
        self.unknown = int(result.get("unknown") or 0)
        self.aborted: int = sum(self.aborts.values())
        self.refused: int = sum(self.refusals.values())
        self.answered = self.committed + self.reads + self.aborted
        self.finished_count = self.answered + self.unknown + self.refused
        self.unanswered = int(result.get("unanswered") or 0)
        self.unsent = int(result.get("unsent") or 0)
        self.duration_s = float(result.get("duration_s") or 0)
        self.clients = int(self.parameters.get("clients") or 0)
        self.bulk = int(self.parameters.get("bulk") or 0)
        self.replayed = bool(self.parameters.get("replay"))
        self.requested_rate = 0.0 if self.replayed else float(self.parameters.get("rate") or 0)
        self.achieved_rate = self.answered / self.duration_s if self.duration_s else 0.0
        """Answered operations per second. Unlike the reported throughput, this includes the aborted ones."""
        succeeded_rate = (self.committed + self.reads) / self.duration_s if self.duration_s else 0.0
        self.throughput = float(result.get("throughput_tps") or succeeded_rate)

    @property
    def audit_passed(self) -> bool:
        """Whether the final audit found nothing wrong. A check that was skipped (None) counts as passed."""
        return self.result.get("conserved") is not False and self.result.get("replicas_agree") is not False

    @property
    def nothing_succeeded(self) -> bool:
        return not (self.committed or self.reads or self.throughput or self.parameters.get("dry_run"))

    @property
    def abort_share(self) -> float:
        """The share of aborts among the transfers that committed or aborted."""
        return self.aborted / max(1, self.aborted + self.committed)

    @property
    def failed(self) -> int:
        return self.aborted + self.refused + self.unknown

    @property
    def has_refused_reads(self) -> bool:
        transfers = self.result.get("transfers")
        return transfers is not None and transfers < self.finished_count - self.reads

    @property
    def failure_share(self) -> float:
        """The share of failures among the transfers, or among all operations if reads have failed too."""
        return self.failed / max(1, self.finished_count - (0 if self.has_refused_reads else self.reads))

    @property
    def failure_outcomes(self) -> str:
        """The kinds of failure that occurred, in words, such as "aborted or refused"."""
        counts = {"aborted": self.aborted, "refused": self.refused, "unknown": self.unknown}
        return " or ".join(outcome for outcome, count in counts.items() if count)

    @property
    def overdue(self) -> int:
        """The number of operations that were due but still unanswered or unsent when the run ended.

        It is 0 if they had only just become due.
        """
        usual_ms = max(OVERDUE_MS, self.latency_ms.get("p99") or 0.0)
        is_late = self.fell_behind or (self.result.get("longest_unanswered_ms") or 0.0) > usual_ms
        return self.unanswered + self.unsent if is_late else 0

    @property
    def ended_in_a_stall(self) -> bool:
        """Whether the bank had stalled when the run ended.

        It had if an unanswered operation had waited longer than ``PAUSE_S``, and more than twice the p99
        latency.
        """
        waited_ms = self.result.get("longest_unanswered_ms") or 0.0
        return waited_ms > max(1e3 * PAUSE_S, 2 * (self.latency_ms.get("p99") or 0.0))

    @property
    def left_out(self) -> int:
        """How many operations have no latency in the percentiles, being overdue, refused or unknown."""
        return self.overdue + self.refused + self.unknown

    @property
    def left_out_of_sweep(self) -> int:
        """The number of operations that were unanswered or unsent at the end of the steps of a sweep.

        A *sweep* is a series of runs (steps) at rising rates. A step is counted only if it left over 1 % of
        its operations unfinished, which is enough to change its p99 latency.
        """
        owed = (
            (row["unanswered"] + row["unsent"], row["due"])
            for row in self.result.get("sweep") or ()
            if "due" in row
        )
        return sum(count for count, due in owed if 100 * count > due)

    @property
    def _across_share(self) -> float:
        """The share of transfers across clusters, from 0 to 1.

        The first releases did not store it, so for their results it is derived from the rate of each kind.
        """
        if "cross_shard_pct" in self.result:
            return float(self.result["cross_shard_pct"] or 0) / 100
        by_kind = self.result.get("by_kind") or {}
        intra, cross = (float(by_kind.get(kind, {}).get("throughput_tps", 0)) for kind in ("intra", "cross"))
        return cross / (intra + cross) if cross else 0.0

    def calls(self, kind: str = "all") -> int:
        """The number of answered calls of ``kind``, which is a key of ``by_kind`` or ``by_operation``.

        A bulk counts as one call, since it has one latency.
        """
        transfers = self.committed + self.aborted
        across = round(transfers * self._across_share)
        counts = {"all": self.answered, "intra": transfers - across, "cross": across, "read": self.reads}
        for name, metrics in (self.result.get("by_operation") or {}).items():
            counts.setdefault(name, metrics["succeeded"] + metrics["failed"])
        return min(counts[kind], math.ceil(self.answered / (self.bulk or 1)))

    @cached_property
    def for_display(self) -> dict[str, Any]:
        """A copy of the result in which a latency percentile is None if it rests on too few calls."""

        def trimmed(latencies: Mapping[str, Any], calls: float) -> dict[str, Any]:
            lacking = (name for name, needed in CALLS_FOR_PERCENTILE.items() if calls < needed)
            return {**latencies, **dict.fromkeys(lacking)}

        shown = {**self.result, "latency_ms": trimmed(self.latency_ms, self.calls())}
        for group in ("by_kind", "by_operation"):
            shown[group] = {
                kind: {**metrics, "latency_ms": trimmed(metrics["latency_ms"], self.calls(kind))}
                for kind, metrics in (self.result.get(group) or {}).items()
            }
        shown["distribution"] = [
            [percentile, ms]
            for percentile, ms in self.result.get("distribution") or ()
            if not 99 <= percentile < 100 or round(self.calls() * (100 - percentile), 6) >= 100
        ]
        step_s = float(self.parameters.get("duration_s") or math.inf)
        shown["sweep"] = [
            trimmed(row, row["throughput_tps"] * step_s / (self.bulk or 1))
            for row in self.result.get("sweep") or ()
        ]
        if "epochs" in self.result:
            shown["epochs"] = epochs_for_display(self.result["epochs"], self.bulk)
        return shown

    @property
    def was_held_back(self) -> bool:
        """Whether a rate, or the times of a file, kept the run slower than the bank could have gone."""
        if self.replayed:
            is_timed = "epochs" not in self.result and not self.replay_was_late
            return is_timed and self.planned_s > self.duration_s / 2
        return self.requested_rate > 0 and not self.fell_behind

    @property
    def fell_behind(self) -> bool:
        # Arrivals are random (Poisson), so allow three standard deviations, as a share of the count.
        noise_share = 3 / math.sqrt(max(1, self.answered))
        rate_min = self.requested_rate * (1 - max(SHORTFALL_MAX, noise_share))
        return self.requested_rate > 0 and self.achieved_rate < rate_min

    @property
    def planned_s(self) -> float:
        """The time that a replay takes if the bank keeps up."""
        return float(self.replay.get("length_s") or 0) / float(self.replay.get("speed") or 1)

    @property
    def replay_was_late(self) -> bool:
        delay_ms = sum(self.parameters.get(name) or 0 for name in ("node_delay_ms", "cluster_delay_ms"))
        last_answer_s = min(1.0, LAST_ANSWER_S + DELAYS_PER_TRANSFER * delay_ms / 1e3)
        return "length_s" in self.replay and self.duration_s > 1.1 * self.planned_s + last_answer_s

    @property
    def file_transfers(self) -> int:
        return int(self.replay.get("transfers") or self.finished_count)

    @property
    def has_hub(self) -> bool:
        payments = int(self.replay.get("busiest_payments") or 0)
        return not self.bulk and payments >= max(OPERATIONS_MIN, HUB_SHARE_MIN * self.file_transfers)

    @cached_property
    def pause(self) -> tuple[float, float]:
        """The start and the length, in seconds, of the longest period in which no operation succeeded."""
        timeline = self.result.get("timeline") or {}
        bin_s = float(timeline.get("bin_ms") or 0) / 1e3
        successes_per_bin: Sequence[int] = timeline.get("succeeded") or ()
        longest_start_s, longest_length_s = 0.0, 0.0
        for begin_bin, end_bin in _stretches_of_zeros(successes_per_bin):
            length_s = min(end_bin * bin_s, self.duration_s) - begin_bin * bin_s
            if length_s > longest_length_s:
                longest_start_s, longest_length_s = begin_bin * bin_s, length_s
        return longest_start_s, longest_length_s

    @property
    def has_pause(self) -> bool:
        """Whether the longest pause is worth reporting. Replays are exempt: their files may have gaps."""
        _, length_s = self.pause
        expected_operations = length_s * self.achieved_rate / (self.bulk or 1)
        is_long = length_s >= PAUSE_S and expected_operations >= PAUSE_OPERATIONS
        return is_long and not self.replayed and not self.nothing_succeeded

    @property
    def machine_busy_share(self) -> float:
        return float(self.result.get("machine_busy") or 0)

    @property
    def generator_was_bottleneck(self) -> bool:
        return bool((self.result.get("generators") or {}).get("bottleneck"))

    @property
    def best_sweep_row(self) -> Mapping[str, Any] | None:
        """The sweep's row for the highest rate that the bank kept up with, or None if there is none."""
        best_row = None
        for row in self.for_display["sweep"]:
            # A sweep tolerates twice the usual shortfall.
            if row["throughput_tps"] < row["rate"] * (1 - 2 * SHORTFALL_MAX):
                break
            best_row = row
        return best_row

    def placeholder_values(self) -> dict[str, str]:
        generator_cpu_shares = (self.result.get("generators") or {}).get("processor_share") or [0]
        pause_at_s, pause_length_s = self.pause
        sweep_row = self.best_sweep_row or {}
        return {
            "requested_rate": number(self.requested_rate),
            "throughput": number(self.throughput),
            "operations": self._operations_label,
            "clients": counted(self.clients, "client"),
            "bulk": counted(self.bulk, "transfer"),
            "percentiles": self._percentiles,
            # Little's law: latency = operations in flight / throughput.
            "service_time": format_latency(
                1e3 * self.clients * (self.bulk or 1) / self.achieved_rate if self.achieved_rate else None
            ),
            "duration": seconds(self.duration_s),
            "finished_count": f"{self.finished_count:,}",
            "finished": counted(self.finished_count, "operation"),
            "planned": seconds(self.planned_s),
            "transfers": counted(self.file_transfers, "transfer"),
            "hub": str(self.replay.get("busiest_payer")),
            "hub_share": percent(int(self.replay.get("busiest_payments") or 0) / max(self.file_transfers, 1)),
            "all_aborted": self._all_aborted,
            "failures": self._failures,
            "failure_reasons": self._failure_reasons,
            "unknown": counted(self.unknown, "transfer"),
            "due": counted(int(self.result.get("due") or 0), "operation"),
            "unanswered": f"{self.unanswered:,}",
            "unsent": f"{self.unsent:,}",
            "longest_wait": format_latency(self.result.get("longest_unanswered_ms")),
            "pause": seconds(pause_length_s),
            "pause_at": seconds(pause_at_s),
            "machine_cpu": percent(self.machine_busy_share),
            "generator_cpu": percent(max(generator_cpu_shares)),
            "sweep_rate": number(float(sweep_row.get("rate") or 0)),
            "sweep_left_out": counted(self.left_out_of_sweep, "operation"),
            "sweep_p99": f", with p99 {format_latency(sweep_row['p99'])}" if sweep_row.get("p99") else "",
        }

    @property
    def _percentiles(self) -> str:
        latencies = self.for_display["latency_ms"]
        text = ", ".join(
            f"{name} {format_latency(latencies[name])}"
            for name in ("p50", "p99")
            if latencies.get(name) is not None
        )
        return f"{text}, leaving out {self.left_out:,} without a result" if self.left_out else text

    @property
    def _all_aborted(self) -> str:
        if self.failed > self.aborted:
            return counted(self.aborted, "transfer")
        return "the only transfer" if self.aborted == 1 else f"all {self.aborted:,} transfers"

    @property
    def _failures(self) -> str:
        noun, verb = ("operation", "failed") if self.has_refused_reads else ("transfer", "moved no money")
        doubt = " or got no answer" if self.unknown else ""
        return f"{counted(self.failed, noun)} ({percent(self.failure_share)}) {verb}{doubt}"

    @property
    def _failure_reasons(self) -> str:
        reasons = (
            _format_reasons(self.aborts),
            f"refused because {_format_reasons(self.refusals)}" if self.refused else "",
            f"no answer in time ({self.unknown:,})" if self.unknown else "",
        )
        return "; ".join(filter(None, reasons))

    @property
    def _operations_label(self) -> str:
        if not self.reads:
            return "transfers"
        return "transfers and reads" if self.committed + self.aborted else "reads"


def epochs_for_display(epochs: Sequence[Mapping[str, Any]], bulk: int) -> list[Mapping[str, Any]]:
    """The figures of ``epochs``, with the p99 latency set to None where too few calls were made for one.

    ``bulk`` is the number of transfers in each call, or 0 if they were sent one by one.
    """
    needed = CALLS_FOR_PERCENTILE["p99"] * (bulk or 1)
    return [
        epoch if (epoch.get("committed") or 0) >= needed else {**epoch, "p99_ms": None} for epoch in epochs
    ]


class Sentence(NamedTuple):
    applies: Callable[[Figures], bool]
    text: str


NOTHING_SUCCEEDED: Final = Sentence(
    lambda run: run.nothing_succeeded and run.aborted > 0,
    "Nothing succeeded: {all_aborted} aborted, so this run does not show how fast the bank pays.",
)
OPENING_SENTENCES: Final = (
    Sentence(
        lambda run: not run.audit_passed,
        "The final check failed: money was not conserved, or replicas differ. This run is not valid.",
    ),
    Sentence(
        lambda run: run.result.get("balances_right") is False,
        "The final check failed: the balances do not match the answers. This run is not valid.",
    ),
    Sentence(lambda run: not run.answered, "No operation completed in {duration}."),
    NOTHING_SUCCEEDED,
    Sentence(
        lambda run: run.replayed and bool(run.result.get("interrupted")),
        "The replay got through {finished_count} of the file's {transfers} in {duration}: {percentiles}.",
    ),
    Sentence(
        lambda run: run.replay.get("times") == "" and run.finished_count > 1,
        "The file has no times, so its {transfers} were all due at once, and took {duration}: "
        "{throughput} succeeded a second. Most of the latency is time spent in the queue.",
    ),
    Sentence(
        lambda run: run.replayed and run.replay_was_late,
        "The {transfers} of the file were scheduled over {planned}, but took {duration}: "
        "the queue grew, so most of the latency is time spent in the queue.",
    ),
    Sentence(
        lambda run: run.replayed,
        "The {transfers} of the file began on schedule: {percentiles}.",
    ),
    Sentence(
        lambda run: run.ended_in_a_stall,
        "{requested_rate} {operations} a second were asked for, {throughput} succeeded: "
        "answers were still missing when the run ended. The others took {percentiles}.",
    ),
    Sentence(
        lambda run: run.fell_behind,
        "{requested_rate} {operations} a second were asked for, {throughput} succeeded: "
        "the queue grew, so most of the latency is time spent in the queue. "
        "Without queueing, one took about {service_time}.",
    ),
    Sentence(
        lambda run: run.requested_rate > 0,
        "{requested_rate} {operations} a second were asked for, and the bank kept up: {percentiles}.",
    ),
    Sentence(
        lambda run: run.bulk > 0,
        "{clients} sent calls of {bulk}, as fast as answers came: "
        "{throughput} transfers succeeded each second. A call took {percentiles}.",
    ),
    Sentence(
        lambda run: True,
        "{clients} sent {operations} one after the other, as fast as answers came: "
        "{throughput} succeeded each second, {percentiles}.",
    ),
)
"""Sentences that compare the load with its outcome; only the first that applies is used."""

FURTHER_SENTENCES: Final = (
    Sentence(
        lambda run: run.refused > 0 or (run.aborted > 0 and run.failure_share >= ABORT_SHARE_MIN),
        "{failures}: {failure_reasons}.",
    ),
    Sentence(
        lambda run: run.overdue > 0,
        "Of {due} due, {unanswered} had no answer at the end, and {unsent} had not been sent. "
        "The oldest had waited {longest_wait}. The percentiles leave them out.",
    ),
    Sentence(
        lambda run: run.has_hub,
        "Account {hub} pays {hub_share} of the transfers, and pays one other cluster at a time. "
        "With --bulk 1000 it pays them all at once.",
    ),
    Sentence(
        lambda run: run.unknown > 0,
        "{unknown} got no answer in time. The bank ran each once or not at all, "
        "and the check of all balances covers them.",
    ),
    Sentence(
        lambda run: run.has_pause,
        "Nothing succeeded for {pause}, {pause_at} after the load began: "
        "the usual causes are a failed leader and a machine that stalled.",
    ),
    Sentence(
        lambda run: run.generator_was_bottleneck,
        "The load generator used {generator_cpu} of a core: "
        "the bank may be able to do more than it was sent.",
    ),
    Sentence(
        lambda run: run.machine_busy_share >= SATURATED_SHARE,
        "The machine was saturated ({machine_cpu} of its processor time was used): "
        "on a faster one, or without other programs, the figures are better.",
    ),
    Sentence(
        lambda run: (
            run.finished_count > 0
            and (run.duration_s < DURATION_MIN_S or run.finished_count < OPERATIONS_MIN)
        ),
        "With {finished} in {duration}, the figures are not reliable. Run the load for longer.",
    ),
    Sentence(
        lambda run: run.best_sweep_row is not None,
        "At rising rates it kept up with {sweep_rate} a second{sweep_p99}.",
    ),
    Sentence(
        lambda run: run.left_out_of_sweep > 0,
        "At rising rates, the percentiles leave out {sweep_left_out} without an answer at the end.",
    ),
)
"""Sentences about other factors that affected the results; all that apply are used."""


def explain_result(result: Mapping[str, Any]) -> list[str]:
    figures = Figures(result)
    if "epochs" in result:
        problems = (
            (OPENING_SENTENCES[0], not figures.audit_passed),
            (NOTHING_SUCCEEDED, NOTHING_SUCCEEDED.applies(figures)),
            (FURTHER_SENTENCES[0], figures.aborted),
        )
        texts = [each.text.format_map(figures.placeholder_values()) for each, applies in problems if applies]
        return [*texts, *report.sentences(result), *result["notes"]]
    first_sentence = next(sentence for sentence in OPENING_SENTENCES if sentence.applies(figures))
    further_sentences = [sentence for sentence in FURTHER_SENTENCES if sentence.applies(figures)]
    placeholders = figures.placeholder_values()
    sentences = [sentence.text.format_map(placeholders) for sentence in (first_sentence, *further_sentences)]
    if gain := Gain.of(result):
        only_lacked_money = figures.failed == result["aborted"].get("insufficient_funds")
        sentences = [
            *gain.sentences(only_lacked_money),
            f"Over the whole run: {sentences[0]}",
            *sentences[1:],
        ]
    return [*[INTERRUPTED] * bool(result.get("interrupted")), *sentences, *result.get("notes", ())]


def explain_unfinished_run(status: str, progress: Mapping[str, Any]) -> str:
    opening = "It was cancelled" if status == "cancelled" else "It failed"
    if not progress:
        return f"{opening} before anything was measured."
    finished_count, length_s = int(progress["ended"]), float(progress["seconds"])
    rate = number(int(progress["succeeded"]) / length_s if length_s else 0)
    moves = f" {STAY_MOVED}" if progress.get("redistribute", {}).get("plan") else ""
    return (
        f"{opening} after {seconds(length_s)} of measuring: "
        f"{counted(finished_count, 'operation')} had ended, and {rate} a second succeeded. "
        f"Money and replicas were not checked.{moves}"
    )


def _stretches_of_zeros(counts: Sequence[int]) -> Iterator[tuple[int, int]]:
    """Yield the slice bounds of each stretch of consecutive zeros. This is fast if there are few zeros."""
    end = 0
    while True:
        try:
            begin = counts.index(0, end)
        except ValueError:
            return
        end = next((index for index in range(begin, len(counts)) if counts[index]), len(counts))
        yield begin, end


# The functions below switch format just below a round number, because of rounding: 9.95 is shown as 10,
# 999.5 ms as 1 s, 119.5 s as 2 min, and 7,170 s as 2 h.


def number(value: float) -> str:
    """Format a number as in 4.5 or 1,234. Only fractional numbers below ten get a decimal place."""
    return f"{value:,.0f}" if value >= 9.95 or value == round(value) else f"{value:.1f}"


def percent(share: float) -> str:
    return f"{100 * share:.0f} %" if share >= 0.0995 else f"{100 * share:.1f} %"


def format_latency(ms: float | None) -> str:
    """A latency with its unit: 0.85 ms, 12 ms, 41 s."""
    if ms is None:
        return "–"
    if ms < 9.95:
        return f"{ms:.2g} ms"
    if ms < 999.5:
        return f"{ms:.0f} ms"
    return seconds(ms / 1e3)


def seconds(value: float) -> str:
    """Format a duration: 0.4 s, 12 s, 27 min."""
    if value < 119.5:
        return f"{value:.0f} s" if value >= 9.95 or value == round(value) else f"{value:.1f} s"
    return f"{value / 60:.0f} min" if value < 7_170 else f"{value / 3600:.1f} h"


def _format_reasons(counts: Mapping[str, int]) -> str:
    labels: Mapping[str, str] = SENTENCES["words"]
    sorted_counts = sorted(counts.items(), key=lambda item: (-item[1], item[0]))
    return ", ".join(
        f"{labels.get(reason, reason.replace('_', ' '))} ({count:,})" for reason, count in sorted_counts
    )


def describe_load(load: BenchOptions, with_mix: bool = True) -> str:
    sentences = [f"{_describe_pace(load)}, {_describe_duration(load)}."]
    if with_mix:
        sentences.append(_describe_mix(load))
    if load.population == COMMUNITIES:
        sentences.append("Each account pays a few others again and again.")
        if load.bill_pct:
            sentences.append(f"{load.bill_pct:g} % of the transfers pay two or three accounts at once.")
    elif load.distribution in DISTRIBUTION_SENTENCES:
        sentences.append(DISTRIBUTION_SENTENCES[load.distribution])
    return " ".join(sentences)


def _describe_pace(load: BenchOptions) -> str:
    clients_text = counted(load.clients, "client")
    begin_verb, send_verb = ("begins", "sends") if load.clients == 1 else ("begin", "send")
    if load.rate:
        calls_text = f", in calls of {load.bulk:,}" if load.bulk else ""
        operations = "1 operation" if load.rate == 1 else f"{number(load.rate)} operations"
        return f"{clients_text} {begin_verb} {operations} each second{calls_text}"
    unit = f"call of {counted(load.bulk, 'transfer')}" if load.bulk else "operation"
    return f"{clients_text} {send_verb} one {unit} after the other, each as soon as the last is answered"


def _describe_duration(load: BenchOptions) -> str:
    if not load.transactions:  # the load is limited by time, not by a number of transactions
        return f"for {seconds(load.duration_s)}"
    until_text = f"until {load.transactions:,} have ended"
    return f"{until_text}: about {seconds(load.transactions / load.rate)}" if load.rate else until_text


def _describe_mix(load: BenchOptions) -> str:
    workload = WORKLOADS.get(load.mix)
    if workload and workload.sentence:
        return workload.sentence
    if load.read_pct >= 100:
        return "All of them read a balance."
    if load.mix == ycsb.CONFIGURABLE_WORKLOAD:  # the YCSB workload whose percentages come from the options
        write_pct = 100 - load.read_pct
        read_write_pct = write_pct * load.modify_pct / 100
        write_only_pct = write_pct - read_write_pct
        read_write_clause = f", {read_write_pct:.3g} % read one and then change it" if read_write_pct else ""
        return (
            f"{load.read_pct:.3g} % of them read a balance, "
            f"{write_only_pct:.3g} % change one{read_write_clause}."
        )
    subject = f"{load.read_pct:.3g} % of them read a balance, the others" if load.read_pct else "All of them"
    cross_cluster_clause = f", {load.cross_pct:.3g} % of these across two clusters" if load.cross_pct else ""
    return f"{subject} move money{cross_cluster_clause}."
