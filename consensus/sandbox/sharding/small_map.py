"""A map that is small enough to count by eye. Accounts and clusters are numbered from 1."""

import re
from itertools import combinations, pairwise
from typing import Final, NamedTuple

from consensus import placements
from consensus.sandbox.shape import RefusedError

ACCOUNTS: Final = range(1, 13)
NAMES: Final = [str(account) for account in ACCOUNTS]
CLUSTERS_MIN, CLUSTERS_MAX = 3, 4
SEED: Final = 2_221_391
"""Twelve hashes can fall anyhow. With this seed, as many accounts move as theory expects of many."""
RING_POINTS: Final = 2
"""For each cluster."""
ROUNDS: Final = 30
"""The planner sees each transfer so often, since it moves nothing for a gain that may be chance."""
MIGRATIONS: Final = ("add", "remove", "move", "learn")
"""The moves whose cost is counted. Another placement shows where the accounts would have been all along."""
VERBS: Final = ("place", "traffic", "ask", *MIGRATIONS)
PLACEMENTS: Final = ("ranges", "hash", "ring", "directory")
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
    """The client has asked ``cluster`` for ``account``. A former owner refuses, and gives a ``hint``."""

    account: int
    cluster: int
    hint: int | None


class SmallMap:
    """It begins with three clusters and ranges."""

    def __init__(self, traffic: str) -> None:
        self.traffic = _one_of(traffic, tuple(TRAFFIC), "traffic")
        self.placement, self.clusters = "ranges", CLUSTERS_MIN
        self.owners = self._by_rule()
        self.before = self.owners
        """The owners before the last move. Accounts that are moved by hand, one after another, add up."""
        self.copy = self.owners
        """The owners that the client believes in."""
        self.lookup: Lookup | None = None
        self.verb = ""
        """Of the last move."""
        self._hints: dict[tuple[int, int], int] = {}
        """By account and former owner, the cluster to which it went from there."""

    @property
    def transfers(self) -> list[tuple[int, int]]:
        return TRAFFIC[self.traffic]

    @property
    def across(self) -> int:
        return sum(self.owners[payer] != self.owners[payee] for payer, payee in self.transfers)

    @property
    def loads(self) -> list[int]:
        """The accesses to each cluster: a transfer is one to each of its accounts."""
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
        """Raises ``RefusedError`` if the move is impossible."""
        verb, *words = move.split() or [""]
        if self.lookup and self.lookup.hint:
            self.copy = self.copy | {self.lookup.account: self.lookup.hint}
        if (self.verb, verb) != ("move", "move"):
            self.before = self.owners
        self.verb, self.lookup = verb, None
        match verb, words:
            case "place", [placement]:
                self.placement = _one_of(placement, PLACEMENTS, "placement")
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
            case "move" | "learn", _ if self.placement != "directory":
                raise RefusedError("A rule decides where each account is. To choose, you need a directory.")
            case "move", [accounts, cluster]:
                moving = [_number(account, len(ACCOUNTS), "account") for account in accounts.split(".")]
                self._move(dict.fromkeys(moving, _number(cluster, self.clusters, "cluster")))
            case "learn", []:
                self._move(self._planned())
            case _:
                raise RefusedError(f"“{move[:60]}” is no move of this map. It has {', '.join(VERBS)}.")
        if self.placement != "directory":
            self.owners = self.copy = self._by_rule()
        if verb not in MIGRATIONS:
            self.before = self.owners

    def _by_cluster(self, clusters: list[int]) -> list[int]:
        return [clusters.count(cluster) for cluster in range(1, self.clusters + 1)]

    def _by_rule(self) -> dict[int, int]:
        rules = {
            "ranges": placements.by_ranges(NAMES, self.clusters),
            "hash": placements.by_hash(NAMES, self.clusters, SEED),
            "ring": placements.by_ring(NAMES, self.ring, SEED),
        }
        return {account: block + 1 for account, block in enumerate(rules[self.placement], 1)}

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
        self._hints |= {(account, self.owners[account]): cluster for account, cluster in targets.items()}
        self.owners = self.owners | targets

    def _remove(self) -> None:
        """Each account of the last cluster goes to the one with the fewest. The client gets a new copy."""
        for account in [account for account in ACCOUNTS if self.owners[account] == self.clusters]:
            sizes = self.sizes[:-1]
            self._move({account: sizes.index(min(sizes)) + 1})
        self.clusters -= 1
        self.copy = self.owners

    def _ask(self, account: int) -> None:
        cluster = self.copy[account]
        hint = None if cluster == self.owners[account] else self._hints[account, cluster]
        self.lookup = Lookup(account, cluster, hint)


def _one_of(word: str, known: tuple[str, ...], kind: str) -> str:
    if word not in known:
        raise RefusedError(f"There is no {kind} “{word[:40]}”. This map has {', '.join(known)}.")
    return word


def _number(word: str, last: int, kind: str) -> int:
    if not re.fullmatch("[1-9][0-9]?", word) or int(word) > last:
        raise RefusedError(f"There is no {kind} “{word[:20]}”. They go from 1 to {last}.")
    return int(word)
