"""Notices the damage that a visitor can do with a safety rule switched off.

The simulator's own checks would stop at the broken rule itself, before there is anything to see.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import product
from typing import NamedTuple

from consensus.core.bank.migration_state import Phase
from consensus.core.bank.state import BankState
from consensus.core.replica.replica import Replica
from consensus.core.step_io import Event
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.client import Outcome
from consensus.protocol.messages.paxos import Accept, Chosen
from consensus.protocol.types import AccountId, ClusterId, NodeId, Slot, parse_tx_id
from consensus.sandbox.boards.rules import MOVE_RULES, RULES
from consensus.sandbox.client import Request
from consensus.sandbox.facts import Fact, fact, held
from consensus.sandbox.migrations import States
from consensus.sandbox.scene import SESSION, deeds_of
from consensus.sandbox.shape import Shape


class Damage(NamedTuple):
    """The harm that a switched-off safety rule has caused, such as a lost payment.

    ``facts`` become the caption. The other fields say what the picture highlights: a ``slot`` of a
    ``cluster``, an ``account``, or the request named ``letter``, which is labelled with the text ``harm``.
    """

    facts: list[Fact]
    cluster: ClusterId = 0
    slot: Slot = 0
    letter: str = ""
    harm: str = ""
    account: int | None = None


class DamageError(Exception):
    def __init__(self, damage: Damage) -> None:
        super().__init__(damage.facts[0].sentence)
        self.damage = damage


class Watchman:
    def __init__(
        self,
        shape: Shape,
        requests: list[Request],
        rule: str,
        may_prepare: Callable[[ClusterId, Request], bool],
    ) -> None:
        self._may_prepare = may_prepare
        self.rule = rule
        self.watches_moves = rule in MOVE_RULES
        self._watches_reads = RULES[rule].is_about_reads
        self._shape = shape
        self._requests = requests
        self._chosen: dict[tuple[ClusterId, Slot], tuple[bytes, NodeId]] = {}
        self._paid_in: dict[int, Slot] = {}
        self._parts: dict[tuple[int, ClusterId], tuple[Slot, str]] = {}
        """How far each transfer has come in each cluster, by (request number, cluster).

        The value is the slot of the latest step, and the state after it, such as "prepared" or "committed".
        """
        self._committed: set[tuple[int, ClusterId]] = set()

    def before(self, source: NodeId, replica: Replica, message: Message) -> None:
        """Raise ``DamageError`` if ``message`` would overwrite a value that ``replica`` knows as chosen.

        Call this before the delivery, since the replica itself would only crash on such a message.
        """
        offered = [(entry.slot, entry.value) for entry in message.entries] if type(message) is Chosen else []
        if type(message) is Accept and message.ballot >= replica.acceptor.promised:
            offered = [(message.slot, message.value)]
        for slot, value in offered:
            entry = replica.acceptor.log.get(slot)
            if entry is not None and entry.chosen and entry.value != value:
                clash = fact(
                    "overwrites", replica.ctx.me, other=source, old=entry.value, **held({slot: value})
                )
                raise self._conflict(clash, replica)

    def after(self, replica: Replica, events: Iterable[Event]) -> None:
        log, node = replica.acceptor.log, replica.ctx.me
        for slot in range(log.truncated + 1, log.last + 1):
            entry = log.get(slot)
            if entry is None or not entry.chosen:
                continue
            value, first = self._chosen.setdefault((replica.ctx.cluster.id, slot), (entry.value, node))
            if value != entry.value:
                clash = fact("disagree", first, other=node, old=value, **held({slot: entry.value}))
                raise self._conflict(clash, replica)
        for event in events:
            if event.kind in ("tx.lock", "tx.apply"):
                request = self._requests[parse_tx_id(event.fields["tx"]).number - 1]
                self._check(request, replica.ctx.cluster.id, event.fields["s"], event.fields.get("outcome"))
        if self._watches_reads:
            self._check_reads()

    def after_step(self, states: States) -> None:
        """Raise ``DamageError`` if an account has two owners or a stale copy, or a transfer has run twice.

        This check is used instead of :meth:`after` when the switched-off rule is one of migration.
        """
        for find in (self._two_owners, self._stale_copies, self._second_runs):
            for damage in find(states):
                raise DamageError(damage)

    def _two_owners(self, states: States) -> Iterator[Damage]:
        for account, name in self._shape.names.items():
            serving = tuple(
                cluster
                for cluster, state in sorted(states.items())
                if account in state.accounts and account not in state.moves.migrating
            )
            if len(serving) > 1:
                yield Damage([fact("two_owners", clusters=serving, accounts=(name,))], account=name)

    def _stale_copies(self, states: States) -> Iterator[Damage]:
        """Find migrated accounts whose copy at the destination has a wrong balance.

        This counts as damage only after the flip, when the source has given the account up.
        """
        for source, state in states.items():
            for number, batch in state.moves.batches.items():
                arriving = states[batch.destination].moves.incoming.get((source, number))
                for copy in arriving.accounts if arriving and batch.phase == Phase.FLIPPED else ():
                    balance, name = self._balance(states, copy.id), self._shape.names[copy.id]
                    if copy.balance != balance:
                        about = {"accounts": (name,), "number": balance, "total": copy.balance}
                        stale = fact("stale_copy", clusters=(batch.destination,), **about)
                        yield Damage([stale], account=name)

    def _balance(self, states: States, account: AccountId) -> int:
        committed = [
            each for each in self._requests if any(not its.status for its in _outcomes(states, each))
        ]
        return self._shape.balances[account] + sum(each.changes.get(account, 0) for each in committed)

    def _second_runs(self, states: States) -> Iterator[Damage]:
        for request in self._requests:
            commits = [not outcome.status for outcome in _outcomes(states, request)]
            if commits.count(True) > 1:
                yield self._paid_twice(request)
            elif len(set(commits)) > 1:
                yield _two_outcomes(request)

    def _paid_twice(self, request: Request) -> Damage:
        payer = request.payers[0]
        names, debit = (self._shape.names[payer],), -request.changes[payer]
        twice = fact("ran_twice", txs=(request.letter,), accounts=names, number=debit, total=2 * debit)
        return Damage([twice], letter=request.letter, harm="paid twice")

    def after_move(self, told: list[Fact]) -> None:
        """Raise ``DamageError`` if a transfer has committed on one side, and cannot commit on the other.

        Call this after each move of the visitor, because a crash can erase a yes vote that was only in
        memory. The damage's caption begins with ``told``, the facts that describe the move.
        """
        try:
            for request in self._requests:
                for payer, payee in product(request.payers, request.payees):
                    self._check_both_sides(request, payer, payee)
        except DamageError as error:
            raise DamageError(error.damage._replace(facts=[*told, *error.damage.facts])) from None

    def _conflict(self, clash: Fact, replica: Replica) -> DamageError:
        letters = {deed.tx for value in (clash.old, *clash.values) for deed in deeds_of(value)}
        place = replica.ctx.cluster.id, clash.slots[0]
        for request in self._requests:
            if request.letter in letters and request.outcome and not request.outcome.status:
                facts = [clash, fact("was_told", txs=(request.letter,))]
                return DamageError(
                    Damage(facts, *place, request.letter, f"committed, yet {request.amount} lost")
                )
        return DamageError(Damage([clash], *place))

    def _check_reads(self) -> None:
        for request in self._requests:
            if request.result is not None and request.breaks_linearizability:
                txs, balance = (request.letter,), request.result.values[1]
                facts = [fact("stale_read", request.node, txs=txs, number=balance), fact("stale", txs=txs)]
                raise DamageError(Damage(facts, letter=request.letter, harm=f"answer {balance:,}: stale"))

    def _check(self, request: Request, cluster: ClusterId, slot: Slot, outcome: str | None) -> None:
        last_slot, state = self._parts.get((request.number, cluster), (0, ""))
        if slot <= last_slot:
            return  # another replica was there first
        is_across = len(set(map(self._home, request.accounts))) > 1
        if is_across and outcome == "committed" and not state:
            outcome = "forgotten"  # without a prepare entry, a commit changes no balance
        self._parts[request.number, cluster] = (slot, outcome or "prepared")
        if outcome == "committed":
            self._committed.add((request.number, cluster))
        if is_across:
            for payer, payee in product(request.payers, request.payees):
                self._check_both_sides(request, payer, payee)
        elif outcome == "committed" and self._paid_in.setdefault(request.number, slot) != slot:
            raise DamageError(self._paid_twice(request))

    def _check_both_sides(self, request: Request, *sides: AccountId) -> None:
        states = [self._parts.get((request.number, self._home(account)), (0, ""))[1] for account in sides]
        if "committed" in states and any(
            state in ("forgotten", "aborted") if state else not self._may_prepare(self._home(side), request)
            for side, state in zip(sides, states, strict=True)
        ):
            if all((request.number, self._home(side)) in self._committed for side in sides):
                raise DamageError(_two_outcomes(request))  # one run is whole, and a second has aborted
            harm = "lost" if states[0] == "committed" else "created"
            names = self._shape.names_of(sides)
            half = fact(f"money_{harm}", txs=(request.letter,), accounts=names, number=request.amount)
            aborted = [
                self._home(side) for side, state in zip(sides, states, strict=True) if state == "aborted"
            ]
            facts = [*(fact("has_aborted", clusters=(each,), txs=half.txs) for each in aborted), half]
            raise DamageError(Damage(facts, letter=request.letter, harm=f"{request.amount} {harm}"))

    def _home(self, account: AccountId) -> ClusterId:
        """The cluster that owned the account at the start.

        That is still its owner, because the sandbox allows no migration while a rule of Paxos or two-phase
        commit is off.
        """
        owner = self._shape.topology.initial_owner(account)
        assert owner is not None
        return owner.id


def check_for_overdrafts(shape: Shape, state: BankState) -> None:
    """Raise ``DamageError`` if an account has a negative balance.

    That can happen after a lock was released early: an abort then takes back money that is already spent.
    """
    for account, name in shape.names.items():
        if account in state.accounts and (balance := state.accounts[account].balance) < 0:
            raise DamageError(Damage([fact("overdrawn", accounts=(name,), number=-balance)], account=name))


def _two_outcomes(request: Request) -> Damage:
    return Damage([fact("two_outcomes", txs=(request.letter,))], letter=request.letter, harm="two outcomes")


def _outcomes(states: States, request: Request) -> list[Outcome]:
    """The distinct outcomes that the clusters have stored for ``request``.

    A migration copies a payer's outcomes to the new owner, so two clusters may store the same outcome. It is
    listed only once.
    """
    stored = [state.sessions[SESSION].outcomes.get(request.number) for state in states.values()]
    return [each for index, each in enumerate(stored) if each is not None and each not in stored[:index]]
