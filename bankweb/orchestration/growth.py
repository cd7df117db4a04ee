"""Adds a cluster to the live bank. The supervisor does the work, so that it goes on if the site dies."""

import asyncio
import hashlib
from typing import Final

from django.http import HttpRequest
from drf_spectacular.utils import OpenApiParameter

from bankweb.identity.action_log import actor_of
from bankweb.identity.request_keys import (
    KEY_BYTES_MAX,
    doubled_problem,
    header_of,
    idempotency_key,
    is_doubled,
    owner_of,
)
from bankweb.orchestration import processes
from bankweb.orchestration.actions import run_logged
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import connections
from bankweb.rest.problems import Problem
from consensus.protocol.types import ClusterId, NodeId
from consensus.supervisor.growth import NO_RESIZING_ON_HOSTS, commands_for_hosts

POLL_S: Final = 0.2
REPORTS_WAIT_S: Final = 5.0
"""After a cluster is added, how long the HTTP response waits for its nodes to report to the site."""
KEY: Final = OpenApiParameter(
    "Idempotency-Key",
    {"type": "string", "minLength": 1, "maxLength": KEY_BYTES_MAX, "pattern": r"^[ -~]+$"},
    OpenApiParameter.HEADER,
    description="Makes the request safe to repeat: the same key is always answered with the same cluster.",
)
_ON_KUBERNETES: Final = (
    "on Kubernetes, a cluster is added with Helm: raise `clusters` in values.yaml, and run "
    "`paxos-bank secret --values values.yaml`, `helm upgrade bank config/kubernetes/chart --values "
    "values.yaml`, and `pod init` in one of the new pods"
)


def refusal() -> str:
    """Why the site cannot give this bank a cluster, as of the last ``processes.refresh``; "" if it can."""
    if processes.has_supervisor():
        status = processes.growth()
        return status.refusal if status else ""
    return _ON_KUBERNETES if processes.is_on_kubernetes() else commands_for_hosts(topology())


def why_no_resizing() -> str:
    """Why the site cannot change the number of nodes in this bank's clusters; "" if it can."""
    if not processes.has_supervisor():
        return NO_RESIZING_ON_HOSTS
    status = processes.growth()
    return status.no_resizing if status else "the bank's supervisor does not answer"


def can_add() -> bool:
    """Whether the supervisor may change this bank's topology file, as of the last ``processes.refresh``."""
    status = processes.growth()
    return status is not None and status.owns_file


def progress() -> str | None:
    """The current step of adding a cluster, as of the last ``processes.refresh``; None if there is none."""
    status = processes.growth()
    return (status and status.step) or None


def unfinished() -> ClusterId:
    """The cluster whose adding is not complete, as of the last ``processes.refresh``; 0 if there is none."""
    status = processes.growth()
    return status.cluster if status else 0


def resizing() -> tuple[ClusterId, ClusterId] | None:
    """The cluster that is being resized, and its heir, as of the last ``processes.refresh``."""
    status = processes.growth()
    return status.resizing if status else None


def heir_of(cluster: ClusterId) -> ClusterId:
    """The new cluster that is replacing ``cluster`` in a resizing; 0 if there is none."""
    resized, heir = resizing() or (0, 0)
    return heir if resized == cluster else 0


async def add_for(request: HttpRequest, size: int = 0) -> ClusterId:
    if is_doubled(key := idempotency_key(header_of(request))):
        raise doubled_problem(key)
    return await add_cluster(actor_of(request), key, owner_of(request), size)


async def add_cluster(actor: str, key: str = "", owner: str = "", size: int = 0) -> ClusterId:
    """Add a cluster, or finish adding one if that was interrupted. Return the cluster's id.

    ``key`` is the request's Idempotency-Key, and ``owner`` is the user whom that key belongs to.
    """
    hashed_key = hashlib.sha256(f"{owner}\n{key}".encode()).hexdigest()[:32] if key else ""
    arguments: dict[str, ClusterId] = {}

    async def add() -> None:
        if not processes.has_supervisor():
            raise Problem("conflict", refusal())
        arguments["cluster"] = await processes.ask_supervisor("grow", key=hashed_key, size=size)
        await _wait_until_complete(arguments["cluster"])

    await run_logged(actor, "add-cluster", arguments, add)
    return arguments["cluster"]


async def add_in_place_of(cluster: ClusterId, size: int, actor: str) -> ClusterId:
    """Add the cluster of ``size`` nodes that is to replace ``cluster``, and return its id.

    This is the first step of resizing. A repeated call returns the same new cluster.
    """
    arguments = {"cluster": cluster, "nodes": size}

    async def add() -> None:
        if not processes.has_supervisor():
            raise Problem("conflict", why_no_resizing())
        arguments["into"] = await processes.ask_supervisor("resize", cluster=cluster, size=size)
        await _wait_until_complete(arguments["into"])

    await run_logged(actor, "cluster-resize", arguments, add)
    return arguments["into"]


async def _wait_until_complete(cluster: ClusterId) -> None:
    while True:
        try:
            status = await processes.fresh_growth()
        except Problem as problem:
            raise Problem("unconfirmed", f"cluster {cluster} may be half added: {problem}") from problem
        if status.cluster != cluster:
            break
        if status.failure:
            raise Problem("unconfirmed", status.failure)
        await asyncio.sleep(POLL_S)
    await connections().follow_topology()
    for _ in range(round(REPORTS_WAIT_S / POLL_S)):
        if all(map(_has_reported, topology().listed_by_id[cluster].members)):
            return
        await asyncio.sleep(POLL_S)


def _has_reported(node: NodeId) -> bool:
    view = connections().nodes.get(node)
    return view is None or "role" in view.status
