"""People of ``/admin/``: how they sign in, and what their role lets them do on pages and over REST."""

from __future__ import annotations

import re
from typing import Any
from urllib.parse import urlencode

import pytest

from tests.site.fakes import Answer, FakeBank, FakeWorker, Site
from tests.site.populated import populate
from tests.site.routes import routes

FORM = {"content-type": "application/x-www-form-urlencoded"}


@pytest.fixture(autouse=True)
def quick_passwords(settings: Any) -> None:
    settings.PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]


async def add(site: Site, name: str, role: str) -> None:
    """Make a person as an admin does it, in ``/admin/``."""
    from django.contrib.auth.models import Group
    from django.contrib.contenttypes.models import ContentType

    ContentType.objects.clear_cache()  # of the database of another test
    fields = {"username": name, "usable_password": "true", "password1": "abc-9-abc", "password2": "abc-9-abc"}
    if role == "admin":
        fields["is_superuser"] = "on"
    elif role:
        fields["groups"] = str((await Group.objects.aget(name=role)).pk)
    answer = await site.request("POST", "/admin/auth/user/add/", urlencode(fields).encode(), FORM)
    assert answer.status == 302, answer.text


async def enter(site: Site, name: str, password: str = "abc-9-abc") -> tuple[Site, Answer]:
    """Sign in on the site's own page, with another browser."""
    browser = Site(site.application)
    page = await browser.get("/sign-in/?next=/transactions/", token=None)
    secret = page.text.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
    fields = {
        "csrfmiddlewaretoken": secret,
        "username": name,
        "password": password,
        "next": "/transactions/",
    }
    return browser, await browser.request("POST", "/sign-in/", urlencode(fields).encode(), FORM, token=None)


async def test_people_sign_in_with_the_password_of_the_admin_page(site: Site) -> None:
    for role in ("viewer", "operator", "admin"):
        await add(site, f"one-{role}", role)
        browser, answer = await enter(site, f"one-{role}")
        assert (answer.status, answer.headers["location"]) == (302, "/transactions/")
        page = await browser.get("/transactions/", token=None)
        assert f"signed in as one-{role}, {role}" in page.text
        assert (await browser.get("/admin/", token=None)).status == (200 if role == "admin" else 403)


async def test_a_wrong_password_and_a_person_without_a_role_are_refused(site: Site) -> None:
    await add(site, "ann", "viewer")
    await add(site, "ben", "")
    for name, password, why in (
        ("ann", "wrong", "no such name with this password"),
        ("eve", "abc-9-abc", "no such name with this password"),
        ("ben", "abc-9-abc", "ben has no role yet"),
    ):
        browser, answer = await enter(site, name, password)
        assert answer.status == 403
        assert why in answer.text
        assert (await browser.get("/", token=None)).status == 302


async def test_what_an_admin_changes_holds_at_once(site: Site) -> None:
    from django.contrib.auth.models import Group, User

    from bankweb.observatory.sessions import open_sockets

    await add(site, "ann", "viewer")
    browser, _ = await enter(site, "ann")
    socket = browser.live()
    assert (await socket.connect())[0]
    assert '"type":"key"' in await socket.receive_from(10)
    transfer = urlencode({"sender": 1, "receiver": 2, "amount": 1}).encode()
    refused = await browser.request("POST", "/transactions/", transfer, FORM, token=None)
    assert refused.status == 403
    assert "ann is a viewer; this needs an operator" in refused.text
    ann = await User.objects.aget(username="ann")
    await ann.groups.aset([await Group.objects.aget(name="operator")])
    assert (await browser.form("/transactions/", sender=1, receiver=2, amount=1)).status == 302
    await User.objects.filter(username="ann").aupdate(is_active=False)
    assert (await browser.get("/", token=None)).status == 302
    await open_sockets().close_ended_sessions()
    while (output := await socket.receive_output(10))["type"] != "websocket.close":
        pass
    assert output["code"] == 4401


async def test_the_token_stays_an_admin_whatever_became_of_its_row(site: Site) -> None:
    from django.contrib.auth.models import Group, User

    await site.sign_in()
    row = await User.objects.aget(username="local")
    row.is_superuser = row.is_active = False
    row.set_password("abc-9-abc")
    await row.asave()
    await row.groups.aadd(await Group.objects.aget(name="viewer"))
    assert (await site.get("/", token=None)).status == 302
    await site.sign_in()
    assert "signed in as local, admin" in (await site.get("/", token=None)).text
    assert (await site.get("/admin/", token=None)).status == 200
    _, answer = await enter(site, "local")
    assert answer.status == 403, "who had that password had fewer rights"


async def test_a_viewer_is_refused_over_rest_in_the_form_of_all_errors(site: Site, bank: FakeBank) -> None:
    await add(site, "ann", "viewer")
    browser, _ = await enter(site, "ann")
    transfer = {"sender": 1, "receiver": 2, "amount": 1}
    answer = await browser.post("/api/transactions/", transfer, token=None)
    assert answer.headers["content-type"] == "application/problem+json"
    assert (answer.status, answer.json["code"]) == (403, "forbidden")
    assert answer.json["detail"] == "ann is a viewer; this needs an operator"
    assert not bank.submitted


@pytest.mark.long
async def test_pages_disable_all_that_a_viewer_may_not_send(
    site: Site, workers: dict[int, FakeWorker]
) -> None:
    examples = (await populate(site, workers)).examples
    await add(site, "ann", "viewer")
    browser, _ = await enter(site, "ann")
    disabled = 0
    for route in routes(examples):
        if route.is_rest:
            continue
        page = await browser.get(route.path, token=None)
        if page.status != 200 or "text/html" not in page.headers["content-type"]:
            continue
        for form in re.findall(r"<form\b.*?</form>", page.text, re.DOTALL):
            tag, _, rest = form.partition(">")
            if 'method="post"' not in tag or re.search(r'action="/(sign-|tokens/)', tag):
                continue
            assert rest.startswith('<fieldset class="not-allowed" disabled title="ann is a viewer;'), form
            disabled += 1
        outside = re.sub(r"<form\b.*?</form>", "", page.text, flags=re.DOTALL)
        assert "hx-post" not in outside, route.path
    assert disabled > 40


async def test_the_action_log_names_who_did_it(site: Site, workers: dict[int, FakeWorker]) -> None:
    from bankweb.identity.models import Action

    await add(site, "ann", "operator")
    browser, _ = await enter(site, "ann")
    await browser.form("/nodes/2/fail/")
    await browser.form("/reset/")
    logged = [row async for row in Action.objects.filter(actor="ann").values_list("command", flat=True)]
    assert {"sign-in", "fail", "reset"} <= set(logged)
