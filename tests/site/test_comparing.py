"""Comparing benchmark runs: each run has a distinct title, and parameters appear under readable labels."""

import datetime
import re
from types import SimpleNamespace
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
    result |= {"committed": round(10 * tps), "duration_s": 10.0}
    row = {"id": number, "name": name, "bank": "private", "commit": "", "marks": []}
    return row | {"parameters": {"engine": engine}, "result": result}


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


def test_titles_and_ratios_use_the_measured_share_across() -> None:
    from bankweb.benchmarks.pages import plain_name

    row = {"name": "custom, cross shard 20", "parameters": {"cross_shard": 20.0}, "bank": "shown"}
    assert plain_name(row) == "20 % across clusters asked for"
    assert plain_name(row | {"cross_shard_pct": 65.8}) == "66 % across clusters"
    moved = changed(make_run(1, 100, cross_pct=20.0), cross_shard_pct=65.8)
    text = said(moved, changed(make_run(2, 200, cross_pct=0.0), cross_shard_pct=0.0))
    assert "run 1 with 66 % across" in text and "20 %" not in text


def test_only_runs_of_the_newest_load_are_compared_unasked() -> None:
    from bankweb.benchmarks.comparison import unasked

    loads = [{"clients": 20}, {"bulk": 5_000}, {"clients": 20, "seed": 7, "duration": 9.0}, {"clients": 2}]
    assert unasked([{"id": number, "parameters": load} for number, load in enumerate(loads)]) == [0, 2]
    assert unasked([]) == []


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


def compared(*runs: dict[str, Any]) -> list[Any]:
    from bankweb.benchmarks.comparison import Run

    return [Run(run) for run in runs]


def said(*runs: dict[str, Any]) -> str:
    from bankweb.benchmarks.comparison import finding

    headline, notes = finding(compared(*runs))
    return " | ".join((headline, *notes))


def changed(run: dict[str, Any], **figures: Any) -> dict[str, Any]:
    return run | {"result": run["result"] | figures}


def with_aborts(run: dict[str, Any], percent: int) -> dict[str, Any]:
    aborted = run["result"]["committed"] * percent // (100 - percent)
    return changed(run, aborted={"insufficient_funds": aborted})


def replay_of(number: int, tps: float, file: str, length_s: float = 0) -> dict[str, Any]:
    run = changed(make_run(number, tps, replay=f"/tmp/copy-{number}"), replay={"length_s": length_s})
    return run | {"parameters": {"replay": file}}


def test_differing_parameters_have_readable_labels_and_values() -> None:
    from bankweb.benchmarks.comparison import setting_rows

    runs = compared(
        make_run(1, 1.0, cross_pct=20.0, rate=1_000.0, seed=1, preset=None) | {"bank": "shown"},
        make_run(2, 1.0, "postgres", cross_pct=0.0, rate=0.0, seed=1, preset="default"),
    )
    assert setting_rows(runs) == [
        ("Bank", ["live", "private"]),
        ("Preset", ["–", "default"]),
        ("System", ["Paxos Bank", "PostgreSQL"]),
        ("Rate per second", ["1,000", "as fast as it goes"]),
        ("Across clusters, % asked for", ["20", "0"]),
    ]


def test_a_setting_that_a_load_ignores_is_neither_shown_nor_given_as_a_cause() -> None:
    from bankweb.benchmarks.comparison import setting_rows

    replay = replay_of(1, 100, "a.csv")
    replay["result"]["parameters"] |= {"duration_s": 5.0, "amount_max": 10}
    rows = dict(setting_rows(compared(replay, make_run(2, 100, duration_s=9.0, amount_max=10))))
    assert rows["Seconds"] == ["–", "9"] and "Greatest amount" not in rows
    runs = (make_run(run, 100 * run, population="communities", cross_pct=10.0 * run) for run in (1, 2))
    assert "had the same load" in said(*runs)


FAULT = [SimpleNamespace(kind="fault")]


@pytest.mark.parametrize(
    ("fast", "slow", "named"),
    [
        (make_run(1, 200, cross_pct=10.0), make_run(2, 100, cross_pct=50.0), ["10 % across", "50 % across"]),
        (make_run(1, 200, clients=9), make_run(2, 100, clients=2, seed=5), ["9 clients", "2 clients"]),
        (
            make_run(1, 200, clients=9, bulk=5),
            make_run(2, 100, clients=2, bulk=0),
            ["calls of 5", "single transfers"],
        ),
        (make_run(1, 200), make_run(2, 100) | {"bank": "shown"}, ["a private bank", "the live bank"]),
        (make_run(1, 200), make_run(2, 100) | {"marks": FAULT}, ["a fault"]),
        (make_run(1, 200), make_run(2, 100) | {"commit": "abc"}, ["commit abc"]),
        (make_run(1, 200, rate=900.0), make_run(2, 100, rate=0.0), ["rate per second 900", "queued"]),
        (with_aborts(make_run(1, 200, clients=9), 5), make_run(2, 100, clients=2), ["9 clients"]),
        (
            changed(make_run(1, 200, transfer_seed=2), cross_shard_pct=7.0),
            changed(make_run(2, 100, transfer_seed=3), cross_shard_pct=66.0),
            ["7 % across clusters", "66 % across clusters"],
        ),
    ],
)
def test_a_ratio_names_what_sets_the_runs_apart(fast: Any, slow: Any, named: list[str]) -> None:
    text = said(slow, fast)
    assert "un 1 was 2.0 times as fast as run 2" in text
    assert [words for words in named if words not in text] == []
    assert "seed" not in text


@pytest.mark.parametrize(
    ("first", "second", "facts"),
    [
        (with_aborts(make_run(1, 890), 11), with_aborts(make_run(2, 520), 48), ["11 % in run 1", "48 %"]),
        (with_aborts(make_run(1, 940), 6), make_run(2, 940), ["6.0 % in run 1"]),
        (make_run(1, 3_440, rate=0.0), make_run(2, 200, rate=200.0), ["Run 2 was limited to 200"]),
        (make_run(1, 900, mix="smallbank"), make_run(2, 200), ["smallbank in run 1", "transfers in run 2"]),
        (make_run(1, 900, read_pct=100.0), make_run(2, 200), ["only reads in run 1"]),
        (make_run(1, 900, population="communities"), make_run(2, 200), ["communities in run 1"]),
        (
            make_run(1, 900, population="communities", bill_pct=10.0),
            make_run(2, 200, population="communities"),  # as stored before there were bills
            ["shared bills in run 1", "communities in run 2"],
        ),
        (replay_of(1, 900, "a.csv"), replay_of(2, 200, "b.csv"), ["different files"]),
        (replay_of(1, 900, "a.csv"), make_run(2, 200), ["a file in run 1", "transfers in run 2"]),
        (replay_of(1, 900, "a.csv"), replay_of(2, 200, "a.csv", length_s=10), ["Run 2 kept to the times"]),
        (make_run(1, 900), changed(make_run(2, 0), aborted={"x": 9}), ["Nothing succeeded in run 2"]),
        (make_run(1, 900), changed(make_run(2, 200), conserved=False), ["Run 2 failed its final check"]),
    ],
)
def test_unlike_runs_get_no_ratio_but_both_rates(first: Any, second: Any, facts: list[str]) -> None:
    from bankweb.benchmarks.comparison import figure_rows

    text = said(first, second)
    assert "as fast" not in text and "All did about" not in text
    assert [fact for fact in facts if fact not in text.partition(" | ")[0]] == []
    assert {"Succeeded a second", "Answered a second"} <= dict(figure_rows(compared(first, second))).keys()


def test_without_aborts_as_many_are_answered_as_succeed() -> None:
    from bankweb.benchmarks.comparison import figure_rows

    short = changed(make_run(1, 6_272), committed=600, duration_s=0.096)
    rows = dict(figure_rows(compared(short, with_aborts(make_run(2, 500), 50))))
    assert (rows["Succeeded a second"], rows["Answered a second"]) == (["6,272", "500"], ["6,272", "1,000"])


def test_equal_runs_are_not_called_different() -> None:
    assert said(make_run(1, 100)) == ""
    assert said(make_run(1, 100), make_run(2, 103)) == "All did about 103 operations a second"
    for runs in (
        (make_run(1, 150, seed=1), make_run(2, 100, seed=2, transfer_seed=7)),
        (replay_of(1, 150, "a.csv"), replay_of(2, 100, "a.csv")),
    ):
        assert "as fast" not in said(*runs) and "33 % apart" in said(*runs)


@pytest.mark.parametrize(("tps", "words"), [(999, "limited to 1,000"), (700, "queued")])
def test_a_rate_counts_as_the_limit_only_if_the_run_reached_it(tps: int, words: str) -> None:
    assert words in said(make_run(1, tps, rate=1_000.0))


async def test_comparison_page_shows_titles_and_labels(site: Site) -> None:
    from bankweb.benchmarks.models import Benchmark, records
    from bankweb.runs.records import DONE, now

    run_ids = []
    long_name = "custom, duration 5, cross shard 50"
    for engine, name in (("paxos", long_name), ("postgres", "mine")):
        cross_pct = float(len(engine))  # any value that differs between the runs
        run = make_run(1, 1_000.0, engine, cross_pct=cross_pct, rate=1_000.0 * (name == "mine"))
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
    assert f"Run {run_ids[1]} was limited to 1,000 a second" in page and page.count("was limited") == 1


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


def test_the_list_says_what_its_figures_of_a_run_in_epochs_cover() -> None:
    from bankweb.benchmarks.pages import _load_of

    run = changed(make_run(1, 1.0, placement="ours", newcomers="beside"), cross_shard_pct=3.0)
    plain, in_epochs = map(_load_of, compared(run, changed(run, epochs=[])))
    assert plain == "3 % of transfers cross"
    assert in_epochs.endswith(f"{plain}, counted from epoch 1 and without the time of moves")


def test_zero_most_moves_are_shown_as_no_limit() -> None:
    from bankweb.benchmarks.comparison import setting_rows

    runs = compared(make_run(1, 1.0, max_moves=0), make_run(2, 1.0, max_moves=5), make_run(3, 1.0))
    assert ("Most moves", ["no limit", "5", "–"]) in setting_rows(runs)


async def test_compare_leads_to_the_last_run_that_can_be_compared(site: Site) -> None:
    from bankweb.benchmarks.models import Benchmark, records
    from bankweb.runs.records import now
    from consensus.benchmark.metrics import RunMetrics

    links = []
    for mix in ("transfers", "smallbank", None, "transfers"):
        figures = {"parameters": {"mix": mix}, "conserved": True, "replicas_agree": True, "committed": 9}
        result = RunMetrics().report(1.0) | figures | {"throughput_tps": 9.0} if mix else None
        status = "done" if mix else "failed"
        row = Benchmark(created=now(), name="x", status=status, bank="private", parameters={}, result=result)
        await records.add(row)
        page = (await site.get(f"/benchmarks/{row.pk}/")).text
        link = re.search(r'href="([^"]*)">Compare<', page)
        links.append(link and [int(run) - row.pk for run in re.findall(r"run=(\d+)", link[1])])
    assert links == [[0], [0], None, [-3, 0]]


def test_a_comparison_has_the_size_of_every_cluster() -> None:
    from bankweb.benchmarks.comparison import Run, setting_rows
    from consensus.supervisor.temporary_bank import sizes_of

    def run_on(*sizes: int) -> Run:
        clusters = [SimpleNamespace(members=range(size)) for size in sizes]
        bank = SimpleNamespace(clusters=clusters, accounts=9, initial_balance=1)
        return Run(make_run(1, 1.0, **sizes_of(bank)))

    rows = dict(setting_rows([run_on(3, 5, 5), run_on(5, 5, 7), run_on(3, 3, 3)]))
    assert rows[LABELS["nodes"]] == ["3, 5, 5", "5, 5, 7", "3"]


@pytest.mark.long
def test_communities_of_an_earlier_release_are_not_said_to_have_had_bills(transactional_db: None) -> None:
    from django.db import connection
    from django.db.migrations.executor import MigrationExecutor

    from bankweb.benchmarks.comparison import unasked
    from bankweb.benchmarks.models import Benchmark
    from bankweb.benchmarks.plan import preview_run

    communities, others = {"preset": "communities"}, [{}, {"preset": "communities", "bulk": 100}]
    MigrationExecutor(connection).migrate([("benchmarks", "0003_refusals_and_across")])
    try:
        for parameters in (communities, *others):
            Benchmark.objects.create(parameters=parameters, created=datetime.datetime.now(datetime.UTC))
    finally:
        executor = MigrationExecutor(connection)
        executor.migrate(executor.loader.graph.leaf_nodes())
    stored, *unchanged = Benchmark.objects.order_by("pk").values_list("parameters", flat=True)
    assert (
        preview_run(stored)[0] == preview_run({**communities, "bills": 0})[0] != preview_run(communities)[0]
    )
    assert unasked([{"id": 2, "parameters": communities}, {"id": 1, "parameters": stored}]) == [2]
    assert unchanged == others
