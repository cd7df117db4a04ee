"""REST views that list the clusters, and add, drain, rejoin, retire or fill one."""

from django.http import HttpRequest

from bankweb.identity.action_log import actor_of
from bankweb.identity.request_keys import owner_of
from bankweb.ledger.paying import scope
from bankweb.orchestration import growth, processes
from bankweb.orchestration.bank import topology
from bankweb.orchestration.schemas import ClusterPage, ClusterStanding
from bankweb.redistribution import schemas
from bankweb.redistribution.clusters import retiring, states, steering
from bankweb.redistribution.clusters.resizing import resizing
from bankweb.redistribution.moving import documents
from bankweb.rest.bodies import Answer, read_body
from bankweb.rest.parsers import read_bytes
from bankweb.rest.schema import documented
from bankweb.rest.views import BankView


class Clusters(BankView):
    @documented("List clusters with their nodes", errors=(503,))
    async def get(self, request: HttpRequest) -> ClusterPage:
        """Lists the clusters, each with its nodes and the range of accounts that it owned initially.

        If several nodes claim to lead a cluster, `leader` is the node with the highest ballot.
        """
        await processes.refresh()
        rows = list((await states.rows()).values())
        return ClusterPage(results=rows, next=None, scope=await scope.of(owner_of(request)))

    @documented(
        "Add a cluster",
        body=schemas.NewCluster,
        is_body_optional=True,
        params=(growth.KEY,),
        errors=(409, 503),
        statuses=(201,),
    )
    async def post(self, request: HttpRequest) -> Answer[ClusterStanding]:
        """Starts and forms a cluster without accounts. The body may be left out.

        It needs an admin, and restarts no node. If an earlier adding was interrupted, the request completes
        that one instead. 409 says why nothing was done: an experiment runs, or the bank is at its limit of
        nodes. For a bank with its own topology file, it gives the commands.
        """
        options = read_body(request, schemas.NewCluster) if read_bytes(request) else schemas.NewCluster()
        cluster = await growth.add_for(request, options.nodes or 0)
        return Answer((await states.rows())[cluster], status=201)


class Drain(BankView):
    @documented("Drain a cluster", body=schemas.DrainOptions, is_body_optional=True, errors=(404, 409, 503))
    async def post(self, request: HttpRequest, cluster: int) -> schemas.RedistributionDetail:
        """Moves the cluster's accounts to their partners, or all `into` one cluster.

        It needs an admin. From now on, the site moves no account into the cluster. If accounts were left
        behind, a second request moves them. A cluster that is down is closed only if the leaders of all other
        active clusters confirm that it has no account.
        """
        options = read_body(request, schemas.DrainOptions) if read_bytes(request) else schemas.DrainOptions()
        return documents.detail(await steering.drain(cluster, actor_of(request), options.into))


class Retire(BankView):
    @documented("Retire a cluster", body=schemas.Heir, errors=(404, 409, 503, 504))
    async def post(self, request: HttpRequest, cluster: int) -> schemas.Retirement:
        """Removes a drained cluster from the bank for good, and answers when its nodes may be switched off.

        It needs an admin. If the answer is 504, or none comes, repeat the request.
        """
        return await retiring.retire(cluster, read_body(request, schemas.Heir).into, actor_of(request))


class Resize(BankView):
    @documented("Resize a cluster", body=schemas.Size, errors=(404, 409, 503, 504), statuses=(202,))
    async def post(self, request: HttpRequest, cluster: int) -> Answer[ClusterStanding]:
        """Adds a cluster of that many `nodes`, drains this one into it, and retires this one.

        It needs an admin, and a bank on one machine. The answer is the new cluster, as soon as it serves. The
        resizing is over when the old one has left the list of clusters. The request is safe to repeat.
        """
        size = read_body(request, schemas.Size).nodes
        heir = await resizing().begin(cluster, size, actor_of(request))
        return Answer((await states.rows())[topology().heir_of(heir)], status=202)


class Rejoin(BankView):
    @documented("End a cluster's drain", errors=(404, 409, 503))
    async def post(self, request: HttpRequest, cluster: int) -> ClusterStanding:
        """Lets a drained or draining cluster get accounts again, for example by `fill/`. It needs an admin.

        If the drain's moves are not over, they are aborted. If the cluster is being resized, that ends.
        """
        await resizing().end(cluster)
        await steering.rejoin(cluster, actor_of(request))
        return (await states.rows())[cluster]


class Fill(BankView):
    @documented("Fill a cluster", body=schemas.FillOptions, is_body_optional=True, errors=(404, 409, 503))
    async def post(self, request: HttpRequest, cluster: int) -> schemas.RedistributionDetail:
        """Moves whole groups of accounts to the cluster until it has its share. The body may be left out."""
        options = read_body(request, schemas.FillOptions) if read_bytes(request) else schemas.FillOptions()
        return documents.detail(await steering.fill(cluster, actor_of(request), dry_run=options.dry_run))
