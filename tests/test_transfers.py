"""Validation of transfers and transaction ids, and the choice of a transaction's payer.

A transaction's *legs* are a flat sequence: account, delta, account, delta, and so on.
"""

from typing import Any

import pytest

from consensus.protocol.types import AMOUNT_MAX, TransferError, parse_tx_id, payer_of, transfer_legs

# Sender, receiver, amount, the field that the error blames, and a part of the error message.
INVALID_TRANSFERS: list[tuple[Any, Any, Any, str, str]] = [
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


@pytest.mark.parametrize(("sender", "receiver", "amount", "field", "expected_error"), INVALID_TRANSFERS)
def test_invalid_transfer_is_refused_with_the_field_name(
    sender: Any, receiver: Any, amount: Any, field: str, expected_error: str
) -> None:
    with pytest.raises(TransferError) as raised:
        transfer_legs(sender, receiver, amount, last_account=100)
    assert raised.value.field == field
    assert expected_error in str(raised.value) and str(raised.value).startswith(f"{field}: ")


def test_a_transfer_has_two_legs() -> None:
    assert transfer_legs(21, 22, AMOUNT_MAX, last_account=100) == (21, -AMOUNT_MAX, 22, AMOUNT_MAX)
    assert transfer_legs(21, 10**9, 5) == (21, -5, 10**9, 5), "without last_account, any id is accepted"


def test_payer_is_the_first_debited_account() -> None:
    # If no account is debited, the payer is the first account, or 0 if there are no legs.
    assert [payer_of(legs) for legs in ((), (3, 0, 4, 0), (3, 5, 4, -5), (3, -5, 4, 5))] == [0, 3, 4, 3]


def test_transaction_id_with_spaces_in_its_session_is_refused():
    assert parse_tx_id("ab" * 16 + "-7").session == b"\xab" * 16
    with pytest.raises(ValueError, match="not a transaction id"):
        parse_tx_id("ab  " * 8 + "-7")
