"""Checks requests for transactions before anything is sent to the bank.

The bank validates transactions too, and aborts an invalid one with the reason ``invalid``. Checking here
first gives an error that names the field, and does not use up a log slot.
"""

from collections.abc import Sequence
from typing import Any, Final

from django.http import HttpRequest
from drf_spectacular.utils import OpenApiParameter
from msgspec import UNSET
from msgspec.structs import replace

from bankweb.identity.action_log import actor_of
from bankweb.identity.request_keys import (
    HEADER,
    KEY_BYTES_MAX,
    doubled_problem,
    header_of,
    idempotency_key,
    is_doubled,
    is_key,
)
from bankweb.ledger import schemas
from bankweb.ledger.gateway import Conditions, Legs, gateway, mapped
from bankweb.ledger.models import Bulk, Claim
from bankweb.ledger.paying import keys, scope
from bankweb.ledger.storage import spent_keys
from bankweb.ledger.storage.records import Record
from bankweb.rest.bodies import checked
from bankweb.rest.parsers import read_json
from bankweb.rest.problems import Problem, brief, invalid
from bankweb.store import read
from consensus.client.arguments import check_reference
from consensus.protocol.messages.entries import Condition
from consensus.protocol.types import LEGS_MAX, TransferError, transfer_legs

KEY: Final = OpenApiParameter(
    HEADER,
    {"type": "string", "minLength": 1, "maxLength": KEY_BYTES_MAX, "pattern": r"^[ -~]+$"},
    OpenApiParameter.HEADER,
    description=(
        "Makes the request safe to repeat: a key never pays twice. For 24 hours, the same key and body "
        "return the same answer, and later 409. If a reset or a restore has undone a commit since, the "
        "answer is `aborted` with the reason `undone`. The same key with a different body returns 422."
    ),
)


def check_transaction(body: Any, blank: Record, last_account: int, where: str = "") -> Record:
    """Check one transaction, and fill ``blank`` with it.

    ``body`` is either ``{"sender", "receiver", "amount"}`` or ``{"legs": [[account, delta], …]}``.
    ``where`` is its path in the request body, such as ``items[3]``. Error messages include it.
    With a ``last_account`` of 0, it does not check that the accounts exist.
    """
    request, prefix = schemas.TRANSACTION.checked(body, where), where and f"{where}."
    reference = reference_of(request, prefix)
    try:
        if isinstance(request, schemas.Transfer):
            legs: Legs = transfer_legs(request.sender, request.receiver, request.amount, last_account)
        else:
            legs = _check_and_flatten_legs(request.legs, last_account, f"{prefix}legs")
    except TransferError as error:
        raise invalid(f"{prefix}{error.field}", error.detail) from error
    if not request.conditions:
        return replace(blank, legs=legs, reference=reference)
    conditions = _check_and_flatten_conditions(request.conditions, legs, f"{prefix}conditions")
    return replace(blank, legs=legs, reference=reference, conditions=conditions)


def reference_of(request: schemas.Transfer | schemas.Legs | schemas.Opening, prefix: str = "") -> str:
    try:
        return check_reference(request.reference) if request.reference else ""
    except TransferError as error:
        raise invalid(f"{prefix}{error.field}", error.detail) from error


def _check_and_flatten_conditions(
    conditions: list[schemas.Condition], legs: Legs, field_path: str
) -> Conditions:
    triples: list[tuple[int, int, int]] = []
    for index, each in enumerate(conditions):
        if each.account not in legs[::2]:
            detail = f"must be one of the transaction's accounts; add the leg [{each.account}, 0]"
            raise invalid(f"{field_path}[{index}].account", detail)
        values = {Condition.VERSION_EQUALS: each.version, Condition.BALANCE_AT_LEAST: each.min_balance}
        required = [(each.account, kind, value) for kind, value in values.items() if value is not UNSET]
        if not required:
            raise invalid(f"{field_path}[{index}]", "must have a version or a min_balance")
        triples += required
    if len(triples) > LEGS_MAX:
        raise invalid(field_path, f"must have at most {LEGS_MAX} versions and balances, not {len(triples)}")
    return tuple(number for triple in triples for number in triple)


def _check_and_flatten_legs(pairs: list[list[int]], last_account: int, field_path: str) -> Legs:
    """Make the checks that the schema cannot express, then flatten the pairs into one tuple."""
    seen_accounts: set[int] = set()
    for index, (account, _) in enumerate(pairs):
        if not 1 <= account <= (last_account or account):
            known = f"1..{last_account}" if last_account else "of 1 or more"
            raise invalid(f"{field_path}[{index}][0]", f"must be an account {known}, not {account}")
        if account in seen_accounts:
            raise invalid(f"{field_path}[{index}][0]", f"account {account} already appears in an earlier leg")
        seen_accounts.add(account)
    delta_sum = sum(delta for _, delta in pairs)
    if delta_sum:
        raise invalid(field_path, f"deltas must sum to zero, not {delta_sum}")
    return tuple(number for pair in pairs for number in pair)


def _items_of(body: Any) -> list[Any]:
    items = checked(body, schemas.Batch).items if type(body) is dict else body
    if type(items) is not list or not 1 <= len(items) <= schemas.BATCH_MAX:
        actual_text = f"{len(items)} items" if type(items) is list else brief(items)
        raise invalid("items", f"must be a list of 1..{schemas.BATCH_MAX} transactions, not {actual_text}")
    return items


async def _check_all(body: Any, blank: Record, last_account: int) -> list[Record]:
    def record_of(index: int, item: Any) -> Record:
        try:
            return check_transaction(item, blank, last_account)
        except Problem:  # only now is it worth building the path by which the error names the item
            return check_transaction(item, blank, last_account, f"items[{index}]")

    if not blank.is_item:
        return [check_transaction(body, blank, last_account)]
    items = _items_of(body)
    return await mapped(record_of, range(len(items)), items)


async def read_records(request: HttpRequest, source: schemas.Source, key: str) -> list[Record]:
    """The transaction in the body, or those of a batch: ``[…]`` or ``{"items": […]}``."""
    body, blank = read_json(request), Record((), source, actor_of(request), is_keyed=bool(key))
    records = await _check_all(body, blank, last_account=0)
    if last_account := await refuse_unknown_account(records, keys.owner_of(request), key):
        return await _check_all(body, blank, last_account)  # it raises the error that names the field
    return records


async def refuse_unknown_account(records: Sequence[Record], owner: str, key: str) -> int | None:
    """If ``records`` name an account that does not exist, return the bank's highest one for the message.

    The refusal is stored under ``key``, since a later repeat would pay whoever has been given the id by then.
    A key that is in use is not refused: it must get its answer, even if a reset has removed the account.
    """
    highest = max(max(record.legs[::2]) for record in records)
    if highest <= gateway().last_account or (key and await keys.find(owner, key)):
        return None
    last_account = await gateway().count_accounts(highest)
    if highest <= last_account or (key and not await keys.refuse_for_good(keys.Key.of(owner, key, records))):
        return None
    return last_account


async def key_of(request: HttpRequest, *, is_bulk: bool = False) -> str:
    """The request's Idempotency-Key; empty if it has none."""
    if (header := header_of(request)) is None:
        return ""
    owner = keys.owner_of(request)
    key = await stored_key(owner, header, is_bulk=is_bulk)
    if is_doubled(key) and not await read(_is_stored, owner, key, is_bulk):  # earlier releases took such keys
        raise doubled_problem(key)
    return key


async def stored_key(owner: str, text: str, *, is_bulk: bool = False) -> str:
    """Convert an Idempotency-Key as the caller sent it (``text``) to the form in which it is stored.

    Raises:
        Problem: the key is malformed, or was made for another user or for a site with another database.
    """
    if text.startswith('"') and is_key(text) and await read(_is_stored, owner, text, is_bulk):
        return text  # earlier releases stored some keys with their quotes
    key = idempotency_key(text)
    await scope.refuse_if_foreign(owner, key)
    return key


def _is_stored(owner: str, text: str, is_bulk: bool) -> bool:
    rows = Bulk.objects.filter(owner=owner) if is_bulk else Claim.objects.filter(actor=owner)
    owned_key = spent_keys.of_bulk(owner, text) if is_bulk else (owner, text)
    return rows.filter(key=text).exists() or bool(spent_keys.among([owned_key]))
