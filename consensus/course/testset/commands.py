"""Parses the commands of test sets.

* ``(s, r, amt)`` transfers ``amt`` from account ``s`` to account ``r``. ``(s)`` or ``(s,)`` reads the balance
  of ``s``. Both accept a consistency level as a last field: ``(s, eventual)``.
* ``-1002`` means the same as ``(1002)``, because spreadsheets turn the parentheses into a minus sign.
* ``F(n3)`` makes node 3 fail, and ``R(n3)`` makes it recover. ``LF`` makes the leader fail.

Accounts are numbers, or the letters A to J for the first ten accounts. ``#`` and ``//`` begin a comment.
"""

import re
from collections.abc import Iterator
from typing import Final

import msgspec

from consensus.course.testset.csvtext import tidy
from consensus.course.testset.errors import Cell, cell_error, slice_cell
from consensus.files.numbers import whole_number
from consensus.files.typed_lists import COMMENT, LETTER_ACCOUNT, letter_account
from consensus.protocol.messages.client import Level
from consensus.protocol.types import AccountId, NodeId

NODE: Final = r"(?:(?:node|server|replica|process|n|s|p|r)[\s_-]*)?(0*[1-9]\d{0,4})(?![^\W_])"
"""With ``re.IGNORECASE``, matches ``n3``, ``N_3``, ``S3``, ``server 3`` or ``3``. The group is the number."""

_NODE_PATTERN: Final = re.compile(NODE, re.IGNORECASE)
_RANGE_END: Final = re.compile(rf"\s*(?:-|\.\.\.?|to\b)\s*{NODE}", re.IGNORECASE)
LISTED_NODES_MAX: Final = 1_000
UNPREFIXED_MAX: Final = 99
"""The highest node number that is accepted without a prefix such as "n".

A higher number is probably an account, or several nodes written without separators.
"""
_NODE_SEPARATORS: Final = re.compile(r"(?:[\s,;'\"|/+&\[\](){}]|and\b)*", re.IGNORECASE)
_REST_OF_ITEM: Final = re.compile(r"[^,;)}\]]*")
_BRACKETS: Final = ("[]", "{}", "()")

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
LEVELS: Final = {level.name.lower(): level for level in Level}
_LEVEL_SYNONYMS: Final = {
    Level.LINEARIZABLE: ("linearisable", "strong", "strict", "quorum", "majority"),
    Level.EVENTUAL: ("eventually", "weak", "local"),
    Level.RYW: ("readyourwrites", "session"),
    Level.BOUNDED: ("boundedstaleness",),
    Level.LEASE: ("leaderlease",),
}
_LEVELS_WITH_SYNONYMS: Final = LEVELS | {
    name: level for level, names in _LEVEL_SYNONYMS.items() for name in names
}

COMMAND_FORMS: Final = "(s, r, amt), (s), F(n3), R(n3), LF"

_USUAL_COMMAND: Final = re.compile(r"\( *(\d{1,18})(?: *, *(\d{1,18}) *, *(\d{1,18}))? *\)")
"""Matches a plain ``(sender, receiver, amount)`` or ``(account)``.

Most commands of a large file have this form, and are parsed on a fast path.
"""
_ONE_COMMAND: Final = re.compile(
    rf"{FAILURE}|(?:[a-z]+\s*)?\([^()]*\)|-\s*\d+(?:[.,]\d+)*(?:E\+?\d+)?", re.IGNORECASE
)
_VERB: Final = re.compile(r"(?:(transfer|send|pay|tx|t)|balance|getbalance|read|b)\s*(?=\()", re.IGNORECASE)
"""A word before the parentheses, as in ``transfer(1, 2, 3)``. Group 1 is set if it means a transfer."""
_BARE_TRANSFER: Final = re.compile(r"[\[{<]?\s*\d{1,18}\s*([,;])\s*\d{1,18}\s*\1\s*\d{1,18}\s*[\]}>]?")
"""A transfer without parentheses, such as ``1, 2, 3`` or ``[1, 2, 3]``."""
_PRINT_FUNCTION: Final = re.compile(r"print\s*(balance|db|view|log|reshard)|performance", re.IGNORECASE)
"""The course's output functions, such as PrintBalance. They are not allowed in a file."""
_NO_COMMAND: Final = re.compile(r"-+|n/?a|none|null|nil", re.IGNORECASE)
_SEPARATORS: Final = re.compile(r"[\s,;]*")
_FIELD: Final = re.compile(r"[^,;]*")
_FIELDS_MAX: Final = 20
"""A command with more fields than this is refused before its fields are parsed."""
_LEVEL_FIELD: Final = re.compile(
    r"(?:(?:level|consistency)\s*[=:])?\s*([a-z][a-z _-]*)", re.IGNORECASE | re.ASCII
)
_FIRST_ACCOUNT_IS_LETTER: Final = re.compile(
    rf"[^(]*\(\s*['\"]?({LETTER_ACCOUNT.pattern})['\"]?\s*[,;)]", re.IGNORECASE
)


def node_list(cell: Cell) -> tuple[NodeId, ...]:
    """Parse a list of nodes like ``[n1, n2]`` or ``n1-n9``, with or without brackets."""
    text = cell.text
    if not text:
        raise cell_error(cell, "the live nodes are missing; write them as [n1, n2, …]")
    if any(text.count(opening) != text.count(closing) for opening, closing in _BRACKETS):
        raise cell_error(cell, f"a bracket is missing in {text!r:.40}; live nodes are written [n1, n2, …]")
    offset, end = 0, len(text)
    nodes: dict[NodeId, None] = {}  # used as an ordered set
    while (offset := _end_of_match(_NODE_SEPARATORS, text, offset, end)) < end:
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
        listed, cause = range(first_node, last_node + 1), ""  # a single node counts as a range of one
        if is_bare_number and last_node > UNPREFIXED_MAX:
            cause = f"{text[offset : match.end()]!r:.40} is not a node; nodes are written n1, n2, …"
        elif not 0 < len(listed) <= LISTED_NODES_MAX:
            cause = f"{text[offset : match.end()]!r:.40} is not a range of at most {LISTED_NODES_MAX} nodes"
        elif twice := nodes.keys() & listed:
            cause = f"node {min(twice)} occurs twice"
        elif len(nodes) + len(listed) > LISTED_NODES_MAX:
            cause = f"more than {LISTED_NODES_MAX} nodes"
        if cause:
            raise cell_error(slice_cell(cell, offset, match.end()), cause)
        nodes |= dict.fromkeys(listed)
        offset = match.end()
    return tuple(nodes)


def _end_of_match(pattern: re.Pattern[str], text: str, offset: int, end: int) -> int:
    match = pattern.match(text, offset, end)
    return offset if match is None else match.end()


def parse_fail_or_recover(cell: Cell) -> list[tuple[str, NodeId]] | None:
    """Parse ``F(n3)``, ``R(n3)``, ``LF`` or a synonym into ("fail" or "recover", node); 0 is the leader.

    Returns None if the cell holds another kind of command.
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


class Command(msgspec.Struct, frozen=True, gc=False):
    """One command.

    Attributes:
        kind: ``transfer``, ``read``, ``fail`` or ``recover``.
        accounts: (sender, receiver) of a transfer, (account,) of a read.
        node: the node that fails or recovers; 0 for the leader.
    """

    text: str
    kind: str
    line: int
    column: int
    accounts: tuple[AccountId, ...] = ()
    amount: int = 0
    node: NodeId = 0
    level: Level = Level.LINEARIZABLE

    @property
    def is_fault(self) -> bool:
        return self.kind in ("fail", "recover")

    @property
    def implies_one_cluster(self) -> bool:
        """Whether the command implies a bank of one cluster: it is LF, or its accounts are letters."""
        if self.is_fault:
            return not self.node
        # A command that begins like "(1" has a numeric account, so the regex need not run.
        return not self.text[1:2].isdecimal() and _FIRST_ACCOUNT_IS_LETTER.match(self.text) is not None


def read_commands(cell: Cell) -> Iterator[Command]:
    """Yield the commands of a cell. They are parsed lazily, so a caller that stops early saves the rest."""
    text, line, column = cell
    if usual := _usual_command(cell):
        yield usual
        return
    if "#" in text or "//" in text:
        # Replace comments with spaces, so that the commands keep their positions.
        text = COMMENT.sub(lambda comment: " " * len(comment[0]), text).rstrip()
        cell = Cell(text, line, column)
    if _NO_COMMAND.fullmatch(text):
        return
    if _BARE_TRANSFER.fullmatch(text):
        yield _parse_transfer_or_read(cell)
        return
    is_bracketed_list = text[:1] + text[-1:] in ("[]", "{}")
    offset, end = (1, len(text) - 1) if is_bracketed_list else (0, len(text))
    item_start = 0
    while (offset := _end_of_match(_SEPARATORS, text, offset, end)) < end:
        command_match = _ONE_COMMAND.match(text, offset, end)
        command_end = command_match.end() if command_match else end
        # Counting lines from the start of the cell for each item would take quadratic time.
        since_last = Cell(text[item_start:command_end], line, column)
        item = slice_cell(since_last, offset - item_start, len(since_last.text))
        yield from _parse_item(item)
        line, column, item_start, offset = item.line, item.column, offset, command_end


def _usual_command(cell: Cell) -> Command | None:
    text, line, column = cell
    if (usual := _USUAL_COMMAND.fullmatch(text)) is None:
        return None
    if usual[2] is None:
        return Command(text, "read", line, column, (int(usual[1]),))
    return Command(text, "transfer", line, column, (int(usual[1]), int(usual[2])), int(usual[3]))


def _parse_item(cell: Cell) -> list[Command]:
    """Parse one item of a list of commands. ``F(n1, n2)`` yields a command for each node."""
    if usual := _usual_command(cell):
        return [usual]
    text, line, column = cell
    node_commands = parse_fail_or_recover(cell)
    if node_commands is None:
        return [_parse_transfer_or_read(cell)]
    return [Command(text, kind, line, column, node=node) for kind, node in node_commands]


def _parse_transfer_or_read(cell: Cell) -> Command:
    text, line, column = cell
    if text.startswith("-"):
        account = whole_number(text[1:].strip())
        if account is not None:
            return Command(text, "read", line, column, accounts=(account,))
        raise cell_error(
            cell, f"{text!r:.40} may be a rounded number; write the balance of an account as (1002)"
        )
    if _PRINT_FUNCTION.match(text):
        raise cell_error(cell, f"{text!r:.40} is used after a set has run, not in its file; remove it")
    verb = _VERB.match(text)
    arguments = slice_cell(cell, verb.end() if verb else 0, len(text))
    has_parentheses = arguments.text.startswith("(") and arguments.text.endswith(")")
    if not (has_parentheses or _BARE_TRANSFER.fullmatch(text)):
        raise cell_error(cell, f"not a command: {text!r:.40}; the commands are {COMMAND_FORMS}")
    if (count := text.count(",") + text.count(";") + 1) > _FIELDS_MAX:
        raise cell_error(cell, f"(s, r, amt) has three numbers and (s) one, not {count}")
    fields = _split_fields(arguments)
    level = _pop_level(fields)
    # "transfer(...)" must have three fields, and "read(...)" must not.
    contradicts_verb = verb is not None and (len(fields) == 3) != bool(verb[1])
    if len(fields) not in (1, 3) or contradicts_verb:
        raise cell_error(cell, f"(s, r, amt) has three numbers and (s) one, not {len(fields)}")
    accounts = tuple(_parse_account(field) for field in fields[:2])
    if len(fields) == 1:
        return Command(text, "read", line, column, accounts, level=level)
    if _is_letter_account(fields[0].text) != _is_letter_account(fields[1].text):
        raise cell_error(fields[1], f"one account is a letter, the other a number: {text!r:.40}")
    return Command(text, "transfer", line, column, accounts, _parse_integer(fields[2], "amount"), level=level)


def _split_fields(cell: Cell) -> list[Cell]:
    """The fields between the brackets, without an empty one at the end, as in ``(44,)``."""
    fields: list[Cell] = []
    text = cell.text
    # Skip the opening and the closing bracket, where there is one.
    offset = 0 if text[0].isdecimal() else 1
    end = len(text) if text[-1].isdecimal() else len(text) - 1
    while offset <= end:
        match = _FIELD.match(text, offset, end)
        assert match is not None  # the pattern also matches the empty text
        fields.append(tidy(slice_cell(cell, offset, match.end())))
        offset = match.end() + 1
    if len(fields) > 1 and not fields[-1].text:
        fields.pop()
    return fields


def _pop_level(fields: list[Cell]) -> Level:
    """Remove the last field if it is a consistency level, and return that level (default: linearizable)."""
    last_field = fields[-1]
    match = _LEVEL_FIELD.fullmatch(last_field.text)
    if len(fields) == 1 or match is None:
        return Level.LINEARIZABLE
    # Reduce "eventual consistency" or "strong read" to the bare name of the level.
    name = re.sub(r"[^a-z]|consisten(cy|t)|reads?$", "", match[1].lower())
    if name in _LEVELS_WITH_SYNONYMS:
        fields.pop()
        return _LEVELS_WITH_SYNONYMS[name]
    # A read has one field and a transfer three, so a second or fourth field must have been meant as a level.
    if len(fields) in (2, 4) and not _is_letter_account(last_field.text):
        raise cell_error(
            last_field, f"no such level: {last_field.text!r:.40}; levels are {', '.join(LEVELS)}"
        )
    return Level.LINEARIZABLE


def _is_letter_account(text: str) -> bool:
    return LETTER_ACCOUNT.fullmatch(text.strip()) is not None


def _parse_account(field: Cell) -> AccountId:
    account = letter_account(field.text)
    return _parse_integer(field, "account") if account is None else account


def _parse_integer(field: Cell, field_name: str) -> int:
    number = whole_number(field.text)
    if number is None:
        raise cell_error(
            field, f"the {field_name} must be a whole number of at most 18 digits, not {field.text!r:.40}"
        )
    return number
