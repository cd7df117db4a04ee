"""The history that clients record while the leaders of a real bank are killed is strictly serializable."""

import asyncio
from pathlib import Path
from random import Random

import msgspec
import pytest

from consensus.client.bank import BankClient
from consensus.supervisor.launcher import LocalBank
from consensus.verification.checker.history import AccountState, parse, write
from consensus.verification.checker.judge import judge
from consensus.verification.nemesis.recorder import Recorder
from tests.process.load import leader_of

BALANCE = 1_000
CLIENTS = 20


@pytest.mark.deep
async def test_history_is_strictly_serializable_while_leaders_are_killed(
    bank: LocalBank, tmp_path: Path
) -> None:
    accounts = list(range(1, bank.topology.accounts + 1))
    async with BankClient(bank.topology, bank.secret, name="recorder") as client:
        assert await client.ready()
        recorder = Recorder(client, dict.fromkeys(accounts, BALANCE))
        stop = asyncio.Event()

        async def run_client(random: Random) -> None:
            while not stop.is_set():
                if random.random() < 0.3:
                    await recorder.read([random.choice(accounts)])
                else:
                    await recorder.transfer(*random.sample(accounts, 2), random.randint(1, 400))

        async def wait_for_events(count: int) -> None:
            goal = len(recorder.events) + count
            while len(recorder.events) < goal:  # noqa: ASYNC110  (the test's timeout ends the wait)
                await asyncio.sleep(0.01)

        tasks = [asyncio.create_task(run_client(Random(seed))) for seed in range(CLIENTS)]
        await wait_for_events(300)
        for cluster in (1, 2, 3):
            leader = await leader_of(bank, cluster)
            bank.kill(leader)
            await wait_for_events(300)
            bank.restart(leader)
        await bank.wait_ready()
        await wait_for_events(300)
        stop.set()
        await asyncio.gather(*tasks)
        for account in accounts:
            assert await recorder.read([account])
    path = tmp_path / "history"
    write(path, recorder.events)
    verdict = judge(parse(path.read_bytes().splitlines()))
    assert verdict.ok, "\n".join(verdict.text_lines())
    assert verdict.outcomes["ok"] > 300
    # The checker must be able to fail: give the last read a wrong version.
    corrupted_events = list(recorder.events)
    last_event = corrupted_events[-1]
    wrong_versions = {
        account: AccountState(state.version + 1, state.balance)
        for account, state in last_event.accounts.items()
    }
    corrupted_events[-1] = msgspec.structs.replace(last_event, accounts=wrong_versions)
    write(path, corrupted_events)
    assert not judge(parse(path.read_bytes().splitlines())).ok
