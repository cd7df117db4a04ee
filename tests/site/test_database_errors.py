"""The site's database is full, away or spoilt: people are told what to do, strangers no addresses."""

from __future__ import annotations

import secrets
import sqlite3
from collections.abc import AsyncIterator, Callable
from typing import Any

import pytest
from asgiref.sync import sync_to_async
from django.contrib.sessions.models import Session
from django.db import OperationalError, connection
from django.utils import timezone

from bankweb.database_errors import describe_database_error
from tests.site.fakes import FakeWorker, Site, until

SECRET = 'connection to server at "10.1.2.3", port 5432 failed: FATAL: password of user "bank"'


def _fill() -> None:
    """Let the file not grow, and take the room that is left in it, that in pages of sessions last."""
    with connection.cursor() as cursor:
        cursor.execute("CREATE TABLE filler (bytes)")
        cursor.execute("PRAGMA max_page_count = 1")
        _until_full(lambda size: cursor.execute("INSERT INTO filler VALUES (zeroblob(%s))", [size]))
    _until_full(
        lambda size: Session.objects.create(
            session_key=secrets.token_hex(16), session_data="x" * size, expire_date=timezone.now()
        )
    )


def _until_full(write: Callable[[int], Any]) -> None:
    size = 1 << 20
    while size:
        try:
            write(size)
        except OperationalError:
            size //= 2


def _free() -> None:
    with connection.cursor() as cursor:
        cursor.execute("PRAGMA max_page_count = 1073741823")
        cursor.execute("DROP TABLE IF EXISTS filler")


@pytest.fixture
async def full_database(site: Site) -> AsyncIterator[None]:
    """For requests of pages, which use the connection of asgiref's thread."""
    await site.get("/sign-in/", token=None)
    await sync_to_async(_fill)()
    yield
    await sync_to_async(_free)()


async def test_signing_in_while_the_disk_is_full_says_so(site: Site, full_database: None) -> None:
    page = await site.get("/?token=the-token", token=None)
    assert page.status == 503, page.headers
    assert page.headers["retry-after"] == "1"
    assert "its disk is full; free some space there" in page.text
    kind = {"content-type": "application/x-www-form-urlencoded"}
    form = await site.get("/sign-in/", token=None)
    secret = form.text.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
    body = f"csrfmiddlewaretoken={secret}&token=the-token".encode()
    sent = await site.request("POST", "/sign-in/", body, kind, token=None)
    assert sent.status == 503
    assert "its disk is full" in sent.text
    await sync_to_async(_free)()
    assert (await site.get("/?token=the-token", token=None)).status == 302
    assert (await site.get("/", token=None)).status == 200


async def test_readiness_names_no_address_to_strangers(
    site: Site, workers: dict[int, FakeWorker], monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.orchestration import health
    from bankweb.orchestration.node_connections import connections

    def ping() -> None:
        raise OperationalError(SECRET)

    await until(lambda: all(view.reports for view in connections().nodes.values()))
    for token in (None, "wrong", "the-token"):
        assert (await site.get("/api/health/ready/", token=token)).status == 200
    monkeypatch.setattr(health, "_ping", ping)
    for token, said in ((None, False), ("wrong", False), ("the-token", True)):
        answer = await site.get("/api/health/ready/", token=token)
        assert answer.status == 503, answer.text
        assert "it cannot be reached" in answer.json["detail"]
        assert ("10.1.2.3" in answer.text) is said, token


async def test_no_open_address_repeats_what_the_database_says(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With a session's cookie, each request looks into the database before it is known who asks."""
    from django.contrib.sessions.backends.db import SessionStore

    await site.sign_in()

    def load(self: SessionStore) -> Any:
        raise OperationalError(SECRET)

    async def aload(self: SessionStore) -> Any:
        raise OperationalError(SECRET)

    monkeypatch.setattr(SessionStore, "load", load)
    monkeypatch.setattr(SessionStore, "aload", aload)
    for path in ("/", "/sign-in/", "/api/nodes/", "/api/health/live/", "/api/health/ready/", "/nowhere/"):
        answer = await site.get(path, token=None)
        assert answer.status == 503, path
        assert "it cannot be reached" in answer.text
        assert "10.1.2.3" not in answer.text


def _sqlite_error(work: str, *, then: str = "") -> BaseException:
    database = sqlite3.connect(":memory:")
    try:
        database.execute(work)
        database.execute(then)
    except sqlite3.Error as error:
        raised = OperationalError("wrapped")
        raised.__cause__ = error
        return raised
    raise AssertionError("nothing was wrong")


class _Postgres(Exception):
    def __init__(self, sqlstate: str) -> None:
        self.sqlstate = sqlstate


def test_each_kind_of_error_says_what_to_do() -> None:
    assert "read-only" in describe_database_error(
        _sqlite_error("PRAGMA query_only = 1", then="CREATE TABLE a (b)")
    )
    assert describe_database_error(_sqlite_error("nonsense")) == "the site's log says why"
    for state, said in (("53100", "disk is full"), ("28P01", "password"), ("25006", "only reads")):
        error = OperationalError("wrapped")
        error.__cause__ = _Postgres(state)
        assert said in describe_database_error(error)
