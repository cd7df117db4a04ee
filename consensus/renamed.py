"""Keeps old names of modules, classes and arguments working, for programs written for earlier releases.

An import hook reads the tables in :mod:`consensus.former_names`. With it,
``import consensus.workload.people`` returns the module ``consensus.benchmark.communities`` itself, and
``python -m`` accepts either name. The hook also adds old names as aliases to the modules and classes whose
members were renamed. New code uses the new names.
"""

from __future__ import annotations

import functools
import importlib.util
import inspect
import sys
from collections.abc import Callable, Sequence
from importlib.abc import InspectLoader, MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from operator import attrgetter
from types import CodeType, ModuleType
from typing import Any, TypeVar

from consensus.former_names import MEMBERS, MODULES

Function = TypeVar("Function", bound=Callable[..., Any])


def arguments(**new_names: str) -> Callable[[Function], Function]:
    """Let a function accept arguments by their old names, too: ``@renamed.arguments(told="report")``."""

    def decorate(function: Function) -> Function:
        @functools.wraps(function)
        def call(*args: Any, **kwargs: Any) -> Any:
            return function(*args, **{new_names.get(name, name): value for name, value in kwargs.items()})

        # Old names keep their positions in the signature; new names are appended as keyword-only.
        old_names = {new: old for old, new in new_names.items()}
        signature = inspect.signature(function)
        parameters = [
            parameter.replace(name=old_names.get(parameter.name, parameter.name))
            for parameter in signature.parameters.values()
        ]
        parameters += [
            inspect.Parameter(new, inspect.Parameter.KEYWORD_ONLY, default=None) for new in old_names
        ]
        call.__signature__ = signature.replace(parameters=parameters)  # type: ignore[attr-defined]
        return call  # type: ignore[return-value]

    return decorate


def new_name(name: str) -> str:
    """The present name of a module; ``name`` itself if that has not changed."""
    prefix, suffix = name, ""
    while prefix:
        if prefix in MODULES:
            return new_name(MODULES[prefix] + suffix)  # it may have moved again
        prefix, _, last = prefix.rpartition(".")
        suffix = f".{last}{suffix}"
    return name


class _RenamedLoader(InspectLoader):
    """Loads a renamed module under its old name."""

    def __init__(self, current_name: str) -> None:
        self.current_name = current_name

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        module = importlib.import_module(self.current_name)
        self._original_spec = module.__spec__
        return module

    def exec_module(self, module: ModuleType) -> None:
        """Restore the module's own spec, which the import under the old name has replaced."""
        module.__spec__ = self._original_spec

    def get_code(self, fullname: str) -> CodeType | None:
        """The code that ``python -m`` runs."""
        loader = _require_spec(self.current_name).loader
        assert isinstance(loader, InspectLoader)
        return loader.get_code(self.current_name)

    def get_source(self, fullname: str) -> str | None:
        loader = _require_spec(self.current_name).loader
        assert isinstance(loader, InspectLoader)
        return loader.get_source(self.current_name)


class _AliasingLoader(SourceFileLoader):
    """Loads a module as usual, and then adds the old names of its members."""

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        moved_members: dict[str, str] = {}
        for old, new in MEMBERS[self.name].items():
            class_name, _, old_attribute = old.rpartition(".")
            if class_name:
                _add_class_alias(getattr(module, class_name), old_attribute, new)
            elif ":" in new:
                moved_members[old] = new
            else:
                setattr(module, old, getattr(module, new))
        if moved_members:
            # These are imported on first use, because their new modules may import this one.
            vars(module)["__getattr__"] = functools.partial(_import_moved_member, self.name, moved_members)


def _add_class_alias(cls: type, old: str, new: str) -> None:
    try:
        alias = inspect.getattr_static(cls, new)
    except AttributeError:  # an attribute that only instances have
        alias = property(attrgetter(new), lambda instance, value: setattr(instance, new, value))
    setattr(cls, old, alias)


def _import_moved_member(module_name: str, moved_members: dict[str, str], name: str) -> Any:
    if name not in moved_members:
        raise AttributeError(f"module {module_name!r} has no attribute {name!r}")
    new_module_name, _, new = moved_members[name].partition(":")
    return getattr(importlib.import_module(new_module_name), new)


class _Finder(MetaPathFinder):
    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if fullname in MEMBERS:
            spec = PathFinder.find_spec(fullname, path)
            if spec is not None and spec.origin is not None:
                spec.loader = _AliasingLoader(fullname, spec.origin)
            return spec
        current_name = new_name(fullname)
        if current_name == fullname:
            return None
        new_spec = _require_spec(current_name)
        spec = ModuleSpec(fullname, _RenamedLoader(current_name), origin=new_spec.origin)
        spec.submodule_search_locations = new_spec.submodule_search_locations
        return spec


def _require_spec(name: str) -> ModuleSpec:
    spec = importlib.util.find_spec(name)
    if spec is None:
        raise ModuleNotFoundError(f"No module named {name!r}", name=name)
    return spec


def install() -> None:
    """Install the import hook.

    It goes first in ``sys.meta_path``, because a leftover ``__pycache__`` can keep an old package's folder in
    place, and Python would import that folder instead.
    """
    if not any(isinstance(finder, _Finder) for finder in sys.meta_path):
        sys.meta_path.insert(0, _Finder())
