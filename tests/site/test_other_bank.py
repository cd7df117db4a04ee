"""The site's database outlives its bank. Both banks count their incarnations from 1."""

import msgspec
import pytest

from bankweb.orchestration.node_connections import connections
from consensus.core.bank.origin import Ancestor, Origin
from consensus.protocol.messages.control import Telemetry
from tests.site.fakes import until
from tests.site.restart import kill_site

URL = "/api/transactions/"
TRANSFER = {"sender": 1, "receiver": 2, "amount": 3}
COLUMNS = {"senders": [1, 3], "receivers": [2, 4], "amounts": [1, 1]}
KEY = {"Idempotency-Key": "k"}


@pytest.fixture
async def become(site, bank, workers):
    """The site begins in the bank "first". The function puts another bank, or a later state, in its place."""

    async def become(name, *ancestors, incarnation=1):
        await kill_site()
        bank.incarnation = incarnation
        bank.submitted.clear()
        for node in (1, 4):
            origin = msgspec.to_builtins(Origin(True, ancestors))
            workers[node].answers["origin"] = {"incarnation": incarnation, "origin": origin}
        for worker in workers.values():
            await worker.send(
                Telemetry(0, {**worker.status, "bank": name, "incarnation": incarnation}, [], 0)
            )
        await until(lambda: all(view.status.get("bank") == name for view in connections().nodes.values()))

    await become("first")
    return become


@pytest.mark.parametrize("verdict", ["commit", "unknown"])
@pytest.mark.parametrize(("path", "body"), [("", TRANSFER), ("batch/", [TRANSFER])], ids=["single", "batch"])
async def test_a_key_is_not_answered_in_another_bank(site, bank, become, path, body, verdict):
    bank.verdicts = [verdict]
    first = (await site.post(URL + path, body, headers=KEY)).json
    tx = first.get("results", [first])[0]["id"]
    await become("second")
    repeat = await site.post(URL + path, body, headers=KEY)
    assert (repeat.status, repeat.json["reason"], bank.submitted) == (409, "other_bank", [])
    asked = await site.get(f"{URL}by-key/?key=k")
    assert (asked.status, asked.json["reason"], asked.json["retry"]) == (409, "other_bank", "no")
    found = (await site.get(f"{URL}{tx}/")).json
    assert (found["outcome"], found["undone"]) == (
        ("committed", None) if verdict == "commit" else ("unknown", False)
    )
    await become("first")
    repeat = (await site.post(URL + path, body, headers=KEY)).json
    assert repeat.get("results", [repeat])[0]["outcome"] == "committed"


@pytest.mark.parametrize(
    ("name", "backup", "expected"),
    [
        ("second", (1, "first"), None),
        ("second", (0, "first"), "undone"),
        ("second", (9, "second"), "other_bank"),
        ("first", (9, "second"), "undone"),
        ("first", (9, ""), None),
    ],
)
async def test_only_a_backup_of_its_own_bank_vouches_for_a_key(site, become, name, backup, expected):
    slot, backed_up_bank = backup
    await site.post(URL, TRANSFER, headers=KEY)
    await become(name, Ancestor(1, slot, bank=backed_up_bank), incarnation=2)
    assert (await site.post(URL, TRANSFER, headers=KEY)).json["reason"] == expected


@pytest.mark.parametrize(("before", "after"), [("", "first"), ("first", "")])
async def test_a_bank_without_an_identity_is_no_other_bank(site, become, before, after):
    await become(before)
    first = await site.post(URL, TRANSFER, headers=KEY)
    await become(after)
    assert (await site.post(URL, TRANSFER, headers=KEY)).body == first.body


@pytest.mark.parametrize("second_row", ["commit", "refused:no_majority"])
async def test_a_bulk_request_is_neither_resumed_nor_answered_in_another_bank(site, bank, become, second_row):
    bank.verdicts = ["commit", second_row]
    bulk_id = (await site.post(f"{URL}bulk/", COLUMNS, headers=KEY)).json["id"]
    await become("second")
    assert ((await site.post(f"{URL}bulk/", COLUMNS, headers=KEY)).status, bank.submitted) == (409, [])
    found = (await site.get(f"{URL}bulk/{bulk_id}/")).json
    assert (found["state"], found["statuses"]) == ("incomplete", ["unknown"] * 2)
    await become("first")
    assert (await site.post(f"{URL}bulk/", COLUMNS, headers=KEY)).json["statuses"] == ["committed"] * 2


@pytest.mark.parametrize("backed_up_bank", ["first", "second"])
async def test_only_a_bulk_request_of_the_backups_bank_is_named_for_an_accounts_changes(
    site, become, backed_up_bank
):
    """The bank "first" is restored on a new machine, or is itself the new machine."""
    await site.post(f"{URL}bulk/", COLUMNS, headers=KEY)
    name = "second" if backed_up_bank == "first" else "first"
    await become(name, Ancestor(1, 9, bank=backed_up_bank), incarnation=2)
    await site.post(URL, {"sender": 2, "receiver": 5, "amount": 1})
    [gap] = (await site.get(f"{URL}?account=2")).json["gaps"]
    assert bool(gap["sources"]) == (backed_up_bank == "first")


async def test_a_commit_of_the_backups_bank_stays_one_if_its_ballot_names_a_node_of_an_added_cluster(
    site, bank, workers, become
):
    """The new bank has given that node's id to cluster 1, which the backup lacks."""
    bank.verdicts = ["unknown"]
    await site.post(URL, TRANSFER, headers=KEY)
    await become("second", Ancestor(1, 9, bank="first"), incarnation=2)
    workers[1].answers["origin"] = {"incarnation": 2, "origin": msgspec.to_builtins(Origin(complete=True))}
    answers = [(await site.post(URL, TRANSFER, headers=KEY)).json for _ in range(2)]
    assert [(each["outcome"], each["reason"]) for each in answers] == [("committed", None)] * 2
