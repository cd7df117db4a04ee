"""Users created in ``/admin/``: how they sign in, and what their role allows on pages and over REST."""

import asyncio
import re
import threading
from typing import Any
from urllib.parse import urlencode

import pytest

from tests.site.fakes import Answer, FakeBank, FakeWorker, Site, until
from tests.site.populated import populate
from tests.site.routes import routes

FORM_HEADERS = {"content-type": "application/x-www-form-urlencoded"}
PASSWORD = "abc-9-abc"


@pytest.fixture(autouse=True)
def fast_password_hasher(settings: Any) -> None:
    settings.PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]


@pytest.fixture(autouse=True)
def clock(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """The time of the limit on attempts, which starts empty."""
    from bankweb.identity import passwords

    now = [0.0]
    monkeypatch.setattr(passwords, "_attempts", [])
    monkeypatch.setattr(passwords, "monotonic", lambda: now[0])
    return now


async def create_user(site: Site, name: str, role: str) -> None:
    """Create a user through ``/admin/``. An empty ``role`` creates a user without a role."""
    from django.contrib.auth.models import Group
    from django.contrib.contenttypes.models import ContentType

    ContentType.objects.clear_cache()  # it may hold rows from another test's database
    fields = {"username": name, "usable_password": "true", "password1": PASSWORD, "password2": PASSWORD}
    if role == "admin":
        fields["is_superuser"] = "on"
    elif role:
        fields["groups"] = str((await Group.objects.aget(name=role)).pk)
    answer = await site.request("POST", "/admin/auth/user/add/", urlencode(fields).encode(), FORM_HEADERS)
    assert answer.status == 302, answer.text


async def sign_in_with_password(site: Site, name: str, password: str = PASSWORD) -> tuple[Site, Answer]:
    """Submit the sign-in form in a new browser. Return that browser and the site's answer."""
    browser = Site(site.application)
    page = await browser.get("/sign-in/?next=/transactions/", token=None)
    csrf_token = page.text.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
    fields = {
        "csrfmiddlewaretoken": csrf_token,
        "username": name,
        "password": password,
        "next": "/transactions/",
    }
    return browser, await browser.request(
        "POST", "/sign-in/", urlencode(fields).encode(), FORM_HEADERS, token=None
    )


async def test_user_of_each_role_signs_in_with_a_password(site: Site) -> None:
    for role in ("viewer", "operator", "admin"):
        await create_user(site, f"one-{role}", role)
        browser, answer = await sign_in_with_password(site, f"one-{role}")
        assert (answer.status, answer.headers["location"]) == (302, "/transactions/")
        page = await browser.get("/transactions/", token=None)
        assert f"signed in as one-{role}, {role}" in page.text
        assert (await browser.get("/admin/", token=None)).status == (200 if role == "admin" else 403)


async def test_wrong_password_and_user_without_a_role_are_refused(site: Site) -> None:
    await create_user(site, "ann", "viewer")
    await create_user(site, "ben", "")
    for name, password, expected_error in (
        ("ann", "wrong", "no such name with this password"),
        ("eve", PASSWORD, "no such name with this password"),
        ("ben", PASSWORD, "ben has no role yet"),
    ):
        browser, answer = await sign_in_with_password(site, name, password)
        assert answer.status == 403
        assert expected_error in answer.text
        assert (await browser.get("/", token=None)).status == 302


@pytest.mark.parametrize("name", ["ann", "unknown"])
async def test_pages_are_served_while_a_password_is_hashed(
    site: Site, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    from django.contrib.auth.hashers import MD5PasswordHasher

    await create_user(site, "ann", "viewer")
    await site.sign_in()
    encode, hashing, served = MD5PasswordHasher.encode, threading.Event(), threading.Event()

    def encode_after_the_page(*arguments: Any) -> Any:
        hashing.set()
        assert served.wait(20), "the hash holds up the page"
        return encode(*arguments)

    monkeypatch.setattr(MD5PasswordHasher, "encode", encode_after_the_page)
    attempt = asyncio.create_task(sign_in_with_password(site, name, "wrong"))
    await until(hashing.is_set)
    assert (await site.get("/help/", token=None)).status == 200
    served.set()
    assert (await attempt)[1].status == 403


async def statuses_of_attempts(site: Site, names: list[str], password: str) -> list[int]:
    attempts = await asyncio.gather(*(sign_in_with_password(site, name, password) for name in names))
    return sorted(answer.status for _, answer in attempts)


async def test_a_name_gets_five_wrong_passwords_a_minute(site: Site, clock: list[float]) -> None:
    await create_user(site, "ann", "viewer")
    await create_user(site, "ben", "viewer")
    for name in ("ann", "unknown"):
        assert await statuses_of_attempts(site, [name] * 7, "wrong") == [403] * 5 + [429] * 2
    clock[0] = 45
    _, answer = await sign_in_with_password(site, "ann")
    assert (answer.status, answer.headers["retry-after"]) == (429, "15")
    for _ in range(6):  # right passwords do not count
        assert await statuses_of_attempts(site, ["ben"], PASSWORD) == [302]
    clock[0] = 60
    assert await statuses_of_attempts(site, ["ann"], PASSWORD) == [302]


async def test_all_names_share_a_limit_that_spares_the_token(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bankweb.identity.passwords.ATTEMPTS_MAX", 3)
    assert await statuses_of_attempts(site, list("abcd"), "wrong") == [403, 403, 403, 429]
    await site.sign_in()


@pytest.mark.parametrize(
    ("origin", "is_trusted"),
    [
        ("https://bank.example:8443", True),
        ("https://a.course.example", True),
        ("https://bank.example", False),
        ("http://bank.example:8443", False),
        ("https://notcourse.example", False),
        ("http://[", False),
        ("null", False),
    ],
)
async def test_forms_and_the_live_socket_trust_the_same_origins(
    site: Site, settings: Any, origin: str, is_trusted: bool
) -> None:
    settings.CSRF_TRUSTED_ORIGINS = ["https://bank.example:8443", "https://*.course.example"]
    await site.sign_in()
    socket = site.live(origin=origin)
    assert (await socket.connect(10))[0] == is_trusted
    await socket.disconnect(timeout=10)
    answer = await site.form("/sign-out/", {"origin": origin})
    assert answer.status == (302 if is_trusted else 403)
    assert ("PAXOS_BANK_ORIGINS" in answer.text) != is_trusted


async def test_form_works_behind_a_forwarder_that_adds_https(site: Site) -> None:
    await site.sign_in()
    headers = {"host": "localhost:8000", "origin": "https://localhost:8000"}
    without_token = await site.request("POST", "/sign-out/", b"", {**FORM_HEADERS, **headers}, token=None)
    assert without_token.status == 403
    assert (await site.form("/sign-out/", headers)).status == 302


async def test_unknown_host_name_is_refused_with_the_remedy(site: Site) -> None:
    answer = await site.get("/", headers={"host": "bank.example"})
    assert (answer.status, "PAXOS_BANK_HOSTS" in answer.text) == (400, True)


async def test_role_change_and_deactivation_apply_to_an_open_session(site: Site) -> None:
    from django.contrib.auth.models import Group, User

    from bankweb.observatory.consumers import open_sockets

    await create_user(site, "ann", "viewer")
    browser, _ = await sign_in_with_password(site, "ann")
    socket = browser.live()
    assert (await socket.connect())[0]
    assert '"type":"key"' in await socket.receive_from(10)  # the live feed starts with a keyframe
    transfer = urlencode({"sender": 1, "receiver": 2, "amount": 1}).encode()
    refusal = await browser.request("POST", "/transactions/", transfer, FORM_HEADERS, token=None)
    assert refusal.status == 403
    assert "ann is a viewer; this needs a teller" in refusal.text
    ann = await User.objects.aget(username="ann")
    await ann.groups.aset([await Group.objects.aget(name="operator")])
    assert (await browser.form("/transactions/", sender=1, receiver=2, amount=1)).status == 302
    await User.objects.filter(username="ann").aupdate(is_active=False)
    assert (await browser.get("/", token=None)).status == 302
    await open_sockets().close_ended_sessions()
    while (output := await socket.receive_output(10))["type"] != "websocket.close":
        pass
    assert output["code"] == 4401  # the websocket counterpart of HTTP 401


async def test_token_sign_in_restores_the_local_user_as_admin(site: Site) -> None:
    """Signing in with the bank's token uses the Django user "local", and undoes changes to that user."""
    from django.contrib.auth.models import Group, User

    await site.sign_in()
    local_user = await User.objects.aget(username="local")
    local_user.is_superuser = local_user.is_active = False
    local_user.set_password(PASSWORD)
    await local_user.asave()
    await local_user.groups.aadd(await Group.objects.aget(name="viewer"))
    assert (await site.get("/", token=None)).status == 302
    await site.sign_in()
    assert "signed in as local, admin" in (await site.get("/", token=None)).text
    assert (await site.get("/admin/", token=None)).status == 200
    _, answer = await sign_in_with_password(site, "local")
    assert answer.status == 403, "a password set for a viewer must not open the restored admin account"


async def test_viewer_is_refused_over_rest_in_the_standard_error_format(site: Site, bank: FakeBank) -> None:
    await create_user(site, "ann", "viewer")
    browser, _ = await sign_in_with_password(site, "ann")
    transfer = {"sender": 1, "receiver": 2, "amount": 1}
    answer = await browser.post("/api/transactions/", transfer, token=None)
    assert answer.headers["content-type"] == "application/problem+json"
    assert (answer.status, answer.json["code"]) == (403, "forbidden")
    assert answer.json["detail"] == "ann is a viewer; this needs a teller"
    assert not bank.submitted


@pytest.mark.long
@pytest.mark.parametrize("role", ["viewer", "teller"])
async def test_pages_disable_every_form_that_a_role_may_not_submit(
    site: Site, workers: dict[int, FakeWorker], role: str
) -> None:
    examples = (await populate(site, workers)).examples
    await create_user(site, "ann", role)
    browser, _ = await sign_in_with_password(site, "ann")
    disabled_form_count = 0
    for route in routes(examples):
        if route.is_rest:
            continue
        page = await browser.get(route.path, token=None)
        if page.status != 200 or "text/html" not in page.headers["content-type"]:
            continue
        for form in re.findall(r"<form\b.*?</form>", page.text, re.DOTALL):
            opening_tag, _, form_content = form.partition(">")
            # A viewer may submit GET forms, sign in and out, and manage personal tokens.
            action = re.search(r'action="([^"]*)"', opening_tag)
            target = action[1] if action else route.path
            if 'method="post"' not in opening_tag or target.startswith(("/sign-", "/tokens/")):
                continue
            if role == "teller" and target.startswith(("/transactions/", "/accounts/")):
                assert "disabled" not in form_content, form
                continue
            assert form_content.startswith(
                f'<fieldset class="not-allowed" disabled title="ann is a {role};'
            ), form
            disabled_form_count += 1
        page_without_forms = re.sub(r"<form\b.*?</form>", "", page.text, flags=re.DOTALL)
        assert "hx-post" not in page_without_forms, route.path
    assert disabled_form_count > 40


async def test_teller_pays_and_cannot_reset(site: Site, bank: FakeBank) -> None:
    await create_user(site, "ann", "teller")
    browser, _ = await sign_in_with_password(site, "ann")
    page = (await browser.get("/", token=None)).text
    assert "You are a teller" in page and "Reset the bank" not in page
    assert re.search(r'data-do="kill"[^>]*disabled', page)
    await browser.form("/transactions/", sender=1, receiver=2, amount=3)
    assert bank.balances[2] == 13
    refusal = await browser.form("/reset/")
    assert refusal.status == 403 and "ann is a teller; this needs an operator" in refusal.text


def test_upgrade_makes_no_teller_of_those_in_an_older_group_of_that_name(transactional_db: None) -> None:
    from django.contrib.auth.models import Group, User
    from django.core.management import call_command

    from bankweb.identity.roles import Role, role_of

    call_command("migrate", "identity", "0004", verbosity=0)
    ann = User.objects.create(username="ann")
    ann.groups.set(Group.objects.filter(name__in=("teller", "viewer")))
    call_command("migrate", "identity", verbosity=0)
    assert role_of(ann) == Role.VIEWER and Group.objects.filter(name="teller").exists()
    ann.groups.exclude(name="viewer").delete()


async def test_action_log_names_the_user(site: Site, workers: dict[int, FakeWorker]) -> None:
    from bankweb.identity.models import Action

    await create_user(site, "ann", "operator")
    browser, _ = await sign_in_with_password(site, "ann")
    await browser.form("/nodes/2/fail/")
    await browser.form("/reset/")
    logged_commands = [
        row async for row in Action.objects.filter(actor="ann").values_list("command", flat=True)
    ]
    assert {"sign-in", "fail", "reset"} <= set(logged_commands)


async def test_menu_offers_people_and_tokens_only_where_there_are_people(site: Site) -> None:
    async def offers(browser: Site) -> list[bool]:
        page = (await browser.get("/help/", token=None)).text
        return ['href="/people/"' in page, 'href="/tokens/"' in page]

    await site.sign_in()
    assert await offers(site) == [False, False]
    await create_user(site, "ann", "viewer")
    assert await offers(site) == [True, False]
    assert await offers((await sign_in_with_password(site, "ann"))[0]) == [False, True]


async def test_people_page_does_not_tell_an_unfinished_action_as_done(site: Site) -> None:
    from bankweb.identity import action_log

    await site.sign_in()
    await action_log.begin("ann", "reset", {})
    await action_log.record("ann", "redistribution-apply", {"moves": 5}, "begun")
    page = (await site.get("/people/", token=None)).text
    assert "began to move 5 accounts" in page
    assert page.count(">begun</span>") == 1


async def test_people_page_does_not_tell_a_refused_action_as_done(site: Site) -> None:
    from bankweb.identity import action_log

    await site.sign_in()
    assert (await site.post("/api/clusters/1/resize/", {"nodes": 5})).status == 409
    await action_log.record("ann", "kill", {"node": 2}, "n2 does not run")
    page = (await site.get("/people/", token=None)).text
    assert "asked to resize cluster 1 to 5 nodes" in page and "asked to use “kill” on n2" in page


async def test_people_page_adds_a_person_and_changes_role_and_password(site: Site) -> None:
    from django.contrib.auth.models import User

    await site.sign_in()
    fields = {"username": "ann", "role": "operator", "password1": PASSWORD, "password2": PASSWORD}
    for wrong in ({"password2": "x"}, {"username": "Local"}, {"role": "owner"}):
        assert (await site.form("/people/", **fields | wrong)).status == 422
    assert [(await site.form("/people/", **fields)).status for _ in range(2)] == [302, 422]
    ann = await User.objects.aget(username="ann")
    browser, _ = await sign_in_with_password(site, "ann")
    for role, statuses in (("admin", (200, 200)), ("viewer", (200, 403)), ("nobody", (302, 302))):
        await site.form(f"/people/{ann.pk}/", role=role)
        answers = [await browser.get(path, token=None) for path in ("/help/", "/people/")]
        assert tuple(answer.status for answer in answers) == statuses
    await site.form(f"/people/{ann.pk}/", role="viewer", password="a new one")
    await ann.arefresh_from_db()
    assert ann.check_password("a new one")
    page = (await site.get("/people/", token=None)).text
    assert "a new one" not in page
    assert "<strong>The owner</strong> gave ann the role viewer, and set a new password" in page
    assert "took away the access of ann" in page
    await site.form(f"/people/{ann.pk}/", role="viewer", password="another new one")
    assert "gave ann a new password" in (await site.get("/people/", token=None)).text
    bank_token_user = await User.objects.aget(username="local")
    assert (await site.form(f"/people/{bank_token_user.pk}/", role="viewer")).status == 404


async def test_an_admin_is_asked_before_she_steps_down_and_then_told_why_she_is_refused(site: Site) -> None:
    from django.contrib.auth.models import User

    await create_user(site, "ann", "admin")
    browser, _ = await sign_in_with_password(site, "ann")
    path = f"/people/{(await User.objects.aget(username='ann')).pk}/"
    assert "Give up being an admin?" in (await browser.form(path, role="viewer")).text
    assert (await browser.get("/people/", token=None)).status == 200
    assert (await browser.form(path, role="viewer", sure="1")).headers["location"] == "/"
    for headers in ({"hx-request": "true"}, {"accept": "application/json"}):
        refusal = await browser.get("/people/", token=None, headers=headers)
        assert (refusal.status, refusal.json["detail"]) == (403, "ann is a viewer; this needs an admin")


@pytest.mark.parametrize("password", ["1", "password", "8209471635", "annabelle1"])
async def test_weak_password_is_refused_wherever_one_is_set(site: Site, password: str) -> None:
    from django.contrib.auth.models import User

    await site.sign_in()
    twice = {"password1": password, "password2": password, "usable_password": "true"}
    for path in ("/people/", "/admin/auth/user/add/"):
        await site.form(path, username="annabelle", role="admin", **twice)
        assert not await User.objects.filter(username="annabelle").aexists()
    await create_user(site, "annabelle", "admin")
    user = await User.objects.aget(username="annabelle")
    await site.form(f"/admin/auth/user/{user.pk}/password/", **twice)
    await site.form(f"/people/{user.pk}/", role="viewer", password=password)
    assert re.search(
        "Nothing was changed. Th(is|e) password is", (await site.get("/people/", token=None)).text
    )
    await user.arefresh_from_db()
    assert user.is_superuser and user.check_password(PASSWORD)


@pytest.mark.parametrize("name", ["M\u00aa", "Jose\u0301", "\uff41nn"])
async def test_name_signs_in_as_it_was_typed(site: Site, name: str) -> None:
    await create_user(site, name, "viewer")
    assert (await sign_in_with_password(site, name))[1].status == 302
