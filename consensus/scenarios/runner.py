"""Runs a scenario on a bank: carries out each step, compares its result, and checks the bank at the end."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable
from typing import Any, Final, Protocol

import msgspec

from consensus import renamed
from consensus.client.admin_client import AdminClient, leaders_in
from consensus.client.bank import BankClient
from consensus.client.errors import OperatorError
from consensus.client.results import COMMITTED
from consensus.scenarios.actions import GROUP, IN_FLIGHT, POLL_S, WAIT_S, Actions, UnexpectedError
from consensus.scenarios.final_checks import check_bank
from consensus.scenarios.fitting import accounts_of
from consensus.scenarios.observer import ScenarioObserver
from consensus.scenarios.questions import Answer, Asked, Questions
from consensus.scenarios.steps import Scenario, Step
from consensus.scenarios.target_bank import TargetBank

__all__ = [
    "COMMITTED", "GROUP", "IN_FLIGHT", "POLL_S", "WAIT_S", "Answer", "Done", "Guide", "NodesSnapshot",
    "Report", "UnexpectedError", "WaitingStep", "play",
]  # fmt: skip
RESULT_PREFIX: Final = "→ "
"""The prefix of a step's result in a recording.

Each step is recorded as two ``mark`` events: its caption, and then its result.
"""
SNAPSHOT_ACCOUNTS_MAX: Final = 3
"""Maximum number of accounts whose balances are shown between steps."""


class Done(msgspec.Struct, frozen=True):
    """A finished step.

    Attributes:
        caption: the step's caption with node names filled in.
        action: name of the action.
        at_s: seconds from the start of the run to the start of the step.
        over_us: when the step finished, in microseconds since 1970. Links into the recording use it.
        took_ms: duration.
        told: a description of the result.
        ok: whether it is the expected result.
        why: explanation of the result.
    """

    caption: str
    action: str
    at_s: float
    over_us: int
    took_ms: float
    told: str
    ok: bool
    why: str = ""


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

    def to_json(self) -> dict[str, Any]:
        plain: dict[str, Any] = msgspec.to_builtins(self)
        return plain


class NodesSnapshot(msgspec.Struct, frozen=True):
    """A snapshot of the nodes between two steps.

    ``nodes`` gives each node's role or fault, such as ``leader``, ``killed`` or ``cut off``, by cluster and
    node id. ``balances`` gives the balance on each node, by account and node id.
    """

    nodes: dict[int, dict[int, str]]
    balances: dict[int, dict[int, int]]


class WaitingStep(msgspec.Struct, frozen=True):
    """The step that waits for permission to run.

    ``step`` is its index, ``of`` the total number of steps, and ``asked`` its question, if it has one. Any
    ``at_once`` steps that follow it run with it.
    """

    step: int
    of: int
    caption: str
    asked: Asked | None


class Guide(Protocol):
    """The user interface of a scenario that runs step by step. It decides when each step may run."""

    def show_nodes(self, look: NodesSnapshot) -> None:
        """Show the nodes. Called before the first step and after each."""

    async def wait(self, wait: WaitingStep) -> None:
        """Return when the next step may run."""

    def show_answer(self, answer: Answer) -> None:
        """Show the true answer to the question before the last step."""


OnDone = Callable[[Done], None]
OnBegin = Callable[[Step, int], None]
"""Called with a step and the time (microseconds since 1970)."""


@renamed.arguments(told="on_done", begins="on_begin")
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
        name: name of the scenario, for the report.
        scenario: the steps.
        stage: the bank to run it on.
        on_done: called after each step.
        on_begin: called before each step.
        pause_s: pause between steps; there is none before a step with ``at_once``.
        guide: decides when the next step runs, instead of the pause, and shows questions and answers.
        on_progress: called with a sentence while a long step runs.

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
        for step_indexes in scenario.rounds():
            if guide is not None:
                guide.show_nodes(await _snapshot(admin, actions, scenario, step_indexes[0]))
            elif step_indexes[0] > 0:  # no pause before the first step
                await asyncio.sleep(pause_s)
            if not await run.run_round(step_indexes, guide):
                break
        if guide is not None:
            guide.show_nodes(await _snapshot(admin, actions, scenario, len(scenario.steps)))
        final_checks = await check_bank(stage, admin, actions.dead)
        ok = all(finished.ok for finished in run.done) and all(check["ok"] for check in final_checks)
        return Report(name, scenario.title, ok, run.done, final_checks, scenario.next, run.answers)


class _Run:
    def __init__(
        self, scenario: Scenario, actions: Actions, questions: Questions, on_done: OnDone, on_begin: OnBegin
    ) -> None:
        self.done: list[Done] = []
        self.answers: list[Answer] = []
        self._scenario = scenario
        self._actions = actions
        self._questions = questions
        self._on_done = on_done
        self._on_begin = on_begin
        self._run_started_s = time.monotonic()

    async def run_round(self, step_indexes: list[int], guide: Guide | None) -> bool:
        """Run a step and the ``at_once`` steps that follow it; returns whether all went as expected."""
        first = self._scenario.steps[step_indexes[0]]
        try:
            asked = None if first.ask is None else await self._questions.ask(first.ask)
            caption = await self._actions.fill_placeholders(first.caption)
        except UnexpectedError as error:  # the text names a node that does not exist
            self._finish_step(first, time.monotonic(), str(error), ok=False)
            return False
        if guide is not None:
            await guide.wait(WaitingStep(step_indexes[0], len(self._scenario.steps), caption, asked))
        since_us = _now_us()
        for index in step_indexes:
            if not await self._run_step(self._scenario.steps[index]):
                return False
        if asked is not None:
            answer = await self._questions.answer(step_indexes, first, asked, since_us)
            self.answers.append(answer)
            if guide is not None:
                guide.show_answer(answer)
        return True

    async def _run_step(self, step: Step) -> bool:
        step_started_s = time.monotonic()
        try:
            step = msgspec.structs.replace(step, caption=await self._actions.fill_placeholders(step.caption))
            step_started_s = time.monotonic()  # filling in the caption is not part of the step's duration
            self._on_begin(step, _now_us())
            result, ok = await self._actions.do(step), True
        except (UnexpectedError, TimeoutError, ConnectionError, OperatorError) as error:
            result, ok = str(error) or "there was no result in time", False
        self._finish_step(step, step_started_s, result, ok=ok)
        return ok

    def _finish_step(self, step: Step, step_started_s: float, result: str, *, ok: bool) -> None:
        took_ms = round(1e3 * (time.monotonic() - step_started_s), 1)
        at_s = round(step_started_s - self._run_started_s, 3)
        done = Done(step.caption, step.action[0], at_s, _now_us(), took_ms, result, ok, step.why)
        self.done.append(done)
        self._on_done(done)


async def _snapshot(
    admin: AdminClient, actions: Actions, scenario: Scenario, next_step: int
) -> NodesSnapshot:
    """Take a snapshot of the nodes just before the step with index ``next_step``.

    It includes the balances of the accounts that this step and the previous one use.
    """
    statuses = await admin.statuses(actions.living)
    leaders = set(leaders_in(statuses).values())
    states: dict[int, str] = {}
    for node in admin.topology.nodes:
        status = statuses.get(node)
        if status is None:
            states[node] = "killed"
        elif node in actions.cut_off:
            states[node] = "cut off"
        elif status["state"] != "up":
            states[node] = status["state"]
        else:
            states[node] = "leader" if node in leaders else "follower"
    adjacent_steps = scenario.steps[max(0, next_step - 1) : next_step + 1]
    distinct_accounts = dict.fromkeys(account for step in adjacent_steps for account in accounts_of(step))
    accounts = list(distinct_accounts)[:SNAPSHOT_ACCOUNTS_MAX]
    balances = await actions.balances_by_node(accounts) if accounts else {}
    nodes = {
        cluster.id: {node: states[node] for node in cluster.members} for cluster in admin.topology.clusters
    }
    return NodesSnapshot(nodes, balances)


def _now_us() -> int:
    return time.time_ns() // 1_000
