"""The site under a path prefix, which a proxy keeps in its requests or strips from them."""

import re
from collections.abc import Iterator
from html import unescape
from typing import Any
from urllib.parse import unquote, urljoin

import pytest
from channels.testing import WebsocketCommunicator
from django.core.exceptions import ImproperlyConfigured

from bankweb.settings.prefix import parse_prefix
from tests.site.fakes import Answer, FakeWorker, Site
from tests.site.populated import TRANSFER, populate
from tests.site.routes import routes

PREFIX = "/user/jos%C3%A9%2Bx@uni/bank"
"""As JupyterHub writes it. To Jupyter and to cookies, ``+`` in place of ``%2B`` is another path."""
KEPT_OR_STRIPPED = pytest.mark.parametrize("sent", [PREFIX, ""], ids=["kept", "stripped"])
QUOTED_PATH = re.compile(r"""(?:(?<! id)=|: ?|\[|, ?)["'](/[^"'\s]*)|//localhost(/[^"'\s<]*)""")
"""A path in an attribute or in JSON, or a whole URL of the site."""


@pytest.fixture(autouse=True)
def _under_prefix(site: Site, settings: Any) -> Iterator[None]:
    def use(value: str) -> None:
        settings.BANK_PREFIX, settings.FORCE_SCRIPT_NAME = value, unquote(value) or None
        settings.STATIC_URL, settings.SESSION_COOKIE_PATH = f"{value}/static/", f"{value}/"

    use(PREFIX)
    yield
    use("")


def is_inside(address: str) -> bool:
    return f"{address}/".startswith(f"{PREFIX}/")


def addresses_in(answer: Answer, path: str) -> Iterator[str]:
    for name in ("location", "hx-redirect", "hx-replace-url", "hx-push-url"):
        if name in answer.headers:
            yield urljoin(PREFIX + path, answer.headers[name])
    yield from (re.search(r"Path=([^;]*)", cookie)[1] for cookie in answer.cookies)
    if re.search("html|json", answer.headers.get("content-type", "")) and not path.endswith(".html"):
        yield from (match[1] or match[2] for match in QUOTED_PATH.finditer(unescape(answer.text)))


@pytest.mark.long
async def test_no_answer_names_an_address_outside_the_prefix(
    site: Site, workers: dict[int, FakeWorker]
) -> None:
    examples = (await populate(site, workers)).examples
    await site.sign_in()
    found: dict[str, str] = {}
    for path in [*(route.path for route in routes(examples)), "/admin/", "/nothing/", "/api/nothing/"]:
        if path != "/api/schema/":  # its paths are relative to its server
            answer = await site.get(PREFIX + path, token=None)
            found |= dict.fromkeys(addresses_in(answer, path), path)
    assert len(found) > 100
    outside = {address: path for address, path in found.items() if not is_inside(address)}
    assert not outside, str(outside)


@KEPT_OR_STRIPPED
async def test_signing_in_leads_to_the_wanted_page(site: Site, sent: str) -> None:
    asked = await site.get(f"{sent}/accounts/1/?x=1", token=None)
    sign_in = urljoin(f"{PREFIX}/accounts/1/", asked.headers["location"])
    assert sign_in.startswith(f"{PREFIX}/sign-in/?next=")
    await site.get(f"{sent}/sign-in/", token=None)
    answer = await site.form(sent + sign_in.removeprefix(PREFIX), token="the-token")
    assert urljoin(sign_in, answer.headers["location"]) == f"{PREFIX}/accounts/1/?x=1"
    assert answer.headers["location"].startswith("/") == bool(sent), "some proxies add what they stripped"


@KEPT_OR_STRIPPED
@pytest.mark.parametrize("path", ["/accounts/1", "/accounts/1/?token=the-token"])
async def test_a_redirect_keeps_the_spelling_of_the_prefix(site: Site, sent: str, path: str) -> None:
    answer = await site.get(sent + path, token=None if "token" in path else "the-token")
    assert urljoin(PREFIX + path, answer.headers["location"]) == f"{PREFIX}/accounts/1/"


@pytest.mark.parametrize("query", ["", "?next=/", "?next=/other/", f"?next={PREFIX}s/"])
async def test_signing_in_never_leaves_the_prefix(site: Site, query: str) -> None:
    await site.get(f"{PREFIX}/sign-in/", token=None)
    answer = await site.form(f"{PREFIX}/sign-in/{query}", token="the-token")
    assert answer.headers["location"] == f"{PREFIX}/"


async def test_the_cookie_of_a_message_is_limited_too(site: Site) -> None:
    await site.sign_in()
    answer = await site.form(f"{PREFIX}/experiments/end/", page="none")
    [cookie] = [cookie for cookie in answer.cookies if cookie.startswith("messages=")]
    assert f"Path={PREFIX}/;" in cookie


@KEPT_OR_STRIPPED
async def test_rest_static_files_and_the_websocket_are_reached(site: Site, sent: str) -> None:
    for _ in range(2):
        assert (await site.post(f"{sent}/api/transactions/", TRANSFER)).json["outcome"] == "committed"
    following = (await site.get(f"{sent}/api/transactions/?limit=1")).json["next"]
    assert following.startswith(f"{PREFIX}/api/transactions/?")
    assert (await site.get(f"{sent}/static/favicon.svg")).status == 200
    socket = WebsocketCommunicator(
        site.application, f"{sent}/ws/live/", [(b"authorization", b"Token the-token")]
    )
    await socket.connect()
    assert (await socket.receive_output(10))["type"] == "websocket.send"
    await socket.disconnect()


def test_uploads_keep_their_limit() -> None:
    from bankweb.rest.body_limit import is_upload

    assert is_upload(f"{unquote(PREFIX)}/api/recordings/") and is_upload("/api/recordings/")


def test_the_roles_of_forms_are_found(rf: Any) -> None:
    from django.contrib.auth.models import User
    from django.http import HttpResponse

    from bankweb.identity.gate import disable_forms
    from bankweb.identity.roles import Person, Role

    for path, is_disabled in (("sign-out", False), ("experiments/end", True)):
        page = HttpResponse(f'<form method="post" action="{PREFIX}/{path}/"></form>')
        disable_forms(rf.get("/"), page, Person(User(username="ada"), Role.VIEWER))
        assert ("disabled" in page.text) == is_disabled


@pytest.mark.parametrize(
    ("token", "query", "status"),
    [("the-token", "?next=", 302), ("wrong", "?next=", 200), ("the-token", "", 200)],
)
async def test_a_proxy_signs_in_by_a_header_but_not_after_signing_out(
    site: Site, token: str, query: str, status: int
) -> None:
    answer = await site.get(f"{PREFIX}/sign-in/{query}", token=None, headers={"Bank-Sign-In": token})
    assert answer.status == status
    assert ((await site.get(f"{PREFIX}/api/nodes/", token=None)).status == 200) == (status == 302)


async def test_that_header_alone_changes_nothing(site: Site) -> None:
    answer = await site.post(
        "/api/transactions/", TRANSFER, token=None, headers={"Bank-Sign-In": "the-token"}
    )
    assert answer.status == 401


def test_a_prefix_is_a_plain_path() -> None:
    texts = "", "/", "/a/b/", "/user/josé%2Bx@uni/bank", "/uni%5Cada"
    assert list(map(parse_prefix, texts)) == ["", "", "/a/b", PREFIX, "/uni%5Cada"]
    for text in (
        "bank",
        "https://uni.example/",
        "//bank",
        "/a/../b",
        "/a?b",
        "/a;b",
        "/%0A",
        "/%25",
        "/a%2Fb",
    ):
        with pytest.raises(ValueError, match="must be a path"):
            parse_prefix(text)


def test_a_prefix_that_is_an_address_of_the_site_is_refused(settings: Any) -> None:
    from bankweb import asgi, prefix

    for settings.FORCE_SCRIPT_NAME in ("/bank", "/lab/bank", "/labs", "/people/ada/bank"):
        prefix.require_distinct(asgi.SOCKETS)
    for settings.FORCE_SCRIPT_NAME in ("/lab", "/api", "/ws", "/static/js", "/experiments", "/accounts/7"):
        with pytest.raises(ImproperlyConfigured, match="PAXOS_BANK_PREFIX"):
            prefix.require_distinct(asgi.SOCKETS)
