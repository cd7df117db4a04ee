"""A shell on a private bank, or with --site on the bank behind a running site."""

import argparse
from pathlib import Path
from typing import Any, Final

from consensus.cli.common.command import UsageError, add_sizes, run, table_console
from consensus.cli.shell.backend import BackendError
from consensus.cli.shell.commands import Shell
from consensus.cli.shell.local import local_backend
from consensus.cli.shell.prompt import run_shell
from consensus.cli.shell.rest import TOKEN_VARIABLE, site_backend
from consensus.supervisor.temporary_bank import private_bank, topology_of

BALANCE: Final = 10


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--site", help="address of a running site; without it a private bank is started")
    parser.add_argument("--token", default="", help=f"token of the site (default: ${TOKEN_VARIABLE})")
    add_sizes(parser, balance=BALANCE)


def main(options: dict[str, Any], history: Path | None = None) -> int:
    """Run the shell. The exit status is 1 if commands were piped in and one failed.

    ``history`` is the file in which typed commands are stored.
    """
    return run("bankshell", _main(options, history))


async def _main(options: dict[str, Any], history_path: Path | None) -> int:
    console = table_console()
    if options["site"]:
        try:
            site = site_backend(options)
        except BackendError as error:
            raise UsageError(str(error)) from error
        return await run_shell(Shell(site, console), console, site.title, history_path)
    topology = topology_of(options["clusters"], options["nodes"], options["accounts"], options["balance"])
    async with (
        private_bank(topology) as bank,
        local_backend(topology, bank.secret) as backend,
    ):
        return await run_shell(Shell(backend, console), console, backend.title, history_path)
