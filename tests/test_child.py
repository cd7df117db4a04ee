"""Calls in a child process."""

import asyncio
import os
import time

import psutil
import pytest

from consensus import child


def tell_pid_and_sleep():
    child.tell(os.getpid())
    time.sleep(600)


async def test_large_arguments_and_results_pass():
    data = bytes(range(256)) * 20_000
    assert await child.run("builtins:bytearray", data) == data


@pytest.mark.parametrize(
    ("call", "kind", "text"),
    [
        (("builtins:int", "x"), ValueError, "invalid literal"),
        (("operator:truediv", 1, 0), child.ChildError, "^ZeroDivisionError.*\nTraceback"),
        (("os:_exit", 3), child.ChildError, "status 3"),
    ],
)
def test_a_failure_is_told_from_a_refusal(call, kind, text):
    with pytest.raises(kind, match=text):
        child.call(*call)


async def test_a_cancelled_call_leaves_no_process():
    pids = asyncio.Queue()
    task = asyncio.create_task(child.run("tests.test_child:tell_pid_and_sleep", on_told=pids.put_nowait))
    pid = await pids.get()
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert not psutil.pid_exists(pid)


async def test_a_slow_call_times_out():
    with pytest.raises(TimeoutError):
        await child.run("time:sleep", 600, timeout_s=0.01)
