"""The transfer form after a lost answer and with an open outcome, and the snippets that pay."""

import html
import re
from datetime import timedelta
from typing import Any

import pytest

from bankweb.ledger.gateway import gateway
from bankweb.rest.problems import Problem
from tests.site.fakes import Answer, FakeBank, Site
from tests.site.test_people import create_user, sign_in_with_password

HTMX = {"hx-request": "true"}
FIRST = {"sender": 1, "receiver": 2, "amount": 3, "key": "form-1"}
OTHER = FIRST | {"receiver": 5, "amount": 1}


@pytest.fixture(autouse=True)
async def _signed_in(site: Site) -> None:
    await site.sign_in()


async def send(site: Site, fields: dict[str, Any]) -> Answer:
    return await site.form("/transactions/", headers=HTMX, next="cluster", **fields)


def key_in(answer: Answer) -> str:
    return str(re.findall(r'name="key" value="([^"]+)"', answer.text)[0])


async def test_another_transfer_after_a_lost_answer_is_paid_once_and_tells_of_the_first(
    site: Site, bank: FakeBank
) -> None:
    await send(site, FIRST)
    for _ in range(2):
        answer = await send(site, OTHER)
        assert answer.status == 200 and "Idempotency" not in answer.text
        assert "transfer of 3 from 1 to 2 is committed" in answer.text
    assert "data-repeated" in answer.text and "data-repeated" in (await send(site, FIRST)).text
    assert (bank.balances[2], bank.balances[5]) == (13, 11)
    assert "data-repeated" not in (await send(site, OTHER | {"key": key_in(answer)})).text
    assert bank.balances[5] == 12


async def test_a_refused_transfer_can_be_sent_again_or_changed(site: Site, bank: FakeBank) -> None:
    for key, then in (("form-1", FIRST), ("form-2", OTHER)):
        bank.verdicts = ["refused:no_majority"]
        refusal = await send(site, FIRST | {"key": key})
        answer = await send(site, then | {"key": key_in(refusal)})
        assert 'data-result="committed"' in answer.text and "toast" not in answer.text.replace("#toasts", "")
    assert (bank.balances[2], bank.balances[5]) == (13, 11)


@pytest.mark.parametrize("was_submitted", [True, False])
async def test_a_refused_transfer_is_still_called_refused_when_the_next_has_its_key(
    site: Site, bank: FakeBank, monkeypatch: pytest.MonkeyPatch, was_submitted: bool
) -> None:
    async def never_safe(*_: object, **__: object) -> bool:
        return False

    with monkeypatch.context() as patch:
        if was_submitted:  # and the answer with the new key is lost
            bank.verdicts = ["refused:no_majority"]
        else:
            patch.setattr(type(gateway()), "wait_safe_to_store", never_safe)
        assert "nothing was" in (await send(site, FIRST)).text
    for _ in range(2):
        answer = await send(site, OTHER)
        assert "It was refused, and nothing was done" in answer.text and "not known" not in answer.text
    assert (bank.balances[2], bank.balances[5]) == (10, 11)


@pytest.mark.parametrize("has_scripts", [True, False])
async def test_an_open_outcome_is_repeated_under_its_key(
    site: Site, bank: FakeBank, monkeypatch: pytest.MonkeyPatch, has_scripts: bool
) -> None:
    monkeypatch.setattr("bankweb.ledger.paying.resolver.Resolver.add", lambda *_: None)
    bank.verdicts = ["unknown"]
    answer = await site.form("/transactions/", headers=HTMX if has_scripts else {}, next="cluster", **FIRST)
    if not has_scripts:
        answer = await site.get(answer.headers["location"], token=None)
    assert "It may still commit" in answer.text and key_in(answer) == FIRST["key"]
    repeat = await send(site, FIRST)
    assert 'data-result="committed"' in repeat.text and key_in(repeat) != FIRST["key"]
    assert bank.balances[2] == 13


@pytest.mark.parametrize(("retry", "keeps_key"), [("same_key", True), ("no", False)])
async def test_a_conflict_of_keys_is_told_in_plain_words(
    site: Site, monkeypatch: pytest.MonkeyPatch, retry: str, keeps_key: bool
) -> None:
    async def refuse(*_: object) -> None:
        raise Problem("conflict", "about the Idempotency-Key", extra={"retry": retry})

    monkeypatch.setattr("bankweb.ledger.paying.sending.send", refuse)
    answer = await send(site, FIRST)
    assert answer.status == 422 and "Idempotency" not in answer.text
    assert (key_in(answer) == FIRST["key"], "data-open" in answer.text) == (keeps_key, keeps_key)


async def test_a_site_that_may_not_pay_says_where_to_pay(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(*_: object) -> None:
        raise Problem("conflict", "pay at the first site", extra={"retry": "no", "reason": "other_site"})

    monkeypatch.setattr("bankweb.ledger.paying.sending.send", refuse)
    assert "pay at the first site" in (await send(site, FIRST)).text


async def test_asking_for_an_outcome_pays_nothing_and_tells_only_of_that_transfer(
    site: Site, bank: FakeBank
) -> None:
    async def ask(fields: dict[str, Any]) -> int:
        query = "&".join(f"{name}={value}" for name, value in fields.items())
        return int((await site.get(f"/transactions/?part=outcome&{query}", token=None)).status)

    assert await ask(FIRST) == 204 and not bank.submitted
    await send(site, FIRST)
    assert [await ask(FIRST), await ask(OTHER)] == [200, 204]
    await send(site, OTHER)
    assert await ask(OTHER) == 200


async def test_the_snippets_of_a_payment_share_a_key(site: Site, bank: FakeBank) -> None:
    order = {"sender": 1, "receiver": 2, "amount": 1}
    paid = (await site.post("/api/transactions/", order)).json
    page = html.unescape((await site.get(f"/transactions/{paid['id']}/")).text)
    in_curl, in_python = re.findall(r"Idempotency-Key\W+([\w-]+)", page)
    [in_shell] = re.findall(r"send 1 2 1 (\S+)", page)
    for key in (in_curl, in_python, in_shell):
        await site.post("/api/transactions/", order, headers={"Idempotency-Key": key})
    assert bank.balances[2] == 12


async def test_a_further_site_says_where_to_pay_and_keeps_the_key(site: Site, bank: FakeBank) -> None:
    from bankweb.orchestration.node_connections import connections

    connections().is_first_site = False
    answer = await send(site, FIRST)
    assert "first site" in answer.text and "sent before" not in answer.text
    assert (key_in(answer), bank.submitted) == (FIRST["key"], [])


async def test_a_page_without_scripts_does_not_call_a_paid_transfer_not_sent(
    site: Site, bank: FakeBank
) -> None:
    from tests.site.test_spent_keys import let_days_pass

    await send(site, FIRST)
    await let_days_pass(site)
    answer = await site.form("/transactions/", **FIRST)
    assert "sent before" in answer.text and "Not sent" not in answer.text and bank.balances[2] == 13


async def test_a_repeat_shows_the_time_of_the_payment(site: Site) -> None:
    from bankweb.ledger.models import Claim

    await send(site, FIRST)
    earlier = (await Claim.objects.aget()).created - timedelta(hours=1)
    await Claim.objects.aupdate(created=earlier)
    assert f"{earlier:%H:%M:%S}" in (await send(site, FIRST)).text


async def test_a_transfer_to_an_id_that_was_given_out_since_its_refusal_needs_a_new_send(
    site: Site, bank: FakeBank
) -> None:
    typo = FIRST | {"receiver": 61}
    assert (await send(site, typo)).status == 422
    await site.post("/api/accounts/")
    again = await send(site, typo)
    assert (again.status, bank.balances[1]) == (422, 10) and "Idempotency" not in again.text
    await send(site, typo | {"key": key_in(again)})
    assert bank.balances[61] == 3


async def test_a_form_of_another_user_is_neither_paid_nor_filled_in(
    site: Site, bank: FakeBank, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bankweb.ledger.paying.resolver.Resolver.add", lambda *_: None)
    [owner] = re.findall(r'name="owner" value="([^"]+)"', (await site.get("/", token=None)).text)
    bank.verdicts = ["unknown"]
    link = (await site.form("/transactions/", next="cluster", **FIRST, owner=owner)).headers["location"]
    assert (
        "does not pay it twice."
        in (await site.get(link, token=None)).text.partition('<template id="unanswered"')[0]
    )
    await create_user(site, "bob", "teller")
    other, _ = await sign_in_with_password(site, "bob")
    for answer in (await other.get(link, token=None), await send(other, FIRST | {"owner": owner})):
        assert "Another user" in answer.text and key_in(answer) != FIRST["key"]
        assert "pay it twice" not in answer.text.partition('<template id="unanswered"')[0]
    assert len(bank.submitted) == 1
