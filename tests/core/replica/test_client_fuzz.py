"""Fuzzes a leader with requests that no client library would send. It must answer or ignore each one."""

from typing import Any, get_args

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus.core.bank.state import BankState
from consensus.protocol import codec
from consensus.protocol.messages.client import ClientRequest, Open, Read, ReadItem, ResolveRequest, Submit
from consensus.protocol.messages.entries import Item
from consensus.protocol.messages.rows import decode_rows, encode_rows
from tests.core.bank.batches import rows_of
from tests.core.replica.leading import ALICE, BOB, LeaderHarness, pay
from tests.test_codec import strategy_for

TOTAL_BALANCE = 1_000
"""The money in the leader's cluster: ten accounts with 100 each."""

# Hypothesis strategies. Plausible alternatives are repeated, with the aim of drawing them more often.
ANY_INTEGER = (
    st.integers(-2, 40)
    | st.integers(-(2**63), 2**64 - 1)
    | st.sampled_from((2**53, 2**63 - 1, 2**63, -(2**63)))
)
SESSION = st.sampled_from((ALICE, ALICE, BOB, b"", b"x", bytes(17)))
INTEGER_LIST = st.lists(ANY_INTEGER, max_size=6)
SMALL_NUMBER = st.integers(0, 99)
DELTA = st.integers(-120, 120) | st.integers(-120, 120) | ANY_INTEGER
AMOUNT = DELTA.filter(lambda amount: amount <= 2**63)  # no message can hold the negative of a larger one
LEGS = (
    INTEGER_LIST.map(tuple)
    | st.tuples(st.integers(1, 11), st.integers(1, 10), AMOUNT).map(lambda transfer: pay(*transfer))
    | st.lists(st.tuples(st.integers(1, 11), DELTA), min_size=2, max_size=3).map(
        lambda pairs: tuple(sum(pairs, ()))  # flatten the (account, delta) pairs
    )
)
CONDITIONS = st.just(()) | INTEGER_LIST.map(tuple)
ITEM = st.builds(
    Item,
    SMALL_NUMBER | SMALL_NUMBER | SMALL_NUMBER | ANY_INTEGER,
    LEGS,
    CONDITIONS,
    st.just(0) | st.just(0) | ANY_INTEGER,
)
READ_ITEM = st.builds(
    ReadItem,
    ANY_INTEGER,
    INTEGER_LIST.map(tuple),
    ANY_INTEGER,
    ANY_INTEGER,
    INTEGER_LIST.map(tuple),
    st.integers(0, 100) | ANY_INTEGER,
)
REQUEST: st.SearchStrategy[Any] = (
    st.builds(Open, SESSION)
    | st.builds(Submit, SESSION, ANY_INTEGER, st.lists(ITEM, max_size=3))
    | st.builds(Submit, st.just(ALICE), st.just(0), st.lists(ITEM, min_size=1, max_size=4))
    | st.builds(Read, st.lists(READ_ITEM, max_size=3))
    | st.builds(ResolveRequest, SESSION, INTEGER_LIST, INTEGER_LIST.map(tuple))
    | st.one_of([strategy_for(kind) for kind in get_args(ClientRequest)])
)


@pytest.mark.long
@pytest.mark.parametrize("examples", [25, pytest.param(150, marks=pytest.mark.deep)])
def test_any_request_is_answered_or_ignored(examples: int) -> None:
    frames = st.lists(st.lists(REQUEST, min_size=1, max_size=3), max_size=8)
    check = given(frames=frames, has_pauses=st.booleans())(check_leader_survives)
    settings(max_examples=examples)(check)()


def check_leader_survives(frames: list[list[Any]], has_pauses: bool) -> None:
    node = LeaderHarness()
    for frame in frames:
        # Encode and decode the requests, so that the leader gets only what could arrive over the network.
        _, messages = codec.decode_frame(codec.frame(1, map(codec.encode, frame), len(frame)))
        node.request(*messages)
        if has_pauses:
            node.wait_ms(20)
    for _, message in node.replies:
        codec.encode(message)
    state = node.replica.machine.state
    # The other clusters never vote, so prepared transactions may still have provisional changes in place.
    provisional_change = sum(state.cross.undo.values())
    assert sum(account.balance for account in state.accounts.values()) - provisional_change == TOTAL_BALANCE
    assert min(account.balance for account in state.accounts.values()) >= 0
    restored = BankState.restore(decode_rows(encode_rows(rows_of(state))))
    assert restored.digest() == state.digest()
    # The leader still works: it answers a new client.
    node.wait_ms(5_000)
    node.request(Open(b"z" * 16))
    node.replies.clear()
    node.submit(Item(1, pay(1, 1, 1)), Item(2, pay(9, 10, 0)), session=b"z" * 16)
    assert node.take_outcomes().keys() | node.take_refusals().keys() >= {1, 2}
