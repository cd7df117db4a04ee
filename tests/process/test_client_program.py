"""The programs of docs/howto/client.md on a real bank, whose leader dies and which is started again."""

from __future__ import annotations

import asyncio
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from consensus.client import (
    OutcomeUnknownError,
    ReadError,
    RefusedError,
    TxResult,
    UnreachableError,
    connect,
)
from consensus.supervisor.launcher import LocalBank
from tests.process.served import ROOT
from tests.process.small_bank import small_topology

TEXT = (ROOT / "docs" / "howto" / "client.md").read_text(encoding="utf-8")
BLOCKS = re.findall(r"^```python\n(.*?)^```$", TEXT, re.MULTILINE | re.DOTALL)
PROGRAMS = [block for block in BLOCKS if "import connect" in block]


def run(program: str, folder: Path) -> str:
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PAXOS_BANK_")}
    done = subprocess.run(
        [sys.executable, "-c", program],
        cwd=folder, env=environment | {"PYTHONPATH": str(ROOT)}, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr
    return done.stdout


async def pay_while_leaders_die(nodes: LocalBank) -> None:
    """No transfer is lost or doubled, whatever becomes of the leader of cluster 1."""
    async with connect(nodes.data_dir) as bank:

        async def pay(to: int) -> TxResult:
            await asyncio.sleep(to / 1_000)
            try:
                return await bank.transfer(30, to, 1)
            except OutcomeUnknownError as error:
                return await bank.resolve(error.result.id)

        payments = asyncio.gather(*(pay(to) for to in range(100, 1_100)))
        await asyncio.sleep(0.3)
        nodes.kill(bank.leaders[1])
        committed = sum(result.outcome == "committed" for result in await payments)
        assert committed
        assert await bank.balance(30) == 1_000 - committed


@pytest.mark.timeout(180)
async def test_programs_on_a_bank(tmp_path: Path) -> None:
    folder = tmp_path / "var"
    async with LocalBank(small_topology(1, 3, 1_200, 1_000), folder) as bank:
        assert len(PROGRAMS) == 2
        assert "{21: 998, 700: 1002}" in await asyncio.to_thread(run, PROGRAMS[0], tmp_path)
        assert await asyncio.to_thread(run, PROGRAMS[1], tmp_path) == "998\n"
        await pay_while_leaders_die(bank)
    with pytest.raises(UnreachableError, match="no bank runs in"):
        await connect(folder)


async def test_a_client_outlives_its_bank(tmp_path: Path) -> None:
    """The bank stops, which the client says, and starts again, which the client finds out."""
    topology = small_topology(1, 1, 30, 10)
    bank = LocalBank(topology, tmp_path)
    await bank.start()
    async with connect(tmp_path) as client:
        await client.transfer(1, 2, amount=3)
        await bank.stop()
        with pytest.raises(
            ReadError, match=r"no node of the cluster answered; read again once its nodes run$"
        ):
            await client.balance(1, deadline_s=0.3)
        with pytest.raises(RefusedError, match=r"nothing was done, call again once its nodes run$"):
            await client.transfer(1, 2, amount=3, deadline_s=0.3)
        with pytest.raises(UnreachableError, match="no bank runs in"):
            await connect(tmp_path)
        waiting = asyncio.create_task(client.transfer(1, 2, amount=3, deadline_s=30))
        early = asyncio.create_task(connect(tmp_path, timeout_s=30).__aenter__())
        bank = LocalBank(topology, tmp_path)
        await bank.start()
        await (await early).close()
        assert (await waiting).outcome == "committed"
        assert await client.balance(1) == 4
    await bank.stop()
