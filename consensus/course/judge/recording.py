"""Records how the judge (autograder) runs one test set on a student's program.

The recording is a trace (docs/trace.md), which the site can play back. "Marks" are the points that the
program earns. The trace event of kind ``mark`` is unrelated: it is a caption that is shown during playback.
"""

from __future__ import annotations

import gzip
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus.course.judge.marks import SetMarks
from consensus.course.judge.protocol import (
    ABORTED,
    LATE,
    MALFORMED,
    UNKNOWN,
    Database,
    Reply,
    TransferAnswer,
    Views,
)
from consensus.course.judge.witness import Witness, now_us
from consensus.protocol.topology import Topology
from consensus.protocol.types import KEPT_PREFIX
from consensus.trace import events as trace

EVENTS_MAX: Final = 50_000
"""Beyond this many events, only captions are recorded. A final caption says how many events were left out."""
TEXT_MAX: Final = 600
"""Maximum number of characters recorded of an answer or of a line of standard error."""
NAME_MAX: Final = 100
"""Maximum length of the program's name in the title of the recording."""
JUDGE_ACTOR: Final = "The judge"
FAULT_EVENTS: Final = {"fail": "node.fail", "recover": "node.recover"}
"""The kind of trace event for each request that takes a node down or brings it back."""
_SESSION: Final = KEPT_PREFIX.ljust(16, b"\0").hex()
"""The session id of all recorded transfers. Its prefix means that a transaction is traced in full."""
_encode: Final = msgspec.json.Encoder().encode


class SetRecording(Witness):
    """Collects the trace events of one test set while it runs.

    Args:
        program: the program's display name.
        topology: the clusters and accounts of the bank that the program runs.
        live: the nodes that are up at first.
        marks: the set's score so far. Each lost mark becomes a caption right after the answer that lost it.
    """

    def __init__(self, program: str, topology: Topology, live: Iterable[int], marks: SetMarks) -> None:
        self._topology = topology
        self._marks = marks
        program_name = "".join(char if char.isprintable() else " " for char in Path(program).name)
        self._title = f"Set {marks.number} of {program_name[:NAME_MAX]}"
        self._began_us = self._last_answer_us = now_us()
        self._events: list[dict[str, Any]] = []
        self._left_out_count = self._recorded_lost_count = self._transfer_count = 0
        self._live_nodes = set(live)

    # --- while the set runs -----------------------------------------------

    def on_answer(self, op: str, fields: dict[str, Any], sent_us: int, reply: Reply) -> None:
        self._add_lost_marks()
        is_concurrent = sent_us < self._last_answer_us
        self._last_answer_us = now_us()
        if op == "reset" and not reply.error:
            self._start_recording()
        elif op == "transfer":
            self._add_transfer(fields, sent_us, reply)
        elif op in FAULT_EVENTS and not reply.error:
            self._add_event(FAULT_EVENTS[op], self._last_answer_us, n=fields["node"])
        else:
            # A request that overlapped an earlier one is shown with its latency.
            latency_ms = (self._last_answer_us - sent_us) / 1e3
            latency_text = f" (after {latency_ms:.1f} ms)" if is_concurrent else ""
            self._add_request(_request_text(op, fields), f"{_answer_text(reply)}{latency_text}")

    def on_process(self, kind: str, node: int) -> None:
        why = {"node.down": "the judge killed its process", "node.up": "its process resumes"}.get(kind)
        self._add_event(kind, now_us(), n=node, **({"why": why} if why else {}))

    def _start_recording(self) -> None:
        """Start the recording after the reset, so that the bank's startup time is left out."""
        self._began_us = self._last_answer_us
        states = {
            str(node): {"state": "up" if node in self._live_nodes else "failed"}
            for node in self._topology.nodes
        }
        # An "agg" event reports the status of the nodes. With n=0, it comes from no particular node.
        self._add_event("agg", self._began_us, n=0, window=0, nodes=states)

    def _add_transfer(self, fields: dict[str, Any], sent_us: int, reply: Reply) -> None:
        self._transfer_count += 1
        cluster = self._topology.initial_owner(fields["from"])
        transfer_fields = {
            "tx": f"{_SESSION}-{self._transfer_count}",
            "from": fields["from"],
            "to": fields["to"],
            "amt": fields["amount"],
            **({"cl": cluster.id} if cluster else {}),
        }
        self._add_event("tx.submit", sent_us, **transfer_fields)
        outcome: str
        if isinstance(reply.value, TransferAnswer):
            outcome, why = reply.value.result, reply.value.reason or ""
        elif reply.error in (LATE, MALFORMED):
            outcome, why = UNKNOWN, str(reply)
        else:
            outcome, why = ABORTED, str(reply)
        latency_ms = round((self._last_answer_us - sent_us) / 1e3, 3)
        self._add_event(
            "tx.reply",
            self._last_answer_us,
            **transfer_fields,
            outcome=outcome,
            ms=latency_ms,
            **({"why": why} if why else {}),
        )

    def _add_request(self, request: str, answer: str) -> None:
        """Record a request and its answer as a ``ctl`` (control) event. Consecutive repeats are merged."""
        event = {"actor": JUDGE_ACTOR, "cmd": request, "result": answer}
        previous_event = self._events[-1] if self._events else {}
        is_repeat = event.items() <= previous_event.items()
        if is_repeat:
            previous_event["ts"] = self._last_answer_us
        else:
            self._add_event("ctl", self._last_answer_us, **event)

    def _add_lost_marks(self) -> None:
        """Add the marks that were lost since the last answer."""
        for lost_mark in self._marks.lost[self._recorded_lost_count :]:
            self._add_event("mark", lost_mark.at_us or self._last_answer_us, text=f"Lost mark: {lost_mark}")
        self._recorded_lost_count = len(self._marks.lost)

    def _add_event(self, kind: str, ts: int, **fields: Any) -> None:
        is_caption = kind == "mark"
        if is_caption or len(self._events) < EVENTS_MAX:
            self._events.append({"k": kind, "ts": ts, **fields})
        else:
            self._left_out_count += 1

    # --- afterwards -------------------------------------------------------

    def write(self, path: Path) -> None:
        """Write the recording, gzipped, with the result of the set at its end.

        Raises:
            OSError: the file cannot be written.
        """
        self._add_lost_marks()
        early_end_reason = self._marks.ended
        if early_end_reason:
            self._add_event("mark", now_us(), text=f"The set ended early: {early_end_reason}")
            for line in self._marks.errors:
                self._add_event("mark", now_us(), text=f"Standard error: {line}"[:TEXT_MAX])
        score, full_score = self._marks.marks, self._marks.of
        self._add_event("mark", now_us(), text=f"{score} of {full_score} marks")
        events = sorted(self._events, key=lambda event: event["ts"])
        if self._left_out_count:
            text = f"{self._left_out_count:,} further events are left out"
            events.append({"k": "mark", "ts": now_us(), "text": text})
        clusters = trace.plain_topology(self._topology.clusters)
        header = trace.header(run=self._title, source=trace.JUDGED, t0=self._began_us, topology=clusters)
        numbering = trace.Numbering()
        with gzip.open(path, "wb", compresslevel=6) as file:
            file.write(_encode(header) + b"\n")
            for event in events:
                file.write(_encode(numbering.number(event)) + b"\n")


def _request_text(op: str, fields: dict[str, Any]) -> str:
    """Format a request for display."""
    if op == "balance":
        return f"the balance of {fields['account']}"
    if op == "print_balance":
        return f"PrintBalance({fields['account']})"
    label_by_op = {"print_db": "PrintDB", "print_view": "PrintView", "reset": "a new bank"}
    return label_by_op.get(op, f"{op} of n{fields.get('node')}")


def _answer_text(reply: Reply) -> str:
    """Format an answer for display, truncating it if it is long."""
    text = str(reply)
    if isinstance(reply.value, Database):
        node_texts = []
        for node, changed_balances in sorted(reply.value.nodes.items()):
            balances = ", ".join(
                f"{account} : {balance}" for account, balance in sorted(changed_balances.items())
            )
            node_texts.append(f"n{node} has {balances or 'no change'}")
        text = "; ".join(node_texts)
    elif isinstance(reply.value, Views):
        text = ", ".join(
            f"n{view.leader} leads cluster {view.cluster} (ballot {view.ballot})"
            for view in reply.value.views
        )
    return text if len(text) <= TEXT_MAX else f"{text[:TEXT_MAX]}…"
