"""One node of the *floor*, an imitation of the bank that has only its messages, disk writes and batching.

:mod:`consensus.benchmark.floor` starts these processes and measures them. A *group* stands for one cluster.

Log entries are tuples (request, sender, receiver, amount, kind, number). ``request`` is the client's id for
the transfer, and ``sender`` and ``receiver`` are accounts.

* A transfer inside a group is one entry of the kind LOCAL. Its ``number`` is 0.
* A transfer across groups imitates two-phase commit, and ``number`` identifies it in both groups. The
  sender's group logs PREPARED and then DECIDED. The receiver's group logs VOTED and then APPLIED.

Messages between processes are tuples whose first element is the message type, one of the ``M_`` constants.
"""

import asyncio
import os
import sys
from collections.abc import Callable
from typing import Any, Final

import msgspec
import uvloop
from websockets.asyncio.client import ClientConnection, connect
from websockets.asyncio.server import ServerConnection, serve
from websockets.exceptions import ConnectionClosed

from consensus.storage.files import Files

ACCOUNTS: Final = 9_000
BALANCE: Final = 100_000
BATCH_MAX: Final = 512
WINDOW: Final = 4
WINDOW_CROSS: Final = 2
"""The most batches that a leader has in flight if the load has transfers across groups (clusters).

It is below the usual ``WINDOW``, so that more entries queue up and are sent in one batch.
"""

LOCAL, PREPARED, VOTED, DECIDED, APPLIED = range(5)

# Messages between a client and a leader.
M_TRANSFERS, M_READS, M_ANSWERS = "T", "B", "R"
# Messages within a group. M_BEAT is a heartbeat.
M_ACCEPT, M_ACCEPTED, M_COMMIT, M_BEAT, M_BEAT_ACK = "A", "K", "C", "H", "h"
# Messages between leaders.
M_PREPARE, M_VOTE, M_DECISION, M_FINISHED = "P", "V", "D", "F"

type Entry = tuple[int, int, int, int, int, int]
type Socket = ServerConnection | ClientConnection

encoder: Final = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder()


def decode(frame: str | bytes) -> list[Any]:
    assert isinstance(frame, bytes)
    messages: list[Any] = _decoder.decode(frame)
    return messages


class Layout(msgspec.Struct):
    """Where a node stands among the others. Nodes are counted from 1, across all groups."""

    node: int
    groups: int
    group_size: int
    ports: list[int]
    folder: str
    has_cross_transfers: bool


class Outbox:
    """Sends all messages that were queued in one iteration of the event loop as one frame."""

    def __init__(self, socket: Socket) -> None:
        self._socket = socket
        self._queue: list[Any] = []
        self._has_messages = asyncio.Event()
        self._task = asyncio.get_running_loop().create_task(self._run())

    def send(self, message: tuple[Any, ...]) -> None:
        self._queue.append(message)
        self._has_messages.set()

    async def _run(self) -> None:
        try:
            while True:
                await self._has_messages.wait()
                self._has_messages.clear()
                queue, self._queue = self._queue, []
                await self._socket.send(encoder.encode(queue))
        except ConnectionClosed:
            return  # the run is over


class SyncedLog:
    """A log with group commit. Appends that arrive during a write and its sync form the next batch."""

    def __init__(self, path: str) -> None:
        self._fd = os.open(path, os.O_CREAT | os.O_WRONLY | os.O_APPEND | os.O_TRUNC, 0o600)
        self._files = Files()
        self._pending_appends: list[tuple[bytes, Callable[[], None]]] = []
        self._is_writing = False

    def append(self, data: bytes, synced: Callable[[], None]) -> None:
        self._pending_appends.append((data, synced))
        if not self._is_writing:
            self._start_write()

    def _start_write(self) -> None:
        self._is_writing = True
        batch, self._pending_appends = self._pending_appends, []
        data = b"".join([data for data, _ in batch])
        future = asyncio.get_running_loop().run_in_executor(None, self._write_to_disk, data)
        future.add_done_callback(lambda future: self._on_written(future, batch))

    def _write_to_disk(self, data: bytes) -> None:
        os.write(self._fd, data)
        self._files.sync_data(self._fd)

    def _on_written(
        self, future: asyncio.Future[None], batch: list[tuple[bytes, Callable[[], None]]]
    ) -> None:
        future.result()  # raises if the write failed
        self._is_writing = False
        for _, on_synced in batch:
            on_synced()
        if self._pending_appends:
            self._start_write()


class FloorNode:
    """A leader or a follower. The first node of a group always leads, and the others accept every batch."""

    def __init__(self, layout: Layout) -> None:
        self.id, self.ports = layout.node, layout.ports
        group_size, group_count = layout.group_size, layout.groups
        self.leader = (self.id - 1) // group_size * group_size + 1
        self.leaders = [group * group_size + 1 for group in range(group_count)]
        self.members = range(self.leader, self.leader + group_size)
        self.majority = group_size // 2 + 1
        self.accounts_per_group = ACCOUNTS // group_count
        self.window = WINDOW_CROSS if layout.has_cross_transfers else WINDOW
        self.log = SyncedLog(f"{layout.folder}/log-{self.id}")
        self.balances = [BALANCE] * (ACCOUNTS + 2)
        self.peers: dict[int, Outbox] = {}
        self.followers: list[Outbox] = []
        self.queue: list[tuple[Any, Entry]] = []  # (client, entry) pairs that wait to be proposed
        # For each slot in flight: [batch, acknowledgement count].
        self.slots: dict[int, list[Any]] = {}
        self.reads: list[tuple[Outbox, Any]] = []  # (client, rows) pairs that wait for the next heartbeat
        # For each heartbeat round in flight: [the reads that wait for it, acknowledgement count].
        self.rounds: dict[int, list[Any]] = {}
        # For each transfer across groups, by its number: [client, vote count, transfer, receiver's leader].
        self.cross_transfers: dict[int, list[Any]] = {}
        self.last_slot = self.last_applied_slot = self.in_flight = 0
        self.last_round = self.cross_transfer_count = 0
        self.flush_scheduled = False
        self.tasks: list[asyncio.Task[None]] = []

    # --- leader -----------------------------------------------------------

    def enqueue(self, items: list[tuple[Any, Entry]]) -> None:
        self.queue.extend(items)
        if not self.flush_scheduled:
            self.flush_scheduled = True
            asyncio.get_running_loop().call_soon(self.flush)

    def flush(self) -> None:
        self.flush_scheduled = False
        while self.queue and self.in_flight < self.window:
            batch, self.queue = self.queue[:BATCH_MAX], self.queue[BATCH_MAX:]
            self.propose(batch)
        if self.reads:
            self.last_round += 1
            self.rounds[self.last_round] = [self.reads, 0]
            self.reads = []
            for follower in self.followers:
                follower.send((M_BEAT, self.last_round))
            self.beat_received(self.last_round)  # the leader's own acknowledgement

    def propose(self, batch: list[tuple[Any, Entry]]) -> None:
        self.last_slot += 1
        self.in_flight += 1
        slot, entries = self.last_slot, [entry for _, entry in batch]
        self.slots[slot] = [batch, 0]
        for follower in self.followers:
            follower.send((M_ACCEPT, slot, entries))
        self.log.append(encoder.encode((slot, entries)), lambda: self.on_accepted(slot))

    def on_accepted(self, slot: int) -> None:
        if slot not in self.slots:
            return
        self.slots[slot][1] += 1  # the acknowledgement count
        while (next_slot_state := self.slots.get(self.last_applied_slot + 1)) is not None:
            batch, ack_count = next_slot_state
            if ack_count < self.majority:
                break
            self.last_applied_slot += 1
            self.in_flight -= 1
            del self.slots[self.last_applied_slot]
            self.on_chosen(batch)
        if self.queue:
            self.flush()

    def on_chosen(self, batch: list[tuple[Any, Entry]]) -> None:
        """Apply a chosen batch and send its replies.

        Each entry comes with the connection that gets its reply. For the entries that a receiver's group logs
        in a two-phase commit (VOTED and APPLIED), that connection leads to the leader of the sender's group.
        """
        self.apply([entry for _, entry in batch])
        rows_by_destination: dict[tuple[Outbox, str], list[Any]] = {}
        for client, (request, sender, receiver, amount, kind, number) in batch:
            if kind == LOCAL:
                rows_by_destination.setdefault((client, M_ANSWERS), []).append((request, True))
            elif kind == PREPARED:
                self.on_vote(number)
            elif kind == VOTED:
                rows_by_destination.setdefault((client, M_VOTE), []).append(number)
            elif kind == DECIDED:
                rows_by_destination.setdefault((client, M_ANSWERS), []).append((request, True))
                _, _, _, receiver_leader = self.cross_transfers[number]
                peer = self.peers[receiver_leader]
                rows_by_destination.setdefault((peer, M_DECISION), []).append(
                    (number, request, sender, receiver, amount)
                )
            else:
                assert kind == APPLIED, kind
                rows_by_destination.setdefault((client, M_FINISHED), []).append(number)
        for (outbox, message_type), rows in rows_by_destination.items():
            outbox.send((message_type, rows))
        for follower in self.followers:
            follower.send((M_COMMIT, self.last_applied_slot))

    def beat_received(self, number: int) -> None:
        round_state = self.rounds.get(number)
        if round_state is None:
            return
        round_state[1] += 1  # the acknowledgement count
        reads, ack_count = round_state
        if ack_count >= self.majority:
            del self.rounds[number]
            for client, rows in reads:
                client.send((M_ANSWERS, [(request, self.balances[account]) for request, account in rows]))

    def on_vote(self, number: int) -> None:
        state = self.cross_transfers[number]
        state[1] += 1  # the vote count
        client, vote_count, (request, sender, receiver, amount), _ = state
        if vote_count == 2:  # this group's PREPARED entry and the other group's vote
            self.enqueue([(client, (request, sender, receiver, amount, DECIDED, number))])

    def submit(self, client: Outbox, rows: list[tuple[int, int, int, int]]) -> None:
        prepares_by_leader: dict[int, list[Any]] = {}
        items: list[tuple[Any, Entry]] = []
        for request, sender, receiver, amount in rows:
            receiver_group = min((receiver - 1) // self.accounts_per_group, len(self.leaders) - 1)
            receiver_leader = self.leaders[receiver_group]
            if receiver_leader == self.id:
                items.append((client, (request, sender, receiver, amount, LOCAL, 0)))
                continue
            self.cross_transfer_count += 1
            # The node's id in the high bits makes the number unique across groups.
            number = self.id << 40 | self.cross_transfer_count
            self.cross_transfers[number] = [client, 0, (request, sender, receiver, amount), receiver_leader]
            items.append((client, (request, sender, receiver, amount, PREPARED, number)))
            prepares_by_leader.setdefault(receiver_leader, []).append(
                (number, request, sender, receiver, amount)
            )
        for receiver_leader, prepares in prepares_by_leader.items():
            self.peers[receiver_leader].send((M_PREPARE, prepares))
        self.enqueue(items)

    # --- every node -------------------------------------------------------

    def apply(self, entries: list[Entry]) -> None:
        balances = self.balances
        for _, sender, receiver, amount, kind, _ in entries:
            if kind == LOCAL and balances[sender] >= amount:
                balances[sender] -= amount
                balances[receiver] += amount
            elif kind == PREPARED:
                balances[sender] -= amount
            elif kind == APPLIED:
                balances[receiver] += amount

    async def serve(self, socket: ServerConnection) -> None:
        outbox = Outbox(socket)
        uncommitted_by_slot: dict[int, list[Entry]] = {}
        async for frame in socket:
            for message in decode(frame):
                message_type, body = message[0], message[1]
                if message_type == M_TRANSFERS:
                    self.submit(outbox, body)
                elif message_type == M_READS:
                    self.reads.append((outbox, body))
                    self.enqueue([])  # only schedules a flush
                elif message_type in (M_PREPARE, M_DECISION):
                    kind = VOTED if message_type == M_PREPARE else APPLIED
                    self.enqueue(
                        [
                            (outbox, (request, sender, receiver, amount, kind, number))
                            for number, request, sender, receiver, amount in body
                        ]
                    )
                elif message_type == M_ACCEPT:
                    _, slot, entries = message
                    uncommitted_by_slot[slot] = entries
                    data = encoder.encode((slot, entries))
                    self.log.append(data, lambda slot=slot: outbox.send((M_ACCEPTED, slot)))  # type: ignore[misc]
                elif message_type == M_BEAT:
                    outbox.send((M_BEAT_ACK, body))
                elif message_type == M_COMMIT:  # body is the last chosen slot
                    for slot in [slot for slot in uncommitted_by_slot if slot <= body]:
                        self.apply(uncommitted_by_slot.pop(slot))

    async def receive_replies(self, socket: ClientConnection) -> None:
        async for frame in socket:
            for message_type, body in decode(frame):
                if message_type == M_ACCEPTED:
                    self.on_accepted(body)
                elif message_type == M_BEAT_ACK:
                    self.beat_received(body)
                elif message_type == M_VOTE:
                    for number in body:
                        self.on_vote(number)
                elif message_type == M_FINISHED:
                    for number in body:
                        del self.cross_transfers[number]

    async def dial(self, peer: int) -> None:
        while True:
            try:
                url = f"ws://127.0.0.1:{self.ports[peer - 1]}"
                socket = await connect(url, compression=None, max_size=None)
                break
            except OSError:
                await asyncio.sleep(0.05)
        self.peers[peer] = Outbox(socket)
        if peer in self.members:
            self.followers.append(self.peers[peer])
        self.tasks.append(asyncio.get_running_loop().create_task(self.receive_replies(socket)))

    async def run(self) -> None:
        """Serve until killed; print ``ready`` when every peer is connected."""
        port = self.ports[self.id - 1]
        async with serve(self.serve, "127.0.0.1", port, compression=None, max_size=None):
            if self.id == self.leader:
                for peer in [*self.members, *self.leaders]:
                    if peer != self.id and peer not in self.peers:
                        await self.dial(peer)
            sys.stdout.write("ready\n")
            sys.stdout.flush()
            await asyncio.get_running_loop().create_future()  # waits forever


if __name__ == "__main__":
    uvloop.run(FloorNode(msgspec.json.decode(sys.argv[1], type=Layout)).run())
