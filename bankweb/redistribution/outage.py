"""Names the clusters that cannot take part in a redistribution."""

from collections.abc import Collection

from bankweb.orchestration.nodes import cluster_rows
from bankweb.redistribution.drains import drains
from bankweb.redistribution.traffic import gatherer
from consensus.protocol.types import ClusterId, majority


def outage(among: Collection[ClusterId] | None = None) -> str:
    """Name the clusters of which no majority is up, as in "cluster 2 is down"; "" if there are none.

    A cluster that is only electing a leader is not down. By default, all clusters are checked except those
    that a drain has emptied.
    """
    if among is None and drains().closed:
        among = gatherer().serving().clusters
    down = [
        str(row.id)
        for row in cluster_rows()
        if (among is None or row.id in among)
        and sum(node.state == "up" for node in row.nodes) < majority(len(row.nodes))
    ]
    if len(down) > 1:
        return f"clusters {', '.join(down[:-1])} and {down[-1]} are down"
    return f"cluster {down[0]} is down" if down else ""
