"""Errors of the site's database: messages say what to do, and only authenticated users see its address."""

import secrets
import sqlite3
from collections.abc import AsyncIterator, Callable
from datetime import timedelta
from typing import Any

import pytest
from asgiref.sync import sync_to_async
from django.contrib.sessions.models import Session
from django.db import OperationalError, connection
from django.utils import timezone

from bankweb.database_errors import describe_database_error
from tests.site.fakes import FakeWorker, Site, until

ERROR_WITH_ADDRESS = 'connection to server at "10.1.2.3", port 5432 failed: FATAL: password of user "bank"'


def _fill_database() -> None:
    """Stop the database file from growing, and use up the free space in it.

    A filler table takes the free pages. Then dummy sessions take what is left in the session table's pages.
    """
    tomorrow = timezone.now() + timedelta(days=1)  # a sign-in would delete expired sessions, and so make room
    with connection.cursor() as cursor:
        cursor.execute("CREATE TABLE filler (bytes)")
        cursor.execute("PRAGMA max_page_count = 1")
        _write_until_full(lambda size: cursor.execute("INSERT INTO filler VALUES (zeroblob(%s))", [size]))
    _write_until_full(
        lambda size: Session.objects.create(
            session_key=secrets.token_hex(16), session_data="x" * size, expire_date=tomorrow
        )
    )


def _write_until_full(write: Callable[[int], Any]) -> None:
    size = 1 << 20
    while size:
        try:
            write(size)
        except OperationalError:
            size //= 2


def _free_database() -> None:
    with connection.cursor() as cursor:
        cursor.execute("PRAGMA max_page_count = 1073741823")
        cursor.execute("DROP TABLE IF EXISTS filler")


@pytest.fixture
async def full_database(site: Site) -> AsyncIterator[None]:
    """Make the database full for page requests, which use the connection of asgiref's thread."""
    await site.get("/sign-in/", token=None)
    await sync_to_async(_fill_database)()
    yield
    await sync_to_async(_free_database)()


async def test_sign_in_reports_a_full_disk(site: Site, full_database: None) -> None:
    page = await site.get("/?token=the-token", token=None)
    assert page.status == 503, page.headers
    assert page.headers["retry-after"] == "1"
    assert "its disk is full; free some space there" in page.text
    headers = {"content-type": "application/x-www-form-urlencoded"}
    form = await site.get("/sign-in/", token=None)
    csrf_token = form.text.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
    body = f"csrfmiddlewaretoken={csrf_token}&token=the-token".encode()
    response = await site.request("POST", "/sign-in/", body, headers, token=None)
    assert response.status == 503
    assert "its disk is full" in response.text
    await sync_to_async(_free_database)()
    assert (await site.get("/?token=the-token", token=None)).status == 302
    assert (await site.get("/", token=None)).status == 200


async def test_readiness_shows_the_database_address_only_with_a_valid_token(
    site: Site, workers: dict[int, FakeWorker], monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.orchestration import health
    from bankweb.orchestration.node_connections import connections

    def failing_ping() -> None:
        raise OperationalError(ERROR_WITH_ADDRESS)

    await until(lambda: all(view.reports for view in connections().nodes.values()))
    for token in (None, "wrong", "the-token"):
        assert (await site.get("/api/health/ready/", token=token)).status == 200
    monkeypatch.setattr(health, "_ping", failing_ping)
    for token, is_address_shown in ((None, False), ("wrong", False), ("the-token", True)):
        response = await site.get("/api/health/ready/", token=token)
        assert response.status == 503, response.text
        assert "it cannot be reached" in response.json["detail"]
        assert ("10.1.2.3" in response.text) is is_address_shown, token


async def test_failed_session_lookup_does_not_reveal_the_database_address(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A request with a session cookie queries the database before the user is authenticated."""
    from django.contrib.sessions.backends.db import SessionStore

    await site.sign_in()

    def load(self: SessionStore) -> Any:
        raise OperationalError(ERROR_WITH_ADDRESS)

    async def aload(self: SessionStore) -> Any:
        raise OperationalError(ERROR_WITH_ADDRESS)

    monkeypatch.setattr(SessionStore, "load", load)
    monkeypatch.setattr(SessionStore, "aload", aload)
    for path in ("/", "/sign-in/", "/api/nodes/", "/api/health/live/", "/api/health/ready/", "/nowhere/"):
        response = await site.get(path, token=None)
        assert response.status == 503, path
        assert "it cannot be reached" in response.text
        assert "10.1.2.3" not in response.text


def _sqlite_error(statement: str, *, next_statement: str = "") -> BaseException:
    """Run the statements, and return the resulting SQLite error, wrapped as Django wraps it."""
    database = sqlite3.connect(":memory:")
    try:
        database.execute(statement)
        database.execute(next_statement)
    except sqlite3.Error as error:
        django_error = OperationalError("wrapped")
        django_error.__cause__ = error
        return django_error
    raise AssertionError("no statement failed")


class _PostgresError(Exception):
    def __init__(self, sqlstate: str) -> None:
        self.sqlstate = sqlstate


def test_each_kind_of_error_says_what_to_do() -> None:
    assert "read-only" in describe_database_error(
        _sqlite_error("PRAGMA query_only = 1", next_statement="CREATE TABLE a (b)")
    )
    assert describe_database_error(_sqlite_error("nonsense")) == "the site's log says why"
    for sqlstate, expected_text in (
        ("53100", "disk is full"),
        ("28P01", "password"),
        ("25006", "only reads"),
    ):
        error = OperationalError("wrapped")
        error.__cause__ = _PostgresError(sqlstate)
        assert expected_text in describe_database_error(error)


def test_the_advice_for_a_damaged_file_names_the_file_and_needs_no_copy_of_it(tmp_path) -> None:
    (path := tmp_path / "site.sqlite3").write_text("no database")
    advice = describe_database_error(_sqlite_error(f"ATTACH '{path}' AS damaged"))
    assert "move site.sqlite3 with its -wal and -shm files" in advice and "--only-keys" in advice
