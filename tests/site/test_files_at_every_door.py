"""Pages and REST read files as the commands do: workbooks, limits and remarks."""

import base64
import json
import sys
from typing import Any

import pytest

from tests.site.fakes import Site, until
from tests.site.test_benchmark_form import encode_multipart, post_form_with_file
from tests.site.test_testsets import create_run, run_next
from tests.site.test_uploads import NDJSON_HEADERS, TRACE
from tests.test_workbooks import HEADER, SETS, workbook

TRANSFERS = workbook([HEADER, ["2024-03-04 10:00", "Ann", "Bob", 12.5]])


@pytest.fixture(autouse=True)
async def instant_runs(site: Site, monkeypatch: pytest.MonkeyPatch) -> Any:
    from bankweb.benchmarks.service import Benchmarks, benchmarks

    monkeypatch.setattr(Benchmarks, "command", lambda self, row: [sys.executable, "-c", "print('{}')"])
    yield
    await until(lambda: benchmarks().running is None and not benchmarks().waiting)


@pytest.mark.long
async def test_sets_in_a_workbook(site: Site) -> None:
    run_id = await create_run(site, base64.encodebytes(workbook(SETS)).decode())
    assert (await site.get(f"/api/testsets/{run_id}/")).json["next"] == 3
    await site.sign_in()
    page = (await site.get("/testsets/", token=None)).text
    body, headers = encode_multipart(page, workbook(SETS), clusters="1", nodes="3", accounts="9", balance="1")
    body = body.replace(b'name="replay"', b'name="file"')
    answer = await site.request("POST", "/testsets/", body, headers, token=None)
    assert "Next: watch set 3" in (await site.get(answer.headers["location"], token=None)).text


async def test_transfers_in_a_workbook(site: Site) -> None:
    from bankweb.benchmarks import replays

    answer = await site.post("/api/benchmarks/", {"replay": base64.b64encode(TRANSFERS).decode()})
    assert replays.store_and_parse(answer.json["parameters"]["replay"])[1].first == [(1, 2, 1_250)]
    await site.sign_in()
    assert (await post_form_with_file(site, TRANSFERS, "mine.xlsx")).status == 302
    refusal = await post_form_with_file(site, workbook(SETS, SETS), "two.xlsx")
    assert "2 sheets" in refusal.text


async def test_report_of_a_set_has_the_remark_on_accounts(site: Site) -> None:
    run_id = await create_run(site, '1,"(7, 250, 1)",[n1-n9]\n', clusters=3, nodes=3, accounts=900)
    assert "accounts = 300" in json.dumps(await run_next(site, run_id))


async def test_properties_without_effect_are_named(site: Site) -> None:
    answer = await site.post("/api/benchmarks/", {"workload": "recordcount=90\nfieldcount=3"})
    assert answer.json["ignored"] == ["fieldcount"]
    answer = await site.post("/api/benchmarks/", {"workload": "recordcount=90\nthredcount=3"})
    assert answer.status == 400 and "threadcount" in answer.text


@pytest.mark.parametrize("levels", [65, 900, 100_000])
async def test_deep_nesting_is_refused_with_the_limit(site: Site, levels: int) -> None:
    deep = "[" * levels + "]" * levels
    header, _, events = TRACE.partition(b"\n")
    as_json = {"content-type": "application/json"}
    answers = [
        await site.post("/api/benchmarks/", {"replay": f'{{"time":0,"from":1,"to":2,"amount":{deep}}}\n'}),
        await site.post("/api/benchmarks/", f'{{"clients":1e999,"name":{deep}}}'.encode(), headers=as_json),
        await site.post(
            "/api/recordings/", header[:-1] + f',"x":{deep}}}\n'.encode() + events, headers=NDJSON_HEADERS
        ),
    ]
    assert [(answer.status, "64 levels" in answer.text) for answer in answers] == [(400, True)] * 3


@pytest.mark.parametrize(
    ("old", "new"), [(b'"k":', b'"v":1,"k":'), (b'"k":', b'"state":1,"k":'), (b'"k":', b'"q":0,"k":')]
)
async def test_no_event_or_field_of_a_recording_is_dropped(site: Site, old: bytes, new: bytes) -> None:
    answer = await site.post("/api/recordings/", TRACE.replace(old, new, 1), headers=NDJSON_HEADERS)
    assert answer.status == 400, answer.text
