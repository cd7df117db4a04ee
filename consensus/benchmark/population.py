"""Creates the clients of a load, and gives each the operation generator that the options select."""

from collections.abc import Callable, Iterator
from itertools import cycle
from typing import TYPE_CHECKING

from consensus.benchmark.generator import Accounts, Generator, LoadError
from consensus.benchmark.operations import Operation, branches
from consensus.benchmark.options import ANYBODY, BenchOptions
from consensus.benchmark.stream import Client, OperationSource, StepClient, Stream
from consensus.benchmark.workloads import WORKLOADS
from consensus.protocol.shard_map import ShardMap
from consensus.protocol.topology import Topology
from consensus.protocol.types import ClusterId

if TYPE_CHECKING:
    from consensus.benchmark.communities import OwnerLookup, TransferSampler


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
            return lambda stream: Client(
                stream, self._community_source(cluster, seed, stream.bank_client.directory.owner)
            )
        assert self._options.population == ANYBODY, self._options.population
        generator = Generator(self._accounts, cluster, self._mix, str(seed))
        return lambda stream: Client(stream, generator)

    def operations(self) -> Iterator[Operation]:
        """Yield the operations that the load would send if its connections took turns. It needs no bank."""
        options = self._options
        if options.bulk:
            yield from self._bulk_operations()
        sources = [
            self._operation_source(self.clusters[number % len(self.clusters)], options.stream_seed(number))
            for number in range(options.connection_count(len(self.clusters)))
        ]
        yield from (draw() for draw in cycle(sources))

    def _bulk_operations(self) -> Iterator[Operation]:
        from consensus.benchmark import bulk_load  # it imports NumPy

        draw = bulk_load.drawn(self._topology, self._options, self._options.stream_seed(0))
        while True:
            for payer, payee, amount in zip(*(column.tolist() for column in draw()), strict=True):
                yield Operation("transfer", legs=(payer, -amount, payee, amount))

    def _operation_source(self, cluster: ClusterId, seed: int) -> Callable[[], Operation]:
        if self._workload is not None:
            return self._workload.operations(self._branches, cluster, self._mix, str(seed)).operation
        source = (
            self._community_source(cluster, seed, ShardMap(self._topology).owner)
            if self._options.population == "communities"
            else Generator(self._accounts, cluster, self._mix, str(seed))
        )
        return lambda: (
            Operation("read", reads=(source.account(),))
            if source.is_read()
            else Operation("transfer", legs=source.legs())
        )

    def _community_source(self, cluster: ClusterId, seed: int, home: OwnerLookup) -> OperationSource:
        # Imported here, since other loads do not need NumPy.
        from consensus.benchmark.communities import CommunityGenerator, TransferSampler

        if self._crowd is None:
            # The communities must be the same in every process, so their seed (``people``) is the seed of the
            # whole run. The stream's ``seed`` only determines the transfers.
            self._crowd = TransferSampler(
                self._topology.accounts, self._options.seed, seed, self._options.bill_pct
            )
        return CommunityGenerator(self._crowd, self._mix, seed, cluster, home)
