"""Personal API tokens, built on django-rest-knox.

A token grants the role of its owner until it expires. The database stores only the token's digest, so the
site can show the token only once, when it is created.
"""

from __future__ import annotations

import datetime
from typing import Any, Final

from django.utils import timezone
from knox.auth import TokenAuthentication
from knox.crypto import hash_token
from rest_framework.exceptions import AuthenticationFailed

from bankweb import store
from bankweb.authorization import is_personal
from bankweb.identity.models import PersonalToken
from bankweb.identity.roles import Person, read_person

DAYS_MAX: Final = 365
TOKENS_MAX: Final = 50


async def holder_of(token: str) -> Person | None:
    """The owner of ``token``; None if the token is not valid or its owner has no role."""
    return await store.read(_read_holder, token) if is_personal(token) else None


def _read_holder(token: str) -> Person | None:
    try:
        user, _ = TokenAuthentication().authenticate_credentials(token.encode())
    except AuthenticationFailed:
        return None
    return read_person(user)


def holder_of_digest(digest: str) -> Person | None:
    """Like :func:`holder_of`, but takes the token's digest (:func:`digest_of`). It reads the database."""
    query = PersonalToken.objects.filter(digest=digest, expiry__gt=timezone.now()).select_related("user")
    row = query.first()
    return read_person(row.user) if row else None


def digest_of(token: str) -> str:
    digest: str = hash_token(token)
    return digest


def valid_tokens_of(user: Any) -> list[PersonalToken]:
    return list(PersonalToken.objects.filter(user=user, expiry__gt=timezone.now()).order_by("-created"))


def make(user: Any, name: str, days: int) -> str:
    _, token = PersonalToken.objects.create(user, expiry=datetime.timedelta(days=days), name=name)
    return str(token)


def revoke(user: Any, digest: str) -> str:
    row = PersonalToken.objects.filter(user=user, digest=digest).first()
    if row is None:
        return ""
    row.delete()
    return str(row.name)
