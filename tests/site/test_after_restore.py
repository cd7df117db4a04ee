"""Keys and redistributions when the bank is reset or restored, or a user is renamed."""

import datetime

import pytest

from tests.site.fakes import FakeBank, FakeWorker, Site, restore_to, until
from tests.site.restart import kill_site
from tests.site.test_people import create_user, fast_password_hasher, sign_in_with_password
from tests.site.test_personal_tokens import create_token
from tests.site.test_redistributions import PLAN_KEY, FakeLeader, leader, store_plan, wait_for_result

__all__ = ["fast_password_hasher", "leader"]
TRANSFER = {"sender": 1, "receiver": 2, "amount": 3}
PLAN_URL = f"/api/redistributions/{PLAN_KEY}/"


async def pay(site, **options):
    return await site.post("/api/transactions/", TRANSFER, headers={"Idempotency-Key": "k"}, **options)


async def test_keys_follow_the_user_and_not_the_name(site: Site, bank: FakeBank):
    from django.contrib.auth.models import User

    async def pay_as_new_ann():
        await create_user(site, "ann", "operator")
        token = await create_token((await sign_in_with_password(site, "ann"))[0])
        return token, await pay(Site(site.application), token=token)

    token, first = await pay_as_new_ann()
    await User.objects.filter(username="ann").aupdate(username="anne")
    assert (await pay(Site(site.application), token=token)).body == first.body
    assert len(bank.submitted) == 1
    assert (await pay_as_new_ann())[1].json["id"] != first.json["id"]


def test_keys_of_release_0_2_get_their_owner_and_incarnation(transactional_db):
    from django.contrib.auth.models import User
    from django.db import connection
    from django.db.migrations.executor import MigrationExecutor

    from bankweb.ledger.models import Claim

    before, now = [("ledger", "0004_kept_legs")], datetime.datetime.now(datetime.UTC)
    ann = User.objects.create(username="ann")
    executor = MigrationExecutor(connection)
    executor.migrate(before)
    try:
        old = executor.loader.project_state(before).apps
        old.get_model("ledger", "Kept").objects.create(tx="ab-7", body=b"{}", created=now, incarnation=3)
        for actor, tx_ids in (("ann", '[["ab",7,7]]'), ("local", '[["ab",8,9]]')):
            old.get_model("ledger", "Claim").objects.create(actor=actor, key="k", tx_ids=tx_ids, created=now)
    finally:
        executor = MigrationExecutor(connection)
        executor.migrate(executor.loader.graph.leaf_nodes())
    assert set(Claim.objects.values_list("actor", "incarnation")) == {(f"#{ann.pk}", 3), ("local", None)}


@pytest.mark.parametrize(
    ("origin", "status", "outcome"),
    [(None, 503, None), ("undecided", 200, "committed"), ("unknown", 409, None)],
)
async def test_key_is_not_answered_from_the_past_if_the_bank_cannot_vouch_for_it(
    site: Site, bank: FakeBank, workers: dict[int, FakeWorker], origin, status, outcome
):
    bank.incarnation = 1
    first = (await pay(site)).json
    bank.incarnation = 9
    if origin == "undecided":  # the restored bank still has the outcome
        ancestors = [{"incarnation": 1, "slot": 0, "undecided": [first["id"]]}]
        workers[1].answers["origin"] = {
            "incarnation": 9,
            "origin": {"complete": True, "ancestors": ancestors},
        }
        bank.has_forgotten = lambda tx_id: False
    elif origin == "unknown":
        workers[1].answers["origin"] = {"incarnation": 9, "origin": {"complete": False}}
    repeated = await pay(site)
    assert (repeated.status, repeated.json.get("outcome")) == (status, outcome)
    assert len(bank.submitted) == 1


@pytest.mark.parametrize("path", ["/api/transactions/", "/api/transactions/batch/"])
async def test_key_that_a_killed_site_failed_to_claim_is_undone_by_a_restore(
    site: Site, bank: FakeBank, workers: dict[int, FakeWorker], database, monkeypatch, path
):
    """The retry is the new site's first request, so its client has yet to learn the incarnation."""
    from bankweb.ledger.storage.unstored import unstored

    is_batch = "batch" in path

    async def post():
        return await site.post(path, [TRANSFER] if is_batch else TRANSFER, headers={"Idempotency-Key": "k"})

    async def outcome():
        body = (await post()).json
        return (body["results"][0] if is_batch else body)["outcome"]

    async def open_after_first_contact(tx_id, payers, *, timeout_s):
        bank.incarnation = bank.incarnation or int(timeout_s > 0)
        return bank.incarnation > 0

    monkeypatch.setattr("bankweb.ledger.storage.unstored.RETRY_S", 60.0)
    bank.incarnation = 1
    database.fail("locked", 1)
    assert (await post()).status == 503
    await until(lambda: unstored()._spill.load(), "the release of the key is in the spill file")
    await kill_site()
    database.heal()
    bank.incarnation, bank.wait_open = 0, open_after_first_contact
    assert await outcome() == "committed"
    bank.incarnation = 9
    workers[1].answers["origin"] = {"incarnation": 9, "origin": {"complete": True}}
    assert await outcome() == "aborted"


async def ask_under_key(site: Site, is_batch: bool) -> tuple[str, str | None]:
    """The repeated request and the lookup by id must agree."""
    path, body = ("batch/", [TRANSFER]) if is_batch else ("", TRANSFER)
    answer = (await site.post(f"/api/transactions/{path}", body, headers={"Idempotency-Key": "k"})).json
    result = answer["results"][0] if is_batch else answer
    if result["outcome"] != "unknown":
        found = (await site.get(f"/api/transactions/{result['id']}/")).json
        assert (found["outcome"] == "committed" and not found["undone"]) == (result["outcome"] == "committed")
    return result["outcome"], result["reason"]


@pytest.fixture
def no_resolver(monkeypatch):
    monkeypatch.setattr("bankweb.ledger.paying.resolver.Resolver.add", lambda *_: None)


@pytest.mark.parametrize("is_batch", [False, True])
@pytest.mark.parametrize(
    ("slots", "answer"), [((1, 0), ("committed", None)), ((0, 99), ("aborted", "undone"))]
)
async def test_a_slot_is_compared_with_its_own_log_after_the_payer_has_moved(
    site: Site, bank: FakeBank, workers: dict[int, FakeWorker], no_resolver, is_batch, slots, answer
):
    """As release 0.4 did, the fake client names the cluster that answered."""
    bank.incarnation, bank.verdicts = 1, ["unknown"]
    assert (await ask_under_key(site, is_batch))[0] == "unknown"
    bank.moved[1] = 2
    assert await ask_under_key(site, is_batch) == ("committed", None)
    restore_to(bank, workers, (1, *slots))
    assert await ask_under_key(site, is_batch) == answer


@pytest.mark.parametrize("is_silent", [False, True])
async def test_a_commit_is_not_undone_if_another_cluster_may_have_it_undecided(
    site: Site, bank: FakeBank, workers: dict[int, FakeWorker], is_silent
):
    """Cluster 2 had prepared it at the backup. A move then cancelled that, and cluster 1 committed it."""
    bank.incarnation = 1
    first = (await pay(site)).json
    restore_to(bank, workers, (1, 0, 0))
    workers[4].answers["origin"]["origin"]["ancestors"][0]["undecided"] = [first["id"]]
    if is_silent:
        workers[4].answers["origin"]["origin"] = None
    bank.has_forgotten = lambda tx_id: False
    assert (await site.get(f"/api/transactions/{first['id']}/")).json["undone"] is False
    assert (await pay(site)).json["outcome"] == "committed"


async def test_a_lost_abort_keeps_its_reason_while_another_cluster_is_silent(
    site: Site, bank: FakeBank, workers: dict[int, FakeWorker]
):
    bank.incarnation, bank.balances[1] = 1, 0
    first = (await pay(site)).json
    restore_to(bank, workers, (1, 0, 0))
    workers[4].answers["origin"]["origin"] = None
    bank.stored.clear()
    bank.has_forgotten = lambda tx_id: False
    assert (await pay(site)).json == first
    assert (await site.get(f"/api/transactions/{first['id']}/")).json["reason"] == "insufficient_funds"


async def test_an_abort_that_is_decided_anew_is_not_shown_as_certain(
    site: Site, bank: FakeBank, workers: dict[int, FakeWorker]
):
    bank.incarnation, bank.balances[1] = 1, 0
    first = (await pay(site)).json
    restore_to(bank, workers, (1, 0, 0))
    workers[1].answers["origin"]["origin"]["ancestors"][0]["undecided"] = [first["id"]]
    bank.has_forgotten = lambda tx_id: True
    found = (await site.get(f"/api/transactions/{first['id']}/")).json
    assert (found["outcome"], found["undone"]) == ("aborted", None)


async def test_a_key_that_only_a_silent_cluster_can_settle_may_be_asked_again(
    site: Site, bank: FakeBank, workers: dict[int, FakeWorker]
):
    bank.incarnation = 1
    await pay(site)
    restore_to(bank, workers, (1, 0, 0))
    answer = workers[4].answers["origin"]
    workers[4].answers["origin"] = answer | {"origin": None}
    bank.has_forgotten = lambda tx_id: True
    assert (await pay(site)).status == 503
    workers[4].answers["origin"] = answer
    assert (await pay(site)).json["reason"] == "undone"


async def test_an_item_that_only_a_silent_cluster_can_settle_does_not_hide_its_batch(
    site: Site, bank: FakeBank, workers: dict[int, FakeWorker]
):
    async def outcomes():
        answer = await site.post("/api/transactions/batch/", [TRANSFER] * 2, headers={"Idempotency-Key": "k"})
        assert answer.status == 200
        return [result["outcome"] for result in answer.json["results"]]

    bank.incarnation = 1
    assert await outcomes() == ["committed", "committed"]
    restore_to(bank, workers, (1, 1, 0))
    origin = workers[4].answers["origin"]
    workers[4].answers["origin"] = origin | {"origin": None}
    bank.has_forgotten = lambda tx_id: True
    assert await outcomes() == ["committed", "unknown"]
    workers[4].answers["origin"] = origin
    assert await outcomes() == ["committed", "aborted"]


@pytest.mark.parametrize("is_batch", [False, True])
async def test_an_answer_from_a_restored_bank_does_not_outlive_the_next_restore(
    site: Site, bank: FakeBank, workers: dict[int, FakeWorker], no_resolver, is_batch
):
    bank.incarnation, bank.verdicts = 1, ["unknown"]
    bank.has_forgotten = lambda tx_id: False
    assert (await ask_under_key(site, is_batch))[0] == "unknown"
    with_payment, bank.stored = bank.stored, {}
    restore_to(bank, workers, (1, 0, 0))
    assert (await ask_under_key(site, is_batch))[0] == "aborted"
    bank.stored = with_payment
    restore_to(bank, workers, (1, 1, 0))
    assert await ask_under_key(site, is_batch) == ("committed", None)


async def test_a_commit_that_a_restored_bank_told_is_undone_by_an_older_backup(
    site: Site, bank: FakeBank, workers: dict[int, FakeWorker], no_resolver
):
    bank.incarnation, bank.verdicts = 1, ["unknown"]
    bank.has_forgotten = lambda tx_id: False
    await ask_under_key(site, False)
    restore_to(bank, workers, (1, 1, 0))
    assert await ask_under_key(site, False) == ("committed", None)
    bank.stored = {}
    restore_to(bank, workers, (1, 0, 0))
    assert await ask_under_key(site, False) == ("aborted", "undone")


@pytest.fixture
def bank_is_in(monkeypatch):
    def set_incarnation(number):
        for module in ("bankweb.ledger.undone", "bankweb.redistribution.moving.service"):
            monkeypatch.setattr(f"{module}.incarnation", lambda: number)

    set_incarnation(1)
    return set_incarnation


async def test_paused_redistribution_ends_with_its_incarnation(site: Site, leader: FakeLeader, bank_is_in):
    await store_plan(range(1, 31))
    await site.post(f"{PLAN_URL}apply/")
    await until(lambda: leader.requested_parts)
    assert (await site.post(f"{PLAN_URL}pause/")).status == 200
    bank_is_in(9)
    assert (await site.post(f"{PLAN_URL}resume/")).status == 409
    result = await wait_for_result(site)
    assert (result["status"], result["progress"]["moved"]) == ("aborted", 0)
    assert "restored" in result["reason"]


async def test_plan_of_an_earlier_incarnation_cannot_be_taken_back(
    site: Site, leader: FakeLeader, bank_is_in
):
    leader.finishes_parts = True
    await store_plan(range(1, 4))
    await site.post(f"{PLAN_URL}apply/")
    assert (await wait_for_result(site))["status"] == "done"
    action = f"/redistributions/{PLAN_KEY}/rollback"
    assert action in (await site.get(f"/redistributions/{PLAN_KEY}/")).text
    bank_is_in(2)
    assert action not in (await site.get(f"/redistributions/{PLAN_KEY}/")).text
    assert (await site.post(f"{PLAN_URL}rollback/")).status == 409


async def test_reset_is_refused_while_an_operator_has_claimed_a_node(
    site: Site, workers: dict[int, FakeWorker]
):
    workers[2].answers["claim"] = {"granted": False, "title": "A restore", "incarnation": 1}
    answer = await site.post("/api/reset/")
    assert answer.status == 409 and "A restore" in answer.json["detail"]
    assert not [
        command for worker in workers.values() for command in worker.commands if command.name == "seal"
    ]
