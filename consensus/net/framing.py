"""A fast path for the common case of websocket framing (RFC 6455, 5.2): unfragmented binary frames.

Nearly all frames are of this kind. The generator-based parser of the ``websockets`` library takes 4 µs per
frame, which is most of the cost of a message. So this module parses and builds these frames itself. The
library handles the rest: handshakes, control frames, fragments and errors.
"""

import os
from typing import Final

try:
    from websockets.speedups import apply_mask
except ImportError:  # a platform without the C extension
    from websockets.utils import apply_mask

BINARY: Final = 0x82
"""First byte of an unfragmented binary frame: FIN, no extension bits, opcode 2."""
PONG: Final = 0x8A
"""First byte of a pong. An unsolicited pong "serves as a unidirectional heartbeat" (RFC 6455, 5.5.3)."""
CONTROL_BYTES_MAX: Final = 125
_MASK_BIT: Final = 0x80
"""The bit in a frame's second byte that marks a masked payload. The other seven bits are the length."""
_MASK_KEYS_PER_BATCH: Final = 1_024


type FrameBounds = tuple[int, int, int]
"""The value of a frame's first byte, and the start and end offsets of its payload.

In a masked frame, the four bytes before the payload are the mask key. The first value is negative in the two
special results, :data:`INCOMPLETE` and :data:`INVALID`.
"""
INCOMPLETE: Final[FrameBounds] = (-2, 0, 0)
"""The result for a frame that has not arrived in full yet."""
INVALID: Final[FrameBounds] = (-1, 0, 0)
"""The result for a frame that violates the protocol. The ``websockets`` library then reports the error."""


def find_frame(data: bytes, offset: int, masked: bool, length_max: int) -> FrameBounds:
    """Find the bounds of the frame that starts at ``offset``.

    ``masked`` says whether frames must be masked or unmasked. A frame of the other kind is :data:`INVALID`,
    and so is a frame whose payload is longer than ``length_max`` bytes.
    """
    available_bytes = len(data) - offset
    if available_bytes < 2:
        return INCOMPLETE
    second_byte = data[offset + 1]
    length = second_byte & 0x7F
    start = offset + 2
    if length == 126:  # the actual length follows in 2 bytes
        if available_bytes < 4:
            return INCOMPLETE
        length = data[start] << 8 | data[start + 1]
        start += 2
    elif length == 127:  # the actual length follows in 8 bytes
        if available_bytes < 10:
            return INCOMPLETE
        length = int.from_bytes(data[start : start + 8], "big")
        start += 8
    has_mask = second_byte >= _MASK_BIT
    if has_mask is not masked or length > length_max:
        return INVALID
    if masked:
        start += 4  # skip the mask key
    end = start + length
    return (data[offset], start, end) if end <= len(data) else INCOMPLETE


def unmask(data: bytes, start: int, end: int) -> bytes:
    """Unmask the payload ``data[start:end]`` with the four-byte key that precedes it."""
    return apply_mask(data[start:end], data[start - 4 : start])


def binary_header(length: int) -> bytes:
    if length < 126:
        return bytes((BINARY, length))
    if length < 1 << 16:
        return bytes((BINARY, 126, length >> 8, length & 0xFF))
    return bytes((BINARY, 127)) + length.to_bytes(8, "big")


class Masker:
    """Builds masked frames, which a websocket client must send. It generates random keys in batches."""

    def __init__(self) -> None:
        self._unused_keys = b""

    def frame(self, payload: bytes, first: int = BINARY) -> bytes:
        """Build a masked frame. ``first`` is its first byte: :data:`BINARY` or :data:`PONG`."""
        if not self._unused_keys:
            self._unused_keys = os.urandom(4 * _MASK_KEYS_PER_BATCH)
        key, self._unused_keys = self._unused_keys[-4:], self._unused_keys[:-4]
        header = bytearray(binary_header(len(payload)))
        header[0] = first
        header[1] |= _MASK_BIT
        return bytes(header) + key + apply_mask(payload, key)
