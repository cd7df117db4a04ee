"""The pages on which users start, watch and compare benchmarks."""

import asyncio
from collections.abc import Collection, Sequence
from typing import Any, Final

from django.conf import settings
from django.contrib import messages
from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.urls import reverse
from django.utils.csp import CSP
from django.views.decorators.csp import csp_override
from django.views.decorators.http import require_http_methods, require_POST, require_safe
from msgspec import to_builtins
from msgspec.structs import asdict

from bankweb import store
from bankweb.benchmarks import api, comparison, outlook, replays
from bankweb.benchmarks.api import plain_name
from bankweb.benchmarks.comparison import PERCENTILES
from bankweb.benchmarks.forms import BenchmarkForm
from bankweb.benchmarks.models import Benchmark, records
from bankweb.benchmarks.plan import Plan, preview_run
from bankweb.benchmarks.progress import course_for_display, describe_progress, fraction_completed
from bankweb.benchmarks.service import SHOWN, shell_command
from bankweb.benchmarks.service import benchmarks as service
from bankweb.benchmarks.uploads import File, file_of_form, file_with_unknown_columns
from bankweb.benchmarks.wording import cause_of_failure, with_field_names
from bankweb.identity.action_log import actor_of
from bankweb.rest.problems import Problem
from bankweb.rest.snippets import post_snippets, snippet_url
from bankweb.runs.records import FINAL_STATUSES
from consensus.benchmark.engines import PAXOS, TITLES
from consensus.benchmark.epochs import payoff, report
from consensus.benchmark.explain import (
    Figures,
    epochs_for_display,
    explain_result,
    explain_unfinished_run,
    format_latency,
    percent,
)
from consensus.benchmark.gain import Gain, without_phases
from consensus.benchmark.options import build_options

RUNS_LISTED_MAX: Final = 100
COMPARED_MAX: Final = 8
SHORT_TITLE_MAX: Final = 32
TINTS: Final = (1, 2, 4, 5, 3)
"""The numbers of the colours that tell compared runs apart, in the order in which they are given out.

Colour 3 comes last, since it resembles the red in which transfers across clusters are drawn.
"""
SCALE_FACTOR_MAX: Final = 5
MEASUREMENTS_LISTED_MAX: Final = 100
"""Maximum number of measurement rows on a run's page, for browsers without JavaScript."""
DEFAULT_PRESET: Final = "default"
FIRST_PAIR: Final = tuple({"duration": 5, "cross_shard": share, "bank": "private"} for share in (0, 100))
"""The two benchmarks that the page offers to start while it has no runs to list.

In the first no transfer crosses clusters, and in the second all do.
"""
PLOTLY_CSP: Final = {"style-src": [CSP.SELF, CSP.UNSAFE_INLINE], "img-src": [CSP.SELF, "data:", "blob:"]}
"""Content-Security-Policy rules for Plotly, which creates style elements and exports PNG files as blobs."""
TIME_CHARTS: Final = (
    ("rate", "Operations per second", "Operations per second"),
    ("latency", "Latency, ms", "Latency"),
)
EPOCH_CHARTS: Final = (
    ("across", "Across clusters, %", "Transfers across clusters"),
    ("imbalance", "Busiest cluster above the mean, %", "Load imbalance"),
)
GAIN_CHARTS: Final = (("gain", "Transfers a second, and their share across clusters", "Rate and share"),)
"""The charts on the page of a benchmark that redistributes.

Each entry has the chart's name in ``benchmark.js``, its heading and a short label.
"""
KINDS: Final = (
    ("all", "all"),
    ("intra", "within a cluster"),
    ("cross", "across clusters"),
    ("read", "reads"),
)


@require_http_methods(["GET", "HEAD", "POST"])
@csp_override(settings.SECURE_CSP | PLOTLY_CSP)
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
    if "redistribute" in request.POST:
        return await _redistribute(request)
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
        if form.filled_in_values.get("bank") == SHOWN and not form.errors:
            given = form.filled_in_values
            plan = await outlook.on_live_bank(plan, file.body(given) if file else given | {"replay": ""})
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
    return await asyncio.to_thread(render, request, "benchmarks.html", context, status=status)


async def _runs_context(request: HttpRequest) -> dict[str, Any]:
    """The template context for the list of runs, and for the comparison of the selected runs.

    If the user has selected none, the newest runs that had the same load are compared.
    """
    rows = [asdict(api.summary(row)) for row in await records.newest(RUNS_LISTED_MAX)]
    shared = shared_settings(rows)
    rows = [{**row, "title": title(row, shared)} for row in rows]
    rates = {row["id"]: row["throughput_tps"] for row in rows if _has_rate(row)}
    ids = [int(text) for text in request.GET.getlist("run") if text.isdecimal() and len(text) < 19]
    found = await records.find_many(
        sorted(ids[:COMPARED_MAX], reverse=True)
        if "run" in request.GET
        else comparison.unasked([row for row in rows if row["id"] in rates])
    )
    compared = [
        {**row, "title": _short_title(row)} for row in map(asdict, map(api.detail, found)) if _has_rate(row)
    ]
    # Among the newest runs, each keeps its tint whichever others are ticked.
    ticked, newest = [row["id"] for row in compared], list(rates)[: len(TINTS)]
    order = newest if set(ticked) <= set(newest) else ticked
    tints = {run: TINTS[order.index(run) % len(TINTS)] for run in ticked}
    runs = [comparison.Run(row) for row in compared]
    loads = {run.id: _load_of(run) for run in runs}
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
                "has_rate": row["id"] in rates,
                "gain": Gain.of(row),
                "where": "no bank" if row["parameters"].get("dry_run") else comparison.bank_name(row["bank"]),
                "percent": round(100 * rates.get(row["id"], 0) / highest_rate),
            }
            for row in rows
        ],
        "unfinished": any(row["status"] not in FINAL_STATUSES for row in rows),
        "compared": [{**row, "tint": tints[row["id"]]} for row in compared],
        "curves": [
            {"name": run.row["title"], "tint": tints[run.id]}
            | {name: run.figures.for_display[name] for name in ("distribution", "sweep")}
            for run in runs
        ],
        "awaited": awaited,
        "left_out": max(0, len(ids) - COMPARED_MAX),
        "figure_rows": comparison.figure_rows(runs),
        "setting_rows": comparison.setting_rows(runs),
        "finding": comparison.finding(runs),
    }


def _has_rate(row: dict[str, Any]) -> bool:
    """Whether a run has a throughput that can be compared.

    A dry run has none, and the throughput of a run with a redistribution would mix its phases.
    """
    return row["throughput_tps"] is not None and not row["parameters"].get("redistribute")


def _payoff_context(compared: Sequence[dict[str, Any]], tints: dict[int, int]) -> dict[str, Any]:
    """The template context that shows whether redistribution has saved time in replays of one load.

    It uses the newest runs among ``compared`` that sent the same transfers under different placements of the
    accounts. Runs on the live bank are left out, because they affect each other.
    """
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
        if file is None or problem.field == "where":
            _add_error(form, problem)
        else:
            form.add_error("replay", f"Not every column of {file.name} is recognised: choose which is which.")
    if file is not None:
        form.clear_preset()
    return file


def _add_error(form: BenchmarkForm, problem: Problem) -> None:
    field = problem.field if problem.field in form.fields else None
    form.add_error(field, with_field_names(problem.cause if field else problem.detail))


async def _start_runs(request: HttpRequest, form: BenchmarkForm, file: File | None) -> HttpResponse:
    bodies = form.bodies(file.body(form.filled_in_values) if file else None)
    for body in bodies:
        await asyncio.to_thread(api.validate_request, body)  # validate all before queuing any
    rows = [await _queue(request, body) for body in bodies]
    if form.cleaned_data["compare"]:
        return _show_compared([row.pk for row in rows])
    return redirect("benchmark", rows[-1].pk)


async def _queue(request: HttpRequest, body: dict[str, Any]) -> Benchmark:
    row, cautions = await api.queue_with_cautions(body, actor_of(request))
    for caution in filter(None, cautions):
        messages.warning(request, with_field_names(caution))
    return row


async def _redistribute(request: HttpRequest) -> HttpResponse:
    unfinished = filter(None, (service().running, *service().waiting))
    if row := next((each for each in unfinished if each.parameters.get("redistribute")), None):
        messages.info(request, "The same run is already in progress. This is its page.")
        return redirect("benchmark", row.pk)
    try:
        row = await _queue(request, {"redistribute": True})
    except Problem as problem:
        messages.error(request, problem.detail)
        return redirect("benchmarks")
    return redirect("benchmark", row.pk)


async def _start_pair(request: HttpRequest) -> HttpResponse:
    try:
        rows = [await _queue(request, dict(body)) for body in FIRST_PAIR]
    except Problem as problem:
        messages.error(request, problem.detail)
        return redirect("benchmarks")
    return _show_compared([row.pk for row in rows])


def _show_compared(ids: Sequence[int]) -> HttpResponse:
    return redirect(f"{reverse('benchmarks')}?{'&'.join(f'run={run}' for run in ids)}")


async def _counterpart_id(row: dict[str, Any]) -> int | None:
    """The id of the run just before or after ``row``, if it ran the same load on another system; else None.

    The parameter ``engine`` names the system that a run measures.
    """

    def without_engine(parameters: dict[str, Any]) -> dict[str, Any]:
        return {name: value for name, value in parameters.items() if name != "engine"}

    for neighbour in await records.find_many([row["id"] - 1, row["id"] + 1]):
        engines = {values.get("engine", PAXOS) for values in (neighbour.parameters, row["parameters"])}
        if len(engines) == 2 and without_engine(neighbour.parameters) == without_engine(row["parameters"]):
            return int(neighbour.pk)
    return None


async def _comparable_id(row: dict[str, Any]) -> int | None:
    """The newest of the last few runs before ``row`` that can be compared with it."""
    run = comparison.Run(row)
    earlier = await records.find_many(list(range(row["id"] - 1, max(0, row["id"] - 1 - COMPARED_MAX), -1)))
    others = (comparison.Run(other) for other in map(asdict, map(api.detail, earlier)) if _has_rate(other))
    return max((other.id for other in others if comparison.is_comparable(run, other)), default=None)


@require_safe
async def benchmark(request: HttpRequest, benchmark: int) -> HttpResponse:
    """``/benchmarks/<id>/``: one run, live and afterwards. Template ``benchmark.html``."""
    row = asdict(api.detail(await records.find_or_404(benchmark)))
    parameters, progress = row["parameters"], row["progress"]
    load_options = build_options(parameters)
    measurements = course_for_display(row, load_options.bulk)
    fraction_done = fraction_completed(progress, load_options)
    stride = len(measurements) // MEASUREMENTS_LISTED_MAX + 1
    figures = Figures(row["result"] or {})
    latencies_ms = figures.for_display["latency_ms"]
    epochs = epochs_for_display((row["result"] or progress).get("epochs") or (), load_options.bulk)
    counted_kind = "operations" if figures.has_refused_reads else "transfers"
    beside = await _counterpart_id(row)
    context = {
        "row": row | {"error": cause_of_failure(row["error"] or "")},
        "heading": plain_name(row),
        "over": row["status"] in FINAL_STATUSES,
        "on_show": row["bank"] == SHOWN,
        "percent": None if fraction_done is None else round(100 * fraction_done),
        "load": _load_as_run(row),
        "has_old_course": row["aborts"] is None and bool(measurements) and not parameters.get("epochs"),
        "nothing_succeeded": bool(row["result"]) and figures.nothing_succeeded,
        "figures": figures,
        "failed": percent(figures.failure_share) if figures.failed else "",
        "failed_label": f"of {counted_kind} {figures.failure_outcomes}",
        "bulk": load_options.bulk,
        "version": _version_of(row),
        "now": describe_progress(progress, measurements, parameters.get("engine", PAXOS)),
        "measurements": measurements[::stride],
        "epochs": report.table(epochs) if epochs else None,
        "charts": _charts_of(parameters),
        "events": without_phases(to_builtins(row["marks"] or ()), "redistribute" in parameters),
        "gain": Gain.of(row),
        "plan": (row["redistribute"] or progress.get("redistribute") or {}).get("plan"),
        "beside": beside,
        "compared_with": beside or (await _comparable_id(row) if _has_rate(row) else None),
        "sentences": await asyncio.to_thread(_explain_outcome, row),
        "kinds": _metrics_by_kind(figures.for_display) if row["result"] else [],
        "percentiles": [
            (words, format_latency(latencies_ms[name]))
            for name, words in PERCENTILES
            if latencies_ms.get(name) is not None
        ],
        "snippets": {
            **post_snippets(request, "api-benchmarks", {**parameters, "bank": row["bank"]}),
            "shell": shell_command(parameters, row["bank"], snippet_url(request, "cluster").rstrip("/")),
        },
    }
    template = "partials/benchmark_state.html" if request.headers.get("HX-Request") else "benchmark.html"
    return render(request, template, context)


def _charts_of(parameters: dict[str, Any]) -> tuple[tuple[str, str, str], ...]:
    if parameters.get("redistribute"):
        return GAIN_CHARTS
    return EPOCH_CHARTS if parameters.get("epochs") else TIME_CHARTS


def _load_as_run(row: dict[str, Any]) -> Plan | None:
    if row["parameters"].get("replay") or row["parameters"].get("redistribute"):
        return None
    across_pct = (row["result"] or {}).get("cross_shard_pct")
    plan = preview_run(row["parameters"], across_pct)
    # On the live bank, the placement decides how many transfers cross.
    return plan._replace(shares=()) if across_pct is None and row["bank"] == SHOWN else plan


def _version_of(row: dict[str, Any]) -> str:
    """The release that a benchmark ran on, and the commit if it ran in a checkout."""
    release = (row["result"] or {}).get("about", {}).get("version")
    return ", commit ".join(filter(None, (release, row["commit"])))


def _metrics_by_kind(result: dict[str, Any]) -> list[tuple[str, dict[str, Any]]]:
    metrics_by_key = {"all": result, **result["by_kind"]}
    labelled_metrics = [
        (label, metrics_by_key[key])
        for key, label in KINDS
        if metrics_by_key[key]["latency_ms"]["mean"] is not None
    ]
    return labelled_metrics + [
        (key.replace("_", " "), metrics) for key, metrics in result["by_operation"].items()
    ]


def _explain_outcome(row: dict[str, Any]) -> list[str]:
    """Sentences that explain a run's result, or why it has none. The list is empty until the run is over."""
    if row["result"]:
        return list(map(with_field_names, explain_result(row["result"])))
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
        new_row = await _queue(request, body)
        return redirect("benchmark", new_row.pk)
    except Problem as problem:
        messages.error(request, problem.detail)
        return redirect("benchmark", benchmark)


@require_safe
async def compare(request: HttpRequest) -> HttpResponse:
    """``/benchmarks/compare/``: redirects to ``/benchmarks/``, which shows the comparison."""
    return redirect(f"{reverse('benchmarks')}?{request.GET.urlencode()}".removesuffix("?"))


def shared_settings(rows: Sequence[dict[str, Any]]) -> set[str]:
    """The settings, such as "7 clients", that occur in the generated names of all these runs.

    The list of runs leaves them out of its titles. If that would leave a title empty, the result is empty.
    """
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
    """A run's title for a column heading or a legend. If the title is too long, this is "Run" and the id."""
    whole = title(row)
    return whole if len(whole) <= SHORT_TITLE_MAX else f"Run {row['id']}"


def _load_of(run: comparison.Run) -> str:
    """A phrase with what most decides a run's rate: its clients, and the transfers that crossed or failed."""
    figures = run.figures
    result, clients = figures.result, figures.clients
    parts = [f"{clients:,} client{'s' * (clients != 1)}"] if clients else []
    if "epochs" in result:
        parts.insert(0, payoff.name_of(result["parameters"]["placement"], result["parameters"]["newcomers"]))
    if result.get("cross_shard_pct") is not None:
        parts.append(f"{run.across_pct:.0f} % of transfers cross")
    if figures.failed:
        parts.append(f"{percent(figures.failure_share)} {figures.failure_outcomes}")
    if "epochs" in result:  # the run's page leaves out the first epoch, which no plan has prepared
        parts.append("counted from epoch 1 and without the time of moves")
    return ", ".join(parts)
