"""Who may do what, for every address of the URL table and every websocket."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from functools import cache
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, Final

import pytest
from channels.testing import WebsocketCommunicator

from tests.site.fakes import Site

if TYPE_CHECKING:
    from bankweb.identity.gate import Gate

METHODS: Final = ("GET", "HEAD", "OPTIONS", "POST", "PUT", "PATCH", "DELETE")
ROLES: Final = ("nobody", "viewer", "operator", "admin")

# Addresses that do not follow the rule: viewers read, operators use, the rest is for admins.
OPEN: Final = {"/api/health/live/", "/api/health/ready/", "/sign-in/"}
"""For everybody."""
OWN: Final = {"/sign-out/", "/tokens/", "/tokens/1/revoke/"}
"""Viewers may use all methods: they change only what is their own."""
ADMIN: Final = "/admin/"
OPEN_SOCKETS: Final = {"ws/worker/", ""}
"""The nodes' socket requires their secret; the other one answers where there is none."""


@pytest.fixture
def gate(small_topology: None, monkeypatch: pytest.MonkeyPatch) -> Gate:
    """The gate, with answers of 204 in place of the views. ``viewer`` is the token of a viewer, and so on."""
    from django.http import HttpRequest, HttpResponse
    from django.urls import resolve

    from bankweb.identity import sign_in
    from bankweb.identity.gate import Gate
    from bankweb.identity.roles import Person, Role

    async def holder_of(token: str) -> Person | None:
        role = Role(ROLES.index(token))
        return Person(SimpleNamespace(username=token), role) if role else None

    async def answer(request: HttpRequest) -> HttpResponse:
        match = find(request.path_info)
        refused = await gate.process_view(request, match.func, match.args, match.kwargs)
        return refused or HttpResponse(status=204)

    find = cache(resolve)
    monkeypatch.setattr(sign_in, "holder_of", holder_of)
    gate = Gate(answer)
    return gate


async def status(gate: Gate, method: str, address: str, role: str) -> int:
    from django.core.exceptions import PermissionDenied
    from django.test import AsyncRequestFactory

    request = AsyncRequestFactory().generic(method, address, headers={"Authorization": f"Token {role}"})
    try:
        return (await gate(request)).status_code
    except PermissionDenied:
        return 403


async def has_nothing_to_read(address: str) -> bool:
    """Whether the view takes neither GET nor HEAD."""
    from django.test import AsyncRequestFactory
    from django.urls import resolve

    view, arguments, named = resolve(address)
    if hasattr(view, "cls"):
        return not hasattr(view.cls, "get")
    return (await view(AsyncRequestFactory().get(address), *arguments, **named)).status_code == 405


def addresses() -> Iterator[str]:
    """An example of each address, those of ``/admin/`` included."""
    from django.urls import get_resolver

    def walk(patterns: list[Any], prefix: str) -> Iterator[str]:
        for pattern in patterns:
            path = prefix + str(pattern.pattern)
            if hasattr(pattern, "url_patterns"):
                yield from walk(pattern.url_patterns, path)
            elif "(?P<app_label>" in path:
                yield "/admin/auth/"
            elif path.endswith("$"):
                yield "/admin/nothing/"  # the admin's last pattern takes all the rest
            else:
                yield "/" + re.sub(r"<(?:\w+:)?\w+>", "1", path)

    yield from dict.fromkeys(walk(get_resolver().url_patterns, ""))


def lowest_role(address: str, method: str) -> str:
    """The lowest role that may use ``method``, by the rule."""
    if address in OPEN:
        return "nobody"
    if address.startswith(ADMIN):
        return "admin"
    return "viewer" if method in ("GET", "HEAD") or address in OWN else "operator"


async def misfits(gate: Gate, paths: Iterable[str]) -> list[str]:
    """Each request for ``paths`` that is answered otherwise than the rule says."""
    found = []
    for address in paths:
        for method in METHODS:
            least = ROLES.index(lowest_role(address, method))
            for number, role in enumerate(ROLES):
                expected = 204 if number >= least else 403
                if role == "nobody" and least:
                    expected = 401 if address.startswith("/api/") else 302
                answered = await status(gate, method, address, role)
                is_refused_reader = (method in ("GET", "HEAD"), role, answered) == (True, "viewer", 403)
                if answered == expected or (is_refused_reader and await has_nothing_to_read(address)):
                    continue
                found.append(f"{method} {address} as {role}: {answered}, not {expected}")
    return found


@pytest.mark.long
async def test_every_address_takes_each_method_from_the_roles_that_may_use_it(gate: Gate) -> None:
    paths = list(addresses())
    assert len(paths) > 120
    assert await misfits(gate, paths) == []


@pytest.mark.parametrize("mark", ["", "open_to_all", "open_to_signed_in"])
async def test_an_address_without_protection_is_noticed(
    gate: Gate, monkeypatch: pytest.MonkeyPatch, mark: str
) -> None:
    """One without a mark is refused for all but admins, which does not fit the rule either."""
    from django.http import HttpResponse
    from django.urls import clear_url_caches, path

    from bankweb import urls
    from bankweb.identity import roles

    async def view(request: Any) -> HttpResponse:
        return HttpResponse("something to read")

    marked = getattr(roles, mark)(view) if mark else view
    monkeypatch.setattr(urls, "urlpatterns", [path("new/", marked), *urls.urlpatterns])
    clear_url_caches()
    try:
        assert "/new/" in addresses()
        found = await misfits(gate, ["/new/"])
        refused = await status(gate, "GET", "/new/", "viewer")
    finally:
        monkeypatch.undo()
        clear_url_caches()
    assert found
    assert refused == (204 if mark else 403)


async def _close_code(socket: WebsocketCommunicator) -> int:
    while (output := await socket.receive_output(10))["type"] != "websocket.close":
        pass
    return int(output.get("code", 1000))


async def test_every_websocket_needs_a_person_who_may_see(site: Site) -> None:
    from bankweb.asgi import SOCKETS
    from bankweb.identity.roles import RequiredRoles, Role, required_roles_of

    closed = {str(route.pattern) for route in SOCKETS} - OPEN_SOCKETS
    assert closed == {"ws/live/"}
    for route in SOCKETS:
        if str(route.pattern) in closed:
            assert required_roles_of(route.callback) == RequiredRoles(Role.VIEWER, Role.OPERATOR), route
    for path in closed:
        headers = [(b"host", b"localhost"), (b"origin", b"http://localhost")]
        socket = WebsocketCommunicator(site.application, f"/{path}", headers)
        assert (await socket.connect())[0]
        assert await _close_code(socket) == 4401


async def test_a_websocket_without_a_mark_is_refused_with_a_sentence(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    from django.urls import path

    from bankweb.identity import sign_in
    from bankweb.identity.roles import Person, Role
    from bankweb.identity.socket_gate import SocketGate

    async def holder_of(token: str) -> Person:
        return Person(SimpleNamespace(username="ann"), Role.VIEWER)

    async def application(*_: Any) -> None:
        raise AssertionError("it must not be reached")

    monkeypatch.setattr(sign_in, "holder_of", holder_of)
    socket = WebsocketCommunicator(
        SocketGate([path("ws/new/", application)]), "/ws/new/", [(b"authorization", b"Token x")]
    )
    assert (await socket.connect())[0]
    assert await socket.receive_json_from(10) == {
        "type": "refused",
        "text": "ann is a viewer; this needs an admin",
    }
    assert await _close_code(socket) == 4403
