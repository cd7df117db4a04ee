"""A node's disk and the threads that write to it. The files are real; the time that a sync takes is not.

A thread is a greenlet, which gives way to the loop where the real one would block.
"""

import asyncio
import os
from collections import deque

from greenlet import getcurrent, greenlet

from consensus.storage.files import Files
from tests.virtual.loop import current_process


class Thread(greenlet):
    def __init__(self, target, args=(), name="", daemon=True):
        super().__init__(lambda: target(*args))
        self._process = current_process.get()
        self._loop = asyncio.get_running_loop()
        self.gr_context = self._process.context.copy()

    def start(self):
        self._process.at_kill.append(self._end)
        self.wake()

    def wake(self, after_s=0):
        self._loop.call_later(after_s, self._continue)

    def block(self):
        self.parent.switch()

    def _continue(self):
        if not self.dead:
            self.parent = getcurrent()
            self.switch()

    def _end(self):
        if not self.dead:
            self.parent = getcurrent()
            self.throw()

    def join(self, timeout=None):
        """Time cannot pass while the loop blocks, so the thread does the rest of its work at once."""
        while not self.dead:
            self._continue()

    def is_alive(self):
        return not self.dead


class Queue:
    """A ``SimpleQueue`` with one reader. ``delay_s`` passes before the reader wakes up."""

    def __init__(self, delay_s=0):
        self._items = deque()
        self._reader = None
        self._delay_s = delay_s

    def put(self, item):
        self._items.append(item)
        if self._reader is not None:
            self._reader.wake(self._delay_s)
            self._reader = None

    def get(self):
        while not self._items:
            self._reader = getcurrent()
            self._reader.block()
        return self._items.popleft()

    def empty(self):
        return not self._items


class Disk(Files):
    """A write to the journal takes up to ``sync_s``, and may be lost meanwhile. Other syncs are instant."""

    def __init__(self, platter, random, sync_s):
        self.sync_s = sync_s
        self._platter, self._random = platter, random
        self._loop = asyncio.get_running_loop()
        self._process = current_process.get()
        self._process.at_kill.append(self._end)
        self._open_files = set()
        self._last_write = None
        self._synced_at_s = 0

    def write_durably(self, fd, data, offset):
        self.write(fd, data, offset)
        self._platter.write(fd, data, offset)
        span_s = self.sync_s * self._random.uniform(0.5, 1)
        self._last_write, self._synced_at_s = (fd, offset, len(data)), self._loop.now + span_s
        if isinstance(thread := getcurrent(), Thread):
            thread.wake(span_s)
            thread.block()
        else:
            self._process.pause(span_s)

    def interrupt_write(self):
        if self._loop.now < self._synced_at_s:
            fd, offset, size = self._last_write
            self._platter.write(fd, bytes(size), offset)

    def _end(self):
        self.interrupt_write()
        while self._open_files:
            os.close(self._open_files.pop())

    def open(self, path):
        fd = super().open(path)
        self._open_files.add(fd)
        return fd

    def write(self, fd, data, offset):
        assert fd in self._open_files
        super().write(fd, data, offset)

    def close(self, fd):
        self._open_files.remove(fd)
        if self._last_write and self._last_write[0] == fd:
            self._synced_at_s = 0
        super().close(fd)
