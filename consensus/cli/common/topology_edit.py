"""Helpers for the commands that read and edit the topology file of a multi-host bank.

People and commands edit only that file. ``certificates`` makes the copies in the folder ``hosts`` beside it.
"""

import argparse
import asyncio
import fcntl
import os
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from msgspec.structs import replace

from consensus import project
from consensus.cli.common.command import UsageError
from consensus.client.admin_client import AdminClient
from consensus.client.operations.retirement import why_needed
from consensus.client.operations.survey import NodeState
from consensus.files.text import decode_file
from consensus.net.secret import shared_secret
from consensus.protocol import topology_file
from consensus.protocol.cluster_list import is_unused
from consensus.protocol.topology import Topology
from consensus.protocol.topology_hosts import (
    AUTHORITY,
    CLIENT,
    HOSTS_FOLDER,
    TLS_FOLDER,
    usual_listen_address,
)
from consensus.protocol.types import ClusterId, NodeId
from consensus.supervisor.folder import write_durably
from consensus.wording import listed


def add_argument(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--topology", type=Path, required=True, metavar="FILE", help="the topology (YAML)")


def access(path: Path) -> tuple[Topology, str]:
    """The topology in ``path``, and the secret. Without certificates beside it, a client's are used."""
    topology, client = topology_file.load(path), path.absolute().parent / HOSTS_FOLDER / CLIENT
    if topology.tls and not Path(topology.tls).exists() and client.is_dir():
        return topology_file.with_tls(topology, str(client / TLS_FOLDER)), shared_secret(client / path.name)
    return topology, shared_secret(path)


def original(path: Path) -> Path:
    """The file from which ``certificates`` has made the copy ``path``; ``path`` itself if it is no copy."""
    hosts = path.absolute().parent.parent
    source = hosts.parent / path.name
    is_copy = hosts.name == HOSTS_FOLDER and (hosts / AUTHORITY).is_dir() and source.is_file()
    return Path(os.path.relpath(source)) if is_copy else path


def read(path: Path) -> Topology:
    """The topology as it is written, to be saved again. ``load`` would make the TLS path absolute."""
    topology_file.load(path)  # its errors name the file
    return topology_file.parse(decode_file(path.read_bytes()))


async def updated(
    file: Topology, admin: AdminClient, *, with_plans: bool = True, needless: Iterable[ClusterId] = ()
) -> Topology:
    """``file`` with the clusters and nodes that the bank has now, and with those that it only plans.

    Once a cluster is marked as retired, its machines get no certificates, and may be switched off. So it gets
    that mark only if it is known to be ``needless``, or the bank confirms that it is.
    """
    bank, marked = admin.topology, {*needless, *(each.id for each in file.retired)}
    for cluster in bank.retired:
        if cluster.nodes and cluster.id not in marked and await why_needed(admin, cluster.id):
            bank = bank.with_retired(cluster.id, heir=0)
    listen = usual_listen_address(file)  # the bank does not know it
    bank = bank.with_nodes(replace(node, listen=listen, tls=file.tls) for node in bank.listed_nodes.values())
    if with_plans:
        return file.with_list((*bank.listed, *(each for each in file.listed if is_unused(each, bank.listed))))
    outlived = (node for id, node in bank.listed_nodes.items() if file.nodes.get(id, node).life > node.life)
    return file.with_list(bank.listed).with_nodes(outlived)


def lack(file: Topology, other: Topology) -> str:
    """Which changes of ``other`` the topology ``file`` lacks, in words; "" if none."""
    added = (each.id for each in other.clusters if each.begins_empty and each.id not in file.listed_by_id)
    retired = (each.id for each in other.retired if each.id in file.cluster_by_id)
    replaced = (id for id, node in other.nodes.items() if file.nodes.get(id, node).life < node.life)
    changes = [f"cluster {id}" for id in added]
    changes += [f"the retirement of cluster {id}" for id in retired]
    changes += [f"the replacement of node {id}" for id in replaced]
    return listed(changes) if changes else ""


def update_command(path: Path) -> str:
    """The command that writes what the bank runs into the file ``path``, or into its original."""
    source = project.shell_path(original(path))
    return f"{project.command('status')} --topology {source} --output {source}"


def evictions(path: Path, file: Topology, states: Mapping[NodeId, NodeState]) -> list[str]:
    """A warning for each voting node that ``file``, which is saved at ``path``, plans to replace."""
    return [
        f"node {id} is alive and voting on {state.host}. Starting any node with this file evicts it "
        f"for good. If you meant to replace another node, undo this now: {update_command(path)}"
        for id, state in states.items()
        if state.is_intact and file.listed_nodes[id].life > state.life
    ]


@dataclass
class Edit:
    topology: Topology


@asynccontextmanager
async def editing(path: Path) -> AsyncIterator[Edit]:
    """Keep other commands from editing ``path``, and then save the topology that the block has set."""
    topology_file.load(path)
    # The lock is on the folder, because each edit replaces the file.
    folder_fd = os.open(path.resolve().parent, os.O_RDONLY | os.O_CLOEXEC)
    try:
        await asyncio.to_thread(fcntl.flock, folder_fd, fcntl.LOCK_EX)
        before = read(path)
        yield (edit := Edit(before))
        if (text := topology_file.dump(edit.topology)) != topology_file.dump(before):
            try:
                write_durably(path, text)
            except OSError as error:
                raise UsageError(f"{path} cannot be written: {error.strerror}") from error
    finally:
        os.close(folder_fd)


def next_steps(path: Path, topology: Topology, later_steps: Iterable[str]) -> str:
    """Numbered instructions for the user: how to copy the edited file to the hosts, then ``later_steps``."""
    copy_steps = [f"Copy {path.name} to all hosts, and the secret to new ones."]
    if topology.tls:
        command = f"{project.command('certificates')} --topology {project.shell_path(path)}"
        copy_steps = [f"Write the hosts' folders again: {command}", "Copy each folder to its host."]
    steps = (*copy_steps, *later_steps)
    return "".join(f"{number}. {step}\n" for number, step in enumerate(steps, 1))
