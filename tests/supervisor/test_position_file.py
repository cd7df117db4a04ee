"""Whatever call of the operating system fails or is the last, a position's files have each transfer once."""

import errno
import itertools
import json
import os
import shutil
from contextlib import suppress
from types import SimpleNamespace

import pytest

from consensus.client.exports.history_position import Bookmark, Position
from consensus.supervisor.position_file import PositionError, PositionFile

CALLS = ("fsync", "link", "rename", "replace", "unlink")


def write(position, path, last):
    """Export the slots up to ``last``, as a line each."""
    first = position.reached.clusters.get(1, Bookmark()).slot + 1
    with position.hidden_file(path) as file:
        file.write(b"".join(b"%d\n" % slot for slot in range(first, last + 1)))
    end = Position("bank", 1, {1: Bookmark(last)})
    position.note_pending(path, SimpleNamespace(end=end, began_anew=False, transfers=1, gaps=[]))


def export(folder, last, report=lambda piece: None):
    with PositionFile(folder / "at") as position:
        if position.pending:
            position.complete(report)
        write(position, folder / f"{last}.csv", last)
        return position.complete(report)


def slots_in(folder):
    assert {path.name for path in folder.iterdir() if path.suffix != ".csv"} == {"at", ".at.lock"}
    return [int(line) for path in sorted(folder.glob("*.csv")) for line in path.read_text().split()]


def no_links(*_):
    raise OSError(errno.EPERM, "no hard links")


def at_call(patch, number, action):
    calls = itertools.count()

    def counted(real):
        return lambda *arguments, **options: (
            action() if next(calls) == number else real(*arguments, **options)
        )

    for name in CALLS:
        patch.setattr(os, name, counted(getattr(os, name)))
    return lambda: next(calls) > number


@pytest.mark.parametrize("has_links", [True, False])
@pytest.mark.parametrize("fate", ["killed", "full"])
def test_an_export_may_end_at_any_call(tmp_path, monkeypatch, fate, has_links):
    def strike():
        shutil.copytree(folder, tmp_path / "as it was")
        reported_then.extend(reported)
        raise OSError(errno.ENOSPC, "full")

    if not has_links:
        monkeypatch.setattr(os, "link", no_links)
    for number in itertools.count():
        (folder := tmp_path / str(number)).mkdir()
        reported, reported_then = [], []
        export(folder, 2, reported.append)
        with monkeypatch.context() as patch, suppress(OSError):
            has_struck = at_call(patch, number, strike)
            export(folder, 4, reported.append)
        if not has_struck():
            break
        if fate == "killed":  # undo all that it did after that call
            shutil.rmtree(folder)
            shutil.copytree(tmp_path / "as it was", folder)
            reported = reported_then
        shutil.rmtree(tmp_path / "as it was")
        export(folder, 6, reported.append)
        assert slots_in(folder) == [1, 2, 3, 4, 5, 6]
        assert {piece.file for piece in reported} == set(map(str, folder.glob("*.csv")))
    assert number >= 10


@pytest.mark.parametrize("mishap", ["deleted", "taken"])
def test_a_pending_file_that_cannot_get_its_name_is_exported_again(tmp_path, mishap):
    with PositionFile(tmp_path / "at") as position:
        write(position, tmp_path / "2.csv", 2)
    if mishap == "deleted":
        next(tmp_path.glob(".*.new")).unlink()
    else:
        (tmp_path / "2.csv").write_text("7\n8\n")
    assert export(tmp_path, 4)
    assert slots_in(tmp_path) == [7, 8] * (mishap == "taken") + [1, 2, 3, 4]


def test_a_position_is_locked_under_each_of_its_names(tmp_path):
    (tmp_path / "alias").symlink_to(tmp_path / "at")
    with PositionFile(tmp_path / "at") as position:
        write(position, tmp_path / "2.csv", 2)
        with pytest.raises(PositionError, match="another export"), PositionFile(tmp_path / "alias"):
            pass
        assert position.complete(lambda piece: None)


VERSION_1 = {
    "format": "paxos-bank history position",
    "version": 1,
    "reached": {
        "bank": "b",
        "incarnation": 1,
        "clusters": {
            "1": {
                "slot": 9,
                "last": {"slot": 7, "time_ms": 5, "sender": 1, "receiver": 2, "amount": 3, "id": "a-1"},
            }
        },
    },
    "pending": None,
}


def test_a_position_of_version_1_is_read(tmp_path):
    (tmp_path / "at").write_text(json.dumps(VERSION_1))
    with PositionFile(tmp_path / "at") as position:
        assert (position.reached.clusters[1].slot, position.reached.clusters[1].last.id) == (9, "a-1")


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (b"", "damaged"),
        (b"time,sender\n\xff", "damaged"),
        (b'{"version": 1}', "damaged"),
        (json.dumps(VERSION_1).encode()[:-30], "damaged"),
        (json.dumps(VERSION_1 | {"version": 3, "reached": 0}).encode(), "later release"),
    ],
)
def test_another_file_is_refused_and_left_alone(tmp_path, content, reason):
    (tmp_path / "at").write_bytes(content)
    with pytest.raises(PositionError, match=reason):
        export(tmp_path, 2)
    assert (tmp_path / "at").read_bytes() == content
