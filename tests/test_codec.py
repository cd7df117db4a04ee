"""The message codec: messages survive a round trip, and any other bytes either decode or raise CodecError."""

import enum
import re
import types
import typing
from pathlib import Path
from typing import Any

import msgspec
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from consensus.protocol.codec import (
    FRAME_BYTES_MAX,
    LAMPORT_MAX,
    MESSAGES_MAX,
    CodecError,
    decode_batch,
    decode_frame,
    decode_stamped,
    encode,
    encode_batch,
    frame,
)
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.births import BirthsMessage
from consensus.protocol.messages.client import ClientReply, ClientRequest, WhoLeads
from consensus.protocol.messages.control import ControlMessage, Hello, Role, Welcome
from consensus.protocol.messages.entries import Batch, Entry
from consensus.protocol.messages.migration import MigrationMessage
from consensus.protocol.messages.paxos import PaxosMessage
from consensus.protocol.messages.records import Record
from consensus.protocol.messages.rows import Row, decode_rows, encode_rows
from consensus.protocol.messages.txn import TxnMessage

PROTOCOL_DOCS = Path(__file__).parents[1] / "docs" / "protocol"
MESSAGE_UNION_BY_MODULE = {
    "paxos.py": PaxosMessage,
    "txn.py": TxnMessage,
    "migration.py": MigrationMessage,
    "births.py": BirthsMessage,
    "client.py": ClientRequest | ClientReply,
    "control.py": ControlMessage,
}
MESSAGE_TYPES: list[type[Message]] = [
    kind for family in MESSAGE_UNION_BY_MODULE.values() for kind in typing.get_args(family)
]
FEW_EXAMPLES, SOME_EXAMPLES, MANY_EXAMPLES = [
    settings(max_examples=examples, deadline=None, derandomize=True, database=None)
    for examples in (6, 25, 80)
]
JSON_LIKE_VALUES = st.recursive(
    st.none()
    | st.booleans()
    | st.integers(-(2**63), 2**63 - 1)
    | st.floats(allow_nan=False)
    | st.text(max_size=8),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=5), inner, max_size=3),
    max_leaves=8,
)


def strategy_for(annotation: Any) -> st.SearchStrategy[Any]:
    """A Hypothesis strategy for values of the type ``annotation``, which is a message or a field's type."""
    simple_strategies: dict[Any, st.SearchStrategy[Any]] = {
        int: st.integers(-(2**63), 2**64 - 1),
        bool: st.booleans(),
        bytes: st.binary(max_size=40),
        str: st.text(max_size=12),
        Any: JSON_LIKE_VALUES,
        types.NoneType: st.none(),
    }
    if annotation in simple_strategies:
        return simple_strategies[annotation]
    if isinstance(annotation, typing.TypeAliasType):
        return strategy_for(annotation.__value__)
    origin, args = typing.get_origin(annotation), typing.get_args(annotation)
    if origin is typing.Annotated:
        return st.integers(args[1].ge, args[1].le)
    if origin is list:
        return st.lists(strategy_for(args[0]), max_size=4)
    if origin is tuple and args[1:] == (...,):
        return st.lists(strategy_for(args[0]), max_size=6).map(tuple)
    if origin is dict:
        return st.dictionaries(strategy_for(args[0]), strategy_for(args[1]), max_size=3)
    if origin is typing.Union:
        return st.one_of([strategy_for(arg) for arg in args])
    if issubclass(annotation, enum.Enum):
        return st.sampled_from(list(annotation))
    hints = typing.get_type_hints(annotation, include_extras=True)
    fields = annotation.__struct_fields__ if issubclass(annotation, msgspec.Struct) else annotation._fields
    return st.builds(
        annotation, *[st.deferred(lambda hint=hints[name]: strategy_for(hint)) for name in fields]
    )


def tag_of(kind: type[Message]) -> int:
    """The number that identifies this type of message on the wire."""
    tag = kind.__struct_config__.tag
    assert isinstance(tag, int)
    return tag


def read_protocol_page(name: str) -> str:
    """The text of a page in docs/protocol/."""
    return (PROTOCOL_DOCS / name).read_text(encoding="utf-8")


# --- round trips -------------------------------------------------------------------


@pytest.mark.parametrize("kind", MESSAGE_TYPES, ids=lambda kind: kind.__name__)
@FEW_EXAMPLES
@given(data=st.data(), incarnation=st.integers(0, 2**63))
def test_every_message_survives_a_round_trip(
    kind: type[Message], data: st.DataObject, incarnation: int
) -> None:
    message = data.draw(strategy_for(kind))
    decoded_incarnation, decoded_messages = decode_frame(frame(incarnation, [encode(message)], 1))
    assert (decoded_incarnation, decoded_messages) == (incarnation, [message])
    assert type(decoded_messages[0]) is kind


@SOME_EXAMPLES
@given(messages=st.lists(st.one_of([strategy_for(kind) for kind in MESSAGE_TYPES]), max_size=5))
def test_a_frame_keeps_the_order_of_its_messages(messages: list[Message]) -> None:
    assert decode_frame(frame(3, map(encode, messages), len(messages))) == (3, messages)


@SOME_EXAMPLES
@given(lamport=st.integers(0, LAMPORT_MAX + 5), messages=st.lists(strategy_for(Hello), max_size=2))
def test_frame_carries_the_senders_lamport_clock(lamport: int, messages: list[Message]) -> None:
    data = frame(3, map(encode, messages), len(messages), lamport)
    if lamport < LAMPORT_MAX:
        assert decode_stamped(data) == (3, messages, lamport)
    else:
        with pytest.raises(CodecError, match="clock"):
            decode_stamped(data)


@SOME_EXAMPLES
@given(batch=strategy_for(Batch))
def test_batch_survives_a_round_trip(batch: Batch) -> None:
    encoded_batch = encode_batch(batch)
    assert decode_batch(encoded_batch) == batch
    assert encode_batch(decode_batch(encoded_batch)) == encoded_batch


def test_omitted_trailing_fields_get_their_defaults() -> None:
    hello = Hello(1, Role.PEER, 2, 3, "spare")
    # 120 is the tag of Hello. Only the first four fields follow it, so the name is left out.
    encoded_without_name = msgspec.msgpack.encode([120, *msgspec.to_builtins(hello)[1:5]])
    assert decode_frame(frame(0, [encoded_without_name], 1)) == (0, [Hello(1, Role.PEER, 2, 3)])


# --- invalid bytes -------------------------------------------------------------------


@MANY_EXAMPLES
@given(data=st.binary(max_size=200))
@example(data=b"")
@example(data=b"\x92\x01\xdd\xff\xff\xff\xff")  # claims to hold 2**32 - 1 messages
@example(data=b"\x91" * 100_000)  # deeply nested arrays
def test_arbitrary_bytes_decode_or_are_refused(data: bytes) -> None:
    for decode in (decode_frame, decode_batch):
        try:
            decode(data)
        except CodecError:
            continue


@pytest.mark.long
@MANY_EXAMPLES
@given(message=st.one_of([strategy_for(kind) for kind in MESSAGE_TYPES]), data=st.data())
def test_damaged_frames_decode_or_are_refused(message: Message, data: st.DataObject) -> None:
    intact_bytes = frame(1, [encode(message)], 1)
    damaged_bytes = bytearray(intact_bytes)
    for _ in range(data.draw(st.integers(1, 3))):
        damaged_bytes[data.draw(st.integers(0, len(intact_bytes) - 1))] ^= 1 << data.draw(st.integers(0, 7))
    try:
        incarnation, messages = decode_frame(bytes(damaged_bytes))
    except CodecError:
        return
    assert incarnation >= 0 and all(isinstance(decoded, Message) for decoded in messages)


@SOME_EXAMPLES
@given(message=st.one_of([strategy_for(kind) for kind in MESSAGE_TYPES]), data=st.data())
def test_truncated_and_lengthened_frames_are_refused(message: Message, data: st.DataObject) -> None:
    intact_bytes = frame(1, [encode(message)], 1)
    with pytest.raises(CodecError):
        decode_frame(intact_bytes[: data.draw(st.integers(0, len(intact_bytes) - 1))])
    with pytest.raises(CodecError):
        decode_frame(intact_bytes + b"\x00")


@SOME_EXAMPLES
@given(batch=strategy_for(Batch), data=st.data())
def test_damaged_batches_decode_or_are_refused(batch: Batch, data: st.DataObject) -> None:
    intact_bytes = encode_batch(batch)
    damaged_bytes = bytearray(intact_bytes)
    damaged_bytes[data.draw(st.integers(0, len(intact_bytes) - 1))] ^= 1 << data.draw(st.integers(0, 7))
    for value in (bytes(damaged_bytes), intact_bytes[: data.draw(st.integers(0, len(intact_bytes) - 1))]):
        try:
            assert isinstance(decode_batch(value), Batch)
        except CodecError:
            continue


def test_text_that_is_not_utf8_is_refused() -> None:
    """msgspec raises a different exception for invalid UTF-8 than for other invalid input."""
    intact_bytes = frame(0, [encode(Hello(1, Role.PEER, 1, 1, "ab"))], 1)
    with pytest.raises(CodecError):
        decode_frame(intact_bytes.replace(b"ab", b"\xff\xfe"))


def test_unknown_tags_are_refused() -> None:
    """No message has the tag 79, and no log entry has the tag 99."""
    with pytest.raises(CodecError):
        decode_frame(frame(0, [msgspec.msgpack.encode([79, 1])], 1))
    with pytest.raises(CodecError):
        decode_batch(msgspec.msgpack.encode([[1, 1], 0, [[99, b""]]]))


# --- limits --------------------------------------------------------------------------


def test_oversized_frame_is_refused_before_decoding() -> None:
    large_message = encode(Hello(1, Role.CLIENT, 0, 0, "x" * (FRAME_BYTES_MAX // 2)))
    # decode_frame() returns the sender's incarnation and the list of messages.
    assert len(decode_frame(frame(0, [large_message], 1))[1]) == 1
    with pytest.raises(CodecError, match="over the limit"):
        decode_frame(frame(0, [large_message, large_message], 2))
    with pytest.raises(CodecError, match="over the limit"):
        decode_frame(bytes(FRAME_BYTES_MAX + 1))


def test_a_frame_holds_a_bounded_number_of_messages() -> None:
    message = encode(WhoLeads())
    assert len(decode_frame(frame(0, [message] * MESSAGES_MAX, MESSAGES_MAX))[1]) == MESSAGES_MAX
    with pytest.raises(CodecError):
        decode_frame(frame(0, [message] * (MESSAGES_MAX + 1), MESSAGES_MAX + 1))


def test_a_negative_incarnation_is_refused() -> None:
    with pytest.raises(CodecError):
        decode_frame(frame(-1, [], 0))


def test_frame_with_wrong_message_count_is_refused() -> None:
    message = encode(Welcome(1, 1, 1, 1))
    for count in (0, 1, 3):
        with pytest.raises(CodecError):
            decode_frame(frame(0, [message, message], count))


# --- rows of a state transfer ----------------------------------------------------------


@SOME_EXAMPLES
@given(data=st.binary(max_size=60))
@example(data=encode_rows([Row("meta", "ab", (1,))]).replace(b"ab", b"\xff\xfe"))
@example(data=encode_rows([Row("meta", "slot", (1, 2))]))
@example(data=encode_rows([Row("nowhere", "slot", None)]))
def test_rows_decode_or_raise_a_value_error(data: bytes) -> None:
    try:
        decode_rows(data)
    except ValueError:
        return


# --- tags and trace names ------------------------------------------------------------


def test_message_tags_match_the_docs() -> None:
    documented_names: dict[int, str] = {}
    for line in read_protocol_page("messages.md").splitlines():
        if (module_match := re.search(r"`protocol/messages/(\w+\.py)`", line)) is None:
            continue
        names_in_line = {int(tag): name for tag, name in re.findall(r"(\d+) ([A-Z]\w+)", line)}
        names_in_code = {
            tag_of(kind): kind.__name__ for kind in typing.get_args(MESSAGE_UNION_BY_MODULE[module_match[1]])
        }
        assert names_in_line == names_in_code, f"messages/{module_match[1]}"
        assert not documented_names.keys() & names_in_line.keys(), "two messages have the same tag"
        documented_names |= names_in_line
    assert documented_names == {tag_of(kind): kind.__name__ for kind in MESSAGE_TYPES}
    assert len(documented_names) == len(MESSAGE_TYPES)


@pytest.mark.parametrize(("page", "union"), [("log-entries.md", Entry), ("journal.md", Record)])
def test_log_entry_and_journal_record_tags_match_the_docs(page: str, union: Any) -> None:
    rows = re.findall(r"^\| (\d+) \| (\w+)", read_protocol_page(page), re.MULTILINE)
    documented_names = {int(tag): name for tag, name in rows}
    assert documented_names == {tag_of(kind): kind.__name__ for kind in typing.get_args(union)}
    assert len(rows) == len(typing.get_args(union))
