"""Moving accounts by hand, and draining, rejoining and filling clusters. Each cluster is a fake node."""

import random
import sys

import pytest

from consensus.protocol import topology_file
from tests.site.fakes import FakeWorker, until
from tests.site.test_redistributions import restart_service, traffic_report

ACCOUNTS = 180


class Node(FakeWorker):
    def __init__(self, application, node, nodes):
        super().__init__(application, node, leader=node)
        self.nodes = nodes
        self.answers |= {
            "move": self.move,
            "map": lambda after: {"rows": [[a, *row] for a, row in nodes.moved.items()], "next": None},
            "summary": self.summary,
            "accounts": self.accounts,
            "wal": {"unfinished": []},
            "locks": {"locks": []},
            "batches": {"leaving": [], "arriving": []},
        }

    @property
    def status(self):
        own = {"cluster": self.node, "incarnation": self.nodes.incarnation, "epoch": len(self.nodes.moved)}
        return super().status | own

    def _own(self, first, last):
        return [account for account in range(first, last + 1) if self.nodes.owner(account) == self.node]

    def summary(self, **bounds):
        count = len(self._own(bounds["from"], bounds["to"]))
        return {"count": count, "min": 10, "max": 10, "total": 10 * count}

    def accounts(self, after=0, limit=None, ids=None):
        own = [account for account in self._own(after + 1, ACCOUNTS) if ids is None or account in ids]
        return {"accounts": [[account, 10, 0, 0] for account in own[:limit]]}

    def move(self, accounts, to, **_):
        if self.nodes.is_stuck:
            return {"leads": True, "over": False, "phase": "taken"}
        for account in accounts:
            assert self.nodes.owner(account) == self.node
            self.nodes.moved[account] = (to, self.nodes.moved.get(account, (0, 0))[1] + 1)
        times = {"out_ms": 1.0, "frozen_us": 1, "phases_ms": [1.0]}
        return {"leads": True, "over": True, "phase": "flipped", "taken": accounts, "batch": 1, **times}


class Nodes(dict):
    def __init__(self, site):
        super().__init__({node: Node(site.application, node, self) for node in (1, 2, 3)})
        self.site, self.moved, self.incarnation, self.is_stuck = site, {}, 1, False

    def owner(self, account):
        return self.moved.get(account, (1 + (account - 1) // 60,))[0]

    def sizes(self):
        return [sum(self.owner(account + 1) == node for account in range(ACCOUNTS)) for node in (1, 2, 3)]

    async def report(self):
        from bankweb.orchestration.node_connections import connections

        for node in self.values():
            await node.report()
        await until(lambda: all(connections().nodes[n].status == node.status for n, node in self.items()))

    async def kill(self, node):
        await self.pop(node).close()

    async def post(self, path, body=None, status=200):
        answer = await self.site.post(f"/api/{path}/", body)
        assert answer.status == status, answer.text
        return answer.json

    async def run(self, path, body=None):
        """Request a redistribution, and return it when it is over."""
        return await self.ended((await self.post(path, body))["id"])

    async def ended(self, key):
        from bankweb.redistribution.moving.service import redistributions

        await until(lambda: not redistributions().jobs)
        await self.report()
        return (await self.site.get(f"/api/redistributions/{key}/")).json

    async def standings(self):
        return [
            (row["accounts"], row["state"]) for row in (await self.site.get("/api/clusters/")).json["results"]
        ]


@pytest.fixture(scope="module")
def topology_path(tmp_path_factory):
    path = tmp_path_factory.mktemp("steering") / "topology.yaml"
    path.write_text(topology_file.dump(topology_file.generate(clusters=3, nodes=1, accounts=ACCOUNTS)))
    return path


@pytest.fixture
async def nodes(site, monkeypatch):
    from bankweb.orchestration.liveness import UnblockedClock
    from bankweb.orchestration.node_connections import connections
    from bankweb.orchestration.nodes import cluster_rows
    from bankweb.redistribution.moving import service

    monkeypatch.setattr("bankweb.redistribution.outage.cluster_rows", cluster_rows)
    monkeypatch.setattr("bankweb.redistribution.moving.execution.VERIFY_S", 0.0)
    monkeypatch.setattr("consensus.redistribution.mover.BASELINE_WAIT_S", 0.0)
    connections().silence_clock = UnblockedClock(now=lambda: 0.0)
    service.redistributions.cache_clear()
    fakes = Nodes(site)
    for node in fakes.values():
        await node.connect()
    await fakes.report()
    yield fakes
    await service.redistributions().close()
    service.redistributions.cache_clear()
    for node in fakes.values():
        await node.close()


def record(transactions):
    from bankweb.redistribution import traffic

    traffic.gatherer().traffic.add(1, traffic_report(transactions, traffic.now_ms()))


def scattered_groups():
    """Thirty groups of six, each with two accounts in every cluster."""
    groups = [range(first, ACCOUNTS + 1, 30) for first in range(1, 31)]
    return [[a, b] for _ in range(3) for group in groups for a in group for b in group if a < b]


async def restart_site():
    from bankweb.redistribution import drains, traffic

    drains.drains.cache_clear()
    traffic.gatherer.cache_clear()
    await restart_service()


async def logged(command):
    from bankweb import store
    from bankweb.identity.models import Action

    return await store.read(lambda: list(Action.objects.filter(command=command).values("actor", "arguments")))


# --- moves ---------------------------------------------------------------------------------


async def test_move_takes_accounts_and_ranges_and_is_logged_drawn_and_undone(nodes, bank):
    row = await nodes.run("redistributions/move", {"accounts": [21, 22, 21], "ranges": [[60, 62]], "to": 2})
    assert (row["status"], row["purpose"], row["cluster"]) == ("done", "move", 2)
    assert sorted(row["moves"]) == [[21, 1, 2], [22, 1, 2], [60, 1, 2]]
    assert await nodes.standings() == [(57, "active"), (63, "active"), (60, "active")]
    assert not bank.submitted
    arguments = {"id": row["id"], "to": 2, "accounts": [21, 22, 60], "moves": 3}
    assert await logged("redistribution-move") == [{"actor": row["actor"], "arguments": arguments}]
    picture = (await nodes.site.get(f"/api/redistributions/{row['id']}/picture/")).json
    assert sorted(picture["dots"][dot] for dot in picture["order"]) == [21, 22, 60]
    assert (await nodes.site.get(f"/api/redistributions/{row['id']}/moves/21/")).json["moved"]

    back = await nodes.run(f"redistributions/{row['id']}/rollback")
    assert (back["purpose"], nodes.sizes()) == ("undo", [60, 60, 60])


async def test_overlapping_ranges_name_each_account_once(nodes):
    from bankweb.redistribution.clusters.steering import _chosen

    assert _chosen([7, 30, 2], [[5, 20], [1, 9]] * 1_000, 2) == [(1, 20), (30, 30)]


async def test_dry_move_predicts_the_share_across_and_can_be_applied(nodes):
    record([[1, 61], [1, 62], [1, 2], [3, 4]])
    row = await nodes.run("redistributions/move", {"accounts": [1], "to": 2, "dry_run": True})
    assert (row["before"]["cross_shard_pct"], row["predicted"]["cross_shard_pct"]) == (50, 25)
    assert (row["status"], nodes.moved) == ("planned", {})
    assert (await nodes.run(f"redistributions/{row['id']}/apply"))["status"] == "done"
    assert nodes.owner(1) == 2
    assert (await nodes.run("redistributions/move", {"accounts": [1], "to": 2}))["status"] == "refused"


@pytest.mark.parametrize(
    ("body", "field"),
    [
        ({"accounts": [1], "to": 4}, "to"),
        ({"accounts": [1]}, "to"),
        ({"to": 2}, "accounts"),
        ({"accounts": [0], "to": 2}, "accounts"),
        ({"accounts": [1, 2**62], "to": 2}, "accounts"),
        ({"ranges": [[5, 4]], "to": 2}, "ranges"),
        ({"ranges": [[5, 181]], "to": 2}, "ranges"),
        ({"ranges": [[5]], "to": 2}, "ranges[0]"),
    ],
)
async def test_bad_move_names_its_field_and_moves_nothing(nodes, body, field):
    assert (await nodes.post("redistributions/move", body, 400))["field"] == field
    assert (await nodes.site.get("/api/redistributions/")).json["results"] == []


async def test_move_of_a_plan_from_before_a_cluster_was_added_is_explained(nodes):
    from bankweb.redistribution import records

    row = await records.find((await nodes.run("redistributions/move", {"accounts": [1], "to": 2}))["id"])
    plan = records.unpacked(row.plan) | {"weights": [[30, 10], [90, 90]], "clusters": [1, 2]}
    await records.change(row, plan=records.packed(plan))
    reason = (await nodes.site.get(f"/api/redistributions/{row.key}/moves/1/")).json
    assert [share["before"] for share in reason["load_pct"]] == [75, 25]


# --- drains --------------------------------------------------------------------------------


async def test_drain_rejoin_and_fill_even_out_the_counts_without_traffic(nodes, bank):
    row = await nodes.run("clusters/1/drain")
    assert (row["purpose"], row["cluster"], row["progress"]["moved"]) == ("drain", 1, 60)
    await restart_site()
    assert await nodes.standings() == [(0, "drained"), (90, "active"), (90, "active")]
    for path in ("map", "map/now"):
        assert (await nodes.site.get(f"/api/{path}/")).json["states"] == ["drained", "active", "active"]
    metrics = (await nodes.site.get("/api/metrics/")).text
    assert 'bank_cluster_accounts{cluster="2"} 90.0' in metrics
    assert 'bank_cluster_state{cluster="1",state="drained"} 1.0' in metrics
    assert "bank_account_moves_total 60.0" in metrics
    again = await nodes.run("clusters/1/drain")
    assert (again["status"], again["moves"]) == ("done", [])

    for _ in range(2):
        rejoined = await nodes.post("clusters/1/rejoin")
        assert (rejoined["id"], rejoined["accounts"], rejoined["state"]) == (1, 0, "active")
    assert len(await logged("cluster-rejoin")) == 1
    assert (await nodes.run("clusters/1/fill"))["purpose"] == "fill"
    assert nodes.sizes() == [60, 60, 60]
    assert (await nodes.run("clusters/1/fill"))["status"] == "refused"
    assert not bank.submitted


async def test_drain_joins_partners_and_predicts_on_transactions_that_it_has_not_seen(nodes):
    record(
        [[first, 61 + (first - 1) // 30 * 60] for first in range(1, 61)] * 5 + [[1, 2]] * 50 + [[1, 60]] * 25
    )
    row = await nodes.run("clusters/1/drain")
    assert [nodes.owner(account) for account in (1, 2, 30, 31, 60)] == [2, 2, 2, 3, 2]
    assert (row["before"]["cross_shard_pct"], round(row["predicted"]["cross_shard_pct"])) == (0, 33)


async def test_last_active_cluster_and_unknown_ones_cannot_be_drained(nodes):
    await nodes.run("clusters/1/drain")
    await nodes.run("clusters/2/drain")
    await nodes.post("clusters/3/drain", status=409)
    await nodes.post("redistributions", {}, 409)
    for command in ("drain", "rejoin", "fill"):
        await nodes.post(f"clusters/4/{command}", status=404)
    assert await nodes.standings() == [(0, "drained"), (0, "drained"), (180, "active")]


async def test_nothing_moves_into_a_drained_cluster(nodes):
    earlier = await nodes.run("redistributions/move", {"accounts": [1, 121], "to": 2})
    only_from_1 = await nodes.run("redistributions/move", {"accounts": [2], "to": 2})
    waiting = await nodes.run("redistributions/move", {"accounts": [70], "to": 1, "dry_run": True})
    await nodes.run("clusters/1/drain")
    await restart_site()
    await nodes.post("redistributions/move", {"accounts": [70], "to": 1}, 409)
    await nodes.post("clusters/1/fill", status=409)
    await nodes.post(f"redistributions/{waiting['id']}/apply", status=409)
    await nodes.post(f"redistributions/{only_from_1['id']}/rollback", status=409)
    assert (await nodes.run(f"redistributions/{earlier['id']}/rollback"))["moves"] == [[121, 2, 3]]
    assert nodes.sizes()[0] == 0


@pytest.mark.long
async def test_plans_uploads_and_the_trigger_work_among_the_others_while_a_drained_cluster_is_down(nodes):
    from bankweb.redistribution.models import Trigger
    from bankweb.redistribution.moving.trigger import AutomaticTrigger
    from bankweb.redistribution.traffic import gatherer

    await nodes.run("clusters/1/drain")
    await nodes.kill(1)
    await restart_site()
    record(scattered_groups())
    await nodes.post("redistributions/partition", b"0\n1\n2\n" * 60, 400)
    for plan in (
        await nodes.post("redistributions/partition", b"0\n1\n" * 90),
        await nodes.post("redistributions", {"quick": True}),
    ):
        assert {move[2] for move in plan["moves"]} == {2, 3}
        assert plan["predicted"]["account_imbalance_pct"] <= 3
        assert (
            await nodes.site.get(f"/api/redistributions/{plan['id']}/moves/{plan['moves'][0][0]}/")
        ).status == 200
    figures = gatherer().figures(60)
    assert figures["load_imbalance_pct"] == 0
    await AutomaticTrigger().check_window(Trigger(), figures)
    (automatic, *_) = (await nodes.site.get("/api/redistributions/")).json["results"]
    assert (await nodes.ended(automatic["id"]))["status"] == "done"
    assert (automatic["origin"], nodes.sizes()[0]) == ("automatic", 0)


@pytest.mark.long
async def test_groups_of_the_last_plan_stay_whole_when_the_traffic_is_forgotten(nodes):
    record(scattered_groups())
    await nodes.run("redistributions", {"quick": True, "dry_run": False})
    await restart_site()
    for path in ("clusters/1/drain", "clusters/1/rejoin", "clusters/1/fill"):
        await (nodes.post if "rejoin" in path else nodes.run)(path)
        assert all(nodes.owner(a) == nodes.owner(b) for a, b in scattered_groups())
    assert nodes.sizes() == [60, 60, 60]


async def test_paused_redistribution_keeps_a_drain_out_even_before_a_new_site_has_taken_it_up(nodes):
    from bankweb.redistribution.moving import service

    nodes.is_stuck = True
    row = await nodes.post("redistributions/move", {"accounts": [70], "to": 1})
    await nodes.post(f"redistributions/{row['id']}/pause")
    await nodes.post("clusters/1/drain", status=409)
    await service.redistributions().close()
    service.redistributions.cache_clear()
    await nodes.post("clusters/1/drain", status=409)
    assert (await nodes.standings())[0] == (60, "active")


async def test_replay_in_epochs_and_a_drain_keep_each_other_out(nodes, monkeypatch):
    from bankweb.benchmarks.service import Benchmarks, benchmarks

    endless = [sys.executable, "-c", "import signal; signal.pause()"]
    monkeypatch.setattr(Benchmarks, "command", lambda *_: endless)
    replay = {"replay": "sender,receiver\n" + "a,b\nb,c\n" * 5, "epochs": 2, "bank": "live"}
    first = await nodes.post("benchmarks", replay)
    await until(lambda: benchmarks().running is not None and benchmarks().running.status == "running")
    assert f"benchmark {first['id']} moves" in (await nodes.post("clusters/1/drain", status=409))["detail"]
    await nodes.site.request("DELETE", f"/api/benchmarks/{first['id']}/")
    await until(lambda: benchmarks().running is None)

    await nodes.run("clusters/1/drain")
    second = await nodes.post("benchmarks", replay)
    await until(lambda: not benchmarks()._jobs)
    row = (await nodes.site.get(f"/api/benchmarks/{second['id']}/")).json
    assert row["status"] == "failed" and "cluster 1 takes none" in row["error"]


async def test_drain_goes_on_after_a_restart(nodes):
    nodes.is_stuck = True
    row = await nodes.post("clusters/1/drain")
    await until(lambda: nodes[1].received("move"))
    await restart_site()
    assert (await nodes.standings())[0] == (60, "draining")
    assert "bank_site_moves_waiting 60.0" in (await nodes.site.get("/api/metrics/")).text
    nodes.is_stuck = False
    assert (await nodes.ended(row["id"]))["status"] == "done"
    assert (await nodes.standings())[0] == (0, "drained")


@pytest.mark.parametrize("ending", ["abort", "rejoin"])
async def test_aborted_drain_keeps_the_cluster_closed_and_a_rejoin_aborts_it(nodes, ending):
    nodes.is_stuck = True
    row = await nodes.post("clusters/1/drain")
    await until(lambda: nodes[1].received("move"))
    await nodes.post("clusters/1/rejoin" if ending == "rejoin" else f"redistributions/{row['id']}/abort")
    nodes.is_stuck = False
    assert (await nodes.ended(row["id"]))["status"] == "aborted"
    left, state = (await nodes.standings())[0]
    assert 0 < left < 60 and state == ("active" if ending == "rejoin" else "draining")
    if ending == "abort":
        await nodes.post("redistributions", {}, 409)
        assert (await nodes.run("clusters/1/drain"))["progress"]["moved"] == left


async def test_undoing_a_drain_rejoins_the_cluster_and_needs_an_admin(nodes, monkeypatch):
    row = await nodes.run("clusters/1/drain")
    with monkeypatch.context() as patch:
        patch.setattr("bankweb.redistribution.api.is_admin", lambda request: False)
        await nodes.post(f"redistributions/{row['id']}/rollback", status=403)
    back = await nodes.run(f"redistributions/{row['id']}/rollback")
    await restart_site()
    assert await nodes.standings() == [(60, "active")] * 3
    await nodes.run(f"redistributions/{back['id']}/rollback")
    assert (await nodes.standings())[0] == (0, "active")


@pytest.mark.parametrize("has_site_seen_it", [True, False])
async def test_reset_or_restore_ends_a_drain(nodes, has_site_seen_it):
    await nodes.run("clusters/1/drain")
    nodes.incarnation += 1  # a restore: the accounts are where the backup has them
    await nodes.report()
    if not has_site_seen_it:
        await restart_site()
    assert (await nodes.standings())[0] == (0, "active")
    assert (await nodes.run("redistributions/move", {"accounts": [1], "to": 1}))["status"] == "done"


@pytest.mark.parametrize(
    ("is_down", "node", "command", "answer"),
    [
        (False, 1, "wal", {"unfinished": [{"participants": [2]}]}),
        (False, 1, "batches", {"leaving": [{"to": 2}], "arriving": []}),
        (True, 2, "locks", {"locks": [{"coordinator": 3}, {"coordinator": 1}]}),
        (True, 3, "batches", {"leaving": [], "arriving": [{"from": 1, "step": "installed"}]}),
        (True, 3, "locks", None),
    ],
)
async def test_empty_cluster_is_draining_while_another_may_wait_for_it(nodes, is_down, node, command, answer):
    await nodes.run("clusters/1/drain")
    if is_down:
        await nodes.kill(1)
    settled = nodes[node].answers.pop(command)
    if answer is not None:
        nodes[node].answers[command] = answer
    assert (await nodes.standings())[0] == (0, "draining")
    nodes[node].answers[command] = settled
    assert (await nodes.standings())[0] == (0, "drained")


async def test_only_a_move_between_two_other_clusters_can_do_without_an_active_one(nodes):
    await nodes.kill(3)
    for path in ("clusters/1/drain", "clusters/3/drain", "clusters/1/fill"):
        await nodes.post(path, status=503)
    await nodes.post("redistributions/move", {"accounts": [1], "to": 3}, 503)
    assert (await nodes.run("redistributions/move", {"accounts": [1], "to": 2}))["status"] == "done"
    assert [state for _, state in await nodes.standings()] == ["active"] * 3


async def test_an_aborted_move_that_cannot_end_names_the_cluster_that_it_waits_for(nodes):
    from bankweb.redistribution.moving.service import redistributions

    await nodes.run("redistributions/move", {"ranges": [[121, 180]], "to": 1})
    nodes.is_stuck = True
    key = (await nodes.post("redistributions/move", {"accounts": [1], "to": 3}))["id"]
    await until(redistributions().moving)
    await nodes.post(f"redistributions/{key}/abort")
    assert "waits for clusters 1 and 3" in (await nodes.post("clusters/3/drain", status=409))["detail"]
    await nodes.kill(3)
    for path, body, status in (
        ("redistributions", {"quick": True}, 409),
        ("redistributions/move", {"accounts": [5], "to": 2}, 409),
        ("clusters/2/drain", None, 409),
        ("clusters/3/drain", None, 503),
    ):
        problem = await nodes.post(path, body, status)
        assert "cluster 3 is down" in problem["detail"] and problem["redistribution"] == key


@pytest.mark.parametrize(
    ("picture", "shares"), [({"clusters": [1, 3, 4, 6, 7]}, [(1, 40, 30), (7, 5, 15)]), (None, [])]
)
async def test_an_older_plan_has_loads_only_if_its_picture_names_their_clusters(nodes, picture, shares):
    from bankweb.redistribution import records
    from bankweb.redistribution.moving.service import new_row

    row = new_row({}, "ann")
    plan = {"moves": [[1, 1, 7, 0, 0, 0, 10]], "table": [], "weights": [[40, 20, 20, 15, 5], [36] * 5]}
    row.status, row.plan, row.total = "done", records.packed(plan), 1
    row.picture = picture and records.packed(picture)
    await records.add(row)
    reason = (await nodes.site.get(f"/api/redistributions/{row.key}/moves/1/")).json
    assert [tuple(share.values()) for share in reason["load_pct"] or ()] == shares


async def test_clusters_and_metrics_answer_while_the_database_fails(nodes, database):
    await nodes.run("clusters/1/drain")
    database.fail("gone", 1)
    assert (await nodes.standings())[0] == (0, "drained")
    assert (await nodes.site.get("/api/metrics/")).status == 200


async def test_a_plan_says_that_it_keeps_unequal_groups_whole_and_the_next_one_rests(nodes):
    groups = [range(1, 181, 5), range(2, 181, 15), range(3, 181, 15)]  # of 36, 12 and 12 accounts
    rng = random.Random(1)
    record([rng.sample(group, 2) for group in rng.choices(groups, [3, 1, 1], k=2_000)])
    limited = await nodes.post("redistributions", {"quick": True, "load_epsilon": 0.03})
    assert "stays_uneven" not in limited["predicted"]
    first, second = [await nodes.run("redistributions", {"quick": True, "dry_run": False}) for _ in range(2)]
    assert (first["status"], second["status"]) == ("done", "refused")
    for plan in (first, second):
        assert plan["predicted"]["stays_uneven"] and "load stays uneven" in plan["remarks"][0]
    priced = await nodes.post("redistributions", {"quick": True, "price": 1_000})
    assert "stays_uneven" not in priced["predicted"], "it may be the price that forbids the moves"
