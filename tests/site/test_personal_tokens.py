"""Personal API tokens, which users create for their programs."""

import asyncio
import html
import re
from pathlib import Path
from typing import Any

import pytest

from tests.site.fakes import FakeBank, Site, until
from tests.site.test_people import create_user, sign_in_with_password

TRANSFER = {"sender": 1, "receiver": 2, "amount": 1}


@pytest.fixture(autouse=True)
def fast_password_hasher(settings: Any) -> None:
    settings.PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]


async def create_token(browser: Site, **fields: Any) -> str:
    page = await browser.form("/tokens/", **{"name": "script", "days": 3, **fields})
    assert (page.status, page.headers["cache-control"]) == (200, "no-store")
    [token] = re.findall(r"<code>(person-\w+)</code>", page.text)
    return str(token)


async def test_token_has_the_role_of_its_user_until_it_is_revoked(site: Site, bank: FakeBank) -> None:
    from bankweb.identity.models import Action, PersonalToken

    for name, role, transfer_status in (("ann", "viewer", 403), ("ben", "operator", 200)):
        await create_user(site, name, role)
        browser, _ = await sign_in_with_password(site, name)
        token = await create_token(browser)
        program = Site(site.application)
        assert (await program.get("/api/nodes/", token=token)).status == 200
        assert (await program.post("/api/transactions/", TRANSFER, token=token)).status == transfer_status
        assert (await program.get("/admin/", token=token)).status == 403
        socket = program.live(origin="", authorization=f"Bearer {token}")
        assert (await socket.connect())[0]
        assert '"type":"key"' in await socket.receive_from(10)  # the live feed starts with a keyframe

        page = (await browser.get("/tokens/", token=None)).text
        assert token not in page, "a token is shown only when it is created"
        stored_token = await PersonalToken.objects.aget(user__username=name)
        assert token not in (stored_token.digest, stored_token.token_key)
        assert (await browser.form(f"/tokens/{stored_token.digest}/revoke/")).status == 302
        assert (await program.get("/api/nodes/", token=token)).status == 401
        while (output := await socket.receive_output(10))["type"] != "websocket.close":
            pass
        assert output["code"] == 4401  # the websocket counterpart of HTTP 401
    assert len(bank.submitted) == 1
    logged_commands = Action.objects.filter(actor="ben").values_list("command", flat=True)
    assert {"token", "token-revoke"} <= {command async for command in logged_commands}


async def test_token_stops_working_when_it_expires_or_its_user_is_deactivated(site: Site) -> None:
    from django.contrib.auth.models import User
    from django.utils import timezone

    from bankweb.identity.models import PersonalToken

    await create_user(site, "ann", "viewer")
    browser, _ = await sign_in_with_password(site, "ann")
    first_token, second_token = await create_token(browser), await create_token(browser, name="other")
    token_key = first_token[:15]  # the database stores this prefix
    await PersonalToken.objects.filter(token_key=token_key).aupdate(expiry=timezone.now())
    assert (await site.get("/api/nodes/", token=first_token)).status == 401
    assert (await site.get("/api/nodes/", token=second_token)).status == 200
    await create_token(browser)
    assert await PersonalToken.objects.acount() == 2, "a new token removes the expired ones"
    await User.objects.filter(username="ann").aupdate(is_active=False)
    assert (await site.get("/api/nodes/", token=second_token)).status == 401


@pytest.mark.parametrize("way", ["people", "inactive", "no group", "group deleted", "unnoticed"])
async def test_access_that_is_given_again_revives_no_token_and_no_session(site: Site, way: str) -> None:
    from django.contrib.auth.models import Group, User

    await create_user(site, "ann", "viewer")
    await create_user(site, "ben", "operator")
    ann, ben = [(await sign_in_with_password(site, name))[0] for name in ("ann", "ben")]
    tokens = [await create_token(ann), await create_token(ben)]
    sockets = [ann.live(), Site(site.application).live(origin="", authorization=f"Token {tokens[0]}")]
    for socket in sockets:
        assert (await socket.connect())[0] and '"type":"key"' in await socket.receive_from(10)
    await site.sign_in()
    user = await User.objects.aget(username="ann")
    if way == "people":
        await site.form(f"/people/{user.pk}/", role="nobody")
    elif way == "inactive":
        user.is_active = False
        await user.asave()
    elif way == "no group":
        await user.groups.aclear()
    elif way == "group deleted":
        await Group.objects.filter(name="viewer").adelete()
    else:
        await User.objects.filter(pk=user.pk).aupdate(is_active=False)
    await site.form(f"/people/{user.pk}/", role="viewer")
    assert [(await site.get("/api/nodes/", token=token)).status for token in tokens] == [401, 200]
    assert [(await browser.get("/help/", token=None)).status for browser in (ann, ben)] == [302, 200]
    for socket in sockets:
        while (output := await socket.receive_output(10))["type"] != "websocket.close":
            pass
        assert output["code"] == 4401
    assert (await sign_in_with_password(site, "ann"))[1].status == 302


async def test_another_role_keeps_tokens_and_sessions(site: Site) -> None:
    from django.contrib.auth.models import User

    await create_user(site, "ann", "admin")
    browser, _ = await sign_in_with_password(site, "ann")
    token = await create_token(browser)
    await site.sign_in()
    for role in ("viewer", "operator", "admin"):
        await site.form(f"/people/{(await User.objects.aget(username='ann')).pk}/", role=role)
        assert (await site.get("/api/nodes/", token=token)).status == 200
        assert (await browser.get("/help/", token=None)).status == 200


async def test_creating_a_token_requires_a_password_session_and_valid_fields(site: Site) -> None:
    from bankweb.identity.models import PersonalToken

    await create_user(site, "ann", "viewer")
    browser, _ = await sign_in_with_password(site, "ann")
    token = await create_token(browser)
    form_headers = {"content-type": "application/x-www-form-urlencoded"}
    for api_token in (token, "the-token"):  # a personal token, and the bank's own token
        answer = await site.request("POST", "/tokens/", b"name=x&days=1", form_headers, token=api_token)
        assert answer.status == 403
    await site.sign_in()  # with the bank's token, not with a password
    assert (await site.get("/tokens/", token=None)).headers["location"] == "/people/"
    assert (await site.form("/tokens/", name="x", days=1)).status == 403
    assert await PersonalToken.objects.acount() == 1
    for invalid_fields in ({"days": 0}, {"days": 366}, {"name": ""}):
        page = await browser.form("/tokens/", **{"name": "x", "days": 1, **invalid_fields})
        assert 'class="errors"' in page.text
    assert await PersonalToken.objects.acount() == 1


async def test_users_see_and_revoke_only_their_own_tokens(site: Site) -> None:
    from bankweb.identity.models import PersonalToken

    await create_user(site, "ann", "viewer")
    await create_user(site, "ben", "operator")
    ann_browser, _ = await sign_in_with_password(site, "ann")
    ben_browser, _ = await sign_in_with_password(site, "ben")
    token = await create_token(ann_browser, name="of-ann")
    assert "of-ann" not in (await ben_browser.get("/tokens/", token=None)).text
    stored_token = await PersonalToken.objects.aget()
    assert (await ben_browser.form(f"/tokens/{stored_token.digest}/revoke/")).status == 404
    assert (await site.get("/api/nodes/", token=token)).status == 200


@pytest.mark.parametrize("name", ["the bank's folder", "\udcdcbung 100%"], ids=["UTF-8", "Latin-1"])
@pytest.mark.parametrize(("variable", "token"), [("", "from the file"), ("given", "given")])
async def test_the_line_on_the_page_reads_the_banks_token(
    site: Site,
    settings: Any,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    variable: str,
    token: str,
    name: str,
) -> None:
    await site.sign_in()
    settings.BANK_DATA = folder = tmp_path / name
    folder.mkdir()
    (folder / "token").write_text("from the file\n")
    monkeypatch.setenv("PAXOS_BANK_TOKEN", variable)
    line = html.unescape(re.search(r"curl -H[^<]*", (await site.get("/people/", token=None)).text)[0])
    shell = await asyncio.create_subprocess_shell(
        f'curl() {{ printf %s "$2"; }}; {line}', stdout=asyncio.subprocess.PIPE
    )
    assert (await shell.communicate())[0].decode() == f"Authorization: Token {token}"


async def test_requests_share_a_query_only_if_it_begins_after_they_arrived(site: Site, monkeypatch) -> None:
    from bankweb.identity import personal_tokens

    async def read(*_: object) -> object:
        queries.append(asyncio.get_running_loop().create_future())
        return await queries[-1]

    queries = []
    monkeypatch.setattr(personal_tokens.store, "read", read)
    together = asyncio.gather(*(personal_tokens.holder_of("person-a") for _ in range(3)))
    await until(lambda: queries)
    after_revoking = asyncio.create_task(personal_tokens.holder_of("person-a"))
    await until(lambda: len(queries) == 2)
    queries[0].set_result("ann")
    queries[1].set_result(None)
    assert (await together, await after_revoking) == (["ann"] * 3, None)
