"""REST bodies as msgspec structs, which define validation, JSON encoding and the OpenAPI schema.

Each app has its structs in ``schemas.py``. :func:`read_body` reads and checks a request body.
A view returns the struct of its response. :func:`bankweb.rest.schema.documented` describes both.
"""

import datetime
import re
from collections.abc import Iterable
from typing import Annotated, Any, Final

import msgspec
from django.http import HttpRequest
from msgspec import Meta, Struct, inspect

from bankweb.rest.parsers import read_json
from bankweb.rest.problems import Problem, brief, invalid

type Document = dict[str, Any]
"""A JSON object whose members vary."""
type Time = Annotated[datetime.datetime, Meta(tz=True)]
type IsoTime = Annotated[str, Meta(extra_json_schema={"format": "date-time"})]
"""A time as the text that ``isoformat()`` writes. UTC is ``+00:00`` here, but ``Z`` in a :data:`Time`."""
type Ballot = Annotated[list[int], Meta(min_length=2, max_length=2, extra_json_schema={"example": [1, 1]})]
"""A Paxos ballot: ``[round, node]``."""

BY_NAME: Final[dict[str, type[Body]]] = {}
"""All structs by name; the OpenAPI document uses the same names."""

_ERROR_PATH: Final = re.compile(r" - at `\$([^`]*)`\Z")
"""Matches the path at the end of a msgspec error message, such as ``.items[3].sender``."""
_ERROR_PATH_PART: Final = re.compile(r"\.(\w+)|\[(\d+)\]", re.ASCII)
"""Matches one part of the path in a msgspec error message: ``.name`` or ``[index]``."""


def about(text: str) -> Meta:
    return Meta(description=text)


class Body(Struct, kw_only=True):
    """A JSON object in a response. Later releases may add members."""

    def __init_subclass__(cls, **config: Any) -> None:
        super().__init_subclass__(**config)
        registered_class = BY_NAME.setdefault(cls.__name__, cls)
        if registered_class.__module__ != cls.__module__:
            raise TypeError(
                f"{cls.__module__} and {registered_class.__module__} both define a REST body {cls.__name__}"
            )


class RequestBody(Body, kw_only=True, forbid_unknown_fields=True):
    """A JSON object in a request. Unknown members are refused."""


class Page[Item: Body](Body):
    """The base of a page of results (see :mod:`bankweb.rest.cursors`)."""

    results: list[Item]
    next: Annotated[str | None, about("Address of the next page; null at the end.")]


class Answer[Item: Body](Struct, frozen=True):
    """A response that needs a status or headers, or whose ``body`` has already been encoded as JSON."""

    body: Item | bytes
    status: int = 200
    headers: dict[str, str] = {}


class OneOf:
    """A body of several possible kinds, told apart by their first field.

    Each kind is a struct. A body matches a kind if it contains that kind's first field. If several kinds
    match, the last of them is used. If none matches, ``kinds[0]`` is used.

    ``name`` is the name of this union in the OpenAPI document.
    """

    def __init__(self, name: str, *kinds: type[Body]) -> None:
        self.name = name
        self.kinds = kinds
        self._first_fields_and_kinds = [(kind.__struct_encode_fields__[0], kind) for kind in reversed(kinds)]

    def checked(self, value: Any, where: str = "") -> Any:
        if type(value) is dict:
            for first_field, kind in self._first_fields_and_kinds:
                if first_field in value:
                    return checked(value, kind, where)
        return checked(value, self.kinds[0], where)


def example(value: Any) -> Meta:
    return Meta(extra_json_schema={"example": value})


def allowed_values(values: Iterable[str]) -> Meta:
    """Annotate a string in a response with its allowed values, for the ``enum`` of the OpenAPI document."""
    return Meta(extra_json_schema={"enum": list(values)})


def read_body[BodyType](request: HttpRequest, kind: type[BodyType]) -> BodyType:
    return checked(read_json(request), kind)


def members(body: Body) -> dict[str, Any]:
    by_name: dict[str, Any] = msgspec.to_builtins(body)
    return by_name


def checked[BodyType](value: Any, kind: type[BodyType], where: str = "") -> BodyType:
    """Validate decoded JSON and convert it to the type ``kind``.

    ``where`` is the path of ``value`` in the request, for error messages. It is "" for the whole body.
    """
    try:
        return msgspec.convert(value, kind)
    except msgspec.ValidationError as error:
        raise _to_problem(str(error), value, kind, where) from None


def _to_problem(message: str, value: Any, kind: Any, where: str) -> Problem:
    """Convert a msgspec error to a problem. The error's ``message`` ends with the path of the bad value."""
    path_match = _ERROR_PATH.search(message)
    path = path_match[1] if path_match else ""
    expected_type = _unwrap_type(inspect.type_info(kind))
    # Follow the path to the bad value and to the type that it should have.
    for name, index in _ERROR_PATH_PART.findall(path):
        value = value[name or int(index)]
        expected_type = _unwrap_type(_member_type(expected_type, name))
    field = f"{where}{path}" if where else path.removeprefix(".")
    if not isinstance(expected_type, inspect.StructType) or type(value) is not dict:
        return invalid(field or "body", f"must be {_describe_type(expected_type)}, not {brief(value)}")
    # The value is an object, as expected, so one of its members is unknown or missing.
    prefix = f"{field}." if field else ""
    member_by_name = {member.encode_name: member for member in expected_type.fields}
    if unknown_names := value.keys() - member_by_name.keys():
        unquoted_name = brief(min(unknown_names))[1:-1]
        return invalid(
            f"{prefix}{unquoted_name}", f"is unknown; known are {', '.join(sorted(member_by_name))}"
        )
    missing_name = next(
        name for name, member in member_by_name.items() if member.required and name not in value
    )
    return invalid(f"{prefix}{missing_name}", "is missing")


def _member_type(type_info: inspect.Type, name: str) -> inspect.Type:
    if isinstance(type_info, inspect.StructType):
        return next(member.type for member in type_info.fields if member.encode_name == name)
    assert isinstance(type_info, inspect.ListType), type_info
    return type_info.item_type


def _unwrap_type(type_info: inspect.Type) -> inspect.Type:
    if isinstance(type_info, inspect.Metadata):
        return _unwrap_type(type_info.type)
    if isinstance(type_info, inspect.UnionType):
        return _unwrap_type(
            next(option for option in type_info.types if not isinstance(option, inspect.NoneType))
        )
    return type_info


def _describe_type(type_info: inspect.Type) -> str:
    match type_info:
        case inspect.IntType():
            return f"an integer{_range_text(type_info.ge, type_info.le)}"
        case inspect.FloatType():
            return f"a number{_range_text(type_info.ge, type_info.le)}"
        case inspect.BoolType():
            return "true or false"
        case inspect.StrType():
            return (
                "text"
                if type_info.max_length is None
                else f"text of at most {type_info.max_length} characters"
            )
        case inspect.LiteralType():
            return f"one of {', '.join(map(str, type_info.values))}"
        case inspect.ListType(min_length=None, max_length=None):
            return "a list"
        case inspect.ListType():
            return f"a list of{_range_text(type_info.min_length or 0, type_info.max_length)} items"
    return "an object"


def _range_text(minimum: float | None, maximum: float | None) -> str:
    if minimum is None:
        return ""
    return f" of at least {minimum}" if maximum is None else f" {minimum}..{maximum}"
