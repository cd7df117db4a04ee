"""While a cluster is silent, finds out which accounts have left it, and redirects their requests. Internal.

A request is redirected only when the shard map shows a newer owner of its payer, and it keeps its id. The new
owner got the payer's outcomes with the account, so it recognises a payment that has run before.

A bulk has no payer, and its outcome stays where it ran. So a bulk that may have run never changes its
cluster, and neither does a resolve without a payer. ``transfer_many`` looks for the owners before it sends.
"""

import asyncio
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from itertools import islice
from typing import Final, Protocol

from consensus.client.connection import BankIdentity
from consensus.client.delivery import cluster_channel
from consensus.client.delivery.cluster_channel import ClusterChannel
from consensus.client.delivery.routing import Directory
from consensus.client.informant import ACCOUNTS_PER_QUESTION, Informant
from consensus.client.operator import Operator
from consensus.protocol.types import AccountId, ClusterId, NodeId

ASK_AGAIN_S: Final = 0.5
"""In each period of this length, a cluster is asked about an account at most once."""
IDLE_S: Final = 2.0
"""How long a connection for asking a cluster about moved accounts stays open without a question."""


class Host(cluster_channel.Host, Protocol):
    identity: BankIdentity
    incarnation: int
    directory: Directory

    def operator(self, node: NodeId) -> Operator: ...

    def leave(self, lane: ClusterChannel) -> list[AccountId]:
        """Redirect the requests whose accounts have left the silent cluster of the channel ``lane``.

        Returns the accounts of the requests that still wait for that cluster.
        """


class Rerouting:
    def __init__(self, host: Host, channels: Mapping[ClusterId, ClusterChannel]) -> None:
        self._host = host
        self._channels = channels
        self._asked: set[AccountId] = set()
        self._asked_until_s = 0.0
        self._searching_since_s = 0.0
        self._unanswered: dict[ClusterId, dict[AccountId, None]] = {}
        """For each cluster that is being asked whether it owns some accounts, those still to be answered."""
        self._tasks: set[asyncio.Task[None]] = set()
        self._watched: dict[object, tuple[Callable[[], Iterable[ClusterId]], Sequence[AccountId], float]] = {}
        self._progress = asyncio.Event()
        self._is_closed = False

    def ask(self, accounts: Iterable[AccountId]) -> None:
        """Ask the other clusters about each of ``accounts`` whose supposed owner is silent."""
        if (now := self._host.now()) >= self._asked_until_s:
            self._asked, self._asked_until_s = set(), now + ASK_AGAIN_S
        silent = self._silent()
        for account in accounts:
            if account not in self._asked and (owner := self._host.owner_of(account)) in silent:
                self._asked.add(account)
                for cluster in self._channels.keys() - {owner}:
                    self._questions_for(cluster)[account] = None
                self._progress.set()

    def is_asking(self, accounts: Collection[AccountId]) -> bool:
        """Whether a cluster that is not silent has yet to say if it holds one of ``accounts``."""
        return any(
            (questions := self._unanswered[channel.id])
            and not channel.is_silent()
            and not questions.keys().isdisjoint(accounts)
            for channel in self._serving(self._unanswered)
        )

    def _serving(self, clusters: Iterable[ClusterId]) -> list[ClusterChannel]:
        """The channels of ``clusters``, without any cluster that has retired during a wait."""
        return [self._channels[cluster] for cluster in clusters if cluster in self._channels]

    async def find(self, accounts: Collection[AccountId], timeout_s: float) -> None:
        """Ask which clusters own ``accounts`` now, as :meth:`ask` does, and wait for the answers."""
        self.ask(accounts)
        await self._wait(lambda: not self.is_asking(accounts), timeout_s)

    async def silent_among(self, clusters: Collection[ClusterId], timeout_s: float) -> set[ClusterId]:
        """Wait until each of ``clusters`` has either been heard from lately or counts as silent."""

        def in_doubt() -> list[ClusterId]:
            channels = self._serving(unheard)
            unheard[:] = [
                each.id for each in channels if not each.was_heard_lately() and not each.is_silent()
            ]
            return unheard

        unheard = list(clusters)
        if in_doubt():
            for channel in self._serving(unheard):
                channel.ask_leader()
            with self.watching(in_doubt):
                await self._wait(lambda: not in_doubt(), timeout_s)
        return self._silent().intersection(clusters)

    @contextmanager
    def watching(
        self, clusters: Callable[[], Iterable[ClusterId]], accounts: Sequence[AccountId] = ()
    ) -> Iterator[None]:
        """Within the block, treat ``clusters`` as if a request for ``accounts`` were waiting for them.

        The client then notices if one of these clusters is silent, and asks whether the accounts have moved.
        """
        key = object()
        self._watched[key] = clusters, accounts, self._host.now()
        try:
            yield
        finally:
            del self._watched[key]

    def on_leads(self) -> None:
        self._progress.set()

    def tick(self) -> dict[ClusterId, float]:
        """Redirect the requests whose accounts have left a silent cluster, and ask about the others.

        Returns the time since which this class has waited for each cluster. The cluster's channel uses that
        time to notice a silence.
        """
        busy_since_s: dict[ClusterId, float] = {}
        for clusters, _, since_s in self._watched.values():
            for cluster in clusters():
                busy_since_s.setdefault(cluster, since_s)
        self._searching_since_s = (self._searching_since_s or self._host.now()) if self._follow() else 0.0
        if self._searching_since_s:
            # The others are asked through their leaders, so the client must know who these are.
            busy_since_s = dict.fromkeys(self._channels, self._searching_since_s) | busy_since_s
        if self._watched or self._unanswered:
            self._progress.set()
        return busy_since_s

    async def close(self) -> None:
        self._is_closed = True
        for task in self._tasks:
            task.cancel()
        self._unanswered.clear()
        self._progress.set()
        if self._tasks:
            await asyncio.wait(self._tasks)

    def start(self) -> None:
        self._is_closed = False

    def _silent(self) -> set[ClusterId]:
        if self._is_closed:
            return set()
        return {cluster for cluster, channel in self._channels.items() if channel.is_silent()}

    def _follow(self) -> bool:
        """Redirect the requests whose accounts have left a silent cluster, and ask about the others.

        Returns whether any request still waits for a silent cluster.
        """
        if len(self._channels) == 1 or not (silent := self._silent()):
            return False
        waiting = [account for cluster in silent for account in self._host.leave(self._channels[cluster])]
        for _, accounts, _ in self._watched.values():
            waiting += [account for account in accounts if self._host.owner_of(account) in silent]
        self.ask(waiting)
        return bool(waiting) or any(self._unanswered.values())

    async def _wait(self, is_done: Callable[[], bool], timeout_s: float) -> None:
        with suppress(TimeoutError):  # the caller goes on with what is known
            async with asyncio.timeout(timeout_s):
                while not self._is_closed and not is_done():
                    self._progress.clear()
                    await self._progress.wait()

    def _questions_for(self, cluster: ClusterId) -> dict[AccountId, None]:
        if cluster not in self._unanswered:
            self._unanswered[cluster] = {}
            task = asyncio.create_task(self._consult(self._channels[cluster], self._unanswered[cluster]))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        return self._unanswered[cluster]

    async def _consult(self, channel: ClusterChannel, questions: dict[AccountId, None]) -> None:
        """Ask the cluster of ``channel`` whether it holds the accounts in ``questions``, until none is left.

        A cluster gets one question at a time, however many requests wait.
        """
        host, leadership = self._host, channel.leadership
        async with Informant(leadership.cluster, host.operator, self._is_current) as informant:
            try:
                while questions:
                    accounts = list(islice(questions, ACCOUNTS_PER_QUESTION))
                    claims = await informant.claims(accounts, leadership.leader_first())
                    for account in list(questions) if claims is None else accounts:
                        del questions[account]
                    self._progress.set()
                    if claims and host.directory.update_all(claims):
                        self._follow()
                    await self._wait(lambda: bool(questions), IDLE_S)
            finally:  # also if the callback of a read has raised
                self._unanswered.pop(channel.id, None)

    def _is_current(self, operator: Operator) -> bool:
        host = self._host
        return operator.answered_in == host.incarnation and not host.identity.excludes(operator.bank)
