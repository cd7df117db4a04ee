"""Retires a drained cluster.

The nodes record the progress of a retirement, so the site need not store it.
"""

import asyncio
from typing import Final

from django.conf import settings
from django.urls import reverse

from bankweb.orchestration import processes
from bankweb.orchestration.actions import run_logged
from bankweb.orchestration.bank import topology
from bankweb.orchestration.experiments import REDISTRIBUTION, Experiment, experiments
from bankweb.orchestration.node_connections import connections
from bankweb.redistribution import schemas
from bankweb.redistribution.drains import drains
from bankweb.redistribution.execution import VERIFY_S
from bankweb.redistribution.outage import outage
from bankweb.redistribution.service import redistributions
from bankweb.rest.problems import Problem
from consensus.client import retirement
from consensus.client.admin_client import AdminClient
from consensus.client.errors import OperatorError
from consensus.client.exclusive import BankBusyError
from consensus.protocol.types import ClusterId

POLL_S: Final = 0.2


async def retire(cluster: ClusterId, heir: ClusterId, actor: str) -> schemas.Retirement:
    """Retire ``cluster`` into ``heir``, and return once its machines may be switched off.

    The call is safe to repeat.

    Raises:
        Problem: there is no such cluster (404); it owns accounts, cannot have that heir, or the bank is in
            use (409); a cluster is down (503); or the retirement has stalled halfway (504).
    """

    async def carry_out() -> None:
        experiment = Experiment(REDISTRIBUTION, f"Retiring cluster {cluster}", reverse("shards"))
        experiments().reserve_or_refuse(experiment)
        try:
            await _retire_on_nodes(cluster, heir)
        finally:
            experiments().release_bank(experiment)

    await connections().follow_topology()
    await _require_possible(cluster, heir)
    await run_logged(actor, "cluster-retire", {"cluster": cluster, "into": heir}, carry_out)
    nodes = list(topology().listed_by_id[cluster].members)
    outcome = retirement.in_words(cluster, heir, is_local=processes.has_supervisor())
    return schemas.Retirement(cluster, heir, nodes, outcome)


async def _require_possible(cluster: ClusterId, heir: ClusterId) -> None:
    if reason := retirement.refusal(topology(), cluster, heir):
        raise Problem("conflict" if cluster in topology().listed_by_id else "not_found", reason)
    if cluster in topology().cluster_by_id:
        await _wait_for_end_of_drain(cluster)
        redistributions().require_idle()
        await drains().read()
        drains().require_open({heir})
        if down := outage(topology().cluster_by_id):
            raise Problem("unavailable", f"{down}, so nothing was done; try again when it is back")


async def _wait_for_end_of_drain(cluster: ClusterId) -> None:
    """A drain goes on for some seconds after its cluster is reported as drained, to measure its effect."""
    for _ in range(round(4 * VERIFY_S / POLL_S)):
        row = redistributions().active
        if row is None or row.drained_cluster != cluster or cluster not in drains().known_drained:
            return
        await asyncio.sleep(POLL_S)


async def _retire_on_nodes(cluster: ClusterId, heir: ClusterId) -> None:
    try:
        async with AdminClient(topology(), settings.BANK_SECRET) as admin:
            await retirement.retire_drained(admin, cluster, heir)
    except (retirement.NotDrainedError, BankBusyError) as error:
        raise Problem("conflict", str(error)) from error
    except OperatorError as error:
        raise Problem("unconfirmed", str(error)) from error
    finally:
        await connections().follow_topology()
