"""Runs a scenario on a bank."""

import asyncio
import contextlib
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any, Final, Protocol

import msgspec

from consensus.client.admin_client import AdminClient, leaders_in
from consensus.client.bank import BankClient
from consensus.client.errors import OperatorError
from consensus.protocol.types import NodeId
from consensus.scenarios.actions import WAIT_S, Actions, UnexpectedError, until
from consensus.scenarios.checking import accounts_of
from consensus.scenarios.observer import ScenarioObserver
from consensus.scenarios.questions import Answer, PreparedQuestion, Questions
from consensus.scenarios.steps import Scenario, Step, Trade, without_placeholders
from consensus.scenarios.target_bank import TargetBank
from consensus.supervisor.audit import audit
from consensus.supervisor.consistent_cut import CutError
from consensus.trace.clock import SYSTEM

RESULT_PREFIX: Final = "→ "
"""The prefix of a step's result in a recording.

Each step is recorded as two ``mark`` events: its caption, and then its result.
"""
SNAPSHOT_ACCOUNTS_MAX: Final = 3


class Done(msgspec.Struct, frozen=True):
    """A finished step.

    Attributes:
        caption: the step's caption with node names filled in.
        at_s: seconds from the start of the run to the start of the step.
        over_us: when the step finished, in microseconds since 1970. Links into the recording use it.
        told: a description of the result.
        ok: whether the result is the expected one.
        why: the explanation that the scenario file gives for the result.
        at_once: whether it followed the previous step without a pause.
        accounts: the accounts that its action names.
        trade: the arguments of a ``trade`` step.
    """

    caption: str
    action: str
    at_s: float
    over_us: int
    took_ms: float
    told: str
    ok: bool
    why: str = ""
    at_once: bool = False
    accounts: tuple[int, ...] = ()
    trade: Trade | None = None


class Report(msgspec.Struct, frozen=True):
    """The result of a run.

    ``proof`` holds the results of the final checks, and ``next`` is the name of the scenario to try next.
    """

    scenario: str
    title: str
    ok: bool
    steps: list[Done]
    proof: list[dict[str, Any]]
    next: str
    answers: list[Answer] = []


class NodesSnapshot(msgspec.Struct, frozen=True):
    """A snapshot of the nodes between two steps.

    ``nodes[cluster][node]`` is a node's role or fault, such as ``leader``, ``killed`` or ``cut off``.
    ``balances[account][node]`` is an account's balance on one node.
    """

    nodes: dict[int, dict[int, str]]
    balances: dict[int, dict[int, int]]


class WaitingStep(msgspec.Struct, frozen=True):
    """The next step of a scenario, which waits until the user lets it run.

    Any directly following steps that are marked ``at_once`` then run with it.

    Attributes:
        step: the index of the step.
        of: the total number of steps.
        asked: the step's question, if it has one.
        later: the captions of the later steps at which the scenario will wait again.
    """

    step: int
    of: int
    caption: str
    asked: PreparedQuestion | None
    later: tuple[str, ...] = ()


class Guide(Protocol):
    """The user interface of a scenario that runs step by step. It decides when each step may run."""

    def show_nodes(self, look: NodesSnapshot) -> None:
        """Show the nodes. Called before the first step and after each."""

    async def wait(self, wait: WaitingStep) -> None:
        """Return when the next step may run."""

    def show_answer(self, answer: Answer) -> None:
        """Show the true answer to the most recent question."""


type OnDone = Callable[[Done], None]
type OnBegin = Callable[[Step, int], None]
"""Called with a step and its start time (microseconds since 1970)."""


async def play(
    name: str,
    scenario: Scenario,
    stage: TargetBank,
    on_done: OnDone,
    on_begin: OnBegin = lambda step, at_us: None,
    pause_s: float = 0.0,
    guide: Guide | None = None,
    on_progress: Callable[[str], None] = lambda text: None,
) -> Report:
    """Run ``scenario`` on a running bank.

    After a step with an unexpected result, the remaining steps are skipped. The final checks always run.

    Args:
        pause_s: pause between steps; there is none before a step with ``at_once``.
        guide: if given, it decides when the next step runs, and ``pause_s`` is ignored. It also shows
            questions and answers.
        on_progress: called with a progress message while a long step runs.

    Raises:
        TimeoutError: the bank did not become idle in time.
    """
    async with contextlib.AsyncExitStack() as stack:
        client = await stack.enter_async_context(BankClient(stage.topology, stage.secret, name="scenario"))
        admin = await stack.enter_async_context(AdminClient(stage.topology, stage.secret))
        observer = ScenarioObserver(stage.topology, stage.secret)
        if any(step.ask is not None for step in scenario.steps):
            await stack.enter_async_context(observer)
        await client.ready(WAIT_S)
        actions = Actions(stage, client, admin, on_progress)
        questions = Questions(stage.topology, actions, admin, observer)
        run = _Run(scenario, actions, questions, on_done, on_begin)
        for step_indexes in scenario.rounds():  # a round is a step and the ``at_once`` steps after it
            if guide is not None:
                guide.show_nodes(await _take_snapshot(admin, actions, scenario, step_indexes[0]))
            elif step_indexes[0] > 0:  # no pause before the first step
                await asyncio.sleep(pause_s)
            if not await run.run_round(step_indexes, guide):
                break
        if guide is not None:
            guide.show_nodes(await _take_snapshot(admin, actions, scenario, len(scenario.steps)))
        final_checks = await check_bank(stage, admin, actions.dead)
        ok = all(step.ok for step in run.finished_steps) and all(check["ok"] for check in final_checks)
        return Report(name, scenario.title, ok, run.finished_steps, final_checks, scenario.next, run.answers)


@dataclass
class _Run:
    scenario: Scenario
    actions: Actions
    questions: Questions
    on_done: OnDone
    on_begin: OnBegin
    finished_steps: list[Done] = field(default_factory=list)
    answers: list[Answer] = field(default_factory=list)
    run_started_s: float = field(default_factory=time.monotonic)

    async def run_round(self, step_indexes: list[int], guide: Guide | None) -> bool:
        """Run a step and the ``at_once`` steps after it. Returns whether all had the expected result."""
        first_step = self.scenario.steps[step_indexes[0]]
        try:
            shown_question = None if first_step.ask is None else await self.questions.ask(first_step.ask)
            caption = await self.actions.fill_placeholders(first_step.caption)
        except UnexpectedError as error:  # a description such as "leader of 1" matches no node
            self._finish_step(first_step, time.monotonic(), str(error), ok=False)
            return False
        if guide is not None:
            steps = self.scenario.steps
            later = (
                without_placeholders(step.caption)
                for step in steps[step_indexes[-1] + 1 :]
                if not step.at_once
            )
            await guide.wait(WaitingStep(step_indexes[0], len(steps), caption, shown_question, tuple(later)))
        since_us = SYSTEM.wall_us()
        for index in step_indexes:
            if not await self._run_step(self.scenario.steps[index]):
                return False
        if shown_question is not None:
            answer = await self.questions.answer(step_indexes, first_step, shown_question, since_us)
            self.answers.append(answer)
            if guide is not None:
                guide.show_answer(answer)
        return True

    async def _run_step(self, step: Step) -> bool:
        step_started_s = time.monotonic()
        try:
            step = msgspec.structs.replace(step, caption=await self.actions.fill_placeholders(step.caption))
            step_started_s = time.monotonic()  # filling in the caption is not part of the step's duration
            self.on_begin(step, SYSTEM.wall_us())
            result, ok = await self.actions.do(step), True
        except (UnexpectedError, TimeoutError, ConnectionError, OperatorError) as error:
            result, ok = str(error) or "there was no result in time", False
        self._finish_step(step, step_started_s, result, ok=ok)
        return ok

    def _finish_step(self, step: Step, step_started_s: float, result: str, *, ok: bool) -> None:
        took_ms = round(1e3 * (time.monotonic() - step_started_s), 1)
        at_s = round(step_started_s - self.run_started_s, 3)
        action_name, _args = step.action
        accounts = tuple(accounts_of(step))
        finished_step = Done(
            step.caption,
            action_name,
            at_s,
            SYSTEM.wall_us(),
            took_ms,
            result,
            ok,
            step.why,
            step.at_once,
            accounts,
            step.trade,
        )
        self.finished_steps.append(finished_step)
        self.on_done(finished_step)


async def _take_snapshot(
    admin: AdminClient, actions: Actions, scenario: Scenario, next_step: int
) -> NodesSnapshot:
    """Take a snapshot of the nodes just before the step with index ``next_step``.

    It includes the balances of the accounts that this step and the previous one use.
    """
    statuses = await admin.statuses(actions.living)
    leaders = set(leaders_in(statuses).values())

    def state_of(node: NodeId) -> str:
        if node not in statuses:
            return "killed"
        if node in actions.cut_off:
            return "cut off"
        role = "leader" if node in leaders else "follower"
        return role if statuses[node]["state"] == "up" else str(statuses[node]["state"])

    adjacent_steps = scenario.steps[max(0, next_step - 1) : next_step + 1]
    distinct_accounts = dict.fromkeys(account for step in adjacent_steps for account in accounts_of(step))
    accounts = list(distinct_accounts)[:SNAPSHOT_ACCOUNTS_MAX]
    balances = await actions.balances_by_node(accounts) if accounts else {}
    nodes = {each.id: {node: state_of(node) for node in each.members} for each in admin.topology.clusters}
    return NodesSnapshot(nodes, balances)


async def check_bank(bank: TargetBank, admin: AdminClient, killed: Iterable[NodeId]) -> list[dict[str, Any]]:
    """Clear all faults, restart the ``killed`` nodes, and run the checks.

    Returns one dict per check, with the keys ``name``, ``ok`` and ``found`` (the finding, as text).

    Raises:
        TimeoutError: the bank did not become idle in time.
    """
    await bank.heal()
    for node in sorted(killed):
        await bank.act(node, "restart")
    for node, status in (await admin.statuses()).items():
        if status["state"] == "failed":
            await bank.act(node, "recover")
    await bank.wait_ready(WAIT_S)
    await until(lambda: _is_idle(admin))
    result = await audit(admin, WAIT_S)
    found = result["audit"]
    if found["total"] is None:
        raise CutError(found["error"])
    if not found["clusters"]:
        raise TimeoutError
    differing = ", ".join(str(state["cluster"]) for state in found["clusters"] if not state["agree"])
    agreement = "all nodes of a cluster hold the same balances"
    if differing:
        agreement = f"replicas differ in cluster {differing}"
    money = f"{found['total']:,} of {found['expected_total']:,}"
    return [
        {"name": "money", "ok": result["conserved"], "found": money},
        {"name": "replicas agree", "ok": result["replicas_agree"], "found": agreement},
        # If a lock had remained, the wait for _is_idle above would have timed out.
        {"name": "locks drained", "ok": True, "found": "no account is locked any more"},
    ]


async def _is_idle(admin: AdminClient) -> bool:
    topology = admin.topology
    statuses = await admin.statuses()
    if len(statuses) < len(topology.nodes) or len(leaders_in(statuses)) < len(topology.clusters):
        return False
    replies = await admin.ask(topology.nodes, "locks")
    return not any(reply["locks"] for reply in replies.values())
