"""Helpers that the commands share: adding options, printing output, and reporting errors."""

import argparse
import asyncio
import json
import os
import sys
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, Final

import uvloop
from rich.console import Console

from consensus import project, signals
from consensus.benchmark.engines import EngineError
from consensus.benchmark.generator import LoadError
from consensus.benchmark.generator_pool import GeneratorError
from consensus.benchmark.parameters import BANK, BY_NAME, Parameter, site_parameter_names
from consensus.client.errors import ClientError, OperatorError
from consensus.course.testset.errors import FaultError
from consensus.net.secret import SecretMissingError
from consensus.protocol.topology_keys import TopologyError
from consensus.supervisor.folder import FolderError
from consensus.supervisor.launcher import StartError
from consensus.supervisor.ports import PortBusyError
from consensus.supervisor.process_lifetime import cancelled_on_sigterm, keep_exit_statuses

EXIT_FAILED: Final = 1
EXIT_USAGE: Final = 2
EXIT_INTERRUPTED: Final = 130
PIPE_WIDTH: Final = 10_000
"""The console width when output is piped: large enough that no line is wrapped."""
_SOME_BANK: Final = "--bank DIR"
_HISTORY_EXPORT: Final = f"`{project.command('history FILE')} {_SOME_BANK}` exports it"
HISTORY_ENDS: Final = f"This discards the bank's history of transfers; {_HISTORY_EXPORT} beforehand."
HISTORY_DISPLACED: Final = (
    f"A benchmark can push the bank's history of transfers out within minutes; {_HISTORY_EXPORT} beforehand."
)


class UsageError(Exception):
    """The command line is wrong; the message names the option and the remedy."""


def bank_option(options: dict[str, Any]) -> str:
    """The option that selects the same bank, such as ``--bank var``, for a command that a hint suggests.

    If the options name neither folder nor topology, as for a site's bank, it is the placeholder ``--bank
    DIR``.
    """
    for name in ("topology", "bank"):
        if options.get(name):
            return f"--{name} {project.shell_path(options[name])}"
    return _SOME_BANK


def naming_bank(notice: str, options: dict[str, Any]) -> str:
    """Replace the placeholder ``--bank DIR`` in ``notice`` by the option that selects the user's bank."""
    return notice.replace(_SOME_BANK, bank_option(options))


def add_parameter(parser: argparse._ActionsContainer, parameter: Parameter, default: Any = None) -> None:
    """Add the command-line option for a benchmark's ``parameter``.

    Without a ``default``, the help shows the parameter's own default, which the benchmark fills in later.
    """
    effective_default = parameter.default if default is None else default
    default_text: str | None
    if effective_default in (0, ""):
        default_text = parameter.zero_means or "0"
    elif parameter.kind is float:
        default_text = f"{effective_default:g}"
    else:
        default_text = effective_default
    metavar = "N" if parameter.is_number else "MAP"
    parser.add_argument(
        parameter.flag,
        type=parameter.kind,
        choices=parameter.choices or None,
        metavar=None if parameter.choices else metavar,
        default=default,
        help=parameter.hint if default_text is None else f"{parameter.hint} ({default_text})",
    )


def add_sizes(parser: argparse.ArgumentParser, *, balance: int | None = None) -> None:
    """Add the options for the size of a private bank; ``--balance`` only if it is given a default."""
    for name in site_parameter_names(BANK):
        default = balance if name == "balance" else BY_NAME[name].default
        if default is not None:
            add_parameter(parser, BY_NAME[name], default)


def require_writable(flag: str, path: str | Path | None, *inputs: str | Path | None) -> None:
    """Refuse, before the work, an output file that cannot be written or is one of the command's ``inputs``.

    An empty ``path`` means that the option was not given.
    """
    if not path:
        return
    path = Path(path)
    try:
        if path.is_dir():
            raise UsageError(f"{flag}: {path} is a folder")
        if not path.parent.is_dir():
            raise UsageError(f"{flag}: there is no folder {path.parent}")
        if not os.access(path if path.exists() else path.parent, os.W_OK):
            raise UsageError(f"{flag}: {path} cannot be written")
        if path.is_file() and any(each and Path(each).exists() and path.samefile(each) for each in inputs):
            raise UsageError(f"{flag}: {path} is the input, and would be overwritten")
    except OSError as error:
        raise UsageError(f"{flag}: {path}: {error.strerror}") from error


def run(name: str, work: Coroutine[Any, Any, int]) -> int:
    """Return the exit status of ``work``. An expected error becomes one line on stderr."""
    keep_exit_statuses()  # stops ignoring SIGCHLD, so that the exit statuses of children can be read
    signals.hang_up_as_sigterm()
    return exit_status(name, lambda: asyncio.run(work, loop_factory=uvloop.new_event_loop))


def exit_status(name: str, work: Callable[[], int]) -> int:
    """Like :func:`run`, for a command that needs no event loop."""
    try:
        return work()
    except (UsageError, TopologyError, FaultError, LoadError, SecretMissingError) as error:
        print_error(name, error)
        return EXIT_USAGE
    except KeyboardInterrupt, asyncio.CancelledError:
        print_error(name, "interrupted")
        return EXIT_INTERRUPTED
    except (
        StartError,
        FolderError,
        PortBusyError,
        OperatorError,
        ClientError,
        GeneratorError,
        EngineError,
        TimeoutError,
        OSError,
    ) as error:
        print_error(name, error)
        return EXIT_FAILED


async def until_sigterm(work: Coroutine[Any, Any, int]) -> int:
    """Let SIGTERM interrupt ``work`` as Ctrl-C does."""
    with cancelled_on_sigterm():
        return await work


def print_error(command_name: str, cause: object) -> None:
    sys.stderr.write(f"{command_name}: {cause}\n")


def table_console() -> Console:
    """A console that does not wrap lines when output is piped."""
    return Console(highlight=False, width=None if sys.stdout.isatty() else PIPE_WIDTH)


def print_json(document: Any) -> None:
    is_utf8 = (sys.stdout.encoding or "utf-8").lower() == "utf-8"
    sys.stdout.write(json.dumps(document, ensure_ascii=not is_utf8, indent=1) + "\n")
    sys.stdout.flush()
