"""What a seed draws before its run begins.

Each seed leaves out some kinds of load and fault altogether, because one kind can hide the defects of
another: a single transfer interrupts the stream of bulks that would have starved a read.
"""

from dataclasses import dataclass, replace
from random import Random

from consensus.protocol.types import AMOUNT_MAX, BALANCE_MAX, LEGS_MAX, SESSIONS_MAX
from consensus.simulation.small_limits import HELD_BACK_CHOICES, SESSION_LIMIT_NAMES
from tests.virtual.bank import Setup
from tests.virtual.faults import KINDS, TROUBLES

WIDE_ACCOUNTS = "consensus.protocol.messages.bulk:WIDE_ACCOUNTS"
HELD_BACK_MAX = "consensus.core.context:HELD_BACK_MAX"
THRESHOLDS = {
    "consensus.core.bank.bulk:ARRAYS_MIN": (1, 8),
    WIDE_ACCOUNTS: (2, 8),
    "consensus.client.bulks.bulk_call:WINDOW": (100, 500),
    "consensus.client.bulks.bulk_call:SMALL": (4,),
    "consensus.client.bulks.bulk_call:BULK_MAX": (40, 200),
    "consensus.client.delivery.settling:ROUND_S": (0.05,),
    "consensus.client.bulks.canaries:RENEW_S": (0.5,),
    "consensus.core.replica.transfer:CHUNK_STREAM_BYTES": (1_000,),
    "consensus.storage.checkpoint:PIECE_ROWS": (50,),
    "consensus.supervisor.consistent_cut:ROWS_PER_REQUEST": (100,),
    "consensus.redistribution.mover:BASELINE_WAIT_S": (0.1,),
}
"""Each has one of these values in half of the seeds, and its own in the others."""
SMALL_HISTORY = {
    "consensus.node.notes:BLOCK_ROWS": 30,
    "consensus.node.history:CHUNK_BYTES": 2_000,
    "consensus.client.statements.account_changes:LINES_MAX": 25,
}
"""These hold for the odd seeds."""
FIRST_TROUBLED_SEED = 2_000
"""From here on, some seeds have ``TROUBLES``. Tests rely on the runs of the earlier ones."""
SKEWS_S = (0, 0, 0.05, 2, -2, 3_600)


@dataclass(frozen=True)
class Plan:
    setup: Setup
    load_s: float
    amount_max: int
    tellers: int
    """Programs that send single transfers, up to ``wave`` at a time."""
    wave: int
    wave_wait_s: float | None
    """After this time, a teller sends its next wave although the last one has not ended."""
    teller_pattern: str
    payers: int
    """Programs that call ``transfer_many``."""
    payer_pattern: str
    moves: bool
    backups: bool
    faults: tuple
    fault_gap_s: float
    has_bad_saves: bool
    """Whether ``save`` functions are slow, and programs are killed in them."""
    cancels: bool
    """Whether programs cancel their calls."""
    legs_max: int = 3
    """One in ten transactions of a teller has more than two legs, and up to so many."""
    rush: int = 0
    """So many transfers to one receiver arrive at once, and wide transactions queue behind them."""
    restores_past_unsent_frames: bool = False
    """Whether a last restore happens while a payer, whose sessions are in the backup, cannot send."""
    new_owner_dies: bool = False
    """Whether the hub's new cluster loses its majority when the former one dies."""

    has_resolver: bool = False
    """Whether a second process resolves transfers that the tellers are still waiting for."""

    @property
    def is_troubled(self):
        return not set(self.faults).isdisjoint(TROUBLES)

    @property
    def sessions_max(self):
        return self.setup.constants.get(SESSION_LIMIT_NAMES[0], SESSIONS_MAX)

    @property
    def evicts(self):
        return self.sessions_max < SESSIONS_MAX


def draw_plan(seed):
    plan, random = _draw_load(seed), Random(f"queues {seed}")
    troubles = Random(f"troubles {seed}")
    if seed >= FIRST_TROUBLED_SEED and plan.wave_wait_s is None and troubles.random() < 0.5:
        return _with_troubles(plan, troubles)
    if random.random() < 0.1:
        faults = ("stalled_participant",) if random.random() < 0.7 else ()
        return _as_rush(plan, random.choice((1_000, 1_000, 2_500)), faults)
    plan = replace(plan, legs_max=random.choice((3, 3, LEGS_MAX)))
    if plan.moves and plan.wave_wait_s is None and random.random() < 0.25:
        plan = replace(plan, faults=("dead_former_owner",), has_bad_saves=False)
    return _with_silences(plan, Random(f"silences {seed}"))


def _with_troubles(plan, random):
    """Few kinds of faults and a light load, on clusters that have peers."""
    faults = tuple(random.sample(TROUBLES, random.choice((1, 1, 2))))
    faults += tuple(random.sample(KINDS, random.choice((0, 0, 1))))
    clusters = min(plan.setup.clusters, random.choice((1, 2, 2, 3)))
    accounts = plan.setup.accounts // plan.setup.clusters * clusters
    limits = plan.setup.limits | ({"checkpoint_slots": 15} if "damage" in faults else {})
    nodes = max(3, plan.setup.nodes)
    return replace(
        plan,
        setup=replace(plan.setup, clusters=clusters, accounts=accounts, nodes=nodes, limits=limits),
        load_s=2.0,
        tellers=1,
        wave=random.choice((3, 8)),
        payers=min(plan.payers, random.choice((0, 1))),
        moves=plan.moves and clusters > 1,
        backups=plan.backups or "lag" in faults,
        faults=faults,
        has_resolver=random.random() < 0.5,
    )


def _with_silences(plan, random):
    plan.setup.constants[HELD_BACK_MAX] = random.choice(HELD_BACK_CHOICES[HELD_BACK_MAX])
    return replace(
        plan,
        restores_past_unsent_frames=plan.backups and random.random() < 0.5,
        new_owner_dies="dead_former_owner" in plan.faults and random.random() < 0.5,
    )


def _draw_load(seed):
    random = Random(f"plan {seed}")
    pick = random.choice
    tellers = pick((0, 1, 1, 2, 2, 3))
    payers = pick((0, 0, 1, 2)) if tellers else 2
    is_payroll = payers and random.random() < (0.2 if tellers else 0.6)
    setup = _draw_setup(random, is_payroll)
    setup.constants.update(SMALL_HISTORY if seed % 2 else {})
    setup.constants["consensus.client.exports.history_export:SILENCE_MAX_S"] = (
        0.5  # so that faults outlast it
    )
    faults = tuple(random.sample(KINDS, pick((0, 0, 1, 3, len(KINDS)))))
    if random.random() < 0.05:
        faults = ("rollout",)
    plan = Plan(
        setup,
        load_s=1.5 if faults or not tellers else 0.8,
        amount_max=pick((3, min(AMOUNT_MAX, setup.balance // 2))),
        tellers=tellers,
        wave=pick((8, 12, 20)),
        wave_wait_s=None,
        teller_pattern=pick(("hub", "hub", "from hub", "to hub", "zipf", "zipf", "few")),
        payers=payers,
        payer_pattern="payroll" if is_payroll else pick(("uniform", "zipf", "hub")),
        moves=setup.clusters > 1 and random.random() < 0.4,
        backups=random.random() < 0.3,
        faults=faults,
        fault_gap_s=pick((0.1, 0.4)),
        has_bad_saves=bool(faults) and random.random() < 0.4,
        cancels=bool(faults) and random.random() < 0.3,
    )
    if random.random() < 0.3:
        processes = (*setup.topology().nodes, "teller 0", "payer 0", "mover", "restorer")
        plan = replace(plan, setup=replace(setup, skews_s={name: pick(SKEWS_S) for name in processes}))
    if tellers and setup.clusters > 2 and random.random() < 0.3:
        return _as_stream(plan, pick(("market", "market", "market", "hub")), ("dead_coordinator",))
    if tellers and setup.clusters > 1 and plan.setup.skews_s and random.random() < 0.3:
        return _as_stream(replace(plan, setup=replace(plan.setup, far_s=0.015)), "hub", ())
    return plan


def _as_stream(plan, pattern, faults):
    """The tellers wait for no answers, and go on for longer than a transfer may wait behind convoys."""
    return replace(
        plan,
        setup=replace(plan.setup, balance=max(plan.setup.balance, 10**6)),
        load_s=1.5,
        amount_max=3,
        tellers=2,
        wave=12,
        wave_wait_s=0.02,
        teller_pattern=pattern,
        payers=0,
        faults=faults,
        has_bad_saves=False,
        cancels=False,
    )


def _as_rush(plan, count, faults):
    """The load lasts longer than any waiter may wait. Small clusters and large batches keep it cheap."""
    setup = replace(
        plan.setup,
        clusters=3,
        nodes=1,
        accounts=120,
        balance=10**6,
        far_s=0.015,
        timings={"lock_wait_ms": 100, "twopc_ms": 250},
        limits={},
        constants={},
    )
    quiet = {"has_bad_saves": False, "cancels": False, "moves": False, "backups": False}
    return replace(plan, setup=setup, load_s=1.1, tellers=0, payers=0, rush=count, faults=faults, **quiet)


def _draw_setup(random, is_payroll):
    """A payroll is a stream of wide bulks to a distant cluster, which keeps its accounts locked."""
    pick = random.choice
    clusters = random.choices((1, 2, 3, 4), weights=(1, 9, 9, 1))[0]
    accounts = clusters * pick((10, 40, 40, 200))
    constants = {name: pick(values) for name, values in THRESHOLDS.items() if random.random() < 0.5}
    if random.random() < 0.25:
        constants |= dict.fromkeys(SESSION_LIMIT_NAMES, pick((8, 16, 24)))
    if is_payroll:
        constants[WIDE_ACCOUNTS] = 8
    near_s = pick((0.0005, 0.002))
    return Setup(
        clusters,
        nodes=pick((1, 3, 3, 3, 5) if clusters <= 2 else (1, 3, 3)),
        accounts=accounts,
        balance=pick((10, 10**6, 2**31, BALANCE_MAX // accounts)),
        near_s=near_s,
        far_s=pick((0.01, 0.015) if is_payroll else (near_s, 0.005, 0.015)),
        sync_s=pick((0.002, 0.005)),
        lease=random.random() < 0.3,
        init=random.random() < 0.2,
        timings={"lock_wait_ms": pick((100, 250))},
        limits={
            "batch_bytes": pick((2_048, 8_192, 49_152, 49_152)),
            "batch_transactions": pick((4, 512, 512)),
            "window_slots": pick((1, 8, 8)),
            "checkpoint_slots": pick((15, 60, 10_000, 10_000)),
            "retain_slots": pick((2, 4_096)),
        },
        constants=constants,
    )
