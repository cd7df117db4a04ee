"""Formerly ``bankweb.rest.serializers``. Converts structs to DRF serializers and to schemas."""

from __future__ import annotations

import functools
from typing import Any, Final

import msgspec
from django.http import HttpRequest
from msgspec import inspect
from rest_framework import serializers

from bankweb.rest.bodies import Body
from bankweb.rest.cursors import next_url
from bankweb.rest.schema import to_openapi

_FIELD_BY_TYPE: Final[dict[type[inspect.Type], type[serializers.Field]]] = {
    inspect.BoolType: serializers.BooleanField,
    inspect.IntType: serializers.IntegerField,
    inspect.FloatType: serializers.FloatField,
    inspect.DateTimeType: serializers.DateTimeField,
}


class BallotField(serializers.ListField):
    """``[round, node]``."""

    child = serializers.IntegerField()


class DocumentField(serializers.DictField):
    """A JSON object whose members vary."""


def page_of(item: type[serializers.Serializer]) -> type[serializers.Serializer]:
    """A serializer for a page of ``item`` results."""
    fields = {"results": item(many=True), "next": serializers.CharField(allow_null=True)}
    return type(
        f"{item.__name__.removesuffix('Serializer')}PageSerializer", (serializers.Serializer,), fields
    )


def page_body(request: HttpRequest, results: list[Any], cursor: int | None = None) -> dict[str, Any]:
    return {"results": results, "next": next_url(request, cursor)}


@functools.cache
def serializer_of(body: type[Body]) -> type[serializers.Serializer]:
    """A serializer with one field for each member of ``body``."""
    struct = inspect.type_info(body)
    assert isinstance(struct, inspect.StructType)
    fields = {member.encode_name: _field(member.type, required=member.required) for member in struct.fields}
    return type(f"{body.__name__}Serializer", (serializers.Serializer,), fields)


def _field(kind: inspect.Type, **options: Any) -> serializers.Field:
    match kind:
        case inspect.Metadata(extra_json_schema={"format": "date-time"}):
            return serializers.DateTimeField(**options)
        case inspect.Metadata():
            description = (kind.extra_json_schema or {}).get("description")
            return _field(kind.type, **{"help_text": description, **options})
        case inspect.UnionType():
            (non_null,) = (option for option in kind.types if not isinstance(option, inspect.NoneType))
            return _field(non_null, allow_null=True, **options)
        case inspect.StructType():
            return serializer_of(kind.cls)(**options)
        case inspect.ListType():
            return serializers.ListField(child=_field(kind.item_type), **options)
        case inspect.LiteralType():
            return serializers.ChoiceField(choices=kind.values, **options)
        case inspect.StrType():
            return serializers.CharField(allow_blank=True, **options)
    return _FIELD_BY_TYPE.get(type(kind), serializers.JSONField)(**options)


def schema_of(body: type[Body]) -> dict[str, Any]:
    """The OpenAPI schema of a body that contains no other struct."""
    _, schema_by_name = msgspec.json.schema_components([body])
    (schema,) = schema_by_name.values()
    return to_openapi(schema)


def choices_of(body: type[Body], member: str) -> tuple[str, ...]:
    """The values that a member of ``body`` may have."""
    field = serializer_of(body)().fields[member]
    assert isinstance(field, serializers.ChoiceField)
    return tuple(field.choices)
