"""Drops packets on the loopback interface with ``tc``, inside a private network namespace.

The namespace keeps the packet filter from affecting other programs on the machine.
"""

import errno
import os
import shutil
import subprocess
import sys
from collections.abc import Collection
from pathlib import Path
from typing import Final

_DROP_ALL_PROGRAM: Final = "1,6 0 0 2"
"""A classic BPF program (bpf(4)) that drops every packet by returning TC_ACT_SHOT.

In the notation of ``tc``, the number of instructions comes first. The instructions follow, after commas.
"""
_ERROR_PREFIX: Final = "--faults network"
_FALLBACK_ADVICE: Final = "or leave network out of --faults"


class NetworkError(RuntimeError):
    """The network namespace or its packet filter cannot be set up. The message says why and what to do."""


def enter_own_network() -> None:
    """Move this process, with every process and thread it starts later, into a new network namespace.

    Root can do this directly. Other users also need a new user namespace, which the system may forbid.

    The move is irreversible. Call this function before creating any socket. It also tries out a packet
    filter, so a successful return means that packets can be dropped.

    Raises:
        NetworkError: the namespace or the filter cannot be set up.
    """
    if not sys.platform.startswith("linux"):
        raise NetworkError(
            f"{_ERROR_PREFIX}: only Linux has network namespaces; run it there, {_FALLBACK_ADVICE}"
        )
    for program in ("ip", "tc"):
        if shutil.which(program) is None:
            raise NetworkError(
                f"{_ERROR_PREFIX}: {program} was not found; install iproute2, {_FALLBACK_ADVICE}"
            )
    _unshare()
    _run_command("ip", "link", "set", "lo", "up")
    _run_command("tc", "qdisc", "add", "dev", "lo", "clsact")  # the queueing discipline that holds filters
    drop(())  # a trial filter that matches no port
    restore()


def drop(ports: Collection[int] | None) -> None:
    """Drop each packet from or to one of these TCP ports, or every packet when ``ports`` is None.

    Raises:
        NetworkError: ``tc`` refused.
    """
    program = _DROP_ALL_PROGRAM if ports is None else _build_drop_program(ports)
    # `restore` deletes the filter by its priority, "pref 1". With "da" (direct action), the program's return
    # value decides whether a packet is dropped.
    _run_command("tc", "filter", "add", "dev", "lo", "ingress", "pref", "1", "bpf", "da", "bytecode", program)


def restore() -> None:
    """Let every packet pass again.

    Raises:
        NetworkError: ``tc`` refused.
    """
    _run_command("tc", "filter", "del", "dev", "lo", "ingress", "pref", "1")


def _build_drop_program(ports: Collection[int]) -> str:
    """Build a classic BPF program that drops IPv4 TCP packets from or to ``ports``, and passes all others.

    Each instruction is "opcode jump-if-true jump-if-false constant". A jump is the number of instructions to
    skip. The constant of a load is an offset into the Ethernet frame.
    """
    port_count = len(ports)
    # Count the instructions between the load of the source port and the first return: two comparisons for
    # each port, and the load of the destination port.
    port_check_length = 2 * port_count + 1
    instructions = [
        "40 0 0 12",  # load the frame's protocol
        f"21 0 {port_check_length + 4} 2048",  # if it is not IPv4, jump to "pass"
        "48 0 0 23",  # load the packet's protocol
        f"21 0 {port_check_length + 2} 6",  # if it is not TCP, jump to "pass"
        "177 0 0 14",  # load the length of the IP header into register X
        "72 0 0 14",  # load the source port, which follows the IP header
        *(f"21 {port_check_length - i} 0 {port}" for i, port in enumerate(ports)),  # if equal, drop
        "72 0 0 16",  # load the destination port
        *(f"21 {port_count - i} 0 {port}" for i, port in enumerate(ports)),  # if equal, drop
        "6 0 0 0",  # return TC_ACT_OK: pass
        "6 0 0 2",  # return TC_ACT_SHOT: drop
    ]
    return ",".join((str(len(instructions)), *instructions))


def _unshare() -> None:
    """Enter a new network namespace with unshare(2).

    A non-root user also enters a new user namespace and becomes root there, to be allowed to configure the
    new network.
    """
    user_id, group_id = os.geteuid(), os.getegid()
    try:
        os.unshare(os.CLONE_NEWNET if user_id == 0 else os.CLONE_NEWNET | os.CLONE_NEWUSER)
    except OSError as error:
        reason = "this process has threads already" if error.errno == errno.EINVAL else error.strerror
        raise NetworkError(
            f"{_ERROR_PREFIX}: no network namespace for this user ({reason}); run it as root, "
            f"in a container with --cap-add=SYS_ADMIN --cap-add=NET_ADMIN, {_FALLBACK_ADVICE}"
        ) from error
    if user_id != 0:
        # Map the user and the group to root. The kernel accepts the group map only once setgroups is denied.
        Path("/proc/self/setgroups").write_text("deny", encoding="ascii")
        Path("/proc/self/uid_map").write_text(f"0 {user_id} 1", encoding="ascii")
        Path("/proc/self/gid_map").write_text(f"0 {group_id} 1", encoding="ascii")


def _run_command(*command: str) -> None:
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode:
        reason = " ".join(result.stderr.split()) or f"status {result.returncode}"
        command_start = " ".join(command[:7])  # leaves out the long BPF program
        raise NetworkError(
            f"{_ERROR_PREFIX}: `{command_start}` failed: {reason}; run it as root on a kernel that has "
            f"sch_ingress and cls_bpf, {_FALLBACK_ADVICE}"
        )
