"""Reads the token in a request's ``Authorization`` header."""

import hmac

from django.conf import settings


def is_bank_token(text: str) -> bool:
    """Whether ``text`` is the bank's token, compared in constant time."""
    return hmac.compare_digest(text.encode(errors="replace"), settings.BANK_TOKEN.encode())


def has_bank_secret(header: str) -> bool:
    """Whether an ``Authorization`` header has the secret of the nodes and of the operator's commands."""
    return hmac.compare_digest(header.encode(errors="replace"), f"Bearer {settings.BANK_SECRET}".encode())


def is_personal(text: str) -> bool:
    """Whether ``text`` looks like a personal token. This check saves a database query for other strings."""
    return text.startswith(settings.REST_KNOX["TOKEN_PREFIX"])


def from_header(header: str) -> str | None:
    """The token in an ``Authorization`` header, valid or not; None if the header is not meant for this site.

    A proxy may add a ``Bearer`` token of its own to a browser's requests. Such a header is ignored, so that
    the browser's session cookie still counts.
    """
    scheme, _, token = header.partition(" ")
    scheme, token = scheme.lower(), token.strip()
    if scheme == "token" or (scheme == "bearer" and (is_personal(token) or is_bank_token(token))):
        return token
    return None
