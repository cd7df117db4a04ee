"""The commands that operators send to a node: their arguments, and what each does.

A node executes commands even while it simulates a failure, except queries of its history.
docs/protocol/operator-commands.md groups the commands by purpose.
"""

import asyncio
import logging
import secrets
import time
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Annotated, Any, Final, NamedTuple, Protocol

import msgspec
from msgspec.structs import replace

from consensus import project
from consensus.core.bank import audit, last_batch
from consensus.core.bank.migration_state import Phase
from consensus.core.replica import inspect
from consensus.core.replica.replica import Replica
from consensus.core.replica.transfer import StateReader
from consensus.core.step_io import Cut, Hold, Move, Retire
from consensus.history.holdings import LINES_MAX
from consensus.net.wire import Wire
from consensus.node import keyed_sessions
from consensus.node.access_stats import ROWS_MAX, AccessRecords
from consensus.node.clock import read_us
from consensus.node.engine import Engine
from consensus.node.faults import Faults
from consensus.node.history import Refused, StoredHistory
from consensus.node.inheritance import Inheritance
from consensus.node.restored_history import RestoredHistory
from consensus.node.telemetry import Telemetry
from consensus.protocol import codec, topology_hosts
from consensus.protocol.faults import LINK_ARGUMENTS, NODE_ACTIONS, LinkFault, Tampering
from consensus.protocol.messages.control import Command, CommandReply
from consensus.protocol.messages.entries import Enrol
from consensus.protocol.seals import Choice, Seal, Standing, with_vote
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import NodeId
from consensus.storage.breakable_files import BreakableFiles
from consensus.storage.errors import StorageError
from consensus.storage.folder import NodeFolder
from consensus.storage.label import Label
from consensus.trace.events import SAMPLED_PER_S

NOT_FORMED: Final = (
    f"this node has no data and has found no bank; once all nodes run, `{project.command('init')}` forms it"
)
HOLD_MS_MAX: Final = 60_000
"""The longest time for which an operator may suspend a node's elections.

The limit lets elections resume even if the operator crashes.
"""

REPLY_BYTES_MAX: Final = codec.FRAME_BYTES_MAX - 1_024
"""Maximum size of an encoded reply, chosen so that it fits into one websocket frame."""
CLAIMED_COMMANDS: Final = frozenset(
    ("snapshot", "snapshot_rows", "restore", "restore_history", "pause_openings", "seal", "vote", "stop")
)
"""The commands that are refused while another connection has claimed the node for its exclusive use.

A backup or a restore makes such a claim.
"""
_log = logging.getLogger(__name__)

type Count = Annotated[int, msgspec.Meta(ge=0)]
CommandId = Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{16}\Z")]


class CommandError(Exception):
    """The node cannot carry out the command; the text says why."""


class Operated(Protocol):
    """The interface that operators' commands need from :class:`~consensus.node.runtime.Node`."""

    me: NodeId
    file: Topology
    topology: Topology
    incarnation: int
    engine: Engine
    inheritance: Inheritance
    folder: NodeFolder
    faults: Faults
    telemetry: Telemetry
    access: AccessRecords
    ticket: str

    @property
    def replica(self) -> Replica: ...
    @property
    def standing(self) -> Standing: ...
    def status(self) -> dict[str, Any]: ...
    def counters(self, reset: bool) -> dict[str, float]: ...
    def latency(self) -> dict[str, Any]: ...
    def skew_clock(self, offset_ms: float) -> None: ...
    def stop(self) -> None: ...
    def relabel(self, label: Label) -> None: ...
    def store_seals(self, new: Standing) -> None: ...
    def hear_of(self, incarnation: int, id: str) -> None: ...
    def withdraw(self, id: str, number: int) -> None: ...
    def is_sure_of_origin(self) -> bool: ...


class _Args(msgspec.Struct, forbid_unknown_fields=True):
    """The base of the argument structs. Commands without arguments use it directly."""


class _SealArgs(_Args):
    ticket: str
    seal: Seal


class _VoteArgs(_SealArgs):
    ballot: Annotated[int, msgspec.Meta(ge=0, lt=2**53)]
    choice: Choice | None = None  # without it, the node only promises


class _UnsealArgs(_Args):
    id: CommandId
    number: Annotated[int, msgspec.Meta(ge=1, lt=2**53)]


class _EnrolArgs(_Args):
    incarnation: Count
    cluster: Cluster


class _UnclaimArgs(_Args):
    owner: Annotated[str, msgspec.Meta(max_length=64)]


class _ClaimArgs(_UnclaimArgs):
    title: Annotated[str, msgspec.Meta(max_length=500)]


class _Claim(NamedTuple):
    """A command's exclusive hold on this node; see :mod:`consensus.client.exclusive`."""

    owner: str
    title: str
    wire: Wire


class _OriginArgs(_Args):
    cluster: Count = 0  # the node's own, or one whose heir it is


class _HoldArgs(_Args):
    span_ms: Annotated[float, msgspec.Meta(ge=0, le=HOLD_MS_MAX)]


class _BeginArgs(_Args):
    id: CommandId
    hold_ms: Annotated[float, msgspec.Meta(ge=0, le=HOLD_MS_MAX)] = 0.0


class _LinkArgs(LinkFault, frozen=True, kw_only=True):
    to: NodeId

    @property
    def fault(self) -> LinkFault:
        return LinkFault(*(getattr(self, argument.name) for argument in LINK_ARGUMENTS))


class _WatchArgs(_Args):
    hz: Annotated[float, msgspec.Meta(ge=0)] = 1.0
    level: Annotated[int, msgspec.Meta(ge=0, le=2)] = 0
    sample: Annotated[int, msgspec.Meta(ge=0, le=SAMPLED_PER_S)] = SAMPLED_PER_S


class _AccountsArgs(_Args):
    ids: Annotated[list[Count], msgspec.Meta(max_length=inspect.ACCOUNTS_MAX)] | None = None
    after: Count = 0
    limit: Annotated[int, msgspec.Meta(ge=1, le=inspect.ACCOUNTS_MAX)] = 1_000
    changed: bool = False  # omit the accounts that have never changed


class _SummaryArgs(_Args, rename={"first": "from", "last": "to"}):
    first: Count
    last: Count


class _LogArgs(_Args):
    after: Count = 0
    limit: Annotated[int, msgspec.Meta(ge=1, le=inspect.LOG_MAX)] = 100


class _HashArgs(_Args):
    slot: Count = 0


class _RestoreArgs(_Args):
    id: CommandId
    index: Count
    last: bool  # whether this is the final chunk of the uploaded state
    rows: bytes


class _RestoreHistoryArgs(_Args):
    id: CommandId
    offset: Count
    data: bytes
    last: bool  # whether this is the final chunk of a parcel


class _CutArgs(_Args):
    number: Annotated[int, msgspec.Meta(ge=1, lt=2**53)]


class _CutAccountsArgs(_CutArgs):
    after: Count = 0
    limit: Annotated[int, msgspec.Meta(ge=1, le=inspect.ACCOUNTS_MAX)] = 1_000


class _SnapshotArgs(_Args):
    """The node captures its state for a backup when it reaches the audit cut with this ``number``."""

    number: Count


class _SnapshotRowsArgs(_Args):
    index: Count


class _EndsArgs(_Args):
    """The command ``ends`` reports whether cross-cluster transactions committed. ``txs`` are their ids."""

    txs: list[Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{32}-[0-9]{1,18}$")]] = []


class _CountersArgs(_Args):
    reset: bool = False


class _MoveArgs(_Args):
    plan: Annotated[str, msgspec.Meta(pattern=r"^([0-9a-f]{2}){1,32}$")]
    part: Annotated[int, msgspec.Meta(ge=0, lt=2**53)]
    to: int
    accounts: list[Count]
    incarnation: Count = 0  # if it is given, no other incarnation starts the part


class _MoveTimesArgs(_Args):
    source: Count
    batch: Count


class _RetireArgs(_Args):
    heir: int
    incarnation: Count


class _HeldArgs(_Args):
    move: str
    span_ms: Annotated[float, msgspec.Meta(ge=0, le=1e12)]
    after: Count = 0


class _MapArgs(_Args):
    after: Count = 0
    limit: Annotated[int, msgspec.Meta(ge=1, le=inspect.MAP_MAX)] = inspect.MAP_MAX
    since: tuple[int, int] = (0, 0)


class _KeyedSessionsArgs(_Args):
    after: Annotated[str, msgspec.Meta(pattern=r"^([0-9a-f]{32})?\Z")] = ""


class _AccessArgs(_Args):
    pairs: Count = 0
    sets: Count = 0
    reads: Count = 0
    limit: Annotated[int, msgspec.Meta(ge=1, le=ROWS_MAX)] = ROWS_MAX


class _HistoryArgs(_Args):
    """The bank, incarnation and cluster whose history a query asks for. A ``bank`` of None matches any."""

    bank: str | None
    incarnation: int
    cluster: int


class _BlockArgs(_HistoryArgs):
    slot: Count
    offset: Count


class _ChangesArgs(_HistoryArgs):
    account: Annotated[int, msgspec.Meta(ge=1, lt=2**53)]
    low: Count
    high: Count
    lines: Annotated[int, msgspec.Meta(ge=1, le=LINES_MAX)]


class CommandHandler:
    """Executes each command, and sends the reply on the connection (``wire``) that delivered the command."""

    def __init__(self, node: Operated) -> None:
        self._node = node
        self._upload: tuple[str, StateReader] | None = None
        self._restored_history = RestoredHistory()
        self._claim: _Claim | None = None
        self._answering: set[asyncio.Task[None]] = set()
        self._commands: dict[str, tuple[type[msgspec.Struct], Callable[[Any, Wire], Any]]] = {
            "status": (_Args, lambda args, wire: node.status()),
            **{
                name: (_Args, partial(self._act, name))
                for name, action in NODE_ACTIONS.items()
                if not action.is_on_process
            },
            "stop": (_Args, lambda args, wire: node.stop()),
            "formation": (_Args, self._formation),
            "seal": (_SealArgs, self._seal),
            "vote": (_VoteArgs, self._vote),
            "unseal": (_UnsealArgs, lambda args, wire: node.withdraw(args.id, args.number)),
            "begin": (_BeginArgs, self._begin),
            "enrol": (_EnrolArgs, self._enrol),
            "claim": (_ClaimArgs, self._take_claim),
            "unclaim": (_UnclaimArgs, self._drop_claim),
            "pause_openings": (_Args, self._pause_openings),
            "origin": (_OriginArgs, self._origin),
            "hold": (_HoldArgs, lambda args, wire: self._hold(args.span_ms)),
            "link": (_LinkArgs, lambda args, wire: self._set_link(args.to, args.fault)),
            "heal": (_Args, self._heal),
            "watch": (
                _WatchArgs,
                lambda args, wire: node.telemetry.watch(wire, args.hz, args.level, args.sample),
            ),
            "accounts": (_AccountsArgs, self._accounts),
            "summary": (
                _SummaryArgs,
                lambda args, wire: inspect.summary(node.replica, args.first, args.last),
            ),
            "log": (_LogArgs, lambda args, wire: inspect.log(node.replica, args.after, args.limit)),
            "views": (_Args, lambda args, wire: inspect.views(node.replica)),
            "locks": (_Args, lambda args, wire: inspect.locks(node.replica)),
            "wal": (_Args, lambda args, wire: inspect.wal(node.replica)),
            "ends": (_EndsArgs, lambda args, wire: inspect.cross_cluster_outcomes(node.replica, args.txs)),
            "cut": (_CutArgs, lambda args, wire: node.engine.step(Cut(args.number))),
            "audit": (_CutArgs, self._audit),
            "cut_accounts": (_CutAccountsArgs, self._cut_accounts),
            "snapshot": (_SnapshotArgs, lambda args, _: node.replica.snapshot.expect(args.number, read_us())),
            "snapshot_rows": (_SnapshotRowsArgs, self._snapshot_rows),
            "restore": (_RestoreArgs, self._restore),
            "restore_history": (_RestoreHistoryArgs, self._restore_history),
            "move": (_MoveArgs, self._move),
            "move_times": (
                _MoveTimesArgs,
                lambda args, wire: inspect.move_times(node.replica, args.source, args.batch),
            ),
            "retire": (_RetireArgs, self._retire),
            "standing": (_Args, lambda args, wire: msgspec.to_builtins(node.standing)),
            "held": (_HeldArgs, self._held),
            "move_room": (_Args, self._move_room),
            "batches": (_Args, lambda args, wire: inspect.batches(node.replica)),
            "map": (
                _MapArgs,
                lambda args, wire: inspect.shard_map(node.replica, args.after, args.limit, args.since),
            ),
            "access": (
                _AccessArgs,
                lambda args, wire: node.access.document(args.pairs, args.sets, args.reads, args.limit),
            ),
            "keyed_sessions": (_KeyedSessionsArgs, self._keyed_sessions),
            "history_holdings": (_HistoryArgs, lambda args, wire: self._history(args).holdings()),
            "history_block": (
                _BlockArgs,
                lambda args, wire: self._history(args).chunk(args.slot, args.offset),
            ),
            "history_changes": (
                _ChangesArgs,
                lambda args, wire: self._history(args).search(args.account, args.low, args.high, args.lines),
            ),
            "history_check": (_Args, lambda args, wire: node.engine.history.check()),
            "nemesis": (Tampering, self._nemesis),
            "hash": (_HashArgs, lambda args, wire: inspect.hash_at(node.replica, args.slot)),
            "counters": (_CountersArgs, lambda args, wire: node.counters(args.reset)),
            "latency": (_Args, lambda args, wire: node.latency()),
            "clock": (_Args, lambda args, wire: {"wall_us": time.time_ns() // 1_000}),
        }

    def _act(self, name: str, args: _Args, wire: Wire) -> None:
        getattr(self._node, name)()

    def execute(self, wire: Wire, commands: list[Command]) -> None:
        for command in commands:
            reply = self._answer(wire, command)
            if isinstance(reply.body, Coroutine):
                task = asyncio.get_running_loop().create_task(_answer_later(wire, command, reply.body))
                self._answering.add(task)
                task.add_done_callback(self._answering.discard)
            else:
                _send(wire, command, reply)

    def forget(self, wire: Wire) -> None:
        if self._claim is not None and self._claim.wire is wire:
            self._end_claim()

    def _answer(self, wire: Wire, command: Command) -> CommandReply:
        definition = self._commands.get(command.name)
        if definition is None:
            return _refusal(command, f"there is no command {command.name[:40]!r}")
        if command.name in CLAIMED_COMMANDS and self._claim is not None and self._claim.wire is not wire:
            return _refusal(command, f"{self._claim.title} is using the bank")
        args_type, handler = definition
        try:
            args = msgspec.convert(command.args, args_type)
            body = self._run_and_fit_reply(handler, args, wire)
        except Exception as error:
            return _failure(command, error)
        return CommandReply(command.id, True, {} if body is None else body)

    def _run_and_fit_reply(self, handler: Callable[[Any, Wire], Any], args: Any, wire: Wire) -> Any:
        """Run ``handler`` and return the reply's body, with fewer rows if needed to fit into a frame."""
        body = handler(args, wire)
        while (
            isinstance(args, _LogArgs | _AccountsArgs | _CutAccountsArgs | _AccessArgs)
            and args.limit > 1
            and _reply_bytes(body) > REPLY_BYTES_MAX
        ):
            args.limit //= 2
            body = handler(args, wire)
        # The command ``views`` (the history of leader changes) has no ``limit``, so its reply is truncated.
        if isinstance(body, dict) and isinstance(body.get("views"), list):
            while len(body["views"]) > 1 and _reply_bytes(body) > REPLY_BYTES_MAX:
                second_half = body["views"][len(body["views"]) // 2 :]
                body = {**body, "views": second_half, "truncated": True}
        return body

    def _history(self, args: _HistoryArgs) -> StoredHistory:
        node = self._node
        is_own = args.cluster == node.replica.ctx.cluster.id
        history = node.engine.history if is_own else node.inheritance.copy_of(args.cluster)
        is_same_bank = args.incarnation == node.incarnation and args.bank in (None, node.folder.label.bank)
        if history is None or not is_same_bank:
            raise CommandError("this node has the history of another bank, incarnation or cluster")
        if node.faults.failed:
            raise CommandError("this node simulates a failure")
        return history

    # --- claims ----------------------------------------------------------------------

    def _take_claim(self, args: _ClaimArgs, wire: Wire) -> dict[str, Any]:
        if self._claim is None or self._claim.owner == args.owner:
            self._claim = _Claim(args.owner, args.title, wire)
        is_granted = self._claim.owner == args.owner
        return {
            "granted": is_granted,
            "title": self._claim.title,
            "incarnation": self._node.incarnation,
            "bank": self._node.folder.label.bank,
        }

    def _drop_claim(self, args: _UnclaimArgs, wire: Wire) -> None:
        if self._claim is None or self._claim.owner == args.owner:  # a restart has ended the claim
            self._end_claim()

    def _pause_openings(self, args: _Args, wire: Wire) -> None:
        """Stop opening accounts until the claim on this node ends."""
        self._node.replica.admission.openings.is_paused = self._claim is not None

    def _end_claim(self) -> None:
        self._node.replica.admission.openings.is_paused = False
        self._claim, self._upload, self._restored_history = None, None, RestoredHistory()
        self._node.folder.discard_uploads()

    # --- formation, reset, backup and restore ------------------------------------------

    def _formation(self, args: _Args, wire: Wire) -> dict[str, Any]:
        """Report the node's incarnation and seals to an operator that is about to reset or restore the bank.

        The reply has a new random *ticket*. The operator's next commands must quote it, so that the node can
        refuse commands that rest on an outdated reply.
        """
        node = self._node
        node.ticket = secrets.token_hex(8)
        return {
            **msgspec.to_builtins(node.standing),
            "node": node.me,
            "ticket": node.ticket,
            "lives": {str(member): life for member, life in node.replica.lives.known.items()},
            "bank": node.folder.label.bank,
            "members": topology_hosts.fingerprint(node.file),
            "shape": node.folder.label.shape,
            "lease_ms": node.topology.timings.election_min_ms if node.topology.lease else 0,
            "given_ids": inspect.given_ids(node.replica),
        }

    def _seal(self, args: _SealArgs, wire: Wire) -> None:
        node, seal = self._node, self._checked_seal(args)
        if seal.has_upload and not node.folder.has_upload(seal.id):
            raise CommandError("this node lacks the uploaded state")
        if seal.bank and node.folder.label.bank not in ("", seal.bank):
            raise CommandError(f"this node is of bank {node.folder.label.bank}; empty its folder")
        if seal.bank:
            node.relabel(replace(node.folder.label, bank=seal.bank, proposal=""))
        if (banks := self._restored_from()) != node.folder.label.restored_from:
            node.relabel(replace(node.folder.label, restored_from=banks))
        node.store_seals(replace(node.standing, seals=(*node.folder.seals, seal)))

    def _checked_seal(self, args: _SealArgs) -> Seal:
        node, seal = self._node, args.seal
        msgspec.convert(seal.id, CommandId)
        if not args.ticket or args.ticket != node.ticket:
            raise CommandError("this node has restarted since it was asked, or another command interfered")
        if not node.incarnation < seal.number < 2**53:
            raise CommandError(f"incarnation {seal.number} cannot follow {node.incarnation}")
        return seal

    def _vote(self, args: _VoteArgs, wire: Wire) -> dict[str, Any]:
        """Promise or accept a ballot of a seal's Paxos, and reply as to ``formation``."""
        node = self._node
        new = with_vote(node.standing, self._checked_seal(args), args.ballot, args.choice)
        if new is None:
            raise CommandError("this node has lost its disk, or another command interfered")
        node.store_seals(new)
        return self._formation(args, wire)

    def _begin(self, args: _BeginArgs, wire: Wire) -> None:
        """Learn that "begin" is chosen for the seal ``args.id``, or that its cluster was added."""
        node = self._node
        if seal := node.standing.seal(args.id):
            node.hear_of(seal.number, seal.id)
        if node.folder.begun_by != args.id:
            raise CommandError("this node has lost that command's seal, or holds a later one")
        if args.hold_ms:
            self._hold(args.hold_ms)

    def _enrol(self, args: _EnrolArgs, wire: Wire) -> None:
        """Propose to add a cluster to the bank. Only the registrar's leader acts on this command.

        The new cluster's nodes were set up for ``args.incarnation``, so in any other the command is ignored.
        """
        if args.incarnation == self._node.incarnation:
            self._node.engine.step(Enrol(args.cluster))

    def _origin(self, args: _OriginArgs, wire: Wire) -> dict[str, Any]:
        replica = self._node.replica
        is_own = args.cluster in (0, replica.ctx.cluster.id)
        origin = replica.machine.state.origin if is_own else self._node.inheritance.origin_of(args.cluster)
        return {
            "incarnation": replica.incarnation,
            "origin": msgspec.to_builtins(origin) if self._node.is_sure_of_origin() else None,
            "restored_from": self._restored_from(),
        }

    def _restored_from(self) -> tuple[str, ...]:
        label, origin = self._node.folder.label, self._node.replica.machine.state.origin
        banks = {ancestor.bank for ancestor in origin.ancestors} - {"", label.bank}
        return tuple(sorted(banks)) or label.restored_from

    def _snapshot_rows(self, args: _SnapshotRowsArgs, wire: Wire) -> dict[str, Any]:
        """Reply with one chunk of the state that this node has captured for a backup.

        ``number`` identifies the backup's snapshot. ``rows`` is null until the state is captured.
        """
        snapshot = self._node.replica.snapshot
        chunk = snapshot.chunk(args.index, read_us())
        if chunk is None:
            return {"number": snapshot.number, "rows": None}
        return {"number": snapshot.number, "slot": chunk.slot, "rows": chunk.rows, "last": chunk.last}

    def _restore(self, args: _RestoreArgs, wire: Wire) -> None:
        """Receive a chunk of the backup with which an incarnation will start; store it after the last."""
        if args.index == 0:
            self._upload = args.id, StateReader()
        id, reader = self._upload or ("", None)
        if reader is None or (id, reader.chunks) != (args.id, args.index):
            raise CommandError("a part of the state is missing; start again")
        try:
            reader.add(args.rows)
            if args.last:
                self._upload = None
                reader.finish()  # verifies the hash
                self._node.folder.restore(id, reader.rows)
        except ValueError as error:
            raise CommandError(f"the state is damaged: {error}") from error

    def _restore_history(self, args: _RestoreHistoryArgs, wire: Wire) -> object:
        node = self._node
        return self._restored_history.receive(
            node.folder, node.topology, args.id, args.offset, args.data, args.last
        )

    # --- faults ------------------------------------------------------------------------

    def _hold(self, span_ms: float) -> None:
        self._node.engine.step(Hold(int(span_ms * 1_000)))

    def _set_link(self, to: NodeId, fault: LinkFault) -> None:
        node = self._node
        if to == node.me or to not in node.topology.listed_nodes:
            raise CommandError(f"node {node.me} has no link to node {to}")
        node.faults.set_link(to, fault)
        if to in node.faults.links:
            node.telemetry.note(
                "link.cut", a=node.me, b=to, delay=fault.delay_ms, loss=fault.loss, what=str(fault)
            )
        else:
            node.telemetry.note("link.heal", a=node.me, b=to)

    def _heal(self, args: _Args, wire: Wire) -> None:
        for to in list(self._node.faults.links):
            self._set_link(to, LinkFault())

    def _nemesis(self, args: Tampering, wire: Wire) -> None:
        """Simulate a disk or wall-clock fault, if the process was started with such faults enabled."""
        files = self._node.folder.files
        if args.disk is None and args.skew_ms is None:
            return
        if not isinstance(files, BreakableFiles):  # one setting enables both kinds
            raise CommandError(
                "this bank does not allow disk and clock faults; the command verify starts one that does"
            )
        if args.disk is not None:
            files.break_(args.disk, args.span_ms)
        if args.skew_ms is not None:
            self._node.skew_clock(args.skew_ms)

    # --- audits, migrations and accounts -------------------------------------------------

    def _audit(self, args: _CutArgs, wire: Wire) -> dict[str, Any]:
        """The report of an audit cut, and the number of the latest cut (``last``).

        ``report`` is null if this node has not applied the cut yet or has already discarded it.
        """
        replica = self._node.replica
        machine = replica.machine
        report, last = machine.audits.get(args.number), machine.state.moves.last_batch
        return {
            "incarnation": replica.incarnation,
            "serving": list(self._node.topology.cluster_by_id),
            "retired": last is not None and last.phase == Phase.FLIPPED,
            "last": machine.state.audit,
            "report": None if report is None else audit.to_document(report),
        }

    def _move(self, args: _MoveArgs, wire: Wire) -> dict[str, Any]:
        """Start to migrate a part of a plan, or report its progress if it was started before."""
        replica = self._node.replica
        plan = bytes.fromhex(args.plan)
        leads = replica.established and args.incarnation in (0, replica.incarnation)
        if leads:
            reason = replica.source.refusal(plan, args.part, args.to, len(args.accounts))
            if reason is not None:
                raise CommandError(reason)
            self._node.engine.step(Move(plan, args.part, args.to, tuple(args.accounts)))
        return {
            "leads": leads,
            "incarnation": replica.incarnation,
            **inspect.part(replica, plan, args.part),
        }

    def _retire(self, args: _RetireArgs, wire: Wire) -> dict[str, Any]:
        """Start the last batch, which retires this cluster, and report its progress or what prevents it."""
        replica = self._node.replica
        if args.heir not in replica.topology.listed_by_id or args.heir == replica.ctx.cluster.id:
            return {"leads": False}  # the node may be about to hear of an added cluster
        leads = replica.established and not replica.frozen and args.incarnation == replica.incarnation
        if leads:
            self._node.engine.step(Retire(args.heir))
        state = replica.machine.state
        obstacle = "" if state.moves.last_batch else last_batch.obstacle(state)
        chunks = replica.source.chunks_confirmed()
        return {"leads": leads, "accounts": len(state.accounts), "obstacle": obstacle, "chunks": chunks}

    def _held(self, args: _HeldArgs, wire: Wire) -> dict[str, Any]:
        """Answer the command ``held`` with one page of trace events about one batch of a migration.

        The events are made from the notes that ``held_trace.py`` keeps.

        If the connection also receives telemetry, its buffered events are sent first, ahead of the answer.
        """
        self._node.telemetry.report_now(wire)
        return self._node.telemetry.held_page(args.move, args.span_ms, args.after)

    def _move_room(self, args: _Args, wire: Wire) -> dict[str, Any]:
        replica = self._node.replica
        return {
            "cluster": replica.ctx.cluster.id,
            "leads": replica.established and not replica.frozen,
            "accounts": replica.source.room,
            "quiet_ms": self._node.access.quiet_ms(),
        }

    def _cut_accounts(self, args: _CutAccountsArgs, wire: Wire) -> dict[str, Any]:
        """One page of the accounts at an audit cut; ``accounts`` is null if this node lacks the cut.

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
            "repeated": [] if cut is None else cut.repeated,
        }

    def _keyed_sessions(self, args: _KeyedSessionsArgs, wire: Wire) -> dict[str, Any]:
        replica = self._node.replica
        page = keyed_sessions.page(replica.machine.state, bytes.fromhex(args.after))
        return {"leads": replica.established and not replica.frozen, **page}

    def _accounts(self, args: _AccountsArgs, wire: Wire) -> dict[str, Any]:
        return inspect.accounts(self._node.replica, args.ids, args.after, args.limit, args.changed)


async def _answer_later(wire: Wire, command: Command, body: Coroutine[Any, Any, object]) -> None:
    try:
        reply = CommandReply(command.id, True, await body)
    except Exception as error:
        reply = _failure(command, error)
    _send(wire, command, reply)


def _send(wire: Wire, command: Command, reply: CommandReply) -> None:
    data = codec.encode(reply)
    if len(data) > REPLY_BYTES_MAX:
        data = codec.encode(_refusal(command, "the reply is too large; request fewer rows"))
    wire.send(data)


def _failure(command: Command, error: Exception) -> CommandReply:
    if isinstance(error, msgspec.ValidationError | CommandError | Refused | StorageError):
        return _refusal(command, str(error))
    _log.error("the command %s failed", command.name, exc_info=error)
    return _refusal(command, "the command failed; the node's log has the reason")


def _refusal(command: Command, reason: str) -> CommandReply:
    _log.info("refused the command %s: %s", command.name[:40], reason)
    return CommandReply(command.id, False, {"error": reason})


def _reply_bytes(body: Any) -> int:
    return len(codec.encode(body)) + 32
