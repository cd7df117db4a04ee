"""Which bank a node belongs to, and which peers it therefore talks to. docs/protocol/identity.md explains it.

Any process with the secret can dial this node, so the node never adopts a bank's identity from a ``Hello``
alone. It relies on *answers*: the ``Welcome`` messages from the addresses in its own topology. Even such an
address may now belong to another bank. So the node needs a majority of answers, or an answer from a process
that also dials this node.
"""

import logging
import secrets
from collections import defaultdict, deque
from collections.abc import Collection
from typing import Final, Protocol

from msgspec.structs import replace

from consensus.protocol.messages.control import Affiliation, Hello, Welcome
from consensus.protocol.shape import difference, first_leader_key
from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId, majority
from consensus.storage.label import Label

_CALLERS_MAX: Final = 8
_log = logging.getLogger(__name__)


class Member(Protocol):
    incarnation: int
    """The number of the node's incarnation; 0 while the node has no data."""

    @property
    def label(self) -> Label: ...

    def relabel(self, label: Label) -> None:
        """Store the node's new label durably, announce it, and disconnect the peers that do not match it."""


class Membership:
    """Works out which bank ``node`` belongs to, and stores that bank's identity in the node's label."""

    def __init__(self, me: NodeId, topology: Topology, node: Member) -> None:
        self._me = me
        self._node = node
        self._life = topology.listed_nodes[me].life
        self._members = topology.cluster_by_node[me].members
        self._first_leader_key = first_leader_key(topology.cluster_by_node[me].id)
        self._process = secrets.token_hex(8)
        self._answers: dict[NodeId, Welcome] = {}
        self._callers = defaultdict[NodeId, deque[str]](lambda: deque(maxlen=_CALLERS_MAX))
        """The random names of the latest processes that connected to this node, by their node id."""
        self.follow(topology)

    def follow(self, topology: Topology) -> None:
        self._nodes = topology.nodes
        self._founder = min(topology.registrar.members)

    @property
    def affiliation(self) -> Affiliation:
        label = self._node.label
        return Affiliation(label.bank, label.proposal, self._process, label.shape)

    # --- whom to talk to -------------------------------------------------------------

    def objection(self, greeting: Hello | Welcome) -> str:
        """Why this node must not talk to the sender; empty if it may. Both ends come to the same verdict."""
        ours, theirs = self._node.label, greeting.affiliation
        answer = self._answers.get(greeting.node)
        if not theirs.bank and theirs.process and answer and answer.affiliation.process == theirs.process:
            theirs = answer.affiliation  # a Hello is sent only once, so it may be out of date
        if (ours.bank or theirs.bank) and (ours.bank or ours.proposal) != (theirs.bank or theirs.proposal):
            return f"node {greeting.node} is of {_name(theirs.bank)}, node {self._me} of {_name(ours.bank)}"
        key = self._first_leader_key
        own_first, their_first = ours.shape.get(key), theirs.shape.get(key)
        if greeting.node in self._members and own_first and their_first and own_first != their_first:
            return f"{key} is {their_first} for node {greeting.node}, but {own_first} for node {self._me}"
        return ""

    @property
    def has_found_bank(self) -> bool:
        """Whether this node is sure enough of which bank it belongs to, to copy data from its peers.

        Without this check, a node with an empty folder would follow any peer that has no identity, even if
        the node's real bank has one.
        """
        if self._node.label.bank:
            return True
        nameless = {
            node: answer for node, answer in self._fitting_answers().items() if not answer.affiliation.bank
        }
        with_data = [node for node, answer in nameless.items() if answer.incarnation]
        return self._is_majority(with_data) or (bool(with_data) and self._is_everybody(nameless))

    @property
    def trouble(self) -> str:
        """Why this node cannot join the other members, judging by their answers; empty if it can."""
        answers = [self._answers[node] for node in self._members if node in self._answers]
        quorum = majority(len(self._members))
        if not self._node.incarnation and not self.has_found_bank:
            with_data = [answer for answer in answers if answer.incarnation]
            for reason in filter(None, map(self._misfit, with_data)):
                return reason
            if with_data and len(answers) == len(self._members) - 1 and len(with_data) < quorum:
                return "too many members lost their disks: those with intact disks are not a majority"
            return "it has no data, and waits until a majority names its bank" if with_data else ""
        objections = list(filter(None, map(self.objection, answers)))
        return objections[0] if len(self._members) - len(objections) < quorum else ""

    # --- what the peers say ----------------------------------------------------------

    def on_hello(self, hello: Hello) -> None:
        process, callers = hello.affiliation.process, self._callers[hello.node]
        if process not in callers:
            callers.append(process)
        self._hear(hello)

    def on_answer(self, welcome: Welcome) -> None:
        self._answers[welcome.node] = welcome
        self._hear(welcome)

    def on_silence(self, node: NodeId) -> None:
        self._answers.pop(node, None)

    def _hear(self, greeting: Hello | Welcome) -> None:
        label, theirs = self._node.label, greeting.affiliation
        if theirs.bank and not self.objection(greeting):  # it is this node's identity or its proposal
            self._store(replace(label, bank=theirs.bank))
        self.review()

    # --- what follows from it --------------------------------------------------------

    def review(self) -> None:
        """If this node has no bank identity yet, adopt that of its peers, or continue to agree on a new one.

        The node calls this at the start of each incarnation.
        """
        label = self._node.label
        if not label.bank:
            self._store(self._with_existing_identity(label) or self._with_next_step_of_agreement(label))

    def _with_existing_identity(self, label: Label) -> Label | None:
        answers = self._fitting_answers()
        banks = {answer.affiliation.bank for answer in answers.values()} - {""}
        # Nobody dials a replacement before it is admitted. If it has data, an operator has restored it.
        is_restored_replacement = self._life > 0 and self._node.incarnation > 1
        for bank in banks:
            witnesses = [node for node, answer in answers.items() if answer.affiliation.bank == bank]
            is_undisputed = len(banks) == 1 and self._is_everybody(answers)
            is_vouched_for = is_restored_replacement or any(map(self._calls_back, witnesses))
            if self._is_majority(witnesses) or (is_undisputed and is_vouched_for):
                return replace(label, bank=bank)
        return None

    def _with_next_step_of_agreement(self, label: Label) -> Label:
        if self._me != self._founder:
            proposal = self._calls_back(self._founder) and self._answers[self._founder].affiliation.proposal
            is_fitting = self._founder in self._fitting_answers()
            return replace(label, proposal=proposal) if proposal and is_fitting else label
        proposal = label.proposal or secrets.token_hex(8)
        # A node that has an identity has no proposal, so a founder that lost its disk founds no second bank.
        agreed = [node for node, answer in self._answers.items() if answer.affiliation.proposal == proposal]
        is_agreed = self._node.incarnation > 0 and self._is_everybody(agreed)
        return replace(label, proposal=proposal, bank=proposal if is_agreed else "")

    def _store(self, label: Label) -> None:
        if label.bank:
            label = replace(label, proposal="")
        if label != self._node.label:
            if label.bank:
                _log.info("this node is of bank %s", label.bank)
            self._node.relabel(label)

    def _fitting_answers(self) -> dict[NodeId, Welcome]:
        return {node: answer for node, answer in self._answers.items() if not self._misfit(answer)}

    def _misfit(self, answer: Welcome) -> str:
        """Why this node's topology is incompatible with the data of the node that answered; empty if it fits.

        The two *shapes* (the topology's values that the data depend on) are compared only where both have a
        value, because a node's shape lists no added cluster other than its own.
        """
        ours, theirs = self._node.label.shape, answer.affiliation
        common = {name: value for name, value in theirs.shape.items() if name in ours}
        changed = "" if self._node.incarnation else difference(common, ours)
        return changed and f"the data of node {answer.node} do not fit this node's topology: {changed}"

    def _calls_back(self, node: NodeId) -> bool:
        return node in self._answers and self._answers[node].affiliation.process in self._callers[node]

    def _is_majority(self, nodes: Collection[NodeId]) -> bool:
        """Whether ``nodes`` include a majority of this node's cluster, or a majority of the whole bank."""
        groups = (self._members, self._nodes)
        return any(sum(node in group for node in nodes) >= majority(len(group)) for group in groups)

    def _is_everybody(self, others: Collection[NodeId]) -> bool:
        return all(node in others or node == self._me for node in self._nodes)


def _name(bank: str) -> str:
    return f"bank {bank}" if bank else "no known bank"
