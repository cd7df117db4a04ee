"""The bank's token: a shared secret that gives admin rights to anyone who has it."""

from __future__ import annotations

import hmac

from django.conf import settings
from django.utils.crypto import salted_hmac

_PREFIX = "Token "


def is_bank_token(text: str) -> bool:
    """Whether ``text`` is the bank's token, compared in constant time."""
    return hmac.compare_digest(text.encode(errors="replace"), settings.BANK_TOKEN.encode())


def from_header(header: str) -> str | None:
    return header[len(_PREFIX) :].strip() if header.startswith(_PREFIX) else None


def digest() -> str:
    """The digest of the bank's token. A session stores it, and becomes invalid when the token changes."""
    return salted_hmac(__name__, settings.BANK_TOKEN, algorithm="sha256").hexdigest()
