"""Plan and carry out a redistribution of the bank behind a site."""

import argparse
import asyncio
from pathlib import Path
from typing import Any
from urllib.parse import quote

from consensus.cli.common.command import EXIT_FAILED, UsageError, print_json, run, table_console
from consensus.cli.shell.backend import BackendError
from consensus.cli.shell.rest import TOKEN_VARIABLE, SiteBackend, site_backend
from consensus.supervisor.temporary_bank import to_stderr

MOVES_PRINTED_MAX = 20
_JSON_FIELDS = (
    "before",
    "predicted",
    "observed",
    "speedup",
    "last_traffic",
    "progress",
    "costs",
    "ours",
    "moves",
    "names",
    "status",
    "reason",
    "method",
    "own_traffic",
    "remarks",
)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--site", required=True, help="address of a running site")
    parser.add_argument("--token", default="", help=f"token of the site (default: ${TOKEN_VARIABLE})")
    parser.add_argument("--dry-run", action="store_true", help="make the plan, move nothing")
    parser.add_argument("--max-moves", type=int, help="maximum number of accounts to move")
    parser.add_argument("--price", type=float, help="what a move costs, in transfers across clusters")
    parser.add_argument(
        "--wait",
        type=float,
        default=0.0,
        metavar="S",
        help="seconds to wait until there is enough traffic for a plan",
    )
    source = parser.add_mutually_exclusive_group()
    source.add_argument(
        "--traffic",
        choices=("recorded", "auto", "few", "own"),
        help="own: the site sends transfers; auto: only if it has none; few: plan for the last few exactly",
    )
    source.add_argument("--export", metavar="FILE", help="only write the traffic, as an hMETIS file")
    source.add_argument("--partition", metavar="FILE", help="use this partition of that file as the plan")
    parser.add_argument("--json", action="store_true", help="print one JSON document")


def main(options: dict[str, Any]) -> int:
    """Redistribute. The exit status is 0 if the plan was made and carried out (in a dry run, only made)."""
    return run("redistribute", _main(options))


async def _main(options: dict[str, Any]) -> int:
    try:
        site = site_backend(options)
    except BackendError as error:
        raise UsageError(str(error)) from error
    export, partition = options.get("export"), options.get("partition")
    has_terms = options["max_moves"] is not None or options.get("price") is not None or options["wait"]
    if (export or partition) and has_terms:
        raise UsageError(
            "--price, --max-moves and --wait are for the site's own plans, not for --export or --partition"
        )
    try:
        if export:
            await asyncio.to_thread(Path(export).write_bytes, await site.download("map/traffic/"))
            return 0
        redistribution = await site.follow(
            "redistributions", await _begin(site, options), _is_under_way, _print_progress
        )
    except BackendError as error:
        to_stderr(f"redistribute: {error}")
        return EXIT_FAILED
    except OSError as error:
        raise UsageError(f"{error.filename}: {error.strerror}") from error
    if options["json"]:
        print_json(
            {"plan": redistribution["id"], **{name: redistribution.get(name) for name in _JSON_FIELDS}}
        )
    else:
        _print(redistribution)
    return 0 if redistribution["status"] in ("planned", "done") else EXIT_FAILED


async def _begin(site: SiteBackend, options: dict[str, Any]) -> dict[str, Any]:
    if options.get("partition"):
        file = Path(options["partition"])
        path = f"redistributions/partition/?name={quote(file.name)}"
        plan = await site.post(path, await asyncio.to_thread(file.read_bytes))
        if options["dry_run"] or plan["status"] != "planned":
            return plan
        return await site.post(f"redistributions/{plan['id']}/apply/")
    request = {"dry_run": options["dry_run"], "wait_s": options["wait"]}
    if options["max_moves"] is not None:
        request["max_moves"] = options["max_moves"]
    if options.get("price") is not None:
        request["price"] = options["price"]
    if options.get("traffic"):
        request |= {"traffic": options["traffic"], "background": options["traffic"] in ("auto", "own")}
    return await site.post("redistributions/", request)


def _is_under_way(body: dict[str, Any]) -> bool:
    return body["status"] in ("planning", "running", "paused") or bool(body.get("continues"))


def _print_progress(body: dict[str, Any]) -> None:
    progress, observing = body["progress"], body["observing"]
    if observing:
        sender = " (the site's own)" if body["own_traffic"] else ""
        to_stderr(f"  {observing['transactions']:,} of {observing['needed']:,} transactions seen{sender}")
    elif progress["total"]:
        is_measuring = body["status"] == "running" and progress["moved"] == progress["total"]
        doing = "measuring" if is_measuring else body["status"]
        to_stderr(f"  {doing}: {progress['moved']:,} of {progress['total']:,} moved")


def _costs_in_words(costs: dict[str, Any]) -> str:
    p99s = [(period, costs[f"p99_{period}_ms"]) for period in ("before", "during", "after")]
    latency = ", ".join(f"{ms:,.1f} ms {period}" for period, ms in p99s if ms is not None)
    return (
        f"batches: {costs['batches']:,}, of which {costs['rolled_back']:,} rolled back\n"
        f"frozen: median {costs['frozen_median_ms']:,.1f} ms, longest {costs['frozen_longest_ms']:,.1f} ms\n"
        f"transfers outside bulks: {costs['waited']:,} had to wait, {costs['rerouted']:,} were rerouted\n"
        f"p99: {latency or 'too few transfers'}"
    )


def _print(redistribution: dict[str, Any]) -> None:
    console = table_console()
    method = f" ({redistribution['method']})" if redistribution.get("method") else ""
    console.print(f"redistribution {redistribution['id']}: {redistribution['status']}{method}")
    if redistribution["reason"]:
        console.print(redistribution["reason"])
    for stage in ("before", "predicted", "ours", "observed"):
        if figures := redistribution.get(stage):
            console.print(
                f"{stage}: {figures['cross_shard_pct']:.1f} % across clusters,"
                f" load imbalance {figures['load_imbalance_pct']:.1f} %"
            )
    if (effect := redistribution.get("last_traffic")) and not redistribution.get("observed"):
        before_pct, after_pct = effect.get("expected_pcts") or (effect["before_pct"], effect["after_pct"])
        console.print(f"with the moves made: {after_pct:.1f} % across clusters, from {before_pct:.1f} %")
    if (costs := redistribution.get("costs")) and costs["frozen_longest_ms"] is not None:
        console.print(_costs_in_words(costs))
    for remark in redistribution.get("remarks", ()):
        console.print(remark)
    if redistribution.get("ended") and redistribution["progress"]["moved"] < len(redistribution["moves"]):
        console.print("the planned moves, including those that were not made:")
    for account, source_cluster, target_cluster in redistribution["moves"][:MOVES_PRINTED_MAX]:
        name = redistribution.get("names", {}).get(str(account), "")
        console.print(f"({account}, c{source_cluster}, c{target_cluster}) {name}".strip(), markup=False)
    omitted_moves = len(redistribution["moves"]) - MOVES_PRINTED_MAX
    if omitted_moves > 0:
        console.print(f"… {omitted_moves:,} more")
