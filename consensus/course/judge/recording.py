"""Records the judge's run of a test set in the trace format (docs/trace.md), so that the site can play it."""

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
    Transferred,
    Views,
)
from consensus.course.judge.witness import Witness, now_us
from consensus.protocol.topology import Topology
from consensus.protocol.types import KEPT_PREFIX
from consensus.trace import events as trace

EVENTS_MAX: Final = 50_000
"""Maximum number of events.

After that, only captions, such as those for lost marks, are recorded. A final event says how many were left
out.
"""
TEXT_MAX: Final = 600
NAME_MAX: Final = 100
JUDGE_ACTOR: Final = "The judge"
FAULT_EVENTS: Final = {"fail": "node.fail", "recover": "node.recover"}
_SESSION: Final = KEPT_PREFIX.ljust(16, b"\0").hex()
"""The session id of all recorded transfers. Its prefix marks a transaction as traced in full."""
_encode: Final = msgspec.json.Encoder().encode


class SetRecording(Witness):
    """The events of one set, run on a program that acts as a bank with ``topology``.

    Args:
        program: the program's display name.
        live: the nodes that are up at first.
        marks: the set's marks; each lost mark becomes an event right after the answer that lost it.
    """

    def __init__(self, program: str, topology: Topology, live: Iterable[int], marks: SetMarks) -> None:
        self._topology = topology
        self._marks = marks
        name = "".join(char if char.isprintable() else " " for char in Path(program).name)[:NAME_MAX]
        self._title = f"Set {marks.number} of {name}"
        self._began_us = self._last_answer_us = now_us()
        self._events: list[dict[str, Any]] = []
        self._left_out_count = self._lost_marks_added = self._transfer_count = 0
        self._live = set(live)

    # --- while the set runs -----------------------------------------------

    def on_answer(self, op: str, fields: dict[str, Any], sent_us: int, reply: Reply) -> None:
        self._add_lost_marks()
        is_concurrent = sent_us < self._last_answer_us
        self._last_answer_us = now_us()
        if op == "reset" and not reply.error:
            self._start()
        elif op == "transfer":
            self._transfer(fields, sent_us, reply)
        elif op in FAULT_EVENTS and not reply.error:
            self._add(FAULT_EVENTS[op], self._last_answer_us, n=fields["node"])
        else:
            waited = f" (after {(self._last_answer_us - sent_us) / 1e3:.1f} ms)" if is_concurrent else ""
            self._add_request(_request_text(op, fields), f"{_answer_text(reply)}{waited}")

    def on_process(self, kind: str, node: int) -> None:
        why = {"node.down": "the judge killed its process", "node.up": "its process resumes"}.get(kind)
        self._add(kind, now_us(), n=node, **({"why": why} if why else {}))

    def _start(self) -> None:
        """Start the recording after the reset, so that the bank's startup time is left out."""
        self._began_us = self._last_answer_us
        states = {
            str(node): {"state": "up" if node in self._live else "failed"} for node in self._topology.nodes
        }
        self._add("agg", self._began_us, n=0, window=0, nodes=states)

    def _transfer(self, fields: dict[str, Any], sent_us: int, reply: Reply) -> None:
        self._transfer_count += 1
        cluster = self._topology.home(fields["from"])
        tx_fields = {
            "tx": f"{_SESSION}-{self._transfer_count}",
            "from": fields["from"],
            "to": fields["to"],
            "amt": fields["amount"],
            **({"cl": cluster.id} if cluster else {}),
        }
        self._add("tx.submit", sent_us, **tx_fields)
        outcome: str
        if isinstance(reply.value, Transferred):
            outcome, why = reply.value.result, reply.value.reason or ""
        elif reply.error in (LATE, MALFORMED):
            outcome, why = UNKNOWN, str(reply)
        else:
            outcome, why = ABORTED, str(reply)
        ms = round((self._last_answer_us - sent_us) / 1e3, 3)
        self._add(
            "tx.reply",
            self._last_answer_us,
            **tx_fields,
            outcome=outcome,
            ms=ms,
            **({"why": why} if why else {}),
        )

    def _add_request(self, request: str, answer: str) -> None:
        """Record a request from the judge; consecutive repeats with the same answer are merged."""
        event = {"actor": JUDGE_ACTOR, "cmd": request, "result": answer}
        last = self._events[-1] if self._events else {}
        if event.items() <= last.items():
            last["ts"] = self._last_answer_us
        else:
            self._add("ctl", self._last_answer_us, **event)

    def _add_lost_marks(self) -> None:
        """Add the marks that were lost since the last answer."""
        for lost in self._marks.lost[self._lost_marks_added :]:
            self._add("mark", lost.at_us or self._last_answer_us, text=f"Lost mark: {lost}")
        self._lost_marks_added = len(self._marks.lost)

    def _add(self, kind: str, ts: int, **fields: Any) -> None:
        # In a trace, an event of kind "mark" is a caption; it has nothing to do with a set's marks.
        if kind == "mark" or len(self._events) < EVENTS_MAX:
            self._events.append({"k": kind, "ts": ts, **fields})
        else:
            self._left_out_count += 1

    # --- afterwards -------------------------------------------------------

    def write(self, path: Path) -> None:
        """Write the recording, gzipped, with the result of the set at its end.

        Raises:
            OSError: it cannot be written.
        """
        self._add_lost_marks()
        if self._marks.ended:
            self._add("mark", now_us(), text=f"The set ended early: {self._marks.ended}")
            for line in self._marks.errors:
                self._add("mark", now_us(), text=f"Standard error: {line}"[:TEXT_MAX])
        self._add("mark", now_us(), text=f"{self._marks.marks} of {self._marks.of} marks")
        events = sorted(self._events, key=lambda event: event["ts"])
        if self._left_out_count:
            text = f"{self._left_out_count:,} further events are left out"
            events.append({"k": "mark", "ts": now_us(), "text": text})
        clusters = trace.plain_topology(self._topology.clusters)
        head = trace.header(run=self._title, source=trace.JUDGED, t0=self._began_us, topology=clusters)
        numbering = trace.Numbering()
        with gzip.open(path, "wb", compresslevel=6) as file:
            file.write(_encode(head) + b"\n")
            for event in events:
                file.write(_encode(numbering.number(event)) + b"\n")


def _request_text(op: str, fields: dict[str, Any]) -> str:
    """Format a request for display."""
    if op == "balance":
        return f"the balance of {fields['account']}"
    if op == "print_balance":
        return f"PrintBalance({fields['account']})"
    names = {"print_db": "PrintDB", "print_view": "PrintView", "reset": "a new bank"}
    return names.get(op, f"{op} of n{fields.get('node')}")


def _answer_text(reply: Reply) -> str:
    """Format an answer for display, truncating it if it is long."""
    text = str(reply)
    if isinstance(reply.value, Database):
        per_node = []
        for node, changed in sorted(reply.value.nodes.items()):
            balances = ", ".join(f"{account} : {balance}" for account, balance in sorted(changed.items()))
            per_node.append(f"n{node} has {balances or 'no change'}")
        text = "; ".join(per_node)
    elif isinstance(reply.value, Views):
        text = ", ".join(
            f"n{view.leader} leads cluster {view.cluster} (ballot {view.ballot})"
            for view in reply.value.views
        )
    return text if len(text) <= TEXT_MAX else f"{text[:TEXT_MAX]}…"
