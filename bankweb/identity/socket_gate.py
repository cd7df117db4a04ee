"""Access control for websockets: the counterpart of :mod:`bankweb.identity.gate`."""

from typing import Any, Final

import msgspec
from channels.routing import URLRouter
from django.http import parse_cookie
from django.urls import URLPattern

from bankweb.identity import origins, sign_in, tokens
from bankweb.identity.roles import Role, refusal, required_roles_of
from bankweb.internals import Receive, Scope, SendMessage

# Websocket close codes, modelled on the HTTP statuses 401 and 403.
CLOSE_NOT_SIGNED_IN: Final = 4401
CLOSE_FORBIDDEN: Final = 4403


class SocketGate(URLRouter):
    """Routes websockets, and accepts a connection only if its user has the required role.

    Unless a route is ``open_to_all``, its application gets ``scope["session_key"]``. That key identifies the
    user's session or personal token. The application uses it to close the socket when the session or token
    expires or is revoked. The key is "" if the client sent the bank's shared admin token.
    """

    def __init__(self, routes: list[URLPattern]) -> None:
        super().__init__([_add_role_check(route) for route in routes])


def _add_role_check(route: URLPattern) -> URLPattern:
    required_role = required_roles_of(route.callback).reading
    if required_role == Role.NOBODY:
        return route
    return URLPattern(
        route.pattern, _RoleCheck(route.callback, required_role), route.default_args, route.name
    )


class _RoleCheck:
    def __init__(self, application: Any, required_role: Role) -> None:
        self._application = application
        self._required_role = required_role

    async def __call__(self, scope: Scope, receive: Receive, send: SendMessage) -> None:
        headers = dict(scope["headers"])
        token = tokens.from_header(headers.get(b"authorization", b"").decode("latin-1"))
        person = None if token is None else await sign_in.holder_of(token)
        if token is not None and person is not None:
            session_key = sign_in.key_of(token)
        else:
            # There is no valid token, so fall back to the session cookie.
            origin, host = (headers.get(name, b"").decode("latin-1") for name in (b"origin", b"host"))
            if not origins.is_own(origin, host):
                # A page of another site must not find out whether a user is signed in.
                await receive()  # the "websocket.connect" event
                await send({"type": "websocket.close"})
                return
            cookies = parse_cookie(headers.get(b"cookie", b"").decode("latin-1"))
            person, session_key = await sign_in.person_of_cookies(cookies)
        if person is not None and person.role >= self._required_role:
            await self._application({**scope, "session_key": session_key}, receive, send)
            return
        # Access is denied. Accept the connection before closing it, because a rejected handshake cannot
        # carry a close code.
        await receive()  # the "websocket.connect" event
        await send({"type": "websocket.accept"})
        if person is not None:
            refusal_message = {"type": "refused", "text": refusal(person, self._required_role)}
            await send({"type": "websocket.send", "text": msgspec.json.encode(refusal_message).decode()})
        code = CLOSE_NOT_SIGNED_IN if person is None else CLOSE_FORBIDDEN
        await send({"type": "websocket.close", "code": code})
