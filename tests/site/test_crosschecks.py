"""The live checks of two-phase commit: what they report as a violation, and what they allow."""

import asyncio
from typing import Any
from unittest.mock import AsyncMock

from consensus.protocol.types import CONVOY_SUFFIX, TxId
from consensus.redistribution.mover import AccountMove, Mover
from tests.site.fakes import FakeWorker, Site
from tests.virtual.bank import Setup, on_virtual_bank

type Workers = dict[int, FakeWorker]
TX = f"{'ab' * 16}-7"


def set_outcomes(workers: Workers, participant: dict[str, Any], coordinator: dict[str, Any] | None) -> None:
    """Set the outcome of ``TX`` in its participant (cluster 2) and in its coordinator (cluster 1).

    In an outcome, ``number`` identifies the attempt. The coordinator's ``number`` is None once all
    participants have acknowledged its decision. Pass ``coordinator=None`` if it has forgotten ``TX``.
    """
    participant_outcome = {"tx": TX, "coordinator": 1, **participant}
    decisions = [] if coordinator is None else [{"tx": TX, **coordinator}]
    # Nodes 4 and 1 lead the two clusters. The query "ends" asks a node for the outcomes of transactions.
    workers[4].answers["ends"] = {"applied": 1, "finished": [participant_outcome], "known": []}
    workers[1].answers["ends"] = lambda txs=(): {
        "applied": 1,
        "finished": [],
        "known": decisions if txs else [],
    }


async def run_twice(check: Any) -> Any:
    """Return the second verdict, because a mismatch counts only if two runs in a row find it."""
    await check.run_check()
    return await check.run_check()


async def test_differing_outcomes_are_reported_only_if_they_persist(site: Site, workers: Workers) -> None:
    from bankweb.observatory.checks import Atomic

    set_outcomes(
        workers, {"number": 3, "commit": False}, {"number": None, "commit": True, "prepared_in": [1, 2, 3]}
    )
    check = Atomic()
    assert (await check.run_check())["ok"], "a mismatch that was seen only once may be temporary"
    verdict = await check.run_check()
    assert (verdict["name"], verdict["ok"]) == ("2PC atomic", False)
    assert verdict["detail"] == f"{TX} aborted in cluster 2, committed in cluster 1"
    set_outcomes(workers, {"number": 3, "commit": True}, {"number": 3, "commit": False})
    assert not (await run_twice(Atomic()))["ok"]


async def test_matching_or_incomparable_outcomes_are_not_violations(site: Site, workers: Workers) -> None:
    from bankweb.observatory.checks import Atomic

    assert await run_twice(Atomic()) is None, "no node has answered the query yet"
    set_outcomes(workers, {"number": 3, "commit": True}, None)
    assert await run_twice(Atomic()) is None, (
        "the coordinator forgot the transaction once its client had the outcome"
    )
    set_outcomes(
        workers, {"number": 3, "commit": True}, {"number": None, "commit": True, "prepared_in": [1, 2, 3]}
    )
    verdict = await run_twice(Atomic())
    assert verdict["detail"] == "1 transactions had the same outcome in all their clusters"
    set_outcomes(workers, {"number": 3, "commit": False}, {"number": 5, "commit": True})
    assert (await run_twice(Atomic()))["ok"], "a later attempt is under way"


@on_virtual_bank(Setup(clusters=3, nodes=1, accounts=30))
async def test_an_attempt_that_was_cancelled_at_a_former_owner_is_no_violation(bank: Any) -> None:
    from bankweb.observatory.checks import differs

    async with bank.admin() as admin:
        await Mover(bank.topology, "ab" * 16, [AccountMove(1, 1, 2)], admin.ask_one, AsyncMock()).run()
        bank.kill(3)  # the coordinator forgets the news of the move
        await asyncio.sleep(1)
        bank.start(3)
        await bank.healthy()
        async with bank.client() as client:
            result = await client.transfer(21, 1, 3)
            await asyncio.sleep(1)
            [cancelled], [committed] = [(await admin.ask_one(node, "ends"))["finished"] for node in (1, 2)]
            [decision] = (await admin.ask_one(3, "ends", txs=[str(result.id)]))["known"]
            assert await client.balances([1, 21]) == {1: bank.setup.balance + 3, 21: bank.setup.balance - 3}
    assert (cancelled["commit"], committed["commit"], decision["number"]) == (False, True, None)
    assert not differs(cancelled, decision, 1) and not differs(committed, decision, 2)
    assert differs(committed | {"commit": False}, decision, 2)


async def test_long_held_locks_are_reported_unless_the_coordinator_has_no_leader(
    site: Site, workers: Workers
) -> None:
    from bankweb.observatory.checks import LOCK_TIME_MAX_S, Locks

    now = 0.0
    check = Locks(lambda: now)
    assert await check.run_check() is None
    for leader in (1, 4):
        workers[leader].answers["locks"] = {"locks": [], "waiting": []}
    assert (await check.run_check())["detail"] == "none is held"
    workers[4].answers["locks"] = {"locks": [{"account": 33, "tx": TX, "coordinator": 1}], "waiting": []}
    assert (await check.run_check())["ok"]
    now += LOCK_TIME_MAX_S + 1
    verdict = await check.run_check()
    assert (verdict["ok"], TX in verdict["detail"]) == (False, True)
    await workers[1].close()
    verdict = await check.run_check()
    assert verdict["ok"] and "1 wait for a coordinator without a leader" in verdict["detail"]


def test_an_abort_is_excused_only_by_a_convoy_in_which_the_transaction_may_have_run_again():
    from bankweb.observatory.checks import differs, with_next_convoys

    def is_reported(**of_the_convoy):
        abort = {"tx": TX, "coordinator": 1, "number": 4, "commit": False}
        convoy = abort | {"tx": str(TxId(bytes(10) + CONVOY_SUFFIX, 1)), "number": 6, "commit": True}
        rows = {row["tx"]: row for row in with_next_convoys([abort, convoy | of_the_convoy])}
        return differs(rows[TX], {"number": None, "commit": True, "prepared_in": [2], "slot": 7}, 2)

    assert not is_reported()
    assert is_reported(number=3) and is_reported(number=8)
    assert is_reported(coordinator=3) and is_reported(commit=False)
