"""Each sentence about a benchmark follows from its figures, and none is said without its cause."""

from __future__ import annotations

from typing import Any

import pytest

from consensus.benchmark.explain import (
    FURTHER_SENTENCES,
    OPENING_SENTENCES,
    explain_result,
    explain_unfinished_run,
)
from consensus.benchmark.load import Window
from consensus.benchmark.metrics import RunMetrics
from consensus.benchmark.runner import generator_usage, machine_busy

LATENCY = {"mean": 3.0, "p50": 2.345, "p95": 9.0, "p99": 12.4, "p999": 20.0, "max": 30.0}


def result(**given: Any) -> dict[str, Any]:
    """Of an open loop that asked for 1,000 a second for ten seconds and got them; ``given`` differs."""
    parameters = {"clients": 10, "rate": 1_000.0, "replay": "", **given.pop("parameters", {})}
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
        **given,
    }


QUICK = "half of them took 2.3 ms or less, 99 of 100 at most 12 ms."
KEPT_UP = f"and the bank kept up: {QUICK}"
QUEUE = "the queue grew, so most of the latency is time spent in the queue."
UNSOUND = "The final check failed: money was not conserved, or replicas differ. This run is not valid."
REPLAY = {"parameters": {"replay": "x.paxos", "rate": 0.0}, "committed": 2_000, "reads": 0}
FIRSTS = [
    (
        {"balances_right": False},
        "The final check failed: the balances do not match the answers. This run is not valid.",
    ),
    ({}, f"1,000 transfers and reads a second were asked for, {KEPT_UP}"),
    (
        {"committed": 1_600, "reads": 180},
        (
            f"1,000 transfers and reads a second were asked for, 178 were answered: {QUEUE} "
            "Without queueing, one took about 56 ms."
        ),
    ),
    # By chance some fewer may come in a short time.
    (
        {"committed": 90, "reads": 0, "duration_s": 1.0, "parameters": {"rate": 100.0}},
        f"100 transfers a second were asked for, {KEPT_UP}",
    ),
    # What was aborted was answered, too: nothing queued up.
    (
        {"committed": 5_000, "reads": 0, "aborted": {"insufficient_funds": 5_000}},
        f"1,000 transfers a second were asked for, {KEPT_UP}",
    ),
    (
        {"parameters": {"rate": 0.0, "clients": 50}, "reads": 0},
        (
            "50 clients sent transfers one after the other, as fast as answers came: 900 were answered each "
            "second, half of them in 2.3 ms or less, 99 of 100 in at most 12 ms."
        ),
    ),
    (
        {"parameters": {"rate": 0.0, "clients": 1}, "committed": 0},
        (
            "1 client sent reads one after the other, as fast as answers came: 100 were answered each "
            "second, half of them in 2.3 ms or less, 99 of 100 in at most 12 ms."
        ),
    ),
    (
        {**REPLAY, "replay": {"length_s": 1_000_000, "speed": 100_000.0, "transfers": 2_000}},
        f"The 2,000 transfers of the file began on schedule: {QUICK}",
    ),
    (
        {**REPLAY, "replay": {"length_s": 60, "speed": 20.0, "transfers": 2_000}},
        f"The 2,000 transfers of the file were scheduled over 3 s, but took 10 s: {QUEUE}",
    ),
    # Of a release that did not say how long the file is.
    (REPLAY, f"The 2,000 transfers of the file began on schedule: {QUICK}"),
    ({"committed": 0, "reads": 0, "refused": {"not_leader": 9}}, "No operation completed in 10 s."),
    ({"conserved": False}, UNSOUND),
    ({"replicas_agree": False}, UNSOUND),
]  # fmt: skip
GAP = [100] * 30 + [0] * 13 + [100] * 57
FURTHERS = [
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
    ({"aborted": {"lock_timeout": 80}}, []),
    ({"refused": {"made_up": 3}}, ["3 were refused: made up (3)."]),
    (
        {"unknown": 14},
        [
            (
                "14 transfers got no answer in time. The bank ran each of them once or not at all,"
                " and the check of all balances covers them."
            )
        ],
    ),
    (
        {"timeline": {"bin_ms": 100, "succeeded": GAP}},
        [
            (
                "Nothing succeeded for 1.3 s, 3 s after the load began: the usual causes are a failed leader "
                "and a machine that stalled."
            )
        ],
    ),
    # Five transfers a second leave gaps by itself.
    ({"timeline": {"bin_ms": 100, "succeeded": GAP}, "duration_s": 21.0, "committed": 55, "reads": 50,
      "parameters": {"rate": 5.0}}, []),
    ({"timeline": {"bin_ms": 100, "succeeded": GAP}, **REPLAY}, []),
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
        ["40 operations in 0.4 s are too few for reliable figures. Run the load for longer."],
    ),
    (
        {"sweep": [
            {"rate": 100.0, "throughput_tps": 99.0, "p99": 4.0},
            {"rate": 250.0, "throughput_tps": 251.0, "p99": 8.25},
            {"rate": 500.0, "throughput_tps": 300.0, "p99": 900.0},
            {"rate": 900.0, "throughput_tps": 899.0, "p99": 1.0},
        ]},
        ["At rising rates it kept up with 250 a second, where 99 of 100 took at most 8.2 ms."],
    ),
]  # fmt: skip


@pytest.mark.parametrize(("given", "sentence"), FIRSTS)
def test_the_first_sentence_says_what_came_of_it(given: dict[str, Any], sentence: str) -> None:
    assert explain_result(result(**given))[0] == sentence


@pytest.mark.parametrize(("given", "sentences"), FURTHERS)
def test_others_name_what_else_shaped_the_figures(given: dict[str, Any], sentences: list[str]) -> None:
    assert explain_result(result(**given))[1:] == sentences


def test_every_sentence_has_a_case() -> None:
    said = {sentence for given, _ in (*FIRSTS, *FURTHERS) for sentence in explain_result(result(**given))}
    for one in (*OPENING_SENTENCES, *FURTHER_SENTENCES):
        fixed = max(one.text.replace("}", "{").split("{")[::2], key=len)
        assert any(fixed in sentence for sentence in said), one.text


def test_results_with_few_figures_are_explained() -> None:
    """Those of earlier releases, and of a run in which nothing ended."""
    assert explain_result({"throughput_tps": 5.0}) == ["No operation completed in 0 s."]
    empty = {**RunMetrics().report(1.0), "parameters": {}, "conserved": True, "replicas_agree": True}
    assert explain_result(empty) == ["No operation completed in 1 s."]


@pytest.mark.parametrize(
    ("status", "progress", "sentence"),
    [
        ("cancelled", {}, "It was cancelled before anything was measured."),
        (
            "failed",
            {"ended": 3_400, "seconds": 12.0},
            (
                "It failed after 12 s of measuring: 3,400 operations had ended, 283 a second. "
                "Money and replicas were not checked."
            ),
        ),
    ],
)
def test_a_run_that_was_cut_short(status: str, progress: dict[str, Any], sentence: str) -> None:
    assert explain_unfinished_run(status, progress) == sentence


def test_how_busy_machine_and_generators_were() -> None:
    import os

    cores = os.cpu_count() or 1
    window = Window(10.0, 20.0, 4.0, 0.1, machine_s=9.5 * cores)
    assert machine_busy([window]) == 0.95
    assert generator_usage([window])["bottleneck"] is False


def test_the_announced_verb_agrees_with_the_number_of_clients() -> None:
    from consensus.benchmark.announce import describe_load
    from consensus.benchmark.options import BenchOptions

    assert describe_load(BenchOptions(clients=1)).startswith("1 client sends one")
    assert describe_load(BenchOptions(clients=1, rate=5)).startswith("1 client begins 5")
    assert describe_load(BenchOptions(clients=2)).startswith("2 clients send one")
    assert describe_load(BenchOptions(clients=2, rate=5)).startswith("2 clients begin 5")
