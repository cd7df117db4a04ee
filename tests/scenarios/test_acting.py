"""Runs scenario steps against a fake bank.

The tests check which nodes are contacted after a fault, how the steps describe their results, and how
answers to questions are explained. In a scenario, "victim" refers to the node that an earlier fault hit.
"""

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


class FakeBank:
    """Stands in for both a bank and the operator connections to its nodes.

    A real call to a dead node would hang. Here it fails the test.
    """

    topology = TOPOLOGY
    secret = ""

    def __init__(self) -> None:
        self.dead: set[int] = set()
        self.leader = 1
        self.balances = {1: 10, 2: 10, 3: 10}
        self.stale_responses_left = 0
        """How many more times node 2 answers with its state from before the last transfer."""

    def kill(self, node: int) -> None:
        self.dead.add(node)
        self.leader = 2

    def restart(self, node: int) -> None:
        self.dead.discard(node)

    async def ask(self, nodes: Iterable[int], name: str, **_: Any) -> dict[int, Any]:
        target_nodes = set(nodes)
        assert not target_nodes & self.dead, f"the request {name} was sent to a dead node"
        responder_by_request = {
            "locks": lambda node: {"locks": [{"account": 61}] if node == 4 else []},
            "heal": lambda node: {},
            "accounts": lambda node: {"applied": 5, "accounts": [[1, self.balances[node], 1, 0]]},
        }
        answering_nodes = target_nodes & set(self.balances) if name == "accounts" else target_nodes
        response_by_node = {node: responder_by_request[name](node) for node in answering_nodes}
        if name == "accounts" and self.stale_responses_left:
            self.stale_responses_left -= 1
            response_by_node[2] = {"applied": 4, "accounts": [[1, 10, 0, 0]]}
        return response_by_node

    async def call(self, node: int, name: str, **_: Any) -> None:
        assert node not in self.dead

    async def wait_leaders(self, clusters: Iterable[int], among: Iterable[int], _: float) -> dict[int, int]:
        assert not set(among) & self.dead
        return dict.fromkeys(clusters, self.leader)


class FakeClient:
    async def submit(self, legs: tuple[int, ...], **_: Any) -> TxResult:
        return TxResult(TxId(bytes(16), legs[0]), "committed", None, (1,), legs, None, 0, 1.0)


@pytest.fixture
def bank() -> FakeBank:
    return FakeBank()


@pytest.fixture
def actions(bank: FakeBank) -> Actions:
    untyped_bank: Any = bank
    client: Any = FakeClient()
    return Actions(PrivateTarget(untyped_bank, untyped_bank), client, untyped_bank)


def make_step(**action: Any) -> spec.Step:
    return spec.Step("A step.", **action)


async def test_killed_node_is_not_contacted_and_election_is_timed_from_the_kill(actions: Actions) -> None:
    assert await actions.do(make_step(fault=spec.FaultAction("kill", "leader of 1"))) == "n1 was killed"
    await actions.do(make_step(locked=spec.AccountArgument(61)))
    await actions.do(make_step(fault=spec.FaultAction("heal")))
    description = await actions.do(make_step(new_leader=spec.NewLeader(1)))
    assert description.startswith("n2 leads cluster 1 now, ")
    assert description.endswith(" ms after n1 was killed")
    assert await actions.nodes("follower of 1") == [3]
    assert await actions.do(make_step(fault=spec.FaultAction("restart", "victim"))) == "n1 started again"
    assert 1 in actions.living


async def test_a_balance_is_explained_by_what_the_node_missed(bank: FakeBank, actions: Actions) -> None:
    fleet: Any = bank
    questions = Questions(TOPOLOGY, actions, fleet, ScenarioObserver(TOPOLOGY, ""))
    await actions.do(make_step(fault=spec.FaultAction("fail", "n3")))
    question = spec.Question("What does {victim} hold?", balance=spec.BalanceArgument(1, "victim"))
    prepared = await questions.ask(question)
    assert (prepared.question, prepared.choices) == ("What does n3 hold?", [])
    await actions.do(make_step(transfer=spec.Transfer(1, 2, 2)))
    bank.balances, bank.stale_responses_left = {1: 8, 2: 8, 3: 10}, 2
    answer = await questions.answer([2, 3], make_step(ask=question), prepared, since_us=0)
    assert (answer.truth, answer.step, answer.after) == ("10", 2, 3)
    assert (
        answer.reason
        == "n3 has 10, the others 8: n3 failed before the transfer of 2 from account 1 to account 2."
    )
    await actions.do(make_step(fault=spec.FaultAction("recover", "victim")))
    bank.balances[3] = 8
    answer_after_recovery = await questions.answer([4], make_step(ask=question), prepared, since_us=0)
    assert (
        answer_after_recovery.reason
        == "All nodes have 8: 10 at first, -2 by the transfer of 2 from account 1 to account 2."
    )


async def test_step_that_refers_to_a_missing_node_fails_with_a_clear_message(
    bank: FakeBank, actions: Actions
) -> None:
    actions.dead |= {2, 3}
    with pytest.raises(UnexpectedError, match="cluster 1 has no running follower"):
        await actions.do(make_step(fault=spec.FaultAction("fail", "follower of 1")))

    async def time_out(*_: object) -> None:
        raise TimeoutError

    bank.wait_leaders = time_out
    with pytest.raises(UnexpectedError, match="cluster 1 has no leader, so there is no leader of 1"):
        await actions.fill_placeholders("The process of {leader of 1} dies.")


async def test_link_fault_applies_to_all_links_from_one_cluster_to_another(
    actions: Actions, bank: FakeBank
) -> None:
    link_calls: list[tuple[int, dict[str, Any]]] = []

    async def call(node: int, name: str, **arguments: Any) -> None:
        assert name == "link"
        link_calls.append((node, arguments))

    bank.call = call  # type: ignore[method-assign]
    fault = spec.FaultAction("link", from_=1, to=2, link=LinkFault(loss=0.5))
    step = spec.Step("Half of the messages get lost.", fault=fault)
    assert await actions.do(step) == "links from cluster 1 to cluster 2: loses 50 % of messages"
    assert len(link_calls) == 9  # from each of three nodes to each of three nodes
    assert link_calls[0] == (1, {"to": 4, "loss": 0.5})
