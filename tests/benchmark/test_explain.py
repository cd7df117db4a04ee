"""The sentences that explain a benchmark result. Each must appear only when the figures call for it."""

from typing import Any

import pytest

from consensus.benchmark.explain import (
    FURTHER_SENTENCES,
    OPENING_SENTENCES,
    Figures,
    explain_result,
    explain_unfinished_run,
)
from consensus.benchmark.load import Window
from consensus.benchmark.metrics import RunMetrics
from consensus.benchmark.runner import generator_usage, machine_busy

LATENCY = {"mean": 3.0, "p50": 2.345, "p95": 9.0, "p99": 12.4, "p999": 20.0, "max": 30.0}


def make_result(**overrides: Any) -> dict[str, Any]:
    """The result of a healthy open-loop run: 1,000 operations a second for ten seconds.

    ``overrides`` replaces fields of the result. Its ``parameters`` are merged into the default parameters.
    """
    parameters = {"clients": 10, "rate": 1_000.0, "replay": "", **overrides.pop("parameters", {})}
    return {
        "parameters": parameters,
        "committed": 9_000,
        "reads": 1_000,
        "aborted": {},
        "refused": {},
        "unknown": 0,
        "duration_s": 10.0,
        "latency_ms": LATENCY,
        "timeline": {"bin_ms": 100, "succeeded": [100] * 100},
        "generators": {"processes": 1, "processor_share": [0.4], "bottleneck": False},
        "machine_busy": 0.5,
        "conserved": True,
        "replicas_agree": True,
        **overrides,
    }


LATENCY_TEXT = "p50 2.3 ms, p99 12 ms."
KEPT_UP_TEXT = f"and the bank kept up: {LATENCY_TEXT}"
QUEUE_GREW_TEXT = "the queue grew, so most of the latency is time spent in the queue."
FAILED_CHECK_TEXT = (
    "The final check failed: money was not conserved, or replicas differ. This run is not valid."
)
REPLAY_OVERRIDES = {"parameters": {"replay": "x.paxos", "rate": 0.0}, "committed": 2_000, "reads": 0}
INTERRUPTED_REPLAY = REPLAY_OVERRIDES | {
    "interrupted": True,
    "replay": {"transfers": 1_000_000, "times": "", "busiest_payer": 7, "busiest_payments": 5_000},
}
STALLED = {"due": 10_000, "unanswered": 10, "unsent": 5_990, "longest_unanswered_ms": 6_000.0}
# Each case has the overrides for make_result(), and the expected opening sentence.
OPENING_CASES = [
    (
        {**REPLAY_OVERRIDES, "replay": {"times": "", "transfers": 2_000}},
        (
            "The file has no times, so its 2,000 transfers were all due at once, and took 10 s: "
            "200 succeeded a second. Most of the latency is time spent in the queue."
        ),
    ),
    (
        {"balances_right": False},
        "The final check failed: the balances do not match the answers. This run is not valid.",
    ),
    ({}, f"1,000 transfers and reads a second were asked for, {KEPT_UP_TEXT}"),
    (
        {"committed": 1_600, "reads": 180},
        (
            f"1,000 transfers and reads a second were asked for, 178 succeeded: {QUEUE_GREW_TEXT} "
            "Without queueing, one took about 56 ms."
        ),
    ),
    # In a short run, the count may fall a little below the requested rate by chance.
    (
        {"committed": 90, "reads": 0, "duration_s": 1.0, "parameters": {"rate": 100.0}},
        "100 transfers a second were asked for, and the bank kept up: p50 2.3 ms.",
    ),
    # Aborted transfers count as answered, so the bank kept up.
    (
        {"committed": 5_000, "reads": 0, "aborted": {"insufficient_funds": 5_000}},
        f"1,000 transfers a second were asked for, {KEPT_UP_TEXT}",
    ),
    (
        {"parameters": {"rate": 0.0, "clients": 50}, "reads": 0},
        (
            "50 clients sent transfers one after the other, as fast as answers came: 900 succeeded each "
            "second, p50 2.3 ms, p99 12 ms."
        ),
    ),
    # The rate in the sentence is the run's throughput, which leaves out aborts.
    (
        {"parameters": {"rate": 0.0, "clients": 5}, "reads": 0, "aborted": {"insufficient_funds": 5_000}},
        (
            "5 clients sent transfers one after the other, as fast as answers came: 900 succeeded each "
            "second, p50 2.3 ms, p99 12 ms."
        ),
    ),
    (
        {"parameters": {"rate": 0.0, "clients": 2, "bulk": 30}, "reads": 0},
        (
            "2 clients sent calls of 30 transfers, as fast as answers came: 900 transfers succeeded "
            "each second. A call took p50 2.3 ms, p99 12 ms."
        ),
    ),
    (
        {"parameters": {"rate": 0.0, "clients": 1}, "committed": 0},
        (
            "1 client sent reads one after the other, as fast as answers came: 100 succeeded each "
            "second, p50 2.3 ms, p99 12 ms."
        ),
    ),
    (
        {**REPLAY_OVERRIDES, "replay": {"length_s": 1_000_000, "speed": 100_000.0, "transfers": 2_000}},
        f"The 2,000 transfers of the file began on schedule: {LATENCY_TEXT}",
    ),
    (
        {**REPLAY_OVERRIDES, "replay": {"length_s": 60, "speed": 20.0, "transfers": 2_000}},
        f"The 2,000 transfers of the file were scheduled over 3 s, but took 10 s: {QUEUE_GREW_TEXT}",
    ),
    (
        {**REPLAY_OVERRIDES, "replay": {"length_s": 3}, "duration_s": 4.1},
        f"The 2,000 transfers of the file were scheduled over 3 s, but took 4.1 s: {QUEUE_GREW_TEXT}",
    ),
    # Over slow links, the last answer takes long even without a queue.
    (
        {**REPLAY_OVERRIDES, "replay": {"length_s": 3}, "duration_s": 4.1,
         "parameters": {"replay": "x.paxos", "cluster_delay_ms": 200.0}},
        f"The 2,000 transfers of the file began on schedule: {LATENCY_TEXT}",
    ),
    # A result from an earlier release, which did not record the duration of the replayed file.
    (REPLAY_OVERRIDES, f"The 2,000 transfers of the file began on schedule: {LATENCY_TEXT}"),
    ({"committed": 0, "reads": 0, "refused": {"not_leader": 9}}, "No operation completed in 10 s."),
    (
        {"committed": 0, "reads": 0, "aborted": {"insufficient_funds": 600}},
        "Nothing succeeded: all 600 transfers aborted, so this run does not show how fast the bank pays.",
    ),
    (
        {"committed": 4_000, "reads": 0, **STALLED},
        (
            "1,000 transfers a second were asked for, 400 succeeded: answers were still missing when the run "
            "ended. The others took p50 2.3 ms, p99 12 ms, leaving out 6,000 without a result."
        ),
    ),
    # Two calls have no p99, however many transfers they hold.
    (
        {"parameters": {"rate": 0.0, "clients": 2, "bulk": 4_500}, "reads": 0},
        (
            "2 clients sent calls of 4,500 transfers, as fast as answers came: 900 transfers succeeded "
            "each second. A call took p50 2.3 ms."
        ),
    ),
    (
        {"committed": 0, "reads": 0, "aborted": {"lock_timeout": 26}, "refused": {"no_majority": 26}},
        "Nothing succeeded: 26 transfers aborted, so this run does not show how fast the bank pays.",
    ),
    ({"conserved": False}, FAILED_CHECK_TEXT),
    ({"replicas_agree": False}, FAILED_CHECK_TEXT),
]  # fmt: skip
# Successful operations per 100 ms, with an outage of 1.3 s that starts after 3 s.
BINS_WITH_GAP = [100] * 30 + [0] * 13 + [100] * 57
# Each case has the overrides for make_result(), and the sentences expected after the opening one.
FURTHER_CASES = [
    (
        {**REPLAY_OVERRIDES, "replay": {"busiest_payer": "0xab", "busiest_payments": 1_000}},
        [
            (
                "Account 0xab pays 50 % of the transfers, and pays one other cluster at a time. "
                "With --bulk 1000 it pays them all at once."
            )
        ],
    ),
    ({"parameters": {"bulk": 1_000}, "replay": {"busiest_payer": "0xab", "busiest_payments": 9_000}}, []),
    ({}, []),
    (
        {"aborted": {"lock_timeout": 100, "insufficient_funds": 900}},
        [
            (
                "1,000 transfers (10 %) moved no money: the sender has too little money (900), an account "
                "stayed locked too long (100)."
            )
        ],
    ),
    # So few aborts are not worth a sentence.
    ({"aborted": {"lock_timeout": 80}}, []),
    ({"refused": {"made_up": 1}}, ["1 transfer (0.0 %) moved no money: refused because made up (1)."]),
    (
        {"committed": 4_700, "aborted": {"lock_timeout": 2_600}, "refused": {"no_majority": 2_600}},
        [
            (
                "5,200 transfers (53 %) moved no money: an account stayed locked too long (2,600); "
                "refused because no majority answered (2,600)."
            )
        ],
    ),
    (
        {"refused": {"no_majority": 2_500}, "transfers": 9_000},
        ["2,500 operations (20 %) failed: refused because no majority answered (2,500)."],
    ),
    (
        {"committed": 4_000, "reads": 0, **STALLED},
        [
            (
                "Of 10,000 operations due, 10 had no answer at the end, and 5,990 had not been sent. "
                "The oldest had waited 6 s. The percentiles leave them out."
            )
        ],
    ),
    # Every run ends with operations under way.
    ({"due": 10_003, "unanswered": 3, "unsent": 0, "longest_unanswered_ms": 2.0}, []),
    (
        {"refused": {"no_majority": 990}, "unknown": 10},
        [
            (
                "1,000 transfers (10 %) moved no money or got no answer: "
                "refused because no majority answered (990); no answer in time (10)."
            ),
            (
                "10 transfers got no answer in time. The bank ran each once or not at all,"
                " and the check of all balances covers them."
            ),
        ],
    ),
    (
        {"unknown": 14},
        [
            (
                "14 transfers got no answer in time. The bank ran each once or not at all,"
                " and the check of all balances covers them."
            )
        ],
    ),
    (
        {"timeline": {"bin_ms": 100, "succeeded": BINS_WITH_GAP}},
        [
            (
                "Nothing succeeded for 1.3 s, 3 s after the load began: the usual causes are a failed leader "
                "and a machine that stalled."
            )
        ],
    ),
    # At five transfers a second, gaps are normal and are not reported.
    ({"timeline": {"bin_ms": 100, "succeeded": BINS_WITH_GAP}, "duration_s": 21.0,
      "committed": 55, "reads": 50, "parameters": {"rate": 5.0}}, []),
    ({"timeline": {"bin_ms": 100, "succeeded": BINS_WITH_GAP}, **REPLAY_OVERRIDES}, []),
    (
        {"generators": {"processor_share": [0.2, 0.93], "bottleneck": True}},
        ["The load generator used 93 % of a core: the bank may be able to do more than it was sent."],
    ),
    (
        {"machine_busy": 0.97},
        [
            (
                "The machine was saturated (97 % of its processor time was used): on a faster one, or "
                "without other programs, the figures are better."
            )
        ],
    ),
    (
        {"committed": 40, "reads": 0, "duration_s": 0.4, "parameters": {"rate": 100.0}},
        ["With 40 operations in 0.4 s, the figures are not reliable. Run the load for longer."],
    ),
    (
        {"sweep": [
            {"rate": 100.0, "throughput_tps": 99.0, "p99": 4.0},
            {"rate": 250.0, "throughput_tps": 251.0, "p99": 8.25},
            {"rate": 500.0, "throughput_tps": 300.0, "p99": 900.0},
            {"rate": 900.0, "throughput_tps": 899.0, "p99": 1.0},
        ]},
        ["At rising rates it kept up with 250 a second, with p99 8.2 ms."],
    ),
    (
        {"sweep": [
            {"rate": 500.0, "throughput_tps": 300.0, "due": 5_000, "unanswered": 10, "unsent": 1_990},
            {"rate": 900.0, "throughput_tps": 899.0, "due": 9_000, "unanswered": 3, "unsent": 0},
        ]},
        ["At rising rates, the percentiles leave out 2,000 operations without an answer at the end."],
    ),
]  # fmt: skip


@pytest.mark.parametrize(("overrides", "sentence"), OPENING_CASES)
def test_opening_sentence_summarizes_the_run(overrides: dict[str, Any], sentence: str) -> None:
    assert explain_result(make_result(**overrides))[0] == sentence


@pytest.mark.parametrize(("overrides", "sentences"), FURTHER_CASES)
def test_further_sentences_name_what_affected_the_figures(
    overrides: dict[str, Any], sentences: list[str]
) -> None:
    assert explain_result(make_result(**overrides))[1:] == sentences


@pytest.mark.parametrize(
    ("committed", "bulk", "shown"),
    [(99, 0, []), (100, 0, ["p99"]), (999, 0, ["p99"]), (1_000, 0, ["p99", "p999"]), (50_000, 5_000, [])],
)
def test_a_high_percentile_is_shown_only_of_enough_calls(committed: int, bulk: int, shown: list[str]) -> None:
    curve = [[50.0, 1.0], [99.0, 2.0], [99.9, 3.0]]
    result = make_result(committed=committed, reads=0, parameters={"bulk": bulk}, distribution=curve)
    displayed = Figures(result).for_display
    assert [name for name in ("p99", "p999") if displayed["latency_ms"][name]] == shown
    assert displayed["distribution"] == curve[: 1 + len(shown)]
    assert result["latency_ms"]["p999"], "the result itself keeps them"


def test_a_result_without_the_share_across_keeps_the_percentiles_of_each_kind() -> None:
    by_kind = {
        kind: {"throughput_tps": rate, "latency_ms": LATENCY}
        for kind, rate in (("intra", 5.0), ("cross", 895.0), ("read", 100.0))
    }
    shown = Figures(make_result(by_kind=by_kind)).for_display["by_kind"]
    assert [shown[kind]["latency_ms"]["p99"] for kind in ("intra", "cross")] == [None, LATENCY["p99"]]


def test_an_interrupted_replay_does_not_speak_as_if_the_whole_file_had_run() -> None:
    assert explain_result(make_result(**INTERRUPTED_REPLAY))[1:] == [
        "The replay got through 2,000 of the file's 1,000,000 transfers in 10 s: p50 2.3 ms, p99 12 ms."
    ]


def test_every_sentence_template_has_a_test_case() -> None:
    produced_sentences = {
        sentence
        for overrides, _ in (*OPENING_CASES, *FURTHER_CASES, (INTERRUPTED_REPLAY, None))
        for sentence in explain_result(make_result(**overrides))
    }
    for template in (*OPENING_SENTENCES, *FURTHER_SENTENCES):
        # Splitting at the braces puts the template's literal text at the even indexes.
        longest_literal = max(template.text.replace("}", "{").split("{")[::2], key=len)
        assert any(longest_literal in sentence for sentence in produced_sentences), template.text


def test_results_with_missing_figures_are_explained() -> None:
    """Such results come from earlier releases, and from runs in which no operation finished."""
    assert explain_result({"throughput_tps": 5.0}) == ["No operation completed in 0 s."]
    empty_result = {**RunMetrics().report(1.0), "parameters": {}, "conserved": True, "replicas_agree": True}
    assert explain_result(empty_result) == ["No operation completed in 1 s."]


@pytest.mark.parametrize(
    ("status", "progress", "sentence"),
    [
        ("cancelled", {}, "It was cancelled before anything was measured."),
        (
            "failed",
            {"ended": 3_400, "succeeded": 1_200, "seconds": 12.0},
            (
                "It failed after 12 s of measuring: 3,400 operations had ended, and 100 a second succeeded. "
                "Money and replicas were not checked."
            ),
        ),
    ],
)
def test_cancelled_or_failed_run_is_explained(status: str, progress: dict[str, Any], sentence: str) -> None:
    assert explain_unfinished_run(status, progress) == sentence


def test_cpu_usage_of_machine_and_generators() -> None:
    import os

    cores = os.cpu_count() or 1
    window = Window(began_s=10.0, ended_s=20.0, processor_s=4.0, stalled_s=0.1, machine_s=9.5 * cores)
    assert machine_busy([window]) == 0.95
    assert generator_usage([window])["bottleneck"] is False


def test_load_description_uses_singular_or_plural_for_clients() -> None:
    from consensus.benchmark.explain import describe_load
    from consensus.benchmark.options import BenchOptions

    assert describe_load(BenchOptions(clients=1)).startswith("1 client sends one")
    assert describe_load(BenchOptions(clients=1, rate=5)).startswith("1 client begins 5")
    assert describe_load(BenchOptions(clients=2)).startswith("2 clients send one")
    assert describe_load(BenchOptions(clients=2, rate=5)).startswith("2 clients begin 5")
