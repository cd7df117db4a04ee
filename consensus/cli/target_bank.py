"""The running bank that an operator's command acts on: in a data folder, or on several hosts."""

from __future__ import annotations

import argparse
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from consensus.cli import command
from consensus.cli.bench_command import running_bank
from consensus.client.admin_client import AdminClient
from consensus.net.secret import SecretMissingError, shared_secret
from consensus.protocol import topology_file
from consensus.supervisor.experiment_lock import claimed
from consensus.supervisor.temporary_bank import to_stderr


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the options that name the bank."""
    where = parser.add_mutually_exclusive_group()
    where.add_argument(
        "--bank",
        metavar="DIR",
        default=os.environ.get("PAXOS_BANK_DATA") or "var",
        help="the data folder of the bank (var)",
    )
    where.add_argument(
        "--topology", type=Path, metavar="FILE", help="the topology of a bank on several hosts"
    )


@asynccontextmanager
async def connected(options: dict[str, Any], what: str, title: str) -> AsyncIterator[AdminClient]:
    """Connect to the nodes. A bank in a data folder is reserved until exit, to keep experiments out.

    Args:
        options: the parsed arguments from :func:`add_arguments`.
        what, title: describe the command to any experiment that is waiting for the bank.

    Raises:
        UsageError: there is no such bank, or no secret.
        TopologyError: the topology is invalid.
    """
    path = options["topology"]
    if path is not None:
        try:
            secret = shared_secret(path)
        except SecretMissingError as error:
            raise command.UsageError(str(error)) from error
        async with AdminClient(topology_file.load(path), secret) as fleet:
            yield fleet
        return
    topology, secret = running_bank(options["bank"])
    about = {"what": what, "title": f"{title} (process {os.getpid()})"}
    async with claimed(Path(options["bank"]), about, to_stderr), AdminClient(topology, secret) as fleet:
        yield fleet
