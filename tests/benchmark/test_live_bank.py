"""A command with ``--bank`` waits until no other experiment is using that bank."""

import argparse
import asyncio
from pathlib import Path
from typing import Any

import pytest

from consensus.cli import scenario as scenario_command
from consensus.cli.bench import main as bench_command
from consensus.protocol import topology_file
from consensus.supervisor.experiment_lock import LOCK_HELD_VARIABLE, ExperimentLock, claim


class CommandStartedError(Exception):
    """Raised by a stub to show that the command has started to act on the bank."""


@pytest.mark.parametrize(
    ("command", "first_action", "arguments"),
    [(bench_command, "measure_load", []), (scenario_command, "site_target", ["kill-the-leader"])],
)
async def test_command_waits_until_the_bank_is_free(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    command: Any,
    first_action: str,
    arguments: list[str],
) -> None:
    def raise_started(*args: Any) -> None:
        raise CommandStartedError

    topology = topology_file.generate(clusters=3, nodes=3, accounts=9_000, balance=10)
    monkeypatch.delenv(LOCK_HELD_VARIABLE, raising=False)
    monkeypatch.setattr(command, "running_bank", lambda folder: (topology, "secret"))
    monkeypatch.setattr(command, first_action, raise_started)
    parser = argparse.ArgumentParser()
    command.add_arguments(parser)
    options = vars(parser.parse_args([*arguments, "--bank", str(tmp_path)]))
    lock = claim(tmp_path, {"what": "test set", "title": "Test set mine.csv", "path": "/testsets/1/"})
    assert isinstance(lock, ExperimentLock)
    command_task = asyncio.create_task(command._main(options))
    stderr_text = ""
    async with asyncio.timeout(20):
        while "Test set mine.csv is using the bank" not in stderr_text:
            await asyncio.sleep(0.01)
            stderr_text += capsys.readouterr().err
    assert not command_task.done()
    assert ("A benchmark can push" in stderr_text) == (command is bench_command)
    assert f"history FILE --bank {tmp_path}`" in stderr_text
    lock.release()
    with pytest.raises(CommandStartedError):
        await asyncio.wait_for(command_task, 20)
