"""The current code reads the first release's journals, and writes them as that did.

``data/wire.json`` holds one sample of each kind of log entry and journal record, in hexadecimal.
"""

import json
from pathlib import Path
from typing import Any, get_args

import msgspec
import pytest

from consensus.protocol import codec
from consensus.protocol.messages.entries import Entry
from consensus.protocol.messages.records import Record

RELEASED_SAMPLES: dict[str, dict[str, str]] = json.loads(
    (Path(__file__).parent / "data" / "wire.json").read_bytes()
)
DECODERS: dict[str, Any] = {
    "entry": msgspec.msgpack.Decoder(Entry),
    "record": msgspec.msgpack.Decoder(Record),
}
CASES = [(family, kind) for family, kinds in RELEASED_SAMPLES.items() for kind in kinds]


@pytest.mark.parametrize(("family", "kind"), CASES, ids=[f"{family} {kind}" for family, kind in CASES])
def test_released_sample_keeps_its_fields_when_decoded_and_reencoded(family: str, kind: str) -> None:
    released_bytes = bytes.fromhex(RELEASED_SAMPLES[family][kind])
    message = DECODERS[family].decode(released_bytes)
    assert type(message).__name__ == kind
    released, current = msgspec.msgpack.decode(released_bytes), msgspec.msgpack.decode(codec.encode(message))
    assert _begins_with(current, released), "fields are only ever appended"


def test_every_kind_of_log_entry_that_the_first_release_lacks_has_a_level() -> None:
    kinds = {kind.__name__ for kind in get_args(Entry)}
    assert kinds == {
        *RELEASED_SAMPLES["entry"],
        "Bulk",
        "PackedBulk",
        "PlainConvoy",
        "Convoy",
        "MixedConvoy",
        "ZeroTransact",
        "ZeroPrepare",
        "MoveInstall",
        "Enrol",
        "BeginOpenings",
        "OpenAccounts",
        "MoveInstallBirths",
        "LastPrepare",
        "LastInstall",
        "LastActivate",
    }, "a new kind needs a higher feature level and protocol version"


def _begins_with(current: Any, released: Any) -> bool:
    """Whether ``current`` equals ``released``, apart from items appended to lists at any depth."""
    if isinstance(released, list) and isinstance(current, list):
        return len(current) >= len(released) and all(map(_begins_with, current, released))
    return bool(current == released)
