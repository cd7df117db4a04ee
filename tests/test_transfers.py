"""What a transfer is: one rule, and the doors that ask it."""

from __future__ import annotations

from typing import Any

import pytest

from consensus.protocol.types import AMOUNT_MAX, TransferError, parse_tx_id, payer_of, transfer_legs

WRONG: list[tuple[Any, Any, Any, str, str]] = [
    (21, 22, -1, "amount", "not -1"),
    (21, 22, 0, "amount", "not 0"),
    (21, 22, AMOUNT_MAX + 1, "amount", f"1..{AMOUNT_MAX}"),
    (21, 22, 1.0, "amount", "not 1.0"),
    (21, 22, True, "amount", "not True"),
    (21, 21, 1, "receiver", "another account"),
    (0, 22, 1, "sender", "1..100"),
    (21, 101, 1, "receiver", "not 101"),
    ("21", 22, 1, "sender", "not '21'"),
]


@pytest.mark.parametrize(("sender", "receiver", "amount", "field", "words"), WRONG)
def test_what_is_no_transfer_is_refused_by_name(
    sender: Any, receiver: Any, amount: Any, field: str, words: str
) -> None:
    with pytest.raises(TransferError) as raised:
        transfer_legs(sender, receiver, amount, 100)
    assert raised.value.field == field
    assert words in str(raised.value) and str(raised.value).startswith(f"{field}: ")


def test_a_transfer_has_two_legs() -> None:
    assert transfer_legs(21, 22, AMOUNT_MAX, 100) == (21, -AMOUNT_MAX, 22, AMOUNT_MAX)
    assert transfer_legs(21, 10**9, 5) == (21, -5, 10**9, 5), "the bank says whether the account exists"


def test_the_first_debited_account_pays() -> None:
    assert [payer_of(legs) for legs in ((), (3, 0, 4, 0), (3, 5, 4, -5), (3, -5, 4, 5))] == [0, 3, 4, 3]


def test_an_id_with_spaces_in_its_session_is_refused():
    assert parse_tx_id("ab" * 16 + "-7").session == b"\xab" * 16
    with pytest.raises(ValueError, match="not a transaction id"):
        parse_tx_id("ab  " * 8 + "-7")
