"""The OpenAPI document: how views describe themselves, and how structs become schemas."""

import re
from collections.abc import Callable, Sequence
from typing import Any, Final, Literal, get_args, get_origin, get_type_hints

import msgspec
from drf_spectacular.extensions import OpenApiSerializerExtension
from drf_spectacular.openapi import AutoSchema
from drf_spectacular.utils import OpenApiParameter, OpenApiResponse, extend_schema

from bankweb.rest.bodies import BY_NAME, Answer, Body, OneOf
from bankweb.rest.fields import Param
from bankweb.rest.problems import CONTENT_TYPE, KINDS, ProblemDocument

type Direction = Literal["request", "response"]


# Statuses that every endpoint can return: a malformed query or header, no token, no permission.
_COMMON_ERRORS: Final = (400, 401, 403)
_OPTIONAL_BODY: Final = "x-optional-body"


class BankSchema(AutoSchema):
    """Groups operations by the first part of their path, and names them by method and path."""

    def get_operation_id(self) -> str:
        parts = [part.strip("{}") for part in self.path.removeprefix("/api/").split("/") if part]
        return "_".join((self.method.lower(), *parts))

    def get_tags(self) -> list[str]:
        return [re.sub(r"^/api/", "", self.path).split("/")[0]]


class _BodyExtension(OpenApiSerializerExtension):
    target_class = msgspec.Struct
    match_subclasses = True

    def get_name(self, auto_schema: AutoSchema, direction: Direction) -> str:
        return str(self.target.__name__)

    def map_serializer(self, auto_schema: AutoSchema, direction: Direction) -> dict[str, Any]:
        suffix = "Request" if direction == "request" else ""
        template = f"#/components/schemas/{{name}}{suffix}"
        _, schemas = msgspec.json.schema_components([self.target], ref_template=template)
        # Register the nested structs as components too.
        for name in schemas.keys() - {self.target.__name__}:
            auto_schema.resolve_serializer(BY_NAME[name], direction)
        schema: dict[str, Any] = to_openapi(schemas[self.target.__name__])
        return schema


class _OneOfExtension(OpenApiSerializerExtension):
    target_class = OneOf

    def get_name(self, auto_schema: AutoSchema, direction: Direction) -> str:
        return str(self.target.name)

    def map_serializer(self, auto_schema: AutoSchema, direction: Direction) -> dict[str, Any]:
        return {"oneOf": [auto_schema.resolve_serializer(kind, direction).ref for kind in self.target.kinds]}


def to_openapi(schema: dict[str, Any]) -> dict[str, Any]:
    """Convert a JSON schema from msgspec to OpenAPI 3.0, which has no type "null"."""
    # Drop the title, which repeats the name. Also drop a default of null, which "nullable" already implies.
    schema = {key: value for key, value in schema.items() if key != "title" and value is not None}
    if "properties" in schema:
        schema["properties"] = {name: to_openapi(part) for name, part in schema["properties"].items()}
    for name in ("items", "additionalProperties"):
        if isinstance(schema.get(name), dict):
            schema[name] = to_openapi(schema[name])
    if "enum" in schema:
        schema.setdefault("type", "string")
    # OpenAPI 3.0 ignores the siblings of a $ref, so move the reference into an allOf.
    if "$ref" in schema and len(schema) > 1:
        schema["allOf"] = [{"$ref": schema.pop("$ref")}]
    # msgspec writes an optional type as anyOf [type, null]. OpenAPI 3.0 marks the type as nullable instead.
    if "anyOf" in schema:
        (non_null,) = (to_openapi(part) for part in schema.pop("anyOf") if part != {"type": "null"})
        non_null = {"allOf": [non_null]} if "$ref" in non_null else non_null
        schema = {"nullable": True, **non_null, **schema}
        if "enum" in schema:
            schema["enum"] = [*schema["enum"], None]
    return schema


def _returned_struct(handler: Callable[..., Any]) -> type[Body]:
    returned = get_type_hints(handler)["return"]
    (struct,) = get_args(returned) if get_origin(returned) is Answer else (returned,)
    if not issubclass(struct, Body):
        raise TypeError(f"{handler.__qualname__} must return a Body, or an Answer with one")
    return struct


def documented[View: Callable[..., Any]](
    summary: str,
    ok: dict[Any, Any] | None = None,
    *,
    body: Any = None,
    is_body_optional: bool = False,
    params: Sequence[Param | OpenApiParameter] = (),
    errors: Sequence[int] = (),
    statuses: Sequence[int] = (200,),
) -> Callable[[View], View]:
    """Describe a handler for the schema, and for :class:`BankView`, which refuses what is not described.

    Args:
        summary: one sentence; the handler's docstring has the details.
        ok: for a handler that sends a file, a dict in the format of ``extend_schema(responses=…)``. Otherwise
            the response is the struct that the handler returns, so that mypy checks what is declared.
        body: the struct of the request body; None if the request has no body.
        is_body_optional: whether the handler also takes a request without one.
        params: query parameters and headers.
        errors: the error statuses that the handler can return, in addition to 400, 401 and 403. With 503,
            which says that nothing was done, a handler that changes something can also return 504.
        statuses: the statuses with which that struct is sent.
    """
    error_statuses = {*_COMMON_ERRORS, *errors}
    if body is not None:
        error_statuses |= {413, 415}  # too large, wrong content type
    parameters = [param.documented() if isinstance(param, Param) else param for param in params]

    def decorate(handler: View) -> View:
        responses: dict[Any, Any] = dict(ok or dict.fromkeys(statuses, _returned_struct(handler)))
        may_be_unconfirmed = 503 in errors and handler.__name__ != "get"
        for status in sorted(error_statuses | ({504} if may_be_unconfirmed else set())):
            titles = "; ".join(kind.title for kind in KINDS.values() if kind.status == status)
            responses[status, CONTENT_TYPE] = OpenApiResponse(ProblemDocument, titles)
        describe = extend_schema(
            summary=summary,
            request=body,
            responses=responses,
            parameters=parameters,
            extensions={_OPTIONAL_BODY: True} if is_body_optional else None,
        )
        vars(handler)["has_query"] = any(isinstance(param, Param) for param in params)
        vars(handler)["has_body"] = body is not None
        described: View = describe(handler)
        return described

    return decorate


def mark_required_bodies(result: dict[str, Any], **_: Any) -> dict[str, Any]:
    """Postprocessing for drf-spectacular: a body is required unless :func:`documented` says otherwise."""
    for operations in result["paths"].values():
        for operation in operations.values():
            if "requestBody" in operation:
                operation["requestBody"]["required"] = not operation.pop(_OPTIONAL_BODY, False)
    return result
