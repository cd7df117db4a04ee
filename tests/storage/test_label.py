"""A folder that the topology or the release would misread is refused, and stays as it is."""

import re
import shutil
import sqlite3
from contextlib import closing
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from consensus.benchmark.generator import LoadError
from consensus.benchmark.replay.name_book import NameBook
from consensus.protocol.messages.control import FEATURE_LEVEL
from consensus.protocol.messages.rows import Row
from consensus.protocol.shape import shape_of
from consensus.protocol.topology import Limits, Node, Timings
from consensus.protocol.topology_file import generate, with_ports
from consensus.protocol.types import Ballot
from consensus.storage import checkpoint, label
from consensus.storage.errors import NewerData, WrongFolder
from consensus.storage.files import Files
from consensus.storage.folder import NodeFolder

BANK = generate(2, 3, 60, 10)
GROWN = BANK.with_cluster(3, (Node(7, "127.0.0.1", 7),))


def start(path, topology=BANK, bootstrap=True):
    with closing(NodeFolder(path, 1, Ballot(1, 1), 0)) as folder:
        opened = folder.start(bootstrap, topology=topology)
        folder.files.close(opened.journal.current.fd)
    return opened


def contents(path):
    return {file: file.read_bytes() for file in path.rglob("*") if file.is_file() and file.name != "lock"}


def refusal(path, topology=BANK, kind=WrongFolder):
    before = contents(path)
    with pytest.raises(kind) as caught:
        start(path, topology)
    assert contents(path) == before
    return str(caught.value).replace(str(path), "")


@pytest.mark.parametrize(
    ("changed", "values"),
    [
        (generate(2, 3, 60, 100), ("is 10 ", "but 100 ")),
        (generate(2, 3, 90, 10), ("is 60 ", "but 90 ")),
        (generate(3, 3, 60, 10), ("1 to 30", "1 to 20")),
        (generate(2, 1, 60, 10), ("nodes 1, 2, 3 with", "nodes 1 with")),
    ],
)
def test_another_shape_is_refused_with_both_values(tmp_path, changed, values):
    start(tmp_path)
    reason = refusal(tmp_path, changed)
    assert all(value in reason for value in values)


def test_settings_may_change_and_the_file_may_gain_and_lose_a_cluster(tmp_path):
    start(tmp_path)
    edited = replace(BANK, timings=Timings(resend_ms=9), limits=Limits(window_slots=2), lease=True)
    assert not start(tmp_path, with_ports(edited, list(range(1, 7)))).loss
    assert not start(tmp_path, GROWN).loss
    assert not start(tmp_path).loss


@pytest.mark.parametrize(("recorded", "listed"), [(BANK, BANK), (GROWN, GROWN), (None, GROWN)])
def test_a_folder_without_a_list_takes_the_clusters_of_its_shape(tmp_path, recorded, listed):
    start(tmp_path)
    folder = tmp_path / "node-1"
    (path := folder / "incarnation-1" / "clusters.json").unlink()
    shape = shape_of(recorded) if recorded else {}
    label.write(Files(), folder, replace(label.read(Files(), folder), shape=shape))
    if recorded is GROWN:
        assert "cluster 3" in refusal(tmp_path)
    start(tmp_path, GROWN)
    start(tmp_path)
    assert path.read_bytes() == msgspec.json.encode(listed.clusters)


def test_a_folder_without_data_takes_any_shape(tmp_path):
    start(tmp_path, GROWN, bootstrap=False)
    assert start(tmp_path, bootstrap=False).recovered.incarnation == 0


def test_a_folder_without_a_label_records_the_shape_of_its_next_start(tmp_path):
    start(tmp_path)
    (path := tmp_path / "node-1" / label.FILE).write_text("{")
    assert "label.json is damaged" in refusal(tmp_path)
    path.unlink()
    start(tmp_path, generate(2, 3, 60, 100))
    assert "initial_balance" in refusal(tmp_path)


def test_a_copy_from_before_the_upgrade_is_refused_over_the_folder_but_not_alone(tmp_path):
    start(tmp_path)
    folder = tmp_path / "node-1"
    label.write(Files(), folder, label.Label(level=6))
    assert "two times" in refusal(tmp_path)
    next(folder.glob("started-*")).unlink()
    assert not start(tmp_path).loss


def copy(source, target, *left_out):
    shutil.copytree(source, target, dirs_exist_ok=True, ignore=shutil.ignore_patterns(*left_out))


@pytest.mark.parametrize("left_out", ["journal", "*.segment", label.FILE])
def test_a_later_copy_that_was_cut_short_is_refused(tmp_path, left_out):
    start(tmp_path / "bank")
    copy(tmp_path / "bank", tmp_path / "copy")
    start(tmp_path / "bank")
    copy(tmp_path / "bank", tmp_path / "copy", left_out)
    assert "two times" in refusal(tmp_path / "copy")
    copy(tmp_path / "bank", tmp_path / "copy")
    assert not start(tmp_path / "copy").loss


def test_a_copy_over_one_that_it_does_not_descend_from_is_refused(tmp_path):
    start(tmp_path / "bank")
    copy(tmp_path / "bank", tmp_path / "branch")
    for name in ("bank", "branch", "branch"):
        start(tmp_path / name)
    copy(tmp_path / "branch", tmp_path / "bank")
    assert re.search("two times.*never taken back.*`touch", refusal(tmp_path / "bank"))


def test_a_write_ahead_log_that_may_be_of_the_earlier_copy_is_refused(tmp_path):
    start(tmp_path / "bank")
    copy(tmp_path / "bank", tmp_path / "copy")
    (tmp_path / "copy/node-1/incarnation-1/checkpoint.sqlite3-wal").write_bytes(b"frames")
    start(tmp_path / "bank")
    copy(tmp_path / "bank", tmp_path / "copy")
    assert "two times" in refusal(tmp_path / "copy")


def test_the_users_word_for_a_copy_does_not_cover_the_folder_that_it_is_put_over(tmp_path):
    for _ in range(2):
        start(tmp_path / "bank")
        copy(tmp_path / "bank", tmp_path / "copy", label.FILE)
    Path(f"{tmp_path}/copy" + re.search("`touch (.*?)`", refusal(tmp_path / "copy"))[1]).touch()
    start(tmp_path / "bank")
    copy(tmp_path / "copy", tmp_path / "bank")
    assert "two times" in refusal(tmp_path / "bank")
    assert not start(tmp_path / "copy").loss


@pytest.mark.parametrize("part", ["label", "journal", "checkpoint", "state"])
def test_data_of_a_later_release_are_called_newer(tmp_path, monkeypatch, part):
    with monkeypatch.context() as patch:
        if part == "journal":
            patch.setattr("consensus.storage.format.VERSION", 3)
            patch.setattr("consensus.storage.segments.VERSION", 3)
        path = start(tmp_path).checkpoint_path
    checkpoint.create(path, [Row("meta", "level", (FEATURE_LEVEL + (part == "state"),))])
    if part == "checkpoint":
        with closing(sqlite3.connect(path)) as database:
            database.execute("PRAGMA user_version=2")
    if part == "label":
        (tmp_path / "node-1" / label.FILE).write_text(f'{{"level": {FEATURE_LEVEL + 1}, "shape": []}}')
    assert "newer release" in refusal(tmp_path, kind=NewerData)


def test_old_releases_stay_barred_after_a_reset_and_a_restart(tmp_path):
    assert (start(tmp_path).journal_folder / label.BAR).is_dir()
    with closing(NodeFolder(tmp_path, 1, Ballot(1, 1), 0)) as folder:
        folder.label = label.read(folder.files, folder.path)
        assert folder.label.level == FEATURE_LEVEL
        opened = folder.begin(2, learner=False)
        folder.files.close(opened.journal.current.fd)
        assert (opened.journal_folder / label.BAR).is_dir()
    assert (start(tmp_path).journal_folder / label.BAR).is_dir()


def test_replayed_names_of_a_later_format_are_called_newer(tmp_path):
    (tmp_path / "names.json").write_text('{"format": 2}')
    with pytest.raises(LoadError, match="newer release"):
        NameBook(tmp_path)
