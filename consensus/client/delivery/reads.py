"""The pending reads of a client: batched per event-loop iteration, and retried until their deadline.

Linearizable and lease reads go to the leader. While the client cannot reach the leader, they go to any other
node, which asks the leader for a read index.

Reads at the weaker consistency levels are spread over the followers. If a follower refuses such a read with
``not_leader``, the read is sent to the leader immediately.

Reads have no effect, so they are retried freely and their result is never ``unknown``.
"""

from collections import defaultdict
from collections.abc import Callable, Collection
from typing import Final

import msgspec

from consensus.client.connection import NodeLink
from consensus.client.delivery.cluster_channel import RESEND_S, ClusterChannel, Host
from consensus.client.results import NO_MAJORITY, ReadValues, refusal_name, status_name
from consensus.protocol import codec
from consensus.protocol.messages.client import Level, Read, ReadItem, ReadRefused, ReadReplies, Refusal
from consensus.protocol.types import AccountId, ClusterId

READS_MAX: Final = 1_000
REFUSED_WAIT_S: Final = 0.02
BOUND_MS_DEFAULT: Final = 1_000
FOLLOWER_LEVELS: Final = frozenset((Level.RYW, Level.BOUNDED, Level.EVENTUAL))
WAIT_SHARE: Final = 0.9
"""The fraction of a read's timeout for which a node may wait before it answers.

The rest of the timeout is left for the node's refusal to reach the client.
"""

VERSION_LOST_MESSAGE: Final = (
    "account {}: the bank does not have the version that was seen before; it was reset, or restored from an"
    " older backup, so what was seen may be lost. Read again without a version"
)

type OnRead = Callable[[ReadValues], None]


class PendingRead(msgspec.Struct, gc=False, eq=False):
    """A read that has no answer yet.

    Attributes:
        started_s, deadline_s: when the read began and when it fails, on the monotonic clock.
        resend_s: when the next attempt is due, on the same clock.
        refusal: the code of the last :class:`Refusal`; 0 if there was none.
    """

    item: ReadItem
    cluster: ClusterId
    on_done: OnRead
    started_s: float
    deadline_s: float
    resend_s: float = 0.0
    refusal: int = 0
    attempts: int = 0
    to_leader: bool = False
    """Whether the next attempt goes to the leader, because a follower could not answer."""


class Reads:
    """All pending reads of the client ``host``. ``lanes`` are its channels, by cluster."""

    def __init__(self, host: Host, lanes: dict[ClusterId, ClusterChannel]) -> None:
        self._host = host
        self._channels = lanes
        self._pending: dict[int, PendingRead] = {}
        self._next_request_id = 1
        self._unsent: list[PendingRead] = []
        self._flush_scheduled = False

    def __len__(self) -> int:
        return len(self._pending)

    def new_request_id(self) -> int:
        request_id = self._next_request_id
        self._next_request_id = request_id + 1
        return request_id

    def submit(self, read: PendingRead) -> None:
        """Send ``read`` at the end of this event-loop iteration, or as soon as a node is connected."""
        self._pending[read.item.request] = read
        self._unsent.append(read)
        if not self._flush_scheduled:
            self._flush_scheduled = True
            self._host.call_soon(self._flush_unsent)

    def cancel(self, request_id: int) -> None:
        self._pending.pop(request_id, None)

    def busy_since_s(self) -> dict[ClusterId, float]:
        """The start time of the oldest pending read, by cluster."""
        oldest_start_by_cluster: dict[ClusterId, float] = {}
        for read in self._pending.values():
            oldest_start_by_cluster.setdefault(read.cluster, read.started_s)
        return oldest_start_by_cluster

    def _flush_unsent(self) -> None:
        self._flush_scheduled = False
        unsent, self._unsent = self._unsent, []
        self._send(unsent)

    def send_due(self) -> None:
        now = self._host.now()
        self._send([read for read in self._pending.values() if read.resend_s <= now])

    def _send(self, reads: list[PendingRead]) -> None:
        resend_s = self._host.now() + RESEND_S
        leader_links: dict[ClusterId, NodeLink | None] = {}
        batches: defaultdict[NodeLink, list[ReadItem]] = defaultdict(list)
        for read in reads:
            read.resend_s = resend_s
            link = None
            if read.item.level not in FOLLOWER_LEVELS:  # fast path: look up each leader's link only once
                if read.cluster not in leader_links:
                    leader_links[read.cluster] = self._channels[read.cluster].leader_link
                link = leader_links[read.cluster]
            link = link or self._link_for(read)
            read.attempts += 1
            if link is not None:
                batches[link].append(read.item)
        for link, batch in batches.items():
            for start in range(0, len(batch), READS_MAX):
                link.send(codec.encode(Read(batch[start : start + READS_MAX])))

    def _link_for(self, read: PendingRead) -> NodeLink | None:
        """The connection for the next attempt. If followers may answer, retries rotate over the nodes."""
        channel = self._channels[read.cluster]
        rotation = read.item.request + read.attempts
        if read.item.level in FOLLOWER_LEVELS and not read.to_leader:
            return channel.some_link(rotation) if read.attempts else channel.follower_link(rotation)
        read.to_leader = False
        return channel.leader_link or channel.some_link(rotation)

    def leader_up(self, cluster: ClusterId) -> None:
        """Resend all reads of a cluster, because it has a new leader or the leader has reconnected."""
        if self._pending:
            self._send([read for read in self._pending.values() if read.cluster == cluster])

    def release_moved(self, cluster: ClusterId) -> list[AccountId]:
        """Redirect each read whose accounts have left ``cluster``. Returns the accounts of the others."""
        now = self._host.now()
        accounts: list[AccountId] = []
        redirected: list[PendingRead] = []
        for read in [read for read in self._pending.values() if read.cluster == cluster]:
            if not self._redirect_to_owner(read):
                self._refuse_with_code(read, Refusal.WRONG_OWNER, now)
            elif read.cluster == cluster:
                accounts += read.item.accounts
            else:
                read.attempts = 0
                redirected.append(read)
        self._send(redirected)
        return accounts

    # --- receiving --------------------------------------------------------

    def on_replies(self, message: ReadReplies) -> None:
        now = self._host.now()
        for result in message.results:
            read = self._pending.pop(result.request, None)
            if read is None:
                continue
            flat_values = result.values
            accounts = read.item.accounts
            if len(accounts) == 1:
                values = {accounts[0]: (flat_values[0], flat_values[1])}
            else:
                values = {
                    account: (flat_values[2 * i], flat_values[2 * i + 1])
                    for i, account in enumerate(accounts)
                }
            latency_ms = (now - read.started_s) * 1e3
            read.on_done(ReadValues("ok", None, read.cluster, result.slot, values, message.epoch, latency_ms))

    def on_refused(self, link: NodeLink, message: ReadRefused) -> None:
        now = self._host.now()
        reads_for_leader: list[PendingRead] = []
        for request_id in message.requests:
            read = self._pending.get(request_id)
            if read is None:
                continue
            if message.reason <= 0 or message.reason == Refusal.UNSUPPORTED:
                self._refuse_with_code(read, message.reason, now)
                continue
            if message.reason == Refusal.VERSION_UNKNOWN:
                accounts = ", ".join(map(str, read.item.accounts))
                self._refuse(read, refusal_name(message.reason), VERSION_LOST_MESSAGE.format(accounts), now)
                continue
            read.refusal = message.reason
            read.resend_s = now + REFUSED_WAIT_S
            if message.reason == Refusal.WRONG_OWNER and not self._redirect_to_owner(read):
                self._refuse_with_code(read, message.reason, now)
                continue
            if read.item.level in FOLLOWER_LEVELS and message.reason == Refusal.NOT_LEADER:
                read.to_leader = True
                leader = self._channels[read.cluster].leadership.leader
                if leader and leader != link.node.id:
                    reads_for_leader.append(read)
        self._send(reads_for_leader)
        if message.reason == Refusal.NOT_LEADER:
            # Only the channel of the refusing node's cluster acts on this; the others ignore it.
            for channel in self._channels.values():
                channel.on_redirect(link, message.leader)
        self._host.call_later(REFUSED_WAIT_S, self.send_due)

    def _redirect_to_owner(self, read: PendingRead) -> bool:
        """Redirect a read to the accounts' new owner. Returns False if they are now in several clusters."""
        clusters = self._host.clusters_of_accounts(read.item.accounts)
        if clusters[0] != read.cluster:
            read.refusal = 0  # the former owner's refusal is not why the new one may fail
        read.cluster = clusters[0]
        return len(clusters) == 1

    def _refuse_with_code(self, read: PendingRead, code: int, now: float) -> None:
        """Fail a read. ``code`` is a :class:`Refusal`, a negated ``Status``, or 0 if no node answered."""
        self._refuse(read, refusal_name(code) if code >= 0 else status_name(-code), "", now)

    def _refuse(self, read: PendingRead, reason: str, detail: str, now: float) -> None:
        del self._pending[read.item.request]
        latency_ms = (now - read.started_s) * 1e3
        read.on_done(ReadValues("refused", reason, read.cluster, 0, {}, 0, latency_ms, detail))

    def refuse_all(self, reason: str, detail: str) -> None:
        now = self._host.now()
        for read in list(self._pending.values()):
            self._refuse(read, reason, detail, now)

    # --- time -------------------------------------------------------------

    def tick(
        self, now: float, may_have_moved: Callable[[Collection[AccountId]], bool] = lambda accounts: False
    ) -> None:
        for read in [read for read in self._pending.values() if now >= read.deadline_s]:
            self._refuse_with_code(read, read.refusal, now)
        for cluster in self.busy_since_s():
            outage_message = self._channels[cluster].outage.no_majority_message(now)
            if outage_message:
                for read in [read for read in self._pending.values() if read.cluster == cluster]:
                    if self._needs_a_leader(read) and not may_have_moved(read.item.accounts):
                        self._refuse(read, NO_MAJORITY, outage_message, now)
        self.send_due()

    def _needs_a_leader(self, read: PendingRead) -> bool:
        """Whether ``read`` must fail when its cluster cannot elect a leader.

        A read that followers may answer fails only after every node has been tried. An EVENTUAL read never
        needs a leader.
        """
        if read.item.level not in FOLLOWER_LEVELS:
            return True
        has_tried_every_node = read.attempts > len(self._channels[read.cluster].leadership.cluster.members)
        return has_tried_every_node and read.item.level != Level.EVENTUAL

    def reset(self) -> None:
        """Fail every read. Called when the client closes."""
        now = self._host.now()
        for read in list(self._pending.values()):
            self._refuse_with_code(read, read.refusal, now)
