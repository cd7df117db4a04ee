"""Template tags for the small parts that pages share. ``static/css/pages.css`` has their looks."""

import math
from collections.abc import Collection, Iterable, Mapping, Sequence
from datetime import datetime
from itertools import count
from typing import Any, Final

from django import template
from django.conf import settings
from django.forms import BoundField
from django.template.defaultfilters import date
from django.templatetags.static import static
from django.urls import reverse
from django.utils.html import format_html, format_html_join
from django.utils.safestring import SafeString

from bankweb.orchestration.nodes import cluster_rows
from consensus import project

register = template.Library()

CLUSTERS_DRAWN_MAX: Final = 6
GROUND_WIDTH: Final = 120
RING_RADIUS: Final = 33


@register.simple_tag
def icon(name: str) -> SafeString:
    return format_html(
        '<svg class="icon" aria-hidden="true"><use href="{}#{}" /></svg>', static("icons.svg"), name
    )


@register.simple_tag
def stylesheets(*names: str) -> SafeString:
    urls = ((static(f"css/{name}.css"),) for name in names)
    return format_html_join("\n", '<link rel="stylesheet" href="{}">', urls)


@register.simple_tag
def figure(name: str, *value: Any) -> SafeString:
    """A labelled value for a ``<dl>``: ``name`` is the label. The parts of ``value`` are joined by spaces."""
    return format_html("<div><dt>{}</dt><dd>{}</dd></div>", name, " ".join(map(str, value)))


@register.simple_tag
def moment(at: datetime | str, form: str = "M j, H:i:s") -> SafeString:
    at = datetime.fromisoformat(at) if isinstance(at, str) else at
    return format_html('<time datetime="{}" title="UTC">{}</time>', at.isoformat(), date(at, form))


@register.simple_tag
def dated(at: datetime) -> SafeString:
    """A time with its full date, for a moment that may be years ago."""
    return moment(at, "Y-m-d H:i:s")


@register.simple_tag
def bank_option() -> str:
    """The command-line option that points a command at this site's bank, such as ``--bank var``."""
    if settings.BANK_SEPARATE_NODES:
        return f"--topology {project.shell_path(settings.BANK_TOPOLOGY)}"
    return f"--bank {project.shell_path(settings.BANK_DATA)}"


@register.inclusion_tag("partials/form_field.html")
def field(field: BoundField) -> dict[str, Any]:
    return {"field": field}


@register.inclusion_tag("partials/post_button.html", takes_context=True)
def post(context: template.Context, words: str, route: str, *args: Any, **button: Any) -> dict[str, Any]:
    """A button with the text ``words``, in a form of its own that posts to the URL named ``route``.

    ``button`` may have ``look`` (classes), ``id``, ``label``, ``is_off``, and a ``target`` for htmx to fill.
    """
    return {
        **button,
        "words": words,
        "action": reverse(route, args=args),
        "csrf_token": context["csrf_token"],
    }


@register.inclusion_tag("partials/miniature.html")
def miniature(
    clusters: Sequence[Sequence[int]] | int = 0,
    nodes: int = 0,
    hit: Collection[int] | None = None,
    notes: Mapping[int, str] | None = None,
    first: int = 1,
) -> dict[str, Any]:
    """A small picture of a bank as the stage draws it, without logs and messages.

    ``clusters`` has the node ids of each cluster, or is a number of clusters that have ``nodes`` nodes each.
    By default, the live bank's clusters are drawn. The nodes in ``hit`` are drawn as down; for the live bank,
    the default is those that are down now. ``notes`` has a word to show at some of the nodes, and ``first``
    is the number of the first cluster.
    """
    leaders = None
    ids: Iterable[int] = count(first)
    if not clusters:
        rows = cluster_rows()
        ids = [row.id for row in rows]
        clusters = [[node.id for node in row.nodes] for row in rows]
        if hit is None:
            leaders = {row.leader for row in rows}
            hit = [node.id for row in rows for node in row.nodes if node.state != "up"]
    elif isinstance(clusters, int):
        clusters = [range(index * nodes + 1, (index + 1) * nodes + 1) for index in range(clusters)]
    drawn = clusters[:CLUSTERS_DRAWN_MAX]
    return {
        "width": GROUND_WIDTH * len(drawn),
        "is_live": leaders is not None,
        "grounds": [
            (GROUND_WIDTH * index, id, _ring(members, leaders or members[:1], hit or (), notes or {}))
            for index, (id, members) in enumerate(zip(ids, drawn, strict=False))
        ],
    }


@register.filter
def example_clusters(count: int) -> list[tuple[int, list[range]]]:
    """``count`` clusters of three nodes each, in the form that ``partials/still.html`` takes."""
    return [(index + 1, [range(3 * index + 1, 3 * index + 4)]) for index in range(count)]


def _ring(
    members: Sequence[int], leaders: Collection[int], hit: Collection[int], notes: Mapping[int, str]
) -> list[dict[str, Any]]:
    radius = RING_RADIUS if len(members) > 1 else 0
    return [
        {
            "id": node,
            "note": notes.get(node, ""),
            "x": round(-radius * math.sin(2 * math.pi * index / len(members)), 1),
            "y": round(-radius * math.cos(2 * math.pi * index / len(members)), 1) + 8 * (len(members) == 3),
            "r": min(16, 80 // len(members)),
            "state": "down" if node in hit else "leader" if node in leaders else "up",
        }
        for index, node in enumerate(members)
    ]
