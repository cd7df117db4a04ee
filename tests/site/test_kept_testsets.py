"""Runs of test sets are stored in files, so they survive a restart of the site."""

from pathlib import Path
from typing import Any

import pytest

from bankweb.testsets import runs as runs_module
from bankweb.testsets import stored_runs
from bankweb.testsets.runs import runs
from consensus.course.testset.parser import TestSet
from tests.site.fake_bench import FakeBench
from tests.site.fakes import Site
from tests.site.test_testsets import bench, create_run, run_next

__all__ = ["bench"]


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, settings: Any) -> Path:
    settings.BANK_DATA = tmp_path
    return tmp_path / "testsets"


async def restart_runs() -> None:
    """Close the runs and restore them from their files, as a restart of the site does."""
    await runs_module.close()
    runs().restore()


async def test_run_continues_after_a_restart(site: Site, bench: type[FakeBench]) -> None:
    run_id = await create_run(site, name="mine.csv")
    await site.sign_in()
    await site.form(f"/testsets/{run_id}/next/", **{"commits-0": "no", "balance-1-1": "7"})
    await runs()._sets.join()
    await site.post(f"/api/testsets/{run_id}/skip/")
    run_before_restart = (await site.get(f"/api/testsets/{run_id}/")).json
    page_before_restart = (await site.get(f"/testsets/{run_id}/", token=None)).text
    await restart_runs()
    assert (await site.get(f"/api/testsets/{run_id}/")).json == run_before_restart | {"bank": False}
    assert "Your prediction: 1 of 2 right" in page_before_restart
    assert "Your prediction: 1 of 2 right" in (await site.get(f"/testsets/{run_id}/", token=None)).text
    assert (await run_next(site, run_id))["next"] is None
    assert await create_run(site) == run_id + 1


async def test_run_dropped_by_the_storage_limit_is_not_restored(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(runs_module, "STORED_RUNS_MAX", 1)
    first_id, second_id = await create_run(site), await create_run(site)
    await restart_runs()
    assert [run.id for run in runs().newest_first()] == [second_id]
    assert (await site.get(f"/api/testsets/{first_id}/")).status == 404


async def test_crash_while_writing_a_record_loses_only_that_set(site: Site, folder: Path) -> None:
    run_id = await create_run(site)
    await run_next(site, run_id)
    await runs_module.close()
    path = folder / f"{run_id}.run"
    bytes_after_first_set = path.read_bytes()
    runs().restore()
    await run_next(site, run_id)
    await runs_module.close()
    path.write_bytes(path.read_bytes()[:-5])  # cut off the end of the second set's record
    runs().restore()
    assert (runs().get(run_id).next_index, path.read_bytes()) == (1, bytes_after_first_set)
    assert (await run_next(site, run_id))["sets_over"] == 2


async def test_damaged_file_loses_only_its_run_and_a_full_disk_stops_no_run(
    site: Site, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first_id, second_id = await create_run(site), await create_run(site)
    await runs_module.close()
    (folder / f"{first_id}.run").write_bytes(b"half of what was there")
    runs().restore()
    assert [run.id for run in runs().newest_first()] == [second_id]

    def raise_disk_full(run: stored_runs.StoredRun, sets: list[TestSet]) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(stored_runs, "store_new_run", raise_disk_full)
    assert (await run_next(site, await create_run(site)))["sets_over"] == 1


async def test_partial_file_left_by_a_crash_does_not_corrupt_the_next_run(site: Site, folder: Path) -> None:
    folder.mkdir()
    (folder / "1.new").write_bytes(b"half of what was there")
    run_id = await create_run(site)
    await restart_runs()
    assert [run.id for run in runs().newest_first()] == [run_id] == [1]
