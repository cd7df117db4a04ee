"""The label of the ambient traffic, with its switch."""

from django import template
from django.template.loader import render_to_string

from bankweb.ledger.background.ambient import ambient

register = template.Library()


@register.simple_tag(takes_context=True)
def ambient_switch(context: template.Context) -> str:
    shared = {name: context.get(name) for name in ("csrf_token", "page", "may_operate")}
    return render_to_string("partials/ambient.html", {**shared, "ambient": ambient().row()})
