"""Lists all URL routes of the site, so that tests cover a new route automatically."""

import re
from collections.abc import Mapping
from typing import Any, NamedTuple

UNSAFE_METHODS = ("post", "put", "patch", "delete")


class Route(NamedTuple):
    """A URL route. In ``path``, each parameter is replaced by an example value."""

    path: str
    name: str
    view: Any

    @property
    def is_rest(self) -> bool:
        return self.path.startswith("/api/")

    @property
    def unsafe_methods(self) -> list[str]:
        """The unsafe HTTP methods that a REST view implements. An HTML page is assumed to accept POST."""
        rest_view_class = getattr(self.view, "cls", None)
        if not rest_view_class:
            return ["POST"]
        return [name.upper() for name in UNSAFE_METHODS if hasattr(rest_view_class, name)]


def routes(examples: Mapping[str, Any] = {}) -> list[Route]:
    """Return all routes except those of the Django admin.

    Args:
        examples: the value for each URL parameter, by name. The default value is 1.
    """
    from django.urls import get_resolver

    all_routes: list[Route] = []

    def walk(patterns: list[Any], prefix: str) -> None:
        for pattern in patterns:
            path = prefix + str(pattern.pattern)
            if hasattr(pattern, "url_patterns"):
                if path != "admin/":
                    walk(pattern.url_patterns, path)
                continue
            example_path = re.sub(r"<\w+:(\w+)>", lambda match: str(examples.get(match[1], 1)), path)
            all_routes.append(Route("/" + example_path, pattern.name, pattern.callback))

    walk(get_resolver().url_patterns, "")
    return all_routes
