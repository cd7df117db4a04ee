"""The commands that only call a module of ``consensus.cli``. The others are files in ``commands/``.

Django knows a command as a module of that folder, so an import hook lists and makes one for each row of
:data:`COMMANDS`. A command's code is imported only when Django loads it.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Iterator
from importlib import import_module
from importlib.abc import Loader, PathEntryFinder
from importlib.machinery import SOURCE_SUFFIXES, FileFinder, ModuleSpec, SourceFileLoader
from pathlib import Path
from types import ModuleType
from typing import Any, Final, NamedTuple

from bankweb.light_command import LightCommand, default_data_folder, load_site_without_data

Options = dict[str, Any]
FOLDER: Final = Path(__file__).with_name("commands")


class Row(NamedTuple):
    """A command. ``run`` gets its module and the options, and returns the exit status."""

    help: str
    run: Callable[[Any, Options], int] = lambda module, options: module.main(options)
    module: str = ""
    """Its module in ``consensus.cli``, if that is not named after the command."""


def _bankshell(module: Any, options: Options) -> int:
    folder = default_data_folder()
    return module.main(options, folder / "bankshell-history" if folder.is_dir() else None)


def _page_writer(options: Options) -> Callable[[Path, Path], None]:
    """What turns a recording into a page. Only ``--save`` needs it, and loading the site takes time."""
    if options["save"] is not None:
        load_site_without_data()

    def write(recording: Path, page: Path) -> None:
        from bankweb.observatory.page_file import write_page  # needs Django's apps

        write_page(recording, page)

    return write


COMMANDS: Final = {
    "backup": Row(
        "Save the state of a running bank in one file. The bank keeps serving transfers. A backup does not "
        "hold the history of transfers, which the command `history` exports.",
    ),
    "bankshell": Row(
        "A shell on a private bank, or with --site on the bank behind a running site.",
        _bankshell,
    ),
    "bench": Row(
        "Measure throughput and latency of a bank, optionally against a baseline without consensus.",
        module="bench.main",
    ),
    "certificates": Row(
        "Make the certificates and the secret of a bank over several hosts. Each host gets a folder to copy "
        "there. Run the command again with the same --output to renew the certificates.",
    ),
    "check-history": Row(
        "Check a recorded history of the bank: strict serializability, conservation, acknowledgements.",
        lambda module, options: module.main(argparse.Namespace(**options)),
    ),
    "grow": Row("Add a cluster to a bank on several hosts. The bank stays available."),
    "history": Row(
        "Export all transfers of a running bank as a table, and name any gaps. The command runs at a low "
        "priority, and the bank keeps serving transfers.",
    ),
    "init": Row(
        "Bootstrap a multi-host bank. Run it once, when every node is running and has no data.",
    ),
    "judge": Row(
        "Grade a bank implementation, written in any language, on test sets.",
        lambda module, options: module.main(options, _page_writer(options)),
    ),
    "maelstrom": Row(
        "Run nodes that were written for Maelstrom, and judge them.",
        lambda module, options: module.main(options, default_data_folder(), _page_writer(options)),
    ),
    "mark": Row(
        "Mark the links that students have handed in for an exercise. Without answers, check the exercise.",
    ),
    "partition": Row(
        "Partition a hypergraph (hMETIS format) with the partitioner that places accounts.",
    ),
    "redistribute": Row("Plan and carry out a redistribution of the bank behind a site."),
    "replace": Row("Replace nodes whose machine or disk is lost. The bank stays available."),
    "report": Row(
        "Run the fifteen cases of the course's report form on private banks, and check the results.",
    ),
    "restore": Row(
        "Replace a running bank's state with a backup. All changes since the backup are lost, and so is "
        "the whole history of transfers, unless the command `history` has exported it.",
    ),
    "rollout": Row(
        "Restart the nodes one by one, for an upgrade or a changed topology. The bank stays available.",
    ),
    "scenario": Row(
        "Run a scenario on a private bank of real processes. Without a name, list the scenarios.",
    ),
    "secret": Row(
        "Make or update the Kubernetes Secret of a bank, from the values of its Helm chart. Each run renews "
        "the certificates.",
    ),
    "testset": Row(
        "Run the test sets of a course CSV file on a private bank and print outcomes, balances and views.",
    ),
    "verify": Row(
        "Run a private bank of real processes under faults, and check the history of its clients.",
    ),
}


class _Finder(PathEntryFinder, Loader):
    """Finds the modules of ``FOLDER``: the rows of the table, and the files."""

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
        row = COMMANDS[name]
        code = import_module(f"consensus.cli.{row.module or name.replace('-', '_')}")

        class Command(LightCommand):
            __module__ = module.__name__  # call_command() takes the name of a command's instance from here
            help = row.help
            add_arguments = staticmethod(code.add_arguments)

            def run(self, options: Options) -> int:
                return row.run(code, options)

        vars(module)["Command"] = Command


sys.path_hooks.insert(0, _Finder)
