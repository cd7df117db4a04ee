"""``manage.py redistribute``: asks a running site to move accounts so that fewer transfers cross clusters."""

from __future__ import annotations

import argparse
import asyncio
import json
import os
from pathlib import Path
from typing import Any
from urllib.parse import quote

from consensus.cli.command import EXIT_FAILED, UsageError, print_json, run, table_console
from consensus.cli.shell.backend import BackendError
from consensus.cli.shell.rest import TIMEOUT_S, TOKEN_VARIABLE
from consensus.client.rest import NoResponseError, RestApi
from consensus.supervisor.temporary_bank import to_stderr

MOVES_PRINTED_MAX = 20
POLL_S = 1.0
_JSON_FIELDS = (
    "before",
    "predicted",
    "observed",
    "ours",
    "moves",
    "status",
    "reason",
    "method",
    "own_traffic",
)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--site", required=True, help="address of a running site")
    parser.add_argument("--token", default="", help=f"token of the site (default: ${TOKEN_VARIABLE})")
    parser.add_argument("--dry-run", action="store_true", help="make the plan, move nothing")
    parser.add_argument("--max-moves", type=int, help="maximum number of accounts to move")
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
        choices=("recorded", "auto", "few"),
        help="auto: the site sends transfers if needed; few: plan for exactly the last few transfers",
    )
    source.add_argument("--export", metavar="FILE", help="only write the traffic, as an hMETIS file")
    source.add_argument("--partition", metavar="FILE", help="use this partition of that file as the plan")
    parser.add_argument("--json", action="store_true", help="print one JSON document")


def main(options: dict[str, Any]) -> int:
    """Exit status 0: the plan was made and carried out (in a dry run, only made)."""
    return run("redistribute", _main(options))


async def _main(options: dict[str, Any]) -> int:
    try:
        api = RestApi(options["site"], options["token"] or os.environ.get(TOKEN_VARIABLE, ""))
    except ValueError as error:
        raise UsageError(f"--site {error}") from error
    export, partition = options.get("export"), options.get("partition")
    if (export or partition) and (options["max_moves"] is not None or options["wait"]):
        raise UsageError(
            "--max-moves and --wait are for the site's own plans, not for --export or --partition"
        )
    try:
        if export:
            await asyncio.to_thread(Path(export).write_bytes, await _send(api, "GET", "map/traffic/"))
            return 0
        redistribution = await _follow(api, await _begin(api, options))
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


async def _send(api: RestApi, method: str, path: str, body: Any = None) -> bytes:
    try:
        response = await asyncio.to_thread(api.send, method, path, body, timeout_s=TIMEOUT_S)
    except NoResponseError as error:
        raise BackendError(f"{api.address} cannot be reached: {error}") from error
    if response.status != 200:
        hint = f"; give --token or set {TOKEN_VARIABLE}" if response.status == 401 else ""
        raise BackendError(f"{_document(response.data).get('detail', response.status)}{hint}")
    return response.data


def _document(data: bytes) -> dict[str, Any]:
    try:
        return dict(json.loads(data))
    except (ValueError, TypeError) as error:
        raise BackendError("the answer is not that of a bank's site") from error


async def _begin(api: RestApi, options: dict[str, Any]) -> dict[str, Any]:
    if options.get("partition"):
        file = Path(options["partition"])
        path = f"redistributions/partition/?name={quote(file.name)}"
        plan = _document(await _send(api, "POST", path, await asyncio.to_thread(file.read_bytes)))
        if options["dry_run"] or plan["status"] != "planned":
            return plan
        return _document(await _send(api, "POST", f"redistributions/{plan['id']}/apply/"))
    request = {"dry_run": options["dry_run"], "wait_s": options["wait"]}
    if options["max_moves"] is not None:
        request["max_moves"] = options["max_moves"]
    if options.get("traffic"):
        request |= {"traffic": options["traffic"], "background": options["traffic"] == "auto"}
    return _document(await _send(api, "POST", "redistributions/", request))


async def _follow(api: RestApi, body: dict[str, Any]) -> dict[str, Any]:
    while body["status"] in ("planning", "running", "paused") or body.get("continues"):
        progress, observing = body["progress"], body["observing"]
        if observing:
            sender = " (the site's own)" if body["own_traffic"] else ""
            to_stderr(f"  {observing['transactions']:,} of {observing['needed']:,} transactions seen{sender}")
        elif progress["total"]:
            to_stderr(f"  {body['status']}: {progress['moved']:,} of {progress['total']:,} moved")
        await asyncio.sleep(POLL_S)
        body = _document(await _send(api, "GET", f"redistributions/{body['id']}/"))
    return body


def _print(redistribution: dict[str, Any]) -> None:
    console = table_console()
    method = f" ({redistribution['method']})" if redistribution.get("method") else ""
    console.print(f"redistribution {redistribution['id']}: {redistribution['status']}{method}")
    if redistribution["reason"]:
        console.print(redistribution["reason"])
    for stage in ("before", "predicted", "ours", "observed"):
        if redistribution.get(stage):
            console.print(f"{stage}: {redistribution[stage]['cross_shard_pct']:.1f} % across clusters")
    for account, source_cluster, target_cluster in redistribution["moves"][:MOVES_PRINTED_MAX]:
        console.print(f"({account}, c{source_cluster}, c{target_cluster})")
    omitted_moves = len(redistribution["moves"]) - MOVES_PRINTED_MAX
    if omitted_moves > 0:
        console.print(f"… {omitted_moves:,} more")
