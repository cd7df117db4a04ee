"""Prepares the questions that a scenario asks the user before a step, and finds the true answers afterwards.

A scenario file holds no answers. After the step, the answer is read from the bank, and the nodes' trace
events supply the explanation. An account's *home* is the cluster that owns it, and its *partners* are the
accounts that it has traded with.
"""

from typing import Final

import msgspec

from consensus.client.admin_client import AdminClient, leaders_in
from consensus.client.errors import OperatorError
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId, ClusterId, NodeId
from consensus.scenarios.actions import LATEST_TRANSFER, Actions, describe_outcome
from consensus.scenarios.checking import (
    APART,
    FINAL,
    NO_LEADER,
    OPEN,
    OTHER_LEADER,
    SAME_LEADER,
    THIS_TRANSFER,
    TOGETHER,
)
from consensus.scenarios.observer import Event, ScenarioObserver, sentences
from consensus.scenarios.steps import (
    NODE_PLACEHOLDER,
    AccountArgument,
    BalanceArgument,
    NewLeader,
    Question,
    Step,
)
from consensus.trace.balances import names as node_names
from consensus.trace.balances import why_balance
from consensus.trace.words import explained
from consensus.wording import listed

REPORT_TIMEOUT_S: Final = 1.0
FINAL_OUTCOMES: Final = ("committed", "aborted")
PARTNERS_MAX: Final = 8
"""How many of an account's partners a question considers."""
LABELS: Final = {
    NO_LEADER: "no node",
    "committed": "it commits",
    "aborted": "it aborts",
    TOGETHER: "in one cluster with most of them",
    APART: "apart from at least half of them",
}
"""The default text that the user sees for each possible answer to a question.

In these texts, "it" is the transfer that the question is about, and "them" are an account's partners.
"""


class Choice(msgspec.Struct, frozen=True):
    """A possible answer: ``value`` identifies it, and ``label`` is the text that the user sees."""

    value: str
    label: str


class PreparedQuestion(msgspec.Struct, frozen=True):
    """A question as the user sees it. If it has no choices, the answer is a whole number."""

    question: str
    choices: list[Choice]


class Answer(msgspec.Struct, frozen=True):
    """The true answer to a question.

    Attributes:
        step: index of the step before which the question was asked.
        after: index of the last step that ran before the answer was looked up.
        truth: the ``value`` of the true answer, or "" if it could not be read from the bank.
        label: the true answer in words.
        reason: an explanation of the true answer.
    """

    step: int
    after: int
    question: str
    choices: list[Choice]
    truth: str
    label: str
    reason: str


class Questions:
    """Prepares and answers the questions of one run, one question at a time."""

    def __init__(
        self, topology: Topology, actions: Actions, admin: AdminClient, observer: ScenarioObserver
    ) -> None:
        self._topology = topology
        self._actions = actions
        self._admin = admin
        self._observer = observer
        self._node_by_spec: dict[str, NodeId] = {}
        """Maps each node description, such as ``victim``, to the node that it meant in the question."""
        self._leader_when_asked: NodeId | None = None

    async def ask(self, question: Question) -> PreparedQuestion:
        """Prepare a question for display: fill in node names, choices and the facts needed to answer it."""
        self._node_by_spec = {}
        node_specs = NODE_PLACEHOLDER.findall(question.question)
        if question.balance:
            node_specs.append(question.balance.node)
        for node_spec in node_specs:
            if node_spec:
                self._node_by_spec[node_spec] = (await self._actions.nodes(node_spec))[0]
        text = NODE_PLACEHOLDER.sub(lambda match: f"n{self._node_by_spec[match[1]]}", question.question)
        kind, args = question.kind_and_value
        if kind == "leader":
            self._leader_when_asked = await self._leader_of(args.cluster)
        if kind in ("home", "together"):
            text = f"{await self._describe_placement(args.account)} {text}".strip()
        return PreparedQuestion(text, self._choices(question))

    async def _describe_placement(self, account: AccountId) -> str:
        """Where an account and its partners are now; empty for an account without partners."""
        partners = sorted(self._actions.partners[account])[:PARTNERS_MAX]
        homes = await self._current_homes([account, *partners])
        if not partners or account not in homes:
            return ""
        partner_groups = []
        for cluster in self._topology.clusters:
            colocated = [partner for partner in partners if homes.get(partner) == cluster.id]
            if colocated:
                partner_groups.append(f"{listed(colocated)} in cluster {cluster.id}")
        return (
            f"Account {account} is in cluster {homes[account]}. It trades with {', '.join(partner_groups)}."
        )

    def _choices(self, question: Question) -> list[Choice]:
        if isinstance(question.choices, dict):
            return [Choice(str(value), label) for value, label in question.choices.items()]
        kind, args = question.kind_and_value
        values = [str(choice) for choice in question.choices]
        labels = dict(LABELS)
        if not values and kind == "leader" and (leader := self._leader_when_asked) is not None:
            members = self._actions.members(args.cluster)
            labels[SAME_LEADER] = f"n{leader}, as now"
            labels[OTHER_LEADER] = " or ".join(f"n{node}" for node in members if node != leader)
            values = [SAME_LEADER, OTHER_LEADER, NO_LEADER]
        elif not values and kind == "leader":
            values = [*(f"n{node}" for node in self._actions.members(args.cluster)), NO_LEADER]
        elif not values and kind == "outcome":
            values = list(FINAL_OUTCOMES)
        elif not values and kind == "home":
            values = [f"cluster {cluster.id}" for cluster in self._topology.clusters]
        elif not values and kind == "together":
            values = [TOGETHER, APART]
        return [Choice(value, labels.get(value, value)) for value in values]

    async def answer(
        self, step_indexes: list[int], step: Step, asked: PreparedQuestion, since_us: int
    ) -> Answer:
        """Look up the true answer.

        ``step`` carries the question, and ``asked`` is the question as the user saw it. The steps at
        ``step_indexes`` have run since ``since_us`` (microseconds since 1970).
        """
        assert step.ask is not None
        kind, args = step.ask.kind_and_value
        try:
            truth, reason = await getattr(self, f"_{kind}")(args, since_us)
        except (TimeoutError, ConnectionError, OperatorError) as error:
            truth, reason = "", f"The bank did not answer: {str(error) or 'timed out'}."
        offered_values = {choice.value for choice in asked.choices}
        if truth and truth not in offered_values:
            broader_values = self._broader_choices(truth)
            truth = next((value for value in broader_values if value in offered_values), truth)
        matching_labels = (choice.label for choice in asked.choices if choice.value == truth)
        label = next(matching_labels, truth or "not known")
        return Answer(step_indexes[0], step_indexes[-1], asked.question, asked.choices, truth, label, reason)

    def _broader_choices(self, truth: str) -> tuple[str, ...]:
        """The less specific answers that are also right if the exact answer is ``truth``.

        For example, ``final`` is right if a transfer is ``aborted``. The result has two items: one for a
        question about a leader, and one for a question about an outcome.
        """
        return (
            SAME_LEADER if truth == f"n{self._leader_when_asked}" else OTHER_LEADER,
            FINAL if truth in FINAL_OUTCOMES else OPEN,
        )

    async def _leader_of(self, cluster: ClusterId) -> NodeId | None:
        nodes = [node for node in self._actions.members(cluster) if node not in self._actions.dead]
        return leaders_in(await self._admin.statuses(nodes)).get(cluster)

    # --- one method per kind of question; each returns the true answer and its reason -------

    async def _leader(self, args: NewLeader, since_us: int) -> tuple[str, str]:
        leader = await self._leader_of(args.cluster)
        if leader is None:
            return NO_LEADER, "No node has the promises of a majority."

        def is_election_win(event: Event) -> bool:
            return bool(event["k"] == "paxos.leader" and event["n"] == event["leader"] == leader)

        events = await self._observer.until(since_us, is_election_win, REPORT_TIMEOUT_S)
        election_events = [
            event for event in events if is_election_win(event) or _is_candidacy(event, leader)
        ]
        if not any(map(is_election_win, election_events)):
            return f"n{leader}", f"There was no election: n{leader} leads as before."
        return f"n{leader}", sentences(election_events)

    async def _outcome(self, transfer_name: str, since_us: int) -> tuple[str, str]:
        result = await self._actions.result(
            LATEST_TRANSFER if transfer_name == THIS_TRANSFER else transfer_name
        )
        tx_id = str(result.id)

        def is_reply(event: Event) -> bool:
            return (
                event["k"] == "tx.reply" and event.get("tx") == tx_id and event["outcome"] == result.outcome
            )

        events = await self._observer.until(since_us, is_reply, REPORT_TIMEOUT_S)
        votes_and_decisions = [
            event for event in events if event.get("tx") == tx_id and event["k"] in ("tx.vote", "tx.decide")
        ]
        # Explain the reason code of an abort or refusal if there is one, and otherwise the outcome.
        explanation = explained(result.reason or "") or explained(result.outcome)
        parts = [
            sentences(votes_and_decisions),
            _as_sentence(describe_outcome(result)),
            explanation and _as_sentence(explanation),
        ]
        return result.outcome, " ".join(filter(None, parts))

    async def _balance(self, args: BalanceArgument, since_us: int) -> tuple[str, str]:
        account = args.account
        balance_by_node = (await self._actions.balances_by_node([account]))[account]
        healthy_nodes = [node for node in balance_by_node if node not in self._actions.absences]
        usable_nodes = healthy_nodes or list(balance_by_node)
        if not args.node and not usable_nodes:
            return "", f"No node that holds account {account} is running."
        node = self._node_by_spec[args.node] if args.node else usable_nodes[0]
        if node not in balance_by_node:
            return "", f"n{node} cannot be asked: its process is not running."
        absences = [absence for absence in self._actions.absences.values() if absence.node in balance_by_node]
        reason = why_balance(
            balance_by_node, self._topology.initial_balance, self._actions.changes[account], absences
        )
        # Do not say "all nodes" unless exactly the nodes of the account's initial cluster have replied.
        home = self._topology.initial_owner(account)
        if home is None or set(balance_by_node) != set(home.members):
            reason = reason.replace("all nodes have", f"{node_names(sorted(balance_by_node))} have")
        return str(balance_by_node[node]), _as_sentence(reason)

    async def _together(self, args: AccountArgument, since_us: int) -> tuple[str, str]:
        account = args.account
        partners = sorted(self._actions.partners[account])[:PARTNERS_MAX]
        homes = await self._current_homes([account, *partners])
        if account not in homes or not partners:
            return "", "No leader has the account at the moment, or it has traded with no other."
        colocated = [partner for partner in partners if homes.get(partner) == homes[account]]
        truth = TOGETHER if 2 * len(colocated) > len(partners) else APART
        return truth, await self._describe_placement(account)

    async def _home(self, args: AccountArgument, since_us: int) -> tuple[str, str]:
        homes = await self._current_homes([args.account])
        if args.account not in homes:
            return "", "No leader has the account at the moment."
        truth = f"cluster {homes[args.account]}"
        placement = await self._describe_placement(args.account)
        return truth, placement or f"Account {args.account} has traded with no other account."

    async def _current_homes(self, accounts: list[AccountId]) -> dict[AccountId, int]:
        # Ask only the leaders, because a follower may still list an account that has moved away.
        leaders = leaders_in(await self._admin.statuses(self._actions.living)).values()
        replies = await self._admin.ask(leaders, "accounts", ids=accounts)
        return {
            account: self._topology.cluster_by_node[node].id
            for node, reply in replies.items()
            for account, *_ in reply["accounts"]
        }


def _as_sentence(text: str) -> str:
    """Add a full stop, and capitalize the first word unless it is a node name."""
    starts_with_node = text[1:2].isdigit()  # such as "n3"
    return f"{text}." if starts_with_node else f"{text[0].upper()}{text[1:]}."


def _is_candidacy(event: Event, node: NodeId) -> bool:
    """Whether ``node`` reports that it has started a ballot. The ballot "b" is a (round, proposer) pair."""
    return bool(event["k"] == "paxos.ballot" and event["n"] == event["b"][1] == node)
