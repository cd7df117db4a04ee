"""Describes events in sentences, from templates, at three levels of detail.

``static/js/narrate.js`` uses the same templates (``sentences.json``). The level ``plain`` describes the
event, ``course`` adds its meaning, and ``paper`` adds a reference. If the last two have no template for an
event, they use the plain sentence.

A kind of event may have several template variants per level, and the first matching variant is used. A
variant's ``if`` lists field values that the event must have, and its ``has`` lists fields that must not be
empty.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

from consensus.trace.events import TraceEvent

LEVELS: Final = ("plain", "course", "paper")
SENTENCES: Final[dict[str, Any]] = json.loads(
    (Path(__file__).parent / "sentences.json").read_text(encoding="utf-8")
)
_PLACEHOLDER: Final = re.compile(r"\{(\w+)\}")
_LIST_PREFIXES: Final = {"accounts": "", "again": "", "has": "", "quorum": "n"}
"""The fields that hold lists, each with the prefix for its elements. Any other list is a ballot."""
PLAN_CHARS: Final = 8
"""A plan's id is shortened to this many characters."""
LIST_MAX: Final = 8
PLAIN: Final = "plain"
"""The placeholder for the plain sentence in a template of another level."""
_ONE_DECIMAL: Final = frozenset({"ms", "since_ms"})


def narrate(event: TraceEvent, level: str = "plain") -> str | None:
    """The sentence for ``event``; None if its kind has no template.

    Raises:
        KeyError: the event lacks a field of the template, so it is not valid.
    """
    templates = SENTENCES["kinds"].get(event["k"])
    if templates is None:
        return None
    fields = _template_fields(event)
    plain = _render(templates["plain"], fields)
    if level == "plain" or plain is None:
        return plain
    return _render(templates.get(level, ()), {**fields, PLAIN: plain}) or plain


def _render(variants: Iterable[Mapping[str, Any]], fields: Mapping[str, Any]) -> str | None:
    """The text of the first variant that applies."""
    for variant in variants:
        if _applies(variant, fields):
            return _PLACEHOLDER.sub(lambda match: _format_field(match[1], fields[match[1]]), variant["text"])
    return None


def _template_fields(event: Mapping[str, Any]) -> dict[str, Any]:
    """The event's fields, plus the computed ones that templates use."""
    fields = dict(event)
    if event["k"] == "paxos.ballot":
        fields["own"] = event["b"][1] == event["n"]  # the reporting node is the ballot's candidate
    if event["k"] == "ctl":
        args = event.get("args", {})
        fields |= {"target": args.get("node"), "scenario": args.get("scenario")}
    return fields


def _applies(variant: Mapping[str, Any], fields: Mapping[str, Any]) -> bool:
    if any(fields.get(name) != value for name, value in variant.get("if", {}).items()):
        return False
    return all(fields.get(name) not in (None, "", 0, []) for name in variant.get("has", ()))


def _format_field(name: str, value: Any) -> str:
    if name in _ONE_DECIMAL:
        return f"{value:.1f}"
    if name in _LIST_PREFIXES:
        more = f" and {len(value) - LIST_MAX} more" if len(value) > LIST_MAX else ""
        return ", ".join(f"{_LIST_PREFIXES[name]}{part}" for part in value[:LIST_MAX]) + more
    if name == "plan":
        return str(value)[:PLAN_CHARS]
    if isinstance(value, list | tuple):
        return f"({','.join(str(part) for part in value)})"
    if name == PLAIN:
        return str(value)
    text = str(value)
    return str(SENTENCES["words"].get(text, text))
