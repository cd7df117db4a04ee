"""User roles, and the role that each URL requires.

* A **viewer** sees everything and changes nothing.
* A **teller** may also pay, singly or from files, and open accounts.
* An **operator** may also inject faults, reset the bank, redistribute accounts, make recordings, and run
  benchmarks, test sets and lab experiments.
* An **admin** may do everything, including adding, draining and retiring clusters, and managing users.

Viewers, tellers and operators are the members of the Django groups with those names. Superusers are admins,
and so is anyone who has the bank's shared token.

The URLconfs and the websocket routes mark each URL with one of the ``open_to_…`` functions. An unmarked URL
is open to admins only.
"""

from collections.abc import Container
from enum import IntEnum
from typing import Any, Final, NamedTuple

from asgiref.sync import sync_to_async


class Role(IntEnum):
    NOBODY = 0
    VIEWER = 1
    TELLER = 2
    OPERATOR = 3
    ADMIN = 4

    @property
    def phrase(self) -> str:
        return f"an {self.name.lower()}" if self > Role.TELLER else f"a {self.name.lower()}"


GROUP_ROLES: Final = (Role.OPERATOR, Role.TELLER, Role.VIEWER)
"""The roles that a Django group gives, the strongest first."""


class RequiredRoles(NamedTuple):
    """The lowest roles that a URL accepts."""

    reading: Role
    """The lowest role that may send GET and HEAD requests, or open a websocket."""
    changing: Role
    """The lowest role that may use HTTP methods other than GET and HEAD."""

    def for_method(self, method: str) -> Role:
        return self.reading if method in ("GET", "HEAD") else self.changing


UNMARKED: Final = RequiredRoles(Role.ADMIN, Role.ADMIN)


class Person(NamedTuple):
    user: Any
    role: Role


def open_to_all(view: Any) -> Any:
    """Make ``view`` accessible without signing in.

    Django's own ``login_not_required`` cannot be used, since DRF sets it on all of its views.
    """
    return _mark_view(view, RequiredRoles(Role.NOBODY, Role.NOBODY))


def open_to_signed_in(view: Any) -> Any:
    """Let any signed-in user call ``view`` with any method. For views that change only the caller's data."""
    return _mark_view(view, RequiredRoles(Role.VIEWER, Role.VIEWER))


def open_to_viewers(view: Any) -> Any:
    """Let viewers read ``view``; methods that may change something need an operator."""
    return _mark_view(view, RequiredRoles(Role.VIEWER, Role.OPERATOR))


def changed_by_tellers(view: Any) -> Any:
    """Let viewers read ``view``; methods that may change something need a teller."""
    return _mark_view(view, RequiredRoles(Role.VIEWER, Role.TELLER))


def open_to_operators(view: Any) -> Any:
    """Let operators use ``view``; viewers cannot even read it."""
    return _mark_view(view, RequiredRoles(Role.OPERATOR, Role.OPERATOR))


def changed_by_admins(view: Any) -> Any:
    """Let viewers read ``view``; methods that may change something need an admin."""
    return _mark_view(view, RequiredRoles(Role.VIEWER, Role.ADMIN))


def is_admin(request: Any) -> bool:
    """Whether the request's user is an admin. For views whose required role depends on the request's data."""
    return bool(request.role == Role.ADMIN)


def required_roles_of(view: Any) -> RequiredRoles:
    needs: RequiredRoles = getattr(view, "needs", UNMARKED)
    return needs


def refusal(person: Person, needed: Role) -> str:
    return f"{person.user.username} is {person.role.phrase}; this needs {needed.phrase}"


def role_of(user: Any) -> Role:
    """The role of a Django user; reads the database unless the user is a superuser."""
    return role_in(user, user.groups.values_list("name", flat=True))


def role_in(user: Any, group_names: Container[str]) -> Role:
    """The role of a user who belongs to these groups."""
    if not user.is_active:
        return Role.NOBODY
    if user.is_superuser:
        return Role.ADMIN
    for role in GROUP_ROLES:
        if role.name.lower() in group_names:
            return role
    return Role.NOBODY


def read_person(user: Any) -> Person | None:
    """``user`` with its role; None if the user has no role, which counts as not signed in."""
    role = role_of(user)
    return Person(user, role) if role else None


async def person_of(user: Any) -> Person | None:
    # A superuser needs no database query, and therefore no switch to a thread.
    return read_person(user) if user.is_superuser else await sync_to_async(read_person)(user)


def _mark_view(view: Any, needs: RequiredRoles) -> Any:
    if getattr(view, "needs", needs) != needs:
        raise ValueError(f"{view} already has another mark: {view.needs}")
    view.needs = needs
    return view


RIGHTS: Final = [
    (right, [role.name.lower() for role in Role if role >= least], examples)
    for right, least, examples in (
        ("Watch", Role.VIEWER, "sees stage, map and statements"),
        ("Pay", Role.TELLER, "pays, also files, and opens accounts"),
        ("Operate", Role.OPERATOR, "kills nodes, moves accounts, runs tests"),
        ("Add people", Role.ADMIN, "decides who may do what"),
    )
]
"""The table of rights that pages show. A row has a right's name, the roles that have it, and examples."""
