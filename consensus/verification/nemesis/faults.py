"""Injects a fault at one node of a real bank, and reverts it.

The kinds of fault are declared in ``consensus/protocol/faults.py``. Faults of the Django site and of the
whole network are only named here; ``site.py`` and ``network.py`` inject them.
"""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable
from random import Random
from typing import Any, Final, NamedTuple

from consensus.client.admin_client import AdminClient
from consensus.client.errors import OperatorError
from consensus.protocol import faults
from consensus.protocol.faults import LINK_ARGUMENTS, LinkFault
from consensus.protocol.types import NodeId
from consensus.supervisor.launcher import LocalBank

_log = logging.getLogger(__name__)

SITE: Final = "site"
DATABASE: Final = "database"
NETWORK: Final = "network"
BACKUP: Final = "backup"
RESTORE: Final = "restore"
ALL_KINDS: Final = faults.names(faults.VERIFY)
"""The kinds of fault that ``manage.py verify`` can inject."""
SITE_KINDS: Final = faults.names(faults.VERIFY, faults.SITE)
NODE_KINDS: Final = tuple(kind for kind in ALL_KINDS if kind not in (*SITE_KINDS, NETWORK, BACKUP, RESTORE))
KINDS: Final = (*NODE_KINDS, *SITE_KINDS, BACKUP, RESTORE)
"""The default kinds of a run: all but ``network``, which does not work on every machine."""
CUT_DESCRIPTIONS: Final = {
    "cut": "no message passes between n{} and the others",
    "in": "no message reaches n{}",
    "out": "no message from n{} arrives",
}
"""The fault's description for each direction in which a node can be cut off."""
PARTITION_VARIANTS: Final = (
    *CUT_DESCRIPTIONS,
    *(argument.name for argument in LINK_ARGUMENTS if argument.name not in CUT_DESCRIPTIONS),
)
"""What a ``partition`` fault can do to a node's links: one of the cuts, or another fault such as delay."""
SKEWS_MS: Final = (-5_000.0, -300.0, 300.0, 5_000.0)
"""The errors that a ``clock`` fault can add to a node's wall clock."""
DISK_VARIANTS: Final = ("stall", "fail", "full")
CALL_TIMEOUT_S: Final = 2.0
VOTING_ROLES: Final = ("leader", "follower")
REJOIN_TIMEOUT_S: Final = 20.0
"""Timeout for a node to rejoin its cluster after its fault was reverted."""

type Undo = Callable[[], Awaitable[None]]


class Injected(NamedTuple):
    """An active fault. ``what`` describes it; ``node`` is 0 if it targets no node; ``undo`` reverts it."""

    kind: str
    what: str
    node: NodeId
    undo: Undo


class Injector:
    """Injects faults into one bank.

    Each kind is implemented by a private method named after it: ``_kill`` for ``kill``, and so on. The method
    returns the fault's description and its undo function.

    Args:
        bank: a bank that this process has started. Its nodes accept disk and clock faults only if
            ``PAXOS_BANK_NEMESIS`` is set in their environment.
        fleet: admin connections to the bank's nodes.
        random: picks the variant of each fault.
    """

    def __init__(self, bank: LocalBank, fleet: AdminClient, random: Random) -> None:
        self._bank = bank
        self._admin = fleet
        self._random = random

    async def inject(self, kind: str, node: NodeId, span_s: float) -> Injected:
        """Cause a fault of ``kind`` at ``node``. The caller is expected to undo it after about ``span_s``.

        Raises:
            TimeoutError, ConnectionError, OperatorError: a node did not confirm the fault. If it may have
                taken effect all the same, the injector has tried to undo it.
        """
        description, undo = await getattr(self, f"_{kind}")(node, span_s)
        return Injected(kind, description, node, undo)

    async def wait_until_rejoined(self, node: NodeId) -> None:
        """Wait until ``node`` has rejoined its cluster as leader or follower.

        Raises:
            TimeoutError: the node did not rejoin in time.
        """
        deadline_s = time.monotonic() + REJOIN_TIMEOUT_S
        while True:
            status = await self._try_call(node, "status")
            if status is not None and status["state"] == "up" and status["role"] in VOTING_ROLES:
                return
            if time.monotonic() > deadline_s:
                members = self._bank.topology.cluster_by_node[node].members
                others = [await self._try_call(other, "status") for other in members if other != node]
                raise TimeoutError(
                    f"n{node} has not rejoined {REJOIN_TIMEOUT_S:g} s after its fault; "
                    f"its status is {status}, and its peers' are {others}"
                )
            await asyncio.sleep(0.05)

    async def _try_call(self, node: NodeId, command: str, **arguments: Any) -> Any:
        try:
            return await self._admin.call(node, command, timeout_s=CALL_TIMEOUT_S, **arguments)
        except TimeoutError, ConnectionError, OperatorError:
            return None

    async def _call_or_undo(self, node: NodeId, undo: Undo, command: str, **arguments: Any) -> None:
        """Send ``node`` the command that causes a fault.

        If there is no answer, the fault may still take effect. So it is undone before the error is raised.
        """
        try:
            await self._admin.call(node, command, timeout_s=CALL_TIMEOUT_S, **arguments)
        except TimeoutError, ConnectionError:
            try:
                await undo()
            except (TimeoutError, ConnectionError, OperatorError) as undo_error:
                _log.warning("n%d may still have the fault: undoing it failed (%r)", node, undo_error)
            raise

    # --- one method for each kind of fault ---------------------------------------------

    async def _kill(self, node: NodeId, span_s: float) -> tuple[str, Undo]:
        self._bank.kill(node)

        async def undo() -> None:
            self._bank.restart(node)

        return f"SIGKILL of n{node}", undo

    async def _pause(self, node: NodeId, span_s: float) -> tuple[str, Undo]:
        self._bank.pause(node)

        async def undo() -> None:
            self._bank.resume(node)

        return f"SIGSTOP of n{node}", undo

    async def _fail(self, node: NodeId, span_s: float) -> tuple[str, Undo]:
        """Make the node act as if it were disconnected, while its process keeps running."""

        async def undo() -> None:
            await self._admin.call(node, "recover", timeout_s=CALL_TIMEOUT_S)

        await self._call_or_undo(node, undo, "fail")
        return f"n{node} acts disconnected", undo

    async def _partition(self, node: NodeId, span_s: float) -> tuple[str, Undo]:
        """Cut the node off in one or both directions, or make its links slow or lossy in both."""
        variant = self._random.choice(PARTITION_VARIANTS)
        fault = LinkFault(cut=True) if variant in CUT_DESCRIPTIONS else LinkFault.usual(variant)
        peers = [peer for peer in self._bank.topology.nodes if peer != node]
        links = [(node, peer) for peer in peers if variant != "in"]
        links += [(peer, node) for peer in peers if variant != "out"]
        for source, target in links:
            await self._try_call(source, "link", to=target, **fault.arguments())

        async def undo() -> None:
            await asyncio.gather(*(self._heal(source, target) for source, target in links))

        template = CUT_DESCRIPTIONS.get(variant, "links of n{} are faulty: {}")
        return template.format(node, fault), undo

    async def _heal(self, source: NodeId, target: NodeId) -> None:
        """Heal the link from ``source`` to ``target``, and retry while ``source`` does not answer.

        ``source`` may be down with another fault for a while. Without retries, its link would stay broken.
        """
        deadline_s = time.monotonic() + REJOIN_TIMEOUT_S
        while True:
            try:
                await self._admin.call(source, "link", timeout_s=CALL_TIMEOUT_S, to=target)
            except TimeoutError, ConnectionError:
                if time.monotonic() > deadline_s:
                    raise
                await asyncio.sleep(0.05)
            else:
                return

    async def _clock(self, node: NodeId, span_s: float) -> tuple[str, Undo]:
        skew_ms = self._random.choice(SKEWS_MS)

        async def undo() -> None:
            await self._admin.call(node, "nemesis", timeout_s=CALL_TIMEOUT_S, skew_ms=0.0)

        await self._call_or_undo(node, undo, "nemesis", skew_ms=skew_ms)
        return f"clock of n{node} wrong by {skew_ms / 1_000:+g} s", undo

    async def _disk(self, node: NodeId, span_s: float) -> tuple[str, Undo]:
        variant = self._random.choice(DISK_VARIANTS)

        async def undo() -> None:
            if variant != "stall":  # a stall ends by itself after `span_s`
                # A node exits when its disk fails; restart it with a working disk.
                self._bank.restart(node)

        await self._call_or_undo(node, undo, "nemesis", disk=variant, span_ms=span_s * 1_000)
        return f"disk of n{node}: {variant}", undo
