"""REST: benchmarks. They run one after the other.

The field ``bank`` selects where a benchmark runs. ``private`` is a temporary bank that is started for the
run. ``shown`` is the live bank: the one that the site's pages show.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping
from typing import Any

from django.http import HttpRequest, HttpResponse
from drf_spectacular.types import OpenApiTypes

from bankweb import store
from bankweb.benchmarks import replays, schemas
from bankweb.benchmarks.models import Benchmark
from bankweb.benchmarks.records import records
from bankweb.benchmarks.schemas import NAME_MAX, BenchmarkRequest
from bankweb.benchmarks.service import PRIVATE, SHOWN, benchmarks
from bankweb.identity.action_log import actor_of
from bankweb.rest import bodies
from bankweb.rest.bodies import members, read_body
from bankweb.rest.cursors import CURSOR, LIMIT, newest_page
from bankweb.rest.fields import no_body, read_query
from bankweb.rest.parsers import read_bytes
from bankweb.rest.problems import Problem, brief, invalid
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView, answer
from consensus.benchmark import csvfile, htmlfile
from consensus.benchmark.distribution import ZIPF
from consensus.benchmark.engines import COMMAND, COMMAND_LINE_ONLY, PAXOS, TITLES
from consensus.benchmark.engines.missing import missing
from consensus.benchmark.generator import LoadError
from consensus.benchmark.options import chosen
from consensus.benchmark.parameters import BANK, BY_NAME, FILE, names
from consensus.benchmark.ycsb import ANY
from consensus.benchmark.ycsb_file import PropertyFile, parse_workload, refusal


def parameters_of(body: dict[str, Any]) -> dict[str, Any]:
    """Check the parameters in ``body``; missing or null ones take the preset's value or the default.

    Raises:
        Problem: a parameter is wrong, or two exclude each other (400).
    """
    given = members(bodies.checked(body, BenchmarkRequest))
    parameters = {name: given[name] for name in BY_NAME if given.get(name) is not None}
    _check_engine(parameters)
    if given["sweep"]:
        if "rate" in parameters:
            raise invalid("sweep", "derives its rates from the first run; leave the rate out")
        parameters["sweep"] = True
    if "transactions" in parameters and "duration" in parameters:
        raise invalid("duration", "give transactions or duration, not both")
    if "skewness" in parameters and chosen(parameters).distribution != ZIPF:
        raise invalid("skewness", f"goes with distribution {ZIPF} only")
    if given["replay"] is not None:
        replays.check(parameters)
        parameters["replay"] = given["replay"]
    for name in names(FILE):
        if name in parameters and "replay" not in parameters:
            raise invalid(name, "goes with a file to replay only")
    if "\x00" in parameters.get("columns", ""):
        raise invalid("columns", f"must be text without zero bytes, not {brief(parameters['columns'])}")
    try:
        chosen(parameters).check()
    except LoadError as error:
        name, _, text = str(error).partition(": ")
        raise invalid(name.replace("-", "_"), text) from error
    return parameters


def _check_engine(parameters: dict[str, Any]) -> None:
    """Check that the chosen engine (the system to measure) supports the parameters.

    Raises:
        Problem: it does not (400).
    """
    if parameters.get("engine", PAXOS) == PAXOS:
        return
    if parameters.get("generators", 1) > 1:
        raise invalid("generators", f"more than one goes with engine {PAXOS} only")


def checked(body: dict[str, Any]) -> tuple[dict[str, Any], str]:
    """Validate the request, and return its parameters and its ``bank`` value.

    Raises:
        Problem: something is wrong, or the engine is not installed (400).
    """
    body, from_file = with_workload(body)
    try:
        parameters = parameters_of(body)
        bank = bank_of(body, parameters)
    except Problem as problem:
        if problem.field in from_file:
            raise invalid("workload", problem.detail) from problem
        raise
    if install_hint := missing().get(parameters.get("engine", PAXOS)):
        raise invalid("engine", install_hint)
    return parameters, bank


def with_workload(body: dict[str, Any]) -> tuple[dict[str, Any], set[str]]:
    """Merge the YCSB property file in ``workload`` into the body.

    Returns the merged body and the names of the parameters that came from the file.

    Raises:
        Problem: the text is not a property file, or has operations that the bank does not offer (400).
    """
    text = body.get("workload")
    if text is None:
        return body, set()
    given = {name: value for name, value in body.items() if name != "workload" and value is not None}
    for name in ("preset", "mix", "replay"):
        if name in given:
            raise invalid(name, "the property file decides the load; leave it out")
    try:
        properties = parse_workload(text)
    except LoadError as error:
        raise invalid("workload", str(error)) from error
    if properties.impossible:  # operations that the bank does not offer
        raise invalid("workload", refusal(properties))
    merged = merge_parameters(properties, given)
    return merged, merged.keys() - given.keys()


def merge_parameters(properties: PropertyFile, given: Mapping[str, Any]) -> dict[str, Any]:
    """The parameters of a property file, overridden by ``given``.

    On the live bank, the file's number of accounts is ignored, because that bank has a fixed size.
    """
    merged = properties.overridden_by(given)
    if given.get("bank") == SHOWN and "accounts" not in given:
        merged.pop("accounts", None)
    return merged


async def started(body: dict[str, Any], actor: str) -> Benchmark:
    """Queue the run that ``body`` describes.

    Raises:
        Problem: the body is invalid (400), or the queue is full (503).
    """
    parameters, bank = await asyncio.to_thread(checked, body)
    if "replay" in parameters:
        parameters["replay"] = await asyncio.to_thread(replays.take, parameters["replay"], parameters)
        await store.read(replays.prune)
    return await benchmarks().begin(parameters, name_of(body, parameters), bank, actor)


def name_of(body: dict[str, Any], parameters: dict[str, Any]) -> str:
    """The given name of the run, or one made from its parameters.

    Raises:
        Problem: the name has a zero byte (400).
    """
    name = body.get("name") or ""
    if "\x00" in name:
        raise invalid("name", f"must be text without zero bytes, not {brief(name)}")
    if name:
        return name
    if "replay" in parameters:
        kind = "replay"
    elif parameters.get("mix") == ANY:  # the mix that a YCSB property file selects
        kind = "YCSB"
    else:
        kind = "custom"
    parts = [parameters.get("preset", kind)]
    engine = parameters.get("engine", PAXOS)
    if engine != PAXOS:
        parts.insert(0, TITLES[engine])
    numeric_settings = [
        f"{key.replace('_', ' ')} {value:g}"
        for key, value in parameters.items()
        if key in BY_NAME and BY_NAME[key].is_number
    ]
    parts += numeric_settings[:4]
    return ", ".join(parts)[:NAME_MAX]


def bank_of(body: dict[str, Any], parameters: dict[str, Any]) -> str:
    """The bank to run on: ``private``, or ``shown`` for the live bank.

    Raises:
        Problem: a parameter does not apply to the live bank (400).
    """
    bank = body.get("bank") or PRIVATE
    if bank == SHOWN:
        if parameters.get("engine", PAXOS) != PAXOS:
            raise invalid("engine", "is started for the run; it cannot be the live bank")
        for name in names(BANK):
            if name in parameters:
                raise invalid(name, "is fixed for the live bank; leave it out, or use a private bank")
    return str(bank)


def summary(row: Benchmark) -> dict[str, Any]:
    """The JSON form of a run for lists, which leaves out the measurements and the result."""
    row = benchmarks().current(row)
    tps, p99_ms = _throughput_and_p99(row)
    return {
        **row.to_json(),
        "bank": row.bank,
        "commit": row.commit,
        "machine": row.machine,
        "throughput_tps": tps,
        "p99_ms": p99_ms,
    }


def _throughput_and_p99(row: Any) -> tuple[float | None, float | None]:
    if "result" in row.get_deferred_fields():
        # The query for a list does not load the result, but adds these two values to each row.
        return row.tps, row.p99_ms
    result = row.result or {}
    return result.get("throughput_tps"), (result.get("latency_ms") or {}).get("p99")


def detail(row: Benchmark) -> dict[str, Any]:
    """The JSON form of a run, including its measurements over time (``course``) and its result."""
    row = benchmarks().current(row)
    return {**summary(row), "course": row.course, "result": row.result}


class BenchmarkList(BankView):
    @documented("List benchmarks", schemas.BenchmarkPage, params=(CURSOR, LIMIT))
    async def get(self, request: HttpRequest) -> HttpResponse:
        """Newest first."""
        return answer(await newest_page(request, records.newest, summary))

    @documented(
        "Run a benchmark",
        schemas.Benchmark,
        body=schemas.BenchmarkRequest,
        errors=(503,),
    )
    async def post(self, request: HttpRequest) -> HttpResponse:
        """Runs on a temporary bank, or on the site's bank if `bank` is `shown`.

        Runs wait in a queue; poll the benchmark's URL for its progress.
        """
        read_query(request)
        try:
            body = members(read_body(request, BenchmarkRequest))
        except Problem as problem:
            # The schema rejects an engine ``command:…`` like any unknown name. Give the real reason instead.
            if problem.field == "engine" and f"'{COMMAND}" in problem.detail:
                raise invalid("engine", COMMAND_LINE_ONLY) from problem
            raise
        return answer(summary(await started(body, actor_of(request))))


class BenchmarkDetail(BankView):
    @documented("A benchmark", schemas.BenchmarkDetail, errors=(404,))
    async def get(self, request: HttpRequest, benchmark: int) -> HttpResponse:
        """The progress of a run, and its result once it is over."""
        read_query(request)
        return answer(detail(await records.find(benchmark)))

    @documented("Cancel a benchmark", schemas.Benchmark, errors=(404,))
    async def delete(self, request: HttpRequest, benchmark: int) -> HttpResponse:
        """Stops the run or removes it from the queue. A finished run does not change."""
        read_query(request)
        no_body(request, read_bytes(request))
        row = await benchmarks().cancel(await records.find(benchmark), actor_of(request))
        return answer(summary(row))


async def _with_result(benchmark: int) -> Benchmark:
    """The row of a run that has a result.

    Raises:
        Problem: there is no such run (404), or it has no result (409).
    """
    row = await records.find(benchmark)
    if row.result is None:
        raise Problem("conflict", f"benchmark {benchmark} is {row.status} and has no result")
    return row


def _attachment(content: str, content_type: str, name: str) -> HttpResponse:
    response = HttpResponse(content, f"{content_type}; charset=utf-8")
    response["Content-Disposition"] = f'attachment; filename="{name}"'
    return response


class BenchmarkJson(BankView):
    @documented(
        "A benchmark's result as a file", {(200, "application/json"): OpenApiTypes.OBJECT}, errors=(404, 409)
    )
    async def get(self, request: HttpRequest, benchmark: int) -> HttpResponse:
        """The output of `bench --json`, as a file."""
        read_query(request)
        row = await _with_result(benchmark)
        content = await asyncio.to_thread(json.dumps, row.result, ensure_ascii=False, indent=1)
        return _attachment(content + "\n", "application/json", f"benchmark-{benchmark}.json")


class BenchmarkHtml(BankView):
    @documented("A benchmark as a report", {(200, "text/html"): OpenApiTypes.STR}, errors=(404, 409))
    async def get(self, request: HttpRequest, benchmark: int) -> HttpResponse:
        """A self-contained HTML file with results, tables and charts: 5 MB, most of it Plotly."""
        read_query(request)
        row = await _with_result(benchmark)
        facts = {
            "began": row.created.isoformat(timespec="seconds"),
            "commit": row.commit,
            "machine": row.machine,
        }
        title = f"Benchmark {row.pk}: {row.name}"
        content = await asyncio.to_thread(htmlfile.text, row.result, title, facts)
        return _attachment(content, "text/html", f"benchmark-{benchmark}.html")


class BenchmarkCsv(BankView):
    @documented("A benchmark's figures as CSV", {(200, "text/csv"): OpenApiTypes.STR}, errors=(404, 409))
    async def get(self, request: HttpRequest, benchmark: int) -> HttpResponse:
        """Rows of section, name, value: parameters, metrics, latencies by kind, the timeline."""
        read_query(request)
        row = await _with_result(benchmark)
        content = await asyncio.to_thread(csvfile.text, row.result)
        return _attachment(content, "text/csv", f"benchmark-{benchmark}.csv")
