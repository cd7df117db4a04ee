"""Records the messages of a Maelstrom run as a trace (docs/trace.md), which the site can play back.

Trace events identify participants by number: the first node is 0, the next 1, and so on. Services and clients
have higher numbers. The topology in the trace's header maps the numbers to names. An event of kind ``mark``
is a caption that is shown during playback.
"""

import time
from bisect import bisect_right
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus.course.maelstrom.network import Message, Observer
from consensus.trace import blocks
from consensus.trace import events as trace
from consensus.wording import printable

FIRST_NON_NODE_NUMBER: Final = 1_000
PARTICIPANTS_MAX: Final = 120
"""Maximum number of participants in a recording. Messages of further clients are left out."""
EVENTS_MAX: Final = 150_000
KIND_MAX: Final = 40
BODY_MAX: Final = 300


class Recording(Observer):
    def __init__(
        self, title: str, nodes: Sequence[str], others: Sequence[str], clock_ns: Callable[[], int]
    ) -> None:
        self._number_by_name = {name: index for index, name in enumerate(nodes)}
        recorded_others = others[: max(0, PARTICIPANTS_MAX - len(nodes))]
        self._number_by_name |= {
            name: FIRST_NON_NODE_NUMBER + index for index, name in enumerate(recorded_others)
        }
        self._clock_ns = clock_ns
        self._t0_us = time.time_ns() // 1_000
        members = list(self._number_by_name.values())
        names = {str(number): name for name, number in self._number_by_name.items()}
        # A trace needs a topology, so all participants form one cluster with a dummy account range.
        topology = {"clusters": [{"id": 1, "nodes": members, "first": 0, "last": 0, "names": names}]}
        self._header = trace.header(run=title, source=trace.JUDGED, t0=self._t0_us, topology=topology)
        self._encoded_events: list[bytes] = []
        """The events as JSON, sorted by time. They get their sequence numbers only in :meth:`write`."""
        self._event_times_us: list[int] = []
        for name in nodes:
            self._add_event("node.up", n=self._number_by_name[name])

    def _add_event(self, kind: str, **fields: Any) -> None:
        self._insert_event({"k": kind, **fields}, self._clock_ns())

    def _insert_event(self, event: trace.TraceEvent, at_ns: int) -> None:
        ts = self._t0_us + at_ns // 1_000
        index = bisect_right(self._event_times_us, ts)
        self._event_times_us.insert(index, ts)
        self._encoded_events.insert(index, msgspec.json.encode({**event, "ts": ts}))

    def _add_message(self, event_kind: str, message: Message, message_type: str, **fields: Any) -> None:
        source, target = self._number_by_name.get(message.src), self._number_by_name.get(message.dest)
        if source is None or target is None or len(self._encoded_events) > EVENTS_MAX:
            return
        if len(self._encoded_events) == EVENTS_MAX:
            self._add_event("mark", text="The messages from here on are not in this recording.")
            return
        body = message.body
        ellipsis = "…" if len(body) > BODY_MAX else ""
        body_text = bytes(body)[:BODY_MAX].decode(errors="replace") + ellipsis
        type_text = printable(message_type)[:KIND_MAX]
        fields |= {"m": type_text, "mid": str(message.id), "bytes": len(body), "body": body_text}
        self._add_event(event_kind, n=source, to=target, **fields)

    # --- callbacks from the network ------------------------------------------------------------

    def sent(self, message: Message, kind: str) -> None:
        self._add_message("msg.send", message, kind)

    def received(self, message: Message, kind: str) -> None:
        self._add_message("msg.recv", message, kind)

    def lost(self, message: Message, kind: str, why: str) -> None:
        self._add_message("msg.drop", message, kind, why=why)

    def link_changed(self, event_kind: str, source: str, target: str) -> None:
        self._add_event(event_kind, a=self._number_by_name[source], b=self._number_by_name[target])

    def node_changed(self, event_kind: str, node: str) -> None:
        self._add_event(event_kind, n=self._number_by_name[node])

    # --- after the run -------------------------------------------------------------------------

    def add_verdict(self, findings: Sequence[tuple[str, int]]) -> None:
        """Add the verdict on the run: one caption for each finding. Playback starts at the first caption.

        A finding is a text and a time in nanoseconds since the start of the run. A time of 0 means now.
        """
        for text, at_ns in findings or [("Nothing wrong was found.", 0)]:
            self._insert_event({"k": "mark", "text": text}, at_ns or self._clock_ns())

    def write(self, path: Path) -> None:
        with path.open("wb") as file, blocks.LineWriter(file) as writer:
            writer.write(msgspec.json.encode(self._header) + b"\n")
            for sequence, line in enumerate(self._encoded_events, 1):
                writer.write(b'{"q":%d,%b\n' % (sequence, line[1:]))  # "q" goes in after the opening brace
