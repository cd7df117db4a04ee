"""Adds a cluster to a running local bank, by the steps that an operator takes on several hosts.

1. As ``grow`` does, it writes the topology with the new cluster and ``init: true``. From here on, the bank
   has the cluster.
2. It starts the new nodes, and forms their cluster as ``init`` does.
3. As ``rollout`` does, it restarts in turn the nodes that still run with the earlier topology.
4. It takes ``init`` out of the topology again, and records the cluster as complete.

Steps 2 and 3 ask the nodes what is left to do. So after an interruption, the next start or the next request
simply repeats the steps from 2 on. The way back is :mod:`~consensus.supervisor.start_over`.
"""

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Final, Protocol

import msgspec
from msgspec.structs import replace

from consensus import project
from consensus.client.admin_client import AdminClient, Status, leaders_in
from consensus.client.errors import ClientError
from consensus.client.formation import FormationError, form
from consensus.client.rollout import RolloutError, rollout
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.protocol.topology_hosts import nodes_by_host, with_new_cluster
from consensus.protocol.types import ClusterId, NodeId
from consensus.supervisor import added_clusters, capacity, experiment_lock, ports, start_over
from consensus.supervisor.added_clusters import AddedCluster
from consensus.supervisor.folder import cause_of
from consensus.supervisor.launcher import LocalBank
from consensus.supervisor.process import Report
from consensus.wording import numbered

_log = logging.getLogger(__name__)

NODES_MAX: Final = 30
"""A bank on one machine is given no cluster that would take it beyond this many nodes."""
TITLE: Final = "Adding a cluster"
START_OVER_TITLE: Final = "Starting over"
WAIT_S: Final = 60.0
"""How long the adding waits for a node that has failed meanwhile."""
ATTEMPTS_MAX: Final = 5
"""How many failures of nodes the adding gets over by itself."""
_STATUS_TIMEOUT_S: Final = 3.0
_POLL_S: Final = 0.1
_NOT_RUNNING: Final = "the bank is starting or stopping; try again when it runs"
_KEY_OF_FORMER_BANK: Final = (
    "this Idempotency-Key added a cluster before the bank started over, so nothing was done; "
    "send another key to add one to the new bank"
)


class GrowthError(ValueError):
    """The message says why the adding was refused or has stopped, and what to do."""


class GrowthStatus(msgspec.Struct, frozen=True):
    refusal: str = ""
    """Why this bank cannot be given a further cluster, whatever the state of its nodes."""
    cluster: ClusterId = 0
    """The cluster whose adding is not complete; 0 if there is none."""
    step: str = ""
    """What the adding does now; empty if it is not at work."""
    failure: str = ""
    """Why it has stopped."""
    droppable: tuple[ClusterId, ...] = ()
    """The clusters that starting over would drop; empty if this bank cannot start over."""


class Processes(Protocol):
    """The supervisor."""

    def run_node(self, node: NodeId) -> None: ...

    def expecting_stops(self) -> AbstractContextManager[None]: ...


class Growth:
    """Adds one cluster at a time to ``bank``. ``users_file`` is the topology file that the user has named."""

    def __init__(
        self, bank: LocalBank, processes: Processes, report: Report, users_file: Path | None = None
    ) -> None:
        self._bank = bank
        self._processes = processes
        self._report = report
        self._users_file = users_file
        self._added: list[AddedCluster] = []
        self._has_started = False
        self._beginning = asyncio.Lock()
        self._task: asyncio.Task[None] | None = None
        self._step = self._failure = ""

    def status(self) -> GrowthStatus:
        status, unfinished = GrowthStatus(droppable=self._droppable()), self._unfinished()
        if unfinished is None:
            return replace(status, refusal=self._refusal())
        return replace(status, cluster=unfinished.id, step=self._step, failure=self._failure)

    def _unfinished(self) -> AddedCluster | None:
        return next((cluster for cluster in reversed(self._added) if not cluster.is_complete), None)

    def _refusal(self) -> str:
        topology = self._bank.topology
        hosts = list(nodes_by_host(topology))
        if len(hosts) > 1:
            return commands_for_hosts(topology)
        size = len(topology.clusters[0].nodes)
        if self._users_file is not None:
            path = project.shell_path(self._users_file)
            return (
                f"the bank runs from your file {path}, which it does not edit. Stop the bank, run "
                f"`{project.command('grow')} --topology {path} --hosts {','.join(hosts * size)} --again`, "
                "and start the bank as before; it then forms the new cluster"
            )
        if len(topology.nodes) + size > NODES_MAX:
            return (
                f"a further cluster would make {len(topology.nodes) + size} nodes, "
                f"and a bank on one machine grows only to {NODES_MAX}"
            )
        return ""

    # --- at the start and the stop of the bank -----------------------------------------

    def review(self) -> None:
        """Read the record, and enter the clusters that ``grow`` has added while the bank was stopped.

        Call this before the nodes start, since these clusters are known by their lack of folders.
        """
        folder, topology = self._bank.folder, self._bank.topology
        created = folder.created_nodes()
        if not created:
            self._store([])  # a record would be that of a bank whose data were deleted
            return
        self._added = added_clusters.load(folder, topology)
        if topology.init and len(nodes_by_host(topology)) == 1:
            recorded = {cluster.id for cluster in self._added}
            for cluster in topology.clusters:
                if (
                    cluster.begins_empty
                    and created.isdisjoint(cluster.members)
                    and cluster.id not in recorded
                ):
                    self._store([*self._added, AddedCluster(cluster.id)])

    def resume(self) -> None:
        """Complete an interrupted adding. Every node has just been started, so none needs a restart."""
        self._has_started = True
        if self._unfinished() is not None:
            held = contextlib.AsyncExitStack()
            earlier = AdminClient(self._earlier_topology(), self._bank.secret)
            held.push_async_callback(earlier.close)
            self._start(held, earlier)

    async def interrupt(self) -> None:
        async with self._beginning:  # a request that is being checked would start the nodes after the stop
            self._has_started = False
            if self._task is not None:
                self._task.cancel()
                await asyncio.wait([self._task])

    # --- a request -----------------------------------------------------------------------

    async def begin(self, key: str) -> ClusterId:
        """Return the cluster that answers this request. :meth:`status` tells when it is complete.

        That is the cluster of an earlier request with the same ``key``, or else the one whose adding is not
        complete, or else a new one.

        Raises:
            GrowthError: nothing was done.
        """
        async with self._beginning:
            for cluster in self._added:
                if cluster.is_complete and key in cluster.keys:
                    return cluster.id
            if not self._has_started:
                raise GrowthError(_NOT_RUNNING)
            try:
                if key and key in added_clusters.former_keys(self._bank.folder):
                    raise GrowthError(_KEY_OF_FORMER_BANK)
                return self._note_key(key) if self._step else await self._begin_or_continue(key)
            except OSError as error:
                raise GrowthError(f"no cluster can be added: {cause_of(error)}") from error

    async def _begin_or_continue(self, key: str) -> ClusterId:
        is_new = self._unfinished() is None
        if is_new and (refusal := self._refusal() or self._lack_of_memory()):
            raise GrowthError(refusal)
        async with contextlib.AsyncExitStack() as held:
            held.enter_context(self._experiments_kept_out("new cluster", TITLE))
            admin = await held.enter_async_context(AdminClient(self._earlier_topology(), self._bank.secret))
            try:
                _require_no_faults(admin.topology, await admin.statuses(timeout_s=_STATUS_TIMEOUT_S))
                await held.enter_async_context(admin.exclusive(TITLE))
            except ClientError as error:
                raise GrowthError(str(error)) from error
            cluster = self._extend_topology(key) if is_new else self._note_key(key)
            self._start(held.pop_all(), admin)
        return cluster

    def _lack_of_memory(self) -> str:
        needed = len(self._bank.topology.clusters[0].nodes) * capacity.NODE_BYTES
        free = capacity.this_machine().memory
        if needed <= free:
            return ""
        return f"a further cluster needs about {needed >> 20} MiB of memory, and {free >> 20} MiB are free"

    @contextlib.contextmanager
    def _experiments_kept_out(self, what: str, title: str) -> Iterator[None]:
        """An experiment has its own copy of the topology, and its own plans for the nodes."""
        about = {"what": what, "title": title, "path": ""}
        lock = experiment_lock.claim(self._bank.folder.path, about)
        if not isinstance(lock, experiment_lock.ExperimentLock):
            raise GrowthError(f"{lock['title']} uses the bank; wait until it is over, or end it")
        try:
            yield
        finally:
            lock.release()

    def _earlier_topology(self) -> Topology:
        """The topology without the clusters whose adding is not complete."""
        unfinished = {cluster.id for cluster in self._added if not cluster.is_complete}
        topology = self._bank.topology
        return replace(topology, clusters=tuple(c for c in topology.clusters if c.id not in unfinished))

    def _extend_topology(self, key: str) -> ClusterId:
        before = self._bank.topology
        hosts = [node.host for node in before.clusters[0].nodes]
        all_ports = [node.port for node in before.nodes.values()] + ports.free_ports(len(hosts), hosts[0])
        topology = topology_file.with_ports(with_new_cluster(before, hosts), all_ports)
        added = [*self._added, AddedCluster(topology.clusters[-1].id, (key,) if key else ())]
        added_clusters.store(self._bank.folder, added)
        self._bank.folder.store_topology(topology)
        self._added, self._bank.topology = added, topology
        return added[-1].id

    def _note_key(self, key: str) -> ClusterId:
        cluster = self._unfinished()
        assert cluster is not None
        if key and key not in cluster.keys and len(cluster.keys) < added_clusters.KEYS_MAX:
            noted = replace(cluster, keys=(*cluster.keys, key))
            self._store([noted if each is cluster else each for each in self._added])
        return cluster.id

    def _store(self, added: list[AddedCluster]) -> None:
        added_clusters.store(self._bank.folder, added)
        self._added = added

    # --- the way back --------------------------------------------------------------------

    def _droppable(self) -> tuple[ClusterId, ...]:
        if self._why_no_start_over():
            return ()
        clusters = list(self._bank.topology.cluster_by_id)
        return tuple(clusters[clusters.index(self._added[0].id) :])

    def _why_no_start_over(self) -> str:
        if self._users_file is not None or len(nodes_by_host(self._bank.topology)) > 1:
            return (
                "the bank runs from your topology file, which it does not edit. For a new bank, take the "
                "added clusters out of that file, and start it with empty data folders"
            )
        return "" if self._added else "no cluster was added to this bank, so a plain reset is enough"

    async def decide_start_over(self, bank: str, stop_nodes: Callable[[], None]) -> start_over.NewBank:
        """``stop_nodes`` is called while experiments, backups, restores and resets are still kept out.

        Raises:
            GrowthError, StartOverError: nothing was done.
        """
        async with self._beginning:
            if not self._has_started:
                raise GrowthError(_NOT_RUNNING)
            if refusal := self._why_no_start_over():
                raise GrowthError(refusal)
            if self._step:
                raise GrowthError(f"cluster {self.status().cluster} is being added; wait until that is over")
            topology = self._bank.topology
            first = replace(topology, clusters=topology.clusters[: -len(self._droppable())], init=False)
            try:
                with self._experiments_kept_out("start over", START_OVER_TITLE):
                    admin = AdminClient(topology, self._bank.secret)
                    async with admin, admin.exclusive(START_OVER_TITLE):
                        new_bank = start_over.decide(self._bank.folder, bank, topology, first)
                        self._has_started = False
                        stop_nodes()
            except ClientError as error:
                raise GrowthError(str(error)) from error
            except OSError as error:
                raise GrowthError(f"the bank cannot start over: {cause_of(error)}") from error
            return new_bank

    # --- the steps -----------------------------------------------------------------------

    def _start(self, held: contextlib.AsyncExitStack, earlier: AdminClient) -> None:
        """``earlier`` reaches the nodes that the bank had before. The task releases ``held``."""
        self._failure, self._step = "", "its nodes start"
        self._task = asyncio.create_task(self._run(held, earlier), name="add a cluster")

    async def _run(self, held: contextlib.AsyncExitStack, earlier: AdminClient) -> None:
        cluster = self.status().cluster
        try:
            async with held, AdminClient(self._bank.topology, self._bank.secret) as admin:
                await self._get_over_failures(admin, earlier)
            async with self._beginning:
                self._complete()
            self._report(f"cluster {cluster} was added")
        except (GrowthError, ClientError, OSError) as error:
            self._fail(cluster, cause_of(error))
        except Exception as error:
            _log.exception("adding cluster %d has failed", cluster)
            self._fail(cluster, repr(error))
        finally:
            self._step = ""

    def _fail(self, cluster: ClusterId, reason: str) -> None:
        self._failure = (
            f"adding cluster {cluster} has stopped: {reason}. "
            "Once all nodes are up, Add a cluster finishes it, as does the next start of the bank"
        )
        self._report(self._failure)

    async def _get_over_failures(self, admin: AdminClient, earlier: AdminClient) -> None:
        """A node that dies during a step makes that step fail, and the supervisor starts it again."""
        for attempt in range(1, ATTEMPTS_MAX + 1):
            try:
                await self._form(admin, admin.topology.nodes.keys() - earlier.topology.nodes.keys())
                await self._restart_outdated(admin, earlier)
                return
            except (FormationError, RolloutError) as error:
                if attempt == ATTEMPTS_MAX:
                    raise GrowthError(str(error)) from error
                self._report(f"{error}; the adding tries again")

    async def _form(self, admin: AdminClient, new_nodes: set[NodeId]) -> None:
        self._announce("its nodes start")
        for node in sorted(new_nodes):
            self._processes.run_node(node)
        await _wait_for(admin, lambda statuses: admin.topology.nodes.keys() - statuses.keys(), "to answer")
        self._bank.record_created_nodes()
        self._announce("its nodes form a cluster")
        await form(replace(admin.topology, init=True), self._bank.secret)

    async def _restart_outdated(self, admin: AdminClient, earlier: AdminClient) -> None:
        statuses = await _wait_until_all_vote(admin)
        count = len(admin.topology.clusters)
        if outdated := [node for node, status in statuses.items() if status["clusters"] < count]:
            with self._processes.expecting_stops():
                await rollout(earlier, self._announce, only=outdated)
            await _wait_until_all_vote(admin)

    def _announce(self, step: str) -> None:
        self._step = step
        self._report(f"adding cluster {self.status().cluster}: {step}")

    def _complete(self) -> None:
        if self._users_file is None:
            topology = replace(self._bank.topology, init=False)
            self._bank.folder.store_topology(topology)
            self._bank.topology = topology
        self._store([replace(cluster, is_complete=True) for cluster in self._added])


def commands_for_hosts(topology: Topology) -> str:
    """How an operator adds a cluster to a bank that no supervisor runs alone."""
    hosts = ",".join(node.host for node in topology.clusters[0].nodes)
    return (
        "this bank's nodes are started on their hosts, so a cluster is added there: run "
        f"`paxos-bank grow --topology nodes.yaml --hosts {hosts}` with the hosts that you want, copy the "
        "file to all hosts and start the new nodes, then run `paxos-bank init --topology nodes.yaml` and "
        "`paxos-bank rollout --topology nodes.yaml` (see Operations in the manual)"
    )


def _not_voting(nodes: Iterable[NodeId], statuses: dict[NodeId, Status]) -> set[NodeId]:
    return {
        node
        for node in nodes
        if node not in statuses or statuses[node]["state"] != "up" or statuses[node]["role"] == "learner"
    }


def _require_no_faults(topology: Topology, statuses: dict[NodeId, Status]) -> None:
    reason = "adding a cluster restarts the nodes in turn, which could then stop the bank"
    if missing := _not_voting(topology.nodes, statuses):
        raise GrowthError(f"{numbered('node', missing)} must be up and vote first; {reason}")
    if cut_off := [node for node, status in statuses.items() if status["links"]]:
        raise GrowthError(f"the links of {numbered('node', cut_off)} must be healed first; {reason}")


async def _wait_until_all_vote(admin: AdminClient) -> dict[NodeId, Status]:
    def unready(statuses: dict[NodeId, Status]) -> set[NodeId]:
        leaders = leaders_in(statuses)
        without_leader = {n for c in admin.topology.clusters if c.id not in leaders for n in c.members}
        return _not_voting(admin.topology.nodes, statuses) or without_leader

    return await _wait_for(admin, unready, "to vote under a leader")


async def _wait_for(
    admin: AdminClient, unready: Callable[[dict[NodeId, Status]], set[NodeId]], what: str
) -> dict[NodeId, Status]:
    """Poll until ``unready`` names no node, and return the statuses of all."""
    deadline = time.monotonic() + WAIT_S
    while nodes := unready(statuses := await admin.statuses(timeout_s=_STATUS_TIMEOUT_S)):
        if time.monotonic() > deadline:
            raise GrowthError(f"it has waited {WAIT_S:g} s for {numbered('node', nodes)} {what}")
        await asyncio.sleep(_POLL_S)
    return statuses
