"""Refuses an Idempotency-Key whose first use may be stored under another user, or in another database.

Such a key would look new, and pay again. A *scope* is a hash that stands for one user in one database. The
client library begins its keys with the scope, so the site recognises a foreign key. Keys that programs choose
themselves name no scope, so only one database of a bank may take new keys: that of the first site in the
topology.
"""

import hashlib
import secrets

from django.db import connection

from bankweb.identity.request_keys import USER_MARK
from bankweb.ledger.models import Database, FormerOwner
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.rest.problems import Extra, Problem, unsent
from bankweb.rest.retry import NO
from bankweb.store import read, write
from consensus.client.rest import scope_in
from consensus.client.results import OTHER_SCOPE, OTHER_SITE

_database = Database()


def _first_site() -> str:
    return "".join(topology().sites[:1])


def _identify(is_first: bool) -> Database:
    row, _ = Database.objects.get_or_create(pk=1, defaults={"random_id": secrets.token_hex(16)})
    if is_first and row.first_site != _first_site():
        row.first_site = _first_site()
        row.save()
    return row


async def identify_database() -> None:
    """Read the database's random id, or create it.

    If this site is the first in the bank's topology, it also records that in the database, so that other
    sites can tell whether they share its database.
    """
    global _database  # noqa: PLW0603
    _database = await write(_identify, bool(connections().is_first_site))


async def of(owner: str) -> str:
    if not _database.random_id:
        await identify_database()
    return _scope(_database.random_id, owner)


def _scope(database: str, owner: str) -> str:
    return hashlib.sha256(f"{database}\n{owner}".encode()).hexdigest()[:8]


def _former_scopes(owner: str) -> list[str]:
    """The scopes that the user ``owner`` had in other databases, from which backups were restored here.

    A scope is a hash that stands for one user in one database. The client library begins its keys with it.
    """
    rows = FormerOwner.objects.filter(owner=owner if owner.startswith(USER_MARK) else "")
    return [_scope(row.database.partition("/")[0], row.former or owner) for row in rows]


async def refuse_if_foreign(owner: str, key: str) -> None:
    if not (named := scope_in(key)) or named == (own := await of(owner)):
        return
    if named not in await read(_former_scopes, owner):
        detail = "this id or progress is of another user, or of a site with another database"
        extra: Extra = {"reason": OTHER_SCOPE, "retry": NO, "scope": own}
        raise Problem("conflict", f"{detail}; nothing was sent now", "Idempotency-Key", extra=extra)


async def refusal_of_new_keys() -> Problem | None:
    """The Problem with which to refuse new keys; None if this site has the first site's database."""
    is_first = connections().is_first_site
    if is_first or (is_first is None and not topology().sites):
        return None
    may_be_shared = connection.vendor != "sqlite"  # a file with the first site's mark is a copy
    if (
        may_be_shared
        and _first_site()
        and await read(Database.objects.filter(first_site=_first_site()).exists)
    ):
        return None
    if is_first is None:
        cause = "no node has reported to this site yet"
        return unsent("unavailable", cause, "send it again", {"reason": "unavailable"})
    cause = (
        f"this site does not share the database of the bank's first site, {_first_site()}, so it cannot tell "
        "whether that site has paid this already"
    )
    extra: Extra = {"reason": OTHER_SITE, "retry": NO}
    return unsent("conflict", cause, "pay through that site", extra, "Idempotency-Key")
