"""Parses hMETIS hypergraphs and METIS graphs. It needs only NumPy, so checking a file does not load Numba.

A hypergraph has these parts (Karypis and Kumar, hMETIS 1.5.3 manual, section 4):

1. A header line with the number of nets (hyperedges), the number of vertices and an optional format code.
   The code is 1 if nets have weights, 10 if vertices have weights, and 11 if both do.
2. One line per net, with its weight, if any, and then its vertices, numbered from 1.
3. If vertices have weights, one line per vertex with its weight.

A graph (Karypis, METIS 5 manual, section 4.1.1) begins with the numbers of vertices and of edges, and has
one line per vertex with its neighbours. Each edge becomes a net. Many graphs are also well-formed
hypergraphs, of quite another shape.

A line that begins with ``%`` is a comment. In this module, a *row* is a line that has numbers on it.
"""

import contextlib
import io
import re
from collections import Counter
from dataclasses import dataclass
from typing import Final, NamedTuple, NoReturn

import numpy as np

from consensus.files import NoTextError, graph_formats
from consensus.files.kinds import check_is_table
from consensus.files.text import read_text
from consensus.redistribution.partitioner.traffic import Ids, Ints, Sample

VERTICES_MAX: Final = 10_000_000
"""The most vertices that a file may declare, which is the most accounts that a bank can have.

Without a limit, a header of a few bytes could make the parser allocate any amount of memory.
"""
NETS_MAX: Final = 2**31 - 1
TEXT_BYTES_MAX: Final = 512 << 20
WEIGHT_MAX: Final = 2**40
FORMATS: Final = {0: (False, False), 1: (True, False), 10: (False, True), 11: (True, True)}
"""Maps each format code to (nets have weights, vertices have weights)."""
DIGITS_MAX: Final = 18
CHUNK: Final = 8 << 20
"""The number of bytes parsed at a time. This limits memory use, which is several times this size."""
GRAPH_SUFFIXES: Final = (".graph", ".metis")
_LIST_OF_EDGES: Final = "a list of edges"
_ADVICE: Final = "convert it to a METIS graph or an hMETIS hypergraph"
_SAMPLE_LINES: Final = 30
_COMMENT: Final = re.compile(rb"^[ \t]*%[^\n]*", re.MULTILINE)
_BLANKED_COMMENT: Final = b"\f"
"""The white space character (a form feed) that replaces each comment line before a file is parsed.

The line cannot just be emptied, because in a METIS graph an empty line is a vertex without neighbours.
"""
_SPACE, _DIGIT, _OTHER = 0, 1, 2
_KIND_OF_BYTE: Final = np.full(256, _OTHER, dtype=np.uint8)
_KIND_OF_BYTE[list(b" \t\n\r\v\f")] = _SPACE
_KIND_OF_BYTE[list(b"0123456789")] = _DIGIT


class HmetisError(ValueError):
    """The file is not in hMETIS format. The message starts with the file name and line number.

    Attributes:
        line: the line number, counted from 1, or 0 if the error is in no particular line.
        cause: the message without the file name and line number.
    """

    line: int = 0
    cause: str = ""


@dataclass(frozen=True, slots=True)
class ParsedHypergraph:
    """A hypergraph exactly as its file describes it, including duplicate nets and nets of one vertex.

    It has n vertices, m nets and p pins. A *pin* is one occurrence of a vertex in a net.

    Attributes:
        vertices: n. Vertices are numbered from 0.
        net_start: shape (m + 1,); the pins of net e are ``pins[net_start[e]:net_start[e + 1]]``.
        pins: shape (p,).
        net_weight: shape (m,), or None if the file has no net weights.
        vertex_weight: shape (n,), or None if the file has no vertex weights.
    """

    vertices: int
    net_start: Ints
    pins: Ids
    net_weight: Ints | None
    vertex_weight: Ints | None


class _Rows(NamedTuple):
    """The numbers in a text, by row.

    Row i holds ``numbers[start[i]:start[i + 1]]``, and its line number in the file is ``line[i]``.
    """

    numbers: Ints
    start: Ints
    line: Ints


def parse(data: bytes, name: str, *, bytes_max: int | None = None) -> ParsedHypergraph:
    """Parse ``data``, the content of a file. ``name`` is the file's name.

    Raises:
        HmetisError: the file is not in the format, or has more than ``bytes_max`` bytes of text.
    """
    text = _unpacked_text(data, name, bytes_max)
    start = text[: graph_formats.START_CHARS].decode("utf-8", "replace")
    if graph_formats.format_of(start) == graph_formats.MATRIX_MARKET:  # its numbers may pass for nets
        _refuse_format(name, f"a graph in the format {graph_formats.MATRIX_MARKET}")
    text = _without_comments(text)
    try:
        rows = _parse_rows(text, name)
    except HmetisError as error:
        other_format = _format_with_words(start)
        if other_format == _LIST_OF_EDGES:
            _refuse_possible_edges(error, name)
        if other_format:
            _refuse_format(name, other_format)
        raise
    plain_name = name.lower().removesuffix(".gz")
    is_named_graph = plain_name.endswith(GRAPH_SUFFIXES)
    try:
        graph = _parse_graph(rows, text, name)
    except HmetisError as graph_error:
        may_be_graph = is_named_graph or (not plain_name.endswith(".hgr") and _resembles_graph(rows))
        try:
            hypergraph = _parse_hypergraph(rows, name)
        except HmetisError as hypergraph_error:
            _refuse_numbers(rows, text, name, graph_error, hypergraph_error, may_be_graph=may_be_graph)
        # A faulty graph must not pass for a hypergraph. It would leave the last vertices without a net.
        uses_last_vertex = hypergraph.pins.max(initial=0) + 1 == hypergraph.vertices
        is_square = hypergraph.vertices == rows.numbers[0]
        if not may_be_graph or (uses_last_vertex and not is_square):
            return hypergraph
        if _is_list_of_edges(rows):
            _refuse_possible_edges(graph_error, name)
        _refuse_as_graph(graph_error, name)
    # With as many edges as vertices, both readings make sense, and only the name can tell.
    if not is_named_graph and rows.numbers[0] == rows.numbers[1]:
        with contextlib.suppress(HmetisError):
            return _parse_hypergraph(rows, name)
    return graph


def _resembles_graph(rows: _Rows) -> bool:
    """Whether the file looks like an unweighted METIS graph, which lists each edge at both of its ends.

    The rows must hold twice as many neighbours as the header announces edges, to within a tenth.
    """
    if len(rows.line) < 2 or rows.start[1] < 2:
        return False
    vertices, edges = rows.numbers[:2].tolist()
    neighbours = rows.numbers[rows.start[1] :]
    counts = len(neighbours), np.count_nonzero(neighbours <= vertices)
    return vertices < edges and all(abs(count - 2 * edges) <= 1 + edges // 5 for count in counts)


def _format_with_words(start: str) -> str | None:
    """Name the format of a file that has more than numbers, judging by its ``start``.

    Returns None if the file may be a hypergraph or a graph with a typing error.
    """
    if graph_format := graph_formats.format_of(start):
        return f"a graph in the format {graph_format}"
    try:
        check_is_table(start)
    except NoTextError as error:
        return str(error).removeprefix("is ").partition(";")[0]
    lines = [line for line in start.splitlines()[:_SAMPLE_LINES] if line.strip()[:1] not in ("", "%", "#")]
    if lines and all(re.search("[,;]", line) for line in lines):
        return "a table with commas or semicolons"
    rows = [line.split() for line in lines]
    if len(rows) < 2 or set(map(len, rows)) not in ({2}, {3}):
        return None
    has_heading = start.startswith("#") or not any(map(str.isdecimal, rows[0]))
    has_names_or_fractions = not any(all(map(str.isdecimal, row)) for row in rows)
    return _LIST_OF_EDGES if has_heading or has_names_or_fractions else None


def _refuse_numbers(
    rows: _Rows,
    text: bytes,
    name: str,
    as_graph: HmetisError,
    as_hypergraph: HmetisError,
    *,
    may_be_graph: bool,
) -> NoReturn:
    """Raise the error for a file that parses neither as a graph nor as a hypergraph.

    The error is that of the format which the numbers resemble. If they leave the format open,
    ``may_be_graph`` decides.
    """
    shows_graph = _shows_graph(rows, text)
    is_graph = may_be_graph if shows_graph is None else shows_graph
    if _is_list_of_edges(rows):
        _refuse_possible_edges(as_graph if is_graph else as_hypergraph, name)
    if is_graph:
        _refuse_as_graph(as_graph, name)
    raise as_hypergraph


def _is_list_of_edges(rows: _Rows) -> bool:
    """Whether the file looks like a plain list of edges, and not like a METIS graph or an hMETIS hypergraph.

    Each row after the first must have two vertices and perhaps a weight. The file's first number must differ
    from the number of those rows, since it would otherwise be a valid hMETIS header.
    """
    widths = np.diff(rows.start)
    if len(widths) < 4 or widths[0] < 2 or set(widths[1:].tolist()) not in ({2}, {3}):
        return False
    (first, second), count = rows.numbers[:2].tolist(), len(widths) - 1
    highest = max(rows.numbers[rows.start[1:-1]].max(), rows.numbers[rows.start[1:-1] + 1].max())
    follows_counts = count == second and highest <= first  # the numbers of vertices and of edges
    is_no_header = widths[0] == widths[1] and (highest > max(first, second) or count > 2 * first)
    return bool(count != first and (follows_counts or is_no_header))


def _shows_graph(rows: _Rows, text: bytes) -> bool | None:
    """Whether the file's numbers look like a METIS graph; None if that is unclear.

    They do if most edges are listed from both ends. They do not if they cannot be lists of neighbours.
    """
    header = rows.numbers[: rows.start[1]].tolist() if len(rows.line) > 1 else []
    if len(header) < 2:
        return None
    vertex_count, edge_count, format_code = [*header, 0][:3]
    if not re.fullmatch("[01]{3}", flags := f"{format_code:03}"):
        return None
    if len(header) == 4 or format_code not in FORMATS:
        return True
    prefix_length, stride = int(flags[1]), 1 + int(flags[2])
    row_of = np.repeat(np.arange(len(rows.line) - 1), np.diff(rows.start[1:]))
    rank = np.arange(rows.start[1], rows.start[-1]) - rows.start[1:][row_of] - prefix_length
    is_neighbour = (rank >= 0) & (rank % stride == 0)
    vertices = _lines_between(text, rows.line[0], rows.line[1:])[row_of[is_neighbour]]
    numbers = rows.numbers[rows.start[1] :][is_neighbour]
    listed_count = min(vertex_count, int(vertices.max(initial=0)) + 1)
    for neighbours in (numbers - 1, numbers):  # its author may have counted from 0
        has_line = (neighbours >= 0) & (neighbours < listed_count) & (vertices < listed_count)
        one, other = vertices[has_line], neighbours[has_line]
        is_mirrored = (one != other) & np.isin(one * listed_count + other, other * listed_count + one)
        if len(one) and is_mirrored.mean() > 3 / 4:
            return True
    are_no_vertices = np.count_nonzero(numbers > vertex_count) > len(numbers) / 3
    return False if are_no_vertices or len(numbers) > 3 * edge_count else None


def _refuse_as_graph(error: HmetisError, name: str) -> NoReturn:
    is_named = "METIS" in error.cause
    _fail(name, error.line, error.cause if is_named else f"{error.cause} (read as a METIS graph)")


def _refuse_possible_edges(error: HmetisError, name: str) -> NoReturn:
    """Raise ``error`` again, with advice in case the file is a list of edges.

    The original cause stays in the message, since a file with one typing error can look like such a list.
    """
    _fail(name, error.line, f"{error.cause}; if it is {_LIST_OF_EDGES}, {_ADVICE}")


def _refuse_format(name: str, description: str) -> NoReturn:
    _fail(name, 0, f"it is {description}; {_ADVICE}")


def _parse_hypergraph(rows: _Rows, name: str) -> ParsedHypergraph:
    net_count, vertex_count, has_net_weights, has_vertex_weights = _parse_header(rows, name)
    expected_row_count = 1 + net_count + (vertex_count if has_vertex_weights else 0)
    row_count = len(rows.line)
    # Parse the rows that exist before reporting missing ones, so that the earliest error is reported.
    net_row_count = min(net_count, row_count - 1)
    net_start, pins, net_weight = _parse_nets(rows, net_row_count, vertex_count, has_net_weights, name)
    if row_count < 1 + net_count:
        _fail(name, rows.line[-1], f"the file ends before net {row_count} of {net_count}")
    vertex_weight = None
    if has_vertex_weights:
        vertex_weight = _parse_vertex_weights(rows, 1 + net_count, min(expected_row_count, row_count), name)
    if row_count < expected_row_count:
        _fail(name, rows.line[-1], f"the file ends before the weight of vertex {row_count - net_count}")
    if row_count > expected_row_count:
        _fail(name, rows.line[expected_row_count], "more lines than the first line announces")
    return ParsedHypergraph(vertex_count, net_start, pins, net_weight, vertex_weight)


def parse_partition(
    data: bytes, name: str, vertices: int, k: int, *, bytes_max: int | None = None, least: int | None = None
) -> Ids:
    """Parse a partition: a line per vertex with its block, from 0 to ``k`` - 1.

    With ``least``, the file may end after so many vertices.

    Raises:
        HmetisError: the number of lines is wrong, or a line is not a block.
    """
    blocks, row_start, line_numbers = _parse_rows(
        _without_comments(_unpacked_text(data, name, bytes_max)), name
    )
    overlong_rows = np.flatnonzero(np.diff(row_start) != 1)[:1].tolist()
    if overlong_rows or len(line_numbers) > vertices:
        line = line_numbers[min([*overlong_rows, vertices])]
        _fail(name, line, f"expected one block for each of {vertices} vertices")
    for row in np.flatnonzero(blocks >= k)[:1].tolist():
        _fail(name, line_numbers[row], f"expected a number from 0 to {k - 1}, not '{blocks[row]}'")
    if len(line_numbers) < (least or vertices):
        _fail(name, 0, f"{len(line_numbers)} blocks for {vertices} vertices")
    return blocks.astype(np.int32)


def text_of(sample: Sample, *, vertex_weights: bool = False) -> str:
    """Write the traffic ``sample`` as the text of an hMETIS file, in which vertex n is account n.

    Transactions on the same accounts form one net, whose weight is their number. With ``vertex_weights``, a
    vertex weighs its number of accesses, but at least 1, since many partitioners refuse 0.
    """
    nets = Counter(tuple(sorted(set(accounts))) for accounts in sample.transactions())
    rows = [f"{weight} {' '.join(map(str, pins))}\n" for pins, weight in nets.items() if len(pins) > 1]
    loads = np.maximum(sample.uses() + sample.reads, 1).tolist() if vertex_weights else []
    header = f"{len(rows)} {sample.vertices} {11 if vertex_weights else 1}\n"
    return "".join((header, *rows, *(f"{load}\n" for load in loads)))


def _unpacked_text(data: bytes, name: str, bytes_max: int | None) -> bytes:
    """The text of the file, unpacked if necessary, in UTF-8 and with LF as line ends."""
    try:
        return read_text(io.BytesIO(data), TEXT_BYTES_MAX if bytes_max is None else bytes_max).text.encode()
    except NoTextError as error:
        _fail(name, 0, f"it {error}")


def _without_comments(data: bytes) -> bytes:
    return _COMMENT.sub(_BLANKED_COMMENT, data) if b"%" in data else data


def _parse_rows(data: bytes, name: str) -> _Rows:
    numbers: list[Ints] = []
    starts: list[Ints] = []
    lines: list[Ints] = []
    chunk_start, number_count, line_number = 0, 0, 1
    while chunk_start < len(data):
        # Extend the chunk to the end of its last line.
        newline = data.find(b"\n", min(chunk_start + CHUNK, len(data)) - 1)
        chunk_end = newline + 1 if newline >= 0 else len(data)
        chunk_rows = _parse_chunk(data[chunk_start:chunk_end], name, line_number)
        numbers.append(chunk_rows.numbers)
        starts.append(chunk_rows.start[:-1] + number_count)
        lines.append(chunk_rows.line)
        number_count += len(chunk_rows.numbers)
        line_number += data.count(b"\n", chunk_start, chunk_end)
        chunk_start = chunk_end
    empty = np.zeros(0, dtype=np.int64)
    return _Rows(
        np.concatenate([empty, *numbers]),
        np.concatenate([empty, *starts, np.array([number_count], dtype=np.int64)]),
        np.concatenate([empty, *lines]),
    )


def _parse_chunk(data: bytes, name: str, first_line: int) -> _Rows:
    """Parse whole lines. ``first_line`` is the line number at which ``data`` begins in the file."""
    text = np.frombuffer(data, dtype=np.uint8)
    byte_kinds = _KIND_OF_BYTE[text]
    newline_offsets = np.flatnonzero(text == ord("\n"))
    is_digit = np.concatenate(([False], byte_kinds == _DIGIT, [False]))
    # The offsets at which runs of digits begin and end, alternately.
    run_edges = np.flatnonzero(is_digit[1:] != is_digit[:-1])
    number_start, number_length = run_edges[::2], run_edges[1::2] - run_edges[::2]
    invalid_bytes = np.flatnonzero(byte_kinds == _OTHER)
    overlong_numbers = number_start[number_length > DIGITS_MAX]
    error_offsets = invalid_bytes[:1].tolist() + overlong_numbers[:1].tolist()
    if error_offsets:
        error_offset = min(error_offsets)
        word_start = max(data.rfind(space, 0, error_offset) for space in (b" ", b"\t", b"\n")) + 1
        word = data[word_start : word_start + 200].split()[0].decode("utf-8", "replace")
        _fail(
            name,
            first_line + int(np.searchsorted(newline_offsets, error_offset)),
            f"expected a number from 0 to 10^18, not {word!r:.30}",
        )
    numbers = np.zeros(len(number_start), dtype=np.int64)
    # Convert all numbers together, one digit per iteration.
    for digit_index in range(int(number_length.max(initial=0))):
        unfinished_indices = np.flatnonzero(number_length > digit_index)
        digits = text[number_start[unfinished_indices] + digit_index] - ord("0")
        numbers[unfinished_indices] = 10 * numbers[unfinished_indices] + digits
    line_of_number = np.searchsorted(newline_offsets, number_start)
    begins_row = np.concatenate(([True], line_of_number[1:] != line_of_number[:-1]))
    row_start = np.flatnonzero(begins_row) if len(number_start) else number_start
    return _Rows(numbers, np.append(row_start, len(number_start)), line_of_number[row_start] + first_line)


def _parse_header(rows: _Rows, name: str) -> tuple[int, int, bool, bool]:
    """Return (number of nets, number of vertices, nets have weights, vertices have weights)."""
    fields = rows.numbers[: rows.start[1]].tolist() if len(rows.line) else []
    line = rows.line[0] if fields else 1
    if len(fields) not in (2, 3):
        _fail(name, line, "expected the number of nets, of vertices and perhaps a format")
    for number, limit, what in ((fields[0], NETS_MAX, "nets"), (fields[1], VERTICES_MAX, "vertices")):
        if number > limit:
            _fail(name, line, f"{number:,} {what}; the limit is {limit:,}")
    format_code = fields[2] if len(fields) == 3 else 0
    if format_code not in FORMATS:
        _fail(name, line, f"format '{format_code}' is none of 0, 1, 10, 11")
    return fields[0], fields[1], *FORMATS[format_code]


def _parse_nets(
    rows: _Rows, net_count: int, vertex_count: int, has_net_weights: bool, name: str
) -> tuple[Ints, Ids, Ints | None]:
    """Return ``net_start``, ``pins`` and ``net_weight``, as in :class:`ParsedHypergraph`."""
    start = rows.start[1 : net_count + 2]  # skip the header row, and include the end of the last net
    numbers = rows.numbers[start[0] : start[-1]]
    start = start - start[0]
    is_pin = np.ones(len(numbers), dtype=np.bool_)
    net_weight = None
    if has_net_weights:
        is_pin[start[:-1]] = False
        net_weight = numbers[start[:-1]]
    too_large = (is_pin & (numbers > vertex_count)) | (~is_pin & (numbers > WEIGHT_MAX))
    out_of_range = (numbers < 1) | too_large
    row_length_min = 2 if has_net_weights else 1
    # Each of these two lists holds the first row with that error, or is empty. Row 0 is the header.
    invalid_row = np.searchsorted(start, np.flatnonzero(out_of_range)[:1], side="right").tolist()
    pinless_row = (np.flatnonzero(np.diff(start) < row_length_min)[:1] + 1).tolist()
    if pinless_row and (not invalid_row or pinless_row[0] <= invalid_row[0]):
        _fail(name, rows.line[pinless_row[0]], "a net without vertices")
    if invalid_row:
        invalid_index = int(np.flatnonzero(out_of_range)[0])
        maximum = vertex_count if is_pin[invalid_index] else WEIGHT_MAX
        cause = f"expected a number from 1 to {maximum}, not '{numbers[invalid_index]}'"
        _fail(name, rows.line[invalid_row[0]], cause)
    pins = (numbers[is_pin] - 1).astype(np.int32)
    if has_net_weights:
        # ``pins`` leaves out the weights, so net i begins i places earlier than it does in ``numbers``.
        start = start - np.arange(len(start))
    return start, pins, net_weight


def _parse_vertex_weights(rows: _Rows, first_row: int, end_row: int, name: str) -> Ints:
    """Return the vertex weights, one from each row in ``range(first_row, end_row)``."""
    overlong_row = np.flatnonzero(np.diff(rows.start[first_row : end_row + 1]) != 1)[:1].tolist()
    if overlong_row:
        _fail(name, rows.line[first_row + overlong_row[0]], "expected one vertex weight")
    weights = rows.numbers[rows.start[first_row] : rows.start[end_row]]
    overweight_row = np.flatnonzero(weights > WEIGHT_MAX)[:1].tolist()
    if overweight_row:
        cause = f"expected a number from 0 to {WEIGHT_MAX}, not '{weights[overweight_row[0]]}'"
        _fail(name, rows.line[first_row + overweight_row[0]], cause)
    return weights


def _parse_graph(rows: _Rows, text: bytes, name: str) -> ParsedHypergraph:
    vertex_count, edge_count, prefix_length, has_vertex_weights, has_edge_weights = _graph_header(rows, name)
    lines, starts, lengths = rows.line[1:], rows.start[1:-1], np.diff(rows.start[1:])
    stride = 1 + has_edge_weights
    for row in np.flatnonzero((lengths < prefix_length) | ((lengths - prefix_length) % stride != 0))[:1]:
        _fail(name, lines[row], "lacks a weight that the first line of this METIS graph announces")
    degrees = (lengths - prefix_length) // stride
    if degrees.sum() != 2 * edge_count:
        cause = f"a METIS graph of {edge_count:,} edges lists {2 * edge_count:,} neighbours"
        _fail(name, rows.line[0], f"{cause}, not {degrees.sum():,}")
    vertex_of_row = _lines_between(text, rows.line[0], lines)
    for row in np.flatnonzero(vertex_of_row >= vertex_count)[:1]:
        _fail(name, lines[row], "more lines than the first line announces")
    if prefix_length and len(lines) < vertex_count:
        _fail(name, rows.line[-1], f"{len(lines):,} of {vertex_count:,} vertices have a line")
    # Each edge is listed from both of its ends. These arrays have an element for each such mention.
    row_of = np.repeat(np.arange(len(lines)), degrees)
    rank_in_row = np.arange(len(row_of)) - (np.cumsum(degrees) - degrees)[row_of]
    places = starts[row_of] + prefix_length + stride * rank_in_row
    ends = np.stack((vertex_of_row[row_of], rows.numbers[places] - 1), axis=1)
    weights = rows.numbers[places + 1] if has_edge_weights else np.ones_like(places)
    _check_edges(ends, weights, vertex_count, lines[row_of], name)
    vertex_weight = rows.numbers[starts + prefix_length - 1] if has_vertex_weights else None
    for row in np.flatnonzero(vertex_weight > WEIGHT_MAX)[:1] if vertex_weight is not None else ():
        _fail(name, lines[row], f"expected a weight from 0 to {WEIGHT_MAX}")
    is_first = ends[:, 0] < ends[:, 1]
    return ParsedHypergraph(
        vertex_count,
        np.arange(0, 2 * edge_count + 1, 2),
        ends[is_first].ravel().astype(np.int32),
        weights[is_first] if has_edge_weights else None,
        vertex_weight,
    )


def _graph_header(rows: _Rows, name: str) -> tuple[int, int, int, bool, bool]:
    """Parse the header line of a METIS graph.

    Returns the numbers of vertices and of edges, how many numbers precede the neighbours on each line,
    whether vertices have weights, and whether edges have weights.
    """
    fields = rows.numbers[: rows.start[1]].tolist() if len(rows.line) else []
    line = rows.line[0] if fields else 1
    if not 2 <= len(fields) <= 4:
        _fail(name, line, "expected the number of vertices, of edges and perhaps a format")
    vertex_count, edge_count, format_code, weight_count = [*fields, 0, 0][:4]
    if not 1 <= vertex_count <= VERTICES_MAX:
        _fail(name, line, f"{vertex_count:,} vertices; a graph has 1 to {VERTICES_MAX:,}")
    if not re.fullmatch("[01]{3}", flags := f"{format_code:03}"):
        _fail(name, line, f"format '{format_code}' is not up to three digits 0 or 1")
    if weight_count > 1:
        _fail(name, line, f"{weight_count} weights for each vertex; only one can be balanced")
    has_sizes, has_vertex_weights, has_edge_weights = (flag == "1" for flag in flags)
    return vertex_count, edge_count, has_sizes + has_vertex_weights, has_vertex_weights, has_edge_weights


def _lines_between(text: bytes, first: int, lines: Ints) -> Ints:
    """For each line number in ``lines``, count the lines between line ``first`` and it, except comments."""
    characters = np.frombuffer(text, dtype=np.uint8)
    offsets = np.flatnonzero(characters == ord(_BLANKED_COMMENT))
    comments = np.searchsorted(np.flatnonzero(characters == ord("\n")), offsets) + 1
    return lines - first - 1 - np.searchsorted(comments[comments > first], lines)


def _check_edges(ends: Ints, weights: Ints, vertex_count: int, lines: Ints, name: str) -> None:
    vertices, neighbours = ends.T
    for at in np.flatnonzero((neighbours < 0) | (neighbours >= vertex_count) | (neighbours == vertices))[:1]:
        _fail(
            name, lines[at], f"expected another vertex from 1 to {vertex_count}, not '{neighbours[at] + 1}'"
        )
    for at in np.flatnonzero((weights < 1) | (weights > WEIGHT_MAX))[:1]:
        _fail(name, lines[at], f"expected a weight from 1 to {WEIGHT_MAX}, not '{weights[at]}'")
    forward, backward = vertices * vertex_count + neighbours, neighbours * vertex_count + vertices
    order, back_order = np.lexsort((weights, forward)), np.lexsort((weights, backward))
    differs = (forward[order] != backward[back_order]) | (weights[order] != weights[back_order])
    for rank in np.flatnonzero(differs)[:1]:
        at = order[rank] if forward[order[rank]] <= backward[back_order[rank]] else back_order[rank]
        edge = f"the edge from {vertices[at] + 1} to {neighbours[at] + 1}"
        _fail(name, lines[at], f"{edge} is not listed alike at its other end")


def _fail(name: str, line: int, cause: str) -> NoReturn:
    error = HmetisError(f"{name}:{line}: {cause}" if line else f"{name}: {cause}")
    error.line, error.cause = int(line), cause
    raise error
