"""Tests ``manage.py partition``: its JSON output, its files and its errors.

Also tests the portfolio of searches that the command runs. ``km1`` is the cost that the searches minimize.
"""

import argparse
import itertools
import json
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from consensus.cli import partition as partition_command
from consensus.redistribution.partitioner import hmetis, mtkahypar_engine
from consensus.redistribution.partitioner.empty_blocks import filled
from consensus.redistribution.partitioner.hypergraph import block_weights, costs, limits
from consensus.redistribution.partitioner.labels import assignment, block_numbers
from consensus.redistribution.partitioner.portfolio import partition
from tests.redistribution.graphs import communities, graph_of, least_km1

pytestmark = pytest.mark.long


def run_partition(*arguments: str) -> int:
    parser = argparse.ArgumentParser()
    partition_command.add_arguments(parser)
    return partition_command.main(vars(parser.parse_args(arguments)))


@pytest.fixture
def graph_file(tmp_path: Path) -> Path:
    vertices, nets = communities(groups=12, size=20, inside=80, across=60, seed=4)
    hmetis.write(tmp_path / "a.hgr", graph_of(vertices, nets))
    return tmp_path / "a.hgr"


def test_json_matches_output_file_and_same_seed_repeats_result(
    graph_file: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    output_file = graph_file.with_suffix(".part")
    documents: list[Any] = []
    for _ in range(2):
        assert (
            run_partition(str(graph_file), "--k", "3", "--seed", "7", "--output", str(output_file), "--json")
            == 0
        )
        documents.append(json.loads(capsys.readouterr().out))
    graph = hmetis.read(graph_file)
    part = hmetis.read_partition(output_file, graph.vertices, 3)
    first_document = documents[0]
    assert (first_document["km1"], first_document["cut"]) == costs(graph, part)
    assert first_document["sizes"] == np.bincount(part, minlength=3).tolist()
    assert first_document["imbalance"] <= 0.03
    assert {key: first_document[key] for key in ("km1", "sizes")} == {
        key: documents[1][key] for key in ("km1", "sizes")
    }
    assert first_document["km1"] <= 60  # at most the 60 nets across communities are cut


@pytest.mark.parametrize("has_initial_partition", [False, True])
def test_progress_counts_every_search_and_ends_with_the_final_cost(
    graph_file: Path, capsys: pytest.CaptureFixture[str], has_initial_partition: bool
) -> None:
    start_file = graph_file.with_suffix(".start")
    hmetis.write_partition(start_file, (np.arange(hmetis.read(graph_file).vertices) % 3).astype(np.int32))
    from_option = ["--from", str(start_file)] if has_initial_partition else []
    assert run_partition(str(graph_file), "--k", "3", "--json", "--progress", *from_option) == 0
    captured = capsys.readouterr()
    progress = [json.loads(line)["progress"] for line in captured.err.splitlines()]
    assert [report["done"] for report in progress] == list(range(progress[0]["of"] + 1))
    assert (progress[0]["km1"], progress[-1]["km1"]) == (None, json.loads(captured.out)["km1"])


def test_initial_partition_is_improved(graph_file: Path, capsys: pytest.CaptureFixture[str]) -> None:
    graph = hmetis.read(graph_file)
    start_file = graph_file.with_suffix(".start")
    hmetis.write_partition(start_file, (np.arange(graph.vertices) % 4).astype(np.int32))
    assert run_partition(str(graph_file), "--k", "4", "--from", str(start_file), "--json") == 0
    initial_km1 = costs(graph, hmetis.read_partition(start_file, graph.vertices, 4))[0]
    assert json.loads(capsys.readouterr().out)["km1"] < initial_km1


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--k", "1"], "--k: must be"),
        (["--k", "3", "--epsilon", "-1"], "--epsilon: must be"),
        (["--k", "3", "--seed", "-1"], "--seed: must be"),
        (["--k", "3", "--from", "/nowhere"], "/nowhere: No such file"),
    ],
)
def test_usage_errors(
    graph_file: Path, arguments: list[str], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_partition(str(graph_file), *arguments) == 2
    captured = capsys.readouterr()
    assert message in captured.err
    assert captured.out == ""


def test_portfolio_is_within_two_percent_of_optimum_on_tiny_graphs() -> None:
    portfolio_costs, optimal_costs = [], []
    for seed in range(12):
        rng = np.random.default_rng(seed)
        nets = [(int(rng.integers(1, 9)), tuple(rng.integers(0, 8, 3).tolist())) for _ in range(14)]
        graph = graph_of(8, nets)
        limit = limits(graph, k=2, epsilon=0.25)
        optimal_km1 = least_km1(8, nets, k=2, limit=(int(limit[0]), 8), load=[1] * 8)
        result = partition(graph, 2, limit, seed)
        assert optimal_km1 is not None
        assert result.overload == 0
        assert result.km1 >= optimal_km1
        portfolio_costs.append(result.km1)
        optimal_costs.append(optimal_km1)
    assert sum(portfolio_costs) <= 1.02 * sum(optimal_costs)


def test_renumbering_blocks_keeps_most_accounts_in_place() -> None:
    graph = graph_of(6, [(1, (0, 1))])
    current = np.array([0, 0, 1, 1, 2, 2], dtype=np.int32)
    part = np.array([2, 2, 0, 0, 1, 0], dtype=np.int32)
    assert block_numbers(graph, part, current, 3)[part].tolist() == [0, 0, 1, 1, 2, 1]
    # The renumbering solves an assignment problem. No swap of two rows' columns may lower the total cost.
    rng = np.random.default_rng(3)
    cost = rng.integers(-50, 50, (6, 6))
    column_by_row = assignment(cost)
    assert sorted(column_by_row) == list(range(6))
    swaps = [(a, b) for a in range(6) for b in range(a)]
    for a, b in swaps:
        assert (
            cost[a, column_by_row[a]] + cost[b, column_by_row[b]]
            <= cost[a, column_by_row[b]] + cost[b, column_by_row[a]]
        )


def test_warns_about_options_that_mtkahypar_ignores(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    graph_path, start_file = tmp_path / "a.hgr", tmp_path / "a.part"
    graph_path.write_text("1 2\n1 2\n")
    start_file.write_text("0\n1\n")
    monkeypatch.setattr(mtkahypar_engine, "partition", lambda *_: np.array([0, 1], dtype=np.int32))
    monkeypatch.setattr(partition_command, "_print_result", lambda *_: 0)
    assert (
        run_partition(
            str(graph_path), "--k", "2", "--engine", "mtkahypar", "--from", str(start_file), "--progress"
        )
        == 0
    )
    warnings = capsys.readouterr().err
    assert "--from has no effect" in warnings
    assert "--progress has no effect" in warnings


@pytest.mark.parametrize(("k", "empty_count"), [(4, 0), (6, 2)])
def test_blocks_are_filled_where_that_is_free_and_the_others_are_named(tmp_path, capsys, k, empty_count):
    hmetis.write(tmp_path / "a.hgr", graph_of(8, [(1, [first, first + 1]) for first in range(0, 8, 2)]))
    start, output = tmp_path / "start", tmp_path / "output"
    start.write_text("0\n" * 8)
    options = ("--k", str(k), "--epsilon", "10", "--from", str(start), "--output", str(output), "--json")
    assert run_partition(str(tmp_path / "a.hgr"), *options) == 0
    out, err = capsys.readouterr()
    result = json.loads(out)
    empty = [str(block) for block in range(k) if str(block) not in output.read_text().split()]
    assert (result["km1"], len(empty), result["sizes"].count(0)) == (0, empty_count, empty_count)
    assert f"blocks {' and '.join(empty)}" in err if empty else not err


def test_a_block_stays_empty_only_if_every_split_of_another_raises_the_cost():
    random, vertices, k = np.random.default_rng(1), 7, 5
    for _ in range(60):
        nets = [(1, random.choice(vertices, random.integers(2, 5), replace=False).tolist()) for _ in range(4)]
        graph = graph_of(vertices, nets, random.integers(0, 4, vertices).tolist())
        before = random.integers(0, 3, vertices).astype(np.int32)
        after = filled(graph, before, k)
        assert costs(graph, after) == costs(graph, before) and set(before) <= set(after)
        assert (block_weights(graph, after, k).max(0) <= block_weights(graph, before, k).max(0)).all()
        for empty in sorted(set(range(k)) - set(after))[:1]:
            for moves in itertools.product((False, True), repeat=vertices):
                if len(set(after[list(moves)])) > 1:
                    continue
                other = np.where(moves, empty, after).astype(np.int32)
                assert len(set(other)) <= len(set(after)) or costs(graph, other) > costs(graph, after)
