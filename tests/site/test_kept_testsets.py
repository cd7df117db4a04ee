"""Runs of test sets outlive the process of the site."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from bankweb.testsets import runs as runs_module
from bankweb.testsets import stored_runs
from bankweb.testsets.runs import runs
from consensus.course.testset.parser import TestSet
from tests.site.fake_bench import FakeBench
from tests.site.fakes import Site
from tests.site.test_testsets import added, bench, run_next

__all__ = ["bench"]


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, settings: Any) -> Path:
    settings.BANK_DATA = tmp_path
    return tmp_path / "testsets"


async def restart() -> None:
    """What a restart of the site does to the runs."""
    await runs_module.close()
    runs().restore()


async def test_a_run_goes_on_after_a_restart(site: Site, bench: type[FakeBench]) -> None:
    first = await added(site, name="mine.csv")
    await site.sign_in()
    await site.form(f"/testsets/{first}/next/", **{"commits-0": "no", "balance-1-1": "7"})
    await runs().get(first).task  # type: ignore[misc]
    await site.post(f"/api/testsets/{first}/skip/")
    before = (await site.get(f"/api/testsets/{first}/")).json
    page = (await site.get(f"/testsets/{first}/", token=None)).text
    await restart()
    assert (await site.get(f"/api/testsets/{first}/")).json == before | {"bank": False}
    assert "Your prediction: 1 of 2 right" in page
    assert "Your prediction: 1 of 2 right" in (await site.get(f"/testsets/{first}/", token=None)).text
    assert (await run_next(site, first))["next"] is None
    assert await added(site) == first + 1


async def test_a_run_that_was_forgotten_stays_forgotten(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runs_module, "STORED_RUNS_MAX", 1)
    first, second = await added(site), await added(site)
    await restart()
    assert [run.id for run in runs().newest_first()] == [second]
    assert (await site.get(f"/api/testsets/{first}/")).status == 404


async def test_a_crash_within_a_record_costs_that_set(site: Site, folder: Path) -> None:
    run = await added(site)
    await run_next(site, run)
    await runs_module.close()
    path = folder / f"{run}.run"
    whole = path.read_bytes()
    runs().restore()
    await run_next(site, run)
    await runs_module.close()
    path.write_bytes(path.read_bytes()[:-5])
    runs().restore()
    assert (runs().get(run).next_index, path.read_bytes()) == (1, whole)
    assert (await run_next(site, run))["sets_over"] == 2


async def test_a_damaged_file_costs_one_run_and_a_full_disk_none(
    site: Site, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = await added(site), await added(site)
    await runs_module.close()
    (folder / f"{first}.run").write_bytes(b"half of what was there")
    runs().restore()
    assert [run.id for run in runs().newest_first()] == [second]

    def full(run: stored_runs.StoredRun, sets: list[TestSet]) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(stored_runs, "store_new_run", full)
    assert (await run_next(site, await added(site)))["sets_over"] == 1


async def test_what_a_crash_left_of_a_new_run_is_no_part_of_the_next_one(site: Site, folder: Path) -> None:
    folder.mkdir()
    (folder / "1.new").write_bytes(b"half of what was there")
    run = await added(site)
    await restart()
    assert [each.id for each in runs().newest_first()] == [run] == [1]
