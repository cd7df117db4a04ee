"""Schema v1 with exact types and limits, for uploaded recordings.

:data:`~consensus.trace.events.KINDS` gives the fields of each kind with rough types such as "list", which is
enough for the events that this program writes. Pages and exports rely on more, for example that list elements
are numbers or that a name is one line. Uploaded files may violate that, so they are checked against this
schema.
"""

from __future__ import annotations

from typing import Annotated, Any, Final

import msgspec
from msgspec import UNSET, Meta, Struct, UnsetType

from consensus.trace.events import COMMON, KINDS, NODE_STATUS

YEAR_10000_US: Final = 253_402_300_800_000_000
WORD_CHARS_MAX: Final = 300
TEXT_CHARS_MAX: Final = 20_000

_LINE: Final = r"^[^\x00-\x1f\x7f-\x9f\u2028\u2029]*\Z"
_PATH: Final = r"^/(?![/\\])[!-~]*\Z"
_DIGITS: Final = r"^[0-9]{1,19}\Z"
_DESCRIPTIONS: Final = {
    _LINE: "in one line, without control characters",
    _PATH: "that is an address of this site",
    _DIGITS: "of digits",
}

Int = Annotated[int, Meta(ge=-(2**63), le=2**63 - 1)]
Time = Annotated[int, Meta(ge=0, lt=YEAR_10000_US)]
Word = Annotated[str, Meta(max_length=WORD_CHARS_MAX, pattern=_LINE)]
"""A name or an id: one line."""
Text = Annotated[str, Meta(max_length=TEXT_CHARS_MAX)]
"""Human-readable text; it may have several lines."""
Path = Annotated[str, Meta(max_length=WORD_CHARS_MAX, pattern=_PATH)]
"""The URL path of a page of this site."""
Digits = Annotated[str, Meta(pattern=_DIGITS)]
"""A number as the key of a JSON object."""
Number = Int | float
Ballot = tuple[Int, Int]
Counts = dict[Word, Int]
Bins = dict[Digits, Int]
"""Counts by the number of a histogram's bin, or by account."""


class Members(Struct):
    """A cluster in the topology of a header. ``names`` is set if its nodes are external programs.

    ``first`` and ``last`` are the ends of its initial range of accounts.
    """

    id: Int
    nodes: list[Int]
    first: Int
    last: Int
    names: dict[Digits, Word] | UnsetType = UNSET


class Topology(Struct):
    clusters: list[Members]


class Header(Struct):
    """The first line of a recording. ``sampling`` is not checked, because no code reads it."""

    run: Word
    src: Word
    sha: Word
    seed: Int
    topology: Topology
    t0: Time
    truncated: bool


class Status(Struct):
    """The status of a node in an ``agg`` event. Each field may be missing or null."""

    role: Word | None = None
    state: Word | None = None
    ballot: Ballot | None = None
    leader: Int | None = None
    watermark: Int | None = None
    applied: Int | None = None
    proposed: Int | None = None
    checkpoint: Int | None = None
    lag: Number | None = None
    queue: Int | None = None
    in_flight: Int | None = None


class Link(Struct):
    """A link fault in the arguments of the command ``link``."""

    source: Int
    target: Int
    cut: bool | UnsetType = UNSET
    delay_ms: Number | UnsetType = UNSET
    loss: Number | UnsetType = UNSET


class Arguments(Struct):
    """The arguments of a command (a ``ctl`` event).

    Unlisted arguments are allowed, because no code reads them.
    """

    node: Int | UnsetType = UNSET
    links: list[Link] | UnsetType = UNSET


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
)
_STRICTER_TYPES: Final[dict[tuple[str, str], Any]] = {
    **{("text", name): Word for name in _ONE_LINE_FIELDS},
    ("text", "path"): Path,
    ("int", "ts"): Time,
    ("list", "has"): list[Word],
    ("list", "moves"): list[list[Int]],
    ("list", "topk"): list[tuple[Int, Int]],
    ("map", "links"): dict[Word, Counts],
    ("map", "nodes"): dict[Digits, Status],
    ("map", "hist"): Bins,
    ("map", "heat"): Bins,
    ("map", "args"): Arguments,
}
"""Stricter types for some fields, keyed by (rough type, field name)."""


def _struct_for(kind: str) -> type[Struct]:
    required, optional = KINDS[kind].required, {**COMMON, **KINDS[kind].optional}
    fields: list[Any] = [(name, _exact_type(required[name], name)) for name in required]
    fields += [
        (name, _exact_type(rough, name) | UnsetType, UNSET)
        for name, rough in optional.items()
        if name not in required
    ]
    return msgspec.defstruct(kind.replace(".", "_"), fields, kw_only=True)


def _exact_type(rough: str, name: str) -> Any:
    return _STRICTER_TYPES.get((rough, name), _TYPE_BY_ROUGH_TYPE[rough])


assert set(NODE_STATUS) == set(Status.__struct_fields__)
EVENTS: Final[dict[str, type[Struct]]] = {kind: _struct_for(kind) for kind in KINDS}


def exact_schema_problems(event: dict[str, Any]) -> list[str]:
    """Check an event against the exact schema. Returns its first violation, or an empty list.

    The event must have passed :func:`~consensus.trace.events.problems`.
    """
    return mismatch(event, EVENTS[event["k"]])


def mismatch(value: Any, schema: Any) -> list[str]:
    """Check ``value`` against ``schema``. Returns a list with the first violation, or an empty list."""
    try:
        msgspec.convert(value, schema)
    except msgspec.ValidationError as error:
        text, _, place = str(error).partition(" - at `$")
        for pattern, description in _DESCRIPTIONS.items():
            text = text.replace(f"matching regex {pattern!r}", description)
        field_path = place.strip("`.") or "it"  # "it" stands for the value as a whole
        return [f"{field_path}: {text[:1].lower()}{text[1:]}"]
    return []
