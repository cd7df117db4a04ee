"""Generates a trace with what real ones have: communities, hubs, newcomers and drift."""

from pathlib import Path
from typing import Final

import numpy as np

from consensus.redistribution.partitioner.traffic import Ints

COMMUNITY_SIZE: Final = 25
COMMUNITIES_PER_HUB: Final = 10
STEPS: Final = 10
HUB_SHARE: Final = 0.15
NEWCOMER_SHARE: Final = 0.1
STRANGER_SHARE: Final = 0.03
DRIFT_SHARE: Final = 0.03
"""The share of the regulars that change their community in each of ``STEPS`` parts of the trace."""


def generate(transfers: int, regulars: int = 3_000, seed: int = 0) -> Ints:
    """A row (payer, payee) for each transfer, with accounts from 0.

    Regulars mostly pay within their community. A hub pays the regulars of some communities, and newcomers,
    which are never seen again.
    """
    rng = np.random.default_rng(seed)
    hubs = -(-regulars // (COMMUNITY_SIZE * COMMUNITIES_PER_HUB))
    seats = rng.permutation(regulars)  # a community is a run of seats
    parts, next_newcomer = [], regulars + hubs
    for rows in np.array_split(np.arange(transfers), STEPS):
        seat, kind = rng.integers(regulars, size=len(rows)), rng.random(len(rows))
        neighbour = (
            seat
            - seat % COMMUNITY_SIZE
            + (seat + rng.integers(1, COMMUNITY_SIZE, len(rows))) % COMMUNITY_SIZE
        )
        stranger = seat + rng.integers(1, regulars, len(rows))
        payers = seats[np.where(kind > 1 - STRANGER_SHARE, stranger, neighbour) % regulars]
        payees = seats[seat]
        from_hub = kind < HUB_SHARE + NEWCOMER_SHARE
        payers[from_hub] = regulars + seat[from_hub] // (COMMUNITY_SIZE * COMMUNITIES_PER_HUB)
        to_newcomer = np.flatnonzero(kind < NEWCOMER_SHARE)
        payees[to_newcomer] = next_newcomer + np.arange(len(to_newcomer))
        next_newcomer += len(to_newcomer)
        parts.append(np.column_stack((payers, payees)))
        drifting = rng.choice(regulars, int(DRIFT_SHARE * regulars), replace=False)
        seats[drifting] = seats[np.roll(drifting, 1)]
    return np.concatenate(parts)


def write(path: Path, pairs: Ints) -> None:
    rows = (f"{at},a{payer},a{payee},1\n" for at, (payer, payee) in enumerate(pairs.tolist()))
    path.write_text("timestamp,sender,receiver,amount\n" + "".join(rows), encoding="ascii")
