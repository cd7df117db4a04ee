"""The options of a benchmark's load, built from the defaults, a preset and the values that the user gave."""

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from consensus.benchmark import ycsb
from consensus.benchmark.engines import COMMAND
from consensus.benchmark.generator import LoadError, Mix
from consensus.benchmark.parameters import (
    BANK,
    BULK_IN_FLIGHT_MAX,
    PARAMETERS,
    POPULATIONS,
    PRESETS,
    TRANSFERS,
)
from consensus.protocol.messages.client import Level

LOAD_PARAMETERS: Final = {parameter.field: parameter for parameter in PARAMETERS if parameter.field}
DEFAULT_BANK_SIZES: Final = {
    parameter.name: parameter.default for parameter in PARAMETERS if parameter.group == BANK
}
ANYBODY: Final = POPULATIONS[0]

BULK_CLIENTS: Final = 2
"""The default number of clients that send bulk calls: while one call ends, the next keeps the bank busy."""

EPOCH_BULK: Final = 20_000
"""The default number of transfers in each bulk call of a replay in epochs.

Such a replay sends bulks by default, since they are much faster than single transfers.
"""

SWEEP_SHARES: Final = (0.1, 0.25, 0.5, 0.7, 0.8, 0.9)
"""The rates of a sweep (a series of runs at rising rates), as shares of the maximum throughput."""


def _default(field: str) -> Any:
    return LOAD_PARAMETERS[field].default


class BenchOptions(msgspec.Struct, frozen=True):
    """The options of a benchmark's load.

    :data:`~consensus.benchmark.parameters.PARAMETERS` explains all fields except ``replay`` and
    ``population``. ``replay`` is the path of a file of transfers. If ``population`` is ``communities``, each
    account mostly pays the same few accounts, whatever the ``distribution``.
    """

    clients: int = _default("clients")
    connections: int = _default("connections")
    generators: int = _default("generators")
    transactions: int = _default("transactions")
    duration_s: float = _default("duration_s")
    warmup_s: float = _default("warmup_s")
    rate: float = _default("rate")
    arrivals: str = _default("arrivals")
    replay: str = ""
    read_pct: float = _default("read_pct")
    consistency: str = _default("consistency")
    bound_ms: int = _default("bound_ms")
    cross_pct: float = _default("cross_pct")
    distribution: str = _default("distribution")
    skewness: float = _default("skewness")
    mix: str = _default("mix")
    population: str = ANYBODY
    amount_max: int = _default("amount_max")
    retries: int = _default("retries")
    seed: int = _default("seed")
    speed: float = _default("speed")
    modify_pct: float = _default("modify_pct")
    bulk: int = _default("bulk")
    node_delay_ms: float = _default("node_delay_ms")
    cluster_delay_ms: float = _default("cluster_delay_ms")
    transfer_seed: int = _default("transfer_seed")
    bill_pct: float = _default("bill_pct")

    def check(self) -> None:
        for field, parameter in LOAD_PARAMETERS.items():
            value = getattr(self, field)
            if not parameter.allows(value):
                option = parameter.flag.removeprefix("--")
                raise LoadError(f"{option}: {parameter.requirement}, not {value}")
        if self.population not in POPULATIONS:
            raise LoadError(f"population: must be one of {', '.join(POPULATIONS)}, not {self.population}")
        for name, count in (("connections", self.connections), ("generators", self.generators)):
            if count > self.clients:
                raise LoadError(f"{name}: must not be more than clients ({self.clients:,}), not {count:,}")
        for name, count in (("connections", self.connections), ("transactions", self.transactions)):
            if 0 < count < self.generators:
                raise LoadError(f"{name}: {count} cannot be shared by {self.generators} generators")
        if self.bulk and (self.read_pct or self.mix != TRANSFERS):
            raise LoadError(
                "bulk: a call holds only transfers; leave out --read-only, --mix and a preset that has them"
            )
        if self.bulk * self.clients > BULK_IN_FLIGHT_MAX:
            raise LoadError(
                f"bulk: the calls of all clients may hold {BULK_IN_FLIGHT_MAX:,} transfers together"
            )
        # Workloads such as SmallBank have a fixed share of reads. The exception is the configurable YCSB
        # workload, which uses read_pct.
        overrides_read_share = self.read_pct != 0 and self.mix != ycsb.CONFIGURABLE_WORKLOAD
        if self.mix != TRANSFERS and (overrides_read_share or self.replay or self.population != ANYBODY):
            raise LoadError(
                f"mix: {self.mix} chooses its own reads and transfers; it cannot be combined with "
                "--read-only, a replay or the preset communities"
            )

    def connection_count(self, clusters: int) -> int:
        if self.connections:
            return self.generators if self.bulk and self.replay else self.connections
        if self.bulk:
            return self.generators
        # The clients are assigned to the generator processes round-robin. Each generator opens one connection
        # per cluster, but no more connections than it has clients.
        clients_per_generator = (
            len(range(generator, self.clients, self.generators)) for generator in range(self.generators)
        )
        return sum(min(clusters, clients) for clients in clients_per_generator)

    def stream_seed(self, stream_number: int) -> int:
        """The random seed of the operations on the connection ``stream_number``.

        The run's seed is multiplied by a large number, so that runs with consecutive seeds share no sequence
        of operations.
        """
        return (self.transfer_seed or self.seed) * 1_000_003 + stream_number

    @property
    def operation_mix(self) -> Mix:
        return Mix(
            self.read_pct, self.cross_pct, self.distribution, self.skewness, self.amount_max, self.modify_pct
        )

    @property
    def level(self) -> Level:
        return Level[self.consistency.upper()]


def build_options(given: Mapping[str, Any]) -> BenchOptions:
    """Build the options of a load. Values in ``given`` override the preset, which overrides the defaults.

    A value of None counts as not given.
    """
    preset = PRESETS.get(given.get("preset") or "", {})
    values = {"replay": given.get("replay") or "", **preset}
    values |= {
        field: given[parameter.name]
        for field, parameter in LOAD_PARAMETERS.items()
        if given.get(parameter.name) is not None
    }
    if given.get("duration") is not None and given.get("transactions") is None:
        # Clear the preset's number of operations, which would take precedence over the user's duration.
        values["transactions"] = 0
    if given.get("epochs") and given.get("bulk") is None:
        values["bulk"] = min(EPOCH_BULK, BULK_IN_FLIGHT_MAX // max(given.get("clients") or 1, 1))
    if values.get("bulk") and given.get("clients") is None:
        values["clients"] = max(BULK_CLIENTS, values.get("generators", 1), values.get("connections", 0))
    takes_only_pairs = values.get("bulk") or (given.get("engine") or "").startswith(COMMAND)
    if takes_only_pairs or values["replay"] or "population" not in values:
        values["bill_pct"] = 0.0
    if given.get("sweep") and given.get("rate") is None:
        # A sweep first measures the maximum throughput, with no rate limit, and derives its rates from that.
        values["rate"] = 0.0
    return BenchOptions(**values)
