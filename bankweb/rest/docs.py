"""The OpenAPI document and the page to browse it."""

from functools import cache
from http import HTTPStatus
from typing import Any, Final

from django.conf import settings
from django.urls import reverse
from drf_spectacular.generators import SchemaGenerator
from drf_spectacular.renderers import (
    OpenApiJsonRenderer,
    OpenApiJsonRenderer2,
    OpenApiYamlRenderer,
    OpenApiYamlRenderer2,
)
from drf_spectacular.utils import extend_schema
from drf_spectacular.views import SpectacularAPIView
from rest_framework.exceptions import NotAcceptable
from rest_framework.negotiation import DefaultContentNegotiation
from rest_framework.renderers import TemplateHTMLRenderer
from rest_framework.request import Request
from rest_framework.response import Response
from rest_framework.views import APIView

from bankweb.rest.fields import Param
from bankweb.rest.problems import Problem
from bankweb.rest.reference import Reference

_FORMAT: Final = Param("format", "str", "", choices=("json", "yaml"))


class _JsonOrYaml(DefaultContentNegotiation):
    """``?format=`` decides, or else ``Accept``. A client that accepts neither JSON nor YAML gets YAML."""

    def select_renderer(self, request: Request, renderers: Any, format_suffix: Any = None) -> Any:
        if wanted := request.query_params.get(_FORMAT.name):
            renderers = self.filter_renderers(renderers, _FORMAT.read(wanted))
        try:
            return super().select_renderer(request, renderers, format_suffix)
        except NotAcceptable:
            return renderers[0], renderers[0].media_type


class Schema(SpectacularAPIView):
    """The OpenAPI document as YAML or JSON."""

    # Each format has two renderers, for two media types.
    renderer_classes = [  # noqa: RUF012  (overrides an attribute of the base class)
        OpenApiYamlRenderer,
        OpenApiYamlRenderer2,
        OpenApiJsonRenderer,
        OpenApiJsonRenderer2,
    ]
    content_negotiation_class = _JsonOrYaml

    @extend_schema(exclude=True)
    def get(self, request: Request, *args: Any, **kwargs: Any) -> Response:
        return Response(_openapi_document())


@cache
def _openapi_document() -> dict[str, Any]:
    """The OpenAPI document. It is cached, because it takes a second to compute and never changes."""
    document: dict[str, Any] = SchemaGenerator().get_schema(request=None, public=True)
    return document


class Root(APIView):
    """``/api/``: redirects to the API's documentation. The body has the links to it and to the schema."""

    @extend_schema(exclude=True)
    def get(self, request: Request) -> Response:
        links = {"docs": reverse("api-docs"), "schema": reverse("api-schema")}
        return Response(links, status=HTTPStatus.FOUND, headers={"Location": links["docs"]})


class Docs(APIView):
    """The list of routes, or with ``?route=`` and an operation's id the page of that route."""

    renderer_classes = (TemplateHTMLRenderer,)

    @extend_schema(exclude=True)
    def get(self, request: Request) -> Response:
        reference = Reference(_openapi_document())
        route_id = request.query_params.get("route")
        if route_id is None:
            lists = {"ledger": reference.ledger(), "chapters": reference.chapters()}
            return Response(lists, template_name="api_docs.html")
        if route_id not in reference.routes:
            raise Problem("not_found", f"there is no route of that id; {reverse('api-docs')} lists them")
        context = {"route": reference.describe(route_id), "origin": settings.BANK_SNIPPET_ORIGIN}
        return Response(context, template_name="api_route.html")
