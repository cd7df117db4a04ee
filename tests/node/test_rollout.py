"""Tests of a rollout (restarting the nodes one by one), and of adding a cluster to a running bank.

``form`` initialises the clusters that are new, and returns whether there were any.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

import msgspec
import pytest

from consensus.backups import backup, restoring
from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.client.errors import OperatorError
from consensus.client.operations.formation import form
from consensus.client.operations.rollout import rollout
from consensus.protocol.topology import Limits, Topology
from consensus.protocol.topology_file import with_ports
from consensus.protocol.topology_hosts import with_new_cluster
from consensus.redistribution.mover import AccountMove, Mover
from consensus.supervisor import ports
from consensus.supervisor.consistent_cut import CutError, take_cut
from tests.node.cluster import SECRET, Bank, topology

WAIT_S = 60


@contextlib.asynccontextmanager
async def service_manager(bank: Bank, new_topology: Topology) -> AsyncIterator[None]:
    """Act like systemd: restart every node that stops, and give it the new topology."""

    async def restart_stopped_nodes() -> None:
        while True:
            for node_id, running in list(bank.nodes.items()):
                if running.task.done():
                    running.folder.close()
                    bank.topology = new_topology
                    bank.start(node_id, bootstrap=False)
            await asyncio.sleep(0.01)

    task = asyncio.create_task(restart_stopped_nodes())
    try:
        yield
    finally:
        task.cancel()


@pytest.mark.long
async def test_bank_gains_a_cluster_while_it_serves_transfers(tmp_path: Path) -> None:
    old_topology = msgspec.structs.replace(topology(), init=True, limits=Limits(segment_bytes=1 << 20))
    grown_topology = with_new_cluster(old_topology, ["127.0.0.1"] * 3)
    grown_topology = with_ports(
        grown_topology, [*(node.port for node in old_topology.nodes.values()), *ports.free_ports(3)]
    )
    assert (
        grown_topology.clusters[1].members == (4, 5, 6) and grown_topology.accounts == old_topology.accounts
    )
    bank, new_cluster = Bank(old_topology, tmp_path / "old"), Bank(grown_topology, tmp_path / "new")
    bank.start()
    assert await form(old_topology, SECRET)
    await bank.leader()
    async with AdminClient(old_topology, SECRET) as admin:
        await backup.save(admin, tmp_path / "small.zip", lambda text: None)
    new_cluster.start(4, 5, 6)
    round_trips = 0
    stop_load = asyncio.Event()
    try:
        async with AdminClient(grown_topology, SECRET) as admin, BankClient(old_topology, SECRET) as client:

            async def send_transfers() -> None:
                nonlocal round_trips
                while not stop_load.is_set():
                    result = await client.transfer(1, 2, 1, deadline_s=WAIT_S)
                    return_result = await client.transfer(2, 1, 1, deadline_s=WAIT_S)
                    assert (result.outcome, return_result.outcome) == ("committed", "committed")
                    round_trips += 1
                    await asyncio.sleep(0.01)  # some load is enough; it need not take a whole core

            assert await form(grown_topology, SECRET), "only the new cluster needs to be formed"
            await admin.wait_leaders([2], grown_topology.nodes, WAIT_S)
            async with (
                asyncio.TaskGroup() as group,
                service_manager(bank, old_topology),
                service_manager(new_cluster, grown_topology),
            ):
                group.create_task(send_transfers())
                reports: list[str] = []
                async with AdminClient(old_topology, SECRET) as with_old_file:
                    await rollout(with_old_file, reports.append, restart_timeout_s=WAIT_S)
                round_trips_after_rollout = round_trips
                await admin.wait_leaders([1, 2], grown_topology.nodes, WAIT_S)

                async def discard_progress(part: object) -> None:
                    """Discard the mover's progress, because this test never resumes the move."""

                mover = Mover(
                    grown_topology,
                    "ab" * 16,
                    [AccountMove(account=7, source=1, target=2)],
                    admin.ask_one,
                    discard_progress,
                )
                async with asyncio.timeout(WAIT_S):
                    assert await mover.run() == "done"
                stop_load.set()
            assert round_trips_after_rollout > 0 and reports[0].startswith("node ") and len(reports) == 6
            payment = await client.transfer(7, 8, 30, deadline_s=WAIT_S)
            assert (payment.outcome, payment.clusters) == ("committed", (2, 1)), (
                "a client with the old topology discovers the new cluster"
            )
            # A consistent snapshot (a cut) cannot be taken with the old topology.
            with pytest.raises(CutError, match="has just gained cluster 2"):
                await take_cut(old_topology, admin.ask_one, lambda cluster: cluster.members, timeout_s=WAIT_S)
            assert not await form(grown_topology, SECRET)

            # The new cluster loses its disks. The backup from before the bank grew can still be restored.
            await new_cluster.close()
            new_cluster = Bank(grown_topology, tmp_path / "lost")
            new_cluster.start(4, 5, 6)
            with pytest.raises(OperatorError, match="cluster 2 have no data, but the bank exists"):
                await form(grown_topology, SECRET)
            await restoring.restore(admin, tmp_path / "small.zip", reports.append)
            assert (await client.transfer(7, 8, 30, deadline_s=WAIT_S)).outcome == "committed"
            assert client.owner_of(7) == 1
    finally:
        await bank.close()
        await new_cluster.close()


@pytest.mark.long
async def test_rollout_stops_if_a_node_does_not_come_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    bank = Bank(topology(), tmp_path)
    bank.start()
    try:
        await bank.leader()
        async with AdminClient(bank.topology, SECRET) as admin:
            reports: list[str] = []
            with pytest.raises(OperatorError, match=r"has not come back within 0\.5 s, and no further node"):
                await rollout(admin, reports.append, restart_timeout_s=0.5)
            assert len(reports) == 1
            monkeypatch.setattr("consensus.client.operations.survey.TIMEOUT_S", 1.0)
            with pytest.raises(OperatorError, match=r"node \d cannot vote now;"):
                await rollout(admin, reports.append)
            assert len(reports) == 1
    finally:
        await bank.close()


async def test_cluster_that_lost_all_its_disks_is_not_formed_again(tmp_path: Path) -> None:
    two_clusters = msgspec.structs.replace(topology(clusters=2), init=True)
    bank = Bank(two_clusters, tmp_path)
    bank.start()
    try:
        assert await form(two_clusters, SECRET)
        await bank.wait_status(lambda statuses: all(status["formed"] for status in statuses.values()))
        await bank.stop(4, 5, 6)
        wiped_cluster = Bank(two_clusters, tmp_path / "empty")
        wiped_cluster.start(4, 5, 6)
        try:
            with pytest.raises(OperatorError, match="cluster 2 have no data, but the bank exists: restore"):
                await form(two_clusters, SECRET)
        finally:
            await wiped_cluster.close()
    finally:
        await bank.close()


def test_adding_a_cluster_to_a_bootstrapped_bank_turns_on_init() -> None:
    bootstrap_topology = msgspec.structs.replace(topology(), limits=Limits())
    assert not bootstrap_topology.init and with_new_cluster(bootstrap_topology, ["127.0.0.1"]).init
