"""A load of transfers inside communities whose accounts are scattered over the clusters.

A *community* is a set of accounts that mostly pay each other. Runs with the same seed have the same
communities. How many transfers cross clusters depends on which cluster owns each account, so it changes when
a redistribution moves accounts between clusters.
"""

from __future__ import annotations

import random
from collections import defaultdict, deque
from collections.abc import Callable
from typing import Final

from consensus.benchmark.communities import Traffic
from consensus.benchmark.generator import Mix
from consensus.protocol.types import AccountId, ClusterId

BATCH_SIZE: Final = 4_096
"""The number of transfers that are sampled in one batch."""
WAITING_MAX: Final = 2 * BATCH_SIZE
"""If more sampled transfers than this are queued for one cluster, other clusters' clients also send them."""
OwnerLookup = Callable[[AccountId], ClusterId | None]
"""A function that returns the cluster that currently owns an account."""


class TransferSampler:
    """A source of random transfers inside communities, shared by all streams of a process.

    A *stream* is a group of clients that send the transfers of one cluster. Sampling is the main cost of this
    generator, so no sample is discarded: each transfer is queued for the cluster that owns its payer.

    Args:
        accounts: the number of accounts of the bank.
        people: the seed that decides which accounts form a community.
        seed: the seed of the transfers.
    """

    def __init__(self, accounts: int, people: int, seed: int) -> None:
        self._traffic = Traffic("planted", accounts, seed=people)  # communities of equal size
        self._traffic.reseed(seed)
        self._queue_by_cluster: defaultdict[ClusterId | None, deque[list[int]]] = defaultdict(deque)

    def pair(self, cluster: ClusterId, home: OwnerLookup) -> list[int]:
        """Return a payer and a payee, numbered from 0.

        The payer is normally in ``cluster``, according to ``home``. But if the queue of ``cluster`` is empty
        and another queue is too long, the pair comes from that other queue.
        """
        queue = self._queue_by_cluster[cluster]
        while not queue:
            longest_queue = max(self._queue_by_cluster.values(), key=len)
            if len(longest_queue) > WAITING_MAX:
                return longest_queue.popleft()
            for pair in self._traffic.transfers(BATCH_SIZE).accounts.reshape(-1, 2).tolist():
                if pair[0] != pair[1]:
                    # pair[0] is the payer. The bank numbers its accounts from 1.
                    self._queue_by_cluster[home(pair[0] + 1)].append(pair)
        return queue.popleft()


class CommunityGenerator:
    """Generates reads and transfers inside communities, whose accounts may be in any cluster.

    This class has the same interface as :class:`~consensus.benchmark.generator.Generator`.

    A transfer is sent to the cluster that holds the payer's account at that time.

    Args:
        crowd: the source of payers and payees.
        mix: supplies the share of reads and the maximum amount. Its other fields are ignored.
        seed: the seed of reads and amounts.
        cluster: the cluster that the payers belong to.
        home: returns the cluster that owns an account.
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
        """Whether the next operation is a read."""
        return self._read_share > 0 and self._random() < self._read_share

    def account(self) -> AccountId:
        """An account to read: the payer of the next pair."""
        return self._crowd.pair(self._cluster, self._home)[0] + 1

    def legs(self) -> tuple[int, int, int, int]:
        """A transfer, as (payer, -amount, payee, amount)."""
        payer, payee = self._crowd.pair(self._cluster, self._home)
        amount = 1 + int(self._random() * self._amount_max)
        return (payer + 1, -amount, payee + 1, amount)
