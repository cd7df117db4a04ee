"""Every REST handler refuses a query parameter or a body that the OpenAPI document does not describe."""

from collections.abc import Iterator

from tests.site.fakes import Site
from tests.site.routes import UNSAFE_METHODS, routes

WITHOUT_BODY = [
    ("POST", "/api/reset/"),
    ("POST", "/api/nodes/1/fail/"),
    ("POST", "/api/testsets/1/next/"),
    ("DELETE", "/api/benchmarks/1/"),
    ("DELETE", "/api/recordings/1/"),
]


def operations() -> Iterator[tuple[str, str]]:
    for route in routes():
        if route.is_rest and route.name not in ("api-root", "api-schema", "api-docs"):
            for method in ("get", *UNSAFE_METHODS):
                if hasattr(route.view.cls, method):
                    yield method.upper(), route.path


async def test_unknown_query_parameter_is_refused_everywhere(site: Site) -> None:
    for method, path in operations():
        answer = await site.request(method, f"{path}?nonsense=1")
        assert (answer.status, answer.json.get("field")) == (400, "nonsense"), (method, path)


async def test_body_is_refused_where_none_is_described(site: Site) -> None:
    for method, path in WITHOUT_BODY:
        answer = await site.request(method, path, b'{"a": 1}', {"content-type": "application/json"})
        assert (answer.status, answer.json.get("field")) == (400, "body"), (method, path)
