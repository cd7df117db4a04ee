"""Validates a parsed scenario: its accounts and nodes must exist, and its sizes must be within limits.

Users can upload their own scenarios. The limits on transfers, waits and text lengths keep an upload from
overloading the machine or the web pages. Each check yields the mistakes that it finds.
"""

import re
from collections.abc import Iterator
from typing import Any, Final

from consensus.protocol import topology_file
from consensus.protocol.faults import SPAN_MS_MAX
from consensus.protocol.topology import Topology
from consensus.protocol.types import AccountId
from consensus.scenarios.steps import (
    FAULTS,
    NODE_PLACEHOLDER,
    TRADE_GROUP_SIZE,
    Question,
    Scenario,
    ScenarioError,
    Step,
)

CLUSTERS = NODES_PER_CLUSTER = 3
"""The number of clusters, and of nodes in each, in the private bank that scenarios are written for."""
STEPS_MAX: Final = 50
TITLE_MAX: Final = 80  # characters
TEXT_MAX: Final = 400  # characters
CHOICES_MAX: Final = 8
ACCOUNTS_RANGE: Final = (NODES_PER_CLUSTER * CLUSTERS, 30_000)
BALANCE_MAX: Final = 1_000_000
PAYERS_MAX: Final = 500  # in a ``burst`` step
TRADE_MAX: Final = 20_000  # transfers in a ``trade`` step
DEADLINE_RANGE_S: Final = (0.1, 15.0)
LEGS_RANGE: Final = (2, 8)
OUTCOMES: Final = ("committed", "aborted", "unknown", "refused")
NO_LEADER: Final = "none"
"""The answer that says that a cluster has no leader."""
SAME_LEADER: Final = "same"
OTHER_LEADER: Final = "another"
"""The answer that a cluster's leader after a step is a different node than before the step."""
FINAL: Final = "final"
OPEN: Final = "open"
"""The answer that a transfer has no final outcome yet: it has neither committed nor aborted."""
TOGETHER: Final = "together"
APART: Final = "apart"
"""The answer that an account does not share its cluster with most of its partners."""
THIS_TRANSFER: Final = "it"
"""In a question, ``outcome: it`` refers to the transfer of the same step."""
_ROLES: Final = ("leader", "follower", "followers")
_NODE_SPEC: Final = re.compile(r"n(?P<node>\d{1,4})|victims?|(?P<role>\w+) of (?P<cluster>\d{1,4})")

type Mistake = tuple[tuple[str | int, ...], str]


def top_level_mistakes(scenario: Scenario) -> Iterator[Mistake]:
    yield from _check_length(("title",), scenario.title, TITLE_MAX)
    yield from _check_length(("about",), scenario.about, TEXT_MAX)
    if not 1 <= len(scenario.steps) <= STEPS_MAX:
        yield ("steps",), f"a scenario has 1 to {STEPS_MAX} steps, not {len(scenario.steps)}"
    yield from _check_range(("accounts",), scenario.accounts, *ACCOUNTS_RANGE)
    yield from _check_range(("balance",), scenario.balance, 0, BALANCE_MAX)


class StepChecker:
    """Checks steps in order, since later steps refer to earlier ones.

    A *victim* is a node that an earlier fault step hit. A step can name it by the word ``victim``.
    """

    def __init__(self, accounts: int, balance: int) -> None:
        self._topology: Topology = topology_file.generate(
            clusters=CLUSTERS, nodes=NODES_PER_CLUSTER, accounts=accounts, balance=balance
        )
        self._has_victim = False
        self._transfer_names: set[str] = set()

    def mistakes(self, step: Step, is_first: bool) -> Iterator[Mistake]:
        yield from _check_length(("caption",), step.caption, TEXT_MAX)
        yield from self._check_placeholders(("caption",), step.caption)
        if len(step.why) > TEXT_MAX:
            yield ("why",), f"a text may have at most {TEXT_MAX} characters, not {len(step.why)}"
        try:
            action, args = step.action
        except ScenarioError as error:
            yield (), str(error)
            return
        if is_first and step.at_once:
            yield ("at_once",), "the first step cannot have at_once, because no step precedes it"
        for account in accounts_of(step):
            if not 1 <= account <= self._topology.accounts:
                yield (action,), f"there is no account {account}; there are 1 to {self._topology.accounts}"
                return
        # Actions that need further checks have a method below, such as ``_transfer``.
        check_action = getattr(self, f"_{action}", None)
        if check_action is not None:
            for path, text in check_action(args):
                yield (action, *path), text
        if step.ask is not None:
            for path, text in self._check_question(step, step.ask):
                yield ("ask", *path), text
        if step.fault is not None and step.fault.node and not step.fault.node.startswith("victim"):
            self._has_victim = True

    # --- actions ---------------------------------------------------------------------------

    def _transfer(self, args: Any) -> Iterator[Mistake]:
        if args.from_ == args.to:
            yield ("to",), "an account cannot pay itself"
        yield from _check_range(("amount",), args.amount, 1, BALANCE_MAX)
        yield from _check_range(("deadline_s",), args.deadline_s, *DEADLINE_RANGE_S)
        expected_outcomes = [args.expect] if isinstance(args.expect, str) else args.expect
        yield from _check_outcomes(("expect",), expected_outcomes)
        if args.background and not args.as_:
            yield ("background",), "a transfer in the background needs a name (as: NAME) for a later resolve"
        if args.as_:
            self._transfer_names.add(args.as_)

    def _legs(self, args: Any) -> Iterator[Mistake]:
        legs_min, legs_max = LEGS_RANGE
        if not legs_min <= len(args.legs) <= legs_max or sum(delta for _, delta in args.legs) != 0:
            yield ("legs",), f"a transaction has {legs_min} to {legs_max} legs whose amounts add up to 0"

    def _burst(self, args: Any) -> Iterator[Mistake]:
        payer_count = sum(last - first + 1 for first, last in args.from_)
        if any(last < first for first, last in args.from_) or not 1 <= payer_count <= PAYERS_MAX:
            yield ("from",), f"give ranges [first, last] with 1 to {PAYERS_MAX} accounts in total"
        elif any(first <= args.to <= last for first, last in args.from_):
            yield ("to",), "an account cannot pay itself"
        yield from _check_range(("amount",), args.amount, 1, BALANCE_MAX)

    def _node_state(self, args: Any) -> Iterator[Mistake]:
        yield from self._check_node(("node",), args.node, only_one_node=True)

    def _new_leader(self, args: Any) -> Iterator[Mistake]:
        yield from self._check_cluster(("cluster",), args.cluster)

    def _move(self, args: Any) -> Iterator[Mistake]:
        yield from self._check_cluster(("to",), args.to)

    def _resolve(self, args: Any) -> Iterator[Mistake]:
        if args.name not in self._transfer_names:
            yield ("name",), f"no step before this one has a transfer with 'as: {args.name}'"
        yield from _check_outcomes(("expect",), args.expect)

    def _trade(self, args: Any) -> Iterator[Mistake]:
        yield from _check_range(("transfers",), args.transfers, 1, TRADE_MAX)
        yield from _check_range(
            ("groups",), args.groups, 1, max(1, self._topology.accounts // TRADE_GROUP_SIZE)
        )

    def _fault(self, args: Any) -> Iterator[Mistake]:
        if args.kind not in FAULTS:
            yield ("kind",), f"{args.kind!r} is not one of {', '.join(FAULTS)}"
        elif args.kind in ("slow", "link"):
            yield from self._check_cluster(("from",), args.from_)
            yield from self._check_cluster(("to",), args.to)
            if args.kind == "slow":
                yield from _check_range(("delay_ms",), args.delay_ms, 1, SPAN_MS_MAX)
            elif args.link is None:
                yield ("link",), "say what happens to the messages, as in 'link: {loss: 0.5}'"
        elif args.kind != "heal":
            yield from self._check_node(("node",), args.node)
            if args.kind == "kill" and args.node.startswith("followers"):
                yield ("node",), "kill one node at a time; 'fail' stops several"

    # --- clusters and nodes ----------------------------------------------------------------

    def _check_cluster(self, path: tuple[str, ...], cluster: int) -> Iterator[Mistake]:
        if cluster not in self._topology.cluster_by_id:
            yield path, f"there is no cluster {cluster}; there are 1 to {CLUSTERS}"

    def _check_placeholders(self, path: tuple[str, ...], text: str) -> Iterator[Mistake]:
        for node_spec in NODE_PLACEHOLDER.findall(text):
            yield from self._check_node(path, node_spec, only_one_node=True)

    def _check_node(
        self, path: tuple[str, ...], node_spec: str, only_one_node: bool = False
    ) -> Iterator[Mistake]:
        match = _NODE_SPEC.fullmatch(node_spec)
        allowed_forms = "n1 to n9, 'leader of 1', 'follower of 1', 'followers of 1' or 'victim'"
        if match is None or (match["role"] and match["role"] not in _ROLES):
            yield path, f"{node_spec!r:.60} is not a node; write {allowed_forms}"
        elif match["node"] and int(match["node"]) not in self._topology.nodes:
            yield path, f"there is no node {node_spec}; there are n1 to n{CLUSTERS * NODES_PER_CLUSTER}"
        elif match["cluster"]:
            yield from self._check_cluster(path, int(match["cluster"]))
        elif node_spec.startswith("victim") and not self._has_victim:
            yield path, "no fault before this one has hit a node, so there is no victim"
        if only_one_node and node_spec.startswith("followers"):
            yield path, "only one node is allowed here: write 'follower of 1'"

    # --- questions -------------------------------------------------------------------------

    def _check_question(self, step: Step, question: Question) -> Iterator[Mistake]:
        if step.at_once:
            yield (), "a step with at_once cannot have a question: move the question to the step before it"
        yield from _check_length(("question",), question.question, TEXT_MAX)
        yield from self._check_placeholders(("question",), question.question)
        try:
            kind, args = question.kind_and_value
        except ScenarioError as error:
            yield (), str(error)
            return
        if kind == "leader":
            yield from self._check_cluster(("leader", "cluster"), args.cluster)
        elif kind == "outcome":
            has_own = any((step.transfer, step.legs, step.resolve))
            if not (has_own if args == THIS_TRANSFER else args in self._transfer_names):
                hint = f"write '{THIS_TRANSFER}' for the one of this step"
                yield ("outcome",), f"{args!r:.40} is not a transfer: {hint}"
        elif not 1 <= args.account <= self._topology.accounts:  # all other kinds ask about an account
            yield (kind, "account"), f"there is no account {args.account}"
        if kind == "balance" and args.node:
            yield from self._check_node(("balance", "node"), args.node, only_one_node=True)
        yield from self._check_choices(kind, args, question)

    def _check_choices(self, kind: str, args: Any, question: Question) -> Iterator[Mistake]:
        if not question.choices:
            return
        if not 2 <= len(question.choices) <= CHOICES_MAX:
            yield ("choices",), f"give 2 to {CHOICES_MAX} choices, or none"
        possible_answers: tuple[str, ...] | None = None  # None allows any whole number
        if kind == "leader" and args.cluster in self._topology.cluster_by_id:
            members = self._topology.cluster_by_id[args.cluster].members
            possible_answers = (*(f"n{node}" for node in members), NO_LEADER, SAME_LEADER, OTHER_LEADER)
        elif kind == "outcome":
            possible_answers = (*OUTCOMES, FINAL, OPEN)
        elif kind == "home":
            possible_answers = tuple(f"cluster {cluster.id}" for cluster in self._topology.clusters)
        elif kind == "together":
            possible_answers = (TOGETHER, APART)
        for choice in map(str, question.choices):
            if possible_answers is None and not re.fullmatch(r"\d{1,18}", choice):
                yield ("choices",), f"{choice!r:.60} is not a balance; write whole numbers"
            elif possible_answers is not None and choice not in possible_answers:
                answer_list = ", ".join(possible_answers)
                yield ("choices",), f"{choice!r:.60} is not a possible answer; write {answer_list}"
        labels = question.choices.values() if isinstance(question.choices, dict) else ()
        for label in labels:
            yield from _check_length(("choices",), label, TEXT_MAX)


def _check_length(path: tuple[str, ...], text: str, maximum: int) -> Iterator[Mistake]:
    if not 1 <= len(text.strip()) <= maximum:
        yield path, f"write 1 to {maximum} characters, not {len(text.strip())}"


def _check_range(path: tuple[str, ...], value: float, minimum: float, maximum: float) -> Iterator[Mistake]:
    if not minimum <= value <= maximum:
        yield path, f"must be {minimum:,} to {maximum:,}, not {value:,}"


def _check_outcomes(path: tuple[str, ...], expect: list[str]) -> Iterator[Mistake]:
    for outcome in expect:
        if outcome not in OUTCOMES:
            yield path, f"{outcome!r:.40} is not one of {', '.join(OUTCOMES)}"


# --- whether a scenario can run on an existing bank -----------------------------------------------
# Scenarios are written for a temporary bank with a fixed layout. Another bank fits if it has enough nodes and
# the same initial balance, and if the accounts that the scenario uses are in the same clusters.

TRADERS_MIN = 60
"""Minimum number of accounts for a scenario that mentions no account and only generates traffic."""


def misfit(scenario: Scenario, topology: Topology) -> str:
    """The reason why ``scenario`` cannot run on a bank with this ``topology``, or "" if it can run."""
    accounts = {account for step in scenario.steps for account in accounts_of(step)}
    if not accounts:
        if len(topology.clusters) < 2 or topology.accounts < TRADERS_MIN:
            return f"it needs two clusters and {TRADERS_MIN} accounts"
        return ""
    if gone := topology.why_first_are_gone():
        return gone
    expected_topology = topology_file.generate(
        clusters=CLUSTERS, nodes=NODES_PER_CLUSTER, accounts=scenario.accounts, balance=scenario.balance
    )
    if topology.initial_balance != scenario.balance:
        return f"it needs an initial balance of {scenario.balance}, not {topology.initial_balance}"
    for cluster in expected_topology.clusters:
        actual_cluster = topology.cluster_by_id.get(cluster.id)
        if actual_cluster is None or len(actual_cluster.members) < NODES_PER_CLUSTER:
            return f"it needs {CLUSTERS} clusters of {NODES_PER_CLUSTER} nodes"
    for account in sorted(accounts):
        actual_home, expected_home = topology.initial_owner(account), expected_topology.initial_owner(account)
        if actual_home is None or expected_home is None or actual_home.id != expected_home.id:
            actual_location = "nowhere" if actual_home is None else f"in cluster {actual_home.id}"
            expected_id = expected_home.id if expected_home else 0
            return (
                f"account {account} is {actual_location} here,"
                f" and the scenario needs it in cluster {expected_id}"
            )
    return ""


def accounts_of(step: Step) -> Iterator[AccountId]:
    if step.transfer is not None:
        yield from (step.transfer.from_, step.transfer.to)
    if step.legs is not None:
        yield from (account for account, _ in step.legs.legs)
    if step.burst is not None:
        yield step.burst.to
        yield from (account for first_and_last in step.burst.from_ for account in first_and_last)
    if step.move is not None:
        yield from step.move.accounts
    for action in (step.read, step.replicas, step.node_state, step.locked, step.unlocked, step.owner):
        if action is not None:
            yield action.account
