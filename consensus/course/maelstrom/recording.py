"""Records the messages of a Maelstrom run in the bank's trace format, so that the site can play them.

Trace events identify participants by number: n0 is 0, n1 is 1, and so on. Services and clients have higher
numbers. The topology in the header maps the numbers to names.
"""

from __future__ import annotations

import time
from bisect import bisect_right
from collections.abc import Callable, Sequence
from itertools import chain
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus.course.maelstrom.network import Message
from consensus.trace import blocks
from consensus.trace import events as trace

FIRST_NON_NODE_NUMBER: Final = 1_000
"""Numbers of services and clients begin here."""
PARTICIPANTS_MAX: Final = 120
"""Maximum number of participants in a recording. Messages of further clients are left out."""
EVENTS_MAX: Final = 150_000
"""Messages after this many events are not recorded."""
KIND_MAX: Final = 40
BODY_MAX: Final = 300


class Recording:
    """Collects the events of a run.

    Args:
        title: what was run; the recording is named after it.
        nodes, others: names of the nodes, and of services and clients.
        clock_ns: returns the time since the start of the run.
    """

    def __init__(
        self, title: str, nodes: Sequence[str], others: Sequence[str], clock_ns: Callable[[], int]
    ) -> None:
        self._numbers = {name: index for index, name in enumerate(nodes)}
        recorded_others = others[: max(0, PARTICIPANTS_MAX - len(nodes))]
        self._numbers |= {name: FIRST_NON_NODE_NUMBER + index for index, name in enumerate(recorded_others)}
        self._clock_ns = clock_ns
        self._t0_us = time.time_ns() // 1_000
        members = list(self._numbers.values())
        names = {str(number): name for name, number in self._numbers.items()}
        topology = {"clusters": [{"id": 1, "nodes": members, "first": 0, "last": 0, "names": names}]}
        self._header = trace.header(run=title, source=trace.JUDGED, t0=self._t0_us, topology=topology)
        self._lines: list[bytes] = []
        """Events without their sequence numbers, sorted by time."""
        self._times: list[int] = []
        for name in nodes:
            self._add("node.up", n=self._numbers[name])

    def _add(self, kind: str, **fields: Any) -> None:
        self._insert({"k": kind, **fields}, self._clock_ns())

    def _insert(self, event: trace.TraceEvent, at_ns: int) -> None:
        ts = self._t0_us + at_ns // 1_000
        index = bisect_right(self._times, ts)
        self._times.insert(index, ts)
        self._lines.insert(index, msgspec.json.encode({**event, "ts": ts}))

    def _message(self, event: str, message: Message, kind: str, **fields: Any) -> None:
        source, target = self._numbers.get(message.src), self._numbers.get(message.dest)
        if source is None or target is None or len(self._lines) > EVENTS_MAX:
            return
        if len(self._lines) == EVENTS_MAX:
            self._add("mark", text="The messages from here on are not in this recording.")
            return
        body = message.body
        text = bytes(body)[:BODY_MAX].decode(errors="replace") + ("…" if len(body) > BODY_MAX else "")
        fields |= {"m": printable(kind)[:KIND_MAX], "mid": str(message.id), "bytes": len(body), "body": text}
        self._add(event, n=source, to=target, **fields)

    # --- the network's observer ----------------------------------------------------------------

    def sent(self, message: Message, kind: str) -> None:
        self._message("msg.send", message, kind)

    def received(self, message: Message, kind: str) -> None:
        self._message("msg.recv", message, kind)

    def lost(self, message: Message, kind: str, why: str) -> None:
        self._message("msg.drop", message, kind, why=why)

    def cut(self, source: str, target: str) -> None:
        self._add("link.cut", a=self._numbers[source], b=self._numbers[target])

    def healed(self, source: str, target: str) -> None:
        self._add("link.heal", a=self._numbers[source], b=self._numbers[target])

    # --- the end -------------------------------------------------------------------------------

    def judged(self, findings: Sequence[tuple[str, int]]) -> None:
        """Add a caption for each (text, time) finding; time 0 means now. Playback starts at the first one."""
        for text, at_ns in findings or [("Nothing wrong was found.", 0)]:
            self._insert({"k": "mark", "text": text}, at_ns or self._clock_ns())

    def write(self, path: Path) -> None:
        """Write a file that the Recordings page reads.

        Raises:
            OSError: it cannot be written.
        """
        # Insert the sequence number "q" as the first field of each encoded event, right after its "{".
        events = (b'{"q":%d,%b\n' % (sequence, line[1:]) for sequence, line in enumerate(self._lines, 1))
        with path.open("wb") as file:
            # `members` is a generator that writes gzip members as it is consumed.
            for _ in blocks.members(chain([msgspec.json.encode(self._header) + b"\n"], events), file):
                pass


def printable(text: str) -> str:
    """``text`` without control characters."""
    return "".join(char if char.isprintable() else " " for char in text)
