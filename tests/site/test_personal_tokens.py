"""Tokens that people make for their programs."""

from __future__ import annotations

import re
from typing import Any

import pytest

from tests.site.fakes import FakeBank, Site
from tests.site.test_people import add, enter

TRANSFER = {"sender": 1, "receiver": 2, "amount": 1}


@pytest.fixture(autouse=True)
def quick_passwords(settings: Any) -> None:
    settings.PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]


async def make(browser: Site, **fields: Any) -> str:
    page = await browser.form("/tokens/", **{"name": "script", "days": 3, **fields})
    assert (page.status, page.headers["cache-control"]) == (200, "no-store")
    [token] = re.findall(r"<code>(person-\w+)</code>", page.text)
    return str(token)


async def test_a_token_has_the_role_of_its_person_until_it_is_revoked(site: Site, bank: FakeBank) -> None:
    from bankweb.identity.models import Action, PersonalToken
    from bankweb.observatory.sessions import open_sockets

    for name, role, status in (("ann", "viewer", 403), ("ben", "operator", 200)):
        await add(site, name, role)
        browser, _ = await enter(site, name)
        token = await make(browser)
        program = Site(site.application)
        assert (await program.get("/api/nodes/", token=token)).status == 200
        assert (await program.post("/api/transactions/", TRANSFER, token=token)).status == status
        assert (await program.get("/admin/", token=token)).status == 403
        socket = program.live(origin="", authorization=f"Token {token}")
        assert (await socket.connect())[0]
        assert '"type":"key"' in await socket.receive_from(10)

        page = (await browser.get("/tokens/", token=None)).text
        assert token not in page, "it is shown once"
        row = await PersonalToken.objects.aget(user__username=name)
        assert token not in (row.digest, row.token_key)
        assert (await browser.form(f"/tokens/{row.digest}/revoke/")).status == 302
        assert (await program.get("/api/nodes/", token=token)).status == 401
        await open_sockets().close_ended_sessions()
        while (output := await socket.receive_output(10))["type"] != "websocket.close":
            pass
        assert output["code"] == 4401
    assert len(bank.submitted) == 1
    log = Action.objects.filter(actor="ben").values_list("command", flat=True)
    assert {"token", "token-revoke"} <= {command async for command in log}


async def test_a_token_ends_with_its_time_and_with_its_person(site: Site) -> None:
    from django.contrib.auth.models import User
    from django.utils import timezone

    from bankweb.identity.models import PersonalToken

    await add(site, "ann", "viewer")
    browser, _ = await enter(site, "ann")
    first, second = await make(browser), await make(browser)
    key = first[:15]
    await PersonalToken.objects.filter(token_key=key).aupdate(expiry=timezone.now())
    assert (await site.get("/api/nodes/", token=first)).status == 401
    assert (await site.get("/api/nodes/", token=second)).status == 200
    await User.objects.filter(username="ann").aupdate(is_active=False)
    assert (await site.get("/api/nodes/", token=second)).status == 401


async def test_only_a_person_with_a_password_makes_tokens(site: Site) -> None:
    from bankweb.identity.models import PersonalToken

    await add(site, "ann", "viewer")
    browser, _ = await enter(site, "ann")
    token = await make(browser)
    kind = {"content-type": "application/x-www-form-urlencoded"}
    for other in (token, "the-token"):
        answer = await site.request("POST", "/tokens/", b"name=x&days=1", kind, token=other)
        assert answer.status == 403
    await site.sign_in()
    assert "You signed in with the bank" in (await site.get("/tokens/", token=None)).text
    assert (await site.form("/tokens/", name="x", days=1)).status == 403
    assert await PersonalToken.objects.acount() == 1
    for wrong in ({"days": 0}, {"days": 366}, {"name": ""}):
        page = await browser.form("/tokens/", **{"name": "x", "days": 1, **wrong})
        assert 'class="errors"' in page.text
    assert await PersonalToken.objects.acount() == 1


async def test_people_see_and_revoke_their_own_tokens_only(site: Site) -> None:
    from bankweb.identity.models import PersonalToken

    await add(site, "ann", "viewer")
    await add(site, "ben", "operator")
    ann, _ = await enter(site, "ann")
    ben, _ = await enter(site, "ben")
    token = await make(ann, name="of-ann")
    assert "of-ann" not in (await ben.get("/tokens/", token=None)).text
    row = await PersonalToken.objects.aget()
    assert (await ben.form(f"/tokens/{row.digest}/revoke/")).status == 404
    assert (await site.get("/api/nodes/", token=token)).status == 200
