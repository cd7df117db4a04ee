"""What ends with a session: pages, and the live sockets it has opened."""

from __future__ import annotations

from typing import Any

import pytest
from channels.testing import WebsocketCommunicator

from tests.site.fakes import Site


async def _code(socket: WebsocketCommunicator) -> int:
    """What the socket is closed with."""
    while True:
        output = await socket.receive_output(10)
        if output["type"] == "websocket.close":
            return int(output["code"])


async def _watch(site: Site) -> WebsocketCommunicator:
    socket = site.live()
    assert (await socket.connect())[0]
    return socket


async def test_a_new_token_ends_sessions_of_the_old_one(site: Site, settings: Any) -> None:
    await site.sign_in()
    assert (await site.get("/", token=None)).status == 200
    settings.BANK_TOKEN = "the-next"
    page = await site.get("/", token=None)
    assert (page.status, page.headers["location"]) == (302, "/sign-in/?next=%2F")
    assert (await site.get("/api/nodes/", token=None)).status == 401
    socket = site.live()
    await socket.connect()
    assert await _code(socket) == 4401
    assert (await site.get("/?token=the-next", token=None)).status == 302
    assert (await site.get("/", token=None)).status == 200


async def test_signing_out_in_another_tab_closes_live_sockets(site: Site) -> None:
    """Of this session; others, and programs with the token, go on."""
    await site.sign_in()
    first, second = await _watch(site), await _watch(site)
    other = Site(site.application)
    await other.sign_in()
    stays = await _watch(other)
    script = site.live(origin="", authorization="Token the-token")
    await script.connect()
    await site.form("/sign-out/")
    assert [await _code(first), await _code(second)] == [4401, 4401]
    for socket in (stays, script):
        assert '"type":"key"' in await socket.receive_from(10)
        await socket.disconnect()


async def test_the_address_with_the_token_may_be_opened_in_a_second_tab(site: Site) -> None:
    """Both tabs have one session: signing out ends the live page of each, and old forms still work."""
    await site.sign_in()
    first = await _watch(site)
    form = (await site.get("/reset/", token=None)).text
    await site.sign_in()
    secret = form.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
    kind = {"content-type": "application/x-www-form-urlencoded"}
    body = f"csrfmiddlewaretoken={secret}".encode()
    answer = await site.request("POST", "/sign-out/", body, kind, token=None)
    assert answer.status == 302
    assert await _code(first) == 4401


@pytest.mark.parametrize("how", ["deleted", "expired", "of another token"])
async def test_a_session_that_is_over_closes_its_sockets(site: Site, settings: Any, how: str) -> None:
    from django.contrib.sessions.models import Session
    from django.utils import timezone

    from bankweb.observatory.sessions import open_sockets

    await site.sign_in()
    socket = await _watch(site)
    await open_sockets().close_ended_sessions()
    assert '"type":"key"' in await socket.receive_from(10)
    if how == "deleted":
        await Session.objects.all().adelete()
    elif how == "expired":
        await Session.objects.all().aupdate(expire_date=timezone.now())
    else:
        settings.BANK_TOKEN = "the-next"
    await open_sockets().close_ended_sessions()
    assert await _code(socket) == 4401
    await socket.disconnect()
    assert not open_sockets()._callbacks_by_session
