"""``manage.py runsite``: migrates the site's database and serves the site.

The commands ``runbank`` and ``site`` start this command. The site uses HTTPS if ``PAXOS_BANK_TLS`` names a
folder of certificates.
"""

import gc
import os
from io import StringIO
from pathlib import Path
from typing import Any, Final

import django
from django.apps import apps
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.core.management import call_command
from django.core.management.base import CommandError, CommandParser, SystemCheckError
from django.db import DatabaseError, connection, connections, transaction

from bankweb import lazy_imports
from bankweb.cli.light_command import LightCommand
from bankweb.database_errors import describe_database_error
from bankweb.site_address import Address
from consensus.net import descriptors
from consensus.net.reconnect import HANDSHAKE_TIMEOUT_S
from consensus.net.tls import CERTIFICATE_FILE, KEY_FILE

_TLS_FOLDER: Final = os.environ.get("PAXOS_BANK_TLS", "")

# Without TLS, hide OpenSSL from Daphne, which would import it needlessly.
_UNNEEDED_PACKAGES: Final = () if _TLS_FOLDER else ("OpenSSL",)


def is_migrated() -> bool:
    """Whether every migration of the installed apps has been applied to the database.

    This is much faster than Django's own check.
    """
    try:
        with connection.cursor() as cursor:
            cursor.execute("SELECT app, name FROM django_migrations")
            applied_migrations = set(cursor.fetchall())
    except DatabaseError:  # a new database does not have this table yet
        return False
    return all(
        (app.label, file.stem) in applied_migrations
        for app in apps.get_app_configs()
        for file in Path(app.path, "migrations").glob("[!_]*.py")
    )


def migrate() -> None:
    """Apply all migrations in one database transaction.

    Otherwise Django may commit a migration and be killed before recording it, and then fail to repeat it.
    """
    with connection.constraint_checks_disabled(), transaction.atomic():  # SQLite needs this order
        if connection.vendor == "postgresql":  # it alters no table whose checks are pending
            connection.cursor().execute("SET CONSTRAINTS ALL IMMEDIATE")
        call_command("migrate", interactive=False, verbosity=0)


class Command(LightCommand):
    help = "Serve the site of a running bank; runbank starts this command."

    def add_arguments(self, parser: CommandParser) -> None:
        parser.add_argument("--host", default="127.0.0.1", help="address to listen on (default: 127.0.0.1)")
        parser.add_argument("--port", type=int, default=8000, help="port to listen on (default: 8000)")
        parser.add_argument("--socket", metavar="FILE", help="also listen at this Unix socket")
        parser.add_argument(
            "--later",
            type=_address,
            action="append",
            metavar="HOST:PORT",
            help="also listen there, as soon as this machine has that address",
        )

    def handle(self, **options: Any) -> None:
        # The imports leave little garbage, and looking for it slows them by an eighth.
        gc.set_threshold(50_000)
        django.setup()
        descriptors.raise_limit()  # every page that is open in a browser needs a file descriptor
        if settings.CHECK_DEPLOYMENT:
            _check_deployment()
        try:
            _check_encoding()
            if not is_migrated():
                migrate()
        except DatabaseError as error:
            # The database may only be restarting. CommandError exits with status 1, after which runbank
            # starts the site again.
            raise CommandError(
                f"the site's database failed: {describe_database_error(error)} ({error})"
            ) from error
        connections.close_all()
        with lazy_imports.without(*_UNNEEDED_PACKAGES):
            from bankweb.server import CommandLine
        command_line = CommandLine()
        if later := options.get("later"):
            missing = f"site: this machine does not have the address of {' or '.join(dict(later))}"
            if settings.SESSION_COOKIE_SECURE and not settings.BANK_TLS:  # only a proxy encrypts its traffic
                self.stderr.write(f"{missing}; behind a proxy, the site stays on {options['host']}")
            else:
                self.stderr.write(f"{missing}; until it does, the site listens only on {options['host']}")
                command_line.listen_later(later, _endpoint)
        endpoints = ["-e", _endpoint(options["host"], options["port"])]
        if options.get("socket"):
            endpoints += ["-e", _socket_endpoint(options["socket"])]
        command_line.stop_once_deleted(settings.BANK_DATA)
        # No access log, and no limit on the lifetime of a websocket.
        timeouts = ["--websocket_timeout", "-1", "--websocket_connect_timeout", f"{HANDSHAKE_TIMEOUT_S:.0f}"]
        command_line.run([*endpoints, "-v", "0", *timeouts, "bankweb.asgi:application"])
        if command_line.failure:
            raise CommandError(f"{command_line.failure}; the site has stopped")


def _address(text: str) -> Address:
    host, port = text.rsplit(":", 1)
    return host, int(port)


def _endpoint(host: str, port: int) -> str:
    if _TLS_FOLDER:
        return _tls_endpoint(Path(_TLS_FOLDER), host, port)
    interface = (host or "127.0.0.1").strip("[]").replace(":", r"\:")
    return f"tcp:port={port}:interface={interface}"


def _socket_endpoint(path: str) -> str:
    """Twisted's description of a Unix socket at ``path`` that only this user can open.

    It includes a lock file, from which Twisted can tell that an existing socket was left by a killed site and
    may be replaced.
    """
    from twisted.internet.endpoints import quoteStringArgument

    return f"unix:address={quoteStringArgument(path)}:mode=600:lockfile=1"


def _check_deployment() -> None:
    """Run Django's deployment checks.

    Raises:
        ImproperlyConfigured: a check failed. After this error, runbank does not restart the site.
    """
    try:
        call_command("check", deploy=True, fail_level="WARNING", stdout=StringIO())
    except SystemCheckError as error:
        raise ImproperlyConfigured(str(error)) from error


def _check_encoding() -> None:
    """Raise ImproperlyConfigured if a PostgreSQL database is not encoded in UTF-8.

    In another encoding, PostgreSQL refuses some references and names, or counts their length in bytes.
    """
    if connection.vendor != "postgresql":
        return
    with connection.cursor() as cursor:
        cursor.execute("SHOW server_encoding")
        [encoding] = cursor.fetchone()
    if encoding != "UTF8":
        raise ImproperlyConfigured(
            f"PAXOS_BANK_DATABASE: the database has the encoding {encoding}, and the site needs UTF8; make "
            "one with `createdb --encoding=UTF8 --template=template0`, and copy any data into it with pg_dump"
        )


def _tls_endpoint(tls_folder: Path, host: str, port: int) -> str:
    from twisted.internet.endpoints import quoteStringArgument

    key, certificate = (quoteStringArgument(str(tls_folder / name)) for name in (KEY_FILE, CERTIFICATE_FILE))
    return f"ssl:{port}:privateKey={key}:certKey={certificate}:interface={quoteStringArgument(host)}"
