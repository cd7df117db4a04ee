"""Adds a cluster to a running local bank, by the steps that an operator takes on several hosts.

1. As ``grow`` does, it writes the topology with the new cluster and ``init: true``. From here on, the bank
   has the cluster.
2. It starts the new nodes, and forms their cluster as ``init`` does.
3. It takes ``init`` out of the topology again, and records the cluster as complete.

Step 2 asks the nodes what is left to do. So after an interruption, the next start or the next request simply
repeats it. The way back is :mod:`~consensus.supervisor.start_over`.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Iterator
from itertools import takewhile
from pathlib import Path
from typing import Final, Protocol

import msgspec
from msgspec.structs import replace

from consensus import project
from consensus.client.admin_client import AdminClient
from consensus.client.errors import ClientError
from consensus.client.operations.formation import form, wait_for_leaders
from consensus.client.operations.survey import survey
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.protocol.topology_hosts import nodes_by_host, with_new_cluster
from consensus.protocol.types import ClusterId, NodeId
from consensus.supervisor import added_clusters, capacity, experiment_lock, ports, start_over
from consensus.supervisor.added_clusters import AddedCluster
from consensus.supervisor.folder import cause_of
from consensus.supervisor.launcher import LocalBank
from consensus.supervisor.process import Report

_log = logging.getLogger(__name__)

NODES_MAX: Final = 30
"""A bank on one machine is given no cluster that would take it beyond this many nodes."""
TITLE: Final = "Adding a cluster"
START_OVER_TITLE: Final = "Starting over"
WAIT_S: Final = 60.0
"""How long to wait for the nodes to answer while a new cluster is formed, in case one is restarting."""
NO_RESIZING_ON_HOSTS: Final = (
    "this bank's nodes are started on their hosts, so a cluster is resized there: add one of the new size, "
    "and retire the old one into it (see Operations in the manual)"
)
_NOT_RUNNING: Final = "the bank is starting or stopping; try again when it runs"
_KEY_OF_FORMER_BANK: Final = (
    "this Idempotency-Key added a cluster before the bank started over, so nothing was done; "
    "send another key to add one to the new bank"
)


class GrowthError(ValueError):
    """Adding a cluster was refused or has stopped; the message says why, and what to do."""


class GrowthStatus(msgspec.Struct, frozen=True):
    refusal: str = ""
    """Why this bank cannot be given a further cluster, whatever the state of its nodes."""
    cluster: ClusterId = 0
    """The cluster whose adding is not complete; 0 if there is none."""
    step: str = ""
    """The current step of adding a cluster, in words for the user; empty if no cluster is being added now."""
    failure: str = ""
    """Why the adding of the cluster has stopped; empty if it has not failed."""
    droppable: tuple[ClusterId, ...] = ()
    """The clusters that starting over would drop; empty if this bank cannot start over."""
    owns_file: bool = False
    """Whether the topology is the supervisor's to change, and not a user's file."""
    resizing: tuple[ClusterId, ClusterId] | None = None
    """The resizing under way, if any: the cluster that still serves, and the one that is to take its place.

    It is the site, not the supervisor, that moves the accounts between them.
    """
    no_resizing: str = ""
    """Why this bank cannot resize a cluster at a single request; empty if it can."""


class Processes(Protocol):
    """What :class:`Growth` needs from the supervisor."""

    def run_node(self, node: NodeId) -> None: ...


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
        status = GrowthStatus(
            droppable=self._droppable(),
            owns_file=self._owns_file(),
            resizing=self._resizing(),
            no_resizing=self._why_no_resizing(),
        )
        unfinished = self._unfinished()
        if unfinished is None:
            return replace(status, refusal=self._refusal(self._usual_size()))
        return replace(status, cluster=unfinished.id, step=self._step, failure=self._failure)

    def _owns_file(self) -> bool:
        return self._users_file is None and len(nodes_by_host(self._bank.topology)) == 1

    def _why_no_resizing(self) -> str:
        if len(nodes_by_host(self._bank.topology)) > 1:
            return NO_RESIZING_ON_HOSTS
        if self._users_file is None:
            return ""
        return (
            f"resizing changes the topology, and the bank does not edit your file {self._users_file}. Stop "
            "the bank, and start it without --topology; it then uses the copy in its data folder"
        )

    def _resizing(self) -> tuple[ClusterId, ClusterId] | None:
        serving = self._bank.topology.cluster_by_id
        return next(((each.replaces, each.id) for each in self._added if each.replaces in serving), None)

    def _unfinished(self) -> AddedCluster | None:
        return next((cluster for cluster in reversed(self._added) if not cluster.is_complete), None)

    def _refusal(self, size: int) -> str:
        topology = self._bank.topology
        hosts = list(nodes_by_host(topology))
        if len(hosts) > 1:
            return commands_for_hosts(topology)
        if self._users_file is not None:
            path, new_hosts = project.shell_path(self._users_file), ",".join(hosts * size)
            return (
                f"the bank runs from your file {path}, which it does not edit. Stop the bank, run "
                f"`{project.command('grow')} --topology {path} --hosts {new_hosts} --again`, "
                "and start the bank as before; it then forms the new cluster"
            )
        if len(topology.nodes) + size > NODES_MAX:
            return (
                f"a further cluster would make {len(topology.nodes) + size} nodes, "
                f"and a bank on one machine grows only to {NODES_MAX}"
            )
        return ""

    def _usual_size(self) -> int:
        return len(self._bank.topology.clusters[0].nodes)

    # --- at the start and the stop of the bank -----------------------------------------

    def review(self) -> None:
        """Load the record of added clusters, and extend it by those added while the bank was stopped.

        The command ``grow`` can add such a cluster. It is recognised because its nodes have no folders yet,
        so call this before the nodes start.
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
        """If adding a cluster was interrupted before this start, continue it in the background."""
        self._has_started = True
        if self._unfinished() is not None:
            self._start(contextlib.AsyncExitStack())

    async def interrupt(self) -> None:
        async with self._beginning:  # a request that is being checked would start the nodes after the stop
            self._has_started = False
            if self._task is not None:
                self._task.cancel()
                await asyncio.wait([self._task])

    # --- a request -----------------------------------------------------------------------

    async def begin(self, key: str, size: int = 0) -> ClusterId:
        """Begin to add a cluster of ``size`` nodes, and return its id. :meth:`status` tells when it is done.

        By default it has as many nodes as the first cluster. No new cluster is begun if an earlier request
        had the same idempotency ``key``, or if a cluster is still being added; that cluster's id is returned.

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
                if self._step:
                    return self._note_key(key)
                return await self._begin_or_continue(key, size or self._usual_size())
            except OSError as error:
                raise GrowthError(f"no cluster can be added: {cause_of(error)}") from error

    async def begin_resizing(self, cluster: ClusterId, size: int) -> ClusterId:
        """Begin to add a cluster of ``size`` nodes that will replace ``cluster``, and return its id.

        A repeated call returns the same cluster.
        """
        async with self._beginning:
            earlier = next((each for each in self._added if each.replaces == cluster), None)
            if earlier and len(self._bank.topology.listed_by_id[earlier.id].nodes) != size:
                raise GrowthError(
                    f"cluster {earlier.id}, of another size, takes the place of cluster {cluster}"
                )
            if earlier and (earlier.is_complete or self._step):
                return earlier.id
            if not self._has_started:
                raise GrowthError(_NOT_RUNNING)
            if not earlier:
                self._require_resizable(cluster, size)
            return await self._begin_or_continue("", size, cluster)

    def _require_resizable(self, cluster: ClusterId, size: int) -> None:
        serving = self._bank.topology.cluster_by_id
        if cluster not in serving:
            raise GrowthError(f"cluster {cluster} is retired")
        if len(serving[cluster].nodes) == size:
            raise GrowthError(f"cluster {cluster} has that number of nodes already")
        if refusal := self._why_no_resizing():
            raise GrowthError(refusal)
        if resizing := self._resizing():
            raise GrowthError(f"cluster {resizing[0]} is being resized; one at a time")
        if unfinished := self._unfinished():
            raise GrowthError(f"cluster {unfinished.id} is half added; finish that first, with Add a cluster")

    def end_resizing(self, cluster: ClusterId) -> None:
        """Forget that another cluster is to take the place of ``cluster``. Both clusters stay in the bank."""
        self._store([replace(each, replaces=0) if each.replaces == cluster else each for each in self._added])

    async def _begin_or_continue(self, key: str, size: int, replaces: ClusterId = 0) -> ClusterId:
        is_new = self._unfinished() is None
        if is_new and (refusal := self._refusal(size) or self._lack_of_memory(size)):
            raise GrowthError(refusal)
        async with contextlib.AsyncExitStack() as held:
            held.enter_context(self._experiments_kept_out("new cluster", TITLE))
            # The new nodes are not claimed, since they would then refuse the seal that forms them.
            admin = await held.enter_async_context(AdminClient(self._formed(), self._bank.secret))
            try:
                if is_new:
                    await _require_registrar(admin)
                await held.enter_async_context(admin.exclusive(TITLE))
            except ClientError as error:
                raise GrowthError(str(error)) from error
            cluster = (
                self._extend_topology(admin.topology, key, size, replaces) if is_new else self._note_key(key)
            )
            self._start(held.pop_all())
        return cluster

    def _formed(self) -> Topology:
        """The bank's topology without the clusters that are still being added."""
        topology, unfinished = self._bank.topology, {each.id for each in self._added if not each.is_complete}
        return topology.with_clusters(each for each in topology.listed if each.id not in unfinished)

    def _lack_of_memory(self, size: int) -> str:
        needed = size * capacity.NODE_BYTES
        free = capacity.this_machine().memory
        if needed <= free:
            return ""
        return f"a further cluster needs about {needed >> 20} MiB of memory, and {free >> 20} MiB are free"

    @contextlib.contextmanager
    def _experiments_kept_out(self, what: str, title: str) -> Iterator[None]:
        """Hold the experiment lock within the block; raises GrowthError if an experiment has it.

        The clusters must not change during an experiment, because it works with its own copy of the topology,
        and may stop nodes.
        """
        about = {"what": what, "title": title, "path": ""}
        lock = experiment_lock.claim(self._bank.folder.path, about)
        if not isinstance(lock, experiment_lock.ExperimentLock):
            raise GrowthError(f"{lock['title']} uses the bank; wait until it is over, or end it")
        try:
            yield
        finally:
            lock.release()

    def _extend_topology(self, listed: Topology, key: str, size: int, replaces: ClusterId) -> ClusterId:
        """Record a new cluster of ``size`` nodes, add it to the stored topology, and return its id.

        ``listed`` has the list of clusters that the nodes report. A restore may have added clusters to it
        that the topology file lacks, and their ids must not be used again.
        """
        file = self._bank.topology
        further = (cluster for cluster in listed.retired if cluster.id not in file.listed_by_id)
        before = file.with_clusters([*file.listed, *further])
        hosts = [before.clusters[0].nodes[0].host] * size
        used = {node.port for node in before.listed_nodes.values()}
        all_ports = [node.port for node in before.nodes.values()] + ports.free_ports(size, hosts[0], used)
        topology = topology_file.with_ports(with_new_cluster(before, hosts), all_ports)
        added = [
            *self._added,
            AddedCluster(topology.clusters[-1].id, (key,) if key else (), replaces=replaces),
        ]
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
        return tuple(id for id in self._bank.topology.cluster_by_id if id not in self._first().cluster_by_id)

    def _first(self) -> Topology:
        """The bank's original topology, before any cluster was added or retired.

        Clusters without nodes are left out too, since they came from a restored backup.
        """
        added, topology = {cluster.id for cluster in self._added}, replace(self._bank.topology, init=False)
        first = takewhile(lambda cluster: cluster.nodes and cluster.id not in added, topology.listed)
        return topology.with_clusters(replace(cluster, retired_into=0, retired_in=0) for cluster in first)

    def _why_no_start_over(self) -> str:
        if not self._owns_file():
            return (
                "the bank runs from your topology file, which it does not edit. For a new bank, take the "
                "added clusters out of that file, and start it with empty data folders"
            )
        if self._added or self._bank.topology.retired:
            return ""
        return "no cluster was added to this bank or retired, so a plain reset is enough"

    async def decide_start_over(self, bank: str, stop_nodes: Callable[[], None]) -> start_over.NewBank:
        """Record that the bank with the identity ``bank`` is to be replaced by a new one, and stop its nodes.

        ``stop_nodes`` is called while experiments, backups, restores and resets are still kept out.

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
            try:
                with self._experiments_kept_out("start over", START_OVER_TITLE):
                    admin = AdminClient(topology, self._bank.secret)
                    async with admin, admin.exclusive(START_OVER_TITLE):
                        new_bank = start_over.decide(self._bank.folder, bank, topology, self._first())
                        self._has_started = False
                        stop_nodes()
            except ClientError as error:
                raise GrowthError(str(error)) from error
            except OSError as error:
                raise GrowthError(f"the bank cannot start over: {cause_of(error)}") from error
            return new_bank

    # --- the steps -----------------------------------------------------------------------

    def _start(self, held: contextlib.AsyncExitStack) -> None:
        """Start the task that adds the cluster. That task releases ``held``."""
        self._failure, self._step = "", "its nodes start"
        self._task = asyncio.create_task(self._run(held), name="add a cluster")

    async def _run(self, held: contextlib.AsyncExitStack) -> None:
        cluster = self.status().cluster
        try:
            async with held:
                await self._form()
            async with self._beginning:
                self._complete()
            self._report(f"cluster {cluster} was added")
        except (ClientError, OSError) as error:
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

    async def _form(self) -> None:
        """Start the nodes of the incomplete clusters, form these clusters, and wait for their leaders.

        A node that dies meanwhile is started again, and ``form`` waits for it.
        """
        topology = replace(self._bank.topology, init=True)
        unfinished = [topology.cluster_by_id[each.id] for each in self._added if not each.is_complete]
        self._announce("its nodes start")
        for node in [node for cluster in unfinished for node in cluster.members]:
            self._processes.run_node(node)
        self._announce("its nodes form a cluster")
        await form(topology, self._bank.secret, WAIT_S)
        self._bank.record_created_nodes()
        await wait_for_leaders(topology, self._bank.secret, unfinished)

    def _announce(self, step: str) -> None:
        self._step = step
        self._report(f"adding cluster {self.status().cluster}: {step}")

    def _complete(self) -> None:
        if self._users_file is None:
            topology = replace(self._bank.topology, init=False)
            self._bank.folder.store_topology(topology)
            self._bank.topology = topology
        self._store([replace(cluster, is_complete=True) for cluster in self._added])


async def _require_registrar(admin: AdminClient) -> None:
    """Raises GrowthError if the cluster that decides additions is down, as the adding would stop halfway."""
    bank = await survey(admin)
    registrar = bank.topology.registrar
    if not any(each.id == registrar.id and each.has_majority() for each in bank.clusters):
        raise GrowthError(f"cluster {registrar.id} is down, and adding a cluster needs it; restart its nodes")


def commands_for_hosts(topology: Topology) -> str:
    """Instructions for adding a cluster by hand, for a bank whose nodes no single supervisor runs."""
    hosts = ",".join(node.host for node in topology.clusters[0].nodes)
    return (
        "this bank's nodes are started on their hosts, so a cluster is added there: run "
        f"`paxos-bank grow --topology nodes.yaml --hosts {hosts}` with the hosts that you want, copy the "
        "file to all hosts and start the new nodes, then run `paxos-bank init --topology nodes.yaml` "
        "(see Operations in the manual)"
    )
