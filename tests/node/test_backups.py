"""A backup is one cut and proves it; a restore checks everything before it touches the bank."""

import asyncio
import io
import zipfile
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from consensus.backups import backup, backup_file, restoring
from consensus.backups.backup_archive import Archive
from consensus.backups.backup_file import BackupError
from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.client.errors import OperatorError
from consensus.client.exclusive import BankBusyError, Claim
from consensus.core.bank.origin import Origin
from consensus.supervisor import consistent_cut
from consensus.supervisor.consistent_cut import CutError, take_cut
from tests.node.cluster import SECRET, Bank, topology

pytestmark = pytest.mark.long


def quiet(text):
    pass


@pytest.fixture
async def admin(tmp_path: Path):
    bank = Bank(topology(clusters=2), tmp_path / "nodes")
    bank.start()
    try:
        async with AdminClient(bank.topology, SECRET) as admin:
            await admin.wait_leaders([1, 2], bank.topology.nodes, 60)
            yield admin
    finally:
        await bank.close()


async def pay(admin, sender, receiver, amount):
    async with BankClient(admin.topology, SECRET) as client:
        result = await client.transfer(sender, receiver, amount, deadline_s=60)
    assert result.outcome == "committed"
    return result


async def audit(admin, ask=None):
    return await take_cut(
        admin.topology, ask or admin.ask_one, lambda c: c.members, accounts=True, timeout_s=60
    )


async def balance(admin, account):
    return (await audit(admin)).accounts[account - 1].balance


def rewritten(path, members):
    """Replace members of the archive; None removes one."""
    with zipfile.ZipFile(path) as archive:
        contents = {name: archive.read(name) for name in archive.namelist()} | members
    data = io.BytesIO()
    with zipfile.ZipFile(data, "w") as archive:
        for name, content in contents.items():
            if content is not None:
                archive.writestr(name, content)
    path.write_bytes(data.getvalue())


async def test_node_that_has_passed_the_cut_captures_no_later_one(admin):
    passed = await audit(admin)
    leader = (await admin.wait_leaders([1], [1, 2, 3], 60))[1]
    await admin.wait([leader], lambda s: s[leader]["applied"] >= passed.reports[0].slot, 60)
    await admin.call(leader, "snapshot", number=passed.number)
    later = await audit(admin)
    await admin.wait([leader], lambda s: s[leader]["applied"] >= later.reports[0].slot, 60)
    assert await admin.call(leader, "snapshot_rows", index=0) == {"number": 0, "rows": None}


async def test_audit_and_transfer_between_two_nodes_preparations_do_not_tear_a_backup(admin, tmp_path):
    interruptions = []

    class Interrupted(AdminClient):
        async def call(self, node, name, **arguments):
            if name == "snapshot" and node > 3 and not interruptions:
                interruptions.append(node)
                await audit(admin)
                await pay(admin, 1, 31, 6)
            return await super().call(node, name, **arguments)

    async with Interrupted(admin.topology, SECRET) as interrupted:
        await backup.save(interrupted, tmp_path / "b.zip", quiet)
    saved = {account: money for account, money, _ in backup_file.read(tmp_path / "b.zip").accounts()}
    assert (saved[1], saved[31]) == (94, 106)


async def test_states_of_two_moments_never_replace_a_good_backup(admin, tmp_path, monkeypatch):
    path = tmp_path / "b.zip"
    await backup.save(admin, path, quiet)
    good = path.read_bytes()
    await pay(admin, 1, 2, 6)  # the total stays right, so only the slot tells
    download = backup._download_state

    async def earlier_state_of_cluster_1(fleet, node, number):
        return (
            zipfile.Path(path, "cluster-1").read_bytes() if node <= 3 else await download(fleet, node, number)
        )

    monkeypatch.setattr(backup, "_download_state", earlier_state_of_cluster_1)
    with pytest.raises(BackupError, match="cluster 1"):
        await backup.save(admin, path, quiet)
    assert path.read_bytes() == good


async def test_torn_backup_of_release_0_2_needs_force_and_names_the_difference(admin, tmp_path):
    early, torn = tmp_path / "early.zip", tmp_path / "torn.zip"
    await backup.save(admin, early, quiet)
    await pay(admin, 1, 31, 6)
    await backup.save(admin, torn, quiet)
    rewritten(torn, {"cluster-2": zipfile.Path(early, "cluster-2").read_bytes(), "cut.json": None})
    before = await audit(admin)
    with pytest.raises(BackupError, match=r"5,994 instead of 6,000 \(-6\).*--force"):
        await restoring.restore(admin, torn, quiet)
    assert (await audit(admin)).incarnation == before.incarnation


async def test_forced_restore_reports_the_money_that_is_there(admin, tmp_path):
    early, torn = tmp_path / "early.zip", tmp_path / "torn.zip"
    await backup.save(admin, early, quiet)
    await pay(admin, 1, 2, 6)
    await backup.save(admin, torn, quiet)
    contents = backup_file.read(torn)
    state = contents.states[1]
    state.accounts[2].balance += 68
    stream = restoring.OutgoingTransfer(state.capture(everything=True), 0).next_chunk(0)
    rewritten(torn, {"cluster-1": stream.rows, "cut.json": None})
    assert (await restoring.restore(admin, torn, quiet, force=True)).total == 6_068


async def test_any_flipped_bit_is_reported_or_harmless(admin, tmp_path):
    await backup.save(admin, tmp_path / "b.zip", quiet)
    data = (tmp_path / "b.zip").read_bytes()
    good = backup_file.read(tmp_path / "b.zip")
    refused = 0
    for place in range(len(data)):
        try:
            flipped = data[:place] + bytes([data[place] ^ 4]) + data[place + 1 :]
            contents = backup_file.contents_of(Archive(io.BytesIO(flipped), "b.zip"))
        except BackupError:
            refused += 1
        else:
            assert (contents.metadata, contents.accounts()) == (good.metadata, good.accounts())
    assert refused > len(data) / 2


def with_addresses_of(topology, others):
    """``topology``, in which each node of ``others`` has the address of the node given for it."""
    nodes = {id: replace(topology.nodes[others.get(id, id)], id=id) for id in topology.nodes}
    return topology.with_clusters(
        replace(each, nodes=tuple(nodes[id] for id in each.members)) for each in topology.clusters
    )


async def test_misleading_topology_is_refused_before_the_bank_is_touched(admin, tmp_path):
    await backup.save(admin, tmp_path / "b.zip", quiet)
    await pay(admin, 1, 2, 6)
    right = admin.topology
    for wrong, reason in (
        (replace(right, initial_balance=99), "began with"),
        (right.with_clusters(right.clusters[:1]), "began with"),
        (with_addresses_of(right, {3: 6, 6: 3}), "node 6 answers at the address .* for node 3"),
        (with_addresses_of(right, {1: 4, 2: 5, 3: 6, 4: 1, 5: 2, 6: 3}), "node 4 answers at the address"),
    ):
        async with AdminClient(wrong, SECRET) as mistaken:
            with pytest.raises(BackupError, match=reason):
                await restoring.restore(mistaken, tmp_path / "b.zip", quiet)
    assert await balance(admin, 1) == 94


async def test_restore_is_whole_where_the_bank_corrects_the_topology(admin, tmp_path):
    await pay(admin, 1, 31, 6)
    await backup.save(admin, tmp_path / "b.zip", quiet)
    saved = (await audit(admin)).accounts
    larger = admin.topology.with_cluster(3, (replace(admin.topology.nodes[6], id=7),))
    turned = admin.topology.with_clusters(replace(c, nodes=c.nodes[::-1]) for c in admin.topology.clusters)
    for other in (larger, turned, replace(admin.topology, lease=True)):
        await pay(admin, 1, 31, 1)
        async with AdminClient(other, SECRET) as mistaken:
            await restoring.restore(mistaken, tmp_path / "b.zip", quiet)
        assert (await audit(admin)).accounts == saved
        assert [each["serving"] for each in (await admin.statuses()).values()] == [[1, 2]] * 6


async def test_reset_after_an_abandoned_restore_does_not_start_from_its_upload(admin, tmp_path, monkeypatch):
    await pay(admin, 1, 2, 6)
    await backup.save(admin, tmp_path / "b.zip", quiet)
    monkeypatch.setattr(backup.time, "time", lambda: 0.0)  # as when the last restore was within this second

    def abandon(text):
        if "cluster 2" in text:
            raise InterruptedError

    with pytest.raises(InterruptedError):
        await restoring.restore(admin, tmp_path / "b.zip", abandon)
    await admin.reset(60)
    assert await balance(admin, 1) == 100


async def test_claimed_node_refuses_a_command_that_knows_no_claims(admin):
    async with admin.exclusive("A restore"), AdminClient(admin.topology, SECRET) as other:
        with pytest.raises(OperatorError, match="A restore"):
            await other.call(1, "seal")


async def test_of_two_claims_that_reach_the_nodes_in_opposite_orders_one_succeeds():
    owners = {}

    async def claim(late_node):
        async def ask(node, command, owner, title=""):
            for _ in range(5 if node == late_node else 1):
                await asyncio.sleep(0)
            is_granted = owners.setdefault(node, owner) == owner
            return {"granted": is_granted, "title": title, "incarnation": 1, "bank": ""}

        try:
            async with Claim(ask).held((1, 2), "A backup"):
                return True
        except BankBusyError:
            return False

    assert await asyncio.gather(claim(late_node=2), claim(late_node=1)) == [True, False]


async def test_origin_tells_which_payments_two_restores_have_kept(admin, tmp_path):
    payments = []
    for name in ("first.zip", "second.zip"):
        for is_saved in (True, False):
            result = await pay(admin, 1, 2, 1)
            payments.append((str(result.id), (await audit(admin)).incarnation, result.positions[0]["slot"]))
            if is_saved:
                await backup.save(admin, tmp_path / name, quiet)
        await restoring.restore(admin, tmp_path / name, quiet)

    async def kept():
        origin = msgspec.convert((await admin.call(2, "origin"))["origin"], Origin)
        return [origin.holds(*payment) for payment in payments]

    assert await kept() == [True, False, True, False]
    await admin.reset(60)
    assert await kept() == [False] * 4


async def test_reading_all_accounts_may_take_longer_than_the_cut(admin, monkeypatch):
    monkeypatch.setattr(consistent_cut, "ROWS_PER_REQUEST", 10)
    timeouts = []
    real_timeout = consistent_cut.asyncio.timeout

    def recorded_timeout(seconds):
        timeout = real_timeout(seconds)
        if seconds == 60:
            timeouts.append(timeout)
        return timeout

    async def ask(node, name, **arguments):
        if name == "cut_accounts":
            with pytest.raises(RuntimeError):  # the cut's time limit is over and done with
                timeouts[-1].reschedule(0)
        return await admin.ask_one(node, name, **arguments)

    monkeypatch.setattr(consistent_cut.asyncio, "timeout", recorded_timeout)
    assert len((await audit(admin, ask)).accounts) == 60


async def test_node_that_stops_sending_accounts_is_named(admin):
    async def silent(node, name, **arguments):
        return None

    report = consistent_cut._NodeReport(1, (await audit(admin)).reports[0], 2)
    with pytest.raises(CutError, match="node 2"):
        await anext(consistent_cut._read_accounts([report], silent, timeout_s=0))
