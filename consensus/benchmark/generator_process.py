"""A load generator process. It exchanges JSON lines with :mod:`consensus.benchmark.generator_pool`."""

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
    if not line:
        return 0
    job = msgspec.json.decode(line, type=Job)
    load = Load(job.topology, job.secret, job.options, job.share)
    try:
        await load.connect()
        _send(GeneratorReport(ready=True))
        line = await stdin.readline()
        if line:
            await _measure(load, msgspec.json.decode(line, type=Begin), stdin)
    finally:
        await load.close()
    return 0


async def _measure(load: Load, begin: Begin, stdin: asyncio.StreamReader) -> None:
    """Run the load until the measurement ends or the parent process closes standard input."""
    measuring = asyncio.ensure_future(load.measure(begin.at_s))
    reporting = asyncio.ensure_future(_report_periodically(load))
    stdin_closed = asyncio.ensure_future(stdin.read())
    try:
        await asyncio.wait((measuring, reporting, stdin_closed), return_when=asyncio.FIRST_COMPLETED)
        if measuring.done():
            window = measuring.result()
            _send(GeneratorReport(counts=load.take_tally().counts(), until_s=window.ended_s, window=window))
    finally:
        for task in (measuring, reporting, stdin_closed):
            task.cancel()


async def _report_periodically(load: Load) -> None:
    while True:
        # All processes report at the same ticks of the shared clock, so their counts can be added.
        await asyncio.sleep(REPORT_S - time.monotonic() % REPORT_S)
        if load.measuring:
            _send(GeneratorReport(counts=load.take_tally().counts(), until_s=time.monotonic()))


def _send(report: GeneratorReport) -> None:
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
