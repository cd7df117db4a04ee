"""What programs can use of a checkout, as lines of text.

``python tests/compatibility/surface.py FOLDER``, run in the root of a checkout, writes a file for each part.
The files in ``released/`` come from the first release; a later release may add lines. Commands and programs
that ``python -m`` runs are described by their argparse parsers, which are caught before they parse.
"""

from __future__ import annotations

import argparse
import ast
import importlib
import inspect
import os
import pkgutil
import re
import runpy
import sys
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from types import ModuleType
from typing import Any

METHODS = ("get", "post", "put", "patch", "delete")
LIBRARY = tuple(
    f"consensus.{name}"
    for name in (
        "checker", "client", "cluster", "messages.client", "scenarios", "sharding", "simulation", "storage",
        "testset", "topology", "topology_file", "topology_keys", "trace", "types", "workload",
    )
)  # fmt: skip
"""Packages that programs may build on. Of the others, the names of modules stay."""


# --- Python ----------------------------------------------------------------------------------------


def arguments(thing: Any) -> list[str] | None:
    """Parameters as words: ``name``, ``name=`` when optional, ``*name`` when by keyword only.

    None if the thing has no signature.
    """
    try:
        parameters = inspect.signature(thing).parameters.values()
    except (TypeError, ValueError):
        return None
    marks = {"KEYWORD_ONLY": "*", "VAR_POSITIONAL": "*args:", "VAR_KEYWORD": "**", "POSITIONAL_ONLY": "/"}
    return [
        marks.get(each.kind.name, "") + each.name + ("" if each.default is each.empty else "=")
        for each in parameters
        if each.name not in ("self", "cls")
    ]


def _line(path: str, thing: Any) -> str:
    return " ".join([path, *(arguments(thing) or [])])


def _members(path: str, thing: type) -> Iterator[str]:
    for name, value in vars(thing).items():
        if name.startswith("_") or isinstance(value, type):
            continue
        plain = getattr(value, "__func__", value)
        yield _line(f"{path}.{name}", getattr(thing, name)) if inspect.isfunction(plain) else f"{path}.{name}"


def python() -> Iterator[str]:
    """Every module; of :data:`LIBRARY`, public functions and classes with their members, and constants."""
    import consensus

    for info in pkgutil.walk_packages(consensus.__path__, "consensus."):
        if info.name.endswith("__main__"):
            continue
        module = importlib.import_module(info.name)
        yield info.name
        if not f"{info.name}.".startswith(tuple(f"{name}." for name in LIBRARY)):
            continue
        constants = _constants(module)
        for name, thing in vars(module).items():
            path = f"{info.name}.{name}"
            if name.startswith("_") or inspect.ismodule(thing):
                continue
            if inspect.isfunction(thing) or inspect.isclass(thing):
                if thing.__module__ == info.name:
                    yield _line(path, thing)
                    if inspect.isclass(thing):
                        yield from _members(path, thing)
            elif name in constants:
                yield path


def _constants(module: ModuleType) -> set[str]:
    """Those that a module defines; names that it imports belong to others."""
    targets: list[ast.expr] = []
    for node in ast.parse(inspect.getsource(module)).body:
        if isinstance(node, ast.Assign):
            targets += node.targets
        elif isinstance(node, ast.AnnAssign):
            targets.append(node.target)
    return {target.id for target in targets if isinstance(target, ast.Name) and target.id.isupper()}


def find(path: str) -> Any:
    """The thing that a program reaches by ``path``.

    Raises:
        LookupError: there is none.
    """
    parts = path.split(".")
    for cut in range(len(parts), 0, -1):
        try:
            thing = importlib.import_module(".".join(parts[:cut]))
        except ModuleNotFoundError:
            continue
        for part in parts[cut:]:
            if not hasattr(thing, part):
                # Fields of a struct without a default are no attributes of its class.
                if part in getattr(thing, "__annotations__", {}):
                    return None
                raise LookupError(f"{path}: gone")
            thing = getattr(thing, part)
        return thing
    raise LookupError(f"{path}: gone")


def python_breaks(released: Iterable[str]) -> Iterator[str]:
    """What a program written for ``released`` lines of :func:`python` would miss."""
    for line in released:
        path, *was = line.split(" ")
        try:
            now = arguments(find(path))
        except LookupError as error:
            yield str(error)
            continue
        if not was or now is None:
            continue
        yield from (f"{path}: {text}" for text in _call_breaks(was, now))


def _call_breaks(was: list[str], now: list[str]) -> Iterator[str]:
    def plain(word: str) -> str:
        return word.lstrip("*/").rstrip("=")

    has = {plain(word): word for word in now}
    takes_any = any(word.startswith("**") for word in now)
    had = {plain(word) for word in was}
    for word in was:
        if plain(word) not in has and not takes_any and not word.startswith(("**", "*args:")):
            yield f"argument {plain(word)} is gone"
        elif word.endswith("=") and not has.get(plain(word), "=").endswith("="):
            yield f"argument {plain(word)} has no default any more"
    for word in now:
        if plain(word) not in had and not word.endswith("=") and not word.startswith(("**", "*args:")):
            yield f"argument {plain(word)} is new and has no default"
    in_order = [plain(word) for word in was if not word.startswith("*") and plain(word) in has]
    if (
        in_order != [plain(word) for word in now if not word.startswith("*")][: len(in_order)]
        and not takes_any
    ):
        yield f"arguments by position were {in_order}"


# --- commands --------------------------------------------------------------------------------------


def _options(command: str, parser: argparse.ArgumentParser) -> Iterator[str]:
    yield command
    for action in parser._actions:
        if isinstance(action, argparse._HelpAction):
            continue
        if isinstance(action, argparse._SubParsersAction):
            for name, child in action.choices.items():
                yield from _options(f"{command} {name}", child)
            continue
        for option in action.option_strings or [f"<{action.dest}>"]:
            yield f"{command} {option}"
            yield from (f"{command} {option}={choice}" for choice in action.choices or ())


def commands() -> Iterator[str]:
    """The bank's own commands of ``manage.py``, their options and choices."""
    import django
    from django.core.management import get_commands, load_command_class

    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "bankweb.settings.local")
    django.setup()
    for name, app in sorted(get_commands().items()):
        command = load_command_class(app, name)
        if type(command).__module__.startswith("bankweb."):
            yield from _options(name, command.create_parser("manage.py", name))


class _CaughtError(Exception):
    def __init__(self, parser: argparse.ArgumentParser) -> None:
        self.parser = parser


def _catch(parser: argparse.ArgumentParser, *_: Any, **__: Any) -> Any:
    raise _CaughtError(parser)


def _parses_options(module: str) -> bool:
    spec = importlib.util.find_spec(module)
    if spec is not None and spec.submodule_search_locations:
        spec = importlib.util.find_spec(f"{module}.__main__")
    return (
        spec is not None
        and spec.origin is not None
        and "ArgumentParser" in Path(spec.origin).read_text("utf-8")
    )


def programs() -> Iterator[str]:
    """Modules that ``python -m`` runs, and their options."""
    argparse.ArgumentParser.parse_args = argparse.ArgumentParser.parse_known_args = _catch  # type: ignore[assignment,method-assign]
    for name in _runnable():
        yield name
        if not _parses_options(name):
            continue
        sys.argv = [name]
        try:
            runpy.run_module(name, run_name="__main__")
        except _CaughtError as caught:
            yield from list(_options(name, caught.parser))[1:]


def _runnable() -> Iterator[str]:
    for path in sorted(Path("consensus").rglob("*.py")):
        text = path.read_text(encoding="utf-8")
        guarded = "__main__" in text and any(
            isinstance(node, ast.If) and "__main__" in ast.dump(node.test) for node in ast.parse(text).body
        )
        if path.name == "__main__.py" or guarded:
            yield ".".join(path.with_suffix("").parts).removesuffix(".__main__")


def make() -> Iterator[str]:
    """Targets of make, and the variables that people set."""
    text = Path("Makefile").read_text(encoding="utf-8")
    yield from re.findall(r"^([a-z-]+):.*## ", text, re.MULTILINE)
    yield from (f"{name}=" for name in re.findall(r"^([A-Z]+) \?=", text, re.MULTILINE))


def environment() -> Iterator[str]:
    """Environment variables that the project reads."""
    folders = [Path(name) for name in ("consensus", "bankweb", "scripts")]
    files = [path for folder in folders for path in folder.rglob("*") if path.suffix in (".py", ".sh")]
    for path in [*files, Path("manage.py"), Path("Makefile")]:
        text = path.read_text(encoding="utf-8")
        yield from re.findall(r"\b(PAXOS_BANK_[A-Z_]*[A-Z]|MTKAHYPAR_PYTHON)\b", text)


# --- REST and the live socket --------------------------------------------------------------------------


def _resolve(document: dict[str, Any], schema: dict[str, Any]) -> dict[str, Any]:
    while "$ref" in schema:
        schema = document["components"]["schemas"][schema["$ref"].rpartition("/")[2]]
    return schema


def _shape(document: dict[str, Any], schema: dict[str, Any], path: str, depth: int = 0) -> Iterator[str]:
    schema = _resolve(document, schema)
    parts = [part for key in ("allOf", "oneOf", "anyOf") for part in schema.get(key, ())]
    for part in parts:
        yield from _shape(document, part, path, depth + 1)
    kinds = schema.get("type", [])
    for kind in [kinds] if isinstance(kinds, str) else kinds:
        if "enum" in schema and kind == "string":
            yield from (f"{path} string={value}" for value in schema["enum"] if value is not None)
        else:
            yield f"{path} {kind}"
    if depth > 9:
        return
    for name, part in schema.get("properties", {}).items():
        mark = "!" if name in schema.get("required", ()) else ""
        yield from _shape(document, part, f"{path}.{name}{mark}", depth + 1)
    if isinstance(schema.get("items"), dict):
        yield from _shape(document, schema["items"], f"{path}[]", depth + 1)


def rest() -> Iterator[str]:
    """Routes, what they take (``>``, required members with ``!``) and what they answer (``<``)."""
    import django

    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "bankweb.settings.local")
    django.setup()
    from drf_spectacular.generators import SchemaGenerator

    document = SchemaGenerator().get_schema(public=True)
    for path, methods in document["paths"].items():
        for method in METHODS:
            if method not in methods:
                continue
            operation, where = methods[method], f"{method.upper()} {path}"
            yield where
            for each in operation.get("parameters", ()):
                mark = "!" if each.get("required") else ""
                yield from _shape(document, each["schema"], f"{where} > ?{each['name']}{mark}")
            for kind, body in operation.get("requestBody", {}).get("content", {}).items():
                yield f"{where} > {kind}"
                yield from _shape(document, body.get("schema", {}), f"{where} > body")
            for status, answer in operation["responses"].items():
                for kind, body in answer.get("content", {}).items() if str(status).startswith("2") else ():
                    yield f"{where} < {status} {kind}"
                    yield from _shape(document, body.get("schema", {}), f"{where} < {status}")


def rest_breaks(released: Iterable[str], now: Iterable[str]) -> Iterator[str]:
    """What a program written for ``released`` lines of :func:`rest` would miss."""
    old, new = list(released), set(now)
    plain = {line.replace("!", "") for line in new}
    paths = {line.rpartition(" ")[0]: line for line in plain}
    for line in old:
        bare = line.replace("!", "")
        if bare in plain:
            continue
        path, _, kind = bare.rpartition(" ")
        widened = kind == "integer" and f"{path} number" in plain and " > " in path
        unbound = "=" in kind and f"{path} string" in plain
        answered_less = " < " in path and path in paths and kind in ("null", *([kind] if "=" in kind else ()))
        if not (widened or unbound or answered_less):
            yield f"{line}: gone"
    had = {line.replace("!", "").rpartition(" ")[0] for line in old}
    required = {line.rpartition(" ")[0] for line in old if "!" in line}
    for line in new:
        path = line.rpartition(" ")[0]
        is_new_demand = " > " in path and path.endswith("!") and path not in required
        inside_old = path.rpartition("." if "." in path else " ")[0].replace("!", "") in had
        if is_new_demand and (path.replace("!", "") in had or inside_old):
            yield f"{path.replace('!', '')}: newly required"


def events() -> Iterator[str]:
    """Kinds of trace events and their fields, as ``/ws/live/`` sends them and recordings hold them."""
    from consensus.trace.events import AGG_FIELDS, KINDS, NODE_STATUS

    yield from (f"agg {name}" for name in AGG_FIELDS)
    yield from (f"agg nodes.{name}" for name in NODE_STATUS)
    for kind, about in KINDS.items():
        yield kind
        yield from (f"{kind} {name}" for name in (*about.required, *about.optional))


def shape(value: Any, path: str = "") -> Iterator[str]:
    """Members of a JSON document, with keys that are numbers as ``#``."""
    if isinstance(value, dict):
        for name, part in value.items():
            step = "#" if name.isdigit() else name
            yield f"{path}.{step}"
            yield from shape(part, f"{path}.{step}")
    elif isinstance(value, list):
        for part in value:
            yield from shape(part, f"{path}[]")


PARTS: dict[str, Callable[[], Iterable[str]]] = {
    "python": python,
    "commands": commands,
    "make": make,
    "environment": environment,
    "rest": rest,
    "events": events,
    "programs": programs,  # the last one: it changes argparse
}


def write(folder: Path) -> None:
    for part, lines in PARTS.items():
        (folder / f"{part}.txt").write_text("\n".join(sorted(set(lines()))) + "\n", encoding="utf-8")


if __name__ == "__main__":
    sys.path.insert(0, str(Path.cwd()))
    write(Path(sys.argv[1]))
