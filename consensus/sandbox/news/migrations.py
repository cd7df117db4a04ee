"""Finds the caption facts about migrations: what their log entries do, and where the accounts end up."""

from collections.abc import Iterator, Mapping
from typing import Final

from consensus.protocol.messages import entries
from consensus.protocol.messages.migration import MoveFlip, MoveInstall, MoveResolve, MoveRollback
from consensus.protocol.types import AccountId, ClusterId, NodeId, Slot, TxId, parse_tx_id
from consensus.sandbox.bank import Bank
from consensus.sandbox.facts import Fact, fact
from consensus.sandbox.migrations import is_frozen, stage_of
from consensus.sandbox.moment import Fields, Moment
from consensus.sandbox.scene import letter_of

_AGAINST_THE_RULE: Final = {
    ("frozen", "frozen"): "ignores_freeze",
    ("flip-is-awaited", "active"): "serves_early",
}
"""The kind of caption fact for a migration that breaks a safety rule.

The key is the rule that is switched off, and the state that the batch reaches.
"""


def results(bank: Bank, cluster: ClusterId, batches: Mapping[str, str]) -> Iterator[Fact]:
    """Caption facts on the steps that migrations have just made in ``cluster``, such as a freeze or a flip.

    ``batches`` maps each migrating batch of accounts to its new state, as in the trace event
    ``paxos.applied``.
    """
    rule = bank.watchman.rule if bank.watchman else ""
    for batch, state in batches.items():
        source, number = map(int, batch.split("."))
        (answer,) = (each for each in bank.ahead[source].moves.parts.values() if each.number == number)
        if state != "reserved":
            kind = _AGAINST_THE_RULE.get((rule, state), f"batch {state}")
            yield fact(kind, clusters=(cluster,), accounts=tuple(map(bank.shape.names.get, answer.taken)))


def left_out(moment: Moment, node: NodeId, applied: Fields) -> Iterator[Fact]:
    """Caption facts on the accounts that a migration wanted to freeze, but has skipped.

    A migration does not wait for an account that is locked, or that another migration has taken.
    """
    bank, cluster = moment.bank, moment.cluster(node)
    for entry in applied["batch"].entries:
        if isinstance(entry, entries.MovePrepare):
            taken = bank.ahead[cluster].moves.parts[entry.plan, entry.part].taken
            locks, alike = _locks_after(moment, node, applied["s"]), dict[TxId | None, list[int]]()
            for account in sorted(set(entry.accounts) - set(taken)):
                alike.setdefault(locks.get(account), []).append(bank.shape.names[account])
            for holder, names in alike.items():
                kind, txs = ("left_out", (letter_of(*holder),)) if holder else ("taken_before", ())
                yield fact(kind, clusters=(cluster,), txs=txs, accounts=tuple(names))


def _locks_after(moment: Moment, node: NodeId, slot: Slot) -> dict[AccountId, TxId]:
    """The cluster's locks just after ``slot``, although ``node`` may have applied later slots already."""
    cluster = moment.cluster(node)
    locks = dict(moment.before.locks[cluster])
    for reporter, event in moment.noted("event"):
        if reporter != node or not moment.before.applied[cluster] < event.fields.get("s", 0) <= slot:
            continue
        if event.kind == "tx.lock":
            locks |= dict.fromkeys(event.fields["accounts"], parse_tx_id(event.fields["tx"]))
        elif event.kind == "tx.apply":
            locks = {account: tx for account, tx in locks.items() if str(tx) != event.fields["tx"]}
    return locks


def why_again(moment: Moment, node: NodeId, message: MoveInstall | MoveFlip | MoveRollback) -> str:
    """Why the source cluster of a migration resends ``message``, as the key of a sentence template."""
    if any(asked == node and message.number in each.numbers for asked, each in moment.received(MoveResolve)):
        return "resends_asked"
    was_locked = moment.bank.confirmed.get((moment.bank.replica(node).acceptor.promised, message.number))
    if was_locked is None or not isinstance(message, MoveInstall):
        return "resends"
    return "resends_put_off" if was_locked else "resends_undecided"


def whereabouts(bank: Bank) -> list[Fact]:
    """Caption facts on the state of each account that was part of a migration.

    Such an account is still frozen, or has an owner, or is between two clusters and served by neither.
    """
    alike: dict[Fact, list[int]] = {}
    for account, name in bank.shape.names.items():
        if stage_of(bank.ahead, bank.acceptances, account):
            owners = tuple(cluster for cluster, state in bank.ahead.items() if account in state.accounts)
            kind = "stays_frozen" if is_frozen(bank.ahead, account) else "owns" if owners else "unserved"
            alike.setdefault(fact(kind, clusters=owners), []).append(name)
    return [each._replace(accounts=tuple(names)) for each, names in alike.items()]
