"""REST bodies of transactions, accounts, audits and ambient traffic (the site's background transfers)."""

from typing import Annotated, Any, Final, Literal

from msgspec import UNSET, Meta, UnsetType, field

from bankweb.ledger import reasons
from bankweb.rest.bodies import (
    Ballot,
    Body,
    Document,
    OneOf,
    Page,
    RequestBody,
    Time,
    about,
    example,
)
from bankweb.rest.retry import RETRY_MEANING, Retry
from consensus.client.arguments import INT_MAX, REFERENCE_MAX
from consensus.protocol.births import OPENING_MAX
from consensus.protocol.faults import STATES
from consensus.protocol.types import ACCOUNTS_MAX, AMOUNT_MAX, KEPT_PREFIX, LEGS_MAX, LEGS_MIN

type Outcome = Literal["committed", "aborted", "unknown", "refused"]
type Kind = Literal["intra", "cross"]  # within one cluster, or across clusters
type Source = Literal["form", "rest", "batch"]
type AccountId = Annotated[int, Meta(ge=1, extra_json_schema={"maximum": ACCOUNTS_MAX})]
type Delta = Annotated[int, Meta(ge=-AMOUNT_MAX, le=AMOUNT_MAX)]
type _AnyAccount = Annotated[int, Meta(ge=-INT_MAX, le=INT_MAX)]
type Leg = Annotated[list[Delta], Meta(min_length=2, max_length=2)]
"""``[account, delta]``: one account of a transaction, and the change to its balance."""
_WITHOUT_CONTROLS: Final = r"^[^\x00-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]*$"
type _Reference = Annotated[
    Annotated[str, Meta(max_length=REFERENCE_MAX, extra_json_schema={"pattern": _WITHOUT_CONTROLS})] | None,
    about("Your own text, without control characters. It need not be unique, and every viewer sees it."),
    example("order 17"),
]


class Condition(RequestBody):
    """What must hold of an account just before the transaction. Give `version`, `min_balance`, or both."""

    account: Annotated[AccountId, about("One of the transaction's accounts."), example(1)]
    version: (
        Annotated[int, Meta(ge=0, le=INT_MAX), about("Any other version aborts with `condition_failed`.")]
        | UnsetType
    ) = UNSET
    min_balance: (
        Annotated[int, Meta(ge=0, le=INT_MAX), about("A lower balance aborts with `insufficient_funds`.")]
        | UnsetType
    ) = UNSET


type _Conditions = Annotated[
    list[Condition],
    Meta(max_length=LEGS_MAX),
    about(f"The transaction commits only if all of them hold. At most {LEGS_MAX} versions and balances."),
    example([{"account": 1, "min_balance": 3}]),
]


class Transfer(RequestBody):
    sender: Annotated[AccountId, about("Account that pays."), example(1)]
    receiver: Annotated[AccountId, about("Account that is paid; not the sender."), example(2)]
    amount: Annotated[int, Meta(ge=1, le=AMOUNT_MAX), example(3)]
    reference: _Reference = None
    conditions: _Conditions = field(default_factory=list)


class Legs(RequestBody):
    legs: Annotated[
        list[Leg],
        Meta(min_length=LEGS_MIN, max_length=LEGS_MAX),
        about("Pairs [account, delta] of different accounts; the deltas sum to zero."),
        example([[1, -3], [2, 3]]),
    ]
    reference: _Reference = None
    conditions: _Conditions = field(default_factory=list)


TRANSACTION: Final = OneOf("Transaction", Transfer, Legs)
"""A request for a transaction has either of these two forms."""
BATCH_MAX: Final = 10_000


class Batch(RequestBody):
    """The body of a batch request. The schema accepts any `items`, since each is validated separately."""

    items: Any


def batch_schema(transaction_schema: dict[str, Any]) -> dict[str, Any]:
    """The schema of a batch: a list of transactions, or an object with such a list."""
    as_list = {"type": "array", "items": transaction_schema, "minItems": 1, "maxItems": BATCH_MAX}
    as_object = {
        "type": "object",
        "properties": {"items": as_list},
        "required": ["items"],
        "additionalProperties": False,
    }
    return {"oneOf": [as_list, as_object]}


BATCH_SCHEMA: Final = batch_schema({"$ref": "#/components/schemas/TransactionRequest"})


BULK_MAX: Final = 100_000
_COLUMN: Final = Meta(min_length=1, max_length=BULK_MAX)


type _Rows = Annotated[list[Annotated[int, Meta(ge=0, le=BULK_MAX - 1)]], Meta(max_length=BULK_MAX)]


class FilePart(RequestBody):
    """Marks a bulk request as one part of a file that the shell's `load` pays, and names its rows.

    If such a request stops before its end, it is never continued.
    """

    file: Annotated[str, Meta(pattern=r"^[0-9a-f]{64}$"), about("The digest of the file's transfers.")]
    name: Annotated[str, Meta(min_length=1, max_length=100, pattern=r"^[^\x00]*$")]
    number: Annotated[
        int, Meta(ge=0, le=INT_MAX), about("The part's number. All users together can use it only once.")
    ]
    incarnation: Annotated[
        int, Meta(ge=0, le=INT_MAX), about("Pay only if the bank is in this incarnation; 0 means in any.")
    ]
    rows: Annotated[_Rows, about("The index in the file of each transfer.")]
    renews: Annotated[_Rows, about("Rows whose earlier payments no longer count.")]
    is_again: Annotated[bool, about("Ignored; use `renews`.")] = False
    last_start: Annotated[
        Annotated[int, Meta(ge=0, le=INT_MAX)] | None,
        about(
            "From the file's record. The part is refused if another payment of the file has started since."
        ),
    ] = None


class LoadedPart(Body):
    number: int


class LoadedFile(Body):
    statuses: Annotated[list[str], about("For each row: `committed`, `unknown`, or `not_run` if unpaid.")]
    next_number: int
    incarnation: int
    is_running: bool
    last_start: int
    renewed: Annotated[list[int], about("The rows of the newest `load --again`.")]


class Overlap(Body):
    name: Annotated[str, about("The name of its file; empty for a REST call.")]
    paid: Annotated[list[int], about("Indexes of the transfers that it has, or may have, paid.")]
    waiting: Annotated[list[int], about("Indexes of those that it has yet to finish.")]
    url: str


class Overlaps(Body):
    results: list[Overlap]


class Bulk(RequestBody):
    """Transfers as three columns of equal length. An account that does not exist aborts its transfer."""

    senders: Annotated[list[_AnyAccount], _COLUMN, example([1, 3])]
    receivers: Annotated[list[_AnyAccount], _COLUMN, example([2, 4])]
    amounts: Annotated[list[Annotated[int, Meta(ge=1, le=AMOUNT_MAX)]], _COLUMN, example([5, 1])]
    part: FilePart | UnsetType = UNSET


class BulkSummary(Body):
    id: str
    name: Annotated[str, about("The name of the uploaded file; empty for a REST call.")]
    state: Literal["running", "complete", "incomplete"]
    reason: Annotated[
        str | None,
        about(f"Why it is incomplete. {reasons.listed(reasons.OF_BULKS | reasons.OF_OPEN_OUTCOMES)}"),
    ]
    detail: str | None
    retry: Annotated[Retry, about("`same_key` while it runs or can be resumed, and otherwise `no`.")]
    transfers: int
    actor: str
    created: Time
    ended: Time | None
    url: Annotated[str, about("Its page.")]


class BulkPage(Page[BulkSummary]): ...


class BulkResult(BulkSummary):
    counts: Annotated[
        dict[str, int], about("The number of transfers with each status."), example({"committed": 2})
    ]
    incarnation: Annotated[int, about("The incarnation that the statuses describe; 0 if no node answers.")]
    statuses: Annotated[
        list[str],
        about(
            "In the order of the request: `committed`; aborted as `insufficient_funds`, `unknown_account` or "
            "`invalid`; `not_run`; `unknown`; or `undone` by a reset or a restore."
        ),
    ]
    remarks: Annotated[
        list[str],
        about(
            "Sentences on the file, if one was sent, such as which titles and rows were left out. A `GET` "
            "has them once the request is no longer running."
        ),
    ] = field(default_factory=list)


class Position(Body):
    """A place in a cluster's log."""

    cluster: int
    ballot: Annotated[
        Ballot,
        about(
            "[round, node] under which the slot was first proposed. "
            "After a restore into another bank, it can be [0, cluster] instead."
        ),
    ]
    slot: int
    index: Annotated[int, about("Index among the transactions of the slot.")]


class AccountVersion(Body):
    version: int
    balance: int


class Opening(RequestBody):
    count: Annotated[
        int, Meta(ge=1, le=OPENING_MAX), about("The number of accounts to open."), example(1)
    ] = 1
    reference: _Reference = None


class Opened(Body):
    first: int
    last: int

    @property
    def words(self) -> str:
        return f"account {self.first}" if self.first == self.last else f"accounts {self.first} to {self.last}"


# What the site stores of the bank's answer. Earlier releases have stored it too.
class StoredResult(Body, kw_only=True):
    id: Annotated[str | None, about("Null if a batch item was refused before it got an id.")]
    outcome: Outcome
    reason: Annotated[
        str | None,
        about(
            f"Null when committed. Of an abort: {reasons.listed(reasons.OF_ABORTS)} An abort is final. "
            f"Of a refusal or an unknown outcome: {reasons.listed(reasons.OF_OPEN_OUTCOMES)}"
        ),
    ]
    kind: Kind
    clusters: Annotated[list[int], about("Coordinating cluster first.")]
    positions: Annotated[
        list[Position], about("Across clusters: the decision, then each participant's prepare.")
    ]
    accounts: Annotated[
        dict[str, AccountVersion],
        about("Version and balance of each account after the transaction (unchanged if it aborted)."),
        example({"21": {"version": 3, "balance": 8}}),
    ]
    epoch: Annotated[int, about("The number of ownership changes known to the node that answered.")]
    latency_ms: Annotated[
        float, about("From the request to the answer; 0 if the site has learned the outcome only later.")
    ]
    resolved_in: (
        Annotated[int, about("The incarnation that told the outcome, if it is later than the request's.")]
        | UnsetType
    ) = UNSET
    reference: str | UnsetType = UNSET
    opened: (
        Annotated[
            Opened, about("The ids of the new accounts, if an opening has committed and is not undone.")
        ]
        | UnsetType
    ) = UNSET


class Transaction(StoredResult, kw_only=True):
    reference: Annotated[str | None, about("That of the request; null if it had none.")]  # type: ignore[assignment]
    retry: Annotated[
        Retry,
        about(
            f"{RETRY_MEANING} For an item of a batch, `same_key` repeats the whole batch, and `new_key` "
            "sends that item alone."
        ),
    ]


class Side(Body):
    """What a transaction did in one cluster."""

    cluster: Annotated[int, about("0 stands for the accounts whose cluster is not stored.")]
    position: Position | None
    accounts: Annotated[list[list[int]], about("Pairs [account, balance after the transaction].")]


class KeptTransaction(Transaction, kw_only=True):
    id: str
    legs: Annotated[list[Leg], about("Pairs [account, delta]; empty if they are not stored.")]
    is_opening: Annotated[bool, about("It opens accounts, and has no legs.")]
    sender: int | None
    receiver: int | None
    amount: int | None
    source: Source
    actor: Annotated[str, about("The user who sent it; empty if that is not stored.")]
    created: Time
    incarnation: Annotated[
        int | None,
        about("The period between two resets or restores in which it ran. A reset sets versions to 0."),
    ]
    undone: Annotated[
        bool | None,
        about(
            "Whether a later reset or restore has undone the commit; null if the outcome may have changed."
        ),
    ]
    url: Annotated[str, about("Its page.")]
    text: Annotated[str, about("What happened to it, in one sentence.")]
    sides: list[Side]

    @property
    def is_traced(self) -> bool:
        """Whether the nodes were asked to report its steps, without which there is nothing to play."""
        return self.id.startswith(KEPT_PREFIX.hex())

    @property
    def why_untraced(self) -> str:
        if self.is_traced:
            return ""
        if self.is_opening or self.source == "batch":
            return f"The steps of {'an opening' if self.is_opening else 'a batch'} are not recorded"
        return "While REST calls come quickly, steps are recorded only for those with ?trace=true"

    @property
    def payers(self) -> list[tuple[int, int]]:
        return [(account, -delta) for account, delta in self.legs if delta < 0]

    @property
    def receivers(self) -> list[tuple[int, int]]:
        return [(account, delta) for account, delta in self.legs if delta > 0]

    @property
    def total(self) -> int:
        return sum(amount for _, amount in self.payers)


class StepCluster(Body):
    id: int
    nodes: list[int]


class Steps(Body):
    id: str
    settled: Annotated[bool, about("False while more events may arrive; repeat the request.")]
    clusters: Annotated[list[StepCluster], about("The clusters it touched, the coordinating one first.")]
    steps: Annotated[list[Document], about("Trace events of schema v1, by time (UTC, microseconds).")]
    why_untraced: Annotated[str, about("Why its steps were not recorded, else empty.")]


class BatchResult(Body):
    results: Annotated[list[Transaction], about("In the order of the request.")]
    retry: Annotated[
        Retry,
        about(
            "Whether to repeat the whole batch: `same_key` if any item has that, and otherwise `no`, even if "
            "no item has paid."
        ),
    ]


KEYED_REQUEST: Final = OneOf("KeyedRequest", Transaction, BatchResult, BulkResult)


class AccountPosition(Body):
    cluster: int
    slot: Annotated[int, about("The applied slot that was read.")]


class Account(Body):
    id: int
    cluster: int
    balance: int
    value: Annotated[int, about("The same as `balance`.")]
    version: Annotated[int, about("Committed changes of the account so far.")]
    position: AccountPosition
    consistency: str  # the consistency level that the request asked for
    epoch: int  # as in ``Transaction``
    latency_ms: float


class AccountCount(Body):
    count: int


class Balances(Body):
    balances: Annotated[list[int], about("One for each of `ids`, in their order.")]


class AccountRow(Body):
    id: int
    cluster: int
    balance: int
    version: int
    epoch: int  # how often the account has moved to another cluster


class AccountReplica(Body):
    node: int
    state: Annotated[str, about(f"{', '.join(STATES[:-1])} or {STATES[-1]}.")]
    role: str
    reachable: Annotated[bool, about("False: the node did not answer.")]
    balance: int | None
    version: int | None
    applied: Annotated[int | None, about("The last slot that the node has applied.")]
    epoch: int | None
    why: Annotated[str, about("Why it differs from the others or does not answer, else empty.")]


class AccountReplicas(Body):
    account: int
    cluster: Annotated[int, about("The cluster that owns it now.")]
    home: Annotated[int, about("The cluster that owned it initially.")]
    balance: Annotated[int | None, about("The leader's value, or the newest one if there is no leader.")]
    version: int | None
    epoch: Annotated[int | None, about("How often its owner has changed.")]
    moving_to: Annotated[int | None, about("The cluster that it is moving to.")]
    trouble: Annotated[str, about("Why its cluster cannot serve it, else empty.")]
    replicas: list[AccountReplica]


type _Cause = Literal["upgrade", "restore", "retention", "unreachable", "lost"]
type _KnownReference = Annotated[str | None, about("Null if it had none, or if the site no longer has it.")]
type _KnownBulk = Annotated[
    str | None, about("The id of the bulk request that sent it, while the site has that.")
]
type _Incarnation = Annotated[int, about("Rises with each reset or restore, which may undo payments.")]
type _ReferencesMissing = Annotated[
    bool, about("True: the site's database failed or lacks payments, so a null `reference` proves nothing.")
]


class Commit(Body):
    """A committed transaction, or one transfer of a bulk. The transfers of a bulk share their `id`."""

    id: str
    position: Annotated[str, about("Belongs to this item alone, and is the same whenever it is read.")]
    time: Time
    legs: Annotated[list[Leg], about("Pairs [account, delta].")]
    reference: _KnownReference
    bulk: _KnownBulk


class CommitGap(Body):
    """A stretch in which payments that `cluster` decided may be missing."""

    cluster: int
    cause: Annotated[_Cause, about("After `unreachable`, a later page has them. Otherwise none has.")]
    detail: str
    after: Annotated[Time | None, about("The time of the cluster's payment before the gap, if known.")]
    before: Annotated[Time | None, about("The time of its payment after the gap, if known.")]


class CommitPage(Body):
    results: list[Commit]
    cursor: Annotated[str, about("Where the next page begins. It comes with an empty page too.")]
    gaps: list[CommitGap]
    began_anew: Annotated[
        bool,
        about("The bank was reset or restored since the last page, which may have undone earlier items."),
    ]
    incarnation: _Incarnation
    references_missing: _ReferencesMissing


class StatementLine(Body):
    """A committed transfer. The lines of one bulk share their `id`, `version` and `balance`."""

    id: str
    time: Time
    amount: Annotated[int, about("Negative for a debit.")]
    partner: Annotated[int | None, about("Null if several accounts are on the other side.")]
    version: int
    balance: Annotated[int, about("After this version.")]
    legs: Annotated[
        int | None, about("Of its transaction; 2 for a transfer. Null from nodes of release 0.7.")
    ]
    reference: _KnownReference
    bulk: _KnownBulk


class StatementGap(Body):
    """Consecutive changes of an account of which only the net amount is known.

    If the statement's period begins before a reset, that time is shown as a gap with no versions:
    `first_version` is 1 and `last_version` is 0.
    """

    cause: _Cause
    amount: int
    first_version: int
    last_version: int
    brought_forward: Annotated[bool, about("It is older than every line, and part of `opening_balance`.")]
    detail: str
    after: Annotated[Time | None, about("Its transfers are not older. Null if no such time is known.")]
    before: Annotated[Time | None, about("Its transfers are not newer. Null if no such time is known.")]


class Statement(Page[StatementLine]):
    account: int
    gaps: list[StatementGap]
    opening_balance: Annotated[int, about("Before the oldest line of this page.")]
    closing_balance: Annotated[int, about("After the newest line of this page.")]
    complete: Annotated[bool, about("Whether this page has no gap.")]
    history_begins: Annotated[Time | None, about("Since when the bank has a history, if its nodes know.")]
    opening_known: Annotated[bool, about("False if the balance at the period's start is unknown.")]
    opening_time: Annotated[Time | None, about("In that case, the time of `opening_balance`, if known.")]
    closing_known: Annotated[bool, about("False if the balance at the period's end is unknown.")]
    closing_time: Annotated[Time | None, about("In that case, the time of `closing_balance`, if known.")]
    references_missing: _ReferencesMissing
    incarnation: _Incarnation


# The number of accounts in a range, and their lowest, highest and total balance.
class AccountSummary(Body):
    """The number and the total of the balances in a range of accounts, and the lowest and highest.

    `min` and `max` are null when the range holds no account.
    """

    count: int
    min: int | None
    max: int | None
    total: int


class ClusterCut(Body):
    cluster: int
    slot: Annotated[int, about("Slot of the cut in the cluster's log.")]
    accounts: Annotated[int, about("Accounts that the cluster held.")]
    balances: Annotated[int, about("The sum of their balances, including prepared changes.")]
    prepared: Annotated[int, about("Prepared transactions that were undecided in this cluster.")]


class CutAccount(Body):
    id: int
    cluster: int
    balance: int
    version: int


class Audit(Body):
    number: Annotated[int, about("Number of the cut in this incarnation.")]
    incarnation: int  # the period between two resets of the bank
    total: Annotated[int, about("All money, including `in_flight`.")]
    expected: Annotated[int, about("The sum of the initial balances.")]
    in_flight: Annotated[int, about("Money between clusters, in decided transactions or moving accounts.")]
    cut: list[ClusterCut]
    accounts: (
        Annotated[
            list[CutAccount],
            about("All accounts at the cut, moving ones in their new cluster. Omitted with totals=1."),
        ]
        | UnsetType
    ) = UNSET


type AmbientMode = Literal["off", "on", "silent", "yielding", "waiting"]


class Ambient(Body):
    on: bool
    mode: Annotated[
        AmbientMode,
        about(
            "The traffic is paused in three modes: `silent` during an experiment, `yielding` while there "
            "is a lot of other traffic, and `waiting` while no cluster answers."
        ),
    ]
    why: str  # the reason for a pause
    rate_tps: float  # transfers per second
    accounts: Annotated[list[list[int]], about("The first and last account used in each cluster.")]
    sent: Annotated[int, about("Transfers sent since the site started.")]
    committed: int


class AmbientSwitch(RequestBody):
    on: Annotated[bool, example(False)]


class AccountRowPage(Page[AccountRow]): ...


class GapSource(Body):
    """Consecutive changes by one bulk request."""

    first_version: int
    last_version: int
    balance: Annotated[int, about("The balance after the last of these changes.")]
    bulk: Annotated[str | None, about("The id of the bulk request.")]


class Gap(Body):
    """Consecutive changes of an account that the site has not stored."""

    incarnation: int | None
    first_version: int
    last_version: int
    why: str
    sources: Annotated[list[GapSource], about("Those of its changes whose source is known, newest first.")]


class KeptTransactionPage(Page[KeptTransaction]):
    gaps: (
        Annotated[
            list[Gap],
            about(
                "With `account`: the missing changes directly before each result, newest first. The first "
                "page also has those after the newest stored change, if a node reports the account's version."
            ),
        ]
        | UnsetType
    ) = UNSET
