"""Describes trace events in sentences, using the templates in ``sentences.json``.

``static/js/feed/narrate.js`` uses the same templates. There are three levels of detail:

* ``plain`` says what happened.
* ``course`` adds an explanation for students.
* ``paper`` adds a reference to the literature.

If ``course`` or ``paper`` has no template for an event, the plain sentence is used.

A kind of event may have several template variants per level. The first variant whose conditions hold is used.
The conditions are under two keys: ``if`` lists field values that the event must have, and ``has`` lists
fields that must not be empty.
"""

import json
import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

from consensus.protocol.faults import OUTAGES
from consensus.protocol.types import ZERO_PREFIX
from consensus.trace.events import TraceEvent

LEVELS: Final = ("plain", "course", "paper")
SENTENCES: Final[dict[str, Any]] = json.loads(
    (Path(__file__).parent / "sentences.json").read_text(encoding="utf-8")
)
for _outage in OUTAGES.values():  # a fault needs no sentence of its own
    SENTENCES["kinds"].setdefault(_outage.event, {"plain": [{"text": f"n{{n}} {_outage.verb}"}]})
_PLACEHOLDER: Final = re.compile(r"\{(\w+)\}")
_ELEMENT_PREFIX_BY_LIST_FIELD: Final = {"accounts": "", "again": "", "has": "", "quorum": "n"}
"""The event fields that hold lists, each with the prefix for its elements: node 3 is shown as "n3".

The field "again" lists the slots that a new leader proposes again. The field "has" lists the kinds of log
entries in a slot; it is unrelated to the key "has" of a template. A list in any other field is a ballot.
"""
PLAN_CHARS: Final = 8
"""A migration plan's id is shortened to this many characters."""
LIST_MAX: Final = 8
"""Maximum number of elements of a list that a sentence shows."""
PLAIN: Final = "plain"
"""The name of the placeholder ``{plain}``, by which other levels' templates include the plain sentence."""
_ONE_DECIMAL_FIELDS: Final = frozenset({"ms", "since_ms"})


def narrate(event: TraceEvent, level: str = "plain") -> str | None:
    """The sentence for ``event``; None if its kind has no template.

    Raises:
        KeyError: the event is invalid, because it lacks a field that the template needs.
    """
    templates = SENTENCES["kinds"].get(event["k"])
    if templates is None:
        return None
    fields = _template_fields(event)
    plain_sentence = _render(templates["plain"], fields)
    if level == "plain" or plain_sentence is None:
        return plain_sentence
    return _render(templates.get(level, ()), {**fields, PLAIN: plain_sentence}) or plain_sentence


def _render(variants: Iterable[Mapping[str, Any]], fields: Mapping[str, Any]) -> str | None:
    """Fill ``fields`` into the first sentence template whose conditions they meet; None if there is none."""
    for variant in variants:
        if _applies(variant, fields):
            return _PLACEHOLDER.sub(lambda match: _format_field(match[1], fields[match[1]]), variant["text"])
    return None


def _template_fields(event: Mapping[str, Any]) -> dict[str, Any]:
    """The event's fields, plus the computed ones that templates use."""
    fields = dict(event)
    if event["k"] == "paxos.ballot":
        candidate = event["b"][1]  # a ballot is [round, node]
        fields["own"] = candidate == event["n"]  # whether the node reports its own ballot
    if event["k"] in ("tx.lock", "tx.apply"):
        fields["zero"] = event["tx"].startswith(ZERO_PREFIX.hex())
    if event["k"] == "ctl":  # a control command, such as failing a node
        args = event.get("args", {})
        fields |= {"target": args.get("node"), "scenario": args.get("scenario")}
    return fields


def _applies(variant: Mapping[str, Any], fields: Mapping[str, Any]) -> bool:
    if any(fields.get(name) != value for name, value in variant.get("if", {}).items()):
        return False
    return all(fields.get(name) not in (None, "", 0, []) for name in variant.get("has", ()))


def _format_field(name: str, value: Any) -> str:
    if name in _ONE_DECIMAL_FIELDS:
        return f"{value:.1f}"
    if name in _ELEMENT_PREFIX_BY_LIST_FIELD:
        overflow_note = f" and {len(value) - LIST_MAX} more" if len(value) > LIST_MAX else ""
        prefix = _ELEMENT_PREFIX_BY_LIST_FIELD[name]
        return ", ".join(f"{prefix}{element}" for element in value[:LIST_MAX]) + overflow_note
    if name in ("bulk", "paid"):
        return f"{value:,}"
    if name == "plan":
        return str(value)[:PLAN_CHARS]
    if isinstance(value, list | tuple):  # a ballot
        return f"({','.join(str(element) for element in value)})"
    if name == PLAIN:
        return str(value)
    text = str(value)
    # A code such as "insufficient_funds" is replaced by its phrase.
    return str(SENTENCES["words"].get(text, text))
