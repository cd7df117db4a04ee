"""The context that every page gets, besides the keys documented in its view.

Keys of every page:

``page``
    ``cluster``, ``consensus``, ``transactions``, ``transaction``, ``testsets``, ``testset``,
    ``testset-print``, ``shards``, ``redistributions``, ``redistribution``, ``benchmarks``, ``benchmark``,
    ``compare``, ``recordings``, ``recording``, ``help``,
    ``reset``, ``sign-in`` or ``error``.
``mode``
    ``live`` (``replay`` and ``sim`` come with their pages).
``bank``
    ``{"id": str, "clusters": int, "nodes": int, "accounts": int, "initial_balance": int}``; ``id``
    distinguishes it from other banks at this address.
``faults``
    Active faults, a list of ``{"kind": "failed|killed|paused|link", "node": int, "to": int | None,
    "text": str}``; ``to`` is set for links only. Empty without faults.
``disks``
    Sentences about full disks and what to do (:mod:`bankweb.orchestration.disks`). Empty without any.
``experiments``
    Experiments that run or wait on the live bank: :meth:`bankweb.orchestration.experiments.Experiments.row`.
``csp_nonce``
    The value for ``nonce="…"`` of inline scripts (the import map); no other inline script may run.
``live_path``
    ``/ws/live/``, the websocket path of :mod:`bankweb.observatory.consumers`.
``actor``
    Name of the signed-in person; "" without one. ``role`` is ``viewer``, ``operator`` or ``admin``.
``navigation``
    :data:`NAVIGATION`; ``here`` is the entry that the page belongs to, None for pages outside of it.

Besides these: ``request``, ``messages``, ``csrf_token`` from Django.

Names of URLs (``{% url %}``): ``cluster``, ``consensus-first``, ``consensus`` (cluster),
``transactions``, ``transaction`` (id), ``testsets``,
``testset``, ``testset-next``, ``testset-skip``, ``testset-print`` (run), ``node-action`` (node,
action), ``link-fault``, ``heal``, ``reset``, ``help``, ``sign-in``, ``sign-out``, ``api-docs``,
``api-schema``.

A request with ``HX-Request`` gets the fragment documented in the view instead of the page. After a change,
the response has ``HX-Trigger``: ``transaction-kept`` (the list of transactions changed) or ``nodes-changed``
(an action on nodes or links). Fragments after a change also get ``messages``, to swap the toasts out of band.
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
    """An entry of the navigation: URL name, label, and the URL names of all pages below it."""

    url: str
    words: str
    pages: frozenset[str]


def _entry(words: str, url: str, *further: str) -> Entry:
    return Entry(url, words, frozenset((url, *further)))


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
