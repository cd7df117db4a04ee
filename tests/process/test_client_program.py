"""The client library and the programs of docs/howto/client.md, on a real bank that fails and restarts."""

import asyncio
import os
import re
import subprocess
import sys
import textwrap
from collections.abc import Iterator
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
from consensus.protocol import topology_file
from consensus.supervisor.launcher import LocalBank
from tests.process.served import ROOT, RunningBank, runbank
from tests.process.small_bank import small_topology

GUIDE_TEXT = (ROOT / "docs" / "howto" / "client.md").read_text(encoding="utf-8")
CODE_BLOCKS = re.findall(r"^```python\n(.*?)^```$", GUIDE_TEXT, re.MULTILINE | re.DOTALL)
PROGRAMS = [block for block in CODE_BLOCKS if "import connect" in block]
CALLS = [
    f"await bank.{call}"
    for cell in re.findall(
        r"^\| (`.*?) \|", GUIDE_TEXT.partition("## Calls")[2].partition("\n## ")[0], re.MULTILINE
    )
    for call in re.findall(r"`(.*?)`", cell)
]
FRAGMENTS = [block for block in CODE_BLOCKS if block not in PROGRAMS]


def run_program(program: str, folder: Path) -> str:
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PAXOS_BANK_")}
    process = subprocess.run(
        [sys.executable, "-c", program],
        cwd=folder, env=environment | {"PYTHONPATH": str(ROOT)}, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert process.returncode == 0, process.stderr
    return process.stdout


@pytest.fixture(scope="module")
def served(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Path, RunningBank]]:
    folder = tmp_path_factory.mktemp("guide")
    topology = small_topology(clusters=2, nodes=1, accounts=1_200, balance=1_000)
    (folder / "nodes.yaml").write_text(topology_file.dump(topology), encoding="utf-8")
    with runbank(folder / "var", "--config", str(folder / "nodes.yaml")) as bank:
        yield folder, bank


def as_program(fragment: str) -> str:
    return (
        "import asyncio\nfrom pathlib import Path\nfrom consensus.client import *\n"
        f"async def main():\n    async with connect() as bank:\n{textwrap.indent(fragment, ' ' * 8)}\n"
        "asyncio.run(main())\n"
    )


@pytest.mark.timeout(180)
@pytest.mark.parametrize("by_url", [False, True], ids=["folder", "url"])
@pytest.mark.parametrize("is_blocking", [False, True], ids=["async", "blocking"])
def test_every_example_of_the_guide(
    served: tuple[Path, RunningBank],
    by_url: bool,
    is_blocking: bool,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """Each example gets a new client, which knows as little of the earlier ones as a new process."""
    folder, bank = served
    monkeypatch.chdir(folder)
    monkeypatch.setenv("PAXOS_BANK_DATA", bank.url if by_url else "var")

    def run(program: str) -> str:
        if is_blocking:
            program = re.sub(r"async |await |asyncio\.run", "", program).replace("asyncio.gather", "print")
        exec(program, {})
        return capsys.readouterr().out.strip()

    balance_before = int(run(PROGRAMS[1]))
    assert f"21: {balance_before - 2}," in run(PROGRAMS[0])
    assert len(CALLS) == 11
    *fragments, save_and_pay, recover = FRAGMENTS
    for fragment in (*CALLS, *fragments):
        run(as_program(fragment))
    run(as_program(save_and_pay))
    assert run(as_program(recover)) == "committed"
    run(as_program(save_and_pay.replace("await bank.transfer", "# killed before")))
    assert run(as_program(recover)) == ("never arrived" if by_url else "aborted")
    if by_url:  # sent again twice, it runs once
        for _ in range(2):
            run(as_program('await bank.transfer(21, 700, 7, tx_id=Path("payment.txt").read_text())'))
    assert int(run(PROGRAMS[1])) == balance_before - (2 + 2 + 3 + 2 + 20 + 2 + 2) - 7 * by_url


async def test_the_first_example_and_an_opened_client_work_inside_an_event_loop(served, monkeypatch):
    """That is where a notebook runs its cells."""
    monkeypatch.setenv("PAXOS_BANK_DATA", str(served[0] / "var"))
    bank = connect().open()
    before = bank.balance(21)
    exec(PROGRAMS[0], {})
    with pytest.raises(ValueError, match="never await"):
        bank.transfer_many([21], [22], [1], deadline_s=30, save=lambda _: asyncio.sleep(0))
    assert bank.balance(21) == before - 2
    bank.close()


CTRL_C_AT_THE_SECOND_BULK = """
import asyncio, itertools, signal, threading
from consensus.client.bulks import bulk_call
from consensus.client import connect

announce, count = bulk_call.Call._announce, itertools.count(1)

async def press(call, flight):
    if next(count) == 2:
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
        await asyncio.Event().wait()
    return await announce(call, flight)

signal.signal(signal.SIGINT, signal.default_int_handler)
bulk_call.BULK_MAX, bulk_call.Call._announce = 10, press
columns = [41] * 30, [42] * 30, [1] * 30
with connect() as bank:
    try:
        bank.transfer_many(*columns, deadline_s=30)
    except KeyboardInterrupt as error:
        assert error.result is bank.interrupted and "resume=" in error.__notes__[0]
    assert bank.interrupted.counts["not_run"] == 1_030 - bank.balance(42)
    result = bank.transfer_many(*columns, deadline_s=30, resume=bank.interrupted.progress)
    print(result.committed, bank.balance(42))
"""


def test_ctrl_c_leaves_a_result_from_which_the_rest_is_paid(served):
    assert run_program(CTRL_C_AT_THE_SECOND_BULK, served[0]) == "30 1030\n"


async def pay_while_leader_is_killed(bank: LocalBank) -> None:
    """Check that no transfer is lost or executed twice when the leader of cluster 1 is killed."""
    async with connect(bank.data_dir) as client:

        async def pay(receiver: int) -> TxResult:
            await asyncio.sleep(receiver / 1_000)  # spreads the transfers over one second
            try:
                return await client.transfer(30, receiver, 1)
            except OutcomeUnknownError as error:
                return await client.resolve(error.result.id)

        payments = asyncio.gather(*(pay(receiver) for receiver in range(100, 1_100)))
        await asyncio.sleep(0.3)
        bank.kill(client.leaders[1])
        committed_count = sum(result.outcome == "committed" for result in await payments)
        assert committed_count
        assert await client.balance(30) == 1_000 - committed_count


@pytest.mark.timeout(180)
async def test_guide_programs_run_and_transfers_survive_a_killed_leader(tmp_path: Path) -> None:
    folder = tmp_path / "var"
    async with LocalBank(small_topology(clusters=1, nodes=3, accounts=1_200, balance=1_000), folder) as bank:
        assert len(PROGRAMS) == 3
        assert "{21: 998, 700: 1002}" in await asyncio.to_thread(run_program, PROGRAMS[0], tmp_path)
        assert await asyncio.to_thread(run_program, PROGRAMS[1], tmp_path) == "998\n"
        await pay_while_leader_is_killed(bank)
    with pytest.raises(UnreachableError, match="no bank runs in"):
        await connect(folder)


async def test_client_survives_a_restart_of_the_bank(tmp_path: Path) -> None:
    """While the bank is stopped, the client raises clear errors. After the restart, it reconnects."""
    topology = small_topology(clusters=1, nodes=1, accounts=30, balance=10)
    bank = LocalBank(topology, tmp_path)
    await bank.start()
    async with connect(tmp_path) as client:
        await client.transfer(1, 2, amount=3)
        await bank.stop()
        with pytest.raises(
            ReadError, match=r"no node of the cluster answered; read again once its nodes run$"
        ):
            await client.balance(1, deadline_s=0.3)
        with pytest.raises(
            RefusedError, match=r"nothing was done, call again once a majority of its nodes runs$"
        ):
            await client.transfer(1, 2, amount=3, deadline_s=0.3)
        with pytest.raises(UnreachableError, match="no bank runs in"):
            await connect(tmp_path)
        pending_transfer = asyncio.create_task(client.transfer(1, 2, amount=3, deadline_s=30))
        pending_connect = asyncio.create_task(connect(tmp_path, timeout_s=30).__aenter__())
        bank = LocalBank(topology, tmp_path)
        await bank.start()
        await (await pending_connect).close()
        assert (await pending_transfer).outcome == "committed"
        assert await client.balance(1) == 4
    await bank.stop()
