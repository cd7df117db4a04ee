"""Named scenarios for the simulator, meant for study and teaching.

An ordinary run mixes all sorts of faults. A scenario concentrates on one sort.
"""

from typing import Final

import msgspec

from consensus.protocol.topology import Limits
from consensus.simulation.client_requests import Habits
from consensus.simulation.config import Config, topology_of
from consensus.simulation.multi_cluster import FAULTS_UNTIL_US, cross_config, draw_for_clusters
from consensus.simulation.network import QUIET, Profile
from consensus.simulation.schedule import Fault
from consensus.simulation.stormy_runs import DEPOSALS, RECOVERIES, stormy_config

ROUGH: Final = Profile(
    loss=0.03, duplicate=0.05, delay_min_us=100, delay_spread_us=4_000, tail=0.02, tail_us=200_000
)
UNEVEN: Final = Profile(delay_min_us=20, delay_spread_us=400, tail=0.1, tail_us=10_000)
"""A network that loses nothing, but in which a message is often overtaken by a whole transaction."""


class Scenario(msgspec.Struct, frozen=True):
    """A scenario on three clusters of ``nodes`` replicas.

    In each cluster, bursts of faults of the given ``kinds`` occur ``gap_us`` apart on average.
    """

    about: str
    kinds: tuple[str, ...] = ()
    gap_us: int = 300_000
    nodes: int = 3
    profile: Profile = QUIET
    move_every_us: int = 0
    drift_ppm: int = 0
    cross: float = 0.5
    restarts: float = 0.0
    zeros: float = 0.0
    alone: bool = False
    theme: str = ""
    """If set, the run has storms (bursts of faults) of this theme: ``deposals`` or ``recoveries``.

    All other settings of the run are then generated from the seed.
    """


SCENARIOS: Final[dict[str, Scenario]] = {
    "calm": Scenario("Nothing goes wrong."),
    "lone-client": Scenario(
        "One client sends one transaction after the other. None may abort because of a lock.",
        profile=UNEVEN,
        cross=0.8,
        alone=True,
    ),
    "leader-crashes": Scenario("Leaders crash and come back from their disks.", ("crash_leader",)),
    "power-failure": Scenario(
        "All nodes of a cluster lose power at the same time, and unsynced data is lost.", ("crash_all",)
    ),
    "partitions": Scenario(
        "Links are cut, in one or both directions, and whole nodes are isolated.",
        ("cut", "cut_one_way", "isolate", "isolate_leader", "deaf"),
    ),
    "slow-disks": Scenario("Disks are slow, or hang during a sync.", ("slow_disk", "stuck_disk_leader")),
    "lost-disks": Scenario(
        "Disks are wiped or corrupted; nodes are rebuilt from the others.",
        ("lose_disk", "flip_bit", "damage_checkpoint", "crash"),
    ),
    "rough-network": Scenario(
        "Messages are lost, duplicated, delayed and reordered.", ("lossy_link", "slow_link"), profile=ROUGH
    ),
    "wrong-clocks": Scenario(
        "Clocks drift by up to half a percent, and processes are paused.",
        ("pause", "pause_leader"),
        drift_ppm=5_000,
    ),
    "moving-accounts": Scenario(
        "Batches of accounts move between the clusters while leaders crash.",
        ("crash_leader", "isolate_leader"),
        gap_us=500_000,
        move_every_us=5_000,
    ),
    "client-restarts": Scenario(
        "Clients restart and ask how their transactions ended, while accounts move and leaders crash.",
        ("crash_leader", "isolate_leader"),
        gap_us=500_000,
        move_every_us=5_000,
        restarts=0.05,
    ),
    "zero-transfers": Scenario(
        "Zero transfers run beside payments, while accounts move, clients restart and leaders crash.",
        ("crash_leader", "isolate_leader"),
        gap_us=500_000,
        move_every_us=5_000,
        restarts=0.05,
        zeros=0.5,
    ),
    "five-replicas": Scenario(
        "Clusters of five, of which two may be down.", ("crash", "isolate", "fail", "pause"), nodes=5
    ),
    "deposed-leaders": Scenario(
        "Leaders sleep through elections and go on answering, and old messages come again.", theme=DEPOSALS
    ),
    "troubled-recoveries": Scenario(
        "Nodes lose files or are replaced, and further faults strike while they recover.", theme=RECOVERIES
    ),
}


def scenario_config(name: str, seed: int, schedule: list[Fault] | None = None) -> Config:
    scenario = SCENARIOS[name]
    if scenario.theme:
        return stormy_config(seed, schedule, scenario.theme)
    base_config = cross_config(seed, schedule=[])
    limits = Limits(checkpoint_slots=60, retain_slots=30)
    topology = topology_of(scenario.nodes, accounts=12, balance=1_000, limits=limits, clusters=3)
    if schedule is None:
        schedule = draw_for_clusters(seed, topology, scenario.kinds, scenario.gap_us, FAULTS_UNTIL_US)
    client_habits = msgspec.structs.replace(
        base_config.habits, cross=scenario.cross, window=4, hot_accounts=12, restarts=scenario.restarts,
        zeros=scenario.zeros,
    )  # fmt: skip
    if scenario.alone:
        client_habits = Habits(
            window=1, tick_min_us=20, tick_max_us=200, reads=0, odd=0.3, hot_accounts=2, cross=scenario.cross,
            alone=True,
        )  # fmt: skip
    return Config(
        seed=seed,
        topology=topology,
        profile=scenario.profile,
        habits=client_habits,
        clients=2,
        had_convoys=True,
        schedule=schedule,
        drift_ppm=scenario.drift_ppm,
        audit_every_us=base_config.audit_every_us,
        move_every_us=scenario.move_every_us,
        lazy=base_config.lazy,
    )
