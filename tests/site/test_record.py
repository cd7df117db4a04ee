"""Every field of a transfer gets from the request to its row and back. A new field is tested by itself."""

import datetime
import json

import msgspec
import pytest
from django.conf import settings

from bankweb.ledger import schemas
from bankweb.ledger.models import Claim, Kept
from bankweb.ledger.paying import keys, resolver
from bankweb.ledger.storage import records, unstored
from tests.site.fakes import until
from tests.site.restart import drain_store, kill_site

URL = "/api/transactions/"
KEY = {"Idempotency-Key": "k"}
EXAMPLE = {
    field.encode_name: field.type.extra_json_schema["example"]
    for field in msgspec.inspect.type_info(schemas.Transfer).fields
}
ONLY_SENT = {"conditions"}
"""The fields that the bank needs, and that no answer repeats."""
ONLY_LEGS = {"sender", "receiver", "amount"}
"""The fields that become the legs. The form has only these."""
WITH_LEGS = {name: value for name, value in EXAMPLE.items() if name not in ONLY_LEGS} | {
    "legs": [[EXAMPLE["sender"], -EXAMPLE["amount"]], [EXAMPLE["receiver"], EXAMPLE["amount"]]]
}
BODIES = pytest.mark.parametrize("body", [EXAMPLE, WITH_LEGS], ids=["transfer", "legs"])
ROUTES = pytest.mark.parametrize("path", ["", "batch/"], ids=["single", "batch"])


async def send(site, path, transfer):
    answer = await site.post(URL + path, [transfer] if path else transfer, headers=KEY)
    return answer.json.get("results", [answer.json])[0]


async def lost_fields(site, tx):
    found = (await site.get(f"{URL}{tx}/")).json
    assert found["outcome"] == "committed"
    return {name for name, value in EXAMPLE.items() if found.get(name) != value} - ONLY_SENT


@ROUTES
@pytest.mark.parametrize("name", EXAMPLE)
async def test_each_field_is_in_the_hash_of_a_key(site, path, name):
    body = EXAMPLE | {"conditions": [{"account": EXAMPLE["receiver"], "version": 0}]}
    if name == "receiver":
        body = EXAMPLE  # a condition must name one of the transfer's accounts
    await send(site, path, body)
    assert (await send(site, path, {**body, name: body[name] * 3})).get("code") == "key_reused"


@ROUTES
@pytest.mark.parametrize("way", ["lookup", "repeat", "resolver", "restart with the database away"])
async def test_no_field_is_lost_after_an_unknown_outcome(site, bank, database, monkeypatch, path, way):
    monkeypatch.setattr(resolver, "FIRST_WAIT_S", 0.0 if way == "resolver" else 60.0)
    if way.startswith("restart"):
        database.fail("locked", use=2)  # after the claim
    bank.verdicts = ["unknown"]
    tx = (await send(site, path, EXAMPLE))["id"]
    if way == "repeat":
        await send(site, path, EXAMPLE)
    elif way == "resolver":
        await until(lambda: not resolver.outcome_resolver())
    elif way != "lookup":
        await kill_site()
        database.heal()
        assert unstored.unstored().find(tx)
    assert await lost_fields(site, tx) == set()
    await drain_store()
    assert await lost_fields(site, tx) == set(), "in its row"


@BODIES
@ROUTES
@pytest.mark.parametrize("is_database_away", [False, True], ids=["stored", "database away"])
async def test_no_field_is_lost_on_the_way_to_its_row(site, database, path, body, is_database_away):
    if is_database_away:
        database.fail("locked", use=2)  # after the claim
    tx = (await send(site, path, body))["id"]
    if is_database_away:
        assert unstored.unstored()
        assert await lost_fields(site, tx) == set(), "in memory"
        await kill_site()
        assert await lost_fields(site, tx) == set(), "in the file that bridges the failure"
        database.heal()
        unstored.unstored().retry()
    await until(lambda: not unstored.unstored())
    assert await lost_fields(site, tx) == set()


async def test_no_field_is_lost_in_the_form(site):
    await site.sign_in()
    blank = await site.get("/", token=None)
    fields = {name: EXAMPLE[name] for name in ONLY_LEGS}
    sent = await site.form("/transactions/", {"HX-Request": "true"}, **fields)
    for name, value in fields.items():
        assert f'name="{name}"' in blank.text
        assert f'name="{name}" value="{value}"' in sent.text, "the next form repeats it"
    await drain_store()
    assert await lost_fields(site, (await Kept.objects.aget()).tx) == EXAMPLE.keys() - ONLY_LEGS - ONLY_SENT


@pytest.mark.parametrize(
    ("path", "digest"),
    [
        ("", "d402e3fe8ef4750dba565f844d16eb50b8f868992abc1768550252019ff68b49"),
        ("batch/", "e32f0c26c177e009935a9c21c034c7b884db035a237fe8122b6c90a7abd19cb3"),
    ],
)
async def test_the_hashes_of_earlier_releases_stay_valid(site, path, digest):
    await send(site, path, {"sender": 1, "receiver": 2, "amount": 3})
    assert (await Claim.objects.aget()).body_hash == digest


async def test_the_struct_has_what_the_client_library_tells_of_a_result(bank):
    result = await bank.submit((1, -3, 60, 3))
    assert msgspec.to_builtins(records.transaction_of(result)) == result.to_json()


async def test_an_answer_that_release_0_6_could_not_store_is_stored(site, bank):
    result = (await bank.submit((1, -3, 2, 3))).to_json()
    now = datetime.datetime.now(datetime.UTC)
    claim = {
        "id": 1,
        "is_new": True,
        "actor": "local",
        "key": "k",
        "tx_ids": [[bank.session.hex(), 1, 1]],
        "answer": None,
        "position": "",
    }
    claim |= {"body_hash": keys.digest("single", (1, -3, 2, 3)), "created": now, "incarnation": 1}
    item = {"type": "Ended", "tx": result["id"], "outcome": "committed", "body": json.dumps(result).encode()}
    item |= {"legs": [1, -3, 2, 3], "source": "form", "actor": "ann", "claim": claim, "is_final": True}
    item |= {"position": "1=1,2=1", "incarnation": 1}
    await unstored.close()
    spill = unstored.Spill(settings.BANK_DATA / unstored.FILE)
    await spill.change(result["id"], msgspec.msgpack.encode({"item": item, "created": now}))
    spill.close()
    repeat = await site.post(URL, {"sender": 1, "receiver": 2, "amount": 3}, headers=KEY)
    assert repeat.json == result | {"reference": None, "retry": "no"}
    assert repeat.headers["session-position"] == "1=1,2=1"
    unstored.unstored().retry()
    await until(lambda: not unstored.unstored())
    assert await Kept.objects.values_list("tx", "source", "actor").aget() == (result["id"], "form", "ann")
