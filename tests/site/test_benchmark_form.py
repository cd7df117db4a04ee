"""The benchmark form: the values that it shows are those that run, and errors appear at their fields.

Besides the parameters of a run, the tests post these fields:

* ``look``: the button that asks for a preview instead of a run.
* ``forget``: the button that removes the uploaded file.
* ``shown_for``: a hidden field that names the preset whose values the page showed.
* ``workload``, ``kept`` and ``file_name``: hidden fields that carry an upload over to the next request.
"""

import json
import sys
from collections.abc import AsyncIterator
from html.parser import HTMLParser
from typing import Any

import pytest

from consensus.benchmark.engines.missing import MissingError
from consensus.benchmark.parameters import PRESETS
from consensus.cli.bench.main import bench_options
from consensus.cli.bench.replay import accounts_of
from tests.benchmark.test_command import parse_bench_arguments
from tests.site.fakes import Site, until


class ParsedPage(HTMLParser):
    """The form fields and texts of an HTML page.

    Attributes:
        fields: the attributes of each field, by field name. A ``<select>`` also has the key ``first_option``,
            which holds the text of its first option.
        texts: for each element id, the text from that element up to the next element that has an id.
    """

    def __init__(self, text: str) -> None:
        super().__init__()
        self.fields: dict[str, dict[str, str]] = {}
        self.texts: dict[str, str] = {}
        self._current_id = ""
        self._pending_select = ""
        self.feed(text)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        attributes = {name: value or "" for name, value in attrs}
        self._current_id = attributes.get("id", self._current_id)
        if tag in ("input", "select") and "name" in attributes:
            self.fields[attributes["name"]] = attributes
            self._pending_select = attributes["name"] if tag == "select" else ""

    def handle_data(self, data: str) -> None:
        self.texts[self._current_id] = self.texts.get(self._current_id, "") + data.strip()
        if self._pending_select and data.strip():
            self.fields[self._pending_select]["first_option"] = data.strip()
            self._pending_select = ""


@pytest.fixture(autouse=True)
def instant_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    """Replace the benchmark process with one that exits immediately."""
    from bankweb.benchmarks.service import Benchmarks

    monkeypatch.setattr(Benchmarks, "command", lambda self, row: [sys.executable, "-c", "print('{}')"])


@pytest.fixture
async def site(site: Site) -> AsyncIterator[Site]:
    """The usual site, but its teardown waits until all runs have finished."""
    from bankweb.benchmarks.service import benchmarks

    yield site
    await until(lambda: benchmarks().running is None and not benchmarks().waiting)


async def list_runs(site: Site) -> list[Any]:
    return list((await site.get("/api/benchmarks/")).json["results"])


@pytest.mark.parametrize(
    ("load", "field"),
    [
        ({"clusters": 1, "cross_shard": 50}, "cross_shard"),
        ({"clusters": 3, "accounts": 4}, "accounts"),
        ({"preset": "smallbank", "accounts": 9}, "accounts"),
    ],
)
async def test_no_bank_is_started_for_an_impossible_load(site: Site, load: Any, field: str) -> None:
    assert (await site.post("/api/benchmarks/", load)).json["field"] == field
    await site.sign_in()
    assert (await site.form("/benchmarks/", bank="private", **load)).status == 422
    assert await list_runs(site) == []


def test_a_failure_is_told_without_the_log_before_it() -> None:
    from bankweb.benchmarks.wording import cause_of_failure

    assert (
        cause_of_failure("starting 3 nodes\nbench: --bulk is too large")
        == "“Transfers in a call” is too large"
    )
    assert cause_of_failure("it ended with status 9") == "it ended with status 9"


@pytest.mark.parametrize("preset", ["", *PRESETS])
def test_placeholders_show_the_values_that_run(preset: str) -> None:
    from bankweb.benchmarks.forms import BenchmarkForm
    from bankweb.benchmarks.plan import preview_run

    options = parse_bench_arguments(*(("--preset", preset) if preset else ()))
    load = bench_options(options)
    form = BenchmarkForm()
    form.set_placeholders(preview_run({"preset": preset}))
    fields = ParsedPage(form.as_div()).fields
    transactions, rate = fields["transactions"]["placeholder"], fields["rate"]["placeholder"]
    assert transactions == (f"{load.transactions}" if load.transactions else "as many as come")
    assert rate == (f"{load.rate:g}" if load.rate else "as fast as it goes")
    assert fields["clients"]["placeholder"] == f"{load.clients}"
    across = "by the placement" if preset == "communities" else f"{load.cross_pct:g}"
    assert fields["cross_shard"]["placeholder"] == across
    assert fields["mix"]["first_option"].endswith(f": {load.mix}")
    derived_values = {"accounts": accounts_of(options), "amount": load.amount_max, "seed": load.seed}
    for name in ("clusters", "nodes", "accounts", "balance", "amount", "seed"):
        value = derived_values.get(name, options[name])
        assert fields[name]["placeholder"] == f"{value}", name


async def test_the_page_shows_the_values_of_its_preset(site: Site) -> None:
    await site.sign_in()
    page = ParsedPage((await site.get("/benchmarks/", token=None)).text)
    assert page.fields["clients"]["placeholder"] == "10"
    assert "10 clients begin 1,000 operations each second, until 10,000" in page.texts["plan"]
    for share in ("72 % transfers within a cluster", "18 % transfers across clusters", "10 % reads"):
        assert share in page.texts["plan"]


async def test_htmx_preview_shows_the_plan_without_starting_a_run(site: Site) -> None:
    await site.sign_in()
    fields = {"preset": "stress", "bank": "private", "duration": "3", "clients": "x", "look": "1"}
    response = await site.form("/benchmarks/", {"hx-request": "true"}, **fields)
    page = ParsedPage(response.text)
    assert "100 clients begin 5,000 operations each second, for 3 s." in page.texts["plan"]
    assert '"transactions": "as many as come"' in response.text.replace("&quot;", '"')
    assert await list_runs(site) == []


async def test_without_javascript_a_changed_preset_is_previewed_before_it_runs(site: Site) -> None:
    await site.sign_in()
    fields = {"preset": "stress", "bank": "private", "seed": "7"}
    response = await site.form("/benchmarks/", shown_for="default", **fields)
    page = ParsedPage(response.text)
    assert response.status == 200
    assert (page.fields["clients"]["placeholder"], page.fields["seed"]["value"]) == ("100", "7")
    assert page.fields["shown_for"]["value"] == "stress"
    assert await list_runs(site) == []
    assert (await site.form("/benchmarks/", shown_for="stress", **fields)).status == 302
    (row,) = await list_runs(site)
    assert row["parameters"] == {"preset": "stress", "seed": 7}


async def test_sweep_is_allowed_with_a_preset_that_has_a_rate(site: Site) -> None:
    await site.sign_in()
    response = await site.form("/benchmarks/", preset="default", bank="private", sweep="on")
    assert response.status == 302
    (row,) = await list_runs(site)
    assert row["parameters"] == {"preset": "default", "sweep": True}
    assert bench_options(parse_bench_arguments("--preset", "default", "--sweep")).rate == 0


@pytest.mark.parametrize(
    ("inputs", "field", "message"),
    [
        ({"sweep": "on", "rate": "50"}, "sweep", "derives its rates from the first run; leave the rate out"),
        ({"skewness": "1.5"}, "skewness", "goes with distribution zipf only"),
        ({"clients": "0", "seed": "4"}, "clients", "Ensure this value is greater than or equal to 1."),
    ],
)
async def test_error_appears_at_its_field(
    site: Site, inputs: dict[str, str], field: str, message: str
) -> None:
    await site.sign_in()
    response = await site.form("/benchmarks/", preset="default", bank="private", **inputs)
    page = ParsedPage(response.text)
    assert response.status == 422
    assert page.texts[f"id_{field}_error"].startswith(message)
    assert [name for name, attributes in page.fields.items() if "autofocus" in attributes] == [field]
    assert f"id_{field}_error" in page.fields[field]["aria-describedby"]
    for name, value in inputs.items():
        assert page.fields[name].get("value") == value or "checked" in page.fields[name]


async def test_an_engine_that_is_not_installed_is_not_offered(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    def raise_missing() -> str:
        raise MissingError("etcd is not installed here; on Debian: apt-get install etcd-server")

    monkeypatch.setattr("consensus.benchmark.engines.missing.etcd_path", raise_missing)
    await site.sign_in()
    page = await site.get("/benchmarks/", token=None)
    assert 'value="etcd"' not in page.text
    assert "apt-get install etcd-server" in page.text
    response = await site.post("/api/benchmarks/", {"engine": "etcd"})
    assert (response.status, response.json["field"]) == (400, "engine")
    assert "apt-get install etcd-server" in json.dumps(response.json)
    assert (await site.form("/benchmarks/", engine="etcd", bank="private")).status == 422
    assert await list_runs(site) == []


def encode_multipart(
    page: str, file: bytes | None, filename: str = "workloada", **fields: str
) -> tuple[bytes, dict[str, str]]:
    """The body and headers of a POST of the form on ``page``, with ``file`` attached unless it is None."""
    csrf_token = page.split('name="csrfmiddlewaretoken" value="')[1].split('"')[0]
    fields = {"csrfmiddlewaretoken": csrf_token, "bank": "private", **fields}
    parts = [
        f'--x\r\nContent-Disposition: form-data; name="{key}"\r\n\r\n{value}\r\n'.encode()
        for key, value in fields.items()
    ]
    if file is not None:
        file_header = f'--x\r\nContent-Disposition: form-data; name="replay"; filename="{filename}"\r\n\r\n'
        parts.append(file_header.encode() + file + b"\r\n")
    return b"".join(parts) + b"--x--\r\n", {"content-type": "multipart/form-data; boundary=x"}


async def post_form_with_file(
    site: Site, file: bytes | None, filename: str = "workloada", **fields: str
) -> Any:
    """Load the form, post it with ``file`` attached unless that is None, and return the response."""
    page = (await site.get("/benchmarks/", token=None)).text
    body, headers = encode_multipart(page, file, filename, **fields)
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
WORKLOAD_PARAMETERS = {
    "mix": "ycsb", "transactions": 5_000, "accounts": 1_000, "read_only": 50.0, "read_modify_write": 0.0,
    "distribution": "zipf", "skewness": 0.99,
}  # fmt: skip


async def test_ycsb_workload_is_previewed_and_then_run(site: Site) -> None:
    await site.sign_in()
    preview = await post_form_with_file(site, WORKLOAD.encode("utf-16"), preset="default", look="1")
    page = ParsedPage(preview.text)
    assert preview.status == 200 and await list_runs(site) == []
    assert "until 5,000 have ended. 50 % of them read a balance, 50 % change one." in page.texts["plan"]
    assert (page.fields["accounts"]["placeholder"], page.fields["transactions"]["placeholder"]) == (
        "1000",
        "5000",
    )
    assert "they do not apply to accounts: fieldlength." in preview.text
    # Without JavaScript, the file input is empty after the preview. Hidden fields carry the upload along.
    hidden_fields = {name: page.fields[name]["value"] for name in ("workload", "file_name", "shown_for")}
    assert (await post_form_with_file(site, None, preset="", clients="7", **hidden_fields)).status == 302
    (row,) = await list_runs(site)
    assert (row["parameters"], row["name"]) == ({**WORKLOAD_PARAMETERS, "clients": 7}, "workloada")


async def test_preview_names_a_zone_that_it_ignores(site: Site) -> None:
    await site.sign_in()
    preview = await post_form_with_file(site, b"time,from,to\n2024-01-01 13:45 ET,a,b\n", "a.csv", look="1")
    assert "times in ET" in preview.text


async def test_ycsb_workload_runs_without_a_preview(site: Site) -> None:
    await site.sign_in()
    response = await post_form_with_file(site, WORKLOAD.encode(), preset="default", shown_for="default")
    assert response.status == 302, [
        line for line in response.text.splitlines() if "<li>" in line or "errors" in line
    ]
    response = await site.post("/api/benchmarks/", {"workload": WORKLOAD, "duration": 2})
    assert response.status == 200, response.text
    rest_run, form_run = await list_runs(site)
    assert form_run["parameters"] == WORKLOAD_PARAMETERS
    parameters_without_count = {
        name: value for name, value in WORKLOAD_PARAMETERS.items() if name != "transactions"
    }
    assert rest_run["parameters"] == {**parameters_without_count, "duration": 2.0}


async def test_unsupported_ycsb_properties_are_listed_before_the_run(site: Site) -> None:
    await site.sign_in()
    workload = WORKLOAD.replace("insertproportion=0", "insertproportion=0.05").replace("zipfian", "latest")
    preview = await post_form_with_file(site, workload.encode(), preset="default", shown_for="default")
    assert preview.status == 200 and await list_runs(site) == []
    assert "insertproportion=0.05: the accounts of a bank are fixed" in preview.text
    assert "requestdistribution=latest: must be one of" in preview.text
    page = ParsedPage(preview.text)
    hidden_fields = {name: page.fields[name]["value"] for name in ("workload", "file_name")}
    assert (await post_form_with_file(site, None, preset="", **hidden_fields)).status == 302
    (row,) = await list_runs(site)
    assert row["parameters"]["read_only"] == 50.0
    response = await site.post("/api/benchmarks/", {"workload": workload})
    assert (response.status, response.json["field"]) == (400, "workload")
    assert "insertproportion=0.05" in response.json["detail"] and "latest" in response.json["detail"]


@pytest.mark.parametrize(
    ("body", "field", "message"),
    [
        ({"workload": 5}, "workload", "must be text"),
        ({"workload": "a,b"}, "workload", "has no YCSB property"),
        ({"workload": WORKLOAD, "preset": "default"}, "preset", "the property file decides the load"),
        ({"workload": WORKLOAD.replace("1000", "1")}, "workload", "must be an integer 2.."),
        ({"workload": WORKLOAD, "clients": 0}, "clients", "must be an integer 1.."),
    ],
)
async def test_workload_error_names_its_field(
    site: Site, body: dict[str, Any], field: str, message: str
) -> None:
    response = await site.post("/api/benchmarks/", body)
    assert (response.status, response.json["field"]) == (400, field)
    assert message in response.json["detail"]


PAYMENTS = "step,type,amount,nameOrig,nameDest\n1,PAYMENT,12.5,C1,C2\n700,TRANSFER,3.25,C2,M1\n"


async def test_csv_trace_shows_its_columns_and_duration_before_it_runs(site: Site) -> None:
    await site.sign_in()
    preview = await post_form_with_file(
        site, PAYMENTS.encode(), "mine.csv", preset="default", shown_for="default"
    )
    page = ParsedPage(preview.text)
    assert preview.status == 200 and await list_runs(site) == []
    assert page.texts["plan"].startswith(
        "The 2 transfers of mine.csv at their own times: 29 days in the file,"
    )
    for name, column in (("from", "nameOrig"), ("to", "nameDest"), ("amount", "amount"), ("time", "step")):
        assert page.fields[f"column_{name}"]["first_option"] == f"{column} (recognised)"
    assert "C1 pays 1,250 to C2" in " ".join(preview.text.split())
    assert (page.fields["speed"]["placeholder"], page.fields["transactions"]["placeholder"]) == (
        "10000",
        "all of the file",
    )
    hidden_fields = {name: page.fields[name]["value"] for name in ("kept", "file_name")}
    response = await post_form_with_file(
        site, None, preset="", column_from="nameDest", column_to="nameOrig", **hidden_fields
    )
    assert response.status == 302
    (row,) = await list_runs(site)
    assert row["parameters"] == {
        "speed": 10_000.0, "replay": hidden_fields["kept"], "columns": "from=nameDest,to=nameOrig",
    }  # fmt: skip
    assert row["name"] == "mine.csv"


async def test_uploaded_file_can_be_removed(site: Site) -> None:
    await site.sign_in()
    preview = ParsedPage((await post_form_with_file(site, PAYMENTS.encode(), "mine.csv", look="1")).text)
    hidden_fields = {name: preview.fields[name]["value"] for name in ("kept", "file_name")}
    response = await post_form_with_file(site, None, preset="stress", forget="1", **hidden_fields)
    page = ParsedPage(response.text)
    assert response.status == 200 and "kept" not in page.fields
    assert "100 clients begin 5,000" in page.texts["plan"]


async def test_a_visitor_cannot_run_a_command(site: Site) -> None:
    await site.sign_in()
    for engine in ("command:/bin/true", "command:"):
        response = await site.post("/api/benchmarks/", {"engine": engine})
        assert (response.status, response.json["field"]) == (400, "engine")
        assert "a program can only be measured from a shell" in response.json["detail"]
        page = await site.form("/benchmarks/", engine=engine, bank="private")
        assert page.status == 422 and "a program can only be measured from a shell" in page.text
    assert await list_runs(site) == []
