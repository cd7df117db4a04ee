"""Generates random configurations for runs with several clusters."""

from __future__ import annotations

from typing import Final

import msgspec

from consensus.protocol.topology import Limits
from consensus.simulation.config import Config, draw_config, topology_of
from consensus.simulation.schedule import KINDS, Fault, draw
from consensus.simulation.seeded_random import SeededRandom

FAULTS_UNTIL_US: Final = 20_000_000
SEVERAL: Final = 0.9
"""Share of the runs with more than one cluster."""
MOVES_EVERY_US: Final = (3_000, 10_000, 10_000, 40_000)
"""The intervals between migrations from which a run picks one."""
RESTARTS: Final = (0.0, 0.0, 0.01, 0.05)
"""The values from which ``Habits.restarts``, the probability of a client restart per tick, is picked."""
CRASHES: Final = frozenset({"crash", "crash_leader", "crash_all"})
"""Faults that restart nodes. Most runs have one of them."""
BATCH_BYTES_MIN: Final = 2_048
"""The smallest ``batch_bytes`` that a topology allows. It is enough for the largest transaction."""


def draw_run(seed: int, schedule: list[Fault] | None = None) -> Config:
    """The configuration for ``seed``, with one or more clusters. ``schedule`` replaces the random faults."""
    if not SeededRandom(seed, "several").chance(SEVERAL):
        return draw_config(seed, schedule)
    config = cross_config(seed, schedule)
    every_us = SeededRandom(seed, "moves").pick(MOVES_EVERY_US)
    habits = msgspec.structs.replace(config.habits, restarts=SeededRandom(seed, "restarts").pick(RESTARTS))
    return msgspec.structs.replace(config, move_every_us=every_us, habits=habits)


def cross_config(seed: int, schedule: list[Fault] | None = None) -> Config:
    """A configuration with two or three clusters, cross-cluster transactions, audits and faults."""
    rng = SeededRandom(seed, "clusters")
    base = draw_config(seed, schedule=[])
    limits: Limits = base.topology.limits
    limits = msgspec.structs.replace(limits, batch_bytes=max(BATCH_BYTES_MIN, limits.batch_bytes))
    nodes = rng.pick((1, 3, 3, 3))
    if nodes == 3 and SeededRandom(seed, "five").chance(0.15):
        nodes = 5
    topology = topology_of(
        nodes, accounts=12, balance=rng.pick((20, 60, 1_000)), limits=limits, clusters=rng.pick((2, 3))
    )
    kinds = tuple(rng.subset(KINDS, rng.pick((0.1, 0.3, 0.7))))
    if not CRASHES.intersection(kinds) and SeededRandom(seed, "crash").chance(0.6):
        kinds = (*kinds, SeededRandom(seed, "crash", 1).pick(sorted(CRASHES)))
    members = topology.clusters[0].members
    if len(members) == 1:  # a lone node has no peers to be cut off from, or to be rebuilt by
        kinds = tuple(kind for kind in kinds if kind in ("crash", "pause", "slow_disk", "reset_connections"))
    gap_us = rng.pick((100_000, 400_000))
    if schedule is None:
        # Each cluster draws its faults from a separate seed, which combines the run's seed and its id.
        faults = [
            fault
            for cluster in topology.clusters
            for fault in draw(seed << 8 | cluster.id, cluster.members, kinds, gap_us, FAULTS_UNTIL_US)
        ]
        schedule = sorted(faults, key=lambda fault: fault.at_us)
    habits = msgspec.structs.replace(base.habits, cross=rng.pick((0.3, 0.8)))
    return msgspec.structs.replace(
        base,
        topology=topology,
        schedule=schedule,
        habits=habits,
        audit_every_us=rng.pick((20_000, 100_000)),
    )
