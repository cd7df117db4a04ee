"""The supervisor starts over: what it refuses, a kill at each step, and folders that hold another bank."""

import errno
import os
import shutil
from contextlib import closing
from itertools import count
from pathlib import Path
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from consensus.client.admin_client import AdminClient
from consensus.protocol import topology_file
from consensus.protocol.shape import shape_of
from consensus.protocol.topology import Cluster, Limits
from consensus.protocol.topology_hosts import with_new_cluster
from consensus.protocol.types import Ballot
from consensus.storage.files import Files
from consensus.storage.folder import NodeFolder
from consensus.storage.label import Label
from consensus.supervisor import added_clusters, control_socket, experiment_lock, growth, start_over
from consensus.supervisor.added_clusters import AddedCluster
from consensus.supervisor.control_socket import ControlError
from consensus.supervisor.folder import DataFolder, FolderError
from consensus.supervisor.launcher import LocalBank
from consensus.supervisor.start_over import StartOverError
from consensus.supervisor.supervisor import Supervisor
from tests.supervisor.test_growth import WAIT_S, begin, failure_at_end, running

FIRST = replace(
    topology_file.generate(clusters=2, nodes=1, accounts=10), limits=Limits(segment_bytes=1 << 20)
)
GROWN = with_new_cluster(FIRST, ["127.0.0.1"] * 2)
KEPT = ("secret", "token", "site.sqlite3", "recordings/1/events", "lessons/mine.yaml", "node-notes/mine")
FULL = "disk is full.*free some space"


def full_disk(*_):
    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def open_node(path, node):
    return closing(NodeFolder(path, node, Ballot(1, node), 0))


def grown_folder(path, bank="old"):
    """Node 2 has missed a reset and holds the upload of a restore. Node 4 does not know its bank yet."""
    folder = DataFolder(path)
    folder.make()
    folder.store_topology(GROWN)
    added_clusters.store(folder, [AddedCluster(3, ("key",))])
    for node in GROWN.nodes:
        with open_node(path, node) as own:
            os.close(own.begin(6 if node == 2 else 7, learner=False).journal.current.fd)
            own.relabel(Label(bank="" if node == 4 else bank, shape=shape_of(GROWN)))
            if node == 2:
                own.restore(8, [])
        folder.add_created(node)
    for name in KEPT:
        (path / name).parent.mkdir(parents=True, exist_ok=True)
        (path / name).write_text(name)
    return folder


def complete(path):
    return start_over.complete(DataFolder(path), lambda _: None)


def contents(path):
    files = (
        each for each in path.rglob("*") if each.is_file() and each.name not in ("lock", "supervisor.pid")
    )
    return {each: each.read_bytes() for each in files if each.name != "start-over.json"}


def check_new_bank(path, new):
    folder = DataFolder(path)
    assert (folder.stored_topology(), folder.created_nodes()) == (FIRST, {1, 2})
    assert not {"start-over.json", "added.json", "node-3", "node-4"} & set(os.listdir(path))
    for node in FIRST.nodes:
        with open_node(path, node) as own:
            opened = own.start(bootstrap=False, topology=FIRST)
            os.close(opened.journal.current.fd)
            state = opened.recovered
            assert (own.label.bank, state.incarnation, state.learner, [*own.path.glob("restored*")]) == (
                new.bank,
                8,
                False,
                [],
            )
            assert (state.rows, opened.loss) == ([], "")
    assert [(path / name).read_text() for name in KEPT] == list(KEPT)
    assert added_clusters.former_keys(folder) == ["key"]


class Killed(BaseException):
    pass


def is_killed_at(step, path, monkeypatch):
    """From that step on, no name in the folder changes, not even to clean up."""
    steps = count()

    def interrupted(change):
        def call(*arguments, **options):
            if next(steps) >= step:
                raise Killed
            return change(*arguments, **options)

        return call

    with monkeypatch.context() as patch:
        for name in ("rename", "replace", "unlink", "rmdir", "mkdir"):
            patch.setattr(os, name, interrupted(getattr(os, name)))
        try:
            complete(path)
        except Killed:
            return True
    return False


def test_starting_over_completes_after_two_kills_at_any_step(tmp_path, monkeypatch):
    monkeypatch.setattr(Files, "sync", lambda *_: None)
    monkeypatch.setattr(Files, "sync_folder", lambda *_: None)
    new = start_over.decide(grown_folder(tmp_path / "decided"), "old", GROWN, FIRST)
    assert new.bank not in ("", "old")
    for step in count():
        path = Path(shutil.copytree(tmp_path / "decided", tmp_path / "killed"))
        was_killed = is_killed_at(step, path, monkeypatch)
        if was_killed:
            with pytest.raises(FolderError, match="starting over"):
                LocalBank(GROWN, path).prepare()
        is_killed_at(step, path, monkeypatch)
        complete(path)
        check_new_bank(path, new)
        shutil.rmtree(path)
        if not was_killed:
            break
    assert step > 30


def test_a_record_that_comes_back_does_not_empty_the_new_bank(tmp_path):
    folder = grown_folder(tmp_path)
    start_over.decide(folder, "old", GROWN, FIRST)
    record = folder.start_over_path.read_bytes()
    assert (complete(tmp_path), complete(tmp_path)) == (True, False)
    (tmp_path / "node-1/incarnation-8/payments").write_text("made since")
    before = contents(tmp_path)
    folder.start_over_path.write_bytes(record)
    complete(tmp_path)
    assert contents(tmp_path) == before


@pytest.mark.parametrize("other_bank", ["other", ""])
def test_a_record_deletes_no_other_bank(other_bank, tmp_path):
    start_over.decide(grown_folder(tmp_path / "a"), "old", GROWN, FIRST)
    other = grown_folder(tmp_path / "b", other_bank)
    shutil.copy(tmp_path / "a/start-over.json", other.path)
    before = contents(other.path)
    assert not complete(other.path)
    assert contents(other.path) == before and not other.start_over_path.exists()


def test_one_node_of_another_bank_stops_everything(tmp_path):
    folder = grown_folder(tmp_path)
    new = start_over.decide(folder, "old", GROWN, FIRST)
    with open_node(tmp_path, 4) as own:
        own.relabel(Label(bank="other"))
    before = contents(tmp_path)
    with pytest.raises(FolderError, match="of bank other"):
        complete(tmp_path)
    assert contents(tmp_path) == before
    shutil.rmtree(tmp_path / "node-4")
    complete(tmp_path)
    check_new_bank(tmp_path, new)


def test_a_damaged_label_a_lost_folder_and_a_running_node_do_not_spoil_the_new_bank(tmp_path):
    folder = grown_folder(tmp_path)
    (tmp_path / "node-1/label.json").write_text("[oops")
    shutil.rmtree(tmp_path / "node-2")
    new = start_over.decide(folder, "old", GROWN, FIRST)
    with open_node(tmp_path, 3), pytest.raises(FolderError, match="in use"):
        complete(tmp_path)
    complete(tmp_path)
    check_new_bank(tmp_path, new)


def test_what_no_node_has_written_stays(tmp_path):
    folder = grown_folder(tmp_path)
    shutil.copytree(tmp_path / "node-1", tmp_path / "node-101")
    for name in ("node-1/lost+found/1", "node-3/notes.txt", "node-3/copy/label.json", "node-2027/notes.txt"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(name)
    copy = contents(tmp_path / "node-101")
    start_over.decide(folder, "old", GROWN, FIRST)
    assert complete(tmp_path)
    assert sorted(os.listdir(tmp_path / "node-3")) == ["copy", "notes.txt"]
    assert (tmp_path / "node-1/lost+found/1").exists() and (tmp_path / "node-2027/notes.txt").exists()
    assert contents(tmp_path / "node-101") == copy


@pytest.mark.parametrize("node", [1, 2, 3])
def test_copies_beside_a_nodes_data_stay_and_its_own_leftovers_go(node, tmp_path):
    folder, own = grown_folder(tmp_path), tmp_path / f"node-{node}"
    folders = ("incarnation-7.bak", "incarnation.old", "restored-8.bak", "restored.old", "label.json.d")
    files = ("incarnation-7.tar.gz", "restored-8.zip", "label.json.bak", *(f"{name}/1" for name in folders))
    leftovers = ("incarnation.new/1", "restored.new/1", "label.json.new")
    for name in (*files, *leftovers):
        (own / name).parent.mkdir(exist_ok=True)
        (own / name).write_text(name)
    start_over.decide(folder, "old", GROWN, FIRST)
    assert complete(tmp_path)
    assert [(own / name).read_text() for name in files] == list(files)
    assert not list(own.glob("*.new"))


@pytest.mark.parametrize("kind", ["bind mount", "link", "with notes"])
def test_a_folder_that_stays_is_emptied_durably_before_the_record_goes(kind, tmp_path, monkeypatch):
    folder, own = grown_folder(tmp_path / "bank"), tmp_path / "bank/node-3"
    rmdir, synced = Path.rmdir, []

    def rmdir_unless_mounted(path):
        if path == own:
            raise OSError(errno.EBUSY, os.strerror(errno.EBUSY))
        rmdir(path)

    def note_sync(_, path):
        if path == own and folder.start_over_path.exists():
            synced.append(set(os.listdir(own)) - {"notes"})

    if kind == "bind mount":
        monkeypatch.setattr(Path, "rmdir", rmdir_unless_mounted)
    elif kind == "link":
        own.symlink_to(own.rename(tmp_path / "elsewhere"))
    else:
        (own / "notes").touch()
    start_over.decide(folder, "old", GROWN, FIRST)
    monkeypatch.setattr(Files, "sync_folder", note_sync)
    assert complete(folder.path)
    assert synced[-1:] == [set()]


def test_the_keys_of_all_earlier_banks_are_kept_up_to_a_bound(tmp_path, monkeypatch):
    monkeypatch.setattr(added_clusters, "FORMER_KEYS_MAX", 3)
    folder = DataFolder(tmp_path)
    for keys in (("a", "b"), (), ("c", "d")):
        added_clusters.store(folder, [AddedCluster(3, keys)])
        added_clusters.retire(folder)
    assert added_clusters.former_keys(folder) == ["b", "c", "d"]
    (tmp_path / added_clusters.FORMER_KEYS_FILE).write_text("[oops")
    with pytest.raises(FolderError, match="delete it"):
        added_clusters.former_keys(folder)


def test_a_bank_starts_over_without_the_clusters_that_a_restore_has_brought(tmp_path):
    """They have no nodes, and enter the topology file with the next added cluster."""
    folder = grown_folder(tmp_path)
    folder.topology_path.write_text(topology_file.dump(FIRST))
    bank = SimpleNamespace(topology=FIRST, folder=folder)
    adding = growth.Growth(bank, None, print)
    restored = FIRST.with_clusters([*FIRST.listed, Cluster(3, (), 11, 10, retired_into=1)])
    adding._extend_topology(restored, "key", 2, 0)
    new = start_over.decide(folder, "old", bank.topology, adding._first())
    assert complete(tmp_path)
    check_new_bank(tmp_path, new)


def test_a_copy_of_an_old_node_is_not_taken_for_the_bank(tmp_path):
    folder = grown_folder(tmp_path / "a")
    start_over.decide(folder, "old", GROWN, FIRST)
    other = grown_folder(tmp_path / "b", "")
    shutil.copytree(folder.path / "node-1", other.path / "node-101")
    shutil.copy(folder.start_over_path, other.path)
    assert not complete(other.path)


def test_the_new_bank_starts_over_beside_a_copy_of_an_old_node(tmp_path):
    shutil.copytree(grown_folder(tmp_path / "a").path / "node-1", tmp_path / "b/node-101")
    folder = grown_folder(tmp_path / "b", "second")
    new = start_over.decide(folder, "second", GROWN, FIRST)
    complete(folder.path)
    check_new_bank(folder.path, new)


@pytest.mark.parametrize("text", ["", '{"format": 2}'])
def test_a_damaged_record_deletes_nothing(text, tmp_path):
    grown_folder(tmp_path).start_over_path.write_text(text)
    before = contents(tmp_path)
    with pytest.raises(FolderError, match=r"start-over\.json cannot be read"):
        complete(tmp_path)
    assert contents(tmp_path) == before


def test_nothing_is_decided_for_another_identity_or_on_a_full_disk(tmp_path, monkeypatch):
    folder = grown_folder(tmp_path)
    for bank in ("other", ""):
        with pytest.raises(StartOverError, match="identity is old"):
            start_over.decide(folder, bank, GROWN, FIRST)

    monkeypatch.setattr(Files, "sync_folder", full_disk)  # the record has its name by then
    with pytest.raises(StartOverError, match=FULL):
        start_over.decide(folder, "old", GROWN, FIRST)
    assert not folder.start_over_path.exists()


def test_a_disk_that_fills_later_is_named_and_the_next_start_completes(tmp_path, monkeypatch):
    new = start_over.decide(grown_folder(tmp_path), "old", GROWN, FIRST)
    with monkeypatch.context() as patch:
        patch.setattr(start_over, "write_durably", full_disk)
        with pytest.raises(FolderError, match=FULL):
            complete(tmp_path)
    complete(tmp_path)
    check_new_bank(tmp_path, new)


# --- with real nodes -------------------------------------------------------------------------------


async def identity_of(supervisor):
    async with AdminClient(supervisor.bank.topology, supervisor.bank.secret) as admin:
        return (await admin.wait([1], lambda statuses: statuses[1]["bank"], WAIT_S))[1]["bank"]


async def ask(supervisor, bank):
    return await control_socket.ask(supervisor.bank.folder.socket_path, "start-over", key=bank)


async def check_refusal(supervisor, bank, reason):
    with pytest.raises(ControlError, match=reason):
        await ask(supervisor, bank)
    assert not supervisor.bank.folder.start_over_path.exists()


@pytest.mark.process
async def test_only_an_idle_grown_bank_without_a_users_file_starts_over_and_only_once(tmp_path):
    async with running(tmp_path) as supervisor:
        first, old = supervisor.bank.topology, await identity_of(supervisor)
        await check_refusal(supervisor, old, "no cluster was added")
        await begin(supervisor, "key")
        await check_refusal(supervisor, old, "being added")
        assert await failure_at_end(supervisor) == ""
        grown = supervisor.bank.topology

    supervisor = Supervisor(LocalBank(grown, tmp_path), topology_file=tmp_path / "mine.yaml")
    await supervisor.start()
    try:
        assert not supervisor.status()["growth"]["droppable"]
        await check_refusal(supervisor, old, "your topology file")
    finally:
        await supervisor.stop()

    async with running(tmp_path) as supervisor:
        assert list(supervisor.status()["growth"]["droppable"]) == [2]
        await check_refusal(supervisor, "another", f"identity is {old}")
        for kind in ("benchmark", "redistribution", "test set"):
            lock = experiment_lock.claim(tmp_path, {"what": kind, "title": "Run 7"})
            await check_refusal(supervisor, old, "Run 7 uses the bank")
            lock.release()
        async with AdminClient(grown, supervisor.bank.secret) as admin:
            for title in ("A backup", "A restore"):
                async with admin.exclusive(title):
                    await check_refusal(supervisor, old, title)
            incarnation = await admin.reset()
        new = await ask(supervisor, old)
        assert {node["state"] for node in supervisor.status()["nodes"].values()} == {"down"}
        for request in ({"op": "start-over", "key": old}, {"op": "grow"}, {"op": "restart", "node": 1}):
            with pytest.raises(ValueError, match="is starting over"):
                supervisor.handle(request)
        await supervisor.until_start_over()

    assert complete(tmp_path)
    async with running(tmp_path) as supervisor:
        assert supervisor.bank.topology == first
        status = (await supervisor.bank.statuses())[1]
        assert (status["bank"], status["incarnation"]) == (new["bank"], incarnation + 1)
        await check_refusal(supervisor, old, "no cluster was added")
        with pytest.raises(ControlError, match="before the bank started over"):
            await begin(supervisor, "key")
        assert supervisor.bank.topology == first
        assert await begin(supervisor, "another key") == 2
        assert await failure_at_end(supervisor) == ""
        await check_refusal(supervisor, old, f"identity is {new['bank']}")


@pytest.mark.process
async def test_a_bank_whose_adding_has_stopped_and_whose_nodes_are_dead_starts_over(tmp_path, monkeypatch):
    async with running(tmp_path) as supervisor:
        first, old = supervisor.bank.topology, await identity_of(supervisor)
        monkeypatch.setattr(growth, "WAIT_S", 0.2)
        await begin(supervisor)
        supervisor.handle({"op": "kill", "node": 1})
        assert "has stopped" in await failure_at_end(supervisor)
        with monkeypatch.context() as patch:
            patch.setattr(experiment_lock, "claim", full_disk)
            await check_refusal(supervisor, old, FULL)
            with pytest.raises(ControlError, match=FULL):
                await begin(supervisor)
        await ask(supervisor, old)
    assert complete(tmp_path)
    async with running(tmp_path) as supervisor:
        assert (supervisor.bank.topology, supervisor.status()["growth"]["cluster"]) == (first, 0)
