"""Patches the limits in ``consensus.core`` to small values, so that simulated runs often hit them."""

import importlib
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Final

from consensus.simulation.seeded_random import SeededRandom

CHOICES: Final[dict[str, tuple[int, ...]]] = {
    "consensus.core.paxos.acceptor:AHEAD_SLOTS_MAX": (6, 4_096),
    "consensus.core.paxos.acceptor:WATERMARK_RECORD_SLOTS": (1, 5, 256),
    "consensus.core.paxos.acceptor:CHUNK_BYTES": (300, 2_000, 1 << 16),
    "consensus.core.paxos.paxos:CHUNK_BYTES": (300, 2_000, 1 << 16),
    "consensus.core.paxos.paxos:FETCH_SLOTS_MAX": (1, 3, 1_024),
    "consensus.core.replica.replica:APPLY_SLOTS_MAX": (1, 3, 64),
    "consensus.core.replica.replica:EARLY_REQUESTS_MAX": (1, 2_000),
    "consensus.core.replica.reads:READS_WAITING_MAX": (2, 20_000),
    "consensus.core.replica.transfer:BLOCK_ROWS": (3, 500),
    "consensus.core.replica.transfer:CHUNK_STREAM_BYTES": (200, 3_000, 48 << 10),
    "consensus.core.replica.transfer:OUTGOING_TRANSFERS_MAX": (1, 2),
    "consensus.core.replica.transfer:SEND_IDLE_US": (150_000, 5_000_000),
    "consensus.core.bank.state:VIEWS_MAX": (2, 1_000),
    "consensus.core.bank.machine:HASH_EVERY_SLOTS": (3, 1_000),
}
"""The values that each limit may have, keyed by ``module:constant``. The last is the production value."""
BULK_CHOICES: Final[dict[str, tuple[int, ...]]] = {
    "consensus.core.bank.bulk:ARRAYS_MIN": (0, 4, 40),
    "consensus.protocol.messages.bulk:WIDE_ACCOUNTS": (2, 5, 128),
}
"""The values that each size threshold of bulks may have, keyed by ``module:constant``.

Every run with bulks picks one value for each.
"""
HELD_BACK_CHOICES: Final[dict[str, tuple[int, ...]]] = {"consensus.core.context:HELD_BACK_MAX": (1, 4, 32)}
"""The values that ``HELD_BACK_MAX`` may have in a run with bulks or storms.

That limit says for how many slots or migrations one cluster's unfinished work may keep the other clusters
from deleting their records.
"""
SESSION_LIMIT_NAMES: Final = (
    "consensus.core.bank.machine:SESSIONS_MAX",
    "consensus.core.bank.migration_rules:SESSIONS_MAX",
    "consensus.core.replica.admission:SESSIONS_MAX",
)
"""The limit on client sessions, in each module that has a copy of it. All copies must get the same value."""


def draw_small_limits(draws: SeededRandom) -> dict[str, int]:
    """Pick the limits that one run lowers, and return their new values by ``module:constant``.

    Half of the runs lower only a few limits, and the other half lower most of them.
    """
    probability_per_limit = draws.pick((0.1, 0.6))
    small_limits = {
        name: draws.pick(choices[:-1])
        for name, choices in CHOICES.items()
        if draws.chance(probability_per_limit)
    }
    if draws.chance(0.2):
        sessions_max = draws.between(5, 9)
        small_limits |= dict.fromkeys(SESSION_LIMIT_NAMES, sessions_max)
    return small_limits


@contextmanager
def tightened(values: dict[str, int]) -> Iterator[None]:
    with ExitStack() as stack:
        for name, value in values.items():
            module_name, attribute = name.split(":")
            module = importlib.import_module(module_name)
            stack.callback(setattr, module, attribute, getattr(module, attribute))
            setattr(module, attribute, value)
        yield
