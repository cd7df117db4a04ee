"""Every store of the site is bounded, and what the bank makes by itself never displaces what people made."""

import datetime
import io
import json
import os
import re
from collections import Counter
from pathlib import Path

import pytest
from asgiref.sync import sync_to_async
from django.apps import apps
from django.contrib.admin.models import LogEntry
from django.contrib.auth.models import User
from django.contrib.sessions.models import Session

from bankweb.benchmarks import replays
from bankweb.identity import action_log, personal_tokens
from bankweb.identity.models import Action, PersonalToken
from bankweb.lab import reports, step_links
from bankweb.lab.models import Verdict
from bankweb.lab.service import lab
from bankweb.observatory import recordings
from bankweb.observatory.live import live_feed
from bankweb.redistribution import records as plans
from bankweb.redistribution.models import Partition, Redistribution
from bankweb.redistribution.moving import account_moves
from bankweb.redistribution.partitioning import partitions
from bankweb.rest.problems import Problem
from bankweb.runs.records import now
from consensus.redistribution.mover import MoveBatch
from consensus.trace.recorder import RING_BYTES, Recorder
from tests.site.fakes import Site, until
from tests.site.test_benchmark_form import post_form_with_file
from tests.trace.make_fixtures import TRACES

TRACE = TRACES / "failover.ndjson"


@pytest.fixture
def data(site: Site, settings, tmp_path: Path) -> Path:
    settings.BANK_DATA = tmp_path
    return tmp_path


def old_file(path: Path) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.touch()
    os.utime(path, (0, 0))
    return path


def plan(origin: str, status: str, **fields) -> Redistribution:
    ended = None if status in ("planned", "paused") else now()
    return Redistribution(
        key=os.urandom(16).hex(), origin=origin, status=status, created=now(), ended=ended, **fields
    )


def test_the_manual_gives_a_bound_for_every_table(settings) -> None:
    page = (settings.BASE_DIR / "docs" / "bounds.md").read_text()
    models = [model for model in apps.get_models() if model._meta.app_label not in ("auth", "contenttypes")]
    assert [model for model in models if f"`{model._meta.db_table}`" not in page] == []


async def test_each_sort_of_plan_displaces_only_its_own(site: Site) -> None:
    precious = [plan("hand", "done", moved=1), plan("rollback", "aborted", moved=1), plan("hand", "paused")]
    await Redistribution.objects.abulk_create(precious)
    floods = [
        ("hand", "planned", 0),
        ("hand", "refused", 0),
        ("automatic", "done", 1),
        ("automatic", "refused", 0),
    ]
    for origin, status, moved in floods:
        await Redistribution.objects.abulk_create([plan(origin, status, moved=moved) for _ in range(210)])
    await plans.add(plan("hand", "refused"))
    counts = Counter([row async for row in Redistribution.objects.values_list("origin", "status")])
    assert [counts[origin, status] for origin, status, _ in floods] == [100, 50, 200, 50]
    assert await Redistribution.objects.filter(key__in=[row.key for row in precious]).acount() == 3


async def test_the_triggers_plans_do_not_hide_a_move_by_hand(site: Site) -> None:
    def moving(account: int, origin: str) -> Redistribution:
        moves = plans.packed({"moves": [[account, 1, 2, 0, 0, 0, 0]]})
        return plan(origin, "done", moved=1, started=now(), plan=moves)

    later = [moving(8, "automatic") for _ in range(account_moves.PLANS_MAX)]
    by_hand, *_ = await Redistribution.objects.abulk_create([moving(7, "hand"), *later])
    await plans.save_part(by_hand, MoveBatch(0, 1, 2, (7,), "flipped", (7,)))
    assert [move["target"] for move in await account_moves.moves_of(7)] == [2]


async def test_routine_entries_do_not_displace_a_persons_actions(site: Site, settings, monkeypatch) -> None:
    settings.AUDIT_ROWS_MAX = 2
    monkeypatch.setattr(action_log, "_PRUNE_EVERY_ROWS", 1)
    deeds = [("ada", "sign-in"), ("ada", "kill"), ("ada", "reset")]
    routine = [("bob", "batch"), ("automatic", "redistribution-plan"), ("bob", "bulk")]
    for actor, command in deeds + 2 * routine:
        await action_log.record(actor, command, {}, "ok")
    stored = [row async for row in Action.objects.order_by("id").values_list("actor", "command")]
    assert stored == deeds[-2:] + routine[-2:]


async def test_signing_in_deletes_expired_logins_and_tokens_and_old_admin_entries(
    site: Site, settings
) -> None:
    settings.AUDIT_ROWS_MAX = 1
    ada = await User.objects.acreate(username="ada", is_superuser=True)
    for name, days in (("expired", -1), ("valid", 1)):
        await Session.objects.acreate(session_key=name, expire_date=now() + datetime.timedelta(days))
        await sync_to_async(personal_tokens.make)(ada, name, days)
        await LogEntry.objects.acreate(user=ada, action_flag=1, object_repr=name)
    await site.sign_in()
    assert [row.pk async for row in Session.objects.filter(pk__in=("expired", "valid"))] == ["valid"]
    assert [row.name async for row in PersonalToken.objects.all()] == ["valid"]
    assert [row.object_repr async for row in LogEntry.objects.all()] == ["valid"]


@pytest.mark.parametrize("run", ["scenario-x", "job_scenario-x"])
async def test_recordings_of_jobs_do_not_displace_an_upload_that_looks_like_one(data: Path, run: str) -> None:
    content = re.sub(rb'"run": ?"[^"]*"', b'"run":"%b"' % run.encode(), TRACE.read_bytes(), count=1)
    upload = recordings.upload(io.BytesIO(content))
    os.utime(upload, (0, 0))
    other_kind = recordings.add_of_job(TRACE, "testset-", 1)
    *_, newest = [recordings.add_of_job(TRACE, "scenario-", 1) for _ in range(2)]
    assert set(map(recordings.id_of, recordings.paths())) == {recordings.id_of(upload), other_kind, newest}


async def test_a_saved_copy_outlives_the_recording_of_a_job(site: Site, data: Path, monkeypatch) -> None:
    monkeypatch.setattr(recordings, "JOB_BYTES_MAX", 1)
    first = recordings.add_of_job(TRACE, "scenario-", 20, "A lesson")
    await site.sign_in()
    assert f"/recordings/{first}/save/" in (await site.get("/recordings/", token=None)).text
    copy = (await site.post("/api/recordings/", {"id": first})).json
    second = recordings.add_of_job(TRACE, "scenario-", 20)
    assert set(map(recordings.id_of, recordings.paths())) == {copy["id"], second}
    assert copy["name"] == "A lesson"


async def test_earlier_runs_are_deleted_whenever_a_run_begins(data: Path) -> None:
    feed = live_feed()
    await feed.record()
    await until(lambda: recordings.find(feed.run))
    for number in range(recordings.RUNS_MAX + 2):
        old_file(data / f"recordings/live-{number:016x}/000001.ndjson.gz")
    abandoned = old_file(data / "recordings/x-0a1b2c.ndjson.part")
    feed._begin_run(feed.state)  # as after a restore or a full disk
    await feed.close()
    assert len(recordings.paths()) == recordings.RUNS_MAX + 1
    assert not abandoned.exists()


def test_the_automatic_recording_holds_a_lecture_and_can_be_uploaded(settings) -> None:
    bytes_a_minute_with_a_page_open = 1.4 * 2**20
    assert 90 * bytes_a_minute_with_a_page_open < RING_BYTES < settings.UPLOAD_BYTES_MAX


async def test_previews_of_replays_delete_unused_files(site: Site, data: Path) -> None:
    unused = old_file(data / "replays/0123456789abcdef.csv")
    await site.sign_in()
    assert (
        await post_form_with_file(site, b"sender,receiver,amount\n1,2,3\n", "a.csv", look="1")
    ).status == 200
    assert len(list(unused.parent.iterdir())) == 1 and not unused.exists()


async def test_partitioning_a_file_again_deletes_the_results_of_deleted_jobs(data: Path) -> None:
    graph, orphan = old_file(data / "partitions/a.hgr"), old_file(data / "partitions/999999.part")
    row = await Partition.objects.acreate(created=now(), parameters={"file": graph.name, "vertices": 2})
    with pytest.raises(Problem):  # so that no process starts
        await partitions.partitions().again(row, {"parts": 3}, "ada")
    assert (graph.exists(), orphan.exists()) == (True, False)


KEY = "0123456789abcdef"
CLEANUPS = {
    "runs": (f"recordings/live-{KEY}/000001.ndjson.gz", f"recordings/live-{KEY}.bak/000001.ndjson.gz"),
    "abandoned": ("recordings/x-0a1b2c.ndjson.gz.7-8.part", "recordings/download.part"),
    "jobs": ("recordings/job_scenario-x-0a1b2c.ndjson.gz", "recordings/job_scenario-x-0a1b2c.2.ndjson.gz"),
    "replays": (f"replays/{KEY}.17.part", "replays/payments.csv"),
    "partitions": ("partitions/7.part", "partitions/ibm01.hgr"),
    "reports": (f"lab/reports/{KEY}.csv", "lab/reports/mine.csv"),
    "failed runs": (f"lab/runs/{KEY[:12]}.json", "lab/runs/lecture.json"),
    "lab": ("lab/7.schedule.json", "lab/2027-notes.txt"),
}


@pytest.mark.parametrize("store", CLEANUPS)
async def test_a_store_deletes_its_own_old_files_and_none_of_a_user(store, data: Path, monkeypatch) -> None:
    own, users = (old_file(data / name) for name in CLEANUPS[store])
    monkeypatch.setattr(recordings, "RUNS_MAX", 0)
    monkeypatch.setattr(reports, "FILES_KEPT", 1)
    monkeypatch.setattr(step_links, "KEPT_MAX", 1)
    clean = {
        "runs": recordings.trim_runs,
        "abandoned": recordings.trim_runs,
        "jobs": lambda: recordings.add_of_job(TRACE, "scenario-", 1),
        "replays": replays.prune,
        "partitions": lambda: partitions._remove_old_files_except(set()),
        "reports": lambda: reports._write_and_delete_oldest(own.with_stem("f" * 16), b""),
        "failed runs": lambda: step_links.store_run({}),
        "lab": lambda: lab().on_start(Verdict(kind="simulation", parameters={})),
    }[store]
    await sync_to_async(clean)()
    assert (own.exists(), users.exists()) == (False, True)


def test_the_ring_of_a_recording_keeps_a_users_copy_of_a_segment(tmp_path: Path) -> None:
    header, *events = map(json.loads, TRACE.read_bytes().splitlines())
    recorder = Recorder(tmp_path, header, segment_bytes=4_000, ring_bytes=1)
    copy = old_file(tmp_path / "000001.copy.ndjson.gz")
    for event in events[:200]:
        recorder.write([event] if "k" in event else [])
    recorder.close()
    assert copy.exists() and not (tmp_path / "000001.ndjson.gz").exists()
