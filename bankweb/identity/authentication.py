"""Describes the site's authentication (:mod:`bankweb.identity.gate`) in the OpenAPI document."""

from typing import Any

from drf_spectacular.extensions import OpenApiAuthenticationExtension
from rest_framework.authentication import BaseAuthentication


class BankAuthentication(BaseAuthentication):
    """Stands for the ``Gate`` middleware, which has authenticated a request before its view runs."""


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
