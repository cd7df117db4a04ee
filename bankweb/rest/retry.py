"""Computes the response field ``retry``, which tells a program whether and how to retry a payment.

A wrong value could make the program pay twice. ``same_key`` (repeat under the same Idempotency-Key) is always
safe. ``new_key`` is safe only if the transaction has not paid and never will. ``no`` is always safe, and does
not mean that nothing was paid. The value is never stored with an answer, because restoring a backup can
change which one is right.
"""

from collections.abc import Iterable
from http import HTTPStatus
from typing import Final, Literal

from django.conf import settings
from django.http import HttpRequest

from consensus.client.results import (
    ABORTED,
    FORGOTTEN,
    NEVER_LEARNED,
    OTHER_BANK,
    REFUSED,
    RESET,
    RESUMED,
    UNKNOWN,
    WORTH_ANOTHER_TRY,
)

type Retry = Literal["same_key", "new_key", "no"]
SAME_KEY: Final = "same_key"
NEW_KEY: Final = "new_key"
NO: Final = "no"
RESTORED: Final = "restored"
RETRY_MEANING: Final = (
    "`same_key`: repeat the request unchanged. `new_key`: nothing was paid; send the transaction again under "
    "a new Idempotency-Key. `no`: do not retry automatically, which does not mean unpaid."
)
_ENDS_OF_A_BULK: Final = NEVER_LEARNED | {RESTORED, RESET, OTHER_BANK, RESUMED, FORGOTTEN}


def after_outcome(outcome: str, reason: str | None, *, has_key: bool, is_item: bool) -> Retry:
    """The response field ``retry`` for one transaction's outcome. ``is_item`` says that it is in a batch."""
    if outcome == ABORTED:
        return NEW_KEY if reason in WORTH_ANOTHER_TRY else NO
    if outcome == REFUSED and is_item:  # its batch keeps the key, and would repeat the refusal
        return NEW_KEY
    if outcome == REFUSED:  # this has vacated the key, under which a later try may have paid
        return SAME_KEY if has_key else NO
    if outcome == UNKNOWN:
        return SAME_KEY if has_key and reason not in NEVER_LEARNED else NO
    return NO


def after_batch(items: Iterable[Retry]) -> Retry:
    """The ``retry`` of a whole batch, from those of its items.

    It is never a new key, under which the committed items would be paid again.
    """
    return SAME_KEY if SAME_KEY in items else NO


def after_bulk(reason: str | None, *, is_running: bool, has_work_left: bool) -> Retry:
    can_be_resumed = has_work_left and reason not in _ENDS_OF_A_BULK
    return SAME_KEY if is_running or can_be_resumed else NO


def after_error(request: HttpRequest, status: int) -> Retry | None:
    """The field ``retry`` of an error response; None for a request that cannot pay.

    A request without an Idempotency-Key is told to retry only after a 503, the one server error that proves
    that nothing was paid.
    """
    if request.method != "POST" or f"{request.path_info.rstrip('/')}/" not in settings.PAYING_PATHS:
        return None
    if status == HTTPStatus.SERVICE_UNAVAILABLE:
        return SAME_KEY
    has_key = bool(request.META.get("HTTP_IDEMPOTENCY_KEY"))
    return SAME_KEY if has_key and status >= HTTPStatus.INTERNAL_SERVER_ERROR else NO
