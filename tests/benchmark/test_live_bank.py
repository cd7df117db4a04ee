"""Commands with ``--bank`` wait until no other experiment has that bank."""

from __future__ import annotations

import argparse
import asyncio
from pathlib import Path
from typing import Any

import pytest

from consensus.cli import bench_command, scenario_command
from consensus.protocol import topology_file
from consensus.supervisor.experiment_lock import LOCK_HELD_VARIABLE, ExperimentLock, claim


class ReachedError(Exception):
    """The command begins to act on the bank."""


@pytest.mark.parametrize(
    ("command", "first", "arguments"),
    [(bench_command, "measure_load", []), (scenario_command, "site_target", ["kill-the-leader"])],
)
async def test_a_command_begins_when_the_bank_is_free(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    command: Any,
    first: str,
    arguments: list[str],
) -> None:
    def reached(*about: Any) -> None:
        raise ReachedError

    topology = topology_file.generate(clusters=3, nodes=3, accounts=9_000, balance=10)
    monkeypatch.delenv(LOCK_HELD_VARIABLE, raising=False)
    monkeypatch.setattr(command, "running_bank", lambda folder: (topology, "secret"))
    monkeypatch.setattr(command, first, reached)
    parser = argparse.ArgumentParser()
    command.add_arguments(parser)
    options = vars(parser.parse_args([*arguments, "--bank", str(tmp_path)]))
    held = claim(tmp_path, {"what": "test set", "title": "Test set mine.csv", "path": "/testsets/1/"})
    assert isinstance(held, ExperimentLock)
    running = asyncio.create_task(command._main(options))
    said = ""
    async with asyncio.timeout(20):
        while "Test set mine.csv is using the bank" not in said:
            await asyncio.sleep(0.01)
            said += capsys.readouterr().err
    assert not running.done()
    held.release()
    with pytest.raises(ReachedError):
        await asyncio.wait_for(running, 20)
