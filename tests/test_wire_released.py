"""Nodes and clients of the first release and of today understand each other, and each other's journals.

``data/wire.json`` has one message, log entry and journal record of each kind as that release writes them.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any, get_args

import msgspec
import pytest

from consensus.protocol import codec
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Leads
from consensus.protocol.messages.entries import Entry
from consensus.protocol.messages.records import Record
from consensus.protocol.types import Ballot, ClusterId, NodeId

RELEASED: dict[str, dict[str, str]] = json.loads((Path(__file__).parent / "data" / "wire.json").read_bytes())
DECODERS: dict[str, Any] = {
    "message": msgspec.msgpack.Decoder(codec.AnyMessage),
    "entry": msgspec.msgpack.Decoder(Entry),
    "record": msgspec.msgpack.Decoder(Record),
}
ALL = [(family, kind) for family, kinds in RELEASED.items() for kind in kinds]


@pytest.mark.parametrize(("family", "kind"), ALL, ids=[f"{family} {kind}" for family, kind in ALL])
def test_what_the_release_writes_reads_the_same_both_ways(family: str, kind: str) -> None:
    written = bytes.fromhex(RELEASED[family][kind])
    message = DECODERS[family].decode(written)
    assert type(message).__name__ == kind
    before, now = msgspec.msgpack.decode(written), msgspec.msgpack.decode(codec.encode(message))
    assert _begins_with(now, before), "fields are only ever appended"


def test_the_first_release_can_apply_every_kind_of_log_entry() -> None:
    kinds = {kind.__name__ for kind in get_args(Entry)}
    assert kinds == RELEASED["entry"].keys(), "a new kind needs the gate that ADR 83 describes"


def _begins_with(now: Any, before: Any) -> bool:
    """Whether a decoder that leaves out what it does not know finds the same values."""
    if isinstance(before, list) and isinstance(now, list):
        return len(now) >= len(before) and all(map(_begins_with, now, before))
    return bool(now == before)


class ReleasedLeads(Message, tag=91):
    """As the first release declares it."""

    cluster: ClusterId
    ballot: Ballot
    leader: NodeId


def test_what_is_written_today_reads_in_the_release() -> None:
    today = codec.encode(Leads(1, Ballot(2, 3), 0, (1,)))
    assert msgspec.msgpack.decode(today, type=ReleasedLeads) == ReleasedLeads(1, Ballot(2, 3), 0)
