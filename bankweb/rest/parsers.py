"""Reads request bodies of bounded size, and decodes strict JSON."""

import io
import json
import math
from typing import IO, Any, Final, cast

import msgspec
from django.conf import settings
from django.core.exceptions import RequestDataTooBig
from django.http import HttpRequest, UnreadablePostError

from bankweb.rest.problems import Problem
from consensus.files import strict_json

MEDIA_TYPE = "application/json"
DIGITS_MAX: Final = 400
"""Integers with this many digits or more are decoded as infinity, which no field accepts."""


def read_json(request: HttpRequest) -> Any:
    if request.content_type != MEDIA_TYPE:
        raise Problem("unsupported_media_type", f"send the body as {MEDIA_TYPE}", "Content-Type")
    return decode(read_bytes(request))


def read_bytes(request: HttpRequest) -> bytes:
    try:
        body: bytes = request.body
    except RequestDataTooBig:
        raise too_large(settings.BODY_BYTES_MAX) from None
    except UnreadablePostError as error:
        raise Problem("malformed", "the body is incomplete") from error
    if len(body) > settings.BODY_BYTES_MAX:
        raise too_large(settings.BODY_BYTES_MAX)
    return body


def too_large(most: int) -> Problem:
    return Problem("too_large", f"a body may have {most} bytes")


class _BodyReader(io.RawIOBase):
    """The body of a request as a file. A large body stays on disk and is never in memory as a whole."""

    def __init__(self, request: HttpRequest) -> None:
        self._request = request

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        chunk = self._request.read(len(buffer))
        buffer[: len(chunk)] = chunk
        return len(chunk)


def body_file(request: HttpRequest) -> IO[bytes]:
    """The body of ``request`` as a file. It can be read only once. Reading blocks, so do it in a thread."""
    return cast("IO[bytes]", io.BufferedReader(_BodyReader(request)))


def decode(data: bytes) -> Any:
    """Decode strict JSON: no NaN, no lone surrogates, no repeated key, nothing after the value."""
    try:
        return strict_json.decode(data)
    except msgspec.ValidationError:
        # The JSON is valid, but a number is out of range. Decode it with the standard library, so that
        # validation can name the field that holds the number.
        try:
            return json.loads(data, parse_int=_parse_integer, parse_constant=_refuse_constant)
        except ValueError as error:
            raise Problem("malformed", f"the body is not JSON: {error}") from error
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise Problem("malformed", f"the body is not JSON: {error}") from error


def _parse_integer(digits: str) -> float:
    return int(digits) if len(digits) < DIGITS_MAX else math.inf


def _refuse_constant(constant: str) -> None:
    raise Problem("malformed", f"the body is not JSON: {constant}")
