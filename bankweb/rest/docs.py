"""The OpenAPI document and the page to browse it."""

from __future__ import annotations

from functools import cache
from typing import Any

from django.http import HttpRequest, HttpResponse
from drf_spectacular.generators import SchemaGenerator
from drf_spectacular.renderers import (
    OpenApiJsonRenderer,
    OpenApiJsonRenderer2,
    OpenApiYamlRenderer,
    OpenApiYamlRenderer2,
)
from drf_spectacular.utils import extend_schema
from drf_spectacular.views import SpectacularAPIView, SpectacularSwaggerSplitView
from rest_framework.exceptions import NotAcceptable
from rest_framework.negotiation import DefaultContentNegotiation
from rest_framework.request import Request
from rest_framework.response import Response


class _YamlFallback(DefaultContentNegotiation):
    """A client that accepts neither JSON nor YAML gets YAML."""

    def select_renderer(self, request: Request, renderers: Any, format_suffix: Any = None) -> Any:
        try:
            return super().select_renderer(request, renderers, format_suffix)
        except NotAcceptable:
            return renderers[0], renderers[0].media_type


class Schema(SpectacularAPIView):
    """The OpenAPI document as YAML, or as JSON if the request's ``Accept`` header prefers JSON."""

    # Each format has two renderers, for two media types.
    renderer_classes = [  # noqa: RUF012  (overrides an attribute of the base class)
        OpenApiYamlRenderer,
        OpenApiYamlRenderer2,
        OpenApiJsonRenderer,
        OpenApiJsonRenderer2,
    ]
    content_negotiation_class = _YamlFallback

    @extend_schema(exclude=True)
    def get(self, request: Request, *args: Any, **kwargs: Any) -> Response:
        return Response(_openapi_document())


@cache
def _openapi_document() -> dict[str, Any]:
    """The OpenAPI document. It is cached, because it takes a second to compute and never changes."""
    document: dict[str, Any] = SchemaGenerator().get_schema(request=None, public=True)
    return document


class Docs(SpectacularSwaggerSplitView):
    """Swagger UI, served from this site's static files.

    Its content security policy allows inline styles, because Swagger UI sets styles from its script.
    """

    url_name = "api-schema"
    template_name = "api_docs.html"

    def dispatch(self, request: HttpRequest, *args: Any, **kwargs: Any) -> HttpResponse:
        response: HttpResponse = super().dispatch(request, *args, **kwargs)
        response.csp = {"style-src": "'self' 'unsafe-inline'"}
        if getattr(response, "template_name", None) == self.template_name:
            response.data["killed"] = {1: "killed"}
        return response
