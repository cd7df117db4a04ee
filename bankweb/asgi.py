"""The ASGI application that Daphne serves.

Django handles HTTP requests, and Channels handles the websockets of nodes and browsers. Importing this module
also starts the site's background services.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import os
import sys
from collections.abc import Awaitable, Callable
from functools import partialmethod
from typing import Any, Final

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "bankweb.settings.local")

import django

django.setup()

# ruff: noqa: E402
# The imports below need settings and apps, so Django is set up first.
from bankweb import lazy_imports

# Keep Django REST framework from importing these optional packages. It needs them only for tests, for its
# HTML pages and for field types that the site does not use.
with lazy_imports.without("requests", "pygments", "django.contrib.postgres"):
    import rest_framework.compat  # noqa: F401

from channels.generic.websocket import AsyncWebsocketConsumer
from channels.routing import ProtocolTypeRouter
from django.core.exceptions import RequestAborted
from django.core.handlers.asgi import ASGIHandler, get_script_prefix
from django.core.signals import request_started
from django.db import close_old_connections, reset_queries
from django.urls import path, re_path, set_script_prefix

from bankweb import store
from bankweb.benchmarks.records import records as benchmark_records
from bankweb.benchmarks.service import benchmarks
from bankweb.identity.roles import open_to_all, open_to_viewers
from bankweb.identity.socket_gate import SocketGate
from bankweb.lab.records import records as lab_records
from bankweb.lab.service import lab
from bankweb.ledger import gateway, resolver, steps, unstored
from bankweb.ledger.ambient import ambient
from bankweb.observatory.consumers import LiveConsumer
from bankweb.observatory.live import live_feed
from bankweb.orchestration.clocks import clocks
from bankweb.orchestration.consumers import WorkerConsumer
from bankweb.orchestration.startup import run_at_first_connection
from bankweb.redistribution import owners
from bankweb.redistribution.partitions import partitions
from bankweb.redistribution.partitions import records as partition_records
from bankweb.redistribution.service import redistributions
from bankweb.redistribution.trigger import trigger
from bankweb.rest.body_limit import BodyLimit
from bankweb.sockets import Paced
from bankweb.testsets import runs

Scope = dict[str, Any]
Receive = Callable[[], Awaitable[dict[str, Any]]]
SendMessage = Callable[[dict[str, Any]], Awaitable[None]]

CLOSE_UNKNOWN_PATH: Final = 4404
"""The websocket close code that corresponds to HTTP 404."""
GC_THRESHOLDS: Final = (50_000, 20, 50)
"""Thresholds that make garbage collection rare. The site holds many objects without reference cycles, and
scanning them wastes time."""


class Handler(ASGIHandler):
    """Django's handler, without a new thread for each request.

    Django starts a thread for the synchronous code of each request and waits for it to finish. That takes
    longer than the rest of a small request. Here, all requests share asgiref's single thread instead.

    Django also closes unusable database connections, in that thread, at the start and at the end of each
    request. This handler does so only at the end, so that the response does not have to wait for the thread.
    """

    def __init__(self) -> None:
        super().__init__()
        request_started.disconnect(close_old_connections)
        request_started.disconnect(reset_queries)

    async def __call__(self, scope: Scope, receive: Receive, send: SendMessage) -> None:
        if not _is_api_call_with_token(scope):
            await self.handle(scope, receive, send)
            return
        # This is Django's ``handle`` with two parts removed. There is no task that waits for the client to
        # disconnect, because requests run to completion anyway. There is also no switch to a thread to close
        # database connections, because the views use the connections of ``bankweb.store``.
        try:
            body = await self.read_body(receive)
        except RequestAborted:
            return
        with contextlib.closing(body):
            set_script_prefix(get_script_prefix(scope))
            request, error_response = self.create_request(scope, body)
            response = await self.run_get_response(request) if error_response is None else error_response
            await self.send_response(response, send)
            response.close()


def _is_api_call_with_token(scope: Scope) -> bool:
    """Whether an ASGI scope is a REST request with a token.

    :func:`bankweb.middleware.is_token_request` makes the same check on a Django request.
    """
    return scope["path"].startswith("/api/") and any(
        name == b"authorization" and value.startswith(b"Token ") for name, value in scope["headers"]
    )


class UnknownPathConsumer(AsyncWebsocketConsumer):
    """Closes websockets opened on an unknown path."""

    async def connect(self) -> None:
        await self.accept()
        await self.close(CLOSE_UNKNOWN_PATH)


async def close() -> None:
    """Close the services and the bank client, then the store."""
    await live_feed().close()
    await clocks().close()
    await ambient().close()
    await benchmarks().close()
    await lab().close()
    await trigger().close()
    await redistributions().close()
    await partitions().close()
    await owners.watch().close()
    await runs.close()
    await resolver.close()
    await steps.close()
    await gateway.close()
    await unstored.close()
    await asyncio.to_thread(store.close)


def _close_with_daphne() -> None:
    """Make Daphne's Twisted reactor call :func:`close` at shutdown.

    This is needed because Daphne does not support the ASGI lifespan protocol.
    """
    if "twisted.internet.reactor" not in sys.modules:
        return
    from twisted.internet import reactor
    from twisted.internet.defer import Deferred

    # Twisted declares its interfaces without ``self``, so mypy reports a false error here.
    reactor.addSystemEventTrigger(
        "before",
        "shutdown",  # type: ignore[arg-type]
        lambda: Deferred.fromFuture(asyncio.ensure_future(close())),
    )


def _adapt_daphne() -> None:
    """Limit the requests that Daphne accepts, and turn off work in Twisted whose results Daphne ignores.

    This does nothing unless Daphne is already loaded. Importing it would install a Twisted reactor, which
    only the serving process may have.
    """
    if "daphne.server" not in sys.modules:
        return
    from daphne.http_protocol import HTTPFactory, WebRequest

    from bankweb.rest import daphne_http

    daphne_http.install()

    # Otherwise, Twisted parses the body of each POST, and writes an access log that is discarded.
    WebRequest.__init__ = partialmethod(WebRequest.__init__, parsePOSTFormSubmission=False)
    HTTPFactory.log = lambda factory, request: None


async def _tune_garbage_collector() -> None:
    """Exempt the objects that exist after startup from garbage collection, and collect less often.

    Rare collections are enough, because requests create few reference cycles.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(*GC_THRESHOLDS)


# The store's writer thread needs the GIL while the event loop is busy. By default it would wait 5 ms for
# the GIL, which is too long.
sys.setswitchinterval(0.001)
# Each of these three functions creates a singleton that listens to the nodes' reports.
live_feed()
steps.steps()
owners.watch()

redistributions().start()
runs.runs().restore()

# These functions run when the first node (a "worker") connects.
run_at_first_connection(lazy_imports.preload_packages)
run_at_first_connection(_tune_garbage_collector)
run_at_first_connection(trigger().start_if_enabled)
run_at_first_connection(benchmark_records.fail_unfinished)
run_at_first_connection(lab_records.fail_unfinished)
run_at_first_connection(partition_records.fail_unfinished)
run_at_first_connection(live_feed().record)
run_at_first_connection(clocks().begin)
run_at_first_connection(ambient().begin)
# Find out the outcomes of transactions that were still unknown when the site last stopped.
run_at_first_connection(resolver.resolve_inherited)

_close_with_daphne()
_adapt_daphne()

SOCKETS: Final = [
    path("ws/worker/", open_to_all(WorkerConsumer.as_asgi())),  # the consumer checks the nodes' secret
    path("ws/live/", open_to_viewers(Paced(LiveConsumer.as_asgi()))),
    re_path(r"", open_to_all(UnknownPathConsumer.as_asgi())),
]

application = ProtocolTypeRouter(
    {
        "http": BodyLimit(Handler()),
        "websocket": SocketGate(SOCKETS),
    }
)
