"""Opened accounts: where they were born, and the transaction that opens them.

The *opener* is the cluster that owns the last initial account. It gives out the ids after that one, and
answers for all ids that are still to come. docs/protocol/openings.md has the rules, and why they are safe.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from consensus.protocol.types import AccountId, ClusterId

OPENING_MAX: Final = 4_096
"""How many accounts one opening may add."""
BIRTHS_MAX: Final = 1_000
"""The most births that a bank may have. All of them must fit into one log entry of a migration."""
_OPENS: Final = 3
"""The kind of condition that marks a transaction as an opening. Its value is the number of accounts."""


class Birth(NamedTuple):
    """A range of ids that ``cluster`` has opened. It follows the previous birth, and ends at ``last``."""

    last: AccountId
    cluster: ClusterId


type Births = tuple[Birth, ...]
"""The births of a bank, in the order of their ids.

The tuple is empty until openings have begun. From then on, its first birth stands for the initial accounts,
with cluster 0. Only the opener extends it, so of any two copies, the one with the higher last id includes the
other.
"""


def is_longer(births: Births, other: Births) -> bool:
    return births[-1:] > other[-1:]


def extended(births: Births, last: AccountId, cluster: ClusterId) -> Births:
    """``births``, after ``cluster`` has opened the ids up to ``last``."""
    return (*(births[:-1] if births[-1].cluster == cluster else births), Birth(last, cluster))


def as_claims(births: Births) -> tuple[int, ...]:
    """Encode ``births`` like a shard map's hints, as flat (last account, cluster, epoch) triples.

    Their epoch is 0, which distinguishes them from hints about accounts that have moved.
    """
    return tuple([value for birth in births for value in (*birth, 0)])


def births_in(reply: Mapping[str, Any]) -> Births:
    """The births in a node's status, or in its answer to the operator's command ``map``."""
    return tuple(Birth(*row) for row in reply.get("births", ()))


def opening(last_initial: AccountId, count: int) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """The legs and conditions of the transaction that opens ``count`` accounts.

    The last initial account stands in as its payer, so that the opening is routed to the opener, and is
    retried and resolved like a payment.
    """
    return (last_initial, 0), (last_initial, _OPENS, count)


def opening_count(legs: Sequence[int], conditions: Sequence[int]) -> int:
    """How many accounts a transaction opens; 0 unless it is a well-formed opening."""
    if len(legs) != 2 or len(conditions) != 3 or not 1 <= conditions[2] <= OPENING_MAX:
        return 0
    return conditions[2] if (tuple(legs), tuple(conditions)) == opening(legs[0], conditions[2]) else 0
