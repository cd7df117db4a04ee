"""The context that every page gets, besides the keys documented in its view.

Keys of every page:

``page``
    ``cluster``, ``consensus``, ``transactions``, ``transaction``, ``testsets``, ``testset``,
    ``testset-print``, ``shards``, ``redistributions``, ``redistribution``, ``benchmarks``, ``benchmark``,
    ``compare``, ``recordings``, ``recording``, ``help``,
    ``reset``, ``sign-in`` or ``error``.
``mode``
    ``live``. The pages of recordings override it with ``replay`` or ``sim``.
``bank``
    ``{"id": str, "clusters": int, "nodes": int, "accounts": int, "initial_balance": int}``; ``id``
    distinguishes it from other banks at this address.
``faults``
    Active faults, a list of ``{"kind": "failed|killed|paused|link", "node": int, "to": int | None,
    "text": str}``; ``to`` is set for links only. Empty without faults.
``disks``
    Sentences about full disks and what to do (:mod:`bankweb.orchestration.disks`); usually empty.
``experiments``
    Experiments (such as benchmarks) that are running or queued on the site's bank. See
    :meth:`bankweb.orchestration.experiments.Experiments.row`.
``csp_nonce``
    The value for ``nonce="…"`` of inline scripts (the import map); no other inline script may run.
``live_path``
    ``/ws/live/``, the websocket path of :mod:`bankweb.observatory.consumers`.
``actor``
    The name of the signed-in user, or "". ``role`` is ``viewer``, ``operator`` or ``admin``.
``navigation``
    :data:`NAVIGATION`; ``here`` is the entry that the page belongs to, None for pages outside of it.

Besides these: ``request``, ``messages``, ``csrf_token`` from Django.

Names of URLs (``{% url %}``): ``cluster``, ``consensus-first``, ``consensus`` (cluster),
``transactions``, ``transaction`` (id), ``testsets``,
``testset``, ``testset-next``, ``testset-skip``, ``testset-print`` (run), ``node-action`` (node,
action), ``link-fault``, ``heal``, ``reset``, ``help``, ``sign-in``, ``sign-out``, ``api-docs``,
``api-schema``.

A request with ``HX-Request`` gets the fragment that the view documents instead of the page. After a change,
the response has an ``HX-Trigger`` header: ``transaction-kept`` if the list of transactions changed, or
``nodes-changed`` after an action on nodes or links. These fragments also get ``messages``, so that htmx can
update the toasts with an out-of-band swap.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from django.conf import settings
from django.http import HttpRequest

from bankweb.identity.roles import Role
from bankweb.orchestration import disks, faults
from bankweb.orchestration.bank import topology
from bankweb.orchestration.experiments import experiments


class Entry(NamedTuple):
    """A navigation entry: its URL name, its label (``words``), and the URL names of the pages under it."""

    url: str
    words: str
    pages: frozenset[str]


def _entry(label: str, url: str, *subpages: str) -> Entry:
    return Entry(url, label, frozenset((url, *subpages)))


NAVIGATION: Final = (
    _entry("Cluster", "cluster"),
    _entry("Consensus", "consensus-first", "consensus"),
    _entry("Transactions", "transactions", "transaction", "account"),
    _entry("Shards", "shards"),
    _entry("Redistribution", "redistributions", "redistribution", "partitions", "partition"),
    _entry("Benchmarks", "benchmarks", "benchmark", "compare"),
    _entry("Test sets", "testsets", "testset", "testset-print"),
    _entry("Lab", "lab", "lab-verify", "verdict", "scenario", "report", "step", "step-record"),
    _entry("Recordings", "recordings", "recording"),
    _entry("Help", "help"),
)


def shell(request: HttpRequest) -> dict[str, Any]:
    """Context processor: the keys above that do not depend on the page."""
    bank = topology()
    match = request.resolver_match
    page = match.url_name if match and match.url_name else "error"
    return {
        "page": page,
        "navigation": NAVIGATION,
        "here": next((entry for entry in NAVIGATION if page in entry.pages), None),
        "mode": "live",
        "bank": {
            # The name of the session cookie ends with the bank's id.
            "id": settings.SESSION_COOKIE_NAME.rpartition("_")[2],
            "clusters": len(bank.clusters),
            "nodes": len(bank.nodes),
            "accounts": bank.accounts,
            "initial_balance": bank.initial_balance,
        },
        "faults": faults.active(),
        "disks": [trouble.text for trouble in disks.troubles()],
        "experiments": experiments().row(),
        "csp_nonce": getattr(request, "csp_nonce", ""),
        "live_path": "/ws/live/",
        "actor": getattr(request, "actor", ""),
        "role": getattr(request, "role", Role.NOBODY).name.lower(),
    }
