"""A fast path for the common case of websocket framing (RFC 6455, 5.2): whole binary frames.

Nearly all frames are whole binary frames. The generator-based parser of ``websockets`` takes 4 µs for one,
which is most of the cost of a message. So this module parses and builds them. ``websockets`` handles the
rest: handshakes, control frames, fragments and errors.
"""

from __future__ import annotations

import os
from typing import Final

try:
    from websockets.speedups import apply_mask
except ImportError:  # a platform without the C extension
    from websockets.utils import apply_mask

BINARY: Final = 0x82
"""First byte of a whole binary frame: FIN, no extension bits, opcode 2."""
PONG: Final = 0x8A
"""First byte of an unsolicited pong, which "serves as a unidirectional heartbeat" (RFC 6455, 5.5.3)."""
CONTROL_BYTES_MAX: Final = 125
"""Maximum payload of a control frame."""
_MASKED: Final = 0x80
"""The bit in a frame's second byte that marks a masked payload. The other seven bits are the length."""
_KEYS_PER_BATCH: Final = 1_024


FrameBounds = tuple[int, int, int]
"""A frame's first byte, and the start and end offsets of its payload. A mask key precedes the payload."""
INCOMPLETE: Final[FrameBounds] = (-2, 0, 0)
"""The buffer does not contain the whole frame yet."""
INVALID: Final[FrameBounds] = (-1, 0, 0)
"""The frame violates the protocol; ``websockets`` has to generate the error."""


def find_frame(data: bytes, offset: int, masked: bool, length_max: int) -> FrameBounds:
    """Find the frame that starts at ``offset``. A payload above ``length_max`` is invalid."""
    available = len(data) - offset
    if available < 2:
        return INCOMPLETE
    second_byte = data[offset + 1]
    length = second_byte & 0x7F
    start = offset + 2
    if length == 126:  # the actual length follows in 2 bytes
        if available < 4:
            return INCOMPLETE
        length = data[start] << 8 | data[start + 1]
        start += 2
    elif length == 127:  # the actual length follows in 8 bytes
        if available < 10:
            return INCOMPLETE
        length = int.from_bytes(data[start : start + 8], "big")
        start += 8
    has_mask = second_byte >= _MASKED
    if has_mask is not masked or length > length_max:
        return INVALID
    if masked:
        start += 4  # skip the mask key
    end = start + length
    return (data[offset], start, end) if end <= len(data) else INCOMPLETE


def unmask(data: bytes, start: int, end: int) -> bytes:
    """The payload of a masked frame."""
    return apply_mask(data[start:end], data[start - 4 : start])


def binary_header(length: int) -> bytes:
    """The header of an unmasked binary frame."""
    if length < 126:
        return bytes((BINARY, length))
    if length < 1 << 16:
        return bytes((BINARY, 126, length >> 8, length & 0xFF))
    return bytes((BINARY, 127)) + length.to_bytes(8, "big")


class Masker:
    """Masks frames, as a client must. It generates the random keys in batches."""

    def __init__(self) -> None:
        self._keys = b""

    def frame(self, payload: bytes, first: int = BINARY) -> bytes:
        """Build a masked frame. ``first`` is its first byte: :data:`BINARY` or :data:`PONG`."""
        if not self._keys:
            self._keys = os.urandom(4 * _KEYS_PER_BATCH)
        key, self._keys = self._keys[-4:], self._keys[:-4]
        header = bytearray(binary_header(len(payload)))
        header[0] = first
        header[1] |= _MASKED
        return bytes(header) + key + apply_mask(payload, key)
