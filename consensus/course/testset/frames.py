"""Cuts test sets into small *frames*, which an event loop can store or receive without pausing for long."""

import gc
from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from consensus import child
from consensus.course.testset.commands import Command
from consensus.course.testset.parser import TestSet, parse

COMMANDS_PER_FRAME: Final = 500


class Frame(msgspec.Struct, array_like=True):
    """One piece of a list of test sets.

    Attributes:
        sets: the sets that begin in this frame, each with an empty list of commands.
        commands: commands to append to the most recent set, which may have begun in an earlier frame.
    """

    sets: list[TestSet] = []
    commands: list[Command] = []


decode: Final = msgspec.msgpack.Decoder(Frame).decode


def tell_frames(data: bytes) -> None:
    """In a child process, parse the file ``data``, and send the parent its frames."""
    gc.disable()  # collecting garbage would waste time, since the process exits soon
    for frame in split_into_frames(parse(data)):
        child.tell(msgspec.msgpack.encode(frame))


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
