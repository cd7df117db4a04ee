"""The entry point of the command line: finds the requested command and runs it.

Users type ``python manage.py`` in a checkout, or ``paxos-bank`` if the package is installed.
What all commands have in common is in ``docs/commands.md``.
"""

import argparse
import errno
import io
import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, TextIO

RUN: Final = "run"
"""The command that ``paxos-bank`` runs if none is named."""
ALIASES: Final = {RUN: "runbank"}
HIDDEN_COMMANDS: Final = frozenset({"runbank", "runserver", "runsite"})
"""Commands not listed in the help: the first two appear as ``run``, and ``runsite`` is internal."""
HELP_WORDS: Final = ("--help", "-h", "help")
HELP_GROUPS: Final = {
    "Start with these": (RUN, "bankshell", "testset", "scenario", "bench"),
    "Teach and mark": ("report", "mark", "judge", "maelstrom"),
    "Check for faults": ("verify", "simulate", "check-history"),
    "Place accounts": ("redistribute", "partition", "retire"),
    "Operate a bank": ("status", "user", "backup", "restore", "unseal", "history"),
    "Set up several hosts": ("topology", "certificates", "secret", "units", "node", "init", "site"),
    "Operate several hosts": ("rollout", "replace", "grow"),
}


def data_folder(arguments: list[str]) -> str:
    """The value of ``--data-dir`` in ``arguments``, or "".

    It is needed before the command is loaded, because Django's settings create secrets in that folder.
    """
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--data-dir", nargs="?", default="")
    return parser.parse_known_args(arguments)[0].data_dir or ""


class _Output(io.FileIO):
    """Standard output or error, which drops what is written after the reader or the terminal has gone.

    ``restore 2>&1 | head -1`` must not stop halfway, and its exit status must say whether it restored.
    """

    has_failed = False

    def __init__(self, fd: int) -> None:
        super().__init__(fd, "w", closefd=False)
        self._is_terminal = self.isatty()  # a closed one no longer says so

    def write(self, data: Any) -> int:
        try:
            return len(data) if self.has_failed else super().write(data)
        except OSError as error:
            if isinstance(error, BrokenPipeError) or (self._is_terminal and error.errno == errno.EIO):
                return len(data)
            self.has_failed = True  # or the error would be reported again at exit, with a traceback
            raise


def _outliving_its_reader(stream: TextIO | None, original: TextIO | None) -> TextIO:
    if stream is None:  # closed by the shell
        return Path(os.devnull).open("w", encoding="utf-8")
    if stream is not original or not isinstance(stream, io.TextIOWrapper):
        return stream
    if stream.errors == "strict" or stream.encoding != "utf-8":  # the locale may lack arrows and dashes
        stream.reconfigure(errors="backslashreplace")
    return io.TextIOWrapper(
        io.BufferedWriter(_Output(stream.fileno())),
        encoding=stream.encoding,
        errors=stream.errors,
        line_buffering=stream.line_buffering or stream.write_through,
    )


def refuse_windows() -> None:
    """Exit with advice on Windows, where importing any command would fail."""
    if sys.platform == "win32":
        sys.stderr.write("Paxos Bank needs Unix sockets and signals. On Windows, use WSL 2: wsl --install\n")
        raise SystemExit(2)


def execute(arguments: list[str], run: Callable[[list[str]], None] | None = None) -> None:
    """Run a command. Like ``sys.argv``, ``arguments`` begins with the name of the program.

    ``run`` is the function that runs the command. The default offers the bank's commands and Django's.
    """
    refuse_windows()
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "bankweb.settings.local")
    folder = data_folder(arguments[1:])
    if folder:
        os.environ["PAXOS_BANK_DATA"] = folder
    sys.stdout = _outliving_its_reader(sys.stdout, sys.__stdout__)
    sys.stderr = _outliving_its_reader(sys.stderr, sys.__stderr__)
    from django.core.exceptions import ImproperlyConfigured

    from consensus import signals
    from consensus.supervisor.folder import FolderError
    from consensus.supervisor.process_lifetime import keep_exit_statuses

    keep_exit_statuses()
    signals.hang_up_as_sigterm()
    try:
        try:
            (run or _run_any_command)(arguments)
        finally:
            sys.stdout.flush()
    except (ImproperlyConfigured, FolderError) as error:
        cause, status = str(error), 2
    except OSError as error:
        cause, status = str(error), 1
    except KeyboardInterrupt:
        cause, status = "interrupted", 130
    else:
        return
    command_name = arguments[1] if len(arguments) > 1 else arguments[0]
    sys.stderr.write(f"{command_name}: {cause}\n")
    raise SystemExit(status)


def _run_any_command(arguments: list[str]) -> None:
    from django.core.management import execute_from_command_line

    from bankweb.cli.light_command import load_site_without_data

    name = arguments[1] if len(arguments) > 1 else "help"
    subject = arguments[2] if name == "help" and len(arguments) > 2 else name
    if subject == "test":
        sys.stderr.write("test: the tests use pytest; run `make test`, which also installs what they need\n")
        raise SystemExit(2)
    if name == "--version" or ALIASES.get(subject, subject) in commands():
        _run_own_command(arguments)
        return
    if name in HELP_WORDS:
        load_site_without_data()
    execute_from_command_line(arguments)


def _run_own_command(arguments: list[str]) -> None:
    from consensus.project import version

    program, *words = arguments
    if len(words) > 1 and words[0] == "help":
        words = [words[1], "--help"]
    if not words or (words[0].startswith("-") and words[0] not in (*HELP_WORDS, "--version")):
        words = [RUN, *words]
    if words[0] in HELP_WORDS:
        print(overview())  # noqa: T201
    elif words[0] == "--version":
        print(version())  # noqa: T201
    elif ALIASES.get(words[0], words[0]) in commands():
        run_bank_command([program, *words])
    else:
        sys.stderr.write(f"{program}: there is no command {words[0]}; {program} --help lists them\n")
        raise SystemExit(2)


def commands() -> dict[str, str]:
    from django.core.management import find_commands

    from bankweb.cli import management

    return dict.fromkeys(find_commands(str(management.FOLDER.parent)), "bankweb.cli")


def run_bank_command(arguments: list[str]) -> None:
    from django.core.management import load_command_class

    name = ALIASES.get(arguments[1], arguments[1])
    load_command_class(commands()[name], name).run_from_argv(arguments)


def overview() -> str:
    from bankweb.cli.management import summary_of

    summaries = {name: summary_of(name) for name in commands() if name not in HIDDEN_COMMANDS}
    summaries = {RUN: "Start a bank and its site, and open the browser (the default)", **summaries}
    width = max(map(len, summaries))
    lines = []
    for heading, names in HELP_GROUPS.items():
        lines += [f"{heading}:", *(f"  {name:{width}}  {summaries[name]}" for name in names), ""]
    return "\n".join(
        [
            "usage: paxos-bank [COMMAND] [OPTIONS]",
            "",
            *lines,
            "paxos-bank COMMAND --help describes its options. Data are kept in the folder var, or where",
            "--data-dir or PAXOS_BANK_DATA says.",
        ]
    )


def main() -> None:
    """The entry point of ``paxos-bank``, which offers only Paxos Bank's commands, not Django's.

    The default data folder is ``var`` in the current folder.
    """
    os.environ.setdefault("PAXOS_BANK_DATA", str(Path.cwd() / "var"))
    sys.argv[0] = "paxos-bank"  # also behind a checkout's wrapper; advice names this program
    execute(sys.argv, _run_own_command)
