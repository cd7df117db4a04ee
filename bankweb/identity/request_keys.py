"""The header Idempotency-Key: its form, and whose keys a request uses."""

import re
from typing import Final

from django.conf import settings
from django.core.handlers.asgi import ASGIRequest
from django.http import HttpRequest

from bankweb.identity import action_log
from bankweb.rest.problems import Problem, brief, invalid

HEADER: Final = "Idempotency-Key"
SIMILAR_NAME: Final = b"idempoten"
KEY_BYTES_MAX: Final = 200
USER_MARK: Final = "#"
"""The prefix of the owner under which a user's Idempotency-Keys are stored: ``#7`` for the user with id 7."""
_STRING: Final = r'"(?:[^"\\]|\\["\\])*"'
_QUOTED: Final = re.compile(rf'({_STRING})(?:; *[a-z*][a-z0-9_.*-]*(?:=(?:{_STRING}|[^ ",;]+))?)*')
"""Matches an Idempotency-Key in quotes, as the header's IETF draft writes it (a string of RFC 8941).

Parameters such as ``;a=1`` may follow the string, and are ignored.
"""


def header_of(request: ASGIRequest) -> str | None:
    """The value of the request's Idempotency-Key header, or None.

    A doubled header is refused, because Django would join its values into a different key. A header with a
    similar name in its place is refused too, because it would not prevent a second payment.
    """
    similar = [(name, value) for name, value in request.scope["headers"] if SIMILAR_NAME in name]
    values: list[bytes] = [value for name, value in similar if name == b"idempotency-key"]
    if len(values) > 1:
        raise invalid(HEADER, f"was sent {len(values)} times; send it once")
    if similar and not values:
        raise invalid(HEADER, f"is the only header for a key; {similar[0][0].decode()} would protect nothing")
    return values[0].decode("latin-1") if values else None


def idempotency_key(text: str | None) -> str:
    """Parse the value of an Idempotency-Key header, which may be in quotes. Returns "" for None."""
    if text is None:
        return ""
    key = text
    if text.startswith('"'):
        if (quoted := _QUOTED.fullmatch(text)) is None:
            raise invalid(
                HEADER, f'in quotes, it may escape only " and \\, and must end with a quote: {brief(text)}'
            )
        # A key that itself begins with a quote keeps its spelling, since no other key is spelt like that.
        key = quoted[1] if text.startswith('"\\"') else re.sub(r"\\(.)", r"\1", quoted[1][1:-1])
    if not is_key(key):
        raise invalid(HEADER, f"must be 1..{KEY_BYTES_MAX} printable ASCII characters, not {brief(text)}")
    return key


def is_doubled(key: str) -> bool:
    """Whether ``key`` has the form ``k, k``, which ``fetch`` and proxies make of a header sent twice.

    The site would take that for another key than ``k``, and so could pay twice.
    """
    return "," in key and len({part.strip() for part in key.split(",")}) == 1


def doubled_problem(key: str) -> Problem:
    return invalid(HEADER, f"was sent several times, and joined into {brief(key)}; send it once")


def is_key(text: str) -> bool:
    return 1 <= len(text) <= KEY_BYTES_MAX and text.isascii() and text.isprintable()


def owner_of(request: HttpRequest) -> str:
    """The owner under which the request's Idempotency-Keys are stored.

    That is the user's id, since a name can change or be reused. A request with the bank's token gets a fixed
    name instead, because it may have no user in the database.
    """
    actor = action_log.actor_of(request)
    return actor if actor == settings.BANK_ACTOR else f"{USER_MARK}{request.user.pk}"
