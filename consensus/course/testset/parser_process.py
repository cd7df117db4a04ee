"""Parses a file of test sets in a separate process: ``python -m consensus.course.testset.parser_process``.

The process reads the file from stdin and writes its sets to stdout, in frames of a few hundred commands.
Small frames let the caller decode the result without blocking its event loop for long. Each frame is
preceded by its length, and a length of 0 marks the end.
"""

import gc
import sys
from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from consensus.course.testset.commands import Command
from consensus.course.testset.errors import FaultError
from consensus.course.testset.parser import TestSet, parse

COMMANDS_PER_FRAME: Final = 500
LENGTH_BYTES: Final = 4


class Frame(msgspec.Struct, array_like=True):
    """One piece of the parser's result.

    Attributes:
        sets: the sets that begin in this frame, each with an empty list of commands.
        commands: commands to append to the most recent set, which may have begun in an earlier frame.
        fault: the (line, column, cause) of the error, if the file is invalid.
    """

    sets: list[TestSet] = []
    commands: list[Command] = []
    fault: tuple[int, int, str] | None = None


decode: Final = msgspec.msgpack.Decoder(Frame).decode
_encode: Final = msgspec.msgpack.Encoder().encode


def main() -> None:
    gc.disable()  # collecting garbage would waste time, since the process exits soon
    for frame in _parse_into_frames(sys.stdin.buffer.read()):
        body = _encode(frame)
        sys.stdout.buffer.write(len(body).to_bytes(LENGTH_BYTES) + body)
    sys.stdout.buffer.write(bytes(LENGTH_BYTES))  # the end marker: a length of 0


def _parse_into_frames(data: bytes) -> Iterable[Frame]:
    try:
        return split_into_frames(parse(data))
    except FaultError as error:
        return [Frame(fault=(error.line, error.column, error.cause))]


def split_into_frames(sets: Iterable[TestSet]) -> Iterator[Frame]:
    unsent_sets: list[TestSet] = []
    for test_set in sets:
        unsent_sets.append(msgspec.structs.replace(test_set, commands=[]))
        commands = test_set.commands
        # A set with commands ends the frame. So does a long series of sets without commands.
        if commands or len(unsent_sets) == COMMANDS_PER_FRAME:
            yield Frame(unsent_sets, commands[:COMMANDS_PER_FRAME])
            unsent_sets = []
            for start in range(COMMANDS_PER_FRAME, len(commands), COMMANDS_PER_FRAME):
                yield Frame([], commands[start : start + COMMANDS_PER_FRAME])
    yield Frame(unsent_sets)


def append_frame(sets: list[TestSet], frame: Frame) -> None:
    sets += frame.sets
    if frame.commands:
        sets[-1].commands.extend(frame.commands)


if __name__ == "__main__":
    main()
