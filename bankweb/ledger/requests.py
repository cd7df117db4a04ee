"""Checks requests for transactions before anything is sent to the bank.

The bank validates transactions too, and aborts an invalid one with the reason ``invalid``. Checking here
first gives an error that names the field, and does not use up a log slot.
"""

from __future__ import annotations

import re
from functools import partial
from typing import Any

from django.http import HttpRequest

from bankweb.identity.request_keys import KEY_BYTES_MAX as KEY_BYTES_MAX
from bankweb.identity.request_keys import idempotency_key as idempotency_key
from bankweb.ledger import keys, records, schemas
from bankweb.ledger.gateway import Legs
from bankweb.ledger.models import Bulk
from bankweb.orchestration.bank import topology
from bankweb.rest.bodies import checked
from bankweb.rest.problems import Problem, brief, invalid
from bankweb.store import read
from consensus.protocol.types import TransferError, transfer_legs


def check_transfer(sender: Any, receiver: Any, amount: Any, where: str = "") -> Legs:
    """Check a transfer and return its legs.

    ``where`` is the transfer's path in the request body, such as ``items[3]``. Error messages include it.
    """
    try:
        return transfer_legs(sender, receiver, amount, topology().accounts)
    except TransferError as error:
        raise invalid(f"{where}.{error.field}" if where else error.field, error.detail) from error


def check_transaction(body: Any, where: str = "") -> Legs:
    """Check one transaction and return its legs.

    ``body`` is either ``{"sender", "receiver", "amount"}`` or ``{"legs": [[account, delta], …]}``.
    """
    request = schemas.TRANSACTION.checked(body, where)
    if isinstance(request, schemas.Transfer):
        return check_transfer(request.sender, request.receiver, request.amount, where)
    return _check_and_flatten_legs(request.legs, f"{where}.legs" if where else "legs")


def _check_and_flatten_legs(pairs: list[list[int]], field_path: str) -> Legs:
    """Make the checks that the schema cannot express, then flatten the pairs into one tuple."""
    last_account = topology().accounts
    seen_accounts: set[int] = set()
    for index, (account, _) in enumerate(pairs):
        if not 1 <= account <= last_account:
            raise invalid(f"{field_path}[{index}][0]", f"must be an account 1..{last_account}, not {account}")
        if account in seen_accounts:
            raise invalid(f"{field_path}[{index}][0]", f"account {account} already appears in an earlier leg")
        seen_accounts.add(account)
    delta_sum = sum(delta for _, delta in pairs)
    if delta_sum:
        raise invalid(field_path, f"deltas must sum to zero, not {delta_sum}")
    return tuple(number for pair in pairs for number in pair)


def check_batch(body: Any) -> list[Legs]:
    """Check a batch and return the legs of each transaction. ``body`` is ``[…]`` or ``{"items": […]}``."""
    items = checked(body, schemas.Batch).items if type(body) is dict else body
    if type(items) is not list or not 1 <= len(items) <= schemas.BATCH_MAX:
        actual_text = f"{len(items)} items" if type(items) is list else brief(items)
        raise invalid("items", f"must be a list of 1..{schemas.BATCH_MAX} transactions, not {actual_text}")
    try:
        return [check_transaction(item) for item in items]
    except Problem:
        # The first pass does not build a path for each item. Repeat it with paths, so that the error names
        # the invalid item.
        return [check_transaction(item, f"items[{index}]") for index, item in enumerate(items)]


async def key_of(request: HttpRequest, *, is_bulk: bool = False) -> str:
    """The request's Idempotency-Key, or "". The IETF draft writes the key ``k`` as ``"k"``.

    Up to release 0.3 these were two keys. Where a user had used both, the quoted one is still stored so.
    """
    key = idempotency_key(request.META.get("HTTP_IDEMPOTENCY_KEY"))
    if not re.fullmatch(r'"[^"\\]+"', key):
        return key
    owner = keys.owner_of(request)
    is_stored = (
        Bulk.objects.filter(owner=owner, key=key).exists
        if is_bulk
        else partial(records.is_claimed, owner, key)
    )
    return key if await read(is_stored) else key[1:-1]
