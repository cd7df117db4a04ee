"""A bank of unchanged nodes on the virtual loop. Every seam into the package is in ``_install``.

A directed test is a coroutine that gets the bank::

    @on_virtual_bank(Setup(clusters=2, far_s=0.01))
    async def test_a_transfer_outlives_its_leader(bank):
        async with bank.client() as client:
            paying = asyncio.create_task(client.transfer(1, 200, 5))
            await until(lambda: bank.leader(2).replica.machine.state.cross.prepared)
            bank.kill(bank.leader(1).me)
            assert (await paying).final
"""

import asyncio
import functools
import gc
import inspect
import logging
import math
import os
import random
import shutil
import signal
import tempfile
import threading
import time
from collections import Counter
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.client.bulks import bulk_call  # noqa: F401  (NumPy draws random bytes when it is imported)
from consensus.client.delivery.session import Session
from consensus.net import sockets
from consensus.net.wire import Wire
from consensus.node import __main__ as node_program
from consensus.node import runtime
from consensus.protocol import topology_file
from consensus.protocol.topology import Limits, Timings
from consensus.simulation.small_limits import tightened
from consensus.storage import checkpoint, files, writer
from consensus.storage.segments import SEGMENT_BYTES_MIN
from tests.virtual.disk import Disk, Queue, Thread
from tests.virtual.loop import Halted, Loop, Process, current_process
from tests.virtual.network import Network
from tests.virtual.platter import Platter

SECRET = "virtual"
EPOCH_S = 1_800_000_000
RUN_LIMIT_S = 120
MEMORY_FOLDER = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None


@dataclass(frozen=True)
class Setup:
    """Each delay lies between half its value and its value."""

    clusters: int = 3
    nodes: int = 3
    accounts: int = 300
    balance: int = 100
    near_s: float = 0.001
    """One way within a cluster, and between a client and a node."""
    far_s: float = 0.001
    """One way between clusters."""
    sync_s: float = 0.002
    lease: bool = False
    init: bool = False
    timings: dict = field(default_factory=dict)
    limits: dict = field(default_factory=dict)
    constants: dict = field(default_factory=dict)
    """Values by ``module:NAME``."""
    skews_s: dict = field(default_factory=dict)
    """How far the wall clocks of processes are ahead, by name."""

    def topology(self):
        return replace(
            topology_file.generate(self.clusters, self.nodes, self.accounts, self.balance),
            timings=Timings(**self.timings),
            limits=Limits(segment_bytes=2 * SEGMENT_BYTES_MIN, **self.limits),
            lease=self.lease,
            init=self.init,
        )


class Bank:
    """``nodes`` has the ``runtime.Node`` of each node that is up. A node's process is named by its id."""

    def __init__(self, setup, seed, folder):
        self.setup, self.folder, self.secret = setup, folder, SECRET
        self.topology = setup.topology()
        self.loop = Loop()
        self.network = Network(self.loop, random.Random(f"network {seed}"), functools.cache(self._delay_s))
        self.platter = Platter(folder, random.Random(f"platter {seed}"))
        self.nodes = {}
        self.processes = {}
        self.damaged = set()
        self.unreadable = set()
        """The nodes that have not started since one of their files was filled with garbage."""
        self.on_new_node = lambda node: None
        self._counters = []
        self._still_powered = set()

    def _delay_s(self, *names):
        clusters = {self.topology.cluster_by_node[name].id for name in names if name in self.topology.nodes}
        return self.setup.far_s if len(clusters) > 1 else self.setup.near_s

    def client(self, **options):
        return BankClient(self.topology, SECRET, **options)

    def admin(self):
        return AdminClient(self.topology, SECRET)

    def process(self, name):
        """A process for clients, which can be killed, paused and cut off."""
        return Process(self.loop, name)

    def leader(self, cluster):
        members = self.topology.cluster_by_id[cluster].members
        leaders = (node for node in self.nodes.values() if node.me in members and node.replica.established)
        return next(leaders, None)

    def counters(self):
        """The sums over all replicas that have ever run."""
        return sum(map(Counter, self._counters), Counter())

    def start(self, node, bootstrap=False):
        assert node not in self.processes
        if node not in self._still_powered:  # a test may have changed the files meanwhile
            self.platter.sync_tree(self.folder_of(node))
        self._still_powered.discard(node)
        self.processes[node] = self.process(node)
        serving = node_program._run_node(node, self.topology, self.folder, bootstrap, SECRET, [])
        task = self.processes[node].spawn(serving)
        task.add_done_callback(functools.partial(self._on_exit, node), context=self.processes[node].context)

    def folder_of(self, node):
        return self.folder / f"node-{node}"

    def sync(self):
        """Call this after changing the files of a running node, or a power cut may undo the change."""
        for node in self.topology.nodes:
            self.platter.sync_tree(self.folder_of(node))

    def kill(self, node, cuts_power=True):
        """If only the process dies, what it has not synced stays at risk until a later cut."""
        self.processes.pop(node).kill()
        self.nodes.pop(node, None)
        if cuts_power:
            self.platter.cut_power(self.folder_of(node))
        else:
            self._still_powered.add(node)

    def kill_at_sync(self, process, folder, count, cuts_power=True):
        """Let a process die just before its ``count``-th sync from now, not counting appends to a journal."""

        def count_down():
            nonlocal count
            count -= 1
            if count == 0:
                # Python's cleaning up cannot be prevented, so its messages and its writes are discarded.
                dying = current_process.get()
                dying.pauses = math.inf
                self.network.reset(dying.name)
                if dying.name in self.nodes:
                    self.nodes[dying.name].folder.files.interrupt_write()
                self.loop.call_soon(
                    die, dying, self.platter.remains(folder), context=self.loop.kernel.context
                )
            if count <= 0:
                raise Halted

        def die(dying, remains):
            if dying.name in self.processes:
                self.kill(dying.name, cuts_power=False)
            else:
                dying.kill()
            if cuts_power:
                self.platter.put_back(folder, remains)

        process.before_sync = count_down

    async def stop(self, node, cuts_power=False):
        """Afterwards its machine shuts down properly, or loses power."""
        process = self.processes[node]
        self.loop.call_soon(lambda: process.signal_handlers[signal.SIGTERM](), context=process.context)
        await until(lambda: process.is_dead)
        self._still_powered.discard(node)
        if cuts_power:
            self.platter.cut_power(self.folder_of(node))

    def wipe(self, node):
        shutil.rmtree(self.folder_of(node))

    def damage(self, node, random):
        """Delete or spoil the checkpoint, or a file of the journal. Returns what was done."""
        self.damaged.add(node)
        folder = max(self.folder_of(node).glob("incarnation-*"), key=lambda path: (len(path.name), path))
        checkpoints = sorted(folder.glob("checkpoint*.sqlite3*"))
        if checkpoints and random.random() < 0.4:
            name, paths = "checkpoint", checkpoints
        else:
            parts = sorted(path for path in (folder / "journal").iterdir() if path.is_file())
            segments = [path for path in parts if path.suffix == ".segment"]
            name, paths = "journal", [random.choice(random.choice((parts, segments)))]
        is_lost = random.random() < 0.5
        for path in paths:
            content = bytearray(path.read_bytes())
            if is_lost or not (used := len(content.rstrip(b"\0"))):
                path.unlink()
            elif name == "checkpoint":
                path.write_bytes(random.randbytes(len(content)))
                self.unreadable.add(node)
            else:
                content[random.randrange(used)] ^= 1 << random.randrange(8)
                path.write_bytes(content)
        return f"{name} {'lost' if is_lost else 'spoilt'}"

    async def caught_up(self):
        """Wait until every node knows all that its leader knows to be chosen."""

        def is_level(node):
            leader = self.leader(node.replica.ctx.cluster.id)
            return leader and node.replica.acceptor.log.watermark == leader.replica.acceptor.log.watermark

        await until(lambda: all(map(is_level, self.nodes.values())), every_s=0.005)

    async def healthy(self):
        """Wait until all nodes vote in one incarnation, have a leader, and are connected to each other."""

        def is_healthy():
            count = len(self.topology.nodes)
            return (
                sum(not node.replica.acceptor.learner for node in self.nodes.values()) == count
                and len({node.incarnation for node in self.nodes.values()}) == 1
                and all(len(node._server.peers) == count - 1 for node in self.nodes.values())
                and all(map(self.leader, self.topology.cluster_by_id))
            )

        await until(is_healthy, every_s=0.005)

    def _on_exit(self, node, task):
        if not task.cancelled():
            assert task.result() == runtime.EXIT_STOPPED, f"node {node} exited with {task.result()}"
            self.kill(node, cuts_power=False)

    def _new_node(self, *arguments, **options):
        node = runtime.Node(*arguments, **options)
        self.nodes[node.me] = node
        self.on_new_node(node)
        node.folder.close = functools.cache(node.folder.close)  # once, by the node or by its death
        self.processes[node.me].at_kill.append(node.folder.close)
        return node

    def _new_engine(self, engine_class, *arguments, **options):
        engine = engine_class(*arguments, **options)
        self._counters.append(engine.replica.ctx.counters)
        return engine


async def until(condition, every_s=0.0001, timeout_s=20):
    async with asyncio.timeout(timeout_s):
        while not condition():  # noqa: ASYNC110
            await asyncio.sleep(every_s)


def run(main, setup, seed=0):
    """Start a bank, and return the result of ``await main(bank)``. The same arguments give the same run."""

    async def start_and_run():
        for node in bank.topology.nodes:
            bank.start(node, bootstrap=True)
        if not setup.init:
            await bank.healthy()
        return await main(bank)

    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="paxos-bank-", dir=MEMORY_FOLDER))
        bank = Bank(setup, seed, Path(folder))
        stack.enter_context(tightened(setup.constants))
        _install(stack.enter_context(pytest.MonkeyPatch.context()), bank, seed)
        return bank.loop.run(start_and_run(), RUN_LIMIT_S)


def on_virtual_bank(setup, seed=0):
    """Make a test of a coroutine. Its first argument is the bank, and the others are pytest's."""

    def decorate(main):
        @functools.wraps(main)
        def test(**arguments):
            run(functools.partial(main, **arguments), setup, seed)

        test.__signature__ = inspect.Signature(list(inspect.signature(main).parameters.values())[1:])
        return test

    return decorate


class Alarm(logging.Handler):
    """Ends the run at an exception or a malformed message that the package only logs."""

    def __init__(self, loop):
        super().__init__()
        self._loop = loop

    def emit(self, record):
        if record.exc_info or record.levelno >= logging.CRITICAL or "closing the connection" in record.msg:
            self._loop.fail(AssertionError(self.format(record)))


def _install(patch, bank, seed):
    loop, network, sync_s = bank.loop, bank.network, bank.setup.sync_s

    def wall_ns():
        skew_s = bank.setup.skews_s.get(current_process.get(loop.kernel).name, 0)
        return EPOCH_S * 10**9 + int((loop.now + skew_s) * 1e9)

    def sync(fd):
        current_process.get().before_sync()
        bank.platter.sync(fd)

    # Clocks.
    patch.setattr(time, "monotonic", loop.time)
    patch.setattr(time, "monotonic_ns", lambda: int(loop.now * 1e9))
    patch.setattr(time, "clock_gettime_ns", lambda clock: int(loop.now * 1e9))
    patch.setattr(time, "time", lambda: wall_ns() / 1e9)
    patch.setattr(time, "time_ns", wall_ns)
    # Chance, which includes the order of a set of objects.
    entropy, numbered = random.Random(f"entropy {seed}"), {}
    patch.setattr(os, "urandom", entropy.randbytes)
    patch.setattr(random, "_urandom", entropy.randbytes)
    patch.setattr(random, "uniform", entropy.uniform)
    for kind in (Wire, Session):
        patch.setattr(kind, "__hash__", lambda self: numbered.setdefault(id(self), (len(numbered), self))[0])
    # Sockets.
    loop.create_server, loop.create_connection = network.create_server, network.create_connection
    patch.setattr(sockets, "connect", network.connect)
    # Disks and their threads.
    new_disk = functools.partial(Disk, bank.platter, random.Random(f"disks {seed}"), sync_s)
    patch.setattr(node_program, "Files", new_disk)
    patch.setattr(os, "fsync", sync)
    patch.setattr(files, "_fdatasync", sync)
    patch.setattr(files.Files, "_can_full_sync", False)
    for module in (checkpoint, files, writer):
        patch.setattr(module, "threading", SimpleNamespace(Thread=Thread, Event=threading.Event))
    patch.setattr(writer, "SimpleQueue", Queue)
    patch.setattr(checkpoint, "SimpleQueue", functools.partial(Queue, 5 * sync_s))
    # What a node does to the process that it takes for its own.
    for name in ("collect", "freeze", "set_threshold"):
        patch.setattr(gc, name, lambda *_: None)
    # Observers.
    patch.setattr(node_program, "Node", bank._new_node)
    patch.setattr(runtime, "Engine", functools.partial(bank._new_engine, runtime.Engine))
    patch.setattr(logging.getLogger("consensus"), "handlers", [Alarm(loop)])
