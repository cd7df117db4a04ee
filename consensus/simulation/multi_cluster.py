"""Generates the random configuration of a simulated run from its seed. Most runs have several clusters."""

from typing import Final

from msgspec.structs import replace

from consensus.protocol.topology import Limits, Topology
from consensus.simulation.config import Config, draw_config, topology_of
from consensus.simulation.schedule import KINDS, Fault, draw
from consensus.simulation.seeded_random import SeededRandom
from consensus.simulation.small_limits import BULK_CHOICES, HELD_BACK_CHOICES
from consensus.simulation.stormy_runs import stormy_config

FAULTS_UNTIL_US: Final = 20_000_000
MULTI_CLUSTER_SHARE: Final = 0.9
MOVES_EVERY_US: Final = (3_000, 10_000, 10_000, 40_000)
RESTART_PROBABILITIES: Final = (0.0, 0.0, 0.01, 0.05)
FIRST_BULK_SEED: Final = 32
"""The first seed whose run may have bulks. From it on, two runs in three have them.

Lower seeds must keep their runs unchanged, since stored regression tests rely on them.
"""
FIRST_STORMY_SEED: Final = 1_001
"""From this seed on, the odd seeds inject storms (bursts of faults) instead of following a schedule."""
FIRST_ZERO_SEED: Final = 1_501
"""From this seed on, one run in five has sessions of zero transfers."""
FIRST_OPENING_SEED: Final = 1_601
"""From this seed on, two runs in five open accounts."""
LARGE_MOVE_ACCOUNTS: Final = 160
"""The number of accounts per cluster in a run with large migrations.

From the seed ``FIRST_BULK_SEED`` on, one run in eight has such migrations.
"""
CRASHES: Final = frozenset({"crash", "crash_leader", "crash_all"})
"""Faults that restart nodes. Most runs have at least one of these kinds."""
BATCH_BYTES_MIN: Final = 2_048
"""The smallest ``batch_bytes`` that a topology allows. It is enough for the largest transaction."""


def draw_run(seed: int, schedule: list[Fault] | None = None) -> Config:
    """The configuration for ``seed``, with one or more clusters. ``schedule`` replaces the random faults."""
    config = _draw_paying_run(seed, schedule)
    if seed >= FIRST_OPENING_SEED and seed % 5 in (1, 2) and not config.habits.alone:
        share = SeededRandom(seed, "openings").pick((0.03, 0.15))
        config = replace(config, habits=replace(config.habits, openings=share))
    if seed < FIRST_ZERO_SEED or seed % 5 != 1:
        return config
    return replace(config, habits=replace(config.habits, zeros=0.5))


def _draw_paying_run(seed: int, schedule: list[Fault] | None) -> Config:
    if seed >= FIRST_STORMY_SEED and seed % 2 and not schedule:  # a stored schedule keeps its run
        return stormy_config(seed, schedule)
    if SeededRandom(seed, "several").chance(MULTI_CLUSTER_SHARE):
        config = cross_config(seed, schedule)
        habits = replace(config.habits, restarts=SeededRandom(seed, "restarts").pick(RESTART_PROBABILITIES))
        config = replace(
            config, move_every_us=SeededRandom(seed, "moves").pick(MOVES_EVERY_US), habits=habits
        )
        if seed >= FIRST_BULK_SEED and seed % 8 == 6:
            config = _with_large_moves(config)
        if seed >= FIRST_BULK_SEED and seed % 10:
            config = _with_hubs(config)
    else:
        config = draw_config(seed, schedule)
    if seed < FIRST_BULK_SEED or seed % 3 == 1:
        return config
    bulks = SeededRandom(seed, "bulks").pick((0.1, 0.5))
    packed = SeededRandom(seed, "packed").pick((1.0, 0.0, 0.5, 1.0))
    choices = BULK_CHOICES | HELD_BACK_CHOICES
    thresholds = {name: SeededRandom(seed, name).pick(values) for name, values in choices.items()}
    habits = replace(config.habits, bulks=bulks, packed=packed)
    return replace(config, habits=habits, tight=config.tight | thresholds)


def cross_config(seed: int, schedule: list[Fault] | None = None) -> Config:
    rng = SeededRandom(seed, "clusters")
    base_config = draw_config(seed, schedule=[])
    limits: Limits = base_config.topology.limits
    limits = replace(limits, batch_bytes=max(BATCH_BYTES_MIN, limits.batch_bytes))
    nodes_per_cluster = rng.pick((1, 3, 3, 3))
    if nodes_per_cluster == 3 and SeededRandom(seed, "five").chance(0.15):
        nodes_per_cluster = 5
    topology = topology_of(
        nodes_per_cluster,
        accounts=12,
        balance=rng.pick((20, 60, 1_000)),
        limits=limits,
        clusters=rng.pick((2, 3)),
    )
    probability_per_kind = rng.pick((0.1, 0.3, 0.7))
    fault_kinds = tuple(rng.subset(KINDS, probability_per_kind))
    if not CRASHES.intersection(fault_kinds) and SeededRandom(seed, "crash").chance(0.6):
        fault_kinds = (*fault_kinds, SeededRandom(seed, "crash", 1).pick(sorted(CRASHES)))
    members = topology.clusters[0].members
    if len(members) == 1:  # leave out the faults that need peers, such as cut links and lost disks
        fault_kinds = tuple(
            kind for kind in fault_kinds if kind in ("crash", "pause", "slow_disk", "reset_connections")
        )
    gap_us = rng.pick((100_000, 400_000))
    if schedule is None:
        schedule = draw_for_clusters(seed, topology, fault_kinds, gap_us, FAULTS_UNTIL_US)
    cross_cluster_share = rng.pick((0.3, 0.8))
    client_habits = replace(base_config.habits, cross=cross_cluster_share)
    return replace(
        base_config,
        topology=topology,
        schedule=schedule,
        habits=client_habits,
        audit_every_us=rng.pick((20_000, 100_000)),
    )


def _with_hubs(config: Config) -> Config:
    """In most runs, make many transfers with enough money meet at a few accounts, so that convoys form."""
    habits = config.habits
    config = replace(config, had_convoys=True)
    if SeededRandom(config.seed, "hubs").chance(0.3):
        return config
    habits = replace(
        habits, window=12, cross=0.8, odd=min(habits.odd, 0.15), hot_accounts=min(habits.hot_accounts, 10)
    )
    topology = replace(config.topology, initial_balance=max(config.topology.initial_balance, 120))
    return replace(config, habits=habits, topology=topology)


def _with_large_moves(config: Config) -> Config:
    rng, small = SeededRandom(config.seed, "large moves"), config.topology
    topology = topology_of(
        len(small.clusters[0].members),
        LARGE_MOVE_ACCOUNTS,
        small.initial_balance,
        replace(small.limits, batch_bytes=rng.pick((BATCH_BYTES_MIN, 8_192, 16_384, Limits().batch_bytes))),
        len(small.clusters),
    )
    return replace(config, topology=topology, large_move_every=rng.pick((2, 4, 10)))


def draw_for_clusters(
    seed: int, topology: Topology, kinds: tuple[str, ...], gap_us: int, until_us: int
) -> list[Fault]:
    """Generate the random faults of all clusters, sorted by time.

    Each cluster's faults come from a separate seed, made of the run's seed and the cluster id.
    """
    faults = [
        fault
        for cluster in topology.clusters
        for fault in draw(seed << 8 | cluster.id, cluster.members, kinds, gap_us, until_us)
    ]
    return sorted(faults, key=lambda fault: fault.at_us)
