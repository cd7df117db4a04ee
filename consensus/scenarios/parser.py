"""Reads scenario files. An error message names the line of each mistake and what to write instead."""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterator
from typing import Any, Final

import msgspec
import yaml

from consensus.protocol.faults import LinkFault
from consensus.scenarios import checking, steps
from consensus.scenarios.steps import FIRST, Question, Scenario, ScenarioError, Step
from consensus.spreadsheets import NoTextError, decoded

BYTES_MAX: Final = 64 << 10
NAMED_MAX: Final = 10
"""Maximum number of errors listed in one message."""
_PATH: Final = re.compile(r" - at `\$(.*)`$")
_PART: Final = re.compile(r"\.(\w+)|\[(\d+|\.\.\.)\]")
_UNKNOWN: Final = re.compile(r"Object contains unknown field `(.*)`")
_TYPES: Final = {"str": "text", "int": "a whole number", "float": "a number", "array": "a list",
                 "object": "keys with values", "bool": "true or false"}  # fmt: skip
_PARTS: Final[dict[str, type[msgspec.Struct]]] = {
    "transfer": steps.Transfer, "legs": steps.Legs, "burst": steps.Burst, "read": steps.Read,
    "replicas": steps.Read, "node_state": steps.NodeState, "locked": steps.Place, "unlocked": steps.Place,
    "fault": steps.Cause, "new_leader": steps.NewLeader, "resolve": steps.Resolve, "trade": steps.Trade,
    "reshard": steps.Reshard, "ask": Question, "leader": steps.NewLeader, "balance": steps.Held,
    "home": steps.Place, "link": LinkFault,
}  # fmt: skip
"""The struct for the value of each key of a step or a question."""

Path = tuple[str | int, ...]


def parse(data: bytes, name: str) -> Scenario:
    """Parse a scenario. ``name`` is the file's name, for messages.

    Raises:
        ScenarioError: the file has mistakes; the message has a line for each.
    """
    if len(data) > BYTES_MAX:
        raise ScenarioError(f"{name}: a scenario may have {BYTES_MAX >> 10} KiB, not {len(data) >> 10}")
    try:
        root = _compose(decoded(data))
        document = yaml.SafeLoader("").construct_document(root)
    except NoTextError as error:
        raise ScenarioError(f"{name}: {error}") from None
    except RecursionError:
        raise ScenarioError(f"{name}: is nested too deeply for a scenario") from None
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        where = f", line {mark.line + 1}" if mark else ""
        raise ScenarioError(f"{name}{where}: is no YAML: {error.problem or error.context}") from None
    except (yaml.YAMLError, ValueError) as error:  # an invalid date, or a character that YAML forbids
        raise ScenarioError(f"{name}: is no YAML: {' '.join(str(error).split())}") from None
    found: list[tuple[Path, str]] = []
    scenario = _scenario(document, found)
    if found or scenario is None:
        lines = [f"{name}, line {_line(root, path)}: {text}" for path, text in found[:NAMED_MAX]]
        if len(found) > NAMED_MAX:
            lines.append(f"and {len(found) - NAMED_MAX} more")
        raise ScenarioError("\n".join(lines))
    return scenario


class _Loader(yaml.SafeLoader):
    """Refuses aliases, since they could turn a small file into a huge scenario."""

    def compose_node(self, parent: yaml.Node | None, index: int) -> yaml.Node | None:
        if self.check_event(yaml.AliasEvent):
            mark = self.peek_event().start_mark  # type: ignore[no-untyped-call]
            raise yaml.MarkedYAMLError(problem="write it out instead of an alias (*)", problem_mark=mark)
        return super().compose_node(parent, index)


def _compose(text: str) -> yaml.Node:
    """Parse YAML into nodes with line numbers. A repeated key is an error."""
    root = yaml.compose(text, Loader=_Loader)
    if root is None:
        raise yaml.MarkedYAMLError(problem="the file is empty")
    waiting = [root]
    while waiting:
        node = waiting.pop()
        if isinstance(node, yaml.SequenceNode):
            waiting += node.value
        elif isinstance(node, yaml.MappingNode):
            keys: set[str] = set()
            for key, value in node.value:
                if not isinstance(key, yaml.ScalarNode) or key.value in keys:
                    problem = "a key is one word, and appears only once"
                    raise yaml.MarkedYAMLError(problem=problem, problem_mark=key.start_mark)
                keys.add(key.value)
                waiting.append(value)
    return root


def _scenario(document: Any, found: list[tuple[Path, str]]) -> Scenario | None:
    """Convert the document; mistakes go to ``found``, and the result is then None."""
    if not isinstance(document, dict) or not isinstance(document.get("steps"), list):
        found.append(((), "a scenario has a title, an about and a list of steps"))
        return None
    frame = _converted({"next": FIRST, **document, "steps": []}, Scenario, (), found)
    parts = [_converted(step, Step, ("steps", index), found) for index, step in enumerate(document["steps"])]
    if frame is None or None in parts:
        return None
    scenario: Scenario = msgspec.structs.replace(frame, steps=parts)
    found += checking.wrong(scenario)
    if found:
        return None
    step_checker = checking.Steps(scenario.accounts, scenario.balance)
    for index, step in enumerate(scenario.steps):
        found += ((("steps", index, *where), text) for where, text in step_checker.wrong(step, index == 0))
    return scenario


def _converted(value: Any, kind: type[Any], where: Path, found: list[tuple[Path, str]]) -> Any:
    try:
        return msgspec.convert(value, kind)
    except msgspec.ValidationError as error:
        text, _, _ = str(error).partition(" - at `")
        inner = tuple(_inner(str(error)))
        unknown = _UNKNOWN.match(text)
        if unknown:
            names = _names(kind, inner)
            near = difflib.get_close_matches(unknown[1], names, 1)
            hint = f"did you mean {near[0]!r}?" if near else f"there are {', '.join(names)}"
            text, inner = f"unknown field {unknown[1]!r:.60}; {hint}", (*inner, unknown[1])
        else:
            text = text.replace("Object missing required field", "it lacks")
            text = re.sub(r"`(\w+)`", lambda match: _TYPES.get(match[1], match[0]), text)
            if text.endswith("got true or false"):
                text += ": put words like yes, no and on in quotes"
        found.append(((*where, *inner), text))
        return None


def _inner(text: str) -> Iterator[str | int]:
    match = _PATH.search(text)
    for name, index in _PART.findall(match[1]) if match else ():
        if index == "...":
            return
        yield name or int(index)


def _names(kind: type[Any], path: Path) -> list[str]:
    """Keys that are allowed at ``path`` in a ``kind``."""
    part = next((_PARTS[name] for name in reversed(path) if name in _PARTS), kind)
    return list(part.__struct_encode_fields__)


def _line(root: yaml.Node, path: Path) -> int:
    """The line of ``path``, or of its nearest parent in the file."""
    node, line = root, root.start_mark.line + 1
    for part in path:
        if isinstance(node, yaml.MappingNode):
            entry = next((pair for pair in node.value if pair[0].value == part), None)
            if entry is None:
                break
            node, line = entry[1], entry[0].start_mark.line + 1
        elif isinstance(node, yaml.SequenceNode) and isinstance(part, int) and part < len(node.value):
            node = node.value[part]
            line = node.start_mark.line + 1
    return line
