"""Measures the CPU time of a bank's processes, and the machine's current speed."""

import os
import time
from collections.abc import Iterable
from statistics import median
from typing import Final, NamedTuple, Self

import psutil

NODE_MODULE: Final = "consensus.node"
_CALCULATION_STEPS: Final = 200_000
_REPETITIONS: Final = 5


class ResourceUsage(NamedTuple):
    """CPU time, with that of exited children, and how often the main threads slept and woke up."""

    seconds: float
    wakes: int

    def __sub__(self, before: ResourceUsage) -> ResourceUsage:
        return ResourceUsage(self.seconds - before.seconds, self.wakes - before.wakes)


class Processes:
    """The processes of a bank: its ``nodes``, and ``others`` such as the Django site and the supervisor."""

    def __init__(self, nodes: Iterable[int], others: Iterable[int]) -> None:
        self._nodes = [psutil.Process(pid) for pid in nodes]
        self._others = [psutil.Process(pid) for pid in others]

    @classmethod
    def from_process_tree(cls, pid: int) -> Self:
        parent = psutil.Process(pid)
        tree = (parent, *parent.children(recursive=True))
        # A child that has ended, but that its parent has not waited for, has times but no command line.
        commands = {each.pid: each.as_dict(["cmdline"], ad_value=[])["cmdline"] for each in tree}
        nodes = {pid for pid, command in commands.items() if NODE_MODULE in " ".join(command)}
        return cls(nodes, commands.keys() - nodes)

    def nodes(self) -> ResourceUsage:
        return _total_usage(self._nodes)

    def others(self) -> ResourceUsage:
        return _total_usage(self._others)


def _total_usage(processes: Iterable[psutil.Process]) -> ResourceUsage:
    """Sum the usage. Raises psutil.NoSuchProcess if a process has exited, since the sum would be wrong."""
    seconds, wakes = 0.0, 0
    for process in processes:
        times = process.cpu_times()
        seconds += times.user + times.system + times.children_user + times.children_system
        wakes += process.num_ctx_switches().voluntary
    return ResourceUsage(seconds, wakes)


def ended_children_s() -> float:
    """CPU time of this process's exited children, including their descendants."""
    times = os.times()
    return times.children_user + times.children_system


def calculation_ms() -> float:
    """CPU time of a fixed pure-Python calculation, as a measure of the machine's current speed."""
    return 1e3 * median(_time_calculation() for _ in range(_REPETITIONS))


def _time_calculation() -> float:
    cpu_before_s = time.thread_time()
    checksum = 1
    for step in range(_CALCULATION_STEPS):
        checksum = (checksum * 31 + step) & 0xFFFF_FFFF
    assert checksum
    return time.thread_time() - cpu_before_s
