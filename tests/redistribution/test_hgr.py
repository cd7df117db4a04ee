"""Tests the parser of hMETIS hypergraph files, with various encodings, line endings and bad input."""

import gzip
from collections.abc import Callable
from unittest import mock

import numpy as np
import pytest
from hypothesis import strategies as st

from consensus.redistribution.partitioner import hgr
from consensus.redistribution.partitioner.hgr import HmetisError, parse
from tests.hypothesis_samples import sampled

TEXT_BY_FORMAT = {
    "": "4 5\n1 2\n1 3 4\n2 5\n4 5\n",
    "0": "4 5 0\n1 2\n1 3 4\n2 5\n4 5\n",
    "1": "4 5 1\n7 1 2\n1 1 3 4\n2 2 5\n1 4 5\n",
    "10": "4 5 10\n1 2\n1 3 4\n2 5\n4 5\n3\n1\n0\n1\n9\n",
    "11": "4 5 11\n7 1 2\n1 1 3 4\n2 2 5\n1 4 5\n3\n1\n0\n1\n9\n",
}
"""One hypergraph in each format. Format 1 adds net weights, 10 adds vertex weights, and 11 adds both."""
ENCODERS: dict[str, Callable[[str], bytes]] = {
    "plain": str.encode,
    "Windows": lambda text: text.replace("\n", "\r\n").encode(),
    "old Mac": lambda text: text.replace("\n", "\r").encode(),
    "byte-order mark": lambda text: text.encode("utf-8-sig"),
    "UTF-16": lambda text: text.encode("utf-16"),
    "tabs and blanks": lambda text: text.replace(" ", "\t ").replace("\n", "  \n\n").encode(),
    "comments": lambda text: ("% 1 2 é\n" + text.replace("\n", "\n  % more, 99\n")).encode(),
    "no last line end": lambda text: text.rstrip().encode(),
    "gzip": lambda text: gzip.compress(text.encode(), mtime=0),
}


@pytest.mark.parametrize("encoding", ENCODERS)
@pytest.mark.parametrize("format_code", TEXT_BY_FORMAT)
def test_every_format_is_parsed_in_every_encoding(format_code: str, encoding: str) -> None:
    graph = parse(ENCODERS[encoding](TEXT_BY_FORMAT[format_code]), "a.hgr")
    assert graph.vertices == 5
    assert graph.net_start.tolist() == [0, 2, 5, 7, 9]
    assert graph.pins.tolist() == [0, 1, 0, 2, 3, 1, 4, 3, 4]
    net_weights = None if graph.net_weight is None else graph.net_weight.tolist()
    vertex_weights = None if graph.vertex_weight is None else graph.vertex_weight.tolist()
    assert net_weights == ([7, 1, 2, 1] if format_code in ("1", "11") else None)
    assert vertex_weights == ([3, 1, 0, 1, 9] if format_code in ("10", "11") else None)


@pytest.mark.parametrize(
    ("data", "line", "cause"),
    [
        (b"2 3\r\n1 2\r\n% x\r\n1 b7 2\r\n", 4, "expected a number from 0 to 10^18, not 'b7'"),
        (b"1 3\n1 -2\n", 2, "expected a number from 0 to 10^18, not '-2'"),
        (b"1 3\n1 1.5\n", 2, "expected a number from 0 to 10^18, not '1.5'"),
        (b"1 3\n1 " + b"9" * 40, 2, "expected a number from 0 to 10^18, not '" + 28 * "9"),
        (b"3 3\n1 2\n\n\n1 9\n1 2 3\n", 5, "expected a number from 1 to 3, not '9'"),
        (b"2 3 1\n1 2 1\n4\n", 3, "a net without vertices"),
        (gzip.compress(b"1 2\n1 2\n", mtime=0)[:-9], 0, "it cannot be read"),
        (b"\x1f\x8bnothing", 0, "it cannot be read"),
        (b"PK\x03\x04", 0, "it is an archive"),
    ],
)
def test_broken_file_is_refused_with_line_number_and_cause(data: bytes, line: int, cause: str) -> None:
    with pytest.raises(HmetisError) as raised:
        parse(data, "a.hgr")
    assert (raised.value.line, raised.value.cause[: len(cause)]) == (line, cause)


def test_size_limit_applies_to_the_decompressed_text() -> None:
    compressed = gzip.compress(b"1 2\n1 2\n" + b"\n" * (4 << 20))
    with pytest.raises(HmetisError, match="more than 1 MB of text"):
        parse(compressed, "a.hgr", bytes_max=1 << 20)
    assert parse(compressed, "a.hgr").vertices == 2


@sampled(st.data())
def test_chunk_size_does_not_affect_the_result(data: st.DataObject) -> None:
    nets = data.draw(st.lists(st.lists(st.integers(1, 20), min_size=1, max_size=5), min_size=1, max_size=30))
    text = "\n".join([f"{len(nets)} 20", *(" ".join(map(str, net)) for net in nets)]).encode()
    parsed_whole = parse(text, "a.hgr")
    with mock.patch.object(hgr, "CHUNK", data.draw(st.integers(1, 60))):
        parsed_in_chunks = parse(text, "a.hgr")
    assert np.array_equal(parsed_whole.pins, parsed_in_chunks.pins)
    assert np.array_equal(parsed_whole.net_start, parsed_in_chunks.net_start)
    assert parsed_whole.pins.tolist() == [pin - 1 for net in nets for pin in net]


# --- METIS graphs --------------------------------------------------------------------------------

CLIQUE = "4 6\n2 3 4\n1 3 4\n1 2 4\n1 2 3\n"


def shape(text, name):
    graph = parse(text.encode(), name)
    nets = [(net + 1).tolist() for net in np.split(graph.pins, graph.net_start[1:-1])]
    weights = (None if each is None else each.tolist() for each in (graph.net_weight, graph.vertex_weight))
    return graph.vertices, nets, *weights


@pytest.mark.parametrize("name", ["a.graph", "a.hgr", "upload"])
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (CLIQUE, (4, [[1, 2], [1, 3], [1, 4], [2, 3], [2, 4], [3, 4]], None, None)),
        ("% a\n5 2\n3\n\n% b\n1 4\n3\n", (5, [[1, 3], [3, 4]], None, None)),
        ("3 2 1\n2 7\n1 7 3 5\n2 5\n", (3, [[1, 2], [2, 3]], [7, 5], None)),
        ("3 1 010 1\n4 2\n0 1\n9\n", (3, [[1, 2]], None, [4, 0, 9])),
        ("2 1 111\n8 4 2 7\n8 6 1 7\n", (2, [[1, 2]], [7], [4, 6])),
    ],
)
def test_graph_is_known_by_its_content(text, name, expected):
    assert shape(text, name) == expected


def test_name_decides_if_both_readings_make_sense():
    ring = "4 4\n2 4\n1 3\n2 4\n1 3\n"
    assert shape(ring, "a.GRAPH.gz")[1] == [[1, 2], [1, 4], [2, 3], [3, 4]]
    assert shape(ring, "a.hgr")[1] == [[2, 4], [1, 3], [2, 4], [1, 3]]


def test_hypergraph_may_be_named_like_a_graph():
    assert shape(TEXT_BY_FORMAT["11"], "a.graph") == shape(TEXT_BY_FORMAT["11"], "a.hgr")


@pytest.mark.parametrize(
    ("text", "line", "fact"),
    [
        (CLIQUE.replace("4 6", "4 7"), 1, "14 neighbours"),
        (CLIQUE.replace("1 2 4", "1 2 3"), 4, "'3'"),
        ("4 2\n2\n1\n4\n1\n", 5, "from 4 to 1"),
        ("2 1 1\n2 7\n1 8\n", 2, "from 1 to 2"),
        ("2 1 1\n2 7\n1\n", 3, "weight"),
        ("2 1 10 2\n1 1 2\n1 1 1\n", 1, "2 weights"),
        ("3 1 10\n1 2\n1 1\n", 3, "2 of 3"),
        ("2 1\n2\n\n1\n", 4, "more lines"),
    ],
)
def test_faulty_graph_is_refused_as_a_graph(text, line, fact):
    with pytest.raises(HmetisError, match=fact) as refusal:
        parse(text.encode(), "a.graph")
    assert refusal.value.line == line


@pytest.mark.parametrize(
    ("old", "new", "fact"), [("4 6", "4 7", "14 neighbours"), ("1 2 4", "1 2 9", "to 4")]
)
def test_faulty_graph_is_known_without_its_name(old, new, fact):
    with pytest.raises(HmetisError, match=fact):
        parse(CLIQUE.replace(old, new).encode(), "a.txt")


@pytest.mark.parametrize("name", ["a.graph", "a.hgr", "upload"])
@pytest.mark.parametrize(
    ("text", "facts"),
    [
        ("%%MatrixMarket matrix coordinate pattern symmetric\n3 3 2\n2 1\n3 1\n", "Matrix Market"),
        ("%%MatrixMarket matrix coordinate pattern general\n1 2 1\n1 2\n", "Matrix Market"),
        ("c a path\np edge 3 2\ne 1 2\ne 2 3\n", "DIMACS"),
        ('<?xml version="1.0"?>\n<graphml><graph/></graphml>', "GraphML"),
        ('<?xml version="1.0"?>\n<gexf version="1.3"/>', "GEXF"),
        ('Creator "me"\ngraph\n[\n node [ id 1 ]\n]', "GML"),
        ("// a path\ndigraph G {\n a -> b\n}", "DOT"),
        ("*Vertices 3\n*Edges\n1 2\n", "Pajek"),
        ('{"nodes": [], "links": []}', "JSON"),
        ("%PDF-1.7\n\xe2\xe3", "PDF"),
        ("source,target\n1,2\n2,3\n", "table"),
        ("# Nodes: 3\n0\t1\n1\t2\n", "list of edges"),
        ("ann bob\nbob cy\ncy ann\n", "list of edges"),
        ("1\t2\t0.5\n2\t3\t1.5\n", "list of edges"),
        ("1 2\n1 3\n2 3\n3 4\n", "list of edges"),
        ("0 1 5\n0 2 7\n1 2 1\n2 3 1\n", "list of edges"),
        ("4 5\n1 2\n1 3\n2 3\n3 4\n1 4\n", "list of edges"),
        ("2 1 10 2\n1 1 2\n1 1 1\n", "2 weights.*METIS graph"),
        ("3 2 1\n2 7\n1 8 3 5\n2 5\n", "from 1 to 2.*METIS graph"),
        ("4 6\n1 2 3\n0 2 3\n0 1 3\n0 1 2\n", "another vertex.*METIS graph"),
        ("5 9\n2 3 4 5\n1 3 4\n1 2 4 5\n", "METIS graph of 9 edges"),
        ("3 9\n1 2 7\n4 8 9\n5 6 12\n", "from 1 to 9, not '12'$"),
    ],
)
def test_refusal_names_the_real_format_whatever_the_name(text, facts, name):
    with pytest.raises(HmetisError, match=facts):
        parse(text.encode(), name)


@pytest.mark.parametrize(
    ("text", "line", "fact"),
    [
        ("5 4 1\n2 1 2\n1 2 3\n3 3 4\n1 1 4\n", 5, "5"),
        ("4 5\n1 2 3\n2 3 4\n3 4 5\n1 4 5\n1 2 5\n", 6, "more lines"),
        ("# my nets\n3 4\n1 2\n2 3\n3 4\n", 1, "'#'"),
    ],
)
def test_slip_keeps_its_error_beside_the_guess_of_a_list_of_edges(text, line, fact):
    with pytest.raises(HmetisError, match=f"a.hgr:{line}: .*{fact}.*list of edges"):
        parse(text.encode(), "a.hgr")
