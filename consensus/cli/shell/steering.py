"""The arguments and the output of the shell's commands that move accounts."""

from __future__ import annotations

import re
from typing import Final

from consensus.client.site_clusters import ClusterState, Redistribution
from consensus.protocol.types import ClusterId

LISTED_MOVES_MAX: Final = 20
_ACCOUNTS: Final = re.compile(r"(\d{1,18})(?:\.\.(\d{1,18}))?", re.ASCII)
_CLUSTER: Final = re.compile(r"[cC]?(\d{1,9})", re.ASCII)


def parse_accounts(text: str) -> list[range]:
    ranges = []
    for part in text.split(","):
        match = _ACCOUNTS.fullmatch(part.strip())
        accounts = range(int(match[1]), int(match[2] or match[1]) + 1) if match else None
        if not accounts:
            raise ValueError(f"IDS: must be accounts and ranges such as 21,22,30..40, not {part[:40]!r}")
        ranges.append(accounts)
    return ranges


def parse_cluster(text: str) -> ClusterId:
    if not (match := _CLUSTER.fullmatch(text)):
        raise ValueError(f"C: must be a cluster such as 2 or c2, not {text[:40]!r}")
    return int(match[1])


def state_text(cluster: ClusterState) -> str:
    return f"c{cluster.id}: {cluster.state}, {cluster.accounts:,} account{'s' * (cluster.accounts != 1)}"


def result_lines(result: Redistribution) -> list[str]:
    if result.status == "refused":
        return [result.reason or "nothing moved"]
    moved, total = result.progress.moved, result.progress.total
    summary = f"{moved:,} of {total:,} account{'s' * (total != 1)} moved"
    if result.before and result.predicted and result.before.window:
        before, predicted = result.before.cross_shard_pct, result.predicted.cross_shard_pct
        summary += f"; across clusters {before:.1f} % before, {predicted:.1f} % predicted"
    listed = sorted(result.moves) if moved == total <= LISTED_MOVES_MAX else []
    return [
        summary,
        *(f"({account}, c{source}, c{target})" for account, source, target in listed),
        *result.remarks,
    ]
