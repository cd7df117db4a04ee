"""Whose word numbers a cut, and a cut that another one overtakes."""

import asyncio
from typing import Any

import pytest

from consensus.core.bank import audit
from consensus.protocol import topology_file
from consensus.supervisor import consistent_cut
from consensus.supervisor.consistent_cut import CutError, take_cut

NO_REPORT = {"incarnation": 1, "report": None, "serving": [], "retired": False}


def status(node: int, role: str, ballot_round: int = 1) -> dict[str, Any]:
    fields = {"role": role, "established": role == "leader", "ballot": [ballot_round, 1]}
    return {"node": node, "incarnation": 1, **fields}


async def test_failed_attempt_stops_asking_the_other_clusters() -> None:
    async def ask(node: int, name: str, number: int = 0) -> Any:
        """Cluster 1 is always past the cut, and cluster 2 never reaches it."""
        if name == "status":
            return status(node, "leader")
        return NO_REPORT | {"last": number + 1 if node == 1 else 0}

    topology = topology_file.generate(clusters=2, nodes=1, accounts=4, balance=1)
    tasks_before = asyncio.all_tasks()
    with pytest.raises(CutError, match="replaced by others"):
        await take_cut(topology, ask, lambda cluster: cluster.members)
    assert asyncio.all_tasks() == tasks_before


async def test_a_silent_cluster_is_named_with_the_remedy() -> None:
    async def ask(node: int, name: str) -> None:
        return None

    topology = topology_file.generate(clusters=2, nodes=1, accounts=4, balance=1)
    with pytest.raises(CutError, match=r"clusters 1 and 2 .*majority.*try again"):
        await take_cut(topology, ask, lambda cluster: cluster.members, timeout_s=0)


async def test_accounts_are_passed_on_in_order_while_they_are_read(monkeypatch) -> None:
    monkeypatch.setattr(consistent_cut, "ROWS_PER_REQUEST", 10)
    owned = {1: range(1, 201, 2), 2: range(2, 201, 2), 3: range(201, 301)}
    read, received, held = [], [], []

    async def ask(node: int, name: str, number: int = 0, after: int = 0, limit: int = 0) -> Any:
        ids = [id for id in owned[node] if id > after]
        read.extend(ids[:limit])
        return status(node, "leader") | {
            "last": 0,
            "report": audit.to_document(audit.AuditReport(number, node, 1, 100, 100, [], [])),
            "accounts": [[id, 1, 0, 0, ""] for id in ids[:limit]],
            "next": ids[limit - 1] if ids[limit:] else None,
            "arriving": [],
            "repeated": [],
            "serving": list(owned),
            "retired": False,
        }

    async def receive(pages) -> None:
        async for page in pages:
            held.append(len(read) - len(received))
            received.extend(row.id for row in page)

    topology = topology_file.generate(clusters=3, nodes=1, accounts=300, balance=1)
    await take_cut(topology, ask, lambda cluster: cluster.members, receive=receive)
    assert received == list(range(1, 301)) and max(held) <= 3 * 10


class Numbered(Exception):
    pass


@pytest.mark.parametrize(
    "past",
    [
        {1: [status(1, "leader")], 2: [status(2, "follower", 2)]},
        {1: [status(1, "leader")], 2: [status(2, "learner")]},
        {1: [status(1, "follower")], 2: [status(2, "follower")]},
        {1: [status(1, "leader"), status(1, "candidate")], 2: [status(2, "follower")]},
    ],
    ids=["a deposed leader", "a leader and a learner", "followers", "a leader that restarts"],
)
async def test_a_cut_waits_for_a_leader_that_a_majority_follows(past: dict[int, list[Any]]) -> None:
    """Only node 3 has applied cut 5, and it is silent at first. Nodes 1 and 2 begin with ``past``."""
    statuses = {node: iter(answers) for node, answers in {**past, 3: [None]}.items()}

    async def ask(node: int, name: str, number: int = 0) -> Any:
        if name == "status":
            return next(statuses[node], status(node, "leader" if node == 3 else "follower", 2))
        return NO_REPORT | {"last": 5 if node == 3 else 4}

    async def stop(number: int) -> None:
        raise Numbered(number)

    topology = topology_file.generate(clusters=1, nodes=3, accounts=4, balance=1)
    with pytest.raises(Numbered, match="6"):
        await take_cut(topology, ask, lambda cluster: cluster.members, before=stop)
