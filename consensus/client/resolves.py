"""Pending requests to resolve transactions: to make the outcome of an unanswered transaction final."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from consensus.client.cluster_channel import RESEND_S, ClusterChannel, Host
from consensus.client.results import NO_MAJORITY, UNKNOWN, TxResult, from_outcome, refusal_name
from consensus.protocol import codec
from consensus.protocol.messages.client import Outcome, Refusal, Refused, ResolveRequest
from consensus.protocol.types import AccountId, ClusterId, SessionId, TxId

NUMBERS_MAX: Final = 1_000
"""Maximum number of transactions in one message."""
FOLLOW_S: Final = 0.02
"""Wait before the next cluster is asked while the payer's owner is unknown: the account may be migrating."""
_FINAL_REFUSALS: Final = (Refusal.SESSION_EXPIRED, Refusal.SESSION_UNKNOWN, Refusal.UNSUPPORTED)

OnResolved = Callable[[TxResult], None]


class PendingResolve(msgspec.Struct, eq=False):
    """A resolve request without an answer.

    Attributes:
        clusters: the clusters of the transaction; the request goes to the first one.
        on_done: the callbacks of every caller that waits for this transaction.
        payer: the account whose owner stores the outcome; 0 if unknown.
        owner: the payer's owner in the client's shard map when ``clusters`` was last set.
    """

    tx_id: TxId
    clusters: tuple[ClusterId, ...]
    legs: tuple[int, ...]
    on_done: list[OnResolved]
    started_s: float
    deadline_s: float
    resend_s: float = 0.0
    refusal: int = 0
    payer: AccountId = 0
    owner: ClusterId | None = None


class Resolves:
    """All pending resolve requests of a client."""

    def __init__(self, host: Host, lanes: dict[ClusterId, ClusterChannel]) -> None:
        self._host = host
        self._channels = lanes
        self._pending: dict[TxId, PendingResolve] = {}
        self._send_due = False
        """Whether :meth:`send_due` is called at the end of this loop iteration."""

    def __len__(self) -> int:
        return len(self._pending)

    def submit(self, resolve: PendingResolve) -> None:
        """Send ``resolve`` once the cluster has a leader, or join a pending request for the same TxId."""
        first = self._pending.setdefault(resolve.tx_id, resolve)
        if first is not resolve:
            first.on_done.extend(resolve.on_done)
            first.payer = first.payer or resolve.payer
            first.deadline_s = max(first.deadline_s, resolve.deadline_s)
            return
        self._send_soon()

    def _send_soon(self) -> None:
        if not self._send_due:
            self._send_due = True
            self._host.call_soon(self.send_due)

    def busy_since_s(self) -> dict[ClusterId, float]:
        """The start time of the oldest pending request, by cluster."""
        oldest: dict[ClusterId, float] = {}
        for ask in self._pending.values():
            oldest.setdefault(ask.clusters[0], ask.started_s)
        return oldest

    def send_due(self) -> None:
        """Send the requests whose first or next attempt is due."""
        self._send_due = False
        now = self._host.now()
        groups: dict[tuple[ClusterId, SessionId], dict[int, AccountId]] = {}
        for ask in self._pending.values():
            self._route(ask)
            cluster = ask.clusters[0]
            if ask.resend_s <= now and self._channels[cluster].leader_link is not None:
                ask.resend_s = now + RESEND_S
                asked = groups.setdefault((cluster, ask.tx_id.session), {})
                asked[ask.tx_id.number] = ask.payer
        for (cluster, session), payers in groups.items():
            link = self._channels[cluster].leader_link
            numbers = list(payers)
            for first in range(0, len(numbers), NUMBERS_MAX):
                some = numbers[first : first + NUMBERS_MAX]
                if link is not None:
                    link.send(codec.encode(ResolveRequest(session, some, tuple([payers[n] for n in some]))))

    def leader_up(self, cluster: ClusterId) -> None:
        """Send all requests of a cluster to its new leader, or on the new connection to it."""
        for ask in self._pending.values():
            if ask.clusters[0] == cluster:
                ask.resend_s = 0.0
        if self._pending:
            self.send_due()

    # --- in ---------------------------------------------------------------

    def on_outcome(self, tx_id: TxId, outcome: Outcome, epoch: int) -> bool:
        """End the request for ``tx_id``. Returns False if there was none."""
        ask = self._pending.pop(tx_id, None)
        if ask is None:
            return False
        latency_ms = (self._host.now() - ask.started_s) * 1e3
        self._answer(ask, from_outcome(tx_id, ask.clusters, ask.legs, outcome, epoch, latency_ms))
        return True

    def on_refused(self, message: Refused) -> None:
        """End requests that can never be answered, such as those for a forgotten session; keep the others."""
        for number in message.numbers:
            ask = self._pending.get(TxId(message.session, number))
            if ask is None:
                continue
            ask.refusal = message.reason
            if message.reason in _FINAL_REFUSALS:
                self._end(ask)
            elif message.reason == Refusal.WRONG_OWNER:
                self._follow(ask)

    def _route(self, ask: PendingResolve) -> bool:
        """Redirect ``ask`` if the shard map has a new owner for the payer; returns True if so."""
        owner = self._host.owner_of(ask.payer)
        if owner is None or owner == ask.owner:
            return False
        ask.owner = owner
        self._redirect(ask, owner)
        return True

    def _follow(self, ask: PendingResolve) -> None:
        """The cluster that was asked does not own the payer: ask the owner or, if unknown, the next cluster.

        That is safe, because only the payer's owner resolves a transaction.
        """
        if self._route(ask):
            ask.resend_s = 0.0
            self._send_soon()
        elif ask.payer:
            clusters = list(self._channels)
            self._redirect(ask, clusters[(clusters.index(ask.clusters[0]) + 1) % len(clusters)])
            ask.resend_s = self._host.now() + FOLLOW_S

    def _redirect(self, ask: PendingResolve, cluster: ClusterId) -> None:
        others = self._host.clusters_of(ask.legs)[1:] if ask.legs else ()
        ask.clusters = (cluster, *[other for other in others if other != cluster])

    def _end(self, ask: PendingResolve) -> None:
        outage = self._channels[ask.clusters[0]].outage.sentence(self._host.now())
        self._give_up(ask, NO_MAJORITY if outage else refusal_name(ask.refusal), outage)

    def _give_up(self, ask: PendingResolve, reason: str, detail: str) -> None:
        self._pending.pop(ask.tx_id, None)
        latency_ms = (self._host.now() - ask.started_s) * 1e3
        self._answer(
            ask, TxResult(ask.tx_id, UNKNOWN, reason, ask.clusters, ask.legs, None, 0, latency_ms, detail)
        )

    def give_up_all(self, reason: str, detail: str) -> None:
        """End every request without an outcome."""
        for ask in list(self._pending.values()):
            self._give_up(ask, reason, detail)

    def _answer(self, ask: PendingResolve, result: TxResult) -> None:
        for on_done in ask.on_done:
            on_done(result)

    # --- time -------------------------------------------------------------

    def tick(self, now: float) -> None:
        """Called every 50 ms: ends requests at their deadline and retries the others."""
        for ask in [ask for ask in self._pending.values() if now >= ask.deadline_s]:
            self._end(ask)
        self.send_due()

    def reset(self) -> None:
        """End every request: the new incarnation has no record of these transactions."""
        for ask in list(self._pending.values()):
            self._end(ask)

    heard_outcome, heard_refused = on_outcome, on_refused  # names of the first release
