"""Creates the clients of a load, and gives each the operation generator that the options select."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from consensus.benchmark.generator import Accounts, Generator, LoadError
from consensus.benchmark.operations import branches
from consensus.benchmark.options import ANYBODY, BenchOptions
from consensus.benchmark.options import SMALLBANK as SMALLBANK  # "X as X" re-exports X
from consensus.benchmark.options import TRANSFERS as TRANSFERS
from consensus.benchmark.stream import Client, StepClient, Stream
from consensus.benchmark.workloads import WORKLOADS
from consensus.protocol.topology import Topology
from consensus.protocol.types import ClusterId

if TYPE_CHECKING:
    from consensus.benchmark.communities import TransferSampler


class Population:
    def __init__(self, topology: Topology, options: BenchOptions) -> None:
        self._topology = topology
        self._options = options
        self._mix = options.operation_mix
        self._crowd: TransferSampler | None = None  # draws payers and payees for the population "communities"
        self._workload = WORKLOADS.get(options.mix)  # None for plain transfers and reads
        if self._workload is None:
            self._accounts = Accounts(topology, self._mix, options.seed)
            self.clusters = [cluster.id for cluster in self._accounts.clusters]
        else:
            self._branches = branches(topology, self._mix, options.seed, self._workload.width)
            self.clusters = list(self._branches)
        if not self.clusters:
            raise LoadError("accounts: no cluster has any")

    def client_factory(self, cluster: ClusterId, seed: int) -> Callable[[Stream], Client]:
        """Return a factory for the clients of one stream, whose transfers are paid from ``cluster``.

        These clients share one sequence of operations, which is determined by ``seed``.
        """
        if self._workload is not None:
            operations = self._workload.operations(self._branches, cluster, self._mix, str(seed))
            return lambda stream: StepClient(stream, operations)
        if self._options.population == "communities":
            return self._community_client_factory(cluster, seed)
        assert self._options.population == ANYBODY, self._options.population
        generator = Generator(self._accounts, cluster, self._mix, str(seed))
        return lambda stream: Client(stream, generator)

    def _community_client_factory(self, cluster: ClusterId, seed: int) -> Callable[[Stream], Client]:
        # Imported here, since other loads do not need NumPy.
        from consensus.benchmark.communities import CommunityGenerator, TransferSampler

        if self._crowd is None:
            # The communities must be the same in every process, so their seed (``people``) is the seed of the
            # whole run. The stream's ``seed`` only determines the transfers.
            self._crowd = TransferSampler(self._topology.accounts, people=self._options.seed, seed=seed)
        crowd = self._crowd

        def create_client(stream: Stream) -> Client:
            cluster_of = stream.bank_client.directory.cluster_of
            return Client(stream, CommunityGenerator(crowd, self._mix, seed, cluster, cluster_of))

        return create_client
