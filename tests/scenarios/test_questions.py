"""Tests the questions that scenarios ask the user.

A question must state the facts that are needed to answer it, and its right answer must not depend on chance.
"""

from collections.abc import Iterable
from types import SimpleNamespace
from typing import Any

import pytest

from consensus.client.results import TxResult
from consensus.protocol import topology_file
from consensus.protocol.types import TxId
from consensus.scenarios import steps as spec
from consensus.scenarios.actions import Actions
from consensus.scenarios.observer import ScenarioObserver
from consensus.scenarios.questions import Questions

TOPOLOGY = topology_file.generate(clusters=3, nodes=3, accounts=90, balance=10)


class FakeFleet:
    """Fake operator connections to the nodes. They report each cluster's leader and accounts."""

    def __init__(self) -> None:
        self.leader_by_cluster = {1: 1, 2: 4, 3: 7}
        self.cluster_by_account = {7: 1, 37: 2, 38: 2, 67: 3}

    async def statuses(self, nodes: Iterable[int] = ()) -> dict[int, dict[str, Any]]:
        leaders = {node: cluster for cluster, node in self.leader_by_cluster.items() if node in set(nodes)}
        return {
            node: {"state": "up", "role": "leader", "cluster": cluster, "ballot": [1, node]}
            for node, cluster in leaders.items()
        }

    async def ask(self, nodes: Iterable[int], name: str, ids: list[int]) -> dict[int, Any]:
        assert name == "accounts"
        clusters = {node: TOPOLOGY.cluster_by_node[node].id for node in nodes}
        return {
            node: {
                "accounts": [[account] for account in ids if self.cluster_by_account.get(account) == cluster]
            }
            for node, cluster in clusters.items()
        }


@pytest.fixture
def fleet() -> FakeFleet:
    return FakeFleet()


@pytest.fixture
def actions(fleet: Any) -> Actions:
    bank: Any = SimpleNamespace(topology=TOPOLOGY)
    return Actions(bank, bank, fleet)


@pytest.fixture
def questions(fleet: Any, actions: Actions) -> Questions:
    return Questions(TOPOLOGY, actions, fleet, ScenarioObserver(TOPOLOGY, ""))


@pytest.mark.long
async def test_either_follower_is_the_right_answer_after_an_election(
    questions: Questions, fleet: FakeFleet
) -> None:
    question = spec.Question("Who leads afterwards?", leader=spec.NewLeader(1))
    prepared = await questions.ask(question)
    labels = {choice.value: choice.label for choice in prepared.choices}
    assert labels == {"same": "n1, as now", "another": "n2 or n3", "none": "no node"}
    step = spec.Step("The leader dies.", ask=question)
    for leader, truth in ((3, "another"), (2, "another"), (1, "same")):
        fleet.leader_by_cluster[1] = leader
        assert (await questions.answer([0], step, prepared, since_us=0)).truth == truth


async def test_a_question_about_a_move_says_where_the_partners_are(
    questions: Questions, actions: Actions, fleet: FakeFleet
) -> None:
    actions.partners[7] = {37, 38, 67}
    question = spec.Question("Where is account 7 afterwards?", together=spec.AccountArgument(7))
    prepared = await questions.ask(question)
    assert prepared.question == (
        "Account 7 is in cluster 1. It trades with 37 and 38 in cluster 2, 67 in cluster 3. "
        "Where is account 7 afterwards?"
    )
    step = spec.Step("Accounts move.", ask=question)
    assert (await questions.answer([0], step, prepared, since_us=0)).truth == "apart"
    fleet.cluster_by_account[7] = 2
    answer = await questions.answer([0], step, prepared, since_us=0)
    assert (answer.truth, answer.label) == ("together", "in one cluster with most of them")
    assert answer.reason.startswith("Account 7 is in cluster 2.")


async def test_answer_explains_that_refused_and_unknown_outcomes_are_not_final(
    questions: Questions, actions: Actions, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("consensus.scenarios.questions.REPORT_TIMEOUT_S", 0.0)
    question = spec.Question(
        "What does the client know?", choices={"committed": "final", "open": "nothing"}, outcome="it"
    )
    step = spec.Step("One node is left.", ask=question)
    prepared = await questions.ask(question)
    for outcome, expected_phrase in (
        ("refused", "is not final"),
        ("unknown", "may still commit or abort"),
    ):
        # The question's ``outcome="it"`` refers to the latest transfer, which is stored under the empty name.
        actions.transfers_by_name[""] = TxResult(
            TxId(bytes(16), 1), outcome, "unavailable", (2,), (), None, 0, 1502.6
        )
        answer = await questions.answer([0], step, prepared, since_us=0)
        assert (answer.truth, answer.label) == ("open", "nothing")
        assert expected_phrase in answer.reason


async def test_a_balance_has_no_answer_while_no_node_of_its_cluster_runs(
    questions: Questions, actions: Actions, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def no_balances(accounts: list[int]) -> dict[int, dict[int, int]]:
        return {account: {} for account in accounts}

    monkeypatch.setattr(actions, "balances_by_node", no_balances)
    question = spec.Question("What does account 7 hold?", balance=spec.BalanceArgument(7))
    answer = await questions.answer(
        [0], spec.Step("All nodes die.", ask=question), await questions.ask(question), since_us=0
    )
    assert (answer.truth, answer.reason) == ("", "No node that holds account 7 is running.")


async def test_half_of_the_partners_are_not_most_of_them(
    questions: Questions, actions: Actions, fleet: FakeFleet
) -> None:
    actions.partners[7] = {37, 67}
    fleet.cluster_by_account[7] = 2
    question = spec.Question("Where is account 7 afterwards?", together=spec.AccountArgument(7))
    answer = await questions.answer(
        [0], spec.Step("Accounts move.", ask=question), await questions.ask(question), since_us=0
    )
    assert (answer.truth, answer.label) == ("apart", "apart from at least half of them")
