"""What the commands share that change the topology file of a bank over several hosts."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path

from consensus import project
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.spreadsheets import decoded
from consensus.supervisor.folder import write_durably


def edit(path: Path, change: Callable[[Topology], Topology]) -> Topology:
    """Replace the topology in ``path`` by the changed one, and return that.

    Raises:
        TopologyError: the file or the change is invalid.
        OSError: the file cannot be written; it is unchanged then.
    """
    topology_file.load(path)  # its messages name the file, but it makes the folder of certificates absolute
    topology = change(topology_file.parse(decoded(path.read_bytes())))
    write_durably(path, topology_file.dump(topology))
    return topology


def next_steps(path: Path, topology: Topology, further: Iterable[str]) -> str:
    """A numbered list: how the file gets to the hosts, then the ``further`` steps."""
    copying = [f"Copy {path.name} to all hosts, and the secret to new ones."]
    if topology.tls:
        copying = [
            f"Write the hosts' folders again: {project.command('certificates')} --topology {path}",
            "Copy each folder to its host.",
        ]
    return "".join(f"{number}. {step}\n" for number, step in enumerate((*copying, *further), 1))
