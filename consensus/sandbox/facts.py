"""The templates of all sentences in the sandbox's captions, and the facts that fill them in.

Each sentence is generated from one :class:`Fact`, so a test can check every sentence against the replicas
(``tests/sandbox/truth.py``). In the sentences, *chosen* always means that a majority has accepted the value
in one ballot. A node *knows* a value once it has learned that the value is chosen.
"""

import re
from collections.abc import Callable, Sized
from typing import Any, Final, NamedTuple

from consensus.protocol.types import BALLOT_NONE, Ballot, ClusterId, NodeId, Slot
from consensus.protocol.vocabulary import CAPTIONS, MOVE_STEPS
from consensus.sandbox import words
from consensus.wording import listed, numbered

_PROPOSES: Final = "{nodes} proposes {values} for {slots}"
_NOT_KNOWN: Final = "though no node knows it yet"

_MOVES: Final = {
    "invitation": "Click a node, a link or an account, or send a transfer.",
    "dies": "{nodes} dies.",
    "leader_dies": "The leader, {nodes}, dies. Nobody tells the others.",
    "dies_unwritten": "{nodes} dies, and with it what had not reached its disk.",
    "majority_up": "{number} of {total} are up, which is still a majority.",
    "minority_up": "With {number} of {total} up, {clusters} has no majority for a new proposal.",
    "dies_written": "{nodes}’s disk completes the write, and {nodes} dies before it can act on that.",
    "redoes": "It redoes {number} {number:record/records} of its log.",
    "loads_checkpoint": "It loads its checkpoint.",
    "checkpoints": "{nodes} writes a checkpoint: a copy of its state.",
    "watches": "From now on, the sandbox pauses when a message has left before its record is on disk.",
    "released_early": "Against the rule, {txs}’s lock on {accounts} is released before the decision.",
    "is_back": "{nodes} is back, with only what its disk holds.",
    "restarts": "{nodes} crashes and starts again, with only what its disk holds.",
    "starts_blank": "{nodes} starts, but may have lost promises and acceptances. So it must not vote yet.",
    "wiped": "{nodes} is down, and its disk is lost.",
    "isolated": "{nodes} is cut off from the other nodes.",
    "still_leads": "It still believes that it leads.",
    "connected": "{nodes} is connected again.",
    "timer": "{nodes}’s timer fires.",
    "forced": "{nodes} is forced to stand for election, without a pre-vote.",
    "waits": "Ten seconds pass at {nodes}.",
    "stalls": "{nodes}’s disk stalls. It cannot vouch for anything that it has not written.",
    "unstalls": "{nodes}’s disk works again.",
    "cut": "The link between {ends} is cut.",
    "slow": "The link between {ends} now takes {number} ms.",
    "mend": "The link between {ends} is mended.",
    "healed": "Every node is up, and every link and disk works.",
    "arrives": "{other} gets {nodes}’s {word}.",
    "arrives_in_vain": "{nodes}’s {word} to {other} does not get there.",
    "arrives_at_crash": "{other} gets {nodes}’s {word}, but crashes before its disk write, and restarts.",
    "left_early": "Its {word} has already left.",
    "held": "{nodes}’s {word} to {other} is held up, until you deliver it.",
    "lost": "{nodes}’s {word} to {other} is lost.",
    "doubled": "{nodes}’s {word} to {other} is doubled.",
    "pays": "A client sends {txs} to {nodes}.",
    "retries": "The client sends {txs} again, to {nodes}.",
    "reads": "A client asks {nodes} for the balance of {accounts}.",
    "peeks": "A client asks {nodes} for its own copy of {accounts}.",
    "is_down": "{nodes} is down.",
    "shall_move": "{accounts} shall move to {clusters}.",
}
_ELECTIONS: Final = {
    "majority_lost": "{nodes} has not heard from a majority for too long, and stops leading.",
    "disk_stalled": "{nodes} cannot write to its disk, and stops leading.",
    "deposed": "{nodes} meets a higher ballot, and stops leading.",
    "caught_up": "{nodes} has caught up, and votes again.",
    "rival": "{nodes}’s higher ballot is on its way to {other}, which still believes that it leads.",
    "silence": "{nodes} gets no heartbeat from {other}.",
    "times_out": "{nodes}’s timer runs out, and it asks whether the others would vote for it.",
    "would_vote": "{nodes} {nodes:hears/hear} from no leader either, and would vote for {other}.",
    "stands": "{nodes} takes a new ballot, {ballot}, and sends Prepare.",
    "stands_stalled": "{nodes} takes a new ballot, {ballot}. Prepare must wait for its disk.",
    "promises": "{nodes} {nodes:promises/promise} to refuse all ballots below {ballot}.",
    "promises_blank": (
        "{nodes} {nodes:promises/promise} to refuse all ballots below {ballot},"
        " and {nodes:has/have} no value in the slots that Prepare asks about."
    ),
    "reports": "{nodes} {nodes:reports/report} {values} in {slots}, from ballot {ballot}.",
    "reports_known": "{nodes} {nodes:reports/report} {values} as chosen in {slots}.",
    "reports_nothing": "{nodes} {nodes:has/have} no value to report.",
    "reports_more": "There are reports on {slots} too.",
    "refuses": "{nodes} {nodes:refuses/refuse} {other}’s {word}, having promised the higher ballot {ballot}.",
    "elected": "The promises of {nodes} are a majority, so {other} leads.",
    "elected_alone": "{other} is all of its cluster, so it leads.",
    "highest_wins": "Of the reported ballots, the highest wins: {nodes} proposes {values}.",
    "known_wins": "So {nodes} proposes {values} there.",
    "proposes_again": "It must propose the reported {values:value/values}: {values} in {slots}.",
    "proposes_own": "It has itself accepted {values} in {slots}, and must propose that again.",
    "disregards": "Against the rule, {nodes} proposes {values} for {slots}, and not {old}.",
    "fills_gap": "None reports a value for {slots}, so it proposes a no-op for {slots:that gap/each gap}.",
    "opens_term": "None reports a value for {slots}, so it is free to propose its NEW-VIEW there.",
}
_ROUNDS: Final = {
    "proposes": f"{_PROPOSES}.",
    "proposes_transfer": f"{_PROPOSES}, and sends Accept.",
    "accepts": "{nodes} {nodes:writes/write} {values} to disk, and {nodes:answers/answer} Accepted.",
    "breaks_promise": "{nodes} had promised {ballot}, and should have refused.",
    "cannot_write": "{nodes} cannot write {values} to disk, so no Accepted goes back.",
    "answers_unwritten": "{nodes} cannot write {values} to disk, yet {nodes:answers/answer} Accepted.",
    "sent_early": "{nodes} {nodes:has/have} sent the {word}, but not yet written it to disk.",
    "replaces": "In {slots}, {nodes} {nodes:accepts/accept} {values} in place of {old}.",
    "corrects": (
        "{nodes} {nodes:hears/hear} that {values} is chosen in {slots},"
        " and {nodes:overwrites/overwrite} {old}."
    ),
    "chosen_before": "{slots} {slots:was/were} chosen already.",
    "too_few": "Only {number} of {total} {number:has/have} accepted {values} in {ballot}: not chosen so far.",
    "scattered": "{number} of {total} hold {values} in {slots}, but no majority in one ballot: not chosen.",
    "chosen": (
        "Now {number} of {total} have accepted in ballot {ballot}: {slots} {slots:is/are} chosen, "
        f"{_NOT_KNOWN}."
    ),
    "chosen_in": f"{{slots}} of {{clusters}} {{slots:is/are}} chosen, {_NOT_KNOWN}.",
    "chosen_twice": "Majorities have now accepted both {old} and {values} in {slots}: two values are chosen.",
    "gap": "{slots} {slots:is/are} not chosen, but a later slot is: a gap.",
    "counts": "{nodes} knows of {number} {number:acceptance/acceptances} for {slots}, and needs {total}.",
    "learns": "{nodes} counts a majority, and so learns that {slots} {slots:is/are} chosen.",
    "applies": "{nodes} knows that {slots} {slots:is/are} chosen, and applies {slots:it/them in order}.",
    "presumes": "{nodes} takes {values} as chosen in {slots}, though no majority has that on disk.",
    "logs": "{nodes} logs {values}.",
    "cannot_apply": "{nodes} knows that {slots} {slots:is/are} chosen, but must apply slot {number} first.",
    "serves": "{nodes} can now serve clients.",
    "announces": "{nodes} announces that the log is chosen up to {slots}.",
    "fetches": "{nodes} hears that more is chosen than it knows, and asks for {slots}.",
    "supplies": "{nodes} answers with the {slots:value/values} of {slots}.",
    "fills_log": "{nodes} fills its log up to {slots}.",
}
_TRANSACTIONS: Final = {
    "asks_votes": f"{_PROPOSES}, and asks {{clusters}} to vote.",
    **{
        kind: CAPTIONS[kind].format(cluster="{cluster}", proposes=_PROPOSES)
        for kind in ("round_before_vote", "logs_decision", "all_ready", "votes_yes")
    },
    "round_though_gone": f"{{clusters}} no longer owns {{accounts}}. Its log decides the vote: {_PROPOSES}.",
    "round_though_frozen": f"{{clusters}} has frozen {{accounts}}. Its log decides the vote: {_PROPOSES}.",
    "one_no": f"One no is enough: {_PROPOSES}.",
    "vote_overdue": f"A vote has not come in time, so {_PROPOSES}.",
    "waited_too_long": f"{{txs}} cannot get its lock, so {_PROPOSES}.",
    "proposes_abort": f"With abort-on-restart, {_PROPOSES}.",
    "aborts_on_restart": "{nodes} finds {txs} undecided. With abort-on-restart, it logs an abort record.",
    "could_abort": "With abort-on-restart, it would abort instead.",
    "finds_doubt": "It has a prepare record of {txs} and no decision, so it is in doubt.",
    "all_yes": "Every vote on {txs} is yes.",
    "cannot_prepare": "{nodes} cannot prepare {txs}.",
    "acknowledges": "{nodes} sends its acknowledgement.",
    "ends": "With every acknowledgement in, {clusters} has logged the end record of {txs}.",
    "asks_peers": "In this variant, {nodes} also asks {clusters}.",
    "passes_on": "{nodes} tells {clusters} what its log says about {txs}: {word}.",
    "may_abort": "{clusters} has not voted yes on {txs}, so it may abort on its own.",
    "proposes_own_abort": f"{{clusters}} has not voted yes, so it may abort on its own: {_PROPOSES}.",
    "does_not_know": "{nodes} answers {clusters} that it does not know how {txs} ends.",
    "asks_too": "{nodes} asks {clusters} to vote.",
    "informs": "{nodes} tells {clusters}.",
    "locks": "{txs} locks {accounts}.",
    "commits": "{txs} commits.",
    "aborts": "{txs} aborts: {reason}.",
    "commits_part": "{clusters} commits its part of {txs}.",
    "aborts_part": "{clusters} aborts its part of {txs}.",
    "unlocks": "That releases its lock on {accounts}.",
    "undoes": "That undoes its change to {accounts}.",
    "abort_follows": "The request for a vote has left already; the abort follows it.",
    "waits_for_lock": "{txs} waits for {word}’s lock on {accounts}.",
    "older_waits": "{txs} is older than {word}, so it may wait for the lock on {accounts}.",
    "gives_way": "{txs} meets an older transfer at {accounts}, and gives way: {clusters} votes no.",
    "votes_no": "{clusters} votes no on {txs}: {reason}.",
    "votes_no_frozen": "{clusters} votes no on {txs}: {accounts} {accounts:is/are} frozen for a move.",
    "votes_no_stale_map": "{clusters} votes no on {txs}: it no longer owns {accounts}, and says who does.",
    "votes_again": "{nodes} finds {txs}’s prepare record in its log, and votes yes again.",
    "votes_unlogged": "{nodes} votes yes on {txs}, with no prepare record in its log.",
    "asks_again": "{nodes} has no vote on {txs} from {clusters}, and asks again.",
    "takes_up": "It finds {txs} undecided, and asks {clusters} to vote.",
    "tells": "{nodes} sends its decision on {txs} to {clusters}: {word}.",
    "in_doubt": "{clusters} is in doubt about {txs}, and may not decide alone. {nodes} asks the coordinator.",
    "inquires": "{nodes} asks the coordinator whether {txs} is decided.",
    "undecided": "{nodes} answers that it knows of no decision on {txs}.",
    "late_vote": "{clusters}’s vote on {txs} comes after the abort, and changes nothing.",
    "resends": "{nodes} has no answer, and sends the {word} again.",
    "resends_asked": "{nodes} is asked how the move ends, and sends the {word} again.",
    "resends_put_off": "{nodes} has put off the flip because of a lock, and sends the copy again.",
    "resends_undecided": "{nodes} has the confirmation, but has not applied a flip. It sends the copy again.",
    "left_out": (
        "{accounts} {accounts:is/are} left out of the move, because {txs} has locked {accounts:it/them}."
    ),
    "taken_before": (
        "{accounts} {accounts:is/are} left out, because an earlier move has taken {accounts:it/them}."
    ),
    "carries_on": "It finds a move unfinished, and sends the {word}.",
    **{
        f"proposes {word}": step.proposal.replace("n{node}", "{nodes}").replace("slot {slot}", "{slots}")
        for word, step in MOVE_STEPS.items()
    },
    **{
        f"batch {step.state}": step.result.format(cluster="{cluster}", accounts="{accounts}")
        for step in MOVE_STEPS.values()
    },
    "ignores_freeze": "Against the rule, {clusters} goes on taking transfers for {accounts}.",
    "serves_early": "Against the rule, {clusters} serves {accounts} without waiting for the flip.",
}
_REPETITIONS: Final = {
    "repeated_decision": "{nodes} ignores a decision on {txs}. That is safe: its log has that one already.",
    "late_request": "{nodes} ignores a late request to vote on {txs}. That is safe: the attempt is decided.",
    "repeated_copy": "{nodes} ignores a repeated copy. That is safe: its log has that one already.",
    "other_copy": "{nodes} ignores a copy that differs from the one in its log.",
    "copy_after_activation": "{nodes} ignores a late copy. That is safe: it has activated an earlier one.",
    "copy_after_rollback": "{nodes} ignores a late copy. That is safe: the source has rolled the move back.",
    "repeated_flip": "{nodes} ignores the news of a flip. That is safe: it has activated that copy already.",
    "repeated_rollback": "{nodes} ignores a repeated rollback. That is safe: it has logged the drop already.",
    "after_the_move": "{nodes} ignores a late {word}. That is safe: both clusters have finished that move.",
}
_REQUESTS: Final = {
    **{kind: CAPTIONS[kind].replace("n{node}", "{nodes}") for kind in ("asks_index", "asks_confirmation")},
    "confirms": "{nodes} {nodes:has/have} promised no higher ballot, and {nodes:says/say} so.",
    "gives_index": "A majority has confirmed {nodes}. It answers that {slots} must be applied first.",
    "remembers": "{nodes} does not run {txs} twice, but answers with the stored outcome: {word}.",
    "answers": "{nodes} answers {number}.",
    "stale": "That is stale: an earlier answer to the client came from a later state of the account.",
    "not_linearizable": "That is stale, and breaks linearizability: the client had seen a later state.",
    "frozen": "{txs} is turned away for now: {accounts} {accounts:is/are} frozen for a move.",
    "stale_map": "{txs} is turned away for now: the map was stale, and {accounts} had left {clusters}.",
    "interrupted": "{txs} is turned away for now: a move has interrupted this attempt, or an earlier one.",
    "wrong_owner": "{nodes} turns {txs} away: it does not own {accounts}.",
    "updates_map": "It names {clusters}, and the client updates its map.",
    "refers": "{nodes} does not lead, and refers the client to {other}.",
    "knows_no_leader": "{nodes} does not lead, and knows of no leader.",
}
_ENDINGS: Final = {
    "blocked": "Blocked.",
    "too_few_up": "{clusters} has no majority: {number} of {total} {number:is/are} up.",
    "cluster_down": "{clusters} is down.",
    "too_few_voters": "In {clusters}, too few are up and may vote. A node that lost its disk must not.",
    "too_few_disks": "{clusters} has no majority whose disks work.",
    "split": "In {clusters}, no node reaches a majority that can vote.",
    "undelivered": "The messages that are needed do not get through.",
    "no_progress": "{clusters} makes no progress.",
    "stays_locked": (
        "{clusters} {clusters:is/are} in doubt about {txs}, so {accounts} {accounts:stays/stay} locked."
    ),
    "peer_knows": (
        "{clusters} {clusters:has/have} the decision, but participants ask each other only in a variant."
    ),
    "no_peer_knows": "Asking each other does not help: no participant knows the decision.",
    "peer_could_abort": "{clusters} {clusters:has/have} not voted yes, and with cooperative would abort.",
    "stays_frozen": "{accounts} {accounts:stays/stay} frozen.",
    "unserved": "No cluster serves {accounts}.",
    "owns": "{clusters} {clusters:owns/own} {accounts}.",
    "no_doubt": "No participant is in doubt.",
    "unanswered": "The client has no answer to {txs}.",
    "committed": "{txs} {txs:is/are} committed.",
    "aborted": "{txs} {txs:is/are} aborted.",
    "lag": "{nodes} {nodes:lags/lag} behind.",
    "same_log": "{word} have the same log.",
    "same_applied": "{word} have applied the same slots.",
}
_DAMAGE: Final = {
    "overwrites": "{nodes} takes {old} as chosen in {slots}, yet {other} would overwrite it with {values}.",
    "trusts": "{other}’s {word} announces that {slots} is chosen, and {nodes} does not compare ballots.",
    "disagree": "In {slots}, {nodes} takes {old} as chosen, and {other} takes {values}.",
    "was_told": "The client was told that {txs} is committed.",
    "ran_twice": "{txs} has run twice: {accounts} was to pay {number}, and has paid {total}.",
    "has_aborted": "{clusters} has aborted {txs}.",
    "money_lost": "{payer} has paid {number}, and {payee} does not get it: the money is lost.",
    "money_created": "{payee} has got {number} that {payer} has not paid: money was created.",
    "stale_read": "{nodes} has been deposed, yet answers {number} without asking anybody.",
    "stale_copy": (
        "The flip hands {accounts} over to {clusters}, whose copy has {total}. But after the committed"
        " transfers, the account has {number}."
    ),
    "two_owners": (
        "After the rollback, {clusters} both take transfers for {accounts}. Its money can be spent twice."
    ),
    "two_outcomes": "{txs} has run twice: it has committed once, and aborted once.",
    "overdrawn": "The abort takes back money that has been spent: {accounts} is {number} below zero.",
    "violation": "{word}",
}
SENTENCES: Final = (
    _MOVES | _ELECTIONS | _ROUNDS | _TRANSACTIONS | _REPETITIONS | _REQUESTS | _ENDINGS | _DAMAGE
)
"""The sentence template for each kind of fact.

``{nodes:is/are}`` takes the singular or the plural, as ``nodes`` requires.
"""


class Fact(NamedTuple):
    """What one sentence claims. The template of its ``kind`` shows what each field stands for.

    ``values`` belong to ``slots``, in the same order. Requests are given by their letters, and accounts by
    their names.
    """

    kind: str
    nodes: tuple[NodeId, ...] = ()
    other: NodeId = 0
    clusters: tuple[ClusterId, ...] = ()
    slots: tuple[Slot, ...] = ()
    values: tuple[bytes, ...] = ()
    old: bytes = b""
    ballot: Ballot = BALLOT_NONE
    txs: tuple[str, ...] = ()
    accounts: tuple[int, ...] = ()
    number: int = 0
    total: int = 0
    word: str = ""

    @property
    def sentence(self) -> str:
        text = SENTENCES[self.kind].format_map(_Wording(self))
        return text if re.match(r"n\d", text) else text[0].upper() + text[1:]


def fact(kind: str, *nodes: NodeId, **fields: Any) -> Fact:
    return Fact(kind, tuple(sorted(set(nodes))), **fields)


def held(by_slot: dict[Slot, bytes]) -> dict[str, Any]:
    """Convert ``by_slot`` into the keyword arguments ``slots`` and ``values`` of a :class:`Fact`."""
    slots = tuple(sorted(by_slot))
    return {"slots": slots, "values": tuple(by_slot[slot] for slot in slots)}


class _Phrase(NamedTuple):
    text: str
    is_plural: bool

    def __format__(self, forms: str) -> str:
        return forms.split("/")[self.is_plural] if forms else self.text


class _Wording:
    """Maps each placeholder of a sentence template to its text for one :class:`Fact`."""

    def __init__(self, fact: Fact) -> None:
        self._fact = fact

    def __getitem__(self, name: str) -> _Phrase:
        field = getattr(self._fact, name, None)
        is_plural = len(field) > 1 if isinstance(field, Sized) else field != 1
        return _Phrase(_WORDINGS[name](self._fact), is_plural)


_WORDINGS: Final[dict[str, Callable[[Fact], str]]] = {
    "nodes": lambda fact: words.nodes_words(fact.nodes),
    "other": lambda fact: f"n{fact.other}",
    "cluster": lambda fact: listed(fact.clusters),
    "clusters": lambda fact: numbered("cluster", fact.clusters),
    "ends": lambda fact: _WORDINGS["clusters" if fact.clusters else "nodes"](fact),
    "slots": lambda fact: words.slots_words(fact.slots),
    "values": lambda fact: words.value_words(*fact.values),
    "old": lambda fact: words.value_words(fact.old),
    "ballot": lambda fact: words.ballot_words(fact.ballot),
    "txs": lambda fact: listed(fact.txs),
    "accounts": lambda fact: numbered("account", fact.accounts),
    "payer": lambda fact: f"account {fact.accounts[0]}",
    "payee": lambda fact: f"account {fact.accounts[1]}",
    "number": lambda fact: f"{fact.number:,}",
    "total": lambda fact: f"{fact.total:,}",
    "word": lambda fact: fact.word,
    "reason": lambda fact: words.reason_words(fact.word),
}
