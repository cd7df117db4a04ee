"""Loads YAML that people write, without the surprises of PyYAML's YAML 1.1.

``0011`` is eleven and not octal, ``1:30`` is text and not 90, a repeated key is an error, and neither nesting
nor aliases can make a small file expensive.

The library stays PyYAML, since ruamel.yaml (0.19) reads the ``yes`` and ``off`` of existing files as text.
"""

import re
from collections.abc import Hashable
from typing import Any, Final

import yaml

NESTING_MAX: Final = 32
NUMBER_CHARS_MAX: Final = 100
_TAG: Final = "tag:yaml.org,2002:"
_DECIMAL: Final = re.compile(r"[-+]?[0-9][0-9_]*")


class RefusedError(yaml.MarkedYAMLError):
    """The text is YAML, but is ambiguous or beyond a limit."""


class RepeatedKeyError(RefusedError):
    def __init__(self, key: Any, mark: Any) -> None:
        super().__init__(problem="a key must be one word, and appear only once", problem_mark=mark)
        self.key = key


def load(text: str, alias_chars_max: int = 0) -> tuple[Any, yaml.Node | None]:
    """Parse YAML. Returns the value, and PyYAML's tree of nodes, which has the line numbers.

    Both are None if the text is empty. The text is refused if its aliases (``*name``) together expand to more
    than ``alias_chars_max`` characters.

    Raises:
        yaml.MarkedYAMLError: the text is not YAML, or is refused.
    """
    try:
        loader = _Loader(text, alias_chars_max)
    except yaml.reader.ReaderError as error:
        mark = yaml.Mark("", error.position, text.count("\n", 0, error.position), 0, None, 0)
        problem = (
            f"the character #x{error.character:04x} is not allowed; remove it, or save the file as UTF-8"
        )
        raise yaml.MarkedYAMLError(problem=problem, problem_mark=mark) from error
    root = loader.get_single_node()
    return (None if root is None else loader.construct_document(root)), root


class _Loader(yaml.SafeLoader):
    def __init__(self, text: str, alias_chars_max: int) -> None:
        super().__init__(text)
        self._alias_chars_max = alias_chars_max
        self._depth = self._deepest = self._alias_chars = 0
        self._extent_by_anchor: dict[str, tuple[int, int]] = {}
        """For each YAML anchor, the length in characters and the nesting depth of its value.

        Both are measured as if the aliases inside the value were expanded.
        """

    def compose_node(self, parent: yaml.Node | None, index: yaml.Node | int | None) -> yaml.Node:
        event = self.peek_event()  # type: ignore[no-untyped-call]
        if isinstance(event, yaml.AliasEvent):
            self._count_alias(event)
            return super().compose_node(parent, index)
        alias_chars_before, deepest_before = self._alias_chars, self._deepest
        self._depth += 1
        self._deepest = 0
        self._reach(self._depth, event)
        node = super().compose_node(parent, index)
        self._depth -= 1
        if event.anchor:
            chars = node.end_mark.index - node.start_mark.index + self._alias_chars - alias_chars_before
            self._extent_by_anchor[event.anchor] = chars, self._deepest - self._depth
        self._deepest = max(self._deepest, deepest_before)
        return node

    def _reach(self, depth: int, event: Any) -> None:
        self._deepest = max(self._deepest, depth)
        if depth > NESTING_MAX:
            problem = f"nested too deeply; the limit is {NESTING_MAX} levels"
            raise RefusedError(problem=problem, problem_mark=event.start_mark)

    def _count_alias(self, event: Any) -> None:
        chars, levels = self._extent_by_anchor.get(event.anchor, (0, 0))
        self._alias_chars += chars
        self._reach(self._depth + levels, event)
        if not self._alias_chars_max:
            problem = "aliases (*) are not allowed"
        elif event.anchor in self.anchors and not levels:
            problem = f"the alias *{event.anchor} is inside the value that it stands for"
        elif self._alias_chars > self._alias_chars_max:
            problem = f"the aliases (*) stand for more than {self._alias_chars_max:,} characters, the limit"
        else:
            return
        raise RefusedError(problem=problem, problem_mark=event.start_mark)

    def resolve(self, kind: Any, value: Any, implicit: Any) -> Any:
        tag = super().resolve(kind, value, implicit)
        if kind is yaml.ScalarNode and implicit[0]:  # written without quotes
            if _DECIMAL.fullmatch(value):
                return f"{_TAG}int"
            if ":" in value:
                return f"{_TAG}str"
        return tag

    def construct_object(self, node: yaml.Node, deep: bool = False) -> Any:
        try:
            if node.tag == f"{_TAG}int":
                if len(node.value) > NUMBER_CHARS_MAX:
                    problem = f"a number has more than {NUMBER_CHARS_MAX} digits"
                    raise RefusedError(problem=problem, problem_mark=node.start_mark)
                if _DECIMAL.fullmatch(node.value):
                    return int(node.value.replace("_", ""))
            return super().construct_object(node, deep)
        except (ValueError, LookupError, AttributeError, TypeError) as error:  # as for 2024-13-45 or !!bool x
            problem = f"{node.value!r:.40} is no {node.tag.removeprefix(_TAG)}"
            raise yaml.MarkedYAMLError(problem=problem, problem_mark=node.start_mark) from error

    def construct_mapping(self, node: Any, deep: bool = False) -> dict[Hashable, Any]:
        seen_keys: set[Any] = set()
        for key_node, _ in node.value if isinstance(node, yaml.MappingNode) else ():
            key = key_node.value if key_node.tag == f"{_TAG}merge" else self.construct_object(key_node)
            if isinstance(key, Hashable):
                if key in seen_keys:
                    raise RepeatedKeyError(key, key_node.start_mark)
                seen_keys.add(key)
        return super().construct_mapping(node, deep)
