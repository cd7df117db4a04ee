"""Runs a bank under load and faults, and collects the history for the checker.

Accounts move between the clusters, in small batches and large. These clients run during the faults:

* Load clients send random reads and transfers, and one more sends bulks.
* One client opens accounts, which are used at once.
* One probe per cluster sends transfers continuously, to measure how long the cluster is unavailable.
* Payers make payments over REST, if the run includes the Django site.
"""

import asyncio
import itertools
import tempfile
import time
from collections.abc import Callable
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from random import Random
from typing import Any, Final

from consensus.backups import backup, backup_file
from consensus.backups.backup_file import BackupError
from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.client.errors import OperatorError
from consensus.core.migration.source import ACCOUNTS_MAX
from consensus.protocol.types import AccountId, NodeId
from consensus.supervisor.consistent_cut import CutError, take_cut
from consensus.supervisor.launcher import LocalBank
from consensus.verification.checker.backups import TORN
from consensus.verification.checker.history import AccountState
from consensus.verification.checker.verdict import Anomaly
from consensus.verification.nemesis.faults import BACKUP, RESTORE, SITE_KINDS
from consensus.verification.nemesis.newcomers import Newcomers
from consensus.verification.nemesis.outcome import EVERYWHERE, Outcome, Period, Probe, RestCounters
from consensus.verification.nemesis.payers import (
    PAYER_COUNT,
    SHARED_ACCOUNTS,
    Payer,
    RestClient,
    create_payers,
)
from consensus.verification.nemesis.recorder import Recorder
from consensus.verification.nemesis.restores import Books, Entry, SavedBackup, in_bulk, over_rest
from consensus.verification.nemesis.schedule import Schedule
from consensus.verification.nemesis.site import SiteProcess

READ_SHARE: Final = 0.3
"""Share of the load's operations that are reads."""
HUB_SHARE: Final = 0.4
"""Share of the load's operations that touch the hub, so that convoys form."""
HUB_INTERVAL_S: Final = 3.0
"""How long one account stays the hub, which takes part in many transfers, before another takes over."""
AUDIT_INTERVAL_S: Final = 5.0
"""Interval between audits, which sum all balances."""
BACKUP_INTERVAL_S: Final = 1.0
BACKUPS_KEPT: Final = 8
"""The number of recent backups that are kept. The oldest of them is the one that is restored."""
BOOKED_ACCOUNTS: Final = 4
"""How many accounts of each cluster are reserved for the payments that test the fault ``restore``.

The ordinary load does not use them.
"""
AMOUNT_MAX: Final = 300
BULK_SIZE: Final = 60
BULK_INTERVAL_S: Final = 0.05
MOVE_INTERVAL_S: Final = 0.5
LARGE_MOVE_INTERVAL_S: Final = 3.0
LOADED_ACCOUNTS: Final = 120
"""The load uses only this many accounts of each cluster, so that its transactions conflict.

The other accounts are only migrated.
"""
SETTLE_S: Final = 30.0
"""Timeout for the bank to become ready, and for the final read of one account."""
READ_ATTEMPTS_MAX: Final = 10

type OnFault = Callable[[dict[str, Any]], None]
"""Called with a report when a fault begins, and again when it ends."""


async def break_bank(
    bank: LocalBank,
    kinds: tuple[str, ...],
    duration_s: float,
    clients: int,
    seed: int,
    on_fault: OnFault,
    site: SiteProcess | None = None,
) -> Outcome:
    """Run load and faults on a bank for ``duration_s``, then let it recover and read all accounts.

    ``kinds`` are the kinds of fault to inject, and ``clients`` is the number of load clients.

    Raises:
        TimeoutError, StartError: a node, a cluster or the site did not recover from a fault.
    """
    if site is None:
        assert set(kinds).isdisjoint(SITE_KINDS), "there is no site to break"
    run = _Run(bank, site, kinds, clients, seed, on_fault)
    try:
        return await run.execute(duration_s)
    except ExceptionGroup as group:
        # One of many tasks failed, and the others were cancelled because of that.
        raise _first_ungrouped_error(group) from group


def _first_ungrouped_error(error: Exception) -> Exception:
    while isinstance(error, ExceptionGroup):
        error = error.exceptions[0]
    return error


class _Run:
    """The state of one call of :func:`break_bank`."""

    def __init__(
        self,
        bank: LocalBank,
        site: SiteProcess | None,
        kinds: tuple[str, ...],
        client_count: int,
        seed: int,
        on_fault: OnFault,
    ) -> None:
        self._bank = bank
        self._site = site
        self._client_count = client_count
        self._seed = seed
        self._random = Random(seed)
        self._on_fault = on_fault
        self._stop = asyncio.Event()
        self._kinds = kinds
        self._started_s = 0.0
        self._recorder: Recorder | None = None
        self._backups: list[Period] = []
        self._saved: dict[Path, SavedBackup] = {}

    async def execute(self, duration_s: float) -> Outcome:
        bank = self._bank
        topology = bank.topology
        all_accounts = list(range(1, topology.accounts + 1))
        async with AsyncExitStack() as stack:
            client = await stack.enter_async_context(BankClient(topology, bank.secret, name="verify"))
            admin = await stack.enter_async_context(AdminClient(topology, bank.secret))
            await client.ready(SETTLE_S)
            recorder = self._recorder = Recorder(
                client, dict.fromkeys(all_accounts, topology.initial_balance)
            )
            probes = [
                Probe(cluster.id, recorder, (cluster.first_account, cluster.first_account + 1))
                for cluster in topology.clusters
            ]
            rest_payers: list[Payer] = []
            rest = None
            if self._site is not None:
                rest = await stack.enter_async_context(RestClient(self._site, PAYER_COUNT))
                rest_payers = create_payers(topology, rest, recorder, self._random)
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            movable_accounts, booked_accounts = self._shared_accounts(), self._booked_accounts()
            shared_accounts = [account for account in movable_accounts if account not in booked_accounts]
            books = Books(client, rest, booked_accounts, Random(f"{self._seed}/books"))
            opener = await stack.enter_async_context(BankClient(topology, bank.secret, name="verify opens"))
            newcomers = Newcomers(recorder, opener, shared_accounts, Random(f"{self._seed}/newcomers"))
            keyed_payers = [payer for payer in rest_payers if payer.has_keys]
            self._started_s = time.monotonic()
            schedule = Schedule(
                bank, self._site, admin, probes, self._kinds, self._random, self._report_fault
            )
            async with asyncio.TaskGroup() as group:
                for number in range(self._client_count):
                    client_random = Random(f"{self._random.random()}/{number}")
                    group.create_task(self._send_load(recorder, shared_accounts, client_random))
                bulks = group.create_task(
                    self._send_bulks(recorder, shared_accounts, Random(self._random.random()))
                )
                group.create_task(self._move_accounts(admin, movable_accounts, Random(self._random.random())))
                group.create_task(self._move_many(admin, movable_accounts, Random(f"{self._seed}/moves")))
                opening = group.create_task(newcomers.run(admin, self._stop))
                for probe in probes:
                    group.create_task(probe.run(self._stop))
                for payer in rest_payers:
                    group.create_task(payer.run(self._stop))
                group.create_task(self._audit_periodically(recorder, admin))
                if BACKUP in self._kinds or RESTORE in self._kinds:
                    group.create_task(self._back_up_periodically(recorder, admin, folder))
                if RESTORE in self._kinds:
                    booked = group.create_task(self._send_booked_bulks(recorder, client, books))
                await schedule.run(duration_s)
                self._stop.set()
                await asyncio.wait_for(asyncio.gather(bulks, opening), SETTLE_S)
                if RESTORE in self._kinds:
                    await asyncio.wait_for(booked, SETTLE_S)
            await bank.wait_ready(SETTLE_S)
            for account in range(1, await client.count_accounts(deadline_s=SETTLE_S) + 1):
                await self._read_with_retries(recorder, account)
            is_total_conserved = await self._audit(recorder, admin)
            after_restores = []
            if RESTORE in self._kinds:
                if rest is not None:
                    books.entries += _entries_of(keyed_payers, rest)
                after_restores = await self._restore_twice(admin, books, folder)
        gaps = {probe.cluster: probe.gaps for probe in probes}
        rest_counters = _sum_rest_counters(rest_payers, rest) if rest else RestCounters()
        return Outcome(
            recorder.events,
            schedule.faults + self._backups,
            gaps,
            is_total_conserved,
            schedule.outages,
            rest_counters,
            after_restores,
            self._started_s,
            schedule.faults_at_once,
        )

    def _shared_accounts(self) -> list[AccountId]:
        """The accounts for the load clients: the first ones of each cluster, except the probe's two.

        With a site, the range is shorter, because the REST clients need accounts of their own.
        """
        accounts: list[AccountId] = []
        for cluster in self._bank.topology.clusters:
            first_account = cluster.first_account + 2  # the probe has the first two accounts
            if self._site is None:
                last_account = min(cluster.last_account, cluster.first_account + LOADED_ACCOUNTS - 1)
            else:
                last_account = cluster.first_account + SHARED_ACCOUNTS - 1  # the payers have the rest
            accounts += range(first_account, last_account + 1)
        return accounts

    def _booked_accounts(self) -> list[AccountId]:
        firsts = [cluster.first_account + 2 for cluster in self._bank.topology.clusters]
        count = BOOKED_ACCOUNTS if RESTORE in self._kinds else 0
        return [first + offset for first in firsts for offset in range(count)]

    async def _read_with_retries(self, recorder: Recorder, account: AccountId) -> None:
        """Read an account. Retries need no pause, because the client library itself waits for a leader."""
        async with asyncio.timeout(SETTLE_S):
            for _ in range(READ_ATTEMPTS_MAX):
                if await recorder.read([account]):
                    return
        raise TimeoutError(f"account {account} cannot be read")

    async def _send_load(self, recorder: Recorder, accounts: list[AccountId], random: Random) -> None:
        hubs = Random(f"{self._seed}/hubs").sample(accounts, len(accounts))  # the same for every client
        while not self._stop.is_set():
            pair = random.sample(accounts, 2)
            hub = hubs[int((time.monotonic() - self._started_s) / HUB_INTERVAL_S) % len(hubs)]
            if hub not in pair and random.random() < HUB_SHARE:
                pair[0] = hub
            if random.random() < READ_SHARE:
                await recorder.read(pair[:1])
            else:
                sender, receiver = random.sample(pair, 2)
                await recorder.transfer(sender, receiver, random.randint(1, AMOUNT_MAX))

    async def _send_bulks(self, recorder: Recorder, accounts: list[AccountId], random: Random) -> None:
        while not self._stop.is_set():
            pairs = [random.sample(accounts, 2) for _ in range(BULK_SIZE)]
            amounts = [random.randint(1, AMOUNT_MAX) for _ in pairs]
            await recorder.transfer_many([s for s, _ in pairs], [r for _, r in pairs], amounts)
            await asyncio.sleep(BULK_INTERVAL_S)

    async def _move_accounts(self, admin: AdminClient, accounts: list[AccountId], random: Random) -> None:
        """Periodically ask a random cluster to move a few random ``accounts``, if it owns them, to another.

        Nothing waits for a move, since the bank finishes each one that it begins.
        """
        clusters, plan = self._bank.topology.clusters, random.randbytes(16).hex()
        for part in itertools.count():
            await asyncio.sleep(MOVE_INTERVAL_S)
            if self._stop.is_set() or len(clusters) < 2:
                return
            source, destination = random.sample(clusters, 2)
            chosen = random.sample(accounts, min(len(accounts), 6))
            for node in source.members:  # only the leader acts
                await admin.ask_one(node, "move", plan=plan, part=part, to=destination.id, accounts=chosen)

    async def _move_many(self, admin: AdminClient, movable: list[AccountId], random: Random) -> None:
        """Periodically start large migrations between all pairs of clusters at once.

        That imitates a redistribution that is still running when the load begins.
        """
        clusters, plan, parts = self._bank.topology.clusters, random.randbytes(16).hex(), itertools.count()
        accounts = list(movable)
        for cluster in clusters:
            accounts += range(cluster.first_account + LOADED_ACCOUNTS, cluster.last_account + 1)
        while True:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._stop.wait(), LARGE_MOVE_INTERVAL_S)
                return
            random.shuffle(accounts)
            requests, others = [], len(clusters) - 1
            for index, (source, destination) in enumerate(itertools.permutations(clusters, 2)):
                part, chosen = next(parts), accounts[index % others :: others][:ACCOUNTS_MAX]
                requests += [
                    admin.ask_one(node, "move", plan=plan, part=part, to=destination.id, accounts=chosen)
                    for node in source.members
                ]
            await asyncio.gather(*requests)

    # --- audits ------------------------------------------------------------------------

    async def _audit_periodically(self, recorder: Recorder, admin: AdminClient) -> None:
        while not self._stop.is_set():
            await asyncio.sleep(AUDIT_INTERVAL_S)
            await self._audit(recorder, admin)

    async def _audit(self, recorder: Recorder, admin: AdminClient) -> bool | None:
        """Sum all balances in a consistent snapshot, and return whether the total is right.

        The snapshot may fail, for example during an election. The result is then None, and the history
        records only a failed audit, which is not a violation.
        """
        topology = self._bank.topology
        audit_id = f"audit-{len(recorder.events)}"
        recorder.record("invoke", "audit", audit_id)
        try:
            snapshot = await take_cut(
                topology, admin.ask_one, lambda cluster: cluster.members, accounts=False
            )
        except CutError as error:
            recorder.record("fail", "audit", audit_id, reason=str(error))
            return None
        recorder.record("ok", "audit", audit_id, total=snapshot.total)
        return snapshot.total == topology.accounts * topology.initial_balance

    # --- backups -----------------------------------------------------------------------

    async def _back_up_periodically(self, recorder: Recorder, admin: AdminClient, folder: Path) -> None:
        """Record what each backup file holds. A backup may fail, for example if its source is killed."""
        while not self._stop.is_set():
            await asyncio.sleep(BACKUP_INTERVAL_S)
            path = folder / f"{len(self._backups) % BACKUPS_KEPT}.zip"
            name, begin_s = f"backup-{len(recorder.events)}", time.monotonic()
            recorder.record("invoke", "backup", name)
            try:
                await backup.save(admin, path, report=lambda text: None, history=False)
            except (BackupError, CutError, OperatorError, TimeoutError, ConnectionError) as error:
                reason = TORN if isinstance(error, backup_file.TornError) else str(error)
                recorder.record("fail", "backup", name, reason=reason)
                continue
            rows = backup_file.read(path).accounts()
            accounts = {account: AccountState(version, balance) for account, balance, version in rows}
            recorder.record("ok", "backup", name, accounts=accounts)
            self._saved[path] = SavedBackup(path, begin_s)
            what = "a backup is taken"
            self._backups.append(Period(BACKUP, what, EVERYWHERE, 0, False, begin_s, time.monotonic()))
            for phase in ("begin", "end"):
                self._report_fault(BACKUP, what, 0, phase)

    # --- restores ----------------------------------------------------------------------

    async def _send_booked_bulks(self, recorder: Recorder, client: BankClient, books: Books) -> None:
        while not self._stop.is_set():
            transfers = books.draw()
            result = await recorder.transfer_many(*map(list, zip(*transfers, strict=True)))
            ask = in_bulk(client, transfers, result.progress)
            books.entries.append(Entry(transfers, ask, result.statuses, time.monotonic()))
            await asyncio.sleep(BULK_INTERVAL_S)

    async def _restore_twice(self, admin: AdminClient, books: Books, folder: Path) -> list[Anomaly]:
        new = SavedBackup(folder / "new.zip", time.monotonic())
        oldest = min(self._saved.values(), key=lambda saved: saved.began_s, default=new)
        for saved in (oldest, new):
            what, begin_s = "a backup is restored", time.monotonic()
            self._report_fault(RESTORE, what, 0, "begin")
            await books.restore_under_load(admin, saved, is_new=saved is new)
            self._report_fault(RESTORE, what, 0, "end")
            self._backups.append(Period(RESTORE, what, EVERYWHERE, 0, False, begin_s, time.monotonic()))
            if anomalies := await books.check(since_s=oldest.began_s):
                return anomalies
        return []

    # --- faults ------------------------------------------------------------------------

    def _report_fault(self, kind: str, description: str, node: NodeId, phase: str) -> None:
        at_s = round(time.monotonic() - self._started_s, 2)
        operation_count = self._recorder.operation_count if self._recorder is not None else 0
        report = {"at_s": at_s, "kind": kind, "what": description, "node": node, "phase": phase}
        self._on_fault({**report, "operations": operation_count})


def _entries_of(keyed_payers: list[Payer], rest: RestClient) -> list[Entry]:
    return [
        Entry(
            [(sender, receiver, amount) for (sender, _), (receiver, amount) in request.legs_by_payment],
            over_rest(rest, request.path, request.body, request.key),
            outcomes,
            ended_s,
        )
        for payer in keyed_payers
        for request, outcomes, ended_s in payer.answered
    ]


def _sum_rest_counters(rest_payers: list[Payer], rest: RestClient) -> RestCounters:
    return RestCounters(
        payments=sum(payer.payments for payer in rest_payers),
        repeated=sum(payer.resent_count for payer in rest_payers),
        followed=sum(payer.polled_count for payer in rest_payers),
        answers=dict(sorted(rest.answers.items())),
        unfinished=[text for payer in rest_payers for text in payer.unfinished],
    )
