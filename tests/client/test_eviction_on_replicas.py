"""The client library against real replicas, whose session tables are small enough to evict.

A transfer commits in cluster 1, but its answer is lost. The payer moves to cluster 2 with the outcome, and
both clusters evict the session. Only then does the client come to cluster 2, where it has opened nothing.
"""

import asyncio
import secrets
from collections.abc import AsyncIterator
from typing import Any

import pytest

from consensus.client import BankClient
from consensus.core.step_io import Move
from consensus.protocol.codec import decode_batch
from consensus.protocol.messages.client import Open, Submit
from consensus.protocol.messages.entries import OpenSession
from consensus.protocol.messages.paxos import Accept
from consensus.protocol.topology import Cluster, Limits, Topology
from consensus.simulation.config import topology_of
from consensus.simulation.invariants import Checker
from consensus.simulation.manual_cluster import Flight
from consensus.simulation.small_limits import SESSION_LIMIT_NAMES, tightened
from tests.client.fake_node import ACCOUNTS_PER_CLUSTER, SECRET, FakeBank, FakeNode, start_fake_bank
from tests.mutations.migration import a_retry_does_not_say_that_it_has_strayed, open_is_never_in_doubt
from tests.simulation.scripted_cluster import ScriptedCluster
from tests.waiting import until

SESSIONS_MAX = 4
SOURCE, DESTINATION, NEXT_LEADER = 1, 4, 5
OTHER_CLIENTS = 99


class Replicas(ScriptedCluster):
    """Answers in place of the fake nodes. Each slot has room for one entry about a session."""

    def __init__(self) -> None:
        limits = Limits(batch_bytes=100, window_slots=1)
        super().__init__(topology=topology_of(3, ACCOUNTS_PER_CLUSTER, 10, limits, clusters=2))
        self.loses_answers = True
        self.run_due_events()

    def make_checker(self, topology: Topology, cluster: Cluster) -> Checker:
        return Checker(topology, cluster, self.whole, sessions_max=SESSIONS_MAX)

    def serve(self, node: FakeNode, message: Any) -> list[Any]:
        self.request(node.id, message, connection=node.id)
        self.run(20)
        answers = self.answers.pop(node.id, [])
        return [] if self.loses_answers and type(message) is Submit else answers

    def state(self, node: int) -> Any:
        return self.replica(node).machine.state

    def open_others(self, node: int, count: int) -> None:
        for _ in range(count):
            self.request(node, Open(secrets.token_bytes(16)), connection=OTHER_CLIENTS)
            self.run(20)

    def evict_and_lose_the_leader(self) -> None:
        """The eviction is chosen, but not the Open that it made room for. So the table is no longer full."""

        def opens_nothing(flight: Flight) -> bool:
            entries = decode_batch(flight.message.value).entries if type(flight.message) is Accept else []
            return not any(type(entry) is OpenSession for entry in entries)

        self.intercept = opens_nothing
        self.open_others(DESTINATION, 1)
        self.crash(DESTINATION)
        self.intercept = lambda flight: True
        self.campaign(NEXT_LEADER)
        self.run_until(lambda: NEXT_LEADER in self.leaders)
        assert len(self.state(NEXT_LEADER).sessions) == SESSIONS_MAX - 1


@pytest.fixture
async def two_clusters() -> AsyncIterator[tuple[FakeBank, Replicas, BankClient]]:
    with tightened(dict.fromkeys(SESSION_LIMIT_NAMES, SESSIONS_MAX)):
        bank, replicas = await start_fake_bank(clusters=2), Replicas()
        for node in bank.nodes.values():
            node.script = replicas.serve
        client = BankClient(bank.topology, SECRET)
        await client.start(clusters=[1])
        yield bank, replicas, client
        await client.close()
        await bank.stop()


@pytest.mark.parametrize("leader_changes", [False, True], ids=["one leader", "new leader"])
@pytest.mark.parametrize("asks_by", ["retry", "resolve"])
async def test_evicted_outcome_is_unknown_and_its_transfer_runs_once(
    two_clusters: tuple[FakeBank, Replicas, BankClient], asks_by: str, leader_changes: bool
) -> None:
    bank, replicas, client = two_clusters
    tx = client.new_tx_id()
    answer = asyncio.create_task(client.transfer(1, 2, 1, tx_id=tx, deadline_s=60))
    await until(lambda: replicas.state(SOURCE).accounts[1].balance == 9)

    replicas.step(SOURCE, Move(b"p" * 16, 0, 2, (1, 2)))
    replicas.run_until(lambda: 1 in replicas.state(DESTINATION).accounts)
    assert tx.number in replicas.state(DESTINATION).sessions[tx.session].outcomes
    replicas.open_others(SOURCE, SESSIONS_MAX)
    replicas.open_others(DESTINATION, SESSIONS_MAX - 1)
    if leader_changes:
        replicas.evict_and_lose_the_leader()
    else:
        replicas.open_others(DESTINATION, 1)
    leader = NEXT_LEADER if leader_changes else DESTINATION
    assert all(tx.session not in replicas.state(node).sessions for node in (SOURCE, leader))

    if asks_by == "resolve":
        assert await client.balance(1, deadline_s=30) == 9  # the client learns of the move
        assert (await client.resolve(tx, deadline_s=30)).outcome == "unknown"
    else:
        replicas.loses_answers = False
        await until(lambda: answer.done() or bank.nodes[leader].heard.count(Open(tx.session, True)) >= 2)
    await client.close()
    assert (await answer).outcome == "unknown"
    assert replicas.state(leader).accounts[1].balance == 9
    assert tx.session not in replicas.state(leader).sessions


async def test_the_retry_pays_twice_if_the_client_never_says_that_it_is_in_doubt(two_clusters, monkeypatch):
    open_is_never_in_doubt(monkeypatch)
    a_retry_does_not_say_that_it_has_strayed(monkeypatch)
    with pytest.raises(AssertionError, match="'committed' == 'unknown'"):
        await test_evicted_outcome_is_unknown_and_its_transfer_runs_once(two_clusters, "retry", False)
