"""Retires a cluster that has no accounts, and waits until its machines may be switched off.

The nodes' answers say which step is next (docs/protocol/retiring.md), so each function can be interrupted
at any point and repeated. Each raises :class:`OperatorError` if it waits too long for one thing.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final

import msgspec

from consensus.client.admin_client import AdminClient
from consensus.client.errors import OperatorError
from consensus.protocol import seals
from consensus.protocol.topology import Topology
from consensus.protocol.types import ClusterId

POLL_S: Final = 0.05
STALL_S: Final = 30.0
REPORT_S: Final = 1.0

type Report = Callable[[str], None]


class NotDrainedError(OperatorError):
    """The cluster owns accounts."""


def refusal(topology: Topology, cluster: ClusterId, heir: ClusterId) -> str:
    """Why ``cluster`` cannot retire into ``heir``; "" if it can, or has done so."""
    if missing := [each for each in (cluster, heir) if each not in topology.listed_by_id]:
        return f"there is no cluster {missing[0]}"
    if cluster == heir:
        return f"cluster {cluster} cannot be its own heir; name another cluster"
    if earlier := topology.listed_by_id[cluster].retired_into:
        return "" if earlier == heir else f"cluster {cluster} is retired already, into cluster {earlier}"
    return "" if heir in topology.cluster_by_id else f"cluster {heir} is retired, and cannot be an heir"


def in_words(cluster: ClusterId, heir: ClusterId, *, is_local: bool) -> str:
    fate = "the bank stops its nodes" if is_local else "its machines may be switched off"
    return f"cluster {cluster} is retired into cluster {heir}, and {fate}"


async def retire_drained(
    admin: AdminClient, cluster: ClusterId, heir: ClusterId, report: Report = lambda _: None
) -> None:
    """Retire the empty ``cluster`` into ``heir``, and wait until its nodes may be switched off.

    Raises NotDrainedError if it owns accounts, and BankBusyError during a backup, reset or the like.
    """

    async def take_next_step() -> str:
        if reason := refusal(admin.topology, cluster, heir):
            raise OperatorError(reason)
        if cluster not in admin.topology.cluster_by_id:
            return ""
        replies = await _ask_members(admin, cluster, "retire", heir=heir, incarnation=incarnation)
        leader = next((reply for reply in replies.values() if reply["leads"]), None)
        if leader is None:
            return f"cluster {cluster} has no leader"
        if leader["accounts"]:
            raise NotDrainedError(f"cluster {cluster} owns accounts; drain it first")
        if leader["obstacle"]:
            return f"cluster {cluster} cannot close yet, since {leader['obstacle']}"
        if leader["chunks"]:
            return f"cluster {heir} has copied only {leader['chunks']:,} chunks of the last batch"
        await _ask_members(admin, heir, "clock")  # a connection to the heir brings the news
        return f"cluster {heir} has yet to take over the last batch"

    await admin.follow()
    async with admin.exclusive(f"Retiring cluster {cluster}") as incarnation:
        await _repeat(take_next_step, report)
        await until_needless(admin, cluster, report)


async def until_needless(admin: AdminClient, cluster: ClusterId, report: Report = lambda _: None) -> None:
    """Wait until the nodes of the retired ``cluster`` may be switched off."""
    await _repeat(partial(why_needed, admin, cluster), report)


async def why_needed(admin: AdminClient, cluster: ClusterId) -> str:
    """Why the nodes of the retired ``cluster`` must keep running; "" if they may be switched off.

    Its heir must have copied its history, and every cluster must have stored the retirement. Otherwise a
    reset could undo the retirement, or a cluster could be left knowing only nodes that are switched off.
    """
    topology = admin.topology
    if (heir := topology.heir_of(cluster)) == cluster:
        raise OperatorError(f"cluster {cluster} serves again, since the bank was reset or restored")
    for each in topology.clusters:
        replies = await _ask_members(admin, each.id, "standing")
        standings = msgspec.convert(replies, dict[int, seals.Standing])
        if not standings or not seals.counts(topology.listed_by_id[cluster], each.members, standings):
            return f"too few nodes of cluster {each.id} have stored that cluster {cluster} is retired"
    from consensus.client.history import copies_filled  # it loads NumPy, which most starts need not

    return await copies_filled(admin.ask_one, topology, heir)


async def _ask_members(admin: AdminClient, cluster: ClusterId, command: str, **args: int) -> dict[int, Any]:
    members = admin.topology.listed_by_id[cluster].members
    reachable = [node for node in members if not admin.operator(node).failure]
    return await admin.ask(reachable or members, command, timeout_s=1.0, **args)


async def _repeat(step: Callable[[], Awaitable[str]], report: Report) -> None:
    """Call ``step`` until it returns "". Any other result says what it waits for, and is reported.

    A result that is new counts as progress.
    """
    seen: set[str] = set()
    advanced_s = next_report_s = 0.0
    reported = ""
    while awaited := await step():
        now_s = time.monotonic()
        if awaited != reported and now_s >= next_report_s:
            report(awaited)
            reported, next_report_s = awaited, now_s + REPORT_S
        if awaited not in seen:
            seen.add(awaited)
            advanced_s = now_s
        if now_s - advanced_s > STALL_S:
            raise OperatorError(
                f"after {STALL_S:g} s, {awaited}. Start any node that is down, and repeat this to go on"
            )
        await asyncio.sleep(POLL_S)
