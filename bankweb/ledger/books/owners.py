"""Matches the users in a backup with this site's users, so that each Idempotency-Key keeps its owner.

A database stores a key under its user's id, which may be somebody else's in another database. So each user of
the backup is looked for among this site's users, and is added without access if the site lacks them.

Expired keys (:mod:`..storage.spent_keys`) and scopes (:mod:`..paying.scope`) are stored as hashes that
include the id, and so cannot be rewritten. For those, a :class:`FormerOwner` records what the user's id was
in the other database.
"""

import hashlib
from collections.abc import Iterable
from itertools import count
from typing import Any, Final, NamedTuple

import msgspec
from django.conf import settings
from django.contrib.auth import get_user_model
from django.db import connection

from bankweb.identity.request_keys import USER_MARK
from bankweb.identity.sign_in import people
from bankweb.ledger.models import Database, FormerOwner
from bankweb.ledger.storage import spent_keys
from consensus.backups import chunks

_SKIP_IDS_UP_TO: Final = """
    SELECT setval(name, greatest(%s, nextval(name))) FROM pg_get_serial_sequence('auth_user', 'id') name
"""


class Owners(NamedTuple):
    """Translates a backup's user ids, and its hashes of spent keys, into those of this database.

    The *owner* of an Idempotency-Key is the user who sent it, whose id can differ between databases.
    """

    database: str
    """The id of the backup's database."""
    is_own: bool
    """Whether the backup was made from this database, or from a copy of it."""
    by_former: dict[str, str]
    prefixes: dict[bytes, bytes]
    """Maps the prefix that a spent key's hash has in the backup to the prefix that it gets here.

    The prefix names the database in which the hash was made. It is empty in that database itself.
    """
    added: list[str]
    """The names of the users whom the site lacked."""

    def here(self, owner: str) -> str:
        if owner in self.by_former or not owner.startswith(USER_MARK):
            return self.by_former.get(owner, owner)
        return f"{self.database}{owner}"  # a deleted user's, which must be nobody's here

    def hash_here(self, stored: bytes) -> bytes:
        prefix, digest = stored[: -spent_keys.HASH_BYTES], stored[-spent_keys.HASH_BYTES :]
        return self.prefixes.get(prefix, prefix) + digest


def _own_database() -> str:
    return str(Database.objects.values_list("random_id", flat=True).get(pk=1))


def _owner(pk: int) -> str:
    return f"{USER_MARK}{pk}"


def _pk(owner: str) -> int:
    return int(owner.removeprefix(USER_MARK))


def _has_same_age(user: Any, person: chunks.Person) -> bool:
    """Whether this site's ``user`` and the backup's ``person`` were created in the same second.

    Fractions of the second are ignored, because Django's admin, which can rename a user, drops them.
    """
    return bool(user.date_joined.replace(microsecond=0) == person.joined.replace(microsecond=0))


def head() -> chunks.Head:
    own = _own_database()
    by_owner = {
        _owner(pk): chunks.Person(name, joined, {own: _owner(pk)})
        for pk, name, joined in people().order_by("pk").values_list("pk", "username", "date_joined")
    }
    databases = []
    for row in FormerOwner.objects.order_by("pk"):
        if not row.owner:
            databases.append(row.database)
        elif row.owner in by_owner:
            by_owner[row.owner].owners[row.database] = row.former
    return chunks.Head(chunks.FORMAT, own, databases, list(by_owner.values()))


def of(books: chunks.Head) -> Owners:
    """Find or add the users that a backup lists in ``books``, and record their ids in other databases.

    Call this inside a database transaction.
    """
    own = _own_database()
    users = _Users(own)
    found = users.find(books.people)
    added = []
    # Those who get their former id come first, so that it is not given to another.
    for index in sorted(range(len(found)), key=lambda index: found[index] is None):
        if found[index] not in users.by_pk:
            user = users.add(books.people[index], found[index])
            found[index] = user.pk
            added.append(user.username)
    pairs = [(person, _owner(pk or 0)) for person, pk in zip(books.people, found, strict=True)]
    prefixes, by_database = {}, {}
    for database in (books.database, *books.former_databases):
        by_former = {person.owners[database]: owner for person, owner in pairs if database in person.owners}
        name = _name_here(database, own, by_former)
        in_backup = b"" if database == books.database else spent_keys.prefix_of(database)
        prefixes[in_backup] = b"" if name == own else spent_keys.prefix_of(name)
        by_database[database] = by_former
        if name != own:
            users.record(name, {"": "", **by_former})
    return Owners(books.database, books.database == own, by_database[books.database], prefixes, added)


def _name_here(database: str, own: str, by_former: dict[str, str]) -> str:
    """The name under which this database (``own``) records the user ids of a backup's ``database``.

    Usually that is ``database`` itself. But two copies of this database may have given the same id to
    different users. The backup's copy then gets a name of its own, as if it were another database.
    """
    moved = sorted((former, owner) for former, owner in by_former.items() if former != owner)
    if database != own or not moved:
        return database
    return f"{own}/{hashlib.sha256(msgspec.json.encode(moved)).hexdigest()[:8]}"


class _Users:
    """Finds the users of a backup among those of this database. ``own`` is this database's id."""

    def __init__(self, own: str) -> None:
        self._own = own
        self.by_pk: dict[int | None, Any] = {user.pk: user for user in get_user_model().objects.all()}
        self._by_name = {user.username.casefold(): user for user in self.by_pk.values()}
        self._highest_pk = max((user.pk for user in self.by_pk.values()), default=0)
        rows = FormerOwner.objects.values_list("database", "former", "owner")
        self._recorded = {(database, former): owner for database, former, owner in rows}
        self._databases_by_owner: dict[str, set[str]] = {}
        self._moved: dict[str, list[int]] = {}
        """For a user id in a backup, the ids that earlier merges have given that user here.

        A user needs a new id if this copy of the database has given the old one to somebody else.
        """
        for (database, former), owner in self._recorded.items():
            self._databases_by_owner.setdefault(owner, set()).add(database)
            if owner and database.startswith(f"{own}/"):
                self._moved.setdefault(former, []).append(_pk(owner))

    def find(self, persons: Iterable[chunks.Person]) -> list[int | None]:
        """The user id that each of a backup's ``persons`` has, or must get, in this database.

        An id need not belong to an existing user. None means that the person can be added under any new id.
        """
        known = [(person, self._known_pk(person)) for person in persons]
        taken, found = {pk for _, pk in known}, []
        for person, pk in known:
            # A name can be given to somebody else, so it counts only if this database has never had the user.
            namesake = self._by_name.get(person.name.casefold())
            is_unknown = pk is None or pk > self._highest_pk
            if is_unknown and namesake and namesake.pk not in taken and self._may_be(namesake, person):
                taken.add(namesake.pk)
                found.append(namesake.pk)
            else:
                found.append(pk)
        return found

    def _known_pk(self, person: chunks.Person) -> int | None:
        for former in person.owners.items():
            if former in self._recorded:
                return _pk(self._recorded[former])
        if self._own not in person.owners:
            return None
        owner = person.owners[self._own]
        for pk in self._moved.get(owner, ()):
            if pk in self.by_pk and _has_same_age(self.by_pk[pk], person):
                return pk
        user = self.by_pk.get(pk := _pk(owner))
        return pk if user is None or user.username == person.name or _has_same_age(user, person) else None

    def _may_be(self, user: Any, person: chunks.Person) -> bool:
        """Whether this site's ``user`` may be the backup's ``person``, who has the same name.

        The answer is no for the built-in user of the bank's token. It is also no if both have been users of
        one database, where they were different people.
        """
        databases = self._databases_by_owner.get(_owner(user.pk), set())
        return user.username != settings.BANK_ACTOR and databases.isdisjoint(person.owners)

    def add(self, person: chunks.Person, pk: int | None) -> Any:
        numbered = (f"{person.name[:140]}-{number}" for number in count(2))
        name = person.name
        while name.casefold() in self._by_name:
            name = next(numbered)
        user = get_user_model()(pk=pk, username=name, is_active=False, date_joined=person.joined)
        user.set_unusable_password()
        user.save(force_insert=True)
        if pk is not None and connection.vendor == "postgresql":
            with connection.cursor() as cursor:
                cursor.execute(_SKIP_IDS_UP_TO, (pk,))
        self.by_pk[user.pk] = self._by_name[name.casefold()] = user
        return user

    def record(self, database: str, by_former: dict[str, str]) -> None:
        FormerOwner.objects.bulk_create(
            FormerOwner(database=database, former=former, owner=owner)
            for former, owner in by_former.items()
            if (database, former) not in self._recorded
        )
