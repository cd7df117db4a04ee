"""What the library has told its callers, and whether that explains the bank."""

import contextvars
import hashlib
import math
import time
from collections import Counter
from dataclasses import dataclass, field

import msgspec

from consensus.client.bulks.call_record import Answer
from consensus.client.results import COMMITTED, STATUS_NAMES, UNKNOWN
from consensus.verification.checker import history
from consensus.verification.checker.bank_total import INSUFFICIENT
from consensus.verification.checker.history import AccountState, BulkTransfer, Event
from consensus.verification.checker.judge import judge
from consensus.verification.nemesis.recorder import Recorder

current_payment = contextvars.ContextVar("payment")


@dataclass
class Single:
    id: object
    legs: list
    began_s: float
    ended_s: float = math.inf
    outcome: str = UNKNOWN
    reason: str | None = None
    stored: object = None
    """The outcome as the bank has logged it."""
    second_opinion: str = UNKNOWN
    """The outcome that another process has got from a resolve."""


@dataclass
class Payment:
    """The transfers of one ``transfer_many``, through all its resumes. It outlives a killed caller."""

    number: int
    rows: list
    began_ns: int
    progress: bytes | None = None
    result: object = None
    resumed_from: list = field(default_factory=list)

    @property
    def columns(self):
        return tuple(zip(*self.rows, strict=True))

    @property
    def is_complete(self):
        return self.result is not None and self.result.complete

    @property
    def statuses(self):
        return ["not_run"] * len(self.rows) if self.result is None else self.result.statuses


class Books(Recorder):
    def __init__(self, topology):
        self._genesis = dict.fromkeys(range(1, topology.accounts + 1), topology.initial_balance)
        super().__init__(None, self._genesis)
        self.singles = []
        self.payments = []
        self._recorded_runs = set()

    def new_single(self, tx_id, legs):
        self.record_transfer_request(str(tx_id), legs)
        self.singles.append(Single(tx_id, legs, time.monotonic()))
        return self.singles[-1]

    def answer(self, single, result):
        flat_legs = sum(single.legs, ())  # a client that resolves another's transaction lacks them
        self.record_transfer_answer(str(single.id), msgspec.structs.replace(result, legs=flat_legs).to_json())
        single.outcome, single.reason, single.stored = result.outcome, result.reason, result.stored
        if result.outcome != UNKNOWN:
            single.ended_s = time.monotonic()

    def new_payment(self, rows):
        self.payments.append(Payment(len(self.payments), rows, time.monotonic_ns()))
        return self.payments[-1]

    def new_answer(self, *fields):
        """Stands in for ``Answer``, so that the history also has the bulks of a call that never returns."""
        answer, payment = Answer(*fields), current_payment.get()
        run = answer.run((), ())
        stored = run.result.stored
        transfers = [
            BulkTransfer(f"payment {payment.number}, row {row}", *payment.rows[row], STATUS_NAMES[status])
            for row, status in zip(
                run.rows, stored.statuses if run.is_bulk else [stored.status], strict=False
            )
            if STATUS_NAMES[status] in (COMMITTED, INSUFFICIENT)
        ]
        if transfers and run.result.id not in self._recorded_runs:
            self._recorded_runs.add(run.result.id)
            senders, receivers, _ = payment.columns
            self._record_bulk(run._replace(senders=senders, receivers=receivers), payment.began_ns, transfers)
        return answer

    def saw(self, kind, began_ns, values, total=None):
        """Record a read, an audit or a backup. ``values`` has (version, balance) by account."""
        name = f"{kind}-{len(self.events)}"
        accounts = {account: AccountState(*value) for account, value in values.items()}
        self.events += [
            Event(name, "invoke", kind, name, began_ns),
            Event(name, "ok", kind, name, time.monotonic_ns(), accounts=accounts, total=total),
        ]

    def digest(self):
        return hashlib.sha256(msgspec.json.encode(self.events)).hexdigest()[:16]

    def check_history(self):
        # The history lacks a bulk whose outcome was evicted, and so versions of its accounts lack a writer.
        incomplete = {
            account
            for payment in self.payments
            for row, status in zip(payment.rows, payment.statuses, strict=True)
            if status == UNKNOWN
            for account in row[:2]
        }
        collected = history.collect(enumerate(self.events))
        for operation in collected.operations:
            if operation.answer is None:  # it must not be taken for that writer because its amount fits
                legs = [leg for leg in operation.invoke.legs if leg[0] not in incomplete]
                operation.invoke = msgspec.structs.replace(operation.invoke, legs=legs)
        verdict = judge(collected)
        gaps = tuple(f"account {account} went from version" for account in incomplete)
        verdict.anomalies[:] = [each for each in verdict.anomalies if not each.text.startswith(gaps)]
        assert verdict.ok, "\n".join(line[:400] for line in verdict.text_lines()[:12])

    def check_second_opinions(self):
        for single in self.singles:
            opinions = {single.outcome, single.second_opinion} - {UNKNOWN}
            assert COMMITTED not in opinions or len(opinions) == 1, f"two processes disagree on {single}"

    def check_balances(self, balances, outcome_of=lambda single: single.outcome):
        """Each balance is exact, unless a transfer of its account has no known outcome."""
        changes = [(outcome_of(single), *leg) for single in self.singles for leg in single.legs]
        for payment in self.payments:
            for (sender, receiver, amount), status in zip(payment.rows, payment.statuses, strict=True):
                changes += ((status, sender, -amount), (status, receiver, amount))
        least, most = Counter(self._genesis), Counter(self._genesis)
        for status, account, change in changes:
            if status == COMMITTED or (status == UNKNOWN and change < 0):
                least[account] += change
            if status == COMMITTED or (status == UNKNOWN and change > 0):
                most[account] += change
        wrong = [
            f"account {account} has {balances[account]}, not {least[account]}..{most[account]}"
            for account in self._genesis
            if not max(0, least[account]) <= balances[account] <= most[account]
        ]
        assert not wrong, f"the answers do not explain {len(wrong)} balances: {wrong[:3]}"
