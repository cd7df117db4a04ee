"""The client's traffic with one cluster: it finds the leader, submits, retries, and handles refusals.

All transactions submitted in one event-loop iteration are sent in one message. There is no task, future or
timer per transaction; the client's periodic tick drives the channel.

Before the channel sends the first transaction of a session, it asks the cluster to *open* that session. When
the leader is unknown or silent, the channel *probes*: it asks every node of the cluster who leads.
"""

import random
from collections.abc import Callable, Iterable
from typing import Final, Protocol

from msgspec.structs import replace

from consensus.client.connection import NodeLink
from consensus.client.delivery.routing import Leadership
from consensus.client.delivery.session import Pending, Session, Tries
from consensus.client.outage import Outage
from consensus.protocol import codec
from consensus.protocol.messages.bulk import BulkRequest, SubmitBulk
from consensus.protocol.messages.client import Leads, Open, Opened, Refusal, Refused, Submit, WhoLeads
from consensus.protocol.topology import Cluster
from consensus.protocol.types import BALLOT_NONE, AccountId, ClusterId, NodeId, SessionId, payer_of

SILENT_S: Final = 0.1
"""If the leader sends nothing for this long while requests are pending, the client asks it whether it still
leads."""
PROBE_AFTER_SILENCE_S: Final = 0.15
"""After a leader has been silent for this long, the client asks all nodes of the cluster who leads.

Asking earlier would make every client connect to every node, and slow down a leader that is merely busy.
"""
HEARD_LATELY_S: Final = 0.4
"""A cluster counts as responsive for this long after its leader's last message.

This is less than the default ``twopc_ms``, so a cluster that was too silent to vote does not count.
"""
PROBE_IDLE_S: Final = 2.0
"""If the client has not probed for this long, it discards the nodes' earlier reports of a lost majority."""
PROBE_WAIT_MAX_S: Final = 0.4
"""Maximum time between two probes. The interval starts at ``SILENT_S`` and doubles until it reaches this
value.
"""
RESEND_S: Final = 0.15
"""Time until the second attempt. The delay doubles with each further attempt."""
_DOUBLINGS_MAX: Final = 3
EXTRA_RESEND_DELAY_S: Final = 0.35
"""Added to the resend delay while the leader is responsive, since the last attempt has probably arrived."""
RETRY_MIN_S: Final = 0.005
RETRY_MAX_S: Final = 0.5
"""Bounds of the wait after a refusal. The ``retry_after_ms`` that a node asks for is clamped to them."""
RETRY_DEFAULT_S: Final = 0.05
"""Wait after a refusal without ``retry_after_ms``."""
SUBMIT_INTS_MAX: Final = 5_000
"""Maximum number of integers (sequence numbers, accounts, deltas) in one Submit message. An integer takes up
to 9 bytes, so the message fits a 64 KiB chunk.
"""


class Host(Protocol):
    """The interface through which a channel calls the client that owns it.

    In the names below, *lane* means channel.
    """

    def now(self) -> float:
        """The present time on the monotonic clock, in seconds."""

    def call_soon(self, callback: Callable[[], None]) -> None: ...

    def call_later(self, delay_s: float, callback: Callable[[], None]) -> None: ...

    def link(self, node: NodeId) -> NodeLink:
        """The connection to ``node``; the first call opens it."""

    def session(self, session_id: SessionId) -> Session | None: ...

    def open_sessions(self) -> Iterable[Session]:
        """The sessions that the client still tracks, whether or not a cluster has opened them."""

    def route(self, pending: Pending) -> None:
        """Submit ``pending`` (again) to the cluster that owns its payer."""

    def stays(self, pending: Pending) -> bool:
        """Whether ``pending`` must not be sent on to another cluster; see :meth:`Pending.stays`."""

    def clusters_of(self, legs: tuple[int, ...]) -> tuple[ClusterId, ...]:
        """The clusters that ``legs`` (account, delta, account, delta, …) touch, the coordinator first."""

    def owner_of(self, account: AccountId) -> ClusterId | None:
        """The cluster that owns ``account``; None if the client knows no such account."""

    def heir_of(self, cluster: ClusterId) -> ClusterId: ...

    def clusters_of_accounts(self, accounts: tuple[AccountId, ...]) -> tuple[ClusterId, ...]: ...

    def give_up(self, pending: Pending) -> None:
        """Complete ``pending`` without an outcome, as ``unknown`` or ``refused``."""

    def session_lost(self, session: Session) -> None:
        """Called when a cluster has forgotten ``session``. New transactions must use another session."""

    def wake_waiters(self) -> None:
        """Called when a cluster has opened a session."""

    def leader_up(self, lane: ClusterChannel) -> None:
        """Called when the cluster of ``lane`` has a new leader, or the leader's connection is back."""


class ClusterChannel:
    def __init__(self, cluster: Cluster, host: Host) -> None:
        self.id = cluster.id
        self.leadership = Leadership(cluster)
        self.outage = Outage(cluster)
        self._members = cluster.members
        self._host = host
        self._queue: list[Pending] = []
        self._flush_scheduled = False
        self._serial = 0
        self._open_sent_at: dict[SessionId, float] = {}
        """When the last Open message was sent, for each session that is not open yet."""
        self._last_probe_at = 0.0
        self._probe_interval_s = SILENT_S
        self._silent_link: NodeLink | None = None
        """The connection to a leader that has been silent for long."""
        self.probing_since_s = 0.0
        """When the client began to probe for a leader that it has not heard from since; otherwise 0."""

    # --- leader -----------------------------------------------------------

    @property
    def leader_link(self) -> NodeLink | None:
        """The connection to the leader; None while the leader is unknown or the connection is down."""
        leader = self.leadership.leader
        if not leader:
            return None
        link = self._host.link(leader)
        return link if link.up else None

    def some_link(self, turn: int) -> NodeLink | None:
        """A connection to any node, round-robin by the counter ``turn``; None if no node is connected."""
        links = [link for node in self._members if (link := self._host.link(node)).up]
        return links[turn % len(links)] if links else None

    def follower_link(self, turn: int) -> NodeLink | None:
        """A connection to a follower, round-robin by ``turn``; the leader's if no follower is connected."""
        leader = self.leadership.leader
        links = [link for node in self._members if node != leader and (link := self._host.link(node)).up]
        return links[turn % len(links)] if links else self.leader_link

    def _last_heard_s(self) -> float:
        """When the leader last sent anything; 0 without a connection to it."""
        link = self.leader_link
        return 0.0 if link is None else link.last_frame_at

    def was_heard_lately(self) -> bool:
        is_connected = self.leader_link is not None
        is_confirmed = self.leadership.ballot != BALLOT_NONE  # at first, the client only supposes a leader
        return is_connected and is_confirmed and self._host.now() - self._last_heard_s() < HEARD_LATELY_S

    def is_silent(self) -> bool:
        """Whether probes have found no leader that answers. The cluster may only be electing one."""
        if not self.probing_since_s:
            return False
        if self._last_heard_s() >= self.probing_since_s:
            self.probing_since_s = 0.0
            return False
        now = self._host.now()
        return now - self.probing_since_s >= SILENT_S or bool(self.outage.no_majority_message(now))

    def ask_leader(self) -> None:
        """Ask the leader, if it is connected, whether it still leads."""
        if (link := self.leader_link) is not None:
            link.send(codec.encode(WhoLeads()))

    def probe(self) -> None:
        """Ask every node of the cluster who leads. Does nothing if the last probe was too recent.

        Nodes without a leader answer once they have one.
        """
        now = self._host.now()
        if now - self._last_probe_at < self._probe_interval_s:
            return
        if now - self._last_probe_at > PROBE_IDLE_S:
            self.outage.forget()
        self.outage.record_probe(now)
        self._last_probe_at = now
        self._probe_interval_s = min(2 * self._probe_interval_s, PROBE_WAIT_MAX_S)
        question = codec.encode(WhoLeads())
        for node in self._members:
            self._host.link(node).send(question)

    def on_leads(self, link: NodeLink, message: Leads) -> None:
        self.outage.record_answer(link.node.id, message.minority, self._host.now())
        if self.leadership.on_leads(link.node.id, message.ballot, message.leader):
            self._leader_changed()

    def on_redirect(self, link: NodeLink, hint: NodeId) -> None:
        """Handle a ``not_leader`` refusal. ``hint`` is the leader that the refusing node names, or 0."""
        if self.leadership.on_refusal(link.node.id, hint):
            self._leader_changed()

    def _leader_changed(self) -> None:
        """Resend all unanswered requests to the new leader, or probe if it is unknown."""
        self._open_sent_at.clear()
        if not self.leadership.leader:
            self.probe()
        elif self._host.link(self.leadership.leader).up:
            self.resend_all()

    def link_up(self, link: NodeLink) -> None:
        link.send(codec.encode(WhoLeads()))
        if link.node.id == self.leadership.leader:
            self._open_sent_at.clear()
            self.resend_all()

    def link_lost(self, link: NodeLink) -> None:
        if link.node.id == self.leadership.leader:
            self.probe()

    # --- sending ----------------------------------------------------------

    def submit(self, pending: Pending) -> None:
        """Send ``pending`` at the end of this loop iteration, or as soon as the leader is connected."""
        self._queue.append(pending)
        if not self._flush_scheduled:
            self._flush_scheduled = True
            self._host.call_soon(self.flush)

    def flush(self) -> None:
        self._flush_scheduled = False
        link = self.leader_link
        if link is None or not self._queue:
            return
        queue, self._queue = self._queue, []
        now = self._host.now()
        batch_session: Session | None = None
        batch: list[Pending] = []
        integer_count = 0
        for pending in queue:
            if pending.done:
                continue
            pending_session = pending.session
            if self.id not in pending_session.opened:
                self._queue.append(pending)
                self._send_open(link, pending_session, now)
                continue
            if pending.bulk is None:
                item = pending.item
                # A Submit message holds transactions of one session only.
                if pending_session is not batch_session or integer_count > SUBMIT_INTS_MAX:
                    self._send_submit(link, batch_session, batch)
                    batch_session, batch, integer_count = pending_session, [], 0
                batch.append(pending)
                integer_count += 1 + len(item.legs) + len(item.conditions)
            else:
                self._send_bulk(link, pending_session, pending.bulk)
                pending.on_sent(link.node.id, self._serial)
            pending.queued = False
            pending.sent_to = link.node.id
            pending.resend_s = now + RESEND_S * (1 << min(pending.attempts, _DOUBLINGS_MAX))
            pending.attempts += 1
        self._send_submit(link, batch_session, batch)

    def next_serial(self) -> int:
        """The serial number for the next request, which must then be sent at once.

        A node drops a request that one with a higher serial number has overtaken.
        """
        self._serial += 1
        return self._serial

    def _send_submit(self, link: NodeLink, session: Session | None, batch: list[Pending]) -> None:
        if session is None or not batch:
            return
        serial, items = self.next_serial(), []
        this_try: Tries = ((link.node.id, serial),)
        strayed: list[int] = []
        for pending in batch:  # Pending.on_sent, without a call and a tuple for each
            if pending.tries and any(
                node not in self.leadership.cluster.members for node, _ in pending.tries
            ):
                strayed.append(pending.item.number)
            pending.unanswered += 1
            pending.tries += this_try
            items.append(pending.item)
        settled_below = session.told_below[self.id] = session.settled_below
        link.send(codec.encode(Submit(session.id, settled_below, items, serial, tuple(strayed))))

    def _send_bulk(self, link: NodeLink, session: Session, bulk: BulkRequest) -> None:
        settled_below = session.told_below[self.id] = session.settled_below
        link.send(codec.encode(replace(bulk, settled_below=settled_below, serial=self.next_serial())))

    def send_settled_below(self, session_id: SessionId, below: int) -> None:
        """Tell the leader, if it is connected, that it may delete the session's outcomes below ``below``.

        The message for that is a bulk without transfers.
        """
        if (link := self.leader_link) is not None:
            link.send(codec.encode(SubmitBulk(session_id, below, 0, self.id, 0, serial=self.next_serial())))

    def _send_open(self, link: NodeLink, session: Session, now: float) -> None:
        if now - self._open_sent_at.get(session.id, 0.0) >= RESEND_S:
            self._open_sent_at[session.id] = now
            link.send(codec.encode(Open(session.id, session.in_doubt)))

    def open_session(self, session: Session) -> None:
        """Ask the cluster to open ``session`` ahead of its first transaction, if the leader is connected."""
        link = self.leader_link
        if link is not None and self.id not in session.opened:
            self._send_open(link, session, self._host.now())

    def resend(self, pendings: Iterable[Pending]) -> None:
        """Queue another attempt of each transaction that is neither queued nor answered."""
        for pending in pendings:
            if not pending.queued and not pending.done:
                pending.queued = True
                self.submit(pending)

    def resend_all(self) -> None:
        """Queue every unanswered transaction for this cluster, and ask it to open any unopened sessions."""
        for session in self._host.open_sessions():
            self.open_session(session)
            self.resend([p for p in session.pending.values() if p.clusters[0] == self.id])
        if self._queue:
            self.flush()
        self._host.leader_up(self)

    def release_moved(self) -> list[AccountId]:
        """Send each transaction whose payer has moved to the payer's new cluster.

        Returns the payers of the transactions that still wait here. Bulks are not redirected: one that may
        have run stays here, and one that has not is refused, so that its ``transfer_many`` can regroup its
        transfers.
        """
        host, in_queue = self._host, set(self._queue)
        waiting: list[AccountId] = []
        for pending in [each for session in host.open_sessions() for each in session.pending.values()]:
            awaits_retry = pending.queued and pending not in in_queue  # and is routed anew then
            if pending.clusters[0] != self.id or awaits_retry or (pending.unanswered and host.stays(pending)):
                continue
            bulk = pending.bulk
            payers = set(bulk.senders) if bulk else {payer_of(pending.item.legs)}
            if all(host.owner_of(payer) in (self.id, None) for payer in payers):
                waiting += payers
            elif bulk:
                host.give_up(pending)
            else:
                pending.queued = True
                host.route(pending)
        self._queue = [each for each in self._queue if not each.done and each.clusters[0] == self.id]
        return waiting

    # --- receiving --------------------------------------------------------

    def on_opened(self, message: Opened) -> None:
        session = self._host.session(message.session)
        if session is None or message.cluster != self.id:
            return
        self._open_sent_at.pop(message.session, None)
        session.opened.add(self.id)
        self._host.wake_waiters()
        self.flush()

    def on_refused(self, link: NodeLink, message: Refused) -> None:
        session = self._host.session(message.session)
        if session is None:
            if message.reason == Refusal.NOT_LEADER:
                self.on_redirect(link, message.leader)
            return
        session.told_below.pop(self.id, None)  # a refused request may not have reached the log
        pending_by_number = session.pending
        refused = [p for number in message.numbers if (p := pending_by_number.get(number)) is not None]
        for pending in refused:
            pending.refusal = message.reason
            pending.on_refused(link.node.id, message.serial)
        if not message.numbers:
            # A refusal without numbers applies to the whole session. But it may be the answer to an Open
            # message, and transactions sent after that message may still run. So their
            # `unanswered` attempts stay as they are.
            refused = [p for p in pending_by_number.values() if p.clusters[0] == self.id and p.attempts]
        node = link.node.id
        awaiting_this_node = [p for p in refused if not p.queued and p.sent_to == node]
        self._handle_refusal(link, session, message, awaiting_this_node)

    def _handle_refusal(
        self, link: NodeLink, session: Session, message: Refused, refused: list[Pending]
    ) -> None:
        reason = message.reason
        if reason == Refusal.NOT_LEADER:
            self._open_sent_at.pop(session.id, None)
            self.resend(refused)
            self.on_redirect(link, message.leader)
        elif reason == Refusal.UNSUPPORTED:
            for pending in refused:
                self._host.give_up(pending)
        elif reason == Refusal.SESSION_EXPIRED:
            if message.numbers and not refused:
                # The refusal is for a late copy of a transaction, and nothing waits for its answer.
                return
            # Do not reopen the session: the cluster has forgotten its outcomes, so a resent transaction could
            # run twice.
            self._host.session_lost(session)
            for pending in refused:
                self._host.give_up(pending)
        elif refused:
            # If the payer has a new owner, send the transaction there now. Retry the others here later.
            retry_here: list[Pending] = []
            for pending in refused:
                if self._host.stays(pending) or self._host.clusters_of(pending.item.legs)[0] == self.id:
                    retry_here.append(pending)
                else:
                    pending.queued = True
                    self._host.route(pending)
            if retry_here:
                self._retry_later(message, retry_here)

    def _retry_later(self, message: Refused, refused: list[Pending]) -> None:
        delay_s = message.retry_after_ms / 1e3 if message.retry_after_ms > 0 else RETRY_DEFAULT_S
        if message.reason == Refusal.OVERLOADED:
            # Exponential back-off with jitter spreads the retries.
            delay_s *= (1 << min(refused[0].attempts - 1, _DOUBLINGS_MAX)) * random.uniform(1.0, 1.5)
        for pending in refused:
            pending.queued = True
        self._host.call_later(min(max(delay_s, RETRY_MIN_S), RETRY_MAX_S), lambda: self._requeue(refused))

    def _requeue(self, refused: list[Pending]) -> None:
        for pending in refused:
            if not pending.done:
                self._host.route(pending)

    # --- time -------------------------------------------------------------

    def tick(self, now: float, busy_since_s: float) -> None:
        """Check that the leader responds. Called every 50 ms while transactions or reads are pending.

        ``busy_since_s`` is the start time of the oldest pending request.
        """
        link = self.leader_link
        # A leader without a connection counts as silent for long enough that all nodes are probed.
        silent_s = now - max(link.last_frame_at, busy_since_s) if link is not None else PROBE_AFTER_SILENCE_S
        if silent_s <= SILENT_S:
            if link is self._silent_link and now - busy_since_s > PROBE_WAIT_MAX_S:
                self.resend_all()  # it may have lost every attempt, and the next can be a second away
            self._silent_link = None
            self._probe_interval_s = SILENT_S
        elif silent_s < PROBE_AFTER_SILENCE_S:
            self.ask_leader()
        else:
            if not self.is_silent():
                self.probing_since_s = self.probing_since_s or now
            self.probe()
            if silent_s > PROBE_WAIT_MAX_S:
                self._silent_link = link
        if self._queue:
            self.flush()

    def extra_resend_delay_s(self, now: float) -> float:
        leader = self.leadership.leader
        is_responsive = leader and now - self._host.link(leader).last_frame_at < SILENT_S
        return EXTRA_RESEND_DELAY_S if is_responsive else 0.0

    def reset(self) -> None:
        """Start over after a reset of the bank. The client, not the channel, gives up queued transactions."""
        self.leadership.reset()
        self.probing_since_s = 0.0
        self._queue.clear()
        self._open_sent_at.clear()
