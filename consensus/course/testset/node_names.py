"""Parses the lists of nodes in a test set.

Node 3 may be written as ``n3``, ``N3``, ``n_3``, ``S3``, ``P3``, ``server 3``, or just ``3``.
"""

from __future__ import annotations

import re
from typing import Final

from consensus.course.testset.errors import Cell, cell_error, slice_cell
from consensus.protocol.types import NodeId

NODE: Final = r"(?:(?:node|server|replica|process|n|s|p|r)[\s_-]*)?(0*[1-9]\d{0,4})(?![^\W_])"
"""Matches one node name, if compiled with ``re.IGNORECASE``. The group is the node's number, from 1."""

_NODE_PATTERN: Final = re.compile(NODE, re.IGNORECASE)
_RANGE_END: Final = re.compile(rf"\s*(?:-|\.\.\.?|to\b)\s*{NODE}", re.IGNORECASE)
"""Matches the second half of a range, such as the ``-n9`` in ``n1-n9``."""
RANGE_NODES_MAX: Final = 1_000
UNPREFIXED_MAX: Final = 99
"""The highest node number that is accepted without a prefix such as "n".

A higher number is probably an account, or several nodes written without separators.
"""
_SEPARATORS: Final = re.compile(r"(?:[\s,;'\"|/+&\[\](){}]|and\b)*", re.IGNORECASE)
_REST_OF_ITEM: Final = re.compile(r"[^,;)}\]]*")
_BRACKETS: Final = ("[]", "{}", "()")


def node_list(cell: Cell) -> tuple[NodeId, ...]:
    """Parse a list of nodes like ``[n1, n2]`` or ``n1-n9``, with or without brackets.

    Raises:
        FaultError: the cell is empty or holds something else, or a node occurs twice.
    """
    text = cell.text
    if not text:
        raise cell_error(cell, "the live nodes are missing; write them as [n1, n2, …]")
    if any(text.count(opening) != text.count(closing) for opening, closing in _BRACKETS):
        raise cell_error(cell, f"a bracket is missing in {text!r:.40}; live nodes are written [n1, n2, …]")
    offset, end = 0, len(text)
    nodes: dict[NodeId, None] = {}  # used as an ordered set
    while (offset := _end_of_match(_SEPARATORS, text, offset, end)) < end:
        match = _NODE_PATTERN.match(text, offset, end)
        if match is None:
            item_end = max(_end_of_match(_REST_OF_ITEM, text, offset, end), offset + 1)
            invalid_item = slice_cell(cell, offset, item_end)
            raise cell_error(
                invalid_item, f"not a node: {invalid_item.text!r:.40}; live nodes are written [n1, n2, …]"
            )
        first_node = last_node = int(match[1])
        is_bare_number = match.start(1) == offset  # in a range, the first node's prefix counts for both
        if range_end := _RANGE_END.match(text, match.end(), end):
            match, last_node = range_end, int(range_end[1])
        item = slice_cell(cell, offset, match.end())
        if is_bare_number and last_node > UNPREFIXED_MAX:
            raise cell_error(item, f"{item.text!r:.40} is not a node; nodes are written n1, n2, …")
        # A single node counts as a range of one.
        if not first_node <= last_node < first_node + RANGE_NODES_MAX:
            raise cell_error(item, f"{item.text!r:.40} is not a range of at most {RANGE_NODES_MAX} nodes")
        for node in range(first_node, last_node + 1):
            if node in nodes:
                raise cell_error(item, f"node {node} occurs twice")
            nodes[node] = None
        offset = match.end()
    return tuple(nodes)


def _end_of_match(pattern: re.Pattern[str], text: str, offset: int, end: int) -> int:
    match = pattern.match(text, offset, end)
    return offset if match is None else match.end()
