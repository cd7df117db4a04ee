"""Parses scenario files (YAML). Error messages give the line of each mistake and how to correct it."""

import difflib
import re
from collections.abc import Iterator
from typing import Any, Final, get_args

import msgspec
import yaml
from msgspec.inspect import is_struct_type

from consensus.files import NoTextError, strict_yaml
from consensus.files.text import decode_file
from consensus.scenarios import checking
from consensus.scenarios.steps import FIRST_SCENARIO, Scenario, ScenarioError, Step

BYTES_MAX: Final = 64 << 10
MISTAKES_LISTED_MAX: Final = 10
# These three patterns match parts of msgspec's error messages.
_ERROR_PATH: Final = re.compile(r" - at `\$(.*)`$")
_PATH_SEGMENT: Final = re.compile(r"\.(\w+)|\[(\d+|\.\.\.)\]")
_UNKNOWN_FIELD: Final = re.compile(r"Object contains unknown field `(.*)`")
# Plain words that replace the type names in those messages.
_PLAIN_TYPE_NAMES: Final = {"str": "text", "int": "a whole number", "float": "a number", "array": "a list",
                            "object": "keys with values", "bool": "true or false"}  # fmt: skip

type KeyPath = tuple[str | int, ...]


def parse(data: bytes, name: str) -> Scenario:
    """Parse a scenario. ``name`` is the file's name, for messages.

    Raises:
        ScenarioError: the file has mistakes; the message has a line for each.
    """
    if len(data) > BYTES_MAX:
        raise ScenarioError(f"{name}: the size limit is {BYTES_MAX >> 10} KiB")
    try:
        document, root = strict_yaml.load(decode_file(data))
        if root is None:
            raise yaml.MarkedYAMLError(problem="the file is empty")
    except NoTextError as error:
        raise ScenarioError(f"{name}: {error}") from None
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        line_text = f", line {mark.line + 1}" if mark else ""
        problem = error.problem or error.context
        raise ScenarioError(f"{name}{line_text}: is not valid YAML: {problem}") from None
    mistakes: list[tuple[KeyPath, str]] = []
    scenario = _build_scenario(document, mistakes)
    if mistakes or scenario is None:
        lines = [
            f"{name}, line {_line_number(root, path)}: {text}"
            for path, text in mistakes[:MISTAKES_LISTED_MAX]
        ]
        if len(mistakes) > MISTAKES_LISTED_MAX:
            lines.append(f"and {len(mistakes) - MISTAKES_LISTED_MAX} more")
        raise ScenarioError("\n".join(lines))
    return scenario


def _build_scenario(document: Any, mistakes: list[tuple[KeyPath, str]]) -> Scenario | None:
    if not isinstance(document, dict) or not isinstance(document.get("steps"), list):
        mistakes.append(((), "a scenario needs 'title', 'about' and a list of 'steps'"))
        return None
    # msgspec stops at its first error. Converting each step separately reports the mistakes of all steps.
    top_level = {"next": FIRST_SCENARIO, **document, "steps": []}
    scenario_without_steps = _convert(top_level, Scenario, (), mistakes)
    converted_steps = [
        _convert(step, Step, ("steps", index), mistakes) for index, step in enumerate(document["steps"])
    ]
    if scenario_without_steps is None or None in converted_steps:
        return None
    scenario: Scenario = msgspec.structs.replace(scenario_without_steps, steps=converted_steps)
    mistakes += checking.top_level_mistakes(scenario)
    if mistakes:
        return None
    step_checker = checking.StepChecker(scenario.accounts, scenario.balance)
    for index, step in enumerate(scenario.steps):
        for inner_path, text in step_checker.mistakes(step, is_first=index == 0):
            mistakes.append((("steps", index, *inner_path), text))
    return scenario


def _convert(value: Any, struct: type[Any], path: KeyPath, mistakes: list[tuple[KeyPath, str]]) -> Any:
    try:
        return msgspec.convert(value, struct)
    except msgspec.ValidationError as error:
        text, _, _ = str(error).partition(" - at `")
        inner_path = tuple(_error_path(str(error)))
        unknown_field_match = _UNKNOWN_FIELD.match(text)
        if unknown_field_match:
            unknown_key = unknown_field_match[1]
            valid_keys = _allowed_keys(struct, inner_path)
            similar_keys = difflib.get_close_matches(unknown_key, valid_keys, n=1)
            if similar_keys:
                hint = f"did you mean {similar_keys[0]!r}?"
            else:
                hint = f"the fields are {', '.join(valid_keys)}"
            text = f"unknown field {unknown_key!r:.60}; {hint}"
            inner_path = (*inner_path, unknown_key)
        else:
            text = text.replace("Object missing required field", "missing field")
            text = re.sub(r"`(\w+)`", lambda match: _PLAIN_TYPE_NAMES.get(match[1], match[0]), text)
            if text.endswith("got true or false"):
                text += ": put words like yes, no and on in quotes"
        mistakes.append(((*path, *inner_path), text))
        return None


def _error_path(text: str) -> Iterator[str | int]:
    match = _ERROR_PATH.search(text)
    segments = _PATH_SEGMENT.findall(match[1]) if match else []
    for name, index in segments:
        if index == "...":  # msgspec's placeholder for any key of a dict
            return
        yield name or int(index)


def _allowed_keys(struct: type[Any], path: KeyPath) -> list[str]:
    for key in path:
        types = {field.encode_name: field.type for field in msgspec.structs.fields(struct)}
        struct = next((each for each in get_args(types.get(str(key))) if is_struct_type(each)), struct)
    return list(struct.__struct_encode_fields__)


def _line_number(root: yaml.Node, path: KeyPath) -> int:
    """The line number of the value at ``path``. If the file lacks that value, use its nearest parent."""
    node, line = root, root.start_mark.line + 1
    for segment in path:
        if isinstance(node, yaml.MappingNode):
            entry = next(((key, value) for key, value in node.value if key.value == segment), None)
            if entry is None:
                break
            key_node, node = entry
            line = key_node.start_mark.line + 1
        elif isinstance(node, yaml.SequenceNode) and isinstance(segment, int) and segment < len(node.value):
            node = node.value[segment]
            line = node.start_mark.line + 1
    return line
