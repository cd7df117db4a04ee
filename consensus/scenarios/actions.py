"""Executes the steps of a scenario on a running bank, for :mod:`consensus.scenarios.runner`.

Each action in :mod:`consensus.scenarios.steps` has a method of the same name with a leading underscore.
That method returns a description of the result, or raises :class:`UnexpectedError`.
"""

import asyncio
import time
import uuid
from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from random import Random
from typing import Any, Final

from consensus.client.admin_client import AdminClient
from consensus.client.attempts import submit_until
from consensus.client.bank import BankClient
from consensus.client.results import COMMITTED, TxResult
from consensus.protocol.types import AccountId, ClusterId, NodeId, TxId, payer_of, transfer_legs
from consensus.scenarios import steps
from consensus.scenarios.target_bank import TargetBank
from consensus.trace.balances import Absence, Change
from consensus.trace.balances import names as node_names
from consensus.trace.words import in_words
from consensus.wording import numbered

WAIT_S: Final = 15.0
"""How long a step waits for something to happen, such as the election of a new leader."""
POLL_S: Final = 0.02
IN_FLIGHT: Final = 64
SYNC_TIMEOUT_S: Final = 2.0
"""Longest wait until the healthy nodes of a cluster have applied the same slots."""
PROGRESS_INTERVAL_S: Final = 0.5
LATEST_TRANSFER: Final = ""
"""The name under which the most recent transfer is stored."""
_FAULT_VERBS: Final = {"kill": "was killed", "fail": "failed", "cut": "was cut off"}
_RECOVERY_VERBS: Final = {"restart": "started again", "recover": "recovered"}


class UnexpectedError(Exception):
    """A step's result differs from the expected one; the message says how."""


class Actions:
    """Carries out steps, and keeps the state that later steps and questions refer to.

    Attributes:
        transfers_by_name: results by the transfer's name in the scenario file. A transfer that runs in the
            background is stored as its task.
        victims: nodes that the last fault hit.
        dead: nodes that were killed and not restarted. A call to such a node would block until it times out.
        cut_off: nodes that no other node reaches.
        partners: accounts that each account has traded with.
        changes: each account's balance changes from this run's transfers.
        absences: nodes that a fault keeps from applying changes, each with the time and kind of the fault.
        on_progress: called with a progress message while a long step runs.
    """

    def __init__(
        self,
        bank: TargetBank,
        client: BankClient,
        admin: AdminClient,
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
        self._recorded_tx_ids: set[TxId] = set()
        self._bank = bank
        self._client = client
        self._admin = admin
        self._last_fault_text = ""
        self._last_fault_at = 0.0

    async def do(self, step: steps.Step) -> str:
        """Carry out a step, and return a description of its result.

        Raises:
            UnexpectedError: the result is not the expected one.
            TimeoutError: there was no result in time.
        """
        action, argument = step.action
        description: str = await getattr(self, f"_{action}")(argument)
        return description

    @property
    def living(self) -> list[NodeId]:
        return [node for node in self._bank.topology.nodes if node not in self.dead]

    # --- transactions ------------------------------------------------------------------

    async def _transfer(self, args: steps.Transfer) -> str:
        legs = transfer_legs(args.from_, args.to, args.amount)
        submission = self._client.submit(legs, deadline_s=args.deadline_s, keep=True)
        if args.background:
            self._store_transfer(args.as_, asyncio.ensure_future(submission))
            return "sent"
        result = self._record_changes(await submission)
        self._store_transfer(args.as_, result)
        expected = [args.expect] if isinstance(args.expect, str) else args.expect
        return _check_outcome(result, expected, args.reason)

    def _store_transfer(self, name: str, transfer: asyncio.Task[TxResult] | TxResult) -> None:
        self.transfers_by_name[name] = self.transfers_by_name[LATEST_TRANSFER] = transfer

    async def _legs(self, args: steps.Legs) -> str:
        result = self._record_changes(await self._client.submit(args.legs, keep=True))
        self.transfers_by_name[LATEST_TRANSFER] = result
        return _check_outcome(result, [COMMITTED])

    async def _burst(self, args: steps.Burst) -> str:
        payers = [payer for first, last in args.from_ for payer in range(first, last + 1)]
        calls = [self._transfer_with_retries(payer, args.to, args.amount) for payer in payers]
        results = await asyncio.gather(*calls)
        uncommitted = [result for result in results if result.outcome != COMMITTED]
        if uncommitted:
            raise UnexpectedError(
                f"{len(uncommitted)} of {len(payers)} did not commit: {describe_outcome(uncommitted[0])}"
            )
        slowest_ms = max(result.latency_ms for result in results)
        return f"all {len(payers)} committed, the slowest in {slowest_ms:.0f} ms"

    async def _transfer_with_retries(self, payer: AccountId, payee: AccountId, amount: int) -> TxResult:
        return self._record_changes(
            await submit_until(self._client, transfer_legs(payer, payee, amount), WAIT_S)
        )

    def _record_changes(self, result: TxResult, fallback_legs: Sequence[int] = ()) -> TxResult:
        """Record the balance changes of a transaction if it committed. Returns ``result`` unchanged."""
        legs = result.legs or fallback_legs
        if result.outcome == COMMITTED and result.id not in self._recorded_tx_ids:
            self._recorded_tx_ids.add(result.id)
            if len(legs) == 4:
                payer, _debit, payee, amount = legs
                text = f"the transfer of {amount} from account {payer} to account {payee}"
            else:
                text = "a transfer of several accounts"
            for account, delta in zip(legs[::2], legs[1::2], strict=True):
                self.changes[account].append(Change(time.time(), delta, text))
        return result

    async def _resolve(self, args: steps.Resolve) -> str:
        result = await self.result(args.name)
        legs = result.legs
        if result.outcome not in args.expect:
            result = await self._client.resolve(
                result.id, cluster=result.clusters[0], payer=payer_of(result.legs), deadline_s=WAIT_S
            )
        self._store_transfer(args.name, self._record_changes(result, fallback_legs=legs))
        return _check_outcome(result, args.expect)

    async def result(self, name: str) -> TxResult:
        """The result of the transfer called ``name``. This waits for a transfer in the background."""
        transfer = self.transfers_by_name[name]
        return self._record_changes(await transfer) if isinstance(transfer, asyncio.Task) else transfer

    async def _trade(self, args: steps.Trade) -> str:
        cross_cluster_count = done_count = 0
        last_report_at = time.monotonic()
        in_flight = asyncio.Semaphore(IN_FLIGHT)

        async def transfer(payer: AccountId, payee: AccountId) -> None:
            nonlocal cross_cluster_count, done_count, last_report_at
            async with in_flight:
                result = await self._transfer_with_retries(payer, payee, 1)
            cross_cluster_count += len(set(result.clusters)) > 1
            self.partners[payer].add(payee)
            self.partners[payee].add(payer)
            done_count += 1
            if time.monotonic() - last_report_at > PROGRESS_INTERVAL_S:
                last_report_at = time.monotonic()
                self.on_progress(f"{done_count:,} of {args.transfers:,} transfers are done.")

        async with asyncio.TaskGroup() as tasks:
            for payer, payee in trade_pairs(args, self._bank.topology.accounts):
                tasks.create_task(transfer(payer, payee))
        cross_pct = 100 * cross_cluster_count / args.transfers
        if cross_pct >= args.cross_pct_below:
            raise UnexpectedError(f"{cross_pct:.1f} % of {args.transfers:,} transfers crossed clusters")
        return f"{cross_pct:.1f} % of {args.transfers:,} transfers crossed clusters"

    async def _reshard(self, args: steps.Reshard) -> str:
        plan = await self._bank.reshard(self.on_progress)
        if len(plan.moves) < args.moved_at_least:
            raise UnexpectedError(f"{plan.status}: {len(plan.moves)} accounts moved. {plan.reason}")
        return (
            f"{len(plan.moves)} accounts moved;"
            f" {plan.before_pct:.1f} % of the recent transfers crossed clusters;"
            f" the plan predicts {plan.predicted_pct:.1f} % from now on"
        )

    async def _move(self, args: steps.Move) -> str:
        source = await self._sole_owner(args.accounts[0])
        if source == args.to:
            raise UnexpectedError(f"account {args.accounts[0]} is in cluster {source} already")
        request = {"plan": uuid.uuid4().hex, "part": 0, "to": args.to, "accounts": args.accounts}
        unfinished = ("unknown",) if args.background else ("unknown", "taken")
        async with asyncio.timeout(WAIT_S):
            # The request is idempotent, and its reply says how far the batch has come.
            while (phase := (await self._ask_leader(source, "move", **request))["phase"]) in unfinished:  # noqa: ASYNC110
                await asyncio.sleep(POLL_S)
        if phase == "nothing_taken":
            raise UnexpectedError("no account could be frozen: each is locked or moving")
        if args.background:
            return "frozen"
        if phase != args.expect:
            raise UnexpectedError(f"the batch is {phase}; expected: {args.expect}")
        return await self._owner(steps.AccountArgument(args.accounts[0]))

    async def _owner(self, args: steps.AccountArgument) -> str:
        return f"account {args.account} belongs to cluster {await self._sole_owner(args.account)} alone"

    async def _sole_owner(self, account: AccountId) -> ClusterId:
        """Wait until the account is not frozen, and exactly one cluster has it."""
        async with asyncio.timeout(WAIT_S):
            while True:
                owners = []
                for cluster in self._bank.topology.cluster_by_id:
                    # In this order: an account that is not frozen first, and there afterwards, has stayed.
                    batches = await self._ask_leader(cluster, "batches")
                    if (await self._ask_leader(cluster, "accounts", ids=[account]))["accounts"]:
                        is_frozen = any(
                            batch["phase"] == "taken" and account in batch["accounts"]
                            for batch in batches["leaving"]
                        )
                        owners.append(0 if is_frozen else cluster)
                if len(owners) == 1 and owners[0]:
                    return owners[0]
                await asyncio.sleep(POLL_S)

    async def _ask_leader(self, cluster: ClusterId, command: str, **arguments: Any) -> Any:
        (leader,) = await self.nodes(f"leader of {cluster}")
        return await self._admin.call(leader, command, **arguments)

    # --- inspection ----------------------------------------------------------------------

    async def _read(self, args: steps.Read) -> str:
        read = await self._client.read([args.account], deadline_s=WAIT_S)
        if read.outcome != "ok":
            raise UnexpectedError(f"the read was refused: {read.reason}")
        _version, balance = read.values[args.account]
        _check_balance(args.account, balance, args.balance)
        return f"account {args.account} holds {balance}; the answer took {read.latency_ms:.1f} ms"

    async def _replicas(self, args: steps.Read) -> str:
        """Wait until every node of the account's initial cluster holds the expected balance."""
        home = self._bank.topology.initial_owner(args.account)
        assert home is not None

        async def all_hold_balance() -> bool:
            replies = await self._admin.ask(home.members, "accounts", ids=[args.account])
            balances = [reply["accounts"][0][1] for reply in replies.values() if reply["accounts"]]
            return balances == [args.balance] * len(home.members)

        await until(all_hold_balance)
        return f"{node_names(home.members)} each hold {args.balance} for account {args.account}"

    async def balances_by_node(self, accounts: Sequence[AccountId]) -> dict[AccountId, dict[NodeId, int]]:
        """Each account's balance on each node.

        This waits up to ``SYNC_TIMEOUT_S`` until the healthy nodes agree.
        """
        deadline = time.monotonic() + SYNC_TIMEOUT_S
        while True:
            replies = await self._admin.ask(self.living, "accounts", ids=list(accounts))
            balances: dict[AccountId, dict[NodeId, int]] = {account: {} for account in accounts}
            for node, reply in replies.items():
                for account, balance, *_ in reply["accounts"]:
                    balances[account][node] = balance
            in_sync = all(
                len({balance for node, balance in by_node.items() if node not in self.absences}) <= 1
                for by_node in balances.values()
            )
            if in_sync or time.monotonic() > deadline:
                return balances
            await asyncio.sleep(POLL_S)

    async def _node_state(self, args: steps.NodeState) -> str:
        (node,) = await self.nodes(args.node)
        reply = await self._admin.call(node, "accounts", ids=[args.account])
        _account, balance, *_ = reply["accounts"][0]
        _check_balance(args.account, balance, args.balance)
        applied_slot = reply["applied"]
        return f"n{node} holds {args.balance} for account {args.account}; it has applied slot {applied_slot}"

    async def _locked(self, args: steps.AccountArgument) -> str:
        await until(lambda: self._has_lock_state(args.account, is_locked=True))
        return f"account {args.account} is locked"

    async def _unlocked(self, args: steps.AccountArgument) -> str:
        await until(lambda: self._has_lock_state(args.account, is_locked=False))
        return f"account {args.account} is free"

    async def _has_lock_state(self, account: AccountId, *, is_locked: bool) -> bool:
        replies = await self._admin.ask(self.living, "locks")
        locked_accounts = {lock["account"] for reply in replies.values() for lock in reply["locks"]}
        return (account in locked_accounts) == is_locked

    async def _new_leader(self, args: steps.NewLeader) -> str:
        members = self.members(args.cluster)
        non_victims = [member for member in members if member not in self.victims]
        leaders = await self._admin.wait_leaders([args.cluster], non_victims, WAIT_S)
        description = f"n{leaders[args.cluster]} leads cluster {args.cluster}"
        if not self._last_fault_text:
            return description
        elapsed_ms = 1e3 * (time.monotonic() - self._last_fault_at)
        return f"{description} now, {elapsed_ms:.0f} ms after {self._last_fault_text}"

    # --- faults ----------------------------------------------------------------------------

    async def _fault(self, args: steps.FaultAction) -> str:
        await asyncio.sleep(args.after_ms / 1e3)
        if args.kind in ("slow", "link"):
            return await self._break_links(args)
        if args.kind == "heal":
            return await self._heal()
        nodes = await self.nodes(args.node)
        if args.kind in _FAULT_VERBS:
            self.victims = nodes
            self._last_fault_text = _node_phrase(nodes, _FAULT_VERBS[args.kind])
            self._last_fault_at = time.monotonic()
            cause = f"{_FAULT_VERBS[args.kind]} before"  # as in "n2 failed before the transfer of ..."
            self.absences |= {node: Absence(node, time.time(), cause) for node in nodes}
        for node in nodes:
            await self._apply_to_node(node, args.kind)
        return _node_phrase(nodes, _FAULT_VERBS.get(args.kind) or _RECOVERY_VERBS[args.kind])

    async def _apply_to_node(self, node: NodeId, kind: str) -> None:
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

    async def _break_links(self, args: steps.FaultAction) -> str:
        for source in self.members(args.from_):
            for target in self.members(args.to):
                if source != target:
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
        cluster_id = int(cluster)
        living_members = [member for member in self.members(cluster_id) if member not in self.dead]
        try:
            leader = (await self._admin.wait_leaders([cluster_id], living_members, WAIT_S))[cluster_id]
        except TimeoutError:
            raise UnexpectedError(f"cluster {cluster} has no leader, so there is no {node_spec}") from None
        if role == "leader":
            return [leader]
        followers = [member for member in living_members if member != leader]
        if not followers:
            raise UnexpectedError(f"cluster {cluster} has no running follower")
        return followers[:1] if role == "follower" else followers

    async def fill_placeholders(self, text: str) -> str:
        """Replace descriptions in braces, such as ``{leader of 1}``, with node names."""
        for node_spec in steps.NODE_PLACEHOLDER.findall(text):
            text = text.replace(f"{{{node_spec}}}", f"n{(await self.nodes(node_spec))[0]}")
        return text

    def members(self, cluster: ClusterId) -> tuple[NodeId, ...]:
        return self._bank.topology.cluster_by_id[cluster].members


async def until(condition: Callable[[], Awaitable[bool]]) -> None:
    async with asyncio.timeout(WAIT_S):
        while not await condition():  # noqa: ASYNC110  (nodes must be polled)
            await asyncio.sleep(POLL_S)


def _check_outcome(result: TxResult, outcomes: list[str], reason: str = "") -> str:
    """Describe ``result``. Raise unless it has one of the ``outcomes`` and, if given, the ``reason``."""
    if result.outcome not in outcomes or (reason and result.reason != reason):
        expected = " or ".join(outcomes) + (f", since {in_words(reason)}" if reason else "")
        raise UnexpectedError(f"{describe_outcome(result)}; expected: {expected}")
    return describe_outcome(result)


def _node_phrase(nodes: Sequence[NodeId], verb: str) -> str:
    return f"{node_names(nodes)} {verb.replace('was ', 'were ') if len(nodes) > 1 else verb}"


def describe_outcome(result: TxResult) -> str:
    clusters_text = f" in {numbered('cluster', result.clusters)}" if result.clusters else ""
    reason_text = f": {in_words(result.reason)}" if result.reason else ""
    return f"{result.outcome} after {result.latency_ms:.1f} ms{clusters_text}{reason_text}"


def _check_balance(account: AccountId, actual: int, expected: int) -> None:
    if actual != expected:
        raise UnexpectedError(f"account {account} holds {actual}, not {expected}")


def trade_pairs(args: steps.Trade, accounts: int) -> list[tuple[AccountId, AccountId]]:
    """The payer and payee of each transfer of a ``trade`` step.

    They depend only on the arguments, so the map on the Shards page can compute the same pairs.
    """
    rng = Random(args.seed)
    stride = accounts // steps.TRADE_GROUP_SIZE  # spreads each group over the clusters
    pairs = []
    for _ in range(args.transfers):
        payer, payee = rng.sample(range(steps.TRADE_GROUP_SIZE), 2)
        first = rng.randrange(args.groups)
        pairs.append(((first + payer * stride) % accounts + 1, (first + payee * stride) % accounts + 1))
    return pairs
