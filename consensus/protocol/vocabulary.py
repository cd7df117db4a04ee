"""What each kind of log entry and each message between nodes is called, and what it means.

Traces, the sandbox and the pages all take their words from here. After a change, run ``scripts/declared.py``,
which writes them into ``static/js/base/vocabulary.js``.

The words of Paxos begin with a capital. Those of two-phase commit and of a migration do not. The prepare
message reads "can commit?", and its entry is the "prepare record", so neither looks like Paxos's Prepare.
"""

from typing import Final, NamedTuple

from consensus.protocol.messages import births, entries, migration, paxos, txn
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.bulk import Bulk, PackedBulk

# --- log entries -------------------------------------------------------------------------------------------


class EntryWords(NamedTuple):
    """The names of one kind of log entry. Recordings store ``word`` and ``traced``, so these never change.

    Attributes:
        word: what the entry does. Trace events use it in their fields ``value`` and ``holds``.
        traced: a coarser kind, for the field ``has`` of trace events.
        label: the text in its slot's cell on a page, if that is not ``word``.
        is_housekeeping: the stage draws it pale, and the sandbox does not stop for it.
        is_incidental: the trace names a slot after this entry only if the slot holds nothing else.
    """

    word: str
    traced: str
    meaning: str
    label: str = ""
    is_housekeeping: bool = False
    is_incidental: bool = False


TRANSFER: Final = EntryWords("transfer", "transfer", "a payment between accounts of this cluster")
LOCK: Final = EntryWords(
    "prepare",
    "prepare",
    "two-phase commit locks any account that is to change, and keeps an undo record",
    label="prepare record",
)
DECISION: Final = EntryWords("decision", "decision", "two-phase commit ends")
"""The words for a log entry with two-phase-commit decisions.

A single decision in it is called :data:`COMMIT` or :data:`ABORT`; see :func:`word_of_decision`.
"""
COMMIT: Final = EntryWords("commit", "decision", "the transaction takes effect, and any locks are released")
ABORT: Final = EntryWords("abort", "abort", "the transaction ends without effect")
NO_OP: Final = EntryWords(
    "no-op", "no-op", "it fills a gap, so that the later slots can be applied", is_housekeeping=True
)
"""A slot without entries."""
SESSION: Final = EntryWords(
    "session",
    "session",
    "a client's session opens or ends; it lets the cluster run each request only once",
    is_housekeeping=True,
    is_incidental=True,
)
_FINISH: Final = EntryWords(
    "finish",
    "finish",
    "the end record: a finished two-phase commit or migration is forgotten",
    label="end",
    is_housekeeping=True,
    is_incidental=True,
)
_COPY: Final = EntryWords("copy", "move", "the destination stores the accounts, but does not serve them yet")

ENTRIES: Final[dict[type[Message], EntryWords]] = {
    entries.OpenSession: SESSION,
    entries.EvictSessions: SESSION,
    entries.Transact: TRANSFER,
    entries.ZeroTransact: TRANSFER,
    Bulk: TRANSFER._replace(traced="bulk"),
    PackedBulk: TRANSFER._replace(traced="bulk"),
    entries.Abort: ABORT,
    entries.Resolve: ABORT._replace(traced="resolve"),
    entries.NewView: EntryWords("NEW-VIEW", "new view", "a new leader's first entry of its own"),
    entries.CrossPrepare: LOCK,
    entries.Convoy: LOCK,
    entries.PlainConvoy: LOCK,
    entries.MixedConvoy: LOCK,
    entries.ZeroPrepare: LOCK,
    entries.PartPrepare: LOCK,
    entries.Decide: DECISION,
    entries.PartDecide: DECISION,
    entries.Finish: _FINISH,
    entries.Audit: EntryWords("audit", "audit", "the sum of all balances is taken", is_housekeeping=True),
    entries.Enrol: EntryWords("enrol", "enrol", "a cluster joins the bank", is_housekeeping=True),
    entries.BeginOpenings: EntryWords(
        "openings", "open", "another cluster may open accounts from now on", is_housekeeping=True
    ),
    entries.OpenAccounts: EntryWords("open", "open", "the next ids become empty accounts of this cluster"),
    entries.MovePrepare: EntryWords("freeze", "move", "the accounts that are to move take no more transfers"),
    entries.MoveReserve: EntryWords(
        "reserve", "move", "the destination expects a batch", is_housekeeping=True, is_incidental=True
    ),
    entries.MoveInstall: _COPY,
    entries.MoveInstallBirths: _COPY,
    entries.MoveInstallUsed: _COPY,
    entries.MoveInstallOpen: _COPY,
    entries.MoveFlip: EntryWords(
        "flip", "move", "the source gives the accounts up; this is the commit point of a move"
    ),
    entries.MoveActivate: EntryWords("activate", "move", "the destination serves the accounts from now on"),
    entries.MoveRollback: EntryWords("rollback", "move", "the source keeps the accounts"),
    entries.MoveDrop: EntryWords("drop", "move", "the destination forgets its copy"),
    entries.MoveFinish: _FINISH._replace(traced="move"),
    entries.LastPrepare: EntryWords(
        "close", "retire", "the cluster begins its last batch, and takes no more work"
    ),
    entries.LastInstall: _COPY,
    entries.LastActivate: EntryWords(
        "inherit", "retire", "the source is retired, and this cluster is its heir"
    ),
}
ENTRIES_BY_WORD: Final = {words.word: words for words in (*ENTRIES.values(), COMMIT, NO_OP)}


def word_of_decision(row: entries.DecideRow | txn.DecisionRow) -> str:
    commits = row.commit if isinstance(row, txn.DecisionRow) else not row.status
    return COMMIT.word if commits else ABORT.word


# --- messages ----------------------------------------------------------------------------------------------


class MessageWords(NamedTuple):
    """The names of one kind of message. Recordings store ``traced``, so that one never changes.

    Attributes:
        traced: its name in the field ``m`` of trace events. A request and its answer may share it.
        label: the text on its *pill*, the shape with which the stage draws a message.
        noun: what a sentence calls it.
        verdicts: the labels for yes and for no, if the message is such an answer.
        finer: a more exact name than ``traced``, if any, for the sandbox and for the traces of reads.
        is_reply: whether it is a reply. The stage draws replies within a cluster hollow.
    """

    traced: str
    label: str
    noun: str
    meaning: str
    verdicts: tuple[str, str] | None = None
    finer: str = ""
    is_reply: bool = False

    @property
    def type(self) -> str:
        return self.finer or self.traced


# fmt: off
MESSAGES: Final[dict[type[Message], MessageWords]] = {
    paxos.PreVote: MessageWords(
        "prevote", "Pre-vote", "pre-vote",
        "Pre-vote: would you promise? It keeps a node that is only cut off from deposing the leader."),
    paxos.PreVoteReply: MessageWords(
        "prevote", "Pre-vote", "answer to a pre-vote",
        "Whether this node would promise. The answer binds it to nothing.",
        verdicts=("Pre-vote: yes", "Pre-vote: no"), is_reply=True),
    paxos.Prepare: MessageWords(
        "prepare", "Prepare", "Prepare",
        "Prepare: a candidate asks for a promise to refuse lower ballots."),
    paxos.Promise: MessageWords(
        "promise", "Promise", "Promise",
        "Promise: this node refuses lower ballots from now on. It reports what it has accepted, and in which"
        " ballots. In each slot, the value of the highest ballot wins.", is_reply=True),
    paxos.NewViewNotice: MessageWords(
        "newview", "View notice", "view notice",
        "View notice: the new leader announces its ballot and the slots that it proposes again."),
    paxos.Accept: MessageWords(
        "accept", "Accept", "Accept",
        "Accept: the leader asks a node to store a value in a slot."),
    paxos.Accepted: MessageWords(
        "accepted", "Accepted", "Accepted",
        "Accepted: the value is on this node's disk. From a majority of these, the leader learns that it is"
        " chosen.", is_reply=True),
    # Its pill is named after what it says, because "commit" is a word of two-phase commit.
    paxos.Commit: MessageWords(
        "commit", "Chosen", "Commit",
        "Commit: the leader says up to which slot it knows the log to be chosen.", is_reply=True),
    paxos.Nack: MessageWords(
        "nack", "Nack: promised", "Nack",
        "Nack: this node has promised a higher ballot.", is_reply=True),
    paxos.Heartbeat: MessageWords(
        "heartbeat", "Heartbeat", "heartbeat",
        "Heartbeat: the leader is alive, and says up to which slot it knows the log to be chosen.",
        is_reply=True),
    paxos.HeartbeatAck: MessageWords(
        "heartbeat", "Alive", "answer to a heartbeat",
        "The answer to a heartbeat. A leader that gets none from a majority steps down.",
        finer="heartbeat.ack", is_reply=True),
    paxos.Fetch: MessageWords(
        "catchup", "Fetch", "Fetch",
        "Catching up: a node asks for chosen values that it has missed."),
    paxos.Chosen: MessageWords(
        "catchup", "Values", "chosen values",
        "Catching up: the chosen values that a node has asked for.", is_reply=True),
    paxos.StateRequest: MessageWords(
        "snapshot", "Snapshot?", "request for a snapshot",
        "State transfer: a node that is behind the start of the log asks for the whole state."),
    paxos.StateChunk: MessageWords(
        "snapshot", "Snapshot", "snapshot",
        "State transfer: the whole state, for a node that is behind the start of the log.", is_reply=True),
    paxos.LearnerQuery: MessageWords(
        "catchup", "Your promise?", "question about the promise",
        "A node that has lost its disk asks what the others have promised, before it votes again.",
        finer="learner.query"),
    paxos.LearnerReply: MessageWords(
        "catchup", "My promise", "answer about the promise",
        "What this node has promised, for a node that has lost its disk.",
        finer="learner.reply", is_reply=True),
    paxos.IndexQuery: MessageWords(
        "heartbeat", "Read index?", "request for the read index",
        "A follower asks which slot it must have applied before it answers a read.", finer="read.query"),
    paxos.IndexReply: MessageWords(
        "heartbeat", "Read index", "read index",
        "The slot that the follower must have applied. A majority has confirmed the leader first.",
        finer="read.index", is_reply=True),
    txn.TxPrepare: MessageWords(
        "tx.prepare", "can commit?", "request for a vote",
        "Two-phase commit: lock any account that is to change, and say whether you can commit."),
    txn.TxVote: MessageWords(
        "tx.vote", "vote", "vote",
        "Two-phase commit: a yes is a pledge to commit if told to.", verdicts=("vote: yes", "vote: no")),
    txn.TxDecision: MessageWords(
        "tx.decision", "decision", "decision",
        "Two-phase commit: the coordinator's decision, which can no longer change.",
        verdicts=("commit!", "abort!")),
    txn.TxAck: MessageWords(
        "tx.ack", "ack", "acknowledgement",
        "Two-phase commit: the participant has logged the decision."),
    txn.TxResolve: MessageWords(
        "resolve", "decided?", "question",
        "Two-phase commit: a participant that has voted yes can only ask for the decision."),
    txn.TxPending: MessageWords(
        "resolve", "not yet", "answer",
        "Two-phase commit: the coordinator has not decided yet.", finer="tx.pending"),
    txn.TxWaits: MessageWords(
        "resolve", "waiting", "report",
        "Two-phase commit: who waits for a lock at the participant, and for whom.", finer="tx.waits"),
    txn.TxReserve: MessageWords(
        "resolve", "keep free", "reservation",
        "Two-phase commit: keep these accounts free for an older transaction.", finer="tx.reserve"),
    migration.MoveReserve: MessageWords(
        "move.reserve", "reserve", "announcement of the batch",
        "Migration: the source announces a batch of accounts."),
    migration.MoveInstall: MessageWords(
        "move.install", "copy", "copy",
        "Migration: the frozen accounts, and the stored outcomes of their transactions."),
    migration.MoveReply: MessageWords(
        "move.reply", "unknown", "confirmation",
        "Migration: how far the batch has come in the destination's log."),
    migration.MoveFlip: MessageWords(
        "move.flip", "flipped!", "news of the flip",
        "Migration: the source has given the accounts up, and that is chosen in its log."),
    migration.MoveActivate: MessageWords(
        "move.activate", "active", "confirmation",
        "Migration: the destination serves the accounts."),
    migration.MoveRollback: MessageWords(
        "move.rollback", "rolled back!", "news of the rollback",
        "Migration: the source keeps the accounts, and that is chosen in its log."),
    migration.MoveResolve: MessageWords(
        "move.resolve", "decided?", "question",
        "Migration: the destination asks whether the batch was flipped or rolled back."),
    migration.MapNews: MessageWords(
        "map.news", "new owner", "news of the new owner",
        "Migration: a cluster says who owns these accounts now."),
    births.BirthsQuery: MessageWords(
        "map.news", "new accounts?", "question about opened accounts",
        "Opening: a cluster asks which accounts have been opened, and where.", finer="births.query"),
    births.BirthsReply: MessageWords(
        "map.news", "new accounts", "list of opened accounts",
        "Opening: the accounts that this cluster knows to have been opened.", finer="births.reply"),
}
READ_MESSAGES: Final[dict[type[Message], MessageWords]] = {
    paxos.Heartbeat: MessageWords(
        "read.confirm", "Still leader?", "heartbeat",
        "A heartbeat that a read waits for. A majority of answers proves that no newer leader had chosen"
        " anything when the read arrived."),
    paxos.HeartbeatAck: MessageWords(
        "read.ack", "Yes", "confirmation",
        "This node has promised no higher ballot.", is_reply=True),
}
"""The words for a heartbeat and its answer while a read waits for them."""
# fmt: on
TRACED_NAMES: Final = {kind: words.traced for kind, words in MESSAGES.items()}


# --- captions that the live stage and the sandbox share ----------------------------------------------------


class MoveStep(NamedTuple):
    """The texts with which the trace and the stage describe one kind of log entry of a migration.

    Attributes:
        state: the batch's state in the trace, once the entry is applied.
        phase: the name of the step below the stage.
        proposal: a template for the caption when the entry is proposed, with ``node`` and ``slot``.
        result: a template for the caption when it is applied, with ``cluster`` and ``accounts``.
    """

    state: str
    phase: str
    proposal: str
    result: str


MOVE_STEPS: Final = {
    word: MoveStep(state, phase, f"{reason}: n{{node}} proposes “{word}” for slot {{slot}}.", result)
    for word, state, phase, reason, result in (
        ("freeze", "frozen", "Freeze", "A migration begins with a Paxos round",
         "Cluster {cluster} freezes {accounts}: reads go on, and transfers are turned away."),
        ("reserve", "reserved", "Copy", "The copy comes in several parts",
         "Cluster {cluster} has logged a part of the copy."),
        ("copy", "copied", "Copy", "The copy must survive a crash too",
         "Cluster {cluster} has a copy of {accounts}, but is not the owner yet."),
        ("flip", "flipped", "Flip", "The copy is safe in the other cluster",
         "The flip is the commit point: cluster {cluster} gives up {accounts}."),
        ("activate", "active", "Activate", "The source has given the batch up",
         "Cluster {cluster} is the owner now, and serves {accounts}."),
        ("rollback", "rolled back", "Roll back", "No copy was confirmed in time",
         "The batch is rolled back: cluster {cluster} keeps {accounts}, and transfers go on."),
        ("drop", "dropped", "Drop", "The source has rolled the batch back",
         "Cluster {cluster} drops the batch. It has never been the owner."),
    )
}  # fmt: skip

CAPTIONS: Final = {
    "round_before_vote": "Cluster {cluster} needs a Paxos round before it can vote yes: {proposes}.",
    "logs_decision": "Cluster {cluster} logs the decision too: {proposes}.",
    "all_ready": "Every cluster is ready. The decision must survive a crash, so {proposes}.",
    "votes_yes": "Cluster {cluster} votes yes. It is in doubt until it hears the decision.",
    "asks_index": "n{node} only follows. It asks the leader which slot it must have applied.",
    "asks_confirmation": "n{node} cannot tell by itself whether it still leads, so it first asks the others.",
}
"""Templates for ``str.format``. ``proposes`` is a clause such as "n1 proposes A for slot 2"."""
