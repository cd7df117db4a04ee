"""Helpers for the commands that edit the topology file of a multi-host bank."""

import fcntl
import os
from collections.abc import Callable, Iterable
from pathlib import Path

from consensus import project
from consensus.files.text import decode_file
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.supervisor.folder import write_durably


def edit(path: Path, change: Callable[[Topology], Topology]) -> Topology:
    """Apply ``change`` to the topology in ``path``, save the result and return it.

    Raises:
        TopologyError: the file or the change is invalid.
        OSError: the file cannot be written; it is left unchanged.
    """
    # The lock is on the folder, because each edit replaces the file.
    folder_fd = os.open(path.parent, os.O_RDONLY | os.O_CLOEXEC)
    try:
        fcntl.flock(folder_fd, fcntl.LOCK_EX)
        # ``load`` is called only for validation, because its errors include the file name. Its result must
        # not be saved: ``load`` makes the TLS path absolute. So the file is parsed a second time.
        topology_file.load(path)
        before = topology_file.parse(decode_file(path.read_bytes()))
        topology = change(before)
        if topology != before:
            write_durably(path, topology_file.dump(topology))
    finally:
        os.close(folder_fd)
    return topology


def next_steps(path: Path, topology: Topology, later_steps: Iterable[str]) -> str:
    """Numbered instructions for the user: how to copy the edited file to the hosts, then ``later_steps``."""
    copy_steps = [f"Copy {path.name} to all hosts, and the secret to new ones."]
    if topology.tls:
        command = f"{project.command('certificates')} --topology {project.shell_path(path)}"
        copy_steps = [f"Write the hosts' folders again: {command}", "Copy each folder to its host."]
    steps = (*copy_steps, *later_steps)
    return "".join(f"{number}. {step}\n" for number, step in enumerate(steps, 1))
