"""The client's pending requests to *resolve* transactions whose outcome is unknown."""

import itertools
from collections.abc import Callable
from typing import Final

import msgspec

from consensus.client.connection import NodeLink
from consensus.client.delivery.cluster_channel import RESEND_S, ClusterChannel, Host
from consensus.client.results import (
    FENCED,
    NEVER_ARRIVED,
    NO_MAJORITY,
    NO_PAYER,
    OTHER_SCOPE,
    SESSION_EXPIRED,
    TOO_FAR_AHEAD,
    UNKNOWN,
    TxResult,
    from_outcome,
    refusal_name,
)
from consensus.protocol import codec, session_rules
from consensus.protocol.messages.client import Open, Opened, Outcome, Refusal, Refused, ResolveRequest
from consensus.protocol.types import (
    ACCOUNTS_MAX,
    OPEN_NUMBERS_MAX,
    SCOPED_PREFIX,
    AccountId,
    ClusterId,
    SessionId,
    TxId,
)

NUMBERS_MAX: Final = 1_000
NEXT_CLUSTER_DELAY_S: Final = 0.02
"""Delay before asking the next cluster when the payer's owner is unknown, for example during a migration."""
CATCH_UP_S: Final = 0.02
"""Time for a cluster to log a ``settled_below``, before the resolve that needs it is repeated."""
_FINAL_REFUSALS: Final = (Refusal.SESSION_EXPIRED, Refusal.UNSUPPORTED)

type OnResolved = Callable[[TxResult], None]


class PendingResolve(msgspec.Struct, eq=False):
    """A resolve request that has no answer yet.

    Attributes:
        clusters: the clusters of the transaction; the request goes to the first one.
        legs: the transaction as a flat tuple (account, delta, …); empty if only its id is known.
        on_done: the callbacks of every caller that waits for this transaction.
        started_s, deadline_s: when the request began and when the client gives up, on the monotonic clock.
        resend_s: when the next attempt is due, on the same clock.
        refusal: the code of the last :class:`Refusal`; 0 if there was none.
        payer: the account whose owner stores the outcome; 0 if unknown.
        owner: the payer's cluster, as last seen in the client's shard map. It is used to notice a move.
        opener: the Open message for a cluster that lacks the session. With ``in_doubt``, a cluster accepts it
            only if it has evicted no session. Then it never had this one, and can abort the transaction.
        is_opening: whether the request waits for the answer to ``opener``.
        opened_in: the clusters that have accepted ``opener``, and do not get it again.
        is_bulk: whether the transaction is known to be a bulk, which no other cluster can have run.
        unsettled: another number of the session; ``opener`` fails if the cluster has settled it.
        first_serial: the serial number of the first request since the last redirect or Opened; 0 until then.
        ahead_in: the cluster that has refused the number once as too far above its ``settled_below``, or 0.
        is_inherited: whether the request has no payer and was meant for a retired cluster, so goes to the
            heir.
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
    opener: Open | None = None
    is_opening: bool = False
    opened_in: tuple[ClusterId, ...] = ()
    is_bulk: bool = False
    unsettled: int | None = None
    first_serial: int = 0
    ahead_in: ClusterId = 0
    is_inherited: bool = False

    def is_answered_by(self, refusal: Refused, cluster: ClusterId) -> bool:
        """Whether ``refusal``, which came from ``cluster``, applies to this request as it is now.

        A refusal of an earlier try does not apply, because a redirect or an Open may have removed its cause.
        There are two exceptions: a fence is permanent, and the refusal of an Open has no serial number to
        date it by.
        """
        is_recent = not refusal.serial or 0 < self.first_serial <= refusal.serial
        return refusal.is_fenced or (is_recent and cluster in (0, self.clusters[0]))


class Resolves:
    """All pending resolve requests of the client ``host``. ``lanes`` are its channels, by cluster."""

    def __init__(self, host: Host, lanes: dict[ClusterId, ClusterChannel]) -> None:
        self._host = host
        self._channels = lanes
        self._pending: dict[TxId, PendingResolve] = {}
        self._send_scheduled = False
        self._unreachable_numbers = itertools.count(2**62)

    def __len__(self) -> int:
        return len(self._pending)

    def submit(self, resolve: PendingResolve) -> None:
        """Send ``resolve`` as soon as the cluster has a leader.

        If a request for the same transaction is pending already, the two are merged.
        """
        if resolve.tx_id.session.startswith(SCOPED_PREFIX):  # a cluster would abort what it has never seen
            self._give_up(
                resolve, OTHER_SCOPE, "this id was made through a site; connect by its URL to resolve it"
            )
            return
        earlier_request = self._pending.setdefault(resolve.tx_id, resolve)
        if earlier_request is not resolve:
            earlier_request.on_done.extend(resolve.on_done)
            earlier_request.payer = earlier_request.payer or resolve.payer
            earlier_request.deadline_s = max(earlier_request.deadline_s, resolve.deadline_s)
            return
        self._follow_heir(resolve)
        self._send_soon()

    def follow_heirs(self) -> None:
        for resolve in list(self._pending.values()):
            self._follow_heir(resolve)

    def _follow_heir(self, resolve: PendingResolve) -> None:
        if (cluster := resolve.clusters[0]) in self._channels:
            return
        if (heir := self._host.heir_of(cluster)) not in self._channels:
            self._give_up(resolve, "unavailable", f"this client does not know cluster {cluster}")
            return
        is_opening = resolve.is_opening
        self._redirect(resolve, heir)
        resolve.is_opening, resolve.resend_s, resolve.owner = is_opening, 0.0, None
        resolve.is_inherited = self._host.owner_of(resolve.payer) is None

    def open(
        self,
        opener: Open,
        cluster: ClusterId,
        timeout_s: float,
        on_done: Callable[[TxResult | None], None],
        unsettled: int | None = None,
    ) -> None:
        """Open a session in ``cluster``, by sending the message ``opener`` until the cluster answers.

        ``on_done`` gets None if the session is open, and otherwise the failure.
        """

        def on_resolved(result: TxResult) -> None:
            on_done(None if result.reason == NEVER_ARRIVED else result)

        # The resolve of a number that no session reaches ends with its opener, and leaves the session unused.
        tx_id, now = TxId(opener.session, next(self._unreachable_numbers)), self._host.now()
        resolve = PendingResolve(tx_id, (cluster,), (), [on_resolved], now, now + timeout_s)
        resolve.opener, resolve.is_opening, resolve.unsettled = opener, True, unsettled
        self.submit(resolve)

    def _send_soon(self) -> None:
        if not self._send_scheduled:
            self._send_scheduled = True
            self._host.call_soon(self.send_due)

    def busy_since_s(self) -> dict[ClusterId, float]:
        """The start time of the oldest pending request, by cluster."""
        oldest_start_by_cluster: dict[ClusterId, float] = {}
        for resolve in self._pending.values():
            oldest_start_by_cluster.setdefault(resolve.clusters[0], resolve.started_s)
        return oldest_start_by_cluster

    def send_due(self) -> None:
        self._send_scheduled = False
        now = self._host.now()
        # (cluster, session) -> {transaction number: payer}
        batches: dict[tuple[ClusterId, SessionId], dict[int, AccountId]] = {}
        openers: dict[tuple[NodeLink, Open], None] = {}
        for resolve in self._pending.values():
            self._redirect_if_moved(resolve)
            cluster = resolve.clusters[0]
            if resolve.resend_s > now or (link := self._channels[cluster].leader_link) is None:
                continue
            resolve.resend_s = now + RESEND_S
            if resolve.is_opening and resolve.opener is not None:
                openers[link, resolve.opener] = None
            else:
                payer_by_number = batches.setdefault((cluster, resolve.tx_id.session), {})
                payer_by_number[resolve.tx_id.number] = resolve.payer
        for link, opener in openers:
            link.send(codec.encode(opener))
        for (cluster, session), payer_by_number in batches.items():
            numbers = list(payer_by_number)
            for start in range(0, len(numbers), NUMBERS_MAX):
                chunk = numbers[start : start + NUMBERS_MAX]
                payers = tuple([payer_by_number[number] for number in chunk])
                self._send(self._channels[cluster], session, chunk, payers)

    def _send(
        self, channel: ClusterChannel, session: SessionId, numbers: list[int], payers: tuple[AccountId, ...]
    ) -> None:
        if (link := channel.leader_link) is None:
            return
        serial = channel.next_serial()
        resolves = [self._pending[TxId(session, number)] for number in numbers]
        for resolve in resolves:
            resolve.first_serial = resolve.first_serial or serial
        only_here = {resolve.tx_id.number for resolve in resolves if resolve.is_bulk}
        if (own_session := self._host.session(session)) is not None:
            nodes = channel.leadership.cluster.members
            only_here |= {number for number in numbers if not own_session.may_have_run_outside(number, nodes)}
        inherited = tuple([resolve.tx_id.number for resolve in resolves if resolve.is_inherited])
        request = ResolveRequest(session, numbers, payers, serial, tuple(sorted(only_here)), inherited)
        link.send(codec.encode(request))

    def leader_up(self, cluster: ClusterId) -> None:
        """Resend all requests of a cluster, because it has a new leader or the leader has reconnected."""
        for resolve in self._pending.values():
            if resolve.clusters[0] == cluster:
                resolve.resend_s = 0.0
        if self._pending:
            self.send_due()

    def release_moved(self, cluster: ClusterId) -> list[AccountId]:
        """Redirect each request whose payer is not in ``cluster``. Returns the payers of the others."""
        payers = []
        for resolve in self._pending.values():
            if resolve.clusters[0] != cluster or (owner := self._host.owner_of(resolve.payer)) is None:
                continue
            if owner == cluster:
                payers.append(resolve.payer)
            else:
                self._redirect(resolve, owner)
                resolve.owner, resolve.resend_s = owner, 0.0
                self._send_soon()
        return payers

    # --- receiving --------------------------------------------------------

    def on_outcome(self, tx_id: TxId, outcome: Outcome, epoch: int) -> bool:
        """Complete the request for ``tx_id``. Returns False if there was none."""
        resolve = self._pending.pop(tx_id, None)
        if resolve is None:
            return False
        latency_ms = (self._host.now() - resolve.started_s) * 1e3
        self._deliver(
            resolve, from_outcome(tx_id, resolve.clusters, resolve.legs, outcome, epoch, latency_ms)
        )
        return True

    def on_refused(self, message: Refused, cluster: ClusterId = 0) -> None:
        """Give up requests that can never be answered, and redirect those that went to the wrong cluster.

        ``cluster`` is the one that refuses, if it is known.
        """
        if not message.numbers and message.reason in _FINAL_REFUSALS:
            for opening in self._opening(message.session):
                if opening.is_answered_by(message, cluster):
                    opening.refusal = message.reason
                    self._give_up_unanswered(opening)
        for number in message.numbers:
            resolve = self._pending.get(TxId(message.session, number))
            if resolve is None or not resolve.is_answered_by(message, cluster):
                continue
            resolve.refusal = message.reason
            if message.is_fenced:
                self._give_up(resolve, SESSION_EXPIRED, FENCED)
            elif message.reason == Refusal.NO_PAYER and not resolve.payer:  # a later caller may have named it
                self._give_up(resolve, NO_PAYER, "only the payer's cluster can tell, so name the payer")
            elif message.reason == Refusal.NO_PAYER and self._is_unopened(resolve.payer):
                self._give_up(resolve, NO_PAYER, f"there is no account {resolve.payer}")
            elif self._may_open(resolve):
                resolve.is_opening, resolve.resend_s = True, 0.0
                resolve.refusal = 0  # only the answer to the opener tells whether the outcome is lost
                self._send_soon()
            elif message.reason in _FINAL_REFUSALS:
                self._give_up_unanswered(resolve)
            elif message.reason == Refusal.WRONG_OWNER:
                self._on_wrong_owner(resolve)

    def _is_unopened(self, payer: AccountId) -> bool:
        return 0 < payer <= ACCOUNTS_MAX and self._host.owner_of(payer) is None

    def _may_open(self, resolve: PendingResolve) -> bool:
        own_session = self._host.session(resolve.tx_id.session)
        is_opened = own_session is not None and resolve.clusters[0] in own_session.opened
        # A high number may be refused for being ahead of the session, and could then still run. Opened tells.
        is_opened = is_opened and resolve.tx_id.number < OPEN_NUMBERS_MAX
        may_open = session_rules.may_open_to_resolve(resolve.refusal, is_opened=is_opened)
        return may_open and resolve.opener is not None and resolve.clusters[0] not in resolve.opened_in

    def on_opened(self, message: Opened) -> None:
        for resolve in self._opening(message.session):
            if resolve.clusters[0] != message.cluster:
                continue
            # An heir's session says nothing about the one that the retired cluster may have evicted.
            may_be_lost = resolve.is_inherited and message.is_forgetful
            if may_be_lost or (resolve.unsettled or resolve.tx_id.number) < message.settled_below:
                resolve.refusal = Refusal.SESSION_EXPIRED
                self._give_up_unanswered(resolve)
            elif resolve.tx_id.number >= message.settled_below + OPEN_NUMBERS_MAX:
                self._on_ahead(resolve, message)
            else:
                resolve.opened_in += (message.cluster,)
                self._ask_again(resolve)

    def _on_ahead(self, resolve: PendingResolve, opened: Opened) -> None:
        if self._catch_up(resolve):
            self._ask_again(resolve, CATCH_UP_S)
        elif self._must_check_owner(resolve):
            resolve.ahead_in = opened.cluster
            self._ask_again(resolve)
        else:  # No fence can be logged so far ahead. So a late try could run, and it is not session_expired.
            may_have_run = opened.is_forgetful and resolve.payer
            self._give_up(resolve, TOO_FAR_AHEAD if may_have_run else NEVER_ARRIVED, "")

    def _must_check_owner(self, resolve: PendingResolve) -> bool:
        """Whether to repeat a resolve whose number is too far ahead, to learn if the cluster owns the payer.

        The cluster refused the first try because it lacked the session, without checking who owns the payer.
        Now that the session is open, it may answer ``wrong_owner`` instead.
        """
        return bool(resolve.payer) and resolve.ahead_in != resolve.clusters[0]

    def _ask_again(self, resolve: PendingResolve, delay_s: float = 0.0) -> None:
        resolve.is_opening, resolve.first_serial, resolve.resend_s = False, 0, self._host.now() + delay_s
        self._send_soon()

    def _catch_up(self, resolve: PendingResolve) -> bool:
        """Send ``settled_below`` to a cluster that has refused a resolve's number as too far above its copy.

        Returns whether the resolve is worth repeating. That is so if its number is an unsettled one of this
        client. If the leader is not connected, nothing is sent until the resolve is refused again.
        """
        session, channel = self._host.session(resolve.tx_id.session), self._channels[resolve.clusters[0]]
        if session is None or not session.settled_below <= resolve.tx_id.number < session.next_number:
            return False
        channel.send_settled_below(session.id, session.settled_below)
        return True

    def _opening(self, session: SessionId) -> list[PendingResolve]:
        return [each for each in self._pending.values() if each.is_opening and each.tx_id.session == session]

    def _redirect_if_moved(self, resolve: PendingResolve) -> bool:
        """Redirect ``resolve`` if the shard map has a new owner for the payer; returns True if so."""
        owner = self._host.owner_of(resolve.payer)
        if owner is None or owner == resolve.owner:
            return False
        resolve.owner = owner
        self._redirect(resolve, owner)
        return True

    def _on_wrong_owner(self, resolve: PendingResolve) -> None:
        """Handle a ``wrong_owner`` refusal: ask the payer's new owner if known, else the next cluster.

        Trying clusters in turn is safe, because only the payer's owner resolves a transaction.
        """
        if self._redirect_if_moved(resolve):
            resolve.resend_s = 0.0
            self._send_soon()
        elif resolve.payer:
            clusters = list(self._channels)
            next_index = (clusters.index(resolve.clusters[0]) + 1) % len(clusters)
            self._redirect(resolve, clusters[next_index])
            resolve.resend_s = self._host.now() + NEXT_CLUSTER_DELAY_S

    def _redirect(self, resolve: PendingResolve, cluster: ClusterId) -> None:
        """Put ``cluster`` first in ``resolve.clusters``, so that the next attempt goes there."""
        participants = self._host.clusters_of(resolve.legs)[1:] if resolve.legs else ()
        resolve.is_opening, resolve.first_serial = False, 0
        resolve.clusters = (cluster, *[other for other in participants if other != cluster])

    def _give_up_unanswered(self, resolve: PendingResolve) -> None:
        outage_message = self._channels[resolve.clusters[0]].outage.no_majority_message(self._host.now())
        reason = NO_MAJORITY if outage_message else refusal_name(resolve.refusal)
        self._give_up(resolve, reason, outage_message)

    def _give_up(self, resolve: PendingResolve, reason: str, detail: str) -> None:
        self._pending.pop(resolve.tx_id, None)
        latency_ms = (self._host.now() - resolve.started_s) * 1e3
        self._deliver(
            resolve,
            TxResult(
                resolve.tx_id, UNKNOWN, reason, resolve.clusters, resolve.legs, None, 0, latency_ms, detail
            ),
        )

    def give_up_all(self, reason: str, detail: str) -> None:
        for resolve in list(self._pending.values()):
            self._give_up(resolve, reason, detail)

    def _deliver(self, resolve: PendingResolve, result: TxResult) -> None:
        for on_done in resolve.on_done:
            on_done(result)

    # --- time -------------------------------------------------------------

    def tick(self, now: float) -> None:
        for resolve in [resolve for resolve in self._pending.values() if now >= resolve.deadline_s]:
            self._give_up_unanswered(resolve)
        self.send_due()

    def reset(self) -> None:
        """Give up every request. Called when the client closes or the bank was reset."""
        for resolve in list(self._pending.values()):
            self._give_up_unanswered(resolve)
