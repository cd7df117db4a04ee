"""The entry point of the command line: finds the requested command and runs it.

Users type ``python manage.py`` in a checkout, or ``paxos-bank`` if the package is installed.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final

RUN: Final = "run"
"""The command that ``paxos-bank`` runs if none is named."""
ALIASES: Final = {RUN: "runbank"}
HIDDEN_COMMANDS: Final = frozenset({"runbank", "runsite"})
"""Commands not listed in the help: ``runbank`` appears as ``run``, and ``runsite`` is internal."""
COMMANDS_WITHOUT_APPS: Final = frozenset(
    (
        *("runbank", "node", "init", "certificates", "site", "units"),
        *("backup", "restore", "replace", "rollout", "grow"),
    )
)
"""Commands that run without Django's apps. Loading the apps takes longer than the rest of startup."""
DJANGO_OPTIONS: Final = frozenset(
    ("--version", "--verbosity", "--settings", "--pythonpath", "--traceback", "--no-color", "--force-color")
)
"""Django's common options, which are hidden from each command's help."""


def data_folder(arguments: list[str]) -> str:
    """The value of ``--data-dir``, or "".

    The value is needed before the command parses its options, because Django's settings are loaded first, and
    they create secrets in that folder.
    """
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--data-dir", nargs="?", default="")
    return parser.parse_known_args(arguments)[0].data_dir or ""


def execute(arguments: list[str], run: Callable[[list[str]], None] | None = None) -> None:
    """Run a command. Like ``sys.argv``, ``arguments`` begins with the name of the program.

    ``run`` is the function that runs the command. The default is Django's command line, or
    :func:`run_bank_command` for the commands in :data:`COMMANDS_WITHOUT_APPS`.
    """
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "bankweb.settings.local")
    folder = data_folder(arguments[1:])
    if folder:
        os.environ["PAXOS_BANK_DATA"] = folder
    from django.core.exceptions import ImproperlyConfigured
    from django.core.management import execute_from_command_line

    from consensus.supervisor.folder import FolderError
    from consensus.supervisor.process_lifetime import keep_exit_statuses

    keep_exit_statuses()
    if run is None:
        skips_apps = len(arguments) > 1 and arguments[1] in COMMANDS_WITHOUT_APPS
        run = run_bank_command if skips_apps else execute_from_command_line
    try:
        run(arguments)
    except (ImproperlyConfigured, FolderError) as error:
        command_name = arguments[1] if len(arguments) > 1 else arguments[0]
        sys.stderr.write(f"{command_name}: {error}\n")
        raise SystemExit(2) from None


def commands() -> dict[str, str]:
    """Map the name of each Paxos Bank command to the app that defines it. Django's commands are left out."""
    from django.core.management import find_commands

    import bankweb

    app_folders = [path.parents[1] for path in Path(bankweb.__file__).parent.glob("*/management/commands")]
    return {
        name: f"bankweb.{folder.name}"
        for folder in app_folders
        for name in find_commands(str(folder / "management"))
    }


def run_bank_command(arguments: list[str]) -> None:
    """Run a Paxos Bank command.

    Its help shows the name that the user typed, which may be an alias, and omits Django's common options.
    """
    import django
    from django.core.management import load_command_class

    name = ALIASES.get(arguments[1], arguments[1])
    if name not in COMMANDS_WITHOUT_APPS:
        django.setup()
    command = load_command_class(commands()[name], name)
    command.suppressed_base_arguments = DJANGO_OPTIONS
    command.run_from_argv(arguments)


def overview() -> str:
    """The text of ``paxos-bank --help``, with one line for each command."""
    from django.core.management import load_command_class

    # A command's summary is the first sentence of its help.
    summaries = {
        name: str(load_command_class(app, name).help).partition(". ")[0].rstrip(".")
        for name, app in sorted(commands().items())
        if name not in HIDDEN_COMMANDS
    }
    summaries = {RUN: "Start a bank and its site, and open the browser (the default)", **summaries}
    width = max(map(len, summaries))
    lines = [f"  {name:{width}}  {text}" for name, text in summaries.items()]
    return "\n".join(
        [
            "usage: paxos-bank [COMMAND] [OPTIONS]",
            "",
            *lines,
            "",
            "paxos-bank COMMAND --help describes its options. Data are kept in the folder var, or where",
            "--data-dir or PAXOS_BANK_DATA says.",
        ]
    )


def main() -> None:
    """The entry point of ``paxos-bank``, which offers only Paxos Bank's commands, not Django's.

    The default data folder is ``var`` in the current folder.
    """
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "bankweb.settings.local")
    os.environ.setdefault("PAXOS_BANK_DATA", str(Path.cwd() / "var"))
    arguments = sys.argv[1:]
    if arguments[:1] in (["--help"], ["-h"], ["help"]):
        print(overview())  # noqa: T201
        return
    if arguments[:1] == ["--version"]:
        from importlib.metadata import version

        print(version("paxos-bank"))  # noqa: T201
        return
    if not arguments or arguments[0].startswith("-"):
        arguments = [RUN, *arguments]
    if ALIASES.get(arguments[0], arguments[0]) not in commands():
        sys.stderr.write(f"paxos-bank: there is no command {arguments[0]}; paxos-bank --help lists them\n")
        raise SystemExit(2)
    execute(["paxos-bank", *arguments], run_bank_command)
