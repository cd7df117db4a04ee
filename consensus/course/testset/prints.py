"""Asks the nodes, failed ones too, for what the course calls PrintBalance, PrintDB and PrintView.

A node that does not answer is left out. Each query raises OperatorError if a node refuses it.
"""

from collections.abc import Container, Iterable, Mapping, Sequence
from itertools import batched
from typing import Any, Final, NamedTuple

from consensus.client.admin_client import AdminClient
from consensus.protocol.topology import Cluster
from consensus.protocol.types import AccountId, ClusterId, NodeId

ACCOUNTS_MAX: Final = 1_000
ASKED_MAX: Final = 5_000


class Stored(NamedTuple):
    balance: int
    version: int


class Database(NamedTuple):
    """One node's answer to PrintDB: the accounts that have changed, up to the slot ``applied``.

    ``more`` is true if there were too many to list them all.
    """

    applied: int
    accounts: dict[AccountId, Stored]
    more: bool


async def stored_accounts(
    admin: AdminClient, nodes: Iterable[NodeId], accounts: Sequence[AccountId]
) -> dict[NodeId, dict[AccountId, Stored]]:
    """Ask each of ``nodes`` for its copy of ``accounts``, as the course's PrintBalance does.

    A node's result lacks an account that has moved to its cluster since the node failed.
    """
    asked = list(nodes)
    stored: dict[NodeId, dict[AccountId, Stored]] = {}
    for ids in batched(accounts, ASKED_MAX):
        replies = await admin.ask(asked, "accounts", ids=list(ids))
        for node, reply in replies.items():
            stored.setdefault(node, {}).update(_accounts_in(reply))
    return stored


async def databases(admin: AdminClient) -> dict[NodeId, Database]:
    """Ask every node for the accounts that have changed since the bank's reset, as PrintDB does."""
    replies = await admin.ask(admin.topology.nodes, "accounts", after=0, limit=ACCOUNTS_MAX, changed=True)
    return {
        node: Database(reply["applied"], _accounts_in(reply), reply["next"] is not None)
        for node, reply in replies.items()
    }


async def new_views(admin: AdminClient) -> dict[ClusterId, list[dict[str, Any]]]:
    """PrintView: the NEW-VIEW messages since the bank's reset, with all their parameters."""
    replies = await admin.ask(admin.topology.nodes, "views")
    # A node that was down may have missed some views, so take the longest list.
    return {
        cluster.id: max(
            (replies[node]["views"] for node in cluster.members if node in replies), key=len, default=[]
        )
        for cluster in admin.topology.clusters
    }


def balances_text(balance_by_node: Mapping[Any, object]) -> str:
    """The course's notation: ``n4 : 8, n5 : 8``."""
    return ", ".join(
        f"n{node} : {'–' if balance is None else balance}" for node, balance in balance_by_node.items()
    )


def nodes_text(nodes: Iterable[NodeId]) -> str:
    return ", ".join(f"n{node}" for node in nodes)


def no_majority_text(cluster: Cluster, live: Container[NodeId]) -> str:
    live_text = nodes_text(node for node in cluster.members if node in live) or "none"
    return (
        f"cluster {cluster.id} has no majority ({live_text} of n{cluster.members[0]}-n{cluster.members[-1]})"
    )


def _accounts_in(reply: dict[str, Any]) -> dict[AccountId, Stored]:
    return {account: Stored(balance, version) for account, balance, version, *_ in reply["accounts"]}
