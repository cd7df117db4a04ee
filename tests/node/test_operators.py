"""Every command that changes or copies a bank: repeated, killed at each step, and beside each other one.

Real nodes run under transfers across clusters. A *step* is a command's first request of a kind. Commands are
stopped before a step, so the order is forced. Afterwards a command that succeeded has happened whole, and
one that was refused has changed nothing.
"""

import asyncio
import contextlib
import itertools
import secrets
from pathlib import Path
from random import Random

import pytest

from bankweb import program
from consensus.backups import backup, backup_file, restoring
from consensus.backups.backup_file import BackupError
from consensus.cli import grow as grow_command
from consensus.cli import replace as replace_command
from consensus.cli.common import topology_edit
from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.client.errors import ClientError, OperatorError
from consensus.client.operations.rollout import rollout
from consensus.protocol import topology_file
from consensus.redistribution.mover import AccountMove, BankResetError, Mover
from consensus.supervisor.consistent_cut import CutError, take_cut
from tests.node import cluster
from tests.node.cluster import SECRET, Bank
from tests.node.test_rollout import service_manager
from tests.sweeps import sweep
from tests.waiting import until

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]
COMMANDS = ("backup", "restore", "reset", "audit", "grow", "replace", "rollout", "redistribute")
WAIT_S = 60
TOTAL = 60 * 100
MARKED = (1, 31)
"""One account of each cluster. Its balance tells which state the cluster is in."""
INITIAL, SAVED = (100, 100), (93, 93)
TRAVELLER = 5
DONE, REFUSED = "done", "refused"


def topology(clusters=1):
    """With batches so small that the file of this topology is valid."""
    return cluster.topology(clusters, batch_bytes=16_384)


def test_every_command_is_tried_here_or_leaves_a_running_bank_to_its_clients():
    others = {
        *("runbank", "runsite", "site", "node", "init", "topology", "certificates", "units"),  # start a bank
        "runserver",  # so does this
        "secret",  # like certificates, it talks to no node
        *("bankshell", "bench", "scenario", "testset", "report"),  # clients, and ``reset``
        "unseal",  # changes only sealed nodes; tests/virtual/test_minorities.py tries it beside a reset
        "retire",  # cannot be undone; tests/virtual/test_retiring*.py kill it, and try it beside others
        *("status", "user"),  # one only reads, and the other talks to no node
        "history",  # only reads; tests/virtual/test_export.py tries it beside a reset
        *("verify", "simulate", "judge", "maelstrom", "mark", "partition", "check-history"),  # need no bank
    }
    assert set(program.commands()) - others == set(COMMANDS) - {"reset", "audit"}


class Stepped(AdminClient):
    """The connections of one command, which stops before step ``stop_at`` until ``go`` is set."""

    def __init__(self, path, stop_at):
        super().__init__(topology_file.load(path), SECRET)
        self.stop_at, self.steps = stop_at, []
        self.stopped, self.go = asyncio.Event(), asyncio.Event()
        self.is_dead = False

    async def step(self, name):
        if name not in self.steps:
            self.steps.append(name)
        if self.stop_at in (name, len(self.steps) - 1):
            self.stopped.set()
        if self.stopped.is_set():
            await self.go.wait()

    async def call(self, node, name, **arguments):
        if self.is_dead:
            raise asyncio.CancelledError  # a killed process cleans nothing up
        if name == "stop":
            await self.step(f"stop {sum(step.startswith('stop') for step in self.steps)}")
        elif name == "restore":
            await self.step(f"restore {self.topology.cluster_by_node[node].id}")
        else:  # a command can also end when only one node is sealed, or has begun
            await self.step(f"{name} the others" if name in ("seal", "vote", "begin") and node != 1 else name)
        return await super().call(node, name, **arguments)


class World:
    def __init__(self, bank, admin, folder):
        self.bank, self.admin, self.folder = bank, admin, folder
        self.path = folder / "nodes.yaml"
        self.marks = INITIAL
        """What the marked accounts must hold, by the commands that have succeeded."""
        self.edits = []
        self.moved = None
        self.movers = 0

    async def cut(self, admin=None):
        admin = admin or self.admin
        return await take_cut(
            admin.topology, admin.ask_one, lambda c: c.members, accounts=True, timeout_s=WAIT_S
        )

    async def unclaimed(self):
        for running in list(self.bank.nodes.values()):
            await until(lambda running=running: running.node._command_handler._claim is None)

    async def settled(self):
        """The accounts, once every node is in one incarnation and no command holds a claim."""
        await self.unclaimed()
        await self.bank.wait_status(
            lambda statuses: (
                len({status["incarnation"] for status in statuses.values()}) == 1
                and not any(running.node._exit_status.done() for running in self.bank.nodes.values())
            )
        )
        cut = await self.cut()
        assert (cut.total, [row.id for row in cut.accounts]) == (TOTAL, list(range(1, 61)))
        return {row.id: row for row in cut.accounts}

    async def prepare(self, balance=80):
        """Put the bank into a state that neither a reset nor a restore gives."""
        self.path.write_text(topology_file.dump(self.admin.topology))
        (self.folder / "new.zip").unlink(missing_ok=True)
        self.edits, self.moved = [], None
        accounts = await self.settled()
        async with BankClient(self.admin.topology, SECRET) as client:
            for account in MARKED:
                if amount := accounts[account].balance - balance:
                    result = await client.transfer(account, account + 1, amount, deadline_s=WAIT_S)
                    assert result.outcome == "committed"
        self.marks = (balance, balance)

    async def run(self, command, admin):
        try:
            await getattr(self, command)(admin)
        except restoring.UnconfirmedError:
            raise
        except BackupError, CutError, OperatorError:
            return REFUSED
        except ExceptionGroup as group:
            if group.split(BankResetError)[1] is not None:
                raise
            return REFUSED
        finally:
            await admin.close()
        return DONE

    def start(self, command, stop_at=None):
        admin = Stepped(self.path, stop_at)
        return admin, asyncio.create_task(self.run(command, admin))

    async def start_and_stop(self, command, step):
        """Run ``command`` up to ``step``. The task is done if it has fewer steps."""
        admin, task = self.start(command, step)
        stopped = asyncio.create_task(admin.stopped.wait())
        await asyncio.wait((task, stopped), return_when=asyncio.FIRST_COMPLETED)
        stopped.cancel()
        return admin, task

    async def check(self, *also_possible):
        accounts = await self.settled()
        assert tuple(accounts[account].balance for account in MARKED) in (self.marks, *also_possible)
        if self.moved is not None:
            assert accounts[TRAVELLER].cluster == self.moved
        if (self.folder / "new.zip").exists():
            assert backup_file.read(self.folder / "new.zip").faults() == []
        edited = topology_file.load(self.path)
        assert (len(edited.clusters), edited.nodes[2].life) == (
            2 + ("grow" in self.edits),
            "replace" in self.edits,
        )

    # --- the commands ---

    async def backup(self, admin):
        await backup.save(admin, self.folder / "new.zip", lambda text: None)
        saved = {
            account: balance for account, balance, _ in backup_file.read(self.folder / "new.zip").accounts()
        }
        assert saved[MARKED[0]] == saved[MARKED[1]]

    async def restore(self, admin):
        await restoring.restore(admin, self.folder / "saved.zip", lambda text: None)
        self.marks, self.moved = SAVED, None

    async def reset(self, admin):
        await admin.reset(WAIT_S)
        self.marks, self.moved = INITIAL, None

    async def audit(self, admin):
        cut = await self.cut(admin)
        assert cut.total == sum(row.balance for row in cut.accounts) == TOTAL

    async def rollout(self, admin):
        processes = {node: running.node for node, running in self.bank.nodes.items()}
        await rollout(admin, lambda text: None)
        assert all(self.bank.nodes[node].node is not process for node, process in processes.items())

    async def redistribute(self, admin):
        async def save(batch):
            await admin.step(f"saved {batch.phase}")

        incarnation = (await self.cut()).incarnation
        source = await self.admin.owner(TRAVELLER)
        moves = [AccountMove(TRAVELLER, source, 3 - source)]
        mover = Mover(
            admin.topology, secrets.token_hex(16), moves, admin.ask_one, save, incarnation=incarnation
        )
        self.movers = self.movers + 1
        try:
            if self.movers > 1:  # the site carries out one plan at a time
                raise OperatorError("another plan is running")
            await mover.run()
        finally:
            self.movers -= 1
        if (await self.cut()).incarnation == incarnation:
            self.moved = 3 - source

    async def grow(self, admin):
        await admin.step("edit")
        assert await grow_command.run({"topology": self.path, "hosts": "127.0.0.1,127.0.0.1,127.0.0.1"}) == 0
        self.edits.append("grow")

    async def replace(self, admin):
        await admin.step("edit")
        options = {"topology": self.path, "nodes": [2], "host": "", "port": 0, "force": True}
        assert await replace_command.run(options) == 0
        self.edits.append("replace")


@pytest.fixture
async def world(tmp_path: Path):
    bank = Bank(topology(clusters=2), tmp_path / "nodes")
    bank.start()

    async def send_transfers(client, random):
        while True:
            with contextlib.suppress(ClientError):
                await client.transfer(*random.sample((random.randint(10, 30), random.randint(40, 60)), 2), 1)
            await asyncio.sleep(0.02)

    try:
        async with (
            AdminClient(bank.topology, SECRET) as admin,
            BankClient(bank.topology, SECRET) as client,
            service_manager(bank, bank.topology),
        ):
            load = [asyncio.create_task(send_transfers(client, Random(seed))) for seed in range(3)]
            world = World(bank, admin, tmp_path)
            await world.prepare(SAVED[0])
            await backup.save(admin, tmp_path / "saved.zip", lambda text: None)
            yield world
            assert not any(task.done() for task in load)
            for task in load:
                task.cancel()
    finally:
        await bank.close()


async def kill_at(world, command, step):
    """Whether ``command`` has that many steps."""
    await world.prepare()
    admin, task = await world.start_and_stop(command, step)
    if task.done():
        assert await task == DONE
        return False
    admin.is_dead = True
    task.cancel()
    await asyncio.wait([task])
    is_decided = "seal" in admin.steps[:step]
    if is_decided and "begin" not in admin.steps[:step]:
        await world.unclaimed()
        note = (await world.admin.call(1, "status"))["note"]
        assert "unseal`" in note
        assert await world.start(command)[1] == DONE
    await world.check(*([{"restore": SAVED, "reset": INITIAL}[command]] if is_decided else []))
    return True


async def overlap_at(world, first, step, second):
    """Whether ``first`` has that many steps."""
    await world.prepare()
    admin, task = await world.start_and_stop(first, step)
    if task.done():
        await task
        return False
    _, other = world.start(second)
    is_sealed = any(running.node.folder.seals for running in world.bank.nodes.values())
    await asyncio.wait([other], timeout=1 if is_sealed else None)  # it may be waiting for a leader
    admin.go.set()
    outcomes = [await other, await task]
    assert DONE in outcomes, (first, step, second)
    await world.check()
    return True


@pytest.mark.parametrize("first_step", sweep(range(3), [1]))
@pytest.mark.parametrize("command", COMMANDS)
async def test_repeated_and_killed_at_every_third_step(world, command, first_step):
    await world.prepare()
    for _ in range(1 if command == "rollout" else 2):  # a rollout is repeated after each kill
        assert await world.start(command)[1] == DONE
        await world.check()
    for step in range(first_step, 4, 3) if command == "rollout" else itertools.count(first_step, 3):
        if not await kill_at(world, command, step):
            break


@pytest.mark.parametrize(
    ("first", "step"),
    [("backup", "snapshot"), ("restore", "heal"), ("reset", "begin"), ("audit", "cut_accounts"),
     ("grow", "edit"), ("replace", "edit"), ("rollout", "stop 5"), ("redistribute", "move")],
)  # fmt: skip
async def test_beside_another_command_at_its_most_delicate_step(world, first, step):
    """Each command is the second one twice. The next test has all pairs."""
    for second in (first, COMMANDS[COMMANDS.index(first) - 3]):
        assert await overlap_at(world, first, step, second)


@pytest.mark.deep
@pytest.mark.parametrize("second", COMMANDS)
@pytest.mark.parametrize("first", COMMANDS)
async def test_beside_another_command_at_each_step(world, first, second):
    for step in itertools.count():
        if not await overlap_at(world, first, step, second):
            break


@pytest.mark.deep
async def test_rollout_killed_at_each_step(world):
    for step in itertools.count():
        if not await kill_at(world, "rollout", step):
            break


async def test_an_edit_of_the_topology_waits_for_one_that_has_read_the_file(tmp_path):
    path = tmp_path / "nodes.yaml"
    path.write_text(topology_file.dump(topology()))
    async with topology_edit.editing(path) as file:
        other = asyncio.create_task(grow_command.run({"topology": path, "hosts": "a,b,c"}))
        await asyncio.wait([other], timeout=0.3)  # without the lock it finishes, and is overwritten
        file.topology = replace_command.with_node_replaced(file.topology, 2)
    await other
    edited = topology_file.load(path)
    assert (len(edited.clusters), edited.nodes[2].life) == (2, 1)


def test_again_grows_and_replaces_a_second_time(tmp_path, capsys):
    path = tmp_path / "nodes.yaml"
    path.write_text(topology_file.dump(topology()))
    for again, times in ((False, 1), (False, 1), (True, 2)):
        before = path.read_text()
        grow_command.main({"topology": path, "hosts": "a,b,c", "again": again})
        replace_command.main(
            {"topology": path, "nodes": [2], "host": "d", "port": 0, "again": again, "force": True}
        )
        edited = topology_file.load(path)
        assert (len(edited.clusters) - 1, edited.nodes[2].life) == (times, times)
        assert capsys.readouterr().out.count("already") == (2 if path.read_text() == before else 0)
