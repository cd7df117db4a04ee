"""The programs that move accounts, audit, back up and restore."""

import asyncio
import copy
import time
from contextlib import contextmanager
from functools import partial
from types import SimpleNamespace

from consensus.backups import backup, backup_archive, backup_file, backup_history, restoring
from consensus.backups.backup_file import BackupError
from consensus.client.errors import OperatorError
from consensus.client.results import UNKNOWN
from consensus.client.sealing import Sealing
from consensus.history.holdings import Span, without
from consensus.redistribution.mover import AccountMove, BankResetError, Mover
from consensus.supervisor.consistent_cut import CutError, take_cut
from consensus.verification.checker.history import AUDIT, BACKUP
from tests.virtual.bank import until

BREAKS_PER_RESET = 2
RESET = None
"""In place of a backup's path: a reset is like a restore of the new bank."""


class Operators:
    """``owners`` has the cluster of each account, as the mover has reported it."""

    def __init__(self, world):
        self._world, self._bank, self._topology = world, world.bank, world.bank.topology
        self._random = world.random("operators")
        self._breaks = world.random("breaks")
        accounts = range(1, self._topology.accounts + 1)
        self.owners = {account: self._topology.initial_owner(account).id for account in accounts}
        self.backups = []
        self.saved_ns = {RESET: 0}
        """When each backup was complete."""
        self.lacked = {RESET: {}}
        """The slots of each cluster that each backup's history lacks."""
        self.restored = None
        self._last_backup = None
        self._last_cut = 0
        self._folder = self._bank.folder / "backups"
        self._folder.mkdir()
        self._bank.platter.sync_tree(self._folder)
        self._move_plan = None
        self._batches = {}

    @contextmanager
    def _may_fail_under_faults(self, name):
        try:
            yield
        except (BackupError, OperatorError, CutError, TimeoutError, ConnectionError) as error:
            has_majorities = self._world.plan.faults == ("lag",) and name in ("audit", "backup")
            if not self._world.plan.faults or has_majorities or isinstance(error, backup_file.TornError):
                raise
            name += " failed"
        self._world.seen[name] += 1

    # --- moves ---

    async def mover(self):
        async with self._bank.admin() as admin:
            while self._move_plan or self._world.is_open:
                await asyncio.sleep(self._random.uniform(0, 0.4))
                await self.move(admin, self._random.choice(("unknown", "ended", "expected")))

    async def move_until_restored(self):
        self._move_plan, self._batches = None, {}
        async with self._bank.admin() as admin:
            try:
                await self.move(admin, "expected")
            except* BankResetError:
                self._world.seen["plan outlived"] += 1

    async def move(self, admin, load, to_its_end=False, moves=None):
        """Carry out a new plan, or the rest of the one whose mover was killed."""
        random, loop = self._random, self._bank.loop
        self._move_plan = self._move_plan or (random.randbytes(16).hex(), moves or self._draw_moves())
        plan_id, moves = self._move_plan
        stored = list(map(copy.copy, self._batches.values()))
        mover = Mover(
            self._topology, plan_id, moves, admin.ask_one, self._save_batch, stored, self._p99_ms, load=load
        )
        if random.random() < 0.3:
            loop.call_later(0.05, mover.pause)
            loop.call_later(0.15, mover.resume)
        if not to_its_end:
            loop.call_later(1.5 if len(moves) == 1 else random.choice((0.2, 1.5)), mover.abort)
        state = await mover.run()
        assert len(mover.moved) == len(moves) or not to_its_end, f"accounts did not move: {mover.given_up}"
        if len(moves) == 1:
            self._world.waits.check("batches for one account", len(self._batches))
        self._world.seen.update({f"plan {state}": 1, "account moved": len(mover.moved)})
        self.owners |= {move.account: move.target for move in moves if move.account in mover.moved}
        self._move_plan, self._batches = None, {}

    def _draw_moves(self):
        random, moves = self._random, []
        accounts = random.sample(list(self.owners), len(self.owners) // random.choice((1, 3, 10)))
        if random.random() < 0.4:
            traffic = self._world.traffic
            accounts = [traffic.employee if self._world.plan.payer_pattern == "payroll" else traffic.hub]
        for account in accounts:
            targets = [each for each in self._topology.cluster_by_id if each != self.owners[account]]
            moves.append(AccountMove(account, self.owners[account], random.choice(targets)))
        return moves

    def _p99_ms(self):
        ended = [single for single in self._world.books.singles[-30:] if single.outcome != UNKNOWN]
        return max((1e3 * (single.ended_s - single.began_s) for single in ended), default=None)

    async def _save_batch(self, batch):
        if batch.phase:
            self._world.waits.check("batch", time.time() - batch.began_s)
            self._world.seen[f"batch {batch.phase}"] += 1
        await self._world.saves.save(partial(self._batches.__setitem__, batch.number, copy.copy(batch)))

    # --- audits, backups and restores ---

    def cut(self, admin, **options):
        return take_cut(self._topology, admin.ask_one, lambda cluster: cluster.members, **options)

    async def auditor(self):
        async with self._bank.admin() as admin:
            while self._world.is_open:
                await asyncio.sleep(self._random.uniform(0, 0.5))
                began_ns = time.monotonic_ns()
                with self._may_fail_under_faults("audit"), self._world.waits.bounded("audit"):
                    cut = await self.cut(admin)
                    self._world.books.saw(AUDIT, began_ns, {}, cut.total)
                    assert cut.number > self._last_cut, f"an audit has taken the old cut {cut.number}"
                    self._last_cut = cut.number

    async def archivist(self):
        async with self._bank.admin() as admin:
            while self._world.is_open:
                await asyncio.sleep(self._random.uniform(0, 0.8))
                with self._may_fail_under_faults("backup"):
                    await self.back_up(admin)

    async def back_up(self, admin):
        path, began_ns = self._folder / f"backup-{len(self.backups)}", time.monotonic_ns()
        await backup.save(admin, path, report=lambda line: None)
        self._bank.platter.cut_power(self._folder)
        self.backups.append(path)
        self.saved_ns[path] = time.monotonic_ns()
        with backup_archive.opened(path) as archive:
            contents, inventories = backup_file.contents_of(archive), backup_history.inventories_in(archive)
        self.lacked[path] = {
            own: without(Span(1, slot), inventories[own].parts) for own, slot in contents.cut.slots.items()
        }
        has_dropped = any("retention" in inventory.excuses for inventory in inventories.values())
        if not self._world.plan.faults and not has_dropped:
            assert not any(self.lacked[path].values()), f"the backup lacks {self.lacked[path]}"
        rows = contents.accounts()
        values = {account: (version, balance) for account, balance, version in rows}
        self._world.books.saw(BACKUP, began_ns, values)

    async def restore_past_unsent_frames(self):
        """Back up while the payer works, and restore that while its messages wait in their queues."""
        async with self._bank.admin() as admin:
            while self._last_backup is None:
                await self._until_a_payment_ends()  # so that the backup has the payer's sessions
                with self._may_fail_under_faults("backup"):
                    await self.back_up(admin)
                    self._last_backup = self.backups[-1]
        await self._until_a_payment_ends()
        with self._bank.network.full_buffers("payer") as ends:
            await self.restore(self._last_backup)
            self._world.seen["restore past unsent frames"] += any(end.protocol._queue for end in ends)
            await asyncio.sleep(self._random.uniform(0, 0.05))

    async def _until_a_payment_ends(self):
        seen = self._world.seen
        count = seen["payment complete"]
        await asyncio.sleep(0.01)
        await until(lambda: seen["payment complete"] > count or not self._world.is_open, every_s=0.002)

    async def restore(self, saved):
        """Repeat the command until it succeeds, as its errors advise."""
        self.restored = saved
        async with self._bank.admin() as admin:
            admin.call = partial(self._call_or_break, admin.call)
            while True:
                await asyncio.sleep(0.1)
                with self._may_fail_under_faults("reset" if saved is RESET else "restore"):
                    if saved is RESET:
                        return await admin.reset()
                    return await restoring.restore(admin, saved, report=lambda line: None)

    async def free_sealed_nodes(self):
        """As the site does. A node that has missed the withdrawal of a seal follows no lower number."""
        await until(lambda: len(self._bank.nodes) == len(self._topology.nodes))
        if any(node.folder.seals for node in self._bank.nodes.values()):
            async with self._bank.admin() as admin:
                await Sealing(self._topology, admin.call, "The site").unseal()
            self._world.seen["seals settled"] += 1

    async def _call_or_break(self, call, node, name, **arguments):
        """Under faults, a step of the command loses its request or its reply."""
        if name == "begin":
            self._check_that_no_cluster_serves(arguments["id"])
        is_faulty = self._world.plan.faults and name in ("formation", "seal", "vote", "unseal", "begin")
        if not is_faulty or self._breaks.random() > BREAKS_PER_RESET / (5 * len(self._topology.nodes)):
            return await call(node, name, **arguments)
        self._world.seen[f"broken {name}"] += 1
        if self._breaks.random() < 0.5:
            await call(node, name, **arguments)
        raise ConnectionError("the connection broke")

    def _check_that_no_cluster_serves(self, id):
        standings = {me: node.standing for me, node in self._bank.nodes.items()}
        for seal in filter(None, (each.seal(id) for each in standings.values())):
            free = {
                me
                for me, own in standings.items()
                if own.votes and not own.seals and own.incarnation < seal.number
            }
            for cluster in self._topology.clusters:
                assert seal.joins or 2 * len(free & set(cluster.members)) <= len(cluster.members), (
                    f"cluster {cluster.id} is not stopped"
                )


def before_upload(step):
    """Stands in for a restore's ``books``, to run ``step`` between its checks and its upload."""
    return SimpleNamespace(add=lambda archive: step(), conclude=lambda *_: asyncio.sleep(0))
