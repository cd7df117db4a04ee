"""Lists what the user docs promise to programs, as lines of text, and finds breaking changes in such lists.

``python -m tests.compatibility.surface`` renews the snapshot in ``documented/``, one file for each of
:data:`PARTS`. An addition needs no renewal. Renew it for a release, and for a break that the changelog names.
"""

import argparse
import enum
import inspect
import os
import pkgutil
import re
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

SNAPSHOT = Path(__file__).with_name("documented")
HTTP_METHODS = ("get", "post", "put", "patch", "delete")
MAX_SCHEMA_DEPTH = 9
NAMES = (
    "consensus.client.admin_client.AdminClient",
    "consensus.client.bank.BankClient",
    "consensus.client.site_clusters.Clusters",
    "consensus.course.report.prints.print_views",
    "consensus.protocol.topology_file.load",
    "consensus.supervisor.control_socket.ask",
    "consensus.supervisor.temporary_bank.private_bank",
    "consensus.supervisor.temporary_bank.topology_of",
)
"""The Python names that the manual shows, beside all that ``consensus.client`` exports."""
PROGRAMS = ("consensus.benchmark.cost", "consensus.node")
"""What the manual runs with ``python -m``."""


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
    except TypeError, ValueError:
        return None
    prefixes = {"KEYWORD_ONLY": "*", "VAR_POSITIONAL": "*args:", "VAR_KEYWORD": "**", "POSITIONAL_ONLY": "/"}
    return [
        prefixes.get(param.kind.name, "") + param.name + ("" if param.default is param.empty else "=")
        for param in parameters
        if param.name not in ("self", "cls")
    ]


def _signature_line(path: str, obj: Any) -> str:
    return " ".join([path, *(parameter_tokens(obj) or [])])


def python_lines() -> Iterator[str]:
    """The documented names with their parameters, and those of their members that the manual's code names."""
    from consensus import client

    manual = "\n".join(page.read_text("utf-8") for page in Path("docs").rglob("*.md"))
    code = " ".join(re.findall(r"(?s)```.*?```|`[^`\n]+`", manual))
    words, called = set(re.findall(r"\b[a-z]\w*", code)), set(re.findall(r"\b[a-z]\w*(?=\()", code))
    for path in (*NAMES, *(f"consensus.client.{name}" for name in client.__all__)):
        obj = pkgutil.resolve_name(path)
        yield _signature_line(path, obj)
        for owner in getattr(obj, "__mro__", ()):
            for name in words & vars(owner).keys() if owner.__module__.startswith("consensus.") else ():
                if name in called or not callable(getattr(obj, name)):
                    yield _signature_line(f"{path}.{name}", getattr(obj, name))


def python_breaks(released: Iterable[str]) -> Iterator[str]:
    """The changes in this checkout that break the ``released`` lines of :func:`python_lines`."""
    for line in released:
        path, *old_tokens = line.split(" ")
        try:
            new_tokens = parameter_tokens(pkgutil.resolve_name(path))
        except ImportError, AttributeError:
            yield f"{path}: gone"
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


def program_lines() -> Iterator[str]:
    for name in PROGRAMS:
        usage = subprocess.check_output([sys.executable, "-m", name, "--help"], text=True)
        yield from (f"{name} {option}" for option in re.findall(r"--[a-z-]+", usage))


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
    "commands": command_lines,
    "make": make_lines,
    "environment": environment_lines,
    "rest": rest_lines,
    "events": event_lines,
    "programs": program_lines,
}


def write_parts(folder: Path) -> None:
    for part, generate_lines in PARTS.items():
        (folder / f"{part}.txt").write_text("\n".join(sorted(set(generate_lines()))) + "\n", encoding="utf-8")


if __name__ == "__main__":
    write_parts(Path(sys.argv[1]) if sys.argv[1:] else SNAPSHOT)
