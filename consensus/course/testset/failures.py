"""Parses the commands of a test set that make nodes fail or recover.

``F(n3)`` makes node 3 fail, ``R(n3)`` makes it recover, and ``LF`` makes the leader fail. Synonyms such as
``crash(n3)`` or ``restart n3`` are accepted too.
"""

from __future__ import annotations

import re
from typing import Final

from consensus.course.testset.errors import Cell, cell_error, slice_cell
from consensus.course.testset.node_names import NODE, node_list
from consensus.protocol.types import NodeId

_FAIL_WORDS: Final = "f|fails?|crash|kill|stop|disconnect|down"
_RECOVER_WORDS: Final = "r|recovers?|restart|resume|reconnect|up"
_LEADER_FAILS: Final = (
    r"lf(?:\s*\(\s*\))?|leader\s*(?:fails?|failure|crash)|(?:f|fail|crash|kill)\s*\(\s*leader\s*\)"
)
FAILURE: Final = (
    rf"(?:{_LEADER_FAILS})(?![^\W_])"  # not followed by a letter or digit
    rf"|(?:{_FAIL_WORDS}|{_RECOVER_WORDS})\s*:?\s*(?:\([^()]*\)|\[[^\[\]]*\]|\{{[^{{}}]*\}}|{NODE})"
)
"""Matches any command that makes nodes fail or recover. Compile it with ``re.IGNORECASE``."""

_LEADER_FAILS_PATTERN: Final = re.compile(_LEADER_FAILS, re.IGNORECASE)
_VERB_BEFORE_NODES: Final = re.compile(
    rf"(?:({_FAIL_WORDS})|{_RECOVER_WORDS})\s*:?\s*(?=[(\[{{]|{NODE})", re.IGNORECASE
)
"""Matches the verb in front of the nodes. Group 1 is set if the verb means "fail"."""


def parse_fail_or_recover(cell: Cell) -> list[tuple[str, NodeId]] | None:
    """Parse a command into pairs of ("fail" or "recover", node), where node 0 means the leader.

    Returns None if the cell holds another kind of command.

    Raises:
        FaultError: the arguments of the command are not nodes.
    """
    text = cell.text
    if _LEADER_FAILS_PATTERN.fullmatch(text):
        return [("fail", 0)]
    verb = _VERB_BEFORE_NODES.match(text)
    if verb is None:
        return None
    nodes = node_list(slice_cell(cell, verb.end(), len(text)))
    # Several numbers without a prefix such as "n", as in R(1, 2, 3), might be the fields of a transfer.
    if len(nodes) > 1 and not re.search("[a-z]", text[verb.end() :], re.IGNORECASE):
        raise cell_error(cell, f"{text!r:.40} may be nodes or accounts; write F(n1, n2) or (s, r, amt)")
    kind = "fail" if verb[1] else "recover"
    return [(kind, node) for node in nodes]
