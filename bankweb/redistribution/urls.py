"""URL routes of the pages for the shard map, redistributions and partitioning jobs."""

from django.urls import path
from django.views.decorators.cache import never_cache

from bankweb.identity.roles import changed_by_admins, open_to_operators, open_to_viewers
from bankweb.redistribution import pages
from bankweb.redistribution.api_urls import COMMANDS
from bankweb.redistribution.clusters import steering_pages
from bankweb.redistribution.map import epochs, map_picture
from bankweb.redistribution.moving import before_and_after  # noqa: F401  (it registers with the benchmarks)
from bankweb.redistribution.partitioning import by_hand, partition_pages

DETAIL_PATH = "redistributions/<str:redistribution>/"
CLUSTER_PATH = "shards/clusters/<int:cluster>/"

urlpatterns = [
    path("shards/", open_to_viewers(pages.shards), name="shards"),
    path("shards/epochs/<int:benchmark>/", open_to_viewers(epochs.page), name="shards-epochs"),
    path("shards/by-hand/", open_to_viewers(by_hand.page), name="by-hand"),
    path("shards/recorded/<str:recording>/tales", open_to_viewers(map_picture.recorded), name="map-recorded"),
    path("shards/traded/", open_to_viewers(map_picture.traded), name="map-traded"),
    path("shards/move/", open_to_operators(steering_pages.move), name="move"),
    path(
        "shards/move/effect/", open_to_operators(never_cache(steering_pages.move_effect)), name="move-effect"
    ),
    path("shards/clusters/", open_to_viewers(steering_pages.new_cluster), name="cluster-new"),
    path("shards/clusters/add/", changed_by_admins(steering_pages.add), name="cluster-add"),
    path(CLUSTER_PATH, open_to_viewers(steering_pages.cluster_menu), name="cluster-menu"),
    path(f"{CLUSTER_PATH}drain/", changed_by_admins(steering_pages.drain), name="cluster-drain"),
    path(f"{CLUSTER_PATH}rejoin/", changed_by_admins(steering_pages.rejoin), name="cluster-rejoin"),
    path(f"{CLUSTER_PATH}retire/", changed_by_admins(steering_pages.retire), name="cluster-retire"),
    path(f"{CLUSTER_PATH}resize/", changed_by_admins(steering_pages.resize), name="cluster-resize"),
    path(f"{CLUSTER_PATH}fill/", open_to_operators(steering_pages.fill), name="cluster-fill"),
    path("redistributions/", open_to_viewers(pages.redistributions), name="redistributions"),
    path("partitions/", open_to_viewers(partition_pages.start), name="partitions"),
    path("partitions/<int:partition>/", open_to_viewers(partition_pages.result), name="partition"),
    path(
        "partitions/<int:partition>/cancel/",
        open_to_operators(partition_pages.cancel),
        name="partition-cancel",
    ),
    path(DETAIL_PATH, open_to_viewers(pages.redistribution), name="redistribution"),
    path(f"{DETAIL_PATH}batches/<int:number>/clip", open_to_viewers(pages.batch_clip), name="batch-clip"),
    *(
        path(
            f"{DETAIL_PATH}{command}/",
            open_to_operators(pages.command),
            {"command": command},
            name=f"redistribution-{command}",
        )
        for command in COMMANDS
    ),
]
