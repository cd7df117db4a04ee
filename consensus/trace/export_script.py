"""Exports users' transfers and commands as a ``bankshell`` script, as REST requests, or as a test set.

``bankshell`` is the bank's interactive shell. An export of a trace recording contains:

* The transfers that people made through forms, single requests and the shell. Their session ids start with
  ``KEPT_PREFIX``, which makes the nodes trace all of them rather than a sample.
* The operator commands that succeeded, such as failing a node, cutting a link or resetting the bank.

Only REST can send a transaction with more than two legs. The other formats name it in a comment.

It omits reads and conditions, which are not traced. It also omits the transfers of benchmarks, experiments
and background traffic. :mod:`consensus.trace.events` explains the fields of events.
"""

import json
import shlex
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from consensus.protocol.faults import NODE_ACTIONS, OUTAGES
from consensus.protocol.types import KEPT_PREFIX
from consensus.trace.copy_on_write import State
from consensus.trace.events import TraceError, TraceEvent
from consensus.trace.schema import Arguments, mismatch
from consensus.wording import printable

_USER_TX_PREFIX: Final = KEPT_PREFIX.hex()
"""A transaction id starts with its session id in hex, so the ids of users' transfers start with this."""
_NODE_COMMANDS: Final = tuple(NODE_ACTIONS)
_EXPORTED_COMMANDS: Final = (*_NODE_COMMANDS, "link", "heal", "reset")
_NODE_DOWN_COMMANDS: Final = frozenset(OUTAGES)


class Act(NamedTuple):
    """A user's action: a transfer or a command.

    ``name`` is "transfer", "legs" for any other transaction, or the name of the command.
    """

    ts: int
    name: str
    args: dict[str, Any]


def acts(events: Iterable[TraceEvent]) -> Iterator[Act]:
    exported_tx_ids: set[str] = set()
    for event in events:
        if (
            event["k"] == "tx.submit"
            and event["tx"].startswith(_USER_TX_PREFIX)
            and "bulk" not in event  # the event has only its first transfer
            and event["tx"] not in exported_tx_ids
        ):
            exported_tx_ids.add(event["tx"])
            yield _transaction_act(event)
        elif event["k"] == "ctl" and event["cmd"] in _EXPORTED_COMMANDS and event.get("result") == "ok":
            yield Act(event["ts"], event["cmd"], _validated_arguments(event))


def _transaction_act(event: TraceEvent) -> Act:
    """The action for a transaction's event. Raises TraceError if the event's legs are malformed.

    The legs decide whether it is a transfer, since ``from``, ``to`` and ``amt`` only summarize them.
    """
    transfer = {name: event[name] for name in ("from", "to", "amt")}
    flat_legs = event.get("legs") or []
    if len(flat_legs) % 2 or any(type(value) is not int for value in flat_legs):
        raise TraceError(f"event {event['q']}: the transaction cannot be copied: legs: must be integer pairs")
    legs = [flat_legs[i : i + 2] for i in range(0, len(flat_legs), 2)]
    transfer_legs = [[transfer["from"], -transfer["amt"]], [transfer["to"], transfer["amt"]]]
    if not legs or sorted(legs) == sorted(transfer_legs):
        return Act(event["ts"], "transfer", transfer)
    return Act(event["ts"], "legs", {"legs": legs})


def _left_out_comment(act: Act) -> str:
    """The comment for a transaction that a format cannot express. It has no commas, to stay one CSV cell."""
    legs = " ".join(f"{account}:{delta:+}" for account, delta in act.args["legs"])
    return f"# left out because only the REST export can send its legs: {legs}"


def _validated_arguments(event: TraceEvent) -> dict[str, Any]:
    """Validate and return a command's arguments.

    The recording may have been uploaded to an earlier release, which did not validate arguments on upload.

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


def _title_comment(header: dict[str, Any]) -> str:
    run_name = printable(header["run"])
    return f"# {run_name}, {datetime.fromtimestamp(header['t0'] / 1e6, UTC):%Y-%m-%d %H:%M:%S} UTC\n"


def shell(header: dict[str, Any], state: State, events: Iterable[TraceEvent]) -> Iterator[str]:
    """Yield a script for ``bankshell``.

    Commands that the shell lacks become comments.

    Raises:
        TraceError: there is nothing to export.
    """
    is_empty = True
    for act in acts(events):
        if is_empty:
            yield _title_comment(header) + "# flush resets the balances first\nflush\n"
        is_empty = False
        args = act.args
        if act.name == "transfer":
            line = f"send {args['from']} {args['to']} {args['amt']}"
        elif act.name == "legs":
            line = _left_out_comment(act)
        elif act.name in ("fail", "recover"):
            line = f"{act.name} {args['node']}"
        elif act.name == "reset":
            line = "flush"
        else:
            path, _ = _single_request(act)
            line = f"# over REST only: {path}"
        yield f"{line}  # {_time_text(act.ts)}\n"
    if is_empty:
        raise _nothing_to_export()


def _single_request(act: Act) -> tuple[str, dict[str, Any] | None]:
    if act.name == "transfer":
        sender, receiver, amount = (act.args[name] for name in ("from", "to", "amt"))
        return "transactions/", {"sender": sender, "receiver": receiver, "amount": amount}
    if act.name == "legs":
        return "transactions/", act.args
    if act.name in _NODE_COMMANDS:
        return f"nodes/{act.args['node']}/{act.name}/", None
    path_by_command = {"heal": "faults/heal/", "reset": "reset/", "link": "links/"}
    return path_by_command[act.name], None


def rest(header: dict[str, Any], state: State, events: Iterable[TraceEvent]) -> Iterator[str]:
    """Yield a shell script of REST requests, with the original pauses between them.

    The script skips the pauses if it is run with the environment variable ``PACE=0``.

    Raises:
        TraceError: there is nothing to export.
    """
    previous_ts: int | None = None
    for act in acts(events):
        if previous_ts is None:
            yield "#!/bin/sh\n" + _title_comment(header) + _REST_PREAMBLE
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
        return [_single_request(act)]
    # A field that is left out would heal the link, so even unknown ones are copied.
    rest_names = {"source": "from", "target": "to"}
    return [
        ("links/", {rest_names.get(name, name): value for name, value in link.items()})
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

    Each set lists the nodes that were up at its start. The format has only two node commands, F (fail) and
    R (recover). So ``kill`` and ``pause`` become F, ``restart`` and ``resume`` become R, and ``heal`` becomes
    an R for each node that is down. Link faults are left out, because the format has none.

    Raises:
        TraceError: there is nothing to export.
    """
    nodes = [node for cluster in header["topology"]["clusters"] for node in cluster["nodes"]]
    down_nodes = {int(key) for key, node in state["nodes"].items() if node["up"] not in ("up", "unknown")}
    set_number = 1
    live_cell = _live_nodes_cell(nodes, down_nodes)
    command_cells: list[str] = []
    comments: list[str] = []
    for act in acts(events):
        if act.name == "reset":
            if command_cells:
                yield from _set_lines(set_number, live_cell, command_cells)
                set_number, command_cells = set_number + 1, []
            live_cell = _live_nodes_cell(nodes, down_nodes)
        elif act.name == "transfer":
            command_cells.append(f'"({act.args["from"]}, {act.args["to"]}, {act.args["amt"]})"')
        elif act.name == "legs":
            comments.append(f"{_left_out_comment(act)} at {_time_text(act.ts)},,\n")
        elif act.name == "heal":
            command_cells += [f"R(n{node})" for node in sorted(down_nodes)]
            down_nodes.clear()
        elif act.name in _NODE_COMMANDS:
            node = act.args["node"]
            if act.name in _NODE_DOWN_COMMANDS:
                command_cells.append(f"F(n{node})")
                down_nodes.add(node)
            else:
                command_cells.append(f"R(n{node})")
                down_nodes.discard(node)
    if command_cells:
        yield from _set_lines(set_number, live_cell, command_cells)
    elif comments and set_number == 1:
        raise TraceError("a test set holds only transfers between two accounts; export this section as rest")
    elif set_number == 1:
        raise _nothing_to_export()
    yield from comments


testset.__test__ = False  # type: ignore[attr-defined]  # for pytest: this is not a test


def _live_nodes_cell(nodes: list[int], down_nodes: set[int]) -> str:
    names = ", ".join(f"n{node}" for node in nodes if node not in down_nodes)
    return f'"[{names}]"'


def _set_lines(set_number: int, live_cell: str, command_cells: list[str]) -> Iterator[str]:
    if set_number == 1:
        yield "Set Number,Transactions,Live Nodes\n"
    yield f"{set_number},{command_cells[0]},{live_cell}\n"
    yield from (f",{cell},\n" for cell in command_cells[1:])
