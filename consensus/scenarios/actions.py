"""Executes the steps of a scenario on a running bank, for :mod:`consensus.scenarios.runner`.

Each action in :mod:`consensus.scenarios.steps` has a method of the same name with a leading underscore. It
returns a description of the result, or raises :class:`UnexpectedError`.
"""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from random import Random
from typing import Final

from consensus.client.admin_client import AdminClient
from consensus.client.attempts import submit_until
from consensus.client.bank import BankClient
from consensus.client.results import COMMITTED, TxResult
from consensus.protocol.types import AccountId, ClusterId, NodeId, TxId, payer_of, transfer_legs
from consensus.scenarios import steps as spec
from consensus.scenarios.target_bank import TargetBank
from consensus.trace.balances import Absence, Change
from consensus.trace.balances import names as node_names
from consensus.trace.words import in_words

WAIT_S: Final = 15.0
POLL_S: Final = 0.02
IN_FLIGHT: Final = 64
"""Maximum number of concurrent transfers in a ``trade`` step."""
GROUP: Final = 6
"""Number of accounts in each group that trades among itself in a ``trade`` step."""
SYNC_TIMEOUT_S: Final = 2.0
"""Longest wait until the healthy nodes of a cluster have applied the same slots."""
PROGRESS_S: Final = 0.5
"""Interval between progress reports during a long step."""
_FAULT_VERBS: Final = {"kill": "was killed", "fail": "failed", "cut": "was cut off"}
_RECOVERY_VERBS: Final = {"restart": "started again", "recover": "recovered"}


class UnexpectedError(Exception):
    """A step's result differs from the expected one; the message says how."""


class Actions:
    """Carries out steps, and keeps the state that later steps and questions refer to.

    Attributes:
        transfers_by_name: transfers by their name in the file; the latest is also stored under ``""``.
        victims: nodes that the last fault hit.
        dead: nodes that were killed and not restarted. Calling such a node would block until the deadline.
        cut_off: nodes that no other node reaches.
        partners: accounts that each account has traded with.
        changes: each account's balance changes from this run's transfers.
        absences: nodes that miss changes because of a fault, each with the time and kind of the fault.
        on_progress: called with a progress message while a long step runs.
    """

    def __init__(
        self,
        stage: TargetBank,
        client: BankClient,
        fleet: AdminClient,
        on_progress: Callable[[str], None] = lambda text: None,
    ) -> None:
        self.transfers_by_name: dict[str, asyncio.Task[TxResult] | TxResult] = {}
        self.victims: list[NodeId] = []
        self.dead: set[NodeId] = set()
        self.cut_off: set[NodeId] = set()
        self.partners: dict[AccountId, set[AccountId]] = defaultdict(set)
        self.changes: dict[AccountId, list[Change]] = defaultdict(list)
        self.absences: dict[NodeId, Absence] = {}
        self.on_progress = on_progress
        self._recorded: set[TxId] = set()
        self._bank = stage
        self._client = client
        self._admin = fleet
        self._last_fault = ""
        self._last_fault_at = 0.0

    async def do(self, step: spec.Step) -> str:
        """Carry out a step; returns its result in words.

        Raises:
            UnexpectedError: the result is not the expected one.
            TimeoutError: there was no result in time.
        """
        action, argument = step.action
        description: str = await getattr(self, f"_{action}")(argument)
        return description

    @property
    def living(self) -> list[NodeId]:
        """Nodes whose process this scenario has not killed."""
        return [node for node in self._bank.topology.nodes if node not in self.dead]

    # --- transactions ------------------------------------------------------------------

    async def _transfer(self, args: spec.Transfer) -> str:
        legs = transfer_legs(args.from_, args.to, args.amount)
        call = self._client.submit(legs, deadline_s=args.deadline_s, keep=True)
        if args.background:
            self.transfers_by_name[args.as_] = self.transfers_by_name[""] = asyncio.ensure_future(call)
            return "sent"
        result = self.transfers_by_name[args.as_] = self.transfers_by_name[""] = self._record_changes(
            await call
        )
        expected = [args.expect] if isinstance(args.expect, str) else args.expect
        return _check_outcome(result, expected, args.reason)

    async def _legs(self, args: spec.Legs) -> str:
        result = self.transfers_by_name[""] = self._record_changes(
            await self._client.submit(args.legs, keep=True)
        )
        return _check_outcome(result, [COMMITTED], "")

    async def _burst(self, args: spec.Burst) -> str:
        payers = [payer for first, last in args.from_ for payer in range(first, last + 1)]
        calls = [self._transfer_with_retries(payer, args.to, args.amount) for payer in payers]
        results = await asyncio.gather(*calls)
        uncommitted = [result for result in results if result.outcome != COMMITTED]
        if uncommitted:
            raise UnexpectedError(
                f"{len(uncommitted)} of {len(payers)} did not commit: {describe_outcome(uncommitted[0])}"
            )
        slowest = max(result.latency_ms for result in results)
        return f"all {len(payers)} committed, the slowest in {slowest:.0f} ms"

    async def _transfer_with_retries(self, payer: AccountId, payee: AccountId, amount: int) -> TxResult:
        return self._record_changes(
            await submit_until(self._client, transfer_legs(payer, payee, amount), WAIT_S)
        )

    def _record_changes(self, result: TxResult, legs: Sequence[int] = ()) -> TxResult:
        """Record the changes of a committed transaction."""
        legs = result.legs or legs
        if result.outcome == COMMITTED and result.id not in self._recorded:
            self._recorded.add(result.id)
            # Legs are a flat list of (account, delta) pairs. A plain transfer has two, the payer's first.
            text = (
                f"the transfer of {legs[3]} from account {legs[0]} to account {legs[2]}"
                if len(legs) == 4
                else "a transfer of several accounts"
            )
            for account, delta in zip(legs[::2], legs[1::2], strict=True):
                self.changes[account].append(Change(time.time(), delta, text))
        return result

    async def _resolve(self, args: spec.Resolve) -> str:
        result = await self.result(args.name)
        legs = result.legs
        if result.outcome not in args.expect:
            result = await self._client.resolve(
                result.id, cluster=result.clusters[0], payer=payer_of(result.legs), deadline_s=WAIT_S
            )
        self.transfers_by_name[args.name] = self.transfers_by_name[""] = self._record_changes(result, legs)
        return _check_outcome(result, args.expect, "")

    async def result(self, name: str) -> TxResult:
        """The result of the transfer that the file calls ``name``; ``""`` is the last one."""
        transfer = self.transfers_by_name[name]
        return self._record_changes(await transfer) if isinstance(transfer, asyncio.Task) else transfer

    async def _trade(self, args: spec.Trade) -> str:
        accounts = self._bank.topology.accounts
        stride = accounts // GROUP
        rng = Random(args.seed)
        crossed = done = 0
        last_report_s = time.monotonic()
        in_flight = asyncio.Semaphore(IN_FLIGHT)

        async def transfer(payer: AccountId, payee: AccountId) -> None:
            nonlocal crossed, done, last_report_s
            async with in_flight:
                result = await self._transfer_with_retries(payer, payee, 1)
            crossed += len(set(result.clusters)) > 1
            self.partners[payer].add(payee)
            self.partners[payee].add(payer)
            done += 1
            if time.monotonic() - last_report_s > PROGRESS_S:
                last_report_s = time.monotonic()
                self.on_progress(f"{done:,} of {args.transfers:,} transfers are done.")

        async with asyncio.TaskGroup() as tasks:
            for _ in range(args.transfers):
                # The accounts of a group are ``stride`` apart, which spreads them over the clusters.
                two_members = rng.sample(range(GROUP), 2)
                group_start = rng.randrange(args.groups)
                payer, payee = [(group_start + member * stride) % accounts + 1 for member in two_members]
                tasks.create_task(transfer(payer, payee))
        pct = 100 * crossed / args.transfers
        if pct >= args.cross_pct_below:
            raise UnexpectedError(f"{pct:.1f} % of {args.transfers:,} transfers crossed clusters")
        return f"{pct:.1f} % of {args.transfers:,} transfers crossed clusters"

    async def _reshard(self, args: spec.Reshard) -> str:
        plan = await self._bank.reshard(self.on_progress)
        if len(plan.moves) < args.moved_at_least:
            raise UnexpectedError(f"{plan.status}: {len(plan.moves)} accounts moved. {plan.reason}")
        before, after = f"{plan.before_pct:.1f} %", f"{plan.predicted_pct:.1f} %"
        moved = f"{len(plan.moves)} accounts moved"
        return (
            f"{moved}; {before} of the recent transfers crossed clusters;"
            f" the plan predicts {after} from now on"
        )

    # --- inspection ----------------------------------------------------------------------

    async def _read(self, args: spec.Read) -> str:
        read = await self._client.read([args.account], deadline_s=WAIT_S)
        if read.outcome != "ok":
            raise UnexpectedError(f"the read was refused: {read.reason}")
        _version, balance = read.values[args.account]
        _check_balance(args.account, balance, args.balance)
        return f"account {args.account} holds {balance}; the answer took {read.latency_ms:.1f} ms"

    async def _replicas(self, args: spec.Read) -> str:
        members = next(
            cluster.members
            for cluster in self._bank.topology.clusters
            if cluster.first_account <= args.account <= cluster.last_account
        )
        await until(lambda: self._all_hold(members, args))
        return f"{node_names(members)} each hold {args.balance} for account {args.account}"

    async def _all_hold(self, members: tuple[NodeId, ...], args: spec.Read) -> bool:
        bodies = await self._admin.ask(members, "accounts", ids=[args.account])
        # Each row of "accounts" begins with the account and its balance.
        balances = [body["accounts"][0][1] for body in bodies.values() if body["accounts"]]
        return balances == [args.balance] * len(members)

    async def balances_by_node(self, accounts: Sequence[AccountId]) -> dict[AccountId, dict[NodeId, int]]:
        """Each account's balance on each node.

        This waits up to ``SYNC_TIMEOUT_S`` until the nodes without a fault agree.
        """
        deadline = time.monotonic() + SYNC_TIMEOUT_S
        while True:
            bodies = await self._admin.ask(self.living, "accounts", ids=list(accounts))
            balances: dict[AccountId, dict[NodeId, int]] = {account: {} for account in accounts}
            for node, body in bodies.items():
                for account, balance, *_ in body["accounts"]:
                    balances[account][node] = balance
            in_sync = all(
                len({balance for node, balance in by_node.items() if node not in self.absences}) <= 1
                for by_node in balances.values()
            )
            if in_sync or time.monotonic() > deadline:
                return balances
            await asyncio.sleep(POLL_S)

    async def _node_state(self, args: spec.NodeState) -> str:
        (node,) = await self.nodes(args.node)
        body = await self._admin.call(node, "accounts", ids=[args.account])
        _account, balance, *_ = body["accounts"][0]
        _check_balance(args.account, balance, args.balance)
        applied = body["applied"]
        return f"n{node} holds {args.balance} for account {args.account}; it has applied slot {applied}"

    async def _locked(self, args: spec.Place) -> str:
        await until(lambda: self._holds_lock(args.account))
        return f"account {args.account} is locked"

    async def _unlocked(self, args: spec.Place) -> str:
        async def free() -> bool:
            return not await self._holds_lock(args.account)

        await until(free)
        return f"account {args.account} is free"

    async def _holds_lock(self, account: AccountId) -> bool:
        bodies = await self._admin.ask(self.living, "locks")
        return any(lock["account"] == account for body in bodies.values() for lock in body["locks"])

    async def _new_leader(self, args: spec.NewLeader) -> str:
        members = self.members(args.cluster)
        others = [member for member in members if member not in self.victims]
        leaders = await self._admin.wait_leaders([args.cluster], others, WAIT_S)
        description = f"n{leaders[args.cluster]} leads cluster {args.cluster}"
        if not self._last_fault:
            return description
        return (
            f"{description}, {1e3 * (time.monotonic() - self._last_fault_at):.0f} ms after {self._last_fault}"
        )

    # --- faults ----------------------------------------------------------------------------

    async def _fault(self, args: spec.Cause) -> str:
        if args.kind in ("slow", "link"):
            return await self._break_links(args)
        if args.kind == "heal":
            return await self._heal()
        nodes = await self.nodes(args.node)
        if args.kind in _FAULT_VERBS:
            self.victims = nodes
            self._last_fault = _phrase(nodes, _FAULT_VERBS[args.kind])
            self._last_fault_at = time.monotonic()
            self.absences |= {
                node: Absence(node, time.time(), f"{_FAULT_VERBS[args.kind]} before") for node in nodes
            }
        for node in nodes:
            await self._act(node, args.kind)
        return _phrase(nodes, _FAULT_VERBS.get(args.kind) or _RECOVERY_VERBS[args.kind])

    async def _act(self, node: NodeId, kind: str) -> None:
        if kind == "cut":
            self.cut_off.add(node)
            for other in self._bank.topology.nodes:
                if other != node:
                    await self._bank.link(node, other, cut=True)
                    await self._bank.link(other, node, cut=True)
            return
        await self._bank.act(node, kind)
        if kind == "kill":
            self.dead.add(node)
        if kind == "restart":
            self.dead.discard(node)
        if kind in _RECOVERY_VERBS:
            self.absences.pop(node, None)

    async def _break_links(self, args: spec.Cause) -> str:
        for source in self.members(args.from_):
            for target in self.members(args.to):
                await self._bank.link(source, target, **args.link_fault.arguments())
        return f"links from cluster {args.from_} to cluster {args.to}: {args.link_fault}"

    async def _heal(self) -> str:
        await self._bank.heal()
        for node in self.cut_off:
            self.absences.pop(node, None)
        self.cut_off.clear()
        return "all links work"

    async def nodes(self, node_spec: str) -> list[NodeId]:
        """Resolve ``n3``, ``leader of 1``, ``follower of 1``, ``followers of 1`` or ``victims`` to nodes."""
        if node_spec.startswith("victim"):
            return self.victims
        if node_spec.startswith("n"):
            return [int(node_spec[1:])]
        role, _, cluster = node_spec.partition(" of ")
        members = self.members(int(cluster))
        living = [member for member in members if member not in self.dead]
        try:
            leader = (await self._admin.wait_leaders([int(cluster)], living, WAIT_S))[int(cluster)]
        except TimeoutError:
            raise UnexpectedError(f"cluster {cluster} has no leader, so there is no {node_spec}") from None
        if role == "leader":
            return [leader]
        followers = [member for member in living if member != leader]
        if not followers:
            raise UnexpectedError(f"cluster {cluster} has no running follower")
        return followers[:1] if role == "follower" else followers

    async def fill_placeholders(self, text: str) -> str:
        """Replace descriptions in braces, such as ``{leader of 1}``, with node names."""
        for node_spec in spec.NODE_PLACEHOLDER.findall(text):
            text = text.replace(f"{{{node_spec}}}", f"n{(await self.nodes(node_spec))[0]}")
        return text

    def members(self, cluster: ClusterId) -> tuple[NodeId, ...]:
        return self._bank.topology.cluster_by_id[cluster].members


async def until(holds: Callable[[], Awaitable[bool]]) -> None:
    """Wait until ``holds`` returns True.

    Raises:
        TimeoutError: it did not within :data:`WAIT_S`.
    """
    async with asyncio.timeout(WAIT_S):
        while not await holds():  # noqa: ASYNC110  (nodes must be polled)
            await asyncio.sleep(POLL_S)


def _check_outcome(result: TxResult, expect: list[str], reason: str) -> str:
    if result.outcome not in expect or (reason and result.reason != reason):
        wanted = " or ".join(expect) + (f", since {in_words(reason)}" if reason else "")
        raise UnexpectedError(f"{describe_outcome(result)}; expected: {wanted}")
    return describe_outcome(result)


def join_numbers(numbers: Sequence[int]) -> str:
    """Format numbers as ``1, 2 and 3``."""
    *most, last = map(str, numbers)
    return f"{', '.join(most)} and {last}" if most else last


def _phrase(nodes: Sequence[NodeId], what: str) -> str:
    """Build a phrase such as ``n5 and n6 were cut off``."""
    return f"{node_names(nodes)} {what.replace('was ', 'were ') if len(nodes) > 1 else what}"


def describe_outcome(result: TxResult) -> str:
    """Describe the outcome of a transaction: its duration, its clusters, and why it failed."""
    clusters = sorted(set(result.clusters))
    noun = "clusters" if len(clusters) > 1 else "cluster"
    where = f" in {noun} {join_numbers(clusters)}" if clusters else ""
    why = f": {in_words(result.reason)}" if result.reason else ""
    return f"{result.outcome} after {result.latency_ms:.1f} ms{where}{why}"


def _check_balance(account: AccountId, actual: int, expected: int) -> None:
    if actual != expected:
        raise UnexpectedError(f"account {account} holds {actual}, not {expected}")
