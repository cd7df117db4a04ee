"""Makes redistribution plans for the site and for commands, by running the partitioner in a subprocess.

The partitioner numbers accounts and clusters from 0; this module converts to and from the bank's ids.
Numba compiles the partitioner once per installation, which is called *warming*.
"""

import asyncio
import copy
import time
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import TYPE_CHECKING, Any, Final

from consensus import child
from consensus.client.admin_client import Ask
from consensus.protocol.births import Births, births_in
from consensus.protocol.shard_map import ShardMap
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, ClusterId, NodeId
from consensus.redistribution.partitioner import cache

if TYPE_CHECKING:  # NumPy uses a lot of memory, so it is imported only when a plan needs it
    import numpy as np
    import numpy.typing as npt

    from consensus.redistribution.partitioner.request import Request
    from consensus.redistribution.partitioner.traffic import Sample, Traffic

TIMEOUT_S: Final = 300.0
EVENTS_MAX: Final = 5_000
"""The maximum number of the partitioner's progress events that are returned with a plan."""
INTERPRETED_TRANSACTIONS_MAX: Final = 100
"""Up to this many transactions, plain Python finishes sooner than the compiled code would load."""
QUICK_TRANSACTIONS_MAX: Final = 1_000_000
"""Up to this many transactions, the quick method finishes sooner than Numba could compile the partitioner."""
_PLANNING: Final = "consensus.redistribution.partitioner.planning:answer_aloud"
_WARM_UP: Final = "consensus.redistribution.partitioner.warm_up:warm_at_lowest_priority"
_BY_PERIODS: Final = "consensus.redistribution.period_plan:answer"
_EXACT: Final = "consensus.redistribution.exact_partition:answer"
ROUNDS_MAX: Final = 128
"""The maximum number of requests to one node per call of :func:`gather`. The next call reads the rest."""


class PlanError(Exception):
    """No plan could be made; the text says why."""


def _wall_ms() -> float:
    return time.time() * 1_000


async def gather(traffic: Traffic, node: NodeId, ask: Ask, now_ms: Callable[[], float] = _wall_ms) -> bool:
    """Read the transactions that ``node`` has recorded since the last call, and add them to ``traffic``.

    They are dated by the caller's clock ``now_ms``, whatever the node's shows. Returns False if the node did
    not answer.
    """
    for _ in range(ROUNDS_MAX):
        answer = await ask(node, "access", **traffic.cursors(node))
        if answer is None:
            return False
        ahead_ms = answer["now_ms"] - now_ms()
        marks = [[at_ms - ahead_ms, *positions] for at_ms, *positions in answer["marks"]]
        has_more = traffic.add(node, answer | {"marks": marks, "now_ms": answer["now_ms"] - ahead_ms})
        if not has_more:
            break
    return True


class Placement(ShardMap):
    """A map from accounts to their clusters. It also keeps the map as an array, for the partitioner.

    Attributes:
        clusters: ids of the clusters; a cluster's index in this list is its block number.
        block_of: block number by cluster.
        blocks: block of each account; account 1 is at index 0. It grows as the bank opens accounts.
    """

    def __init__(self, topology: Topology) -> None:
        super().__init__(topology)
        self.clusters: list[ClusterId] = [cluster.id for cluster in topology.clusters]
        self.block_of = {cluster: block for block, cluster in enumerate(self.clusters)}
        self.blocks: npt.NDArray[np.int32]
        self._topology = topology
        self.clear()

    @property
    def accounts(self) -> int:
        return len(self.blocks)

    def clear(self) -> None:
        import numpy as np

        super().clear()
        self._marks: dict[NodeId, list[int]] = {}
        """For each node, the position up to which its record of opened and moved accounts has been read."""
        self.blocks = np.zeros(0, dtype=np.int32)
        self._add_new_accounts()

    def learn_births(self, births: Births) -> bool:
        if has_changed := super().learn_births(births):
            self._add_new_accounts()
        return has_changed

    def _add_new_accounts(self) -> None:
        import numpy as np

        known, blocks = self.accounts, np.resize(self.blocks, self.last_account)
        for first, last, cluster in self.ranges():
            blocks[max(first - 1, known) : last] = self._block(cluster)
        self.blocks = blocks

    def home(self, account: AccountId) -> ClusterId:
        """The cluster that owned ``account`` before any move. The account must exist."""
        return next(cluster for first, last, cluster in self.ranges() if first <= account <= last)

    def follow(self, topology: Topology) -> None:
        import numpy as np

        super().follow(topology)
        self._marks = {}  # moves to a cluster that was not listed have been ignored
        former, self.clusters, self._topology = self.clusters, list(topology.cluster_by_id), topology
        self.block_of = {cluster: block for block, cluster in enumerate(self.clusters)}
        self.blocks = np.array(list(map(self._block, former)), dtype=np.int32)[self.blocks]

    def _block(self, cluster: ClusterId) -> int:
        """The partitioner's number (*block*) for ``cluster``, or for its heir if it has retired.

        A cluster that is not in ``clusters`` has no accounts, so its number does not matter, and is 0.
        """
        return self.block_of.get(self._topology.heir_of(cluster), 0)

    def update(self, account: AccountId, cluster: ClusterId, epoch: int) -> bool:
        # A node can know of a move before it knows of the account's birth. The next read brings both.
        changed = account <= self.accounts and super().update(account, cluster, epoch)
        if changed:
            self.blocks[account - 1] = self._block(cluster)
        return changed

    def owner(self, account: AccountId) -> ClusterId:
        """The cluster that owns ``account``, which must exist."""
        return self.clusters[int(self.blocks[account - 1])]

    def sizes(self) -> list[int]:
        """The number of accounts in each block."""
        return [int((self.blocks == block).sum()) for block in range(len(self.clusters))]

    def after(self, moves: Sequence[Sequence[int]]) -> npt.NDArray[np.int32]:
        """A copy of ``blocks`` after ``moves``. Each move begins with its account, source and target."""
        blocks = self.blocks.copy()
        blocks[[move[0] - 1 for move in moves]] = [self.block_of[move[2]] for move in moves]
        return blocks

    def frozen(self) -> Placement:
        """A copy that later moves and openings leave alone. It must not be updated."""
        return self.without(())

    def without(self, empty_clusters: Collection[ClusterId]) -> Placement:
        """A read-only copy that leaves out ``empty_clusters``, so that a plan puts no account there."""
        import numpy as np

        others = copy.copy(self)
        others.clusters = [cluster for cluster in self.clusters if cluster not in empty_clusters]
        others.block_of = {cluster: block for block, cluster in enumerate(others.clusters)}
        new_blocks = [others.block_of.get(cluster, -1) for cluster in self.clusters]
        others.blocks = np.array(new_blocks, dtype=np.int32)[self.blocks]
        return others

    async def read(self, node: NodeId, ask: Ask) -> bool:
        """Learn from ``node`` which accounts were opened or have moved. Returns False if it is silent."""
        marks = self._marks  # if they are replaced meanwhile, this read does not count
        since = {"since": marks[node]} if node in marks else {}
        cursor: int | None = 0
        mark = None
        while cursor is not None:
            page = await ask(node, "map", after=cursor, **since)
            if page is None:
                return False
            self.learn_births(births_in(page))
            if cursor == 0:  # a later page's mark would cover changes to the rows that were already read
                mark = page.get("mark")
            for account, owner, epoch in page["rows"]:
                self.update(account, owner, epoch)
                if account > self.accounts:
                    mark = None  # the row is needed again once the birth is known
            cursor = page["next"]
        if mark:
            marks[node] = mark
        return True


_warming: set[asyncio.Task[None]] = set()
"""The tasks whose processes are compiling the partitioner."""


async def is_warm() -> bool:
    return await asyncio.to_thread(cache.is_warm)


async def warm() -> None:
    """Compile the partitioner, if needed, at the lowest priority, so that the first plan is quick.

    A plan that needs the code meanwhile kills this process, and compiles the rest at normal priority.

    Raises:
        PlanError: the compilation failed.
    """
    if await is_warm():
        return
    task = asyncio.create_task(child.run(_WARM_UP))
    _warming.add(task)
    task.add_done_callback(_warming.discard)
    try:
        await task
    except asyncio.CancelledError:
        if (caller := asyncio.current_task()) and caller.cancelling():  # otherwise a plan has killed it
            raise
    except (child.ChildError, ValueError) as error:
        raise PlanError(f"the partitioner was not compiled: {error}") from error


async def compile_first(report: Callable[[str], None]) -> None:
    """Compile the partitioner up front, so that compiling does not slow down the work that follows.

    If the partitioner is not compiled yet, ``report`` is called with a message for the user.

    Raises:
        PlanError: the compilation failed.
    """
    if not await is_warm():
        report("compiling the partitioner, once per installation")
        await warm()


async def make_plan(
    sample: Sample,
    placement: Placement,
    options: dict[str, Any],
    on_event: Callable[[dict[str, Any]], None] = lambda event: None,
) -> tuple[dict[str, Any], list[dict[str, Any]]]:
    """Make a plan.

    The option ``period`` or ``quick`` chooses the method. Without either, the method that will finish sooner
    is used, or the quick one if a cluster is empty.

    Args:
        sample: the transactions that the plan is based on.
        placement: where the accounts are.
        options: fields of a :class:`~consensus.redistribution.partitioner.request.Request`.
        on_event: called with each progress event of the partitioner as it arrives.

    Returns:
        The plan and the list of events. The plan is the result of
        :func:`~consensus.redistribution.partitioner.planning.answer`, with account and cluster ids in place
        of vertices and blocks.

    Raises:
        PlanError: the partitioner failed.
    """
    from consensus.redistribution.partitioner.request import Request

    sample = sample.among(placement.accounts)
    if placement.births and "given" not in options:
        # The bank can record only so many changes of the cluster that opens accounts.
        options = {**options, "locked": sorted({*options.get("locked", ()), placement.last_initial - 1})}
    if "quick" not in options:
        is_cold = sample.count <= QUICK_TRANSACTIONS_MAX and not await is_warm()
        is_grown = 0 in placement.sizes()  # the quick method fills an empty cluster with fewer moves
        options = {**options, "quick": is_cold or is_grown}
    request = Request(sample, placement.blocks, len(placement.clusters), **options)
    plan, events = await _run_partitioner(
        _BY_PERIODS if request.period else _PLANNING,
        request,
        on_event,
        is_compiled=not (request.period or request.quick),
    )
    return _with_bank_ids(plan, placement.clusters), events


async def adopt(sample: Sample, placement: Placement, blocks: npt.NDArray[np.int32]) -> dict[str, Any]:
    """Make the plan that moves each account to the cluster that the given partition ``blocks`` has for it.

    The plan has the same form as one from :func:`make_plan`, and its benefit is measured on ``sample``.
    Accounts that were opened after ``blocks`` was computed stay where they are.

    Raises:
        PlanError: the planner's process failed.
    """
    given = placement.blocks.copy()
    given[: len(blocks)] = blocks[: len(given)]
    plan, _ = await make_plan(sample, placement, {"quick": True, "given": given})
    return plan


async def partition_exactly(
    transactions: Iterable[Sequence[AccountId]], placement: Placement
) -> tuple[list[tuple[AccountId, ClusterId, ClusterId]], float, float]:
    """Find the moves after which as few as possible of these transactions cross clusters.

    Each transaction is given as its accounts. Unlike :func:`make_plan`, this function accepts even a very
    small number of transactions.

    Returns:
        (moves, before, after). Each move is (account, from, to). The two numbers are the percentages of
        cross-cluster transactions before and after the moves.

    Raises:
        PlanError: no partition could be made.
    """
    from consensus.redistribution.partitioner.request import Request
    from consensus.redistribution.partitioner.traffic import Sample

    sample = Sample.of(placement.accounts, transactions)
    request = Request(sample, placement.blocks, len(placement.clusters))
    plan, _ = await _run_partitioner(_EXACT, request, is_compiled=sample.count > INTERPRETED_TRANSACTIONS_MAX)
    clusters = placement.clusters
    moves = [(vertex + 1, clusters[source], clusters[target]) for vertex, source, target in plan["moves"]]
    return moves, plan["before"], plan["after"]


async def _run_partitioner(
    function: str,
    request: Request,
    on_event: Callable[[dict[str, Any]], None] = lambda event: None,
    *,
    is_compiled: bool = True,
) -> tuple[dict[str, Any], list[dict[str, Any]]]:
    """Pass a request to ``function`` in a child. Returns the plan, and the events that preceded it.

    Raises:
        PlanError: the process exited without a plan, or took too long.
    """
    events: list[dict[str, Any]] = []

    def on_told(event: dict[str, Any]) -> None:
        on_event(event)
        if len(events) < EVENTS_MAX:
            events.append(event)

    if is_compiled:
        for task in _warming:
            task.cancel()
    environment = {} if is_compiled else {"NUMBA_DISABLE_JIT": "1"}
    try:
        plan = await child.run(
            function, request, on_told=on_told, environment=environment, timeout_s=TIMEOUT_S
        )
    except TimeoutError:
        raise PlanError(f"no plan within {TIMEOUT_S:g} s") from None
    except (child.ChildError, ValueError) as error:
        raise PlanError(f"the partitioner failed: {error}") from error
    return plan, events


def _with_bank_ids(plan: dict[str, Any], clusters: list[ClusterId]) -> dict[str, Any]:
    """Replace vertices and blocks in a plan by ids of accounts and clusters."""
    for move in plan["moves"]:
        vertex, source, target = move[:3]
        move[:3] = vertex + 1, clusters[source], clusters[target]
    for row in plan["snapshot"]["vertices"]:
        vertex, block = row[:2]
        row[:2] = vertex + 1, clusters[block]
    for partner_rows in plan["partners"]:
        for row in partner_rows:
            vertex, shared_transactions, block = row
            row[:] = vertex + 1, shared_transactions, clusters[block]
    for step in plan["division"]["steps"] if plan["division"] else ():
        for move in step.get("moves", ()):
            move[1] = clusters[move[1]]
    return plan
