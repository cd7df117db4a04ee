"""The msgspec structs into which a scenario file is parsed: its steps, their actions and their questions."""

import re
from typing import Annotated, Any, Final, Literal

import msgspec

from consensus.protocol import faults

_SCENARIO_FAULTS: Final = [fault for fault in faults.FAULTS if faults.SCENARIO in fault.where]
FAULTS: Final = tuple(
    dict.fromkeys(name for fault in _SCENARIO_FAULTS for name in (fault.name, fault.ended_by))
)
"""The allowed values of a fault's ``kind``: the supported faults, and the actions that clear them."""
FIRST_SCENARIO: Final = "first-transfer"
TRADE_GROUP_SIZE: Final = 6
"""Size of a group of accounts. In a ``trade`` step, accounts pay only accounts of the same group."""
NODE_PLACEHOLDER: Final = re.compile(r"\{([^{}]*)\}")
"""Matches a node placeholder such as ``{victim}`` in a caption or question; the run fills in the name."""
_PLACEHOLDER_WITH_COMMAS: Final = re.compile(r",? \{[^{}]*\}(,(?= ))?")


def without_placeholders(text: str) -> str:
    """Remove node placeholders from a text that is shown before the run, when the nodes are not yet known.

    For example, "One node, {follower of 1}, fails" becomes "One node fails".
    """
    return _PLACEHOLDER_WITH_COMMAS.sub("", text)


class ScenarioError(ValueError):
    """A file is not a valid scenario. The message has a line for each mistake."""


class Strict(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename={"from_": "from", "as_": "as"}):
    """Base of all parts of a scenario file. An unknown key is an error."""


class Transfer(Strict, frozen=True):
    """A payment.

    Attributes:
        expect: the allowed outcomes.
        reason: if given, the reason that an abort or a refusal must have.
        background: whether the next step starts without waiting for the outcome.
        as_: a name by which later steps can refer to the transfer.
    """

    from_: int
    to: int
    amount: int
    expect: str | list[str] = "committed"
    reason: str = ""
    deadline_s: float = 3.0
    background: bool = False
    as_: str = ""


class Legs(Strict, frozen=True):
    """A transaction that must commit. Each leg is an account and the change to its balance."""

    legs: list[tuple[int, int]]


class Burst(Strict, frozen=True):
    """Concurrent payments to the account ``to``, one from each account in the ranges ``from``.

    Each range is a pair of its first and last account. A payment that finds an account locked is retried.
    """

    to: int
    from_: list[tuple[int, int]]
    amount: int


class Read(Strict, frozen=True):
    """Checks that an account has this balance.

    The action ``read`` uses a linearizable read. The action ``replicas`` checks every node of the cluster.
    """

    account: int
    balance: int


class NodeState(Strict, frozen=True):
    """Checks an account's balance on one node. The other nodes may hold a different balance."""

    node: str
    account: int
    balance: int


class AccountArgument(Strict, frozen=True):
    account: int


class FaultAction(Strict, frozen=True):
    """Injects or clears a fault.

    Attributes:
        kind: one of :data:`FAULTS`.
        node: ``n3``, ``leader of 1``, ``follower of 1``, ``followers of 2``, or ``victim`` for the nodes
            hit by the previous fault.
        from_: for the kinds ``slow`` and ``link``, the cluster that sends the affected messages.
        to: for the same kinds, the cluster that receives them.
        delay_ms: for the kind ``slow``, how much longer each message takes.
        link: for the kind ``link``, what happens to the messages.
        after_ms: how long to wait first.
    """

    kind: str
    node: str = ""
    from_: int = 0
    to: int = 0
    delay_ms: float = 0.0
    link: faults.LinkFault | None = None
    after_ms: Annotated[int, msgspec.Meta(ge=0, le=10_000)] = 0

    @property
    def link_fault(self) -> faults.LinkFault:
        return self.link or faults.LinkFault(delay_ms=self.delay_ms)


class NewLeader(Strict, frozen=True):
    """Waits until the cluster has a leader that the last fault did not hit.

    A question about a leader also uses this struct, only to name the cluster.
    """

    cluster: int


class Resolve(Strict, frozen=True):
    """Waits for the final outcome of the transfer called ``name``. ``expect`` lists the allowed outcomes."""

    name: str
    expect: list[str]


class Trade(Strict, frozen=True):
    """Generates random transfers within groups of six accounts. Each group is spread over the clusters.

    The share of transfers that cross clusters must be below ``cross_pct_below`` percent.
    """

    groups: int
    transfers: int
    seed: int
    cross_pct_below: float = 100.0


class Reshard(Strict, frozen=True):
    """Redistributes accounts based on recent traffic. At least ``moved_at_least`` accounts must move."""

    moved_at_least: int


class Move(Strict, frozen=True):
    """Migrates accounts of one cluster to the cluster ``to``, as one batch.

    With ``background``, the next step starts as soon as the accounts are frozen.
    """

    accounts: Annotated[list[int], msgspec.Meta(min_length=1, max_length=64)]
    to: int
    expect: Literal["flipped", "rolled_back"] = "flipped"
    background: bool = False


class BalanceArgument(Strict, frozen=True):
    """The argument of a question about the balance of ``account`` on ``node``.

    If no node is given, the balance is read from the first healthy node that holds the account.
    """

    account: int
    node: str = ""


class Question(Strict, frozen=True):
    """A question before a step. The run looks up the true answer after the step.

    Exactly one of ``leader``, ``outcome``, ``balance``, ``home`` and ``together`` must be set. That field
    selects what is looked up.

    Attributes:
        question: the text, which may contain node placeholders.
        choices: the possible answers, or a mapping from answer to label. The default depends on the kind
            of question. A question about a balance has no choices by default: the user types a number.
        leader: the leader of a cluster.
        outcome: the outcome of the transfer with this name. The word ``it`` names this step's transfer.
        balance: the balance of an account.
        home: the cluster of an account.
        together: whether an account shares its cluster with most of the accounts that it has traded with.
    """

    question: str
    choices: list[str | int] | dict[str | int, str] = []
    leader: NewLeader | None = None
    outcome: str | None = None
    balance: BalanceArgument | None = None
    home: AccountArgument | None = None
    together: AccountArgument | None = None

    @property
    def kind_and_value(self) -> tuple[str, Any]:
        set_fields = [(name, value) for name in _QUESTION_KINDS if (value := getattr(self, name)) is not None]
        if len(set_fields) != 1:
            raise ScenarioError(
                f"a question looks up exactly one of {', '.join(_QUESTION_KINDS)}, not {len(set_fields)}"
            )
        return set_fields[0]


_QUESTION_KINDS: Final = ("leader", "outcome", "balance", "home", "together")


class Step(Strict, frozen=True):
    """A step of a scenario. Exactly one of its actions is given.

    Attributes:
        caption: announces the step. It may contain node placeholders.
        at_once: whether the step follows the previous one immediately, without a pause or a user's click.
        why: explains the result, and is shown after the step.
        ask: a question for the user, asked before the step.
    """

    caption: str
    at_once: bool = False
    transfer: Transfer | None = None
    legs: Legs | None = None
    burst: Burst | None = None
    read: Read | None = None
    replicas: Read | None = None
    node_state: NodeState | None = None
    locked: AccountArgument | None = None
    unlocked: AccountArgument | None = None
    fault: FaultAction | None = None
    new_leader: NewLeader | None = None
    resolve: Resolve | None = None
    trade: Trade | None = None
    reshard: Reshard | None = None
    why: str = ""
    ask: Question | None = None
    move: Move | None = None
    owner: AccountArgument | None = None

    @property
    def action(self) -> tuple[str, Any]:
        set_fields = [(name, value) for name in ACTIONS if (value := getattr(self, name)) is not None]
        if len(set_fields) != 1:
            raise ScenarioError(f"{self.caption!r}: exactly one action, not {len(set_fields)}")
        return set_fields[0]


_NON_ACTION_FIELDS: Final = ("caption", "at_once", "why", "ask")
ACTIONS: Final = tuple(name for name in Step.__struct_fields__ if name not in _NON_ACTION_FIELDS)


class Scenario(Strict, frozen=True):
    title: str
    about: str
    next: str
    steps: list[Step]
    accounts: int = 9_000
    balance: int = 10

    def rounds(self) -> list[list[int]]:
        rounds: list[list[int]] = []
        for index, step in enumerate(self.steps):
            if rounds and step.at_once:
                rounds[-1].append(index)
            else:
                rounds.append([index])
        return rounds
