"""Tests hypergraphs (merging of equal nets, costs and limits), and reading and writing hMETIS files.

A *net* is a hyperedge, and its *pins* are the vertices that it connects.
"""

from pathlib import Path

import numpy as np
import pytest
from hypothesis import strategies as st

from benchmarks import partition as partition_bench
from consensus.redistribution.partitioner import hmetis
from consensus.redistribution.partitioner.hgr import HmetisError
from consensus.redistribution.partitioner.hypergraph import costs, imbalances, limits
from tests.hypothesis_samples import sampled
from tests.redistribution.graphs import Net, graph_of, reference_costs, small_cases


@sampled(small_cases(), st.randoms(use_true_random=False))
def test_costs_match_the_reference_implementation(
    case: tuple[int, list[Net], list[int], int], random: object
) -> None:
    vertices, nets, loads, k = case
    part = np.array([random.randrange(k) for _ in range(vertices)], dtype=np.int32)  # type: ignore[attr-defined]
    assert costs(graph_of(vertices, nets, loads), part) == reference_costs(nets, part)


@sampled(small_cases())
def test_equal_nets_are_merged_and_pins_are_sorted_and_unique(
    case: tuple[int, list[Net], list[int], int],
) -> None:
    vertices, nets, loads, _k = case
    graph = graph_of(vertices, nets, loads)
    expected_weight_by_pins: dict[tuple[int, ...], int] = {}
    for weight, pins in nets:
        unique_pins = tuple(sorted(set(pins)))
        if len(unique_pins) > 1:
            expected_weight_by_pins[unique_pins] = expected_weight_by_pins.get(unique_pins, 0) + weight
    bounds = zip(graph.net_start[:-1], graph.net_start[1:], strict=True)
    pins_by_net = [tuple(graph.pins[start:end].tolist()) for start, end in bounds]
    assert dict(zip(pins_by_net, graph.net_weight.tolist(), strict=True)) == expected_weight_by_pins
    assert len(pins_by_net) == len(expected_weight_by_pins)
    for vertex in range(vertices):
        vertex_nets = graph.nets[graph.vertex_start[vertex] : graph.vertex_start[vertex + 1]]
        assert [net for net in range(len(pins_by_net)) if vertex in pins_by_net[net]] == vertex_nets.tolist()


def test_net_with_many_pins_is_sorted_and_merged_too() -> None:
    pins = (*range(60, 0, -1), 5, 5, 60)
    graph = graph_of(61, [(2, pins), (3, tuple(range(1, 61)))])
    assert graph.pins.tolist() == list(range(1, 61))
    assert graph.net_weight.tolist() == [5]


def test_pin_that_is_not_a_vertex_is_refused() -> None:
    with pytest.raises(ValueError, match="not a vertex"):
        graph_of(3, [(1, (0, 3))])


def test_limits_and_imbalances() -> None:
    graph = graph_of(6, [(1, (0, 1))], load=[10, 0, 0, 10, 10, 30])
    # In each result, the first value is for the number of vertices in a block, the second for its load.
    assert limits(graph, k=3, epsilon=0.03).tolist() == [2, 60]
    assert limits(graph, k=3, epsilon=0.5, load_epsilon=0.25).tolist() == [3, 30]
    assert imbalances(graph, np.array([0, 0, 0, 1, 2, 2], dtype=np.int32), 3) == (0.5, 1.0)


def test_hmetis_reader_accepts_comments_crlf_and_blank_lines(tmp_path: Path) -> None:
    path = tmp_path / "two-rings.hgr"
    path.write_text(
        "% two rings and a bridge\r\n7 6\r\n1 2\r\n2 3\r\n 3 1 \r\n\r\n4 5\r\n5 6\r\n6 4\r\n3 4\r\n"
    )
    graph = hmetis.read(path)
    assert (graph.vertices, graph.net_weight.sum()) == (6, 7)
    assert costs(graph, np.array([0, 0, 0, 1, 1, 1], dtype=np.int32)) == (1, 1)


def test_partition_benchmark_measures_the_given_file(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "ladder.hgr"
    net_lines = [f"{vertex} {vertex + 1}" for vertex in range(1, 40)]
    path.write_text("\n".join(["39 40", *net_lines]))
    assert partition_bench.main(["--only", "netlist", "--hypergraph", str(path), "--best-cut", "1"]) == 0
    assert "ladder.hgr 2-way cut, best of 8" in capsys.readouterr().out
    assert partition_bench.main(["--only", "netlist"]) == 2
    assert "name a file in hMETIS format" in capsys.readouterr().err


@sampled(small_cases())
def test_hmetis_round_trip(
    tmp_path_factory: pytest.TempPathFactory, case: tuple[int, list[Net], list[int], int]
) -> None:
    vertices, nets, loads, k = case
    graph = graph_of(vertices, nets, loads)
    folder = tmp_path_factory.mktemp("hgr")
    hmetis.write(folder / "a.hgr", graph)
    reloaded = hmetis.read(folder / "a.hgr")
    for name in ("net_start", "pins", "net_weight", "vertex_weight", "vertex_start", "nets"):
        assert np.array_equal(getattr(graph, name), getattr(reloaded, name)), name
    part = np.arange(vertices, dtype=np.int32) % k
    hmetis.write_partition(folder / "a.part", part)
    assert np.array_equal(hmetis.read_partition(folder / "a.part", vertices, k), part)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", ":1: expected the number of nets"),
        ("2\n1 2\n", ":1: expected the number of nets"),
        ("1 2 7\n1 2\n", ":1: format '7' is none of"),
        ("x 2\n1 2\n", ":1: expected a number from 0 to"),
        ("% first\n2 3\n1 2\n", ":3: the file ends before net 2 of 2"),
        ("1 3\n1 4\n", ":2: expected a number from 1 to 3, not '4'"),
        ("1 3\n1 0\n", ":2: expected a number from 1 to 3, not '0'"),
        ("1 3 1\n5\n", ":2: a net without vertices"),
        ("1 3 1\n0 1 2\n", ":2: expected a number from 1 to"),
        ("1 2 10\n1 2\n1\n", ":3: the file ends before the weight of vertex 2"),
        ("1 2 10\n1 2\n1 1\n1\n", ":3: expected one vertex weight"),
        ("1 2\n1 2\n1 2\n", ":3: more lines than"),
        ("1 2\n1 ²\n", ":2: expected a number"),
    ],
)
def test_bad_hypergraph_file_is_refused_with_line_number(tmp_path: Path, text: str, message: str) -> None:
    path = tmp_path / "bad.hgr"
    path.write_text(text, encoding="utf-8")
    with pytest.raises(HmetisError, match=f"bad.hgr{message}"):
        hmetis.read(path)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("0\n1\n", "2 blocks for 3"),
        ("0\n1\n2\n", ":3: expected a number"),
        ("0\n1\n1\n1\n", ":4: expected one block"),
    ],
)
def test_bad_partition_file_is_refused_with_the_cause(tmp_path: Path, text: str, message: str) -> None:
    path = tmp_path / "bad.part"
    path.write_text(text, encoding="ascii")
    with pytest.raises(HmetisError, match=message):
        hmetis.read_partition(path, 3, 2)
