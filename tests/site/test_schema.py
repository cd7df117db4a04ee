"""The OpenAPI document: complete, and true of the answers."""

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
def test_it_is_made_without_warnings(small_topology: None, capsys: pytest.CaptureFixture[str]) -> None:
    from django.core.management import call_command

    call_command("spectacular", "--fail-on-warn", "--validate")
    assert "openapi: 3" in capsys.readouterr().out


async def test_every_rest_address_is_in_it(site: Site, document: Any) -> None:
    documented = {re.sub(r"{\w+}", "1", path) for path in document["paths"]}
    assert {route.path for route in routes() if route.is_rest} == documented | {
        "/api/docs/",
        "/api/schema/",
    }


async def test_every_operation_names_its_errors_as_problems(document: Any) -> None:
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            statuses = operation["responses"]
            where = f"{method} {path}"
            assert {"200", "400", "401"} <= statuses.keys(), where
            for status, response in statuses.items():
                if int(status) >= 400:
                    assert list(response["content"]) == ["application/problem+json"], where
                    assert response["description"], where
            assert operation["summary"], where


def _schema_of(document: Any, path: str, method: str, status: int, kind: str) -> Any:
    content = document["paths"][path][method]["responses"][str(status)]["content"]
    return content[kind]["schema"]


def _check(document: Any, schema: Any, body: Any) -> None:
    text = json.dumps({**schema, "components": document["components"]})
    resource = Resource.from_contents(json.loads(text), default_specification=DRAFT4)
    registry = Registry().with_resource("", resource)
    plain = json.loads(text.replace('"nullable": true, ', ""))
    errors = [
        error
        for error in Draft4Validator(plain, registry=registry).iter_errors(body)
        if error.instance is not None
    ]
    assert not errors, errors[0]


@pytest.mark.long
async def test_answers_are_as_described(
    site: Site, document: Any, bank: FakeBank, workers: dict[int, FakeWorker]
) -> None:
    examples, sent = await populate(site, workers)
    _check(document, _schema_of(document, "/api/transactions/", "post", 200, "application/json"), sent.json)
    batch = await site.post("/api/transactions/batch/", [TRANSFER, {**TRANSFER, "receiver": 60}])
    path = "/api/transactions/batch/"
    _check(document, _schema_of(document, path, "post", 200, "application/json"), batch.json)
    for path in document["paths"]:
        if "get" not in document["paths"][path] or path == "/api/metrics/":
            continue
        if path.endswith((".csv", ".html", "/report.json", "/download/")):
            continue
        answer = await site.get(path.format(**examples))
        assert answer.status == 200, (path, answer.text)
        _check(document, _schema_of(document, path, "get", 200, "application/json"), answer.json)
    bad = await site.post("/api/transactions/", {})
    schema = _schema_of(document, "/api/transactions/", "post", 400, "application/problem+json")
    _check(document, schema, bad.json)
