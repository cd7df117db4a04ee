"""Transfer traces of other forms, over REST and by the form of the page."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

import pytest
from django.core.files.uploadedfile import SimpleUploadedFile

from consensus.benchmark.replay.trace import prepare
from tests.site.fakes import Site, until

TRACE = "step,who,whom,much\n1,C1,C2,12.5\n700,C2,M1,3.25\n"
MAP = "from=who,to=whom,amount=much"


@pytest.fixture(autouse=True)
def bench(monkeypatch: pytest.MonkeyPatch) -> None:
    from bankweb.benchmarks.service import Benchmarks

    monkeypatch.setattr(Benchmarks, "command", lambda self, row: [sys.executable, "-c", "print('{}')"])


async def test_a_trace_is_taken_with_its_mapping(site: Site) -> None:
    from bankweb.benchmarks.service import bench_arguments, benchmarks

    body = {"replay": TRACE, "columns": MAP, "speed": 10_000, "time_format": "minutes"}
    answer = await site.post("/api/benchmarks/", body)
    assert answer.status == 200, answer.text
    command = bench_arguments(answer.json["parameters"], "private")
    assert command[command.index("--columns") + 1] == MAP
    assert command[command.index("--speed") + 1] == "10000"
    assert command[command.index("--time-format") + 1] == "minutes"
    await until(lambda: benchmarks().running is None and not benchmarks().waiting)


@pytest.mark.parametrize(
    ("body", "field", "words"),
    [
        ({"replay": TRACE}, "replay", "it has step, who, whom, much. Say which is which with columns from="),
        ({"replay": TRACE, "columns": "from=x"}, "columns", "has no such column; it has step, who"),
        (
            {"replay": TRACE, "columns": MAP},
            "speed",
            "29 days of trace; a run takes less than an hour: speed 10000",
        ),
        ({"columns": MAP}, "columns", "goes with a file to replay only"),
        ({"speed": 5}, "speed", "goes with a file to replay only"),
        ({"replay": TRACE, "columns": 5}, "columns", "must be text"),
    ],
)
async def test_what_is_wrong_is_said_at_its_field(
    site: Site, body: dict[str, Any], field: str, words: str
) -> None:
    answer = await site.post("/api/benchmarks/", body)
    assert answer.status == 400
    assert answer.json["detail"].startswith(f"{field}: ")
    assert words in answer.json["detail"]


SAME: dict[str, tuple[str, list[tuple[int, int, int]], int]] = {
    "PaySim": (
        (
            "step,type,amount,nameOrig,oldbalanceOrg,newbalanceOrig,nameDest,oldbalanceDest,newbalanceDest\n"
            "3,PAYMENT,8.10,C77,20.0,11.9,M5,0.0,0.0\n3,TRANSFER,300.0,C12,400.0,100.0,C77,11.9,311.9\n"
        ),
        [(1, 2, 810), (3, 1, 30_000)],
        0,
    ),
    "AMLSim": (
        "ACCOUNT_ID,COUNTER_PARTY_ACCOUNT_NUM,TXN_AMOUNT_ORIG,start,end\n70,8,1.50,1,1\n8,70,2,2,2\n",
        [(70, 8, 150), (8, 70, 200)],
        0,
    ),
    "ratings": (
        "Source,Target,Weight,Timestamp\n5,7,2,1300000000\n7,3,-1,1300000009\n",
        [(5, 7, 2)],
        1,
    ),
    "empty rows": (
        "time,from,to,amount\n0.5,11,12,5\n   \n,,,\n0.75,13,14,1\n",
        [(11, 12, 5), (13, 14, 1)],
        0,
    ),
}


@pytest.mark.parametrize("name", SAME)
def test_a_file_is_the_same_by_page_rest_and_command(site: Site, tmp_path: Path, name: str) -> None:
    from bankweb.benchmarks import replays
    from bankweb.benchmarks.forms import BenchmarkForm

    text, first, left_out = SAME[name]
    file = tmp_path / "a.csv"
    file.write_text(text)
    form = BenchmarkForm({"bank": "private"}, {"replay": SimpleUploadedFile("a.csv", text.encode())})
    assert form.is_valid(), form.errors
    (body,) = form.bodies()
    by_command = prepare(str(file), str(tmp_path))
    for trace in (by_command, replays.store_and_parse(text)[1], replays.store_and_parse(body["replay"])[1]):
        assert (trace.first, trace.left_out) == (first, left_out)


def test_a_file_with_unknown_columns_is_kept_to_be_mapped(site: Site) -> None:
    from bankweb.benchmarks import replays
    from bankweb.rest.problems import Problem

    with pytest.raises(Problem) as caught:
        replays.store_and_parse(TRACE)
    extra = caught.value.extra
    assert extra["columns"] == ["step", "who", "whom", "much"]
    assert extra["found"] == {"time": "step"}
    name, trace = replays.store_and_parse(extra["replay"], {"columns": MAP, "transactions": 1})
    assert (name, trace.transfers, trace.first) == (extra["replay"], 1, [(1, 2, 1_250)])


def test_the_form_takes_old_code_pages() -> None:
    from bankweb.benchmarks.forms import BenchmarkForm

    file = SimpleUploadedFile("a.csv", TRACE.replace("C1", "Jürgen").encode("cp1252"))
    form = BenchmarkForm({"bank": "private", "columns": MAP, "speed": "50"}, {"replay": file})
    assert form.is_valid(), form.errors
    (body,) = form.bodies()
    assert (body["columns"], body["speed"]) == (MAP, 50.0)
    assert "Jürgen" in body["replay"]
