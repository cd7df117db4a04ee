"""What the entries of a migration do, and where the accounts are when nothing more happens."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from consensus.protocol.types import ClusterId
from consensus.simulation.sandbox.bank import Bank
from consensus.simulation.sandbox.facts import Fact, fact
from consensus.simulation.sandbox.migrations import is_frozen, stage_of

_AGAINST_THE_RULE: Final = {
    ("frozen", "frozen"): "ignores_freeze",
    ("flip-is-awaited", "active"): "serves_early",
}
"""By the rule that is off, and the state that a batch reaches."""


def results(bank: Bank, cluster: ClusterId, batches: Mapping[str, str]) -> Iterator[Fact]:
    """``batches`` is that field of the event ``paxos.applied``."""
    rule = bank.watchman.rule if bank.watchman else ""
    for batch, state in batches.items():
        source, number = map(int, batch.split("."))
        (answer,) = (each for each in bank.ahead[source].moves.parts.values() if each.number == number)
        if state != "reserved":
            kind = _AGAINST_THE_RULE.get((rule, state), f"batch {state}")
            yield fact(kind, clusters=(cluster,), accounts=tuple(map(bank.shape.names.get, answer.taken)))


def whereabouts(bank: Bank) -> list[Fact]:
    """Of the accounts that a move has taken."""
    alike: dict[Fact, list[int]] = {}
    for account, name in bank.shape.names.items():
        if stage_of(bank.ahead, bank.acceptances, account):
            owners = tuple(cluster for cluster, state in bank.ahead.items() if account in state.accounts)
            kind = "stays_frozen" if is_frozen(bank.ahead, account) else "owns" if owners else "unserved"
            alike.setdefault(fact(kind, clusters=owners), []).append(name)
    return [each._replace(accounts=tuple(names)) for each, names in alike.items()]
