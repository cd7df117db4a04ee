"""The services that nodes can use: key-value stores at three consistency levels, and a timestamp oracle."""

from __future__ import annotations

import random
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any, Final

import msgspec

from consensus.course.maelstrom.operations import KEY_MISSING, Body

# Maelstrom's error codes.
PRECONDITION_FAILED: Final = 22
NOT_SUPPORTED: Final = 10
MALFORMED: Final = 12

VERSIONS_KEPT: Final = 32
"""``seq-kv`` may answer from any of this many most recent versions of the store."""
REPLICAS: Final = 5
"""Number of replicas of ``lww-kv``."""


class Request(msgspec.Struct, rename={"expected": "from"}):
    """A request to a key-value store; which fields it needs depends on its type."""

    type: str = ""
    key: Any = None
    value: Any = None
    expected: Any = None
    to: Any = None
    create_if_not_exists: bool = False


class Refused(Exception):
    """A request had no effect; the arguments are the code and the text of the error."""


def _canonical(value: Any) -> bytes:
    """Encode a JSON value canonically, so that equal values give equal bytes."""
    return msgspec.json.encode(value, order="sorted")


def change(request: Request, stored: bytes | None) -> bytes | None:
    """The key's value after applying a request to ``stored``; None means no value.

    Raises:
        Refused: the key does not exist, or a ``cas`` expects a different value.
    """
    if request.type == "write":
        return _canonical(request.value)
    if stored is None and not (request.type == "cas" and request.create_if_not_exists):
        raise Refused(KEY_MISSING, "key does not exist")
    if request.type == "read":
        return stored
    if stored is not None and stored != _canonical(request.expected):
        raise Refused(PRECONDITION_FAILED, f"the value is {stored[:80].decode(errors='replace')}")
    return _canonical(request.to)


class Store(ABC):
    """A key-value store."""

    def answer(self, client: str, body: Body) -> Body:
        """The answer to a request, without ``in_reply_to``."""
        try:
            request = msgspec.convert(body, Request)
            if request.type not in ("read", "write", "cas"):
                raise Refused(NOT_SUPPORTED, f"there is no request {request.type}; use read, write or cas")
            value = self.apply(client, request, _canonical(request.key))
        except Refused as error:
            code, text = error.args
            return {"type": "error", "code": code, "text": text}
        except msgspec.ValidationError as error:
            return {"type": "error", "code": MALFORMED, "text": str(error)}
        fields = {"value": msgspec.Raw(value or b"null")} if request.type == "read" else {}
        return {"type": f"{request.type}_ok", **fields}

    @abstractmethod
    def apply(self, client: str, request: Request, key: bytes) -> bytes | None:
        """Carry out a request and return the value after it; raises :class:`Refused`."""


class LinearizableStore(Store):
    """``lin-kv``: every request sees all earlier requests."""

    def __init__(self) -> None:
        self._values: dict[bytes, bytes | None] = {}

    def apply(self, client: str, request: Request, key: bytes) -> bytes | None:
        value = self._values[key] = change(request, self._values.get(key))
        return value


class SequentialStore(Store):
    """``seq-kv``: requests that change nothing may see an earlier state, but no client goes back in time."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._latest_version = 0
        """The version of the whole store, which is the number of changes so far."""
        self._values: dict[bytes, list[tuple[int, bytes | None]]] = {}
        """The last values of each key, as (version that wrote it, value)."""
        self._version_seen_by: dict[str, int] = {}

    def apply(self, client: str, request: Request, key: bytes) -> bytes | None:
        oldest = max(self._version_seen_by.get(client, 0), self._latest_version - VERSIONS_KEPT)
        version = self._rng.randint(oldest, self._latest_version)
        stored = self._value_at(key, version)
        self._version_seen_by[client] = version
        value = change(request, stored)
        if value == stored:
            return value
        # The request changes the value, so it must run on the latest version instead.
        self._version_seen_by[client] = self._latest_version
        newest = self._value_at(key, self._latest_version)
        value = change(request, newest)
        if value != newest:
            self._latest_version += 1
            self._version_seen_by[client] = self._latest_version
            values = self._values.setdefault(key, [])
            values.append((self._latest_version, value))
            # Drop the oldest value once no readable version has it.
            while len(values) > 1 and values[1][0] <= self._latest_version - VERSIONS_KEPT:
                del values[0]
        return value

    def _value_at(self, key: bytes, version: int) -> bytes | None:
        return next(
            (value for written_at, value in reversed(self._values.get(key, [])) if written_at <= version),
            None,
        )


class LastWriteWinsStore(Store):
    """``lww-kv``: replicas answer independently and gossip; the value with the later timestamp wins."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._clocks = [0] * REPLICAS
        self._replicas: list[dict[bytes, tuple[int, bytes | None]]] = [{} for _ in range(REPLICAS)]
        """For each replica: key → (timestamp, value)."""

    def apply(self, client: str, request: Request, key: bytes) -> bytes | None:
        self._gossip()
        index = self._rng.randrange(REPLICAS)
        replica = self._replicas[index]
        stored = replica[key][1] if key in replica else None
        value = change(request, stored)
        if request.type != "read":
            self._clocks[index] += 1
            replica[key] = self._clocks[index], value
        return value

    def _gossip(self) -> None:
        source, target = self._rng.randrange(REPLICAS), self._rng.randrange(REPLICAS)
        self._clocks[target] = max(self._clocks[target], self._clocks[source])
        replica = self._replicas[target]
        for key, entry in self._replicas[source].items():
            if key not in replica or replica[key][0] < entry[0]:
                replica[key] = entry


class TimestampOracle:
    """``lin-tso``: returns consecutive integers, starting at 0."""

    def __init__(self) -> None:
        self._next = 0

    def answer(self, client: str, body: Body) -> Body:
        if body.get("type") != "ts":
            return {"type": "error", "code": NOT_SUPPORTED, "text": "the only request is ts"}
        self._next += 1
        return {"type": "ts_ok", "ts": self._next - 1}


def services(rng: random.Random) -> dict[str, Callable[[str, Body], Body]]:
    """The services by the name that nodes send their requests to."""
    return {
        "lin-kv": LinearizableStore().answer,
        "seq-kv": SequentialStore(rng).answer,
        "lww-kv": LastWriteWinsStore(rng).answer,
        "lin-tso": TimestampOracle().answer,
    }
