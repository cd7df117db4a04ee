"""Stands in for the package ``crc32c``, which has no wheel for WebAssembly."""

from functools import reduce

_POLYNOMIAL = 0x82F63B78  # Castagnoli's, with its bits reversed
_TABLE = [reduce(lambda crc, _: crc >> 1 ^ _POLYNOMIAL * (crc & 1), range(8), byte) for byte in range(256)]


def crc32c(data: bytes | bytearray | memoryview, value: int = 0) -> int:
    crc = value ^ 0xFFFFFFFF
    for byte in bytes(data):
        crc = _TABLE[(crc ^ byte) & 0xFF] ^ crc >> 8
    return crc ^ 0xFFFFFFFF
