"""The programs that pay and read. Any of them may be killed, and is then started again."""

import asyncio
import itertools
import time
from functools import partial

from consensus.client.errors import TransactionError
from consensus.client.results import TRANSIENT, UNKNOWN
from consensus.protocol.messages.client import Level
from consensus.protocol.types import LEGS_MAX
from consensus.verification.checker.history import READ
from tests.virtual.books import current_payment
from tests.virtual.saves import SAVE_S

BULK_SIZES = (1, 5, 60, 400, 1_500, 9_000)
BULK_SIZE_WEIGHTS = (60, 60, 60, 15, 4, 1)
STALENESS_MS = 100


class Traffic:
    """Draws the accounts of transfers. The hub is the first by rank."""

    def __init__(self, topology, random):
        self._random = random
        self._ranked = random.sample(range(1, topology.accounts + 1), topology.accounts)
        self._zipf = list(itertools.accumulate(1 / rank for rank in range(1, topology.accounts + 1)))
        first, last = topology.clusters[0], topology.clusters[-1]
        self._employers = (first.first_account, first.first_account + 1)
        self._staff = range(last.first_account + 2, last.last_account + 1)[:20]
        self._buyers = range(first.first_account, first.last_account + 1)
        middle = topology.clusters[len(topology.clusters) // 2]
        self._shops = range(middle.last_account, middle.first_account, -1)[: random.choice((2, 2, 3, 8))]
        self.hub, self.employee = self._ranked[0], self._staff[0]

    def zipf(self, count):
        return self._random.choices(self._ranked, cum_weights=self._zipf, k=count)

    def pair(self, pattern):
        random, hub = self._random, self.hub
        match pattern:
            case "uniform":
                pair = random.choices(self._ranked, k=2)
            case "few":
                pair = random.choices(self._ranked[:6], k=2)
            case "zipf":
                pair = self.zipf(2)
            case "from hub":
                pair = hub, random.choice(self._ranked)
            case "to hub":
                pair = random.choice(self._ranked), hub
            case "hub":
                pair = self.pair(random.choice(("from hub", "to hub", "from hub", "to hub", "zipf")))
            case "market":
                pair = self._market_pair()
        return pair if pair[0] != pair[1] else self.pair(pattern)

    def _market_pair(self):
        """Most buyers pay only the first shop. The last cluster deals with the rest of the market."""
        loyal, others = self._buyers[6:], self._buyers[:6]
        pairs = (
            (loyal, self._shops[:1]),
            (others, self._shops),
            (self._staff, self._shops[1:]),
            (self._buyers[-1:], self._staff),
        )
        return tuple(map(self._random.choice, *self._random.choices(pairs, (10, 12, 1, 0.3))))

    def payroll(self):
        employer = self._random.choice(self._employers)
        return [(employer, employee, 1) for employee in self._staff]


async def _result_of(call):
    """Also from a client that raises."""
    try:
        return await call
    except TransactionError as error:
        return error.result


def _one_each(sender, receivers):
    return [(sender, -len(receivers)), *((receiver, 1) for receiver in receivers)]


class Customers:
    def __init__(self, world):
        self._world, self._plan, self._books = world, world.plan, world.books
        self._random = world.random("customers")
        self._traffic = world.traffic
        self._written_versions = {}
        self._unfinished = {}

    def _amount(self):
        return self._random.randint(1, self._plan.amount_max)

    def _timeout(self):
        """Cancels the call inside it, if the seed does that."""
        is_cancelled = self._plan.cancels and self._world.is_open and self._random.random() < 0.4
        return asyncio.timeout(self._random.uniform(0, 0.1) if is_cancelled else None)

    # --- single transfers ---

    async def teller(self):
        # Only a client that raises keeps the outcome of a cancelled call.
        async with self._world.bank.client(raises=self._plan.cancels) as client, asyncio.TaskGroup() as group:
            await client.ready()
            while self._world.is_open:
                count = self._random.choice((3, self._plan.wave, self._plan.wave))
                wave = [group.create_task(self._pay_with_retry(client)) for _ in range(count)]
                await asyncio.wait(wave, timeout=self._plan.wave_wait_s)
                await asyncio.sleep(self._random.choice((0, 0.02, 0.1)))

    async def _pay_with_retry(self, client):
        random, amount = self._random, self._amount()
        await asyncio.sleep(random.choice((0, random.uniform(0, 0.02))))
        sender, receiver = self._traffic.pair(self._plan.teller_pattern)
        legs = [(sender, -amount), (receiver, amount)]
        (third,) = self._traffic.zipf(1)
        if random.random() < 0.1 and amount > 1 and third not in (sender, receiver):
            fee = 1 if amount % 2 else -1  # or the third account pays too
            legs[1:] = [(receiver, amount - fee), (third, fee)]
        if self._plan.legs_max > 3 and random.random() < 0.1:
            others = set(self._traffic.zipf(random.randint(2, self._plan.legs_max - 2))) - {sender}
            legs = _one_each(sender, sorted({receiver, *others}))
        if (await self._submit(client, legs)).reason in TRANSIENT:
            await self._submit(client, legs)

    async def _submit(self, client, legs):
        single = self._books.new_single(client.new_tx_id(), legs)
        deadline_s = self._random.choice((None, None, None, 0.01, 0.2)) if self._plan.faults else None
        try:
            with self._world.waits.single():
                async with self._timeout():
                    call = client.submit(legs, tx_id=single.id, deadline_s=deadline_s)
                    result = await _result_of(call)
        except TimeoutError:
            self._world.seen["transfer cancelled"] += 1
            return await self.resolve(client, single)
        self._books.answer(single, result)
        self._world.seen[f"transfer {result.reason or result.outcome}"] += 1
        if result.outcome == UNKNOWN:
            await self.resolve(client, single)
        self._written_versions |= {account: state["version"] for account, state in result.accounts.items()}
        return result

    async def resolve(self, client, single):
        result = await _result_of(client.resolve(single.id, payer=single.legs[0][0]))
        self._books.answer(single, result)
        return result

    async def resolver(self):
        """Resolve the tellers' latest transfers: some are under way, and some are long settled."""

        async def ask(single):
            result = await client.resolve(single.id, payer=single.legs[0][0], deadline_s=0.5)
            self._world.seen[f"second opinion {result.reason or result.outcome}"] += 1
            if single.second_opinion == UNKNOWN:
                single.second_opinion = result.outcome

        async with self._world.bank.client() as client, asyncio.TaskGroup() as group:
            while self._world.is_open:
                await asyncio.sleep(self._random.uniform(0, 0.04))
                if latest := self._books.singles[-self._random.choice((2, 30)) :]:
                    group.create_task(ask(self._random.choice(latest)))

    # --- a rush ---

    async def rush(self):
        """Two payers pay one receiver, so the second is free while its transfers wait for those of the first.

        Wide transactions of the first payer also need accounts that are each busy most of the time.
        """
        random, (here, there, *_, far) = self._random, self._world.bank.topology.clusters
        first, second, *busy = range(here.first_account, here.first_account + LEGS_MAX + 1)

        async def keep_busy(account):
            while self._world.is_open:
                await asyncio.sleep(random.uniform(0, 0.02))
                await self._submit(client, _one_each(account, [there.first_account + account]))

        async with self._world.bank.client() as client, asyncio.TaskGroup() as group:
            await client.ready()
            for account in busy:
                group.create_task(keep_busy(account))
            for payer in (first, second):
                for _ in range(self._plan.rush // 2):
                    group.create_task(self._submit(client, _one_each(payer, [far.last_account])))
            for _ in range(3):
                await asyncio.sleep(random.uniform(0, 0.02))
                receivers = random.sample([*busy, there.first_account], random.choice((8, LEGS_MAX - 1)))
                group.create_task(self._submit(client, _one_each(first, receivers)))

    # --- bulks ---

    async def payer(self, name):
        async with self._world.bank.client() as client:
            await asyncio.gather(*(self._pay_bulks(client, (name, caller)) for caller in range(2)))

    async def _pay_bulks(self, client, caller):
        random, is_payroll = self._random, self._plan.payer_pattern == "payroll"
        while self._world.is_open:
            if caller not in self._unfinished:
                rows = self._traffic.payroll() if is_payroll else self._draw_rows()
                self._unfinished[caller] = self._books.new_payment(rows)
            payment = self._unfinished[caller]
            await self.pay(client, payment, None if is_payroll else random.choice((None, None, 0, 0.03, 0.5)))
            if payment.is_complete or random.random() < 0.3:
                del self._unfinished[caller]
            await asyncio.sleep(SAVE_S if is_payroll else random.choice((SAVE_S, 0.1, 0.4)))

    def _draw_rows(self):
        (size,) = self._random.choices(BULK_SIZES, BULK_SIZE_WEIGHTS)
        return [(*self._traffic.pair(self._plan.payer_pattern), self._amount()) for _ in range(size)]

    async def pay(self, client, payment, deadline_s=None):
        async def save(progress):
            await self._world.saves.save(partial(setattr, payment, "progress", progress))

        if payment.progress is not None:
            payment.resumed_from.append(payment.progress)
            self._world.seen["resume"] += 1
        current_payment.set(payment)
        may_be_killed = "kill_client" in self._plan.faults or self._plan.has_bad_saves
        options = {"save": save} if may_be_killed or self._random.random() < 0.5 else {}
        try:
            async with self._timeout():
                payment.result = await client.transfer_many(
                    *payment.columns, resume=payment.progress, deadline_s=deadline_s, **options
                )
        except TimeoutError as error:
            payment.result = error.__context__.result
        payment.progress = payment.result.progress
        self._world.seen[f"payment {payment.result.reason or 'complete'}"] += 1

    async def resume_again(self, client, payment):
        """Resume a complete payment from an old progress. The books show it if that pays anything."""
        current_payment.set(payment)
        again = await client.transfer_many(*payment.columns, resume=self._random.choice(payment.resumed_from))
        pairs = zip(again.statuses, payment.statuses, strict=True)
        is_true = all(status in (UNKNOWN, true_status) for status, true_status in pairs)
        assert is_true, f"a second resume says {again} ({again.reason}) of what is {payment.result}"
        self._world.seen["second resume"] += 1

    # --- reads ---

    async def reader(self):
        async with self._world.bank.client() as client, asyncio.TaskGroup() as group:
            await client.ready()
            while self._world.is_open:
                group.create_task(self._read(client))
                await asyncio.sleep(self._random.uniform(0, 0.06))

    async def _read(self, client):
        random, waits = self._random, self._world.waits
        level = random.choice((Level.LINEARIZABLE, *Level))
        first = random.choice((self._traffic.hub, self._traffic.employee, *self._traffic.zipf(1)))
        accounts, options, since_ns = [first], {}, time.monotonic_ns()
        if level in (Level.LINEARIZABLE, Level.LEASE):
            others = sorted(set(self._traffic.zipf(random.choice((0, 12)))) - {first})
            accounts += [other for other in others if client.owner_of(other) == client.owner_of(first)]
        elif level == Level.BOUNDED:  # to the checker, a stale read is one that began earlier
            options, since_ns = {"bound_ms": STALENESS_MS}, since_ns - STALENESS_MS * 10**6
        else:
            since_ns = 0
        least_version = self._written_versions.get(first, 0) if level == Level.RYW else 0
        if least_version:
            options = {"versions": [least_version]}
        with waits.bounded("read" if len(accounts) == 1 else "read of several"):
            result = await client.read(accounts, level, **options)
        self._world.seen[f"read {result.reason or result.outcome}"] += 1
        if result.outcome == "ok":
            assert result.values[first][0] >= least_version, f"a read missed a write: {result}"
            self._books.saw(READ, since_ns, result.values)
        else:
            were_parted = result.reason == "wrong_owner" and len(accounts) > 1
            assert were_parted or not waits.is_healthy, f"a healthy bank refused a read: {result}"

    async def visit(self):
        """Leave a session behind in every cluster, as each run of a program does."""
        async with self._world.bank.client() as client:
            await client.ready()

    async def visitors(self):
        while self._world.is_open:
            await self.visit()
            await asyncio.sleep(self._random.uniform(0, 0.2))
