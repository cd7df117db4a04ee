"""Keeps a client's requests going: routes them, hands out the answers, resends, and gives up.

It owns the sessions and a channel to each cluster, and starts over when the bank is reset or formed anew.
:class:`~consensus.client.bank.BankClient` checks the arguments, and offers the calls to programs.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Iterable
from typing import Any, Final

from msgspec.structs import replace

from consensus.client.account_count import count_accounts
from consensus.client.arguments import check_seconds, check_tx_id, flatten
from consensus.client.bulks.shared import Bulks
from consensus.client.connection import NodeLink
from consensus.client.delivery.cluster_channel import ClusterChannel
from consensus.client.delivery.reads import Reads
from consensus.client.delivery.resolves import PendingResolve, Resolves
from consensus.client.delivery.routing import Directory
from consensus.client.delivery.session import Pending, Session, Sessions, Unsettled, complete_future
from consensus.client.delivery.settling import Settling
from consensus.client.errors import ClientError, ClientSaturatedError, UnknownTransactionError
from consensus.client.links import Links
from consensus.client.outage import SECRET_REFUSED
from consensus.client.results import (
    NO_MAJORITY,
    REFUSED,
    UNKNOWN,
    WRONG_SECRET,
    TxResult,
    from_outcome,
    located,
    refusal_name,
)
from consensus.protocol.cluster_list import HeardList
from consensus.protocol.messages.client import (
    Leads,
    Open,
    Opened,
    ReadRefused,
    ReadReplies,
    Refusal,
    Refused,
    Replies,
    Settled,
)
from consensus.protocol.messages.control import Welcome
from consensus.protocol.topology import Topology
from consensus.protocol.types import ZERO_PREFIX, AccountId, ClusterId, SessionId, TxId, payer_of

TICK_S: Final = 0.05
OUTSTANDING_MAX: Final = 16_384
"""A client with this many pending transactions raises ClientSaturatedError when it needs a new session.

The count covers all sessions. It is checked only when a session is started, so a client can exceed it until
its sessions are full (see ``session.SPAN_MAX``).
"""
SESSIONS_KEPT_MAX: Final = 16
"""Maximum number of earlier sessions kept so that their unknown outcomes can still be resolved."""
NOT_RUNNING: Final = "the client is not started, or closed; connect again"

_log = logging.getLogger(__name__)


class Dispatcher:
    """Sends the requests of one client to the right clusters, retries them, and delivers the answers.

    The callback ``outage_message`` explains why a cluster cannot answer, such as a lost majority.
    """

    def __init__(
        self,
        topology: Topology,
        secret: str,
        name: str,
        is_own_node: Callable[[NodeLink], bool],
        outage_message: Callable[[ClusterId], str],
    ) -> None:
        self.topology = topology
        self._heard = HeardList(topology)
        self.incarnation = 0
        """The incarnation that each node has reported last."""
        self.directory = Directory(topology)
        self.owner_of = self.directory.owner
        self.clusters_of = self.directory.clusters_of
        self.clusters_of_accounts = self.directory.clusters_of_accounts
        self.links = Links(self, secret, name, is_own_node)
        self.link, self.operator, self.identity = self.links.to, self.links.operator, self.links.identity
        self._name = name
        self._outage_message = outage_message
        self._bank = ""
        """The identity of the bank to which the sessions and ``incarnation`` belong."""
        self.channels: dict[ClusterId, ClusterChannel] = {
            cluster.id: ClusterChannel(cluster, self) for cluster in topology.clusters
        }
        self._channel_by_node = {node: self.channels[c.id] for c in topology.clusters for node in c.members}
        self.reads = Reads(self, self.channels)
        self.resolves = Resolves(self, self.channels)
        self.sessions = Sessions()
        self._settling = Settling(self.sessions, self.channels)
        self.bulks = Bulks(self, self.channels, self.sessions, self.resolves)
        self.rerouting = self.bulks.rerouting
        self._eager_clusters: set[ClusterId] = set()
        """The clusters that are asked to open each new session ahead of its first transaction."""
        self._readiness_changed = asyncio.Event()
        """Set when a session opens, a connection comes up or the secret is refused, to wake up waiters."""
        self._timer: asyncio.TimerHandle | None = None
        self.deadline_s = topology.timings.client_deadline_ms / 1e3

    def start(self, clusters: Iterable[ClusterId] | None) -> None:
        self._loop = asyncio.get_running_loop()
        self.links.is_open = True
        self.rerouting.start()
        self._eager_clusters = set(self.channels if clusters is None else map(self.heir_of, clusters))
        for cluster in self._eager_clusters:
            self.channels[cluster].open_session(self.sessions.current)
        self._timer = self._loop.call_later(TICK_S, self._tick)

    async def close(self) -> None:
        self.links.is_open = False
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self.resolves.reset()
        self.reads.reset()
        self._settling.close()
        self._give_up_all(self.sessions.all())
        await asyncio.gather(self.rerouting.close(), self.links.close())

    @property
    def is_ready(self) -> bool:
        return self._eager_clusters <= self.sessions.current.opened

    async def wait_for_incarnation(self, at_least: int, timeout_s: float | None = None) -> bool:
        return await self.wait_until(lambda: self.incarnation >= at_least, self.timeout_s(timeout_s))

    async def wait_open(
        self, tx_id: TxId | str, payers: Iterable[AccountId], *, timeout_s: float | None = None
    ) -> bool:
        session, _ = self.sessions.find_reserved(check_tx_id(tx_id))
        if session.opened >= self.channels.keys():
            return True  # every cluster has opened the session
        payers = flatten(payers, 1, "payers")

        def ask_unopened() -> set[ClusterId]:  # a payer may turn out to have moved
            unopened = {owner for payer in payers if (owner := self.owner_of(payer))} - session.opened
            for cluster in unopened:
                self.channels[cluster].open_session(session)
            return unopened

        self.rerouting.ask(payers)
        with self.rerouting.watching(ask_unopened, payers):
            timeout_s = self.deadline_s if timeout_s is None else timeout_s
            return await self.wait_until(lambda: not ask_unopened(), timeout_s)

    async def count_accounts(self, at_least: AccountId, timeout_s: float) -> AccountId:
        return await count_accounts(self, at_least, timeout_s)

    def wake_waiters(self) -> None:
        self._readiness_changed.set()

    async def wait_until(self, is_done: Callable[[], bool], timeout_s: float) -> bool:
        try:
            async with asyncio.timeout(check_seconds(timeout_s, "timeout_s")):
                while not is_done():
                    if self.links.secret_refused:
                        return False
                    self._readiness_changed.clear()
                    await self._readiness_changed.wait()
        except TimeoutError:
            return False
        return True

    # --- transactions -----------------------------------------------------

    def session_for(self, prefix: bytes) -> Session:
        session = self.sessions.in_use_for_prefix(prefix)
        return self.new_session_unless_saturated(prefix) if session is None or session.full else session

    def new_session_unless_saturated(self, prefix: bytes = b"") -> Session:
        outstanding = self.sessions.outstanding
        if outstanding >= OUTSTANDING_MAX:
            raise ClientSaturatedError(
                f"{outstanding} transactions are pending; submit more slowly or wait for some to complete"
            )
        return self._new_session(prefix)

    def _new_session(self, prefix: bytes = b"") -> Session:
        session = self.sessions.begin(prefix, SESSIONS_KEPT_MAX)
        for cluster in self._eager_clusters:
            self.channels[cluster].open_session(session)
        return session

    def record_as_unknown(self, tx_id: TxId, future: asyncio.Future[TxResult]) -> None:
        """Record a cancelled transaction's outcome as unknown, so that :meth:`resolve` can still find it."""
        session = self.sessions.get(tx_id.session)
        if session is None:
            return
        pending = session.pending.pop(tx_id.number, None)
        if pending is not None:
            pending.done = True
            session.hold_unknown(tx_id.number, Unsettled.of(pending))
        elif future.done():  # the answer came before the cancelled task woke
            result = future.result()
            unsettled = Unsettled(result.clusters, result.legs, result.stored, result.epoch)
            session.hold_unknown(tx_id.number, unsettled)

    def stays(self, pending: Pending) -> bool:
        return pending.stays(self.directory.last_initial)

    def route(self, pending: Pending) -> None:
        if not self.stays(pending):
            clusters = self.directory.clusters_of(pending.item.legs)
            if clusters[0] != pending.clusters[0]:
                pending.refusal = 0  # the former owner's refusal is not why the new one may fail
            pending.clusters = clusters
        if (channel := self.channels.get(pending.clusters[0])) is None:
            self.give_up(pending)  # the heir could not tell whether the retired cluster has run it
        else:
            channel.submit(pending)

    def give_up(self, pending: Pending) -> None:
        """Complete ``pending`` as ``unknown`` if an attempt is unanswered, and otherwise as ``refused``."""
        session, number = pending.session, pending.item.number
        if session.pending.pop(number, None) is None:
            return
        pending.done = True
        reason = refusal_name(pending.refusal)  # `refusal` is 0 if no node has refused the transaction
        detail = self._outage_message(pending.clusters[0]) if pending.clusters[0] in self.channels else ""
        if self.links.secret_refused:
            reason, detail = WRONG_SECRET, SECRET_REFUSED
        elif detail and pending.refusal in (0, Refusal.NOT_LEADER):
            reason = NO_MAJORITY
        if pending.unanswered:
            outcome = UNKNOWN
            if reason == refusal_name(0):  # no more specific reason was found
                reason = "no_answer"
            session.hold_unknown(number, Unsettled.of(pending))
            if session.prefix == ZERO_PREFIX:  # nobody may ever resolve it, and later outcomes would pile up
                self.sessions.retire(session)
        else:
            outcome = REFUSED
            if session.is_reserved(number):  # a successor that has only the id must be able to abort it
                self.sessions.await_recording(session, number)
            session.settle(number)
        latency_ms = (self.now() - pending.started_s) * 1e3
        tx_id, legs = TxId(session.id, number), pending.item.legs
        result = TxResult(tx_id, outcome, reason, pending.clusters, legs, None, 0, latency_ms, detail)
        self._deliver(pending, result)

    def _give_up_all(self, sessions: Iterable[Session]) -> None:
        for session in sessions:
            for pending in list(session.pending.values()):
                self.give_up(pending)

    def _deliver(self, pending: Pending, result: TxResult) -> None:
        try:
            pending.on_done(result)
        except Exception:
            _log.exception("the callback of transaction %s failed", result.id)

    async def resolve(
        self, tx_id: TxId, cluster: ClusterId | None, payer: AccountId | None, deadline_s: float | None
    ) -> TxResult:
        session = self.sessions.get(tx_id.session)
        unsettled = session.unknown.get(tx_id.number) if session is not None else None
        pending = session.pending.get(tx_id.number) if session is not None else None
        if session is not None and unsettled is not None and unsettled.stored is not None:
            # The outcome arrived after the client had given up, so there is no need to ask.
            self._settle_resolved(session, tx_id.number)
            late = from_outcome(
                tx_id, unsettled.clusters, unsettled.legs, unsettled.stored, unsettled.epoch, latency_ms=0.0
            )
            return replace(late, resolved_in=self.incarnation)
        legs: tuple[int, ...] = ()
        if unsettled is not None:
            clusters, legs = unsettled.clusters, unsettled.legs
        elif pending is not None:
            clusters, legs = pending.clusters, pending.item.legs
        else:
            clusters = self._clusters_to_ask(tx_id, cluster, payer)
        payer_account = payer_of(legs) or payer or 0
        now = self.now()
        give_up_at = now + self.timeout_s(deadline_s)
        future: asyncio.Future[TxResult] = self._loop.create_future()
        self.resolves.submit(
            PendingResolve(
                tx_id,
                clusters,
                legs,
                [lambda result: complete_future(future, replace(result, resolved_in=self.incarnation))],
                now,
                give_up_at,
                payer=payer_account,
                # Only the payer's owner can conclude from a missing session that the transaction never ran.
                opener=Open(tx_id.session, in_doubt=True) if payer_account else None,
            )
        )
        result = await future
        if session is not None and result.stored is not None:  # only now: a cancelled caller may ask again
            self._settle_resolved(session, tx_id.number)
        return result

    def _settle_resolved(self, session: Session, number: int) -> None:
        if not (self.sessions.are_guarded and number in session.unknown):
            session.settle(number)
            self.sessions.await_recording(session, number)

    def _clusters_to_ask(
        self, tx_id: TxId, cluster: ClusterId | None, payer: AccountId | None
    ) -> tuple[ClusterId, ...]:
        """The clusters to ask about another client's transaction."""
        owner = self.owner_of(payer) if payer is not None else None
        if owner is not None:
            return (owner,)
        if cluster in self.topology.listed_by_id:
            return (cluster,)
        raise UnknownTransactionError(
            f"this client has no record of {tx_id}; name the paying account or the coordinating cluster"
        )

    # --- for the channels (cluster_channel.Host) --------------------------

    def require_running(self) -> None:
        if not self.links.is_open:
            raise ClientError(NOT_RUNNING)

    def now(self) -> float:
        # uvloop's clock has a resolution of a millisecond and does not advance within a loop iteration.
        return time.monotonic()

    def timeout_s(self, deadline_s: float | None) -> float:
        return self.deadline_s if deadline_s is None else check_seconds(deadline_s)

    def call_soon(self, callback: Callable[[], None]) -> None:
        self._loop.call_soon(callback)

    def call_later(self, delay_s: float, callback: Callable[[], None]) -> None:
        self._loop.call_later(delay_s, callback)

    def session(self, session_id: SessionId) -> Session | None:
        return self.sessions.get(session_id)

    def open_sessions(self) -> Iterable[Session]:
        return self.sessions.all()

    def leader_up(self, lane: ClusterChannel) -> None:
        self.reads.leader_up(lane.id)
        self.resolves.leader_up(lane.id)

    def leave(self, lane: ClusterChannel) -> list[AccountId]:
        self._readiness_changed.set()  # for wait_open
        return [
            *lane.release_moved(),
            *self.reads.release_moved(lane.id),
            *self.resolves.release_moved(lane.id),
        ]

    def session_lost(self, session: Session) -> None:
        _log.warning("%s: a cluster has forgotten session %s; starting another", self._name, session.id.hex())
        if session is self.sessions.current:
            self._new_session()
        else:
            self.sessions.retire(session)

    # --- connections (connection.LinkOwner) -------------------------------

    def link_up(self, link: NodeLink, incarnation: int) -> None:
        assert link.welcome is not None
        self._follow_identity()
        self._on_welcome(link.welcome)
        self._readiness_changed.set()
        # A retired node stays in its incarnation, so it only shows the way.
        if link.node.id in self.topology.nodes and self._adopt_incarnation(link, incarnation):
            self._channel_by_node[link.node.id].link_up(link)

    def link_lost(self, link: NodeLink) -> None:
        self._channel_by_node[link.node.id].link_lost(link)

    def link_refused(self, link: NodeLink) -> None:
        if self.links.secret_refused:
            self._readiness_changed.set()
            self._refuse_all()

    def _refuse_all(self) -> None:
        self.reads.refuse_all(WRONG_SECRET, SECRET_REFUSED)
        self.resolves.give_up_all(WRONG_SECRET, SECRET_REFUSED)
        self._give_up_all(self.sessions.all())

    def link_frame(self, link: NodeLink, incarnation: int, messages: list[Any]) -> None:
        if self.identity.name != self._bank:
            self._follow_identity()
        if incarnation != self.incarnation and not self._adopt_incarnation(link, incarnation):
            messages = [message for message in messages if type(message) is Welcome]
        for message in messages:
            message_type = type(message)
            if message_type is Replies:
                self._on_replies(link, message)
            elif message_type is ReadReplies:
                self.reads.on_replies(message)
            elif message_type is Refused:
                if message.owners:
                    self.directory.update_all(message.owners)
                channel = self._channel_by_node[link.node.id]
                self.resolves.on_refused(message, channel.id)
                channel.on_refused(link, message)
            elif message_type is ReadRefused:
                if message.owners and self.directory.update_all(message.owners):
                    self.wake_waiters()  # for count_accounts
                self.reads.on_refused(link, message)
            elif message_type is Leads:
                self._channel_by_node[link.node.id].on_leads(link, message)
                self.rerouting.on_leads()
            elif message_type is Opened:
                self._channel_by_node[link.node.id].on_opened(message)
                self.resolves.on_opened(message)
            elif message_type is Settled:
                self._settling.on_settled(message)
            elif message_type is Welcome:
                self._on_welcome(message)

    def _on_replies(self, link: NodeLink, message: Replies) -> None:
        session = self.sessions.get(message.session)
        now = self.now()
        epoch = message.epoch
        if message.owners:
            self.directory.update_all(message.owners)
        self._channel_by_node[link.node.id].leadership.on_outcome()
        resolve_count = len(self.resolves)
        named_numbers = session.on_outcomes(message.numbers) if session is not None else ()
        for number, outcome in zip(message.numbers, message.outcomes, strict=False):
            if resolve_count:
                self.resolves.on_outcome(TxId(message.session, number), outcome, epoch)
            if session is None:
                continue
            pending = session.pending.pop(number, None)
            if pending is None:
                unsettled = session.unknown.get(number)  # a late answer, after the client gave up
                if unsettled is not None:
                    unsettled.stored, unsettled.epoch = outcome, epoch
                continue
            session.settle(number)
            pending.done = True
            result = from_outcome(
                TxId(session.id, number),
                pending.clusters,
                pending.item.legs,
                outcome,
                epoch,
                (now - pending.started_s) * 1e3,
            )
            self._deliver(pending, located(result, self.topology))
        if session is not None and named_numbers:  # only now, since a callback may have submitted another
            self.sessions.await_recording(session, min(named_numbers))

    # --- changes of the bank ----------------------------------------------

    def _on_welcome(self, welcome: Welcome) -> None:
        if self._heard.hear(welcome.incarnation, welcome.clusters, welcome.places):
            self._follow(self._heard.topology)

    def _follow(self, topology: Topology) -> None:
        is_eager_everywhere = self._eager_clusters >= self.topology.cluster_by_id.keys()
        self.topology = topology
        self.links.follow(topology)
        self.directory.follow(topology)
        for cluster in topology.clusters:
            channel = self.channels.get(cluster.id)
            if channel is None or channel.leadership.cluster.members != cluster.members:
                channel = self.channels[cluster.id] = ClusterChannel(cluster, self)
                self._channel_by_node |= dict.fromkeys(cluster.members, channel)
        serving = topology.cluster_by_id.keys()
        self._eager_clusters = set(serving) if is_eager_everywhere else serving & self._eager_clusters
        for channel in [each for each in self.channels.values() if each.id not in serving]:
            self._drop_channel(channel)
        self._readiness_changed.set()

    def _drop_channel(self, channel: ClusterChannel) -> None:
        """Remove the channel of a cluster that has left the bank.

        Each waiting request goes to the new owner of its accounts, or to the cluster's heir.
        """
        del self.channels[channel.id]
        self.links.drop(channel.leadership.cluster.members)
        channel.reset()
        self._settling.hand_over(channel.id, self.heir_of(channel.id))
        self.reads.release_moved(channel.id)
        self.resolves.follow_heirs()
        for session in self.sessions.all():
            if session.bulks_in == channel.id:
                self.sessions.retire(session)
            for pending in [each for each in session.pending.values() if each.clusters[0] == channel.id]:
                pending.queued = True
                self.route(pending)

    def heir_of(self, cluster: ClusterId) -> ClusterId:
        return self.topology.heir_of(cluster)

    def _follow_identity(self) -> None:
        """If another bank has taken the place of the former one, give up all requests and start over.

        The new bank must not get requests that were meant for the former one.
        """
        former, self._bank = self._bank, self.identity.name
        if former and former != self._bank:
            self.incarnation = 0  # each bank counts its own
            self._heard.forget()
            self._reset()

    def _adopt_incarnation(self, link: NodeLink, incarnation: int) -> bool:
        """Switch to a newer incarnation. Returns False if the node is still in an earlier one."""
        if incarnation < self.incarnation:
            return False
        if incarnation > self.incarnation:
            old_incarnation, self.incarnation = self.incarnation, incarnation
            self._readiness_changed.set()
            if old_incarnation:  # 0 means that this is the first contact, not a reset
                self._reset()
            elif not self.bulks.first_incarnation:  # it stays that of the first bank
                self.bulks.first_incarnation = incarnation
        return True

    def _reset(self) -> None:
        """Handle a reset of the bank. Transactions in flight may have run, so their result is ``unknown``."""
        _log.info("the bank was reset (incarnation %d)", self.incarnation)
        old_sessions = self.sessions.all()
        self.sessions.clear()
        self._settling.reset()
        self.directory.clear()
        for channel in self.channels.values():
            channel.reset()
        self._new_session()
        self.resolves.reset()
        self._give_up_all(old_sessions)

    # --- time -------------------------------------------------------------

    def _tick(self) -> None:
        self._timer = self._loop.call_later(TICK_S, self._tick)
        now = self.now()
        if self.links.secret_refused:
            self._refuse_all()
        busy_since_s: dict[ClusterId, float] = {}  # the start time of each cluster's oldest pending request
        extra_delay_s: dict[ClusterId, float] = {}
        for session in self.sessions.all():
            overdue = []
            for pending in session.pending.values():
                if now >= pending.deadline_s:
                    overdue.append(pending)
                    continue
                cluster = pending.clusters[0]
                if cluster not in busy_since_s:
                    busy_since_s[cluster] = pending.started_s
                    extra_delay_s[cluster] = self.channels[cluster].extra_resend_delay_s(now)
                if not pending.queued and now >= pending.resend_s + extra_delay_s[cluster]:
                    self.channels[cluster].resend((pending,))
            for pending in overdue:
                self.give_up(pending)
        self._settling.tick(now)
        awaited_since_s = self.rerouting.tick()
        if self.reads:
            self.reads.tick(now, self.rerouting.is_asking)
        if self.resolves:
            self.resolves.tick(now)
        for since_s in (self.reads.busy_since_s(), self.resolves.busy_since_s(), awaited_since_s):
            for cluster, started_at in since_s.items():
                busy_since_s[cluster] = min(started_at, busy_since_s.get(cluster, started_at))
        for session in self.sessions.in_use:
            for cluster in self._eager_clusters - session.opened:
                self.channels[cluster].open_session(session)
                busy_since_s[cluster] = 0.0  # an unanswered Open counts as a pending request
        for cluster, started_at in busy_since_s.items():
            self.channels[cluster].tick(now, started_at)
