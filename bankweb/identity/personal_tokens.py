"""Personal API tokens, which django-rest-knox makes.

A token grants the role of its owner until it expires. The database stores only the token's digest, so the
site can show the token only once, when it is created.
"""

import asyncio
import datetime
from typing import Any, Final

from django.contrib.auth.models import User
from django.db import DEFAULT_DB_ALIAS
from django.utils import timezone
from knox.crypto import hash_token

from bankweb import store
from bankweb.authorization import is_personal
from bankweb.identity.models import PersonalToken
from bankweb.identity.roles import Person, role_in
from bankweb.tasks import start

DAYS_MAX: Final = 365
TOKENS_MAX: Final = 50
_USER_FIELDS: Final = ("id", "is_superuser", "username", "is_staff", "is_active")  # in the model's order
_HOLDER: Final = f"""
    SELECT auth_group.name, {", ".join(f"auth_user.{name}" for name in _USER_FIELDS)}
    FROM identity_personaltoken
    JOIN auth_user ON auth_user.id = identity_personaltoken.user_id
    LEFT JOIN auth_user_groups ON auth_user_groups.user_id = auth_user.id
    LEFT JOIN auth_group ON auth_group.id = auth_user_groups.group_id
    WHERE digest = %s AND (expiry IS NULL OR expiry > %s)
"""
_unstarted: dict[str, asyncio.Task[Person | None]] = {}


async def holder_of(token: str) -> Person | None:
    """The owner of ``token``; None if the token is not valid or its owner has no role.

    Requests that arrive together share one query, but none gets the result of a query that began before it
    arrived. So a token that is revoked ends at once, in every process of the site.
    """
    if not is_personal(token):
        return None
    if token not in _unstarted:
        _unstarted[token] = start(_look_up(token))
    return await asyncio.shield(_unstarted[token])


async def _look_up(token: str) -> Person | None:
    del _unstarted[token]
    return await store.read(holder_of_digest, digest_of(token))


def holder_of_digest(digest: str) -> Person | None:
    """Like :func:`holder_of`, but takes the token's digest (:func:`digest_of`). It reads the database."""
    rows = store.execute(_HOLDER, (digest, store.sql_time(timezone.now())))  # one for each group
    if not rows:
        return None
    user = User.from_db(DEFAULT_DB_ALIAS, _USER_FIELDS, rows[0][1:])
    role = role_in(user, [group for group, *_ in rows])
    return Person(user, role) if role else None


def digest_of(token: str) -> str:
    digest: str = hash_token(token)
    return digest


def valid_tokens_of(user: Any) -> list[PersonalToken]:
    return list(PersonalToken.objects.filter(user=user, expiry__gt=timezone.now()).order_by("-created"))


def make(user: Any, name: str, days: int) -> str:
    PersonalToken.objects.filter(user=user, expiry__lte=timezone.now()).delete()
    _, token = PersonalToken.objects.create(user, expiry=datetime.timedelta(days=days), name=name)
    return str(token)


def revoke(user: Any, digest: str) -> str:
    row = PersonalToken.objects.filter(user=user, digest=digest).first()
    if row is None:
        return ""
    row.delete()
    return str(row.name)
