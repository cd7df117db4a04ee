"""Runs beside each other: names that differ, and words in place of the names of parameters."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from consensus.benchmark.options import DEFAULT_BANK_SIZES, BenchOptions
from consensus.benchmark.words import LABELS
from tests.site.fakes import Site


def row(
    number: int, tps: float, engine: str = "paxos", name: str = "mine", **parameters: Any
) -> dict[str, Any]:
    latency = {"p50": 1.0, "p99": 2.0}
    result = {"throughput_tps": tps, "latency_ms": latency, "parameters": {"engine": engine, **parameters}}
    return {"id": number, "name": name, "parameters": {"engine": engine}, "result": result}


def test_the_same_load_on_two_systems_has_two_names() -> None:
    from bankweb.benchmarks.comparing import title

    assert title(row(4, 1.0)) == "4: mine"
    assert title(row(5, 1.0, "postgres")) == "5: mine on PostgreSQL"
    assert title(row(5, 1.0, "postgres", "PostgreSQL, default")) == "5: PostgreSQL, default"


def test_every_parameter_has_words() -> None:
    assert {field.name for field in msgspec.structs.fields(BenchOptions)} | {
        *DEFAULT_BANK_SIZES,
        "engine",
        "preset",
    } == LABELS.keys()


def test_what_differs_is_in_words() -> None:
    from bankweb.benchmarks.comparing import differing_parameters

    rows = [
        row(1, 1.0, cross_pct=20.0, rate=1_000.0, seed=1, preset=None),
        row(2, 1.0, "postgres", cross_pct=0.0, rate=0.0, seed=1, preset="default"),
    ]
    assert differing_parameters(rows) == [
        ("Preset", ["–", "default"]),
        ("System", ["Paxos Bank", "PostgreSQL"]),
        ("Rate per second", ["1,000", "as fast as it goes"]),
        ("Across clusters, %", ["20", "0"]),
    ]


@pytest.mark.parametrize(
    ("figures", "words"),
    [
        ([100.0], ""),
        ([100.0, 103.0], "All did about 103 operations a second."),
        (
            [5_200.0, 2_600.0],
            "“1: mine” did most: 5,200 operations a second, 2.0 times as many as “2: mine” (2,600).",
        ),
        ([0.0, 9.0], "“2: mine” did most: 9 operations a second."),
    ],
)
def test_the_comparison_says_what_it_shows(figures: list[float], words: str) -> None:
    from bankweb.benchmarks.comparing import comparison_sentence

    assert comparison_sentence([row(number, tps) for number, tps in enumerate(figures, 1)]) == words


async def test_the_page_has_the_names(site: Site) -> None:
    from bankweb.benchmarks.models import Benchmark
    from bankweb.benchmarks.records import records
    from bankweb.runs.records import DONE, now

    keys = []
    for engine in ("paxos", "postgres"):
        made = row(1, 5.0, engine, cross_pct=float(len(engine)))
        over = {"created": now(), "actor": "a", "name": "mine", "bank": "private", "status": DONE}
        stored = Benchmark(**over, parameters=made["parameters"], result=made["result"])
        await records.add(stored)
        keys.append(stored.pk)
    await site.sign_in()
    page = (await site.get(f"/benchmarks/compare/?run={keys[0]}&run={keys[1]}", token=None)).text
    assert f'<a href="/benchmarks/{keys[1]}/">{keys[1]}: mine on PostgreSQL</a>' in page
    assert "Across clusters, %" in page and "cross_pct" not in page
