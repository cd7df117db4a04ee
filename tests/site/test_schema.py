"""The OpenAPI document covers every REST route and matches the actual responses."""

from __future__ import annotations

import json
import re
from typing import Any

import pytest
from jsonschema import Draft4Validator
from referencing import Registry, Resource
from referencing.jsonschema import DRAFT4

from tests.site.fakes import FakeBank, FakeWorker, Site
from tests.site.populated import TRANSFER, populate
from tests.site.routes import routes


@pytest.fixture
async def document(site: Site) -> Any:
    answer = await site.get("/api/schema/", headers={"accept": "application/vnd.oai.openapi+json"})
    assert answer.status == 200
    return answer.json


@pytest.mark.long
def test_document_is_generated_without_warnings(
    small_topology: None, capsys: pytest.CaptureFixture[str]
) -> None:
    from django.core.management import call_command

    call_command("spectacular", "--fail-on-warn", "--validate")
    assert "openapi: 3" in capsys.readouterr().out


async def test_every_rest_route_is_documented(site: Site, document: Any) -> None:
    documented_paths = {re.sub(r"{\w+}", "1", path) for path in document["paths"]}
    assert {route.path for route in routes() if route.is_rest} == documented_paths | {
        "/api/docs/",
        "/api/schema/",
    }


async def test_every_operation_documents_its_errors_as_problem_json(document: Any) -> None:
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            responses = operation["responses"]
            operation_name = f"{method} {path}"
            assert {"200", "400", "401"} <= responses.keys(), operation_name
            for status, response in responses.items():
                if int(status) >= 400:
                    assert list(response["content"]) == ["application/problem+json"], operation_name
                    assert response["description"], operation_name
            assert operation["summary"], operation_name


def _response_schema(document: Any, path: str, method: str, status: int, media_type: str) -> Any:
    content = document["paths"][path][method]["responses"][str(status)]["content"]
    return content[media_type]["schema"]


def _assert_matches_schema(document: Any, schema: Any, body: Any) -> None:
    schema_json = json.dumps({**schema, "components": document["components"]})
    resource = Resource.from_contents(json.loads(schema_json), default_specification=DRAFT4)
    registry = Registry().with_resource("", resource)
    # JSON Schema lacks OpenAPI's "nullable". So remove that keyword, and ignore errors about null values.
    plain_schema = json.loads(schema_json.replace('"nullable": true, ', ""))
    errors = [
        error
        for error in Draft4Validator(plain_schema, registry=registry).iter_errors(body)
        if error.instance is not None
    ]
    assert not errors, errors[0]


@pytest.mark.long
async def test_responses_match_their_schemas(
    site: Site, document: Any, bank: FakeBank, workers: dict[int, FakeWorker]
) -> None:
    path_arguments, transfer_answer = await populate(site, workers)
    schema = _response_schema(document, "/api/transactions/", "post", 200, "application/json")
    _assert_matches_schema(document, schema, transfer_answer.json)
    batch_answer = await site.post("/api/transactions/batch/", [TRANSFER, {**TRANSFER, "receiver": 60}])
    path = "/api/transactions/batch/"
    schema = _response_schema(document, path, "post", 200, "application/json")
    _assert_matches_schema(document, schema, batch_answer.json)
    for path in document["paths"]:
        if "get" not in document["paths"][path] or path == "/api/metrics/":
            continue
        if path.endswith((".csv", ".html", "/report.json", "/download/", "/map/traffic/")):
            continue
        if "/map/epochs/" in path:  # the populated benchmark has no epochs
            continue
        answer = await site.get(path.format(**path_arguments))
        assert answer.status == 200, (path, answer.text)
        schema = _response_schema(document, path, "get", 200, "application/json")
        _assert_matches_schema(document, schema, answer.json)
    error_answer = await site.post("/api/transactions/", {})
    schema = _response_schema(document, "/api/transactions/", "post", 400, "application/problem+json")
    _assert_matches_schema(document, schema, error_answer.json)
