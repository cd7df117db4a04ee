"""Connects an operator's command, such as ``backup`` or ``rollout``, to a running bank.

A local bank is identified by its data folder, and a multi-host bank by its topology file.
"""

import argparse
import os
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

from consensus.backups.site_books import Site
from consensus.cli.common import topology_edit
from consensus.cli.common.command import UsageError
from consensus.client.admin_client import AdminClient
from consensus.net.secret import shared_secret
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.protocol.topology_hosts import SEPARATE_NODES_VARIABLE
from consensus.supervisor.experiment_lock import claimed
from consensus.supervisor.folder import DataFolder, require_running
from consensus.supervisor.temporary_bank import to_stderr


def add_arguments(parser: argparse.ArgumentParser) -> None:
    location = parser.add_mutually_exclusive_group()
    location.add_argument(
        "--bank",
        "--data-dir",
        metavar="DIR",
        default=os.environ.get("PAXOS_BANK_DATA") or "var",
        help="the data folder of the bank (var)",
    )
    location.add_argument(
        "--topology", type=Path, metavar="FILE", help="the topology of a bank on several hosts"
    )


def running_bank(folder: str) -> tuple[Topology, str]:
    if os.environ.get(SEPARATE_NODES_VARIABLE):  # the site's folder has neither the topology nor the secret
        path = Path(os.environ["PAXOS_BANK_TOPOLOGY"])
        return topology_file.load(path), shared_secret(path)
    data_folder = DataFolder(folder)
    require_running(data_folder.path)
    topology = data_folder.stored_topology() if data_folder.path.is_dir() else None
    if topology is None:
        raise UsageError(f"there is no bank in {folder}; start one, or name another data folder with --bank")
    return topology, data_folder.secret()


def locate(options: dict[str, Any]) -> tuple[Topology, str]:
    """The topology and the secret of the bank that the options name."""
    topology_path = options["topology"]
    if topology_path is None:
        return running_bank(options["bank"])
    if topology_path.name == "nodes.yaml":
        require_running(topology_path.absolute().parent)
    return topology_edit.access(topology_path)


def folder_of(options: dict[str, Any]) -> Path | None:
    """The folder of the bank that the options name; None if the bank is on several hosts."""
    if options["topology"] is None:
        return None if os.environ.get(SEPARATE_NODES_VARIABLE) else Path(options["bank"])
    folder: Path = options["topology"].absolute().parent
    return folder if DataFolder(folder).pid_path.exists() else None


def site(options: dict[str, Any]) -> Site:
    return Site(*locate(options), folder_of(options))


@asynccontextmanager
async def connected(options: dict[str, Any], what: str, title: str) -> AsyncIterator[AdminClient]:
    """An admin client for the bank that the options name.

    For a local bank the experiment lock is held, too, so that no benchmark or scenario runs beside the
    command. ``what`` and ``title`` describe the command to whoever waits for that lock.
    """
    topology, secret = locate(options)
    async with AsyncExitStack() as stack:
        if options["topology"] is None:
            lock_info = {"what": what, "title": f"{title} (process {os.getpid()})"}
            await stack.enter_async_context(claimed(Path(options["bank"]), lock_info, to_stderr))
        admin = await stack.enter_async_context(AdminClient(topology, secret))
        await admin.follow()
        yield admin
