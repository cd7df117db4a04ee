"""Fails when a library changes code on which :mod:`bankweb.internals` or :mod:`bankweb.server` relies.

Then read the change, adapt those modules, and put the new digest here.
"""

import ast
import hashlib
import importlib.metadata
import subprocess
import sys

import pytest
from django.utils.module_loading import import_string

REVIEWED = {
    "django django/core/handlers/asgi.py ASGIHandler.handle": "045a0e528961",
    "django django/core/handlers/asgi.py ASGIHandler.__call__": "46807d2758fb",
    "django django/core/handlers/base.py BaseHandler.load_middleware": "430bac571d4d",
    "django django/core/handlers/base.py BaseHandler.resolve_request": "df4893b47d52",
    "django django/middleware/csrf.py CsrfViewMiddleware.process_view": "105c7f59f625",
    "django django/urls/base.py reverse": "e83750a3b0d3",
    "django django/utils/log.py log_response": "56310330211c",
    "twisted twisted/internet/abstract.py FileDescriptor.write": "bbc63e0f4a92",
    "twisted twisted/web/http.py HTTPChannel.allContentReceived": "55dcafce9096",
    "twisted twisted/web/http.py HTTPChannel.lineReceived": "f37567a12d7b",
    "twisted twisted/web/http.py HTTPChannel.writeHeaders": "c037a5dc3e2d",
    "daphne daphne/server.py Server.application_checker": "eacf82cf5922",
    "daphne daphne/server.py Server.run": "e3855e2928d2",
}


def digest(package: str, file: str, path: str) -> str:
    """Of a definition's text. The file is not imported, because importing Daphne installs an event loop."""
    source = importlib.metadata.distribution(package).locate_file(file).read_text("utf-8")
    node = ast.parse(source)
    for name in path.split("."):
        node = next(child for child in node.body if getattr(child, "name", "") == name)
    text = "\n".join(source.splitlines()[node.lineno - 1 : node.end_lineno])
    return hashlib.sha256(text.encode()).hexdigest()[:12]


@pytest.mark.parametrize(("place", "reviewed"), REVIEWED.items())
def test_the_library_is_as_reviewed(place: str, reviewed: str) -> None:
    assert digest(*place.split()) == reviewed


@pytest.mark.long
def test_the_server_replaces_nothing_in_daphne(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("PAXOS_BANK_DATA", str(tmp_path))
    program = """
from daphne import http_protocol, server
def members():
    return [dict(vars(each)) for each in (http_protocol, server.Server, http_protocol.WebRequest)]
before = members()
import bankweb.asgi, bankweb.server
assert members() == before
"""
    subprocess.run([sys.executable, "-c", program], check=True)


def test_the_token_handler_calls_every_hook_of_its_middlewares(settings) -> None:
    assert [
        path for path in settings.MIDDLEWARE if path in settings.TOKEN_MIDDLEWARE
    ] == settings.TOKEN_MIDDLEWARE
    for middleware in map(import_string, settings.TOKEN_MIDDLEWARE):
        assert middleware.async_capable
        assert not {"process_exception", "process_template_response"} & {*dir(middleware)}
