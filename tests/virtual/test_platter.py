"""The disk forgets what a real one may, and the package's ways of writing a file withstand that."""

import os
import tempfile
from contextlib import closing
from pathlib import Path
from random import Random

import msgspec
import pytest

from consensus.protocol.messages.rows import Row
from consensus.protocol.seals import Seal
from consensus.protocol.types import Ballot
from consensus.storage import database, files, label
from consensus.storage.files import Files
from consensus.storage.folder import NodeFolder
from consensus.supervisor import certificates
from consensus.supervisor.folder import DataFolder, write_durably
from tests.virtual.bank import MEMORY_FOLDER
from tests.virtual.platter import Platter


class Watched:
    """``meanwhile`` has what power cuts could have left just before each sync."""

    def __init__(self, folder):
        self.root, self.platter, self.meanwhile = folder / "root", Platter(folder, Random(1)), []

    def sync(self, fd):
        self.meanwhile += self.now()
        self.platter.sync(fd)

    def now(self):
        return [self.platter.remains(self.root) for _ in range(40)]


@pytest.fixture
def disk(monkeypatch):
    with tempfile.TemporaryDirectory(dir=MEMORY_FOLDER) as folder:
        disk = Watched(Path(folder))
        disk.root.mkdir()
        (disk.root / "file").write_bytes(b"old")
        disk.platter.sync_tree(disk.root)
        monkeypatch.setattr(os, "fsync", disk.sync)
        monkeypatch.setattr(files, "_fdatasync", disk.sync)
        monkeypatch.setattr(Files, "_can_full_sync", False)
        yield disk


def contents(path, cuts):
    return {remains.get(path, "missing") for remains in cuts}


def test_content_and_name_each_need_their_own_sync(disk):
    path = disk.root / "file"
    (disk.root / "next").write_bytes(b"new")
    (disk.root / "next").rename(path)
    assert contents(path, disk.now()) == {b"old", b"", bytes(3), b"new"}
    Files().sync_folder(disk.root)
    assert contents(path, disk.now()) == {b"", bytes(3), b"new"}
    with path.open("ab") as file:
        os.fsync(file.fileno())
    assert contents(path, disk.now()) == {b"new"}
    path.unlink()
    assert contents(path, disk.now()) == {b"new", "missing"}


@pytest.mark.parametrize("replace", [Files().replace_file, write_durably])
def test_a_replaced_file_is_old_or_new_meanwhile_and_new_afterwards(disk, replace):
    replace(disk.root / "file", b"newer")
    assert contents(disk.root / "file", disk.meanwhile) == {b"old", b"newer"}
    assert contents(disk.root / "file", disk.now()) == {b"newer"}


def test_a_new_data_folder_keeps_its_secret(disk):
    folder = DataFolder(disk.root / "banks" / "var")
    folder.make()
    secret = folder.secret()
    assert contents(folder.path / "secret", disk.now()) == {f"{secret}\n".encode()}


def test_new_certificates_keep_their_folders(disk, monkeypatch):
    monkeypatch.setattr(os, "fsync", disk.platter.sync)
    certificates.make(["a"], "", disk.root / "hosts")
    assert all(set(disk.root.rglob("*")) <= set(remains) for remains in disk.now())


def test_a_standby_checkpoint_comes_and_goes_durably(disk):
    """Whenever it exists, it passes for the newest."""
    path = disk.root / "checkpoint.sqlite3"
    standby = database.standby(path)
    with closing(database.connect(path)) as writer, closing(database.connect(path)) as reader:
        reader.execute("BEGIN").execute("SELECT * FROM sqlite_master")
        writer.execute("CREATE TABLE large AS SELECT zeroblob(20000)")
        database.limit_wal_size(writer, path, lambda: False)
    assert "missing" not in contents(standby, disk.now())
    with closing(database.connect(standby)) as writer:
        database.limit_wal_size(writer, path, lambda: False)
    assert contents(standby, disk.now()) == {"missing"}


@pytest.fixture
def node(disk):
    (disk.root / "node-1").mkdir()  # as by an operator, who syncs nothing
    node = NodeFolder(disk.root, 1, Ballot(1, 1), 0)
    os.close(node.start(bootstrap=True).journal.current.fd)
    yield node
    node.close()


def test_a_start_makes_durable_what_a_killed_process_has_only_renamed(disk, node, monkeypatch):
    def rename_and_die(old, new):
        old.replace(new)
        if new.name == "incarnation-2":
            raise KeyboardInterrupt

    monkeypatch.setattr(node.files, "rename", rename_and_die)
    with pytest.raises(KeyboardInterrupt):
        node.begin(2, learner=False)
    os.close(node.start(bootstrap=False).journal.current.fd)
    assert contents(node.path / "incarnation-2", disk.now()) == {None}


def test_old_releases_stay_barred(disk, node):
    node.relabel(label.Label(level=5))
    assert contents(node.path / "incarnation-1/journal" / label.BAR, disk.now()) == {None}


def test_an_upload_that_is_replaced_is_whole_or_gone(disk, node):
    """An empty folder of that name would let the node begin the restore with the balances of a new bank."""
    for _ in range(2):
        node.restore("3", [Row("meta", "slot", ("7",))])
    upload = node.path / "restored-3"
    assert all(upload / "checkpoint.sqlite3" in remains for remains in disk.meanwhile if upload in remains)
    assert contents(upload, disk.now()) == {None}


def test_a_seal_and_the_id_of_an_incarnation_survive_a_power_cut(disk, node):
    node.store_seals((Seal(2, "a"),))
    assert contents(node.path / "incarnation-1/seals.json", disk.now()) == {
        msgspec.json.encode({"held": node.seals, "votes": []})
    }
    os.close(node.begin(2, learner=False, id="a").journal.current.fd)
    assert contents(node.path / "incarnation-2/id", disk.now()) == {b"a"}


def test_uploads_and_resets_get_over_a_half_written_upload_and_leak_no_descriptor(node):
    descriptors = os.listdir("/dev/fd")
    (node.path / "restored.new").mkdir()
    node.restore("3", [Row("meta", "slot", (7,))])
    os.close(node.begin(3, learner=False, id="3").journal.current.fd)
    assert not list(node.path.glob("restored*")) and len(os.listdir("/dev/fd")) <= len(descriptors)
