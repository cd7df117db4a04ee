"""Validates a parsed scenario: its accounts and nodes must exist, and its sizes must be within limits.

Users can upload scenarios (as *lessons*), so the limits on transfers, waits and texts protect the machine and
the pages. Each check yields the errors that it finds.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Final

from consensus.protocol import topology_file
from consensus.protocol.faults import SPAN_MS_MAX
from consensus.protocol.topology import Topology
from consensus.scenarios.fitting import CLUSTERS, NODES, accounts_of
from consensus.scenarios.steps import FAULTS, NODE_PLACEHOLDER, Question, Scenario, ScenarioError, Step

STEPS_MAX: Final = 50
TITLE_MAX: Final = 80
TEXT_MAX: Final = 400
CHOICES_MAX: Final = 8
ACCOUNTS_RANGE: Final = (NODES * CLUSTERS, 30_000)
BALANCE_MAX: Final = 1_000_000
PAYERS_MAX: Final = 500
TRADE_MAX: Final = 20_000
DEADLINE_RANGE_S: Final = (0.1, 15.0)
LEGS_RANGE: Final = (2, 8)
OUTCOMES: Final = ("committed", "aborted", "unknown", "refused")
NO_LEADER: Final = "none"
"""The answer to a question about the leader if the cluster has none."""
SAME_LEADER: Final = "same"
OTHER_LEADER: Final = "another"
"""Relative answers to a question about the leader: the same node as before the step, or a different one."""
FINAL: Final = "final"
OPEN: Final = "open"
"""Broad answers about an outcome. ``final`` covers committed and aborted, and ``open`` covers the rest."""
TOGETHER: Final = "together"
APART: Final = "apart"
"""The answers to the question whether an account shares a cluster with most of its trading partners."""
THIS_TRANSFER: Final = "it"
"""In a question, ``outcome: it`` refers to the transfer of the same step."""
_ROLES: Final = ("leader", "follower", "followers")
_NODE: Final = re.compile(r"n(?P<node>\d{1,4})|victims?|(?P<role>\w+) of (?P<cluster>\d{1,4})")

Mistake = tuple[tuple[str | int, ...], str]
"""The path of an error in the document, and its description."""


def top_level_mistakes(scenario: Scenario) -> Iterator[Mistake]:
    """Check the top-level texts and sizes of ``scenario``, but not its individual steps."""
    yield from _check_length(("title",), scenario.title, TITLE_MAX)
    yield from _check_length(("about",), scenario.about, TEXT_MAX)
    if not 1 <= len(scenario.steps) <= STEPS_MAX:
        yield ("steps",), f"a scenario has 1 to {STEPS_MAX} steps, not {len(scenario.steps)}"
    yield from _check_range(("accounts",), scenario.accounts, *ACCOUNTS_RANGE)
    yield from _check_range(("balance",), scenario.balance, 0, BALANCE_MAX)


class StepChecker:
    """Checks steps in their order, since later steps refer to earlier ones."""

    def __init__(self, accounts: int, balance: int) -> None:
        self._topology: Topology = topology_file.generate(
            clusters=CLUSTERS, nodes=NODES, accounts=accounts, balance=balance
        )
        self._has_victim = False
        self._transfer_names: set[str] = set()

    def mistakes(self, step: Step, is_first: bool) -> Iterator[Mistake]:
        """Check the next step."""
        yield from _check_length(("caption",), step.caption, TEXT_MAX)
        yield from self._placeholders(("caption",), step.caption)
        if len(step.why) > TEXT_MAX:
            yield ("why",), f"a text may have at most {TEXT_MAX} characters, not {len(step.why)}"
        try:
            action, value = step.action
        except ScenarioError as error:
            yield (), str(error)
            return
        if is_first and step.at_once:
            yield ("at_once",), "the first step cannot have at_once, because no step precedes it"
        for account in accounts_of(step):
            if not 1 <= account <= self._topology.accounts:
                yield (action,), f"there is no account {account}; there are 1 to {self._topology.accounts}"
                return
        check_action = getattr(self, f"_{action}", None)
        if check_action is not None:
            yield from (((action, *where), text) for where, text in check_action(value))
        if step.ask is not None:
            yield from ((("ask", *where), text) for where, text in self._ask(step, step.ask))
        if step.fault is not None and step.fault.node and not step.fault.node.startswith("victim"):
            self._has_victim = True

    # --- actions ---------------------------------------------------------------------------

    def _transfer(self, value: Any) -> Iterator[Mistake]:
        if value.from_ == value.to:
            yield ("to",), "an account cannot pay itself"
        yield from _check_range(("amount",), value.amount, 1, BALANCE_MAX)
        yield from _check_range(("deadline_s",), value.deadline_s, *DEADLINE_RANGE_S)
        yield from _check_outcomes(
            ("expect",), [value.expect] if isinstance(value.expect, str) else value.expect
        )
        if value.background and not value.as_:
            yield ("background",), "a transfer in the background needs a name (as: NAME) for a later resolve"
        if value.as_:
            self._transfer_names.add(value.as_)

    def _legs(self, value: Any) -> Iterator[Mistake]:
        fewest, most = LEGS_RANGE
        if not fewest <= len(value.legs) <= most or sum(delta for _, delta in value.legs) != 0:
            yield ("legs",), f"a transaction has {fewest} to {most} legs whose amounts add up to 0"

    def _burst(self, value: Any) -> Iterator[Mistake]:
        payers = sum(last - first + 1 for first, last in value.from_)
        if any(last < first for first, last in value.from_) or not 1 <= payers <= PAYERS_MAX:
            yield ("from",), f"give ranges [first, last] with 1 to {PAYERS_MAX} accounts in total"
        elif any(first <= value.to <= last for first, last in value.from_):
            yield ("to",), "an account cannot pay itself"
        yield from _check_range(("amount",), value.amount, 1, BALANCE_MAX)

    def _node_state(self, value: Any) -> Iterator[Mistake]:
        yield from self._node(("node",), value.node, single=True)

    def _new_leader(self, value: Any) -> Iterator[Mistake]:
        yield from self._cluster(("cluster",), value.cluster)

    def _resolve(self, value: Any) -> Iterator[Mistake]:
        if value.name not in self._transfer_names:
            yield ("name",), f"no step before this one has a transfer with 'as: {value.name}'"
        yield from _check_outcomes(("expect",), value.expect)

    def _trade(self, value: Any) -> Iterator[Mistake]:
        yield from _check_range(("transfers",), value.transfers, 1, TRADE_MAX)
        # A group has six accounts (``actions.GROUP``).
        yield from _check_range(("groups",), value.groups, 1, max(1, self._topology.accounts // 6))

    def _fault(self, value: Any) -> Iterator[Mistake]:
        if value.kind not in FAULTS:
            yield ("kind",), f"{value.kind!r} is not one of {', '.join(FAULTS)}"
        elif value.kind in ("slow", "link"):
            yield from self._cluster(("from",), value.from_)
            yield from self._cluster(("to",), value.to)
            if value.kind == "slow":
                yield from _check_range(("delay_ms",), value.delay_ms, 1, SPAN_MS_MAX)
            elif value.link is None:
                yield ("link",), "say what happens to the messages, as in 'link: {loss: 0.5}'"
        elif value.kind != "heal":
            yield from self._node(("node",), value.node)
            if value.kind == "kill" and value.node.startswith("followers"):
                yield ("node",), "kill one node at a time; 'fail' stops several"

    # --- names -----------------------------------------------------------------------------

    def _cluster(self, where: tuple[str, ...], cluster: int) -> Iterator[Mistake]:
        if cluster not in self._topology.cluster_by_id:
            yield where, f"there is no cluster {cluster}; there are 1 to {CLUSTERS}"

    def _placeholders(self, where: tuple[str, ...], text: str) -> Iterator[Mistake]:
        for node_spec in NODE_PLACEHOLDER.findall(text):
            yield from self._node(where, node_spec, single=True)

    def _node(self, where: tuple[str, ...], node_spec: str, single: bool = False) -> Iterator[Mistake]:
        match = _NODE.fullmatch(node_spec)
        allowed_forms = "n1 to n9, 'leader of 1', 'follower of 1', 'followers of 1' or 'victim'"
        if match is None or (match["role"] and match["role"] not in _ROLES):
            yield where, f"{node_spec!r:.60} is not a node; write {allowed_forms}"
        elif match["node"] and int(match["node"]) not in self._topology.nodes:
            yield where, f"there is no node {node_spec}; there are n1 to n{CLUSTERS * NODES}"
        elif match["cluster"]:
            yield from self._cluster(where, int(match["cluster"]))
        elif node_spec.startswith("victim") and not self._has_victim:
            yield where, "no fault before this one has hit a node, so there is no victim"
        if single and node_spec.startswith("followers"):
            yield where, "only one node is allowed here: write 'follower of 1'"

    # --- questions -------------------------------------------------------------------------

    def _ask(self, step: Step, ask: Question) -> Iterator[Mistake]:
        if step.at_once:
            yield (), "a step with at_once cannot have a question: move the question to the step before it"
        yield from _check_length(("question",), ask.question, TEXT_MAX)
        yield from self._placeholders(("question",), ask.question)
        try:
            kind, value = ask.kind_and_value
        except ScenarioError as error:
            yield (), str(error)
            return
        if kind == "leader":
            yield from self._cluster(("leader", "cluster"), value.cluster)
        elif kind == "outcome":
            own_transaction = step.transfer or step.legs or step.resolve
            if value == THIS_TRANSFER:
                transfer_exists = own_transaction is not None
            else:
                transfer_exists = value in self._transfer_names
            if not transfer_exists:
                yield (
                    ("outcome",),
                    f"{value!r:.40} is not a transfer: write '{THIS_TRANSFER}' for the one of this step",
                )
        elif not 1 <= value.account <= self._topology.accounts:
            yield (kind, "account"), f"there is no account {value.account}"
        if kind == "balance" and value.node:
            yield from self._node(("balance", "node"), value.node, single=True)
        yield from self._choices(kind, value, ask)

    def _choices(self, kind: str, value: Any, ask: Question) -> Iterator[Mistake]:
        if not ask.choices:
            return
        if not 2 <= len(ask.choices) <= CHOICES_MAX:
            yield ("choices",), f"give 2 to {CHOICES_MAX} choices, or none"
        possible: tuple[str, ...] | None = None  # None allows any whole number
        if kind == "leader" and value.cluster in self._topology.cluster_by_id:
            members = self._topology.cluster_by_id[value.cluster].members
            possible = (*(f"n{node}" for node in members), NO_LEADER, SAME_LEADER, OTHER_LEADER)
        elif kind == "outcome":
            possible = (*OUTCOMES, FINAL, OPEN)
        elif kind == "home":
            possible = tuple(f"cluster {cluster.id}" for cluster in self._topology.clusters)
        elif kind == "together":
            possible = (TOGETHER, APART)
        for choice in map(str, ask.choices):
            if possible is None and not re.fullmatch(r"\d{1,18}", choice):
                yield ("choices",), f"{choice!r:.60} is not a balance; write whole numbers"
            elif possible is not None and choice not in possible:
                yield ("choices",), f"{choice!r:.60} is not a possible answer; write {', '.join(possible)}"
        labels = ask.choices.values() if isinstance(ask.choices, dict) else ()
        for label in labels:
            yield from _check_length(("choices",), label, TEXT_MAX)


def _check_length(where: tuple[str, ...], text: str, maximum: int) -> Iterator[Mistake]:
    if not 1 <= len(text.strip()) <= maximum:
        yield where, f"write 1 to {maximum} characters, not {len(text.strip())}"


def _check_range(where: tuple[str, ...], value: float, minimum: float, maximum: float) -> Iterator[Mistake]:
    if not minimum <= value <= maximum:
        yield where, f"must be {minimum:,} to {maximum:,}, not {value:,}"


def _check_outcomes(where: tuple[str, ...], expect: list[str]) -> Iterator[Mistake]:
    for outcome in expect:
        if outcome not in OUTCOMES:
            yield where, f"{outcome!r:.40} is not one of {', '.join(OUTCOMES)}"
