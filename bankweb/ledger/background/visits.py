"""Tells the ambient traffic when somebody uses the site."""

import re
from typing import Final

from bankweb.internals import Receive, Scope, SendMessage
from bankweb.ledger.background.ambient import ambient
from bankweb.sockets import Application

_NO_VISIT: Final = re.compile(r"/(?:api/health/\w+|api/metrics|api/transactions/committed|ws/worker)/?$")
"""Matches the paths whose requests do not count as a person's visit to the site.

Health probes, collectors of metrics, programs that follow the payments, and the nodes request them whether or
not anybody is watching.
"""


class Visits:
    """ASGI middleware that tells the ambient traffic when somebody is using the site.

    Each request or websocket counts as a visit for as long as it is open.
    """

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
