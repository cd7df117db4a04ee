"""The commands that operators and the site send to a node: names, arguments and replies.

A node executes them even while it simulates a failure. Every reply is a JSON-like document; a refusal is
``{"error": sentence}`` with ``ok`` false. docs/protocol/operator-commands.md describes them.

Each ``_Args`` subclass below holds the arguments of a command. An audit *cut* is a numbered, consistent
snapshot across all clusters. A *part* is one step of a redistribution plan: accounts that migrate together.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from typing import Annotated, Any, Final

import msgspec

from consensus.core.bank import audit
from consensus.core.replica import inspect, inspect_moves
from consensus.core.step_io import Move
from consensus.net.wire import Wire
from consensus.node.access_stats import ROWS_MAX
from consensus.node.operator_actions import CommandError, OperatorActions
from consensus.protocol import codec
from consensus.protocol.faults import LINK_ARGUMENTS, LinkFault, Tampering
from consensus.protocol.messages.control import Command, CommandReply
from consensus.protocol.types import NodeId

HOLD_MS_MAX: Final = 60_000
"""Maximum time to suspend elections, in case the operator never resumes them."""

REPLY_BYTES_MAX: Final = codec.FRAME_BYTES_MAX - 1_024
_log = logging.getLogger(__name__)

Count = Annotated[int, msgspec.Meta(ge=0)]


class _Args(msgspec.Struct, forbid_unknown_fields=True):
    """No arguments."""


class _AllowFormation(_Args):
    process: str


class _Hold(_Args):
    span_ms: Annotated[float, msgspec.Meta(ge=0, le=HOLD_MS_MAX)]


class _Reset(_Args):
    incarnation: Annotated[int, msgspec.Meta(ge=1, lt=2**53)]
    hold_ms: Annotated[float, msgspec.Meta(ge=0, le=HOLD_MS_MAX)] = 0.0


class _Link(LinkFault, frozen=True, kw_only=True):
    to: NodeId

    @property
    def fault(self) -> LinkFault:
        return LinkFault(*(getattr(self, argument.name) for argument in LINK_ARGUMENTS))


class _Watch(_Args):
    hz: Annotated[float, msgspec.Meta(ge=0)] = 1.0
    level: Annotated[int, msgspec.Meta(ge=0, le=2)] = 0


class _Accounts(_Args):
    ids: Annotated[list[Count], msgspec.Meta(max_length=inspect.ACCOUNTS_MAX)] | None = None
    after: Count = 0
    limit: Annotated[int, msgspec.Meta(ge=1, le=inspect.ACCOUNTS_MAX)] = 1_000
    changed: bool = False


class _Summary(_Args, rename={"first": "from", "last": "to"}):
    first: Count
    last: Count


class _Log(_Args):
    after: Count = 0
    limit: Annotated[int, msgspec.Meta(ge=1, le=inspect.LOG_MAX)] = 100


class _Hash(_Args):
    slot: Count = 0


class _Restore(_Args):
    incarnation: Annotated[int, msgspec.Meta(ge=2, lt=2**53)]
    index: Count
    last: bool
    rows: bytes


class _Cut(_Args):
    number: Annotated[int, msgspec.Meta(ge=1, lt=2**53)]


class _CutAccounts(_Cut):
    after: Count = 0
    limit: Annotated[int, msgspec.Meta(ge=1, le=inspect.ACCOUNTS_MAX)] = 1_000


class _Snapshot(_Args):
    number: Count


class _SnapshotRows(_Args):
    index: Count


class _Outcomes(_Args):
    txs: list[Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{32}-[0-9]{1,18}$")]] = []


class _Counters(_Args):
    reset: bool = False


class _Move(_Args):
    plan: Annotated[str, msgspec.Meta(pattern=r"^([0-9a-f]{2}){1,32}$")]
    part: Annotated[int, msgspec.Meta(ge=0, lt=2**53)]
    to: int
    accounts: list[Count]


class _Map(_Args):
    after: Count = 0
    limit: Annotated[int, msgspec.Meta(ge=1, le=inspect_moves.MAP_MAX)] = inspect_moves.MAP_MAX


class _Form(_Args):
    incarnation: Annotated[int, msgspec.Meta(ge=1)] = 1


class _Access(_Args):
    pairs: Count = 0
    sets: Count = 0
    reads: Count = 0
    limit: Annotated[int, msgspec.Meta(ge=1, le=ROWS_MAX)] = ROWS_MAX


class CommandHandler:
    """Executes commands and replies on the connection that they arrived on."""

    def __init__(self, node: OperatorActions) -> None:
        self._node = node
        self._commands: dict[str, tuple[type[msgspec.Struct], Callable[[Any, Wire], Any]]] = {
            "status": (_Args, lambda args, wire: node.status()),
            "fail": (_Args, lambda args, wire: node.fail()),
            "recover": (_Args, lambda args, wire: node.recover()),
            "stop": (_Args, lambda args, wire: node.stop()),
            "formation": (_Args, lambda args, wire: node.formation()),
            "allow_formation": (_AllowFormation, lambda args, wire: node.allow_formation(args.process)),
            "form": (_Form, lambda args, wire: node.form(args.incarnation)),
            "hold": (_Hold, lambda args, wire: node.hold(args.span_ms)),
            "reset": (_Reset, self._reset),
            "link": (_Link, self._link),
            "heal": (_Args, lambda args, wire: node.heal()),
            "watch": (_Watch, lambda args, wire: node.watch(wire, args.hz, args.level)),
            "accounts": (_Accounts, self._accounts),
            "summary": (
                _Summary,
                lambda args, wire: inspect.summary(node.replica, args.first, args.last),
            ),
            "log": (_Log, lambda args, wire: inspect.log(node.replica, args.after, args.limit)),
            "views": (_Args, lambda args, wire: inspect.views(node.replica)),
            "locks": (_Args, lambda args, wire: inspect.locks(node.replica)),
            "wal": (_Args, lambda args, wire: inspect.wal(node.replica)),
            "ends": (_Outcomes, lambda args, wire: inspect.ends(node.replica, args.txs)),
            "cut": (_Cut, lambda args, wire: node.cut(args.number)),
            "audit": (_Cut, self._audit),
            "cut_accounts": (_CutAccounts, self._cut_accounts),
            "snapshot": (_Snapshot, lambda args, wire: node.expect_snapshot(args.number)),
            "snapshot_rows": (_SnapshotRows, lambda args, wire: node.snapshot_rows(args.index)),
            "restore": (
                _Restore,
                lambda args, wire: node.restore(args.incarnation, args.index, args.last, args.rows),
            ),
            "move": (_Move, self._move),
            "batches": (_Args, lambda args, wire: inspect_moves.batches(node.replica)),
            "map": (
                _Map,
                lambda args, wire: inspect_moves.shard_map(node.replica, args.after, args.limit),
            ),
            "access": (
                _Access,
                lambda args, wire: node.access.document(args.pairs, args.sets, args.reads, args.limit),
            ),
            "nemesis": (Tampering, self._nemesis),
            "hash": (_Hash, lambda args, wire: inspect.hash_at(node.replica, args.slot)),
            "counters": (_Counters, lambda args, wire: node.counters(args.reset)),
            "latency": (_Args, lambda args, wire: node.latency()),
            "clock": (_Args, lambda args, wire: {"wall_us": time.time_ns() // 1_000}),
        }

    def execute(self, wire: Wire, commands: list[Command]) -> None:
        """Execute the commands of one frame."""
        for command in commands:
            reply = codec.encode(self._answer(wire, command))
            if len(reply) > REPLY_BYTES_MAX:
                reply = codec.encode(_refusal(command, "the reply is too large; request fewer rows"))
            wire.send(reply)

    def _answer(self, wire: Wire, command: Command) -> CommandReply:
        entry = self._commands.get(command.name)
        if entry is None:
            return _refusal(command, f"there is no command {command.name[:40]!r}")
        args_type, handler = entry
        try:
            args = msgspec.convert(command.args, args_type)
            body = self._body_in_one_frame(handler, args, wire)
        except msgspec.ValidationError as error:
            return _refusal(command, str(error))
        except CommandError as error:
            return _refusal(command, str(error))
        except Exception:
            _log.exception("the command %s failed", command.name)
            return _refusal(command, "the command failed; the node's log has the reason")
        return CommandReply(command.id, True, {} if body is None else body)

    def _body_in_one_frame(self, handler: Callable[[Any, Wire], Any], args: Any, wire: Wire) -> Any:
        """The body of the reply, with fewer rows than requested if they do not fit into a frame."""
        body = handler(args, wire)
        while (
            isinstance(args, _Log | _Accounts | _CutAccounts | _Access)
            and args.limit > 1
            and _reply_bytes(body) > REPLY_BYTES_MAX
        ):
            args.limit //= 2
            body = handler(args, wire)
        if isinstance(body, dict) and isinstance(body.get("views"), list):
            while len(body["views"]) > 1 and _reply_bytes(body) > REPLY_BYTES_MAX:
                second_half = body["views"][len(body["views"]) // 2 :]
                body = {**body, "views": second_half, "truncated": True}
        return body

    def _reset(self, args: _Reset, wire: Wire) -> None:
        self._node.reset(args.incarnation)
        if args.hold_ms:
            self._node.hold(args.hold_ms)

    def _link(self, args: _Link, wire: Wire) -> None:
        self._node.set_link(args.to, args.fault)

    def _nemesis(self, args: Tampering, wire: Wire) -> None:
        """Simulate faults of the disk or the wall clock, if the process was started with them enabled."""
        allowed = True
        if args.disk is not None:
            allowed = self._node.break_disk(args.disk, args.span_ms)
        if allowed and args.skew_ms is not None:
            allowed = self._node.skew_clock(args.skew_ms)
        if not allowed:
            raise CommandError(
                "this bank does not allow disk and clock faults; the command verify starts one that does"
            )

    def _audit(self, args: _Cut, wire: Wire) -> dict[str, Any]:
        """The report of an audit cut; null if this node has not applied the cut yet or has dropped it."""
        replica = self._node.replica
        machine = replica.machine
        report = machine.audits.get(args.number)
        return {
            "incarnation": replica.incarnation,
            "clusters": len(self._node.topology.clusters),
            "last": machine.state.audit,
            "report": None if report is None else audit.to_document(report),
        }

    def _move(self, args: _Move, wire: Wire) -> dict[str, Any]:
        """Start to migrate a part of a plan, or report its progress if it was started before."""
        replica = self._node.replica
        plan = bytes.fromhex(args.plan)
        if replica.established:
            reason = replica.source.refusal(plan, args.part, args.to, len(args.accounts))
            if reason is not None:
                raise CommandError(reason)
            self._node.move(Move(plan, args.part, args.to, tuple(args.accounts)))
        return {"leads": replica.established, **inspect_moves.part(replica, plan, args.part)}

    def _cut_accounts(self, args: _CutAccounts, wire: Wire) -> dict[str, Any]:
        """The accounts at an audit cut; null if this node does not have the cut (any more).

        The first page also lists the accounts that were migrating into this cluster at that time
        (``arriving``).
        """
        replica = self._node.replica
        cut = replica.machine.account_cuts.get(args.number)
        rows, next_after = (None, None) if cut is None else cut.rows(args.after, args.limit)
        is_first_page = args.after == 0
        arriving = cut.arriving if cut is not None and is_first_page else []
        return {
            "incarnation": replica.incarnation,
            "accounts": rows,
            "next": next_after,
            "arriving": arriving,
        }

    def _accounts(self, args: _Accounts, wire: Wire) -> dict[str, Any]:
        return inspect.accounts(self._node.replica, args.ids, args.after, args.limit, args.changed)


def _refusal(command: Command, reason: str) -> CommandReply:
    _log.info("refused the command %s: %s", command.name[:40], reason)
    return CommandReply(command.id, False, {"error": reason})


def _reply_bytes(body: Any) -> int:
    """The size of a reply with ``body``, allowing 32 bytes for the reply's other fields."""
    return len(codec.encode(body)) + 32
