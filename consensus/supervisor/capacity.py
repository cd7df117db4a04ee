"""Warnings for banks that are too large for this machine."""

import os
from typing import Final, NamedTuple

NODE_BYTES: Final = 60 << 20
"""The memory that a node uses after some minutes under load (measured with ``make bench-memory``)."""
NODE_CORES: Final = 0.015
"""The fraction of a core that an idle node uses for heartbeats and telemetry."""
COMFORTABLE_SHARE: Final = 0.5
"""The fraction of the machine that nodes may use. The rest is for load, the Django site and a browser."""
_GIB: Final = 1 << 30


class Machine(NamedTuple):
    cores: int
    memory: int


def this_machine() -> Machine:
    import psutil  # imported here because most commands do not start a bank and never need it

    return Machine(os.process_cpu_count() or 1, psutil.virtual_memory().available)


def warnings(nodes: int, machine: Machine) -> list[str]:
    needed_cores, needed_bytes = nodes * NODE_CORES, nodes * NODE_BYTES
    prefix = f"{nodes} nodes on this machine"
    messages = []
    if needed_cores > COMFORTABLE_SHARE * machine.cores:
        effect = (
            "clusters will keep losing their leaders, and transfers will time out"
            if needed_cores > machine.cores
            else "the start will take long, and transfers will be slow"
        )
        messages.append(
            f"{prefix}: they need {needed_cores:.1f} processors while idle, "
            f"and it has {machine.cores}: {effect}"
        )
    if needed_bytes > COMFORTABLE_SHARE * machine.memory:
        effect = (
            "the system will kill some of them, or swap until nothing responds"
            if needed_bytes > machine.memory
            else "little is left for the site, a browser and the disk cache"
        )
        messages.append(
            f"{prefix}: they need about {needed_bytes / _GIB:.1f} GiB of memory under load, and "
            f"{machine.memory / _GIB:.1f} GiB are free: {effect}"
        )
    return messages
