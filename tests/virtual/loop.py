"""An event loop whose clock jumps to the next timer, and the processes that share it."""

import asyncio
import contextvars
import itertools
from collections import deque
from heapq import heappop, heappush

TURN_S = 1e-6
"""What a turn of the loop costs. Without it, code that polls the clock would never end."""
current_process = contextvars.ContextVar("process")


class Halted(asyncio.CancelledError):
    """Ends the callback in whose middle a process has died. As a cancellation, it is nobody's error."""


class Process:
    """Owns every callback that its tasks schedule. While it is paused or dead, these do not run."""

    def __init__(self, loop, name):
        self.name = name
        self.is_dead = False
        self.at_kill = []
        self.before_sync = lambda: None
        self.signal_handlers = {}
        self.context = contextvars.Context()
        self.context.run(current_process.set, self)
        self.pauses = 0
        self.held = []
        self._loop = loop
        loop.processes.append(self)

    def spawn(self, coroutine):
        return self._loop.create_task(coroutine, context=self.context.copy())

    def pause(self, span_s):
        self.pauses += 1
        self._loop.call_later(span_s, self._resume, context=self._loop.kernel.context)

    def _resume(self):
        self.pauses -= 1
        if self.pauses <= 0:
            self.release()

    def release(self):
        self._loop.ready.extendleft(reversed(self.held))
        self.pauses, self.held = 0, []

    def kill(self):
        """As with SIGKILL, no ``finally`` clause runs, and the tasks never end."""
        self.is_dead = True
        self.pauses += 1
        while self.at_kill:
            self.at_kill.pop()()


class Handle:
    __slots__ = ("arguments", "callback", "context")

    def __init__(self, callback, arguments, context):
        self.callback, self.arguments = callback, arguments
        self.context = contextvars.copy_context() if context is None else context

    def cancel(self):
        self.callback = self.arguments = None


class Task(asyncio.Task):
    """Has a hash that is the same in every run, because asyncio iterates over sets of tasks."""

    def __init__(self, number, coroutine, **options):
        self._number = number
        super().__init__(coroutine, **options)

    def __hash__(self):
        return self._number


class Loop(asyncio.AbstractEventLoop):
    """An exception in a callback ends the run."""

    def __init__(self):
        self.now = 1_000.0
        self.ready = deque()
        self.processes = []
        self.kernel = Process(self, "kernel")
        self._timers = []
        self._numbers = itertools.count()
        self._tasks = {}
        self._errors = []

    def run(self, coroutine, limit_s):
        asyncio._set_running_loop(self)
        try:
            main = Process(self, "main").spawn(coroutine)
            end_s = self.now + limit_s
            while not main.done() and not self._errors:
                if self.now > end_s or not (self.ready or self._timers):
                    raise AssertionError(f"no end after {limit_s} s: {self._describe_tasks()}")
                self._turn()
            if self._errors:
                raise self._errors[0]
            return main.result()
        finally:
            self._unwind()
            asyncio._set_running_loop(None)

    def fail(self, error):
        self._errors.append(error)

    def _turn(self):
        ready, timers = self.ready, self._timers
        self.now += TURN_S
        if timers and not ready:
            self.now = max(self.now, timers[0][0])
        while timers and timers[0][0] <= self.now:
            ready.append(heappop(timers)[2])
        for _ in range(len(ready)):
            handle = ready.popleft()
            if handle.callback is None:
                continue
            process = handle.context.get(current_process, self.kernel)
            if process.pauses:
                process.held.append(handle)
                continue
            try:
                handle.context.run(handle.callback, *handle.arguments)
            except Halted:
                continue
            except Exception as error:
                self.fail(error)

    def _describe_tasks(self):
        return sorted({task.get_coro().__qualname__ for task in self._tasks})

    def _unwind(self):
        """End all tasks, also of dead processes, or the garbage collector would do so in a later test."""
        for process in self.processes:
            process.kill()
        while self._tasks:
            self._timers.clear()
            for process in self.processes:
                process.release()
            for _ in range(3):  # a task that is cancelled before its first step leaves a warning
                self._turn()
            for task in list(self._tasks):
                task.cancel()

    # --- what asyncio and the bank ask of a loop; network.py adds the connections ---

    def time(self):
        return self.now

    def call_soon(self, callback, *arguments, context=None):
        handle = Handle(callback, arguments, context)
        self.ready.append(handle)
        return handle

    call_soon_threadsafe = call_soon

    def call_at(self, when, callback, *arguments, context=None):
        handle = Handle(callback, arguments, context)
        heappush(self._timers, (when, next(self._numbers), handle))
        return handle

    def call_later(self, delay, callback, *arguments, context=None):
        return self.call_at(self.now + delay, callback, *arguments, context=context)

    def create_future(self):
        return asyncio.Future(loop=self)

    def create_task(self, coroutine, **options):
        task = Task(next(self._numbers), coroutine, loop=self, **options)
        self._tasks[task] = None
        task.add_done_callback(self._tasks.pop, context=self.kernel.context)
        return task

    async def run_in_executor(self, executor, function, *arguments):
        await asyncio.sleep(0)
        return function(*arguments)

    def add_signal_handler(self, number, callback):
        current_process.get().signal_handlers[number] = callback

    def call_exception_handler(self, context):
        self.fail(context.get("exception") or AssertionError(context["message"]))

    def get_debug(self):
        return False

    def is_closed(self):
        return False
