"""Steps on a stand-in for a bank: who is asked after a fault, when time begins, what a question finds."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import pytest

from consensus.client.results import TxResult
from consensus.protocol import topology_file
from consensus.protocol.faults import LinkFault
from consensus.protocol.types import TxId
from consensus.scenarios import steps as spec
from consensus.scenarios.actions import Actions, UnexpectedError
from consensus.scenarios.observer import ScenarioObserver
from consensus.scenarios.questions import Questions
from consensus.scenarios.target_bank import PrivateTarget

TOPOLOGY = topology_file.generate(clusters=3, nodes=3, accounts=90, balance=10)


class Nodes:
    """A bank and its operator connections in one. A call to a dead node would wait: here it fails."""

    topology = TOPOLOGY
    secret = ""

    def __init__(self) -> None:
        self.dead: set[int] = set()
        self.leader = 1
        self.balances = {1: 10, 2: 10, 3: 10}
        self.late = 0
        """So many answers n2 still gives from before the last transfer."""

    def kill(self, node: int) -> None:
        self.dead.add(node)
        self.leader = 2

    def restart(self, node: int) -> None:
        self.dead.discard(node)

    async def ask(self, nodes: Iterable[int], name: str, **_: Any) -> dict[int, Any]:
        asked = set(nodes)
        assert not asked & self.dead, f"{name} was asked of a dead node"
        bodies = {
            "locks": lambda node: {"locks": [{"account": 61}] if node == 4 else []},
            "heal": lambda node: {},
            "accounts": lambda node: {"applied": 5, "accounts": [[1, self.balances[node], 1, 0]]},
        }
        known = asked & set(self.balances) if name == "accounts" else asked
        found = {node: bodies[name](node) for node in known}
        if name == "accounts" and self.late:
            self.late -= 1
            found[2] = {"applied": 4, "accounts": [[1, 10, 0, 0]]}
        return found

    async def call(self, node: int, name: str, **_: Any) -> None:
        assert node not in self.dead

    async def wait_leaders(self, clusters: Iterable[int], among: Iterable[int], _: float) -> dict[int, int]:
        assert not set(among) & self.dead
        return dict.fromkeys(clusters, self.leader)


class Client:
    async def submit(self, legs: tuple[int, ...], **_: Any) -> TxResult:
        return TxResult(TxId(bytes(16), legs[0]), "committed", None, (1,), legs, None, 0, 1.0)


@pytest.fixture
def nodes() -> Nodes:
    return Nodes()


@pytest.fixture
def acting(nodes: Nodes) -> Actions:
    fake: Any = nodes
    client: Any = Client()
    return Actions(PrivateTarget(fake, fake), client, fake)


def step(**action: Any) -> spec.Step:
    return spec.Step("A step.", **action)


async def test_a_killed_node_is_not_asked_and_time_counts_from_its_death(acting: Actions) -> None:
    assert await acting.do(step(fault=spec.FaultAction("kill", "leader of 1"))) == "n1 was killed"
    await acting.do(step(locked=spec.AccountArgument(61)))
    await acting.do(step(fault=spec.FaultAction("heal")))
    words = await acting.do(step(new_leader=spec.NewLeader(1)))
    assert words.startswith("n2 leads cluster 1, ") and words.endswith(" ms after n1 was killed")
    assert await acting.nodes("follower of 1") == [3]
    assert await acting.do(step(fault=spec.FaultAction("restart", "victim"))) == "n1 started again"
    assert 1 in acting.living


async def test_a_balance_is_explained_by_what_the_node_missed(nodes: Nodes, acting: Actions) -> None:
    fleet: Any = nodes
    questions = Questions(TOPOLOGY, acting, fleet, ScenarioObserver(TOPOLOGY, ""))
    await acting.do(step(fault=spec.FaultAction("fail", "n3")))
    ask = spec.Question("What does {victim} hold?", balance=spec.BalanceArgument(1, "victim"))
    asked = await questions.ask(ask)
    assert (asked.question, asked.choices) == ("What does n3 hold?", [])
    await acting.do(step(transfer=spec.Transfer(1, 2, 2)))
    nodes.balances, nodes.late = {1: 8, 2: 8, 3: 10}, 2
    answer = await questions.answer([2, 3], step(ask=ask), asked, 0)
    assert (answer.truth, answer.step, answer.after) == ("10", 2, 3)
    assert (
        answer.reason
        == "n3 has 10, the others 8: n3 failed before the transfer of 2 from account 1 to account 2."
    )
    await acting.do(step(fault=spec.FaultAction("recover", "victim")))
    nodes.balances[3] = 8
    again = await questions.answer([4], step(ask=ask), asked, 0)
    assert (
        again.reason == "All nodes have 8: 10 at first, -2 by the transfer of 2 from account 1 to account 2."
    )


async def test_a_step_on_a_node_that_there_is_not_fails_in_words(nodes: Nodes, acting: Actions) -> None:
    acting.dead |= {2, 3}
    with pytest.raises(UnexpectedError, match="cluster 1 has no running follower"):
        await acting.do(step(fault=spec.FaultAction("fail", "follower of 1")))

    async def never(*_: object) -> None:
        raise TimeoutError

    nodes.wait_leaders = never
    with pytest.raises(UnexpectedError, match="cluster 1 has no leader, so there is no leader of 1"):
        await acting.fill_placeholders("The process of {leader of 1} dies.")


async def test_a_scenario_makes_links_between_clusters_faulty(acting: Actions, nodes: Nodes) -> None:
    called: list[tuple[int, dict[str, Any]]] = []

    async def call(node: int, name: str, **arguments: Any) -> None:
        assert name == "link"
        called.append((node, arguments))

    nodes.call = call  # type: ignore[method-assign]
    fault = spec.FaultAction("link", from_=1, to=2, link=LinkFault(loss=0.5))
    step = spec.Step("Half of the messages get lost.", fault=fault)
    assert await acting.do(step) == "links from cluster 1 to cluster 2: loses 50 % of messages"
    assert len(called) == 9
    assert called[0] == (1, {"to": 4, "loss": 0.5})
