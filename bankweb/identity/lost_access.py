"""Ends the tokens and sessions of people who have no role, so that a later role does not revive them.

A role is lost in several ways: on ``/people/``, or in ``/admin/`` by a change to the user or to a group. So
this module listens to the models instead of the pages.
"""

from typing import Any, Final

from django.contrib.auth import SESSION_KEY
from django.contrib.auth.models import Group, User
from django.contrib.sessions.models import Session
from django.db import transaction
from django.db.models import Q
from django.db.models.signals import m2m_changed, post_delete, post_save, pre_save
from django.dispatch import Signal

from bankweb.identity.models import PersonalToken
from bankweb.identity.roles import GROUP_ROLES

access_changed: Final = Signal()
"""Sent, from any thread, when a session or a token may have become invalid."""


def watch() -> None:
    for model in (User, Group):
        pre_save.connect(_before_change, model)
        post_save.connect(_after_change, model)
        post_delete.connect(_after_change, model)
    m2m_changed.connect(_after_change, User.groups.through)
    post_delete.connect(_after_revocation, PersonalToken)


def _before_change(update_fields: frozenset[str] | None, **_: Any) -> None:
    """Before a change that may give a role, end the tokens and sessions of people who have no role.

    Otherwise a new role would make them valid again. They can still exist if the old role was removed by an
    earlier release, or by an edit in the database itself.
    """
    if update_fields != frozenset({"last_login"}):
        _end_access_without_role()


def _after_change(update_fields: frozenset[str] | None = None, **_: Any) -> None:
    """After a change to a user or a group, end the tokens and sessions of people who have no role.

    This waits for the database commit, because a person who changes roles has none for a moment.
    """
    if update_fields != frozenset({"last_login"}):
        transaction.on_commit(_end_access_and_announce)


def _after_revocation(**_: Any) -> None:
    transaction.on_commit(lambda: access_changed.send(None))


def _end_access_and_announce() -> None:
    _end_access_without_role()
    access_changed.send(None)


def _end_access_without_role() -> None:
    groups = [role.name.lower() for role in GROUP_ROLES]
    with_role = User.objects.filter(Q(is_superuser=True) | Q(groups__name__in=groups), is_active=True)
    without_role = User.objects.exclude(pk__in=with_role)
    user_ids = {str(pk) for pk in without_role.values_list("pk", flat=True)}
    if not user_ids:
        return
    PersonalToken.objects.filter(user__in=without_role).delete()
    for session in Session.objects.all():
        if session.get_decoded().get(SESSION_KEY) in user_ids:
            session.delete()
