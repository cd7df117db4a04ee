"""Lists the public interface of a checkout as lines of text, and finds breaking changes in such lists.

Run ``python tests/compatibility/surface.py FOLDER`` in the root of a checkout. It writes one file for each
part of the interface: Python names, commands, REST routes and so on (see :data:`PARTS`).

Each folder in ``released/`` was written for one release. A later release may add lines to that interface,
but must still support the released ones.
"""

from __future__ import annotations

import argparse
import ast
import enum
import importlib
import inspect
import os
import pkgutil
import re
import runpy
import sys
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from pathlib import Path
from types import ModuleType
from typing import Any

HTTP_METHODS = ("get", "post", "put", "patch", "delete")
MAX_SCHEMA_DEPTH = 9
LIBRARY = tuple(
    f"consensus.{name}"
    for name in (
        "benchmark", "client", "course.testset", "protocol.messages.client", "protocol.topology",
        "protocol.topology_file", "protocol.topology_keys", "protocol.types", "redistribution.mover",
        "redistribution.partitioner", "redistribution.plans", "redistribution.reshard", "scenarios",
        "simulation", "storage", "supervisor", "text_files.numbers", "text_files.rows", "text_files.tables",
        "trace", "verification.checker",
    )
)  # fmt: skip
"""Packages and modules with a stable API. Elsewhere, only the names of the modules are stable."""
LAST_LISTED = Path(__file__).with_name("released") / "0.3"
"""Modules that are new since this release are internal, so not even their names are listed."""
PROMISED_SINCE = ("consensus.client.site_clusters",)
"""The exceptions, which the manual promises."""


@cache
def _public_modules() -> frozenset[str]:
    """By their present names."""
    from consensus.renamed import new_name

    files = (LAST_LISTED / f"{part}.txt" for part in ("python", "site", "programs"))
    listed = (new_name(line) for file in files for line in file.read_text("utf-8").splitlines())
    return frozenset((*listed, *PROMISED_SINCE))


def _is_listed_in(module: ModuleType, name: str) -> bool:
    """Whether the module defines this function or class, or offers it for a module that is internal."""
    home = getattr(module, name).__module__
    return home == module.__name__ or (
        name in getattr(module, "__all__", ()) and home not in _public_modules()
    )


# --- Python ----------------------------------------------------------------------------------------


def parameter_tokens(obj: Any) -> list[str] | None:
    """One token for each parameter of ``obj``, or None if it has no signature.

    A token is the parameter's name, with a prefix for its kind (such as ``*`` for keyword-only), and with the
    suffix ``=`` if it has a default.
    """
    if isinstance(obj, enum.EnumType):  # its signature is Python's, and differs between versions
        return None
    try:
        parameters = inspect.signature(obj).parameters.values()
    except (TypeError, ValueError):
        return None
    prefixes = {"KEYWORD_ONLY": "*", "VAR_POSITIONAL": "*args:", "VAR_KEYWORD": "**", "POSITIONAL_ONLY": "/"}
    return [
        prefixes.get(param.kind.name, "") + param.name + ("" if param.default is param.empty else "=")
        for param in parameters
        if param.name not in ("self", "cls")
    ]


def _signature_line(path: str, obj: Any) -> str:
    return " ".join([path, *(parameter_tokens(obj) or [])])


def _member_lines(path: str, cls: type) -> Iterator[str]:
    for name, value in vars(cls).items():
        if name.startswith("_") or isinstance(value, type):
            continue
        unwrapped = getattr(value, "__func__", value)
        if inspect.isfunction(unwrapped):
            yield _signature_line(f"{path}.{name}", getattr(cls, name))
        else:
            yield f"{path}.{name}"


def is_in_library(module_name: str) -> bool:
    """Whether the module, given by its present name, has a stable API."""
    return f"{module_name}.".startswith(tuple(f"{name}." for name in LIBRARY))


def python_lines() -> Iterator[str]:
    """Every public module, and the functions, classes, class members and constants in :data:`LIBRARY`."""
    import consensus

    for module_info in pkgutil.walk_packages(consensus.__path__, "consensus."):
        if module_info.name not in _public_modules():
            continue
        module = importlib.import_module(module_info.name)
        yield module_info.name
        if not is_in_library(module_info.name):
            continue
        constants = _constant_names(module)
        for name, obj in vars(module).items():
            path = f"{module_info.name}.{name}"
            if name.startswith("_") or inspect.ismodule(obj):
                continue
            if inspect.isfunction(obj) or inspect.isclass(obj):
                if _is_listed_in(module, name):
                    yield _signature_line(path, obj)
                    if inspect.isclass(obj):
                        yield from _member_lines(path, obj)
            elif name in constants:
                yield path


def tuple_lines() -> Iterator[str]:
    """The fields of each named tuple that a public module of :data:`LIBRARY` defines or imports."""
    for name in _public_modules():
        if " " in name or not is_in_library(name) or not inspect.ismodule(module := find(name)):
            continue
        for offered_as, obj in vars(module).items():
            if inspect.isclass(obj) and issubclass(obj, tuple) and hasattr(obj, "_fields"):
                home = name if _is_listed_in(module, offered_as) else obj.__module__
                path = f"{home}.{obj.__name__}"
                if home in _public_modules() and "._" not in path:
                    yield " ".join([path, *obj._fields])


def tuple_breaks(released: Iterable[str]) -> Iterator[str]:
    """Programs unpack tuples, so even a further field with a default breaks them."""
    for line in released:
        path, *old_fields = line.split(" ")
        fields = list(getattr(find(path), "_fields", ()))
        if fields != old_fields:
            yield f"{path}: the fields were {old_fields}, and are {fields}"


def site_lines() -> Iterator[str]:
    """Every public module of the site, except for the settings, which need an environment of their own."""
    for file in Path("bankweb").rglob("*.py"):
        name = ".".join(file.with_suffix("").parts).removesuffix(".__init__")
        if name in _public_modules():
            yield name


def _constant_names(module: ModuleType) -> set[str]:
    """The constants that the module itself defines, without those that it imports."""
    targets: list[ast.expr] = []
    for node in ast.parse(inspect.getsource(module)).body:
        if isinstance(node, ast.Assign):
            targets += node.targets
        elif isinstance(node, ast.AnnAssign):
            targets.append(node.target)
    return {target.id for target in targets if isinstance(target, ast.Name) and target.id.isupper()}


def find(path: str) -> Any:
    """The module or attribute with the dotted name ``path``.

    Raises:
        LookupError: the name does not exist.
    """
    parts = path.split(".")
    for module_depth in range(len(parts), 0, -1):
        try:
            obj = importlib.import_module(".".join(parts[:module_depth]))
        except ModuleNotFoundError:
            continue
        for part in parts[module_depth:]:
            if not hasattr(obj, part):
                # A struct field that has no default is an annotation, but not a class attribute.
                if part in getattr(obj, "__annotations__", {}):
                    return None
                raise LookupError(f"{path}: gone")
            obj = getattr(obj, part)
        return obj
    raise LookupError(f"{path}: gone")


def python_breaks(released: Iterable[str]) -> Iterator[str]:
    """The changes in this checkout that break the ``released`` lines of :func:`python_lines`."""
    for line in released:
        path, *old_tokens = line.split(" ")
        try:
            new_tokens = parameter_tokens(find(path))
        except LookupError as error:
            yield str(error)
            continue
        if not old_tokens or new_tokens is None:
            continue
        yield from (f"{path}: {problem}" for problem in _signature_breaks(old_tokens, new_tokens))


def _signature_breaks(old_tokens: list[str], new_tokens: list[str]) -> Iterator[str]:
    """The breaking changes between two results of :func:`parameter_tokens`."""

    def name_of(token: str) -> str:
        return token.lstrip("*/").rstrip("=")

    def is_variadic(token: str) -> bool:
        return token.startswith(("**", "*args:"))

    def positional_names(tokens: list[str]) -> list[str]:
        return [name_of(token) for token in tokens if not token.startswith("*")]

    new_token_by_name = {name_of(token): token for token in new_tokens}
    accepts_any_keyword = any(token.startswith("**") for token in new_tokens)
    old_names = {name_of(token) for token in old_tokens}
    for token in old_tokens:
        name = name_of(token)
        if name not in new_token_by_name and not accepts_any_keyword and not is_variadic(token):
            yield f"argument {name} is gone"
        elif token.endswith("=") and name in new_token_by_name and not new_token_by_name[name].endswith("="):
            yield f"argument {name} has no default any more"
    for token in new_tokens:
        if name_of(token) not in old_names and not token.endswith("=") and not is_variadic(token):
            yield f"argument {name_of(token)} is new and has no default"
    old_order = [name for name in positional_names(old_tokens) if name in new_token_by_name]
    if old_order != positional_names(new_tokens)[: len(old_order)] and not accepts_any_keyword:
        yield f"arguments by position were {old_order}"


# --- commands --------------------------------------------------------------------------------------


def _option_lines(command: str, parser: argparse.ArgumentParser) -> Iterator[str]:
    yield command
    for action in parser._actions:
        if isinstance(action, argparse._HelpAction):
            continue
        if isinstance(action, argparse._SubParsersAction):
            for name, child in action.choices.items():
                yield from _option_lines(f"{command} {name}", child)
            continue
        for option in action.option_strings or [f"<{action.dest}>"]:
            yield f"{command} {option}"
            yield from (f"{command} {option}={choice}" for choice in action.choices or ())


def command_lines() -> Iterator[str]:
    """The ``manage.py`` commands that the bank defines, with their options and the options' choices."""
    import django
    from django.core.management import get_commands, load_command_class

    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "bankweb.settings.local")
    django.setup()
    for name, app in sorted(get_commands().items()):
        command = load_command_class(app, name)
        if type(command).__module__.startswith("bankweb."):
            yield from _option_lines(name, command.create_parser("manage.py", name))


class _ParserInterceptedError(Exception):
    """Stops a program when it is about to parse its arguments, and carries its parser."""

    def __init__(self, parser: argparse.ArgumentParser) -> None:
        self.parser = parser


def _intercept_parser(parser: argparse.ArgumentParser, *_: Any, **__: Any) -> Any:
    raise _ParserInterceptedError(parser)


def _uses_argparse(module: str) -> bool:
    spec = importlib.util.find_spec(module)
    if spec is not None and spec.submodule_search_locations:
        spec = importlib.util.find_spec(f"{module}.__main__")
    return (
        spec is not None
        and spec.origin is not None
        and "ArgumentParser" in Path(spec.origin).read_text("utf-8")
    )


def program_lines() -> Iterator[str]:
    """Modules that ``python -m`` runs, and their options.

    To obtain a program's parser, this patches argparse for the rest of the process, and starts the program.
    """
    argparse.ArgumentParser.parse_args = argparse.ArgumentParser.parse_known_args = _intercept_parser  # type: ignore[assignment,method-assign]
    for name in _runnable_modules():
        if name not in _public_modules() and not name.startswith(
            "consensus.cli."
        ):  # make passes ARGS to these
            continue
        yield name
        if not _uses_argparse(name):
            continue
        sys.argv = [name]
        try:
            runpy.run_module(name, run_name="__main__")
        except _ParserInterceptedError as intercepted:
            yield from list(_option_lines(name, intercepted.parser))[1:]  # the name was yielded above


def _runnable_modules() -> Iterator[str]:
    for path in sorted(Path("consensus").rglob("*.py")):
        text = path.read_text(encoding="utf-8")
        has_main_guard = "__main__" in text and any(
            isinstance(node, ast.If) and "__main__" in ast.dump(node.test) for node in ast.parse(text).body
        )
        if path.name == "__main__.py" or has_main_guard:
            yield ".".join(path.with_suffix("").parts).removesuffix(".__main__")


def make_lines() -> Iterator[str]:
    """The documented targets of the Makefile, and the variables that users can override."""
    text = Path("Makefile").read_text(encoding="utf-8")
    yield from re.findall(r"^([a-z-]+):.*## ", text, re.MULTILINE)
    yield from (f"{name}=" for name in re.findall(r"^([A-Z]+) \?=", text, re.MULTILINE))


def environment_lines() -> Iterator[str]:
    """Environment variables that the project reads."""
    folders = [Path(name) for name in ("consensus", "bankweb", "scripts")]
    files = [path for folder in folders for path in folder.rglob("*") if path.suffix in (".py", ".sh")]
    for path in [*files, Path("manage.py"), Path("Makefile")]:
        text = path.read_text(encoding="utf-8")
        yield from re.findall(r"\b(PAXOS_BANK_[A-Z_]*[A-Z]|MTKAHYPAR_PYTHON)\b", text)


# --- REST and the live socket --------------------------------------------------------------------------


def _follow_refs(document: dict[str, Any], schema: dict[str, Any]) -> dict[str, Any]:
    while "$ref" in schema:
        schema = document["components"]["schemas"][schema["$ref"].rpartition("/")[2]]
    return schema


def _schema_lines(
    document: dict[str, Any], schema: dict[str, Any], path: str, depth: int = 0
) -> Iterator[str]:
    """A line ``PATH TYPE`` for each type that the schema allows, and likewise for its nested members."""
    schema = _follow_refs(document, schema)
    subschemas = [subschema for key in ("allOf", "oneOf", "anyOf") for subschema in schema.get(key, ())]
    for subschema in subschemas:
        yield from _schema_lines(document, subschema, path, depth + 1)
    json_types = schema.get("type", [])
    if isinstance(json_types, str):
        json_types = [json_types]
    for json_type in json_types:
        if "enum" in schema and json_type == "string":
            yield from (f"{path} string={value}" for value in schema["enum"] if value is not None)
        else:
            yield f"{path} {json_type}"
    if depth > MAX_SCHEMA_DEPTH:
        return
    for name, subschema in schema.get("properties", {}).items():
        required_mark = "!" if name in schema.get("required", ()) else ""
        yield from _schema_lines(document, subschema, f"{path}.{name}{required_mark}", depth + 1)
    if isinstance(schema.get("items"), dict):
        yield from _schema_lines(document, schema["items"], f"{path}[]", depth + 1)


def rest_lines() -> Iterator[str]:
    """The REST routes, with their inputs and their successful responses.

    In a line, ``>`` introduces an input and ``<`` a response. ``!`` follows the name of a required member.
    """
    import django

    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "bankweb.settings.local")
    django.setup()
    from drf_spectacular.generators import SchemaGenerator

    document = SchemaGenerator().get_schema(public=True)
    for path, methods in document["paths"].items():
        for method in HTTP_METHODS:
            if method not in methods:
                continue
            operation, route = methods[method], f"{method.upper()} {path}"
            yield route
            for parameter in operation.get("parameters", ()):
                required_mark = "!" if parameter.get("required") else ""
                yield from _schema_lines(
                    document, parameter["schema"], f"{route} > ?{parameter['name']}{required_mark}"
                )
            for media_type, body in operation.get("requestBody", {}).get("content", {}).items():
                yield f"{route} > {media_type}"
                yield from _schema_lines(document, body.get("schema", {}), f"{route} > body")
            for status, response in operation["responses"].items():
                if not str(status).startswith("2"):
                    continue
                for media_type, body in response.get("content", {}).items():
                    yield f"{route} < {status} {media_type}"
                    yield from _schema_lines(document, body.get("schema", {}), f"{route} < {status}")


def rest_breaks(released: Iterable[str], current: Iterable[str]) -> Iterator[str]:
    """The breaking changes between the ``released`` and the ``current`` lines of :func:`rest_lines`."""
    old_lines, new_lines = list(released), set(current)
    new_unmarked_lines = {line.replace("!", "") for line in new_lines}
    new_paths = {line.rpartition(" ")[0] for line in new_unmarked_lines}
    for line in old_lines:
        unmarked_line = line.replace("!", "")
        if unmarked_line in new_unmarked_lines:
            continue
        # The line is missing. That is a break, unless it is one of three compatible changes.
        path, _, json_type = unmarked_line.rpartition(" ")
        is_enum_value = "=" in json_type
        is_input_widened = json_type == "integer" and f"{path} number" in new_unmarked_lines and " > " in path
        is_enum_now_any_string = is_enum_value and f"{path} string" in new_unmarked_lines
        is_response_narrowed = " < " in path and path in new_paths and (json_type == "null" or is_enum_value)
        if not (is_input_widened or is_enum_now_any_string or is_response_narrowed):
            yield f"{line}: gone"
    old_paths = {line.replace("!", "").rpartition(" ")[0] for line in old_lines}
    old_required_paths = {line.rpartition(" ")[0] for line in old_lines if "!" in line}
    for line in new_lines:
        path = line.rpartition(" ")[0]
        unmarked_path = path.replace("!", "")
        parent_path = unmarked_path.rpartition("." if "." in path else " ")[0]
        is_newly_required = " > " in path and path.endswith("!") and path not in old_required_paths
        if is_newly_required and (unmarked_path in old_paths or parent_path in old_paths):
            yield f"{unmarked_path}: newly required"


def event_lines() -> Iterator[str]:
    """Kinds of trace events and their fields, as ``/ws/live/`` sends them and recordings hold them."""
    from consensus.trace.events import AGG_FIELDS, KINDS, NODE_STATUS

    yield from (f"agg {name}" for name in AGG_FIELDS)
    yield from (f"agg nodes.{name}" for name in NODE_STATUS)
    for kind, kind_spec in KINDS.items():
        yield kind
        yield from (f"{kind} {name}" for name in (*kind_spec.required, *kind_spec.optional))


def json_member_paths(value: Any, path: str = "") -> Iterator[str]:
    """The path of every member of a JSON document. Numeric keys are written as ``#``."""
    if isinstance(value, dict):
        for name, child in value.items():
            key = "#" if name.isdigit() else name
            yield f"{path}.{key}"
            yield from json_member_paths(child, f"{path}.{key}")
    elif isinstance(value, list):
        for child in value:
            yield from json_member_paths(child, f"{path}[]")


PARTS: dict[str, Callable[[], Iterable[str]]] = {
    "python": python_lines,
    "tuples": tuple_lines,
    "site": site_lines,
    "commands": command_lines,
    "make": make_lines,
    "environment": environment_lines,
    "rest": rest_lines,
    "events": event_lines,
    "programs": program_lines,  # must come last, because it patches argparse
}


def write_parts(folder: Path) -> None:
    for part, generate_lines in PARTS.items():
        (folder / f"{part}.txt").write_text("\n".join(sorted(set(generate_lines()))) + "\n", encoding="utf-8")


if __name__ == "__main__":
    sys.path.insert(0, str(Path.cwd()))
    write_parts(Path(sys.argv[1]))
