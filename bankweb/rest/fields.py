"""Parses and checks query strings. An error names the invalid parameter. Unknown parameters are refused.

:mod:`bankweb.rest.bodies` checks bodies. :func:`Param.documented` describes parameters for OpenAPI.
"""

import re
from typing import Any, Final, NamedTuple

from django.http import HttpRequest
from drf_spectacular.utils import OpenApiParameter

from bankweb.rest.problems import Problem, brief, invalid

_INTEGER: Final = re.compile(r"-?[0-9]{1,19}", re.ASCII)
_BOOLEANS: Final = {"true": True, "1": True, "false": False, "0": False}
INT64_MAX: Final = 2**63 - 1
TEXT_MAX: Final = 200
INTS_MAX: Final = 1_000


class Param(NamedTuple):
    """A query parameter: an integer, a flag, one or more of ``choices``, or text of up to 200 characters.

    Attributes:
        kind: ``int``, ``bool``, ``str``, ``ints``, ``list`` or ``texts``. ``ints`` are up to 1,000
            comma-separated integers, and a ``list`` is a comma-separated subset of ``choices``. These two
            and ``texts`` may occur several times.
        least: the minimum of an integer, inclusive.
        most: the maximum of an integer, inclusive, or another limit for the length of text.
        choices: the allowed values of a ``str`` or of the items of a ``list``.
    """

    name: str
    kind: str
    text: str
    default: Any = None
    least: int = 0
    most: int = INT64_MAX
    choices: tuple[str, ...] = ()
    is_required: bool = False

    @property
    def _length_max(self) -> int:
        return TEXT_MAX if self.most == INT64_MAX else self.most

    def documented(self) -> OpenApiParameter:
        integer = {"type": "integer", "minimum": self.least, "maximum": self.most}
        text: dict[str, Any] = {"type": "string"}
        text |= {"enum": list(self.choices)} if self.choices else {"maxLength": self._length_max}
        schemas: dict[str, dict[str, Any]] = {
            "int": integer,
            "bool": {"type": "boolean"},
            "str": text,
            "ints": {"type": "array", "items": integer, "minItems": 1, "maxItems": INTS_MAX},
            "list": {"type": "array", "items": text, "minItems": 1},
            "texts": {"type": "array", "items": text},
        }
        schema = schemas[self.kind]
        if schema["type"] == "array":
            details: dict[str, Any] = {"style": "form", "explode": self.kind == "texts"}
        else:
            details = {"default": self.default}
        return OpenApiParameter(
            self.name, schema, required=self.is_required, description=self.text, **details
        )

    def read(self, text: str) -> Any:
        """Parse ``text``, the value of this parameter in a query string."""
        if self.kind == "int":
            return self._read_integer(text)
        if self.kind == "ints":
            if text.count(",") >= INTS_MAX:
                raise invalid(self.name, f"must be at most {INTS_MAX} integers")
            return list(map(self._read_integer, text.split(",")))
        if self.kind == "bool":
            if text not in _BOOLEANS:
                raise invalid(self.name, f"must be true or false, not {brief(text)}")
            return _BOOLEANS[text]
        if self.kind == "list":
            return [self._read_choice(part) for part in text.split(",")]
        assert self.kind in ("str", "texts"), self.kind
        if self.choices:
            return self._read_choice(text)
        if len(text) > self._length_max or "\x00" in text:
            raise invalid(self.name, f"must be text of up to {self._length_max} characters without NUL")
        return text

    def _read_integer(self, text: str) -> int:
        if not _INTEGER.fullmatch(text):
            raise invalid(self.name, f"must be an integer, not {brief(text)}")
        value = int(text)
        if not self.least <= value <= self.most:
            raise invalid(self.name, f"must be {self.least}..{self.most}, not {value}")
        return value

    def _read_choice(self, text: str) -> str:
        if text not in self.choices:
            raise invalid(self.name, f"must be one of {', '.join(self.choices)}, not {brief(text)}")
        return text


def read_query(request: HttpRequest, *params: Param) -> dict[str, Any]:
    values = {param.name: param.default for param in params}
    param_by_name = {param.name: param for param in params}
    for name, raw_values in request.GET.lists() if request.META.get("QUERY_STRING") else ():
        param = param_by_name.get(name)
        if param is None:
            known_names = ", ".join(param_by_name) or "none"
            unquoted_name = brief(name)[1:-1]
            raise invalid(unquoted_name, f"is not a parameter of this address; known: {known_names}")
        if param.kind == "texts":
            values[name] = tuple(map(param.read, raw_values))
        elif param.kind in ("ints", "list"):
            values[name] = param.read(",".join(raw_values))
        elif len(raw_values) != 1:
            raise invalid(name, "occurs more than once")
        else:
            values[name] = param.read(raw_values[0])
    for param in params:
        if param.is_required and param.name not in request.GET:
            raise invalid(param.name, "is missing")
    return values


def require_empty_body(data: bytes) -> None:
    if data.strip() not in (b"", b"{}"):
        raise Problem("invalid", "body: this address takes none", "body")
