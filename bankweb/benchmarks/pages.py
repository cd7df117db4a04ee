"""The pages on which users start, watch and compare benchmarks."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from typing import Any, Final

from django.contrib import messages
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.urls import reverse
from django.views.decorators.http import require_http_methods, require_POST, require_safe
from msgspec.structs import asdict

from bankweb import store
from bankweb.benchmarks import api, replays
from bankweb.benchmarks.forms import BenchmarkForm
from bankweb.benchmarks.models import Benchmark, records
from bankweb.benchmarks.plan import preview_run
from bankweb.benchmarks.progress import describe_progress, fraction_completed
from bankweb.benchmarks.service import SHOWN, shell_command
from bankweb.benchmarks.service import benchmarks as service
from bankweb.benchmarks.uploads import File, file_of_form, file_with_unknown_columns
from bankweb.identity.action_log import actor_of
from bankweb.rest.problems import Problem
from bankweb.rest.snippets import post_snippets
from bankweb.runs.records import FINAL_STATUSES
from consensus.benchmark.engines import PAXOS, TITLES
from consensus.benchmark.epochs import payoff, report
from consensus.benchmark.explain import (
    Figures,
    explain_result,
    explain_unfinished_run,
    format_latency,
    number,
)
from consensus.benchmark.options import build_options
from consensus.benchmark.parameters import BY_NAME, LABELS, format_value, label

RUNS_LISTED_MAX: Final = 100
COMPARED_MAX: Final = 8
SHORT_TITLE_MAX: Final = 32
TINTS: Final = (1, 2, 4, 5, 3)
"""Tint 3 comes last, since it is close to the red of transfers across clusters."""
SCALE_FACTOR_MAX: Final = 5
MEASUREMENTS_LISTED_MAX: Final = 100
"""Maximum number of measurement rows on a run's page, for browsers without JavaScript."""
DEFAULT_PRESET: Final = "default"
FIRST_PAIR: Final = tuple({"duration": 5, "cross_shard": share, "bank": "private"} for share in (0, 100))
"""The runs that the empty list offers."""
PLOTLY_CSP: Final = {"style-src": "'self' 'unsafe-inline'", "img-src": "'self' data: blob:"}
"""Content-Security-Policy rules for Plotly, which creates style elements and exports PNG files as blobs."""
TIME_CHARTS: Final = (
    ("rate", "Operations per second", "Operations per second"),
    ("latency", "Latency, ms", "Latency"),
)
EPOCH_CHARTS: Final = (
    ("across", "Across clusters, %", "Transfers across clusters"),
    ("imbalance", "Busiest cluster above the mean, %", "Load imbalance"),
)
"""Each chart has a name in ``benchmark.js``, a heading and a label."""
PERCENTILES: Final = (("p50", "Median wait, p50"), ("p99", "Long wait, p99"))
KINDS: Final = (
    ("all", "all"),
    ("intra", "within a cluster"),
    ("cross", "across clusters"),
    ("read", "reads"),
)


@require_http_methods(["GET", "HEAD", "POST"])
async def benchmarks(request: HttpRequest) -> HttpResponse:
    """``/benchmarks/``: the runs, a comparison of those in ``?run=``, and a form (``benchmarks.html``).

    A POST starts a run and redirects to its page. A form with errors comes back with status 422. The page
    shows the plan instead of starting a run in three cases:

    * The user asked for a preview.
    * The user chose a preset whose values the page had not shown yet.
    * The user uploaded a file that the benchmark cannot run without adjustments.
    """
    if "pair" in request.POST:
        return await _start_pair(request)
    form = BenchmarkForm(initial={"preset": DEFAULT_PRESET, "bank": "private"})
    plan = preview_run({"preset": DEFAULT_PRESET})
    file = None
    must_show_plan = False
    if request.method == "POST":
        form = BenchmarkForm(request.POST, request.FILES)
        await asyncio.to_thread(form.is_valid)  # in a thread, because validation reads the uploaded file
        file = await _uploaded_file(request, form)
        if request.FILES:
            await store.read(replays.prune)
        plan = file.plan(form.filled_in_values) if file else preview_run(form.filled_in_values)
        is_in_epochs = bool(form.filled_in_values.get("epochs"))  # then no speed was chosen for the user
        must_show_plan = (file.needs_preview and not is_in_epochs) if file else form.has_changed_preset
        # The button "look" asks for a preview, and "forget" removes the uploaded file.
        is_start_request = not request.POST.keys() & {"look", "forget"}
        if is_start_request and not form.errors and not must_show_plan:
            try:
                return await _start_runs(request, form, file)
            except Problem as problem:
                _add_error(form, problem)
    form.set_placeholders(plan)
    form.focus_first_error()
    if request.method == "POST" and request.headers.get("HX-Request"):
        return render(request, "partials/benchmark_plan.html", {"form": form, "plan": plan, "file": file})
    runs = await _runs_context(request)
    if request.headers.get("HX-Request"):
        return render(request, "partials/benchmark_rows.html", runs)
    context = {
        "form": form,
        "plan": plan,
        "file": file,
        "shown_for": form["preset"].value() or "",
        "waits": must_show_plan,
        **runs,
    }
    status = 422 if form.errors else 200
    # Render in a thread, because the form's thirty fields take long enough to delay other requests.
    response = await asyncio.to_thread(render, request, "benchmarks.html", context, status=status)
    response.csp = PLOTLY_CSP
    return response


async def _runs_context(request: HttpRequest) -> dict[str, Any]:
    """The list of runs and the comparison. Until somebody ticks, the three newest are compared."""
    rows = [asdict(api.summary(row)) for row in await records.newest(RUNS_LISTED_MAX)]
    shared = shared_settings(rows)
    rows = [{**row, "title": title(row, shared)} for row in rows]
    rates = {row["id"]: row["throughput_tps"] for row in rows if row["throughput_tps"] is not None}
    ids = [int(text) for text in request.GET.getlist("run") if text.isdecimal() and len(text) < 19]
    found = await records.find_many(
        sorted(ids[:COMPARED_MAX], reverse=True) if "run" in request.GET else list(rates)[:3]
    )
    # A dry run has no rate.
    compared = [
        {**row, "title": _short_title(row)}
        for row in map(asdict, map(api.detail, found))
        if row["throughput_tps"] is not None
    ]
    # Among the newest runs, each keeps its tint whichever others are ticked.
    ticked, newest = [row["id"] for row in compared], list(rates)[: len(TINTS)]
    order = newest if set(ticked) <= set(newest) else ticked
    tints = {run: TINTS[order.index(run) % len(TINTS)] for run in ticked}
    loads = {row["id"]: _load_of(row["result"]) for row in compared}
    # A much faster run is left off the scale, so that it does not shrink the compared ones.
    compared_rates = [row["throughput_tps"] for row in compared]
    reach = SCALE_FACTOR_MAX * max(compared_rates or rates.values(), default=0)
    highest_rate = max((rate for rate in (*rates.values(), *compared_rates) if rate <= reach), default=0) or 1
    awaited = [run.id for run in map(api.summary, found) if run.status not in FINAL_STATUSES]
    return {
        **({} if awaited else _payoff_context(compared, tints)),
        "rows": [
            {
                **row,
                "tint": tints.get(row["id"]),
                "load": loads.get(row["id"]),
                "percent": round(100 * rates.get(row["id"], 0) / highest_rate),
            }
            for row in rows
        ],
        "unfinished": any(row["status"] not in FINAL_STATUSES for row in rows),
        "compared": [{**row, "tint": tints[row["id"]]} for row in compared],
        "curves": [
            {"name": row["title"], "tint": tints[row["id"]]}
            | {name: row["result"].get(name) or [] for name in ("distribution", "sweep")}
            for row in compared
        ],
        "awaited": awaited,
        "left_out": max(0, len(ids) - COMPARED_MAX),
        "differing": [
            (words, [format_latency(row["result"]["latency_ms"][name]) for row in compared])
            for name, words in PERCENTILES
        ]
        + differing_parameters(compared),
        "finding": comparison_sentence(compared).rsplit(":", 1)[0],
        "paced": " ".join(filter(None, map(pace_sentence, compared))),
    }


def _payoff_context(compared: Sequence[dict[str, Any]], tints: dict[int, int]) -> dict[str, Any]:
    """The newest comparison of placements among these runs. On the live bank, runs affect each other."""
    found = payoff.comparisons(
        row["result"] | {"tint": tints[row["id"]]} for row in compared if row["bank"] != SHOWN
    )
    if not found:
        return {}
    curves = [
        {"name": curve.name, "tint": curve.runs[0]["tint"], "x": curve.transfers, "y": curve.seconds}
        for curve in found[0].curves
    ]
    return {"payoff": found[0], "payoff_curves": curves}


async def _uploaded_file(request: HttpRequest, form: BenchmarkForm) -> File | None:
    """The file that was uploaded with this or an earlier request. Errors in it are added to the form."""
    upload = request.FILES.get("replay")
    file_name = upload.name if upload else ""
    if "forget" in request.POST or "replay" in form.errors:
        return None
    text = form.cleaned_data.get("replay")
    try:
        file = await asyncio.to_thread(file_of_form, text, request.POST, file_name, form.filled_in_values)
    except Problem as problem:
        file = file_with_unknown_columns(problem, request.POST, file_name)
        if file is None:
            _add_error(form, problem)
        else:
            form.add_error("replay", f"Not every column of {file.name} is recognised: choose which is which.")
    if file is not None:
        form.clear_preset()
    return file


def _add_error(form: BenchmarkForm, problem: Problem) -> None:
    field = problem.field if problem.field in form.fields else None
    form.add_error(field, problem.detail.removeprefix(f"{field}: "))


async def _start_runs(request: HttpRequest, form: BenchmarkForm, file: File | None) -> HttpResponse:
    bodies = form.bodies(file.body(form.filled_in_values) if file else None)
    for body in bodies:
        await asyncio.to_thread(api.validate_request, body)  # validate all before queuing any
    rows = [await api.queue_benchmark(body, actor_of(request)) for body in bodies]
    return _show_compared(rows) if form.cleaned_data["compare"] else redirect("benchmark", rows[-1].pk)


async def _start_pair(request: HttpRequest) -> HttpResponse:
    try:
        rows = [await api.queue_benchmark(dict(body), actor_of(request)) for body in FIRST_PAIR]
    except Problem as problem:
        messages.error(request, problem.detail)
        return redirect("benchmarks")
    return _show_compared(rows)


def _show_compared(rows: Sequence[Benchmark]) -> HttpResponse:
    return redirect(f"{reverse('benchmarks')}?{'&'.join(f'run={row.pk}' for row in rows)}")


async def _counterpart_id(row: dict[str, Any]) -> int | None:
    """The id of the previous or next run, if it ran the same load on another engine (measured system)."""

    def without_engine(parameters: dict[str, Any]) -> dict[str, Any]:
        return {name: value for name, value in parameters.items() if name != "engine"}

    for neighbour in await records.find_many([row["id"] - 1, row["id"] + 1]):
        engines = {values.get("engine", PAXOS) for values in (neighbour.parameters, row["parameters"])}
        if len(engines) == 2 and without_engine(neighbour.parameters) == without_engine(row["parameters"]):
            return int(neighbour.pk)
    return None


@require_safe
async def benchmark(request: HttpRequest, benchmark: int) -> HttpResponse:
    """``/benchmarks/<id>/``: one run, live and afterwards. Template ``benchmark.html``."""
    row = asdict(api.detail(await records.find_or_404(benchmark)))
    parameters, progress = row["parameters"], row["progress"]
    measurements = row["course"]
    load_options = build_options(parameters)
    fraction_done = fraction_completed(progress, load_options)
    latencies_ms = (row["result"] or {}).get("latency_ms", {})
    stride = len(measurements) // MEASUREMENTS_LISTED_MAX + 1
    context = {
        "row": row,
        "heading": plain_name(row),
        "over": row["status"] in FINAL_STATUSES,
        "on_show": row["bank"] == SHOWN,
        "percent": None if fraction_done is None else round(100 * fraction_done),
        "load": None if parameters.get("replay") else preview_run(parameters),
        "now": describe_progress(progress, measurements, parameters.get("engine", PAXOS)),
        "measurements": measurements[::stride],
        "epochs": report.table(epochs) if (epochs := (row["result"] or progress).get("epochs")) else None,
        "charts": EPOCH_CHARTS if parameters.get("epochs") else TIME_CHARTS,
        "beside": await _counterpart_id(row),
        "sentences": await asyncio.to_thread(_explain_outcome, row),
        "kinds": _metrics_by_kind(row["result"]) if row["result"] else [],
        "percentiles": [(words, format_latency(latencies_ms.get(name))) for name, words in PERCENTILES],
        "snippets": {
            **post_snippets(request, "api-benchmarks", {**parameters, "bank": row["bank"]}),
            "shell": shell_command(parameters, row["bank"]),
        },
    }
    template = "partials/benchmark_state.html" if request.headers.get("HX-Request") else "benchmark.html"
    return render(request, template, context)


def _metrics_by_kind(result: dict[str, Any]) -> list[tuple[str, dict[str, Any]]]:
    metrics_by_key = {"all": result, **result["by_kind"]}
    labelled_metrics = [
        (label, metrics_by_key[key])
        for key, label in KINDS
        if metrics_by_key[key]["latency_ms"]["mean"] is not None
    ]
    # Results stored by older releases have no "by_operation".
    return labelled_metrics + [
        (key.replace("_", " "), metrics) for key, metrics in result.get("by_operation", {}).items()
    ]


def _explain_outcome(row: dict[str, Any]) -> list[str]:
    """Sentences that explain a run's result, or why it has none. The list is empty until the run is over."""
    if row["result"]:
        return explain_result(row["result"])
    return [explain_unfinished_run(row["status"], row["progress"])] if row["status"] in FINAL_STATUSES else []


@require_POST
async def cancel(request: HttpRequest, benchmark: int) -> HttpResponse:
    try:
        await service().cancel(await records.find(benchmark), actor_of(request))
    except Problem as problem:
        messages.error(request, problem.detail)
    return redirect("benchmark", benchmark)


@require_POST
async def again(request: HttpRequest, benchmark: int) -> HttpResponse:
    try:
        row = await records.find(benchmark)
        body = {**row.parameters, "bank": row.bank, "name": row.name}
        new_row = await api.queue_benchmark(body, actor_of(request))
        return redirect("benchmark", new_row.pk)
    except Problem as problem:
        messages.error(request, problem.detail)
        return redirect("benchmark", benchmark)


@require_safe
async def compare(request: HttpRequest) -> HttpResponse:
    """``/benchmarks/compare/`` is now part of ``/benchmarks/``."""
    return redirect(f"{reverse('benchmarks')}?{request.GET.urlencode()}".removesuffix("?"))


NOISE_FACTOR: Final = 1.05
"""Throughputs within this factor count as equal, because repeated runs vary that much."""


def _setting(words: str, value: str) -> str:
    """A parameter's label and value as a phrase: "10 % reads", "7 clients", "initial balance 100"."""
    what, _, unit = (words[0].lower() + words[1:]).partition(", ")
    if not value[0].isdigit():
        return f"{what}: {value}"
    is_count = what.endswith("s") and " " not in what
    return " ".join(filter(None, (value, unit, what) if unit or is_count else (what, value)))


def plain_name(row: dict[str, Any]) -> str:
    """A run's name. In one that the site made up, the settings are written as the form labels them."""
    name, parameters = str(row["name"]), row["parameters"]
    if name != api.name_of({}, parameters):
        return name
    phrases = {
        f"{key.replace('_', ' ')} {value:g}": _setting(BY_NAME[key].label, format_value(key, value))
        for key, value in parameters.items()
        if key in BY_NAME and BY_NAME[key].is_number
    }
    return ", ".join(phrases.get(part, part) for part in name.split(", ") if part != "custom") or name


def shared_settings(rows: Sequence[dict[str, Any]]) -> set[str]:
    """The phrases that all made-up names have in common, unless they are all that one of them has."""
    names = [set(plain_name(row).split(", ")) for row in rows if plain_name(row) != row["name"]]
    shared = set.intersection(*names) if names else set()
    return set() if shared in names else shared


def title(row: dict[str, Any], left_out: Collection[str] = ()) -> str:
    system = TITLES[row["parameters"].get("engine", PAXOS)]
    should_add_system = system != TITLES[PAXOS] and system not in row["name"]
    name = plain_name(row)
    if name != row["name"]:
        name = ", ".join(phrase for phrase in name.split(", ") if phrase not in left_out)
    name += f" on {system}" if should_add_system else ""
    # Bulk calls are several times as fast, which a list of rates has to say.
    is_in_bulks = (
        row["parameters"].get("bulk", row["parameters"].get("epochs")) and "bulk" not in name.lower()
    )
    return f"Run {row['id']}: {name}" + (", sent in bulks" if is_in_bulks else "")


def _short_title(row: dict[str, Any]) -> str:
    """For a column's head and a legend. The list above them has the whole title."""
    whole = title(row)
    return whole if len(whole) <= SHORT_TITLE_MAX else f"Run {row['id']}"


def differing_parameters(rows: Sequence[dict[str, Any]]) -> list[tuple[str, list[str]]]:
    """Parameters in which the runs differ: the label of each, and its value for every run."""
    parameters_per_run = [row["result"]["parameters"] for row in rows]
    names = {name for parameters in parameters_per_run for name in parameters}
    # Names listed in LABELS come first, in its order; the others follow alphabetically.
    ordered_names = [*(name for name in LABELS if name in names), *sorted(names - LABELS.keys())]
    values_by_name = {
        name: [parameters.get(name) for parameters in parameters_per_run] for name in ordered_names
    }
    return [
        (label(name), [format_value(name, value) for value in values])
        for name, values in values_by_name.items()
        if any(value != values[0] for value in values)
    ]


def comparison_sentence(rows: Sequence[dict[str, Any]]) -> str:
    """A sentence that compares the highest throughput with the lowest; empty for a single run."""
    runs_by_throughput = sorted(rows, key=lambda row: float(row["result"]["throughput_tps"]))
    if len(runs_by_throughput) < 2:
        return ""
    slowest, fastest = runs_by_throughput[0], runs_by_throughput[-1]
    lowest_tps, highest_tps = (float(row["result"]["throughput_tps"]) for row in (slowest, fastest))
    if highest_tps <= lowest_tps * NOISE_FACTOR:
        return f"All did about {number(highest_tps)} operations a second."
    if not lowest_tps:
        return f"Run {fastest['id']} did most: {number(highest_tps)} operations a second."
    of_fastest, of_slowest = _sole_difference(fastest, slowest)
    first, second = (
        (f"With{of_fastest.removeprefix(' with')}, it", of_slowest.lstrip())
        if of_fastest
        else (f"Run {fastest['id']}", f"run {slowest['id']}")
    )
    return (
        f"{first} was {highest_tps / lowest_tps:.1f} times as fast as {second}: "
        f"{number(highest_tps)} operations a second against {number(lowest_tps)}."
    )


def _load_of(result: dict[str, Any]) -> str:
    """What most decides a run's rate: its clients, and the share of its transfers that crossed clusters."""
    clients, share = Figures(result).clients, result.get("cross_shard_pct")
    parts = [f"{clients:,} client{'s' * (clients != 1)}"] if clients else []
    if "epochs" in result:
        parts.insert(0, payoff.name_of(result["parameters"]["placement"], result["parameters"]["newcomers"]))
    return ", ".join(parts if share is None else [*parts, f"{share:.0f} % of transfers cross"])


def pace_sentence(row: dict[str, Any]) -> str:
    """A run at a fixed rate shows that rate, or else a queue. Empty for any other run."""
    run = Figures(row["result"])
    rate = number(run.requested_rate)
    if run.fell_behind:
        return f"Run {row['id']} fell behind its {rate} a second, so its waits include the time queued."
    return f"Run {row['id']} was limited to {rate}." if run.requested_rate else ""


def _sole_difference(first: dict[str, Any], second: dict[str, Any]) -> list[str]:
    """For each run " with 10 % across clusters", or "" unless they differ in exactly one parameter."""
    differences = differing_parameters([first, second])
    if len(differences) != 1:
        return ["", ""]
    [(words, values)] = differences
    return [f" with {_setting(words, value)}" for value in values]
