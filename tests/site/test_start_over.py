"""The site's part in starting over: who may, what it tells the supervisor, and what it shows afterwards."""

from pathlib import Path

import pytest

from consensus.protocol.messages.control import Telemetry
from consensus.supervisor import control_socket
from tests.site.fakes import until
from tests.site.test_growth import logged_actions
from tests.site.test_other_bank import KEY, TRANSFER, become

__all__ = ["become"]


class FakeSupervisor:
    def __init__(self):
        self.operations = []
        self.growth = {"droppable": [2]}

    def handle(self, request):
        if request["op"] == "status":
            return {"nodes": {}, "site": None, "growth": self.growth}
        if request["op"] == "start-over" and request.get("key") != "first":
            raise ValueError("this bank's identity is first")
        self.operations.append(request["op"])
        return {"bank": "second", "incarnation": 2}


@pytest.fixture
async def supervisor(site, settings, monkeypatch):
    monkeypatch.setattr("bankweb.orchestration.processes.FRESH_S", 0)
    fake, path = FakeSupervisor(), Path(settings.BANK_DATA) / "supervisor.sock"
    server = await control_socket.serve(path, fake.handle)
    yield fake
    server.close()


async def test_the_answer_names_the_new_bank_before_the_site_may_be_stopped(site, supervisor, workers):
    answer = await site.post("/api/reset/", {"start_over": "first"})
    assert (answer.status, answer.json["bank"], answer.json["incarnation"]) == (202, "second", 2)
    await until(lambda: supervisor.operations == ["start-over", "answered"])
    logged = {"old_bank": "first", "bank": "second", "incarnation": 2}
    assert [action[1:] for action in await logged_actions()] == [("start-over", logged, "ok")]
    assert not workers[1].received("seal")


@pytest.mark.parametrize(("bank_name", "status"), [("other", 409), ("", 409), (None, 400), (True, 400)])
async def test_a_wrong_field_does_not_even_reset(site, supervisor, workers, bank_name, status):
    assert (await site.post("/api/reset/", {"start_over": bank_name})).status == status
    assert (supervisor.operations, workers[1].received("seal")) == ([], [])


@pytest.mark.parametrize("body", [b"", b" {} "])
async def test_a_reset_without_the_field_keeps_the_clusters(site, supervisor, workers, body):
    answer = await site.request("POST", "/api/reset/", body, {"content-type": "text/plain"})
    assert (answer.status, set(answer.json), supervisor.operations) == (200, {"result", "incarnation"}, [])


async def test_an_operator_cannot_start_over(site, supervisor, monkeypatch):
    monkeypatch.setattr("bankweb.ledger.reset.is_admin", lambda request: False)
    assert (await site.post("/api/reset/", {"start_over": "first"})).status == 403
    assert supervisor.operations == []


async def test_without_a_supervisor_the_refusal_names_the_steps(site):
    answer = await site.post("/api/reset/", {"start_over": "first"})
    assert (answer.status, "paxos-bank init" in answer.json["detail"]) == (409, True)


async def test_a_benchmark_on_a_private_bank_is_not_cut_off(site, supervisor, monkeypatch):
    from bankweb.benchmarks.service import benchmarks

    with monkeypatch.context() as patch:
        patch.setattr(benchmarks(), "running", object())
        answer = await site.post("/api/reset/", {"start_over": "first"})
    assert (answer.status, "a benchmark" in answer.json["detail"], supervisor.operations) == (409, True, [])


async def test_the_dialog_has_the_box_only_where_clusters_were_added(site, supervisor, workers):
    from bankweb.orchestration.nodes import bank_identity

    await workers[1].send(Telemetry(0, {**workers[1].status, "bank": "first"}, [], 0))
    await until(bank_identity)
    await site.sign_in()
    box = (await site.get("/reset/", token=None)).text.partition('name="start_over"')[2].partition(">")[0]
    assert 'value="first"' in box and "checked" not in box
    refused = await site.form("/reset/start-over/", start_over="earlier")
    assert (refused.status, refused.headers["location"], supervisor.operations) == (302, "/reset/", [])
    without_scripts = await site.form("/reset/start-over/", start_over="first")
    assert without_scripts.headers["refresh"].endswith("url=/")
    await until(lambda: "answered" in supervisor.operations)
    supervisor.growth = {}
    assert "start_over" not in (await site.get("/reset/", token=None)).text


async def test_the_dialog_of_an_add_offers_to_finish_one_that_has_stopped(site, supervisor):
    supervisor.growth = {"cluster": 3, "failure": "adding cluster 3 has stopped"}
    dialog = (await site.get("/shards/clusters/")).text
    assert "cluster 3" in dialog and "Finish adding it" in dialog


async def test_the_payments_of_the_deleted_bank_are_undone(site, supervisor, become, monkeypatch):
    from bankweb.ledger import undone

    monkeypatch.setattr(undone, "_discarded_banks", set())
    paid = (await site.post("/api/transactions/", TRANSFER, headers=KEY)).json
    await site.post("/api/reset/", {"start_over": "first"})
    await until(lambda: "answered" in supervisor.operations)
    await become("second", incarnation=2)
    await undone.learn_discarded_banks()
    assert (await site.get(f"/api/transactions/{paid['id']}/")).json["undone"] is True
    assert (await site.post("/api/transactions/", TRANSFER, headers=KEY)).json["reason"] == "other_bank"
