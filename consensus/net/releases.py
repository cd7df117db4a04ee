"""Builds the error messages for two processes whose protocol versions differ, naming their releases."""

from functools import cache
from typing import Final

import msgspec

from consensus import project
from consensus.net.wire import MALFORMED, UNKNOWN_VERSION, Wire
from consensus.protocol.messages.control import PROTOCOL_VERSION, Hello

_CANNOT: Final = " cannot work with "
_RELEASE_BY_VERSION: Final = {4: "release 0.11", 5: "release 0.12"}
_own_release = cache(project.version)


def refusal_of(frame: bytes, receiver: str) -> str:
    """Why to refuse ``frame``, if it begins with a hello of another protocol version; otherwise "".

    Only the hello's first fields are read, since the others may differ between versions.
    """
    try:
        _incarnation, [[tag, version, _role, node, *_], *_] = msgspec.msgpack.decode(frame)
    except msgspec.DecodeError, ValueError, TypeError, RecursionError, OverflowError:
        return ""
    if tag != Hello.__struct_config__.tag or type(version) is not int or version == PROTOCOL_VERSION:
        return ""
    return mismatch(f"node {node}" if node and type(node) is int else "a client", version, receiver)


def mismatch(other: str, version: int, me: str) -> str:
    """The error message for two processes whose protocol versions differ. It names both their releases.

    ``other`` names the process that speaks ``version``, and ``me`` this one. The message is short enough for
    a websocket's close frame.
    """
    earlier = _RELEASE_BY_VERSION.get(version, "release 0.10 or earlier")
    release = earlier if version < PROTOCOL_VERSION else "a later release"
    return f"{other} of {release}{_CANNOT}{me} of release {_own_release()}; upgrade the older"


def is_refused_by_older(wire: Wire) -> bool:
    """Whether a node or site of release 0.10 or older has closed ``wire`` because of the protocol version.

    Those releases do not name themselves, so they are recognised by their close code and reason.
    """
    by_node = wire.close_code == UNKNOWN_VERSION and wire.close_reason.startswith("version ")
    return by_node or (wire.close_code, wire.close_reason) == (MALFORMED, "")


def is_mismatch(failure: str) -> bool:
    return _CANNOT in failure
