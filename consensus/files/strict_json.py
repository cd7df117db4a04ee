"""Decodes JSON, but refuses an object that repeats a key, and very deep nesting.

Decoders accept both. They silently drop a value of the repeated key, and deep nesting can exhaust the stack.
"""

import json
from collections import Counter
from typing import Any, Final

import msgspec

NESTING_MAX: Final = 64
_BRACKETS: Final = bytes.maketrans(b"[]{}", b"()()")
_ALL_BUT_BRACKETS_AND_QUOTES: Final = bytes(set(range(256)) - set(b'[]{}"'))


def decode(data: bytes | str) -> Any:
    """Decode one JSON value.

    Raises:
        msgspec.DecodeError: it is not JSON in UTF-8, is nested too deeply, or repeats a key in an object.
    """
    try:
        data = data.encode() if isinstance(data, str) else data
        if is_nested_too_deeply(data):
            raise msgspec.DecodeError(f"nested too deeply; the limit is {NESTING_MAX} levels")
        value = msgspec.json.decode(data)
    except UnicodeError as error:
        raise msgspec.DecodeError("not UTF-8 text") from error
    # A dropped key takes its quotes with it. Counting them is much faster than the search for the key.
    if data.count(b'"') != msgspec.json.encode(value).count(b'"'):
        json.loads(data, object_pairs_hook=_refuse_repeated_key)
    return value


def is_nested_too_deeply(data: bytes) -> bool:
    """Whether JSON has more than ``NESTING_MAX`` levels. For other text, either answer is possible."""
    if data.count(b"[") + data.count(b"{") <= NESTING_MAX:
        return False
    unescaped = data.replace(b"\\\\", b"").replace(b'\\"', b"")
    skeleton = unescaped.translate(_BRACKETS, _ALL_BUT_BRACKETS_AND_QUOTES).replace(b'""', b"")
    brackets = b"".join(skeleton.split(b'"')[::2])  # those outside strings
    for _ in range(NESTING_MAX):
        brackets = brackets.replace(b"()", b"")  # removes the innermost level
    return b"()" in brackets or b"(" * (NESTING_MAX + 1) in brackets


def _refuse_repeated_key(pairs: list[tuple[str, Any]]) -> None:
    for key, count in Counter(key for key, _ in pairs).items():
        if count > 1:
            raise msgspec.DecodeError(f"the key {key!r:.40} appears twice in one object")
