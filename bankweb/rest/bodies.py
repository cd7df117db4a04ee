"""REST bodies as msgspec structs, which define validation, JSON encoding and the OpenAPI schema.

Each app has its structs in ``schemas.py``. :func:`read_body` reads and checks a request body.
:func:`bankweb.rest.views.answer` encodes a response. :func:`bankweb.rest.schema.documented` describes both.
"""

from __future__ import annotations

import datetime
import re
from collections.abc import Iterable
from typing import Annotated, Any, Final, TypeVar

import msgspec
from django.http import HttpRequest
from msgspec import Meta, Struct, inspect

from bankweb.rest.parsers import read_json
from bankweb.rest.problems import Problem, brief, invalid

Kind = TypeVar("Kind")
Document = dict[str, Any]
"""A JSON object whose members vary."""
Time = Annotated[datetime.datetime, Meta(tz=True)]
Ballot = Annotated[list[int], Meta(min_length=2, max_length=2, extra_json_schema={"example": [1, 1]})]
"""``[round, node]``."""

BY_NAME: Final[dict[str, type[Body]]] = {}
"""All structs by name; the OpenAPI document uses the same names."""

_PATH: Final = re.compile(r" - at `\$([^`]*)`\Z")
"""Matches the path at the end of a msgspec error message, such as ``.items[3].sender``."""
_PATH_PART: Final = re.compile(r"\.(\w+)|\[(\d+)\]", re.ASCII)
"""Matches one part of that path: a member name or a list index."""


class Body(Struct, kw_only=True):
    """A JSON object in a response. Later releases may add members."""

    def __init_subclass__(cls, **config: Any) -> None:
        super().__init_subclass__(**config)
        other = BY_NAME.setdefault(cls.__name__, cls)
        if other.__module__ != cls.__module__:
            raise TypeError(f"{cls.__module__} and {other.__module__} both define a REST body {cls.__name__}")


class RequestBody(Body, kw_only=True, forbid_unknown_fields=True):
    """A JSON object in a request. Unknown members are refused."""


class OneOf:
    """A request body of several possible kinds, told apart by their first field.

    A body matches a kind if it contains that kind's first field. If several kinds match, the last one is
    used. If none matches, the first one is used. ``name`` is the name of this union in the OpenAPI document.
    """

    def __init__(self, name: str, *kinds: type[RequestBody]) -> None:
        self.name = name
        self.kinds = kinds
        self._by_first_field = [(kind.__struct_encode_fields__[0], kind) for kind in reversed(kinds)]

    def checked(self, value: Any, where: str = "") -> Any:
        """Check ``value`` as one of the kinds; see the function :func:`checked`."""
        if type(value) is dict:
            for name, kind in self._by_first_field:
                if name in value:
                    return checked(value, kind, where)
        return checked(value, self.kinds[0], where)


def about(text: str) -> Meta:
    """The description of a member in the OpenAPI document."""
    return Meta(description=text)


def example(value: Any) -> Meta:
    """An example of a member in the OpenAPI document."""
    return Meta(extra_json_schema={"example": value})


def words(values: Iterable[str]) -> Meta:
    """Annotate a string in a response with its allowed values, for the ``enum`` of the OpenAPI document."""
    return Meta(extra_json_schema={"enum": list(values)})


def page_of(item: type[Body]) -> Any:
    """Create the struct for a page of ``item`` results (see :mod:`bankweb.rest.cursors`)."""
    next_url = Annotated[str | None, about("Address of the next page; null at the end.")]
    fields: Any = [("results", list.__class_getitem__(item)), ("next", next_url)]
    return msgspec.defstruct(f"{item.__name__}Page", fields, bases=(Body,), module=item.__module__)


def read_body(request: HttpRequest, kind: type[Kind]) -> Kind:
    """Read and check the JSON body of ``request``.

    Raises:
        Problem: wrong content type (415), too large (413), not JSON or not valid (400).
    """
    return checked(read_json(request), kind)


def members(body: Body) -> dict[str, Any]:
    """The members of a body that are set, by name."""
    by_name: dict[str, Any] = msgspec.to_builtins(body)
    return by_name


def checked(value: Any, kind: type[Kind], where: str = "") -> Kind:
    """Validate decoded JSON and convert it to ``kind``.

    ``where`` is the path of ``value`` in the request, for error messages. It is "" for the whole body.

    Raises:
        Problem: a field is wrong, missing or unknown (400).
    """
    try:
        return msgspec.convert(value, kind)
    except msgspec.ValidationError as error:
        raise _problem(str(error), value, kind, where) from None


def _problem(message: str, value: Any, kind: Any, where: str) -> Problem:
    """Convert a msgspec error to a problem. The error's ``message`` ends with the path of the bad value."""
    path_match = _PATH.search(message)
    path = path_match[1] if path_match else ""
    expected = _unwrapped(inspect.type_info(kind))
    for name, index in _PATH_PART.findall(path):
        value = value[name or int(index)]
        expected = _unwrapped(_member_type(expected, name))
    field = f"{where}{path}" if where else path.removeprefix(".")
    if not isinstance(expected, inspect.StructType) or type(value) is not dict:
        return invalid(field or "body", f"must be {_describe_type(expected)}, not {brief(value)}")
    prefix = f"{field}." if field else ""
    known = {member.encode_name: member for member in expected.fields}
    if unknown := value.keys() - known.keys():
        name = brief(min(unknown))[1:-1]  # without the quotes
        return invalid(f"{prefix}{name}", f"is unknown; known are {', '.join(sorted(known))}")
    name = next(name for name, member in known.items() if member.required and name not in value)
    return invalid(f"{prefix}{name}", "is missing")


def _member_type(kind: inspect.Type, name: str) -> inspect.Type:
    """The type of the member ``name`` of a struct, or of the items of a list."""
    if isinstance(kind, inspect.StructType):
        return next(member.type for member in kind.fields if member.encode_name == name)
    assert isinstance(kind, inspect.ListType), kind
    return kind.item_type


def _unwrapped(kind: inspect.Type) -> inspect.Type:
    """Strip the metadata from a type, and the null from an optional type."""
    if isinstance(kind, inspect.Metadata):
        return _unwrapped(kind.type)
    if isinstance(kind, inspect.UnionType):
        return _unwrapped(next(option for option in kind.types if not isinstance(option, inspect.NoneType)))
    return kind


def _describe_type(kind: inspect.Type) -> str:
    """Describe the values that ``kind`` allows, for an error message."""
    match kind:
        case inspect.IntType():
            return f"an integer{_range_text(kind.ge, kind.le)}"
        case inspect.FloatType():
            return f"a number{_range_text(kind.ge, kind.le)}"
        case inspect.BoolType():
            return "true or false"
        case inspect.StrType():
            return "text" if kind.max_length is None else f"text of at most {kind.max_length} characters"
        case inspect.LiteralType():
            return f"one of {', '.join(map(str, kind.values))}"
        case inspect.ListType(min_length=None, max_length=None):
            return "a list"
        case inspect.ListType():
            return f"a list of{_range_text(kind.min_length or 0, kind.max_length)} items"
    return "an object"


def _range_text(least: float | None, most: float | None) -> str:
    if least is None:
        return ""
    return f" of at least {least}" if most is None else f" {least}..{most}"
