"""Checks which roles may use each URL of the site and each websocket."""

import re
from collections.abc import Iterable, Iterator
from functools import cache
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, Final

import pytest
from channels.testing import WebsocketCommunicator

from tests.site.fakes import FakeWorker, Site

if TYPE_CHECKING:
    from bankweb.identity.gate import Gate

METHODS: Final = ("GET", "HEAD", "OPTIONS", "POST", "PUT", "PATCH", "DELETE")
ROLES: Final = ("nobody", "viewer", "teller", "operator", "admin")

# The general rule: GET and HEAD need a viewer, and all other methods need an operator.
# The exceptions follow.
PUBLIC_URLS: Final = {"/api/health/live/", "/api/health/ready/", "/sign-in/", "/books/"}
"""Open to everybody, without signing in. The view of the last one asks for the bank's secret."""
SELF_SERVICE_URLS: Final = {"/sign-out/", "/tokens/", "/tokens/1/revoke/"}
"""Viewers may use all methods here, because they change only their own session and tokens."""
ADMIN_PREFIXES: Final = ("/admin/", "/people/")
"""URLs with these prefixes are for admins only."""
CHANGED_BY_ADMINS: Final = {
    "/api/clusters/",
    "/shards/clusters/add/",
    "/reset/start-over/",
    "/lost-keys/",
    "/api/lost-keys/accept/",
    *(
        f"/{root}/clusters/1/{command}/"
        for root in ("api", "shards")
        for command in ("drain", "rejoin", "retire", "resize")
    ),
}
"""Here the other methods need an admin."""
CHANGED_BY_TELLERS: Final = {
    "/transactions/",
    "/transactions/bulk/",
    "/transactions/bulk/1/",
    "/accounts/",
    "/api/accounts/",
    *(f"/api/transactions/{path}" for path in ("", "batch/", "bulk/", "bulk/1/", "loaded/1/")),
    "/api/transactions/loaded/1/renewals/",
}
"""These pay, or open accounts. They are all that a teller can change."""
OPEN_SOCKETS: Final = {"ws/worker/", ""}
"""These need no role. The nodes' socket checks their secret itself, and "" is the route for unknown paths."""


@pytest.fixture
def gate(small_topology: None, monkeypatch: pytest.MonkeyPatch) -> Gate:
    """The access-control middleware, with a 204 response in place of every view.

    The name of a role serves as the API token of a user with that role.
    """
    from django.http import HttpRequest, HttpResponse
    from django.urls import resolve

    from bankweb.identity import sign_in
    from bankweb.identity.gate import Gate
    from bankweb.identity.roles import Person, Role

    async def holder_of(token: str) -> Person | None:
        role = Role(ROLES.index(token))
        return Person(SimpleNamespace(username=token), role) if role else None

    async def get_response(request: HttpRequest) -> HttpResponse:
        match = cached_resolve(request.path_info)
        refusal = await gate.process_view(request, match.func, match.args, match.kwargs)
        return refusal or HttpResponse(status=204)

    cached_resolve = cache(resolve)
    monkeypatch.setattr(sign_in, "holder_of", holder_of)
    gate = Gate(get_response)
    return gate


async def response_status(gate: Gate, method: str, url: str, role: str) -> int:
    from django.core.exceptions import PermissionDenied
    from django.test import AsyncRequestFactory

    request = AsyncRequestFactory().generic(method, url, headers={"Authorization": f"Token {role}"})
    try:
        return (await gate(request)).status_code
    except PermissionDenied:
        return 403


async def is_write_only(url: str) -> bool:
    """Whether the view at ``url`` supports neither GET nor HEAD."""
    from django.test import AsyncRequestFactory
    from django.urls import resolve

    view, args, kwargs = resolve(url)
    if hasattr(view, "cls"):  # a view of Django REST framework
        return not hasattr(view.cls, "get")
    return (await view(AsyncRequestFactory().get(url), *args, **kwargs)).status_code == 405


def example_urls() -> Iterator[str]:
    """Yield an example URL for each URL pattern, including the patterns under ``/admin/``."""
    from django.urls import get_resolver

    def walk(patterns: list[Any], prefix: str) -> Iterator[str]:
        for pattern in patterns:
            path = prefix + str(pattern.pattern)
            if hasattr(pattern, "url_patterns"):
                yield from walk(pattern.url_patterns, path)
            elif "(?P<app_label>" in path:
                yield "/admin/auth/"
            elif path.endswith("$"):
                yield "/admin/nothing/"  # for the catch-all pattern of Django's admin
            else:
                yield "/" + re.sub(r"<(?:\w+:)?\w+>", "1", path)

    yield from dict.fromkeys(walk(get_resolver().url_patterns, ""))


def lowest_role(url: str, method: str) -> str:
    """The lowest role that may use ``method`` on ``url``, by the general rule and its exceptions."""
    if url in PUBLIC_URLS:
        return "nobody"
    if url.startswith(ADMIN_PREFIXES) or (url in CHANGED_BY_ADMINS and method not in ("GET", "HEAD")):
        return "admin"
    if method in ("GET", "HEAD") or url in SELF_SERVICE_URLS:
        return "viewer"
    return "teller" if url in CHANGED_BY_TELLERS else "operator"


async def access_violations(gate: Gate, urls: Iterable[str]) -> list[str]:
    """Try all methods and roles on ``urls``. Describe each response that contradicts :func:`lowest_role`."""
    violations = []
    for url in urls:
        for method in METHODS:
            required_rank = ROLES.index(lowest_role(url, method))
            for rank, role in enumerate(ROLES):
                expected_status = 204 if rank >= required_rank else 403
                if role == "nobody" and required_rank:
                    expected_status = 401 if url.startswith("/api/") else 302
                status = await response_status(gate, method, url, role)
                is_denied_read = method in ("GET", "HEAD") and role in ("viewer", "teller") and status == 403
                if status == expected_status or (is_denied_read and await is_write_only(url)):
                    continue
                violations.append(f"{method} {url} as {role}: {status}, not {expected_status}")
    return violations


@pytest.mark.long
async def test_every_url_allows_each_method_to_exactly_the_intended_roles(gate: Gate) -> None:
    urls = list(example_urls())
    assert len(urls) > 120
    assert await access_violations(gate, urls) == []


@pytest.mark.parametrize("wrapper_name", ["", "open_to_all", "open_to_signed_in"])
async def test_check_detects_a_view_with_a_missing_or_too_permissive_wrapper(
    gate: Gate, monkeypatch: pytest.MonkeyPatch, wrapper_name: str
) -> None:
    """A view without a role wrapper is open only to admins, which also violates the general rule."""
    from django.http import HttpResponse
    from django.urls import clear_url_caches, path

    from bankweb import urls
    from bankweb.identity import roles

    async def view(request: Any) -> HttpResponse:
        return HttpResponse("something to read")

    wrapped_view = getattr(roles, wrapper_name)(view) if wrapper_name else view
    monkeypatch.setattr(urls, "urlpatterns", [path("new/", wrapped_view), *urls.urlpatterns])
    clear_url_caches()
    try:
        assert "/new/" in example_urls()
        violations = await access_violations(gate, ["/new/"])
        viewer_status = await response_status(gate, "GET", "/new/", "viewer")
    finally:
        monkeypatch.undo()
        clear_url_caches()
    assert violations
    assert viewer_status == (204 if wrapper_name else 403)


async def _close_code(socket: WebsocketCommunicator) -> int:
    while (output := await socket.receive_output(10))["type"] != "websocket.close":
        pass
    return int(output.get("code", 1000))


async def test_every_websocket_requires_a_viewer_unless_listed_as_open(site: Site) -> None:
    from bankweb.asgi import SOCKETS
    from bankweb.identity.roles import RequiredRoles, Role, required_roles_of

    protected_paths = {str(route.pattern) for route in SOCKETS} - OPEN_SOCKETS
    assert protected_paths == {"ws/live/"}
    for route in SOCKETS:
        if str(route.pattern) in protected_paths:
            assert required_roles_of(route.callback) == RequiredRoles(Role.VIEWER, Role.OPERATOR), route
    for path in protected_paths:
        headers = [(b"host", b"localhost"), (b"origin", b"http://localhost")]
        socket = WebsocketCommunicator(site.application, f"/{path}", headers)
        assert (await socket.connect())[0]
        assert await _close_code(socket) == 4401


async def test_websocket_without_a_role_wrapper_refuses_a_viewer_with_a_reason(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    from django.urls import path

    from bankweb.identity import sign_in
    from bankweb.identity.roles import Person, Role
    from bankweb.identity.socket_gate import SocketGate

    async def holder_of(token: str) -> Person:
        return Person(SimpleNamespace(username="ann"), Role.VIEWER)

    async def application(*_: Any) -> None:
        raise AssertionError("the gate must not call the application")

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


async def test_no_message_on_the_live_socket_lets_a_teller_command_a_node(
    site: Site, workers: dict[int, FakeWorker], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The socket takes only acknowledgements and wishes about its own feed, and closes on anything else."""
    from bankweb.identity import sign_in
    from bankweb.identity.roles import Person, Role
    from bankweb.observatory.consumers import CLOSE_MALFORMED

    async def holder_of(token: str) -> Person:
        return Person(SimpleNamespace(username="ann"), Role.TELLER)

    monkeypatch.setattr(sign_in, "holder_of", holder_of)
    for command in ("fail", "recover", "link", "heal", "kill", "seal", "reset"):
        socket = site.live(authorization="Token the-token")
        assert (await socket.connect())[0]
        await socket.send_json_to({"type": command, "name": command, "node": 1})
        assert await _close_code(socket) == CLOSE_MALFORMED
        await socket.disconnect()
        assert not any(worker.received(command) for worker in workers.values())
