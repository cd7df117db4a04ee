"""Moves accounts, and adds, fills, drains, rejoins and retires clusters, through a site. Each call blocks."""

import json
import operator
import secrets
import time
from collections.abc import Iterable
from typing import Any, Final

import msgspec

from consensus.client.errors import ClientError, SecretError, UnreachableError
from consensus.client.rest import NoResponseError, RestApi
from consensus.client.site_client import TOKEN_REFUSED
from consensus.protocol.types import AccountId, ClusterId, NodeId

TIMEOUT_S: Final = 600.0
POLL_S: Final = 0.2
POLL_S_PER_MOVE: Final = 2e-5
"""The extra seconds between two polls of a redistribution, for each account that it moves.

Each answer lists all moves, so polling a large redistribution is expensive.
"""
MAYBE_DONE: Final = (500, 504)
"""The HTTP statuses after which the site may have carried out the request despite the error."""


class Member(msgspec.Struct, frozen=True):
    id: NodeId
    state: str
    role: str


class ClusterState(msgspec.Struct, frozen=True):
    """A cluster's number of accounts, and its ``state``: ``active``, ``draining`` or ``drained``.

    ``known`` is false until a node has told the site where the accounts are.
    """

    id: ClusterId
    accounts: int
    state: str
    known: bool = True
    leader: NodeId = 0
    nodes: tuple[Member, ...] = ()


class Progress(msgspec.Struct, frozen=True):
    moved: int
    total: int


class Share(msgspec.Struct, frozen=True):
    """The percentage of transactions that cross clusters, and how many were counted (``window``)."""

    cross_shard_pct: float
    window: int


class Redistribution(msgspec.Struct, frozen=True):
    """The state of a redistribution, with some fields of ``/api/redistributions/ID/``.

    Each of the ``moves`` is (account, source cluster, destination cluster).
    """

    id: str
    status: str
    reason: str | None
    ended: str | None
    progress: Progress
    before: Share | None
    predicted: Share | None
    remarks: list[str]
    moves: list[tuple[AccountId, ClusterId, ClusterId]]

    @property
    def is_under_way(self) -> bool:
        """Whether the redistribution has neither ended nor been paused."""
        return self.ended is None and self.status in ("running", "aborted")


class _Page(msgspec.Struct):
    results: list[ClusterState]


class Clusters:
    """The clusters behind the site at ``url``, which may include ``?token=``.

    A call that starts a redistribution returns while it runs; see :meth:`wait`. A refusal raises
    :class:`ClientError`. After an :class:`UnreachableError`, the site may have carried out the call. Every
    call may be repeated, :meth:`add` with the same ``key``.
    """

    def __init__(self, url: str, token: str = "") -> None:
        self._api = RestApi(url, token)

    def states(self) -> list[ClusterState]:
        return self._ask(_Page, "GET", "clusters/").results

    def move(self, accounts: Iterable[AccountId | range], to: ClusterId) -> Redistribution:
        """Start to move ``accounts`` to the cluster ``to``. ``accounts`` may be a range, or hold ranges."""
        items = [accounts] if isinstance(accounts, range) else accounts
        singles: list[int] = []
        ranges: list[tuple[int, int]] = []
        for item in items:
            if isinstance(item, range) and item.step == 1 and item:
                ranges.append((item[0], item[-1]))
            else:
                singles += item if isinstance(item, range) else [operator.index(item)]
        body = {"accounts": singles, "ranges": ranges, "to": operator.index(to)}
        return self._ask(Redistribution, "POST", "redistributions/move/", body)

    def add(self, key: str = "", nodes: int | None = None) -> ClusterState:
        headers = {"Idempotency-Key": key or secrets.token_hex(16)}
        body = None if nodes is None else {"nodes": operator.index(nodes)}
        return self._ask(ClusterState, "POST", "clusters/", body, headers)

    def resize(self, cluster: ClusterId, nodes: int) -> ClusterState:
        """Start to replace ``cluster`` by a new cluster of ``nodes`` nodes, and return the new cluster.

        ``cluster`` disappears from :meth:`states` when the replacement is complete.
        """
        return self._ask(
            ClusterState, "POST", f"clusters/{cluster:d}/resize/", {"nodes": operator.index(nodes)}
        )

    def fill(self, cluster: ClusterId) -> Redistribution:
        return self._ask(Redistribution, "POST", f"clusters/{cluster:d}/fill/")

    def drain(self, cluster: ClusterId, into: ClusterId | None = None) -> Redistribution:
        body = None if into is None else {"into": operator.index(into)}
        return self._ask(Redistribution, "POST", f"clusters/{cluster:d}/drain/", body)

    def retire(self, cluster: ClusterId, into: ClusterId) -> None:
        """Retire the drained ``cluster`` into its heir. Returns when its nodes may be switched off."""
        self._ask(dict, "POST", f"clusters/{cluster:d}/retire/", {"into": operator.index(into)})

    def rejoin(self, cluster: ClusterId) -> ClusterState:
        return self._ask(ClusterState, "POST", f"clusters/{cluster:d}/rejoin/")

    def now(self, redistribution: Redistribution) -> Redistribution:
        return self._ask(Redistribution, "GET", f"redistributions/{redistribution.id}/")

    def wait(self, redistribution: Redistribution) -> Redistribution:
        """Wait until ``redistribution`` has ended or is paused, and return its state then.

        There is no time limit, so the call also waits for a cluster that is down.
        """
        while redistribution.is_under_way:
            time.sleep(POLL_S + POLL_S_PER_MOVE * len(redistribution.moves))
            redistribution = self.now(redistribution)
        return redistribution

    def _ask[T](
        self, kind: type[T], method: str, path: str, body: Any = None, headers: dict[str, str] | None = None
    ) -> T:
        address = self._api.address
        try:
            status, _, data = self._api.send(method, path, body, headers, timeout_s=TIMEOUT_S)
        except NoResponseError as error:
            raise UnreachableError(f"{address} cannot be reached: {error}") from error
        if status == 401:
            raise SecretError(TOKEN_REFUSED)
        try:
            if status < 400:
                return msgspec.json.decode(data, type=kind)
            detail = json.loads(data)["detail"]
        except (ValueError, msgspec.DecodeError, LookupError, TypeError) as error:
            raise UnreachableError(f"{address} is not the site of a bank") from error
        raise UnreachableError(detail) if status in MAYBE_DONE else ClientError(detail)
