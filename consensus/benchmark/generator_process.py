"""A load generator process. It exchanges JSON lines with :mod:`consensus.benchmark.generator_pool`.

The process reads a ``Job``, connects to the bank and reports that it is ready. It then waits for ``Begin``,
runs its share of the load, and reports its operation counts at regular intervals.
"""

from __future__ import annotations

import asyncio
import sys
import time
from typing import Final

import msgspec
import uvloop

from consensus.benchmark.generator import LoadError
from consensus.benchmark.generator_pool import LINE_BYTES_MAX, Begin, GeneratorReport, Job
from consensus.benchmark.load import Load

REPORT_S: Final = 0.25
"""The interval at which this process sends its counts to its parent."""


async def main() -> int:
    stdin = asyncio.StreamReader(limit=LINE_BYTES_MAX)
    await asyncio.get_running_loop().connect_read_pipe(
        lambda: asyncio.StreamReaderProtocol(stdin), sys.stdin.buffer
    )
    line = await stdin.readline()
    if not line:  # the parent closed standard input
        return 0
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
    return 0


async def _measure(load: Load, begin: Begin, stdin: asyncio.StreamReader) -> None:
    """Run the load until the measurement ends or the parent process closes standard input."""
    measure_task = asyncio.ensure_future(load.measure(begin.at_s))
    report_task = asyncio.ensure_future(_report_periodically(load))
    stdin_eof_task = asyncio.ensure_future(stdin.read())
    try:
        await asyncio.wait((measure_task, report_task, stdin_eof_task), return_when=asyncio.FIRST_COMPLETED)
        if measure_task.done():
            window = measure_task.result()
            _send_report(
                GeneratorReport(counts=load.take_tally().counts(), until_s=window.ended_s, window=window)
            )
    finally:
        for task in (measure_task, report_task, stdin_eof_task):
            task.cancel()


async def _report_periodically(load: Load) -> None:
    while True:
        # All processes report at the same ticks of the shared clock, so their counts can be added.
        await asyncio.sleep(REPORT_S - time.monotonic() % REPORT_S)
        if load.measuring:
            _send_report(GeneratorReport(counts=load.take_tally().counts(), until_s=time.monotonic()))


def _send_report(report: GeneratorReport) -> None:
    sys.stdout.buffer.write(msgspec.json.encode(report) + b"\n")
    sys.stdout.buffer.flush()


if __name__ == "__main__":
    try:
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            status = runner.run(main())
    except (LoadError, TimeoutError, BrokenPipeError) as error:
        sys.stderr.write(f"{error}\n")
        status = 1
    sys.exit(status)
