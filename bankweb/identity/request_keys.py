"""The header Idempotency-Key: its form, and whose keys a request uses."""

from __future__ import annotations

from typing import Final

from django.conf import settings
from django.http import HttpRequest

from bankweb.identity import action_log
from bankweb.rest.problems import brief, invalid

KEY_BYTES_MAX: Final = 200


def idempotency_key(header: str | None) -> str:
    """Check the Idempotency-Key header and return its value; "" if the header is missing."""
    if header is None:
        return ""
    if not 1 <= len(header) <= KEY_BYTES_MAX or not header.isascii() or not header.isprintable():
        raise invalid(
            "Idempotency-Key", f"must be 1..{KEY_BYTES_MAX} printable ASCII characters, not {brief(header)}"
        )
    return header


def owner_of(request: HttpRequest) -> str:
    """Whose Idempotency-Keys a request uses: the user's id, since a name can change or be reused.

    The bank's own token has a fixed name, and no row until it signs in.
    """
    actor = action_log.actor_of(request)
    return actor if actor == settings.BANK_ACTOR else f"#{request.user.pk}"
