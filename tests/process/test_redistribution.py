"""A complete redistribution of accounts on a real bank, driven over REST.

The site observes the traffic, plans moves and starts them. The site is then killed. After its restart,
it resumes the moves and finally rolls them back.
"""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from consensus.benchmark.communities import Traffic
from tests.process.served import ROOT, RunningBank, runbank, until

ACCOUNTS = 240
BALANCE = 1_000


def send_community_transfers(bank: RunningBank, traffic: Traffic, count: int) -> None:
    """Send up to ``count`` transfers among communities (groups of accounts that trade with each other)."""
    transfers = traffic.transfers(count)
    pairs = transfers.accounts.reshape(-1, 2) + 1
    orders = [
        {"sender": int(sender), "receiver": int(receiver), "amount": 1}
        for sender, receiver in pairs
        if sender != receiver
    ]
    # In one batch, most would lose a lock to another, and such attempts do not count as traffic.
    for start in range(0, len(orders), 40):
        status, body = bank.rest("POST", "transactions/batch/", orders[start : start + 40])
        assert status == 200, body
        assert {result["outcome"] for result in body["results"]} <= {"committed", "aborted"}


@pytest.mark.timeout(240)
def test_accounts_that_trade_together_move_to_the_same_cluster(tmp_path: Path) -> None:
    sizes = ("--nodes", "1", "--accounts", str(ACCOUNTS), "--balance", str(BALANCE))
    with runbank(tmp_path / "bank", *sizes) as bank:
        # At first, each community is scattered over the clusters.
        traffic = Traffic("planted", ACCOUNTS, seed=3)
        until(lambda: bank.rest("GET", "access-stats/")[1]["silent"] == [], "every worker answers the site")
        status, body = bank.rest("POST", "redistributions/", {"dry_run": True})
        assert (status, body["status"], body["progress"]["total"]) == (200, "refused", 0)
        assert "too thin" in body["reason"]

        send_community_transfers(bank, traffic, 4_000)
        status, stats = bank.rest("GET", "access-stats/")
        assert status == 200 and stats["transactions"] > 3_000 and stats["cross_shard_pct"] > 50
        assert sum(map(sum, stats["history"]["rows"])) > 6_000

        status, plan = bank.rest("POST", "redistributions/", {"dry_run": True})
        assert (status, plan["status"]) == (200, "planned"), plan
        assert plan["before"]["cross_shard_pct"] > 50 > 25 > plan["predicted"]["cross_shard_pct"]
        status, moves = bank.rest("GET", f"redistributions/{plan['id']}/moves/?limit=1000")
        assert [[move["account"], move["from"], move["to"]] for move in moves["results"]] == plan["moves"]
        assert moves["results"][0]["partners_there"] > moves["results"][0]["partners_here"]
        status, levels = bank.rest("GET", f"redistributions/{plan['id']}/levels/")
        assert levels["events"] and levels["snapshot"]["vertices"]

        plan_id = plan["id"]
        send_community_transfers(bank, traffic, 200)  # an idle bank would be done before the pause
        assert bank.rest("POST", f"redistributions/{plan_id}/apply/")[0] == 200
        assert bank.rest("POST", f"redistributions/{plan_id}/apply/")[0] == 409
        assert bank.rest("POST", f"redistributions/{plan_id}/pause/")[0] == 200
        os.kill(until(bank.site_pid, "the site runs"), signal.SIGKILL)

        def is_site_up() -> bool:
            try:
                return bank.rest("GET", f"redistributions/{plan_id}/")[0] == 200
            except OSError:
                return False

        until(is_site_up, "the site is back")
        status, body = bank.rest("GET", f"redistributions/{plan_id}/")
        assert body["status"] == "paused"

        def try_resume() -> bool:
            return bank.rest("POST", f"redistributions/{plan_id}/resume/")[0] == 200

        until(try_resume, "the restarted site resumes the plan")

        def finished_plan() -> Any:
            current_plan = bank.rest("GET", f"redistributions/{plan_id}/")[1]
            return current_plan if current_plan["status"] not in ("running", "paused") else None

        until(
            lambda: bank.rest("GET", f"redistributions/{plan_id}/")[1]["progress"]["moved"], "accounts move"
        )
        send_community_transfers(bank, traffic, 2_000)
        body = until(finished_plan, "everything is moved")
        assert (body["status"], body["progress"]["moved"], body["reason"]) == (
            "done",
            len(plan["moves"]),
            None,
        )

        owners = np.zeros(ACCOUNTS + 1, dtype=int)
        for first_account, last_account, cluster in bank.rest("GET", "shard-map/")[1]["ranges"]:
            owners[first_account : last_account + 1] = cluster
        # Index 0 is unused. Initially, clusters 1 to 3 own a third of the accounts each.
        expected_owners = np.repeat([0, 1, 2, 3], [1, ACCOUNTS // 3, ACCOUNTS // 3, ACCOUNTS // 3])
        for account, _source, target in plan["moves"]:
            expected_owners[account] = target
        assert owners.tolist() == expected_owners.tolist()
        send_community_transfers(bank, traffic, 500)
        status, stats = bank.rest("GET", "access-stats/")
        assert stats["cross_shard_pct"] < 25
        status, audit = bank.rest("GET", "audit/?totals=1")
        assert audit["total"] == ACCOUNTS * BALANCE

        status, rollback_plan = bank.rest("POST", f"redistributions/{plan_id}/rollback/")
        assert (status, rollback_plan["origin"], rollback_plan["undoes"]) == (200, "rollback", plan_id)
        plan_id = rollback_plan["id"]  # ``finished_plan`` now polls the rollback
        assert until(finished_plan, "everything is back")["status"] == "done"
        assert len(bank.rest("GET", "shard-map/")[1]["ranges"]) == 3
        status, listing = bank.rest("GET", "redistributions/")
        assert [row["status"] for row in listing["results"]] == ["done", "done", "refused"]

        process = subprocess.run(
            [sys.executable, "manage.py", "redistribute", "--site", bank.url, "--dry-run", "--json"],
            cwd=ROOT,
            capture_output=True,
            check=True,
        )
        dry_run = json.loads(process.stdout)
        assert (dry_run["status"], dry_run["observed"]) == ("planned", None)
        assert len(dry_run["moves"]) > 50 and {len(move) for move in dry_run["moves"]} == {3}


def owners_on_the_shard_map(bank: RunningBank) -> list[int]:
    ranges = bank.rest("GET", "shard-map/")[1]["ranges"]
    return [cluster for first, last, cluster in ranges for _ in range(first, last + 1)]


def owners_of_the_dots(bank: RunningBank, key: str) -> list[int] | None:
    """As the map finds them, from the picture and the batches. None while a batch is under way."""
    owners: list[int] = bank.rest("GET", f"redistributions/{key}/picture/")[1]["owners"]
    batches = bank.rest("GET", f"redistributions/{key}/batches/")[1]["batches"]
    for batch in batches:
        for dot in batch["dots"] if batch["phase"] == "flipped" else ():
            owners[dot] = batch["to"]
    return None if any(batch["phase"] == "moving" for batch in batches) else owners


def redistribute(bank: RunningBank, *options: str) -> Any:
    command = [sys.executable, "manage.py", "redistribute", "--site", bank.url, "--json", *options]
    return json.loads(subprocess.run(command, cwd=ROOT, capture_output=True, check=True).stdout or "null")


@pytest.mark.timeout(300)
@pytest.mark.deep
def test_dots_follow_the_shard_map_through_kills_and_an_uploaded_partition(tmp_path: Path) -> None:
    accounts = 900
    with runbank(tmp_path / "bank", "--accounts", str(accounts), "--balance", str(BALANCE)) as bank:
        until(lambda: bank.rest("GET", "health/ready/")[0] == 200, "every cluster has a leader")
        plan = redistribute(bank, "--traffic", "auto", "--dry-run")
        assert (plan["status"], plan["own_traffic"]) == ("planned", True)
        key, url = plan["plan"], f"redistributions/{plan['plan']}/"
        redistribute(bank, "--export", str(tmp_path / "traffic.hgr"))
        assert (tmp_path / "traffic.hgr").read_text().split()[1:3] == [str(accounts), "11"]

        def detail() -> Any:
            try:
                return bank.rest("GET", url)[1]
            except OSError:  # the site is restarting
                return {}

        leader = bank.rest("GET", "clusters/")[1]["results"][0]["leader"]
        bank.rest("POST", f"{url}apply/")
        until(lambda: bank.rest("GET", f"{url}batches/")[1]["batches"], "the first batch begins")
        bank.rest("POST", f"nodes/{leader}/kill/")
        bank.rest("POST", f"{url}pause/")
        until(lambda: owners_of_the_dots(bank, key) == owners_on_the_shard_map(bank), "dots and map agree")
        bank.rest("POST", f"{url}resume/")
        os.kill(until(bank.site_pid, "the site runs"), signal.SIGKILL)
        until(lambda: detail().get("status") == "done", "the restarted site finishes it")
        assert detail()["observed"]["cross_shard_pct"] < 15
        targets = bank.rest("GET", f"{url}picture/")[1]["targets"]
        assert owners_of_the_dots(bank, key) == owners_on_the_shard_map(bank) == targets
        until(lambda: not bank.rest("GET", "map/now/")[1]["ties"], "no load is left")

        (tmp_path / "ranges.part").write_text("".join(f"{3 * n // accounts}\n" for n in range(accounts)))
        theirs = redistribute(bank, "--partition", str(tmp_path / "ranges.part"))
        assert theirs["ours"]["cross_shard_pct"] < 15 < 55 < theirs["predicted"]["cross_shard_pct"]
        assert theirs["observed"]["cross_shard_pct"] > 55
        assert len(bank.rest("GET", "shard-map/")[1]["ranges"]) == 3
        assert bank.rest("GET", "audit/?totals=1")[1]["total"] == accounts * BALANCE
