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
from consensus.scenarios.steps import FIRST_SCENARIO, Question, Scenario, ScenarioError, Step
from consensus.spreadsheets import NoTextError, decoded

BYTES_MAX: Final = 64 << 10
ERRORS_LISTED_MAX: Final = 10
"""Maximum number of errors listed in one message."""
# These three patterns match parts of msgspec's error messages.
_ERROR_PATH: Final = re.compile(r" - at `\$(.*)`$")
_PATH_SEGMENT: Final = re.compile(r"\.(\w+)|\[(\d+|\.\.\.)\]")
_UNKNOWN_FIELD: Final = re.compile(r"Object contains unknown field `(.*)`")
_PLAIN_TYPE_NAMES: Final = {"str": "text", "int": "a whole number", "float": "a number", "array": "a list",
                            "object": "keys with values", "bool": "true or false"}  # fmt: skip
_STRUCT_BY_KEY: Final[dict[str, type[msgspec.Struct]]] = {
    "transfer": steps.Transfer, "legs": steps.Legs, "burst": steps.Burst, "read": steps.Read,
    "replicas": steps.Read, "node_state": steps.NodeState, "locked": steps.Place, "unlocked": steps.Place,
    "fault": steps.Cause, "new_leader": steps.NewLeader, "resolve": steps.Resolve, "trade": steps.Trade,
    "reshard": steps.Reshard, "ask": Question, "leader": steps.NewLeader, "balance": steps.Held,
    "home": steps.Place, "link": LinkFault,
}  # fmt: skip
"""The struct for the value of each key of a step or a question."""

KeyPath = tuple[str | int, ...]
"""The keys and list indexes that lead to a value in the document."""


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
    errors: list[tuple[KeyPath, str]] = []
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


def _scenario(document: Any, errors: list[tuple[KeyPath, str]]) -> Scenario | None:
    """Convert and validate the document. Each mistake is appended to ``errors``.

    The result is only usable if no mistake was found.
    """
    if not isinstance(document, dict) or not isinstance(document.get("steps"), list):
        errors.append(((), "a scenario needs 'title', 'about' and a list of 'steps'"))
        return None
    without_steps = _convert({"next": FIRST_SCENARIO, **document, "steps": []}, Scenario, (), errors)
    converted_steps = [
        _convert(step, Step, ("steps", index), errors) for index, step in enumerate(document["steps"])
    ]
    if without_steps is None or None in converted_steps:
        return None
    scenario: Scenario = msgspec.structs.replace(without_steps, steps=converted_steps)
    errors += checking.top_level_mistakes(scenario)
    if errors:
        return None
    step_checker = checking.StepChecker(scenario.accounts, scenario.balance)
    for index, step in enumerate(scenario.steps):
        for where, text in step_checker.mistakes(step, is_first=index == 0):
            errors.append((("steps", index, *where), text))
    return scenario


def _convert(value: Any, struct: type[Any], where: KeyPath, errors: list[tuple[KeyPath, str]]) -> Any:
    """Convert ``value`` to the type ``struct``. On failure, add a readable error and return None."""
    try:
        return msgspec.convert(value, struct)
    except msgspec.ValidationError as error:
        text, _, _ = str(error).partition(" - at `")
        inner_path = tuple(_error_path(str(error)))
        unknown = _UNKNOWN_FIELD.match(text)
        if unknown:
            names = _allowed_keys(struct, inner_path)
            similar = difflib.get_close_matches(unknown[1], names, 1)
            hint = f"did you mean {similar[0]!r}?" if similar else f"the fields are {', '.join(names)}"
            text, inner_path = f"unknown field {unknown[1]!r:.60}; {hint}", (*inner_path, unknown[1])
        else:
            text = text.replace("Object missing required field", "missing field")
            text = re.sub(r"`(\w+)`", lambda match: _PLAIN_TYPE_NAMES.get(match[1], match[0]), text)
            if text.endswith("got true or false"):
                text += ": put words like yes, no and on in quotes"
        errors.append(((*where, *inner_path), text))
        return None


def _error_path(text: str) -> Iterator[str | int]:
    """The keys and indexes of the path at the end of a msgspec error message."""
    match = _ERROR_PATH.search(text)
    segments = _PATH_SEGMENT.findall(match[1]) if match else []
    for name, index in segments:
        if index == "...":  # msgspec's placeholder for any key of a dict
            return
        yield name or int(index)


def _allowed_keys(struct: type[Any], path: KeyPath) -> list[str]:
    """The keys that are allowed at ``path`` inside ``struct``."""
    innermost = next((_STRUCT_BY_KEY[name] for name in reversed(path) if name in _STRUCT_BY_KEY), struct)
    return list(innermost.__struct_encode_fields__)


def _line(root: yaml.Node, path: KeyPath) -> int:
    """The line of ``path``, or of its nearest parent in the file."""
    node, line = root, root.start_mark.line + 1
    for segment in path:
        if isinstance(node, yaml.MappingNode):
            entry = next((pair for pair in node.value if pair[0].value == segment), None)
            if entry is None:
                break
            key_node, node = entry
            line = key_node.start_mark.line + 1
        elif isinstance(node, yaml.SequenceNode) and isinstance(segment, int) and segment < len(node.value):
            node = node.value[segment]
            line = node.start_mark.line + 1
    return line
