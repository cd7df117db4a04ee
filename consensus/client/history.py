"""Asks the replicas of a cluster for its history, with the operator commands ``history_…``. Internal."""

import asyncio
import math
import time
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol, Self

import msgspec

from consensus.client.connection import BankIdentity
from consensus.client.errors import OperatorError
from consensus.client.operator import Operator
from consensus.core.bank.origin import Origin
from consensus.history.blocks import Block, Change, Chunk, Damaged, Found, Sealed, checked
from consensus.history.holdings import (
    BUSY,
    CAUSES,
    Cause,
    Excuses,
    Holdings,
    Span,
    common,
    explained,
    widest,
    without,
)
from consensus.history.times import Times, merged
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, ClusterId, NodeId, Slot
from consensus.wording import numbered

if TYPE_CHECKING:
    from consensus.client.admin_client import AdminClient, Ask


ASK_TIMEOUT_S = 5.0
CHECK_TIMEOUT_S: Final = 30.0
PAUSE_S: Final = 0.2


class Source(NamedTuple):
    """The bank, incarnation and cluster whose history a query asks for.

    A node refuses the query if its history is another one. A ``bank`` of None matches any bank.
    """

    bank: str | None
    incarnation: int
    cluster: ClusterId


class Client(Protocol):
    """The part of ``BankClient`` that reading the history needs. A node must have answered it already."""

    identity: BankIdentity

    @property
    def topology(self) -> Topology: ...
    @property
    def incarnation(self) -> int: ...
    @property
    def leaders(self) -> dict[ClusterId, NodeId]: ...
    @property
    def failures(self) -> dict[NodeId, str]: ...
    def operator(self, node: NodeId) -> Operator: ...


class Respondent(Protocol):
    """The part of :class:`Operator` that reading the history needs."""

    async def answers(self, timeout_s: float) -> bool: ...
    async def call(self, name: str, *, timeout_s: float, **args: Any) -> Any: ...
    async def close(self) -> None: ...


type Dial = Callable[[NodeId], Respondent]


class Missing(NamedTuple):
    span: Span
    cause: Cause


class Window(NamedTuple):
    """Two times, between which missing commits may lie. An unknown end is infinite."""

    first_ms: float
    last_ms: float

    @classmethod
    def of(cls, first_ms: int | None, last_ms: int | None) -> Window:
        return cls(-math.inf if first_ms is None else first_ms, math.inf if last_ms is None else last_ms)


class Replicas:
    """Connections to the ``nodes`` of one cluster, and the slots of history that each says it holds.

    The nodes are tried in their order. A node that fails to answer is put into ``silent``, and is not asked
    again. One that refuses because it has too many queries is put into both ``silent`` and ``busy``.

    For a retired cluster, ``nodes`` are its heir's, and ``donors`` are retired nodes that may still have its
    history. Donors may be switched off, so they are asked only when a node of the heir shows that its copy is
    incomplete.
    """

    def __init__(
        self,
        source: Source,
        nodes: Iterable[NodeId],
        dial: Dial,
        donors: Iterable[NodeId] = (),
    ) -> None:
        self.source = source
        self.nodes = list(nodes)
        self.holdings: dict[NodeId, Holdings] = {}
        self.silent: set[NodeId] = set()
        self.busy: set[NodeId] = set()
        self._dial = dial
        self._donors = list(donors)
        self._operators: dict[NodeId, Respondent] = {}

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await asyncio.gather(*(operator.close() for operator in self._operators.values()))

    @property
    def candidates(self) -> list[NodeId]:
        """The nodes that may still be asked. Those that have answered before come first."""
        if self.holdings and not self.has_leader:
            self.nodes, self._donors = [*self.nodes, *self._donors], []
        nodes = (node for node in self.nodes if node not in self.silent)
        return sorted(nodes, key=lambda node: node not in self.holdings)

    async def _ask[T](self, node: NodeId, name: str, reply_type: type[T], **args: int) -> T | None:
        if node not in self._operators:
            self._operators[node] = self._dial(node)
        arguments: dict[str, Any] = self.source._asdict() | args
        try:
            if not await self._operators[node].answers(ASK_TIMEOUT_S):
                raise ConnectionError
            reply = await self._operators[node].call(name, timeout_s=ASK_TIMEOUT_S, **arguments)
        except (TimeoutError, ConnectionError, OperatorError) as error:
            self._give_up_on(node, str(error))
            return None
        return None if reply is None else msgspec.convert(reply, reply_type)

    def _give_up_on(self, node: NodeId, reason: str) -> None:
        self.holdings.pop(node, None)
        self.silent.add(node)
        if BUSY in reason:
            self.busy.add(node)

    # --- what they hold --------------------------------------------------------------------

    async def survey(self) -> None:
        asked = self.candidates
        await asyncio.gather(*map(self.ask_holdings, asked))
        await asyncio.gather(*(self.ask_holdings(node) for node in self.candidates if node not in asked))

    async def ask_holdings(self, node: NodeId) -> None:
        if holdings := await self._ask(node, "history_holdings", Holdings):
            self.holdings[node] = holdings

    async def origin(self) -> Origin | None:
        """The cluster's origin: what its log inherits from earlier incarnations. None if no voter tells."""
        for node in list(self.holdings):
            with suppress(TimeoutError, ConnectionError, OperatorError):
                reply = await self._operators[node].call(
                    "origin", cluster=self.source.cluster, timeout_s=ASK_TIMEOUT_S
                )
                if reply["origin"] is not None and reply["incarnation"] == self.source.incarnation:
                    return msgspec.convert(reply["origin"], Origin)
        return None

    async def survey_again(self) -> None:
        """Ask all nodes again which slots they hold, including the nodes that were silent or busy."""
        self.silent, self.busy = set(), set()
        await self.survey()

    @property
    def has_leader(self) -> bool:
        """Whether a leader has answered. Without one, the newest commits may not have been applied."""
        return any(holdings.leads for holdings in self.holdings.values())

    @property
    def applied(self) -> Slot:
        return max((holdings.applied for holdings in self.holdings.values()), default=0)

    @property
    def run(self) -> int:
        """The ``Holdings.run`` of a node that has applied all these slots; 0 if no node answers."""
        return max(((each.applied, each.run) for each in self.holdings.values()), default=(0, 0))[1]

    def is_running(self, run: int) -> bool:
        return bool(run) and any(holdings.run == run for holdings in self.holdings.values())

    def last_held(self, up_to: Slot) -> Slot:
        spans = (span for holdings in self.holdings.values() for span in holdings.spans)
        return max((min(span.last, up_to) for span in spans if span.first <= up_to), default=0)

    @property
    def _excuses(self) -> Excuses:
        return widest(*(holdings.excuses for holdings in self.holdings.values()))

    def missing(self, whole: Span) -> list[Missing]:
        """The spans within ``whole`` that none of the answering nodes holds, each with its cause.

        Slots count as ``unreachable`` instead of ``lost`` while a silent node, or a file that a node has set
        aside, may still have them.
        """
        spans = (span for holdings in self.holdings.values() for span in holdings.spans)
        may_return = self.silent or any(common(each.aside, [whole]) for each in self.holdings.values())
        unexcused: Cause = "unreachable" if may_return else "lost"
        parts = (part for gap in without(whole, spans) for part in explained(gap, self._excuses))
        return [Missing(span, unexcused if cause == "lost" else cause) for span, cause in parts]

    def cause(self) -> Cause | None:
        """Why commits of this cluster may be missing from the answers; None if the nodes have them all."""
        causes = {each.cause for each in self.missing(Span(1, self.applied))}
        if not self.has_leader:
            causes.add("unreachable")
        return max(causes, key=list(CAUSES).index, default=None)

    # --- when the gaps lie -------------------------------------------------------------------

    @property
    def _times(self) -> Times:
        return merged(*(holdings.times for holdings in self.holdings.values()))

    def times_of(self, span: Span) -> tuple[int | None, int | None]:
        """Times before and after the commits of these slots, in milliseconds, as far as a node knows them."""
        return self._times.around(*span)

    def windows(self) -> list[Window]:
        """The periods in which this cluster may have decided commits that no answering node has."""
        times, unapplied = self._times, self.applied + 1
        windows = [Window.of(*times.around(*each.span)) for each in self.missing(Span(1, self.applied))]
        if not self.has_leader:
            windows.append(Window.of(times.around(unapplied, unapplied)[0], None))
        if bulks_ms := times.restored_bulks_ms:
            windows.append(Window.of(None, bulks_ms))
        return windows

    def began_ms(self) -> int | None:
        """When the cluster's history began, or some time after that, in Unix milliseconds; None if unknown.

        The history begins anew at a reset, or at the restore of a backup that has no history.
        """
        return self.times_of(Span(0, self.restored_without_history))[1]

    @property
    def restored_without_history(self) -> Slot:
        """The last slot that came from a backup without its history, or 0."""
        return self._excuses.get("restore", 0)

    @property
    def began_with_bank(self) -> bool:
        """Whether the history is known to go back to the bank's first start.

        It does not after a reset, or after the restore of a backup without a history.
        """
        return self.source.incarnation == 1 or self._times.began_with_bank

    def oldest_gap(self) -> Span | None:
        """The slots at the start of the log for which the cluster has no history; None if there are none.

        Slots that a node lacks only because it is still fetching them from its peers do not count.
        """
        firsts = (holdings.spans[0].first - 1 for holdings in self.holdings.values() if holdings.spans)
        last = min([max(self._excuses.values(), default=0), *firsts])
        return Span(1, last) if last else None

    # --- reading -----------------------------------------------------------------------------

    async def changes(
        self, node: NodeId, account: AccountId, low: int, high: int, lines: int
    ) -> list[Change]:
        """Ask ``node`` for the account's changes from version ``high`` down to ``low``.

        The node stops after about ``lines`` lines of a statement. The result is empty if it does not answer.
        """
        found = await self._ask(
            node, "history_changes", Found, account=account, low=low, high=high, lines=lines
        )
        if found is None:
            return []
        self.holdings[node] = found.holdings
        return found.changes

    async def block(self, slot: Slot) -> Sealed | None:
        """The block that has ``slot``. A node that has lost it meanwhile is asked anew what it holds."""
        for node in sorted(self.holdings, key=lambda node: self.holdings[node].leads):
            if self.holdings[node].has(slot):
                if block := await self._fetch(node, slot):
                    return block
                if node in self.holdings and (
                    holdings := await self._ask(node, "history_holdings", Holdings)
                ):
                    self.holdings[node] = holdings
                    if holdings.has(slot) and (block := await self._fetch(node, slot)):
                        return block
        return None

    async def _fetch(self, node: NodeId, slot: Slot) -> Sealed | None:
        data = b""
        while chunk := await self._ask(node, "history_block", Chunk, slot=slot, offset=len(data)):
            data += chunk.data
            if len(data) >= chunk.size or not chunk.data:
                try:
                    checked(data)
                except Damaged:
                    return None
                return Sealed(chunk.span, data)
        return None

    async def all_blocks(
        self, last: Slot, silence_max_s: float = 0.0, first: Slot = 1
    ) -> AsyncIterator[Block | Missing]:
        """Yield the history of the slots ``first`` to ``last`` in order, as blocks and missing spans.

        Call :meth:`survey` first. Before slots are reported as missing, busy nodes are waited for without a
        limit, and nodes that do not answer for up to ``silence_max_s``.
        """
        slot, waited_s = first, 0.0
        while slot <= last:
            part: Block | Missing
            if sealed := await self.block(slot):
                part, waited_s = sealed.open().within(Span(slot, last)), 0.0
            elif (missing := self.missing(Span(slot, last))) and missing[0].span.first == slot:
                part = missing[0]
                if part.cause == "lost" and part.span.last > self.applied:  # they have restarted, and lag
                    part = part._replace(cause="unreachable")
                if self.busy or (part.cause == "unreachable" and waited_s < silence_max_s):
                    began_s, was_busy = time.monotonic(), bool(self.busy)
                    await asyncio.sleep(PAUSE_S)
                    await self.survey_again()
                    waited_s += 0.0 if was_busy else time.monotonic() - began_s
                    continue
            else:  # they claim to have it, but do not deliver
                for node in [node for node, holdings in self.holdings.items() if holdings.has(slot)]:
                    self._give_up_on(node, "")
                continue
            yield part
            slot = part.span.last + 1


async def check_files(admin: AdminClient) -> None:
    """Make each node look for deleted or truncated history files, so that its status reports those gaps.

    A node that does not answer is left out.
    """

    async def check(node: NodeId) -> None:
        if await admin.ask_one(node, "clock", timeout_s=ASK_TIMEOUT_S):
            await admin.call(node, "history_check", timeout_s=CHECK_TIMEOUT_S)

    await asyncio.gather(*map(check, admin.topology.nodes))


def donors_of(topology: Topology, retired: ClusterId) -> list[NodeId]:
    """The retired nodes that may have the history of the cluster ``retired``.

    These are its own nodes and those of its former heirs, the latest heir first.
    """
    donors: list[NodeId] = []
    cluster = topology.listed_by_id[retired]
    while cluster.retired_into:
        donors, cluster = [*cluster.members, *donors], topology.listed_by_id[cluster.retired_into]
    return donors


def replicas_in(topology: Topology, source: Source, dial: Dial) -> Replicas:
    heir = topology.cluster_by_id[topology.heir_of(source.cluster)]
    return Replicas(source, heir.members, dial, donors_of(topology, source.cluster))


async def copies_filled(ask: Ask, topology: Topology, heir: ClusterId) -> str:
    """Check that each node of ``heir`` has copied the history of every cluster that it has taken over.

    Returns "" if so, and otherwise what is missing, in words.
    """
    wanted = {each.id for each in topology.retired if topology.heir_of(each.id) == heir}
    members = topology.listed_by_id[heir].members if wanted else ()
    for node, status in zip(members, await asyncio.gather(*(ask(n, "status") for n in members)), strict=True):
        if status is None:
            return f"node {node} does not answer, and may lack the history of {numbered('cluster', wanted)}"
        if lacking := wanted.difference(status["history"].get("copied", ())):
            copying = f"node {node} is copying the history of {numbered('cluster', lacking)}"
            progress = f"{status['history']['missing_slots']:,} slots are missing"
            return f"{copying}: {status['history']['trouble'] or progress}"
    return ""


@asynccontextmanager
async def replicas_of(client: Client, dial: Dial | None = None) -> AsyncIterator[Sequence[Replicas]]:
    """Open a :class:`Replicas` for each cluster of the bank, including the retired ones.

    In each, followers come first, to spare the leader, and nodes that seem down come last.
    """
    ranks = dict.fromkeys(client.leaders.values(), 1) | dict.fromkeys(client.failures, 2)
    async with AsyncExitStack() as stack:
        clusters = []
        for cluster in client.topology.listed:
            source = Source(client.identity.name or None, client.incarnation, cluster.id)
            replicas = replicas_in(client.topology, source, dial or client.operator)
            replicas.nodes.sort(key=lambda node: ranks.get(node, 0))
            clusters.append(await stack.enter_async_context(replicas))
        yield clusters
