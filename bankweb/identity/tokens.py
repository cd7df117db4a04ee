"""The bank's token: a shared secret that gives admin rights to anyone who has it."""

from django.conf import settings
from django.utils.crypto import salted_hmac

from bankweb.authorization import from_header, is_bank_token

__all__ = ["digest", "from_header", "is_bank_token"]


def digest() -> str:
    """The digest of the bank's token. A session stores it, and becomes invalid when the token changes."""
    return salted_hmac(__name__, settings.BANK_TOKEN, algorithm="sha256").hexdigest()
