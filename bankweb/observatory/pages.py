"""The consensus pages and the help page."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from django.contrib.staticfiles import finders
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import redirect, render

from bankweb.observatory import recording_pages
from bankweb.orchestration import processes
from bankweb.orchestration.bank import topology
from bankweb.orchestration.nodes import cluster_row
from bankweb.rest.problems import KINDS


async def consensus_first(request: HttpRequest) -> HttpResponse:
    return redirect("consensus", topology().clusters[0].id)


async def consensus(request: HttpRequest, cluster: int) -> HttpResponse:
    """``/consensus/<cluster>/``: the Paxos state of one cluster. Template ``consensus.html``.

    With ``?recording=<id>``, the page shows a recording instead of the live bank. The page's JavaScript draws
    the content, and reads the other query parameters: ``t``, ``q``, ``slot``, ``ballot`` and ``show``.
    """
    context: dict[str, Any] = {"cluster": cluster}
    if "recording" in request.GET:
        context |= await recording_pages.recording_context(request.GET["recording"])
        cluster_ids = [cluster_info["id"] for cluster_info in context["topology"]["clusters"]]
    else:
        await processes.refresh()
        cluster_ids = [cluster_info.id for cluster_info in topology().clusters]
    if cluster not in cluster_ids:
        raise Http404(f"there is no cluster {cluster}")
    if "recording" not in request.GET:
        context["known"] = cluster_row(topology().cluster_by_id[cluster])
    context |= {"clusters": cluster_ids, "hue": cluster_ids.index(cluster) + 1}
    return render(request, "consensus.html", context)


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
