"""Rules that hold for every address of the site, checked on the whole URL table."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.site.fakes import FakeBank, FakeWorker, Site
from tests.site.populated import populate
from tests.site.routes import routes

ADMIN = ("", "identity/action/", "auth/user/", "auth/user/1/change/", "auth/user/add/", "x/", "r/1/1/")
ODD_QUERY = (
    "?x=1&format=api&page=x&limit=-1&from=x&to=&t=x&at=1e9&q=%00&cluster=%ff&recording=%00&run=x&run=99999999999999999999999"
    "&after=99999999999999999999999&before=99999999999999999999999&account=99999999999999999999999"
)
Request = tuple[str, str, dict[str, str], str | None]


async def test_unsafe_requests_without_the_last_slash_reach_their_view(site: Site) -> None:
    unsafe = [
        route for route in routes() if route.unsafe_methods and route.path.endswith("/") and route.path != "/"
    ]
    assert len(unsafe) > 40
    for route in unsafe:
        for method in route.unsafe_methods:
            # Without a token the gate answers for the view that was found; nothing is carried out.
            answer = await site.request(method, route.path.rstrip("/"), token=None)
            whole = await site.request(method, route.path, token=None)
            for name in ("content-type", "location"):
                assert answer.headers.get(name) == whole.headers.get(name), f"{method} {route.path}"
            assert answer.status == whole.status, f"{method} {route.path}"


async def test_a_transfer_without_the_last_slash_moves_the_money_once(site: Site, bank: FakeBank) -> None:
    answer = await site.post("/api/transactions", {"sender": 1, "receiver": 2, "amount": 3})
    assert (answer.status, answer.json["outcome"]) == (200, "committed")
    assert (bank.balances[1], bank.balances[2]) == (7, 13)
    await site.sign_in()
    form = await site.form("/transactions?outcome=committed", sender=1, receiver=2, amount=3)
    assert form.status == 302
    assert (bank.balances[1], bank.balances[2]) == (4, 16)


async def test_get_without_the_last_slash_is_redirected(site: Site) -> None:
    answer = await site.get("/api/transactions?limit=1")
    assert (answer.status, answer.headers["location"]) == (301, "/api/transactions/?limit=1")
    missing = await site.post("/api/nothing", {})
    assert missing.status == 404


@pytest.mark.long
async def test_pages_that_answer_htmx_with_a_fragment_say_so_to_caches(site: Site) -> None:
    """Else Back shows the fragment, without header and style."""
    await site.sign_in()
    fragments = set()
    for route in routes():
        if route.is_rest:
            continue
        page = await site.get(route.path, token=None)
        part = await site.get(route.path, token=None, headers={"HX-Request": "true"})
        for answer in (page, part):
            assert "HX-Request" in answer.headers.get("vary", ""), route.path
        if page.status == 200 and b"<html" in page.body and b"<html" not in part.body:
            fragments.add(route.path)
    assert {"/", "/shards/", "/redistributions/", "/transactions/", "/benchmarks/", "/lab/"} <= fragments


def odd_requests(path: str) -> Iterator[Request]:
    """Method, address, headers and token of requests that no page makes."""
    token, accept = "the-token", "accept"
    yield "GET", path, {accept: "application/json"}, token
    yield "GET", path, {accept: "nonsense, text/html;level=1;q=x"}, token
    yield "HEAD", path, {}, None
    yield "OPTIONS", path, {}, token
    yield "GET", path + ODD_QUERY, {}, None
    yield "GET", path, {"HX-Request": "true", "range": "bytes=9-1", "if-modified-since": "x"}, None


@pytest.mark.parametrize("every", [pytest.param(1, marks=pytest.mark.deep), 3], ids=["each", "some"])
@pytest.mark.long
async def test_no_request_for_any_address_makes_the_site_fail(
    site: Site, workers: dict[int, FakeWorker], every: int
) -> None:
    """``make deep`` sends each odd request to each address, ``make test`` a third, others to each address."""
    examples = (await populate(site, workers)).examples
    await site.sign_in()
    asked: list[Request] = []
    paths = [route.path for route in routes(examples)] + [f"/admin/{path}" for path in ADMIN]
    for number, path in enumerate(paths):
        asked += list(odd_requests(path))[number % every :: every]
    odd = {route.path for value in (10**30, "%00") for route in routes(dict.fromkeys(examples, value))}
    asked += [("GET", path, {}, "the-token") for path in sorted(odd)]
    answered = set()
    for number, (method, path, headers, token) in enumerate(asked):
        if number % 50 == 0:
            for worker in workers.values():
                await worker.report()  # one that says nothing is taken as down
        answer = await site.request(method, path, headers=headers, token=token)
        assert answer.status != 500, (method, path, headers, token)
        if answer.status == 200 and method == "GET":
            answered.add(path)
    assert len(answered) > 80, "most addresses have something to show"


async def test_the_schema_comes_as_what_is_accepted(site: Site) -> None:
    for accept, expected in (
        ("application/json", "application/json"),
        ("application/vnd.oai.openapi+json", "application/vnd.oai.openapi+json"),
        ("application/yaml", "application/yaml"),
        ("text/html", "application/vnd.oai.openapi"),
        ("*/*", "application/vnd.oai.openapi"),
    ):
        answer = await site.get("/api/schema/", headers={"accept": accept})
        assert (answer.status, answer.headers["content-type"].split(";")[0]) == (200, expected)
        if "json" in expected:
            assert answer.json["openapi"].startswith("3")


async def test_the_admin_takes_the_token_of_the_header(site: Site) -> None:
    from django.contrib.contenttypes.models import ContentType

    ContentType.objects.clear_cache()  # of the database of another test
    page = await site.get("/admin/")
    assert (page.status, "Site administration" in page.text) == (200, True)
    body = b"username=ann&usable_password=false&_save=Save"
    kind = {"content-type": "application/x-www-form-urlencoded"}
    added = await site.request("POST", "/admin/auth/user/add/", body, kind)
    assert added.status == 302, "who changed it is written down, so there has to be a user"
