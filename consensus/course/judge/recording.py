"""Records how the judge runs one test set on a student's program, as a trace (docs/trace.md).

Each request is a ``ctl`` event, whose ``args`` say what was asked, what was possible, and the verdict. The
event kind ``mark`` is a caption; it has nothing to do with the marks that a program earns.
"""

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

from consensus.course.judge.answers import VALUES_SHOWN_MAX, Allowed, outcome_of
from consensus.course.judge.marks import SetMarks
from consensus.course.judge.program import Witness, now_us
from consensus.course.judge.protocol import (
    ABORTED,
    Database,
    PrintBalanceAnswer,
    Reply,
    TransferAnswer,
    Views,
)
from consensus.protocol.topology import Topology
from consensus.protocol.types import KEPT_PREFIX
from consensus.trace import events as trace
from consensus.trace.recorder import write_recording
from consensus.wording import printable

EVENTS_MAX: Final = 50_000
"""Beyond this many events, only captions are recorded. A final caption says how many events were left out."""
TEXT_MAX: Final = 600
NAME_MAX: Final = 100
JUDGE_ACTOR: Final = "The judge"
FAULT_EVENTS: Final = {"fail": "node.fail", "recover": "node.recover"}
_SESSION: Final = KEPT_PREFIX.ljust(16, b"\0").hex()
"""The session id of all recorded transfers. Its prefix means that a transaction is traced in full."""


class SetRecording(Witness):
    """The trace events of one set. Each lost mark becomes a caption right after the answer that lost it."""

    def __init__(self, program: str, topology: Topology, live: Iterable[int], marks: SetMarks) -> None:
        self._topology = topology
        self._marks = marks
        self._title = f"Set {marks.number} of {printable(Path(program).name)[:NAME_MAX]}"
        self._began_us = self._last_answer_us = now_us()
        self._events: list[dict[str, Any]] = []
        self._requests: list[dict[str, Any]] = []
        self._left_out_count = self._recorded_lost_count = self._transfer_count = 0
        self._live_nodes = set(live)

    # --- while the set runs -----------------------------------------------

    def on_answer(self, op: str, fields: dict[str, Any], sent_us: int, reply: Reply) -> None:
        self._add_lost_marks()
        self._last_answer_us = now_us()
        if op == "reset" and not reply.error:
            self._start_recording()
        elif op in FAULT_EVENTS and not reply.error:
            self._add_event(FAULT_EVENTS[op], self._last_answer_us, n=fields["node"])
        else:
            if op == "transfer":
                self._add_transfer(fields, sent_us, reply)
            self._add_request(op, fields, sent_us, reply)

    def on_verdict(self, place: str, allowed: Allowed, is_right: bool) -> None:
        request = self._requests[-1]
        request["args"] |= {
            "place": place,
            "possible": allowed.text[:TEXT_MAX],
            "verdict": "right" if is_right else "wrong",
            "holds": _few_values(allowed.holds),
            "may_print": _few_values(allowed.prints),
        }
        if len(self._requests) > 1 and _is_retry(self._requests[-2], request):
            earlier_args = self._requests.pop(-2)["args"]
            request["args"] |= {"tries": earlier_args["tries"] + 1, "sent": earlier_args["sent"]}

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
        outcome = outcome_of(reply) or ABORTED
        why = reply.value.reason if isinstance(reply.value, TransferAnswer) else str(reply)
        latency_ms = round((self._last_answer_us - sent_us) / 1e3, 3)
        result = {"outcome": outcome, "ms": latency_ms, **({"why": why} if why else {})}
        self._add_event("tx.reply", self._last_answer_us, **transfer_fields, **result)

    def _add_request(self, op: str, fields: dict[str, Any], sent_us: int, reply: Reply) -> None:
        accounts = [fields[name] for name in ("from", "to", "account") if name in fields]
        owners = map(self._topology.initial_owner, accounts)
        args = {
            "op": op,
            "accounts": accounts,
            "clusters": [cluster.id if cluster else 0 for cluster in owners],
            "sent": sent_us,
            "tries": 1,
        }
        if op == "transfer":
            args["amount"] = fields["amount"]
        if isinstance(reply.value, PrintBalanceAnswer):
            nodes = reply.value.nodes.keys() & self._topology.nodes.keys()
            args["printed"] = {str(node): str(reply.value.nodes[node])[:NAME_MAX] for node in sorted(nodes)}
        request = {"actor": JUDGE_ACTOR, "cmd": _request_text(op, fields), "result": _answer_text(reply)}
        self._requests.append({"k": "ctl", "ts": self._last_answer_us, **request, "args": args})

    def _add_lost_marks(self) -> None:
        """Add the marks that were lost since the last answer."""
        for lost_mark in self._marks.lost[self._recorded_lost_count :]:
            ts = lost_mark.at_us or self._last_answer_us
            if request := next(
                (request for request in reversed(self._requests) if request["ts"] <= ts), None
            ):
                request["args"] |= {
                    "place": lost_mark.place,
                    "possible": lost_mark.possible,
                    "verdict": "lost",
                }
                ts = request["ts"]
            self._add_event("mark", ts, text=f"Lost mark: {lost_mark}")
        self._recorded_lost_count = len(self._marks.lost)

    def _add_event(self, kind: str, ts: int, **fields: Any) -> None:
        is_caption = kind == "mark"
        if is_caption or len(self._events) < EVENTS_MAX:
            self._events.append({"k": kind, "ts": ts, **fields})
        else:
            self._left_out_count += 1

    # --- afterwards -------------------------------------------------------

    def write(self, path: Path) -> None:
        self._add_lost_marks()
        marks, captions = self._marks, []
        if marks.ended:
            captions.append(f"The set ended early: {marks.ended}")
            captions += (f"Standard error: {line}"[:TEXT_MAX] for line in marks.errors)
        if marks.forfeited:
            captions.append(f"No marks: {marks.forfeited}")
        for text in (*captions, f"{marks.marks} of {marks.of} marks"):
            self._add_event("mark", now_us(), text=text)
        self._left_out_count += len(self._requests[EVENTS_MAX:])
        order = {"ctl": 1, "mark": 2}  # of events at the same instant
        events = self._events + self._requests[:EVENTS_MAX]
        events.sort(key=lambda event: (event["ts"], order.get(event["k"], 0)))
        clusters = trace.plain_topology(self._topology.clusters)
        header = trace.header(run=self._title, source=trace.JUDGED, t0=self._began_us, topology=clusters)
        write_recording(path, header, events, self._left_out_count)


def _is_retry(earlier: dict[str, Any], request: dict[str, Any]) -> bool:
    """Whether a request repeats the one before it, and got the same wrong answer."""
    return (
        all(earlier[name] == request[name] for name in ("cmd", "result"))
        and earlier["args"].get("place") == request["args"]["place"]
        and earlier["args"].get("verdict") == request["args"]["verdict"] == "wrong"
    )


def _few_values(values_by_key: Mapping[int, set[int] | None]) -> dict[str, list[int]]:
    return {
        str(key): sorted(values)
        for key, values in values_by_key.items()
        if values is not None and len(values) <= VALUES_SHOWN_MAX
    }


def _request_text(op: str, fields: dict[str, Any]) -> str:
    if op == "transfer":
        return f"a transfer of {fields['amount']} from {fields['from']} to {fields['to']}"
    if op == "balance":
        return f"the balance of {fields['account']}"
    if op == "print_balance":
        return f"PrintBalance({fields['account']})"
    label_by_op = {"print_db": "PrintDB", "print_view": "PrintView", "reset": "a new bank"}
    return label_by_op.get(op, f"{op} of n{fields.get('node')}")


def _answer_text(reply: Reply) -> str:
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
