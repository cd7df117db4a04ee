"""The supervisor waits for a slow site while it makes progress. A site that hangs aborts the start."""

import math
import sys
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import pytest

from consensus.supervisor import ports, supervisor
from consensus.supervisor.launcher import LocalBank, StartError
from consensus.supervisor.process import Child, StartupProgress
from consensus.supervisor.supervisor import Supervisor
from tests.supervisor.conftest import IDLE_MAX_S, SLOW_START_PROGRAM
from tests.supervisor.test_supervisor import SITE_PROGRAM, make_site
from tests.waiting import until

pytestmark = pytest.mark.process

type MakeBank = Callable[..., LocalBank]

HANGING_PROGRAM = "import time; print('asking the database', flush=True); time.sleep(600)"


async def test_site_that_uses_cpu_may_exceed_the_idle_timeout(
    make_bank: MakeBank, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(supervisor, "_REPORT_EVERY_S", 0.5)
    messages: list[str] = []
    bank = make_bank()
    site_supervisor = Supervisor(
        bank, make_site(ports.free_ports(1)[0], SLOW_START_PROGRAM + SITE_PROGRAM), report=messages.append
    )
    await site_supervisor.start(timeout_s=IDLE_MAX_S)
    assert all(
        process.child.running and not process.restarts for process in site_supervisor.processes.values()
    )
    await site_supervisor.stop()
    waiting_messages = [line for line in messages if line.startswith("waiting for the site to start: ")]
    assert waiting_messages
    assert "s of CPU time" in waiting_messages[-1]


async def test_site_that_hangs_aborts_the_start(make_bank: MakeBank) -> None:
    site = make_site(ports.free_ports(1)[0], HANGING_PROGRAM)
    with pytest.raises(StartError, match=r"(?s)the site hangs: .*start again; .*asking the database"):
        await Supervisor(make_bank(), site).start(timeout_s=1.0)


async def test_site_that_computes_forever_aborts_the_start(
    make_bank: MakeBank, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(supervisor, "SITE_START_CPU_MAX_S", 0.2)
    site = make_site(ports.free_ports(1)[0], "while True: pass")
    with pytest.raises(StartError, match="the site does not finish its start"):
        await Supervisor(make_bank(), site).start()


async def test_growing_log_counts_as_progress(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program = "import sys; print('one', flush=True); sys.stdin.read(1)"
    child = Child("site", [sys.executable, "-c", program], env={}, cwd=tmp_path, log_path=tmp_path / "log")
    child.spawn()
    await until(lambda: child.log_path.read_text().endswith("one\n"), "the child has logged a line")
    now_s = 0.0
    with monkeypatch.context() as patch:
        patch.setattr("consensus.supervisor.process.time", SimpleNamespace(monotonic=lambda: now_s))
        patch.setattr("consensus.supervisor.process.PROGRESS_CPU_MIN_S", math.inf)
        progress = StartupProgress(child)
        progress.idle_s()  # this call notices the first line, which counts as progress
        now_s = 5.0
        assert progress.idle_s() == 5.0
        with child.log_path.open("a") as log:
            log.write("two\n")
        assert progress.idle_s() == 0.0
    await child.wait()
