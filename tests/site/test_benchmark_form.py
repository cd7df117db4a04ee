"""The form of a benchmark: what it shows is what runs, and what is wrong stands at its field."""

from __future__ import annotations

import json
import sys
from collections.abc import AsyncIterator
from html.parser import HTMLParser
from typing import Any

import pytest

from consensus.benchmark.engines.missing import MissingError
from consensus.benchmark.options import PRESETS
from consensus.cli.bench_command import bench_options
from consensus.cli.bench_replay import accounts_of
from tests.benchmark.test_command import parsed
from tests.site.fakes import Site, until


class Form(HTMLParser):
    """The fields of a page by name, with their attributes; lists have the words of their first choice."""

    def __init__(self, text: str) -> None:
        super().__init__()
        self.fields: dict[str, dict[str, str]] = {}
        self.texts: dict[str, str] = {}
        self._inside = ""
        self._first = ""
        self.feed(text)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        attributes = {name: value or "" for name, value in attrs}
        self._inside = attributes.get("id", self._inside)
        if tag in ("input", "select") and "name" in attributes:
            self.fields[attributes["name"]] = attributes
            self._first = attributes["name"] if tag == "select" else ""

    def handle_data(self, data: str) -> None:
        self.texts[self._inside] = self.texts.get(self._inside, "") + data.strip()
        if self._first and data.strip():
            self.fields[self._first]["first"] = data.strip()
            self._first = ""


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    """The process that a run starts ends at once."""
    from bankweb.benchmarks.service import Benchmarks

    monkeypatch.setattr(Benchmarks, "command", lambda self, row: [sys.executable, "-c", "print('{}')"])


@pytest.fixture
async def site(site: Site) -> AsyncIterator[Site]:
    """A site whose runs are over when it ends."""
    from bankweb.benchmarks.service import benchmarks

    yield site
    await until(lambda: benchmarks().running is None and not benchmarks().waiting)


async def listed(site: Site) -> list[Any]:
    return list((await site.get("/api/benchmarks/")).json["results"])


@pytest.mark.parametrize("preset", ["", *PRESETS])
def test_the_grey_values_are_those_that_run(preset: str) -> None:
    from bankweb.benchmarks.forms import BenchmarkForm
    from bankweb.benchmarks.plan import preview_run

    options = parsed(*(("--preset", preset) if preset else ()))
    load = bench_options(options)
    form = BenchmarkForm()
    form.set_placeholders(preview_run({"preset": preset}))
    shown = Form(form.as_div()).fields
    counted, rate = shown["transactions"]["placeholder"], shown["rate"]["placeholder"]
    assert counted == (f"{load.transactions}" if load.transactions else "as many as come")
    assert rate == (f"{load.rate:g}" if load.rate else "as fast as it goes")
    assert shown["clients"]["placeholder"] == f"{load.clients}"
    assert shown["cross_shard"]["placeholder"] == f"{load.cross_pct:g}"
    assert shown["mix"]["first"].endswith(f": {load.mix}")
    for name in ("clusters", "nodes", "accounts", "balance", "amount", "seed"):
        value = {"accounts": accounts_of(options), "amount": load.amount_max, "seed": load.seed}.get(
            name, options[name]
        )
        assert shown[name]["placeholder"] == f"{value}", name


async def test_the_page_shows_the_values_of_its_preset(site: Site) -> None:
    await site.sign_in()
    page = Form((await site.get("/benchmarks/", token=None)).text)
    assert page.fields["clients"]["placeholder"] == "10"
    assert page.texts["plan"].startswith("10 clients begin 1,000 operations each second, until 10,000")


async def test_scripts_ask_what_would_run(site: Site) -> None:
    await site.sign_in()
    asked = {"preset": "stress", "bank": "private", "duration": "3", "clients": "x", "look": "1"}
    answer = await site.form("/benchmarks/", {"hx-request": "true"}, **asked)
    plan = Form(answer.text)
    assert plan.texts["plan"].startswith("100 clients begin 5,000 operations each second, for 3 s.")
    assert '"transactions": "as many as come"' in answer.text.replace("&quot;", '"')
    assert await listed(site) == []


async def test_without_scripts_the_values_of_another_preset_are_shown_before_they_run(site: Site) -> None:
    await site.sign_in()
    fields = {"preset": "stress", "bank": "private", "seed": "7"}
    answer = await site.form("/benchmarks/", shown_for="default", **fields)
    page = Form(answer.text)
    assert answer.status == 200
    assert (page.fields["clients"]["placeholder"], page.fields["seed"]["value"]) == ("100", "7")
    assert page.fields["shown_for"]["value"] == "stress"
    assert await listed(site) == []
    assert (await site.form("/benchmarks/", shown_for="stress", **fields)).status == 302
    (row,) = await listed(site)
    assert row["parameters"] == {"preset": "stress", "seed": 7}


async def test_a_sweep_goes_with_a_preset_that_has_a_rate(site: Site) -> None:
    await site.sign_in()
    answer = await site.form("/benchmarks/", preset="default", bank="private", sweep="on")
    assert answer.status == 302
    (row,) = await listed(site)
    assert row["parameters"] == {"preset": "default", "sweep": True}
    assert bench_options(parsed("--preset", "default", "--sweep")).rate == 0


@pytest.mark.parametrize(
    ("typed", "field", "words"),
    [
        ({"sweep": "on", "rate": "50"}, "sweep", "derives its rates from the first run; leave the rate out"),
        ({"skewness": "1.5"}, "skewness", "goes with distribution zipf only"),
        ({"clients": "0", "seed": "4"}, "clients", "Ensure this value is greater than or equal to 1."),
    ],
)
async def test_an_error_stands_at_its_field(
    site: Site, typed: dict[str, str], field: str, words: str
) -> None:
    await site.sign_in()
    answer = await site.form("/benchmarks/", preset="default", bank="private", **typed)
    page = Form(answer.text)
    assert answer.status == 422
    assert page.texts[f"id_{field}_error"].startswith(words)
    assert [name for name, one in page.fields.items() if "autofocus" in one] == [field]
    assert f"id_{field}_error" in page.fields[field]["aria-describedby"]
    for name, value in typed.items():
        assert page.fields[name].get("value") == value or "checked" in page.fields[name]


async def test_an_engine_that_is_not_installed_is_not_offered(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    def lacking() -> str:
        raise MissingError("etcd is not installed here; on Debian: apt-get install etcd-server")

    monkeypatch.setattr("consensus.benchmark.engines.missing.etcd_path", lacking)
    await site.sign_in()
    page = await site.get("/benchmarks/", token=None)
    assert 'value="etcd"' not in page.text
    assert "apt-get install etcd-server" in page.text
    answer = await site.post("/api/benchmarks/", {"engine": "etcd"})
    assert (answer.status, answer.json["field"]) == (400, "engine")
    assert "apt-get install etcd-server" in json.dumps(answer.json)
    assert (await site.form("/benchmarks/", engine="etcd", bank="private")).status == 422
    assert await listed(site) == []


def multipart(
    page: str, file: bytes | None, name: str = "workloada", **fields: str
) -> tuple[bytes, dict[str, str]]:
    """Body and headers of the form on ``page`` with a file."""
    secret = page.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
    fields = {"csrfmiddlewaretoken": secret, "bank": "private", **fields}
    parts = [
        f'--x\r\nContent-Disposition: form-data; name="{key}"\r\n\r\n{value}\r\n'.encode()
        for key, value in fields.items()
    ]
    if file is not None:
        head = f'--x\r\nContent-Disposition: form-data; name="replay"; filename="{name}"\r\n\r\n'
        parts.append(head.encode() + file + b"\r\n")
    return b"".join(parts) + b"--x--\r\n", {"content-type": "multipart/form-data; boundary=x"}


async def sent(site: Site, file: bytes | None, name: str = "workloada", **fields: str) -> Any:
    """The answer to the form with a file."""
    page = (await site.get("/benchmarks/", token=None)).text
    body, headers = multipart(page, file, name, **fields)
    return await site.request("POST", "/benchmarks/", body, headers, token=None)


WORKLOAD = """# half and half
recordcount=1000
operationcount=5000
workload=site.ycsb.workloads.CoreWorkload
readproportion=0.5
updateproportion=0.5
scanproportion=0
insertproportion=0
requestdistribution=zipfian
fieldlength=100
"""
READ = {
    "mix": "ycsb", "transactions": 5_000, "accounts": 1_000, "read_only": 50.0, "read_modify_write": 0.0,
    "distribution": "zipf", "skewness": 0.99,
}  # fmt: skip


async def test_a_workload_of_ycsb_is_looked_at_and_run(site: Site) -> None:
    await site.sign_in()
    looked = await sent(site, WORKLOAD.encode("utf-16"), preset="default", look="1")
    page = Form(looked.text)
    assert looked.status == 200 and await listed(site) == []
    assert "until 5,000 have ended. 50 % of them read a balance, 50 % change one." in page.texts["plan"]
    assert (page.fields["accounts"]["placeholder"], page.fields["transactions"]["placeholder"]) == (
        "1000",
        "5000",
    )
    assert "they do not apply to accounts: fieldlength." in looked.text
    # Without scripts the field of the file is empty now; what it held comes along.
    kept = {name: page.fields[name]["value"] for name in ("workload", "file_name", "shown_for")}
    assert (await sent(site, None, preset="", clients="7", **kept)).status == 302
    (row,) = await listed(site)
    assert (row["parameters"], row["name"]) == ({**READ, "clients": 7}, "workloada")


async def test_a_workload_runs_at_once(site: Site) -> None:
    await site.sign_in()
    answer = await sent(site, WORKLOAD.encode(), preset="default", shown_for="default")
    assert answer.status == 302, [
        line for line in answer.text.splitlines() if "<li>" in line or "errors" in line
    ]
    answer = await site.post("/api/benchmarks/", {"workload": WORKLOAD, "duration": 2})
    assert answer.status == 200, answer.text
    over_rest, by_form = await listed(site)
    assert by_form["parameters"] == READ
    timed = {name: value for name, value in READ.items() if name != "transactions"}
    assert over_rest["parameters"] == {**timed, "duration": 2.0}


async def test_what_the_bank_cannot_follow_is_named_before_the_rest_runs(site: Site) -> None:
    await site.sign_in()
    file = WORKLOAD.replace("insertproportion=0", "insertproportion=0.05").replace("zipfian", "latest")
    looked = await sent(site, file.encode(), preset="default", shown_for="default")
    assert looked.status == 200 and await listed(site) == []
    assert "insertproportion=0.05: the accounts of a bank are fixed" in looked.text
    assert "requestdistribution=latest: must be one of" in looked.text
    page = Form(looked.text)
    kept = {name: page.fields[name]["value"] for name in ("workload", "file_name")}
    assert (await sent(site, None, preset="", **kept)).status == 302
    (row,) = await listed(site)
    assert row["parameters"]["read_only"] == 50.0
    answer = await site.post("/api/benchmarks/", {"workload": file})
    assert (answer.status, answer.json["field"]) == (400, "workload")
    assert "insertproportion=0.05" in answer.json["detail"] and "latest" in answer.json["detail"]


@pytest.mark.parametrize(
    ("body", "field", "words"),
    [
        ({"workload": 5}, "workload", "must be text"),
        ({"workload": "a,b"}, "workload", "has no YCSB property"),
        ({"workload": WORKLOAD, "preset": "default"}, "preset", "the property file decides the load"),
        ({"workload": WORKLOAD.replace("1000", "1")}, "workload", "must be an integer 2.."),
        ({"workload": WORKLOAD, "clients": 0}, "clients", "must be an integer 1.."),
    ],
)
async def test_what_is_wrong_with_a_workload_is_said_at_its_field(
    site: Site, body: dict[str, Any], field: str, words: str
) -> None:
    answer = await site.post("/api/benchmarks/", body)
    assert (answer.status, answer.json["field"]) == (400, field)
    assert words in answer.json["detail"]


PAYMENTS = "step,type,amount,nameOrig,nameDest\n1,PAYMENT,12.5,C1,C2\n700,TRANSFER,3.25,C2,M1\n"


async def test_a_trace_shows_its_columns_and_its_length_before_it_runs(site: Site) -> None:
    await site.sign_in()
    looked = await sent(site, PAYMENTS.encode(), "mine.csv", preset="default", shown_for="default")
    page = Form(looked.text)
    assert looked.status == 200 and await listed(site) == []
    assert page.texts["plan"].startswith(
        "The 2 transfers of mine.csv at their own times: 29 days in the file,"
    )
    for name, column in (("from", "nameOrig"), ("to", "nameDest"), ("amount", "amount"), ("time", "step")):
        assert page.fields[f"column_{name}"]["first"] == f"recognised: {column}"
    assert "account 1 pays 1,250 to account 2" in " ".join(looked.text.split())
    assert (page.fields["speed"]["placeholder"], page.fields["transactions"]["placeholder"]) == (
        "10000",
        "all of the file",
    )
    kept = {name: page.fields[name]["value"] for name in ("kept", "file_name")}
    answer = await sent(site, None, preset="", column_from="nameDest", column_to="nameOrig", **kept)
    assert answer.status == 302
    (row,) = await listed(site)
    assert row["parameters"] == {
        "speed": 10_000.0, "replay": kept["kept"], "columns": "from=nameDest,to=nameOrig",
    }  # fmt: skip
    assert row["name"] == "mine.csv"


async def test_a_file_can_be_left_out_again(site: Site) -> None:
    await site.sign_in()
    looked = Form((await sent(site, PAYMENTS.encode(), "mine.csv", look="1")).text)
    kept = {name: looked.fields[name]["value"] for name in ("kept", "file_name")}
    answer = await sent(site, None, preset="stress", forget="1", **kept)
    page = Form(answer.text)
    assert answer.status == 200 and "kept" not in page.fields
    assert page.texts["plan"].startswith("100 clients begin 5,000")


async def test_a_visitor_cannot_run_a_command(site: Site) -> None:
    await site.sign_in()
    for engine in ("command:/bin/true", "command:"):
        answer = await site.post("/api/benchmarks/", {"engine": engine})
        assert (answer.status, answer.json["field"]) == (400, "engine")
        assert "a program can only be measured from a shell" in answer.json["detail"]
        page = await site.form("/benchmarks/", engine=engine, bank="private")
        assert page.status == 422 and "a program can only be measured from a shell" in page.text
    assert await listed(site) == []
