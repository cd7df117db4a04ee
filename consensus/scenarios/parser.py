"""Parses scenario files (YAML). Error messages give the line of each mistake and how to correct it."""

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
ERRORS_LISTED_MAX: Final = 10
"""Maximum number of errors listed in one message."""
_PATH: Final = re.compile(r" - at `\$(.*)`$")
_PART: Final = re.compile(r"\.(\w+)|\[(\d+|\.\.\.)\]")
_UNKNOWN: Final = re.compile(r"Object contains unknown field `(.*)`")
_TYPES: Final = {"str": "text", "int": "a whole number", "float": "a number", "array": "a list",
                 "object": "keys with values", "bool": "true or false"}  # fmt: skip
_STRUCT_BY_KEY: Final[dict[str, type[msgspec.Struct]]] = {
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
        raise ScenarioError(f"{name}: the size limit is {BYTES_MAX >> 10} KiB, not {len(data) >> 10}")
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
        raise ScenarioError(f"{name}{where}: is not valid YAML: {error.problem or error.context}") from None
    except (yaml.YAMLError, ValueError) as error:  # an invalid date, or a character that YAML forbids
        raise ScenarioError(f"{name}: is not valid YAML: {' '.join(str(error).split())}") from None
    errors: list[tuple[Path, str]] = []
    scenario = _scenario(document, errors)
    if errors or scenario is None:
        lines = [f"{name}, line {_line(root, path)}: {text}" for path, text in errors[:ERRORS_LISTED_MAX]]
        if len(errors) > ERRORS_LISTED_MAX:
            lines.append(f"and {len(errors) - ERRORS_LISTED_MAX} more")
        raise ScenarioError("\n".join(lines))
    return scenario


class _Loader(yaml.SafeLoader):
    """Refuses aliases, since they could turn a small file into a huge scenario."""

    def compose_node(self, parent: yaml.Node | None, index: int) -> yaml.Node | None:
        if self.check_event(yaml.AliasEvent):
            mark = self.peek_event().start_mark  # type: ignore[no-untyped-call]
            raise yaml.MarkedYAMLError(problem="aliases (*) are not allowed", problem_mark=mark)
        return super().compose_node(parent, index)


def _compose(text: str) -> yaml.Node:
    """Parse YAML into nodes with line numbers. A repeated key is an error."""
    root = yaml.compose(text, Loader=_Loader)
    if root is None:
        raise yaml.MarkedYAMLError(problem="the file is empty")
    stack = [root]
    while stack:
        node = stack.pop()
        if isinstance(node, yaml.SequenceNode):
            stack += node.value
        elif isinstance(node, yaml.MappingNode):
            keys: set[str] = set()
            for key, value in node.value:
                if not isinstance(key, yaml.ScalarNode) or key.value in keys:
                    problem = "a key must be one word, and appear only once"
                    raise yaml.MarkedYAMLError(problem=problem, problem_mark=key.start_mark)
                keys.add(key.value)
                stack.append(value)
    return root


def _scenario(document: Any, errors: list[tuple[Path, str]]) -> Scenario | None:
    """Convert and validate the document. Each mistake is appended to ``errors``.

    The result is only usable if no mistake was found.
    """
    if not isinstance(document, dict) or not isinstance(document.get("steps"), list):
        errors.append(((), "a scenario needs 'title', 'about' and a list of 'steps'"))
        return None
    without_steps = _convert({"next": FIRST, **document, "steps": []}, Scenario, (), errors)
    parts = [_convert(step, Step, ("steps", index), errors) for index, step in enumerate(document["steps"])]
    if without_steps is None or None in parts:
        return None
    scenario: Scenario = msgspec.structs.replace(without_steps, steps=parts)
    errors += checking.wrong(scenario)
    if errors:
        return None
    step_checker = checking.Steps(scenario.accounts, scenario.balance)
    for index, step in enumerate(scenario.steps):
        errors += ((("steps", index, *where), text) for where, text in step_checker.wrong(step, index == 0))
    return scenario


def _convert(value: Any, kind: type[Any], where: Path, errors: list[tuple[Path, str]]) -> Any:
    """Convert ``value`` to the struct ``kind``. On failure, add a readable error and return None."""
    try:
        return msgspec.convert(value, kind)
    except msgspec.ValidationError as error:
        text, _, _ = str(error).partition(" - at `")
        inner = tuple(_error_path(str(error)))
        unknown = _UNKNOWN.match(text)
        if unknown:
            names = _allowed_keys(kind, inner)
            similar = difflib.get_close_matches(unknown[1], names, 1)
            hint = f"did you mean {similar[0]!r}?" if similar else f"the fields are {', '.join(names)}"
            text, inner = f"unknown field {unknown[1]!r:.60}; {hint}", (*inner, unknown[1])
        else:
            text = text.replace("Object missing required field", "missing field")
            text = re.sub(r"`(\w+)`", lambda match: _TYPES.get(match[1], match[0]), text)
            if text.endswith("got true or false"):
                text += ": put words like yes, no and on in quotes"
        errors.append(((*where, *inner), text))
        return None


def _error_path(text: str) -> Iterator[str | int]:
    """The keys and indexes of the path at the end of a msgspec error message."""
    match = _PATH.search(text)
    for name, index in _PART.findall(match[1]) if match else ():
        if index == "...":
            return
        yield name or int(index)


def _allowed_keys(kind: type[Any], path: Path) -> list[str]:
    """The keys that are allowed at ``path`` inside the struct ``kind``."""
    part = next((_STRUCT_BY_KEY[name] for name in reversed(path) if name in _STRUCT_BY_KEY), kind)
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
