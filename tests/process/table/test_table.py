"""Everything that reports or moves money, against everything that changes the bank under it.

For each change, every payer pays before it, during it and after it. "During" is forced: the first two
clusters are held apart until each payer has a prepared transaction. The oracle is one sentence: the answers
explain the balances and the statements exactly. It is asked of all payers so far, so a later change also
tests earlier ones.

Some faults need several changes with no question in between. The *sequences* draw those from a seed.
"""

import asyncio
import itertools
import os
import random
import secrets
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.process.table.payers import PAID, PAYERS, UNKNOWN, InBulk, Payer, SingleOnThePage, SingleOverRest
from tests.process.table.world import ACCOUNTS, BALANCE, World, eventually, running_world
from tests.sweeps import sweep

DATABASE_AWAY_S = 22
"""Longer than a bulk request waits before it answers."""


class Table:
    def __init__(self, world: World, *, redistributes: bool, seed: str = "") -> None:
        self.world, self.redistributes, self.random = world, redistributes, random.Random(seed)
        self.payers: list[Payer] = []
        self.first_attempts: list[asyncio.Task[None]] = []
        self.next_plan: tuple[str, int] | None = None
        self.runs: list[tuple[str, int, int]] = []
        """A redistribution's id, the account that it moves from cluster 1 to 2, and the restores before."""

    def _start(self, moment: str) -> list[Payer]:
        payers = [kind(self.world, moment) for kind in PAYERS]
        self.payers += payers
        self.first_attempts += [asyncio.create_task(asyncio.to_thread(payer.send)) for payer in payers]
        return payers

    async def answered(self) -> None:
        await asyncio.gather(*self.first_attempts)

    async def pay(self, moment: str) -> None:
        self._start(moment)
        await self.answered()
        if self.redistributes:
            await self._ended(await self._redistribute())

    async def begin_to_pay(self) -> list[Payer]:
        """Returns when every payer is waiting for cluster 2, and its second transfer, if any, has run."""
        if self.redistributes:
            await self._redistribute()
        payers = self._start("during")
        await self.world.until_locked({payer.transfers[0][0] for payer in payers})

        async def check_local_rows() -> None:
            amounts = {payer.transfers[1][1]: payer.transfers[1][2] for payer in payers if payer.routes[1:]}
            balances = await asyncio.to_thread(self.world.by_folder.balances, amounts)
            assert balances == {account: BALANCE + amount for account, amount in amounts.items()}

        await eventually(check_local_rows)
        return payers

    # --- redistributions -------------------------------------------------------------------------

    async def _post(self, path: str, **options: Any) -> Any:
        return await asyncio.to_thread(self.world.rest, "POST", path, **options)

    async def plan(self) -> tuple[str, int]:
        """A plan of one move. The traffic by which it is judged leaves the balances as they are."""
        account, other = self.world.new_account(1), self.world.new_account(1)
        clusters = {row["id"]: row["cluster"] for row in await eventually(self.world.accounts)} | {account: 2}
        text = "".join(f"{clusters[each] - 1}\n" for each in range(1, ACCOUNTS + 1))

        async def upload() -> str:
            for pair in [(account, other), (other, account)] * 20:
                await asyncio.to_thread(self.world.by_folder.transfer, *pair, 1)
            answer = await self._post(
                "redistributions/partition/", data=text, headers={"Content-Type": "text/plain"}
            )
            assert answer.ok and answer.json()["status"] == "planned", answer.text
            return answer.json()["id"]

        return await eventually(upload), account

    async def _redistribute(self) -> str:
        run, account = self.next_plan or await self.plan()
        self.next_plan = None
        answer = await self._post(f"redistributions/{run}/apply/")
        assert answer.status_code in (200, 202, 409, 503), answer.text
        self.runs.append((run, account, self.world.restores))
        return run

    async def _ended(self, run: str) -> dict[str, Any]:
        async def check() -> dict[str, Any]:
            body = await self.world.get(f"redistributions/{run}/")
            assert body["status"] not in ("running", "paused"), body["reason"]
            return body

        return await eventually(check)

    async def _check_redistributions(self) -> None:
        """A run that is done has moved its account, and taking it back brings that home or is refused."""
        ends = [await self._ended(run) for run, _, _ in self.runs]
        for (run, account, restores), end in zip(self.runs, ends, strict=True):
            is_done = end["status"] == "done"
            cluster = (await self.world.get(f"accounts/{account}/"))["cluster"]
            is_current = restores == self.world.restores
            assert not is_current or cluster == (2 if is_done else 1)
            answer = await self._post(f"redistributions/{run}/rollback/")
            assert answer.ok == (is_current and is_done), answer.text
            if answer.ok:
                assert (await self._ended(answer.json()["id"]))["status"] == "done"
                cluster = 1
            assert (await self.world.get(f"accounts/{account}/"))["cluster"] == cluster

    # --- the oracle ------------------------------------------------------------------------------

    async def settle(self) -> dict[Payer, list[str]]:
        """Ask until nothing is unknown. Unless the bank has gone back, a bulk must then be paid in full."""
        await self.answered()
        await self.world.ready()
        statuses: dict[Payer, list[str]] = {}

        def is_open(payer: Payer) -> bool:
            must_complete = isinstance(payer, InBulk) and payer.restores_before == self.world.restores
            found = statuses.get(payer, [UNKNOWN])
            return UNKNOWN in found or (must_complete and "not_run" in found)

        async def ask() -> None:
            asked = list(filter(is_open, self.payers))
            answers = await asyncio.gather(*(asyncio.to_thread(payer.ask) for payer in asked))
            statuses.update(zip(asked, answers, strict=True))
            assert not {payer: statuses[payer] for payer in asked if is_open(payer)}, "these never end"

        await eventually(ask)
        return statuses

    async def check(self) -> None:
        world, statuses = self.world, await self.settle()
        balances = await asyncio.to_thread(world.by_folder.balances, range(1, ACCOUNTS + 1))
        told = dict.fromkeys(balances, BALANCE)
        for payer in self.payers:
            for (sender, receiver, amount), status in zip(payer.transfers, statuses[payer], strict=True):
                told[sender] -= amount * (status == PAID)
                told[receiver] += amount * (status == PAID)
                assert told[sender] == balances[sender], f"{payer} was told {statuses[payer]}"
        assert told == balances
        await self._check_reports(balances)
        for payer in self.payers:
            await asyncio.to_thread(self._check_statements, payer, statuses[payer])
        await self._check_redistributions()
        self.runs.clear()

    def _check_statements(self, payer: Payer, statuses: list[str]) -> None:
        """Both parties have the line of a paid transfer, unless a restore has brought it forward."""
        for (sender, receiver, amount), status in zip(payer.transfers, statuses, strict=True):
            for account, partner, change in ((sender, receiver, -amount), (receiver, sender, amount)):
                statement = self.world.by_folder.statement(account)
                found = [(line.partner, line.amount) for line in statement.results]
                if payer.restores_before != self.world.restores:
                    found += [(partner, gap.amount) for gap in statement.gaps if gap.cause == "restore"]
                assert found == [(partner, change)] * (status == PAID), f"{payer}: {statement}"
                assert len(statement.results) + len(statement.gaps) == len(found), f"{payer}: {statement}"

    async def _check_reports(self, balances: dict[int, int]) -> None:
        world = self.world

        async def check_lists_and_sums() -> None:  # a list may lag behind, and is refused during a move
            listed, audit = await world.accounts(), await world.get("audit/")
            assert len(listed) == ACCOUNTS, "the list of accounts is not whole"
            assert {row["id"]: row["balance"] for row in listed} == balances
            assert {row["id"]: row["balance"] for row in audit["accounts"]} == balances
            assert await world.get("accounts/summary/") == {
                "count": ACCOUNTS,
                "min": min(balances.values()),
                "max": max(balances.values()),
                "total": ACCOUNTS * BALANCE,
            }

        await eventually(check_lists_and_sums)
        for payer in self.payers:
            if isinstance(payer, SingleOverRest | SingleOnThePage):
                sender = payer.transfers[0][0]
                rows = (await world.get(f"transactions/?account={sender}"))["results"]
                spent = sum(row["amount"] for row in rows if row["outcome"] == PAID and not row["undone"])
                assert BALANCE - spent == balances[sender], f"the statement of {payer}: {rows}"


# --- the changes. Each begins after the payments "before", and ends before those "after". ----------


async def hold_and_pay(table: Table) -> list[Payer]:
    await table.world.hold()
    return await table.begin_to_pay()


async def restore(table: Table) -> None:
    await table.world.back_up()
    await table.pay("since the backup")
    await prepare_plan(table)
    await hold_and_pay(table)
    await table.world.restore()


async def restore_of_what_was_in_flight(table: Table) -> None:
    """The backup has prepared transactions, which then abort since their receivers have moved."""
    payers = await hold_and_pay(table)
    await table.world.back_up()
    await table.world.move((payer.transfers[0][1] for payer in payers), 2, 3)
    await table.world.release()
    await table.settle()
    await table.world.restore()


async def reset(table: Table) -> None:
    await hold_and_pay(table)
    await table.world.reset()


async def grow(table: Table) -> None:
    earlier = table.payers[-len(PAYERS) :]
    await hold_and_pay(table)
    cluster = await table.world.grow()
    await table.world.release()
    await table.world.gather((payer.transfers[0][0] for payer in earlier), cluster)


async def replace(table: Table) -> None:
    await hold_and_pay(table)
    await table.world.replace_leader()
    await table.world.release()


async def moves(table: Table) -> None:
    payers = await hold_and_pay(table)
    await table.world.move((payer.transfers[0][1] for payer in payers), 2, 3)
    await table.world.release()
    await table.world.move((payer.transfers[0][0] for payer in payers), 1, 3)


async def large_moves(table: Table) -> None:
    await hold_and_pay(table)
    await asyncio.gather(all_move_in_large_batches(table), table.world.release())


async def drain(table: Table) -> None:
    """Cluster 1 gives away the payers of its prepared transactions, dies, and gets them back."""
    world = table.world
    await hold_and_pay(table)
    await world.release()

    async def begin(path: str) -> str:
        answer = await asyncio.to_thread(world.rest, "POST", path)
        assert answer.ok, answer.text
        return answer.json()["id"]

    async def check_state(state: str, accounts: range) -> None:
        first = (await world.get("clusters/"))["results"][0]
        assert first["state"] == state and first["accounts"] in accounts
        assert (await world.get("map/now/"))["redistribution"] is None

    run = await eventually(partial(begin, "clusters/1/drain/"))
    await eventually(partial(check_state, "drained", range(1)))
    world.kill_cluster(1)
    await table.answered()
    world.start_cluster(1)
    await eventually(partial(begin, f"redistributions/{run}/rollback/"))
    await eventually(partial(check_state, "active", range(1, ACCOUNTS)))


async def dead_cluster(table: Table) -> None:
    await hold_and_pay(table)
    table.world.kill_cluster(2)
    await table.answered()
    table.world.start_cluster(2)
    await table.world.release()


async def killed_site(table: Table) -> None:
    await hold_and_pay(table)
    await table.world.restart_site()
    await table.world.release()


async def site_ends_beside_a_dead_cluster(table: Table, *, kills: bool = True) -> None:
    """The site that takes the requests has never reached cluster 2."""
    table.world.kill_cluster(2)
    await table.world.restart_site()
    await table.begin_to_pay()
    await table.world.restart_site(kills=kills)
    table.world.start_cluster(2)


async def site_stops_beside_a_dead_cluster(table: Table) -> None:
    await site_ends_beside_a_dead_cluster(table, kills=False)


async def dead_database(table: Table) -> None:
    postgres = table.world.postgres
    assert postgres is not None
    await hold_and_pay(table)
    await asyncio.to_thread(postgres.pg_ctl, "stop")
    await table.world.release()
    await asyncio.sleep(DATABASE_AWAY_S)
    await asyncio.to_thread(postgres.pg_ctl, "start")


type Change = Callable[[Table], Awaitable[None]]
QUICK = (restore, restore_of_what_was_in_flight, site_ends_beside_a_dead_cluster, grow)
CHANGES = (
    *QUICK, reset, replace, moves, dead_cluster, killed_site, site_stops_beside_a_dead_cluster, dead_database,
    large_moves, drain,
)  # fmt: skip


async def prepare_plan(table: Table) -> None:
    """The plan for "during" is made while all clusters still answer."""
    if table.redistributes:
        table.next_plan = await table.plan()


async def run(table: Table, changes: tuple[Change, ...]) -> None:
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(40))  # each waiting payer has a thread
    await table.pay("before")
    for change in changes:
        await prepare_plan(table)
        await change(table)
        await table.check()
        await table.pay("after")
    await table.check()


@pytest.mark.timeout(300)
@pytest.mark.parametrize("changes", sweep([QUICK[1:2], QUICK], [QUICK[1:2]]), ids=["one", "four"])
async def test_the_answers_explain_the_balances_through_quick_changes(tmp_path: Path, changes) -> None:
    async with running_world(tmp_path) as world:
        await run(Table(world, redistributes=False), changes)


@pytest.mark.deep
@pytest.mark.timeout(400)
@pytest.mark.parametrize("change", CHANGES)
async def test_the_answers_explain_the_balances(tmp_path: Path, change: Change) -> None:
    if change is dead_database:
        pytest.importorskip("psycopg", reason="the extra scaleout is not installed")
    async with running_world(
        tmp_path, nodes=3 if change is replace else 1, has_postgres=change is dead_database
    ) as world:
        await run(Table(world, redistributes=True), (change,))


# --- sequences -------------------------------------------------------------------------------------


async def all_payers_move(table: Table) -> None:
    senders = [each[0] for payer in table.payers for each in payer.transfers]
    for half, target in enumerate(table.random.sample((2, 3), 2)):
        await table.world.gather(senders[half::2], target)


async def all_payers_move_to_a_new_cluster(table: Table) -> None:
    target = await table.world.grow()
    await table.world.gather((each[0] for payer in table.payers for each in payer.transfers), target)


async def all_move_in_large_batches(table: Table) -> None:
    await table.world.scatter(one for payer in table.payers for each in payer.transfers for one in each[:2])


async def restore_of_the_present(table: Table) -> None:
    await table.world.back_up()
    await table.world.restore()


async def restore_of_the_past(table: Table) -> None:
    await table.world.back_up()
    await table.world.restore(table.random.randrange(len(table.world.backups) - 1))


async def restore_back_and_forth(table: Table) -> None:
    await restore_of_the_past(table)
    await table.settle()
    await table.world.restore()


async def site_dies_before_it_hears(table: Table) -> None:
    """Unlike in :func:`killed_site`, no deadline can pass first, after which a site would ask by itself."""
    await table.world.restart_site(is_patient=True)
    await table.world.ready()
    await killed_site(table)


KINDS: tuple[tuple[Change, ...], ...] = (
    (
        site_dies_before_it_hears,
        killed_site,
        site_ends_beside_a_dead_cluster,
        site_stops_beside_a_dead_cluster,
        dead_cluster,
    ),
    (all_payers_move, all_payers_move_to_a_new_cluster, all_move_in_large_batches),
    (
        restore_of_the_present,
        restore_of_the_past,
        restore_back_and_forth,
        restore_of_what_was_in_flight,
        reset,
    ),
)
"""Changes that lose answers, that move outcomes, and that take the bank back."""
ORDERS = [order for size in (2, 3) for order in itertools.permutations(range(len(KINDS)), size)]
SEED = os.environ.get("TABLE_SEED") or str(secrets.randbelow(10**8))


async def run_sequence(table: Table, changes: list[Change]) -> None:
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(40))
    # Logs of very different lengths, so that a slot of one is far from the end of each other.
    for cluster, rounds in ((1, 50), (2, 200)):
        pair = (table.world.new_account(cluster), table.world.new_account(cluster))
        for each in (pair, pair[::-1]) * rounds:
            await asyncio.to_thread(table.world.by_folder.transfer, *each, 1)
    await table.world.back_up()
    await table.pay("before")
    for change in changes:
        await change(table)
        await table.answered()
        await table.world.ready()
        if (
            change not in KINDS[0] and table.random.random() < 0.5
        ):  # lost answers stay lost for the next change
            await table.settle()
    await table.check()


@pytest.mark.deep
@pytest.mark.timeout(400)
@pytest.mark.parametrize("order", ORDERS, ids=lambda order: "".join(map(str, order)))
async def test_the_answers_explain_the_balances_after_a_sequence(
    tmp_path: Path, order: tuple[int, ...]
) -> None:
    """Each run has every order of two or three kinds. Half of the sequences get one more change anywhere."""
    async with running_world(tmp_path) as world:
        table = Table(world, redistributes=False, seed=f"{SEED} {order}")
        changes = [table.random.choice(KINDS[kind]) for kind in order]
        if table.random.random() < 0.5:
            extra = table.random.choice(table.random.choice(KINDS))
            changes.insert(table.random.randint(0, len(changes)), extra)
        print(f"TABLE_SEED={SEED}:", *(change.__name__ for change in changes))
        await run_sequence(table, changes)


@pytest.mark.deep
@pytest.mark.timeout(400)
@pytest.mark.parametrize(
    "changes",
    [
        [site_dies_before_it_hears, all_payers_move, restore_of_the_present],
        [site_dies_before_it_hears, restore_back_and_forth],
    ],
    ids=["a slot of another cluster", "a slot of another incarnation"],
)
async def test_sequences_that_once_got_a_wrong_answer(tmp_path: Path, changes: list[Change]) -> None:
    async with running_world(tmp_path) as world:
        await run_sequence(Table(world, redistributes=False), changes)
