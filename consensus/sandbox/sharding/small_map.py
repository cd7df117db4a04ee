"""The state of the sharding demo: which cluster owns each of twelve accounts. Both are numbered from 1."""

import re
from itertools import combinations, pairwise, takewhile
from typing import Final, NamedTuple

from consensus import placements
from consensus.sandbox.shape import RefusedError
from consensus.sandbox.sharding.hints import Hints

ACCOUNTS: Final = range(1, 13)
NAMES: Final = [str(account) for account in ACCOUNTS]
CLUSTERS_MIN, CLUSTERS_MAX = 3, 4
SEED: Final = 2_221_391
"""The seed of the hash functions that place accounts on clusters.

With only twelve accounts, results vary widely from seed to seed. With this seed, adding a cluster moves the
share of accounts that theory predicts for a large bank.
"""
RING_POINTS: Final = 2
"""The number of points that each cluster has on the ring of consistent hashing."""
ROUNDS: Final = 30
"""How many copies of each of the demo's transfers the partitioner is given.

It moves no account for a gain that may be due to chance, so one copy of each would be too little traffic.
"""
MIGRATIONS: Final = ("add", "remove", "move", "learn", "split")
"""The visitor's moves that count as migrating accounts.

Choosing another placement does not count: it shows where the accounts would have been all along.
"""
VERBS: Final = ("place", "traffic", "ask", "late", *MIGRATIONS)
RULES: Final = ("ranges", "hash", "ring")
"""The placement schemes that compute each account's cluster by a formula.

Under the other schemes, the visitor can move accounts freely.
"""
PLACEMENTS: Final = (*RULES, "directory", "hints")
TRAFFIC: Final = {
    "neighbours": [*pairwise([*ACCOUNTS, 1])],
    "groups": [
        pair
        for group in ([1, 6, 8, 9], [2, 10, 3, 12], [4, 5, 7, 11])
        for pair in pairwise(group + group[:1])
    ],
    "newest": [*combinations(range(9, 13), 2), (2, 9), (4, 10), (6, 11), (8, 12), (1, 3), (5, 7)],
    "shop": [(account, 7) for account in ACCOUNTS if account != 7],
}


class Lookup(NamedTuple):
    """The client's request to ``cluster`` for ``account``. If the account has left, ``hint`` says where."""

    account: int
    cluster: int
    hint: int | None


class LateHint(NamedTuple):
    """A hint that reaches the client late. It says that ``cluster`` had ``account`` in ``epoch``."""

    account: int
    cluster: int
    epoch: int
    is_taken: bool


class SmallMap:
    """The state of the sharding demo: each account's owner, and the owner that the client believes in.

    At first, each of three clusters owns a range of accounts.
    """

    def __init__(self, traffic: str) -> None:
        self.traffic = _one_of(traffic, tuple(TRAFFIC), "traffic")
        self.placement, self.clusters = "ranges", CLUSTERS_MIN
        self.owners = self._by_rule("ranges")
        self.before = self.owners
        """The owners before the last move, from which the demo counts how many accounts have migrated.

        Consecutive ``move`` commands count as one move here, so their migrations add up.
        """
        self.copy = self.owners
        """The owners that the client believes in."""
        self.hints: Hints | None = None
        """The state of the placement "hints"; None under any other placement."""
        self.lookup: Lookup | None = None
        self.late: LateHint | None = None
        self.verb = ""
        """The first word of the visitor's last move."""
        self._forwards: dict[tuple[int, int], int] = {}
        """For each (account, former owner), the cluster to which the account went from that owner."""

    @property
    def transfers(self) -> list[tuple[int, int]]:
        return TRAFFIC[self.traffic]

    @property
    def across(self) -> int:
        return sum(self.owners[payer] != self.owners[payee] for payer, payee in self.transfers)

    @property
    def loads(self) -> list[int]:
        """The number of account accesses in each cluster. A transfer accesses both of its accounts."""
        return self._by_cluster([self.owners[account] for pair in self.transfers for account in pair])

    @property
    def sizes(self) -> list[int]:
        return self._by_cluster(list(self.owners.values()))

    @property
    def moved(self) -> int:
        return sum(self.owners[account] != self.before[account] for account in ACCOUNTS)

    @property
    def ring(self) -> list[placements.RingPoint]:
        return placements.ring_of(self.clusters, SEED, RING_POINTS)

    def make(self, move: str) -> None:
        """Apply a visitor's move, such as ``place ring``. Raises ``RefusedError`` if it is impossible."""
        verb, *words = move.split() or [""]
        if self.lookup and self.lookup.hint:
            self._correct(self.lookup.account, self.lookup.hint)
        if (self.verb, verb) != ("move", "move"):
            self.before = self.owners
        self.verb, self.lookup, self.late = verb, None, None
        match verb, words:
            case "place", [placement]:
                self._place(_one_of(placement, PLACEMENTS, "placement"))
            case "traffic", [traffic]:
                self.traffic = _one_of(traffic, tuple(TRAFFIC), "traffic")
            case "add", [] if self.clusters < CLUSTERS_MAX:
                self.clusters += 1
            case "remove", [] if self.clusters > CLUSTERS_MIN:
                self._remove()
            case "add" | "remove", []:
                raise RefusedError(f"This map has {CLUSTERS_MIN} or {CLUSTERS_MAX} clusters.")
            case "ask", [account]:
                self._ask(_number(account, len(ACCOUNTS), "account"))
            case "late", [account, epoch]:
                self._hear_late(_number(account, len(ACCOUNTS), "account"), epoch)
            case "split", [account, cluster]:
                self._split(
                    _number(account, len(ACCOUNTS), "account"), _number(cluster, CLUSTERS_MAX, "cluster")
                )
            case "move" | "learn", _ if self.placement in RULES:
                raise RefusedError("To move accounts freely, you need a directory or hints as the placement.")
            case "move", [accounts, cluster]:
                moving = [_number(account, len(ACCOUNTS), "account") for account in accounts.split(".")]
                self._move(dict.fromkeys(moving, _number(cluster, self.clusters, "cluster")))
            case "learn", []:
                self._move(self._planned())
            case _:
                raise RefusedError(f"“{move[:60]}” is no move of this map. It has {', '.join(VERBS)}.")
        if self.placement in RULES and verb in ("place", "add", "remove"):
            self.owners = self.copy = self._by_rule(self.placement)
        if self.hints:
            self.copy = self.hints.client_map
        if verb not in MIGRATIONS:
            self.before = self.owners

    def _by_cluster(self, clusters: list[int]) -> list[int]:
        return [clusters.count(cluster) for cluster in range(1, self.clusters + 1)]

    def _place(self, placement: str) -> None:
        """Switch to another scheme of placing accounts.

        With "directory", the accounts stay where they are. With "hints", they start out in contiguous ranges.
        """
        self.placement, self.hints = placement, None
        if placement == "hints":
            self.owners = self._by_rule("ranges")
            self.hints = Hints(self.owners)

    def _by_rule(self, rule: str) -> dict[int, int]:
        rules = {
            "ranges": placements.by_ranges(NAMES, self.clusters),
            "hash": placements.by_hash(NAMES, self.clusters, SEED),
            "ring": placements.by_ring(NAMES, self.ring, SEED),
        }
        return {account: block + 1 for account, block in enumerate(rules[rule], 1)}

    def _planned(self) -> dict[int, int]:
        # Imported here, because only this move needs NumPy, which a playground must download first.
        import numpy as np

        from consensus.redistribution.next_epoch.planner import Options, plan_epoch
        from consensus.redistribution.partitioner.traffic import Sample

        epoch = Sample.of(len(ACCOUNTS), ROUNDS * self.transfers)
        blocks = np.array(list(self.owners.values()), dtype=np.int32) - 1
        plan = plan_epoch([epoch], blocks, Options(self.clusters, seed=SEED))
        return dict(enumerate((plan.owners + 1).tolist(), 1))

    def _move(self, targets: dict[int, int]) -> None:
        for account, cluster in targets.items():
            self._forwards[account, self.owners[account]] = cluster
            if self.hints:
                self.hints.move(account, cluster)
        self.owners = self.owners | targets

    def _split(self, first: int, cluster: int) -> None:
        """Split the range that holds account ``first``, and give the part from ``first`` on to ``cluster``.

        That cluster may be a new one.
        """
        owner = self.owners[first]
        if self.placement != "ranges":
            raise RefusedError("Only a range can be split, and this placement has none.")
        if self.owners.get(first - 1) != owner:
            raise RefusedError(f"A range begins at account {first} already.")
        if cluster == owner:
            raise RefusedError(f"Cluster {cluster} has that range. Give its upper part to another.")
        upper = takewhile(lambda account: self.owners[account] == owner, range(first, ACCOUNTS.stop))
        self.owners = self.copy = self.owners | dict.fromkeys(upper, cluster)
        self.clusters = max(self.clusters, cluster)

    def _remove(self) -> None:
        """Remove the last cluster, and move each of its accounts to the cluster with the fewest accounts.

        The client is told all the new owners.
        """
        for account in [account for account in ACCOUNTS if self.owners[account] == self.clusters]:
            sizes = self.sizes[:-1]
            self._move({account: sizes.index(min(sizes)) + 1})
        self.clusters -= 1
        self.copy = self.owners
        if self.hints:
            self.hints.hear_all()

    def _ask(self, account: int) -> None:
        cluster, owner = self.copy[account], self.owners[account]
        if cluster == owner:
            self.lookup = Lookup(account, cluster, None)
        else:
            self.lookup = Lookup(account, cluster, owner if self.hints else self._forwards[account, cluster])

    def _correct(self, account: int, cluster: int) -> None:
        """Update the client's shard map after a refusal, which has said that ``cluster`` owns ``account``."""
        if self.hints:
            self.hints.hear_all()
        self.copy = self.hints.client_map if self.hints else self.copy | {account: cluster}

    def _hear_late(self, account: int, word: str) -> None:
        if not self.hints or not self.hints.epoch(account):
            raise RefusedError(f"There is no hint about account {account}. Switch to hints, and move it.")
        epoch = _number(word, self.hints.epoch(account), "epoch")
        cluster = self.hints.homes[account][epoch]
        self.late = LateHint(account, cluster, epoch, self.hints.hear(account, epoch))


def _one_of(word: str, known: tuple[str, ...], kind: str) -> str:
    if word not in known:
        raise RefusedError(f"There is no {kind} “{word[:40]}”. This map has {', '.join(known)}.")
    return word


def _number(word: str, last: int, kind: str) -> int:
    if not re.fullmatch("[1-9][0-9]?", word) or int(word) > last:
        raise RefusedError(f"There is no {kind} “{word[:20]}”. They go from 1 to {last}.")
    return int(word)
