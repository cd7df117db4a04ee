"""URLs under ``/api/`` for nodes, faults, performance and health."""

from django.urls import path

from bankweb.identity.roles import open_to_all, open_to_operators, open_to_viewers
from bankweb.orchestration import bank_api, health, nodes_api

urlpatterns = [
    path("nodes/", open_to_viewers(nodes_api.Nodes.as_view()), name="api-nodes"),
    path("nodes/<int:node>/", open_to_viewers(nodes_api.NodeDetail.as_view()), name="api-node"),
    path("nodes/<int:node>/db/", open_to_viewers(nodes_api.NodeDatabase.as_view()), name="api-node-db"),
    path("nodes/<int:node>/log/", open_to_viewers(nodes_api.NodeLog.as_view()), name="api-node-log"),
    path("nodes/<int:node>/locks/", open_to_viewers(nodes_api.NodeLocks.as_view()), name="api-node-locks"),
    path("nodes/<int:node>/wal/", open_to_viewers(nodes_api.NodeWal.as_view()), name="api-node-wal"),
    path("nodes/<int:node>/export/", open_to_viewers(nodes_api.NodeExport.as_view()), name="api-node-export"),
    *(
        path(f"nodes/<int:node>/{action}/", open_to_operators(view.as_view()), name=f"api-node-{action}")
        for action, view in nodes_api.NODE_ACTIONS.items()
    ),
    path("experiments/", open_to_viewers(bank_api.ExperimentsNow.as_view()), name="api-experiments"),
    path("views/", open_to_viewers(bank_api.Views.as_view()), name="api-views"),
    path("performance/", open_to_viewers(bank_api.Performance.as_view()), name="api-performance"),
    path(
        "performance/reset/",
        open_to_operators(bank_api.PerformanceReset.as_view()),
        name="api-performance-reset",
    ),
    path("links/", open_to_operators(bank_api.Links.as_view()), name="api-links"),
    path("faults/", open_to_viewers(bank_api.Faults.as_view()), name="api-faults"),
    path("faults/heal/", open_to_operators(bank_api.Heal.as_view()), name="api-heal"),
    path("health/live/", open_to_all(health.Live.as_view()), name="api-live"),
    path("health/ready/", open_to_all(health.Ready.as_view()), name="api-ready"),
    path("metrics/", open_to_viewers(health.Metrics.as_view()), name="api-metrics"),
]
