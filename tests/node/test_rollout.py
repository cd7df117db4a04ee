"""A running bank whose nodes are restarted one by one, and one that gets a further cluster."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

import msgspec
import pytest

from consensus.cli.grow_command import with_new_cluster
from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.client.formation import FormationError, form
from consensus.client.rollout import RolloutError, rollout
from consensus.protocol.topology import Limits, Topology
from consensus.protocol.topology_file import with_ports
from consensus.redistribution.mover import AccountMove, Mover
from consensus.supervisor import backup, ports
from consensus.supervisor.consistent_cut import CutError, take_cut
from tests.node.cluster import SECRET, Bank, topology

WAIT_S = 60


@contextlib.asynccontextmanager
async def service(bank: Bank, changed: Topology) -> AsyncIterator[None]:
    """What a service manager does: a node that has stopped starts again, now with the changed topology."""

    async def watch() -> None:
        while True:
            for me, running in list(bank.nodes.items()):
                if running.task.done():
                    running.folder.close()
                    bank.topology = changed
                    bank.start(me, bootstrap=False)
            await asyncio.sleep(0.01)

    task = asyncio.create_task(watch())
    try:
        yield
    finally:
        task.cancel()


@pytest.mark.long
async def test_a_bank_grows_by_a_cluster_while_it_serves(tmp_path: Path) -> None:
    small = msgspec.structs.replace(topology(), init=True, limits=Limits(segment_bytes=1 << 20))
    large = with_new_cluster(small, ["127.0.0.1"] * 3)
    large = with_ports(large, [*(node.port for node in small.nodes.values()), *ports.free_ports(3)])
    assert large.clusters[1].members == (4, 5, 6) and large.accounts == small.accounts
    bank, added = Bank(small, tmp_path / "old"), Bank(large, tmp_path / "new")
    bank.start()
    assert await form(small, SECRET)
    await bank.leader()
    async with AdminClient(small, SECRET) as fleet:
        await backup.save(fleet, tmp_path / "small.zip", lambda text: None)
    added.start(4, 5, 6)
    committed = 0
    done = asyncio.Event()
    try:
        async with AdminClient(large, SECRET) as fleet, BankClient(small, SECRET) as client:

            async def load() -> None:
                nonlocal committed
                while not done.is_set():
                    result = await client.transfer(1, 2, 1, deadline_s=WAIT_S)
                    back = await client.transfer(2, 1, 1, deadline_s=WAIT_S)
                    assert (result.outcome, back.outcome) == ("committed", "committed")
                    committed += 1
                    await asyncio.sleep(0.01)  # some load is enough; it need not take a whole core

            assert await form(large, SECRET), "the new cluster is formed, and the old one stays"
            await fleet.wait_leaders([2], large.nodes, WAIT_S)
            async with asyncio.TaskGroup() as group, service(bank, large):
                group.create_task(load())
                reports: list[str] = []
                await rollout_of(bank, fleet, reports)
                before = committed
                await fleet.wait_leaders([1, 2], large.nodes, WAIT_S)

                async def save(part: object) -> None:
                    """A redistribution that nobody resumes."""

                mover = Mover(large, "ab" * 16, [AccountMove(7, 1, 2)], fleet.ask_one, save)
                async with asyncio.timeout(WAIT_S):
                    assert await mover.run() == "done"
                done.set()
            assert before > 0 and reports[0].startswith("node ") and len(reports) == 3
            paid = await client.transfer(7, 8, 30, deadline_s=WAIT_S)
            assert (paid.outcome, paid.clusters) == ("committed", (2, 1)), (
                "the running client finds the cluster"
            )
            with pytest.raises(CutError, match="has grown to 2 clusters, and this topology has 1"):
                await take_cut(small, fleet.ask_one, lambda cluster: cluster.members, timeout_s=WAIT_S)
            assert not await form(large, SECRET)

            await added.close()
            added = Bank(large, tmp_path / "lost")
            added.start(4, 5, 6)
            with pytest.raises(FormationError, match="cluster 2 have no data, but the bank exists"):
                await form(large, SECRET)
            await backup.restore(fleet, tmp_path / "small.zip", reports.append)
            assert (await client.transfer(7, 8, 30, deadline_s=WAIT_S)).outcome == "committed"
            assert client.owner_of(7) == 1
    finally:
        await bank.close()
        await added.close()


async def rollout_of(bank: Bank, fleet: AdminClient, reports: list[str]) -> None:
    """Restart the nodes that the bank had before."""
    async with AdminClient(
        msgspec.structs.replace(fleet.topology, clusters=fleet.topology.clusters[:1]), SECRET
    ) as old:
        await rollout(old, reports.append, restart_timeout_s=WAIT_S)


@pytest.mark.long
async def test_a_node_that_does_not_come_back_ends_the_rollout(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    bank = Bank(topology(), tmp_path)
    bank.start()
    try:
        await bank.leader()
        async with AdminClient(bank.topology, SECRET) as fleet:
            reports: list[str] = []
            with pytest.raises(RolloutError, match=r"has not come back within 0\.5 s, and no further node"):
                await rollout(fleet, reports.append, restart_timeout_s=0.5)
            assert len(reports) == 1
            monkeypatch.setattr("consensus.client.rollout.STATUS_TIMEOUT_S", 1.0)
            with pytest.raises(RolloutError, match=r"nodes \[\d\] do not vote"):
                await rollout(fleet, reports.append)
            assert len(reports) == 1
    finally:
        await bank.close()


async def test_a_cluster_that_lost_all_its_disks_is_not_formed_anew(tmp_path: Path) -> None:
    whole = msgspec.structs.replace(topology(clusters=2), init=True)
    bank = Bank(whole, tmp_path)
    bank.start()
    try:
        assert await form(whole, SECRET)
        await bank.wait_status(lambda found: all(status["formed"] for status in found.values()))
        await bank.stop(4, 5, 6)
        lost = Bank(whole, tmp_path / "empty")
        lost.start(4, 5, 6)
        try:
            with pytest.raises(FormationError, match="cluster 2 have no data, but the bank exists: restore"):
                await form(whole, SECRET)
        finally:
            await lost.close()
    finally:
        await bank.close()


def test_init_forms_the_added_cluster_of_a_bank_that_began_with_bootstrap() -> None:
    before = msgspec.structs.replace(topology(), limits=Limits())
    assert not before.init and with_new_cluster(before, ["127.0.0.1"]).init
