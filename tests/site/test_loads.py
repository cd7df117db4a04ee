"""The shell's ``load`` through a site: no row of a file is paid twice, unless the user says ``--again``."""

import asyncio
import datetime
import json

import pytest
from django.db.models import F

from consensus.cli.shell.commands import Shell
from consensus.cli.shell.rest import SiteBackend
from consensus.client.errors import UnreachableError
from consensus.client.rest import Answer
from tests.client.test_shell import Session
from tests.site.fakes import until
from tests.site.restart import kill_site
from tests.site.test_bulks import URL, clerk, restore, send, settled, short_waits  # noqa: F401
from tests.site.test_spent_keys import two_sites  # noqa: F401

CHAIN = "from,to,amount\n1,2,1\n2,3,2\n3,4,3\n"
"""Without balances to read, each row is a part of its own."""


class Operator(Session):
    """A shell whose requests go to the site under test. ``on_payment`` runs before an answer arrives."""

    def __init__(self, site, folder):
        super().__init__()
        self.site, self.file, self.on_payment = site, folder / "pay.csv", None
        backend = SiteBackend("http://localhost", "")
        backend._api.ask = self._ask
        self.shell = Shell(backend, self.shell._console)

    async def _ask(self, method, path, body=None, headers=None, *, timeout_s):
        if path.startswith("accounts/"):
            raise UnreachableError("no balances")
        url = f"/api/{path}"
        answer = await (
            self.site.get(url) if body is None else self.site.post(url, body, headers=headers or {})
        )
        if url == URL and self.on_payment:
            await self.on_payment()
        return Answer(answer.status, json.loads(answer.body))

    async def load(self, options="", text=CHAIN, *, fails=False):
        self.file.write_bytes(text.encode())
        return " ".join((await self.type(f"load {self.file} {options}", fails=fails)).split())


@pytest.fixture
def operator(site, bank, tmp_path, monkeypatch):
    bank.incarnation = 1
    monkeypatch.setattr("consensus.cli.shell.site_record.POLL_S", 0.01)
    return Operator(site, tmp_path)


def times_paid(bank):
    """For each row of the chain, from the balances."""
    first, last = 10 - bank.balances[1], (bank.balances[4] - 10) // 3
    return [first, (10 + first - bank.balances[2]) // 2, last]


async def test_a_paid_file_is_refused_however_it_is_saved_until_again(operator, bank):
    await operator.load()
    resaved = "Amount;To;From;Memo\r\n1;2;1;a\r\n2;3;2;b\r\n3;4;3;c\r\n"
    assert "--again" in await operator.load(text=resaved, fails=True)
    assert times_paid(bank) == [1, 1, 1]
    await operator.load("--again")
    await operator.load(fails=True)
    assert times_paid(bank) == [2, 2, 2]


async def test_a_file_that_came_by_another_way_is_paid_too(operator, site, bank):
    await send(site, CHAIN.encode())
    assert "--again" in await operator.load(fails=True)


async def test_a_stopped_load_leaves_nothing_to_continue_but_itself(operator, clerk, bank):  # noqa: F811
    from bankweb.ledger.models import Bulk

    bank.verdicts = ["commit", "refused:no_majority"]
    output = await operator.load(fails=True)
    assert "2 not_run: lines 3–4" in output and "majority" in output
    assert (await clerk.site.get(URL)).json["results"] == []
    async for row in Bulk.objects.all():
        assert "Send the rest" not in await clerk.read(await clerk.confirm(f"{URL[4:]}{row.id}/"))
    assert times_paid(bank) == [1, 0, 0]
    assert "paid them before: line 2" in await operator.load()
    assert times_paid(bank) == [1, 1, 1]
    assert "anyway" in await clerk.read(await clerk.preview(CHAIN))


async def test_a_rest_that_was_paid_as_a_file_of_its_own_is_not_paid_again(operator, bank):
    bank.verdicts = ["commit", "refused:no_majority"]
    await operator.load(fails=True)
    await operator.load(text="2,3,2\n3,4,3\n")
    assert "lines 3–4" in await operator.load(fails=True)
    assert times_paid(bank) == [1, 1, 1]


async def test_an_unknown_row_is_never_paid_again(operator, bank, monkeypatch):
    monkeypatch.setattr("bankweb.ledger.paying.resolver.FIRST_WAIT_S", 3_600.0)
    bank.verdicts = ["commit", "unknown"]
    await operator.load(fails=True)
    assert "may have paid line 3" in await operator.load(fails=True)
    assert len(bank.submitted) == 3


async def test_a_lost_answer_is_fetched_again(operator, bank):
    async def lose_it():
        operator.on_payment = None
        raise UnreachableError("reset by peer")

    operator.on_payment = lose_it
    assert "3 of 3 committed" in await operator.load()
    assert times_paid(bank) == [1, 1, 1]


async def test_a_load_that_was_killed_with_its_site_is_completed_by_the_next(operator, bank):
    from bankweb.ledger.files import bulks

    bank.gate = asyncio.Event()
    first = asyncio.create_task(operator.load())
    await until(lambda: bank.submitted)
    first.cancel()
    await kill_site()
    bank.gate.set()
    await bulks.settle_inherited()
    await settled()
    await operator.load()
    assert times_paid(bank) == [1, 1, 1]


async def test_of_two_loads_at_once_each_row_is_paid_by_one(operator, site, bank, tmp_path):
    async def overtake():
        operator.on_payment = None
        await Operator(site, tmp_path).load()

    operator.on_payment = overtake
    output = await operator.load(fails=True)
    assert "another load" in output and "not_run" not in output and times_paid(bank) == [1, 1, 1]


async def test_what_a_restore_has_undone_is_paid_again(operator, bank):
    await operator.load()
    restore(bank, slot=1)
    assert "paid them before: line 2 paying 2 transfers" in await operator.load()


async def test_a_restore_ends_a_load(operator, bank):
    async def restore_once():
        operator.on_payment = None
        restore(bank, slot=0)

    operator.on_payment = restore_once
    output = await operator.load(fails=True)
    assert "0 of 3 committed" in output and "reset or restored" in output and len(bank.submitted) == 1


async def test_choices_of_one_file_share_its_record(operator, bank):
    text = "from,to,amount,Ccy\n1,2,1,EUR\n2,3,2,USD\n3,4,3,CHF\n"
    await operator.load("--where Ccy=EUR", text)
    await operator.load("--where Ccy=EUR --where Ccy=USD", text)
    await operator.load("--where Ccy=EUR --again", text)
    await operator.load("--where Ccy=USD", text, fails=True)
    assert times_paid(bank) == [2, 1, 0]


@pytest.mark.usefixtures("two_sites")
async def test_a_site_with_a_database_of_its_own_calls_no_row_unpaid(operator, bank):
    from bankweb.orchestration.node_connections import connections

    connections().is_first_site = False
    output = await operator.load(fails=True)
    assert "first site" in output and "not_run" not in output and not bank.submitted


@pytest.mark.parametrize(("expired", "lines"), [("-0", "line 2"), ("", "lines 2–4")])
async def test_rows_of_parts_that_have_expired_are_unknown(operator, site, bank, expired, lines):
    from bankweb.ledger.models import Bulk

    await operator.load()
    await Bulk.objects.filter(key__endswith=expired).aupdate(
        updated=F("updated") - datetime.timedelta(days=91)
    )
    await send(site, b"7,8,1\n")
    assert f"may have paid {lines}" in await operator.load(fails=True)
    await operator.load("--again")
    assert times_paid(bank) == [2, 2, 2]


async def let_expire(site, **which):
    from bankweb.ledger.models import Bulk

    await Bulk.objects.filter(**which).aupdate(updated=F("updated") - datetime.timedelta(days=91))
    await send(site, b"7,8,1\n", key="prunes")
    assert not await Bulk.objects.filter(**which).exclude(key="prunes").aexists()


async def test_a_later_part_that_paid_nothing_does_not_make_an_expired_one_unpaid(operator, site, bank):
    text = "from,to,amount\n1,2,1\n3,4,99\n"
    await operator.load(text=text)
    assert "1 insufficient_funds" in await operator.load(text=text)
    await let_expire(site, key__endswith="-0")
    output = await operator.load(text=text, fails=True)
    assert "may have paid lines 2–3" in output and bank.balances[2] == 11


async def test_a_file_that_an_expired_request_has_paid_is_not_paid_again(operator, site, bank):
    await send(site, CHAIN.encode())
    await let_expire(site)
    assert "may have paid lines 2–4" in await operator.load(fails=True) and times_paid(bank) == [1, 1, 1]
    await operator.load("--again")
    assert times_paid(bank) == [2, 2, 2]
