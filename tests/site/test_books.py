"""The site's keys, references and paid files travel with a backup, and stay with their owners."""

import datetime
import itertools
import shutil
from pathlib import Path
from unittest.mock import AsyncMock
from urllib.parse import urlencode
from zipfile import ZipFile

import pytest
from asgiref.sync import sync_to_async
from django.apps import apps
from django.contrib.auth.models import User
from django.db import connection

from bankweb.identity import personal_tokens
from bankweb.identity.models import PersonalToken
from bankweb.identity.people import _store
from bankweb.identity.roles import Role
from bankweb.ledger import reset
from bankweb.ledger.models import Bulk, BulkPart, Claim, Database, Referenced, SpentKey, StoredSession
from bankweb.ledger.paying import scope
from bankweb.ledger.storage import spent_keys
from consensus.backups import backup_archive, site_books
from consensus.protocol.types import SCOPED_PREFIX
from tests.site.fakes import Site, restore_to
from tests.site.restart import drain_store, kill_site
from tests.site.test_people import PASSWORD, fast_password_hasher, sign_in_with_password  # noqa: F401
from tests.site.test_spent_keys import BODIES, URL, every_route, let_days_pass

FORMAT_1 = Path(__file__).parents[1] / "data" / "books-1"
SECRET = {"authorization": "Bearer the-secret"}
TABLES = [*apps.get_app_config("ledger").get_models(), PersonalToken, User.groups.through, User]


class Wire:
    """The commands' connection to the site. It breaks after ``requests_left``."""

    exists = True

    def __init__(self, site, requests_left=-1):
        self.site, self.requests_left = Site(site.application), requests_left

    async def ask(self, body=None, **query):
        if not self.requests_left:
            raise site_books.SiteError
        self.requests_left -= 1
        method, path = "POST" if body else "GET", f"/books/?{urlencode(query)}"
        answer = await self.site.request(method, path, body or b"", SECRET, token=None)
        assert answer.status == 200, answer.text
        return site_books._Answer(answer.body, answer.headers["next-cursor"])


@pytest.fixture
def backup(site, tmp_path, monkeypatch):
    monkeypatch.setattr(scope, "_database", Database())

    class Backup:
        path = tmp_path / "backup.zip"

        async def save(self, **options):
            with backup_archive.drafted(self.path) as draft:
                await site_books.save(Wire(site, **options), draft, len)

        async def restore(self, incarnation=0, **options):
            with backup_archive.opened(self.path) as archive:
                restoration = site_books.Restoration(Wire(site, **options), len)
                assert site_books.verify(archive)
                await restoration.add(archive)
                await restoration.conclude(archive, incarnation)
                if restoration.failure:
                    raise site_books.SiteError
                return restoration.added_people

    return Backup()


async def lose_the_database(site, keeps_id=False):
    """With ``keeps_id``, the database is a copy from before there were users."""
    await kill_site()
    await drain_store()

    def empty():
        with connection.constraint_checks_disabled(), connection.cursor() as cursor:
            for model in TABLES:
                if not (keeps_id and model is Database):
                    cursor.execute(f"DELETE FROM {model._meta.db_table}")
            cursor.execute("DELETE FROM sqlite_sequence")

    await sync_to_async(empty)()
    scope._database = Database()
    site.cookies.clear()


@sync_to_async
def contents():
    return {model.__name__: list(model.objects.order_by("pk").values()) for model in TABLES}


@sync_to_async
def token_of(name, joined=None):
    """Adds an operator, or lets one in."""
    user = User.objects.filter(username=name).first() or User(username=name)
    user.date_joined = joined or user.date_joined
    _store(user, Role.OPERATOR, PASSWORD)
    return personal_tokens.make(user, "payroll", 1)


def long_ago(day):
    return datetime.datetime(2020, 1, day, tzinfo=datetime.UTC)


async def pay(site, route="", token="the-token", key="rent", amount=1):
    headers = {"Idempotency-Key": key}
    return await site.post(URL + route, BODIES[route](amount), headers=headers, token=token)


@every_route
async def test_a_key_gets_its_first_answer_from_a_new_database(site, bank, backup, route):
    first = await pay(site, route)
    await backup.save()
    await lose_the_database(site)
    await backup.restore()
    assert (await pay(site, route)).json == first.json
    assert (await pay(site, route, amount=2)).status == 422
    assert bank.balances[2] == 11


@every_route
@pytest.mark.parametrize("is_spent", [False, True])
@pytest.mark.parametrize("keeps_id", [False, True], ids=["new database", "older copy"])
async def test_keys_stay_with_their_owners_whose_ids_have_changed(
    site, bank, backup, route, is_spent, keeps_id
):
    for day, name in enumerate(("ann", "ben"), 1):
        await pay(site, route, await token_of(name, long_ago(day)), key=name)
    if is_spent:
        await let_days_pass(site)
    await backup.save()
    await lose_the_database(site, keeps_id)
    ben, eve = await token_of("ben"), await token_of("eve")  # they get the ids of ann and ben
    assert await backup.restore() == ["ann"]
    ann, known = await token_of("ann"), 409 if is_spent else 200
    assert [(await pay(site, route, ann, "ann")).status, (await pay(site, route, ben, "ben")).status] == [
        known
    ] * 2
    assert bank.balances[2] == 12
    for token, key in ((ben, "ann"), (eve, "ben"), (ann, "ben")):
        assert (await pay(site, route, token, key)).status == 200
    assert bank.balances[2] == 15


async def test_spent_keys_and_scopes_survive_a_second_move(site, bank, backup):
    tokens = {"ann": await token_of("ann"), "local": "the-token"}
    scopes = {name: (await site.get("/api/clusters/", token=tokens[name])).json["scope"] for name in tokens}
    keys = {name: f"{SCOPED_PREFIX.hex()}{scopes[name]}{'0' * 16}-1" for name in tokens}
    for name, token in tokens.items():
        await pay(site, token=token, key=keys[name])
    await let_days_pass(site)
    for newcomer in ("ben", "eve"):
        await backup.save()
        await lose_the_database(site)
        other = await token_of(newcomer)
        await backup.restore()
    tokens["ann"] = await token_of("ann")
    for name, token in tokens.items():
        assert (await pay(site, token=token, key=keys[name])).json["reason"] == "answer_expired"
        assert (await pay(site, token=other, key=keys[name])).json["reason"] == "other_scope"
    assert bank.balances[2] == 12


async def test_a_name_that_was_given_to_another_user_brings_no_keys(site, bank, backup):
    await pay(site, token=await token_of("ann"))
    await backup.save()
    await User.objects.filter(username="ann").adelete()
    namesake = await token_of("ann")
    assert await backup.restore() == ["ann-2"]
    await pay(site, token=await token_of("ann-2"))
    assert bank.balances[2] == 11
    await pay(site, token=namesake)
    assert bank.balances[2] == 12


async def test_a_backup_has_no_credential_and_a_restore_gives_no_access(site, backup, settings):
    token = await token_of("ann")
    await pay(site, token=token)
    await backup.save()
    with ZipFile(backup.path) as archive:
        text = b"".join(map(archive.read, archive.namelist())).decode()
    password = (await User.objects.aget(username="ann")).password
    for secret in (
        token,
        personal_tokens.digest_of(token),
        password,
        "the-token",
        "the-secret",
        settings.SECRET_KEY,
    ):
        assert secret not in text
    await lose_the_database(site)
    await backup.restore()
    assert (await pay(site, token=token)).status == 401
    assert (await sign_in_with_password(site, "ann"))[1].status == 403
    ann = await User.objects.aget(username="ann")
    assert not (ann.is_active or ann.is_superuser or ann.has_usable_password() or await ann.groups.aexists())

    await site.sign_in()
    page = (await site.get("/people/", token=None)).text
    assert "needs a role and a password" in page and "brought ann back" in page
    for password, status in (("", 403), (PASSWORD, 302)):
        await site.form(f"/people/{ann.pk}/", role="operator", password=password)
        assert (await sign_in_with_password(site, "ann"))[1].status == status
        assert (await User.objects.aget(username="ann")).is_active == bool(password)


async def use_everything(site):
    ann = await token_of("ann", long_ago(1))
    await pay(site, token=ann, key="old")
    await let_days_pass(site)
    for route in BODIES:
        await pay(site, route, ann, key=route or "rent")
    await site.post(URL, {**BODIES[""](1), "reference": "Invoice 7"})
    await StoredSession.objects.acreate(id="ab" * 16, last=9, lost_from=2, lost_to=3)


async def test_a_restore_into_the_same_database_changes_nothing(site, backup):
    await use_everything(site)
    await backup.save()
    await pay(site, key="later")
    await User.objects.aupdate(username="renamed")
    before = await contents()
    assert await backup.restore() == []
    assert await contents() == before


@pytest.mark.long
async def test_a_restore_that_breaks_anywhere_can_be_repeated(site, backup, monkeypatch):
    monkeypatch.setattr("bankweb.ledger.books.copying.ROWS_MAX", 20)
    monkeypatch.setattr("bankweb.ledger.books.copying.BYTES_MAX", 1)
    await use_everything(site)
    before = await contents()
    await backup.save()
    await lose_the_database(site)
    for requests in itertools.count():
        try:
            await backup.restore(requests_left=requests)
            break
        except site_books.SiteError:
            if await StoredSession.objects.aexists():  # they say that the database has every key
                assert await SpentKey.objects.aexists()
    after = await contents()
    for table in ("Claim", "SpentKey", "Bulk", "BulkPart", "Referenced", "ReferencedLeg", "Kept", "KeptLeg"):
        assert len(after[table]) == len(before[table]), table
    for table in ("Referenced", "Kept", "StoredSession"):
        rows, expected = ([row | {"id": 0, "steps": 0} for row in each[table]] for each in (after, before))
        assert rows == expected
    await backup.restore()
    assert await contents() == after


async def test_books_that_were_cut_short_do_not_claim_to_be_complete(site, backup):
    await use_everything(site)
    with backup_archive.drafted(backup.path) as draft:
        assert await site_books.save(Wire(site, requests_left=4), draft, len)
    await lose_the_database(site)
    await backup.restore()
    assert await Claim.objects.aexists() and not await StoredSession.objects.aexists()


async def test_a_backup_says_that_the_site_has_lost_keys(site, bank, backup, tmp_path):
    async def gaps():
        with backup_archive.drafted(tmp_path / "later.zip") as draft:
            return await site_books.save(Wire(site), draft, len)

    await pay(site)
    await backup.save()
    await pay(site, key="after the backup")
    assert await gaps() == ""
    await lose_the_database(site)
    await backup.restore()
    gap = await gaps()
    assert "the site has lost keys" in gap and "/lost-keys/" in gap


async def test_the_commands_hear_of_a_loss_that_an_electing_cluster_knows(site, bank, backup, monkeypatch):
    async def after_an_election(cluster):
        asked.append(cluster)
        return await keyed_sessions(cluster) if asked.count(cluster) > 2 else None

    await pay(site)
    await lose_the_database(site)
    keyed_sessions, asked = bank.keyed_sessions, []
    monkeypatch.setattr(bank, "keyed_sessions", after_an_election)
    assert await site_books._has_lost_keys(Wire(site))


async def test_a_key_that_the_new_site_has_refused_gives_way(site, bank, backup):
    await pay(site)
    await Claim.objects.aupdate(answer=None)
    await backup.save()
    await Claim.objects.aupdate(tx_ids="[]")
    await backup.restore()
    assert (await pay(site)).json["outcome"] == "committed" and bank.balances[2] == 11


@pytest.mark.parametrize("has_paid_a_row", [False, True])
async def test_a_bulk_request_that_began_before_the_loss_was_noticed_does_not_pay_again(
    site, bank, backup, has_paid_a_row, monkeypatch
):
    """Account 9 is in the cluster that knows of the loss, and is silent at first."""
    monkeypatch.setattr("bankweb.ledger.paying.lost_keys.hindrance", AsyncMock(return_value=None))

    async def send(*verdicts):
        bank.verdicts = list(verdicts)
        body = {"senders": [1, 9], "receivers": [2, 3], "amounts": [1, 1]}
        return await site.post(URL + "bulk/", body, headers={"Idempotency-Key": "rent"})

    first = await send()
    await backup.save()
    await lose_the_database(site)
    bank.closed = {1, 2}
    assert (await send(*["commit"] * has_paid_a_row, "refused:unavailable")).status == 202
    bank.closed = set()
    await backup.restore()
    again = await send()
    assert bank.balances[3] == 11
    assert again.status == 409 if has_paid_a_row else again.json == first.json


@every_route
async def test_a_key_that_was_repeated_before_the_restore_names_the_restored_payment(
    site, bank, workers, backup, route
):
    bank.incarnation = 1
    first = (await pay(site, route)).json
    await backup.save()
    await lose_the_database(site)
    restore_to(bank, workers)
    await pay(site, route)
    await site.post("/api/lost-keys/accept/")  # the fake bank keeps its sessions in a reset
    second = (await pay(site, route)).json
    await backup.restore(incarnation=2)  # only the keys: the second payment is in the bank
    assert (await pay(site, route)).json == second
    restore_to(bank, workers, (1, 99, 99))
    await backup.restore(incarnation=3)

    def ids(answer):
        return [each["id"] for each in answer.get("results", [answer])]

    assert ids((await pay(site, route)).json) == ids(first) != ids(second)


async def test_a_key_without_an_answer_in_the_backup_names_the_restored_payment(site, bank, workers, backup):
    """Such a key is the likeliest to be repeated, also in a new bank before its restore."""
    bank.incarnation = 1
    first = (await pay(site)).json
    await Claim.objects.aupdate(answer=None, created=long_ago(1))
    await backup.save()
    await lose_the_database(site)
    restore_to(bank, workers)
    await pay(site)
    await site.post("/api/lost-keys/accept/")  # the fake bank keeps its sessions in a reset
    assert (await pay(site)).json["id"] != first["id"]
    restore_to(bank, workers, (1, 99, 99))
    await backup.restore(incarnation=3)
    again = (await pay(site)).json
    assert (again["id"], again["outcome"]) == (first["id"], "committed")


async def test_a_key_without_an_answer_never_displaces_a_payment_that_the_bank_holds(
    site, bank, workers, backup
):
    """The first request did nothing. Its backup gives only its keys, after a later backup was restored."""
    bank.incarnation = 1
    await pay(site)
    await Claim.objects.aupdate(answer=None)
    await backup.save()
    await Claim.objects.aupdate(tx_ids="[]")
    paid = (await pay(site)).json
    restore_to(bank, workers, (1, 99, 99))
    await backup.restore(incarnation=2)
    assert (await pay(site)).json["id"] == paid["id"]


async def test_a_person_whose_id_and_name_are_both_taken_comes_back_once(site, bank, backup):
    await token_of("ben", long_ago(1))
    await pay(site, token=await token_of("ann", long_ago(2)))
    await backup.save()
    await lose_the_database(site, keeps_id=True)
    await token_of("ann", long_ago(1))  # ben, renamed
    await token_of("eve")
    assert await backup.restore() == ["ann-2"]
    await User.objects.filter(username="ann-2").aupdate(username="anne")
    assert await backup.restore() == []
    await pay(site, token=await token_of("anne"))
    assert bank.balances[2] == 11


async def test_a_bulk_request_of_an_older_copy_gets_the_later_progress(site, backup):
    first = await pay(site, "bulk/")
    await backup.save()
    await BulkPart.objects.all().adelete()
    await Bulk.objects.aupdate(
        progress=None, reason="interrupted", updated=datetime.datetime.now(datetime.UTC)
    )
    await backup.restore()
    assert (await site.get(f"{URL}bulk/{first.json['id']}/")).json == first.json


@pytest.mark.parametrize("has_moved", [False, True])
async def test_what_the_bounds_have_deleted_does_not_come_back_in_place_of_newer_rows(
    site, backup, settings, has_moved
):
    settings.KEPT_KEYS_MAX = settings.KEPT_REFERENCES_MAX = 2

    async def use(*names):
        for name in names:
            await sync_to_async(spent_keys.add)([("local", name)])
            await site.post(URL, {**BODIES[""](1), "reference": name})

    await use("a", "b")
    await backup.save()
    if has_moved:
        await lose_the_database(site)
        await backup.restore()
    await use("c")
    await backup.restore()
    await use("d")
    assert [row.reference async for row in Referenced.objects.order_by("pk")] == ["c", "d"]
    kept = await sync_to_async(spent_keys.among)(("local", name) for name in "abcd")
    assert kept == {("local", "c"), ("local", "d")}


async def test_a_restore_brings_back_the_spent_keys_that_a_reset_has_forgotten(
    site, backup, settings, monkeypatch
):
    settings.KEPT_KEYS_MAX, keys = 2, {("local", "a"), ("local", "b")}
    monkeypatch.setattr("bankweb.ledger.books.copying.HASHES_MAX", 1)
    await sync_to_async(spent_keys.add)(keys)
    await backup.save()
    await lose_the_database(site)
    await backup.restore()
    await reset._forget_keys(0)
    assert not await SpentKey.objects.aexists()
    await backup.restore()
    assert await sync_to_async(spent_keys.among)(keys) == keys


async def test_the_books_of_format_1_are_merged(site, bank, backup, settings):
    """Their files must never be written anew."""
    settings.KEY_HOURS = 1_000_000
    shutil.make_archive(str(backup.path.with_suffix("")), "zip", FORMAT_1)
    assert await backup.restore() == ["ann"]
    ann = await token_of("ann")
    assert [(await pay(site, route, ann, route or "rent")).status for route in BODIES] == [200] * 3
    assert (await pay(site, token=ann, key="old")).json["reason"] == "answer_expired"
    assert len((await site.get(f"{URL}?reference=Invoice+7")).json["results"]) == 1
    assert bank.balances[2] == 10


@pytest.mark.parametrize("header", ["", "Bearer wrong", "Token the-token", "Bearer the-token"])
async def test_only_the_banks_secret_opens_the_books(site, header):
    await site.sign_in()
    for method in ("GET", "POST"):
        assert (
            await site.request(method, "/books/", b"", {"authorization": header}, token=None)
        ).status == 403


@pytest.mark.parametrize("body", [b"", b'{"format": 2}\n{}', b'{"format": 1}\n{}', b"[]"])
async def test_damaged_or_newer_books_are_refused(site, backup, body):
    assert (await site.request("POST", "/books/", body, SECRET, token=None)).status == 400
