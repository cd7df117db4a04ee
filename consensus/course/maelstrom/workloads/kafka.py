"""Maelstrom's workload ``kafka``: append-only logs, in which each message has an offset.

A client sends messages, and follows a few logs: it polls each from just after the last offset that it has
seen, and commits what it got. Offsets may have gaps, and a poll may lag or return as little as it likes. So a
poll misses a message only if it passes over an offset that another answer shows to be in use.

Each violation is proved by at most two answers, so no dependency graph is needed.
"""

import asyncio
import random
import time
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Sequence
from itertools import batched, pairwise
from typing import Any, ClassVar, Final, NamedTuple

import msgspec

from consensus.course.maelstrom.operations import Body, Findings, Operation, compact_json
from consensus.course.maelstrom.workloads.base import DEFAULTS, RETRY_S, Ask, KeyPool, Options, Workload
from consensus.course.maelstrom.workloads.sets import Done

REASSIGN_SHARE: Final = 1 / 8
"""The probability that a client, instead of polling, chooses other logs to read from."""
FOLLOWED_MAX: Final = 3
FINAL_POLL_KEYS: Final = 8
"""The most logs to ask for in one poll, when all logs are read at the end of a run.

A node may fetch each message from a storage service, so a poll of all logs at once could time out.
"""


class SendOk(msgspec.Struct):
    offset: int


class PollOk(msgspec.Struct):
    msgs: dict[str, list[tuple[int, Any]] | None] | None


class CommittedOffsets(msgspec.Struct):
    offsets: dict[str, int] | None


class Entry(NamedTuple):
    """A message at an offset, and the first answer that showed it there."""

    offset: int
    message: int
    witness: Operation


class Log:
    """What the nodes' answers have revealed about one append-only log."""

    def __init__(self) -> None:
        self.sends: dict[int, Operation | None] = {}
        """The ``send`` operation of each message; None until that request has an outcome."""
        self.pairs: set[tuple[int, int]] = set()
        """Every (offset, message) pair that a node has reported for this log."""
        self.by_offset: dict[int, Entry] = {}
        self.by_message: dict[int, Entry] = {}
        self.polled: dict[int, Operation] = {}
        """The first poll that returned each message."""
        self.polls: list[tuple[Operation, list[int]]] = []
        """The polls whose messages came in the order of their offsets, each with these offsets."""
        self.last_send_by_client: dict[str, Operation] = {}
        self.committed = -1
        """The highest offset that a client has sent in ``commit_offsets`` for this log; -1 if none."""
        self.listings: list[tuple[Operation, int]] = []
        """The answers that reported a higher committed offset than any client had asked to commit.

        Each comes with the value that ``committed`` had at the time.
        """


class Kafka(Workload):
    replies: ClassVar = {
        "send": SendOk,
        "poll": PollOk,
        "commit_offsets": Done,
        "list_committed_offsets": CommittedOffsets,
    }
    has_final_reads = True

    def __init__(self, rng: random.Random, concurrency: int, options: Options = DEFAULTS) -> None:
        super().__init__(rng, concurrency, options)
        self._keys = KeyPool(rng, options.key_count, options.max_writes_per_key)
        self._logs: defaultdict[str, Log] = defaultdict(Log)
        self._positions: dict[str, dict[str, int]] = {}
        """For each client, the logs that it follows, with the offset to poll next."""

    # --- the clients ---------------------------------------------------------------------------

    def request(self) -> Body:
        key, message = self._keys.write()
        self._logs[str(key)].sends[message] = None
        return {"type": "send", "key": str(key), "msg": message}

    async def take_turn(self, client: str, ask: Ask) -> None:
        positions = self._positions.get(client, {})
        if not self._logs or self.rng.random() < 0.5:
            await ask(self.request())
        elif not positions or self.rng.random() < REASSIGN_SHARE:
            keys = sorted({str(self._keys.key()) for _ in range(FOLLOWED_MAX)})
            self._positions[client] = {key: positions.get(key, 0) for key in keys}
            await ask({"type": "list_committed_offsets", "keys": keys})
        elif last_offsets := await self._poll(ask, positions, list(positions)):
            for key, offset in last_offsets.items():
                self._logs[key].committed = max(offset, self._logs[key].committed)
            await ask({"type": "commit_offsets", "offsets": last_offsets})

    async def _poll(self, ask: Ask, positions: dict[str, int], keys: Sequence[str]) -> dict[str, int]:
        """Poll and advance ``positions``. Returns the last offset of each log that had something new."""
        poll = await ask({"type": "poll", "offsets": {key: positions[key] for key in keys}})
        pairs_by_key = (poll.reply["msgs"] or {}) if poll.outcome == "ok" else {}
        last_offsets = {}
        for key in keys:
            last_offset = max((offset for offset, _ in pairs_by_key.get(key) or []), default=-1)
            if last_offset >= positions[key]:
                last_offsets[key], positions[key] = last_offset, last_offset + 1
        return last_offsets

    async def read_finally(self, nodes: Sequence[Ask], patience_s: float) -> Findings:
        await asyncio.gather(*(self._poll_everything(ask, patience_s) for ask in nodes))
        findings = Findings()
        if self.findings.anomalies:  # the polls were cut short
            return findings
        for key, log in self._logs.items():
            # A message before the last polled one was passed over, which `check` reports.
            last_polled = max((offsets[-1] for _, offsets in log.polls), default=-1)
            for entry in log.by_message.values():
                if entry.message not in log.polled and not 0 <= entry.offset <= last_polled:
                    text = f"no poll ever returned message {entry.message} of key {key}"
                    findings.add("unseen_message", text, entry.witness)
        return findings

    async def _poll_everything(self, ask: Ask, patience_s: float) -> None:
        """Read each log from its start to its known end, or until nothing new has come for ``patience_s``."""
        ends = {key: max(log.by_offset) for key, log in self._logs.items() if log.by_offset}
        positions = dict.fromkeys(ends, 0)
        give_up_s = time.monotonic() + patience_s
        while unfinished := [key for key, end in ends.items() if positions[key] <= end]:
            if self.findings.anomalies:  # a node that makes up offsets could keep this going for ever
                return
            has_advanced = False
            for keys in batched(unfinished, FINAL_POLL_KEYS):
                if await self._poll(ask, positions, list(keys)):
                    has_advanced, give_up_s = True, time.monotonic() + patience_s
                elif time.monotonic() >= give_up_s:
                    return
            if not has_advanced:
                await asyncio.sleep(RETRY_S)

    # --- the checks ----------------------------------------------------------------------------

    def answered(self, operation: Operation) -> None:
        if operation.kind == "send":
            self._note_send(operation)
        elif operation.kind == "poll":
            for key, pairs in (operation.reply["msgs"] or {}).items():
                if pairs:
                    self._note_poll(key, pairs, operation)
        elif operation.kind == "list_committed_offsets":
            for key, offset in (operation.reply["offsets"] or {}).items():
                if key in self._logs and offset > self._logs[key].committed:
                    self._logs[key].listings.append((operation, self._logs[key].committed))

    def unanswered(self, operation: Operation) -> None:
        if operation.kind == "send":
            self._logs[operation.request["key"]].sends[operation.request["msg"]] = operation

    def _note_send(self, send: Operation) -> None:
        key, message, offset = send.request["key"], send.request["msg"], send.reply["offset"]
        log = self._logs[key]
        log.sends[message] = send
        self._place(key, Entry(offset, message, send))
        previous = log.last_send_by_client.get(send.client)
        if previous is not None and offset < previous.reply["offset"]:
            text = f"a client's later message to key {key} got a lower offset"
            self.findings.add("nonmonotonic_send", text, previous, send)
        log.last_send_by_client[send.client] = send

    def _note_poll(self, key: str, pairs: Sequence[tuple[int, Any]], poll: Operation) -> None:
        log = self._logs.get(key, Log())
        for offset, message in pairs:
            if type(message) is not int or message not in log.sends:
                text = f"a poll of key {key} returned {compact_json(message)}, which no client had sent to it"
                self.findings.add("invented_value", text, poll)
                return
            self._place(key, Entry(offset, message, poll))
            log.polled.setdefault(message, poll)
        offsets = [offset for offset, _ in pairs]
        first_wanted = poll.request["offsets"].get(key, offsets[0])
        if offsets[0] < first_wanted or any(later <= earlier for earlier, later in pairwise(offsets)):
            text = f"a poll of key {key} from offset {first_wanted} returned offsets {compact_json(offsets)}"
            self.findings.add("nonmonotonic_poll", text, poll)
        else:
            log.polls.append((poll, offsets))

    def _place(self, key: str, entry: Entry) -> None:
        """Record an entry. Two messages at one offset, or one message at two offsets, are an anomaly."""
        log = self._logs[key]
        if (entry.offset, entry.message) in log.pairs:
            return
        log.pairs.add((entry.offset, entry.message))
        occupant = log.by_offset.setdefault(entry.offset, entry)
        earlier = log.by_message.setdefault(entry.message, entry)
        if occupant.message != entry.message:
            text = f"offset {entry.offset} of key {key} holds both {occupant.message} and {entry.message}"
            self.findings.add("inconsistent_offset", text, occupant.witness, entry.witness)
        elif earlier.offset != entry.offset:
            text = f"message {entry.message} of key {key} is at offsets {earlier.offset} and {entry.offset}"
            self.findings.add("duplicate_value", text, earlier.witness, entry.witness)

    def check(self) -> None:
        for key, log in self._logs.items():
            for message, poll in log.polled.items():
                send = log.sends[message]
                if send is not None and send.outcome == "fail":
                    text = f"a poll of key {key} returned {message}, whose send was answered with an error"
                    self.findings.add("aborted_read", text, send, poll)
            used_offsets = sorted(log.by_offset)
            self._find_skips(key, log, used_offsets)
            for listing, committed in log.listings:
                # Nodes may list the last processed offset or the next one. Neither may pass over a message.
                index, listed = bisect_right(used_offsets, committed), listing.reply["offsets"][key]
                if index < len(used_offsets) and used_offsets[index] < listed:
                    entry = log.by_offset[used_offsets[index]]
                    text = f"key {key} is listed as committed up to {listed}; nobody committed {entry.offset}"
                    self.findings.add("uncommitted_offset", text, entry.witness, listing)

    def _find_skips(self, key: str, log: Log, used_offsets: Sequence[int]) -> None:
        for poll, offsets in log.polls:
            first_wanted = poll.request["offsets"].get(key, offsets[0])
            due = used_offsets[
                bisect_left(used_offsets, first_wanted) : bisect_right(used_offsets, offsets[-1])
            ]
            if skipped := set(due).difference(offsets):
                entry = log.by_offset[min(skipped)]
                text = f"a poll of key {key} from offset {first_wanted} passed over offset {entry.offset}"
                if entry.message in log.polled:
                    self.findings.add("poll_skip", text, entry.witness, poll)
                else:
                    self.findings.add("lost_write", f"{text}, which no poll returned", entry.witness, poll)
