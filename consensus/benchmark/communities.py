"""Generates seeded random transfers with a community structure.

A *community* is a set of accounts that mostly pay each other. Accounts are numbered from 0 here. These are
the kinds of traffic:

* ``uniform``: any account pays any other.
* ``zipf``: each account has a random rank, and is picked in proportion to 1 / rank^s (Zipf's law).
* ``planted``: accounts are assigned at random to communities of equal size. Most transfers stay inside
  a community.
* ``planted-zipf``: like ``planted``, but some accounts are used more often than others, by Zipf's law.
* ``lfr``: like ``planted-zipf``, but the sizes of the communities follow a power law (based on
  Lancichinetti, Fortunato and Radicchi 2008).
* ``multi``: like ``planted``, but each transaction has one payer and 1 to 7 payees.

:meth:`Traffic.drift` lets some accounts change their community, as happens over months.
"""

import random
from collections import defaultdict, deque
from collections.abc import Callable
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

import numpy as np
from numpy.typing import NDArray

from consensus.benchmark.generator import LoadError, Mix
from consensus.protocol.types import AccountId, ClusterId

COMMUNITY_SIZE: Final = 30
INSIDE_SHARE: Final = 0.9
LFR_INSIDE_SHARE: Final = 0.85
LFR_SIZES: Final = (10, 300)
LFR_EXPONENT: Final = 1.5
ZIPF_EXPONENT: Final = 0.99
ACTIVITY_EXPONENT: Final = 0.6
"""The Zipf exponent inside a community. A higher one would put all load on a few accounts."""
_EXPONENT_BY_KIND: Final = {
    "uniform": 0.0,
    "zipf": ZIPF_EXPONENT,
    "planted": 0.0,
    "planted-zipf": ACTIVITY_EXPONENT,
    "lfr": ACTIVITY_EXPONENT,
    "multi": 0.0,
}
KINDS: Final = tuple(_EXPONENT_BY_KIND)
"""The names of the kinds of traffic that :class:`Traffic` generates.

A kind's index is part of its random seed, so reordering the kinds would change the generated transfers.
"""
PAYEES_MAX: Final = 7
BILL_PAYEES: Final = (2, 3)
"""The fewest and the most payees of a shared bill."""
PICK_ATTEMPTS_MAX: Final = 8
SEED_MODULUS: Final = 2**64
"""Seeds are taken modulo this number, because NumPy does not accept negative seeds."""

BATCH_SIZE: Final = 4_096
WAITING_MAX: Final = 2 * BATCH_SIZE
"""The number of generated transfers that may wait for the clients of the payer's cluster.

Once a cluster's queue is longer, clients of other clusters send from it too, so that it stops growing.
"""
type OwnerLookup = Callable[[AccountId], ClusterId | None]


@dataclass(frozen=True, slots=True)
class Transfers:
    """The accounts of many transactions, in one flat array.

    Transaction i has the accounts ``accounts[start[i]:start[i + 1]]``, so ``start`` has one more element than
    there are transactions. In each transaction the payer comes first. A payee may occur twice.
    """

    start: NDArray[np.int64]
    accounts: NDArray[np.int32]

    def rows(self) -> list[list[int]]:
        """The accounts of each transaction, each of them once."""
        accounts = self.accounts.tolist()
        return [list(dict.fromkeys(accounts[start:end])) for start, end in pairwise(self.start.tolist())]


class Traffic:
    """The communities of a set of accounts, and the transfers among them."""

    def __init__(self, kind: str, accounts: int, seed: int) -> None:
        if kind not in KINDS:
            raise LoadError(f"traffic {kind!r:.40} is none of {', '.join(KINDS)}")
        if accounts < 2:
            raise LoadError(f"{accounts} accounts; a transfer needs two")
        self.kind = kind
        self.accounts = accounts
        self._rng = np.random.default_rng([seed % SEED_MODULUS, KINDS.index(kind)])
        self._inside_share = LFR_INSIDE_SHARE if kind == "lfr" else INSIDE_SHARE
        self.community: NDArray[np.int32] = self._assign_communities()
        rank = self._rng.permutation(accounts) + 1
        # An account's activity is its weight when a payer or payee is picked.
        self._activity = rank.astype(np.float64) ** -_EXPONENT_BY_KIND[kind]
        self._sort_by_community()

    def reseed(self, seed: int) -> None:
        """Draw all further transfers from ``seed``; the communities stay the same."""
        # The final 1 makes the sequence differ from the constructor's, even with the same seed.
        self._rng = np.random.default_rng([seed % SEED_MODULUS, KINDS.index(self.kind), 1])

    def transfers(self, count: int, bill_pct: float = 0.0) -> Transfers:
        """Draw ``count`` transactions. About ``bill_pct`` percent are shared bills, with several payees."""
        rng = self._rng
        payers = self._pick_by_activity(count)
        payee_counts = np.ones(count, dtype=np.int64)
        if self.kind == "multi":
            payee_counts = rng.integers(1, PAYEES_MAX + 1, count)
        elif bill_pct:
            is_bill = 100 * rng.random(count) < bill_pct
            payee_counts[is_bill] = rng.integers(*BILL_PAYEES, is_bill.sum(), endpoint=True)
        # The next three arrays have one element per payee.
        repeated_payers = np.repeat(payers, payee_counts)
        stays_inside = np.repeat(rng.random(count) < self._inside_share, payee_counts)
        payees = self._pick_by_activity(len(repeated_payers))
        if self.kind not in ("uniform", "zipf"):
            payees[stays_inside] = self._pick_in_same_community(repeated_payers[stays_inside])
        # A payer that picked itself pays the next account instead.
        pays_itself = payees == repeated_payers
        payees[pays_itself] = (payees[pays_itself] + 1) % self.accounts
        start = np.concatenate(([0], np.cumsum(payee_counts + 1)))
        flat_accounts = np.empty(start[-1], dtype=np.int32)
        is_payer = np.zeros(start[-1], dtype=np.bool_)
        is_payer[start[:-1]] = True
        flat_accounts[is_payer] = payers
        flat_accounts[~is_payer] = payees
        return Transfers(start, flat_accounts)

    def drift(self, share: float) -> None:
        """Move ``share`` of the accounts to random communities, chosen in proportion to their size."""
        moving_accounts = self._rng.choice(self.accounts, int(share * self.accounts), replace=False)
        # Each moving account joins the community of a random account.
        random_accounts = self._rng.integers(0, self.accounts, len(moving_accounts))
        self.community[moving_accounts] = self.community[random_accounts]
        self._sort_by_community()

    def _assign_communities(self) -> NDArray[np.int32]:
        shuffled_accounts = self._rng.permutation(self.accounts)
        community = np.empty(self.accounts, dtype=np.int32)
        if self.kind != "lfr":
            community[shuffled_accounts] = np.arange(self.accounts) // COMMUNITY_SIZE
            return community
        size_min, size_max = LFR_SIZES
        # Sample the sizes from a power law between size_min and size_max, by inverting its CDF.
        power = 1 - LFR_EXPONENT
        uniform_samples = self._rng.random(self.accounts // size_min + 1)
        sizes = (size_min**power + uniform_samples * (size_max**power - size_min**power)) ** (1 / power)
        community_ends = np.cumsum(sizes.astype(np.int64))
        community[shuffled_accounts] = np.searchsorted(community_ends, np.arange(self.accounts), side="right")
        return community

    def _sort_by_community(self) -> None:
        self._sorted_accounts = np.argsort(self.community, kind="stable").astype(np.int32)
        self._activity_sums = np.concatenate(([0.0], np.cumsum(self._activity[self._sorted_accounts])))
        sorted_communities = self.community[self._sorted_accounts]
        community_ids = np.arange(int(self.community.max()) + 1)
        # Community c is the slice of _sorted_accounts from _community_start[c] to _community_end[c].
        self._community_start = np.searchsorted(sorted_communities, community_ids, side="left")
        self._community_end = np.searchsorted(sorted_communities, community_ids, side="right")

    def _pick_by_activity(self, count: int) -> NDArray[np.int32]:
        # Each account covers an interval of the running sum, as wide as its activity.
        points = self._rng.random(count) * self._activity_sums[-1]
        positions = np.searchsorted(self._activity_sums, points, side="right") - 1
        picked_accounts: NDArray[np.int32] = self._sorted_accounts[np.clip(positions, 0, self.accounts - 1)]
        return picked_accounts

    def _pick_in_same_community(self, payers: NDArray[np.int32]) -> NDArray[np.int32]:
        payees = payers.copy()
        pending_indexes = np.arange(len(payers))
        # A payer that picks itself stays pending and picks again.
        for _attempt in range(PICK_ATTEMPTS_MAX):
            communities = self.community[payers[pending_indexes]]
            start, end = self._community_start[communities], self._community_end[communities]
            start_sum, end_sum = self._activity_sums[start], self._activity_sums[end]
            points = start_sum + self._rng.random(len(pending_indexes)) * (end_sum - start_sum)
            positions = np.searchsorted(self._activity_sums, points, side="right") - 1
            positions = np.clip(positions, start, end - 1)
            payees[pending_indexes] = self._sorted_accounts[positions]
            pending_indexes = pending_indexes[payees[pending_indexes] == payers[pending_indexes]]
            if not len(pending_indexes):
                break
        return payees


class TransferSampler:
    """A source of random transfers inside communities, shared by all streams of a process.

    Generating transfers is this source's main cost, so none is discarded: each is queued for the clients of
    the cluster that owns its payer. ``people`` is the seed that divides the accounts into communities, and
    ``seed`` is that of the transfers.
    """

    def __init__(self, accounts: int, people: int, seed: int, bill_pct: float = 0.0) -> None:
        self._bill_pct = bill_pct
        self._traffic = Traffic("planted", accounts, seed=people)  # communities of equal size
        self._traffic.reseed(seed)
        self._queue_by_cluster: defaultdict[ClusterId | None, deque[list[int]]] = defaultdict(deque)

    def accounts(self, cluster: ClusterId, home: OwnerLookup) -> list[int]:
        """Return a payer and its payees, numbered from 0.

        The payer is normally in ``cluster``, according to ``home``. But if the queue of ``cluster`` is empty
        and another queue is too long, they come from that other queue.
        """
        queue = self._queue_by_cluster[cluster]
        while not queue:
            longest_queue = max(self._queue_by_cluster.values(), key=len)
            if len(longest_queue) > WAITING_MAX:
                return longest_queue.popleft()
            for row in self._traffic.transfers(BATCH_SIZE, self._bill_pct).rows():
                # row[0] is the payer. The bank numbers its accounts from 1.
                self._queue_by_cluster[home(row[0] + 1)].append(row)
        return queue.popleft()


class CommunityGenerator:
    """Draws random operations for the clients of ``cluster``, mostly between accounts of one community.

    Payers are accounts that ``cluster`` owns at that moment, according to ``home``. So a redistribution
    changes how many of the transfers cross clusters.
    """

    def __init__(
        self,
        crowd: TransferSampler,
        mix: Mix,
        seed: int,
        cluster: ClusterId = 0,
        home: OwnerLookup = lambda _: 0,
    ) -> None:
        self._crowd = crowd
        self._cluster = cluster
        self._home = home
        self._random = random.Random(seed).random
        self._read_share = mix.read_pct / 100
        self._amount_max = mix.amount_max

    def is_read(self) -> bool:
        return self._read_share > 0 and self._random() < self._read_share

    def account(self) -> AccountId:
        return self._crowd.accounts(self._cluster, self._home)[0] + 1

    def legs(self) -> tuple[int, ...]:
        payer, *payees = self._crowd.accounts(self._cluster, self._home)
        amount = 1 + int(self._random() * self._amount_max)
        return (payer + 1, -amount * len(payees), *(each for payee in payees for each in (payee + 1, amount)))
