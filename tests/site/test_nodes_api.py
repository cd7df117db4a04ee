"""The REST API for nodes, clusters, faults, health and metrics, tested through the ASGI stack.

The ``workers`` fixture connects six fake nodes. Nodes 1 to 3 form cluster 1, and nodes 4 to 6 form cluster 2.
"""

import asyncio
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from consensus.protocol.messages.control import CommandReply, Telemetry
from consensus.supervisor import control_socket
from tests.site.fakes import FakeWorker, Site, until

type Workers = dict[int, FakeWorker]


class FakeSupervisor:
    """Stands in for the process supervisor. It refuses to act on node 6, as if that node ran elsewhere."""

    def __init__(self) -> None:
        self.requests: list[dict[str, Any]] = []
        # For each node: the actual state of its process, and the wanted state.
        self.states = dict.fromkeys(range(1, 7), ("running", "up"))

    def handle(self, request: dict[str, Any]) -> Any:
        self.requests.append(request)
        if request["op"] == "status":
            return {"nodes": {str(node): self.status(node) for node in self.states}, "site": None}
        if request["node"] == 6:
            raise LookupError("node 6 is not on this machine")
        state_after_operation = {
            "kill": ("down", "down"),
            "restart": ("running", "up"),
            "pause": ("paused", "up"),
            "resume": ("running", "up"),
        }
        self.states[request["node"]] = state_after_operation[request["op"]]
        return self.status(request["node"])

    def status(self, node: int) -> dict[str, Any]:
        state, wanted = self.states[node]
        return {"state": state, "wanted": wanted}


@pytest.fixture
async def supervisor(site: Site, settings: Any) -> AsyncIterator[FakeSupervisor]:
    fake = FakeSupervisor()
    path = Path(settings.BANK_DATA) / "supervisor.sock"
    server = await control_socket.serve(path, fake.handle)
    yield fake
    server.close()


async def _wait_for_reports(workers: Workers) -> None:
    from bankweb.orchestration.node_connections import connections

    await until(lambda: all(view.reports for view in connections().nodes.values()))


async def test_nodes_and_clusters_are_listed_with_their_state(site: Site, workers: Workers) -> None:
    await _wait_for_reports(workers)
    nodes = (await site.get("/api/nodes/")).json
    assert nodes["next"] is None
    assert [node["id"] for node in nodes["results"]] == [1, 2, 3, 4, 5, 6]
    leader = nodes["results"][0]
    assert (leader["role"], leader["ballot"], leader["applied"], leader["state"]) == (
        "leader",
        [1, 1],
        7,
        "up",
    )
    assert leader["actions"] == ["fail", "kill", "restart", "pause"]
    clusters = (await site.get("/api/clusters/")).json["results"]
    assert [(cluster["id"], cluster["leader"], cluster["ballot"]) for cluster in clusters] == [
        (1, 1, [1, 1]),
        (2, 4, [1, 4]),
    ]
    assert (clusters[1]["first_account"], clusters[1]["last_account"]) == (31, 60)


async def test_clusters_name_the_bank_that_the_nodes_report(site: Site, workers: Workers) -> None:
    from bankweb.orchestration.node_connections import connections

    await _wait_for_reports(workers)
    assert (await site.get("/api/clusters/")).json["results"][0]["bank"] == ""
    await workers[2].send(Telemetry(workers[2].seq + 1, {**workers[2].status, "bank": "b"}, []))
    await until(lambda: connections().nodes[2].status.get("bank"))
    assert (await site.get("/api/clusters/")).json["results"][0]["bank"] == "b"


async def test_without_workers_nodes_are_down_and_endpoints_still_answer(site: Site) -> None:
    nodes = (await site.get("/api/nodes/")).json["results"]
    assert {node["state"] for node in nodes} == {"down"}
    assert nodes[0]["ballot"] is None
    assert (await site.get("/api/clusters/")).json["results"][0]["bank"] is None
    assert (await site.get("/api/nodes/1/")).status == 200
    for path in ("/api/nodes/1/db/", "/api/nodes/1/log/", "/api/nodes/1/export/", "/api/accounts/"):
        answer = await site.get(path)
        assert (answer.status, answer.headers["retry-after"]) == (503, "1"), path
    assert (await site.get("/api/views/")).json["results"][0]["views"] == []
    assert (await site.get("/api/performance/")).json["unreachable"] == [1, 2, 3, 4, 5, 6]
    assert (await site.post("/api/reset/")).status == 503
    assert (await site.post("/api/faults/heal/")).status == 200


async def test_node_detail_has_the_state_hash_of_the_requested_slot(site: Site, workers: Workers) -> None:
    workers[2].answers["hash"] = lambda slot: {"slot": slot, "hash": "cd" if slot else "ab"}
    detail = (await site.get("/api/nodes/2/")).json
    assert (detail["hash_slot"], detail["state_hash"]) == (0, "ab")
    assert detail["counters"]["elections_won"] == 1
    assert detail["slots"] == {"watermark": 7, "applied": 7, "proposed": 7, "checkpoint": 0}
    at_slot_5 = (await site.get("/api/nodes/2/?slot=5")).json
    assert (at_slot_5["hash_slot"], at_slot_5["state_hash"], at_slot_5["applied"]) == (5, "cd", 7)


@pytest.mark.parametrize("path", ["7/", "0/", "99999999999999999999/", "x/", "7/db/", "7/log/", "7/export/"])
async def test_unknown_node_is_not_found(site: Site, workers: Workers, path: str) -> None:
    answer = await site.get(f"/api/nodes/{path}")
    assert (answer.status, answer.json["code"]) == (404, "not_found")


async def test_changed_accounts_of_a_node_are_paged_and_filtered(site: Site, workers: Workers) -> None:
    # Each row is [account, balance, version, epoch]. Odd accounts have a balance of 9, even ones of 0.
    rows = [[n, n % 2 * 9, 1, 0] for n in range(1, 8)]

    def accounts(after: int, limit: int, changed: bool) -> dict[str, Any]:
        assert changed
        page_rows = [row for row in rows if row[0] > after][:limit]
        last_account = page_rows[-1][0]
        return {"applied": 7, "accounts": page_rows, "next": last_account if last_account < 7 else None}

    workers[3].answers["accounts"] = accounts
    first_page = (await site.get("/api/nodes/3/db/?limit=4")).json
    assert [row["id"] for row in first_page["results"]] == [1, 2, 3, 4]
    second_page = (await site.get(first_page["next"])).json
    assert ([row["id"] for row in second_page["results"]], second_page["next"]) == ([5, 6, 7], None)
    nonzero_page = (await site.get("/api/nodes/3/db/?nonzero=true")).json
    assert [row["id"] for row in nonzero_page["results"]] == [1, 3, 5, 7]
    assert nonzero_page["results"][0] == {"id": 1, "balance": 9, "version": 1, "epoch": 0}


async def test_log_is_paged_and_export_joins_all_pages_of_accounts(site: Site, workers: Workers) -> None:
    entry = {"slot": 3, "ballot": [1, 1], "state": "applied", "stamp_us": 5, "entries": []}
    entry["proposed_in"] = [1, 1]
    workers[1].answers["log"] = lambda after, limit: {
        "entries": [{**entry, "slot": after + 1}],
        "next": after + 1,
    }
    page = (await site.get("/api/nodes/1/log/?after=2&limit=1")).json
    assert page["results"][0]["slot"] == 3
    assert (await site.get(page["next"])).json["results"][0]["slot"] == 4
    workers[1].answers["accounts"] = lambda after, limit: {
        "applied": 7 + after,
        "accounts": [[after + 1, 10, 0, 0]],
        "next": after + 1 if after < 2 else None,
    }
    answer = await site.get("/api/nodes/1/export/")
    assert [row["id"] for row in answer.json["accounts"]] == [1, 2, 3]
    assert (answer.json["applied"], answer.json["node"], answer.json["cluster"]) == (7, 1, 1)
    assert "node-1.json" in answer.headers["content-disposition"]


# --- actions --------------------------------------------------------------------------------------


async def test_fail_and_recover_go_to_the_worker_and_are_logged(site: Site, workers: Workers) -> None:
    from bankweb.identity.models import Action

    await _wait_for_reports(workers)
    answer = await site.post("/api/nodes/2/fail/")
    assert (answer.status, answer.json["result"]) == (
        200,
        "Node 2 is cut off from all others; it keeps its data.",
    )
    assert workers[2].received("fail") == [{}]
    assert (await site.get("/api/nodes/")).json["results"][1]["state"] == "failed"
    await site.post("/api/nodes/2/recover/", {})
    assert workers[2].received("recover") == [{}]
    rows = [row async for row in Action.objects.order_by("id")]
    assert [(row.actor, row.command, row.arguments, row.result) for row in rows] == [
        ("local", "fail", {"node": 2}, "ok"),
        ("local", "recover", {"node": 2}, "ok"),
    ]


@pytest.mark.parametrize(
    ("path", "body", "command"),
    [
        ("/api/nodes/2/fail/", None, "fail"),
        ("/api/links/", {"from": 2, "to": 1, "cut": True}, "link"),
        ("/api/performance/reset/", None, "counters"),
        ("/api/faults/heal/", None, "heal"),
    ],
)
async def test_command_that_a_node_got_and_did_not_answer_is_unconfirmed(
    site: Site, workers: Workers, path: str, body: Any, command: str
) -> None:
    from bankweb.identity.models import Action

    await _wait_for_reports(workers)
    for worker in workers.values():
        worker.answers["counters"] = {}
    workers[2].silent.add(command)
    request = asyncio.create_task(site.post(path, body))
    await until(lambda: workers[2].received(command))
    await workers[2].close()
    answer = await request
    assert answer.status == 504
    assert (await Action.objects.aget(pk=answer.json["id"])).result == answer.json["detail"]


async def test_link_that_is_cut_in_only_one_of_two_directions_is_unconfirmed(
    site: Site, workers: Workers
) -> None:
    await workers[2].close()
    assert (await site.post("/api/links/", {"from": 2, "to": 1, "cut": True, "both": True})).status == 503
    assert not workers[1].received("link")
    assert (await site.post("/api/links/", {"from": 1, "to": 2, "cut": True, "both": True})).status == 504
    assert workers[1].received("link")


async def test_supervisor_that_hangs_up_may_have_acted(site: Site, workers: Workers, settings: Any) -> None:
    path = Path(settings.BANK_DATA) / "supervisor.sock"
    async with await asyncio.start_unix_server(lambda _, writer: writer.close(), path):
        hung_up = await site.post("/api/nodes/2/kill/")
    gone = await site.post("/api/nodes/2/kill/")
    path.unlink(missing_ok=True)
    assert (hung_up.status, gone.status) == (504, 503)


async def test_failed_action_is_logged_with_its_reason(site: Site, workers: Workers) -> None:
    from bankweb.identity.models import Action

    await workers[2].close()
    answer = await site.post("/api/nodes/2/fail/")
    assert (answer.status, answer.json["code"]) == (503, "unavailable")
    row = await Action.objects.aget()
    assert "not connected" in row.result


async def test_process_actions_are_forwarded_to_the_supervisor(
    site: Site, workers: Workers, supervisor: FakeSupervisor
) -> None:
    for action, state in (("pause", "paused"), ("resume", "up"), ("kill", "killed"), ("restart", "up")):
        answer = await site.post(f"/api/nodes/3/{action}/")
        assert answer.status == 200, answer.text
        assert {"op": action, "node": 3} in supervisor.requests
        assert (await site.get("/api/nodes/3/")).json["state"] == state
    refusal = await site.post("/api/nodes/6/kill/")
    assert (refusal.status, refusal.json["detail"]) == (409, "node 6 is not on this machine")


async def test_node_that_dies_while_it_is_asked_is_shown_as_down(site: Site, workers: Workers) -> None:
    workers[2].silent.add("status")
    request = asyncio.create_task(site.get("/api/nodes/2/"))
    await until(lambda: workers[2].received("status"))
    await workers[2].close()
    answer = await request
    assert (answer.status, answer.json.get("state")) == (200, "down")


async def test_killed_node_is_shown_before_its_connection_has_ended(
    site: Site, workers: Workers, supervisor: FakeSupervisor
) -> None:
    workers[2].silent.add("status")
    assert (await site.post("/api/nodes/2/kill/")).status == 200
    answer = await site.get("/api/nodes/2/")
    assert (answer.status, answer.json.get("state")) == (200, "killed")
    assert not workers[2].received("status")


async def test_slow_node_is_shown_with_its_last_report(
    site: Site, workers: Workers, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.orchestration import nodes_api

    monkeypatch.setattr(nodes_api, "CALL_DEADLINE_S", 0)
    await _wait_for_reports(workers)
    workers[2].silent.add("status")
    answer = await site.get("/api/nodes/2/")
    assert (answer.status, answer.json.get("applied")) == (200, 7)
    assert answer.json["age_s"] is not None


async def test_status_from_before_a_kill_does_not_undo_it(
    site: Site, workers: Workers, supervisor: FakeSupervisor, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.orchestration import processes

    ask, answered, killed = control_socket.ask, asyncio.Event(), asyncio.Event()

    async def ask_with_late_status(path: Path, op: str, node: int | None = None, **_: Any) -> Any:
        reply = await ask(path, op, node)
        if op == "status":
            answered.set()
            await killed.wait()
        return reply

    monkeypatch.setattr(control_socket, "ask", ask_with_late_status)
    refresh = asyncio.create_task(processes.refresh())
    await answered.wait()
    assert (await site.post("/api/nodes/2/kill/")).status == 200
    killed.set()
    await refresh
    assert processes.state(2) == "killed"


async def test_slow_supervisor_does_not_make_the_site_forget_a_kill(
    site: Site, workers: Workers, supervisor: FakeSupervisor, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.orchestration import processes

    assert (await site.post("/api/nodes/2/kill/")).status == 200
    monkeypatch.setattr(processes, "FRESH_S", 0)
    monkeypatch.setattr(processes, "STATUS_TIMEOUT_S", 0)
    assert (await site.get("/api/nodes/2/")).json["state"] == "killed"


async def test_process_actions_are_unavailable_without_a_supervisor(site: Site, workers: Workers) -> None:
    answer = await site.post("/api/nodes/3/kill/")
    assert answer.status == 503
    assert "no supervisor" in answer.json["detail"]


@pytest.mark.parametrize("action", ["fail", "recover", "kill", "restart", "pause", "resume"])
async def test_actions_refuse_bodies_other_methods_and_unknown_nodes(
    site: Site, workers: Workers, action: str
) -> None:
    assert (await site.post(f"/api/nodes/2/{action}/", {"now": True})).json["field"] == "body"
    get_answer = await site.get(f"/api/nodes/2/{action}/")
    assert (get_answer.status, get_answer.headers["allow"]) == (405, "POST")
    assert (await site.post(f"/api/nodes/9/{action}/")).status == 404
    assert not workers[2].received(action)


async def test_links_can_be_cut_degraded_and_healed(site: Site, workers: Workers) -> None:
    answer = await site.post("/api/links/", {"from": 1, "to": 2, "both": True, "cut": True})
    assert answer.json["result"] == "Link 1 → 2 cut; link 2 → 1 cut."
    assert workers[1].received("link") == [{"to": 2, "cut": True}]
    assert workers[2].received("link") == [{"to": 1, "cut": True}]
    await site.post("/api/links/", {"from": 3, "to": 1, "delay_ms": 20, "loss": 0.25})
    assert workers[3].received("link") == [{"to": 1, "delay_ms": 20.0, "loss": 0.25}]
    from bankweb.orchestration import faults

    assert [fault["text"] for fault in faults.active()] == [
        "link 1 → 2 cut",
        "link 2 → 1 cut",
        "link 3 → 1 delayed by 20 ms, loses 25 % of messages",
    ]
    heal_answer = await site.post("/api/links/", {"from": 3, "to": 1})
    assert heal_answer.json["result"] == "Link 3 → 1 healed."
    assert len(faults.active()) == 2


@pytest.mark.parametrize(
    ("body", "field"),
    [
        ({"to": 2}, "from"),
        ({"from": 1}, "to"),
        ({"from": 1, "to": 1}, "to"),
        ({"from": 1, "to": 7}, "to"),
        ({"from": 1.0, "to": 2}, "from"),
        ({"from": 1, "to": 2, "cut": 1}, "cut"),
        ({"from": 1, "to": 2, "both": "yes"}, "both"),
        ({"from": 1, "to": 2, "delay_ms": -1}, "delay_ms"),
        ({"from": 1, "to": 2, "delay_ms": 60_001}, "delay_ms"),
        ({"from": 1, "to": 2, "loss": 1.1}, "loss"),
        ({"from": 1, "to": 2, "loss": True}, "loss"),
        ({"from": 1, "to": 2, "loss": None}, "loss"),
        ({"from": 1, "to": 2, "speed": 1}, "speed"),
    ],
)
async def test_invalid_link_request_is_refused_and_names_the_field(
    site: Site, workers: Workers, body: Any, field: str
) -> None:
    answer = await site.post("/api/links/", body)
    assert (answer.status, answer.json["field"]) == (400, field)
    assert not any(worker.received("link") for worker in workers.values())


async def test_heal_removes_all_faults(site: Site, workers: Workers, supervisor: FakeSupervisor) -> None:
    from bankweb.orchestration import faults, processes

    await _wait_for_reports(workers)
    await site.post("/api/links/", {"from": 1, "to": 2, "cut": True})
    await site.post("/api/nodes/2/fail/")
    await site.post("/api/nodes/3/pause/")
    await site.post("/api/nodes/5/kill/")
    assert len(faults.active()) == 4
    processes.forget()  # drops the cached process states
    answer = await site.post("/api/faults/heal/")
    assert answer.status == 200, answer.text
    assert all(workers[node].received("heal") for node in (1, 2, 4, 6))
    assert not workers[3].received("heal")
    assert workers[2].received("recover")
    assert supervisor.states[3] == supervisor.states[5] == ("running", "up")
    assert faults.active() == []


@pytest.mark.parametrize(
    ("path", "body", "kinds"),
    [
        ("/api/links/", {"from": 1, "to": 2}, {"link.heal"}),
        ("/api/nodes/3/resume/", None, {"node.up"}),
        ("/api/faults/heal/", None, {"link.heal", "node.up"}),
    ],
)
async def test_the_end_of_a_fault_is_dated_before_its_effects(
    site, workers, supervisor, monkeypatch, path, body, kinds
):
    from bankweb.orchestration import processes
    from bankweb.orchestration.node_connections import connections

    await _wait_for_reports(workers)
    await site.post("/api/links/", {"from": 1, "to": 2, "cut": True})
    await site.post("/api/nodes/3/pause/")
    took_effect_us, dated_us = {}, {}

    def noting(kind, command):
        async def run(*args, **kwargs):
            took_effect_us[kind] = time.time_ns() // 1_000
            return await command(*args, **kwargs)

        return run

    monkeypatch.setattr(processes, "act", noting("node.up", processes.act))
    monkeypatch.setattr(connections(), "call", noting("link.heal", connections().call))
    monkeypatch.setattr(connections(), "on_event", lambda event: dated_us.update({event["k"]: event["ts"]}))
    assert (await site.post(path, body)).status == 200
    assert all(dated_us[kind] <= took_effect_us[kind] for kind in kinds)


async def test_reset_succeeds_only_if_a_majority_of_each_cluster_confirms(
    site: Site, workers: Workers, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.orchestration import actions

    await _wait_for_reports(workers)
    answer = await site.post("/api/reset/")
    assert (answer.status, answer.json["incarnation"]) == (200, 2)
    assert all(worker.seals.incarnation == 2 for worker in workers.values())
    monkeypatch.setattr(actions, "RESET_DEADLINE_S", 0.3)
    workers[5].silent.add("formation")
    assert (await site.post("/api/reset/")).json["incarnation"] == 3
    workers[6].silent.add("formation")
    refused = await site.post("/api/reset/")
    assert refused.status == 503 and "nodes 5 and 6 cannot take part" in refused.json["detail"]
    assert len(workers[1].received("seal")) == 2
    workers[6].silent = {"begin"}
    unconfirmed = await site.post("/api/reset/")
    assert unconfirmed.status == 504 and "nodes 5 and 6" in unconfirmed.json["detail"]


async def test_reset_waits_for_the_killed_nodes_that_it_restarts(
    site: Site, workers: Workers, monkeypatch: pytest.MonkeyPatch
) -> None:
    from bankweb.orchestration import processes

    async def restart(operation: str, node: int) -> None:
        states[node] = "down"  # as the supervisor answers, before the process runs

    states = dict.fromkeys((5, 6), "killed")
    monkeypatch.setattr(processes, "state", lambda node: states.get(node, ""))
    monkeypatch.setattr(processes, "act", restart)
    for node in states:
        await workers[node].close()
    resetting = asyncio.create_task(site.post("/api/reset/"))
    await until(lambda: "killed" not in states.values())
    for node in states:
        workers[node] = FakeWorker(site.application, node, leader=4)
        await workers[node].connect()
    assert (await resetting).status == 200
    assert {worker.seals.incarnation for worker in workers.values()} == {2}


@pytest.mark.parametrize(("accepted", "incarnation"), [((1, 2, 4, 5), 2), ((1, 2, 3, 4), 1)])
async def test_site_finishes_an_interrupted_reset_only_if_that_may_have_been_chosen(
    site: Site, workers: Workers, monkeypatch: pytest.MonkeyPatch, accepted: tuple[int, ...], incarnation: int
) -> None:
    from bankweb.orchestration import actions
    from bankweb.orchestration.node_connections import connections

    monkeypatch.setattr(actions, "SETTLE_PAUSE_S", 0.01)
    seal = {"number": 2, "id": "a", "title": actions.RESET_TITLE, "clusters": [1, 2], "is_voted_on": True}
    for node, worker in workers.items():
        worker.seals.seal(seal, "t")
        if node in accepted:
            worker.seals.vote(seal, "t", 0, "begin")
    status = workers[1].status
    connections().nodes[1].status = status
    assert "A reset from the site has stopped" in (await site.get("/")).text
    actions.SealsLeftBehind().on_report(1, status)
    await until(lambda: not any(worker.seals.standing.seals for worker in workers.values()))
    await workers[1].report()
    assert {worker.seals.incarnation for worker in workers.values()} == {incarnation}


async def test_user_action_and_its_effect_appear_in_the_live_feed(site: Site, workers: Workers) -> None:
    from bankweb.observatory.live import live_feed

    await site.post("/api/links/", {"from": 1, "to": 2, "cut": True})
    cut_event, request_event = live_feed().state["feed"][-2:]
    # "k" is the kind of event. A "ctl" event records what a user requested.
    assert (cut_event["k"], request_event["k"]) == ("link.cut", "ctl")
    assert request_event["ts"] < cut_event["ts"], "the request has an earlier timestamp than its effect"
    assert live_feed().state["cuts"]["1>2"]["loss"] == 1.0


async def test_heal_keeps_the_link_faults_of_a_disconnected_node(site: Site, workers: Workers) -> None:
    from bankweb.orchestration import faults

    await _wait_for_reports(workers)
    for source in (2, 3):
        assert (await site.post("/api/links/", {"from": source, "to": 1, "cut": True})).status == 200
    await workers[3].close()
    answer = await site.post("/api/faults/heal/")
    assert (answer.status, "node 3 is not connected" in answer.json["detail"]) == (504, True)
    assert [fault.source for fault in faults.links()] == [3]


@pytest.mark.parametrize("ending", ["/api/faults/heal/", "/api/nodes/3/restart/"])
async def test_a_cut_leaves_the_pages_when_its_killed_node_starts_again(site, workers, supervisor, ending):
    from bankweb.observatory.live import live_feed

    await _wait_for_reports(workers)
    await site.post("/api/links/", {"from": 3, "to": 1, "cut": True})
    await site.post("/api/nodes/3/kill/")
    assert (await site.post(ending)).status == 200
    assert live_feed().state["cuts"] == {}


async def test_a_node_that_connects_says_which_of_its_links_have_faults(site, workers):
    from bankweb.observatory.live import live_feed
    from bankweb.orchestration import actions, faults

    await _wait_for_reports(workers)
    await site.post("/api/links/", {"from": 3, "to": 1, "cut": True})
    listener = actions.LinkFaultsAtConnection()
    listener.on_connect(3)
    listener.on_report(3, {"links": {"2": {"cut": False, "delay_ms": 40.0, "loss": 0.0}}}, [], 0)
    listener.on_report(3, {"links": {}}, [], 0)  # a later report may be older than a command's answer
    assert [link.sentence() for link in faults.links()] == ["link 3 → 2 delayed by 40 ms"]
    assert list(live_feed().state["cuts"]) == ["3>2"]


# --- views, performance, health ---------------------------------------------------------------------


async def test_views_endpoint_lists_views_and_nodes_per_cluster(site: Site, workers: Workers) -> None:
    view = {
        "number": 1,
        "slot": 4,
        "ballot": [2, 2],
        "leader": 2,
        "watermark": 3,
        "checkpoint": 0,
        "slots": [],
    }
    workers[1].answers["views"] = {"views": [view]}
    workers[4].answers["views"] = {"views": []}
    await _wait_for_reports(workers)
    first_cluster, second_cluster = (await site.get("/api/views/")).json["results"]
    assert (first_cluster["cluster"], first_cluster["leader"], first_cluster["views"]) == (1, 1, [view])
    assert first_cluster["nodes"][2] == {
        "node": 3,
        "state": "up",
        "role": "follower",
        "ballot": [1, 1],
        "next_slot": 8,
    }
    assert second_cluster["views"] == []


async def test_performance_sums_the_counters_of_reachable_nodes(site: Site, workers: Workers) -> None:
    for worker in workers.values():
        worker.answers["counters"] = {"transactions_total": 5, "note": "no number"}
        worker.answers["latency"] = {"latency_ms": {"p50": 1.0}}
    del workers[6].answers["counters"]
    await _wait_for_reports(workers)
    body = (await site.get("/api/performance/")).json
    assert body["counters"]["transactions_total"] == 25
    assert body["unreachable"] == [6]
    assert body["clusters"][1] == {"cluster": 2, "leader": 4, "latency_ms": {"p50": 1.0}}
    assert (await site.post("/api/performance/reset/")).status == 504  # node 6 refuses, the others obey
    workers[6].answers["counters"] = {}
    reset_answer = await site.post("/api/performance/reset/")
    assert reset_answer.json["result"] == "The counters of 6 nodes are at zero."
    assert workers[1].received("counters") == [{}, {"reset": True}, {"reset": True}]


async def test_readiness_requires_a_leader_and_a_majority_in_every_cluster(
    site: Site, workers: Workers
) -> None:
    await _wait_for_reports(workers)
    ready_answer = await site.get("/api/health/ready/", token=None)
    assert (ready_answer.status, ready_answer.json["status"]) == (200, "ready")
    await workers[5].close()
    assert (await site.get("/api/health/ready/", token=None)).status == 200
    await workers[6].close()
    not_ready = await site.get("/api/health/ready/", token=None)
    assert (not_ready.status, not_ready.json["detail"]) == (503, "no leader with a majority in cluster 2")
    assert (await site.get("/api/health/live/", token=None)).json == {"status": "ok"}


async def test_metrics_are_prometheus_text(site: Site, workers: Workers) -> None:
    from prometheus_client.parser import text_string_to_metric_families

    await _wait_for_reports(workers)
    answer = await site.get("/api/metrics/")
    assert answer.headers["content-type"].startswith("text/plain")
    samples = {
        (sample.name, sample.labels.get("node")): sample.value
        for family in text_string_to_metric_families(answer.text)
        for sample in family.samples
    }
    assert samples["bank_node_up", "3"] == 1
    assert samples["bank_node_leads", "1"] == 1
    assert samples["bank_node_applied", "2"] == 7
    assert samples["bank_transactions_total", "4"] == 5


async def test_action_continues_when_the_browser_disconnects(site: Site, workers: Workers) -> None:
    """Django cancels a view when its client disconnects.

    If that cancelled the action too, only some nodes would be reset, and the action log would still say "ok".
    """
    from bankweb import tasks
    from bankweb.identity.models import Action
    from bankweb.orchestration import actions

    del workers[4].answers["begin"]
    workers[5].silent.add("begin")  # node 5 will not answer this command
    reset_task = asyncio.create_task(actions.reset("local"))
    await until(lambda: workers[5].received("begin"))
    reset_task.cancel()
    await asyncio.gather(reset_task, return_exceptions=True)
    assert [action.result async for action in Action.objects.filter(command="reset")] == ["begun"]
    [command] = [command for command in workers[5].commands if command.name == "begin"]
    await workers[5].send(CommandReply(command.id, False, {"error": "its disk is full"}))
    await asyncio.gather(*tasks._tasks, return_exceptions=True)
    logged_results = [action.result async for action in Action.objects.filter(command="reset")]
    assert len(logged_results) == 1 and logged_results[0].startswith("the reset is not complete")


async def test_healing_a_cluster_is_logged_as_what_it_does_and_ends_both_ways_of_a_cut(
    site: Site, workers: Workers
) -> None:
    from bankweb.identity.models import Action
    from bankweb.orchestration import actions, faults

    await _wait_for_reports(workers)
    for source, target in ((1, 4), (5, 6)):
        await site.post("/api/links/", {"from": source, "to": target, "cut": True, "both": True})
    await site.post("/api/nodes/2/fail/")
    await actions.heal_cluster("ada", 1)
    assert [(link.source, link.target) for link in faults.links()] == [(5, 6), (6, 5)]
    logged = Action.objects.filter(actor="ada").order_by("pk")
    assert [action.command async for action in logged] == ["recover", "link"]
