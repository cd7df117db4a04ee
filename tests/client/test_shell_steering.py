"""The shell's commands that move accounts and steer clusters, and the client beneath them."""

import subprocess
import sys

import numpy as np
import pytest
from rich.console import Console

from consensus.cli.shell.commands import Shell
from consensus.cli.shell.rest import SiteBackend
from consensus.cli.shell.steering import state_text
from consensus.client import ClientError, SecretError, UnreachableError
from consensus.client.site_clusters import Clusters, ClusterState, Member
from tests.client.test_shell import PROJECT, Session

RUNNING = {
    "id": "k", "status": "running", "reason": None, "ended": None, "progress": {"moved": 0, "total": 2},
    "before": {"cross_shard_pct": 50, "window": 4}, "predicted": {"cross_shard_pct": 25, "window": 4},
    "remarks": ["No [pin]."], "moves": [[22, 1, 2], [21, 1, 2]],
}  # fmt: skip
DONE = RUNNING | {"status": "done", "ended": "2027-01-01", "progress": {"moved": 2, "total": 2}}


@pytest.fixture
def session(site):
    session = Session()
    session.shell = Shell(SiteBackend(site.url, ""), Console(file=session.output, width=200))
    session.site = site
    return session


async def test_move_waits_for_the_end_and_lists_the_moves(session):
    session.site.answers = {
        "/api/redistributions/move/": (200, RUNNING),
        "/api/redistributions/k/": (200, DONE),
    }
    assert (await session.type("move 21,22,30..40 c2")).splitlines() == [
        "to c2, 13 accounts: 21–22, 30–40",
        "2 of 2 accounts moved; across clusters 50.0 % before, 25.0 % predicted",
        "(21, c1, c2)",
        "(22, c1, c2)",
        "No [pin].",
    ]
    assert session.site.received_requests[0][2] == {
        "accounts": [],
        "ranges": [[21, 22], [30, 40]],
        "to": 2,
    }


@pytest.mark.parametrize("accounts", ["1-3", "1 .. 3", "1\u20133", "1, 2, 3", "'1 2 3'", "2..3,1-2"])
async def test_move_takes_what_the_map_takes(session, accounts):
    session.site.answers["/api/redistributions/move/"] = (200, DONE)
    assert "3 accounts: 1–3" in await session.type(f"move {accounts} 2")
    assert session.site.received_requests[0][2] == {"accounts": [], "ranges": [[1, 3]], "to": 2}


@pytest.mark.parametrize(
    "line",
    [
        "move 5..4 2", "move 1,,2 2", "move -1 2", "move 1 n2", "move 1", "drain ../1", "move 3,001 2",
        "move 1, 2, 3",  # the cluster was forgotten
        "move 1 2 3",  # a transfer was meant
    ],
)  # fmt: skip
async def test_bad_arguments_send_nothing(session, line):
    await session.type(line, fails=True)
    assert session.site.received_requests == []


async def test_drain_fails_if_it_is_refused_or_leaves_accounts_behind(session):
    session.site.answers["/api/clusters/1/drain/"] = (409, {"detail": "the last active one"})
    assert "the last active one" in await session.type("drain 1", fails=True)
    paused = RUNNING | {"status": "paused", "progress": {"moved": 1, "total": 2}}
    session.site.answers["/api/clusters/1/drain/"] = (200, paused)
    output = await session.type("drain 1", fails=True)
    assert "1 of 2 accounts moved" in output and "paused" in output and "(21" not in output


async def test_added_and_rejoined_clusters_are_offered_a_fill(session):
    empty = {"id": 4, "accounts": 0, "state": "active"}
    refused = DONE | {"status": "refused", "reason": "it has its share", "progress": {"moved": 0, "total": 0}}
    session.site.answers = {
        "/api/clusters/": (201, empty),
        "/api/clusters/4/rejoin/": (200, empty),
        "/api/clusters/4/fill/": (200, refused),
    }
    for line in ("addcluster", "rejoin 4"):
        assert "c4: active, 0 accounts; fill 4" in await session.type(line)
    assert session.site.received_requests[0][3]["Idempotency-Key"]
    assert await session.type("fill 4") == "it has its share\n"


def test_client_takes_any_integers_and_names_what_went_wrong(site):
    clusters = Clusters(site.url)
    site.answers["/api/redistributions/move/"] = (200, DONE)
    clusters.move([*np.array([7]), range(1, 4, 2), range(9, 12)], np.int64(2))
    assert site.received_requests[0][2] == {"accounts": [7, 1, 3], "ranges": [[9, 11]], "to": 2}
    for answer, error in (
        ((401, {}), SecretError),
        ((403, {"detail": "this needs an admin"}), ClientError),
        ((504, {"detail": "cluster 4 may be half added"}), UnreachableError),
        ((502, b"<html>"), UnreachableError),
        ((200, {"results": [{"id": 1}]}), UnreachableError),  # a site of release 0.7
    ):
        site.answers["/api/clusters/"] = answer
        with pytest.raises(ClientError) as raised:
            clusters.states()
        assert raised.type is error


@pytest.mark.parametrize(
    ("down", "leader", "words"),
    [(0, 1, "accounts"), (1, 2, "degraded, no vote from node 1"), (0, 0, "stopped")],
)
def test_clusters_tells_the_health_as_status_does(down, leader, words):
    nodes = tuple(Member(id, "down" if id == down else "up", "follower") for id in (1, 2, 3))
    text = state_text(ClusterState(1, 5, "active", leader=leader, nodes=nodes))
    assert words in text and (";" in text) == (words != "accounts")


@pytest.mark.process
def test_move_needs_no_site():
    lines = "move 1,2..3,25 2\nmove 1 2\nsend 1 30 1\nclusters\nmove 41 1\nmove 1 3\ndrain 1\n"
    sizes = ("--clusters", "2", "--nodes", "1", "--accounts", "40")
    program = (sys.executable, "manage.py", "bankshell", *sizes)
    done = subprocess.run(
        program, cwd=PROJECT, input=lines, capture_output=True, text=True, timeout=90, check=False
    )
    assert done.returncode == 1, done.stderr
    for text in (
        "3 of 3 accounts moved\n(1, c1, c2)", "cluster 2 already", "committed · c2",
        "c1: active, 17 accounts", "no account 41", "no cluster 3", "--site",
    ):  # fmt: skip
        assert text in done.stdout, done.stdout
