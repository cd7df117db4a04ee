"""REST endpoints for the liveness and readiness checks, and for Prometheus metrics."""

import logging
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache
from pathlib import Path

from django.conf import settings
from django.db import Error as DatabaseError
from django.http import HttpRequest, HttpResponse
from drf_spectacular.types import OpenApiTypes
from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.exposition import CONTENT_TYPE_LATEST
from prometheus_client.registry import Collector
from rest_framework.permissions import AllowAny

from bankweb import store
from bankweb.database_errors import describe_database_error
from bankweb.identity import action_log
from bankweb.identity.action_log import actor_of
from bankweb.orchestration import disks, processes, schemas
from bankweb.orchestration.node_connections import connections
from bankweb.orchestration.nodes import cluster_rows, node_rows
from bankweb.orchestration.signals import measuring
from bankweb.rest.problems import Problem
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView
from consensus.protocol.messages.node_status import FIGURES, health_of, votes

_log = logging.getLogger(__name__)

_GAUGE_FIELDS = (*(figure.name for figure in FIGURES if figure.is_gauge), "uptime_s")
_STATE_GAUGES: dict[str, tuple[str, Callable[[schemas.Node], bool]]] = {
    "up": ("1: the node takes part.", lambda row: row.state == "up"),
    "leads": ("1: the node leads its cluster.", lambda row: row.role == "leader" and row.state == "up"),
    "learns": ("1: the node is a learner, which does not vote.", lambda row: row.role == "learner"),
}
_HISTORY_GAUGES = {
    "filling": "1: the node still fetches history from its peers.",
    "missing_slots": "Slots that the node's history lacks.",
    "bytes": "Size of the node's history.",
    "trouble": "1: the node could not read or write its history.",
    "gives_way": "1: the node's history has stopped growing, because its disk is nearly full.",
}


class Live(BankView):
    permission_classes = (AllowAny,)

    @documented("Is the site alive?")
    async def get(self, request: HttpRequest) -> schemas.Health:
        """Open to every visitor; checks only the site's process."""
        return schemas.Health(status="ok")


class Ready(BankView):
    permission_classes = (AllowAny,)

    @documented("Is the bank ready?", errors=(503,))
    async def get(self, request: HttpRequest) -> schemas.Readiness:
        """Responds with 200 if the bank is ready, and with 503 otherwise.

        Each cluster must have a leader, and a majority of its nodes must vote. The site's database must
        answer, and its disk must have room.

        Open to every visitor, but only signed-in users see addresses and folders.
        """
        try:
            await store.read(_ping)
        except DatabaseError as error:
            _log.error("the site's database: %s", error)
            cause = f" ({error})" if actor_of(request) else ""
            detail = f"the site's database failed: {describe_database_error(error)}{cause}"
            raise Problem("unavailable", detail) from error
        await processes.refresh()
        disk_troubles = disks.troubles()
        disk_texts = [
            trouble.text if actor_of(request) else f"no room for {trouble.who}" for trouble in disk_troubles
        ]
        rows = cluster_rows()
        clusters = [
            {
                "cluster": row.id,
                "leader": row.leader,
                "up": sum(node.state == "up" for node in row.nodes),
            }
            for row in rows
        ]
        unready_ids = [
            str(row.id)
            for row in rows
            if health_of(len(row.nodes), sum(votes(n.state, n.role) for n in row.nodes), row.leader)
            == "stopped"
        ]
        failures = [f"no leader with a majority in cluster {', '.join(unready_ids)}"] if unready_ids else []
        if any(trouble.stops_site for trouble in disk_troubles):
            failures.append("the disk of the site is full")
        if failures:
            raise Problem(
                "unavailable", "; ".join(failures), extra={"clusters": clusters, "disks": disk_texts}
            )
        return schemas.Readiness(status="ready", clusters=clusters, disks=disk_texts)


def _ping() -> None:
    store.execute("SELECT 1")


class Metrics(BankView):
    @documented("Figures for Prometheus", {(200, "text/plain"): OpenApiTypes.STR})
    async def get(self, request: HttpRequest) -> HttpResponse:
        """Node counters as `bank_…_total{node,cluster}`, node state as gauges, and the site's counters."""
        await processes.refresh()
        further = [metric for _, metrics in await measuring.asend(None) for metric in metrics]
        registry = CollectorRegistry()
        registry.register(_BankCollector(further))
        return HttpResponse(generate_latest(registry), CONTENT_TYPE_LATEST)


class _BankCollector(Collector):
    def __init__(self, further: Sequence[Metric] = ()) -> None:
        self._further = further

    def collect(self) -> Iterator[Metric]:
        yield from self._further
        rows = node_rows()
        for name, (text, is_true) in _STATE_GAUGES.items():
            yield _per_node(GaugeMetricFamily, f"node_{name}", text, [(row, is_true(row)) for row in rows])
        expiry_gauge = GaugeMetricFamily(
            "bank_site_certificate_expiry_timestamp_seconds", "When the site's certificate expires."
        )
        if settings.BANK_TLS:
            expiry_gauge.add_metric((), _certificate_expiry(settings.BANK_TLS))
        yield expiry_gauge
        for name in _GAUGE_FIELDS:
            values = [(row, getattr(row, name)) for row in rows]
            yield _per_node(GaugeMetricFamily, f"node_{name}", f"{name} of the node.", values)
        for name, text in _HISTORY_GAUGES.items():
            values = [(row, getattr(row.history, name)) for row in rows if row.history is not None]
            if name == "trouble":
                values = [(row, bool(trouble)) for row, trouble in values]
            yield _per_node(GaugeMetricFamily, f"node_history_{name}", text, values)
        counters = [(row, connections().nodes[row.id].status.get("counters") or {}) for row in rows]
        for name in sorted({name for _, its in counters for name in its}):
            values = [(row, its[name]) for row, its in counters if isinstance(its.get(name), int | float)]
            yield _per_node(CounterMetricFamily, name, f"{name} of the node.", values)
        yield CounterMetricFamily(
            "bank_site_bad_frames", "Frames of workers that were refused.", connections().bad_frames
        )
        yield CounterMetricFamily(
            "bank_site_unlogged_actions",
            "Actions missing from the action log because the database write failed.",
            action_log.lost_entry_count(),
        )


@cache  # the site serves the certificate that it has started with, also after the file is renewed
def _certificate_expiry(tls_folder: str) -> float:
    from consensus.supervisor import certificates  # a site without TLS need not load cryptography

    return certificates.expiry(Path(tls_folder)).timestamp()


def _per_node(
    kind: type[GaugeMetricFamily | CounterMetricFamily],
    name: str,
    text: str,
    values: Iterable[tuple[schemas.Node, float]],
) -> Metric:
    family = kind(f"bank_{name}", text, labels=("node", "cluster"))
    for row, value in values:
        family.add_metric((str(row.id), str(row.cluster)), value)
    return family
