"""The help page, and redirects from ``/consensus/<cluster>/`` to the pages that show a cluster's log."""

import json
from pathlib import Path

from django.contrib.staticfiles import finders
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.urls import reverse

from bankweb.orchestration import processes
from bankweb.orchestration.bank import no_cluster, topology
from bankweb.rest.problems import KINDS


async def consensus_first(request: HttpRequest) -> HttpResponse:
    return await consensus(request, topology().clusters[0].id)


async def consensus(request: HttpRequest, cluster: int) -> HttpResponse:
    """``/consensus/<cluster>/``: redirects to the cluster's log on the home page.

    With ``?slot=`` or ``?ballot=``, it redirects to the messages of that slot or ballot instead.
    """
    if "recording" not in request.GET and cluster not in topology().cluster_by_id:
        raise Http404(no_cluster(cluster))
    view = "messages" if request.GET.keys() & {"slot", "ballot", "show"} else "log"
    query = {name: value for name, value in request.GET.items() if name != "show"}
    return redirect(reverse("cluster", query={**query, "view": view, "cluster": cluster}))


async def help_page(request: HttpRequest) -> HttpResponse:
    """``/help/``: legend, glossary, shortcuts, the API. Template ``help.html``.

    Context:
        problems: the REST error codes, a list of ``{"code", "status", "title"}``. The ``type`` field
            of a REST error response links to the anchor ``#problem-<code>`` on this page.
        glossary: the terms of the tooltips with their meanings, in alphabetical order.
    """
    await processes.refresh()
    problems = [{"code": code, **kind._asdict()} for code, kind in KINDS.items()]
    terms = json.loads(Path(finders.find("js/shell/glossary.json")).read_bytes())["terms"]
    glossary = sorted(terms.items(), key=lambda term: term[0].casefold())
    return render(request, "help.html", {"problems": problems, "glossary": glossary})
