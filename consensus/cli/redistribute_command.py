"""``manage.py redistribute``: asks a running site to move accounts so that fewer transfers cross clusters."""

from __future__ import annotations

import argparse
import os
from typing import Any

from consensus.cli.command import EXIT_FAILED, UsageError, print_json, run, table_console
from consensus.cli.shell.backend import BackendError
from consensus.cli.shell.rest import TOKEN_VARIABLE, SiteBackend
from consensus.supervisor.temporary_bank import to_stderr

MOVES_PRINTED_MAX = 20
"""Maximum number of moves printed; ``--json`` lists all of them."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--site", required=True, help="address of a running site")
    parser.add_argument("--token", default="", help=f"token of the site (default: ${TOKEN_VARIABLE})")
    parser.add_argument("--dry-run", action="store_true", help="make the plan, move nothing")
    parser.add_argument("--max-moves", type=int, help="maximum number of accounts to move")
    parser.add_argument(
        "--wait", type=float, default=0.0, metavar="S", help="seconds to wait for enough traffic"
    )
    parser.add_argument("--json", action="store_true", help="print one JSON document")


def main(options: dict[str, Any]) -> int:
    """Run the command. Exit status 0: the plan was made and, unless it is a dry run, carried out."""
    return run("redistribute", _main(options))


async def _main(options: dict[str, Any]) -> int:
    try:
        site = SiteBackend(options["site"], options["token"] or os.environ.get(TOKEN_VARIABLE, ""))
    except BackendError as error:
        raise UsageError(str(error)) from error

    def on_update(body: dict[str, Any]) -> None:
        progress = body["progress"]
        to_stderr(f"  {body['status']}: {progress['moved']:,} of {progress['total']:,} moved")

    try:
        body = await site.redistribute(options["dry_run"], options["max_moves"], on_update, options["wait"])
    except BackendError as error:
        to_stderr(f"redistribute: {error}")
        return EXIT_FAILED
    if options["json"]:
        print_json(
            {
                "plan": body["id"],
                "before": body["before"],
                "predicted": body["predicted"],
                "observed": body["observed"],
                "moves": body["moves"],
                "status": body["status"],
                "reason": body["reason"],
            }
        )
    else:
        console = table_console()
        console.print(f"redistribution {body['id']}: {body['status']}")
        if body["reason"]:
            console.print(body["reason"])
        for name in ("before", "predicted", "observed"):
            if body[name]:
                console.print(f"{name}: {body[name]['cross_shard_pct']:.1f} % across clusters")
        for account, source, target in body["moves"][:MOVES_PRINTED_MAX]:
            console.print(f"({account}, c{source}, c{target})")
        if len(body["moves"]) > MOVES_PRINTED_MAX:
            console.print(f"… {len(body['moves']) - MOVES_PRINTED_MAX:,} more")
    return 0 if body["status"] in ("planned", "done") else EXIT_FAILED
