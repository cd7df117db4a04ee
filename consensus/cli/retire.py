"""Retire a cluster for good, so that its machines can be switched off.

Its remaining accounts and its history move to another cluster. If the command is interrupted, repeat it.
"""

import argparse
import asyncio
import sys
from pathlib import Path
from typing import Any, Final

from consensus.cli.common import command, target_bank, topology_edit
from consensus.client.admin_client import AdminClient
from consensus.client.operations import retirement
from consensus.protocol.types import ClusterId
from consensus.redistribution import retiring
from consensus.supervisor.temporary_bank import to_stderr

NAME: Final = "retire"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("cluster", type=int, help="the cluster that retires")
    parser.add_argument("--into", type=int, required=True, metavar="CLUSTER", help="its heir")
    target_bank.add_arguments(parser)


def main(options: dict[str, Any]) -> int:
    """Retire the cluster. The exit status is 0 once it is retired, and its machines are no longer needed."""
    return command.run(NAME, _run(options))


async def _run(options: dict[str, Any]) -> int:
    cluster, heir = options["cluster"], options["into"]
    async with target_bank.connected(options, what=NAME, title=f"Retiring cluster {cluster}") as admin:
        if reason := retirement.refusal(await admin.follow(), cluster, heir):
            raise command.UsageError(reason)
        try:
            await retiring.retire(admin, cluster, heir, to_stderr)
        except asyncio.CancelledError:
            to_stderr(f"Keep the nodes of cluster {cluster} running, and repeat this command to go on.")
            raise
        is_local = target_bank.folder_of(options) is not None
        sys.stdout.write(f"{retirement.in_words(cluster, heir, is_local=is_local)}\n")
        if options["topology"] and not is_local:
            await _record(topology_edit.original(options["topology"]), admin, cluster)
    return 0


async def _record(path: Path, admin: AdminClient, cluster: ClusterId) -> None:
    """Mark the retirement in the file ``path``, or only warn, since the file is valid without the mark."""
    try:
        async with topology_edit.editing(path) as file:
            file.topology = await topology_edit.updated(file.topology, admin, needless=[cluster])
    except (command.UsageError, OSError) as error:
        to_stderr(f"{NAME}: {path} still lists the cluster as serving: {error}")
    else:
        sys.stdout.write(f"{path} now says so.\n{topology_edit.next_steps(path, file.topology, ())}")
