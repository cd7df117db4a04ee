"""The OpenAPI document and the page to browse it."""

from functools import cache
from http import HTTPStatus
from typing import Any, Final

from asgiref.sync import sync_to_async
from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.shortcuts import render
from django.urls import reverse
from drf_spectacular.generators import SchemaGenerator
from drf_spectacular.renderers import OpenApiJsonRenderer, OpenApiYamlRenderer
from drf_spectacular.utils import extend_schema

from bankweb.rest.fields import Param
from bankweb.rest.problems import Problem
from bankweb.rest.reference import Reference
from bankweb.rest.views import BankView, answer

_MEDIA_TYPES: Final = {
    "yaml": ("application/vnd.oai.openapi", "application/yaml"),
    "json": ("application/vnd.oai.openapi+json", "application/json"),
}
_FORMAT: Final = Param("format", "str", "", choices=("json", "yaml"))


class Schema(BankView):
    """The OpenAPI document. ``?format=`` decides between YAML and JSON, or else ``Accept``."""

    @extend_schema(exclude=True)
    async def get(self, request: HttpRequest) -> HttpResponse:
        offered: tuple[str, ...] = _MEDIA_TYPES["yaml"] + _MEDIA_TYPES["json"]
        if wanted := request.GET.get(_FORMAT.name):
            offered = _MEDIA_TYPES[_FORMAT.read(wanted)]
        media_type = request.get_preferred_type(offered) or offered[0]
        is_json = media_type in _MEDIA_TYPES["json"]
        renderer = OpenApiJsonRenderer() if is_json else OpenApiYamlRenderer()
        content = await sync_to_async(renderer.render)(await _document(), renderer_context={})
        content_type = media_type if is_json else f"{media_type}; charset=utf-8"
        return HttpResponse(content, content_type, headers={"Vary": "Accept"})


@sync_to_async
@cache
def _document() -> dict[str, Any]:
    """The OpenAPI document. It is cached, because it takes a second to compute and never changes."""
    document: dict[str, Any] = SchemaGenerator().get_schema(request=None, public=True)
    return document


class Root(BankView):
    """``/api/``: redirects to the API's documentation. The body has the links to it and to the schema."""

    @extend_schema(exclude=True)
    async def get(self, request: HttpRequest) -> HttpResponse:
        links = {"docs": reverse("api-docs"), "schema": reverse("api-schema")}
        return answer(links, HTTPStatus.FOUND, {"Location": links["docs"]})


class Docs(BankView):
    """The list of routes, or with ``?route=`` and an operation's id the page of that route."""

    @extend_schema(exclude=True)
    async def get(self, request: HttpRequest) -> HttpResponse:
        reference = Reference(await _document())
        route_id = request.GET.get("route")
        if route_id is None:
            lists = {"ledger": reference.ledger(), "chapters": reference.chapters()}
            return render(request, "api_docs.html", lists)
        if route_id not in reference.routes:
            raise Problem("not_found", f"there is no route of that id; {reverse('api-docs')} lists them")
        context = {"route": reference.describe(route_id), "origin": settings.BANK_SNIPPET_ORIGIN}
        return render(request, "api_route.html", context)
