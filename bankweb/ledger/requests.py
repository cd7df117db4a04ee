"""Checks requests for transactions before anything is sent to the bank.

The bank validates transactions too, and answers ``aborted(invalid)``. Checking them here first gives an error
that names the field, and does not use up a log slot.
"""

from __future__ import annotations

import hashlib
from typing import Any, Final

import msgspec

from bankweb.ledger import schemas
from bankweb.ledger.gateway import Legs
from bankweb.orchestration.bank import topology
from bankweb.rest.bodies import checked
from bankweb.rest.problems import Problem, brief, invalid
from consensus.protocol.types import TransferError, transfer_legs

KEY_BYTES_MAX: Final = 200


def transfer(sender: Any, receiver: Any, amount: Any, where: str = "") -> Legs:
    """The legs of a transfer. ``where`` is its path in the request body, for error messages.

    Raises:
        Problem: an account or the amount is wrong (400).
    """
    try:
        return transfer_legs(sender, receiver, amount, topology().accounts)
    except TransferError as error:
        raise invalid(f"{where}.{error.field}" if where else error.field, error.detail) from error


def transaction(body: Any, where: str = "") -> Legs:
    """The legs of one transaction: ``{"sender", "receiver", "amount"}`` or ``{"legs": [[account, delta]]}``.

    Raises:
        Problem: a field is wrong, missing or unknown (400).
    """
    request = schemas.TRANSACTION.checked(body, where)
    if isinstance(request, schemas.Transfer):
        return transfer(request.sender, request.receiver, request.amount, where)
    return _legs(request.legs, f"{where}.legs" if where else "legs")


def _legs(pairs: list[list[int]], where: str) -> Legs:
    """Flatten the legs, after checks that the schema cannot express."""
    last_account = topology().accounts
    seen_accounts: set[int] = set()
    for index, (account, _) in enumerate(pairs):
        if not 1 <= account <= last_account:
            raise invalid(f"{where}[{index}][0]", f"must be an account 1..{last_account}, not {account}")
        if account in seen_accounts:
            raise invalid(f"{where}[{index}][0]", f"account {account} already appears in an earlier leg")
        seen_accounts.add(account)
    total = sum(delta for _, delta in pairs)
    if total:
        raise invalid(where, f"deltas must sum to zero, not {total}")
    return tuple(number for pair in pairs for number in pair)


def batch(body: Any) -> list[Legs]:
    """The legs of each transaction of a batch, ``[…]`` or ``{"items": […]}``.

    Raises:
        Problem: the list or one of its items is wrong (400).
    """
    items = checked(body, schemas.Batch).items if type(body) is dict else body
    if type(items) is not list or not 1 <= len(items) <= schemas.BATCH_MAX:
        actual = f"{len(items)} items" if type(items) is list else brief(items)
        raise invalid("items", f"must be a list of 1..{schemas.BATCH_MAX} transactions, not {actual}")
    try:
        return [transaction(item) for item in items]
    except Problem:
        # Check again item by item, so that the error names the item.
        return [transaction(item, f"items[{index}]") for index, item in enumerate(items)]


def idempotency_key(header: str | None) -> str:
    """The Idempotency-Key, "" for none.

    Raises:
        Problem: it is too long or not printable ASCII (400).
    """
    if header is None:
        return ""
    if not 1 <= len(header) <= KEY_BYTES_MAX or not header.isascii() or not header.isprintable():
        raise invalid(
            "Idempotency-Key", f"must be 1..{KEY_BYTES_MAX} printable ASCII characters, not {brief(header)}"
        )
    return header


def digest(kind: str, legs: Any) -> str:
    """A digest of a request's content, to compare two requests with the same key."""
    return hashlib.sha256(msgspec.msgpack.encode((kind, legs))).hexdigest()
