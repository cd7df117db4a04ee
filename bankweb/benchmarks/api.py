"""The REST API for benchmarks: validates requests, queues runs, and serves their progress and results.

Benchmarks run one after the other. The request field ``bank`` selects where a benchmark runs. ``private`` is
a temporary bank that is started for the run. ``shown`` is the live bank, which the site's pages show.
"""

import asyncio
import json
from collections.abc import Mapping
from typing import Any, Final

import msgspec
from django.http import HttpRequest, HttpResponse
from drf_spectacular.types import OpenApiTypes
from msgspec.structs import asdict

from bankweb import store
from bankweb.benchmarks import outlook, replays, schemas
from bankweb.benchmarks.models import Benchmark, records
from bankweb.benchmarks.schemas import NAME_MAX, BenchmarkRequest
from bankweb.benchmarks.service import PRIVATE, SHOWN, benchmarks
from bankweb.benchmarks.wording import setting
from bankweb.identity.action_log import actor_of
from bankweb.orchestration.bank import topology
from bankweb.rest import bodies
from bankweb.rest.bodies import members
from bankweb.rest.cursors import CURSOR, LIMIT, newest_rows
from bankweb.rest.parsers import read_json
from bankweb.rest.problems import Problem, brief, invalid
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView, attachment
from consensus.benchmark import csvfile, htmlfile
from consensus.benchmark.distribution import ZIPF
from consensus.benchmark.engines import COMMAND, COMMAND_LINE_ONLY, PAXOS, TITLES
from consensus.benchmark.engines.missing import missing_engines
from consensus.benchmark.epochs.options import USERS, misplaced_parameter, missing_partitioner
from consensus.benchmark.generator import LoadError
from consensus.benchmark.options import DEFAULT_BANK_SIZES, build_options
from consensus.benchmark.parameters import BANK, BY_NAME, FILE, format_value, site_parameter_names
from consensus.benchmark.population import Population
from consensus.benchmark.ycsb import CONFIGURABLE_WORKLOAD
from consensus.benchmark.ycsb_file import PropertyFile, parse_workload, unsupported_message
from consensus.protocol.topology_file import TopologyError, generate

_SETTINGS_IN_NAME_MAX: Final = 4
REDISTRIBUTED_LOAD: Final = {"preset": "communities", "amount": 1, "bills": 0}
"""The default load of a benchmark that redistributes: groups of accounts that pay among themselves.

Each transfer pays 1, so that few abort for lack of money even if the balances are as low as 10. Shared
bills would empty accounts faster, so that more would abort after the moves than before.
"""
_FREE_BESIDE_REDISTRIBUTE: Final = ("transactions", "clients", "seed", "transfer_seed", "bills")


def parameters_of(body: dict[str, Any]) -> dict[str, Any]:
    """Validate the parameters in ``body``, and return those that are set.

    Missing and null parameters are left out. The run uses the preset's value or the default for them.
    """
    request_fields = members(bodies.checked(body, BenchmarkRequest))
    parameters = {name: request_fields[name] for name in BY_NAME if request_fields.get(name) is not None}
    _check_engine(parameters)
    if request_fields["sweep"]:
        if "rate" in parameters:
            raise invalid("sweep", "derives its rates from the first run; leave the rate out")
        parameters["sweep"] = True
    if "transactions" in parameters and "duration" in parameters:
        raise invalid("duration", "give transactions or duration, not both")
    if "skewness" in parameters and build_options(parameters).distribution != ZIPF:
        raise invalid("skewness", f"goes with distribution {ZIPF} only")
    if request_fields["replay"] is not None:
        replays.check(parameters)
        parameters["replay"] = request_fields["replay"]
    for name in site_parameter_names(FILE):  # the parameters that say how to read a replayed file
        if name in parameters and "replay" not in parameters:
            raise invalid(name, "goes with a file to replay only")
    if request_fields["dry_run"]:
        parameters["dry_run"] = True
    if misplaced := misplaced_parameter(parameters):
        raise invalid(*misplaced)
    if request_fields["redistribute"]:
        parameters = _with_redistribute(parameters)
    for name in ("columns", "time_zones", "where"):
        if "\x00" in parameters.get(name, ""):
            raise invalid(name, f"must be text without zero bytes, not {brief(parameters[name])}")
    try:
        load = build_options(parameters)  # fills in the preset and the defaults
        load.check()
    except LoadError as error:
        option, _, reason = str(error).partition(": ")  # the message starts with a command-line option
        raise invalid(option.replace("-", "_"), reason) from error
    return parameters


def _with_redistribute(parameters: dict[str, Any]) -> dict[str, Any]:
    for name, value in parameters.items():
        if name not in _FREE_BESIDE_REDISTRIBUTE and value != REDISTRIBUTED_LOAD.get(name):
            raise invalid(name, "does not go with redistribute, which chooses its own load")
    return {**REDISTRIBUTED_LOAD, **parameters, "redistribute": True}


def _check_engine(parameters: dict[str, Any]) -> None:
    if parameters.get("engine", PAXOS) == PAXOS:
        return
    if parameters.get("cluster_delay"):
        raise invalid("cluster_delay", f"goes with engine {PAXOS} only")
    if parameters.get("generators", 1) > 1:
        raise invalid("generators", f"more than one goes with engine {PAXOS} only")


def validate_request(body: dict[str, Any]) -> tuple[dict[str, Any], str]:
    if body.get("bank") == "live":
        body = {**body, "bank": SHOWN}
    body, fields_from_file = with_workload(body)
    try:
        parameters = parameters_of(body)
        bank = bank_of(body, parameters)
        _require_possible_load(parameters, bank)
    except Problem as problem:
        if problem.field in fields_from_file:
            raise invalid("workload", problem.detail) from problem
        raise
    if install_hint := missing_engines().get(parameters.get("engine", PAXOS)):
        raise invalid("engine", install_hint)
    if install_hint := missing_partitioner(parameters.get("placement", "")):
        raise invalid("placement", install_hint)
    return parameters, bank


def _require_possible_load(parameters: dict[str, Any], bank: str) -> None:
    """Raise a Problem if the load does not suit the bank, so that no bank is started for a run that fails.

    A file to replay is not checked here, but when it is stored.
    """
    if "replay" in parameters or "redistribute" in parameters:
        return
    sizes = {name: parameters.get(name, default) for name, default in DEFAULT_BANK_SIZES.items()}
    try:
        Population(topology() if bank == SHOWN else generate(**sizes), build_options(parameters))
    except (LoadError, TopologyError) as error:
        option, _, reason = str(error).partition(": ")
        if (name := option.replace("-", "_")) in BY_NAME:
            raise invalid(name, reason) from error
        raise invalid("bank" if bank == SHOWN else "accounts", str(error)) from error


def with_workload(body: dict[str, Any]) -> tuple[dict[str, Any], set[str]]:
    """Replace the body's field ``workload``, the text of a YCSB property file, with the file's parameters.

    Returns the merged body and the names of the parameters that came from the file.
    """
    file_text = body.get("workload")
    if file_text is None:
        return body, set()
    explicit_fields = {
        name: value for name, value in body.items() if name != "workload" and value is not None
    }
    for name in ("preset", "mix", "replay"):
        if name in explicit_fields:
            raise invalid(name, "the property file decides the load; leave it out")
    try:
        properties = parse_workload(file_text)
    except LoadError as error:
        raise invalid("workload", str(error)) from error
    if properties.impossible:  # operations that the bank does not offer
        raise invalid("workload", unsupported_message(properties))
    merged_body = merge_parameters(properties, explicit_fields)
    return merged_body, merged_body.keys() - explicit_fields.keys()


def merge_parameters(properties: PropertyFile, explicit_fields: Mapping[str, Any]) -> dict[str, Any]:
    """The parameters of a property file, overridden by ``explicit_fields``.

    On the live bank, the file's number of accounts is ignored, because that bank has a fixed size.
    """
    parameters = properties.overridden_by(explicit_fields)
    if explicit_fields.get("bank") == SHOWN and "accounts" not in explicit_fields:
        parameters.pop("accounts", None)
    return parameters


async def queue_with_cautions(body: dict[str, Any], actor: str) -> tuple[Benchmark, outlook.Cautions]:
    """Validate and queue a run. Returns its row, and any warnings about what it will do on the live bank."""
    parameters, bank = await asyncio.to_thread(validate_request, body)
    if "replay" in parameters:
        parameters["replay"] = await asyncio.to_thread(
            replays.store_for_run, parameters["replay"], parameters
        )
        await store.read(replays.prune)
    is_foreseeable = bank == SHOWN and "redistribute" not in parameters  # which draws new transfers
    cautions = await outlook.cautions_for(parameters) if is_foreseeable else outlook.Cautions()
    return await benchmarks().begin(parameters, name_of(body, parameters), bank, actor), cautions


def name_of(body: dict[str, Any], parameters: dict[str, Any]) -> str:
    name = body.get("name") or ""
    if "\x00" in name:
        raise invalid("name", f"must be text without zero bytes, not {brief(name)}")
    if name:
        return name
    if "redistribute" in parameters:
        return "Redistribute under load"
    if "replay" in parameters:
        load_kind = "replay"
    elif parameters.get("mix") == CONFIGURABLE_WORKLOAD:  # the mix that a YCSB property file selects
        load_kind = "YCSB"
    else:
        load_kind = "custom"
    name_parts = [parameters.get("preset", load_kind)]
    engine = parameters.get("engine", PAXOS)
    if engine != PAXOS:
        name_parts.insert(0, TITLES[engine])
    numeric_settings = [
        f"{key.replace('_', ' ')} {value:g}"
        for key, value in parameters.items()
        if key in BY_NAME and BY_NAME[key].is_number
    ]
    name_parts += numeric_settings[:_SETTINGS_IN_NAME_MAX]
    return ", ".join(name_parts)[:NAME_MAX]


def plain_name(row: Mapping[str, Any]) -> str:
    """A run's name for display. A name that a user chose is returned unchanged.

    A generated name lists the run's parameters. It is reworded with the labels of the form, and shows the
    measured share of transfers across clusters instead of the requested one.
    """
    name, parameters = str(row["name"]), row["parameters"]
    if name != name_of({}, parameters):
        return name
    phrases = {
        f"{key.replace('_', ' ')} {value:g}": _phrase(row, key)
        for key, value in parameters.items()
        if key in BY_NAME and BY_NAME[key].is_number
    }
    return ", ".join(phrases.get(part, part) for part in name.split(", ") if part != "custom") or name


def _phrase(row: Mapping[str, Any], key: str) -> str:
    label, measured_pct = BY_NAME[key].label, row.get("cross_shard_pct")
    if key == "cross_shard" and measured_pct is not None:
        return setting(label, f"{measured_pct:.0f}")
    phrase = setting(label, format_value(key, row["parameters"][key]))
    return f"{phrase} asked for" if key == "cross_shard" and row.get("bank") == SHOWN else phrase


def bank_of(body: dict[str, Any], parameters: dict[str, Any]) -> str:
    bank = body.get("bank") or (SHOWN if "redistribute" in parameters else PRIVATE)
    if "redistribute" in parameters and bank != SHOWN:
        raise invalid("redistribute", "goes with the live bank only")
    if bank == SHOWN:
        if parameters.get("cluster_delay"):
            raise invalid(
                "cluster_delay", "goes with a private bank only; on the live bank, use a link fault"
            )
        if parameters.get("dry_run"):
            raise invalid("dry_run", "a dry run uses no bank, so do not choose the live bank")
        if parameters.get("engine", PAXOS) != PAXOS:
            raise invalid("engine", "this engine is started for the run, so it cannot use the live bank")
        for name in site_parameter_names(BANK):  # the parameters that set the size of a private bank
            if name in parameters:
                raise invalid(name, "is fixed for the live bank; leave it out, or use a private bank")
    return str(bank)


def summary(row: Benchmark) -> schemas.Benchmark:
    """A run for lists, which leave out the measurements and the result."""
    row = benchmarks().current(row)
    return schemas.Benchmark(
        **row.to_json(), bank=row.bank, commit=row.commit, machine=row.machine, **_main_figures(row)
    )


def _main_figures(row: Any) -> dict[str, Any]:
    names = ("throughput_tps", "cross_shard_pct", "redistribute")
    if "result" in row.get_deferred_fields():
        # The query that lists runs skips the large result, and annotates each row with these values.
        return {name: getattr(row, name) for name in (*names, "p99_ms")}
    result = row.result or {}
    return {name: result.get(name) for name in names} | {
        "p99_ms": (result.get("latency_ms") or {}).get("p99")
    }


def detail(row: Benchmark) -> schemas.BenchmarkDetail:
    row = benchmarks().current(row)
    marks = msgspec.convert(row.marks, list[schemas.BenchmarkMark] | None)
    return schemas.BenchmarkDetail(
        **asdict(summary(row)),
        course=row.course,
        result=row.result,
        aborts=row.aborts,
        marks=marks,
        refusals=row.refusals,
        across=row.across,
    )


class BenchmarkList(BankView):
    @documented("List benchmarks", params=(CURSOR, LIMIT))
    async def get(self, request: HttpRequest) -> schemas.BenchmarkPage:
        """Newest first."""
        rows, next_page = await newest_rows(request, records.newest)
        return schemas.BenchmarkPage([summary(row) for row in rows], next_page)

    @documented(
        "Run a benchmark",
        body=schemas.BenchmarkRequest,
        errors=(503,),
    )
    async def post(self, request: HttpRequest) -> schemas.Benchmark:
        """Runs on a temporary bank, or on the live bank if `bank` is `live`.

        On the live bank, it can push all earlier transfers out of the history within minutes.
        The benchmark waits in a queue; poll its URL for its progress.
        """
        given = read_json(request)
        if isinstance(given, dict):
            _refuse_programs(given)
        body = members(bodies.checked(given, BenchmarkRequest))
        row, cautions = await queue_with_cautions(body, actor_of(request))
        benchmark = summary(row)
        benchmark.warning = cautions.warning or msgspec.UNSET
        benchmark.notice = cautions.notice or msgspec.UNSET
        if body.get("workload") is not None:
            benchmark.ignored = (await asyncio.to_thread(parse_workload, body["workload"])).ignored
        return benchmark


def _refuse_programs(body: dict[str, Any]) -> None:
    """Say why only the command line may name a program to run. The schema would just call it unknown."""
    if str(body.get("engine")).startswith(COMMAND):
        raise invalid("engine", COMMAND_LINE_ONLY)
    if str(body.get("placement")).startswith(USERS):
        raise invalid("placement", "your own program runs only from the command line")


class BenchmarkDetail(BankView):
    @documented("A benchmark", errors=(404,))
    async def get(self, request: HttpRequest, benchmark: int) -> schemas.BenchmarkDetail:
        """The progress of a run, and its result once it is over."""
        return detail(await records.find(benchmark))

    @documented("Cancel a benchmark", errors=(404,))
    async def delete(self, request: HttpRequest, benchmark: int) -> schemas.Benchmark:
        """Stops the run or removes it from the queue. A finished run does not change."""
        row = await benchmarks().cancel(await records.find(benchmark), actor_of(request))
        return summary(row)


async def _find_run_with_result(benchmark_id: int) -> Benchmark:
    row = await records.find(benchmark_id)
    if row.result is None:
        raise Problem("conflict", f"benchmark {benchmark_id} is {row.status} and has no result")
    return row


class BenchmarkJson(BankView):
    @documented(
        "A benchmark's result as a file", {(200, "application/json"): OpenApiTypes.OBJECT}, errors=(404, 409)
    )
    async def get(self, request: HttpRequest, benchmark: int) -> HttpResponse:
        """The output of `bench --json`, as a file."""
        row = await _find_run_with_result(benchmark)
        content = await asyncio.to_thread(json.dumps, row.result, ensure_ascii=False, indent=1)
        return attachment(content + "\n", "application/json", f"benchmark-{benchmark}.json")


class BenchmarkHtml(BankView):
    @documented("A benchmark as a report", {(200, "text/html"): OpenApiTypes.STR}, errors=(404, 409))
    async def get(self, request: HttpRequest, benchmark: int) -> HttpResponse:
        """A self-contained HTML file with results, tables and charts. Most of its 5 MB is Plotly."""
        row = await _find_run_with_result(benchmark)
        run_facts = {
            **row.result.get("about", {}),
            "began": row.created.isoformat(timespec="seconds"),
            "commit": row.commit,
            "machine": row.machine,
        }
        title = f"Benchmark {row.pk}: {plain_name(asdict(summary(row)))}"
        marks = [(mark["seconds"], mark["text"]) for mark in row.marks or ()]
        content = await asyncio.to_thread(htmlfile.text, row.result, title, run_facts, marks)
        return attachment(content, "text/html", f"benchmark-{benchmark}.html")


class BenchmarkCsv(BankView):
    @documented("A benchmark's figures as CSV", {(200, "text/csv"): OpenApiTypes.STR}, errors=(404, 409))
    async def get(self, request: HttpRequest, benchmark: int) -> HttpResponse:
        """Parameters, metrics, latencies by kind and the timeline, in the columns section, name, value.

        A replay in epochs has a row for each epoch instead.
        """
        row = await _find_run_with_result(benchmark)
        content = await asyncio.to_thread(csvfile.text, row.result)
        return attachment(content, "text/csv", f"benchmark-{benchmark}.csv")
