"""A child process that logs to a file and is killed when its parent exits."""

import asyncio
import contextlib
import logging
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import BinaryIO, Final, Protocol

import msgspec

from consensus.supervisor.folder import LOG_BYTES_MAX
from consensus.supervisor.process_lifetime import make_die_with_parent_hook

_log = logging.getLogger(__name__)

TAIL_BYTES: Final = 4_096
EXIT_REASON_LINES: Final = 50
LOG_CHECK_S: Final = 10.0
_POLL_S: Final = 0.1
_KILL_WAIT_S: Final = 10.0
PROGRESS_CPU_MIN_S: Final = 0.1
"""This much additional CPU time counts as progress. A process that is only waiting uses less."""
BUSY_SHARE: Final = 0.5
"""The share of a core below which a slow start is blamed on other programs that keep the machine busy.

On an idle machine, a starting process would use a whole core.
"""


class Process(Protocol):
    @property
    def pid(self) -> int: ...
    def poll(self) -> int | None: ...
    def wait(self, timeout: float) -> int: ...
    def send_signal(self, sig: int) -> None: ...


class Child:
    """A process that can be restarted.

    The kernel kills the process when the thread that started it exits, so call :meth:`spawn` on the main
    thread.

    Args:
        command, env, cwd: as in :class:`subprocess.Popen`.
        start: the function that starts the process. It is called with this object and the open log file. The
            default is :func:`start_program`.
    """

    def __init__(
        self,
        name: str,
        command: Sequence[str],
        *,
        env: Mapping[str, str],
        cwd: Path,
        log_path: Path,
        start: Starter | None = None,
    ) -> None:
        self.name = name
        self.command = list(command)
        self.env = dict(env)
        self.cwd = cwd
        self.log_path = log_path
        self.paused = False
        self.started_at = 0.0
        self.start = start
        self._process: Process | None = None
        self._log_start_offset = 0
        self._log_error = ""

    @property
    def pid(self) -> int | None:
        return self._process.pid if self._process is not None and self.running else None

    @property
    def running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    @property
    def exit_status(self) -> int | None:
        """The exit status, negative for a signal. None while the process runs, and before its first start."""
        return None if self._process is None else self._process.poll()

    def spawn(self) -> None:
        """Start the process. Its output is appended to the log, or dropped if the log cannot be opened.

        Raises:
            OSError: the program cannot be started.
        """
        assert not self.running, f"{self.name} runs already"
        with self._open_log() as log:
            self._log_start_offset = log.tell()
            start = self.start or start_program
            self._process = start(self, log)
        self.paused = False
        self.started_at = time.monotonic()

    def _open_log(self) -> BinaryIO:
        """Open the log, rotating it first if it is too long. On any error, open the null device instead."""
        self._log_error = ""
        try:
            self.log_path.parent.mkdir(exist_ok=True)
            if self._is_log_too_long():
                self.log_path.replace(self._old_log_path())
            return self.log_path.open("ab")
        except OSError as error:
            self._log_error = f"no log: {error}"
            return Path(os.devnull).open("ab")

    def _is_log_too_long(self) -> bool:
        return self.log_path.exists() and self.log_path.stat().st_size > LOG_BYTES_MAX

    def _old_log_path(self) -> Path:
        return self.log_path.with_suffix(".log.1")

    async def keep_log_short(self) -> None:
        """Rotate the log while the process runs, until cancelled.

        The process keeps the file open, so it is copied and emptied. A line written in between is lost.
        """
        while True:
            await asyncio.sleep(LOG_CHECK_S)
            try:
                if self._is_log_too_long():
                    await asyncio.to_thread(shutil.copyfile, self.log_path, self._old_log_path())
                    os.truncate(self.log_path, 0)
                    self._log_start_offset = 0
            except OSError as error:
                _log.warning("%s cannot be rotated: %s", self.log_path, error)

    def signal(self, number: int) -> None:
        if self._process is not None:
            self._process.send_signal(number)

    def kill(self) -> None:
        """Kill the process with SIGKILL, and wait until it has exited, so that its port and files are free.

        Raises:
            TimeoutError: the process is stuck in I/O. It will exit when the disk or network drive responds.
        """
        self.paused = False
        if self._process is None:
            return
        self._process.send_signal(signal.SIGKILL)
        try:
            self._process.wait(_KILL_WAIT_S)
        except subprocess.TimeoutExpired as error:
            raise TimeoutError(
                f"{self.name} (process {self._process.pid}) was killed but still exists after "
                f"{_KILL_WAIT_S:g} s: it waits for a disk or a network drive that does not respond"
            ) from error

    def pause(self) -> None:
        self.signal(signal.SIGSTOP)
        self.paused = self.running

    def resume(self) -> None:
        self.signal(signal.SIGCONT)
        self.paused = False

    async def wait(self) -> int:
        process = self._process
        assert process is not None, f"{self.name} was never started"
        try:
            pidfd = os.pidfd_open(process.pid)
        except AttributeError, OSError:  # the system lacks pidfd_open, or the process has exited
            while (status := process.poll()) is None:  # noqa: ASYNC110  (there is no event to wait for)
                await asyncio.sleep(_POLL_S)
            return status
        loop = asyncio.get_running_loop()
        exit_event = asyncio.Event()
        loop.add_reader(pidfd, exit_event.set)
        try:
            while (status := process.poll()) is None:
                await exit_event.wait()
                exit_event.clear()
        finally:
            loop.remove_reader(pidfd)
            os.close(pidfd)
        return status

    async def stop(self, timeout_s: float) -> None:
        """Stop the process with SIGTERM. If it still runs after ``timeout_s``, send SIGKILL.

        After SIGKILL, this method waits at most ten more seconds. A process that is stuck in I/O may still
        exist when it returns.
        """
        if not self.running:
            return
        self.signal(signal.SIGTERM)
        self.resume()  # a suspended process cannot handle SIGTERM
        try:
            await asyncio.wait_for(self.wait(), timeout_s)
        except TimeoutError:
            self.signal(signal.SIGKILL)
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self.wait(), _KILL_WAIT_S)

    def tail(self, lines: int = 12) -> str:
        """The last lines of the log since the last start, or the reason why there is no log."""
        if self._log_error:
            return self._log_error
        try:
            with self.log_path.open("rb") as log:
                size = log.seek(0, os.SEEK_END)
                log.seek(max(self._log_start_offset, size - TAIL_BYTES))
                text = log.read(TAIL_BYTES).decode(errors="replace")
        except OSError:
            return ""
        return "\n".join(text.splitlines()[-lines:])

    def exit_reason_from_log(self) -> str:
        """The likely reason for the exit, taken from the log; "" if the log shows none.

        Regular log entries are JSON objects. The reason is the last line that is either an entry of level
        "error" or "critical", or plain text such as the end of a traceback.
        """
        for line in reversed(self.tail(EXIT_REASON_LINES).splitlines()):
            try:
                entry = msgspec.json.decode(line)
            except msgspec.DecodeError:
                entry = None
            if not isinstance(entry, dict):
                if line.strip():
                    return line.strip()
            elif entry.get("level") in ("error", "critical"):
                return str(entry.get("event", ""))
        return ""

    def logged_bytes(self) -> int:
        try:
            return self.log_path.stat().st_size - self._log_start_offset
        except OSError:
            return 0

    def describe_exit(self) -> str:
        status = self.exit_status
        if status is None:
            return "has not ended"
        if status < 0:
            return f"was ended by {signal.Signals(-status).name}"
        return f"stopped with status {status}"


type Starter = Callable[[Child, BinaryIO], Process]


def start_program(child: Child, log: BinaryIO, stdin: int = subprocess.DEVNULL) -> Process:
    """Run the child's command line in a new process, with its output going to ``log``.

    Raises:
        OSError: the program does not exist, or the system cannot create another process.
    """
    return subprocess.Popen(
        child.command,
        stdin=stdin,
        stdout=log,
        stderr=subprocess.STDOUT,
        env=child.env,
        cwd=child.cwd,
        # A new session does not receive the terminal's Ctrl-C. Also, Linux shares CPU time equally among
        # sessions. If the nodes shared one session, together they would get no more CPU time than one busy
        # browser.
        start_new_session=True,
        # This hook makes the child die with this process. It takes no lock, so it is safe despite threads.
        preexec_fn=make_die_with_parent_hook(),  # noqa: PLW1509
    )


class StartupProgress:
    """Watches a starting process, which makes progress if it uses CPU time or its log grows.

    A fixed timeout would also expire on a machine that is merely slow.
    """

    def __init__(self, child: Child) -> None:
        self.cpu_time_s = 0.0
        self._child = child
        self._started_at = self._last_progress_at = time.monotonic()
        self._cpu_s_at_last_progress = 0.0
        self._log_bytes_at_last_progress = 0

    def idle_s(self) -> float:
        self.cpu_time_s = max(self.cpu_time_s, _read_cpu_time_s(self._child))
        log_bytes = self._child.logged_bytes()
        has_used_cpu = self.cpu_time_s - self._cpu_s_at_last_progress >= PROGRESS_CPU_MIN_S
        if has_used_cpu or log_bytes != self._log_bytes_at_last_progress:
            self._last_progress_at = time.monotonic()
            self._cpu_s_at_last_progress = self.cpu_time_s
            self._log_bytes_at_last_progress = log_bytes
        return time.monotonic() - self._last_progress_at

    def describe(self) -> str:
        elapsed_s = time.monotonic() - self._started_at
        text = f"{elapsed_s:.0f} s, {self.cpu_time_s:.1f} s of CPU time"
        if self.cpu_time_s < BUSY_SHARE * elapsed_s:
            return f"{text}; other programs keep this machine busy"
        return text


def _read_cpu_time_s(child: Child) -> float:
    # Imported here, because the process from which all nodes are forked imports this module. A top-level
    # import would load psutil into every node.
    import psutil

    try:
        times = psutil.Process(child.pid).cpu_times() if child.pid is not None else None
    except psutil.Error:
        return 0.0
    return 0.0 if times is None else float(times.user + times.system)


type Report = Callable[[str], None]


def never_raising(report: Report | None) -> Report:
    """Wrap ``report`` so that it never raises.

    If ``report`` fails, for example because of a full disk or a closed pipe, the line is logged instead. If
    ``report`` is None, all lines are dropped.
    """

    def safe_report(text: str) -> None:
        if report is None:
            return
        try:
            report(text)
        except Exception as error:
            _log.warning("%s (not delivered: %s)", text, error)

    return safe_report
