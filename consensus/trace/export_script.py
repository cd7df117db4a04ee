"""Exports users' transfers and commands as a ``bankshell`` script, as REST requests, or as a test set.

The export contains the transfers that people made through forms, single requests and the shell. Their session
ids start with ``KEPT_PREFIX``, so they are always traced. The export also contains the operator commands that
succeeded, such as failing a node, cutting a link or resetting the bank. It omits reads, which are not traced,
and the transfers of benchmarks, experiments and background traffic.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from consensus.protocol.types import KEPT_PREFIX
from consensus.trace.copy_on_write import State
from consensus.trace.events import TraceError, TraceEvent
from consensus.trace.schema import Arguments, mismatch

_KEPT_HEX: Final = KEPT_PREFIX.hex()
_NODE_COMMANDS: Final = ("fail", "recover", "kill", "restart", "pause", "resume")
_EXPORTED_COMMANDS: Final = (*_NODE_COMMANDS, "link", "heal", "reset")
_NODE_DOWN_COMMANDS: Final = frozenset(("fail", "kill", "pause"))
"""Commands that become F (fail) in a test set. The other node commands become R (recover)."""


class Act(NamedTuple):
    """A transfer or a command. ``name`` is "transfer" or the command; ``args`` are copied from the event."""

    ts: int
    name: str
    args: dict[str, Any]


def acts(events: Iterable[TraceEvent]) -> Iterator[Act]:
    """Users' transfers and commands, in order, without retries."""
    seen: set[str] = set()
    for event in events:
        if event["k"] == "tx.submit" and event["tx"].startswith(_KEPT_HEX) and event["tx"] not in seen:
            seen.add(event["tx"])
            yield Act(event["ts"], "transfer", {name: event[name] for name in ("from", "to", "amt")})
        elif event["k"] == "ctl" and event["cmd"] in _EXPORTED_COMMANDS and event.get("result") == "ok":
            yield Act(event["ts"], event["cmd"], _arguments(event))


def _arguments(event: TraceEvent) -> dict[str, Any]:
    """Validate and return a command's arguments.

    This is needed because earlier releases did not validate them when a recording was uploaded.

    Raises:
        TraceError: the arguments are invalid.
    """
    args: dict[str, Any] = event.get("args", {})
    errors = mismatch(args, Arguments)
    if not errors:
        if event["cmd"] in _NODE_COMMANDS and "node" not in args:
            errors = ["node: missing"]
        elif event["cmd"] == "link" and "links" not in args:
            errors = ["links: missing"]
    if errors:
        raise TraceError(f"event {event['q']}: {event['cmd']} cannot be copied: {errors[0]}")
    return args


def _nothing_to_export() -> TraceError:
    return TraceError("this section has no transfers or commands from users, so there is nothing to copy")


def _time_text(ts: int) -> str:
    return f"{datetime.fromtimestamp(ts / 1e6, UTC):%H:%M:%S.%f}"[:-3]  # milliseconds, not microseconds


def _title(header: dict[str, Any]) -> str:
    """A comment with the run's name, always on one line."""
    run = "".join(char if char.isprintable() else " " for char in header["run"])
    return f"# {run}, {datetime.fromtimestamp(header['t0'] / 1e6, UTC):%Y-%m-%d %H:%M:%S} UTC\n"


def shell(header: dict[str, Any], state: State, events: Iterable[TraceEvent]) -> Iterator[str]:
    """Yield a script for ``bankshell``.

    Commands that the shell lacks become comments.

    Raises:
        TraceError: there is nothing to export.
    """
    empty = True
    for act in acts(events):
        if empty:
            yield _title(header) + "# flush resets the balances first\nflush\n"
        empty = False
        args = act.args
        if act.name == "transfer":
            line = f"send {args['from']} {args['to']} {args['amt']}"
        elif act.name in ("fail", "recover"):
            line = f"{act.name} {args['node']}"
        elif act.name == "reset":
            line = "flush"
        else:
            line = f"# over REST only: {_request(act)[0]}"
        yield f"{line}  # {_time_text(act.ts)}\n"
    if empty:
        raise _nothing_to_export()


def _request(act: Act) -> tuple[str, dict[str, Any] | None]:
    """The request for an act: its path below ``/api/`` and its body."""
    if act.name == "transfer":
        sender, receiver, amount = (act.args[name] for name in ("from", "to", "amt"))
        return "transactions/", {"sender": sender, "receiver": receiver, "amount": amount}
    if act.name in _NODE_COMMANDS:
        return f"nodes/{act.args['node']}/{act.name}/", None
    return {"heal": "faults/heal/", "reset": "reset/", "link": "links/"}[act.name], None


def rest(header: dict[str, Any], state: State, events: Iterable[TraceEvent]) -> Iterator[str]:
    """Yield a shell script of REST requests, with the original pauses between them unless ``PACE=0``.

    Raises:
        TraceError: there is nothing to export.
    """
    previous_ts: int | None = None
    for act in acts(events):
        if previous_ts is None:
            yield "#!/bin/sh\n" + _title(header) + _REST_PREAMBLE
            previous_ts = act.ts
        if act.ts > previous_ts:
            yield f"wait_for {(act.ts - previous_ts) / 1e6:.3f}\n"
        previous_ts = act.ts
        for path, body in _requests(act):
            arguments = [path] if body is None else [path, json.dumps(body)]
            yield f"post {shlex.join(arguments)}  # {_time_text(act.ts)}\n"
    if previous_ts is None:
        raise _nothing_to_export()


def _requests(act: Act) -> list[tuple[str, dict[str, Any] | None]]:
    if act.name != "link":
        return [_request(act)]
    return [
        (
            "links/",
            {
                "from": link["source"],
                "to": link["target"],
                **{name: link[name] for name in ("cut", "delay_ms", "loss") if name in link},
            },
        )
        for link in act.args["links"]
    ]


_REST_PREAMBLE: Final = """\
# SITE: where the site is; TOKEN: its token; PACE=0: no pauses
: "${SITE:?}" "${TOKEN:?}"
post() {
  curl -sS -X POST "$SITE/api/$1" -H "Authorization: Token $TOKEN" \\
    -H 'Content-Type: application/json' ${2:+-d "$2"}
  echo
}
wait_for() { [ "${PACE:-1}" = 0 ] || sleep "$1"; }
"""


def testset(header: dict[str, Any], state: State, events: Iterable[TraceEvent]) -> Iterator[str]:
    """Yield a CSV file in the course's test set format, starting a new set at each reset of the bank.

    Each set lists the nodes that were up at its start. Kill and pause become F (fail), restart and resume
    become R (recover), and heal becomes an R for each node that is down. Test sets have no link faults.

    Raises:
        TraceError: there is nothing to export.
    """
    nodes = [node for cluster in header["topology"]["clusters"] for node in cluster["nodes"]]
    down = {int(key) for key, node in state["nodes"].items() if node["up"] not in ("up", "unknown")}
    set_number = 1
    live_cell = _live_nodes_cell(nodes, down)
    rows: list[str] = []
    wrote_a_set = False
    for act in acts(events):
        if act.name == "reset":
            if rows:
                yield from _set_lines(set_number, live_cell, rows, header_row=not wrote_a_set)
                wrote_a_set, set_number, rows = True, set_number + 1, []
            live_cell = _live_nodes_cell(nodes, down)
        elif act.name == "transfer":
            rows.append(f'"({act.args["from"]}, {act.args["to"]}, {act.args["amt"]})"')
        elif act.name == "heal":
            rows += [f"R(n{node})" for node in sorted(down)]
            down.clear()
        elif act.name in _NODE_COMMANDS:
            node = act.args["node"]
            if act.name in _NODE_DOWN_COMMANDS:
                rows.append(f"F(n{node})")
                down.add(node)
            else:
                rows.append(f"R(n{node})")
                down.discard(node)
    if rows:
        yield from _set_lines(set_number, live_cell, rows, header_row=not wrote_a_set)
    elif not wrote_a_set:
        raise _nothing_to_export()


testset.__test__ = False  # type: ignore[attr-defined]  # for pytest: this is not a test


def _live_nodes_cell(nodes: list[int], down: set[int]) -> str:
    names = ", ".join(f"n{node}" for node in nodes if node not in down)
    return f'"[{names}]"'


def _set_lines(number: int, live: str, rows: list[str], *, header_row: bool) -> Iterator[str]:
    if header_row:
        yield "Set Number,Transactions,Live Nodes\n"
    yield f"{number},{rows[0]},{live}\n"
    yield from (f",{row},\n" for row in rows[1:])
