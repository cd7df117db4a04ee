"""The operator's commands, with wrong nodes, stale files and second runs, beside a node that is lost."""

import argparse
import asyncio
import dataclasses
import json
import shutil
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from msgspec.structs import replace as changed

from consensus.cli import certificates, grow, init, replace, restore, retire, rollout, status
from consensus.cli.common import topology_edit
from consensus.cli.common.command import UsageError
from consensus.client.errors import OperatorError
from consensus.client.operations import replacement
from consensus.client.operations.formation import form
from consensus.client.sealing import Sealing
from consensus.net import sockets
from consensus.net.secret import SECRET_VARIABLE
from consensus.protocol import topology_file
from consensus.protocol.topology import Timings
from consensus.protocol.topology_hosts import generate_hosts, with_new_cluster
from consensus.supervisor import retired_nodes
from tests.virtual.bank import SECRET, Setup, on_virtual_bank, until
from tests.virtual.test_cluster_list import start_with
from tests.virtual.test_heirs import TRIOS, lose_disk, pay
from tests.virtual.test_history_backups import named, new_machine, save

pytestmark = pytest.mark.long
TWO = Setup(clusters=2, accounts=20)
ENTRIES = {status: status._run, replace: replace.run, grow: grow.run, retire: retire._run}
ENTRIES |= {restore: restore._run, rollout: rollout._run}


@pytest.fixture(autouse=True)
def secret(monkeypatch):
    monkeypatch.setenv(SECRET_VARIABLE, SECRET)


async def run(command, path, *words):
    command.add_arguments(parser := argparse.ArgumentParser())
    return await ENTRIES[command](vars(parser.parse_args(["--topology", str(path), *map(str, words)])))


async def in_use(bank, lost=()):
    """Pay, lose some nodes with their disks, and return a topology file and a copy that will go stale."""
    await named(bank)
    async with bank.client(raises=True) as client:
        await client.transfer(1, 11, 5)
    await bank.caught_up()
    for node in lost:
        bank.kill(node), bank.wipe(node)
    await asyncio.sleep(1)
    paths = bank.folder / "nodes.yaml", bank.folder / "stale.yaml"
    for path in paths:
        path.write_text(topology_file.dump(bank.topology))
    return paths


async def start_replacement(bank, path, node):
    bank.topology = topology_file.load(path)
    bank.start(node)
    await until(lambda: node in bank.nodes and not bank.nodes[node].replica.acceptor.learner, every_s=0.01)
    await asyncio.sleep(2)


def cut_off(bank, node):
    """Only its peers are out of reach, and not the operator."""
    others = [each for each in bank.nodes if each != node]
    bank.network.cut(others, [node], 100)
    bank.network.cut([node], others, 100)


async def has_its_data(bank):
    async with bank.client() as client:
        return await client.balances([1, 11]) == {1: 95, 11: 105}


async def shown(path, capsys, *words):
    capsys.readouterr()
    code = await run(status, path, "--json", *words)
    document = json.loads(capsys.readouterr().out)
    nodes = {node["id"]: node for cluster in document["clusters"] for node in cluster["nodes"]}
    return (
        code,
        [(each["state"], each["survives"]) for each in document["clusters"]],
        nodes,
        document["advice"],
    )


# --- status ----------------------------------------------------------------------------------------


@on_virtual_bank(TWO)
async def test_status_follows_a_cluster_from_healthy_to_the_loss_of_its_majority(bank, capsys):
    path, _ = await in_use(bank)
    code, clusters, nodes, advice = await shown(path, capsys)
    assert (code, clusters, advice) == (0, [("healthy", 1)] * 2, [])
    assert [nodes[id]["role"] for id in (1, 2, 3)] == ["leader", "follower", "follower"]
    bank.kill(3)
    code, clusters, nodes, advice = await shown(path, capsys)
    assert (code, clusters, nodes[3]["role"]) == (1, [("degraded", 0), ("healthy", 1)], "down")
    assert "replace 3 --topology" in advice[-1]
    bank.kill(2)
    code, clusters, _, advice = await shown(path, capsys)
    assert (code, clusters[0]) == (3, ("stopped", 0)) and "replace" not in str(advice)
    for node in (2, 3):
        bank.wipe(node), bank.start(node)
    await asyncio.sleep(2)
    code, _, _, advice = await shown(path, capsys)
    assert code == 3 and "restore FILE" in advice[-1]
    for node in list(bank.nodes):
        bank.kill(node)
    assert await run(status, path) == 3 and "No node answers" in capsys.readouterr().out


@on_virtual_bank(TWO)
async def test_status_names_what_a_file_lacks_and_writes_the_present_topology(bank, capsys):
    path, stale = await in_use(bank, lost=[3])
    await run(replace, path, 3, "--port", 7203)
    assert "replacement of node 3 is only in" in (await shown(path, capsys))[3][0]
    await start_replacement(bank, path, 3)
    code, _, nodes, [advice] = await shown(stale, capsys)
    assert (code, nodes[3]["port"], nodes[3]["life"]) == (0, 7203, 1) and "replacement of node 3" in advice
    await shown(stale, capsys, "--output", stale)
    assert stale.read_text() == path.read_text() and (await shown(stale, capsys))[3] == []
    for node in (1, 2, 3):
        bank.kill(node)
    assert "only in" not in str((await shown(path, capsys))[3])


@on_virtual_bank(TWO)
async def test_a_node_that_its_cluster_cannot_reach_is_no_voter(bank, capsys):
    path, _ = await in_use(bank)
    cut_off(bank, 3)
    await asyncio.sleep(1)
    code, clusters, nodes, _ = await shown(path, capsys)
    assert (code, clusters[0], nodes[3]["role"], nodes[3]["lag"]) == (1, ("degraded", 0), "cut off", None)
    with pytest.raises(UsageError, match="node 3: cut off"):
        await run(replace, path, 2)
    with pytest.raises(OperatorError, match="node 3 cannot vote"):
        await run(rollout, path)
    assert len(bank.nodes) == 6
    assert await run(replace, path, 3) == 0


@on_virtual_bank(Setup(clusters=1, accounts=10, init=True))
async def test_status_advises_init_on_new_hosts_whose_file_has_a_replaced_node(bank, capsys):
    await until(lambda: len(bank.nodes) == 3)
    bank.kill(3), bank.wipe(3)
    bank.topology = replace.with_node_replaced(bank.topology, 3)
    bank.start(3)
    (path := bank.folder / "nodes.yaml").write_text(topology_file.dump(bank.topology))
    await asyncio.sleep(1)
    [advice] = (await shown(path, capsys))[3]
    assert "init --topology" in advice


@on_virtual_bank(TWO)
async def test_status_says_if_no_node_knows_where_a_replacement_is(bank, capsys):
    path, stale = await in_use(bank, lost=[3])
    await run(replace, path, 3, "--port", 7203)
    await start_replacement(bank, path, 3)
    for node in list(bank.nodes):
        bank.kill(node)
    for node in (1, 2, 4, 5, 6):
        start_with(bank, TWO.topology(), node)
    await asyncio.sleep(2)
    for words in (("--output", stale), ()):
        advice = str((await shown(stale, capsys, *words))[3])
        assert "address of node 3" in advice and "--output" not in advice


@pytest.mark.parametrize("typo", [1, 3], ids=["leader", "follower"])
@pytest.mark.parametrize("port", [0, 7203], ids=["in place", "elsewhere"])
@on_virtual_bank(TWO)
async def test_a_mistyped_replacement_is_told_of_shown_as_a_plan_and_undone(bank, capsys, typo, port):
    path, before = await in_use(bank, lost=[6])
    await run(replace, path, typo, "--port", port)
    assert f"node {typo} is alive and voting" in capsys.readouterr().err
    await run(replace, path, 6, "--port", 7206)
    [warning] = capsys.readouterr().err.splitlines()
    assert f"node {typo} is alive and voting" in warning
    _, clusters, nodes, advice = await shown(path, capsys)
    assert (clusters[0], nodes[typo]["votes"], nodes[typo]["life"]) == (("healthy", 1), True, 0)
    assert f"Node {typo} is alive" in advice[0] and "Start it" in advice[1]
    with pytest.raises(UsageError, match=r"plans to replace.*status --topology"):
        await run(rollout, path)
    bank.kill(2)
    await asyncio.sleep(1)
    code, clusters, _, advice = await shown(path, capsys)
    assert (code, clusters) == (1, [("degraded", 0)] * 2) and await has_its_data(bank)
    assert "Start no node" in advice[-1] and str(advice).count("Start") == 1
    with pytest.raises(UsageError, match="cluster 1 has no majority"):
        await run(replace, path, 6, "--port", 7306)
    advice = (await shown(path, capsys, "--output", path))[3]
    assert path.read_text() == before.read_text() and f"replacement of node {typo}" in advice[1]


@on_virtual_bank(TWO)
async def test_a_replacement_is_no_longer_a_plan_once_a_peer_has_started_with_it(bank, capsys):
    path, stale = await in_use(bank, lost=[3])
    await run(replace, path, 3, "--port", 7203)
    bank.kill(2)
    start_with(bank, topology_file.load(path), 2)
    await asyncio.sleep(3)
    for file in (path, stale):
        await shown(file, capsys, "--output", file)
        assert topology_file.load(file).nodes[3].port == 7203


# --- replace ---------------------------------------------------------------------------------------


@pytest.mark.parametrize(("lost", "named_nodes"), [([3], [2]), ([3], [2, 3]), ([], [1, 2]), ([3], [4, 1])])
@on_virtual_bank(TWO)
async def test_replacing_the_wrong_nodes_is_refused_unless_forced(bank, lost, named_nodes):
    path, stale = await in_use(bank, lost)
    with pytest.raises(UsageError, match=r"cluster 1 has no majority.*--force"):
        await run(replace, path, *named_nodes)
    assert path.read_text() == stale.read_text() and await has_its_data(bank)
    assert await run(replace, path, *named_nodes, "--force") == 0
    assert {topology_file.load(path).nodes[node].life for node in named_nodes} == {1}


@on_virtual_bank(TWO)
async def test_a_node_whose_replacement_has_not_started_yet_is_no_voter(bank):
    path, _ = await in_use(bank)
    await run(replace, path, 2)
    with pytest.raises(UsageError, match=r"without nodes 2 and 3.*earlier plan for node 2.*--output"):
        await run(replace, path, 3)


@on_virtual_bank(TWO)
async def test_grow_warns_that_its_new_nodes_would_evict_a_living_one(bank, capsys):
    path, _ = await in_use(bank)
    await run(replace, path, 2)
    capsys.readouterr()
    await run(grow, path, "--hosts", "127.0.0.1")
    assert "node 2 is alive and voting" in capsys.readouterr().err


@on_virtual_bank(TWO)
async def test_sealed_nodes_count_as_voters(bank):
    path, _ = await in_use(bank, lost=[3])
    async with bank.admin() as admin:
        sealing = Sealing(bank.topology, admin.call, "A reset")

        def interrupt(holders):
            raise KeyError

        sealing.when_sealed = interrupt
        with pytest.raises(KeyError):
            await admin.begin_anew(sealing, 5)
    assert bank.nodes[1].status()["sealed"]
    assert await run(replace, path, 3) == 0


@on_virtual_bank(TWO)
async def test_a_silent_bank_is_replaced_only_by_force(bank):
    path, _ = await in_use(bank, lost=range(1, 7))
    with pytest.raises(UsageError, match=r"no node.*--force"):
        await run(replace, path, 3)
    assert await run(replace, path, 3, "--force") == 0


@on_virtual_bank(TWO)
async def test_a_stranger_at_the_lost_nodes_address_does_not_hinder_its_replacement(bank, monkeypatch):
    path, _ = await in_use(bank, lost=[3])
    monkeypatch.setattr("tests.virtual.bank.SECRET", "of another bank")
    bank.start(3)
    await asyncio.sleep(1)
    assert await run(replace, path, 3, "--port", 7203) == 0


@on_virtual_bank(TWO)
async def test_force_also_overrides_a_check_that_does_not_end(bank, monkeypatch):
    path, _ = await in_use(bank, lost=[3])
    monkeypatch.setattr(replacement, "check_files", Mock(side_effect=TimeoutError))
    with pytest.raises(UsageError, match="--force"):
        await run(replace, path, 3)
    assert await run(replace, path, 3, "--force") == 0


@on_virtual_bank(TWO)
async def test_a_repeat_raises_no_life_and_a_stale_file_makes_no_twin(bank):
    path, stale = await in_use(bank, lost=[3])
    old = stale.read_text()
    for _ in range(2):
        await run(replace, path, 3, "--port", 7203)
    await start_replacement(bank, path, 3)
    for file in (path, stale):
        await run(replace, file, 3, "--port", 7203)
        assert topology_file.load(file).nodes[3].life == 1
    bank.kill(3), bank.wipe(3)
    for node in (1, 2, 4, 5, 6):  # they forget the replacement's address, but not its life
        bank.kill(node)
    for node in (1, 2, 4, 5, 6):
        start_with(bank, TWO.topology(), node)
    await asyncio.sleep(2)
    stale.write_text(old)
    await run(replace, stale, 3, "--port", 7303)
    assert topology_file.load(stale).nodes[3].life == 2
    await start_replacement(bank, stale, 3)
    assert await has_its_data(bank)


@pytest.mark.parametrize("is_down", [False, True])
@on_virtual_bank(dataclasses.replace(TRIOS, limits={"checkpoint_slots": 4, "retain_slots": 1}))
async def test_the_last_copy_of_some_history_is_not_replaced(bank, is_down, monkeypatch):
    for _ in range(5):
        await pay(bank)
    (path := bank.folder / "nodes.yaml").write_text(topology_file.dump(bank.topology))
    with monkeypatch.context() as patch:
        patch.setattr("consensus.node.history_filling.Filling._fill_from", lambda *_: asyncio.sleep(0))
        for node in (1, 2):
            await lose_disk(bank, node)
        if is_down:
            bank.kill(3)
        with pytest.raises(UsageError, match=r"node 3 .* the last copy .*--force"):
            await run(replace, path, 3)
    if is_down:
        bank.start(3)
    await asyncio.sleep(5)
    assert await run(replace, path, 3) == 0


# --- grow, init, retire and certificates -----------------------------------------------------------


@on_virtual_bank(TWO)
async def test_growing_and_retiring_twice_and_from_a_stale_file(bank, capsys):
    path, stale = await in_use(bank, lost=[3])
    old = stale.read_text()
    for _ in range(2):
        await run(grow, path, "--hosts", "127.0.0.1")
    assert "Cluster 3 is only in" in (await shown(path, capsys))[3][-1]
    bank.topology = topology_file.load(path)
    bank.start(7)
    for _ in range(2):
        assert await init._form_bank(path, 5) == 0
    await run(grow, stale, "--hosts", "127.0.0.1")
    assert list(topology_file.load(stale).cluster_by_id) == [1, 2, 3]
    stale.write_text(old)
    await run(grow, stale, "--hosts", "127.0.0.1,127.0.0.1")
    assert topology_file.load(stale).cluster_by_id[4].members == (8, 9)
    stale.write_text(old)
    with pytest.raises(UsageError, match="no cluster 9"):
        await run(retire, stale, 9, "--into", 3)
    for file in (stale, stale, path):
        assert await run(retire, file, 2, "--into", 3) == 0
        assert list(topology_file.load(file).cluster_by_id) == [1, 3]
    for node in (4, 5, 6):
        bank.kill(node)
    assert await init._form_bank(path, 0) == 0 and await has_its_data(bank)


@on_virtual_bank(TWO)
async def test_no_command_marks_a_retirement_whose_history_is_still_being_copied(bank, capsys, monkeypatch):
    path, _ = await in_use(bank)
    with monkeypatch.context() as patch:
        patch.setattr("consensus.node.history_filling.Filling._fill_from", lambda *_: asyncio.sleep(0))
        with pytest.raises(OperatorError, match="is copying the history"):
            await run(retire, path, 1, "--into", 2)
        assert "retire 1 --into 2" in (await shown(path, capsys))[3][-1]
        with pytest.raises(UsageError, match="has retired"):
            await run(replace, path, 1)
        for command, *words in ((replace, 6, "--force"), (grow, "--hosts", "a"), (status, "--output", path)):
            await run(command, path, *words)
            assert topology_file.load(path).retired == ()
    await asyncio.sleep(10)
    await run(status, path, "--output", path)
    assert list(topology_file.load(path).cluster_by_id) == [2]


@on_virtual_bank(Setup(clusters=1, accounts=10, init=True))
async def test_init_refuses_hosts_with_other_timeouts(bank):
    await until(lambda: len(bank.nodes) == 3)
    bank.kill(3)
    start_with(bank, changed(bank.topology, timings=Timings(election_max_ms=900)), 3)
    await asyncio.sleep(1)
    with pytest.raises(OperatorError, match="node 3 started with another topology"):
        await form(bank.topology, SECRET)


async def test_commands_edit_the_original_and_use_the_clients_certificates(tmp_path, monkeypatch):
    monkeypatch.delenv(SECRET_VARIABLE)
    path, copy = tmp_path / "nodes.yaml", tmp_path / "hosts/client/nodes.yaml"
    path.write_text(topology_file.dump(bank := generate_hosts(["127.0.0.1", "127.0.0.2", "127.0.0.3"])))
    options = {"topology": path, "output": tmp_path / "hosts", "days": 1}
    assert certificates.main(options) == 0
    assert topology_edit.access(path) == topology_edit.access(copy)
    await retire._record(topology_edit.original(copy), Mock(topology=bank.with_retired(1, 3)), 1)
    assert certificates.main(options) == 0
    assert list(topology_file.load(copy).cluster_by_id) == [2, 3]
    elsewhere = shutil.copytree(copy.parent, tmp_path / "etc") / copy.name
    assert topology_edit.original(elsewhere) == elsewhere


@pytest.mark.parametrize(
    "change",
    [
        lambda bank: replace.with_node_replaced(bank, 3, "127.0.0.2"),
        lambda bank: with_new_cluster(bank, ["127.0.0.1"]),
        lambda bank: bank.with_retired(1, 3),
    ],
    ids=["replaced", "added", "retired"],
)
def test_certificates_gives_the_hosts_no_stale_file(tmp_path, capsys, change):
    def make(file):
        return certificates.main({"topology": file, "output": tmp_path / "hosts", "days": 1})

    path, stale, copy = (tmp_path / name for name in ("nodes.yaml", "stale.yaml", "hosts/client/nodes.yaml"))
    bank = generate_hosts(["127.0.0.1", "127.0.0.2", "127.0.0.3"])
    for file in (path, stale):
        file.write_text(topology_file.dump(bank))
    assert make(path) == 0
    path.write_text(topology_file.dump(change(bank)))
    for file in (copy, path):  # a copy stands for its original
        assert make(file) == 0 and copy.read_text() == path.read_text()
    assert make(stale) == 2 and "--output" in capsys.readouterr().err
    assert {each.read_text() for each in tmp_path.glob("hosts/*/nodes.yaml")} == {path.read_text()}
    copy.unlink()
    assert make(stale) == 0


# --- rollout and restore ---------------------------------------------------------------------------


def swapped(topology, one, other):
    """``topology`` in which each of two nodes has the other's address."""
    ports = {id: node.port for id, node in topology.nodes.items()}
    return topology_file.with_ports(topology, list((ports | {one: ports[other], other: ports[one]}).values()))


async def restart_stopped_nodes(bank):
    while True:
        await asyncio.sleep(0.02)
        for node in bank.topology.nodes.keys() - bank.processes.keys():
            bank.start(node)


@on_virtual_bank(TWO)
async def test_a_rollout_stops_nothing_beside_a_lost_node_and_finds_its_replacement(bank):
    path, stale = await in_use(bank, lost=[3])
    (wrong := bank.folder / "wrong.yaml").write_text(topology_file.dump(swapped(bank.topology, 2, 3)))
    before = dict(bank.nodes)
    for file in (path, path, wrong):
        with pytest.raises(OperatorError, match="cannot vote"):
            await run(rollout, file)
        assert bank.nodes == before
    await run(replace, path, 3, "--port", 7203)
    await start_replacement(bank, path, 3)
    manager = asyncio.create_task(restart_stopped_nodes(bank))
    for _ in range(2):
        before = set(bank.nodes.values())
        assert await run(rollout, stale) == 0 and before.isdisjoint(bank.nodes.values())
    manager.cancel()
    assert await has_its_data(bank)


@on_virtual_bank(TWO)
async def test_restoring_twice_and_from_a_stale_or_wrong_file_beside_a_lost_node(bank, capsys):
    path, stale = await in_use(bank, lost=[3])
    await run(replace, path, 3, "--port", 7203)
    await start_replacement(bank, path, 3)
    await save(bank)
    bank.kill(2), bank.wipe(2)
    (wrong := bank.folder / "wrong.yaml").write_text(topology_file.dump(swapped(bank.topology, 1, 4)))
    assert await run(restore, wrong, bank.folder / "backup") == 1
    assert {node.incarnation for node in bank.nodes.values()} == {1}
    for _ in range(2):
        async with bank.client(raises=True) as client:
            await client.transfer(1, 11, 7)
        assert await run(restore, stale, bank.folder / "backup") == 0 and await has_its_data(bank)
    assert (await shown(path, capsys))[1] == [("degraded", 0), ("healthy", 1)]


@on_virtual_bank(TWO)
async def test_the_wrong_banks_backup_is_refused_beside_a_lost_node(bank, capsys):
    await named(bank)
    await save(bank)
    await new_machine(bank)
    path, _ = await in_use(bank, lost=[1])
    for _ in range(2):
        assert await run(restore, path, bank.folder / "backup") == 1
        assert "--overwrite" in capsys.readouterr().err and await has_its_data(bank)


# --- after a retirement ----------------------------------------------------------------------------


@on_virtual_bank(TWO)
async def test_the_folders_of_retired_nodes_need_no_reserve(bank):
    path, _ = await in_use(bank)
    room = bank.nodes[4].engine.history.files.room
    assert room._nodes_on_disk() == 6
    await run(retire, path, 1, "--into", 2)
    assert room._nodes_on_disk() == 3


@on_virtual_bank(TWO)
async def test_the_supervisor_does_not_dial_the_retired_nodes_that_it_has_stopped(bank, monkeypatch):
    async def stop(node):
        bank.kill(node)

    path, _ = await in_use(bank)
    local, lines = SimpleNamespace(topology=bank.topology, secret=SECRET, folder=Mock()), []
    watching = asyncio.create_task(retired_nodes.watch(local, stop, lines.append))
    await run(retire, path, 1, "--into", 2)
    await until(lambda: lines, every_s=0.1)
    await asyncio.sleep(11)  # the other nodes give up at their next check
    with monkeypatch.context() as patch:  # undone after the test, it would bring back the virtual network
        patch.setattr(sockets, "connect", dial := Mock(side_effect=ConnectionRefusedError))
        await asyncio.sleep(10)
    watching.cancel()
    assert dial.call_args_list == []
