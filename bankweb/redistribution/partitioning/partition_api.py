"""REST endpoints that partition an uploaded hypergraph, given in the hMETIS file format.

They use the same partitioner that assigns the bank's accounts to clusters. A *partition* here is one such
job, not a network partition. It divides the vertices into *parts*.
"""

from typing import Final

from django.http import HttpRequest, HttpResponse
from django.utils.http import content_disposition_header
from drf_spectacular.types import OpenApiTypes

from bankweb.identity.action_log import actor_of
from bankweb.redistribution import schemas
from bankweb.redistribution.forms import PARAMETER_RANGES
from bankweb.redistribution.models import Partition
from bankweb.redistribution.partitioning import partitions
from bankweb.redistribution.partitioning.partitions import records
from bankweb.rest.cursors import CURSOR, LIMIT, newest_rows
from bankweb.rest.fields import Param, read_query
from bankweb.rest.parsers import read_bytes
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView

# NUMBERS supplies the default, the minimum and the maximum of each parameter.
_NUMERIC_PARAMS: Final = (
    Param("parts", "int", "How many parts.", *PARAMETER_RANGES["parts"]),
    Param(
        "imbalance_pct",
        "int",
        "How far a part's weight may exceed the mean, in percent.",
        *PARAMETER_RANGES["imbalance_pct"],
    ),
    Param("seed", "int", "The same seed gives the same parts.", *PARAMETER_RANGES["seed"]),
)
NAME: Final = Param("name", "str", "Name of the file.", "graph.hgr")
_FILE_BODY: Final = {"text/plain": OpenApiTypes.BINARY, "application/gzip": OpenApiTypes.BINARY}


def document(row: Partition) -> schemas.Partition:
    """The REST body that describes a partitioning job. It omits the internal name of the stored file."""
    row = partitions.partitions().current(row)  # a running job has newer progress in memory
    partition = schemas.Partition(**row.to_json(), result=row.result)
    partition.parameters = {name: value for name, value in row.parameters.items() if name != "file"}
    return partition


class PartitionList(BankView):
    @documented("List partitions", params=(CURSOR, LIMIT))
    async def get(self, request: HttpRequest) -> schemas.PartitionPage:
        """Lists the jobs that partition uploaded hypergraphs, newest first."""
        rows, next_page = await newest_rows(request, records.newest)
        return schemas.PartitionPage([document(row) for row in rows], next_page)

    @documented(
        "Partition a hypergraph",
        body=_FILE_BODY,
        params=(*_NUMERIC_PARAMS, NAME),
        errors=(503,),
    )
    async def post(self, request: HttpRequest) -> schemas.Partition:
        """Queues a job that partitions the hypergraph in the body, an hMETIS file that may be gzipped.

        Fetch the result by the returned id.
        """
        query = read_query(request, *_NUMERIC_PARAMS, NAME)
        file_name = query.pop("name")
        row = await partitions.partitions().begin(read_bytes(request), file_name, query, actor_of(request))
        return document(row)


class PartitionDetail(BankView):
    @documented("A partition", errors=(404,))
    async def get(self, request: HttpRequest, partition: int) -> schemas.Partition:
        """The progress of a partition, and its costs."""
        return document(await records.find(partition))

    @documented("Cancel a partition", errors=(404,))
    async def delete(self, request: HttpRequest, partition: int) -> schemas.Partition:
        """Stops a running job or removes a waiting one from the queue. A finished job does not change."""
        row = await records.find(partition)
        row = await partitions.partitions().cancel(row, actor_of(request))
        return document(row)


class PartitionDownload(BankView):
    @documented("The parts as a file", {(200, "text/plain"): OpenApiTypes.STR}, errors=(404, 409))
    async def get(self, request: HttpRequest, partition: int) -> HttpResponse:
        """Returns a job's result in the format of hMETIS and KaHyPar.

        That is a line for each vertex, with the number of its part, counted from 0.
        """
        row = await records.find(partition)
        response = HttpResponse(await partitions.parts(row), "text/plain; charset=ascii")
        response["Content-Disposition"] = content_disposition_header(
            as_attachment=True, filename=partitions.parts_name(row)
        )
        return response
