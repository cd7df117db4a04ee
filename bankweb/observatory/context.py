"""The template context that every page gets, and the navigation.

``mode`` is ``live``; the pages of recordings override it with ``replay`` or ``sim``. The ``id`` of ``bank``
distinguishes it from other banks that are served at the same address.

An htmx request gets an HTML fragment instead of the whole page. Fragments also get ``messages``, so that htmx
can update the toasts with an out-of-band swap. If the request changed something, the response has the header
``HX-Trigger``, such as ``nodes-changed``. A request with ``X-Refresh`` (``static/js/shell/fresh.js``) gets
the whole page, but leaves the ``messages`` for a page that shows them.
"""

from typing import Any, Final, NamedTuple

from django.conf import settings
from django.http import HttpRequest

from bankweb.identity.roles import Role
from bankweb.orchestration import births, disks, faults
from bankweb.orchestration.bank import topology
from bankweb.orchestration.experiments import experiments


class Link(NamedTuple):
    """A page in the site's navigation.

    Its keyboard shortcut is ``g`` followed by ``key``. ``below`` has the URL names of its subpages.
    """

    words: str
    url: str
    key: str = ""
    below: tuple[str, ...] = ()


class Entry(NamedTuple):
    """An entry of the navigation bar. It opens the first of its links."""

    words: str
    links: tuple[Link, ...]


NAVIGATION: Final = (
    Entry(
        "Bank",
        (
            Link("Stage", "cluster", "c"),
            Link("Transactions", "transactions", "t", ("transaction", "bulk", "bulk-upload")),
            Link("Accounts", "accounts", below=("account",)),
            Link("Recordings", "recordings", "v", ("recording",)),
        ),
    ),
    Entry(
        "Shards",
        (
            Link("Map", "shards", "m", ("shards-epochs", "redistribution")),
            Link("My graph", "partitions", below=("partition",)),
            Link("Partitioner by hand", "by-hand"),
        ),
    ),
    Entry(
        "Learn",
        (
            Link("Stories", "lab", below=("scenarios", "scenario")),
            Link("Sandbox", "step", below=("step-record",)),
            Link("Help", "help", "h", ("api-docs",)),
        ),
    ),
    Entry(
        "Measure",
        (
            Link("Benchmarks", "benchmarks", "b", ("benchmark",)),
            Link("Verify", "lab-verify", below=("verdict",)),
        ),
    ),
    Entry("Course", (Link("Test sets", "testsets", "s", ("testset", "testset-print")),)),
)
_PLACES: Final = {
    page: (entry, link) for entry in NAVIGATION for link in entry.links for page in (link.url, *link.below)
}


def place_of(page: str) -> dict[str, Any]:
    """The template context that highlights the page with the URL name ``page`` in the navigation.

    ``here`` is the entry of the navigation bar, and ``here_link`` is the link in that entry. A view can call
    this with another page's name, to highlight that page instead of its own.
    """
    entry, link = _PLACES.get(page, (None, None))
    return {"here": entry, "here_link": link}


def shell(request: HttpRequest) -> dict[str, Any]:
    bank_topology = topology()
    role = getattr(request, "role", Role.NOBODY)
    url_match = request.resolver_match
    page = url_match.url_name if url_match and url_match.url_name else "error"
    return {
        "page": page,
        "navigation": NAVIGATION,
        **place_of(page),
        "mode": "live",
        "bank": {
            # The name of the session cookie ends with the bank's id.
            "id": settings.SESSION_COOKIE_NAME.rpartition("_")[2],
            "clusters": len(bank_topology.clusters),
            "cluster_ids": ",".join(map(str, sorted(bank_topology.cluster_by_id))),
            "nodes": len(bank_topology.nodes),
            "accounts": births.last_account(),
            "initial_accounts": bank_topology.accounts,
            "initial_balance": bank_topology.initial_balance,
        },
        "faults": faults.active(),
        "disks": [trouble.text for trouble in disks.troubles()],
        "history_warnings": disks.history_warnings(),
        "experiments": experiments().row(),
        "live_path": f"{settings.BANK_PREFIX}/ws/live/",
        "actor": getattr(request, "actor", ""),
        "role": role.name.lower(),
        "may_pay": role >= Role.TELLER,
        "may_operate": role >= Role.OPERATOR,
    }
