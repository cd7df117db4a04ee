"""A websocket connection for messages of :mod:`consensus.protocol.codec`.

:class:`Wire` is an ``asyncio.Protocol`` around the sans-I/O protocol of ``websockets``. It passes incoming
messages to a callback, and sends all outgoing messages of one event-loop iteration in one frame. It needs no
task or future per message, so a round trip costs half as much CPU time as with ``websockets.asyncio``.
After the handshake, unfragmented binary frames take the *fast path*: framing.py parses them directly.

*Idle messages* are the heartbeats and acknowledgements of a cluster without traffic. They are sent inside
websocket pongs, and the receiver buffers them to process several together (:meth:`Wire.process_idle`).
"""

import asyncio
import logging
import time
from collections.abc import Callable
from typing import Any, Final, cast

from websockets.client import ClientProtocol
from websockets.frames import Frame, Opcode
from websockets.http11 import Request, Response
from websockets.protocol import OPEN, State
from websockets.server import ServerProtocol

from consensus.net import framing, sockets
from consensus.net.framing import Masker
from consensus.protocol import codec

# Close codes. RFC 6455 defines those below 4000; the others are specific to this project.
NORMAL: Final = 1000
GOING_AWAY: Final = 1001
TOO_LARGE: Final = 1009
MALFORMED: Final = 4400
UNKNOWN_VERSION: Final = 4401
"""The close code for a first message that has another protocol version, or names a node that is no peer."""
SETTINGS_DIFFER: Final = 4402
"""The close code for two nodes that disagree on a setting that must be the same throughout their cluster."""
REPLACED: Final = 4403
"""The close code that tells a connecting node that a process with a higher life now has its node id."""
OTHER_BANK: Final = 4404
"""The close code for a connection whose two ends are not known to belong to the same bank."""
OVERLOADED: Final = 4408
"""The close code for a full queue of unsent messages, which means that the other end reads too slowly."""

QUEUE_BYTES_MAX: Final = 8 << 20  # a connection with more unsent bytes is closed
REASON_BYTES_MAX: Final = 100
"""Maximum size of a close reason; a control frame has room for 123 bytes."""
_HIGH_WATER_BYTES: Final = 1 << 18
"""Size limit of the transport's buffer. Further messages wait in :class:`Wire`, urgent ones first."""
ALIVE_CHECK_S: Final = 10.0  # interval between calls of Wire.check_alive
_SILENT_CHECKS_MAX: Final = 3  # consecutive calls of Wire.check_alive with nothing received in between
NETWORK_CHECK_S: Final = 0.5
"""Interval between checks for TCP acknowledgements while messages are being sent."""
_CHECKS_AFTER_SEND_MAX: Final = 10
"""How many more checks for TCP acknowledgements are made after the last message was sent.

After these, nothing can still await an acknowledgement, so the checks pause until the next message.
"""
_CLOSE_TIMEOUT_S: Final = 1.0
_TLS_HELLO: Final = b"\x16\x03"
"""The first bytes of a TLS connection. No HTTP request or response starts with them."""
_IDLE_MESSAGES_MAX: Final = 64
"""Maximum number of buffered idle messages; further ones are dropped."""

type OnFrame = Callable[[int, list[Any]], None]
"""Called with a frame's incarnation and messages."""
type OnLost = Callable[[str], None]
"""Called once when the connection ends, with the reason."""
type OnRequest = Callable[["Wire", Request], Response]
"""Called on the listening side to answer the HTTP request that opens the websocket handshake."""

_log = logging.getLogger(__name__)


class LamportClock:
    """The logical clock of a node (Lamport, Time, Clocks, and the Ordering of Events, 1978)."""

    __slots__ = ("now",)

    def __init__(self) -> None:
        self.now = 0

    def tick(self) -> int:
        self.now += 1
        return self.now

    def advance(self, sent: int) -> None:
        if sent > self.now:
            self.now = sent


class Wire(asyncio.Protocol):
    """One end of a connection, on the dialling or the listening side.

    Attributes:
        on_frame: called with every frame; may be replaced at any time.
        allowed: the message types that the other end may send; None for all. Any other type is malformed.
        sent, received: the numbers of messages sent and received on this connection.
        close_code: the websocket close code once the connection is closing; 0 before.
    """

    def __init__(
        self,
        protocol: ClientProtocol | ServerProtocol,
        on_frame: OnFrame,
        on_lost: OnLost,
        *,
        queue_bytes_max: int = QUEUE_BYTES_MAX,
        on_request: OnRequest | None = None,
    ) -> None:
        self.incarnation = 0
        self.clock: LamportClock | None = None
        """Stamps outgoing frames and is advanced by incoming ones; None unless both ends are nodes."""
        self.on_frame = on_frame
        self.on_lost = on_lost
        self.on_open: Callable[[], None] | None = None
        self.on_sent: Callable[[list[bytes], int], None] | None = None
        """Called for each outgoing frame, with its encoded messages and the count of all earlier messages."""
        self.on_dirty: Callable[[Wire], None] | None = None
        """Called when a flush is needed. Must schedule :meth:`flush` for the end of this loop iteration."""
        self.on_undecodable: Callable[[bytes, codec.CodecError], None] | None = None
        """Called with any undecodable frame. Without this callback, such a frame closes the connection."""
        self.allowed: frozenset[type] | None = None
        self.life = 0
        """The life of the node at the other end."""
        self.takes_pongs = False
        """Whether heartbeats and other idle messages may be sent to the other end inside websocket pongs.

        It is set once a peer has sent its Welcome.
        """
        self.sent = 0
        self.received = 0
        self.close_code = 0
        self.close_reason = ""
        self._has_new_data = False  # since the last call of check_alive
        self._silent_checks = 0
        self._protocol = protocol
        self._on_request = on_request
        self._queue_bytes_max = queue_bytes_max
        self._loop = asyncio.get_running_loop()
        self._transport: asyncio.Transport | None = None
        self._queue: list[bytes] = []
        self._urgent_queue: list[bytes] = []
        self._queued_bytes = 0
        self._is_flush_scheduled = False
        self._is_paused = False  # True while the transport's buffer is full
        self._masker = Masker() if isinstance(protocol, ClientProtocol) else None
        """Set only on the dialling side: a websocket client masks its frames, and a server does not."""
        self._uses_fast_path = False
        self._partial_frame = b""
        self._fragments: list[bytes] = []
        self._idle_messages: list[tuple[bytes, int, int, float]] = []
        """Unprocessed idle messages, each as (received bytes, payload start, payload end, arrival time)."""
        self.idle_arrived_s = 0.0
        """Arrival time (``time.monotonic``) of the idle message that is being processed; otherwise 0."""
        self._abort_timer: asyncio.TimerHandle | None = None
        self._network_check: asyncio.TimerHandle | None = None
        self._socket: Any = None
        self._is_lost = False

    @property
    def open(self) -> bool:
        return self._protocol.state is OPEN and not self._is_lost

    @property
    def connected(self) -> bool:
        """Whether the connection was ever established. With TLS, that requires a completed TLS handshake."""
        return self._transport is not None

    @property
    def peer(self) -> str:
        address = self._transport and self._transport.get_extra_info("peername")
        return f"{address[0]}:{address[1]}" if isinstance(address, tuple) else "unknown"

    # --- sending and closing ---------------------------------------------------

    def send(self, message: bytes) -> None:
        """Send one encoded message, in one frame with the other messages of this event-loop iteration.

        Messages are queued until the handshake is complete, and dropped if the connection has closed. If the
        queue exceeds its limit, the connection is closed with :data:`OVERLOADED`.
        """
        self._queue.append(message)
        self._queued_bytes += len(message)
        if not self._is_flush_scheduled:
            self._is_flush_scheduled = True
            if self.on_dirty is not None:
                self.on_dirty(self)
            else:
                self._loop.call_soon(self.flush)
        if self._queued_bytes > self._queue_bytes_max:
            self.close(OVERLOADED, "the queue of unsent messages is full")

    def send_urgent(self, message: bytes) -> None:
        """Send an encoded message ahead of those that are queued because the other end reads too slowly."""
        if not self._is_paused:
            self.send(message)
            return
        self._urgent_queue.append(message)
        self._queued_bytes += len(message)

    def send_idle(self, message: bytes) -> None:
        """Send a message that the other end may process late (see :meth:`process_idle`).

        The message is sent at once inside a websocket pong, if this end has dialled, the other end accepts
        such pongs, and nothing is queued. Otherwise it is sent like an urgent message.
        """
        if not self.takes_pongs or self._masker is None or not self.open or self._queue or self._is_paused:
            self.send_urgent(message)
            return
        payload = self._next_frame([message])
        first_byte = framing.PONG if len(payload) <= framing.CONTROL_BYTES_MAX else framing.BINARY
        assert self._transport is not None
        self._transport.write(self._masker.frame(payload, first_byte))

    def begin_incarnation(self, incarnation: int) -> None:
        """Mark all later frames as belonging to ``incarnation``.

        All messages in a frame share its incarnation, so the queued messages are sent first, under the old
        one. If the other end reads too slowly, they wait in the transport's buffer.
        """
        if self.open:
            self._queue[:0], self._urgent_queue = self._urgent_queue, []
            while self._queue:
                self._send_frame(self._next_frame(self._take_chunk()))
        self.incarnation = incarnation

    def discard(self) -> None:
        self._queue = []
        self._urgent_queue = []
        self._queued_bytes = 0

    def flush(self) -> None:
        self._is_flush_scheduled = False
        protocol = self._protocol
        if protocol.state is not OPEN or self._is_lost:
            if protocol.state is not State.CONNECTING:
                self.discard()
            return
        if self._urgent_queue:
            self._queue[:0] = self._urgent_queue
            self._urgent_queue = []
        while (messages := self._queue) and not self._is_paused:
            if self._queued_bytes <= codec.CHUNK_BYTES:
                self._queue = []
                self._queued_bytes = 0
            else:
                messages = self._take_chunk()
            self._send_frame(self._next_frame(messages))
        if self._network_check is None and self._socket is not None:
            self._schedule_network_check()

    def _next_frame(self, messages: list[bytes]) -> bytes:
        count = len(messages)
        if self.on_sent is not None:
            self.on_sent(messages, self.sent)
        self.sent += count
        lamport = 0 if self.clock is None else self.clock.tick()
        return codec.frame(self.incarnation, messages, count, lamport)

    def _send_frame(self, payload: bytes) -> None:
        transport = self._transport
        assert transport is not None
        if self._masker is not None:
            transport.write(self._masker.frame(payload))
        else:
            transport.write(framing.binary_header(len(payload)) + payload)

    def _take_chunk(self) -> list[bytes]:
        """Dequeue as many messages as fit into one frame, but at least one."""
        size_bytes = count = 0
        for message in self._queue:
            size_bytes += len(message)
            if count and size_bytes > codec.CHUNK_BYTES:
                size_bytes -= len(message)
                break
            count += 1
        chunk = self._queue[:count]
        del self._queue[:count]
        self._queued_bytes -= size_bytes
        return chunk

    def check_alive(self) -> None:
        """Ping a silent connection, and abort it if it stays silent. Call every :data:`ALIVE_CHECK_S`."""
        if not self.open:
            return
        self._silent_checks = 0 if self._has_new_data else self._silent_checks + 1
        if self._silent_checks > _SILENT_CHECKS_MAX:
            self.abort(f"silent for {_SILENT_CHECKS_MAX * ALIVE_CHECK_S:.0f} s")
        elif not self._has_new_data:
            self._protocol.send_ping(b"")
            self._write_protocol_data()
        self._has_new_data = False

    def close(self, code: int = NORMAL, reason: str = "") -> None:
        """Flush the queue, unless ``code`` is OVERLOADED, and close. The other end has 1 s to respond."""
        if self.close_code or self._is_lost:
            return
        if self.open:
            if code == OVERLOADED:
                self.discard()
            self._is_paused = False
            self.flush()
            self._protocol.send_close(code, reason)
            self._write_protocol_data()
        elif self._transport is not None and self._protocol.state is State.CONNECTING:
            self._transport.abort()
        self.close_code, self.close_reason = code, reason
        self._uses_fast_path = False
        self._schedule_abort()

    def turn_away(self, reason: str) -> None:
        """Close a connection with another bank, and ignore what has already arrived on it."""
        self.on_frame = lambda incarnation, messages: None
        self.close(OTHER_BANK, reason[:REASON_BYTES_MAX].encode("ascii", "replace").decode())

    def abort(self, reason: str) -> None:
        """Close the connection without a closing handshake."""
        self.close_reason = self.close_reason or reason
        if self._transport is not None:
            self._transport.abort()

    def _write_protocol_data(self) -> None:
        transport = self._transport
        assert transport is not None
        for data in self._protocol.data_to_send():
            if data:
                transport.write(data)
            else:  # with empty data, websockets signals the end of the stream
                transport.close()

    def _schedule_abort(self) -> None:
        if self._abort_timer is None and self._transport is not None and not self._is_lost:
            self._abort_timer = self._loop.call_later(_CLOSE_TIMEOUT_S, self._transport.abort)

    # --- asyncio.Protocol ----------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._transport.set_write_buffer_limits(high=_HIGH_WATER_BYTES)
        if isinstance(self._protocol, ClientProtocol):
            self._write_protocol_data()
        self._socket = transport.get_extra_info("socket")

    def _schedule_network_check(self, checks_since_send: int = 0) -> None:
        """Schedule a check that the other end acknowledges the sent data at the TCP level."""
        self._network_check = self._loop.call_later(
            NETWORK_CHECK_S, self._check_network, self.sent, self.received, checks_since_send
        )

    def _check_network(self, sent_before: int, received_before: int, checks_since_send: int) -> None:
        """Abort the connection if the network is down, so that a new one opens once the network recovers."""
        self._network_check = None
        assert self._transport is not None
        if self._transport.is_closing():
            return
        if self.received == received_before and sockets.is_stuck(self._socket):
            self.abort(f"nothing was acknowledged for {sockets.UNANSWERED_MS / 1e3:g} s")
            return
        checks_since_send = checks_since_send + 1 if self.sent == sent_before else 0
        if checks_since_send < _CHECKS_AFTER_SEND_MAX:
            self._schedule_network_check(checks_since_send)

    def data_received(self, data: bytes) -> None:
        self._has_new_data = True
        if self._partial_frame:
            data = self._partial_frame + data
            self._partial_frame = b""
        is_masked = self._masker is None  # the listening side receives masked frames
        offset = 0
        while self._uses_fast_path:
            first_byte, start, end = framing.find_frame(data, offset, is_masked, codec.FRAME_BYTES_MAX)
            if first_byte == framing.BINARY and not self._fragments:
                if self._idle_messages:
                    self.process_idle()
                self._handle_message(framing.unmask(data, start, end) if is_masked else data[start:end])
            elif first_byte == framing.PONG and end > start and self._can_buffer_idle():
                self._idle_messages.append((data, start, end, time.monotonic()))
            elif first_byte >= 0:  # any other complete frame; negative values mean INCOMPLETE or INVALID
                self._feed_protocol(data[offset:end])
            elif first_byte == framing.INCOMPLETE[0]:
                self._partial_frame = data[offset:] if offset else data
                return
            else:  # framing.INVALID
                self._uses_fast_path = False
                break
            offset = end
            if offset == len(data):
                return
        self._feed_protocol(data[offset:] if offset else data)

    def _can_buffer_idle(self) -> bool:
        """Whether an incoming pong may be buffered as an idle message, to be processed later.

        Only the node that has dialled sends idle messages, so only the listening end buffers them.
        """
        return (
            self._masker is None and self.clock is not None and len(self._idle_messages) < _IDLE_MESSAGES_MAX
        )

    def process_idle(self) -> bool:
        """Process the buffered idle messages. Returns whether there were any.

        Idle messages are the heartbeats and acknowledgements of a cluster without traffic. They wait until an
        ordinary message arrives or this method is called. Each wakeup of a process is costly, because its CPU
        caches are cold, so handling several messages at once saves most of an idle cluster's CPU time.
        """
        if not self._idle_messages:
            return False
        idle_messages, self._idle_messages = self._idle_messages, []
        for data, start, end, arrived_s in idle_messages:
            self.idle_arrived_s = arrived_s
            self._handle_message(framing.unmask(data, start, end))
        self.idle_arrived_s = 0.0
        return True

    def _feed_protocol(self, data: bytes) -> None:
        """Pass data to ``websockets``, which handles handshakes, control frames, fragments and errors."""
        protocol = self._protocol
        if protocol.state is State.CONNECTING and data.startswith(_TLS_HELLO):
            self._refuse_tls()
            return
        protocol.receive_data(data)
        for event in protocol.events_received():
            if isinstance(event, Frame):
                if not self.close_code:  # the connection is not closing
                    self._handle_frame(event)
            else:
                self._handle_handshake(event)
                # Use the fast path, unless frame data follows the blank line that ends the handshake.
                self._uses_fast_path = self.open and data.find(b"\r\n\r\n") == len(data) - 4
        if protocol.writes:
            self._write_protocol_data()
        if protocol.close_expected():
            self._uses_fast_path = False
            self._on_closing()

    def _refuse_tls(self) -> None:
        """Reject a TLS client immediately. Otherwise both ends would wait for each other's first message."""
        assert self._transport is not None
        _log.warning("refused a connection from %s: it uses TLS, and this end does not", self.peer)
        self._transport.write(b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n")
        self._transport.close()

    def _handle_frame(self, frame: Frame) -> None:
        if frame.opcode is Opcode.BINARY and frame.fin:
            self._handle_message(bytes(frame.data))
        elif frame.opcode is Opcode.BINARY:
            self._fragments = [bytes(frame.data)]
        elif frame.opcode is Opcode.CONT and self._fragments:
            self._fragments.append(bytes(frame.data))
            if frame.fin:
                data = b"".join(self._fragments)
                self._fragments = []
                self._handle_message(data)
        elif frame.opcode in (Opcode.TEXT, Opcode.CONT):
            self.refuse("a text frame; messages are binary")

    def _handle_message(self, data: bytes) -> None:
        try:
            incarnation, messages, lamport = codec.decode_stamped(data)
        except codec.CodecError as error:
            if self.on_undecodable is not None:
                self.on_undecodable(data, error)
            else:
                self.refuse(str(error))
            return
        allowed_types = self.allowed
        if allowed_types is not None and not allowed_types.issuperset(map(type, messages)):
            self.refuse("a message that the role of this connection does not allow")
            return
        self.received += len(messages)
        if lamport and self.clock is not None:
            self.clock.advance(lamport)
        self.on_frame(incarnation, messages)

    def refuse(self, reason: str, code: int = MALFORMED) -> None:
        _log.warning("closing the connection with %s: %s", self.peer, reason)
        self.close(code, reason.encode()[:REASON_BYTES_MAX].decode(errors="ignore"))

    def _handle_handshake(self, event: Request | Response) -> None:
        if isinstance(event, Request):
            assert isinstance(self._protocol, ServerProtocol) and self._on_request is not None
            self._protocol.send_response(self._on_request(self, event))
            self._write_protocol_data()
        if self._protocol.state is OPEN:
            if self.on_open is not None:
                self.on_open()
            if self._queue:
                self.flush()

    def _on_closing(self) -> None:
        """Called when either side has started the closing handshake."""
        if not self.close_code:
            close_frame = self._protocol.close_rcvd or self._protocol.close_sent
            if close_frame is not None:
                self.close_code, self.close_reason = int(close_frame.code), close_frame.reason
                if self._protocol.parser_exc is not None:
                    _log.warning("closing the connection with %s: %s", self.peer, close_frame.reason)
        self._schedule_abort()

    def pause_writing(self) -> None:
        self._is_paused = True

    def resume_writing(self) -> None:
        self._is_paused = False
        self.flush()

    def connection_lost(self, error: Exception | None) -> None:
        self._is_lost = True
        for timer in (self._abort_timer, self._network_check):
            if timer is not None:
                timer.cancel()
        self.discard()
        handshake_error = self._protocol.handshake_exc
        reason = self.close_reason or (str(error) if error else "")
        if handshake_error is not None and not reason:
            reason = str(handshake_error)
        if self.close_code:
            reason = f"closed with {self.close_code} {reason}".rstrip()
        self.on_lost(reason or "the other end closed the connection")
