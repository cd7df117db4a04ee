"""Runs one generator process's share of a load: connects the clients, warms up, and measures a *window*."""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from itertools import batched
from typing import TYPE_CHECKING, Any, Final

import msgspec

from consensus.benchmark import machine
from consensus.benchmark.due import Due
from consensus.benchmark.generator import LoadError
from consensus.benchmark.metrics import RunMetrics
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.pace import FixedRate, Pace
from consensus.benchmark.population import Population
from consensus.benchmark.stream import Client, Stream
from consensus.client.bank import BankClient
from consensus.client.delivery.routing import Directory
from consensus.client.errors import SecretError
from consensus.client.outage import SECRET_REFUSED
from consensus.protocol.topology import Topology
from consensus.protocol.types import ClusterId
from consensus.wording import numbered

if TYPE_CHECKING:
    from consensus.benchmark.replay.transfers import Transfers

READY_TIMEOUT_S: Final = 15.0
CONNECT_AT_ONCE: Final = 30

AHEAD_S: Final = 0.05
WAITING_MAX: Final = 5_000
"""Maximum number of transfers waiting for a free client, across all streams. The rest stay on disk."""


class Share(msgspec.Struct, frozen=True):
    """Says which part of a load one generator process runs: it is process ``number`` (from 0) of ``of``."""

    number: int = 0
    of: int = 1

    def size(self, whole: int) -> int:
        return len(range(self.number, whole, self.of))


class Arrears(msgspec.Struct, frozen=True):
    """The operations of a fixed-rate load that were due, but had not finished when the measurement ended.

    They are missing from the metrics, which count all other operations.

    Attributes:
        due: all operations that were due in the measured window, finished or not.
        unanswered: those that had begun, and had no outcome yet.
        unsent: those that still waited for a free client.
        waited_s: how long the oldest unanswered or unsent operation had been due.
    """

    due: int
    unanswered: int
    unsent: int
    waited_s: float


class Window(msgspec.Struct, frozen=True):
    """The measured window of one process, on the monotonic clock that all processes of a machine share.

    Attributes:
        began_s, ended_s: its start and end.
        processor_s: CPU time of the thread that generated the load.
        stalled_s: the longest time that a client went without success.
        machine_s: CPU time of all processes on the machine, summed over all cores.
        arrears: None unless the load has a fixed rate.
        warmup_committed: the transfers that the warm-up has paid.
    """

    began_s: float
    ended_s: float
    processor_s: float
    stalled_s: float
    machine_s: float = 0.0
    arrears: Arrears | None = None
    warmup_committed: int = 0

    @property
    def processor_share(self) -> float:
        """CPU usage as a fraction of one core; near 1, the generator may have been the bottleneck."""
        return self.processor_s / max(self.ended_s - self.began_s, 1e-9)


type ConnectionFactory = Callable[[str, int], Any]
"""A function that opens a connection for a load: a ``BankClient``, or an object with its interface.

Its arguments are a name for the connection, and the number of clients that will share it.
"""


class Backlog(Pace):
    """The transfers that one stream has not started yet, in order of time."""

    def __init__(self, on_take: Callable[[], None]) -> None:
        super().__init__(())
        self._transfers: deque[Due] = deque()
        self._on_take = on_take

    @property
    def next(self) -> Due | None:
        return self._transfers[0] if self._transfers else None

    def take(self) -> Due:
        due = self._transfers.popleft()
        self._on_take()
        return due

    def add(self, due: Due) -> None:
        self._transfers.append(due)


class Feed:
    """Replays recorded transfers by handing each to a stream shortly before it is due.

    Only the next few are in memory, so the file can be much larger than memory.
    """

    def __init__(self, dues: Iterator[Due], streams: Sequence[Stream], directory: Directory) -> None:
        self._scheduled_transfers = dues
        self._directory = directory
        self._waiting_count = 0
        self._has_room = asyncio.Event()
        self._all_streams = [(stream, Backlog(self._on_transfer_started)) for stream in streams]
        self._streams_by_cluster: dict[ClusterId, list[tuple[Stream, Backlog]]] = {}
        for stream, backlog in self._all_streams:
            stream.pace = backlog
            self._streams_by_cluster.setdefault(stream.cluster, []).append((stream, backlog))

    async def run(self, begin_s: float) -> None:
        """Hand out every transfer; the first is due at ``begin_s`` on the monotonic clock."""
        for number, due in enumerate(self._scheduled_transfers):
            wait_s = begin_s + due.at_s - AHEAD_S - time.monotonic()
            if wait_s > 0:
                await asyncio.sleep(wait_s)
            while self._waiting_count >= WAITING_MAX:
                self._has_room.clear()
                await self._has_room.wait()
            assert due.legs is not None
            # Any stream can reach any cluster; prefer one that is already connected to the coordinator.
            coordinator = self._directory.clusters_of(due.legs)[0]
            candidates = self._streams_by_cluster.get(coordinator, self._all_streams)
            stream, backlog = candidates[number % len(candidates)]  # round-robin
            self._waiting_count += 1
            was_empty = backlog.next is None
            backlog.add(due)
            if was_empty:
                stream.start_due_operations()

    def _on_transfer_started(self) -> None:
        self._waiting_count -= 1
        if self._waiting_count <= WAITING_MAX // 2:
            self._has_room.set()


class Load:
    """Runs one process's part of a benchmark load.

    ``tally`` has the counts since the measurement began, or since the last call of :meth:`take_tally`.
    """

    def __init__(
        self,
        topology: Topology,
        secret: str,
        options: BenchOptions,
        share: Share,
        dial: ConnectionFactory | None = None,
    ) -> None:
        self.options = options
        self._create_connection = dial or (lambda name, clients: BankClient(topology, secret, name=name))
        self.share = share
        self.tally = RunMetrics()
        self.measuring = False
        self.stopping = False
        replay = self._open_replay()
        self.operations = share.size(replay.count if replay else options.transactions)
        """The number of operations to measure, or 0 if the window has a fixed duration."""
        self._ended_count = 0
        self._running_client_count = share.size(options.clients)
        self._window_end_s = 0.0
        self._window: Window | None = None
        self._cpu_before_s = (0.0, 0.0)
        """The CPU time that this thread and the whole machine had used when the measurement began."""
        self._all_measured = asyncio.Event()
        self._all_idle = asyncio.Event()
        self._errors: asyncio.Queue[Exception] = asyncio.Queue()
        """What the tasks of clients have raised."""
        self._streams = self._make_streams(topology, replay)
        self._feed: Feed | None = None  # hands the transfers of a replay to the streams
        if replay is not None and not options.bulk:
            scheduled_transfers = replay.dues(share.number, share.of, options.speed)
            self._feed = Feed(scheduled_transfers, self._streams, Directory(topology))

    # --- called by streams (their Run protocol) -------------------------------------------------

    def count(self, operations: int = 1) -> None:
        self._ended_count += operations
        if 0 < self.operations <= self._ended_count:
            self.finish()

    def one_idle(self) -> None:
        self._running_client_count -= 1
        if not self._running_client_count:
            self._all_idle.set()

    # --- one run -----------------------------------------------------------------------

    async def connect(self) -> None:
        for batch in batched(self._streams, CONNECT_AT_ONCE):
            for stream in batch:
                await stream.bank_client.start([stream.cluster])
            ready_flags = await asyncio.gather(
                *(stream.bank_client.ready(READY_TIMEOUT_S) for stream in batch)
            )
            unready_clusters = sorted(
                {stream.cluster for stream, is_ready in zip(batch, ready_flags, strict=True) if not is_ready}
            )
            if unready_clusters:
                # getattr, because clients for systems other than this bank have no secret.
                if any(getattr(stream.bank_client, "secret_refused", False) for stream in batch):
                    raise SecretError(SECRET_REFUSED)
                raise TimeoutError(
                    f"{numbered('cluster', unready_clusters)} opened no session within {READY_TIMEOUT_S:g} s;"
                    " is the bank up?"
                )

    async def measure(self, begin_s: float) -> Window:
        """Warm up from ``begin_s`` on the monotonic clock, measure, and wait for the last answer."""
        window = asyncio.create_task(self._measure(begin_s))
        error = asyncio.create_task(self._errors.get())
        try:
            await asyncio.wait((window, error), return_when=asyncio.FIRST_COMPLETED)
            if error.done():
                raise error.result()
            return window.result()
        finally:
            window.cancel()
            error.cancel()

    async def _measure(self, begin_s: float) -> Window:
        warmup_s = 0.0 if self.options.replay else self.options.warmup_s
        await asyncio.sleep(max(0.0, begin_s - time.monotonic()))
        if not warmup_s:
            self._start_window()
        for stream in self._streams:
            stream.begin(begin_s)
        if warmup_s:
            await asyncio.sleep(max(0.0, begin_s + warmup_s - time.monotonic()))
            self._start_window()
            for stream in self._streams:
                stream.drop_backlog(self.tally.started_s)
        if self._feed is not None:
            await asyncio.gather(self._feed.run(begin_s), self._all_measured.wait())
        else:
            with suppress(TimeoutError):
                async with asyncio.timeout(None if self.operations else self.options.duration_s):
                    await self._all_measured.wait()
        self.end_window()
        await self._all_idle.wait()
        return self.end_window()

    def finish(self) -> None:
        """Stop counting operations and stop starting new ones, so that :meth:`measure` returns."""
        self.measuring, self.stopping = False, True
        self._window_end_s = self._window_end_s or time.monotonic()
        self._all_measured.set()

    def end_window(self) -> Window:
        """End the measurement if it still runs, and return the period that was measured.

        If the load was still warming up, the period's start time is 0.
        """
        if self._window is None:
            self.finish()
            thread_s, machine_s = self._cpu_before_s
            thread_s, machine_s = time.thread_time() - thread_s, machine.busy_s() - machine_s
            arrears = self._arrears() if self.options.rate and not self.options.replay else None
            for stream in self._streams:
                stream.end_measurement(self._window_end_s)
                stream.stop()
            stalled_s = max(client.stalled_s for stream in self._streams for client in stream.clients)
            self._window = Window(
                self.tally.started_s, self._window_end_s, thread_s, stalled_s, machine_s, arrears
            )
        warmup_committed = sum(stream.warmup_committed for stream in self._streams)
        return msgspec.structs.replace(self._window, warmup_committed=warmup_committed)

    def _arrears(self) -> Arrears:
        streams, call_size = self._streams, self.options.bulk or 1
        waited_s = max(stream.longest_wait_s(self._window_end_s) for stream in streams)
        begun = call_size * sum(stream.begun_count for stream in streams)
        unsent = call_size * sum(stream.drop_backlog(self._window_end_s) for stream in streams)
        return Arrears(begun + unsent, begun - self._ended_count, unsent, waited_s)

    @property
    def until_s(self) -> float:
        """The time up to which operations are counted: the end of the window, or now if it has not ended."""
        return self._window_end_s or time.monotonic()

    def take_tally(self) -> RunMetrics:
        """Return the counts since the last call, and reset them."""
        previous_tally, self.tally = self.tally, RunMetrics()
        self.tally.start(previous_tally.started_s)
        return previous_tally

    async def close(self) -> None:
        self.measuring, self.stopping = False, True
        await asyncio.gather(*(stream.bank_client.close() for stream in self._streams))

    def _start_window(self) -> None:
        now_s = time.monotonic()
        self.tally.start(now_s)
        for stream in self._streams:
            for client in stream.clients:
                client.last_success_s = now_s  # time without success is measured from here
        self._cpu_before_s = time.thread_time(), machine.busy_s()
        self.measuring = not self.stopping

    # --- setup -------------------------------------------------------------------------

    def _make_streams(self, topology: Topology, replay: Transfers | None) -> list[Stream]:
        options, share = self.options, self.share
        population = Population(topology, options)
        clusters = population.clusters
        client_count = share.size(options.clients)
        # By default there is one connection per cluster, but a bulk call is for all clusters.
        stream_count = share.size(options.connections) or min(len(clusters), client_count)
        if options.bulk and (replay or not options.connections):
            stream_count = 1
        streams = []
        for i in range(stream_count):
            # Each process starts at a different cluster, so that even a few connections cover every leader.
            cluster = clusters[(i + share.number) % len(clusters)]
            stream_number = i * share.of + share.number  # unique across all processes
            seed = options.stream_seed(stream_number)
            stream_client_count = len(range(i, client_count, stream_count))  # assigned round-robin
            new_client, pace = (
                self._bulk_clients(topology, replay, seed)
                if options.bulk
                else (population.client_factory(cluster, seed), None)
            )
            if options.rate and replay is None:
                rate = options.rate / (options.bulk or 1) * stream_client_count / options.clients
                pace = FixedRate(rate, options.arrivals, f"{options.seed}/{stream_number}")
            streams.append(
                Stream(
                    self._create_connection(f"bench-{stream_number + 1}", stream_client_count),
                    cluster,
                    self,
                    new_client,
                    clients=stream_client_count,
                    retries=options.retries,
                    level=options.level,
                    bound_ms=options.bound_ms if options.consistency == "bounded" else 0,
                    seed=seed,
                )
            )
            streams[-1].pace = pace
        return streams

    def _bulk_clients(
        self, topology: Topology, replay: Transfers | None, seed: int
    ) -> tuple[Callable[[Stream], Client], Pace | None]:
        from consensus.benchmark import bulk_load  # it imports NumPy

        options, pace = self.options, None
        if replay is None:
            source = bulk_load.drawn(topology, options, seed)
        else:
            blocks = replay.blocks(options.bulk, self.share.number, self.share.of)
            schedule, source = bulk_load.replayed(blocks, options.speed)
            pace = Pace(schedule)
        return lambda stream: bulk_load.BulkClient(stream, source, self._errors.put_nowait), pace

    def _open_replay(self) -> Transfers | None:
        path = self.options.replay
        if not path:
            return None
        # Imported here, since other loads do not need NumPy.
        from consensus.benchmark.replay.trace import open_transfers

        transfers = open_transfers(path)
        if not self.share.size(transfers.count):
            raise LoadError(f"replay: {path} has too few transfers for {self.share.of} generators")
        return transfers
