"""Connects the site's authentication (:mod:`bankweb.identity.gate`) to DRF and the OpenAPI document."""

from typing import Any

from drf_spectacular.extensions import OpenApiAuthenticationExtension
from rest_framework.authentication import BaseAuthentication
from rest_framework.request import Request

from bankweb.internals import django_request


class BankAuthentication(BaseAuthentication):
    """Gives DRF the user that the site's ``Gate`` middleware has already authenticated."""

    def authenticate(self, request: Request) -> tuple[Any, None] | None:
        user = getattr(django_request(request), "user", None)
        # The middleware sets ``actor`` to the user's name, or to "" for an anonymous request.
        is_authenticated = bool(getattr(django_request(request), "actor", ""))
        return (user, None) if is_authenticated else None

    def authenticate_header(self, request: Request) -> str:
        return "Token"


class BankAuthenticationScheme(OpenApiAuthenticationExtension):
    target_class = BankAuthentication
    name = ["token", "bearer"]  # noqa: RUF012  (the base class declares it)

    def get_security_requirement(self, auto_schema: Any) -> list[dict[str, list[str]]]:
        """Tell OpenAPI that a request needs only one of the header's schemes, ``Token`` or ``Bearer``."""
        return [{name: []} for name in self.name]

    def get_security_definition(self, auto_schema: Any) -> list[dict[str, str]]:
        which = "the bank's token, which is printed at startup, or your own from the page `/tokens/`."
        return [
            {
                "type": "apiKey",
                "in": "header",
                "name": "Authorization",
                "description": f"`Token <token>`: {which}",
            },
            {"type": "http", "scheme": "bearer", "description": f"`Bearer <token>`: {which}"},
        ]
