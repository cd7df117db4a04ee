"""The run of one seed: a load among faults, the checks, and then restores, each with its own checks."""

import asyncio
import time
from collections import Counter
from contextlib import contextmanager
from functools import partial
from random import Random
from typing import NamedTuple

import msgspec
import pytest

from consensus.client.bulks import bulk_call
from consensus.client.bulks.shared import decode_progress
from consensus.client.operations.formation import form
from consensus.client.results import (
    COMMITTED,
    FORGOTTEN,
    REFUSED,
    SESSION_EXPIRED,
    UNKNOWN,
    cluster_of_ballot,
)
from consensus.core.bank.machine import Machine
from consensus.core.bank.origin import Origin
from consensus.supervisor.audit import audit
from consensus.verification.checker.history import AUDIT
from tests.virtual.aborts import Aborts
from tests.virtual.bank import run, until
from tests.virtual.books import Books, current_payment
from tests.virtual.customers import Customers, Traffic
from tests.virtual.exports import Exports
from tests.virtual.faults import Faults
from tests.virtual.former_owners import abandon_a_cluster
from tests.virtual.operators import RESET, Operators
from tests.virtual.plan import draw_plan
from tests.virtual.recoveries import checking_recoveries
from tests.virtual.saves import Saves
from tests.virtual.statements import check_after_restore, check_statements
from tests.virtual.waiters import Waiters
from tests.virtual.waits import Waits

RESTORE_LOAD_S = 0.25


class Report(NamedTuple):
    digest: str
    """Of the history, with its times."""
    seen: Counter
    counters: Counter
    shares: Counter


def run_seed(seed):
    """Raises whatever went wrong, with the command that repeats it as a note."""
    plan = draw_plan(seed)
    try:
        return run(lambda bank: World(bank, plan, seed).run(), plan.setup, seed)
    except Exception as error:
        error.add_note(f"{plan}\nRepeat it with: python -m tests.virtual --seeds {seed}")
        raise


class World:
    def __init__(self, bank, plan, seed):
        self.bank, self.plan, self._seed = bank, plan, seed
        self.books, self.waits, self.seen = Books(bank.topology), Waits(plan), Counter()
        self.traffic = Traffic(bank.topology, self.random("traffic"))
        self.saves = Saves(self)
        self._customers, self._operators = Customers(self), Operators(self)
        self._processes = {}
        self._faults = Faults(bank, self.random("faults"), self._processes, self.seen)
        self._closes_at_s = 0
        self._first_incarnation = 0
        self._exports = Exports(self)

    def random(self, purpose):
        return Random(f"{purpose} {self._seed}")

    @property
    def is_open(self):
        """Whether programs still begin new work."""
        return time.monotonic() < self._closes_at_s

    async def run(self):
        if self.plan.setup.init:
            assert await form(self.bank.topology, self.bank.secret)
            await self.bank.healthy()
        with pytest.MonkeyPatch.context() as patch, checking_recoveries(self.bank):
            patch.setattr(bulk_call, "Answer", self.books.new_answer)
            self.waits.watch_copies(patch)
            waiters = Waiters()
            with _comparing_replicas(), Aborts(self.bank).watching() as aborts, waiters.watching():
                await self._load(self._programs(), self.plan.load_s)
            self.waits.shares |= waiters.shares
            self.seen += aborts.check(self._faults.struck_s)
            if self.plan.setup.init:
                assert not await form(self.bank.topology, self.bank.secret), "the bank was formed twice"
            await self._settle()
            await self._resume_again()
            await self._check()
            self.waits.is_healthy, self._faults.has_resets = False, True
            self._follows_reset = False
            self._first_incarnation = self.bank.leader(1).replica.incarnation
            backups = [*self._operators.backups, RESET] if self.plan.backups else []
            for saved in self.random("restores").sample(backups, min(2, len(backups))):
                self._follows_reset = saved is RESET
                await self._restore(saved, partial(self._operators.restore, saved))
                self._check_undone(saved)
            if self.plan.restores_past_unsent_frames:
                await self._restore("stalled", self._operators.restore_past_unsent_frames, 4 * RESTORE_LOAD_S)
                self._check_undone(self._operators.backups[-1])
        return Report(self.books.digest(), +self.seen, self.bank.counters(), self.waits.shares)

    def _programs(self):
        plan, customers, operators = self.plan, self._customers, self._operators
        programs = {
            "reader": customers.reader,
            "auditor": operators.auditor,
            "exporter": self._exports.exporter,
        }
        programs |= {f"teller {number}": customers.teller for number in range(plan.tellers)}
        programs |= {f"payer {number}": partial(customers.payer, number) for number in range(plan.payers)}
        if plan.rush:
            programs["rush"] = customers.rush
        if plan.has_resolver:
            programs["resolver"] = customers.resolver
            self._faults.struck_s |= dict.fromkeys(self.bank.topology.cluster_by_id, 0)  # it causes aborts
        if plan.evicts:
            programs["visitors"] = customers.visitors
        if plan.moves:
            programs["mover"] = operators.mover
        if "dead_former_owner" in plan.faults:
            programs["mover"] = partial(abandon_a_cluster, self, operators, self._faults.struck_s)
        if plan.backups:
            programs["archivist"] = operators.archivist
        return programs

    async def _load(self, programs, span_s):
        self._closes_at_s = time.monotonic() + span_s
        await asyncio.gather(
            self._faults.run(self.plan.faults, self.plan.fault_gap_s, self._closes_at_s),
            *(self._supervise(name, program) for name, program in programs.items()),
        )
        await self._operators.free_sealed_nodes()
        await self.bank.healthy()
        if self.plan.is_troubled:
            await self.bank.caught_up()  # with no load that could help

    async def _supervise(self, name, program):
        """Run a program in a process of its own, and again whenever that is killed."""
        task = None
        while task is None or not task.done() or task.cancelled():
            process = self._processes[name] = self.bank.process(name)
            killed = self.bank.loop.create_future()
            process.at_kill.append(partial(killed.set_result, None))
            task = process.spawn(program())
            await asyncio.wait((task, killed), return_when=asyncio.FIRST_COMPLETED)
            if task.cancelled():  # by a power cut
                await killed
        del self._processes[name]
        task.result()

    async def _settle(self):
        """The faults are over, so one more call must end each transfer, unless its outcome was evicted."""
        excuses = (SESSION_EXPIRED, FORGOTTEN) if self.plan.evicts else ()
        async with self.bank.client() as client:
            singles = [single for single in self.books.singles if single.outcome == UNKNOWN]
            await asyncio.gather(*(self._customers.resolve(client, single) for single in singles))
            for single in singles:
                assert single.outcome != UNKNOWN or single.reason in excuses, f"{single} cannot be resolved"
            for payment in self.books.payments:
                if not payment.is_complete:
                    await self._customers.pay(client, payment)
                assert payment.is_complete or payment.result.reason in excuses, _describe(payment)

    async def _resume_again(self):
        payments = [each for each in self.books.payments if each.is_complete and each.resumed_from]
        if payments and self.plan.evicts:
            for _ in range(self.random("visits").choice((0, self.plan.sessions_max))):
                await self._customers.visit()
        async with self.bank.client() as client:
            await asyncio.gather(*(self._customers.resume_again(client, payment) for payment in payments))

    async def _check(self):
        async with self.bank.admin() as admin:
            if self.plan.moves:
                await self._operators.move(admin, "ended", to_its_end=True)
            if self.plan.backups and not self._operators.backups:
                await self._operators.back_up(admin)
            balances = await self._balances_at_rest(admin)
            began_ns = time.monotonic_ns()
            rows = (await self._operators.cut(admin, accounts=True)).accounts
        self.books.saw(AUDIT, began_ns, {row.id: (row.version, row.balance) for row in rows})
        self.books.check_history()
        self.books.check_second_opinions()
        self.books.check_balances(balances)
        assert {row.id: row.cluster for row in rows} == self._operators.owners, "the mover's report is wrong"
        await self._exports.check()  # before the statements, whose check ends by dropping files
        random, only_copies = self.random("statements"), self._faults.only_copies
        self.seen += await check_statements(self.bank, self.books, random, only_copies)

    async def _restore(self, payer_name, restorer, load_s=RESTORE_LOAD_S):
        programs = {"payer": partial(self._customers.payer, payer_name), "restorer": restorer}
        if self.plan.moves:
            programs["mover"] = self._operators.move_until_restored
        await self._load(programs, load_s)

        async def resolve(payment):
            current_payment.set(payment)
            payment.result = await client.resolve_many(payment.progress)
            assert UNKNOWN not in payment.statuses or self.plan.evicts, _describe(payment)

        async with self.bank.client() as client, self.bank.admin() as admin:
            await asyncio.gather(*(resolve(payment) for payment in self.books.payments if payment.progress))
            outcomes = await self._singles_after_restore(client, admin)
            balances = await self._balances_at_rest(admin)
        self.books.check_balances(balances, lambda single: outcomes[single.id])
        random, lacked = self.random("statements"), self._operators.lacked[self._operators.restored]
        await check_after_restore(
            self.bank, balances, random, self._faults.only_copies, lacked, self._follows_reset
        )
        await self._exports.check()

    def _check_undone(self, saved):
        """A call that began after the backup, but before the restore, has left nothing in this bank."""
        saved_ns, present = self._operators.saved_ns[saved], self.bank.leader(1).replica.incarnation
        for payment in self.books.payments:
            if payment.began_ns > saved_ns and COMMITTED in payment.statuses:
                began_in = decode_progress(payment.progress).incarnation
                assert began_in == present, f"payment {payment.number} has outlived incarnation {began_in}"

    async def _singles_after_restore(self, client, admin):
        """The outcomes by id, found as the site does: by the clusters' origins, or else by a resolve."""
        topology, incarnation = self.bank.topology, self._first_incarnation
        origins = {
            cluster.id: msgspec.convert((await admin.call(cluster.members[0], "origin"))["origin"], Origin)
            for cluster in topology.clusters
        }

        async def outcome_of(single):
            if not any(origin.may_inherit(incarnation) for origin in origins.values()):
                return "undone"
            tx, stored = str(single.id), single.stored
            if stored is not None:
                origin = origins[cluster_of_ballot(stored.ballot, topology)]
                if (is_held := origin.holds(tx, incarnation, stored.slot)) is not None:
                    return single.outcome if is_held else "undone"
            if single.outcome == REFUSED:
                return REFUSED
            result = await client.resolve(single.id, payer=single.legs[0][0])
            self.seen[f"after a restore: {result.reason or result.outcome}"] += 1
            assert result.outcome != UNKNOWN or self.plan.evicts, f"{single} is now {result}"
            return result.outcome

        singles = self.books.singles
        outcomes = await asyncio.gather(*map(outcome_of, singles))
        return {single.id: outcome for single, outcome in zip(singles, outcomes, strict=True)}

    async def _balances_at_rest(self, admin):
        def nothing_is_prepared():
            return not any(node.replica.machine.state.cross.prepared for node in self.bank.nodes.values())

        await until(nothing_is_prepared, every_s=0.01)
        findings = await audit(admin)
        assert findings["conserved"] and findings["replicas_agree"], findings
        async with self.bank.client() as client:
            return await client.balances(self._operators.owners)


@contextmanager
def _comparing_replicas():
    """Each slot must have the same results on every replica, also after a start from a checkpoint.

    The states at the end would not show a difference, because clients let the nodes delete their outcomes.
    """
    apply, first_results = Machine.apply, {}

    def apply_and_compare(machine, slot, batch):
        results = apply(machine, slot, batch)
        first = first_results.setdefault((machine.own, slot), results)
        assert results == first, (
            f"replicas differ in slot {slot} of cluster {machine.own}: {results}, {first}"
        )
        return results

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Machine, "apply", apply_and_compare)
        yield


def _describe(payment):
    return f"payment {payment.number} stays {payment.result} on a healthy bank: {payment.result.reason}"
