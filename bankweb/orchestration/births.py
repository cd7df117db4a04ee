"""Tells which accounts the bank has, and which cluster opened each, according to the nodes' reports.

A report may miss an account that was opened a moment ago, which is good enough for a page or a list. Before
code tells a user that an account does not exist, it must ask the nodes, as
:func:`bankweb.ledger.lookup.replicas.home_of` does.
"""

import asyncio
import contextlib

from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.orchestration.nodes import best_node
from bankweb.rest.problems import Problem
from consensus.protocol.births import Births, births_in
from consensus.protocol.types import ACCOUNTS_MAX, AccountId, ClusterId


def reported() -> Births:
    """The newest list of births that a node has reported; empty until the bank opens accounts.

    The list of every other node is a prefix of the newest one.
    """
    statuses, present = [view.status for view in connections().nodes.values()], connections().incarnation
    known = [births_in(status) for status in statuses if status.get("incarnation") == present]
    return max(known, key=lambda births: births[-1:], default=())


def last_account() -> AccountId:
    births = reported()
    return births[-1].last if births else topology().accounts


async def fresh_last_account(at_least: AccountId = ACCOUNTS_MAX) -> AccountId:
    """The highest account id in the bank.

    If the nodes' latest reports put it below ``at_least``, they may be stale, so each cluster is asked first.
    """
    if last_account() < at_least:
        await asyncio.gather(*map(_ask, topology().cluster_by_id))
    return last_account()


async def _ask(cluster: ClusterId) -> None:
    with contextlib.suppress(Problem):  # none of its nodes is connected, so the others must do
        node = best_node(cluster)
        status, view = await connections().ask(node, "status"), connections().nodes[node]
        if status and status.get("births") and status["incarnation"] == view.status.get("incarnation"):
            view.status = view.status | {"births": status["births"]}
