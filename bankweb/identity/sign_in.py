"""Opens and closes browser sessions, and finds the user behind a session or a token.

A user signs in either with a name and a password, or with the *bank's token*, a shared secret that gives
admin rights. A *personal token* belongs to one user. It authenticates requests, but cannot open a session.
"""

import hmac
from collections.abc import Mapping
from importlib import import_module
from types import SimpleNamespace
from typing import Any, Final

from asgiref.sync import sync_to_async
from django.conf import settings
from django.contrib.admin.models import LogEntry
from django.contrib.auth import aget_user, alogin, alogout, get_user, get_user_model
from django.contrib.sessions.models import Session
from django.http import HttpRequest
from django.utils import timezone

from bankweb import store
from bankweb.identity import action_log, passwords, personal_tokens
from bankweb.identity.models import PersonalToken
from bankweb.identity.roles import Person, Role, person_of, read_person
from bankweb.identity.tokens import digest, is_bank_token

OPENED_WITH: Final = "opened_with"
"""The session entry that records how the user signed in: with :data:`PASSWORD` or the bank's token.

In the second case, the entry holds the token's digest.
"""
PASSWORD: Final = "password"
_TOKEN_KEY_PREFIX: Final = "token:"
"""Marks a lookup key (see :func:`key_of`) as that of a personal token rather than of a Django session."""


class BankTokenUser:
    """A stand-in for a Django user, for requests with the bank's token in their header. It is not stored."""

    is_authenticated = True
    is_anonymous = False
    is_active = True
    is_superuser = True
    pk = None

    @property
    def username(self) -> str:
        return str(settings.BANK_ACTOR)

    def __str__(self) -> str:
        return self.username


BANK_TOKEN_USER = BankTokenUser()


async def holder_of(token: str) -> Person | None:
    return (
        Person(BANK_TOKEN_USER, Role.ADMIN)
        if is_bank_token(token)
        else await personal_tokens.holder_of(token)
    )


async def sign_in(request: HttpRequest, token: str) -> bool:
    """Open a session for the holder of the bank's token; False if ``token`` is not that token."""
    if not is_bank_token(token):
        return False
    person = await signed_in_person(request)
    if person is not None and person.user.username == settings.BANK_ACTOR:
        # The ``?token=…`` URL was opened again in another tab. Keep the existing session. If it were
        # replaced, the site would refuse the forms that are open in the first tab, and signing out would
        # not close the first tab's session.
        return True
    await _open_session(request, await bank_token_user_row(), digest())
    return True


async def sign_in_by_password(request: HttpRequest, name: str, password: str) -> str:
    """Open a session for one of :func:`people`; returns the reason for a refusal, or ""."""
    user = await passwords.user_with(request, name, password)
    if user is None:
        return "There is no such name with this password."
    if await person_of(user) is None:
        return f"{name} has no role yet. An admin can choose one under People."
    await _open_session(request, user, PASSWORD)
    return ""


async def _open_session(request: HttpRequest, user: Any, opened_with: str) -> None:
    await sync_to_async(_delete_expired)()
    await alogin(request, user, backend=settings.AUTHENTICATION_BACKENDS[0])
    await request.session.aset(OPENED_WITH, opened_with)
    await action_log.record(user.username, "sign-in", {}, "ok")


def _delete_expired() -> None:
    """Delete expired sessions and tokens, and the oldest entries of the Django admin's log.

    Only users who have signed in add to these tables, so they are cleaned when somebody signs in.
    """
    Session.objects.filter(expire_date__lt=timezone.now()).delete()
    PersonalToken.objects.filter(expiry__lt=timezone.now()).delete()
    store.keep_newest(LogEntry.objects.all(), settings.AUDIT_ROWS_MAX)


async def bank_token_user_row() -> Any:
    """Get or create the stored Django user that represents anyone who has the bank's token.

    If the user's admin rights were removed in ``/admin/``, this function restores them.
    """
    admin_flags = {"is_staff": True, "is_superuser": True, "is_active": True}
    user, is_new = await get_user_model().objects.aget_or_create(
        username=settings.BANK_ACTOR, defaults=admin_flags
    )
    if is_new or any(not getattr(user, flag) for flag in admin_flags):
        vars(user).update(admin_flags)
        # A password set while this user had fewer rights must not grant admin access.
        user.set_unusable_password()
        await user.asave()
    return user


def people() -> Any:
    """A query for all users except the built-in one that stands for the bank's token."""
    return get_user_model().objects.exclude(username=settings.BANK_ACTOR)


async def sign_out(request: HttpRequest) -> None:
    actor = action_log.actor_of(request)
    await alogout(request)
    await action_log.record(actor, "sign-out", {}, "ok")


async def signed_in_person(request: HttpRequest) -> Person | None:
    if settings.SESSION_COOKIE_NAME not in request.COOKIES:
        return None
    user = await aget_user(request)
    if not user.is_authenticated or not is_session_valid(request.session):
        return None
    return await person_of(user)


async def person_of_cookies(cookies: Mapping[str, str]) -> tuple[Person | None, str]:
    """Like :func:`signed_in_person`, but takes cookies and also returns the session key."""
    key = cookies.get(settings.SESSION_COOKIE_NAME, "")
    person = await sync_to_async(person_of_key)(key) if key else None
    return person, key


def key_of(token: str) -> str:
    """A lookup key with which :func:`person_of_key` can check later that a personal token is still valid.

    Returns "" for the bank's token, which does not expire and so needs no later check.
    """
    return "" if is_bank_token(token) else _TOKEN_KEY_PREFIX + personal_tokens.digest_of(token)


def person_of_key(session_key: str) -> Person | None:
    """The person behind a Django session key or a key from :func:`key_of`; reads the database."""
    if session_key.startswith(_TOKEN_KEY_PREFIX):
        return personal_tokens.holder_of_digest(session_key.removeprefix(_TOKEN_KEY_PREFIX))
    session = import_module(settings.SESSION_ENGINE).SessionStore(session_key)
    # Django's ``get_user`` takes a request, but uses only its session.
    user = get_user(SimpleNamespace(session=session))
    if not user.is_authenticated or not is_session_valid(session):
        return None
    return read_person(user)


def is_session_valid(session: Mapping[str, Any]) -> bool:
    """Whether a loaded session was opened with a password, or with the bank's current token."""
    opened_with = str(session.get(OPENED_WITH, ""))
    return opened_with == PASSWORD or hmac.compare_digest(opened_with, digest())
