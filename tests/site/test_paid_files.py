"""The preview and ``load`` judge a file alike, and of two payments of it that race, one pays."""

import asyncio
import datetime

import pytest
from django.db.models import F

from consensus.client.errors import UnreachableError
from tests.site.fakes import until
from tests.site.test_bulks import clerk, hidden_fields, restore, send, short_waits  # noqa: F401
from tests.site.test_loads import CHAIN, Operator, let_expire, operator, times_paid  # noqa: F401

# ruff: noqa: F811

PAYROLL = "".join(f"1,{receiver},4\n" for receiver in range(2, 39))
"""The money lasts for two rows, and ``load`` sends each row as a part of its own."""


async def words_of_preview(clerk, text):
    return " ".join((await clerk.read(await clerk.preview(text))).split())


def once_before(monkeypatch, owner, name, rival):
    """Runs ``rival`` just before the next call of that function."""
    function = getattr(owner, name)

    async def overtaken(*arguments, **options):
        monkeypatch.setattr(owner, name, function)
        await rival()
        return await function(*arguments, **options)

    monkeypatch.setattr(owner, name, overtaken)


# --- one judge -----------------------------------------------------------------------------------


async def test_a_preview_adds_up_all_parts_of_a_loaded_file(operator, clerk):
    await operator.load(text=PAYROLL)
    for text in (PAYROLL, PAYROLL.replace("38,4", "38,1")):
        page = await words_of_preview(clerk, text)
        assert "2 of 37 paid" in page and "anyway" in page and page.count("sent before") == 1


async def test_a_preview_sees_a_payment_behind_later_uploads_that_paid_nothing(clerk):
    for _ in range(5):
        url = await clerk.preview("1,2,10\n")
        await clerk.confirm(url, **hidden_fields(await clerk.read(url)))
    assert "1 of 1 paid" in await words_of_preview(clerk, "1,2,10\n")


async def test_a_preview_warns_of_a_file_whose_request_has_expired(clerk, site, bank):
    await send(site, CHAIN.encode())
    await let_expire(site)
    url = await clerk.confirm(await clerk.preview(CHAIN))
    assert "3 perhaps paid" in await clerk.read(url) and times_paid(bank) == [1, 1, 1]


# --- races ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("other", [CHAIN, f"{CHAIN}5,6,1\n"], ids=["same", "longer"])
@pytest.mark.parametrize("way", ["page", "load"])
async def test_a_confirmation_loses_to_a_payment_that_starts_after_its_verdict(
    operator, clerk, bank, monkeypatch, way, other
):
    """Nothing in this process's memory holds the rival back, so it may as well be at another site."""
    from bankweb.ledger.files import bulks

    url, rivals_url = await clerk.preview(CHAIN), await clerk.preview(other)
    rival = (lambda: operator.load(text=other)) if way == "load" else (lambda: clerk.confirm(rivals_url))
    once_before(monkeypatch, bulks, "send_rest", rival)
    page = await clerk.read(await clerk.confirm(url))
    assert "sent meanwhile" in page and "3 of 3 paid" in page and times_paid(bank) == [1, 1, 1]


@pytest.mark.parametrize("way", ["page", "longer file", "REST"])
async def test_a_load_stops_for_a_payment_that_starts_after_its_verdict(
    operator, clerk, site, bank, monkeypatch, way
):
    url = await clerk.preview(f"{CHAIN}5,6,1\n" if way == "longer file" else CHAIN)
    rival = (lambda: send(site, CHAIN.encode())) if way == "REST" else (lambda: clerk.confirm(url))
    once_before(monkeypatch, operator.shell._backend._api, "post_bulk", rival)
    assert "has begun to pay" in await operator.load(fails=True)
    assert times_paid(bank) == [1, 1, 1]


async def test_a_load_stops_before_a_row_that_the_page_has_paid_meanwhile(operator, clerk, bank):
    async def pay_the_last_row():
        operator.on_payment = None
        await clerk.confirm(await clerk.preview("3,4,3\n"))

    operator.on_payment = pay_the_last_row
    await operator.load(fails=True)
    assert times_paid(bank) == [1, 1, 1]


async def test_a_load_is_not_stopped_by_a_file_with_other_transfers(operator, clerk, bank):
    async def pay_another():
        operator.on_payment = None
        await clerk.confirm(await clerk.preview("5,6,1\n"))

    operator.on_payment = pay_another
    assert "3 of 3 committed" in await operator.load() and bank.balances[6] == 11


@pytest.mark.parametrize("way", ["page", "load"])
async def test_rows_that_a_running_load_has_yet_to_send_are_not_paid_as_another_file(
    operator, clerk, site, bank, tmp_path_factory, way
):
    url, bank.gate = await clerk.preview("3,4,3\n"), asyncio.Event()
    running = asyncio.create_task(operator.load(text="1,2,1\n3,4,3\n"))
    await until(lambda: bank.submitted)
    other = Operator(site, tmp_path_factory.mktemp("other"))
    rival = asyncio.create_task(
        site.form(url, shown_in="1") if way == "page" else other.load(text="3,4,3\n", fails=True)
    )
    await until(lambda: rival.done() or len(bank.submitted) > 1)
    bank.gate.set()
    await asyncio.gather(running, rival)
    assert bank.balances[4] == 13


async def test_of_two_clerks_who_pay_a_file_anyway_one_pays(clerk, bank):
    await clerk.confirm(await clerk.preview(CHAIN))
    urls = [await clerk.preview(CHAIN) for _ in range(2)]
    for url, page in [(url, await clerk.read(url)) for url in urls]:
        await clerk.confirm(url, **hidden_fields(page))
    assert times_paid(bank) == [2, 2, 2]


# --- a load --again that fails -------------------------------------------------------------------


async def follow_advice(operator, output, text=CHAIN):
    assert ("without --again" in output) != ("with --again" in output)
    await operator.load("--again" if "with --again" in output else "", text)


@pytest.mark.parametrize("commits", range(3))
async def test_the_advice_pays_what_a_load_again_has_left_unpaid(operator, bank, commits):
    await operator.load(text="3,4,3\n")  # which --again has no need to ask about
    await operator.load("--allow-repeats")
    bank.verdicts = [*["commit"] * commits, "refused:no_majority"]
    await follow_advice(operator, await operator.load("--again", fails=True))
    await operator.load(fails=True)
    assert times_paid(bank) == [2, 2, 3]


@pytest.mark.parametrize("arrives", [False, True])
async def test_the_advice_is_right_if_the_site_does_not_answer_the_renewal(
    operator, bank, monkeypatch, arrives
):
    async def ask(method, path, *arguments, **options):
        if "renewals" not in path or arrives:
            answer = await operator._ask(method, path, *arguments, **options)
        if "renewals" in path:
            raise UnreachableError("reset by peer")
        return answer

    await operator.load()
    with monkeypatch.context() as patch:
        patch.setattr(operator.shell._backend._api, "ask", ask)
        output = await operator.load("--again", fails=True)
    await follow_advice(operator, output)
    assert times_paid(bank) == [2, 2, 2]


@pytest.mark.parametrize(("kept_rows", "paying"), [(0, 3), (1, 2)])
async def test_the_advice_is_right_if_a_restore_ends_a_load_again(operator, bank, kept_rows, paying):
    async def restore_after_two():
        if len(bank.submitted) == 5:
            operator.on_payment = None
            restore(bank, slot=3 + kept_rows)

    await operator.load()
    operator.on_payment = restore_after_two
    await follow_advice(operator, await operator.load("--again", fails=True))
    assert len(bank.submitted) == 5 + paying


async def test_what_was_paid_since_a_load_again_has_failed_is_not_paid_twice(operator, site, bank):
    from bankweb.ledger.models import Bulk

    await operator.load()
    bank.verdicts = ["refused:no_majority"]
    await operator.load("--again", fails=True)
    await send(site, b"3,4,3\n", key="a row")
    assert "of line 4 were paid" in await operator.load(fails=True)
    await send(site, CHAIN.encode())
    await Bulk.objects.aupdate(created=F("created") - datetime.timedelta(days=2))
    await let_expire(site, name="")
    assert "may have paid lines 2–4" in await operator.load(fails=True)


async def test_a_renewal_is_no_request_that_a_page_shows(operator, clerk):
    from bankweb.ledger.models import Bulk

    await operator.load("--again")
    renewal = await Bulk.objects.aget(size=0)
    assert renewal.id not in await clerk.read("/transactions/")
    assert (await clerk.site.get(f"/transactions/bulk/{renewal.id}/", token=None)).status == 404
