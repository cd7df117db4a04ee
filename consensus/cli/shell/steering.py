"""The arguments and the output of the shell's commands that move accounts."""

import re
from itertools import pairwise
from typing import Final

from consensus.client.site_clusters import ClusterState, Redistribution
from consensus.files import account_ranges
from consensus.protocol.messages.node_status import health_of, votes
from consensus.protocol.types import ClusterId
from consensus.wording import numbered

LISTED_MOVES_MAX: Final = 20
_CLUSTER: Final = re.compile(r"[cC]?(\d{1,9})", re.ASCII)


def parse_accounts(words: list[str]) -> list[tuple[int, int]]:
    """Parse the accounts of a ``move`` command, which are the ``words`` before its cluster, into ranges.

    A comma at their end is refused, because ``move 1, 2, 3`` has probably left out its cluster. So are
    numbers with only a space between them, because ``move 1 2 3`` may be meant as a transfer.
    """
    if words[-1].endswith(","):
        raise ValueError("the accounts end in a comma; the cluster comes after them, as in move 1, 2, 3 c2")
    if any(left[-1:].isdecimal() and right[:1].isdecimal() for left, right in pairwise(words)):
        raise ValueError("IDS: put commas between accounts, as in move 1, 2, 3 c2; send makes a transfer")
    return account_ranges.parse(" ".join(words))


def parse_cluster(text: str) -> ClusterId:
    if not (match := _CLUSTER.fullmatch(text)):
        raise ValueError(f"C: must be a cluster such as 2 or c2, not {text[:40]!r}")
    return int(match[1])


def state_text(cluster: ClusterState) -> str:
    if not cluster.known:
        return f"c{cluster.id}: not known yet"
    text = f"c{cluster.id}: {cluster.state}, {cluster.accounts:,} account{'s' * (cluster.accounts != 1)}"
    others = [node.id for node in cluster.nodes if not votes(node.state, node.role)]
    health = health_of(len(cluster.nodes), len(cluster.nodes) - len(others), cluster.leader)
    if health == "healthy" or not cluster.nodes:
        return text
    return f"{text}; {health}, {f'no vote from {numbered("node", others)}' if others else 'no leader'}"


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
