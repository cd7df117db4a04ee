"""The pages that show the bank: cluster, consensus and help."""

from __future__ import annotations

from typing import Any

from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render

from bankweb.lab.cards import cards
from bankweb.ledger import history
from bankweb.ledger.ambient import ambient
from bankweb.ledger.forms import TransferForm
from bankweb.observatory import recording_pages
from bankweb.orchestration import hosts, processes
from bankweb.orchestration.bank import topology
from bankweb.orchestration.nodes import cluster_row, cluster_rows
from bankweb.rest.problems import KINDS
from consensus.protocol.faults import LINK_ARGUMENTS


async def cluster(request: HttpRequest) -> HttpResponse:
    """``/``: every node, and a form for a quick transfer. Template ``cluster.html``.

    Context:
        clusters: list of ``{"id", "first_account", "last_account", "leader" (0 unknown), "ballot"
            ([round, node] or None), "nodes"}``; ``nodes`` as :func:`bankweb.orchestration.nodes.node_row`
            documents.
        form: :class:`bankweb.ledger.forms.TransferForm` (``sender``, ``receiver``, ``amount``); posts to
            ``transactions`` with a hidden ``next`` = ``cluster`` to come back here.
        outcome: the transaction sent a moment ago (``?tx=<id>``), as
            :func:`bankweb.ledger.history.describe` documents, or None.
        next: ``"cluster"``.
        ambient: as :meth:`bankweb.ledger.ambient.Ambient.row`.
        stories: the scenario cards, from :func:`bankweb.lab.cards.cards`.
        link_faults: :data:`consensus.protocol.faults.LINK_ARGUMENTS`.
        hosts, exposed, waiting, older, conflict: the hosts of a multi-host bank and warnings about them, from
            :mod:`bankweb.orchestration.hosts`.

    With ``HX-Request``, the response is ``partials/nodes.html`` with only ``clusters``. With
    ``?recording=<id>&t=&q=``, the page shows a recording instead of the live bank (see
    :func:`bankweb.observatory.recording_pages.cluster`).
    """
    if "recording" in request.GET:
        return await recording_pages.cluster(request, request.GET["recording"])
    await processes.refresh()
    if request.headers.get("HX-Request"):
        return render(request, "partials/nodes.html", {"clusters": cluster_rows()})
    context = {
        "clusters": cluster_rows(),
        "form": TransferForm(),
        "outcome": await history.find(request.GET.get("tx", "")),
        "next": "cluster",
        "ambient": ambient().row(),
        "stories": cards(),
        "link_faults": LINK_ARGUMENTS,
        "hosts": hosts.host_rows(),
        "exposed": hosts.exposed_nodes(),
        "waiting": hosts.waiting_nodes(),
        "older": hosts.older_nodes(),
        "conflict": hosts.topology_conflict(),
    }
    return render(request, "cluster.html", context)


async def consensus_first(request: HttpRequest) -> HttpResponse:
    """``/consensus/``: the page of the first cluster."""
    return redirect("consensus", topology().clusters[0].id)


async def consensus(request: HttpRequest, cluster: int) -> HttpResponse:
    """``/consensus/<cluster>/?recording=&t=&q=&slot=&ballot=&show=``: one Paxos group, live or recorded.

    Template ``consensus.html``; scripts draw its content from the displayed state.

    Context:
        cluster: its number; ``clusters``: the numbers of all clusters.
        hue: its position among them, from 1, which gives its colour.
        known: the cluster's :func:`bankweb.orchestration.nodes.cluster_row`; absent for a recording.
        for a recording, also the keys of :func:`bankweb.observatory.recording_pages.moment`.
    """
    context: dict[str, Any] = {"cluster": cluster}
    if "recording" in request.GET:
        context |= await recording_pages.moment(request.GET["recording"])
        cluster_ids = [group["id"] for group in context["topology"]["clusters"]]
    else:
        await processes.refresh()
        cluster_ids = [group.id for group in topology().clusters]
    if cluster not in cluster_ids:
        raise Http404(f"there is no cluster {cluster}")
    if "recording" not in request.GET:
        context["known"] = cluster_row(topology().cluster_by_id[cluster])
    context |= {"clusters": cluster_ids, "hue": cluster_ids.index(cluster) + 1}
    return render(request, "consensus.html", context)


async def help_page(request: HttpRequest) -> HttpResponse:
    """``/help/``: legend, glossary, shortcuts, the API. Template ``help.html``.

    Context:
        problems: the REST error codes, a list of ``{"code", "status", "title"}``; each document's ``type``
            points to ``#problem-<code>`` of this page.
    """
    await processes.refresh()
    problems = [{"code": code, **kind._asdict()} for code, kind in KINDS.items()]
    return render(request, "help.html", {"problems": problems})
