"""Rules that apply to every URL of the site. Most are checked on all routes of the URLconf."""

from collections.abc import Iterator

import pytest

from tests.site.fakes import FakeBank, FakeWorker, Site
from tests.site.populated import populate
from tests.site.routes import routes

ADMIN_PATHS = ("", "identity/action/", "auth/user/", "auth/user/1/change/", "auth/user/add/", "x/", "r/1/1/")
ODD_QUERY = (
    "?x=1&format=api&page=x&limit=-1&from=x&to=&t=x&at=1e9&q=%00&cluster=%ff&recording=%00&run=x&run=99999999999999999999999"
    "&after=99999999999999999999999&before=99999999999999999999999&account=99999999999999999999999"
)
type Request = tuple[str, str, dict[str, str], str | None]
"""Method, URL, headers and API token."""


async def test_unsafe_requests_without_trailing_slash_reach_their_view(site: Site) -> None:
    unsafe_routes = [
        route for route in routes() if route.unsafe_methods and route.path.endswith("/") and route.path != "/"
    ]
    assert len(unsafe_routes) > 40
    for route in unsafe_routes:
        for method in route.unsafe_methods:
            # Without a token, the access check rejects the request on behalf of the view, so nothing changes.
            without_slash = await site.request(method, route.path.rstrip("/"), token=None)
            with_slash = await site.request(method, route.path, token=None)
            for name in ("content-type", "location"):
                assert without_slash.headers.get(name) == with_slash.headers.get(name), (
                    f"{method} {route.path}"
                )
            assert without_slash.status == with_slash.status, f"{method} {route.path}"


async def test_transfer_without_trailing_slash_moves_the_money_once(site: Site, bank: FakeBank) -> None:
    response = await site.post("/api/transactions", {"sender": 1, "receiver": 2, "amount": 3})
    assert (response.status, response.json["outcome"]) == (200, "committed")
    assert (bank.balances[1], bank.balances[2]) == (7, 13)
    await site.sign_in()
    form_response = await site.form("/transactions?outcome=committed", sender=1, receiver=2, amount=3)
    assert form_response.status == 302
    assert (bank.balances[1], bank.balances[2]) == (4, 16)


async def test_get_without_trailing_slash_is_redirected(site: Site) -> None:
    response = await site.get("/api/transactions?limit=1")
    assert (response.status, response.headers["location"]) == (301, "/api/transactions/?limit=1")
    unknown_url_response = await site.post("/api/nothing", {})
    assert unknown_url_response.status == 404


@pytest.mark.long
async def test_pages_vary_on_the_htmx_request_header(site: Site) -> None:
    """Without ``Vary: HX-Request``, the Back button would show a cached fragment instead of the full page."""
    await site.sign_in()
    paths_with_fragment = set()
    for route in routes():
        if route.is_rest:
            continue
        page = await site.get(route.path, token=None)
        htmx_response = await site.get(route.path, token=None, headers={"HX-Request": "true"})
        for response in (page, htmx_response):
            assert "HX-Request" in response.headers.get("vary", ""), route.path
        if page.status == 200 and b"<html" in page.body and b"<html" not in htmx_response.body:
            paths_with_fragment.add(route.path)
    assert {
        "/",
        "/shards/clusters/1/",
        "/transactions/",
        "/benchmarks/",
        "/lab/scenarios/",
    } <= paths_with_fragment


def odd_requests(path: str) -> Iterator[Request]:
    """Unusual requests for ``path``, which none of the site's pages would send."""
    token, accept = "the-token", "accept"
    yield "GET", path, {accept: "application/json"}, token
    yield "GET", path, {accept: "nonsense, text/html;level=1;q=x"}, token
    yield "HEAD", path, {}, None
    yield "OPTIONS", path, {}, token
    yield "GET", path + ODD_QUERY, {}, None
    yield "GET", path, {"HX-Request": "true", "range": "bytes=9-1", "if-modified-since": "x"}, None


@pytest.mark.parametrize("stride", [pytest.param(1, marks=pytest.mark.deep), 3], ids=["each", "some"])
@pytest.mark.long
async def test_no_odd_request_causes_a_server_error(
    site: Site, workers: dict[int, FakeWorker], stride: int
) -> None:
    """``make deep`` sends every odd request to every URL.

    CI sends only a third of them to each URL, and which third varies from URL to URL.
    """
    example_arguments = (await populate(site, workers)).examples
    await site.sign_in()
    requests: list[Request] = []
    paths = [route.path for route in routes(example_arguments)] + [f"/admin/{path}" for path in ADMIN_PATHS]
    for number, path in enumerate(paths):
        requests += list(odd_requests(path))[number % stride :: stride]
    # Also request each route with a huge number, and with a NUL byte, as its path arguments.
    odd_paths = {
        route.path for value in (10**30, "%00") for route in routes(dict.fromkeys(example_arguments, value))
    }
    requests += [("GET", path, {}, "the-token") for path in sorted(odd_paths)]
    paths_with_content = set()
    for method, path, headers, token in requests:
        response = await site.request(method, path, headers=headers, token=token)
        assert response.status != 500, (method, path, headers, token)
        if response.status == 200 and method == "GET":
            paths_with_content.add(path)
    assert len(paths_with_content) > 80, "most URLs should respond with content"


async def test_schema_format_follows_the_accept_header(site: Site) -> None:
    for accept, content_type in (
        ("application/json", "application/json"),
        ("application/vnd.oai.openapi+json", "application/vnd.oai.openapi+json"),
        ("application/yaml", "application/yaml"),
        ("text/html", "application/vnd.oai.openapi"),
        ("*/*", "application/vnd.oai.openapi"),
    ):
        response = await site.get("/api/schema/", headers={"accept": accept})
        assert (response.status, response.headers["content-type"].split(";")[0]) == (200, content_type)
        if "json" in content_type:
            assert response.json["openapi"].startswith("3")


async def test_admin_site_accepts_the_api_token_header(site: Site) -> None:
    from django.contrib.contenttypes.models import ContentType

    ContentType.objects.clear_cache()  # the cache may hold rows from another test's database
    page = await site.get("/admin/")
    assert (page.status, "Site administration" in page.text) == (200, True)
    body = b"username=ann&usable_password=false&_save=Save"
    headers = {"content-type": "application/x-www-form-urlencoded"}
    response = await site.request("POST", "/admin/auth/user/add/", body, headers)
    assert response.status == 302, "the admin site logs who made a change, so the token needs a user"
