"""Replaying CSV files of transfers (traces) in foreign formats, sent over REST or through the web form."""

import base64
import sys
from pathlib import Path
from typing import Any

import pytest
from django.core.files.uploadedfile import SimpleUploadedFile

from bankweb.benchmarks import replays
from bankweb.rest.problems import Problem
from consensus.benchmark.replay.trace import prepare
from tests.benchmark.test_foreign_files import tar
from tests.site.fakes import Site, until

TRACE = "step,who,whom,much\n1,C1,C2,12.5\n700,C2,M1,3.25\n"
COLUMN_MAPPING = "from=who,to=whom,amount=much"


@pytest.fixture(autouse=True)
def fake_benchmark_command(monkeypatch: pytest.MonkeyPatch) -> None:
    from bankweb.benchmarks.service import Benchmarks

    monkeypatch.setattr(Benchmarks, "command", lambda self, row: [sys.executable, "-c", "print('{}')"])


async def test_replay_options_are_passed_to_the_benchmark_command(site: Site) -> None:
    from bankweb.benchmarks.service import bench_arguments, benchmarks

    body = {"replay": TRACE, "columns": COLUMN_MAPPING, "speed": 10_000, "time_format": "minutes"}
    answer = await site.post("/api/benchmarks/", body | {"time_zones": "IST=+05:30"})
    assert answer.status == 200, answer.text
    command = bench_arguments(answer.json["parameters"], "private")
    assert command[command.index("--columns") + 1] == COLUMN_MAPPING
    assert command[command.index("--speed") + 1] == "10000"
    assert command[command.index("--time-format") + 1] == "minutes"
    assert command[command.index("--time-zones") + 1] == "IST=+05:30"
    await until(lambda: benchmarks().running is None and not benchmarks().waiting)


@pytest.mark.parametrize(
    ("body", "field", "message"),
    [
        ({"replay": TRACE}, "replay", "it has step, who, whom, much. Say which is which with columns from="),
        ({"replay": TRACE, "columns": "from=x"}, "columns", "has no such column; it has step, who"),
        (
            {"replay": TRACE, "columns": COLUMN_MAPPING},
            "speed",
            "29 days of trace; a run takes less than an hour: speed 10000",
        ),
        ({"columns": COLUMN_MAPPING}, "columns", "goes with a file to replay only"),
        ({"speed": 5}, "speed", "goes with a file to replay only"),
        ({"replay": TRACE, "columns": 5}, "columns", "must be text"),
    ],
)
async def test_invalid_replay_request_names_the_faulty_field(
    site: Site, body: dict[str, Any], field: str, message: str
) -> None:
    answer = await site.post("/api/benchmarks/", body)
    assert answer.status == 400
    assert answer.json["detail"].startswith(f"{field}: ")
    assert message in answer.json["detail"]


# Each value has the text of the file, the expected transfers as (payer, payee, amount),
# and the expected number of skipped rows.
SAMPLE_FILES: dict[str, tuple[str, list[tuple[int, int, int]], int]] = {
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


@pytest.mark.parametrize("name", SAMPLE_FILES)
def test_command_rest_and_form_parse_a_file_identically(site: Site, tmp_path: Path, name: str) -> None:
    from bankweb.benchmarks import replays
    from bankweb.benchmarks.forms import BenchmarkForm

    text, expected_transfers, skipped_row_count = SAMPLE_FILES[name]
    file = tmp_path / "a.csv"
    file.write_text(text)
    form = BenchmarkForm({"bank": "private"}, {"replay": SimpleUploadedFile("a.csv", text.encode())})
    assert form.is_valid(), form.errors
    (body,) = form.bodies()
    command_trace = prepare(str(file), str(tmp_path))
    _, rest_trace = replays.store_and_parse(text)
    _, form_trace = replays.store_and_parse(body["replay"])
    for trace in (command_trace, rest_trace, form_trace):
        assert (trace.first, trace.left_out) == (expected_transfers, skipped_row_count)


def test_file_with_unknown_columns_is_stored_and_can_be_mapped_later(site: Site) -> None:
    from bankweb.benchmarks import replays
    from bankweb.rest.problems import Problem

    with pytest.raises(Problem) as error_info:
        replays.store_and_parse(TRACE)
    details = error_info.value.extra
    assert details["columns"] == ["step", "who", "whom", "much"]
    assert details["found"] == {"time": "step"}
    stored_name, trace = replays.store_and_parse(
        details["replay"], {"columns": COLUMN_MAPPING, "transactions": 1}
    )
    assert (stored_name, trace.transfers, trace.first) == (details["replay"], 1, [(1, 2, 1_250)])


def test_form_accepts_a_file_in_windows_1252() -> None:
    from bankweb.benchmarks.forms import BenchmarkForm

    file = SimpleUploadedFile("a.csv", TRACE.replace("C1", "Jürgen").encode("cp1252"))
    form = BenchmarkForm({"bank": "private", "columns": COLUMN_MAPPING, "speed": "50"}, {"replay": file})
    assert form.is_valid(), form.errors
    (body,) = form.bodies()
    assert (body["columns"], body["speed"]) == (COLUMN_MAPPING, 50.0)
    assert "Jürgen" in body["replay"]


def test_an_archive_in_base64_is_called_an_archive(settings, tmp_path):
    settings.BANK_DATA = tmp_path
    with pytest.raises(Problem, match="tar archive"):
        replays.store_and_parse(base64.encodebytes(tar()).decode())
