"""Defines the types and limits of the fields of trace events, and validates events against them.

Pages and exports rely on these limits, for example that a name is one line.
:data:`~consensus.trace.events.KINDS` says which fields each kind of event has.
"""

import sys
from typing import Annotated, Any, Final

import msgspec
from msgspec import UNSET, Meta, Struct, UnsetType

from consensus.trace.events import COMMON, KINDS, NODE_STATUS

YEAR_10000_US: Final = 253_402_300_800_000_000
"""The start of the year 10000 in UTC microseconds. Python's ``datetime`` ends there."""
WORD_CHARS_MAX: Final = 300
TEXT_CHARS_MAX: Final = 20_000

_LINE_PATTERN: Final = r"^[^\x00-\x1f\x7f-\x9f\u2028\u2029]*\Z"
# Printable ASCII after one slash. A browser would read a second slash or a backslash as the start of a host.
_PATH_PATTERN: Final = r"^/(?![/\\])[!-~]*\Z"
_DIGITS_PATTERN: Final = r"^[0-9]{1,19}\Z"
_DESCRIPTION_BY_PATTERN: Final = {
    _LINE_PATTERN: "in one line, without control characters",
    _PATH_PATTERN: "that is an address of this site",
    _DIGITS_PATTERN: "of digits",
}
"""A readable phrase for each regular expression in the schema, to replace it in error messages.

A message then says, for example, "expected `str` of digits".
"""

Int = Annotated[int, Meta(ge=-(2**63), le=2**63 - 1)]
Time = Annotated[int, Meta(ge=0, lt=YEAR_10000_US)]
Word = Annotated[str, Meta(max_length=WORD_CHARS_MAX, pattern=_LINE_PATTERN)]
"""A name or an id: a short string without line breaks or other control characters."""
Text = Annotated[str, Meta(max_length=TEXT_CHARS_MAX)]
"""Human-readable text; it may have several lines."""
Path = Annotated[str, Meta(max_length=WORD_CHARS_MAX, pattern=_PATH_PATTERN)]
"""The URL path of a page of this site."""
Digits = Annotated[str, Meta(pattern=_DIGITS_PATTERN)]
"""A number that is written as a string, as it must be when it is the key of a JSON object."""
Number = Int | Annotated[float, Meta(ge=-sys.float_info.max, le=sys.float_info.max)]
Ballot = tuple[Int, Int]
Counts = dict[Word, Int]
Bins = dict[Digits, Int]
"""Counts whose keys are numbers: the index of a histogram's bin, or an account."""


class Inherited(Struct):
    """A retired cluster, with its initial range of accounts."""

    id: Int
    first: Int
    last: Int


class TopologyCluster(Struct):
    """A cluster, as a recording's header describes it.

    ``first`` and ``last`` are the bounds of its initial range of accounts. ``names`` holds the names of its
    nodes, and is present only if they belong to a third-party program.
    """

    id: Int
    nodes: list[Int]
    first: Int
    last: Int
    names: dict[Digits, Word] | UnsetType = UNSET
    inherited: list[Inherited] | UnsetType = UNSET


class Topology(Struct):
    clusters: list[TopologyCluster]


class Header(Struct):
    """The first line of a recording; :func:`consensus.trace.events.header` explains the fields.

    A header also has the field ``sampling``, which is not checked because no code reads it.
    """

    run: Word
    src: Word
    sha: Word
    seed: Int
    topology: Topology
    t0: Time
    truncated: bool


_STATUS_TYPES: Final[dict[str, Any]] = {
    "role": Word,
    "state": Word,
    "ballot": Ballot,
    "lag": Number,
    "unchosen": list[Int],
}
NodeStatus: Any = msgspec.defstruct(
    "NodeStatus", [(name, _STATUS_TYPES.get(name, Int) | None, None) for name in NODE_STATUS], module=__name__
)
"""The status of a node in an ``agg`` (aggregated counts) event. Each field may be missing or null."""


class LinkFault(Struct):
    source: Int
    target: Int
    cut: bool | UnsetType = UNSET
    delay_ms: Number | UnsetType = UNSET
    loss: Number | UnsetType = UNSET


class Arguments(Struct):
    """The arguments of an operator's command, such as failing a node, as a ``ctl`` event records them.

    Other arguments than these fields are allowed and not checked, because no code reads them.
    """

    node: Int | UnsetType = UNSET
    links: list[LinkFault] | UnsetType = UNSET


_TYPE_BY_ROUGH_TYPE: Final[dict[str, Any]] = {
    "int": Int,
    "number": Number,
    "text": Text,
    "flag": bool,
    "ballot": Ballot,
    "list": list[Int],
    "map": Counts,
}
_ONE_LINE_FIELDS: Final = (
    "k",
    "tx",
    "convoy",
    "m",
    "mid",
    "name",
    "plan",
    "cmd",
    "actor",
    "outcome",
    "phase",
    "method",
    "mode",
    "value",
    "move",
    "step",
    "read",
    "level",
)
_STRICTER_TYPES: Final[dict[tuple[str, str], Any]] = {
    **{("text", name): Word for name in _ONE_LINE_FIELDS},
    ("text", "path"): Path,
    ("int", "ts"): Time,
    ("list", "has"): list[Word],
    ("list", "txs"): list[Word],
    ("list", "does"): list[Word],
    ("map", "batches"): dict[Word, Word],
    ("list", "moves"): list[list[Int]],
    ("list", "topk"): list[tuple[Int, Int]],
    ("map", "links"): dict[Word, Counts],
    ("map", "nodes"): dict[Digits, NodeStatus],
    ("map", "hist"): Bins,
    ("map", "heat"): Bins,
    ("map", "turned"): dict[Word, list[Int]],
    ("map", "args"): Arguments,
}
"""The exact types of the event fields that need more checks than their declaration gives.

``events.KINDS`` declares only a rough type for each field, such as "text" or "list". The key here is that
rough type and the field's name.
"""


def _build_event_struct(kind: str) -> type[Struct]:
    required, optional = KINDS[kind].required, {**COMMON, **KINDS[kind].optional}
    fields: list[Any] = [(name, _exact_type(required[name], name)) for name in required]
    fields += [
        (name, _exact_type(rough_type, name) | UnsetType, UNSET)
        for name, rough_type in optional.items()
        if name not in required
    ]
    return msgspec.defstruct(kind.replace(".", "_"), fields, kw_only=True)


def _exact_type(rough_type: str, name: str) -> Any:
    return _STRICTER_TYPES.get((rough_type, name), _TYPE_BY_ROUGH_TYPE[rough_type])


EVENTS: Final[dict[str, type[Struct]]] = {kind: _build_event_struct(kind) for kind in KINDS}


def problems(event: Any) -> list[str]:
    """The first violation of the schema in ``event``, as a list; empty if it is valid.

    ``q`` is not required, because events get it later. Unknown fields are allowed, because later versions may
    add fields.
    """
    if not isinstance(event, dict):
        return ["an event is an object"]
    kind = event.get("k")
    if not isinstance(kind, str) or kind not in KINDS:
        return [f"k: unknown kind {kind!r}"]
    missing = [f"{name}: missing in {kind}" for name in ("ts", *KINDS[kind].required) if name not in event]
    return missing[:1] or mismatch(event, EVENTS[kind])


def mismatch(value: Any, schema: Any) -> list[str]:
    """Check ``value`` against ``schema``. Returns a list with the first violation, or an empty list."""
    try:
        msgspec.convert(value, schema)
    except msgspec.ValidationError as error:
        # msgspec's message looks like "Expected `int`, got `str` - at `$.links[0].source`".
        error_text, _, error_location = str(error).partition(" - at `$")
        for pattern, description in _DESCRIPTION_BY_PATTERN.items():
            error_text = error_text.replace(f"matching regex {pattern!r}", description)
        field_path = error_location.strip("`.") or "it"  # "it" stands for the value as a whole
        return [f"{field_path}: {error_text[:1].lower()}{error_text[1:]}"]
    return []
