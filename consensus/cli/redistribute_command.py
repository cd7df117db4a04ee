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
        "--wait",
        type=float,
        default=0.0,
        metavar="S",
        help="seconds to wait until there is enough traffic for a plan",
    )
    parser.add_argument("--json", action="store_true", help="print one JSON document")


def main(options: dict[str, Any]) -> int:
    """Run the command. Exit status 0: the plan was made and carried out (in a dry run, only made)."""
    return run("redistribute", _main(options))


async def _main(options: dict[str, Any]) -> int:
    try:
        site = SiteBackend(options["site"], options["token"] or os.environ.get(TOKEN_VARIABLE, ""))
    except BackendError as error:
        raise UsageError(str(error)) from error

    def on_update(redistribution: dict[str, Any]) -> None:
        progress = redistribution["progress"]
        to_stderr(f"  {redistribution['status']}: {progress['moved']:,} of {progress['total']:,} moved")

    try:
        redistribution = await site.redistribute(
            options["dry_run"], options["max_moves"], on_update, options["wait"]
        )
    except BackendError as error:
        to_stderr(f"redistribute: {error}")
        return EXIT_FAILED
    if options["json"]:
        print_json(
            {
                "plan": redistribution["id"],
                "before": redistribution["before"],
                "predicted": redistribution["predicted"],
                "observed": redistribution["observed"],
                "moves": redistribution["moves"],
                "status": redistribution["status"],
                "reason": redistribution["reason"],
            }
        )
    else:
        console = table_console()
        console.print(f"redistribution {redistribution['id']}: {redistribution['status']}")
        if redistribution["reason"]:
            console.print(redistribution["reason"])
        # The share of transfers across clusters: before the moves, as the plan predicts, and afterwards.
        for stage in ("before", "predicted", "observed"):
            if redistribution[stage]:
                console.print(f"{stage}: {redistribution[stage]['cross_shard_pct']:.1f} % across clusters")
        for account, source_cluster, target_cluster in redistribution["moves"][:MOVES_PRINTED_MAX]:
            console.print(f"({account}, c{source_cluster}, c{target_cluster})")
        omitted_moves = len(redistribution["moves"]) - MOVES_PRINTED_MAX
        if omitted_moves > 0:
            console.print(f"… {omitted_moves:,} more")
    return 0 if redistribution["status"] in ("planned", "done") else EXIT_FAILED
