"""Tells the ambient traffic when somebody uses the site."""

import re
from typing import Final

from bankweb.internals import Receive, Scope, SendMessage
from bankweb.ledger.background.ambient import ambient
from bankweb.sockets import Application

_NO_VISIT: Final = re.compile(r"/(?:api/health/\w+|api/metrics|ws/worker)/?$")
"""Probes, collectors of metrics and the nodes come whether or not anybody looks."""


class Visits:
    """ASGI middleware. A visit lasts as long as its request or its websocket."""

    def __init__(self, application: Application) -> None:
        self._application = application

    async def __call__(self, scope: Scope, receive: Receive, send: SendMessage) -> None:
        if _NO_VISIT.search(scope["path"]):
            await self._application(scope, receive, send)
            return
        traffic = ambient()
        try:
            traffic.begin_visit()
            await self._application(scope, receive, send)
        finally:
            traffic.end_visit()
