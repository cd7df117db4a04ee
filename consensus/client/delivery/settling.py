"""Tells clusters which outcomes they may delete, when no request would (docs/protocol/sessions.md).

Normally each request carries its session's ``settled_below`` to one cluster. But a session that is replaced,
closed or idle sends no more requests, and a cluster gets none once the payers have left it. So the client
also sends the number on its own, as a bulk without transfers, until the cluster confirms it.
"""

from collections.abc import Mapping
from typing import Final

import msgspec
from cachetools import FIFOCache

from consensus.client.delivery.cluster_channel import ClusterChannel
from consensus.client.delivery.session import Session, Sessions
from consensus.protocol.messages.client import Settled
from consensus.protocol.types import ClusterId, SessionId

ROUND_S: Final = 0.25
"""How long the client waits for a request to carry a new ``settled_below``, before sending it alone."""
FEW: Final = 100
"""How many outcomes must be deletable before the client sends ``settled_below`` in a message of its own.

Such a message costs a log slot. The client sends it even for fewer outcomes if they are those of bulks, or if
the session has been replaced.
"""
SESSIONS_MAX: Final = 1_000
"""The most sessions whose ``settled_below`` the client keeps resending to a cluster that is down."""
_ROUNDS_TO_CONFIRM: Final = 2
"""A cluster needs this many messages to confirm a ``settled_below``.

The first makes the leader log the number, and the second finds it in the leader's state.
"""


class _Notice(msgspec.Struct):
    below: int
    is_opened: bool
    rounds: int = 0


class Settling:
    def __init__(self, sessions: Sessions, channels: Mapping[ClusterId, ClusterChannel]) -> None:
        self._sessions = sessions
        self._channels = channels
        self._unconfirmed: FIFOCache[SessionId, dict[ClusterId, _Notice]] = FIFOCache(SESSIONS_MAX)
        self._deletable_before: dict[Session, int] = {}
        """For each session, the number below which its outcomes were deletable one ``ROUND_S`` ago."""
        self._next_round_s = 0.0

    def tick(self, now: float) -> None:
        if now < self._next_round_s:
            return
        self._next_round_s = now + ROUND_S
        before = self._deletable_before
        self._deletable_before = {each: self._sessions.deletable_below(each) for each in self._sessions.all()}
        for session, below in self._deletable_before.items():
            self._note(session, min(below, before.get(session, 1)))
        for session_id, notices in self._unconfirmed.items():
            self._send(session_id, notices)

    def _note(self, session: Session, below: int) -> None:
        if below == session.answered_below and self._sessions.drop_if_finished(session):
            clusters = list(self._channels) if below > 1 else []  # a payer may have moved to any of them
        else:
            clusters = [each for each in self._channels if each in session.opened]
            clusters = [each for each in clusters if _is_worth_telling(session, each, below)]
        for cluster in clusters:
            session.told_below[cluster] = below
            self._unconfirmed.setdefault(session.id, {})[cluster] = _Notice(below, cluster in session.opened)

    def _send(self, session_id: SessionId, notices: dict[ClusterId, _Notice]) -> None:
        """Send the session's ``settled_below`` to the clusters that have yet to confirm it.

        The clusters that have opened the session are told first. They confirm only once their migrations have
        ended, so by then any outcomes that were migrating have arrived. A cluster without the session would
        confirm at once, and then keep the outcomes that arrive afterwards.
        """
        opened = {cluster: notice for cluster, notice in notices.items() if notice.is_opened}
        for cluster, notice in (opened or notices).items():
            channel = self._channels[cluster]
            channel.send_settled_below(session_id, notice.below)
            notice.rounds += 1
            if notice.rounds > _ROUNDS_TO_CONFIRM:  # the leader may be dead, or deposed without knowing it
                channel.probe()

    def hand_over(self, cluster: ClusterId, heir: ClusterId) -> None:
        """Tell ``heir`` what the retired ``cluster`` has yet to confirm, since it now holds the outcomes."""
        for notices in self._unconfirmed.values():
            if (notice := notices.pop(cluster, None)) is not None and heir in self._channels:
                notices[heir] = notice

    def on_settled(self, message: Settled) -> None:
        notices = self._unconfirmed.get(message.session, {})
        if (notice := notices.get(message.cluster)) is not None and notice.below <= message.below:
            del notices[message.cluster]
            if not notices:
                del self._unconfirmed[message.session]

    def close(self) -> None:
        """When the client closes, send each ``settled_below`` once more, without waiting for confirmation."""
        for session in self._sessions.all():
            below = self._sessions.deletable_below(session)
            for cluster, channel in self._channels.items():
                if _is_worth_telling(session, cluster, below):
                    channel.send_settled_below(session.id, below)
        for session_id, notices in self._unconfirmed.items():
            for cluster, notice in notices.items():
                self._channels[cluster].send_settled_below(session_id, notice.below)
        self.reset()

    def reset(self) -> None:
        """Stop sending every unconfirmed ``settled_below``, because the bank was reset or restored.

        A restored cluster may have other outcomes under the same ids, and must not delete those.
        """
        self._unconfirmed.clear()
        self._deletable_before.clear()


def _is_worth_telling(session: Session, cluster: ClusterId, below: int) -> bool:
    untold = below - session.told_below.get(cluster, 1)
    return untold >= (1 if cluster == session.bulks_in else FEW)
