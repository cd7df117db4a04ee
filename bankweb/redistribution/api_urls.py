"""Routes under ``/api/`` for clusters, redistributions, the map, the traffic and partitions."""

from django.urls import path

from bankweb.identity.roles import changed_by_admins, open_to_operators, open_to_viewers
from bankweb.redistribution import api
from bankweb.redistribution.clusters import clusters_api
from bankweb.redistribution.map import epochs
from bankweb.redistribution.partitioning import partition_api

DETAIL_PATH = "redistributions/<str:redistribution>/"
COMMANDS = ("apply", "pause", "resume", "abort", "rollback")

urlpatterns = [
    path("clusters/", changed_by_admins(clusters_api.Clusters.as_view()), name="api-clusters"),
    path(
        "clusters/<int:cluster>/drain/",
        changed_by_admins(clusters_api.Drain.as_view()),
        name="api-cluster-drain",
    ),
    path(
        "clusters/<int:cluster>/retire/",
        changed_by_admins(clusters_api.Retire.as_view()),
        name="api-cluster-retire",
    ),
    path(
        "clusters/<int:cluster>/resize/",
        changed_by_admins(clusters_api.Resize.as_view()),
        name="api-cluster-resize",
    ),
    path(
        "clusters/<int:cluster>/rejoin/",
        changed_by_admins(clusters_api.Rejoin.as_view()),
        name="api-cluster-rejoin",
    ),
    path(
        "clusters/<int:cluster>/fill/",
        open_to_operators(clusters_api.Fill.as_view()),
        name="api-cluster-fill",
    ),
    path("redistributions/move/", open_to_operators(api.MoveAccounts.as_view()), name="api-move"),
    path("redistributions/", open_to_viewers(api.Redistributions.as_view()), name="api-redistributions"),
    path("redistributions/automatic/", open_to_viewers(api.Automatic.as_view()), name="api-automatic"),
    path(
        "redistributions/partition/",
        open_to_operators(api.UploadedPartition.as_view()),
        name="api-redistribution-partition",
    ),
    path(
        f"{DETAIL_PATH}picture/",
        open_to_viewers(api.RedistributionPicture.as_view()),
        name="api-redistribution-picture",
    ),
    path(
        f"{DETAIL_PATH}batches/",
        open_to_viewers(api.RedistributionBatches.as_view()),
        name="api-redistribution-batches",
    ),
    path(
        f"{DETAIL_PATH}timeline/",
        open_to_viewers(api.RedistributionTimeline.as_view()),
        name="api-redistribution-timeline",
    ),
    path(DETAIL_PATH, open_to_viewers(api.RedistributionDetail.as_view()), name="api-redistribution"),
    path(
        f"{DETAIL_PATH}moves/",
        open_to_viewers(api.RedistributionMoves.as_view()),
        name="api-redistribution-moves",
    ),
    path(
        f"{DETAIL_PATH}moves/<int:account>/",
        open_to_viewers(api.RedistributionMove.as_view()),
        name="api-redistribution-move",
    ),
    path(
        f"{DETAIL_PATH}levels/",
        open_to_viewers(api.RedistributionLevels.as_view()),
        name="api-redistribution-levels",
    ),
    *(
        path(
            f"{DETAIL_PATH}{command}/",
            open_to_operators(api.RedistributionCommand.as_view()),
            {"command": command},
            name=f"api-redistribution-{command}",
        )
        for command in COMMANDS
    ),
    path("partitions/", open_to_viewers(partition_api.PartitionList.as_view()), name="api-partitions"),
    path(
        "partitions/<int:partition>/",
        open_to_viewers(partition_api.PartitionDetail.as_view()),
        name="api-partition",
    ),
    path(
        "partitions/<int:partition>/download/",
        open_to_viewers(partition_api.PartitionDownload.as_view()),
        name="api-partition-download",
    ),
    path("map/", open_to_viewers(api.Map.as_view()), name="api-map"),
    path("map/now/", open_to_viewers(api.MapNow.as_view()), name="api-map-now"),
    path("map/accounts/<int:account>/", open_to_viewers(api.MapAccount.as_view()), name="api-map-account"),
    path("map/epochs/<int:benchmark>/", open_to_viewers(epochs.Epochs.as_view()), name="api-map-epochs"),
    path(
        "map/epochs/<int:benchmark>/accounts/<int:account>/",
        open_to_viewers(epochs.EpochsAccount.as_view()),
        name="api-map-epochs-account",
    ),
    path("map/traffic/", open_to_viewers(api.TrafficFile.as_view()), name="api-map-traffic"),
    path("shard-map/", open_to_viewers(api.ShardMap.as_view()), name="api-shard-map"),
    path("access-stats/", open_to_viewers(api.AccessStats.as_view()), name="api-access-stats"),
]
