"""A site gets the time that it needs on a busy machine; one that hangs ends the start and says why."""

from __future__ import annotations

import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from consensus.supervisor import ports, supervisor
from consensus.supervisor.launcher import LocalBank, StartError
from consensus.supervisor.process import Child
from consensus.supervisor.startup_progress import StartupProgress
from consensus.supervisor.supervisor import Supervisor
from tests.supervisor.conftest import COMPUTE, IDLE_MAX_S
from tests.supervisor.test_supervisor import SITE, make_site
from tests.waiting import until

pytestmark = pytest.mark.process

Make = Callable[..., LocalBank]

HANG = "import time; print('asking the database', flush=True); time.sleep(600)"


async def test_a_site_that_computes_may_take_longer(make_bank: Make, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(supervisor, "_REPORT_EVERY_S", 0.5)
    told: list[str] = []
    bank = make_bank()
    started = Supervisor(bank, make_site(ports.free_ports(1)[0], COMPUTE + SITE), report=told.append)
    await started.start(timeout_s=IDLE_MAX_S)
    assert all(process.child.running and not process.restarts for process in started.processes.values())
    await started.stop()
    lines = [line for line in told if line.startswith("waiting for the site to start: ")]
    assert lines
    assert "s of CPU time" in lines[-1]


async def test_a_site_that_hangs_ends_the_start(make_bank: Make) -> None:
    site = make_site(ports.free_ports(1)[0], HANG)
    with pytest.raises(StartError, match=r"(?s)the site hangs: .*start again; .*asking the database"):
        await Supervisor(make_bank(), site).start(timeout_s=1.0)


async def test_a_site_that_computes_without_end_ends_the_start(
    make_bank: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(supervisor, "SITE_START_CPU_MAX_S", 0.2)
    site = make_site(ports.free_ports(1)[0], "while True: pass")
    with pytest.raises(StartError, match="the site does not finish its start"):
        await Supervisor(make_bank(), site).start()


async def test_a_growing_log_is_headway(tmp_path: Path) -> None:
    program = "import sys; print('one', flush=True); sys.stdin.read(1)"
    child = Child("site", [sys.executable, "-c", program], env={}, cwd=tmp_path, log_path=tmp_path / "log")
    child.spawn()
    progress = StartupProgress(child)
    await until(lambda: child.logged_bytes() > 0, "it has logged a line")
    progress.idle_s()
    before = progress.idle_s()
    with child.log_path.open("a") as log:
        log.write("two\n")
    assert progress.idle_s() < before
    await child.wait()
