"""Offers the modules of :mod:`consensus.cli` as Django's commands, beside the files in ``commands/``.

Django knows a command as a module of that folder, so an import hook lists and makes one for each.
A command's code is imported only when Django loads it.
"""

import pkgutil
import sys
from ast import literal_eval
from collections.abc import Callable, Iterator
from importlib import import_module
from importlib.abc import Loader, PathEntryFinder
from importlib.machinery import SOURCE_SUFFIXES, FileFinder, ModuleSpec, SourceFileLoader
from pathlib import Path
from tokenize import STRING, tokenize
from types import ModuleType
from typing import Any, Final

import django
from django.core.exceptions import ImproperlyConfigured

from bankweb.cli.light_command import LightCommand, default_data_folder, load_site_without_data
from consensus import cli

type Options = dict[str, Any]
FOLDER: Final = Path(__file__).with_name("commands")
COMMANDS: Final = {
    name.replace("_", "-"): f"{cli.__name__}.{name}{'.main' if is_package else ''}"
    for _, name, is_package in pkgutil.iter_modules(cli.__path__)
    if name not in cli.SHARED
}
"""Maps the name of each command in :mod:`consensus.cli` to the module that implements it."""


def summary_of(command: str) -> str:
    """The first sentence of a command's docstring. Importing all commands for it would take seconds."""
    path = FOLDER / command
    if command in COMMANDS:
        path = Path(*cli.__path__, *COMMANDS[command].removeprefix(f"{cli.__name__}.").split("."))
    with path.with_suffix(".py").open("rb") as source:
        docstring = next(token for token in tokenize(source.readline) if token.type == STRING)
    return " ".join(literal_eval(docstring.string).split()).partition(". ")[0].rstrip(".")


def _shell_history() -> Path | None:
    folder = default_data_folder()
    return folder / "bankshell-history" if folder.is_dir() else None


def _page_writer(options: Options) -> Callable[[Path, Path], None]:
    """Return the function that exports a recording as a web page, for the option ``--save``.

    That function needs Django's apps, which are slow to load, so they are loaded only if the option is given.
    """
    if options["save"] is not None:
        load_site_without_data()

    def write(recording: Path, page: Path) -> None:
        from bankweb.observatory.page_file import write_page  # needs Django's apps

        write_page(recording, page)

    return write


def _link_to_moves(board: dict[str, str], moves: list[str], next_move: str) -> str:
    from bankweb.lab import step_links

    load_site_without_data()
    return step_links.link(board, moves, next=next_move)


def _link_to_run(run: Any) -> str:
    from bankweb.lab import step_links

    try:
        django.setup()
    except ImproperlyConfigured as error:
        raise OSError(error) from error
    return step_links.store_run(run)


_FROM_THE_SITE: Final[dict[str, Callable[[Options], tuple[object, ...]]]] = {
    "bankshell": lambda options: (_shell_history(),),
    "judge": lambda options: (_page_writer(options),),
    "maelstrom": lambda options: (default_data_folder(), _page_writer(options)),
    "simulate": lambda options: (_link_to_moves, _link_to_run),
}
"""For the commands that need something from the site, a function that returns those extra arguments.

They are passed to the command's ``main``, because code in ``consensus`` must not import the site.
"""


class _Finder(PathEntryFinder, Loader):
    """An import hook that finds the files in ``commands/``, and makes a module for each of ``COMMANDS``."""

    def __init__(self, path: str) -> None:
        if Path(path) != FOLDER:
            raise ImportError(path)  # tells Python to try the next hook
        self._files = FileFinder(path, (SourceFileLoader, SOURCE_SUFFIXES))

    def iter_modules(self, prefix: str = "") -> Iterator[tuple[str, bool]]:
        """What :func:`pkgutil.iter_modules` lists: each name, and whether it is a package."""
        names = {*COMMANDS, *(file.stem for file in FOLDER.glob("[!_]*.py"))}
        return ((prefix + name, False) for name in sorted(names))

    def find_spec(self, fullname: str, target: ModuleType | None = None) -> ModuleSpec | None:
        if fullname.rpartition(".")[2] in COMMANDS:
            return ModuleSpec(fullname, self)
        return self._files.find_spec(fullname, target)

    def exec_module(self, module: ModuleType) -> None:
        name = module.__name__.rpartition(".")[2]
        code = import_module(COMMANDS[name])

        class Command(LightCommand):
            __module__ = module.__name__  # call_command() takes the name of a command's instance from here
            help = " ".join(str(code.__doc__).split())
            add_arguments = staticmethod(code.add_arguments)

            def run(self, options: Options) -> int:
                further = _FROM_THE_SITE[name](options) if name in _FROM_THE_SITE else ()
                return code.main(options, *further)

        vars(module)["Command"] = Command


sys.path_hooks.insert(0, _Finder)
