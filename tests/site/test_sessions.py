"""When a session ends, it loses access to pages, and the live websockets that it opened are closed."""

from typing import Any

import pytest
from channels.testing import WebsocketCommunicator

from tests.site.fakes import Site

NOT_SIGNED_IN = 4401
"""The websocket close code that corresponds to HTTP 401."""


async def _close_code(socket: WebsocketCommunicator) -> int:
    """Wait until the socket is closed, and return the close code."""
    while True:
        output = await socket.receive_output(10)
        if output["type"] == "websocket.close":
            return int(output["code"])


async def _open_live_socket(site: Site) -> WebsocketCommunicator:
    socket = site.live()
    assert (await socket.connect())[0]
    return socket


async def test_changing_the_token_ends_the_sessions_of_the_old_token(site: Site, settings: Any) -> None:
    await site.sign_in()
    assert (await site.get("/", token=None)).status == 200
    settings.BANK_TOKEN = "the-next"
    page = await site.get("/", token=None)
    assert (page.status, page.headers["location"]) == (302, "/sign-in/?next=%2F")
    assert (await site.get("/api/nodes/", token=None)).status == 401
    socket = site.live()
    await socket.connect()
    assert await _close_code(socket) == NOT_SIGNED_IN
    assert (await site.get("/?token=the-next", token=None)).status == 302
    assert (await site.get("/", token=None)).status == 200


async def test_signing_out_in_another_tab_closes_live_sockets(site: Site) -> None:
    """Only this session's sockets close. Those of other sessions and of token clients stay open."""
    await site.sign_in()
    first_tab, second_tab = await _open_live_socket(site), await _open_live_socket(site)
    other_browser = Site(site.application)
    await other_browser.sign_in()
    other_session_socket = await _open_live_socket(other_browser)
    token_socket = site.live(origin="", authorization="Token the-token")
    await token_socket.connect()
    await site.form("/sign-out/")
    assert [await _close_code(first_tab), await _close_code(second_tab)] == [NOT_SIGNED_IN, NOT_SIGNED_IN]
    for socket in (other_session_socket, token_socket):
        assert '"type":"key"' in await socket.receive_from(10)
        await socket.disconnect()


async def test_signing_in_again_in_a_second_tab_keeps_the_session(site: Site) -> None:
    """A form from before the second sign-in still works, and signing out closes the first tab's socket."""
    await site.sign_in()
    first_tab = await _open_live_socket(site)
    old_form = (await site.get("/reset/", token=None)).text
    await site.sign_in()
    csrf_token = old_form.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
    headers = {"content-type": "application/x-www-form-urlencoded"}
    body = f"csrfmiddlewaretoken={csrf_token}".encode()
    answer = await site.request("POST", "/sign-out/", body, headers, token=None)
    assert answer.status == 302
    assert await _close_code(first_tab) == NOT_SIGNED_IN


@pytest.mark.parametrize("end_reason", ["deleted", "expired", "of another token"])
async def test_sockets_of_an_ended_session_are_closed(site: Site, settings: Any, end_reason: str) -> None:
    from django.contrib.sessions.models import Session
    from django.utils import timezone

    from bankweb.observatory.consumers import open_sockets

    await site.sign_in()
    socket = await _open_live_socket(site)
    await open_sockets().close_ended_sessions()
    assert '"type":"key"' in await socket.receive_from(10)
    if end_reason == "deleted":
        await Session.objects.all().adelete()
    elif end_reason == "expired":
        await Session.objects.all().aupdate(expire_date=timezone.now())
    else:
        settings.BANK_TOKEN = "the-next"
    await open_sockets().close_ended_sessions()
    assert await _close_code(socket) == NOT_SIGNED_IN
    await socket.disconnect()
    assert not open_sockets()._callbacks_by_session
