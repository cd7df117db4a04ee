"""State transfer: a node receives the whole state, in chunks, if its peers have truncated the slots it needs.

The sender captures its applied state as rows, and encodes them as a stream of blocks. Each block is a length
prefix followed by rows. The stream is cut into chunks of bounded size, which the receiver requests in order.

The receiver checks the state's hash before it installs the state. The state does not include the Paxos
promise, so a transfer never lowers the receiver's promise.

With a large state or a slow link, the first chunk may take so long that the receiver asks again. The sender
then answers from the capture that it already has, and the receiver doubles its timeout, from 100 ms to at
most 3.2 s.
"""

from consensus.core.bank.state import BankState, StateCapture, StateError
from consensus.core.context import Context
from consensus.protocol.messages.paxos import StateChunk, StateRequest
from consensus.protocol.messages.rows import Row, decode_rows, encode_rows
from consensus.protocol.types import NodeId, Slot

BLOCK_ROWS = 500
LENGTH_BYTES = 4
CHUNK_STREAM_BYTES = 48 << 10
OUTGOING_TRANSFERS_MAX = 2
SEND_IDLE_US = 5_000_000
"""An outgoing transfer may be dropped if no chunk was requested for this long."""
TRIES_MAX = 10
"""After this many unanswered requests for a chunk, the transfer restarts from another node."""
LATE_CHUNKS_PER_DOUBLING = 4
"""The receiver of a state transfer doubles its timeout each time this many chunks have come too late.

A chunk is too late if the receiver has already given up on its sender and asked another node.
"""
DOUBLINGS_MAX = 5
COSTLY_ITEMS = 20_000
"""The number of accounts, sessions and outcomes above which a state counts as slow to capture.

The capture may take longer than the receiver waits, so a repeated request reuses it instead of starting anew.
"""


class OutgoingTransfer:
    """An outgoing transfer. It keeps its latest ``chunk``, which may get lost and be requested again."""

    __slots__ = ("_all_rows_encoded", "_stream", "capture", "chunk", "used_us")

    def __init__(self, capture: StateCapture, now_us: int) -> None:
        self.capture = capture
        self.chunk: StateChunk | None = None
        self.used_us = now_us
        self._stream = bytearray()
        self._all_rows_encoded = False

    @property
    def is_at_start(self) -> bool:
        return self.chunk is not None and self.chunk.index == 0 and not self.chunk.last

    def request(self, index: int, now_us: int) -> StateChunk | None:
        """Return chunk ``index`` if it is the next chunk, or the latest one again; otherwise None."""
        self.used_us = now_us
        latest = self.chunk
        if latest is None or latest.index == index - 1:
            return self.next_chunk(index)
        return latest if latest.index == index else None

    def next_chunk(self, index: int) -> StateChunk:
        stream = self._stream
        while len(stream) < CHUNK_STREAM_BYTES and not self._all_rows_encoded:
            rows = self.capture.take(BLOCK_ROWS)
            self._all_rows_encoded = not rows
            if rows:
                block = encode_rows(rows)
                stream += len(block).to_bytes(LENGTH_BYTES, "big") + block
        chunk_bytes = bytes(stream[:CHUNK_STREAM_BYTES])
        del stream[:CHUNK_STREAM_BYTES]
        is_last = self._all_rows_encoded and not stream
        self.chunk = StateChunk(self.capture.slot, index, is_last, chunk_bytes)
        return self.chunk


class StateReader:
    """Reads the stream of :class:`OutgoingTransfer`, chunk by chunk."""

    def __init__(self) -> None:
        self.rows: list[Row] = []
        self.chunks = 0
        self._stream = bytearray()

    def add(self, data: bytes) -> None:
        """Add the next chunk. Raises ValueError if the data is damaged."""
        self.chunks += 1
        stream = self._stream
        stream += data
        while len(stream) >= LENGTH_BYTES:
            block_end = LENGTH_BYTES + int.from_bytes(stream[:LENGTH_BYTES], "big")
            if len(stream) < block_end:
                break
            self.rows.extend(decode_rows(bytes(stream[LENGTH_BYTES:block_end])))
            del stream[:block_end]

    def finish(self) -> BankState:
        """The state, after the last chunk.

        Raises:
            StateError: the stream is incomplete, or the state does not match its hash.
        """
        if self._stream:
            raise StateError("the stream ends inside a block")
        return BankState.restore(self.rows)


class Transfer:
    def __init__(self, ctx: Context) -> None:
        self.ctx = ctx
        self.retry_us = 0
        """When to repeat the request for the next chunk; 0 while this node is not receiving a transfer."""
        self._outgoing: dict[NodeId, OutgoingTransfer] = {}
        self._source: NodeId = 0
        self._slot: Slot = 0
        """Slot of the state that is being received; 0 until its first chunk arrives."""
        self._reader = StateReader()
        self._next_index = 0
        self._unanswered_requests = 0
        self._has_restarted = False
        self._late_chunks = 0

    # --- receiving -------------------------------------------------------------------

    @property
    def active(self) -> bool:
        return bool(self.retry_us)

    def begin(self, source: NodeId) -> None:
        self._source = source
        self._slot = self._next_index = self._unanswered_requests = 0
        self._has_restarted = False
        self.stop()  # drops the chunks of an earlier transfer
        self._request_chunk()

    def on_timer(self) -> None:
        """Request the missing chunk again, or restart from the next node if the source seems to be down.

        A source that has not even sent the first chunk gets no second request.
        """
        self._unanswered_requests += 1
        if self._next_index and self._unanswered_requests < TRIES_MAX:
            self._request_chunk()
            return
        self.begin(self.ctx.member_after(self._source))

    def _start_over(self) -> None:
        """Restart the transfer: immediately the first time, then only on the timer, to avoid a busy loop."""
        if not self._has_restarted:
            self.begin(self._source)
            self._has_restarted = True
        else:
            self.stop()
            self._next_index = 0
            self.retry_us = self.ctx.now_us + 2 * self.ctx.resend_us

    def _request_chunk(self) -> None:
        doublings = min(self._late_chunks // LATE_CHUNKS_PER_DOUBLING, DOUBLINGS_MAX)
        self.retry_us = self.ctx.now_us + 2 * self.ctx.resend_us * 2**doublings
        self.ctx.send((self._source,), StateRequest(self._slot, self._next_index))

    def on_chunk(self, sender: NodeId, message: StateChunk) -> BankState | None:
        """Receive a chunk. Returns the whole state after the last one, else None."""
        if not self.active or sender != self._source or message.index != self._next_index:
            if self.active and message.slot and not message.index:
                self._late_chunks += 1
            return None
        # Slot 0 is a refusal. A slot that differs from that of the earlier chunks means a different state.
        if message.slot == 0 or (self._next_index and message.slot != self._slot):
            self._start_over()
            return None
        self._slot = message.slot
        self._next_index += 1
        self._unanswered_requests = 0
        try:
            self._reader.add(message.rows)
            if not message.last:
                self._request_chunk()
                return None
            state = self._reader.finish()
        except ValueError as error:
            self.ctx.event("mark", text=f"the state that n{sender} sent is damaged: {error}")
            self._start_over()
            return None
        self.stop()
        self._late_chunks = 0
        return state

    def stop(self) -> None:
        self.retry_us = 0
        self._reader = StateReader()

    # --- sending ---------------------------------------------------------------------

    def on_request(self, sender: NodeId, message: StateRequest, state: BankState) -> None:
        """Send the requested chunk. A request for slot 0 starts a new transfer.

        If the requested state or chunk is not available, the reply is a refusal: an empty chunk with slot 0.
        """
        now = self.ctx.now_us
        for node, outgoing in list(self._outgoing.items()):
            if now - outgoing.used_us > SEND_IDLE_US:
                outgoing.capture.close()
                del self._outgoing[node]
        sending = self._outgoing.get(sender)
        is_new = message.index == 0 and message.slot == 0
        if is_new and sending is not None and sending.is_at_start and _is_costly(state):
            is_new = False  # or each request would come too soon for the last, and stall this node again
        if is_new:
            if sending is not None:
                sending.capture.close()
                del self._outgoing[sender]
            if state.slot == 0:
                self.ctx.send((sender,), StateChunk(0, 0, False, b""))
                return
            if len(self._outgoing) >= OUTGOING_TRANSFERS_MAX:
                return
            sending = self._outgoing[sender] = OutgoingTransfer(state.capture(everything=True), now)
        chunk = None
        if sending is not None and message.slot in (0, sending.capture.slot):
            chunk = sending.request(message.index, now)
        self.ctx.send((sender,), chunk or StateChunk(0, message.index, False, b""))


def _is_costly(state: BankState) -> bool:
    session_items = sum([1 + len(session.outcomes) for session in state.sessions.values()])
    return len(state.accounts.places) + session_items > COSTLY_ITEMS
