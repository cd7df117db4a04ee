"""Personal API tokens, which django-rest-knox makes.

A token grants the role of its owner until it expires. The database stores only the token's digest, so the
site can show the token only once, when it is created.
"""

import datetime
from typing import Any, Final

from django.contrib.auth.models import User
from django.db import connection
from django.utils import timezone
from knox.crypto import hash_token

from bankweb import store
from bankweb.authorization import is_personal
from bankweb.identity.models import PersonalToken
from bankweb.identity.roles import Person, Role, role_in

DAYS_MAX: Final = 365
TOKENS_MAX: Final = 50

# Raw SQL: this runs for every request with a token, and the ORM would take longer than the request itself.
_HOLDER: Final = """
    SELECT auth_user.*, auth_group.name AS group_name
    FROM identity_personaltoken
    JOIN auth_user ON auth_user.id = identity_personaltoken.user_id
    LEFT JOIN auth_user_groups ON auth_user_groups.user_id = auth_user.id
    LEFT JOIN auth_group ON auth_group.id = auth_user_groups.group_id
    WHERE digest = %s AND (expiry IS NULL OR expiry > %s)
"""


async def holder_of(token: str) -> Person | None:
    """The owner of ``token``; None if the token is not valid or its owner has no role.

    Nothing is cached, so a token that is revoked ends at once, in every process of the site.
    """
    return await store.read(holder_of_digest, digest_of(token)) if is_personal(token) else None


def holder_of_digest(digest: str) -> Person | None:
    """Like :func:`holder_of`, but takes the token's digest (:func:`digest_of`). It reads the database."""
    now = connection.ops.adapt_datetimefield_value(timezone.now())
    rows = list(User.objects.raw(_HOLDER, (digest, now)))  # the user, once for each of their groups
    role = role_in(rows[0], [row.group_name for row in rows]) if rows else Role.NOBODY
    return Person(rows[0], role) if role else None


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
