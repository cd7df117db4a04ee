"""How requests wait for payments. ``tests/process/test_following.py`` follows a real bank."""

import asyncio
from types import SimpleNamespace

import pytest

from bankweb.ledger.lookup import commits
from bankweb.orchestration.node_connections import connections
from consensus.client.exports.history_page import Cursor
from consensus.client.exports.history_position import Bookmark, Position
from tests.site.fakes import Site, until
from tests.site.test_people import create_user, sign_in_with_password
from tests.site.test_personal_tokens import create_token, fast_password_hasher  # noqa: F401

AT_END = Cursor(Position("", 1, {1: Bookmark(7)}), is_at_end=True)
URL = f"/api/transactions/committed/?wait=25&cursor={AT_END}"


@pytest.fixture
def reads(monkeypatch):
    async def read(cursor, limit):
        cursors.append(cursor)
        empty = {"commits": [], "gaps": [], "began_anew": False}
        return SimpleNamespace(has_news=True, next=cursor, end=cursor.position, **empty)

    cursors = []
    monkeypatch.setattr(commits, "_read", read)
    monkeypatch.setattr(commits, "POLL_S", 0.001)
    return cursors


def report(monkeypatch, **status):
    view = connections().nodes[1]
    monkeypatch.setattr(view, "connection", view.connection or object())
    view.status = {"state": "up", "cluster": 1, "incarnation": 1, "applied": 99, "last_commit": 7} | status


@pytest.mark.parametrize("news", [{"last_commit": 8}, {"incarnation": 2, "last_commit": 0}])
async def test_a_waiting_request_asks_no_node_until_one_reports_news(site: Site, reads, monkeypatch, news):
    with monkeypatch.context() as patch:
        report(patch)
        waiting = asyncio.create_task(site.get(URL))
        await asyncio.sleep(0.05)
        assert reads == []
        report(patch, **news)
        assert ((await waiting).status, reads) == (200, [AT_END])


async def test_a_token_that_is_revoked_while_it_waits_gets_no_page(site: Site, reads, monkeypatch):
    from bankweb.identity.models import PersonalToken

    await create_user(site, "ann", "viewer")
    token = await create_token((await sign_in_with_password(site, "ann"))[0])
    with monkeypatch.context() as patch:
        report(patch)
        waiting = asyncio.create_task(Site(site.application).get(URL, token=token))
        await until(lambda: commits.readers()._count)
        await PersonalToken.objects.all().adelete()
        report(patch, last_commit=8)
        assert ((await waiting).status, reads) == (401, [AT_END])


async def test_the_number_of_readers_is_bounded(site: Site, reads, monkeypatch):
    monkeypatch.setattr(commits, "READERS_MAX", 2)
    requests = [asyncio.create_task(site.get(URL)) for _ in range(3)]
    [refused], waiting = await asyncio.wait(requests, return_when=asyncio.FIRST_COMPLETED)
    assert (refused.result().status, refused.result().json["code"]) == (503, "overloaded")
    with monkeypatch.context() as patch:
        report(patch, last_commit=8)
        assert [answer.status for answer in await asyncio.gather(*waiting)] == [200, 200]
        assert (await site.get(URL)).status == 200


@pytest.mark.parametrize("query", ["cursor=7", f"cursor={str(AT_END)[:-3]}", "wait=26", "limit=0"])
async def test_a_bad_parameter_is_named(site: Site, query):
    answer = await site.get(f"/api/transactions/committed/?{query}")
    assert (answer.status, answer.json["field"]) == (400, query.partition("=")[0])
