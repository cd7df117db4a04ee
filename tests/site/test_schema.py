"""The OpenAPI document covers every REST route and matches the actual responses."""

import re
from typing import Any
from unittest.mock import AsyncMock

import pytest
from jsonschema import Draft4Validator
from jsonschema.exceptions import best_match

from bankweb.redistribution.schemas import Retirement
from bankweb.redistribution.traffic import gatherer
from tests.site.fakes import Answer, Site
from tests.site.populated import TRANSFER, populate
from tests.site.route_faults import Bank
from tests.site.routes import routes
from tests.site.test_epochs import TRACE, finished
from tests.site.test_route_faults import SCENARIOS, store_done_redistribution, world  # noqa: F401  (a fixture)

JSON, NDJSON = {"content-type": "application/json"}, {"content-type": "application/x-ndjson"}
RECORDING = (
    b'{"v":1,"run":"r","src":"sim","sha":"","seed":1,"topology":{"clusters":[]},"t0":1,"truncated":false}\n'
    b'{"q":1,"ts":2,"k":"tx.apply","n":1,"tx":"ab-1","s":1,"outcome":"committed"}\n'
)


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
        "/api/",
        "/api/docs/",
        "/api/schema/",
    }


async def test_the_format_in_the_query_overrules_the_accepted_one(site: Site, document: Any) -> None:
    assert (await site.get("/api/schema/?format=json")).json == document
    as_yaml = await site.get("/api/schema/?format=yaml", headers={"accept": "application/json"})
    assert as_yaml.text.startswith("openapi: ")
    assert (await site.get("/api/schema/?format=xml")).json["field"] == "format"


async def test_every_operation_documents_its_errors_as_problem_json(document: Any) -> None:
    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            responses = operation["responses"]
            operation_name = f"{method} {path}"
            assert {"400", "401"} <= responses.keys() and {"200", "201", "202"} & responses.keys(), (
                operation_name
            )
            for status, response in responses.items():
                if int(status) >= 400:
                    assert list(response["content"]) == ["application/problem+json"], operation_name
                    assert response["description"], operation_name
            assert operation["summary"], operation_name


def strict(schema: Any) -> Any:
    """An OpenAPI schema as a JSON Schema that allows only the declared members, and null only if declared."""
    if isinstance(schema, list):
        return [strict(item) for item in schema]
    if not isinstance(schema, dict):
        return schema
    converted = {name: strict(part) for name, part in schema.items()}
    if "properties" in schema:
        converted.setdefault("additionalProperties", False)
    return {"anyOf": [{"type": "null"}, converted]} if schema.get("nullable") is True else converted


@pytest.fixture
def checked(document: Any, monkeypatch: pytest.MonkeyPatch) -> set[tuple[str, str, int]]:
    """Checks every REST response against the document, and collects their methods, paths and statuses."""
    seen = set()
    components, request = strict(document["components"]), Site.request
    fixed_paths_first = sorted(document["paths"], key=lambda path: path.count("{"))

    async def checked_request(site: Site, method: str, url: str, *args: Any, **kwargs: Any) -> Answer:
        answer = await request(site, method, url, *args, **kwargs)
        if not url.startswith("/api/"):
            return answer
        path = next(
            path
            for path in fixed_paths_first
            if re.fullmatch(re.sub(r"{\w+}", "[^/]+", path), url.partition("?")[0])
        )
        responses = document["paths"][path][method.lower()]["responses"]
        assert str(answer.status) in responses, f"{method} {url}: {answer.status} is not declared"
        media_type = answer.headers["content-type"].partition(";")[0]
        schema = responses[str(answer.status)]["content"][media_type]["schema"]
        if media_type.endswith("json"):
            validator = Draft4Validator({**strict(schema), "components": components})
            error = best_match(validator.iter_errors(answer.json))
            assert error is None, f"{method} {url}: {error.json_path}: {error.message}"
        seen.add((method, path, answer.status))
        return answer

    monkeypatch.setattr(Site, "request", checked_request)
    return seen


def operations(document: Any) -> list[tuple[str, str]]:
    return [(method.upper(), path) for path, methods in document["paths"].items() for method in methods]


@pytest.mark.long
async def test_every_reading_route_answers_as_declared(site, document, checked, workers) -> None:
    examples, _ = await populate(site, workers)
    for method, path in operations(document):
        if method == "GET":
            await site.get(path.format(**examples))
    for url in (
        "transactions/?account=1",
        "accounts/balances/?ids=1,60",
        "audit/?totals=1",
        "nodes/1/db/?limit=1",
        "transactions/by-key/?kind=bulk&key=populated",
        f"transactions/loaded/{'0' * 64}/?size=2",
    ):
        assert (await site.get(f"/api/{url}")).status == 200
    record = await site.post("/api/benchmarks/", {"replay": TRACE, "epochs": 2, "dry_run": True})
    await finished(site, record.json["id"])
    for path in ("map/epochs/{}/", "map/epochs/{}/accounts/1/", "benchmarks/{}/"):
        await site.get(f"/api/{path.format(record.json['id'])}")
    unanswered = {path for method, path in operations(document) if method == "GET"}
    unanswered -= {path for method, path, status in checked if (method, status) == ("GET", 200)}
    files = (".csv", ".html", "/report.json", "/download/", "/map/traffic/")
    assert [path for path in unanswered if not path.endswith(files)] == []


@pytest.mark.long
@pytest.mark.parametrize("bank", [Bank(accounts=60, balance=10)], ids=[""])
async def test_every_changing_route_answers_as_declared(bank, world, document, checked, monkeypatch):  # noqa: F811
    for scenario in SCENARIOS.values():
        for spec in [spec for spec in scenario.specs if spec.name.startswith("api-")][:1]:
            await world.begin()
            await world.send_once(spec, await scenario.setup(world) if scenario.setup else None)
            await world.wait_for_idle_state()
    site = world.site
    await world.begin()
    done = await store_done_redistribution(world)
    monkeypatch.setattr(type(gatherer().placement), "owner", lambda *_: 2)
    await site.post(f"/api/redistributions/{done}/rollback/")
    await site.post("/api/scenarios/", {"name": "kill-the-leader"})
    recording = (await site.post("/api/recordings/", RECORDING, headers=NDJSON)).json["id"]
    await site.request("PATCH", f"/api/recordings/{recording}/", b'{"name": "x"}', JSON)
    await site.request("DELETE", f"/api/recordings/{recording}/")
    partition = await site.post("/api/partitions/", b"1 2\n1 2\n", headers={"content-type": "text/plain"})
    await site.request("DELETE", f"/api/partitions/{partition.json['id']}/")
    verdict = await site.post("/api/verdicts/", {"kind": "simulation"})
    monkeypatch.setattr("bankweb.lab.service.Lab.continue_scenario", lambda *_: True)
    await site.post(f"/api/verdicts/{verdict.json['id']}/next/", {"step": 1})
    monkeypatch.setattr("bankweb.orchestration.growth.add_for", AsyncMock(return_value=2))
    await site.post("/api/clusters/")
    monkeypatch.setattr("bankweb.orchestration.growth.add_in_place_of", AsyncMock(return_value=2))
    await site.post("/api/clusters/1/resize/", {"nodes": 5})
    retirement = Retirement(1, 2, [1], "it is retired")
    monkeypatch.setattr("bankweb.redistribution.clusters.retiring.retire", AsyncMock(return_value=retirement))
    await site.post("/api/clusters/1/retire/", {"into": 2})
    await site.post(
        f"/api/transactions/loaded/{'0' * 64}/", {"senders": [1], "receivers": [2], "amounts": [1]}
    )
    part = {"file": "0" * 64, "name": "a", "number": 0, "incarnation": 0, "rows": [], "renews": [0]}
    await site.post(f"/api/transactions/loaded/{'0' * 64}/renewals/", part)
    answered = {(method, path) for method, path, status in checked if status in (200, 201, 202)}
    assert [each for each in operations(document) if each[0] != "GET" and each not in answered] == []


@pytest.mark.long
async def test_every_route_refuses_as_declared(site, document, checked) -> None:
    """Without nodes or stored objects, each route gives the errors that it has for those."""
    for method, path in operations(document):
        url = re.sub(r"{\w+}", "1", path)
        await site.request(method, url, token="wrong")
        assert (await site.request(method, f"{url}?undeclared=1")).status >= 400, path
        await site.request(method, url)
        if method != "GET":
            await site.request(method, url, b"{", JSON)
            await site.request(method, url, b"x", {"content-type": "image/png"})
    assert {status for _, _, status in checked} >= {400, 401, 404, 415, 503}


async def test_answers_with_further_members_are_declared(site, bank, checked) -> None:
    key, columns = {"Idempotency-Key": "k"}, {"senders": [5], "receivers": [6], "amounts": [1]}
    bank.verdicts = ["unknown", "refused:no_majority", "refused:no_majority"]
    table = {"content-type": "text/csv", "Idempotency-Key": "table"}
    answers = [
        await site.post("/api/transactions/", TRANSFER, headers=key),
        await site.post("/api/transactions/", TRANSFER),
        await site.post("/api/transactions/bulk/", columns, headers=key),
        await site.post("/api/transactions/", {**TRANSFER, "amount": 1}, headers=key),
        await site.post("/api/transactions/bulk/", b"from,to,amount\n1,2,x\n", headers=table),
        await site.post("/api/testsets/", {"content": 'Set Number,Transactions,Live Nodes\n1,"(1, 2",[n1]'}),
        await site.post("/api/benchmarks/", {"replay": "sender,whom,what\nann,ben,x\n"}),
        await site.get("/api/transactions/bulk/"),
        await site.get("/api/transactions/?account=1"),
        await site.get("/api/transactions/by-key/?key=k"),
        await site.post("/api/transactions/batch/", [TRANSFER], headers={"Idempotency-Key": "b"}),
        await site.get("/api/transactions/by-key/?key=b"),
    ]
    assert [answer.status for answer in answers] == [202, 503, 202, 422, 400, 400, 400, *[200] * 5]
    assert "columns" in answers[6].json


async def test_a_body_is_required_unless_it_may_be_left_out(document: Any) -> None:
    optional = {
        path
        for path, operations in document["paths"].items()
        for operation in operations.values()
        if not operation.get("requestBody", {"required": True})["required"]
    }
    assert optional == {
        "/api/accounts/",
        "/api/clusters/",
        "/api/clusters/{cluster}/drain/",
        "/api/clusters/{cluster}/fill/",
        "/api/reset/",
    }
