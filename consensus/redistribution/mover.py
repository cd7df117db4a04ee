"""Carries out a redistribution plan on a running bank, moving the accounts in small batches.

A batch is identified by (plan, number), and the source cluster records its outcome in its log. The request
for a batch is therefore idempotent: even another process may repeat it after a crash. For that to work, a
batch's number and accounts must be stored before its first request. :class:`Mover` calls ``save`` at that
point, and again with the outcome.

Accounts that were locked when their batch began, and the accounts of a batch that was rolled back, are
retried in a later batch.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Sequence
from heapq import heappop, heappush
from typing import Final, NamedTuple

import msgspec

from consensus.client.admin_client import Ask
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, ClusterId

ACCOUNTS_MAX: Final = 64
"""Maximum number of accounts in a batch."""
START_SIZE: Final = 16
"""The size of the first batches. :class:`Throttle` adjusts it afterwards."""
TOGETHER: Final = 4
"""Maximum number of concurrent batches; each is between a different pair of clusters."""
ATTEMPTS_MAX: Final = 60
"""The mover gives up on an account after this many batches have failed to move it."""
AGAIN_S: Final = 0.02
AGAIN_MAX_S: Final = 1.0
"""The delay before retrying an account is ``AGAIN_S``, doubled for each failure, up to this maximum."""
POLL_S: Final = 0.008
LOST_S: Final = 0.05
"""The pause before asking a cluster's nodes again when none of them is the leader."""
CALM_S: Final = 2.0
"""Pause before a resumed run moves accounts, to measure the latency without moves."""
PAUSE_MIN_S: Final = 0.005
PAUSE_MAX_S: Final = 1.0
OUTLOOK_S: Final = 10.0
"""The ETA is based on the rate of moves in this many recent seconds."""

RUNNING: Final = "running"
PAUSED: Final = "paused"
ABORTED: Final = "aborted"
DONE: Final = "done"


class AccountMove(NamedTuple):
    """One account's move."""

    account: AccountId
    source: ClusterId
    target: ClusterId


class MoveBatch(msgspec.Struct):
    """Accounts that move together from one cluster to another.

    Attributes:
        phase: empty until the batch is over. Then it is ``flipped`` (the target is the new owner),
            ``rolled_back``, or ``nothing_taken`` (none of the accounts could be locked).
        taken: those of ``accounts`` that the source cluster locked for the move.
        took_ms: how long the accounts were unavailable, by the clock of the source's leader. If the leader
            changed during the batch, the mover uses an upper bound: the time from its request to the outcome.
    """

    number: int
    source: ClusterId
    target: ClusterId
    accounts: tuple[AccountId, ...]
    phase: str = ""
    taken: tuple[AccountId, ...] = ()
    began_s: float = 0.0
    took_ms: float = 0.0

    @property
    def moved(self) -> tuple[AccountId, ...]:
        return self.taken if self.phase == "flipped" else ()


class Throttle:
    """Adjusts the size of batches and the pause between them, based on the latency of transfers.

    The 99th percentile of latency is compared with its value before the first batch. Above ``bound`` times
    that value, batches get smaller and pauses longer; below it, batches get larger and pauses shorter.
    """

    def __init__(self, p99_ms: Callable[[], float | None], bound: float = 2.0) -> None:
        self._p99_ms = p99_ms
        self._bound = bound
        self.before_ms: float | None = None
        self.begin()
        self.size = START_SIZE
        self.pause_s = PAUSE_MIN_S

    def begin(self) -> None:
        """Measure the latency without moves, for comparison."""
        self.before_ms = self._p99_ms()

    def look(self) -> None:
        """Sample the current latency, and adjust the batch size and the pause."""
        current_p99_ms = self._p99_ms()
        if self.before_ms is None or current_p99_ms is None:
            self.before_ms = self.before_ms or current_p99_ms
            return
        if current_p99_ms > self._bound * self.before_ms:
            self.size = max(1, self.size // 2)
            self.pause_s = min(PAUSE_MAX_S, 2 * self.pause_s)
        else:
            self.size = min(ACCOUNTS_MAX, self.size + 4)
            self.pause_s = max(PAUSE_MIN_S, self.pause_s / 2)


class Mover:
    """Carries out one plan.

    Args:
        topology: the bank's topology.
        plan: id of the plan, 16 bytes in hex, never used for other moves.
        steps: the moves in their order.
        ask: sends a command to a node.
        save: stores a batch durably. It is called before the batch's first request and after its outcome.
        parts: the batches that an earlier, interrupted run of this plan has stored.
        p99_ms: returns the current 99th percentile of transfer latency, or None if there are no transfers.
    """

    def __init__(
        self,
        topology: Topology,
        plan: str,
        steps: Sequence[AccountMove],
        ask: Ask,
        save: Callable[[MoveBatch], Awaitable[None]],
        parts: Iterable[MoveBatch] = (),
        p99_ms: Callable[[], float | None] = lambda: None,
    ) -> None:
        self._topology = topology
        self._plan = plan
        self._ask = ask
        self._save = save
        self._throttle = Throttle(p99_ms)
        self._unfinished: list[MoveBatch] = []
        self._next_batch_number = 0
        self.state = RUNNING
        self.moved: set[AccountId] = set()
        self.given_up: dict[AccountId, str] = {}
        """Accounts that could not be moved, and why."""
        self.total = len(steps)
        for batch in parts:
            self._next_batch_number = max(self._next_batch_number, batch.number + 1)
            self.moved.update(batch.moved)
            if not batch.phase:
                self._unfinished.append(batch)
        resumed = {account for batch in self._unfinished for account in batch.accounts}
        moved_or_resumed = self.moved | resumed
        self._waiting = deque([move for move in steps if move.account not in moved_or_resumed])
        self._attempts: dict[AccountId, int] = {}
        self._retries: list[tuple[float, AccountMove]] = []
        """A heap of moves to repeat, by the time of their next attempt."""
        self._unpaused = asyncio.Event()
        self._unpaused.set()
        self._progress: deque[tuple[float, int]] = deque(maxlen=1_000)
        """The time and the number of accounts moved so far, recorded after each batch."""

    # --- control -----------------------------------------------------------------------

    def pause(self) -> None:
        """Start no further batch. Batches that are in progress are completed."""
        if self.state == RUNNING:
            self.state = PAUSED
            self._unpaused.clear()

    def resume(self) -> None:
        if self.state == PAUSED:
            self.state = RUNNING
            self._unpaused.set()

    def abort(self) -> None:
        """Stop permanently after the batches in progress. Moves that are complete are not undone."""
        self.state = ABORTED
        self._unpaused.set()

    @property
    def eta_s(self) -> float | None:
        """Estimated seconds until all accounts have moved; None if it is unknown."""
        if self.state != RUNNING or len(self._progress) < 2:
            return None
        since_s = time.monotonic() - OUTLOOK_S
        recent = [(at_s, moved) for at_s, moved in self._progress if at_s >= since_s]
        if len(recent) < 2:
            return None
        (first_s, first_moved), (last_s, last_moved) = recent[0], recent[-1]
        if last_moved == first_moved:
            return None
        rate = (last_moved - first_moved) / (last_s - first_s)
        return round((self.total - len(self.moved) - len(self.given_up)) / rate, 1)

    # --- running -----------------------------------------------------------------------

    async def run(self) -> str:
        """Run until every move succeeded or was given up, or until :meth:`abort`; returns ``state``."""
        resumed, self._unfinished = self._unfinished, []
        if resumed:
            await self._run_batches(resumed)
        if self._next_batch_number:
            # In a resumed run the latency without moves is not known yet.
            await asyncio.sleep(CALM_S)
            self._throttle.begin()
        while self._waiting or self._retries:
            await self._unpaused.wait()
            if self.state == ABORTED:
                return ABORTED
            while self._retries and self._retries[0][0] <= time.monotonic():
                self._waiting.append(heappop(self._retries)[1])
            self._throttle.look()
            await self._run_batches(self._next_batches())
            await asyncio.sleep(self._pause_s())
        if self.state != ABORTED:
            self.state = DONE
        return self.state

    def _pause_s(self) -> float:
        """The pause before the next batches. If only retries are left, it lasts until the first is due."""
        if self._waiting or not self._retries:
            return self._throttle.pause_s
        due_s = self._retries[0][0] - time.monotonic()
        return max(self._throttle.pause_s, min(due_s, AGAIN_MAX_S))

    def _next_batches(self) -> list[MoveBatch]:
        """Form the next batches from the waiting moves, one batch per pair of source and target."""
        groups: dict[tuple[ClusterId, ClusterId], list[AccountId]] = {}
        size = self._throttle.size
        postponed: list[AccountMove] = []
        examined = 0
        while self._waiting and examined < TOGETHER * size:
            move = self._waiting.popleft()
            examined += 1
            pair = (move.source, move.target)
            group = groups.get(pair)
            too_many_batches = group is None and len(groups) == TOGETHER
            batch_is_full = group is not None and len(group) == size
            if too_many_batches or batch_is_full:
                postponed.append(move)
            else:
                groups.setdefault(pair, []).append(move.account)
        self._waiting.extendleft(reversed(postponed))
        batches: list[MoveBatch] = []
        for (source, target), accounts in groups.items():
            batches.append(MoveBatch(self._next_batch_number, source, target, tuple(accounts)))
            self._next_batch_number += 1
        return batches

    async def _run_batches(self, batches: list[MoveBatch]) -> None:
        for batch in batches:
            batch.began_s = time.time()
            await self._save(batch)
        async with asyncio.TaskGroup() as group:
            for batch in batches:
                group.create_task(self._run_batch(batch))

    async def _run_batch(self, batch: MoveBatch) -> None:
        """Repeat the request for a batch until the source's leader reports an outcome."""
        started_s = time.monotonic()
        members = list(self._topology.cluster_by_id[batch.source].members)
        while True:
            leader = None
            for node in members:
                answer = await self._ask(
                    node,
                    "move",
                    plan=self._plan,
                    part=batch.number,
                    to=batch.target,
                    accounts=list(batch.accounts),
                )
                if answer is not None and answer["leads"]:
                    leader = node
                    break
            if leader is None:
                await asyncio.sleep(LOST_S)
                continue
            members.sort(key=lambda member: member != leader)  # ask the leader first next time
            if answer["over"]:
                break
            await asyncio.sleep(POLL_S)
        batch.phase = answer["phase"]
        batch.taken = tuple(answer["taken"])
        unavailable_ms = answer["out_ms"]
        if unavailable_ms is None:
            unavailable_ms = 1_000 * (time.monotonic() - started_s)
        batch.took_ms = round(unavailable_ms, 1)
        await self._save(batch)
        self.moved.update(batch.moved)
        self._progress.append((time.monotonic(), len(self.moved)))
        moved = set(batch.moved)
        for account in batch.accounts:
            if account not in moved:
                self._retry_later(AccountMove(account, batch.source, batch.target), batch.phase)

    def _retry_later(self, move: AccountMove, phase: str) -> None:
        attempts = self._attempts[move.account] = self._attempts.get(move.account, 0) + 1
        if attempts < ATTEMPTS_MAX:
            delay_s = min(AGAIN_MAX_S, AGAIN_S * 2 ** min(attempts, 10))
            heappush(self._retries, (time.monotonic() + delay_s, move))
        else:
            reason = "locked or not there" if phase != "rolled_back" else "its batches were rolled back"
            self.given_up[move.account] = f"{reason}, {attempts} times"
