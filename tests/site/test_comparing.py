"""Comparing benchmark runs: each run has a distinct title, and parameters appear under readable labels."""

from __future__ import annotations

import re
from typing import Any

import msgspec
import pytest

from consensus.benchmark.options import DEFAULT_BANK_SIZES, BenchOptions
from consensus.benchmark.parameters import LABELS
from tests.site.fakes import Site


def make_run(
    number: int, tps: float, engine: str = "paxos", name: str = "mine", **parameters: Any
) -> dict[str, Any]:
    latency = {"p50": 1.0, "p99": 2.0}
    result = {"throughput_tps": tps, "latency_ms": latency, "parameters": {"engine": engine, **parameters}}
    return {"id": number, "name": name, "parameters": {"engine": engine}, "result": result}


def test_title_names_the_engine_unless_it_is_paxos_or_already_in_the_name() -> None:
    from bankweb.benchmarks.pages import title

    assert title(make_run(4, 1.0)) == "Run 4: mine"
    assert title(make_run(5, 1.0, "postgres")) == "Run 5: mine on PostgreSQL"
    assert title(make_run(5, 1.0, "postgres", "PostgreSQL, default")) == "Run 5: PostgreSQL, default"


@pytest.mark.parametrize(
    ("parameters", "ending"),
    [
        ({"epochs": 10}, ", sent in bulks"),
        ({"bulk": 500}, ", sent in bulks"),
        ({"epochs": 10, "bulk": 0}, ""),
    ],
)
def test_title_says_if_a_run_was_sent_in_bulks(parameters: dict[str, int], ending: str) -> None:
    from bankweb.benchmarks.pages import title

    assert title({"id": 4, "name": "mine", "parameters": parameters}) == f"Run 4: mine{ending}"


def test_a_list_leaves_out_the_settings_that_all_made_up_names_share() -> None:
    from bankweb.benchmarks.api import name_of
    from bankweb.benchmarks.pages import shared_settings, title

    def listed(*settings: dict[str, Any]) -> list[str]:
        rows = [{"id": 1, "name": name_of({}, one), "parameters": one} for one in settings]
        rows.append({"id": 2, "name": "5 seconds", "parameters": {}})
        return [title(row, shared_settings(rows)).partition(": ")[2] for row in rows]

    ten, fifty = ({"duration": 5, "cross_shard": share} for share in (10.0, 50.0))
    assert listed(ten, fifty) == ["10 % across clusters", "50 % across clusters", "5 seconds"]
    assert listed(ten) == ["5 seconds, 10 % across clusters", "5 seconds"]
    assert listed(ten, {"duration": 5}) == ["5 seconds, 10 % across clusters", "5 seconds", "5 seconds"]


def test_a_name_that_the_site_made_up_is_shown_in_the_words_of_the_form() -> None:
    from bankweb.benchmarks.pages import plain_name

    parameters = {"duration": 5, "cross_shard": 50.0, "balance": 100_000}
    row = {"name": "custom, duration 5, cross shard 50, balance 100000", "parameters": parameters}
    assert plain_name(row) == "5 seconds, 50 % across clusters, initial balance 100,000"
    assert plain_name({**row, "name": "duration 5"}) == "duration 5", "a user's name stays"
    assert plain_name({"name": "custom", "parameters": {}}) == "custom"


def test_every_parameter_has_a_label() -> None:
    option_names = {field.name for field in msgspec.structs.fields(BenchOptions)}
    of_epochs = {
        "epochs",
        "placement",
        "newcomers",
        "max_moves",
        "move_price",
        "fade",
        "balance",
        "load_slack",
    }
    assert option_names | of_epochs | {*DEFAULT_BANK_SIZES, "engine", "preset"} == LABELS.keys()


def test_differing_parameters_have_readable_labels_and_values() -> None:
    from bankweb.benchmarks.pages import differing_parameters

    runs = [
        make_run(1, 1.0, cross_pct=20.0, rate=1_000.0, seed=1, preset=None),
        make_run(2, 1.0, "postgres", cross_pct=0.0, rate=0.0, seed=1, preset="default"),
    ]
    assert differing_parameters(runs) == [
        ("Preset", ["–", "default"]),
        ("System", ["Paxos Bank", "PostgreSQL"]),
        ("Rate per second", ["1,000", "as fast as it goes"]),
        ("Across clusters, %", ["20", "0"]),
    ]


@pytest.mark.parametrize(
    ("throughputs", "sentence"),
    [
        ([100.0], ""),
        ([100.0, 103.0], "All did about 103 operations a second."),
        (
            [5_200.0, 2_600.0],
            "Run 1 was 2.0 times as fast as run 2: 5,200 operations a second against 2,600.",
        ),
        ([0.0, 9.0], "Run 2 did most: 9 operations a second."),
    ],
)
def test_comparison_sentence_summarizes_the_throughputs(throughputs: list[float], sentence: str) -> None:
    from bankweb.benchmarks.pages import comparison_sentence

    assert (
        comparison_sentence([make_run(number, tps) for number, tps in enumerate(throughputs, 1)]) == sentence
    )


def test_comparison_sentence_names_a_parameter_only_if_no_other_differs() -> None:
    from bankweb.benchmarks.pages import comparison_sentence

    slow = make_run(1, 100.0, cross_pct=50.0, clients=1)
    assert comparison_sentence([slow, make_run(2, 200.0, cross_pct=10.0, clients=1)]).startswith(
        "With 10 % across clusters, it was 2.0 times as fast as with 50 % across clusters:"
    )
    assert " with " not in comparison_sentence([slow, make_run(2, 200.0, cross_pct=10.0, clients=9)])


@pytest.mark.parametrize(("committed", "words"), [(9_990, "limited to 1,000"), (7_000, "queued")])
def test_a_rate_counts_as_the_limit_only_if_the_run_reached_it(committed: int, words: str) -> None:
    from bankweb.benchmarks.pages import pace_sentence

    run = make_run(1, committed / 10, rate=1_000.0)
    run["result"] |= {"committed": committed, "duration_s": 10.0}
    assert words in pace_sentence(run)


async def test_comparison_page_shows_titles_and_labels(site: Site) -> None:
    from bankweb.benchmarks.models import Benchmark, records
    from bankweb.runs.records import DONE, now

    run_ids = []
    long_name = "custom, duration 5, cross shard 50"
    for engine, name in (("paxos", long_name), ("postgres", "mine")):
        cross_pct = float(len(engine))  # any value that differs between the runs
        run = make_run(1, 5.0, engine, cross_pct=cross_pct, rate=1_000.0 * (name == "mine"))
        common_fields = {"created": now(), "actor": "a", "name": name, "bank": "private", "status": DONE}
        row = Benchmark(**common_fields, parameters=run["parameters"], result=run["result"])
        await records.add(row)
        run_ids.append(row.pk)
    await site.sign_in()
    query = f"?run={run_ids[0]}&run={run_ids[1]}"
    for old_url, url in (
        ("/benchmarks/compare/", "/benchmarks/"),
        (f"/benchmarks/compare/{query}", f"/benchmarks/{query}"),
    ):
        assert (await site.get(old_url, token=None)).headers["location"] == url
    assert "Side by side" not in (await site.get("/benchmarks/?run=", token=None)).text, "nothing is ticked"
    page = (await site.get(f"/benchmarks/{query}", token=None)).text
    assert f"{run_ids[1]}: mine on PostgreSQL</th>" in page
    assert f">Run {run_ids[0]}</th>" in page and f"{run_ids[0]}: {long_name}</a>" in page
    assert "Across clusters, %" in page and "cross_pct" not in page
    assert f"Run {run_ids[1]} was limited to 1,000." in page and page.count("was limited") == 1


async def test_the_compared_runs_set_the_scale_of_the_bars(site: Site) -> None:
    from bankweb.benchmarks.models import Benchmark, records
    from bankweb.runs.records import DONE, now

    for tps in (4_000.0, 200.0, 50.0):
        run = make_run(1, tps)
        common_fields = {"created": now(), "actor": "a", "name": "mine", "bank": "private", "status": DONE}
        await records.add(Benchmark(**common_fields, parameters=run["parameters"], result=run["result"]))
    await site.sign_in()
    slowest = (await records.newest(1))[0].pk
    for query, widths, beyond in (
        ("", ["1", "5", "100"], 0),
        ("?run=", ["1", "5", "100"], 0),
        (f"?run={slowest}", ["25", "100"], 1),  # an unticked run that is four times as fast has its bar
    ):
        page = (await site.get(f"/benchmarks/{query}", token=None)).text
        assert re.findall(r'<rect width="(\d+)%" height="100%" rx="5"', page) == widths
        assert page.count("off the scale") == beyond
    for query in ("", f"?run={slowest - 1}"):
        page = (await site.get(f"/benchmarks/{query}", token=None)).text
        assert re.search(rf'<li data-tint="2">\s*<input type="checkbox"\s*id="choose-{slowest - 1}"', page)
