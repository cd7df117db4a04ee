"""The ASGI application that Daphne serves.

Django handles HTTP requests, and Channels handles the websockets of nodes and browsers. Importing this module
also starts the site's background services.
"""

import asyncio
import gc
import os
import sys
from importlib import import_module
from typing import Final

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
from django.urls import path, re_path

from bankweb import prefix, store
from bankweb.benchmarks.models import records as benchmark_records
from bankweb.benchmarks.service import benchmarks
from bankweb.identity.roles import open_to_all, open_to_viewers
from bankweb.identity.socket_gate import SocketGate
from bankweb.internals import Handler, reverse_under_prefix
from bankweb.lab.models import records as lab_records
from bankweb.lab.service import lab
from bankweb.ledger import gateway, undone
from bankweb.ledger.background.ambient import ambient
from bankweb.ledger.background.visits import Visits
from bankweb.ledger.files import bulks
from bankweb.ledger.lookup import steps
from bankweb.ledger.paying import lost_keys, resolver, scope
from bankweb.ledger.storage import unstored
from bankweb.observatory.consumers import LiveConsumer
from bankweb.observatory.live import live_feed
from bankweb.orchestration import start_over
from bankweb.orchestration.actions import LinkFaultsAtConnection, SealsLeftBehind
from bankweb.orchestration.clocks import clocks
from bankweb.orchestration.consumers import WorkerConsumer
from bankweb.orchestration.happenings import Happenings
from bankweb.orchestration.node_connections import connections, run_at_first_connection
from bankweb.redistribution.clusters.resizing import resizing
from bankweb.redistribution.map import owners
from bankweb.redistribution.moving.service import redistributions
from bankweb.redistribution.moving.trigger import trigger
from bankweb.redistribution.partitioning.partitions import partitions
from bankweb.redistribution.partitioning.partitions import records as partition_records
from bankweb.redistribution.planning.last_traffic import keeper
from bankweb.rest.body_limit import BodyLimit
from bankweb.sockets import Paced
from bankweb.testsets import runs

CLOSE_UNKNOWN_PATH: Final = 4404
"""The websocket close code that corresponds to HTTP 404."""
GC_THRESHOLDS: Final = (50_000, 20, 50)
"""Thresholds that make garbage collection rare. The site holds many objects without reference cycles, and
scanning them wastes time."""


class UnknownPathConsumer(AsyncWebsocketConsumer):
    async def connect(self) -> None:
        await self.accept()
        await self.close(CLOSE_UNKNOWN_PATH)


async def close() -> None:
    await live_feed().close()
    await clocks().close()
    await ambient().close()
    await benchmarks().close()
    await lab().close()
    await trigger().close()
    await redistributions().close()
    await keeper().close()
    await partitions().close()
    await owners.watch().close()
    await runs.close()
    await bulks.close()
    await resolver.close()
    await steps.close()
    await lost_keys.close()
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
reverse_under_prefix()
live_feed()
steps.steps()
owners.watch()
keeper()
connections().listeners.append(Happenings())
connections().listeners.append(LinkFaultsAtConnection())
connections().listeners.append(SealsLeftBehind())
start_over.background_work |= {
    "a benchmark": lambda: benchmarks().running,
    "a scenario or a verification": lambda: lab().running,
    "the partitioning of a graph": lambda: partitions().running,
    "a test set": lambda: any(run.busy for run in runs.runs().newest_first()),
}

redistributions().start()
runs.runs().restore()

# These functions run when the first node (a "worker") connects.
# Importing NumPy during a request would delay the other requests.
run_at_first_connection(lambda: asyncio.to_thread(import_module, "numpy"))
run_at_first_connection(_tune_garbage_collector)
run_at_first_connection(resizing().resume)
run_at_first_connection(trigger().start_if_enabled)
run_at_first_connection(benchmark_records.fail_unfinished)
run_at_first_connection(lab_records.fail_unfinished)
run_at_first_connection(partition_records.fail_unfinished)
run_at_first_connection(live_feed().record)
run_at_first_connection(clocks().begin)
run_at_first_connection(ambient().begin)
run_at_first_connection(scope.identify_database)
run_at_first_connection(lost_keys.watch().begin)
run_at_first_connection(undone.learn_discarded_banks)
# Find out the outcomes of transactions that were still unknown when the site last stopped.
run_at_first_connection(resolver.resolve_inherited)
run_at_first_connection(bulks.settle_inherited)

_close_with_daphne()

SOCKETS: Final = [
    path("ws/worker/", open_to_all(WorkerConsumer.as_asgi())),  # the consumer checks the nodes' secret
    path("ws/live/", open_to_viewers(Paced(LiveConsumer.as_asgi()))),
    re_path(r"", open_to_all(UnknownPathConsumer.as_asgi())),
]

prefix.require_distinct(SOCKETS)

application = prefix.UnderPrefix(
    ProtocolTypeRouter(
        {
            "http": Visits(BodyLimit(Handler())),
            "websocket": Visits(SocketGate(SOCKETS)),
        }
    )
)
