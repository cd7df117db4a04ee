"""Generates the random configuration of a run with storms, which are bursts of faults (``storms.py``).

Each seed uses only a few kinds of faults and load. Cluster 1 has the storms. The others have one node each,
which makes a run cheap. Clients are nearly idle, so that each leader fills only a few slots. A cut-off old
leader can then have proposals in slots that its successor has not filled, which tests primary order.
"""

from typing import Final

from msgspec.structs import replace

from consensus.protocol.topology import Cluster, Limits, Node, Timings, Topology
from consensus.simulation.client_requests import Habits
from consensus.simulation.config import Config, Weather
from consensus.simulation.network import Profile
from consensus.simulation.schedule import DAMAGE, Fault
from consensus.simulation.seeded_random import SeededRandom
from consensus.simulation.small_limits import HELD_BACK_CHOICES, SESSION_LIMIT_NAMES, draw_small_limits

MS: Final = 1_000
DEPOSALS, RECOVERIES = "deposals", "recoveries"
"""The two themes of storms (bursts of faults): leaders are deposed, or nodes lose their memory and files."""


def stormy_config(seed: int, schedule: list[Fault] | None = None, theme: str = "") -> Config:
    """The configuration of a run with storms for ``seed``. The faults of ``schedule`` are injected too.

    ``theme`` says whether the storms mainly depose leaders or damage disks. If it is empty, the seed decides.
    """
    theme = theme or SeededRandom(seed, "theme").pick((DEPOSALS, DEPOSALS, RECOVERIES))
    rng, is_recovery = SeededRandom(seed, "stormy", theme), theme == RECOVERIES
    weather = _draw_recoveries(rng) if is_recovery else _draw_deposals(rng)
    tight = {name: rng.pick(values) for name, values in HELD_BACK_CHOICES.items()}
    if rng.chance(0.3):
        tight |= {name: to for name, to in draw_small_limits(rng).items() if name not in SESSION_LIMIT_NAMES}
    if weather.evicts:
        tight |= dict.fromkeys(SESSION_LIMIT_NAMES, rng.between(5, 9))
    cluster_count = rng.pick((1, 1, 2) if is_recovery else (2, 2, 3))
    topology = _draw_topology(rng, cluster_count, truncates=rng.chance(0.9 if is_recovery else 0.2))
    # These have their own stream of random numbers, so that they change no other choice of a seed.
    extras = SeededRandom(seed, "stormy extras")
    if weather.damage in DAMAGE and "replace" not in weather.strikes and is_recovery and extras.chance(0.4):
        weather = replace(weather, damage="spoil_journal_file")
    if not is_recovery and extras.chance(0.3):  # a move then takes several chunks
        topology = replace(topology, limits=replace(topology.limits, batch_bytes=2_048))
    accounts = topology.clusters[0].last_account
    habits = Habits(
        window=rng.pick((1, 2, 4)),
        tick_min_us=5 * MS,
        tick_max_us=rng.pick((20, 80)) * MS,
        retry_us=rng.pick((40, 150)) * MS,
        deadline_us=rng.pick((300, 3_000, 3_000, 3_000)) * MS,
        reads=rng.pick((0.0, 0.0, 0.0, 0.3)),
        odd=rng.pick((0.0, 0.0, 0.3)),
        new_session=0.2 if weather.evicts else 0.0,
        hot_accounts=accounts,
        cross=rng.pick((0.3, 0.9)),
        restarts=rng.pick((0.0, 0.0, 0.0, 0.02)),
        bulks=rng.pick((0.0, 0.0, 0.0, 0.0, 0.3)),
        packed=0.7,
    )
    has_moves = cluster_count > 1 and rng.chance(0.7)
    return Config(
        seed,
        topology,
        Profile(delay_spread_us=rng.pick((400, 400, 3_000))),
        habits,
        clients=1,
        schedule=schedule or [],
        segment_bytes=rng.pick((2_048, 65_536, 65_536)) if is_recovery else 65_536,
        sync_us=rng.pick((100, 1_000)),
        hash_every=50,
        checkpoint_rows=50,
        tight=tight,
        audit_every_us=rng.pick((0, 0, 0, 150 * MS)),
        move_every_us=rng.pick((60, 200)) * MS if has_moves else 0,
        turn_us=50,  # a sleeper has no timers, so it proposes only at the end of a turn
        had_convoys=rng.pick((False, True)),
        move_accounts_max=rng.pick((4, accounts // 2, accounts)),
        weather=weather,
    )


def _draw_deposals(rng: SeededRandom) -> Weather:
    return Weather(
        strikes=("sleep", "sleep", "sleep", rng.pick(("sleep", "sleep", "crash", "stall", "isolate"))),
        strikes_max=rng.pick((2, 3, 4)),
        rare_us=rng.pick((30, 200)) * MS,
        calm_us=rng.pick((200, 400)) * MS,
        rests=0.1,
        hinders_far=rng.pick((0.15, 0.3)),
        hinders_near=rng.pick((0.0, 0.0, 0.0, 0.1)),
        repeats=rng.pick((0.0, 0.02, 0.15)),
        rush=rng.pick((4, 30, 60)),
        head_start_us=rng.pick((0, 5, 90)) * MS,
        evicts=rng.chance(0.1),
    )


def _draw_recoveries(rng: SeededRandom) -> Weather:
    """Generate the storm settings for a run that damages disks, and may replace a node's machine.

    A simulated replacement keeps its generation number (life) only in its files, whereas a real one can read
    it from the topology. A damaged file could lose that number, so a run with replacements only loses whole
    disks.
    """
    has_replacements = rng.chance(0.15)
    others = rng.subset(("sleep", "sleep", "stall", "stall", "crash", "isolate"), 0.6)
    damage = rng.pick((*DAMAGE, "lose_journal_file", "lose_checkpoint", "lose_checkpoint"))
    return Weather(
        strikes=("damage", *others, *["replace"] * has_replacements),
        strikes_max=rng.pick((3, 5)),
        rare_us=rng.pick((200, 1_000)) * MS,
        calm_us=rng.pick((20, 300)) * MS,
        rests=0.7,
        aftershocks=0.7,
        hinders_far=0.1,
        hinders_near=rng.pick((0.1, 0.3)),
        repeats=rng.pick((0.1, 0.4)),
        rush=rng.pick((8, 30)),
        damage="lose_disk" if has_replacements else damage,
    )


def _draw_topology(rng: SeededRandom, cluster_count: int, truncates: bool) -> Topology:
    sizes, accounts = [rng.pick((3, 5)), *[1] * (cluster_count - 1)], rng.pick((12, 40, 120))
    clusters = []
    for index, size in enumerate(sizes):
        members = tuple(Node(sum(sizes[:index]) + i, "simulated", i) for i in range(1, size + 1))
        clusters.append(Cluster(index + 1, members, index * accounts + 1, (index + 1) * accounts))
    timings = Timings(batch_delay_ms=rng.pick((0.0, 2.0)), twopc_ms=rng.pick((200, 500)))
    limits = Limits(
        window_slots=rng.pick((8, 32, 64)),
        checkpoint_slots=rng.pick((3, 10)) if truncates else 200,
        retain_slots=rng.pick((0, 4, 4_096, 4_096)) if truncates else 4_096,
    )
    return Topology(tuple(clusters), rng.pick((200, 10_000)), timings, limits, lease=rng.chance(0.2))
