"""Every path that pays, against everything that makes a caller send its request again.

A test is one row of the table, and runs all paths at once, on separate accounts. The first try pays, but its
caller does not learn that. Then something changes, and the caller repeats. A *cell* is how often the money
has moved, and what the caller was told in the end.
"""

import asyncio
import re
import secrets
import shlex
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from consensus.client import connect
from consensus.supervisor import ports
from tests.process import scaleout
from tests.process.once.callers import (
    AMOUNT,
    CALLERS,
    NO_ANSWER,
    PAID,
    UNKNOWN,
    UNPAID,
    Batch,
    Bulk,
    Caller,
    Form,
    Load,
    Single,
    Upload,
)
from tests.process.once.stage import (
    Stage,
    Visitor,
    add_operator,
    let_in,
    losing_answers,
    running_stage,
    use_postgres,
)
from tests.process.served import ROOT, WAIT_S, until
from tests.process.table.world import BALANCE

type Cells = dict[type[Caller], tuple[int, str]]
LONG_AGO = "'2001-01-01 00:00:00'"


@pytest.fixture(scope="module", params=["sqlite", pytest.param("postgresql", marks=pytest.mark.deep)])
def stage(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stage]:
    has_postgres = request.param == "postgresql"
    if has_postgres:
        pytest.importorskip("psycopg", reason="the extra scaleout is not installed")
    stack, running = (
        AsyncExitStack(),
        running_stage(tmp_path_factory.mktemp("once"), has_postgres=has_postgres),
    )
    with asyncio.Runner() as runner:
        yield runner.run(stack.enter_async_context(running))
        runner.run(stack.aclose())


@pytest.fixture(autouse=True)
def short_deadlines(monkeypatch: pytest.MonkeyPatch) -> None:
    """Callers that get no answer give up sooner."""
    monkeypatch.setattr("consensus.client.site_client.DEADLINE_MS", 2_000)
    monkeypatch.setattr("consensus.client.rest.BULK_TIMEOUT_S", 2.0)


def are_keys_lost(visitor: Visitor) -> bool:
    return visitor.page("/api/lost-keys/").json()["lost"]


@pytest.fixture
def no_false_alarm(stage: Stage) -> Iterator[None]:
    yield
    assert not are_keys_lost(stage.first) and not are_keys_lost(stage.second)


class Row:
    def __init__(self, stage: Stage, folder: Path) -> None:
        self.stage, new_account = stage, stage.world.new_account
        self.callers = [kind(new_account(1), new_account(2), folder) for kind in CALLERS]

    def each(self, call: Callable[[Caller], str]) -> dict[type[Caller], str]:
        with ThreadPoolExecutor(len(self.callers)) as threads:
            return dict(zip(CALLERS, threads.map(call, self.callers), strict=True))

    def times_paid(self) -> list[int]:
        with connect(str(self.stage.world.bank.data_dir)) as bank:
            return [(bank.balance(caller.receiver) - BALANCE) // AMOUNT for caller in self.callers]

    def try_in_vain(self, visitor: Visitor) -> None:
        assert self.each(lambda caller: caller.call(visitor)) == dict.fromkeys(CALLERS, NO_ANSWER)

    def pay_and_lose_the_answers(self, payer: Visitor | None = None) -> None:
        with losing_answers(payer or self.stage.first) as visitor:
            self.try_in_vain(visitor)
        until(lambda: all(self.times_paid()), "every first try has paid")

    def repeat(self, visitor: Visitor) -> Cells:
        def until_answered(caller: Caller) -> str:
            deadline = time.monotonic() + WAIT_S / 2
            while (told := caller.call(visitor)) == NO_ANSWER and time.monotonic() < deadline:
                time.sleep(0.25)
            return told

        told = self.each(until_answered)
        return {kind: (times, told[kind]) for kind, times in zip(CALLERS, self.times_paid(), strict=True)}


@pytest.fixture
def row(stage: Stage, no_false_alarm: None, tmp_path: Path) -> Row:
    return Row(stage, tmp_path)


def everywhere(times: int, told: str) -> Cells:
    return dict.fromkeys(CALLERS, (times, told))


def test_a_lost_answer(stage: Stage, row: Row) -> None:
    row.pay_and_lose_the_answers()
    assert row.repeat(stage.first) == everywhere(1, PAID)


async def test_a_killed_site(stage: Stage, row: Row) -> None:
    """It dies while each payment is prepared, so it has stored the key, but no outcome."""
    world = stage.world
    await world.hold()
    first_tries = asyncio.create_task(asyncio.to_thread(row.each, lambda caller: caller.call(stage.first)))
    try:
        await world.until_locked({caller.sender for caller in row.callers})
        await world.restart_site()
    finally:
        await world.release()
    assert UNPAID not in (await first_tries).values()
    # While the bank's answer is open, load refuses in place of waiting.
    [load] = [caller for caller in row.callers if isinstance(caller, Load)]
    await asyncio.to_thread(until, lambda: load.call(stage.first) == PAID, "load knows that the file is paid")
    assert row.repeat(stage.first) == everywhere(1, PAID)


def test_another_user(stage: Stage, row: Row) -> None:
    """A plain key names no user, so that is a second payment. A file is known to all users."""
    row.pay_and_lose_the_answers()
    plain_keys = dict.fromkeys((Form, Single, Batch, Bulk), (2, PAID))
    cells = row.repeat(add_operator(stage.first, "ann"))
    assert cells == everywhere(1, UNKNOWN) | plain_keys | {Load: (1, PAID)}
    assert row.repeat(stage.first) == everywhere(1, PAID) | plain_keys


def test_another_site(stage: Stage, row: Row) -> None:
    row.pay_and_lose_the_answers()
    assert row.repeat(stage.second) == everywhere(1, PAID if stage.database else UNKNOWN)
    assert row.repeat(stage.first) == everywhere(1, PAID)


def test_two_sites_at_once(stage: Stage, row: Row) -> None:
    """Only the paths with plain keys have their key before the first try."""
    visitors = [stage.first, stage.second] * 3

    def call_everywhere(caller: Caller) -> str:
        count = len(visitors) if isinstance(caller, Form | Single | Batch | Bulk | Upload) else 0
        with ThreadPoolExecutor(len(visitors)) as threads:
            return str(list(threads.map(caller.call, visitors[:count])))

    row.each(call_everywhere)
    assert row.repeat(stage.first) == everywhere(1, PAID)


def test_an_old_key(stage: Stage, row: Row) -> None:
    row.pay_and_lose_the_answers()
    until(lambda: not stage.execute("SELECT 1 FROM ledger_bulk WHERE ended IS NULL"), "the bulks have ended")
    columns = {"claim": "created", "batch": "created", "bulk": "updated"}
    for table, column in columns.items():
        stage.execute(f"UPDATE ledger_{table} SET {column} = {LONG_AGO}")
    old = " UNION ".join(
        f"SELECT 1 FROM ledger_{name} WHERE {columns[name]} = {LONG_AGO}" for name in columns
    )

    def let_other_payments_prune() -> bool:
        for kind in (Batch, Bulk):
            kind(stage.world.new_account(1), stage.world.new_account(2), Path()).call(stage.first)
        return not stage.execute(old)

    until(let_other_payments_prune, "the old answers are deleted")
    assert row.repeat(stage.first) == everywhere(1, UNKNOWN)


async def start_with(stage: Stage, copy: str) -> None:
    stage.put_back(copy)
    await stage.world.site.start()
    await stage.world.ready()


async def repeat_with_another_database(stage: Stage, row: Row, copy: str) -> None:
    """Nothing pays again, and the newest database then answers every repeat."""
    row.pay_and_lose_the_answers()
    until(lambda: not stage.execute("SELECT 1 FROM ledger_bulk WHERE ended IS NULL"), "the bulks have ended")
    await stage.world.site.stop()
    newest = stage.copy_ledger()
    await start_with(stage, copy)
    cells = row.repeat(stage.first)
    statement = stage.first.page(f"/api/accounts/{row.callers[1].sender}/statement/").json()
    await stage.world.site.stop()
    await start_with(stage, newest)
    assert cells == everywhere(1, UNKNOWN) and statement["references_missing"]
    assert row.repeat(stage.first) == everywhere(1, PAID)


async def test_a_lost_database(stage: Stage, row: Row) -> None:
    await repeat_with_another_database(stage, row, stage.copy_ledger(is_empty=True))


async def test_an_older_database(stage: Stage, row: Row, tmp_path: Path) -> None:
    """It knows the sessions in which the lost keys have paid."""
    assert Row(stage, tmp_path).repeat(stage.first) == everywhere(1, PAID)
    await repeat_with_another_database(stage, row, stage.copy_ledger())


def test_a_database_that_goes_back_under_the_running_site(stage: Stage, row: Row, tmp_path: Path) -> None:
    """Once an admin has accepted the loss, new payments are taken again."""
    older = stage.copy_ledger()
    row.pay_and_lose_the_answers()
    until(lambda: not stage.execute("SELECT 1 FROM ledger_bulk WHERE ended IS NULL"), "the bulks have ended")
    stage.put_back(older)
    cells = row.repeat(stage.first)
    assert stage.first.rest("lost-keys/accept/", None, "").json() == {"accepted": True}
    assert cells == everywhere(1, UNKNOWN)
    assert Row(stage, tmp_path).repeat(stage.first) == everywhere(1, PAID)


async def test_a_dead_cluster_holds_up_only_its_own_payers(stage: Stage, no_false_alarm: None) -> None:
    """One of the payers has left that cluster, and the new site has yet to find that out."""
    world = stage.world
    payers = [world.new_account(1), world.new_account(2)]
    assert Single(payers[1], world.new_account(2), Path()).call(stage.first) == PAID
    await world.move(payers[1:], 2, 1)
    world.kill_cluster(2)
    try:
        await world.restart_site()
        for caller in [
            kind(payer, world.new_account(1), Path()) for payer in payers for kind in (Single, Bulk)
        ]:
            until(lambda: caller.call(stage.first) == PAID, "the living cluster pays")  # noqa: B023
    finally:
        world.start_cluster(2)
        await world.ready()


async def restore(stage: Stage) -> None:
    await stage.world.restore()
    await stage.world.ready()
    # A commit from after the restore shows that the site has heard of it.
    probe = Single(stage.world.new_account(1), stage.world.new_account(2), Path())
    until(lambda: probe.call(stage.first) == PAID, "the restored bank pays")


async def test_a_restore_that_keeps_the_payment(stage: Stage, row: Row) -> None:
    row.pay_and_lose_the_answers()
    await stage.world.back_up()
    await restore(stage)
    assert row.repeat(stage.first) == everywhere(1, PAID)


async def test_a_restore_that_undoes_the_payment(stage: Stage, row: Row) -> None:
    """A key tells that, and pays nothing. A file is unpaid again, so load pays it."""
    await stage.world.back_up()
    row.pay_and_lose_the_answers()
    await restore(stage)
    assert row.repeat(stage.first) == everywhere(0, UNPAID) | {Load: (1, PAID)}


async def command(stage: Stage, *arguments: str | Path) -> str:
    """As on several hosts: it knows the sites only from the topology, and has no token."""
    line = [sys.executable, "manage.py", *arguments, "--topology", stage.world.bank.folder.topology_path]
    done = await asyncio.to_thread(
        subprocess.run, line, cwd=ROOT, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0 and "lacks" not in done.stderr and "--only-keys" not in done.stderr, (
        done.stderr
    )
    return done.stdout


@pytest.mark.timeout(300)
@pytest.mark.parametrize("is_postgres_new", [False, pytest.param(True, marks=pytest.mark.deep)])
async def test_a_restore_on_a_new_machine(
    stage: Stage, row: Row, tmp_path: Path, is_postgres_new: bool
) -> None:
    """The bank and the site's database are new. Bob has the id that Cleo had, but not her keys."""
    if is_postgres_new:
        pytest.importorskip("psycopg", reason="the extra scaleout is not installed")
    name = f"cleo-{secrets.token_hex(2)}"
    row.pay_and_lose_the_answers(add_operator(stage.first, name))
    await command(stage, "backup", tmp_path / "backup.zip")
    async with running_stage(tmp_path, has_postgres=is_postgres_new) as new:
        others = [add_operator(new.first, f"bob-{number}") for number in range(len(people_at(stage)))]
        assert name in await command(new, "restore", tmp_path / "backup.zip")
        await new.world.ready()
        row.stage = new
        assert row.repeat(let_in(new.first, name)) == everywhere(1, PAID)
        plain_keys = dict.fromkeys((Form, Single, Batch, Bulk), (2, PAID))
        assert row.repeat(others[-1]) == everywhere(1, UNKNOWN) | plain_keys | {Load: (1, PAID)}


def people_at(stage: Stage) -> list[str]:
    return stage.execute("SELECT username FROM auth_user WHERE username != 'local'")


@pytest.mark.parametrize("forget_keys", [False, True])
async def test_no_keys_count_as_lost_after_a_reset(stage: Stage, row: Row, forget_keys: bool) -> None:
    """Nor after the restore of the backup from before it. Repeats use up ids that are never stored."""
    row.pay_and_lose_the_answers()
    assert row.repeat(stage.first) == everywhere(1, PAID)
    await stage.world.back_up()
    assert stage.first.rest("reset/", {"forget_keys": forget_keys}, "").ok
    assert not are_keys_lost(stage.first)
    await restore(stage)


@pytest.mark.parametrize("name", ["Idempotency_Key", "X_Idempotency_Key"])
def test_a_header_that_the_web_server_would_drop_is_refused(stage: Stage, row: Row, name: str) -> None:
    headers = {"Authorization": f"Token {stage.first.token}", name: secrets.token_hex(8)}
    answer = stage.first.request("POST", "/api/transactions/", json=row.callers[0].transfer, headers=headers)
    assert (answer.status_code, row.times_paid()[0]) == (400, 0)


@pytest.mark.deep
async def test_a_move_to_postgresql_as_the_guide_describes_it(tmp_path: Path) -> None:
    pytest.importorskip("psycopg", reason="the extra scaleout is not installed")
    commands = re.findall(r"^python (-m django .*)", scaleout.DEPLOY_GUIDE.read_text(), re.MULTILINE)
    async with running_stage(tmp_path, has_postgres=False) as stage:
        row, site, ann = Row(stage, tmp_path), stage.world.site, add_operator(stage.first, "ann")
        row.pay_and_lose_the_answers()
        await site.stop()
        with scaleout.postgres(ports.free_ports(1)[0]) as (_, database):
            use_postgres(site, database)
            environment = site._child.env | {"PYTHONPATH": str(ROOT)}
            for command in commands:
                arguments = [sys.executable, *shlex.split(command)]
                await asyncio.to_thread(subprocess.run, arguments, check=True, cwd=tmp_path, env=environment)
            await site.start()
            await stage.world.ready()
            assert row.repeat(stage.first) == everywhere(1, PAID)
            assert Row(stage, tmp_path).repeat(ann) == everywhere(1, PAID)
