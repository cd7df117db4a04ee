"""Access control of the site: the bank's token, sessions, CSRF protection and security headers.

The test client ``site`` sends the valid token, "the-token", unless a call overrides it with ``token=``.
"""

import re
from typing import Any
from urllib.parse import urlencode

import pytest

from tests.site.fakes import FakeBank, FakeWorker, Site
from tests.site.routes import routes

PUBLIC_PATHS = {"/api/health/live/", "/api/health/ready/", "/sign-in/", "/books/"}
"""The last one asks for the bank's secret itself (``test_books.py``)."""


async def test_every_path_requires_authentication_unless_listed_as_public(site: Site) -> None:
    paths = [*(route.path for route in routes()), "/admin/"]
    assert len(paths) > 35
    for path in paths:
        for method in ("GET", "POST"):
            answer = await site.request(method, path, token=None)
            if path in PUBLIC_PATHS:
                assert answer.status not in (401, 302), path
            elif path.startswith("/api/"):
                assert answer.status == 401, path
                assert answer.headers["www-authenticate"] == "Token"
                assert answer.headers["content-type"] == "application/problem+json"
            else:
                assert answer.status == 302, path
                assert answer.headers["location"].startswith("/sign-in/?next="), path


async def test_wrong_token_is_refused_even_with_a_session(site: Site) -> None:
    await site.sign_in()
    for token in ("wrong", "the-toke", "the-token2", "ä"):
        answer = await site.get("/api/nodes/", token=token)
        assert answer.status == 401
        assert "neither this bank's token" in answer.json["detail"]
    bearer_answer = await site.get("/api/nodes/", token=None, headers={"authorization": "Bearer of-a-proxy"})
    assert bearer_answer.status == 200  # it is no token of this site, so the session is used


@pytest.mark.parametrize("scheme", ["Bearer", "bearer", "Token"])
async def test_bearer_is_accepted_wherever_token_is(site: Site, scheme: str) -> None:
    headers = {"authorization": f"{scheme} the-token"}
    for path in ("/api/nodes/", "/api/metrics/", "/help/"):
        assert (await site.get(path, token=None, headers=headers)).status == 200
    transfer = {"sender": 1, "receiver": 2, "amount": 1}
    assert (await site.post("/api/transactions/", transfer, token=None, headers=headers)).status == 200
    socket = site.live(origin="", **headers)
    assert (await socket.connect())[0] and '"type":"key"' in await socket.receive_from(10)
    await socket.disconnect(timeout=10)
    wrong = await site.get("/api/nodes/", token=None, headers={"authorization": f"{scheme} wrong"})
    assert wrong.status == 401 and "neither this bank's token" in wrong.json["detail"]


async def test_token_in_the_url_opens_a_session_and_is_removed_by_a_redirect(site: Site) -> None:
    answer = await site.get("/transactions/?token=the-token&outcome=aborted", token=None)
    assert (answer.status, answer.headers["location"]) == (302, "/transactions/?outcome=aborted")
    [session_cookie] = [cookie for cookie in answer.cookies if cookie.startswith("bank_session_")]
    assert "HttpOnly" in session_cookie
    assert "SameSite=Lax" in session_cookie
    page = await site.get("/transactions/?outcome=aborted", token=None)
    assert page.status == 200


@pytest.mark.parametrize("path", ["/?token=wrong", "/?token="])
async def test_wrong_token_in_the_url_opens_no_session(site: Site, path: str) -> None:
    answer = await site.get(path, token=None)
    assert answer.headers["location"].startswith("/sign-in/")
    assert not [cookie for cookie in answer.cookies if cookie.startswith("bank_session_")]


async def test_token_in_an_api_url_is_not_accepted(site: Site) -> None:
    assert (await site.get("/api/nodes/?token=the-token", token=None)).status == 401


async def test_redirect_that_removes_the_token_stays_on_this_site(site: Site) -> None:
    answer = await site.get("//evil.example/?token=the-token", token=None)
    assert not answer.headers.get("location", "/").startswith("//")


async def test_sign_in_form_checks_the_token_and_redirects_only_within_the_site(site: Site) -> None:
    form_headers = {"content-type": "application/x-www-form-urlencoded"}

    async def submit_form(token: str, target: str) -> Any:
        page = await site.get("/sign-in/", token=None)
        csrf_token = page.text.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
        body = f"csrfmiddlewaretoken={csrf_token}&token={token}&next={target}".encode()
        return await site.request("POST", "/sign-in/", body, form_headers, token=None)

    wrong_token_answer = await submit_form("nope", "/transactions/")
    assert wrong_token_answer.status == 403
    assert "not the token" in wrong_token_answer.text
    assert "not the token" not in (await submit_form("", "/transactions/")).text
    foreign_target_answer = await submit_form("the-token", "https://evil.example/")
    assert foreign_target_answer.headers["location"] == "/"
    valid_answer = await submit_form("the-token", "/transactions/")
    assert (valid_answer.status, valid_answer.headers["location"]) == (302, "/transactions/")
    assert (await site.get("/", token=None)).status == 200


async def test_sign_out_ends_the_session(site: Site) -> None:
    await site.sign_in()
    answer = await site.form("/sign-out/")
    assert answer.headers["location"] == "/sign-in/"
    assert (await site.get("/", token=None)).status == 302


async def test_session_needs_the_csrf_token_to_change_anything(site: Site, bank: FakeBank) -> None:
    await site.sign_in()
    transfer = {"sender": 1, "receiver": 2, "amount": 1}
    refusal = await site.post("/api/transactions/", transfer, token=None)
    assert refusal.status == 403
    assert refusal.headers["content-type"] == "application/problem+json"
    body = b"sender=1&receiver=2&amount=1"
    form_headers = {"content-type": "application/x-www-form-urlencoded"}
    assert (await site.request("POST", "/transactions/", body, form_headers, token=None)).status == 403
    assert (await site.request("POST", "/reset/", b"", form_headers, token=None)).status == 403
    assert not bank.submitted
    page = await site.get("/reset/", token=None)
    csrf_token = page.text.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
    answer = await site.post("/api/transactions/", transfer, token=None, headers={"X-CSRFToken": csrf_token})
    assert answer.status == 200


async def test_every_kind_of_answer_has_security_headers(site: Site) -> None:
    await site.sign_in()
    for path in ("/", "/api/nodes/", "/api/nope/", "/nope/", "/static/css/base.css", "/api/transactions/x/"):
        answer = await site.get(path)
        policy = answer.headers["content-security-policy"]
        assert "default-src 'self'" in policy, path
        assert "unsafe" not in policy, path
        assert "frame-ancestors 'none'" in policy
        assert answer.headers["x-content-type-options"] == "nosniff"
        assert answer.headers["x-frame-options"] == "DENY"
        assert answer.headers["referrer-policy"] == "same-origin"


async def test_csp_nonce_is_new_each_time_and_matches_the_page(site: Site) -> None:
    nonces = set()
    for _ in range(2):
        answer = await site.get("/help/")
        [nonce] = set(re.findall(r'nonce="([^"]+)"', answer.text))
        assert f"'nonce-{nonce}'" in answer.headers["content-security-policy"]
        nonces.add(nonce)
    assert len(nonces) == 2


async def test_foreign_host_name_is_refused(site: Site) -> None:
    for path in ("/", "/api/nodes/", "/api/health/live/"):
        answer = await site.get(path, headers={"host": "evil.example"})
        assert answer.status == 400, path


async def test_static_files_need_no_sign_in(site: Site) -> None:
    answer = await site.get("/static/css/base.css", token=None)
    assert answer.status == 200
    assert answer.headers["content-type"].startswith("text/css")
    revalidation = await site.get(
        "/static/css/base.css", token=None, headers={"if-modified-since": answer.headers["last-modified"]}
    )
    assert (revalidation.status, revalidation.body) == (304, b"")
    assert (await site.get("/static/../manage.py", token=None)).status in (302, 404)


async def test_htmx_request_without_a_session_redirects_the_whole_page_to_sign_in(site: Site) -> None:
    htmx_headers = {"HX-Request": "true", "HX-Current-URL": "http://localhost/lab/?seed=7#at=3"}
    answer = await site.get("/", token=None, headers=htmx_headers)
    assert (answer.status, answer.headers["hx-redirect"]) == (401, "/sign-in/?next=%2Flab%2F%3Fseed%3D7#at=3")


@pytest.mark.parametrize(
    ("referer", "back"),
    [
        ("http://localhost/transactions/?account=7", "/transactions/?account=7"),
        ("http://evil.example/transactions/", "/"),
        ("http://localhost//evil.example/", "/evil.example/"),
        ("", "/"),
    ],
)
async def test_refused_form_leads_back_to_its_page(site: Site, referer: str, back: str) -> None:
    """``back`` is the URL to which the user should return.

    Without a session, the user returns there after signing in. If the session is newer than the form, the
    CSRF check fails, and the error page links there.
    """
    headers = {"content-type": "application/x-www-form-urlencoded", "referer": referer}
    redirect = await site.request("POST", "/transactions/", b"sender=1", headers, token=None)
    assert redirect.headers["location"] == f"/sign-in/?{urlencode({'next': back})}&unsent=1"
    assert "did nothing and paid nothing" in (await site.get(redirect.headers["location"], token=None)).text
    await site.sign_in()
    refusal = await site.request("POST", "/transactions/", b"sender=1", headers, token=None)
    assert refusal.status == 403
    assert f'href="{back}">Back to the form</a>' in refusal.text
    assert 'data-page="error"' in refusal.text, "the requested page's scripts would fail on the error page"


async def test_transfer_form_sent_without_a_session_is_filled_in_again_after_sign_in(site: Site) -> None:
    form_headers = {"content-type": "application/x-www-form-urlencoded", "referer": "http://localhost/"}
    redirect = await site.request(
        "POST", "/transactions/", b"sender=1&receiver=2&amount=3", form_headers, token=None
    )
    prefilled_form_url = "/transactions/?sender=1&receiver=2&amount=3"
    assert redirect.headers["location"] == f"/sign-in/?{urlencode({'next': prefilled_form_url})}&unsent=1"


async def test_audit_log_is_read_only(site: Site, workers: dict[int, FakeWorker]) -> None:
    await site.post("/api/nodes/2/fail/")
    await site.sign_in()
    page = await site.get("/admin/identity/action/", token=None)
    assert page.status == 200
    assert "fail" in page.text
    assert (await site.get("/admin/identity/action/add/", token=None)).status == 403


async def test_api_requests_with_a_token_bypass_djangos_handler(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Django's handler costs two tasks and a switch to a thread for each request.

    Requests that bypass it must still send the ``request_finished`` signal.
    """
    from django.core.handlers.asgi import ASGIHandler
    from django.core.signals import request_finished

    paths_through_django: list[str] = []
    finished_signals: list[object] = []
    original_handle = ASGIHandler.handle

    async def spy_on_handle(
        self: ASGIHandler, scope: dict[str, object], receive: object, send: object
    ) -> None:
        paths_through_django.append(str(scope["path"]))
        await original_handle(self, scope, receive, send)

    def on_request_finished(sender: object, **_: object) -> None:
        finished_signals.append(sender)

    monkeypatch.setattr(ASGIHandler, "handle", spy_on_handle)
    request_finished.connect(on_request_finished)
    try:
        assert (await site.get("/api/clusters/")).status == 200
        assert (await site.post("/api/transactions/", {})).status == 400
        assert (await site.get("/api/clusters/", token="wrong")).status == 401
        assert (paths_through_django, len(finished_signals)) == ([], 3)
        await site.sign_in()
        assert (await site.get("/api/clusters/", token=None)).status == 200
        assert paths_through_django == ["/", "/api/clusters/"]
    finally:
        request_finished.disconnect(on_request_finished)


@pytest.mark.long
async def test_openapi_document_offers_either_scheme(site: Site) -> None:
    document = (await site.get("/api/schema/", headers={"accept": "application/vnd.oai.openapi+json"})).json
    assert document["components"]["securitySchemes"]["bearer"]["scheme"] == "bearer"
    assert document["paths"]["/api/nodes/"]["get"]["security"] == [{"token": []}, {"bearer": []}]
