"""Validates an uploaded trace recording line by line, before any other code reads it."""

from collections.abc import Iterator
from typing import IO, Any, Final

import msgspec

from consensus.files import NoTextError, strict_json
from consensus.files.text import json_lines
from consensus.trace import fold as folding
from consensus.trace.copy_on_write import State
from consensus.trace.events import SCHEMA_VERSION, SOURCES, TraceError, is_newer
from consensus.trace.recorder import KEYFRAME_EVENTS
from consensus.trace.schema import Header, mismatch, problems
from consensus.trace.schema_state import Keyframe

PLAIN_BYTES_MAX: Final = 2 << 30
"""Maximum uncompressed size of a recording. It exceeds the largest recording that the site writes."""
LINE_BYTES_MAX: Final = 1 << 20
NODES_MAX: Final = 180


def plain_lines(file: IO[bytes]) -> Iterator[str]:
    try:
        yield from json_lines(file, LINE_BYTES_MAX + len("\n"), PLAIN_BYTES_MAX)
    except NoTextError as error:
        raise TraceError(f"the file {error}") from error


def validate_recording(file: IO[bytes]) -> Iterator[dict[str, Any]]:
    """Validate a recording, which may be compressed, and yield its header, events and keyframes.

    The file's keyframes are not trusted. They are replaced by new ones computed from its events, so that a
    seek cannot show a false state. The exception is a *truncated* recording, whose beginning was deleted. It
    keeps its first keyframe, because the events from which to compute that keyframe are missing.

    Raises:
        TraceError: a line does not conform to schema v1; the message names the line and the field.
    """
    lines = enumerate(plain_lines(file), 1)
    header = _read_header(lines)
    yield header
    state: State = folding.begin(header)
    expects_first_keyframe = header["truncated"]
    last_order_number = events_since_keyframe = 0
    for line_number, json_object in _decode_objects(lines):
        if "v" in json_object:  # a repeated header
            if any(json_object.get(key) != header.get(key) for key in ("v", "run")):
                raise TraceError(
                    f"line {line_number}: v: an event has no such field, and a file holds one run"
                )
            continue
        if "state" in json_object:  # a keyframe
            if "k" in json_object:
                raise TraceError(f"line {line_number}: state: an event has no such field")
            if expects_first_keyframe:
                _check_keyframe(line_number, json_object)
                state, expects_first_keyframe = json_object["state"], False
                yield json_object
            continue
        expects_first_keyframe = False
        errors = problems(json_object)
        order_number: Any = json_object.get("q")
        if type(order_number) is not int or order_number <= last_order_number:
            errors.append(f"q: must be an integer above {last_order_number}")
        if errors:
            raise TraceError(f"line {line_number}: {'; '.join(errors)}")
        try:
            state = folding.fold(state, json_object)
        except (KeyError, TypeError, ValueError, AttributeError, IndexError) as error:
            raise TraceError(
                f"line {line_number}: {json_object['k']} has a field that cannot be read: {error!r}"
            ) from error
        last_order_number = int(order_number)
        yield json_object
        events_since_keyframe += 1
        if events_since_keyframe == KEYFRAME_EVENTS:
            events_since_keyframe = 0
            yield {"q": last_order_number, "ts": state["ts"], "state": state}


def _check_keyframe(line_number: int, keyframe: dict[str, Any]) -> None:
    errors = mismatch(keyframe, Keyframe)
    if not errors:
        for event in keyframe["state"]["feed"]:
            errors += problems(event)
    if errors:
        raise TraceError(f"line {line_number}: {'; '.join(errors)}")


def _decode_objects(lines: Iterator[tuple[int, str]]) -> Iterator[tuple[int, dict[str, Any]]]:
    for line_number, line in lines:
        if not line.strip():
            continue
        try:
            json_object = strict_json.decode(line)
        except msgspec.DecodeError as error:
            raise TraceError(f"line {line_number}: not JSON: {error}") from error
        if type(json_object) is not dict:
            raise TraceError(f"line {line_number}: not an object")
        yield line_number, json_object


def _read_header(lines: Iterator[tuple[int, str]]) -> dict[str, Any]:
    first_object = next(_decode_objects(lines), None)
    if first_object is None:
        raise TraceError("the file is empty")
    _, header = first_object
    if is_newer(header):
        raise TraceError(f"line 1: v: must be {SCHEMA_VERSION}; a newer release has written this recording")
    if header.get("v") != SCHEMA_VERSION:
        raise TraceError(f"line 1: v: must be {SCHEMA_VERSION}")
    errors = mismatch(header, Header)
    if errors:
        raise TraceError(f"line 1: {errors[0]}")
    if header["src"] not in SOURCES:
        raise TraceError(f"line 1: src: must be one of {', '.join(SOURCES)}")
    if sum(len(cluster["nodes"]) for cluster in header["topology"]["clusters"]) > NODES_MAX:
        raise TraceError(f"line 1: topology: more than {NODES_MAX} nodes")
    return header
