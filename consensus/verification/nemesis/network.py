"""Drops packets on the loopback interface with ``tc``, inside a private network namespace."""

from __future__ import annotations

import ctypes
import errno
import os
import shutil
import subprocess
import sys
from collections.abc import Collection
from pathlib import Path
from typing import Final

_CLONE_NEWUSER: Final = 0x10000000
_CLONE_NEWNET: Final = 0x40000000
_DROP_ALL: Final = "1,6 0 0 2"
"""A classic BPF program (bpf(4)) that drops every packet by returning TC_ACT_SHOT."""
_OPTION: Final = "--faults network"
_ALTERNATIVE: Final = "or leave network out of --faults"


class NetworkError(RuntimeError):
    """This process cannot get a network namespace. The message says why and what to do."""


def enter_own_network() -> None:
    """Move this process, with every process and thread it starts later, into a new network namespace.

    Root can do this directly. Other users also need a new user namespace, which the system may forbid.
    The move is irreversible; call this before creating any socket. The function also tries out a packet
    filter, so a successful return means that packets can be dropped.

    Raises:
        NetworkError: the namespace or the filter cannot be set up.
    """
    if not sys.platform.startswith("linux"):
        raise NetworkError(f"{_OPTION}: only Linux has network namespaces; run it there, {_ALTERNATIVE}")
    for program in ("ip", "tc"):
        if shutil.which(program) is None:
            raise NetworkError(f"{_OPTION}: {program} was not found; install iproute2, {_ALTERNATIVE}")
    _unshare()
    _run("ip", "link", "set", "lo", "up")
    _run("tc", "qdisc", "add", "dev", "lo", "clsact")
    drop(())  # a trial filter that matches no port
    restore()


def drop(ports: Collection[int] | None) -> None:
    """Drop each packet from or to one of these TCP ports, or every packet when ``ports`` is None.

    Raises:
        NetworkError: ``tc`` refused.
    """
    program = _DROP_ALL if ports is None else _program(ports)
    _run("tc", "filter", "add", "dev", "lo", "ingress", "pref", "1", "bpf", "da", "bytecode", program)


def restore() -> None:
    """Let every packet pass again.

    Raises:
        NetworkError: ``tc`` refused.
    """
    _run("tc", "filter", "del", "dev", "lo", "ingress", "pref", "1")


def _program(ports: Collection[int]) -> str:
    """Build a classic BPF program that drops IPv4 TCP packets from or to ``ports``, and passes all others.

    Each instruction is "opcode jump-if-true jump-if-false constant". Offsets refer to the Ethernet frame.
    """
    port_count = len(ports)
    # The number of instructions between the load of the source port and the first return.
    comparison_steps = 2 * port_count + 1
    lines = [
        "40 0 0 12",  # the frame's protocol
        f"21 0 {comparison_steps + 4} 2048",  # IPv4, or pass
        "48 0 0 23",  # the packet's protocol
        f"21 0 {comparison_steps + 2} 6",  # TCP, or pass
        "177 0 0 14",  # X: length of the IP header
        "72 0 0 14",  # source port
        *(f"21 {comparison_steps - i} 0 {port}" for i, port in enumerate(ports)),  # if equal, drop
        "72 0 0 16",  # destination port
        *(f"21 {port_count - i} 0 {port}" for i, port in enumerate(ports)),  # if equal, drop
        "6 0 0 0",  # return TC_ACT_OK: pass
        "6 0 0 2",  # return TC_ACT_SHOT: drop
    ]
    return ",".join((str(len(lines)), *lines))


def _unshare() -> None:
    """Call unshare(2).

    A non-root user becomes root in a new user namespace, in order to own the new network.
    """
    user, group = os.geteuid(), os.getegid()
    flags = _CLONE_NEWNET if user == 0 else _CLONE_NEWNET | _CLONE_NEWUSER
    if ctypes.CDLL(None, use_errno=True).unshare(flags):
        error_number = ctypes.get_errno()
        why = (
            "this process has threads already" if error_number == errno.EINVAL else os.strerror(error_number)
        )
        raise NetworkError(
            f"{_OPTION}: no network namespace for this user ({why}); run it as root, in a container with "
            f"--cap-add=SYS_ADMIN --cap-add=NET_ADMIN, {_ALTERNATIVE}"
        )
    if user != 0:
        Path("/proc/self/setgroups").write_text("deny", encoding="ascii")
        Path("/proc/self/uid_map").write_text(f"0 {user} 1", encoding="ascii")
        Path("/proc/self/gid_map").write_text(f"0 {group} 1", encoding="ascii")


def _run(*command: str) -> None:
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode:
        reason = " ".join(result.stderr.split()) or f"status {result.returncode}"
        raise NetworkError(
            f"{_OPTION}: `{' '.join(command[:7])}` failed: {reason}; run it as root on a kernel that has "
            f"sch_ingress and cls_bpf, {_ALTERNATIVE}"
        )
