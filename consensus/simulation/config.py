"""Generates a simulated run's configuration from its seed: cluster size, limits, network, clients, faults.

Each run enables only some kinds of faults, and uses a different mixture of settings. This is swarm testing
(Groce et al., 2012), which finds more bugs than enabling all faults in every run.
"""

from typing import Final

import msgspec

from consensus.protocol.topology import Cluster, Limits, Node, Timings, Topology
from consensus.simulation.client_requests import Habits
from consensus.simulation.network import Profile
from consensus.simulation.schedule import DAMAGE, KINDS, Fault, draw
from consensus.simulation.seeded_random import SeededRandom
from consensus.simulation.small_limits import SESSION_LIMIT_NAMES, draw_small_limits

FAULTS_UNTIL_US: Final = 120_000_000
"""Faults are generated up to this virtual time. That suffices, since runs reach their step limit earlier."""
BATCH_DELAYS_MS: Final = (0.0, 2.0, 2.0, 5.0)
TURNS_US: Final = (0, 0, 200, 2_000)
LAZY_SHARE: Final = 0.7
"""Share of the runs in which ``Config.lazy`` is set, so that nodes defer heartbeats as real nodes do."""


class Weather(msgspec.Struct, frozen=True):
    """The settings for a run's storms, which are bursts of faults (``storms.py``).

    Each storm injects up to ``strikes_max`` faults, of the kinds in ``strikes``.
    """

    strikes: tuple[str, ...]
    strikes_max: int
    rare_us: int
    """How long a kind of message or record must have been absent to count as fully rare.

    A storm injects a fault just as a node sends or writes something. The chance of that grows with the time
    since the same kind last occurred, up to this time.
    """
    calm_us: int
    """The mean time between two storms."""
    rests: float
    """The share of the storms that are followed by a *rest*: a period without faults and without requests."""
    hinders_far: float
    """The share of the types of messages between clusters that storms usually delay or drop."""
    hinders_near: float
    """The share of the types of messages within a cluster that storms usually delay or drop."""
    repeats: float
    """The chance that a message is delivered again once its receiver has deleted the record it concerns."""
    rush: int
    """Roughly the most transactions that a client begins in quick succession when a storm injects a fault."""
    aftershocks: float = 0.0
    """The chance of a further fault at a *sleeper* (a cut-off leader without timers) just as it wakes."""
    head_start_us: int = 0
    """How much earlier a cut-off old leader gets a message from another cluster than the rest of its cluster.

    The old leader can then answer before its successor does.
    """
    evicts: bool = False
    damage: str = "lose_disk"
    """The kind of disk fault that a storm injects when it damages a node's disk."""


class Config(msgspec.Struct, frozen=True):
    """Everything that determines a run, besides the code."""

    seed: int
    topology: Topology
    profile: Profile = Profile()
    habits: Habits = Habits()
    clients: int = 2
    """Number of clients per cluster."""
    schedule: list[Fault] = []
    segment_bytes: int = 8_192
    sync_us: int = 300
    """Minimum duration of a disk sync."""
    drift_ppm: int = 0
    hash_every: int = 1
    """Interval, in slots, at which the state hashes of the replicas are compared.

    They are also compared whenever a replica applies several slots in one step.
    """
    wire: bool = False
    """Whether every message is encoded and decoded, instead of being passed as an object."""
    checkpoint_rows: int = 20
    tight: dict[str, int] = {}
    """Reduced values for some limits in ``consensus.core``, by the name of the constant."""
    audit_every_us: int = 0
    """Interval between audits, which sum the money in all clusters; 0 disables them."""
    move_every_us: int = 0
    """Interval between migrations of accounts to another cluster; 0 disables them."""
    turn_us: int = 0
    """Maximum duration of one iteration of a node's event loop.

    Inputs that arrive within one iteration are processed together. With 0, each input is processed on
    arrival.
    """
    left_down: bool = False
    """Whether the final liveness check first runs with a minority of the nodes down, then with all up."""
    lazy: bool = False
    """Whether nodes defer idle heartbeats until they have other work (ADR 78)."""
    large_move_every: int = 0
    """The interval, in migrations, at which all accounts move between all clusters at once; 0 for never."""
    has_convoys: bool = True
    """Whether leaders use the real bank's wound-wait and convoys, instead of the sandbox's wait-die."""
    had_convoys: bool = False
    """The value of ``has_convoys`` for this seed up to release 0.12. Failed runs stored then need it."""
    move_accounts_max: int = 4
    """The most accounts in an ordinary migration."""
    weather: Weather | None = None


def topology_of(
    nodes: int,
    accounts: int,
    balance: int,
    limits: Limits | None = None,
    clusters: int = 1,
    lease: bool = False,
    batch_delay_ms: float = Timings().batch_delay_ms,
) -> Topology:
    """Build a topology of equal clusters, each with ``nodes`` replicas and ``accounts`` accounts."""
    cluster_list: list[Cluster] = []
    for index in range(clusters):
        members = tuple(Node(index * nodes + i, "simulated", i) for i in range(1, nodes + 1))
        first_account, last_account = index * accounts + 1, (index + 1) * accounts
        cluster_list.append(Cluster(index + 1, members, first_account, last_account))
    is_large = nodes > 3
    timings = Timings(
        election_min_ms=200 if is_large else Timings().election_min_ms,
        election_max_ms=400 if is_large else Timings().election_max_ms,
        batch_delay_ms=batch_delay_ms,
        # This delay is short, so that a leader announces chosen slots in a Commit message before its next
        # heartbeat is due.
        commit_delay_ms=5,
    )
    return Topology(tuple(cluster_list), balance, timings, limits or Limits(), lease)


def draw_config(seed: int, schedule: list[Fault] | None = None) -> Config:
    rng = SeededRandom(seed, "config")
    node_count = rng.pick((3, 3, 3, 3, 3, 5, 5, 1))
    account_count, initial_balance = rng.pick((12, 40, 130)), rng.pick((5, 60, 1_000))
    limits = _draw_limits(rng)
    has_lease = SeededRandom(seed, "lease").chance(0.4)
    batch_delay_ms = SeededRandom(seed, "batch delay").pick(BATCH_DELAYS_MS)
    topology = topology_of(
        node_count, account_count, initial_balance, limits, lease=has_lease, batch_delay_ms=batch_delay_ms
    )
    profile = _draw_network_profile(rng)
    small_limits = draw_small_limits(rng)
    has_small_session_limit = SESSION_LIMIT_NAMES[0] in small_limits
    habits = _draw_client_habits(rng, many_sessions=has_small_session_limit)
    chance_per_kind = rng.pick((0.1, 0.3, 0.7))
    fault_kinds = tuple(rng.subset(KINDS, chance_per_kind))
    if node_count == 1:  # a single node has no peer from which to restore a damaged disk
        fault_kinds = tuple(kind for kind in fault_kinds if kind not in DAMAGE)
    fault_gap_us = rng.pick((30_000, 100_000, 400_000))
    if schedule is None:
        schedule = draw(seed, topology.clusters[0].members, fault_kinds, fault_gap_us, FAULTS_UNTIL_US)
    return Config(
        seed=seed,
        topology=topology,
        profile=profile,
        habits=habits,
        clients=rng.pick((1, 2, 4)),
        schedule=schedule,
        segment_bytes=rng.pick((2_048, 8_192, 65_536)),
        sync_us=rng.pick((100, 1_000, 6_000)),
        drift_ppm=rng.pick((0, 100, 5_000)),
        hash_every=rng.pick((1, 7, 50)),
        wire=rng.chance(0.25),
        checkpoint_rows=rng.pick((5, 50)),
        tight=small_limits,
        turn_us=SeededRandom(seed, "turns").pick(TURNS_US),
        lazy=SeededRandom(seed, "lazy").chance(LAZY_SHARE),
        left_down=rng.chance(0.5),
    )


def _draw_limits(rng: SeededRandom) -> Limits:
    return Limits(
        batch_transactions=rng.pick((2, 8, 512)),
        batch_bytes=rng.pick((400, 2_000, 49_152)),
        window_slots=rng.pick((1, 2, 8)),
        queue_transactions=rng.pick((20, 20_000)),
        checkpoint_slots=rng.pick((8, 20, 60, 200)),
        checkpoint_bytes=rng.pick((4_000, 8 << 20)),
        retain_slots=rng.pick((0, 4, 30, 4_096)),
        retain_bytes=rng.pick((2_000, 4 << 20)),
    )


def _draw_network_profile(rng: SeededRandom) -> Profile:
    return Profile(
        loss=rng.pick((0.0, 0.0, 0.005, 0.03, 0.1)),
        duplicate=rng.pick((0.0, 0.01, 0.1)),
        delay_min_us=rng.pick((20, 100, 1_000)),
        delay_spread_us=rng.pick((100, 1_000, 8_000)),
        tail=rng.pick((0.0, 0.01, 0.1)),
        tail_us=rng.pick((5_000, 60_000, 400_000)),
    )


def _draw_client_habits(rng: SeededRandom, many_sessions: bool) -> Habits:
    return Habits(
        window=rng.pick((1, 4, 12)),
        tick_min_us=rng.pick((500, 4_000)),
        tick_max_us=rng.pick((8_000, 30_000)),
        retry_us=rng.pick((40_000, 150_000)),
        deadline_us=rng.pick((300_000, 3_000_000)),
        reads=rng.pick((0.0, 0.1, 0.6)),
        odd=rng.pick((0.0, 0.15, 0.5)),
        hot_accounts=rng.pick((3, 10, 100)),
        new_session=0.1 if many_sessions else rng.pick((0.0, 0.0, 0.02)),
        stray_reads=rng.pick((0.0, 0.3)),
    )
