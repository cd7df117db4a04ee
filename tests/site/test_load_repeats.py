"""``load`` pays no row that equals a transfer of another request, unless the user allows it."""

from importlib import import_module

import pytest
from asgiref.sync import sync_to_async
from django.apps import apps

from tests.site.test_bulks import URL, clerk, restore, send, settled, short_waits, two_days_pass  # noqa: F401
from tests.site.test_loads import CHAIN, operator, times_paid  # noqa: F401

# ruff: noqa: F811

MARKED = "Invoice,From,To,Amount,Status\n1,1,2,1,open\n2,2,3,2,paid\n3,3,4,3,approved\n"
BOTH = "--where Status=open --where Status=approved"


async def send_chosen(site, text, where):
    headers = {"Idempotency-Key": "k", "content-type": "text/csv"}
    assert (await site.post(f"{URL}?where={where}", text.encode(), headers=headers)).status == 200


@pytest.mark.parametrize("payer", ["'pay.csv'", "a REST request"])
async def test_rows_that_were_chosen_elsewhere_are_not_paid_again(operator, clerk, site, bank, payer):
    if "REST" in payer:
        await send_chosen(site, MARKED, "Status=open")
    else:
        await clerk.confirm(await clerk.choose(await clerk.preview(MARKED), {0: "012", 4: "0"}))
    output = await operator.load(BOTH, f"{MARKED}4,5,6,1,paid\n", fails=True)
    assert "of line 2 were paid" in output and payer in output and times_paid(bank) == [1, 0, 0]
    assert "paid them before: line 2" in await operator.load(f"{BOTH} --allow-repeats", MARKED)
    assert times_paid(bank) == [1, 0, 1]


async def test_the_unpaid_download_is_not_paid_after_its_original(operator, clerk, bank):
    text = "Invoice,From,To,Amount\n1,1,2,5\n2,3,4,15\n"
    unpaid = await clerk.read(f"{await clerk.confirm(await clerk.preview(text))}?format=csv&rows=unpaid")
    bank.balances[3] = 100
    await operator.load(text=text)
    assert "--allow-repeats" in await operator.load(text=unpaid, fails=True)
    assert bank.balances[3] == 85


async def test_a_corrected_file_names_every_line_that_was_paid_in_however_many_parts(operator, bank):
    rows = "".join(f"{1 + row % 2},{2 - row % 2},{1 + row // 2}\n" for row in range(40))
    bank.balances[1] = 100
    await operator.load(text=f"{rows}3,4,99\n")
    assert "of lines 1–40 were paid" in await operator.load(text=f"{rows}3,4,9\n", fails=True)
    assert bank.balances[4] == 10


async def test_an_equal_transfer_of_another_month_is_paid_once_it_is_allowed(operator, site, bank):
    text = "Invoice,From,To,Amount,Month\n1,1,2,1,Jan\n2,1,2,1,Feb\n"
    await send_chosen(site, text, "Month=Jan")
    text += "3,1,2,1,Mar\n"
    output = await operator.load("--where Month=Feb", text, fails=True)
    assert "of line 3 were paid before, or may have been, by a REST request" in output
    await operator.load("--where Month=Feb --allow-repeats", text)
    await operator.load("--where Month=Feb --allow-repeats", text, fails=True)
    assert bank.balances[2] == 12


async def test_a_file_that_rest_has_paid_is_compared_for_as_long_as_an_upload(operator, clerk, site):
    await send(site, b"1,2,1\n3,4,30\n")
    await two_days_pass()
    await send(site, b"7,8,1\n", key="prunes")
    assert "anyway" in await clerk.read(await clerk.preview("1,2,1\n3,4,3\n"))
    assert "of line 1 were paid" in await operator.load(text="1,2,1\n3,4,3\n", fails=True)


async def test_a_load_again_that_paid_nothing_does_not_outlive_a_restore(operator, bank):
    await operator.load()
    bank.verdicts = ["refused:no_majority"]
    await operator.load("--again", fails=True)
    restore(bank, slot=3)
    assert "already paid" in await operator.load("--allow-repeats", fails=True)


async def test_parts_that_a_backup_has_added_without_their_keys_still_count(operator, bank):
    from bankweb.ledger.files.bulks import forgotten_key
    from bankweb.ledger.models import Bulk

    await operator.load()
    async for row in Bulk.objects.all():
        await Bulk.objects.filter(id=row.id).aupdate(key=forgotten_key(row.id))
    assert "already paid" in await operator.load("--allow-repeats", fails=True)


async def test_lines_are_named_across_the_pieces_of_a_long_file(operator, site, monkeypatch):
    monkeypatch.setattr("consensus.cli.shell.loading.PART_ROWS_MAX", 2)
    await send(site, b"3,4,3\n1,2,1\n")
    assert "of lines 2, 4 were paid" in await operator.load(fails=True)


async def test_transfers_that_aborted_or_were_undone_raise_no_question(operator, site, bank):
    await send(site, b"1,2,1\n")
    restore(bank, slot=0)
    await send(site, b"3,4,99\n", key="other")
    assert "1 of 2 committed" in await operator.load(text="1,2,1\n3,4,99\n")


@pytest.mark.parametrize("text", [CHAIN, f"{CHAIN}5,6,1\n"])
async def test_an_unfinished_upload_is_finished_on_its_page(operator, clerk, bank, text):
    bank.verdicts = ["refused:no_majority"] * 3
    url = await clerk.confirm(await clerk.preview(CHAIN))
    bank.verdicts = []
    output = await operator.load(text=text, fails=True)
    assert "Send the rest" in output and url in output and times_paid(bank) == [0, 0, 0]
    await clerk.confirm(url)
    assert "Send the rest" not in await operator.load(text=text, fails=True)
    assert times_paid(bank) == [1, 1, 1]


async def test_the_requests_of_an_earlier_release_get_the_digests_of_their_files(operator, site):
    from bankweb.ledger.models import Bulk

    async def digests():
        return [row.file_hash async for row in Bulk.objects.order_by("id")]

    await operator.load()
    await send(site, b"7,8,1\n", key="file")
    await send(site)
    before = await digests()
    await Bulk.objects.aupdate(file_hash="")
    await sync_to_async(import_module("bankweb.ledger.migrations.0020_paid_files").name_the_files)(apps, None)
    assert await digests() == before and before.count("") == 1
