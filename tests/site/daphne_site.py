"""Serves the site with a real Daphne: ``python -m tests.site.daphne_site FD``.

``FD`` is the file descriptor of a listening socket. These URLs are added for the tests:

* ``/test/stream?pieces=N`` streams N chunks of 64 KiB.
* ``/test/failing`` raises an exception after its first chunk.
* ``/test/sent`` returns the total number of chunks sent so far.
* ``/test/patience?s=N`` sets how many seconds a client may leave a response unread.
* ``/test/idle?s=N`` lets this connection idle for only N seconds, and answers after thrice that time.
* ``/test/held`` counts the objects in memory that stand for requests to ``/api/ambient/``.
"""

import asyncio
import gc
import os
import sys
from typing import Any

CHUNK = b"x" * (64 << 10)
counters = {"chunks_sent": 0}


async def application(scope: Any, receive: Any, send: Any) -> None:
    from django.http import HttpRequest

    from bankweb import server
    from bankweb.asgi import application as site

    if scope["type"] != "http" or not scope["path"].startswith("/test/"):
        await site(scope, receive, send)
        return
    query_value = float(scope["query_string"].partition(b"=")[2] or 0)
    body = b""
    await send({"type": "http.response.start", "status": 200, "headers": []})
    if scope["path"] == "/test/stream":
        for _ in range(int(query_value)):
            await send({"type": "http.response.body", "body": CHUNK, "more_body": True})
            counters["chunks_sent"] += 1
    elif scope["path"] == "/test/failing":
        await send({"type": "http.response.body", "body": CHUNK, "more_body": True})
        raise OSError("the rest cannot be read")
    elif scope["path"] == "/test/patience":
        server.STALLED_S = query_value
    elif scope["path"] == "/test/idle":
        channel = send.args[0].channel
        channel._savedTimeOut = channel.timeOut = query_value
        channel.resetTimeout()
        await asyncio.sleep(3 * query_value)
    elif scope["path"] == "/test/held":
        kinds = (HttpRequest, server.BoundedRequest)
        requests = [each for each in gc.get_objects() if issubclass(type(each), kinds)]
        body = b"%d" % sum("/api/ambient/" in str(each.path) for each in requests)
    else:
        body = str(counters["chunks_sent"]).encode()
    await send({"type": "http.response.body", "body": body})


if __name__ == "__main__":
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "bankweb.settings.local")
    import django

    django.setup()
    from django.core.management import call_command

    call_command("migrate", interactive=False, verbosity=0)
    from bankweb.server import CommandLine

    CommandLine().run(["--fd", sys.argv[1], "-v", "0", "tests.site.daphne_site:application"])
