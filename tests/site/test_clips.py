"""A transfer that was sent by hand stays playable: its part of the recording is kept, within bounds."""

import gzip
import json
import os
import re

import pytest

from consensus.trace.reader import Recording
from consensus.trace.recorder import Recorder
from tests.site.test_bounds import old_file

T0 = 1_000_000_000
TOPOLOGY = {"clusters": [{"id": 1, "nodes": [1], "first": 1, "last": 9}]}
HEADER = {
    "v": 1,
    "run": "live-1",
    "src": "live",
    "seed": None,
    "t0": T0,
    "truncated": False,
    "topology": TOPOLOGY,
}


@pytest.fixture(autouse=True)
def own_folder(site, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("bankweb.ledger.lookup.clips._folder", lambda: tmp_path / "clips")


def marks(first: int, last: int):
    """One event a second."""
    return [
        {"k": "mark", "n": 0, "q": q, "ts": T0 + q * 10**6, "text": os.urandom(50).hex()}
        for q in range(first, last)
    ]


async def test_clip_outlasts_the_rotation_of_its_recording(site, workers, tmp_path) -> None:
    from bankweb.ledger.lookup import clips

    tx = (await site.post("/api/transactions/", {"sender": 1, "receiver": 2, "amount": 3})).json["id"]
    assert (await site.get(f"/transactions/{tx}/?part=clip")).status == 204
    recorder = Recorder(tmp_path / "ring", HEADER, segment_bytes=4_000, ring_bytes=8_000)
    recorder.write(marks(1, 10))
    clips.cut(tx, recorder.folder, T0 + 3 * 10**6, T0 + 4 * 10**6)
    recorder.write(marks(10, 500))
    recorder.close()
    assert next(Recording(recorder.folder).events())["q"] > 10

    clip = json.loads(gzip.decompress((await site.get(f"/transactions/{tx}/?part=clip")).body))
    assert (clip["state"]["q"], [event["q"] for event in clip["events"]]) == (2, [3, 4, 5])
    tile = (await site.get("/recordings/")).text.partition(f'id="tile-{tx}"')[2]
    assert f'href="/transactions/{tx}/"' in tile
    assert re.findall(r">(\d|pays \d)<", tile)[:3] == ["1", "pays 3", "2"]


@pytest.mark.parametrize("limit", ["CLIPS_MAX", "BYTES_MAX"])
async def test_oldest_clips_are_deleted(tmp_path, monkeypatch, limit) -> None:
    from bankweb.ledger.lookup import clips

    recorder = Recorder(tmp_path / "ring", HEADER)
    recorder.write(marks(1, 10))
    recorder.close()
    copy = old_file(tmp_path / "clips/lecture.json.gz")
    for age, tx in enumerate(ids := [f"{32 * digit}-1" for digit in "abcd"]):
        clips.cut(tx, recorder.folder, T0 + 3 * 10**6, T0 + 4 * 10**6)
        os.utime(clips.path_of(tx), (age, age))
        monkeypatch.setattr(clips, limit, 2 if limit == "CLIPS_MAX" else 2 * clips.path_of(tx).stat().st_size)
    assert clips.newest() == [ids[3], ids[2]]
    assert copy.exists()
