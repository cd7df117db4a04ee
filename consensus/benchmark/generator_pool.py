"""Runs several load generator processes in parallel, starts them together and adds up their counts.

Run as a program, this module is one such process. It reads a ``Job`` from standard input, connects and
reports that it is ready. After ``Begin``, it runs its share of the load and reports its counts at intervals.
A further line ends its measurement at once. It exits when standard input is closed, so it does not outlive
its parent.
"""

import asyncio
import pickle
import sys
import time
from asyncio.subprocess import PIPE, Process
from typing import Final, Self

import msgspec
import uvloop

from consensus.benchmark.generator import LoadError
from consensus.benchmark.load import Load, Share, Window
from consensus.benchmark.metrics import RunMetrics
from consensus.benchmark.options import BenchOptions
from consensus.protocol.topology import Topology

LINE_BYTES_MAX: Final = 64 << 20
START_DELAY_S: Final = 0.1
"""The processes start this long after the start command is sent, so that all of them receive it in time."""
EXIT_TIMEOUT_S: Final = 5.0

REPORT_S: Final = 0.25


class GeneratorError(Exception): ...


class Job(msgspec.Struct, frozen=True):
    """The first message to a generator process: the bank to connect to, and its part of the load."""

    topology: Topology
    secret: str
    options: BenchOptions
    share: Share


class Begin(msgspec.Struct, frozen=True):
    """The second message to a process: when to start, on the monotonic clock that all processes share."""

    at_s: float


class End(msgspec.Struct, frozen=True):
    """Tells a generator process to send its final report now, without waiting for outstanding answers."""


class GeneratorReport(msgspec.Struct, frozen=True, omit_defaults=True):
    """A message from a generator process.

    Attributes:
        ready: the process has opened its connections.
        tally: the pickled metrics of what finished since the previous report, up to the time ``until_s``.
        window: the period that the process measured. Only its last report has this field.
    """

    ready: bool = False
    tally: bytes = b""
    until_s: float = 0.0
    window: Window | None = None


class GeneratorPool:
    """The processes of one load, as an async context manager. ``tally`` is the sum of their reports."""

    def __init__(self, topology: Topology, secret: str, options: BenchOptions) -> None:
        self.tally = RunMetrics()
        self._jobs = [
            Job(topology, secret, options, Share(number, options.generators))
            for number in range(options.generators)
        ]
        self._reported_until_s = [0.0] * options.generators  # one time per process
        self._windows: dict[int, Window] = {}  # by process, once it has reported its end
        self._processes: list[Process] = []
        self._stderr_tasks: list[asyncio.Task[str]] = []

    async def __aenter__(self) -> Self:
        try:
            for job in self._jobs:
                process = await asyncio.create_subprocess_exec(
                    sys.executable,
                    "-m",
                    "consensus.benchmark.generator_pool",
                    stdin=PIPE,
                    stdout=PIPE,
                    stderr=PIPE,
                    limit=LINE_BYTES_MAX,
                    start_new_session=True,
                )
                self._processes.append(process)
                self._stderr_tasks.append(asyncio.create_task(_last_stderr_line(process)))
                await _send_message(process, job)
        except BaseException:
            await self.__aexit__()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        for process in self._processes:
            assert process.stdin is not None
            process.stdin.close()
        for process in self._processes:
            try:
                await asyncio.wait_for(process.wait(), EXIT_TIMEOUT_S)
            except TimeoutError:
                process.kill()
                await process.wait()
        for stderr_task in self._stderr_tasks:
            stderr_task.cancel()

    async def ready(self) -> None:
        reports = await asyncio.gather(*map(self._next_report, range(len(self._processes))))
        assert all(report.ready for report in reports)

    async def measure(self) -> list[Window]:
        begin = Begin(time.monotonic() + START_DELAY_S)
        for process in self._processes:
            await _send_message(process, begin)
        return await self._all_windows()

    async def end_windows(self) -> list[Window]:
        """End every process's measurement after :meth:`measure` was cancelled, and return their windows.

        A process that was still warming up has no window.
        """
        for process_index, process in enumerate(self._processes):
            if process_index not in self._windows:
                await _send_message(process, End())
        return [window for window in await self._all_windows() if window.began_s]

    async def _all_windows(self) -> list[Window]:
        async with asyncio.TaskGroup() as task_group:
            for process_index in range(len(self._processes)):
                task_group.create_task(self._collect_reports(process_index))
        return [window for _, window in sorted(self._windows.items())]

    @property
    def until_s(self) -> float:
        """The time up to which the counts of all processes are known; 0 before the first reports."""
        return min(self._reported_until_s)

    async def _collect_reports(self, process_index: int) -> None:
        while process_index not in self._windows:
            report = await self._next_report(process_index)
            if report.tally:
                self.tally.add(pickle.loads(report.tally))
                self._reported_until_s[process_index] = report.until_s
            if report.window is not None:
                self._windows[process_index] = report.window

    async def _next_report(self, process_index: int) -> GeneratorReport:
        process = self._processes[process_index]
        assert process.stdout is not None
        line = await process.stdout.readline()
        if not line:
            error = await self._stderr_tasks[process_index]
            raise GeneratorError(f"load generator {process_index + 1} failed: {error or 'without a message'}")
        return msgspec.json.decode(line, type=GeneratorReport)


async def _send_message(process: Process, message: Job | Begin | End) -> None:
    assert process.stdin is not None
    process.stdin.write(msgspec.json.encode(message) + b"\n")
    try:
        await process.stdin.drain()
    except ConnectionError:
        return  # the process has exited; _next_report will raise a GeneratorError


async def _last_stderr_line(process: Process) -> str:
    assert process.stderr is not None
    last = ""
    async for line in process.stderr:
        last = line.decode("utf-8", "replace").strip() or last
    return last


async def main() -> None:
    stdin = asyncio.StreamReader(limit=LINE_BYTES_MAX)
    await asyncio.get_running_loop().connect_read_pipe(
        lambda: asyncio.StreamReaderProtocol(stdin), sys.stdin.buffer
    )
    line = await stdin.readline()
    if not line:  # the parent closed standard input
        return
    job = msgspec.json.decode(line, type=Job)
    load = Load(job.topology, job.secret, job.options, job.share)
    try:
        await load.connect()
        _send_report(GeneratorReport(ready=True))
        line = await stdin.readline()
        if line:
            await _measure(load, msgspec.json.decode(line, type=Begin), stdin)
    finally:
        await load.close()


async def _measure(load: Load, begin: Begin, stdin: asyncio.StreamReader) -> None:
    measure_task = asyncio.ensure_future(load.measure(begin.at_s))
    report_task = asyncio.ensure_future(_report_periodically(load))
    input_task = asyncio.ensure_future(stdin.readline())  # ``End``, or nothing if the parent has gone
    try:
        await asyncio.wait((measure_task, report_task, input_task), return_when=asyncio.FIRST_COMPLETED)
        if measure_task.done() or (input_task.done() and input_task.result()):
            window = measure_task.result() if measure_task.done() else load.end_window()
            _send_tally(load, window.ended_s, window)
    finally:
        for task in (measure_task, report_task, input_task):
            task.cancel()


async def _report_periodically(load: Load) -> None:
    while True:
        # All processes report at the same ticks of the shared clock, so their counts can be added.
        await asyncio.sleep(REPORT_S - time.monotonic() % REPORT_S)
        if load.measuring:
            _send_tally(load, time.monotonic())


def _send_tally(load: Load, until_s: float, window: Window | None = None) -> None:
    _send_report(GeneratorReport(tally=pickle.dumps(load.take_tally()), until_s=until_s, window=window))


def _send_report(report: GeneratorReport) -> None:
    sys.stdout.buffer.write(msgspec.json.encode(report) + b"\n")
    sys.stdout.buffer.flush()


if __name__ == "__main__":
    try:
        uvloop.run(main())
    except (LoadError, TimeoutError, BrokenPipeError) as error:
        sys.exit(str(error))
