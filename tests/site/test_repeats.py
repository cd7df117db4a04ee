"""Any form takes effect once, however often a browser sends it before it has got an answer."""

import asyncio
import re
from typing import Any

import pytest
from django.core.files.base import ContentFile
from django.test.client import BOUNDARY, MULTIPART_CONTENT, encode_multipart

from tests.site.fakes import Answer, Site
from tests.site.test_people import create_user, sign_in_with_password

PAGE = {"accept": "text/html"}
HTMX = {"hx-request": "true"}


@pytest.fixture
def switched(site: Site, monkeypatch: pytest.MonkeyPatch) -> list[bool]:
    """Each use of the switch for ambient traffic, which stands for any button."""
    from bankweb.ledger.background.ambient import ambient

    uses: list[bool] = []

    async def switch(*, on: bool, actor: str) -> None:
        uses.append(on)
        await asyncio.sleep(0.05)

    monkeypatch.setattr(ambient(), "switch", switch)
    return uses


async def open_page(site: Site, path: str = "/reset/") -> str:
    return str((await site.get(path, token=None, headers=PAGE)).text)


async def unheard(site: Site, path: str, headers: dict[str, str], **fields: Any) -> Answer:
    """Send a form whose answer does not reach the browser."""
    twin = Site(site.application)
    twin.cookies = dict(site.cookies)
    return await twin.form(path, headers, **fields)


@pytest.mark.parametrize("headers", [PAGE, HTMX], ids=["page", "htmx"])
async def test_a_form_runs_again_only_after_the_browser_has_heard_its_answer(
    site: Site, switched: list[bool], headers: dict[str, str]
) -> None:
    await site.sign_in()
    await open_page(site)
    await asyncio.gather(*(unheard(site, "/ambient/", headers, on=1) for _ in range(2)))
    told = (await site.form("/ambient/", headers, on=1)).text
    if headers == PAGE:
        told = await open_page(site)
        assert "not done again" in told
    assert switched == [True] and told.count("Ambient traffic is on") == 1

    await unheard(site, "/ambient/", headers, on=1)
    await unheard(site, "/ambient/", headers, on=0)
    assert switched == [True, True, False]


@pytest.mark.parametrize("headers", [PAGE, PAGE | HTMX], ids=["page", "htmx"])
async def test_a_poll_in_another_tab_is_no_answer(
    site: Site, switched: list[bool], headers: dict[str, str]
) -> None:
    await site.sign_in()
    await open_page(site)
    await unheard(site, "/ambient/", headers, on=1)
    await site.get("/transactions/", token=None, headers=PAGE | HTMX)
    assert (await site.form("/shards/move/effect/", PAGE | HTMX, accounts="")).status == 200
    await site.form("/ambient/", headers, on=1)
    assert switched == [True]


async def test_two_people_do_not_share_an_answer(site: Site, switched: list[bool]) -> None:
    for browser in (site, Site(site.application)):
        await browser.sign_in()
        await open_page(browser)
        await browser.form("/ambient/", PAGE, on=1)
    assert switched == [True, True]


async def test_a_corrected_file_of_the_same_name_and_size_is_no_repeat(site: Site, settings: Any) -> None:
    await site.sign_in()
    await open_page(site)
    previews = set()
    for text in (b"1,2,3\n", b"1,2,4\n"):
        token = site.cookies[settings.CSRF_COOKIE_NAME]
        fields = {"file": ContentFile(text, "pay.csv"), "key": "k", "csrfmiddlewaretoken": token}
        body, headers = encode_multipart(BOUNDARY, fields), PAGE | {"content-type": MULTIPART_CONTENT}
        answer = await site.request("POST", "/transactions/bulk/", body, headers, token=None)
        previews.add(answer.headers["location"])
    assert len(previews) == 2


async def test_a_double_click_shows_one_token_and_a_reload_makes_none(site: Site, settings: Any) -> None:
    from bankweb.identity.models import PersonalToken

    settings.PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
    await create_user(site, "ann", "viewer")
    browser, _ = await sign_in_with_password(site, "ann")
    await open_page(browser, "/tokens/")
    clicks = await asyncio.gather(*(unheard(browser, "/tokens/", PAGE, name="job", days=3) for _ in range(2)))
    [token], [same_token] = (re.findall(r"<code>(person-\w+)</code>", click.text) for click in clicks)
    assert token == same_token
    for click in clicks:
        [nonce] = re.findall(r'nonce="([^"]+)"', click.text)
        assert f"'nonce-{nonce}'" in click.headers["content-security-policy"]

    reload = await browser.form("/tokens/", PAGE, name="job", days=3)
    assert "<code>person-" not in reload.text and "You have a token of this name" in reload.text
    assert await PersonalToken.objects.acount() == 1
