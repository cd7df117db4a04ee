"""Arranges the OpenAPI document for ``api_docs.html`` and ``api_route.html``."""

import json
import re
from http import HTTPStatus
from typing import Any, Final, NamedTuple

type Json = dict[str, Any]

JSON_TYPE: Final = "application/json"
_LIMITS: Final = {
    "minimum": "at least {}",
    "maximum": "at most {}",
    "minItems": "{} or more items",
    "maxItems": "up to {} items",
    "maxLength": "up to {} characters",
    "default": "by default {}",
}


class Example(NamedTuple):
    """The route that a chapter of the API's reference shows as its example, and the picture beside it."""

    route_id: str
    title: str
    clusters: int = 1
    arrow: tuple[str, ...] = ()
    down: dict[int, str] | None = None


_EXAMPLES: Final = {
    "Move money": Example("post_transactions", "Send a transfer", arrow=("1", "pays 3", "2")),
    "Break and heal": Example("post_nodes_node_kill", "Kill a node", down={1: "killed"}),
    "Place accounts": Example("post_redistributions", "Redistribute", 2, ("21", "moves", "21")),
    "Measure and test": Example("post_benchmarks", "Run a benchmark", 2, ("A", "how fast?", "B")),
    "Watch and operate": Example("get_recordings", "List recordings"),
}
_LEDGER: Final = (
    "post_accounts",
    "post_transactions",
    "post_transactions_batch",
    "post_transactions_bulk",
    "get_transactions_tx_id",
    "get_transactions_by-key",
    "get_transactions_bulk_bulk_id",
    "get_transactions",
    "get_transactions_committed",
    "get_accounts_account",
    "get_accounts_balances",
    "get_accounts_account_statement",
    "get_accounts_account_statement.csv",
    "get_health_ready",
    "post_reset",
)
"""The operations with which a program uses the bank as its ledger."""


class Field(NamedTuple):
    name: str
    kind: str
    description: str
    is_required: bool
    fields: list[Field]


class Reference:
    def __init__(self, document: Json) -> None:
        self._schemas = document["components"]["schemas"]
        self.routes: dict[str, Json] = {
            operation["operationId"]: {**operation, "method": method.upper(), "path": path}
            for path, operations in document["paths"].items()
            for method, operation in operations.items()
        }
        self._tags = document["tags"]

    def ledger(self) -> list[Json]:
        return [self.routes[route_id] for route_id in _LEDGER]

    def chapters(self) -> list[Json]:
        return [
            {
                "title": title,
                "example": example,
                "route": self.routes[example.route_id],
                "subjects": [self._subject(tag) for tag in self._tags if tag["x-chapter"] == title],
            }
            for title, example in _EXAMPLES.items()
        ]

    def _subject(self, tag: Json) -> Json:
        routes = [route for route in self.routes.values() if tag["name"] in route["tags"]]
        return {**tag, "routes": routes, "methods": list(dict.fromkeys(route["method"] for route in routes))}

    def describe(self, route_id: str) -> Json:
        route = self.routes[route_id]
        content = route.get("requestBody", {}).get("content", {})
        body = content.get(JSON_TYPE, {}).get("schema", {})
        parameters = [{**each, "kind": self._kind(each["schema"])} for each in route.get("parameters", ())]
        fields = [
            Field(
                each["name"],
                f"{each['kind']}, in the {each['in']}",
                each.get("description", ""),
                each.get("required", False),
                [],
            )
            for each in parameters
        ]
        return {
            **route,
            "paragraphs": re.split(r"\n+\* |\n\n", route.get("description", "")),
            "parameters": parameters,
            "fields": self._fields(body) + fields,
            "example": json.dumps(self._example(body)) if JSON_TYPE in content else "",
            "file_types": [media_type for media_type in content if media_type != JSON_TYPE],
            "answers": [self._answer(status, answer) for status, answer in route["responses"].items()],
        }

    def _answer(self, status: str, answer: Json) -> Json:
        content = answer.get("content", {})
        return {
            "status": int(status),
            "words": answer["description"] or HTTPStatus(int(status)).phrase,
            "types": list(content),
            "fields": [field for each in content.values() for field in self._fields(each["schema"])],
        }

    def _resolve(self, schema: Json) -> Json:
        if "$ref" in schema:
            return self._resolve(self._schemas[schema["$ref"].rpartition("/")[2]])
        resolved: Json = {}
        for part in schema.get("allOf", ()):
            resolved |= self._resolve(part)
        return resolved | schema

    def _fields(self, schema: Json) -> list[Field]:
        schema = self._resolve(schema)
        if "oneOf" in schema:
            return [
                Field("", "or" if index else "either", "", True, self._fields(choice))
                for index, choice in enumerate(schema["oneOf"])
            ]
        inner = [schema.get("items"), schema.get("additionalProperties")]
        return [
            Field(
                name,
                self._kind(its),
                its.get("description", ""),
                name in schema.get("required", ()),
                self._fields(its),
            )
            for name, its in schema.get("properties", {}).items()
        ] + [field for part in inner if isinstance(part, dict) for field in self._fields(part)]

    def _kind(self, schema: Json) -> str:
        schema = self._resolve(schema)
        if "enum" in schema:
            kind = " | ".join(json.dumps(choice) for choice in schema["enum"] if choice is not None)
        elif "items" in schema:
            kind = f"[{self._kind(schema['items'])}]"
        else:
            kind = schema.get("type", "any")
        limits = [words.format(json.dumps(schema[key])) for key, words in _LIMITS.items() if key in schema]
        return ", ".join([f"{kind} or null" if schema.get("nullable") else kind, *limits])

    def _example(self, schema: Json) -> Any:
        """Build an example value for ``schema`` from the examples of its fields.

        A field without an example is left out, unless it is required, in which case it is null.
        """
        schema = self._resolve(schema)
        if "example" in schema:
            return schema["example"]
        if "oneOf" in schema:
            return self._example(schema["oneOf"][0])
        if "items" in schema:
            return [self._example(schema["items"])]
        if "properties" not in schema:
            return None
        return {
            name: self._example(its)
            for name, its in schema["properties"].items()
            if "example" in its or name in schema.get("required", ())
        }
